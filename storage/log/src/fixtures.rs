//! Tests that the formats on disk do not change.
//!
//! `fixtures/` has small files that earlier versions wrote. The tests create the same files again,
//! compare every byte, and read the old ones. A changed format needs a new version and new
//! fixtures. The old ones stay.
//!
//! `PYRALOG_WRITE_FIXTURES=1` writes missing fixtures.

use crate::tests::sessions::in_session;
use crate::tests::test_store::{MemoryCheckpoints, P, STORE, TestStore, batch, pyramid, small};
use crate::tests::transactions::store_with_transactions;
use crate::{LogOptions, Scrubber, SessionState, journal_progress, paths, replica_list};
use pyralog_env::sim::SimDisk;
use pyralog_env::{Disk, MonotonicTime};
use pyralog_model::{
    BatchBuilder, CleanupPolicy, CleanupSettings, Durability, Isolation, LeaderEpoch, Offset,
    PartitionId, split_stored_batches,
};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Two sealed batches, one in the next segment, one only in the WAL, and a truncation of a further
/// one.
fn written() -> TestStore {
    let options = LogOptions { wal_file_bytes: 32 << 10, segment_bytes: 600, ..small() };
    let mut store = TestStore::new(options);
    for time in [1_000, 3_000, 2_000] {
        store.append(P, &batch(2, 40, time)).unwrap();
    }
    store.finish();
    store.append(P, &batch(1, 30, 4_000)).unwrap();
    store.append(P, &batch(1, 20, 5_000)).unwrap();
    store.truncate(P, 7).unwrap();
    store
}

/// A sealed segment with two sessions. One is in its second epoch. A third session has expired in
/// its third epoch.
fn written_in_sessions() -> TestStore {
    let mut store = TestStore::new(LogOptions { segment_bytes: 1_000, ..small() });
    let append = |store: &mut TestStore, session, epoch, sequence| {
        store.append(P, &in_session(batch(2, 10, 1_000), session, epoch, sequence)).unwrap();
    };
    append(&mut store, 7, 2, 0);
    store.finish();
    let hour = Duration::from_secs(3_600);
    let expired = [MonotonicTime(0), MonotonicTime(0) + hour]
        .map(|at| store.logs[&P].expire_idle_sessions(at, hour));
    assert_eq!(expired, [0, 1]);
    for (session, epoch, sequence) in [(5, 0, 0), (9, 0, 0), (9, 1, 0), (5, 0, 2)] {
        append(&mut store, session, epoch, sequence);
    }
    store.finish();
    store
}

#[test]
fn the_format_of_session_files_is_unchanged() {
    let store = written_in_sessions();
    let path = store.file(".sessions", 0);
    let bytes = store.disk.read_file(&path).unwrap();
    let expect = assert_matches_fixture("v1.sessions", &bytes);
    replace(&store.disk, &path, &expect);
    let log = store.reboot(1).logs[&P].clone();
    assert_eq!(log.session_count(), 2);
    assert_eq!(log.session(7).0, SessionState::Unknown);
}

#[test]
fn the_formats_of_transactions_are_unchanged() {
    let store = store_with_transactions();
    for (name, suffix) in [("v2.sessions", ".sessions"), ("v1-transactions.segment", ".segment")] {
        let path = store.file(suffix, 2);
        replace(
            &store.disk,
            &path,
            &assert_matches_fixture(name, &store.disk.read_file(&path).unwrap()),
        );
    }
    assert_eq!(store.reopen().unwrap().visible(Isolation::ReadCommitted), "b=committed");
}

#[test]
fn the_format_of_resume_snapshots_is_unchanged() {
    let mut store = TestStore::new(LogOptions { resume_bytes_min: 1, ..small() });
    for sequence in 0..3 {
        store.append(P, &in_session(batch(1, 600, 1_000), 7, 2, sequence)).unwrap();
    }
    store.finish();
    let path = store.file(".resume", 0);
    let bytes = store.disk.read_file(&path).unwrap();
    // Its `.times` part has version 2.
    let expect = assert_matches_fixture("v1-times2.resume", &bytes);
    for kept in [expect, std::fs::read(fixture("v1.resume")).unwrap()] {
        replace(&store.disk, &path, &kept);
        store = store.reboot(1);
        let log = store.logs[&P].clone();
        assert!(log.lock_file_writer().resume_position > 1_800 && log.session_count() == 1);
    }
}

