//! The pure state machine that copies one partition (invariant MIRROR).
//!
//! ```text
//!   Locating ──▶ AskingEpoch ──▶ Comparing ──▶ Copying
//!       ▲                            └────────────┴── out of range
//! ```
//!
//! The first three stages check that the source still has what was copied: Kafka can lose acknowledged records, and
//! give their offsets to others. So a machine lasts only as long as its connection, the source's leader and this node's
//! leadership. An error of a step stops the partition until an operator resumes it.

use crate::committed::{CommittedBatches, StoredBatch, UNKNOWN_EPOCH, covering};
use crate::source::{FetchedPartition, SourceEpochEnd};
use pyralog_model::{
    ApiError, BATCH_RECORDS_BYTES_MAX, ErrorCode, LeaderEpoch, Offset, Record, decode_records,
};
use std::fmt::Display;

/// A new leader of the source learns its commit offset within this time.
const SOURCE_BEHIND_MS_MAX: i64 = 10_000;

/// The end of a local partition.
#[derive(Debug, Clone, Default)]
pub(crate) struct LocalTail {
    pub(crate) end: Offset,
    /// The source's epoch of the last offset.
    pub(crate) source_epoch: Option<LeaderEpoch>,
    /// The last record, if it is near the end.
    pub(crate) last: Option<(Offset, Record)>,
    /// This many offsets before the end are known: `last` is their only record.
    pub(crate) known_offsets: u64,
}

/// How compaction and retention may have changed the two sides.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct RemovalRules {
    /// The topic's `delete.retention.ms`, if it is compacted.
    pub(crate) source_tombstone_ms: Option<i64>,
    pub(crate) is_log_compacted: bool,
    /// The source had offset 0 when the log was created.
    pub(crate) begins_at_zero: bool,
}

/// What a leader knows about its partition. It outlives the machines. Times are in milliseconds since 1970.
#[derive(Debug, Clone, Default)]
pub(crate) struct CopyProgress {
    pub(crate) source_start: Option<Offset>,
    /// The high watermark of the source.
    pub(crate) source_end: Option<Offset>,
    pub(crate) open_transaction: Option<OpenTransaction>,
    /// The first offset that the source had when the partition was empty.
    pub(crate) first_offset: Offset,
    /// The timestamp of the last copied record.
    pub(crate) newest_ms: Option<i64>,
    /// The partition cannot have missed a tombstone that was written before this time.
    pub(crate) complete_ms: i64,
    /// An operator has accepted that tombstones are missing. That holds until the partition has caught up.
    pub(crate) accepts_missed_tombstones: bool,
    /// An operator has accepted that the source has removed the next offsets. A later gap needs another consent.
    pub(crate) accepts_gap: bool,
}

/// The oldest open transaction of the source. No record from its first offset on can be copied yet.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OpenTransaction {
    pub(crate) first_offset: Offset,
    /// When the source first reported it.
    pub(crate) seen_ms: i64,
}

impl CopyProgress {
    /// The partition has all records that were written before this time. It lacks those behind an open transaction.
    pub(crate) fn whole_until_ms(&self) -> i64 {
        self.open_transaction.map_or(self.complete_ms, |open| open.seen_ms.min(self.complete_ms))
    }

    /// The end of the offsets that can be copied.
    fn stable_end(&self) -> Option<Offset> {
        self.open_transaction.map(|open| open.first_offset).or(self.source_end)
    }
}

/// What the machine must ask the source next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Question {
    Start,
    EpochEnd(LeaderEpoch),
    Records(Offset),
}

#[derive(Debug)]
pub(crate) struct PartitionMirror {
    pub(crate) progress: CopyProgress,
    rules: RemovalRules,
    /// Its end includes the batches that the last step has returned.
    tail: LocalTail,
    stage: CopyStage,
    /// The next fetch begins here. It is past the end of the tail if the source has removed the offsets between.
    position: Offset,
    /// The source has confirmed the epoch of the tail.
    has_epoch: bool,
    /// An end of the source, and when it had that end.
    target: Option<(Offset, i64)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CopyStage {
    /// `refused` is an offset that the source has called out of range.
    Locating {
        refused: Option<Offset>,
    },
    AskingEpoch(LeaderEpoch),
    /// The offsets from `position` to the end of the tail are not compared yet.
    Comparing {
        behind_since_ms: Option<i64>,
    },
    Copying,
}

impl PartitionMirror {
    pub(crate) fn new(
        tail: LocalTail,
        rules: RemovalRules,
        mut progress: CopyProgress,
    ) -> PartitionMirror {
        progress.newest_ms =
            tail.last.as_ref().map(|(_, record)| record.timestamp).filter(|time| *time >= 0);
        let stage = CopyStage::Locating { refused: None };
        PartitionMirror {
            progress,
            rules,
            position: tail.end,
            tail,
            stage,
            has_epoch: false,
            target: None,
        }
    }

