//! Saves the marks of replicas.

use super::SegmentWriter;
use crate::{LogError, PartitionLog, ReplicaMarks};
use pyralog_model::Offset;
use std::sync::Arc;

impl SegmentWriter {
    /// Saves all changed marks in one transaction.
    ///
    /// # Errors
    /// After `DiskFull` the next call saves them. Any other error is final.
    pub fn save_marks(&mut self, logs: &[Arc<PartitionLog>]) -> Result<(), LogError> {
        self.failure.check()?;
        let changed: Vec<_> =
            logs.iter().filter_map(|log| Some((log, log.changed_marks()?))).collect();
        if changed.is_empty() {
            return Ok(());
        }
        let rows: Vec<_> = changed.iter().map(|(log, marks)| (log.id(), *marks)).collect();
        let saved = self.checkpoints.save_marks(&rows);
        self.classify_error(saved)?;
        changed.into_iter().for_each(|(log, marks)| log.set_marks_saved(marks));
        Ok(())
    }

    /// Raises [`PartitionLog::tombstones_removed_below`] durably. It never decreases.
    ///
    /// # Errors
    /// After `NotOpen` (the log was deleted) and `DiskFull` nothing has changed. Any other error is
    /// final.
    pub fn raise_tombstones_removed_below(
        &mut self,
        log: &PartitionLog,
        below: Offset,
    ) -> Result<(), LogError> {
        self.failure.check()?;
        if below <= log.tombstones_removed_below() {
            return Ok(());
        }
        if log.is_deleted() {
            return Err(LogError::NotOpen(log.id()));
        }
        let marks = ReplicaMarks { tombstones_removed_below: below, ..log.marks() };
        let saved = self.checkpoints.save_marks(&[(log.id(), marks)]);
        self.classify_error(saved)?;
        log.set_marks_saved(marks);
        Ok(())
    }
}