#[test]
fn the_formats_about_further_journals_are_unchanged() {
    assert_matches_fixture("v1.progress", &journal_progress::encode(1 << 40, STORE, 3));
    let partitions = [P, PartitionId::new(1 << 40, 9)].into();
    assert_matches_fixture("v1.replicas", &replica_list::encode(&partitions, STORE, 3));
}

#[test]
fn the_formats_of_the_summary_and_of_the_scrub_position_are_unchanged() {
    let mut store = written();
    assert_matches_fixture("v1.sealed", &store.disk.read_file(&store.file("sealed", 0)).unwrap());
    let scrubber = Scrubber::new(std::sync::Arc::new(store.disk.clone()), &store.options);
    store.append(P, &batch(4, 100, 6_000)).unwrap();
    store.finish();
    scrubber.with_saved_position(&pyramid(), STORE).step(&store.logs, 600);
    assert_matches_fixture("v1.scrub", &store.disk.read_file(&pyramid().join("scrub")).unwrap());
}

/// A partition whose first batch was removed, the second one reduced, and the third one kept.
fn written_and_compacted() -> TestStore {
    let mut store = TestStore::new(LogOptions { segment_bytes: 1_000, ..small() });
    let settings = CleanupSettings { policy: CleanupPolicy::Compact, ..Default::default() };
    store.logs[&P].set_cleanup_settings(settings);
    let records = [("a", Some("1")), ("b", Some("2")), ("a", Some("3")), ("c", None)];
    for (time, (key, value)) in (1_000..).zip(records) {
        let mut builder = BatchBuilder::new();
        builder.push(time, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
        builder.push(time, Some(b"every"), Some(b"time"), &[]);
        store.append(P, &builder.finish().unwrap()).unwrap();
    }
    store.finish();
    let log = store.logs[&P].clone();
    store.writer.seal(&log).unwrap();
    assert_eq!(store.compact(P, 50_000).unwrap().unwrap().records_removed, 4);
    log.delete_retired_segments().unwrap();
    store
}

#[test]
fn the_format_of_compacted_segments_is_unchanged() {
    let store = written_and_compacted();
    let path = store.file(".1.segment", 0);
    let bytes = store.disk.read_file(&path).unwrap();
    let expect = assert_matches_fixture("v2.segment", &bytes);
    replace(&store.disk, &path, &expect);
    store.disk.remove_file(&store.file(".1.offsets", 0)).unwrap();
    store.disk.crash(1);
    let store = store.reopen().unwrap();
    let result = store.logs[&P].read(Offset(0), 1 << 20).unwrap();
    let batches = split_stored_batches(result.batches.concat().into()).unwrap();
    let shape = batches.iter().map(|(h, _)| (h.base_offset, h.offset_count(), h.records()));
    assert_eq!(shape.collect::<Vec<_>>(), [(2, 2, 1), (4, 2, 1), (6, 2, 2)]);
    assert_eq!(batches[2].0.delete_horizon(), Some(50_000 + 86_400_000));
}

/// A log in memory that has assigned eight offsets and reserved ten more, in its second epoch.
fn written_in_memory() -> TestStore {
    let mut store = TestStore::new(LogOptions { offset_block: 10, ..small() });
    store.create_with(IN_MEMORY, Durability::Memory);
    store.append(IN_MEMORY, &batch(7, 10, 1_000)).unwrap();
    store.epoch = 2;
    store.append(IN_MEMORY, &batch(1, 10, 1_000)).unwrap();
    store
}

const IN_MEMORY: PartitionId =
    PartitionId { log: pyralog_model::LogNumber(3), partition: pyralog_model::PartitionNumber(1) };

#[test]
fn the_format_of_reservation_files_is_unchanged() {
    let store = written_in_memory();
    let path = paths::reservation_file(&paths::partition_dir(&pyramid(), IN_MEMORY));
    let bytes = store.disk.read_file(&path).unwrap();
    let expect = assert_matches_fixture("v1.floor", &bytes);
    replace(&store.disk, &path, &expect);
    store.disk.crash(1);
    let store = store.reopen().unwrap();
    let log = &store.logs[&IN_MEMORY];
    assert_eq!(log.durability(), Durability::Memory);
    assert_eq!((log.bounds(), log.last_epoch()), ((Offset(18), Offset(18)), LeaderEpoch(2)));
}

/// The files that are compared, by fixture.
fn files(store: &TestStore) -> [(&'static str, PathBuf); 4] {
    [
        ("v1.wal", paths::wal_file(&pyramid(), 0)),
        ("v1.segment", store.file(".segment", 0)),
        ("v1.offsets", store.file(".offsets", 0)),
        ("v2.times", store.file(".times", 0)),
    ]
}

pub(crate) fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(name)
}

/// Compares a file with its fixture, and returns the fixture.
#[track_caller]
fn assert_matches_fixture(name: &str, bytes: &[u8]) -> Vec<u8> {
    let fixture = fixture(name);
    if std::env::var_os("PYRALOG_WRITE_FIXTURES").is_some() && !fixture.exists() {
        std::fs::write(&fixture, bytes).unwrap();
    }
    let expect = std::fs::read(&fixture).unwrap();
    let differs = bytes.iter().zip(&expect).position(|(a, b)| a != b);
    assert!(bytes == expect, "{name} differs at byte {differs:?}: give it a new version");
    expect
}

#[test]
fn the_formats_of_all_other_files_are_unchanged() {
    let store = written();
    for (name, path) in files(&store) {
        let mut bytes = store.disk.read_file(&path).unwrap();
        // A WAL file ends with zeros, which the fixture omits.
        if name == "v1.wal" {
            let used = bytes.iter().rposition(|&byte| byte != 0).map_or(0, |last| last + 1);
            bytes.truncate(used);
        }
        assert_matches_fixture(name, &bytes);
    }
}

#[test]
fn files_of_version_1_can_be_read() {
    let mut store = written();
    let files = files(&store).map(|(name, path)| (name.replace("v2.times", "v1.times"), path));
    // Replace the store's own files by the fixtures.
    for (name, path) in files {
        let len = store.disk.open(&path).unwrap().len().unwrap() as usize;
        let mut bytes = std::fs::read(fixture(&name)).unwrap();
        bytes.resize(len, 0);
        replace(&store.disk, &path, &bytes);
    }
    let last = store.acknowledged.get_mut(&P).unwrap();
    assert_eq!(last.len(), 4);
    let store = store.reboot(1);
    assert_eq!((store.report.rounds, store.report.frames_replayed), (3, 3));
    assert_eq!(store.logs[&P].bounds(), (Offset(0), Offset(7)));
}

#[test]
fn a_wal_of_version_1_can_be_replayed_alone() {
    let fresh = TestStore::new(LogOptions { wal_file_bytes: 32 << 10, ..small() });
    let mut bytes = std::fs::read(fixture("v1.wal")).unwrap();
    bytes.resize(32 << 10, 0);
    replace(&fresh.disk, &paths::wal_file(&pyramid(), 0), &bytes);
    // Without a checkpoint, all rounds are replayed.
    let store = TestStore::open(fresh.disk, MemoryCheckpoints::default(), fresh.options).unwrap();
    assert_eq!((store.report.rounds, store.logs[&P].bounds().1), (6, Offset(7)));
}

fn replace(disk: &SimDisk, path: &Path, bytes: &[u8]) {
    disk.remove_file(path).unwrap();
    let file = disk.create(path).unwrap();
    file.write_all_at(bytes, 0).unwrap();
    file.sync_all().unwrap();
    disk.sync_dir(path.parent().unwrap()).unwrap();
}
