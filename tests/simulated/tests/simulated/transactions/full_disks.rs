//! Transactions, retention and reads on full disks.

use super::{wait_decided, wait_served};
use pyralog_simulated::*;
use pyralog_tests::batch;
use serde_json::json;

const LARGE_BYTES: usize = 500_000;
/// Such a record goes to the write-ahead log, and not directly to a segment.
const WAL_VALUE_BYTES: usize = 90_000;
const FOUR_MIB: &str = "4194304";

fn append(log: &Log, value_bytes: usize) -> ApiResponse {
    let record = json!({ "value": "x".repeat(value_bytes) });
    log.cluster.request("POST", &format!("{}/records", log.path()), record)
}

/// Appends records until one fails, which it must do because of a full disk.
#[track_caller]
fn append_until_full(log: &Log, value_bytes: usize) {
    let refusal =
        (0..5_000).map(|_| append(log, value_bytes)).find(|response| response.error().is_some());
    assert_eq!(refusal.expect("the disk fills up").error_code(), Some("disk-full"));
}

/// Appends ever smaller records until each size is refused. Returns the last message. The first appends that meet
/// the full disk of a replicated log may have an unknown outcome.
#[track_caller]
fn fill(log: &Log) -> String {
    let [.., message] = [LARGE_BYTES, WAL_VALUE_BYTES, 1].map(|value_bytes| {
        let mut responses = (0..5_000).map(|_| append(log, value_bytes));
        let refusal = responses.find(|response| response.error_code() == Some("disk-full"));
        refusal.expect("the disk fills up").error().unwrap()["message"].text().to_owned()
    });
    message
}

#[track_caller]
fn wait_for_append(log: &Log, value_bytes: usize) {
    eventually("an append", || append(log, value_bytes), |response| response.error().is_none());
}

fn leave_free(cluster: &Cluster, node: &str, bytes: u64) {
    disks().fill(&cluster.data_dir(node), bytes);
}

fn other_node(cluster: &Cluster, node: &str) -> String {
    cluster.pyramids().into_iter().find(|name| name != node).unwrap()
}

/// The space needs an upload, and the upload needs the marker.
fn check_that_markers_free_the_disks(has_full_leader: bool) {
    let cluster = Cluster::plan().pyramids(3).bucket(&Bucket::start()).start();
    let log = cluster.log("events").create(&[("segment.bytes", FOUR_MIB), TIERED[1], TIERED[2]]);
    cluster.produce("events", ["old"]);
    let [mut committer, mut aborter] = ["committed", "aborted"].map(|name| {
        let mut writer = cluster.transactional_producer(name);
        writer.send_values("events", 0, [name]).unwrap();
        writer
    });
    let leader = log.leader();
    for node in cluster.pyramids().iter().filter(|node| has_full_leader || **node != leader) {
        // A replica needs 64 MiB to take records again, so the removal must free more than that.
        leave_free(&cluster, node, 76 << 20);
    }
    let message = fill(&log);
    if !has_full_leader {
        assert!(message.contains("another copy"), "{message}");
        let status = cluster.try_run(&["status"]);
        assert!(status.code <= 1, "{status:?}");
        assert!(status.stdout.contains("refuses new records, because the disk of"), "{status:?}");
    }
    let end = log.partitions()[0]["high"].number();

    cluster.pyramids().iter().for_each(|node| cluster.kill(node));
    cluster.start_all();
    wait_served(&cluster);
    let first_values =
        || cluster.sql("SELECT _value FROM events WHERE _offset < 3 ORDER BY _offset");
    assert_eq!(first_values(), ["old"]);
    assert!(log.partitions()[0]["high"].number() >= end);
    fill(&log);
    committer.commit().unwrap();
    aborter.abort().unwrap();
    let append_after_cleanup = || {
        log.wake_cleanup();
        advance(SECOND);
        append(&log, LARGE_BYTES)
    };
    eventually("an append", append_after_cleanup, |response| response.error().is_none());
    assert_eq!(first_values(), ["old", "committed"]);
}

#[test]
fn the_end_of_a_transaction_frees_all_disks() {
    simulate(|| check_that_markers_free_the_disks(true));
}

#[test]
fn the_end_of_a_transaction_frees_the_disks_of_followers() {
    simulate(|| check_that_markers_free_the_disks(false));
}

#[test]
fn writes_resume_when_enough_disks_have_room() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = cluster.log("events").create(&[]);
        cluster.pyramids().iter().for_each(|node| leave_free(&cluster, node, 0));
        fill(&log);
        let leader = log.leader();
        leave_free(&cluster, &leader, 1 << 30);
        leave_free(&cluster, &other_node(&cluster, &leader), 1 << 30);
        wait_for_append(&log, LARGE_BYTES);
    });
}

