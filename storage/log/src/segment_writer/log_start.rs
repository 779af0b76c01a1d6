//! Moves the start of a partition. The new start is saved first, then readers see it, and then
//! files are removed.
//!
//! After a crash between the last two steps, recovery removes the files. After a crash before the
//! first one, nothing has changed.

use super::{SegmentWriter, ignore_disk_full};
use crate::checkpoint::PartitionCheckpoint;
use crate::mutation::LogMutation;
use crate::partition_log::PartitionLog;
use crate::segment::Segment;
use crate::segment_file_writer::{SegmentFileWriter, remove_segments_before};
use crate::{LogError, RetentionAction};
use pyralog_model::{Durability, Offset};
use std::sync::Arc;

impl SegmentWriter {
    /// Moves the start of the partition to `start`, which may lie in the middle of a batch. Returns
    /// the resulting start: `start`, or the present start if that is later. Sealed segments that
    /// end at or before it are removed.
    ///
    /// # Errors
    /// After `OutOfRange` (past the end), `NotOpen` (the log was deleted) and `DiskFull` nothing
    /// has changed. Any other error is final.
    pub fn move_start(&mut self, log: &PartitionLog, start: Offset) -> Result<Offset, LogError> {
        self.failure.check()?;
        let new_start = self.try_move_start(log, start);
        self.classify_error(new_start)
    }

    /// Removes the records that retention does not keep. Returns the new start of the partition.
    ///
    /// # Errors
    /// The errors of `move_start`. After `DiskFull`, the sealed segments before the new start may be removed.
    pub fn apply_retention(
        &mut self,
        log: &PartitionLog,
        action: RetentionAction,
    ) -> Result<Offset, LogError> {
        let applied = self.seal_and_move_start(log, action);
        if !matches!(applied, Err(LogError::DiskFull { .. })) {
            return applied;
        }
        // The segments make the room that the tail needs. A seal without the tail may use the reserve.
        if log.lock_file_writer().end <= action.start {
            ignore_disk_full(self.seal_using(log, SegmentFileWriter::seal_without_tail))?;
        }
        // A segment keeps its space while a list has it, so only the offset is kept.
        let end = log.segments_before(action.start).last().map(|it| it.extent(|it| it.end));
        let Some(end) = end else { return applied };
        self.move_start(log, end)?;
        self.seal_and_move_start(log, action)
    }

    fn seal_and_move_start(
        &mut self,
        log: &PartitionLog,
        action: RetentionAction,
    ) -> Result<Offset, LogError> {
        if action.seal {
            self.seal(log)?;
        }
        self.move_start(log, action.start)
    }

    /// Seals the active segment if it or the tail has records, so that it can be removed or
    /// compacted.
    ///
    /// # Errors
    /// After `NotOpen` (the log was deleted) and `DiskFull` the segment continues to grow. Any
    /// other error is final.
    pub fn seal(&mut self, log: &PartitionLog) -> Result<(), LogError> {
        self.seal_using(log, SegmentFileWriter::seal)
    }

    /// Writes the tail to segments and seals the active segment if it is too large. Appends do the
    /// same, so this is for logs without appends.
    ///
    /// # Errors
    /// The errors of `seal`.
    pub fn seal_if_oversized(&mut self, log: &PartitionLog) -> Result<(), LogError> {
        self.seal_using(log, SegmentFileWriter::seal_if_oversized)
    }

    fn seal_using(
        &mut self,
        log: &PartitionLog,
        seal: fn(&mut SegmentFileWriter, &PartitionLog) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        self.failure.check()?;
        let sealed = match log.is_directory_removed() {
            Ok(true) => Err(LogError::NotOpen(log.id())),
            Ok(false) => seal_partition(log, seal),
            Err(error) => Err(error),
        };
        self.classify_error(sealed)
    }

    fn try_move_start(&mut self, log: &PartitionLog, to: Offset) -> Result<Offset, LogError> {
        if log.is_directory_removed()? {
            return Err(LogError::NotOpen(log.id()));
        }
        if log.durability() == Durability::Memory {
            return log.delete_before(to);
        }
        // For `page-cache` logs, do not block appends during the following steps.
        let mut file_writer =
            (log.durability() == Durability::Fsync).then(|| log.lock_file_writer());
        let (start, end) = log.bounds();
        if to > end {
            return Err(LogError::OutOfRange { from: to, start, end });
        }
        if to <= start {
            return Ok(start);
        }
        let checkpoint = match &mut file_writer {
            Some(file_writer) => sync_up_to(log, file_writer, to)?,
            None => log.sync_concurrently()?,
        };
        let removed = log.segments_before(to);
        log.preserve_sessions_of(&removed)?;
        if self.mutation.is(LogMutation::RemoveBeforeStartSaved) {
            self.remove(log, &removed)?;
        }
        let checkpoint = PartitionCheckpoint { log_start: to, ..checkpoint };
        if !self.mutation.is(LogMutation::StartNotSaved) {
            self.checkpoints.save_start(log.id(), &checkpoint, self.wal)?;
        }
        log.set_start(to, removed.last().map(|last| last.extent(|extent| extent.end)));
        self.remove(log, &removed)?;
        Ok(to)
    }

    fn remove(&self, log: &PartitionLog, removed: &[Arc<Segment>]) -> Result<(), LogError> {
        let Some(last) = removed.last() else { return Ok(()) };
        let first = last.extent(|extent| extent.end);
        let is_removed = |name| removed.iter().any(|segment| segment.name == name);
        remove_segments_before(&*self.disk, &log.dir, first, Some(last.name), is_removed)
    }
}

/// Syncs the segments, at least up to `to`.
fn sync_up_to(
    log: &PartitionLog,
    file_writer: &mut SegmentFileWriter,
    to: Offset,
) -> Result<PartitionCheckpoint, LogError> {
    // Writing the tail may fail on a full disk, which this operation is meant to relieve.
    if to > file_writer.end {
        file_writer.write_tail(log)?;
    }
    file_writer.sync()?;
    Ok(file_writer.checkpoint(log))
}

fn seal_partition(
    log: &PartitionLog,
    seal: fn(&mut SegmentFileWriter, &PartitionLog) -> Result<(), LogError>,
) -> Result<(), LogError> {
    match log.durability() {
        Durability::Fsync => {}
        // Sync most of the data without the lock, because appends wait for it.
        Durability::PageCache => {
            log.sync_concurrently()?;
        }
        Durability::Memory => return Ok(()),
    }
    seal(&mut log.lock_file_writer(), log)
}
