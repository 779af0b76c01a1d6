//! Decides which records of a batch stay. Pure functions.

use super::key_offset_map::KeyOffsetMap;
use super::needed_tombstones::NeededTombstones;
use crate::mutation::{ActiveMutation, LogMutation};
use crate::{FrameHeader, RetentionTime, SessionTable};
use bytes::Bytes;
use pyralog_model::{
    BatchHeader, COMPACTED_BATCH_BYTES_MAX, COMPACTED_BATCH_RECORDS_MAX, Offset, RawRecord,
    RecordsError, decode_raw_records, rewrite_batch,
};
use std::cell::Cell;
use std::collections::BTreeSet;

/// The inputs of a compaction run.
pub(super) struct BatchFilter<'a> {
    pub(super) keys: &'a KeyOffsetMap,
    /// `keys` has every key of the dirty part before this offset.
    pub(super) mapped_end: Offset,
    /// The sessions as of the end of the last segment in the run.
    pub(super) sessions: &'a SessionTable,
    /// The offsets after the last batches of leader epochs.
    pub(super) epoch_ends: &'a BTreeSet<Offset>,
    pub(super) now: RetentionTime,
    pub(super) delete_retention_ms: u64,
    /// A batch could not be read. It may have records that later tombstones delete, so tombstones
    /// stay.
    pub(super) has_unreadable_batch: Cell<bool>,
    /// Tombstones from this offset on stay, for a replica that is copying the log or for a pin.
    pub(super) keeps_tombstones_from: Option<Offset>,
    /// These stay too.
    pub(super) needed: NeededTombstones,
    /// The offset after the highest tombstone that was found to be expired.
    pub(super) tombstones_removed_below: Cell<Offset>,
    pub(super) mutation: ActiveMutation,
}

/// The result for a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum FilteredBatch {
    /// The batch stays as it is.
    Unchanged,
    /// This batch replaces it.
    Rewritten(Bytes),
    /// The batch is removed.
    Removed,
}

/// A batch of a source segment.
pub(super) struct SourceBatch<'a> {
    pub(super) header: &'a FrameHeader,
    pub(super) batch: &'a Bytes,
    /// Compaction wrote the source segment, so a delete horizon in the batch is valid.
    pub(super) is_compacted: bool,
    /// It is the last batch of the new file or of a leader epoch.
    pub(super) is_last: bool,
}

