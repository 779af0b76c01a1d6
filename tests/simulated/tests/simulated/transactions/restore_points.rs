//! A restore point of the cluster waits for open transactions, and outlasts deletions and failed uploads.

use super::outcome_log::OutcomeLog;
use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use pyralog_simulated::*;
use pyralog_tests::kafka::topic;
use serde_json::Value;
use std::sync::atomic::{AtomicBool, Ordering};

/// Waits for a restore point after this time, and returns its time.
#[track_caller]
pub fn next_point_ms(cluster: &Cluster, after_ms: i64) -> i64 {
    let newest = || cluster.get("/v1/backup")["restore_point"].clone();
    let is_later = |point: &Value| point["time_ms"].as_i64() > Some(after_ms);
    eventually("a restore point", newest, is_later)["time_ms"].number()
}

pub fn until_flag(time_ms: i64) -> String {
    format!("--until={}", jiff::Timestamp::from_millisecond(time_ms).unwrap())
}

#[test]
fn a_later_commit_is_left_out() {
    simulate(|| {
        let bucket = Bucket::start();
        let old = Cluster::plan().bucket(&bucket).set("tier_interval", "1h").start();
        let mut log = OutcomeLog::create(&old, "events", TIERED);
        let [mut early, mut late] = ["early", "late"].map(|id| old.transactional_producer(id));
        log.write_and_commit(&mut late, &["before"]);
        log.write(&mut late, &["open"]);
        log.write_and_commit(&mut early, &["behind"]);
        old.post("/v1/backup/upload", Value::Null);
        let status = || old.run(&["backup", "status"]);
        eventually("the cause", status, |text| text.contains("a transaction is open"));
        log.write_and_commit(&mut late, &["after"]);
        let time_ms = next_point_ms(&old, 0);
        old.run(&["backup", "now"]);
        old.destroy();

        let new = Cluster::plan().bucket(&bucket).start();
        let prefix = format!("{}points/", old.prefix());
        let is_point =
            |name: &&String| name[prefix.len()..].bytes().all(|byte| byte.is_ascii_digit());
        let points = bucket.names(&prefix).iter().filter(is_point).count();
        let listed = new.run(&["backup", "list"]);
        assert!(
            points >= 2 && listed.contains(&format!("points   {points}, from")),
            "{points}: {listed}"
        );
        let assert_says = |flag: &str, words: &str| {
            let said = new.try_run(&["restore", "--from", old.id(), flag]).stderr;
            assert!(said.contains(words), "{said}");
        };
        assert_says(&until_flag(time_ms - 1), "no restore point up to");
        new.run(&["restore", "--from", old.id(), &until_flag(time_ms)]);
        assert_says(&until_flag(time_ms), "2 later records");
        assert_says("--newest", "begun with another");
        assert_eq!(new.sql("SELECT text(_key) FROM events ORDER BY _offset"), ["before", "behind"]);
        assert_eq!(new.sql("SELECT count(*) FROM events"), ["2"]);
        assert_eq!(new.log("events").value("open"), None);
        new.run(&["backup", "verify"]);
    });
}

/// Sends one request, and returns its error code.
fn delete_before(log: &Log, offset: i64) -> ErrorNumber {
    let partitions = vec![DeleteRecordsPartition::default().with_offset(offset)];
    let topics =
        vec![DeleteRecordsTopic::default().with_name(topic(&log.name)).with_partitions(partitions)];
    let request = DeleteRecordsRequest::default().with_topics(topics).with_timeout_ms(15_000);
    log.cluster.kafka_at(&log.leader()).call(1, &request).unwrap().topics[0].partitions[0]
        .error_code
}

/// Each attempt waits for a transaction, and a client deletes records meanwhile.
#[test]
fn deletions_end_only_one_attempt() {
    simulate(|| {
        let cluster = Cluster::plan().bucket(&Bucket::start()).start();
        let log = cluster.log("events").create(BACKED_UP);
        cluster.produce("events", ["a", "b", "c", "d"]);
        let wait_for_attempt = || {
            let backup = || cluster.get("/v1/backup").to_string();
            eventually("an attempt that waits", backup, |text| text.contains("is open"));
        };
        let [mut first, mut second] =
            ["first", "second"].map(|id| cluster.transactional_producer(id));
        first.send_values("events", 0, ["first"]).unwrap();
        wait_for_attempt();
        assert_eq!(delete_before(&log, 1), 0);
        second.send_values("events", 0, ["second"]).unwrap();
        first.commit().unwrap();
        let tree = || cluster.run(&["actors", "-o", "json"]);
        eventually("the end of the attempt", tree, |text| text.contains("were deleted"));
        wait_for_attempt();
        assert_ne!(delete_before(&log, 2), 0, "the deletion has ended another attempt");
        second.commit().unwrap();
        cluster.run(&["backup", "now"]);
        assert_eq!(delete_before(&log, 2), 0);
    });
}

#[test]
fn one_failed_upload_ends_no_attempt() {
    simulate(|| {
        let bucket = Bucket::start();
        let cluster = Cluster::plan().bucket(&bucket).start();
        let log = cluster.log("events").create(BACKED_UP);
        let objects = format!("{}objects/", log.prefix());
        let (prefix, has_failed) = (objects.clone(), AtomicBool::new(false));
        bucket.set_faults(move |call| {
            call.matches("PUT", &prefix).then(|| match has_failed.swap(true, Ordering::Relaxed) {
                false => BucketFault::Refuse(400, "RequestTimeout"),
                // An attempt at a point ends after 5 s of failures, and a request after 10 s.
                true => BucketFault::Delay(6_500 * MILLISECOND),
            })
        });
        cluster.produce("events", ["late"]);
        log.wait_backup("the upload", |state| state["uploaded_end"] == 1);
        let cause = cluster.sql("SELECT last_error FROM sys.actors WHERE id = 'point-coordinator'");
        assert!(!cause.concat().contains(&objects), "{cause:?}");
        cluster.run(&["backup", "now"]);
    });
}
