//! The session table always matches the content of the log.

use super::test_store::{P, STORE, TestStore, batch, pyramid, small};
use crate::sessions::SNAPSHOT_EXTENSION;
use crate::*;
use bytes::Bytes;
use pyralog_env::{Disk, MonotonicTime};
use pyralog_model::{Offset, batch_crc, split_produced_batches};
use std::time::Duration;

/// Adds session, epoch and sequence number to a batch.
pub(crate) fn in_session(batch: Bytes, session: i64, epoch: i16, sequence: i32) -> Bytes {
    let mut bytes = batch.to_vec();
    bytes[43..51].copy_from_slice(&session.to_be_bytes());
    bytes[51..53].copy_from_slice(&epoch.to_be_bytes());
    bytes[53..57].copy_from_slice(&sequence.to_be_bytes());
    let crc = batch_crc(&bytes);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes.into()
}

/// The session table that results from all readable batches.
fn sessions_from_log(log: &PartitionLog) -> SessionTable {
    let (mut from, end) = log.bounds();
    let mut table = SessionTable::default();
    while from < end {
        let result = log.read(from, 8 << 10).unwrap();
        for (header, _) in split_produced_batches(result.batches.concat().into()).unwrap() {
            from = Offset(header.base_offset as u64).plus(header.records());
            if header.producer_id >= 0 {
                table.apply(&SessionBatch {
                    session: header.producer_id,
                    epoch: header.producer_epoch,
                    base_sequence: header.base_sequence,
                    records: header.record_count as u32,
                    base_offset: Offset(header.base_offset as u64),
                });
            }
        }
    }
    table
}

fn check(store: &TestStore) {
    let log = &store.logs[&P];
    let expect = sessions_from_log(log);
    assert!(log.view(|view| view.sessions == expect), "the table matches the log");
    // The tail has all batches that are not in segments.
    let mut sealed = log.lock_file_writer().sessions.clone();
    log.view(|view| {
        view.tail.iter().filter_map(Frame::producer_frame).for_each(|it| sealed.apply_frame(&it))
    });
    assert_eq!(sealed, expect, "the sessions of segments and tail match the log");
}

/// Appends batches of several sessions, some without a session, with increasing epochs.
pub(crate) fn append_some(store: &mut TestStore, from: u64, count: u64) {
    let records = |n: u64| 1 + n % 3;
    let session = |n: u64| (n % 7 != 6).then_some(((n % 5) as i64, (n / 90) as i16));
    for n in from..from + count {
        let plain = batch(records(n), 60, n as i64);
        let sent = match session(n) {
            None => plain,
            Some((id, epoch)) => {
                // Each batch continues its session.
                let before = (0..n).filter(|before| session(*before) == Some((id, epoch)));
                in_session(plain, id, epoch, before.map(records).sum::<u64>() as i32)
            }
        };
        store.append(P, &sent).unwrap();
        if n % 11 == 0 {
            store.run_tasks();
        }
    }
}

fn store() -> TestStore {
    TestStore::new(LogOptions { segment_bytes: 4 << 10, ..small() })
}

fn snapshots(store: &TestStore) -> Vec<std::path::PathBuf> {
    let dir = paths::partition_dir(&pyramid(), P);
    let names = store.disk.list(&dir).unwrap().into_iter().map(|entry| entry.name);
    names.filter(|name| name.ends_with(SNAPSHOT_EXTENSION)).map(|name| dir.join(name)).collect()
}

#[test]
fn sessions_survive_power_failures_with_and_without_their_files() {
    for seed in 0..60 {
        // Every fifth store uses direct writes.
        let direct_bytes_min = if seed % 5 == 4 { 1 } else { usize::MAX };
        let mut store = TestStore::new(LogOptions {
            direct_write_bytes_min: direct_bytes_min,
            ..store().options.clone()
        });
        append_some(&mut store, 0, 40 + seed * 2);
        if seed % 3 == 0 {
            store.finish();
        }
        let mut store = store.reboot(seed);
        check(&store);
        append_some(&mut store, 500, 30);
        check(&store);
        let files = snapshots(&store);
        match seed % 4 {
            // Damaged and missing files only make recovery slower.
            1 => files.iter().for_each(|path| {
                let file = store.disk.open(path).unwrap();
                file.write_all_at(&[0xff], 70).unwrap();
                file.sync_all().unwrap();
            }),
            2 => files.iter().for_each(|path| store.disk.remove_file(path).unwrap()),
            3 => {
                files.last().iter().for_each(|path| store.disk.remove_file(path).unwrap());
            }
            _ => {}
        }
        let store = store.reboot(seed + 1_000);
        check(&store);
    }
}

