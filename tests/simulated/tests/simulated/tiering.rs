//! Logs in a bucket: uploads, cold reads, outages, repairs and restores.

mod checks;
mod objects;
mod shop;

mod archives;
mod cluster_restores;
mod failovers;
mod folder;
mod log_restores;
mod losses;
mod lost_files;
mod moves;
mod outages;
mod positions;
mod repairs;
mod restore_points;
mod restored_numbers;
mod uploads;

use pyralog_simulated::*;
use serde_json::{Value, json};

/// A log whose records do not go to the bucket.
const NOT_COPIED: Settings<'static> = &[("remote.log.copy.disable", "true")];

/// One node with an empty bucket.
fn with_bucket() -> ClusterPlan {
    Cluster::plan().bucket(&Bucket::start())
}

/// Like `with_bucket`, where only `pyralog backup now` starts an upload.
fn with_manual_uploads() -> ClusterPlan {
    with_bucket().set("tier_interval", "1h")
}

/// Destroys a cluster, and plans an empty one with the same bucket.
fn replace(old: &Cluster) -> ClusterPlan {
    old.destroy();
    Cluster::plan().bucket(&old.bucket())
}

/// Destroys a cluster, and restores its last point in a new one.
#[track_caller]
fn restore_elsewhere(old: &Cluster) -> Cluster {
    let new = replace(old).start();
    new.run(&["restore", "--from", old.id()]);
    new
}

/// The tiered log `rides` with 300 records. The first ones are only in the bucket.
#[track_caller]
fn cold_log(cluster: &Cluster) -> KnownLog {
    let mut log = KnownLog::create(cluster, "rides", TIERED);
    log.write(300);
    log.wait_cold();
    log
}

#[track_caller]
fn back_up(cluster: &Cluster) {
    cluster.run(&["backup", "now"]);
}

/// Takes a restore point, and returns the flag that restores it.
#[track_caller]
fn take_point(cluster: &Cluster) -> String {
    back_up(cluster);
    format!("--until={}", cluster.get("/v1/backup")["restore_point"]["time_ms"].number())
}

#[track_caller]
fn cut_backup(log: &Log) {
    log.cluster.run(&["log", "cut-backup", &log.name, "--accept-data-loss"]);
}

#[track_caller]
fn deploy(cluster: &Cluster, program: &str, text: &str) {
    let sources = json!({ "sources": [{ "name": format!("{program}.ba"), "text": text }] });
    cluster.request("PUT", &format!("/v1/programs/{program}"), sources).ok();
}

#[track_caller]
fn append_over_http(log: &Log, value: &str) {
    log.cluster.post(&format!("{}/records", log.path()), json!({ "value": value }));
}

/// One field of each replica of the first partition.
#[track_caller]
fn of_replicas(log: &Log, field: &str) -> Vec<Value> {
    log.partitions()[0]["replicas"].items().iter().map(|replica| replica[field].clone()).collect()
}

/// A time after all earlier appends and before all later ones, by the wall clock and by the clock of Scarab ids.
#[track_caller]
fn next_second(cluster: &Cluster) -> String {
    let clocks_ms =
        || [now_ms(), cluster.post("/v1/timestamps/unique", json!({}))["unix_ms"].number()];
    let second = (clocks_ms().into_iter().max().unwrap() + 1_200) / 1_000;
    eventually("the next second", clocks_ms, |clocks| {
        clocks.iter().all(|clock_ms| *clock_ms > second * 1_000 + 200)
    });
    jiff::Timestamp::from_second(second).unwrap().strftime("%Y-%m-%d %H:%M:%S").to_string()
}
