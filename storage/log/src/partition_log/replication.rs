//! A partition with several copies: reading for the next copy, and the mark up to which records are
//! committed.
//!
//! ```text
//!  log start          committed            end
//!  ├── consumers read ───┤                  │
//!  ├── replicas read ────┴──────────────────┤
//! ```
//!
//! With one copy, every record is committed as soon as it is as durable as its log demands, so the
//! mark is the end. With several copies the owner of the partition moves the mark, which never goes
//! back. Retention, compaction, deletion of records and the key index stay below it, and a
//! truncation above it.
//!
//! A follower that lacks records which its source has removed gets empty batches and *synthetic markers*
//! in their place. A synthetic marker restores the state of its producer, and always says "abort". So reads
//! can hide committed records that the follower had before. All of this lies before the *decided start*,
//! to which the follower moves its own start before it serves clients. Until then, code that derives lasting
//! data from the log must consult [`PartitionLog::decided_start`].

use super::{LogView, PartitionLog, read_up_to};
use crate::mutation::{ActiveMutation, LogMutation};
use crate::replica_batch::{EMPTY_BATCH_OFFSETS_MAX, ReplicaBatch};
use crate::transactions::ProducerFrame;
use crate::{LogError, LogReadResult};
use pyralog_bugs::ClusterBug;
use pyralog_model::{Durability, LeaderEpoch, Offset, TransactionMarker, TransactionOutcome};
use std::ops::Range;

/// The result of a read for the next copy.
#[derive(Debug, Clone, Default)]
pub struct ReplicaRead {
    /// Batches without gaps in their offsets. The first one begins at the requested offset, unless
    /// that lies within a batch that has records.
    pub batches: Vec<ReplicaBatch>,
    /// Total length of the batches.
    pub bytes: usize,
    /// The first offset that is kept. Every record before it is committed. A follower moves its own
    /// start there before other copies may read from it.
    pub log_start: Offset,
    /// The end of the log at the time of the read.
    pub end: Offset,
}

impl ReplicaRead {
    pub(super) fn push(&mut self, batch: ReplicaBatch) {
        self.bytes += batch.bytes().len();
        self.batches.push(batch);
    }

    fn is_full(&self, bytes_max: usize) -> bool {
        self.bytes >= bytes_max && !self.batches.is_empty()
    }

    /// Covers offsets without records. Returns false if that exceeds `bytes_max`. Then the rest is
    /// left for the next read.
    fn cover(
        &mut self,
        offsets: Range<Offset>,
        epoch: Option<LeaderEpoch>,
        bytes_max: usize,
    ) -> bool {
        let Range { mut start, end } = offsets;
        while start < end {
            if self.is_full(bytes_max) {
                return false;
            }
            let next = Offset(end.0.min(start.0.saturating_add(EMPTY_BATCH_OFFSETS_MAX)));
            self.push(ReplicaBatch::empty(&(start..next), epoch, None));
            start = next;
        }
        true
    }

    /// Adds the batches of a read from `next` on, and covers the gaps between them.
    fn extend(
        &mut self,
        mut next: Offset,
        found: LogReadResult,
        bytes_max: usize,
        mutation: ActiveMutation,
    ) -> Result<(), LogError> {
        for (bytes, scarab_base) in found.batches.into_iter().zip(found.scarab_bases) {
            let batch = ReplicaBatch::stored(bytes, scarab_base)?;
            if batch.is_empty() && batch.base() < next {
                // The follower has the first of the batches that this one replaces.
                if !self.cover(next..batch.end(), batch.epoch(), bytes_max) {
                    return Ok(());
                }
                next = batch.end();
                continue;
            }
            if !mutation.is(LogMutation::GapNotCovered)
                && !self.cover(next..batch.base(), batch.epoch(), bytes_max)
            {
                return Ok(());
            }
            next = batch.end();
            self.push(batch);
        }
        Ok(())
    }
}

impl PartitionLog {
    /// Reads complete batches for a follower whose log ends at `from`, also batches that are not
    /// committed. Everything that is returned is durable here. Returns at least one batch if there
    /// is any, and more up to `bytes_max`.
    ///
    /// `from` may lie before the start of this log. The removed records are then covered by empty
    /// batches, which also have the producers' last sequence numbers. So a follower can begin with
    /// an empty log.
    ///
    /// If the end of the follower lies within an empty batch of this log, the first batch covers the
    /// rest of that batch.
    ///
    /// # Errors
    /// `OutOfRange` after the end of the log; `WrongDurability` for a log in memory.
    pub fn read_for_replica(
        &self,
        from: Offset,
        bytes_max: usize,
    ) -> Result<ReplicaRead, LogError> {
        if self.durability() == Durability::Memory {
            let (partition, durability) = (self.id, self.durability());
            return Err(LogError::WrongDurability { partition, durability });
        }
        let view = self.view.read().expect("no panic while holding the lock");
        let (log_start, end) = (view.log_start, view.end);
        if from > end {
            return Err(self.out_of_range(from, log_start, end));
        }
        if from < view.first_offset() {
            drop(view);
            return self.read_removed(from, bytes_max);
        }
        let mut read = ReplicaRead { log_start, end, ..ReplicaRead::default() };
        let found = read_up_to(view, end, from, bytes_max)?;
        read.extend(from, found, bytes_max, self.mutation)?;
        Ok(read)
    }

