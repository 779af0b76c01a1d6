//! Leaders that are killed or paused in the middle of an upload, a commit or a sweep.

use super::with_bucket;
use pyralog_simulated::*;
use std::sync::atomic::{AtomicBool, Ordering};

/// These records fill more than a segment.
const ROUND_RECORDS: i64 = 80;

fn replicated_cold_log() -> KnownLog {
    let cluster = with_bucket().pyramids(3).set("tier_delete_delay", "2s").start();
    let mut log = KnownLog::create(&cluster, "rides", TIERED);
    for _ in 0..3 {
        log.write(ROUND_RECORDS);
        log.wait_uploaded();
    }
    log.wait_cold();
    log
}

/// Sweeps list the manifests too. The listing of a commit is the one that follows the PUT of an object.
fn hold_step(log: &Log, verb: &'static str, folder: &str) -> Hold<BucketCall, BucketFault> {
    let (prefix, objects) = (log.prefix() + folder, log.prefix() + "objects/");
    let has_seen_put = AtomicBool::new(false);
    log.cluster.bucket().hold_if(move |call| {
        let follows_put = has_seen_put.fetch_or(call.matches("PUT", &objects), Ordering::Relaxed);
        call.matches(verb, &prefix) && (verb != "LIST" || follows_put)
    })
}

/// Lets a held request take effect, and returns its status.
#[track_caller]
fn complete(bucket: &Bucket, hold: Hold<BucketCall, BucketFault>) -> u16 {
    let held = hold.wait();
    let number = bucket.calls().iter().rposition(|call| *call == held).unwrap();
    hold.release();
    eventually("the held request", || bucket.calls()[number].status, Option::is_some).unwrap()
}

/// The restore shows that the bucket alone has all records.
#[track_caller]
fn check_bucket(log: &KnownLog) {
    log.wait_cold();
    log.wait_swept();
    log.check();
    log.restore_as("restored", &[]).check();
}

/// A step is the verb of a request, and the folder of its name.
fn kill_before_and_after(steps: &[(&'static str, &str)]) {
    let mut log = replicated_cold_log();
    let cluster = log.cluster.clone();
    let kills = steps.iter().flat_map(|step| [(*step, false), (*step, true)]);
    for ((verb, folder), takes_effect) in kills {
        note(format_args!("the step {verb} {folder} takes effect: {takes_effect}"));
        if (verb, folder) == ("DELETE", "objects/") {
            log.delete_before(log.end() - 2 * ROUND_RECORDS + 10);
        }
        let step = hold_step(&log, verb, folder);
        log.write(ROUND_RECORDS);
        let node = step.wait().node;
        cluster.kill(&node);
        if takes_effect {
            complete(&cluster.bucket(), step);
        } else {
            step.fail(BucketFault::Down);
        }
        log.wait_uploaded();
        log.check_from(log.start);
        cluster.start(&node);
        log.wait_in_sync();
        log.wait_cold();
    }
    check_bucket(&log);
}

#[test]
fn records_outlast_a_kill_at_each_step_of_an_upload() {
    let steps = [("PUT", "objects/"), ("LIST", "manifests/"), ("PUT", "manifests/")];
    simulate(move || kill_before_and_after(&steps));
}

#[test]
fn records_outlast_a_kill_at_each_step_of_a_sweep() {
    simulate(|| kill_before_and_after(&[("DELETE", "objects/"), ("DELETE", "manifests/")]));
}

/// The PUT of the old leader arrives when the manifest with its number is already deleted.
#[test]
fn the_late_write_of_a_paused_leader_is_swept() {
    simulate(|| {
        let mut log = replicated_cold_log();
        let (cluster, bucket) = (log.cluster.clone(), log.cluster.bucket());
        for folder in ["manifests/", "objects/"] {
            let write = hold_step(&log, "PUT", folder);
            log.write(ROUND_RECORDS);
            let BucketCall { node, name, .. } = write.wait();
            cluster.pause(&node);
            log.leader();
            log.wait_uploaded();
            log.write(ROUND_RECORDS);
            log.wait_uploaded();
            log.wait_swept();
            assert_eq!(complete(&bucket, write), 200, "the name {name} was not free");
            cluster.resume(&node);
            log.wait_in_sync();
            eventually("the sweep of the late write", || bucket.names(&name), Vec::is_empty);
            log.wait_cold();
            log.check();
        }
        log.write(ROUND_RECORDS);
        check_bucket(&log);
    });
}