impl BatchFilter<'_> {
    /// True if this is the last batch of a leader epoch, or of a file that ends at `end`.
    pub(super) fn is_last_batch(&self, header: &FrameHeader, end: Offset) -> bool {
        let next = header.next_offset();
        next == end || self.epoch_ends.contains(&next)
    }

    /// Filters a batch. Also returns the number of removed records.
    pub(super) fn filter(&self, source: &SourceBatch<'_>) -> (FilteredBatch, u64) {
        let Some((header, records)) = readable_records(source.batch) else {
            self.has_unreadable_batch.set(true);
            return (FilteredBatch::Unchanged, 0);
        };
        // If the horizon is later than a new horizon would be, a wrong clock wrote it. Replace it.
        let is_valid = |horizon: &i64| source.is_compacted && *horizon <= self.horizon();
        let horizon = header.delete_horizon().filter(is_valid);
        let base = source.header.base_offset;
        let is_kept = |record: &&RawRecord| !self.is_removable(base, record, horizon);
        let kept: Vec<RawRecord> = records.iter().filter(is_kept).cloned().collect();
        let removed = (records.len() - kept.len()) as u64;
        if kept.is_empty() {
            return (self.filter_emptied(source, &header, records.is_empty()), removed);
        }
        // A producer may have set the horizon bit. Only compaction may do that.
        let is_forged = header.delete_horizon().is_some() && !source.is_compacted;
        let new_horizon = self.new_horizon(source, &kept).filter(|_| horizon.is_none());
        if removed == 0 && new_horizon.is_none() && !is_forged {
            return (FilteredBatch::Unchanged, 0);
        }
        let rewritten = rewrite_batch(&header, source.batch, &kept, horizon.or(new_horizon));
        (FilteredBatch::Rewritten(rewritten), removed)
    }

    /// The records of a batch that compaction has written, if its tombstones have expired.
    pub(super) fn records_past_horizon(&self, batch: &Bytes) -> Option<Vec<RawRecord>> {
        BatchHeader::parse(batch).ok()?.delete_horizon().filter(|it| self.has_passed(*it))?;
        readable_records(batch).map(|(_, records)| records)
    }

    fn has_passed(&self, horizon: i64) -> bool {
        horizon <= self.now.earliest.0
    }

    fn is_removable(&self, base: Offset, record: &RawRecord, horizon: Option<i64>) -> bool {
        let Some(key) = &record.key else { return false };
        let offset = base.plus(record.offset_delta as u64);
        let by_time = self.mutation.is(LogMutation::CompactionByTime);
        let is_other = |latest: Offset| latest > offset || by_time && latest != offset;
        let is_superseded = self.keys.latest(key).is_some_and(is_other);
        let is_expired = horizon.is_some_and(|horizon| {
            self.has_passed(horizon)
                && !self.needed.contains(offset)
                && !self.has_unreadable_batch.get()
                && self.keeps_tombstones_from.is_none_or(|from| offset < from)
        }) || self.mutation.is(LogMutation::TombstoneTooEarly);
        let ends_key = record.is_tombstone && is_expired && !is_superseded;
        if ends_key {
            self.tombstones_removed_below.update(|below| below.max(offset.plus(1)));
        }
        is_superseded || ends_key
    }

    /// Returns true if an expired marker may be removed now. It then counts as a removed tombstone.
    pub(super) fn expire(&self, offset: Offset) -> bool {
        let is_held = self.keeps_tombstones_from.is_some_and(|from| offset >= from);
        if !is_held {
            self.tombstones_removed_below.update(|below| below.max(offset.plus(1)));
        }
        !is_held
    }

    /// Decides about a batch without remaining records.
    pub(super) fn filter_emptied(
        &self,
        source: &SourceBatch<'_>,
        header: &BatchHeader,
        was_empty: bool,
    ) -> FilteredBatch {
        let FrameHeader { producer_id, base_offset, .. } = *source.header;
        if !source.is_last && !self.sessions.is_last_batch(producer_id, base_offset) {
            return FilteredBatch::Removed;
        }
        match was_empty {
            true => FilteredBatch::Unchanged,
            false => FilteredBatch::Rewritten(rewrite_batch(header, source.batch, &[], None)),
        }
    }

    /// The delete horizon for the tombstones of a batch. `None` if it has none, or if older records
    /// of their keys may remain after this run.
    fn new_horizon(&self, source: &SourceBatch<'_>, kept: &[RawRecord]) -> Option<i64> {
        let is_tombstone = |record: &RawRecord| record.is_tombstone && record.key.is_some();
        let is_covered = source.header.next_offset() <= self.mapped_end;
        let may_expire = is_covered && !self.has_unreadable_batch.get();
        (may_expire && kept.iter().any(is_tombstone)).then(|| self.horizon())
    }

    /// The delete horizon for tombstones whose older records are removed now.
    fn horizon(&self) -> i64 {
        let wait = i64::try_from(self.delete_retention_ms).unwrap_or(i64::MAX);
        self.now.latest.0.saturating_add(wait)
    }
}

/// The records of a batch with their offsets. `None` for control batches, and if there are too many
/// records or they cannot be read.
pub(super) fn readable_records(batch: &Bytes) -> Option<(BatchHeader, Vec<RawRecord>)> {
    let header = BatchHeader::parse(batch).ok().filter(|header| !header.is_control())?;
    if header.records() > COMPACTED_BATCH_RECORDS_MAX {
        return None;
    }
    let records = decode_raw_records(&header, batch, COMPACTED_BATCH_BYTES_MAX).ok()?;
    let records: Result<Vec<RawRecord>, RecordsError> = records.collect();
    let records = records.ok()?;
    has_ascending_offsets(&header, &records).then_some((header, records))
}

/// Checks that the records' offsets ascend and lie within the batch.
fn has_ascending_offsets(header: &BatchHeader, records: &[RawRecord]) -> bool {
    let ascends = records.windows(2).all(|pair| pair[0].offset_delta < pair[1].offset_delta);
    let first = records.first().is_none_or(|first| first.offset_delta >= 0);
    let last = records.last().is_none_or(|last| last.offset_delta <= header.last_offset_delta);
    ascends && first && last
}

#[cfg(test)]
mod tests;
