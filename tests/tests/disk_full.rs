//! A full disk causes a typed error, and reads continue. Writes resume without a restart when
//! space is freed, for example by deleting a log.

use pyralog_tests::batch::{PlainRecord, encode};
use pyralog_tests::http;
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::node::{NodePlan, READY_TIMEOUT};
use pyralog_tests::volume::{FileSystem, Volume, require_volumes};
use pyralog_tests::wait;
use serde_json::json;
use std::fs;

const VOLUME_BYTES: u64 = 208 << 20;
const BALLAST_BYTES: usize = 64 << 20;
/// A large batch is written directly to a segment, a small one to the WAL.
const BULK_BYTES: usize = 900_000;
const SMALL_BYTES: usize = 100;
const BATCHES_MAX: usize = VOLUME_BYTES as usize / BULK_BYTES + 1;

/// Writes to one partition. Keeps the offset and the first byte of each acknowledged record.
struct PartitionWriter {
    log: &'static str,
    partition: i32,
    value_bytes: usize,
    acknowledged: Vec<(i64, u8)>,
    turn: u8,
}

impl PartitionWriter {
    fn new(log: &'static str, partition: i32, value_bytes: usize) -> PartitionWriter {
        PartitionWriter { log, partition, value_bytes, acknowledged: Vec::new(), turn: 0 }
    }

    /// Sends one batch. Returns Kafka's error code.
    fn produce(&mut self, client: &mut KafkaClient) -> i16 {
        self.turn = self.turn.wrapping_add(1);
        let batch = encode(&[PlainRecord::value(vec![self.turn; self.value_bytes])]);
        let produced = client.produce(self.log, self.partition, batch).unwrap();
        if produced.code == code::NONE {
            self.acknowledged.push((produced.base_offset, self.turn));
        }
        produced.code
    }

    /// Checks that every acknowledged record exists.
    fn check(&self, client: &mut KafkaClient) {
        let batches = client.read_all(self.log, self.partition).unwrap();
        let read: std::collections::BTreeMap<i64, u8> = batches
            .iter()
            .flat_map(|batch| batch.records().unwrap())
            .map(|(offset, record)| {
                let value = record.value.unwrap();
                assert_eq!(value.len(), self.value_bytes);
                (offset, value[0])
            })
            .collect();
        for (offset, first) in &self.acknowledged {
            assert_eq!(
                read.get(offset),
                Some(first),
                "{offset} of {}/{}",
                self.log,
                self.partition
            );
        }
    }
}

#[test]
#[ignore = "soak: needs root and loop devices"]
fn writes_resume_after_a_full_disk() {
    require_volumes();
    let folder = tempfile::tempdir().unwrap();
    let mut volume = Volume::create(folder.path(), VOLUME_BYTES).unwrap();
    let ballast = volume.path().join("ballast");
    fs::write(&ballast, vec![1; BALLAST_BYTES]).unwrap();
    let plan = NodePlan::new(&volume.path().join("data"), folder.path());
    let mut node = plan.start().unwrap();
    let mut client = KafkaClient::connect(plan.kafka()).unwrap();
    assert_eq!(client.create("full", 2).unwrap(), code::NONE);
    let (mut bulk, mut small) =
        (PartitionWriter::new("full", 0, BULK_BYTES), PartitionWriter::new("full", 1, SMALL_BYTES));

    let full = (0..BATCHES_MAX).find_map(|_| {
        assert!([code::NONE, code::KAFKA_STORAGE_ERROR].contains(&small.produce(&mut client)));
        Some(bulk.produce(&mut client)).filter(|code| *code != code::NONE)
    });
    assert_eq!(full, Some(code::KAFKA_STORAGE_ERROR), "{}", node.tail());
    // Reads continue, and the node stays alive.
    bulk.check(&mut client);
    small.check(&mut client);
    assert!(node.is_alive());

    fs::remove_file(&ballast).unwrap();
    let before = bulk.acknowledged.len();
    let resumed = wait::holds(READY_TIMEOUT, || {
        let codes = [bulk.produce(&mut client), small.produce(&mut client)];
        assert!(
            codes.iter().all(|code| [code::NONE, code::KAFKA_STORAGE_ERROR].contains(code)),
            "{codes:?}"
        );
        codes == [code::NONE; 2]
    });
    assert!(resumed, "writes have not resumed\n{}", node.tail());
    assert!(bulk.acknowledged.len() > before);
    for when in ["before", "after"] {
        bulk.check(&mut client);
        small.check(&mut client);
        if when == "before" {
            node.kill().unwrap();
            node = plan.start().unwrap();
            client = KafkaClient::connect(plan.kafka()).unwrap();
        }
    }
    println!(
        "{} bulk and {} small records acknowledged",
        bulk.acknowledged.len(),
        small.acknowledged.len()
    );
    node.stop().unwrap();
    volume.unmount().unwrap();
}

