//! Finds the records with a key, newest first.
//!
//! The index names candidate offsets. The record at each is read and its key compared. Ranges
//! that are not indexed are scanned from the newest record on, in growing steps, so that a caller
//! that wants only the newest record need not wait for the whole range. The index ends at the last
//! stable offset, so the records behind an open transaction are such a range.

use super::KeyIndexes;
use super::partition_index::PartitionKeyIndex;
use super::stored_records::record_at;
use bytes::Bytes;
use pyralog_env::MonotonicTime;
use pyralog_index::{IndexError, KeyCandidate};
use pyralog_log::{LogError, UnstableRecords};
use pyralog_model::{ApiError, ErrorCode, Isolation, Offset, PartitionId, Record, ScarabId};
use std::cell::LazyCell;
use std::collections::HashSet;
use std::ops::Range;
use std::sync::atomic::Ordering;
use thiserror::Error;

/// Offsets in the first step of a scan. Each further step has twice as many.
const SCAN_STEP_MIN: u64 = 1 << 10;
const SCAN_STEP_MAX: u64 = 1 << 16;

/// A lookup of a key in one partition.
#[derive(Debug, Clone)]
pub struct KeyLookup {
    /// The key, as its producer sent it.
    pub key: Bytes,
    /// Only records before this offset are returned.
    pub below: Offset,
    /// The most records to return. The newest come first.
    pub records_max: usize,
    /// No further record is added once the values have this many bytes.
    pub bytes_max: usize,
    /// The lookup fails if it takes longer.
    pub deadline: MonotonicTime,
}

/// A record found by its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundRecord {
    /// Its partition.
    pub partition: PartitionId,
    /// Its offset in the partition.
    pub offset: Offset,
    /// Its Scarab id, if its batch has ids.
    pub scarab_id: Option<ScarabId>,
    /// The record. Without a value it marks the key as deleted.
    pub record: Record,
}

/// Why a lookup failed.
#[derive(Debug, Clone, Error)]
pub enum KeyLookupError {
    /// The records could not be read.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The index could not be opened or read.
    #[error(transparent)]
    Index(#[from] IndexError),
    /// The log has no key index.
    #[error("the log has no key index; `pyralog log alter LOG --set pyralog.keys=true` builds one")]
    NoIndex,
    /// A range without index could not be scanned before the deadline.
    #[error(
        "offsets {from}..{to} of partition {partition} are not indexed yet and could not be \
         scanned in time; the index is being built, try again later"
    )]
    NotIndexed {
        /// The partition.
        partition: PartitionId,
        /// The start of the range.
        from: Offset,
        /// The end of the range.
        to: Offset,
    },
}

impl From<KeyLookupError> for ApiError {
    fn from(error: KeyLookupError) -> ApiError {
        match error {
            KeyLookupError::Log(error) => error.into(),
            KeyLookupError::Index(error) => error.into(),
            KeyLookupError::NoIndex => ApiError::new(ErrorCode::KeyIndexOff, error.to_string()),
            KeyLookupError::NotIndexed { .. } => {
                ApiError::new(ErrorCode::Timeout, error.to_string())
            }
        }
    }
}

/// A lookup and the records found so far.
struct LookupProgress<'a> {
    lookup: &'a KeyLookup,
    indexes: &'a KeyIndexes,
    unstable: UnstableRecords,
    found: Vec<FoundRecord>,
    /// Bytes of the values found.
    bytes: usize,
}

impl LookupProgress<'_> {
    fn is_complete(&self) -> bool {
        let KeyLookup { records_max, bytes_max, .. } = self.lookup;
        self.found.len() >= *records_max || self.bytes >= *bytes_max
    }

    fn is_late(&self) -> bool {
        self.indexes.clock.monotonic() >= self.lookup.deadline
            || self.indexes.is_stopped.load(Ordering::Acquire)
    }

    fn add(&mut self, found: FoundRecord) {
        self.bytes += found.record.value.as_ref().map_or(0, Bytes::len);
        self.found.push(found);
    }
}

