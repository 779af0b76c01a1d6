//! A start opens sealed segments by their summary, and their indexes are loaded on first use.

use super::test_store::{P, TestStore, pyramid, small};
use crate::*;
use pyralog_env::Disk;
use pyralog_model::{BatchHeader, Offset};
use std::path::PathBuf;
use std::sync::Arc;

const BATCHES: i64 = 100;
/// The index of a segment of 32 KiB has one entry.
const INDEX_BYTES: usize = 24;

fn filled(options: LogOptions) -> TestStore {
    let mut store = TestStore::new(options);
    store.append_batches(0..BATCHES, 3_000);
    store.finish();
    assert_eq!(store.logs[&P].sizes().segments, 10);
    store
}

fn summary_path() -> PathBuf {
    paths::partition_dir(&pyramid(), P).join(paths::SUMMARY_FILE)
}

fn put_summary(store: &TestStore, bytes: &[u8]) {
    store.disk.remove_file(&summary_path()).unwrap();
    store.disk.create(&summary_path()).unwrap().write_all_at(bytes, 0).unwrap();
}

fn offset_at(store: &TestStore, time: i64) -> Option<i64> {
    let found = store.logs[&P].batch_at_time(time, Offset(0)).unwrap();
    found.map(|batch| BatchHeader::parse(&batch).unwrap().base_offset)
}

fn resident_indexes(store: &TestStore) -> usize {
    store.logs[&P].view(|view| view.segments.iter().filter(|it| it.sealed_row().is_none()).count())
}

#[test]
fn a_start_reads_no_index_of_a_sealed_segment() {
    let mut store = filled(small());
    store.options.segment_cache = Arc::default();
    // A start that read these files would scan their segments, and keep the indexes in memory.
    store.disk.fail_reads(".times");
    let store = store.reopen().unwrap();
    store.disk.clear_faults();
    let cache = &store.options.segment_cache;
    assert_eq!((resident_indexes(&store), cache.index_bytes()), (1, 0));
    assert_eq!(offset_at(&store, 55), Some(55));
    assert_eq!(cache.index_bytes(), INDEX_BYTES, "a search by time loads one index");
    store.check();
    assert_eq!((resident_indexes(&store), cache.index_bytes()), (1, 9 * INDEX_BYTES));
}

#[test]
fn loaded_indexes_stay_within_their_memory() {
    let cache = Arc::new(SegmentCache::default().with_index_bytes_max(2 * INDEX_BYTES));
    let store = filled(LogOptions { segment_cache: Arc::clone(&cache), ..small() });
    for time in (0..BATCHES).map(|step| step * 37 % BATCHES) {
        assert_eq!(offset_at(&store, time), Some(time));
        assert!(cache.index_bytes() <= 2 * INDEX_BYTES, "{}", cache.index_bytes());
    }
    assert_eq!(resident_indexes(&store), 1);
    drop(store);
    assert_eq!(cache.index_bytes(), 0);
}

#[test]
fn an_index_that_is_lost_after_the_start_is_computed_from_its_segment() {
    let store = filled(small()).reopen().unwrap();
    store.disk.remove_file(&store.file(".times", 0)).unwrap();
    store.disk.flip_bit(&store.file(".offsets", 3), 60, 1).unwrap();
    store.check();
    assert_eq!((offset_at(&store, 35), resident_indexes(&store)), (Some(35), 3));
}

#[test]
fn a_damaged_summary_is_written_again() {
    let mut store = filled(small());
    let intact = store.disk.read_file(&summary_path()).unwrap();
    for position in (0..intact.len() as u64).step_by(7) {
        store.disk.flip_bit(&summary_path(), position, 3).unwrap();
        store = store.reopen().unwrap();
        assert_eq!(store.disk.read_file(&summary_path()).unwrap(), intact, "byte {position}");
    }
    store.check();
}

/// Seals segments with the same names and lengths again, but with later timestamps. Then puts the first
/// summary back, as if an earlier release had done that. Returns the result of a search by time.
fn search_with_outdated_summary(mutation: Option<LogMutation>) -> Option<i64> {
    let mut store = filled(LogOptions { mutation, ..small() });
    let outdated = store.disk.read_file(&summary_path()).unwrap();
    store.truncate(P, 25).unwrap();
    store.append_batches(1_025..1_000 + BATCHES, 3_000);
    store.finish();
    put_summary(&store, &outdated);
    offset_at(&store.reopen().unwrap(), 1_027)
}

#[test]
fn an_outdated_summary_is_ignored() {
    assert_eq!(search_with_outdated_summary(None), Some(27));
    assert_ne!(search_with_outdated_summary(Some(LogMutation::OutdatedSummaryTrusted)), Some(27));
}

#[test]
fn a_segment_whose_index_is_not_loaded_can_be_truncated_and_grow() {
    let mut store = filled(small()).reopen().unwrap();
    for end in [80, 43] {
        store.truncate(P, end).unwrap();
        store.append_batches(200..205, 1_000);
        store.finish();
        store = store.reboot(end);
        assert_eq!(offset_at(&store, 200), Some(end as i64));
    }
}