/// The leader has more records than the reserve of the follower takes.
#[test]
fn a_restarted_leader_does_not_wait_for_a_full_follower() {
    simulate(|| {
        // The pause and the restart cause no failover.
        let cluster = Cluster::plan().pyramids(3).set("raft_election_timeout_ms", 8_000).start();
        let log = cluster.log("events").create(&[("min.insync.replicas", "3")]);
        cluster.produce("events", ["old"]);
        let leader = log.leader();
        let follower = other_node(&cluster, &leader);
        cluster.pause(&follower);
        leave_free(&cluster, &follower, 0);
        let (mut client, batch) =
            (cluster.kafka_at(&leader), batch::encode(&[record("", "x".repeat(900_000))]));
        for _ in 0..80 {
            client.send_with_acks(1, "events", 0, batch.clone()).unwrap();
            assert_eq!(client.receive_produced().unwrap().code, 0);
        }
        cluster.resume(&follower);
        cluster.kill(&leader);
        cluster.start(&leader);
        wait_served(&cluster);
        assert_eq!(cluster.sql("SELECT _value FROM events WHERE _offset = 0"), ["old"]);
        let count = || cluster.sql("SELECT count(*) FROM events")[0].parse::<i64>().unwrap();
        assert!(count() < 81, "the follower has all records");
        leave_free(&cluster, &follower, 1 << 30);
        eventually("all records", count, |count| *count == 81);
    });
}

/// An open transaction stops retention, but not on a full disk.
#[test]
fn retention_frees_a_full_disk_behind_an_open_transaction() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let log = cluster.log("events").create(BACKED_UP);
        let value = "x".repeat(LARGE_BYTES);
        cluster.produce("events", [&value]);
        let mut writer = cluster.transactional_producer("slow");
        let open = writer.send_values("events", 0, [&value]).unwrap();
        cluster.produce("events", [&value; 3]);
        log.alter(&[("retention.bytes", "1")]);
        let start = || {
            log.wake_cleanup();
            log.partitions()[0]["start"].number()
        };
        assert_eq!(eventually("retention", start, |start| *start > 0), open);

        // The node takes records again when 32 MiB are free.
        leave_free(&cluster, "pyramid-1", 36 << 20);
        append_until_full(&log, LARGE_BYTES);
        eventually("retention on the full disk", start, |start| *start > open);
        writer.abort().unwrap();
        writer.send_values("events", 0, [&value]).unwrap();
        writer.commit().unwrap();
        wait_decided(&log);
    });
}

/// The active segment has expired too, and there is no room to seal it.
#[test]
fn the_expiry_of_all_records_frees_a_full_disk() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let log = cluster.log("events").create(&[("segment.bytes", FOUR_MIB)]);
        leave_free(&cluster, "pyramid-1", 60 << 20);
        append_until_full(&log, WAL_VALUE_BYTES);
        eventually(
            "a warning",
            || cluster.run(&["status"]),
            |text| text.contains("pyramid-1 is full"),
        );
        log.alter(&[("retention.ms", "1")]);
        eventually("retention", || log.partitions()[0]["start"].number(), |start| *start > 0);
        wait_for_append(&log, WAL_VALUE_BYTES);
    });
}

/// Fills a disk with one active segment. The last record is only in the write-ahead log. Returns the end of the log.
fn fill_with_one_segment(log: &Log) -> i64 {
    let value = "x".repeat(LARGE_BYTES);
    // The node takes records again when 32 MiB are free.
    (0..40).for_each(|_| _ = log.cluster.produce("events", [&value]));
    leave_free(&log.cluster, "pyramid-1", 0);
    append(log, 10_000).ok();
    append_until_full(log, LARGE_BYTES);
    log.partitions()[0]["high"].number()
}

#[test]
fn retention_frees_a_full_disk_of_its_active_segment() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let log = cluster.log("events").create(&[]);
        let end = fill_with_one_segment(&log);
        log.alter(&[("retention.ms", "1")]);
        eventually("retention", || log.partitions()[0]["start"].number(), |start| *start == end);
        wait_for_append(&log, LARGE_BYTES);
    });
}

#[test]
fn deleting_all_records_frees_a_full_disk_of_its_active_segment() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let log = cluster.log("events").create(&[]);
        let end = fill_with_one_segment(&log);
        assert_eq!(cluster.delete_records("events", 0, end), Ok(end));
        wait_for_append(&log, LARGE_BYTES);
        cluster.kill("pyramid-1");
        cluster.start("pyramid-1");
        assert_eq!(log.read("from=start").len(), 1);
    });
}