impl PartitionKeyIndex {
    /// The records with a key, newest first.
    pub(super) fn find(
        &self,
        lookup: &KeyLookup,
        indexes: &KeyIndexes,
    ) -> Result<Vec<FoundRecord>, KeyLookupError> {
        let (key, unstable) = (&lookup.key, self.log.unstable_records());
        // Offsets that are not committed yet fail below, because they cannot be fed.
        let indexed_end = match lookup.below <= unstable.offsets.end {
            true => lookup.below.min(unstable.offsets.start),
            false => lookup.below,
        };
        let mut progress =
            LookupProgress { lookup, indexes, unstable, found: Vec::new(), bytes: 0 };
        let fed_end = self.feed(indexed_end, || !progress.is_late())?;
        // The index may still name records before the log start.
        let (start, committed) = self.log.bounds();
        let readable_end = fed_end.min(committed);
        if readable_end < indexed_end {
            return Err(self.not_indexed(readable_end..indexed_end));
        }
        self.scan(indexed_end.max(start)..lookup.below, &mut progress)?;
        for candidate in self.index.candidates(key, indexed_end) {
            if progress.is_complete() {
                break;
            }
            match candidate? {
                KeyCandidate::Record { offset, .. } if offset < start => break,
                KeyCandidate::Record { offset, .. } => {
                    let found =
                        self.findings.check_read(&self.log, || record_at(&self.log, offset))?;
                    if let Some((record, scarab_id)) = found.filter(|(it, _)| has_key(it, key)) {
                        let partition = self.log.id();
                        progress.add(FoundRecord { partition, offset, scarab_id, record });
                    }
                    if progress.is_late() && !progress.is_complete() {
                        return Err(self.not_indexed(start..offset));
                    }
                }
                KeyCandidate::Gap { range, .. } => {
                    self.scan(range.start.max(start)..range.end, &mut progress)?;
                }
            }
        }
        Ok(progress.found)
    }

    /// For each key, whether its last record has a value. Each value behind the last stable offset counts, also that of an
    /// open transaction.
    pub(super) fn find_values(
        &self,
        keys: &[Bytes],
        deadline: MonotonicTime,
        indexes: &KeyIndexes,
    ) -> Result<Vec<bool>, KeyLookupError> {
        let Range { start: below, end } = self.log.unstable_records().offsets;
        let (mut from, mut unstable) = (below, HashSet::new());
        let wanted = LazyCell::new(|| HashSet::<&[u8]>::from_iter(keys.iter().map(|key| &key[..])));
        while from < end {
            let batches = self.read_isolated(from, Isolation::ReadUncommitted)?;
            let last = batches.last().filter(|_| indexes.clock.monotonic() < deadline);
            from = last.ok_or_else(|| self.not_indexed(from..end))?.end();
            let records = batches.iter().flat_map(|batch| batch.records());
            let values = records.filter_map(|(_, record)| record.value.and(record.key));
            unstable.extend(values.filter_map(|key| wanted.get(&key[..]).copied()));
        }
        let has_value = |key: &Bytes| {
            let lookup =
                KeyLookup { key: key.clone(), below, records_max: 1, bytes_max: 1, deadline };
            let last = self.find(&lookup, indexes)?.pop();
            Ok(unstable.contains(&key[..]) || last.is_some_and(|last| last.record.value.is_some()))
        };
        keys.iter().map(has_value).collect()
    }

    /// Searches a range that is not indexed, from its end to its start.
    fn scan(
        &self,
        range: Range<Offset>,
        progress: &mut LookupProgress<'_>,
    ) -> Result<(), KeyLookupError> {
        let (mut end, mut step) = (range.end, SCAN_STEP_MIN);
        while end > range.start && !progress.is_complete() {
            let begin = Offset(end.0.saturating_sub(step)).max(range.start);
            for found in self.scan_step(begin..end, range.start, progress)?.into_iter().rev() {
                if !progress.is_complete() {
                    progress.add(found);
                }
            }
            (end, step) = (begin, (step * 2).min(SCAN_STEP_MAX));
        }
        Ok(())
    }

    /// All records of `step` with the key, oldest first. `start` is the start of the whole scan,
    /// for the error.
    fn scan_step(
        &self,
        step: Range<Offset>,
        start: Offset,
        progress: &LookupProgress<'_>,
    ) -> Result<Vec<FoundRecord>, KeyLookupError> {
        let (mut found, mut from) = (Vec::new(), step.start);
        while from < step.end {
            if progress.is_late() {
                return Err(self.not_indexed(start..step.end));
            }
            let batches = self.read_isolated(from, Isolation::ReadUncommitted)?;
            let Some(last) = batches.last() else {
                if self.is_removed_up_to(step.end) {
                    break;
                }
                return Err(self.not_indexed(from..step.end));
            };
            for batch in
                batches.iter().filter(|batch| !progress.unstable.is_undecided(&batch.header))
            {
                let matches = |(offset, record): &(Offset, Record)| {
                    *offset >= from && *offset < step.end && has_key(record, &progress.lookup.key)
                };
                let partition = self.log.id();
                found.extend(batch.records().filter(matches).map(|(offset, record)| {
                    let scarab_id = batch.scarab_id(offset);
                    FoundRecord { partition, offset, scarab_id, record }
                }));
            }
            from = last.end().max(from);
        }
        Ok(found)
    }

    fn not_indexed(&self, range: Range<Offset>) -> KeyLookupError {
        let partition = self.log.id();
        KeyLookupError::NotIndexed { partition, from: range.start, to: range.end }
    }
}

fn has_key(record: &Record, key: &[u8]) -> bool {
    record.key.as_deref() == Some(key)
}
