//! Buckets that are down or slow, refuse writes, or lack a feature.

use super::checks::{assert_contains, check_local_work, check_recovery, read_error};
use super::objects::{fail_writes, names_in};
use super::{cold_log, with_bucket};
use pyralog_simulated::*;
use pyralog_tests::batch::PlainRecord;
use serde_json::{Value, json};
use std::thread;
use std::time::Duration;

fn check_outage(fault: BucketFault) {
    let cluster = with_bucket().start();
    let mut log = cold_log(&cluster);
    cluster.restart();
    log.wait_uploaded();
    cluster.bucket().fail_all(fault);
    let client = cluster.clone();
    let consumer = thread::spawn(move || {
        while client.fetch("rides", 0, 0)?.records.is_none_or(|records| records.is_empty()) {
            advance(500 * MILLISECOND);
        }
        client.try_consume("rides", 0, 0)
    });
    check_local_work(&mut log);
    for path in ["records?from=0&limit=1", "keys/key-0"] {
        assert_eq!(read_error(&log, path)["code"], "tier-unavailable", "{path}");
    }
    cluster.wait_backup_error("tier-unavailable", "");
    for name in ["pyralog_tier_lag_seconds", "pyralog_tier_failed_requests_total"] {
        wait_until(name, || cluster.metric(name) > 0.0);
    }
    assert!(!consumer.is_finished(), "the consumer of cold records has not waited");
    cluster.bucket().heal();
    wait_until("the end of the consumer", || consumer.is_finished());
    assert!(consumer.join().unwrap().unwrap() == log.records, "the consumer has other records");
    check_recovery(&log);
}

#[test]
fn only_cold_reads_wait_for_a_bucket_that_is_down() {
    simulate(|| check_outage(BucketFault::Down));
}

#[test]
fn only_cold_reads_wait_for_a_bucket_that_hangs() {
    simulate(|| check_outage(BucketFault::Hang));
}

#[test]
fn only_cold_reads_wait_for_a_bucket_that_throttles() {
    simulate(|| check_outage(BucketFault::Refuse(503, "SlowDown")));
}

/// The others wait until their deadline.
#[test]
fn queries_that_need_no_cold_record_work_without_the_bucket() {
    simulate(|| {
        let cluster = with_bucket().start();
        let mut log = KnownLog::create(&cluster, "rides", TIERED);
        // A scan divides this many records among its threads.
        log.append(&vec![PlainRecord { timestamp: 1, ..record("k", "v") }; 10_000]);
        log.write(200);
        log.wait_cold();
        cluster.bucket().fail_all(BucketFault::Down);
        log.write(10);
        cluster.wait_backup_error("tier-unavailable", "");
        assert_eq!(cluster.sql("SELECT count(*) FROM rides"), [log.end().to_string()]);
        let newest = cluster.sql("SELECT _key FROM rides ORDER BY _offset DESC LIMIT 3");
        assert_eq!(newest, [1, 2, 3].map(|back| format!("key-{}", log.end() - back)));
        let cold = "SELECT _value FROM rides WHERE _offset = 0";
        assert_contains(&cluster.refused(&["sql", "--timeout", "5s", cold]), "cannot read s3://");
        thread::scope(|scope| {
            let query = scope.spawn(|| cluster.sql(cold));
            advance(2 * SECOND);
            assert!(!query.is_finished());
            cluster.bucket().heal();
            assert_eq!(query.join().unwrap(), ["v"]);
        });
    });
}

/// Only the manifest has the start.
#[test]
fn no_node_shows_the_start_of_a_log_whose_new_leader_has_no_bucket() {
    simulate(|| {
        let cluster = with_bucket().pyramids(2).start();
        let mut log = cold_log(&cluster);
        log.delete_before(7);
        cluster.bucket().fail_all(BucketFault::Down);
        cluster.restart();
        log.wait_in_sync();
        for node in cluster.running() {
            let described = cluster.request_at(&node, "GET", &log.path(), Value::Null).ok();
            let [partition] = described["partitions"].items() else { panic!("{described}") };
            assert_eq!((&partition["start"], &partition["high"]), (&Value::Null, &json!(300)));
        }
        let counts = "SELECT log_start, records, high FROM sys.partitions WHERE log = 'rides'";
        assert_eq!(cluster.sql(counts), [",,300"]);
        let sizes = "SELECT records, bytes > 0 FROM sys.logs WHERE name = 'rides'";
        assert_eq!(cluster.sql(sizes), [",true"]);
        assert_contains(&cluster.run(&["log", "describe", "rides"]), "its start needs the bucket");
        let reset = ["group", "reset", "billing", "--log=rides", "--to-offset=0"];
        assert_contains(&cluster.refused(&reset), "its start");
        cluster.bucket().heal();
        eventually("the start", || cluster.sql(counts), |rows| *rows == ["7,293,300"]);
        cluster.run(&reset);
    });
}