    pub(crate) fn question(&self) -> Question {
        match self.stage {
            CopyStage::Locating { .. } => Question::Start,
            CopyStage::AskingEpoch(epoch) => Question::EpochEnd(epoch),
            CopyStage::Comparing { .. } | CopyStage::Copying => Question::Records(self.position),
        }
    }

    /// True once the source has passed all checks.
    pub(crate) fn is_checked(&self) -> bool {
        self.stage == CopyStage::Copying
    }

    /// True if the source is known to have further records.
    pub(crate) fn is_behind(&self) -> bool {
        self.progress.stable_end() > Some(self.tail.end)
    }

    /// `tombstone_ms` is the topic's current `delete.retention.ms`, if it is known to be compacted. The rules may be older.
    pub(crate) fn on_start(
        &mut self,
        start: Offset,
        tombstone_ms: Option<i64>,
    ) -> Result<(), ApiError> {
        let CopyStage::Locating { refused } = self.stage else {
            panic!("the machine has not asked for the start")
        };
        let end = self.tail.end;
        self.rules.source_tombstone_ms =
            self.rules.source_tombstone_ms.into_iter().chain(tombstone_ms).min();
        self.progress.source_start = Some(start);
        if refused.is_some_and(|offset| start <= offset) {
            return Err(diverged(format!("it ends before offset {end}")));
        }
        // A new partition begins wherever its source does.
        let has_begun = self.rules.begins_at_zero
            || end > Offset::ZERO
            || self.progress.stable_end() == Some(end);
        if start > end && has_begun && !self.progress.accepts_gap {
            let message = format!(
                "the source has removed the offsets {end} to {} before they were copied; \
                 `pyralog mirror resume --accept-data-loss` goes on without them",
                start.0 - 1
            );
            return Err(ApiError::new(ErrorCode::MirrorGap, message));
        }
        self.position = start.max(Offset(end.0 - self.tail.known_offsets));
        match self.tail.source_epoch.filter(|_| start <= end) {
            Some(epoch) => self.stage = CopyStage::AskingEpoch(epoch),
            None => self.begin_comparison(),
        }
        Ok(())
    }

    /// `found` is `None` if the source does not know the epoch.
    pub(crate) fn on_epoch_end(&mut self, found: Option<SourceEpochEnd>) -> Result<(), ApiError> {
        let CopyStage::AskingEpoch(epoch) = self.stage else {
            panic!("the machine has not asked for an epoch")
        };
        let end = self.tail.end;
        match found {
            Some(found) if found.end < end => Err(diverged(format!(
                "it was truncated to offset {}, and this log ends at {end}",
                found.end
            ))),
            // A source forgets the epochs before its start. A replica that was rebuilt after compaction can lack later
            // ones too, but that looks exactly like a loss.
            Some(found) if found.epoch < epoch && self.progress.source_start < Some(end) => {
                Err(diverged(format!(
                    "it has lost its leader epoch {epoch}, which ends this log at offset {end}"
                )))
            }
            _ => {
                self.has_epoch = found.is_some();
                self.begin_comparison();
                Ok(())
            }
        }
    }

    fn begin_comparison(&mut self) {
        self.stage = CopyStage::Comparing { behind_since_ms: None };
        if self.position >= self.tail.end {
            (self.stage, self.tail.last, self.tail.known_offsets) = (CopyStage::Copying, None, 0);
        }
    }

    /// The answer to `Question::Records` if the source has no such offset.
    pub(crate) fn on_out_of_range(&mut self) {
        self.stage = CopyStage::Locating { refused: Some(self.position) };
    }

    /// Returns the batches to append. Those of the previous step must be committed. `asked_ms` is the time of the request.
    pub(crate) fn on_records(
        &mut self,
        asked_ms: i64,
        fetched: &FetchedPartition,
        read: CommittedBatches,
    ) -> Result<Vec<StoredBatch>, ApiError> {
        assert_eq!(self.question(), Question::Records(read.offsets.start));
        self.progress.source_start = fetched.start.or(self.progress.source_start);
        self.progress.source_end = Some(fetched.end);
        let first_offset = fetched.stable_end;
        let known = self.progress.open_transaction.filter(|open| open.first_offset == first_offset);
        self.progress.open_transaction = (first_offset < fetched.end)
            .then(|| known.unwrap_or(OpenTransaction { first_offset, seen_ms: asked_ms }));
        match self.stage {
            CopyStage::Copying => self.copy(asked_ms, fetched, read),
            _ => self.compare(asked_ms, fetched, read).map(|()| Vec::new()),
        }
    }

