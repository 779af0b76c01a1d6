//! Tests every result of the batch filter.

use super::*;
use crate::{Frame, SessionBatch};
use pyralog_env::WallMillis;
use pyralog_model::{BatchBuilder, LeaderEpoch, Lsn, PartitionId, split_stored_batches};

const NOW: WallMillis = WallMillis(10_000);

struct Case {
    keys: KeyOffsetMap,
    sessions: SessionTable,
    mapped_end: u64,
}

impl Case {
    /// A map of keys to their last offsets. The map ends at 1,000.
    fn new(latest: &[(&str, u64)]) -> Case {
        let mut keys = KeyOffsetMap::new(0);
        assert!(latest.iter().all(|(key, offset)| keys.insert(key.as_bytes(), Offset(*offset))));
        Case { keys, sessions: SessionTable::default(), mapped_end: 1_000 }
    }

    fn filter(
        &self,
        at: u64,
        batch: &Bytes,
        is_compacted: bool,
        is_last: bool,
    ) -> (FilteredBatch, u64) {
        let filter = BatchFilter {
            keys: &self.keys,
            mapped_end: Offset(self.mapped_end),
            sessions: &self.sessions,
            epoch_ends: &BTreeSet::new(),
            now: NOW.into(),
            delete_retention_ms: 500,
            has_unreadable_batch: Cell::new(false),
            keeps_tombstones_from: None,
            needed: NeededTombstones::default(),
            tombstones_removed_below: Cell::default(),
            mutation: ActiveMutation::default(),
        };
        let header = BatchHeader::parse(batch).unwrap();
        let id = PartitionId::new(1, 0);
        let frame =
            Frame::append(id, Lsn(1), LeaderEpoch(1), Offset(at), 0, &header, batch.clone());
        let header = FrameHeader { offset_count: header.offset_count() as u32, ..frame.header };
        filter.filter(&SourceBatch { header: &header, batch, is_compacted, is_last })
    }
}

fn batch(records: &[(Option<&str>, Option<&str>)]) -> Bytes {
    let mut builder = BatchBuilder::new();
    for (key, value) in records {
        builder.push(7, key.map(str::as_bytes), value.map(str::as_bytes), &[]);
    }
    builder.finish().unwrap()
}

/// The offset deltas of the remaining records, and the delete horizon.
fn remaining(filtered: &FilteredBatch) -> (Vec<i32>, Option<i64>) {
    let FilteredBatch::Rewritten(batch) = filtered else { panic!("{filtered:?}") };
    let (header, records) = readable_records(batch).unwrap();
    split_stored_batches(batch.clone()).unwrap();
    (records.iter().map(|record| record.offset_delta).collect(), header.delete_horizon())
}

#[test]
fn superseded_records_are_removed() {
    let three = batch(&[(Some("a"), Some("1")), (Some("b"), Some("2")), (None, Some("3"))]);
    assert_eq!(Case::new(&[]).filter(10, &three, false, false), (FilteredBatch::Unchanged, 0));
    assert_eq!(
        Case::new(&[("a", 10), ("b", 3)]).filter(10, &three, false, false).0,
        FilteredBatch::Unchanged
    );
    let (filtered, removed) = Case::new(&[("a", 10), ("b", 12)]).filter(10, &three, false, false);
    assert_eq!((remaining(&filtered), removed), ((vec![0, 2], None), 1));
    // The remaining records are filtered again, with their original offsets.
    let FilteredBatch::Rewritten(rest) = filtered else { unreachable!() };
    let case = Case::new(&[("a", 11)]);
    let (filtered, removed) = case.filter(10, &rest, true, false);
    assert_eq!((remaining(&filtered), removed), ((vec![2], None), 1));
}

#[test]
fn empty_batches_are_kept_only_where_needed() {
    let one = batch(&[(Some("a"), Some("1"))]);
    let mut case = Case::new(&[("a", 99)]);
    assert_eq!(case.filter(10, &one, false, false), (FilteredBatch::Removed, 1));
    let (filtered, removed) = case.filter(10, &one, false, true);
    assert_eq!(
        (remaining(&filtered), removed),
        ((vec![], None), 1),
        "the last batch of a file stays"
    );
    let mut of_session = one.to_vec();
    of_session[43..51].copy_from_slice(&5_i64.to_be_bytes());
    of_session[51..57].fill(0);
    let of_session = Bytes::from(of_session);
    assert_eq!(case.filter(10, &of_session, false, false), (FilteredBatch::Removed, 1));
    let (session, epoch, base_sequence, records) = (5, 0, 0, 1);
    let base_offset = Offset(10);
    case.sessions.apply(&SessionBatch { session, epoch, base_sequence, records, base_offset });
    let (filtered, _) = case.filter(10, &of_session, false, false);
    assert_eq!(remaining(&filtered).0, Vec::<i32>::new(), "the last batch of a session stays");
    let FilteredBatch::Rewritten(empty) = filtered else { unreachable!() };
    assert_eq!(case.filter(10, &empty, true, false), (FilteredBatch::Unchanged, 0));
    let base_offset = Offset(77);
    case.sessions.apply(&SessionBatch { session, epoch, base_sequence: 1, records, base_offset });
    assert_eq!(case.filter(10, &empty, true, false), (FilteredBatch::Removed, 0));
}