#[test]
fn recovery_uses_the_session_files() {
    let mut store = store();
    append_some(&mut store, 0, 120);
    store.finish();
    assert!(snapshots(&store).len() > 3, "each sealed segment has a session file");
    // Add a session that is only in the session file, as after the removal of older segments.
    let dir = paths::partition_dir(&pyramid(), P);
    let last = store.logs[&P].view(|view| view.segments[view.segments.len() - 2].name);
    let (_, facts) =
        sparse_index::SparseIndex::read_files(&store.disk, &dir, last).unwrap().unwrap();
    let at = sessions::SnapshotIdentity {
        store: STORE,
        partition: P,
        next_offset: facts.next_offset,
        last_lsn: facts.last_lsn,
    };
    let mut table = SessionTable::default();
    let base_offset = Offset(0);
    table.apply(&SessionBatch { session: 99, epoch: 0, base_sequence: 0, records: 1, base_offset });
    let path = last.file(&dir, SNAPSHOT_EXTENSION);
    sessions::write_snapshot(&store.disk, &path, &table, &at).unwrap();
    store.disk.sync_dir(&dir).unwrap();
    let store = store.reboot(3);
    let (state, _) = store.logs[&P].session(99);
    assert!(matches!(state, SessionState::Known(_)));
}

#[test]
fn truncation_restores_earlier_sessions() {
    for (seed, back) in [(1, 3), (2, 40), (3, 150), (4, 100_000)] {
        let mut store = store();
        append_some(&mut store, 0, 130);
        if seed % 2 == 0 {
            store.finish();
        }
        let end = store.logs[&P].bounds().1.0;
        store.truncate(P, end.saturating_sub(back)).unwrap();
        check(&store);
        append_some(&mut store, 700, 20);
        check(&store);
        let store = store.reboot(seed);
        check(&store);
    }
}

#[test]
fn logs_without_sessions_have_no_session_files() {
    let mut store = store();
    for n in 0..120 {
        store.append(P, &batch(2, 60, n)).unwrap();
    }
    store.finish();
    assert_eq!(snapshots(&store), Vec::<std::path::PathBuf>::new());
    let mut store = store.reboot(9);
    append_some(&mut store, 0, 60);
    store.finish();
    check(&store.reboot(10));
}

#[test]
fn expired_sessions_do_not_reappear_after_a_restart() {
    let mut store = store();
    append_some(&mut store, 80, 20);
    store.finish();
    let log = store.logs[&P].clone();
    let hour = Duration::from_secs(3_600);
    log.expire_idle_sessions(MonotonicTime(0), hour);
    assert_eq!(log.expire_idle_sessions(MonotonicTime(0) + hour, hour), 5);
    assert_eq!((log.session_count(), log.session(3).0), (0, SessionState::Unknown));
    for n in 0..80 {
        store.append(P, &batch(2, 60, n)).unwrap();
    }
    store.finish();
    drop(log);
    let store = store.reboot(4);
    assert_eq!(store.logs[&P].session(3).0, SessionState::Unknown);
}

#[test]
fn forgetting_sessions_of_sealed_segments_is_detected() {
    let options = LogOptions {
        mutation: Some(LogMutation::SealedSessionsIgnored),
        ..store().options.clone()
    };
    let mut store = TestStore::new(options);
    append_some(&mut store, 0, 100);
    store.finish();
    let log = store.reboot(1).logs[&P].clone();
    assert!(log.view(|view| view.sessions != sessions_from_log(&log)));
}