/// The store executes a request, and the node cannot know that.
#[test]
fn uploads_and_sweeps_outlast_lost_answers() {
    simulate(|| {
        let cluster = with_bucket().set("tier_delete_delay", "1s").start();
        let mut log = cold_log(&cluster);
        for (verb, folder) in [("PUT", "objects/"), ("PUT", "manifests/"), ("DELETE", "")] {
            let request = cluster.bucket().hold(verb, &(log.prefix() + folder));
            log.write(80);
            request.fail(BucketFault::LoseAnswer);
            log.wait_uploaded();
        }
        log.wait_swept();
        check_recovery(&log);
    });
}

#[test]
fn records_stay_on_the_disk_until_a_manifest_names_them() {
    simulate(|| {
        let cluster = with_bucket().start();
        let (bucket, mut log) = (cluster.bucket(), cold_log(&cluster));
        let (manifests, uploaded) = (log.prefix() + "manifests/", log.end());
        let refused = bucket.hold("PUT", &manifests);
        log.write(200);
        refused.wait();
        let held = bucket.hold("PUT", &manifests);
        refused.fail(BucketFault::Refuse(400, "RequestTimeout"));
        held.wait();
        assert_eq!(log.backup_number("uploaded_end"), uploaded);
        check_local_work(&mut log);
        let local_start = log.backup_number("local_start");
        assert!(local_start <= uploaded, "records without a manifest have left the disk");
        held.release();
        check_recovery(&log);
    });
}

#[test]
fn cold_reads_need_no_writes() {
    simulate(|| {
        let cluster = with_bucket().start();
        let log = cold_log(&cluster);
        fail_writes(&cluster.bucket(), "", BucketFault::Down);
        cluster.restart();
        cluster.wait_backup_error("tier-unavailable", "");
        log.check();
    });
}

/// That holds in a new cluster, and in a cluster with a tiered log.
#[test]
fn a_bucket_without_create_if_absent_gets_no_records() {
    simulate(|| {
        let (code, cause) = ("tier-unsupported", "create if absent");
        let bucket = Bucket::start();
        bucket.fail_all(BucketFault::IgnoreCondition);
        let cluster = Cluster::plan().bucket(&bucket).start();
        let mut log = KnownLog::create(&cluster, "rides", BACKED_UP);
        let tiered = json!({ "settings": Value::from_iter(TIERED.iter().copied()) });
        let refusal = cluster.request("PATCH", &log.path(), tiered);
        assert_eq!(refusal.error_code(), Some(code));
        assert_contains(refusal.error().unwrap()["message"].text(), cause);
        check_local_work(&mut log);
        cluster.wait_backup_error(code, cause);
        assert_eq!(names_in(&log, ""), [""; 0]);
        bucket.heal();
        cluster.restart();
        log.alter(TIERED);
        check_recovery(&log);

        let objects = names_in(&log, "");
        bucket.fail_all(BucketFault::IgnoreCondition);
        cluster.restart();
        check_local_work(&mut log);
        cluster.wait_backup_error(code, cause);
        assert_eq!(names_in(&log, ""), objects);
    });
}

/// A node with the default `tier_interval`, and a log with a record.
fn with_default_interval() -> KnownLog {
    let plan = with_bucket().set("tier_interval", "5m").set("tier_delete_delay", "20m");
    let mut log = KnownLog::create(&plan.start(), "rides", &[]);
    log.write(1);
    log
}

/// Refuses these requests for some time, and until the next one has failed. The error must end within a minute then.
fn check_error_ends(cluster: &Cluster, verb: &'static str, prefix: &str, outage: Duration) {
    let (bucket, refused) = (cluster.bucket(), prefix.to_owned());
    bucket.set_faults(move |call| call.matches(verb, &refused).then_some(BucketFault::Down));
    advance(outage);
    let (count, began) = (bucket.count(verb, prefix), elapsed());
    while bucket.count(verb, prefix) == count || cluster.backup_errors().is_empty() {
        assert!(elapsed() < began + 6 * MINUTE, "no {verb} of {prefix} has failed");
        advance(5 * SECOND);
    }
    advance(20 * SECOND);
    bucket.heal();
    advance(70 * SECOND);
    assert_eq!(cluster.backup_errors(), [Value::Null; 0]);
}

#[test]
fn the_error_of_a_sweep_ends_soon_after_the_outage() {
    simulate(|| {
        let log = with_default_interval();
        log.cluster.run(&["backup", "now"]);
        check_error_ends(&log.cluster, "LIST", &(log.prefix() + "objects"), Duration::ZERO);
    });
}

#[test]
fn the_error_of_a_restore_point_ends_soon_after_the_outage() {
    simulate(|| {
        let cluster = &with_default_interval().cluster;
        check_error_ends(cluster, "PUT", &(cluster.prefix() + "points/"), 12 * MINUTE);
    });
}