#[test]
fn a_tombstone_gets_a_delete_horizon_and_is_removed_after_it() {
    let tombstone = batch(&[(Some("a"), None), (Some("b"), Some("x"))]);
    let mut case = Case::new(&[("a", 10)]);
    let (filtered, removed) = case.filter(10, &tombstone, false, false);
    assert_eq!((remaining(&filtered), removed), ((vec![0, 1], Some(10_500)), 0));
    let FilteredBatch::Rewritten(stamped) = filtered else { unreachable!() };
    assert_eq!(
        case.filter(10, &stamped, true, false),
        (FilteredBatch::Unchanged, 0),
        "the horizon is later"
    );
    case.mapped_end = 11;
    assert_eq!(
        case.filter(10, &tombstone, false, false),
        (FilteredBatch::Unchanged, 0),
        "the key map does not cover the batch"
    );
    // The same batch, as if it had been written 500 ms earlier.
    let (header, records) = readable_records(&tombstone).unwrap();
    let expired = rewrite_batch(&header, &tombstone, &records, Some(NOW.0));
    let (filtered, removed) = case.filter(10, &expired, true, false);
    assert_eq!((remaining(&filtered), removed), ((vec![1], Some(NOW.0)), 1));
    // A horizon set by a producer is ignored.
    let (filtered, removed) = case.filter(10, &expired, false, false);
    assert_eq!((remaining(&filtered), removed), ((vec![0, 1], None), 0));
    // A clock that was ahead wrote this horizon.
    let ahead = rewrite_batch(&header, &tombstone, &records, Some(10_501));
    case.mapped_end = 1_000;
    let (filtered, removed) = case.filter(10, &ahead, true, false);
    assert_eq!((remaining(&filtered), removed), ((vec![0, 1], Some(10_500)), 0));
}

#[test]
fn a_tombstone_after_an_unreadable_batch_is_kept() {
    let case = Case::new(&[]);
    let filter = BatchFilter {
        keys: &case.keys,
        mapped_end: Offset(1_000),
        sessions: &case.sessions,
        epoch_ends: &BTreeSet::new(),
        now: NOW.into(),
        delete_retention_ms: 0,
        has_unreadable_batch: Cell::new(false),
        keeps_tombstones_from: None,
        needed: NeededTombstones::default(),
        tombstones_removed_below: Cell::default(),
        mutation: ActiveMutation::default(),
    };
    let tombstone = batch(&[(Some("a"), None)]);
    let mut unreadable = tombstone.to_vec();
    unreadable[22] |= 4;
    let unreadable = Bytes::from(unreadable);
    let parsed = BatchHeader::parse(&tombstone).unwrap();
    let id = PartitionId::new(1, 0);
    let frame = |batch: &Bytes| {
        Frame::append(id, Lsn(1), LeaderEpoch(1), Offset(5), 0, &parsed, batch.clone()).header
    };
    let filtered = |batch: &Bytes| {
        let header = frame(batch);
        let source = SourceBatch { header: &header, batch, is_compacted: true, is_last: false };
        filter.filter(&source).0
    };
    assert_eq!(remaining(&filtered(&tombstone)), (vec![0], Some(NOW.0)));
    assert_eq!(filtered(&unreadable), FilteredBatch::Unchanged);
    assert_eq!(filtered(&tombstone), FilteredBatch::Unchanged);
}

#[test]
fn batches_with_inconsistent_offsets_are_not_readable() {
    let (header, mut records) = readable_records(&batch(&[(Some("a"), None); 3])).unwrap();
    assert!(has_ascending_offsets(&header, &records));
    records.remove(0);
    assert!(has_ascending_offsets(&header, &records));
    records[1].offset_delta = 3;
    assert!(
        !has_ascending_offsets(&header, &records),
        "the last record is past the end of the batch"
    );
    records[1].offset_delta = 1;
    assert!(!has_ascending_offsets(&header, &records), "two records have the same offset");
}
