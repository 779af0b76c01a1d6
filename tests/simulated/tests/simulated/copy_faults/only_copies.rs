//! The only copy of a log goes back without `--restored`, and its readers skip no new record.

use super::rollbacks::Snapshot;
use crate::queues::group::Group;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use pyralog_simulated::*;
use serde_json::json;
use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// It has the only copies of the internal logs.
const HOME: &str = "pyramid-1";
const HOST: &str = "pyramid-2";
const COPIER: &str = "(deftrigger copier :on :jobs [record] (append-record :home record))";

#[track_caller]
fn commit(cluster: &Cluster, group: &str, offset: i64) {
    cluster.commit_offset(group, "jobs", 0, offset).unwrap();
}

#[track_caller]
fn committed(cluster: &Cluster, group: &str) -> i64 {
    cluster.committed_offset(group, "jobs", 0).expect("the group has an offset")
}

/// Two Pyramids. `prepare` runs while the first one is alone.
fn start(prepare: impl FnOnce(&Cluster)) -> Cluster {
    let cluster = Cluster::plan().pyramids(1).set("replication_factor", 1).start();
    cluster.log("home").create(&[]);
    prepare(&cluster);
    cluster.add_pyramid();
    // Just after its start, the new node may count as down.
    advance(SECOND);
    cluster
}

fn with_groups(cluster: &Cluster) {
    cluster.commit_offset("first", "home", 0, 0).unwrap();
}

/// Creates `jobs` with its only copy on the second Pyramid.
#[track_caller]
fn create_jobs(cluster: &Cluster) {
    assert_eq!(cluster.log("jobs").create(&[]).leader(), HOST);
}

fn roll_back(cluster: &Cluster, snapshot: &Snapshot) {
    cluster.kill(HOST);
    snapshot.roll_back();
    cluster.start(HOST);
}

#[test]
fn a_group_goes_back_with_its_log_and_a_crash_changes_no_offset() {
    simulate(|| {
        let cluster = start(with_groups);
        create_jobs(&cluster);
        cluster.produce("jobs", ["old"; 5]);
        let snapshot = Snapshot::of(&cluster, HOST);
        cluster.produce("jobs", ["lost"; 20]);
        commit(&cluster, "ahead", 25);
        commit(&cluster, "behind", 3);
        roll_back(&cluster, &snapshot);
        cluster.produce("jobs", ["new"; 30]);
        assert_eq!(["ahead", "behind"].map(|group| committed(&cluster, group)), [5, 3]);

        commit(&cluster, "ahead", 35);
        cluster.kill(HOST);
        cluster.start(HOST);
        cluster.produce("jobs", ["later"]);
        assert_eq!(committed(&cluster, "ahead"), 35);
    });
}

#[test]
fn writes_need_no_coordinator_and_no_obelisk_after_a_crash() {
    simulate(|| {
        let cluster = start(with_groups);
        create_jobs(&cluster);
        cluster.produce("jobs", ["old"; 5]);
        let snapshot = Snapshot::of(&cluster, HOST);
        cluster.produce("jobs", ["lost"; 20]);
        commit(&cluster, "ahead", 25);
        let mut producer = cluster.producer();
        cluster.kill(HOME);
        cluster.kill(OBELISK);
        roll_back(&cluster, &snapshot);
        let began = elapsed();
        assert_eq!(producer.send_values("jobs", 0, ["new"; 30]), Ok(5));
        assert!(elapsed() < began + 4 * SECOND);

        note("the node remembers what the coordinators have missed");
        cluster.restart();
        cluster.start(HOME);
        assert_eq!(committed(&cluster, "ahead"), 5);

        note("a later commit stays");
        commit(&cluster, "ahead", 35);
        cluster.restart();
        advance(5 * SECOND);
        assert_eq!(committed(&cluster, "ahead"), 35);
    });
}

#[test]
fn a_coordinator_that_returns_gives_out_no_offset_of_lost_records() {
    simulate(|| {
        let cluster = start(with_groups);
        create_jobs(&cluster);
        cluster.produce("jobs", ["old"; 5]);
        let snapshot = Snapshot::of(&cluster, HOST);
        cluster.produce("jobs", ["lost"; 20]);
        commit(&cluster, "ahead", 25);
        cluster.stop(HOME);
        roll_back(&cluster, &snapshot);
        cluster.produce("jobs", ["new"; 30]);
        advance(10 * SECOND);
        cluster.start(HOME);
        assert_eq!(committed(&cluster, "ahead"), 5);

        note("the offset stays readable without its log");
        cluster.pause(HOST);
        assert_eq!(committed(&cluster, "ahead"), 5);
    });
}

