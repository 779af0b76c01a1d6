//! Deletes a log: first its name, then its files, and then its checkpoints. The deletion may be
//! needed to free space. If it is interrupted, the renamed directory tells the next start to
//! continue.

use super::SegmentWriter;
use crate::checkpoint::CheckpointStore;
use crate::error::{io_error, sync_error};
use crate::mutation::LogMutation;
use crate::partition_log::PartitionLog;
use crate::recovery::remove_deferred_frames;
use crate::{LogError, paths};
use pyralog_env::Disk;
use pyralog_model::{LeaderEpoch, LogNumber};
use std::path::Path;
use std::sync::Arc;

impl SegmentWriter {
    /// Deletes a log. Its `partitions` must have been closed in the committers before. Afterwards
    /// its space on the disk is free.
    ///
    /// # Errors
    /// `Failed` is final. After any other error the log is no longer visible, and the next start
    /// removes its files.
    pub fn delete_log(
        &mut self,
        log: LogNumber,
        partitions: &[Arc<PartitionLog>],
    ) -> Result<(), LogError> {
        self.failure.check()?;
        let deleted = self.try_delete_log(log, partitions);
        self.stop_if_failed(deleted)
    }

    fn try_delete_log(
        &mut self,
        log: LogNumber,
        partitions: &[Arc<PartitionLog>],
    ) -> Result<(), LogError> {
        let last_epoch = partitions.iter().map(|partition| partition.highest_epoch()).max();
        // Save the epoch before the files are removed: until then, recovery finds it in them. On a
        // full disk there may be room for it only afterwards.
        let is_floor_saved = match self.raise_epoch_floor(last_epoch.unwrap_or_default()) {
            Err(LogError::DiskFull { .. }) => false,
            saved => saved.map(|()| true)?,
        };
        let (disk, logs) = (&*self.disk, paths::logs_dir(&self.pyramid));
        let dir = paths::log_dir(&self.pyramid, log);
        if disk.exists(&dir).map_err(io_error("cannot look at", &dir))? {
            disk.rename(&dir, &paths::deleted_log_dir(&self.pyramid, log))
                .map_err(io_error("cannot rename", &dir))?;
            disk.sync_dir(&logs).map_err(sync_error(&logs))?;
        }
        partitions.iter().for_each(|partition| partition.close_files());
        finish_log_deletion(disk, &self.pyramid, &mut *self.checkpoints, log)?;
        if is_floor_saved { Ok(()) } else { self.checkpoints.save(&[], self.wal) }
    }

    /// Makes later partitions begin above the epochs of deleted ones.
    pub(super) fn raise_epoch_floor(&mut self, last_epoch: LeaderEpoch) -> Result<(), LogError> {
        if self.mutation.is(LogMutation::DeletedEpochsNotSaved) {
            return Ok(());
        }
        // The last leader may have appended no record.
        let floor = LeaderEpoch(self.wal.epoch_floor.max(last_epoch).0 + 1);
        let saved = self.save_range_floors(&[], floor);
        // A deletion goes on if the disk is full.
        self.wal.epoch_floor = floor;
        saved?;
        self.checkpoints.save(&[], self.wal)
    }
}

/// Completes the deletion after the directory was renamed.
pub(crate) fn finish_log_deletion(
    disk: &dyn Disk,
    pyramid: &Path,
    checkpoints: &mut dyn CheckpointStore,
    log: LogNumber,
) -> Result<(), LogError> {
    remove_deferred_frames(disk, pyramid, |id| id.log == log)?;
    let dir = paths::deleted_log_dir(pyramid, log);
    if !disk.exists(&dir).map_err(io_error("cannot look at", &dir))? {
        return checkpoints.remove_log(log);
    }
    remove_entries(disk, &dir, |_| true)?;
    checkpoints.remove_log(log)?;
    disk.remove_dir_all(&dir).map_err(io_error("cannot remove", &dir))
}

/// Removes the files and directories in `dir` whose name `is_removed` accepts.
pub(super) fn remove_entries(
    disk: &dyn Disk,
    dir: &Path,
    is_removed: impl Fn(&str) -> bool,
) -> Result<(), LogError> {
    let entries = disk.list(dir).map_err(io_error("cannot list", dir))?;
    for entry in entries.into_iter().filter(|entry| is_removed(&entry.name)) {
        let path = dir.join(entry.name);
        let removed =
            if entry.is_dir { disk.remove_dir_all(&path) } else { disk.remove_file(&path) };
        removed.map_err(io_error("cannot remove", &path))?;
    }
    Ok(())
}