    /// Covers the offsets from `from` to the first segment. The sessions as of that segment result
    /// from the empty batches, and from the last marker of each producer.
    fn read_removed(&self, from: Offset, bytes_max: usize) -> Result<ReplicaRead, LogError> {
        // The lock keeps the start of the log and the files of removed segments unchanged. So every
        // synthetic marker lies before the start that the follower gets with it.
        let _file_writer = self.lock_file_writer();
        let (first, log_start, end, last_epoch) =
            self.view(|view| (view.first_offset(), view.log_start, view.end, view.last_epoch));
        let mut read = ReplicaRead { log_start, end, ..ReplicaRead::default() };
        // If no record follows, the last empty batch has the epoch of the last removed one. The follower's
        // log would otherwise count as older than this one, and could not lead.
        let epoch_until = |until| (until == end && last_epoch.0 > 0).then_some(last_epoch);
        let mut next = from;
        let sessions = self.files().sessions_before(first)?;
        let batches = sessions.recent_batches().into_iter().map(|batch| {
            let offsets = batch.base_offset..batch.base_offset.plus(u64::from(batch.records));
            (offsets, ProducerFrame::Idempotent(batch))
        });
        let markers = sessions.transactions.last_markers().map(|last| {
            // The follower may have batches of an earlier transaction, whose outcome is no longer known
            // here. An abort hides them until the follower has moved its start.
            let marker = TransactionMarker { outcome: TransactionOutcome::Abort, ..last.marker };
            (last.offset..last.offset.plus(1), ProducerFrame::Marker(marker, last.offset))
        });
        let mut frames: Vec<_> = batches.chain(markers).collect();
        frames.sort_by_key(|(offsets, _)| offsets.start);
        for (offsets, frame) in frames {
            if offsets.start < next || offsets.end > first {
                continue;
            }
            if !read.cover(next..offsets.start, None, bytes_max) || read.is_full(bytes_max) {
                return Ok(read);
            }
            next = offsets.end;
            read.push(match frame {
                ProducerFrame::Marker(marker, offset) => {
                    ReplicaBatch::marker(&marker, offset, epoch_until(next))?
                }
                ProducerFrame::Idempotent(batch) | ProducerFrame::Transactional(batch) => {
                    ReplicaBatch::empty(&offsets, epoch_until(next), Some(&batch))
                }
            });
        }
        read.cover(next..first, epoch_until(first), bytes_max);
        Ok(read)
    }

    /// True if `read_with_staged` from `from` needs no I/O.
    pub fn is_in_memory_for_replica(&self, from: Offset) -> bool {
        self.view(|view| {
            from >= view.end || view.tail_contains(from) || view.staging.contains(from)
        })
    }

    /// Tells the log that its partition has several copies. From now on only records before
    /// `committed` are committed, and `advance_committed` moves this mark. The mark begins no lower
    /// than the one that was saved before the store was opened.
    ///
    /// Call it after each start of the store, before the log gets its cleanup settings and before
    /// it is read. If consumers have read the log while it was the only copy, pass its end.
    pub fn set_replicated(&self, committed: Offset) {
        if self.mutation.is(LogMutation::ReadPastCommitted) {
            return;
        }
        self.update_view(|view| {
            let saved = view.marks.begin_replication();
            let before = view.committed.unwrap_or_else(|| view.certainly_committed().max(saved));
            view.committed = Some(before.max(committed));
            view.decided_start = None;
        });
    }

    /// Tells a replicated log the latest start that a leader has decided. A follower calls this with the
    /// start of its source, before it appends batches of that source or moves the commit offset.
    pub fn raise_decided_start(&self, start: Offset) {
        self.update_view(|view| view.decided_start = view.decided_start.max(Some(start)));
    }

    /// The offset from which reads return the true outcomes of transactions. It is not saved, and the
    /// commit offset may have passed a synthetic marker before a restart. So it is `None` from
    /// `set_replicated` until `raise_decided_start`.
    pub fn decided_start(&self) -> Option<Offset> {
        self.view(|view| {
            match view.committed.is_some() && !ClusterBug::SyntheticAbortsAreBelieved.is_planted() {
                true => view.decided_start.map(|decided| decided.max(view.log_start)),
                false => Some(view.log_start),
            }
        })
    }

    /// Moves the mark up to which records are committed. It never goes back, and it may lie after
    /// the end of the log. Call it only for a copy that has compared its log with that of the copy
    /// before it, and has caught up. Returns the offset after the last committed record that this log has.
    pub fn advance_committed(&self, to: Offset) -> Offset {
        self.update_view(|view| {
            view.committed = view.committed.map(|committed| committed.max(to));
            view.committed_end()
        })
    }

    /// Tells the log that it is the only copy. All of its records are committed.
    pub fn set_single_copy(&self) {
        self.set_staging(false);
        self.update_view(|view| view.committed = None);
    }
}

impl LogView {
    /// All records before this offset were committed, because only such records are deleted or
    /// compacted.
    pub(super) fn certainly_committed(&self) -> Offset {
        let compacted = self.segments.iter().rev().find(|segment| segment.is_compacted());
        let compacted_end = compacted.map(|segment| segment.extent(|extent| extent.end));
        self.log_start.max(compacted_end.unwrap_or_default())
    }

    /// The offset of the first stored batch. It can lie before the start of the log.
    fn first_offset(&self) -> Offset {
        let in_tail = self.tail.front().map(|frame| frame.header.base_offset);
        let in_segments = self.segments.first().map(|segment| segment.base());
        in_segments.or(in_tail).unwrap_or(self.end)
    }
}