/// With `has_log`, the snapshot has the log and its first record.
fn check_triggers_and_queues(has_log: bool) {
    let deploy = |cluster: &Cluster, name: &str, text: &str| {
        let sources = json!({ "sources": [{ "name": "copies.ba", "text": text }] });
        cluster.request("PUT", &format!("/v1/programs/{name}"), sources).ok();
    };
    let cluster = start(|cluster| {
        with_groups(cluster);
        deploy(cluster, "first", "(deftrigger idle :on :home [record] nil)");
        Group::named(cluster, "workers", "home").create(&[]).take();
    });
    let early = (!has_log).then(|| Snapshot::of(&cluster, HOST));
    create_jobs(&cluster);
    deploy(&cluster, "copies", COPIER);
    let queue = Group::of(&cluster).create(&[]);
    cluster.produce("jobs", ["a"]);
    let snapshot = early.unwrap_or_else(|| Snapshot::of(&cluster, HOST));
    cluster.produce("jobs", ["b", "c"]);
    assert_eq!(queue.accept(3), ["a", "b", "c"]);
    commit(&cluster, "ahead", 3);
    let copies = |last: &str| {
        eventually(last, || cluster.values("home", 0), |all| all.iter().any(|it| it == last))
    };
    copies("c");

    note("the readers return after the new records");
    cluster.stop(HOME);
    roll_back(&cluster, &snapshot);
    cluster.produce("jobs", ["w", "x", "y", "z"]);
    cluster.start(HOME);
    assert_eq!(copies("z"), ["a", "b", "c", "w", "x", "y", "z"]);
    assert_eq!(queue.accept(4), ["w", "x", "y", "z"]);
    advance(SECOND);
    assert_eq!(committed(&cluster, "ahead"), i64::from(has_log));
}

#[test]
fn triggers_and_queues_get_all_new_records() {
    simulate(|| check_triggers_and_queues(true));
}

#[test]
fn readers_get_all_new_records_of_a_log_that_the_snapshot_lacks() {
    simulate(|| check_triggers_and_queues(false));
}

/// A power failure has the same effect on such a log.
#[test]
fn a_group_goes_back_with_a_page_cache_log_on_its_own_node() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let log = cluster.log("jobs").create(&[("pyralog.durability", "page-cache")]);
        let (files, synced) = (format!("pyramid/logs/{}", log.number()), new_folder("synced"));
        let files = cluster.data_dir(HOME).join(files);
        cluster.produce("jobs", ["old"; 2]);
        copy_folder(&files, &synced);
        cluster.produce("jobs", ["lost"; 3]);
        commit(&cluster, "ahead", 5);
        cluster.kill(HOME);
        copy_folder(&synced, &files);
        cluster.start(HOME);
        cluster.produce("jobs", ["new"; 4]);
        assert_eq!(cluster.values("jobs", 0)[1..3], ["old", "new"]);
        assert_eq!(committed(&cluster, "ahead"), 2);
    });
}

/// The snapshot has no record of the epoch in which the lost ones were written.
fn check_consumer_learns_of_the_loss(start: fn(&Cluster)) {
    let cluster = Cluster::plan().start();
    let mut log = KnownLog::create(&cluster, "orders", &[]);
    log.write(5);
    cluster.restart();
    let snapshot = Snapshot::of(&cluster, HOME);
    log.write(10);
    let lost_epoch = log.partitions()[0]["epoch"].number() as i32;
    cluster.kill(HOME);
    snapshot.roll_back();
    start(&cluster);
    log.records.truncate(5);
    log.write(20);

    let partition = OffsetForLeaderPartition::default().with_leader_epoch(lost_epoch);
    let topic = OffsetForLeaderTopic::default()
        .with_topic(TopicName(StrBytes::from_static_str("orders")))
        .with_partitions(vec![partition]);
    let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
    let response = cluster.kafka_at(HOME).call(4, &request).unwrap();
    assert_eq!(response.topics[0].partitions[0].end_offset, 5);
}

#[test]
fn a_consumer_learns_that_the_only_copy_has_gone_back() {
    simulate(|| check_consumer_learns_of_the_loss(|cluster| cluster.start(HOME)));
}

#[test]
fn a_consumer_learns_of_it_although_the_disk_was_full_at_the_start() {
    simulate(|| {
        check_consumer_learns_of_the_loss(|cluster| {
            static IS_FULL: AtomicBool = AtomicBool::new(true);
            let is_refused = |call: &DiskCall| {
                let is_checkpoint = call.path.extension().is_some_and(|it| it == "redb")
                    && thread::current().name() == Some("pyralog-segment");
                is_checkpoint && call.verb == DiskVerb::Write && IS_FULL.load(Ordering::Relaxed)
            };
            // The node repeats a write after it has freed its reserve.
            let writes = [(); 8].map(|()| disks().hold(is_refused));
            thread::spawn(|| writes.map(|write| write.fail(ErrorKind::StorageFull)));
            cluster.start(HOME);
            IS_FULL.store(false, Ordering::Relaxed);
        });
    });
}