/// The space is free at once, even if files of the log are still open.
#[test]
#[ignore = "soak: needs root and loop devices"]
fn deleting_a_log_frees_space() {
    require_volumes();
    let folder = tempfile::tempdir().unwrap();
    let mut volume = Volume::create(folder.path(), VOLUME_BYTES).unwrap();
    let plan = NodePlan::new(&volume.path().join("data"), folder.path());
    let node = plan.start().unwrap();
    let mut client = KafkaClient::connect(plan.kafka()).unwrap();
    let (mut old, mut kept) =
        (PartitionWriter::new("old", 0, BULK_BYTES), PartitionWriter::new("kept", 0, BULK_BYTES));
    for writer in [&mut old, &mut kept] {
        assert_eq!(client.create(writer.log, 1).unwrap(), code::NONE);
        assert_eq!(writer.produce(&mut client), code::NONE);
    }
    let full = (0..BATCHES_MAX).find(|_| old.produce(&mut client) != code::NONE);
    assert!(full.is_some() && old.acknowledged.len() > 20, "{}", old.acknowledged.len());

    let deleted = http::request(plan.http(), "DELETE", "/v1/logs/old", None).unwrap();
    assert_eq!(deleted.status, 200, "{}", deleted.body);
    let resumed = wait::holds(READY_TIMEOUT, || kept.produce(&mut client) == code::NONE);
    assert!(resumed, "no record is accepted\n{}", node.tail());
    for _ in 0..old.acknowledged.len() / 2 {
        assert_eq!(kept.produce(&mut client), code::NONE, "{}", node.tail());
    }
    kept.check(&mut client);
    node.stop().unwrap();
    volume.unmount().unwrap();
}

/// Records of this size are written to the WAL.
const MEDIUM_BYTES: usize = 100_000;
/// The free space for them.
const FREE_BYTES: u64 = 80 << 20;
/// mkfs.xfs refuses less than 300 MB.
const LARGE_VOLUME_BYTES: u64 = 400 << 20;

/// A node that is killed on a full disk can restart, issue counter values and delete logs.
/// Afterwards it accepts as many records as the deleted log had.
#[track_caller]
fn check_full(file_system: FileSystem) {
    require_volumes();
    file_system.require();
    let folder = tempfile::tempdir().unwrap();
    let mut volume = Volume::with(file_system, folder.path(), LARGE_VOLUME_BYTES).unwrap();
    let plan = NodePlan::new(&volume.path().join("data"), folder.path());
    let mut node = plan.start().unwrap();
    let mut client = KafkaClient::connect(plan.kafka()).unwrap();
    let (mut old, mut kept) = (
        PartitionWriter::new("old", 0, MEDIUM_BYTES),
        PartitionWriter::new("kept", 0, MEDIUM_BYTES),
    );
    for writer in [&mut old, &mut kept] {
        assert_eq!(client.create(writer.log, 1).unwrap(), code::NONE);
        assert_eq!(writer.produce(&mut client), code::NONE);
    }
    let take = |count: u64| {
        let wanted = json!({"count": count, "mode": "exact"});
        http::post(plan.http(), "/v1/counters/tickets", &wanted).unwrap().status
    };
    assert_eq!(take(3), 200);

    // Not every file system can have a smaller volume.
    volume.leave_free(FREE_BYTES).unwrap();
    let batches_max = LARGE_VOLUME_BYTES as usize / MEDIUM_BYTES;
    let full = (0..batches_max).find(|_| old.produce(&mut client) != code::NONE);
    assert!(full.is_some_and(|count| count > 200), "{full:?}");
    volume.fill().unwrap();
    for turn in ["running", "killed once", "killed twice"] {
        // The WAL may still have space for it.
        old.produce(&mut client);
        old.check(&mut client);
        kept.check(&mut client);
        assert!(node.is_alive(), "{turn}\n{}", node.tail());
        // More values than were reserved in advance.
        assert_eq!(take(1_000_000), 200, "{turn}\n{}", node.tail());
        node.kill().unwrap();
        node = plan.start().unwrap();
        client = KafkaClient::connect(plan.kafka()).unwrap();
        // Partitions are opened one after the other.
        let are_open = || client.read_all("old", 0).is_ok() && client.read_all("kept", 0).is_ok();
        assert!(wait::holds(READY_TIMEOUT, are_open), "{turn}\n{}", node.tail());
    }

    let deleted = http::request(plan.http(), "DELETE", "/v1/logs/old", None).unwrap();
    assert_eq!(deleted.status, 200, "{}", deleted.body);
    let resumed = wait::holds(READY_TIMEOUT, || kept.produce(&mut client) == code::NONE);
    assert!(resumed, "no record is accepted\n{}", node.tail());
    for _ in 0..old.acknowledged.len() / 2 {
        assert_eq!(kept.produce(&mut client), code::NONE, "{}", node.tail());
    }
    kept.check(&mut client);
    // A regular shutdown would need space for its last checkpoint.
    node.kill().unwrap();
    volume.unmount().unwrap();
}

#[test]
#[ignore = "needs root and loop devices"]
fn a_node_recovers_from_a_full_ext4() {
    check_full(FileSystem::Ext4);
}

#[test]
#[ignore = "soak: needs root, loop devices and xfs"]
fn a_node_recovers_from_a_full_xfs() {
    check_full(FileSystem::Xfs);
}

#[test]
#[ignore = "soak: needs root, loop devices and overlay"]
fn a_node_recovers_from_a_full_overlay() {
    check_full(FileSystem::Overlay);
}