    fn compare(
        &mut self,
        asked_ms: i64,
        fetched: &FetchedPartition,
        read: CommittedBatches,
    ) -> Result<(), ApiError> {
        let end = self.tail.end;
        if let CopyStage::Comparing { behind_since_ms } = &mut self.stage
            && fetched.end < end
            && !self.has_epoch
            && asked_ms - *behind_since_ms.get_or_insert(asked_ms) > SOURCE_BEHIND_MS_MAX
        {
            return Err(diverged(format!(
                "it ends at offset {}, and this log at {end}",
                fetched.end
            )));
        }
        let mut expected =
            self.tail.last.as_ref().filter(|(offset, _)| read.offsets.contains(offset));
        for (header, batch) in
            read.batches.iter().take_while(|(header, _)| (header.base_offset as u64) < end.0)
        {
            let records =
                decode_records(header, batch, BATCH_RECORDS_BYTES_MAX).into_iter().flatten();
            for record in records.map_while(Result::ok) {
                let offset = Offset(header.base_offset as u64).plus(record.offset_delta as u64);
                match expected.take_if(|(last, _)| *last == offset) {
                    Some((_, ours)) if !has_same_content(ours, &record) => {
                        return Err(diverged(format!("it has another record at offset {offset}")));
                    }
                    None if offset < end && !self.rules.is_log_compacted => {
                        return Err(diverged(format!(
                            "it has a record at offset {offset}, where it had none"
                        )));
                    }
                    _ => {}
                }
            }
        }
        if let Some((offset, _)) = expected.filter(|_| self.rules.source_tombstone_ms.is_none()) {
            return Err(diverged(format!("it has lost the record at offset {offset}")));
        }
        self.position = read.offsets.end.min(end);
        if self.position == end {
            self.begin_comparison();
        }
        Ok(())
    }

    fn copy(
        &mut self,
        asked_ms: i64,
        fetched: &FetchedPartition,
        read: CommittedBatches,
    ) -> Result<Vec<StoredBatch>, ApiError> {
        let (progress, end) = (&mut self.progress, self.tail.end);
        assert!(self.position >= end, "no offset is copied twice");
        if let Some((_, time_ms)) = self.target.take_if(|(target, _)| end >= *target) {
            (progress.complete_ms, progress.accepts_missed_tombstones) =
                (progress.complete_ms.max(time_ms), false);
        }
        self.target.get_or_insert((fetched.stable_end, asked_ms));
        if end == Offset::ZERO {
            (progress.complete_ms, progress.first_offset) = (asked_ms, self.position);
        }
        let may_lack_tombstone = |kept_ms| asked_ms.saturating_sub(progress.complete_ms) > kept_ms;
        if read.has_removals
            && !progress.accepts_missed_tombstones
            && self.rules.source_tombstone_ms.is_some_and(may_lack_tombstone)
        {
            let message = format!(
                "the source has compacted offsets after {end} while the mirror was behind for longer than \
                 delete.retention.ms, so this log may keep keys that are deleted there. Give the topic a \
                 delete.retention.ms above the time of a whole copy, and run `pyralog mirror resume --from-scratch \
                 --log LOG`. If no key was deleted meanwhile, `pyralog mirror resume --accept-data-loss --log LOG` goes on"
            );
            return Err(ApiError::new(ErrorCode::MirrorGap, message));
        }
        let mut batches = covering(end..self.position, UNKNOWN_EPOCH)?;
        batches.extend(read.batches);
        progress.accepts_gap = false;
        let newest_ms =
            batches.iter().rev().map(|(header, _)| header.max_timestamp).find(|time| *time >= 0);
        progress.newest_ms = newest_ms.or(progress.newest_ms);
        if let Some((last, _)) = batches.last() {
            self.tail.source_epoch = last.source_epoch();
        }
        (self.tail.end, self.position) = (read.offsets.end, read.offsets.end);
        Ok(batches)
    }
}

/// The offset deltas differ if one of the batches was cut.
pub(crate) fn has_same_content(one: &Record, other: &Record) -> bool {
    (one.timestamp, &one.key, &one.value, &one.headers)
        == (other.timestamp, &other.key, &other.value, &other.headers)
}

pub(crate) fn diverged(cause: impl Display) -> ApiError {
    let message = format!(
        "the source differs from what was copied: {cause}. Keep this log with `pyralog mirror promote \
         --accept-data-loss --log LOG`, or replace it with `pyralog mirror resume --from-scratch --log LOG`"
    );
    ApiError::new(ErrorCode::MirrorDiverged, message)
}

#[cfg(test)]
mod tests;
