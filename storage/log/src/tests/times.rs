//! Batches with the header timestamp -1 whose records have timestamps. Some producers send them,
//! and older versions stored them unchanged. The timestamps of the records must count.

use super::test_store::{P, TestStore, batch, pyramid, small};
use crate::inspection::TimesFile;
use crate::sparse_index::SparseIndex;
use crate::*;
use bytes::Bytes;
use pyralog_env::{Disk, WallMillis};
use pyralog_model::{BatchHeader, CleanupSettings, Offset, with_max_timestamp};
use std::sync::Arc;

const GROUPS: i64 = 5;

fn without_header_timestamp(time: i64) -> Bytes {
    let batch = batch(2, 50, time);
    let header = BatchHeader::verify(&batch).unwrap();
    with_max_timestamp(header, batch, -1).1
}

/// Segments with two batches each. The first one has the timestamps 100 n and 100 n + 1. The second
/// one has 100 n + 50 and 100 n + 51, but not in its header. The indexes are from an older version,
/// with the timestamps from the headers.
fn store() -> TestStore {
    store_with(|group| group * 100 + 50)
}

/// With another time for the second batch of each segment.
fn store_with(time_of: fn(i64) -> i64) -> TestStore {
    let mut store = TestStore::new(small());
    for group in 0..GROUPS {
        store.append(P, &batch(2, 50, group * 100)).unwrap();
        store.append(P, &without_header_timestamp(time_of(group))).unwrap();
        store.finish();
        let log = store.logs[&P].clone();
        store.writer.seal(&log).unwrap();
    }
    let dir = paths::partition_dir(&pyramid(), P);
    let names: Vec<_> = store.logs[&P].view(|view| view.segments.iter().map(|s| s.name).collect());
    for (group, name) in (0..GROUPS).zip(names) {
        let (index, facts) = SparseIndex::read_files(&store.disk, &dir, name).unwrap().unwrap();
        let times = TimesFile {
            max_timestamp: group * 100 + 1,
            entries: vec![i64::MIN],
            has_record_times: false,
            damage: None,
        };
        let old = index.with_times_from(&times).unwrap();
        old.write_files(&store.disk, &dir, name, &facts).unwrap();
    }
    store.disk.remove_file(&dir.join(paths::SUMMARY_FILE)).unwrap();
    store.disk.sync_dir(&dir).unwrap();
    store.reboot(1)
}

fn offset_at(store: &TestStore, time: i64) -> Option<i64> {
    let found = store.logs[&P].batch_at_time(time, Offset(0)).unwrap();
    found.map(|batch| BatchHeader::parse(&batch).unwrap().base_offset)
}

#[test]
fn records_are_found_by_their_own_timestamps() {
    let store = store();
    // In reverse order, so that each segment is searched before its record timestamps are loaded.
    for time in (0..GROUPS * 100).rev() {
        let (group, rest) = (time / 100, time % 100);
        let expect = match rest {
            0..=1 => Some(group * 4),
            2..=51 => Some(group * 4 + 2),
            _ => (group + 1 < GROUPS).then_some(group * 4 + 4),
        };
        assert_eq!(offset_at(&store, time), expect, "time {time}");
    }
}

#[test]
fn a_record_that_is_newer_than_later_segments_is_found() {
    let early_peak = |group| if group == 0 { 1_000_000 } else { 0 };
    assert_eq!(offset_at(&store_with(early_peak), 999_999), Some(2));
    let newest = store_with(early_peak).logs[&P].newest_batch().unwrap().unwrap();
    assert_eq!(BatchHeader::parse(&newest).unwrap().base_offset, 2);
}

#[test]
fn the_newest_record_is_found() {
    let newest = store().logs[&P].newest_batch().unwrap().unwrap();
    assert_eq!(BatchHeader::parse(&newest).unwrap().base_offset, GROUPS * 4 - 2);
}

#[test]
fn retention_uses_the_timestamps_of_records() {
    let log = store().logs[&P].clone();
    log.set_cleanup_settings(CleanupSettings {
        retention_ms: Some(100),
        ..CleanupSettings::default()
    });
    let start =
        |now| retention_action(&log, WallMillis(now), log.bounds().1).map(|action| action.start);
    // The newest timestamp of the fourth segment is 351.
    assert_eq!(start(430), Some(Offset(12)));
    assert_eq!(start(452), Some(Offset(16)));
}

#[test]
fn scrub_accepts_an_index_of_an_older_version() {
    let store = store();
    let mut scrubber = Scrubber::new(Arc::new(store.disk.clone()), &store.options);
    let report = scrubber.step(&store.logs, u64::MAX);
    assert_eq!((report.segments, report.findings), (GROUPS as u64, vec![]));
}

#[test]
fn replayed_records_keep_their_own_timestamps() {
    let mut store = TestStore::new(small());
    store.append(P, &without_header_timestamp(1_000)).unwrap();
    let store = store.reboot(1);
    assert_eq!((offset_at(&store, 1_001), offset_at(&store, 1_002)), (Some(0), None));
}
