//! *Staged* frames: those that the committer is writing and syncing.
//!
//! Only the next replica may read them, so that its sync overlaps the sync of this store. If the write is
//! refused, the frames are *withdrawn*. The next replica may have them then, so their offsets must not
//! be used again in their epoch.

use super::{PartitionLog, ReplicaRead};
use crate::{Frame, LogError, ReplicaBatch};
use pyralog_model::{LeaderEpoch, Offset};

#[derive(Debug, Default)]
pub(crate) struct Staging {
    is_enabled: bool,
    /// They continue the log, or were published a moment ago.
    frames: Vec<Frame>,
    withdrawn_epoch: Option<LeaderEpoch>,
}

impl Staging {
    pub(super) fn contains(&self, offset: Offset) -> bool {
        self.frames.first().is_some_and(|first| first.header.base_offset <= offset)
    }
}

impl PartitionLog {
    /// Sets whether the next appends are staged.
    pub fn set_staging(&self, is_enabled: bool) {
        self.update_view(|view| view.staging.is_enabled = is_enabled);
    }

    /// The end of the staged records, if there are any.
    pub fn staged_end(&self) -> Option<Offset> {
        self.view(|view| view.staging.frames.last().map(|frame| frame.header.next_offset()))
    }

    /// The epoch of the last records that were withdrawn. Its leader must append nothing more.
    pub fn withdrawn_epoch(&self) -> Option<LeaderEpoch> {
        self.view(|view| view.staging.withdrawn_epoch)
    }

    /// Like `read_for_replica`, but also returns staged batches.
    ///
    /// # Errors
    /// Those of `read_for_replica`.
    pub fn read_with_staged(
        &self,
        from: Offset,
        bytes_max: usize,
    ) -> Result<ReplicaRead, LogError> {
        let view = self.view.read().expect("no panic while holding the lock");
        let frames = &view.staging.frames;
        let Ok(first) = frames.binary_search_by_key(&from, |frame| frame.header.base_offset) else {
            drop(view);
            return self.read_for_replica(from, bytes_max);
        };
        let mut read =
            ReplicaRead { log_start: view.log_start, end: view.end, ..ReplicaRead::default() };
        for frame in &frames[first..] {
            if read.bytes > 0 && read.bytes + frame.header.batch_bytes as usize > bytes_max {
                break;
            }
            read.push(ReplicaBatch::stored(frame.stored_batch(), frame.header.scarab_base)?);
        }
        Ok(read)
    }

    pub(crate) fn is_staging(&self) -> bool {
        self.view(|view| view.staging.is_enabled)
    }

    pub(crate) fn stage(&self, frames: Vec<Frame>) {
        self.update_view(|view| view.staging.frames = frames);
    }

    /// Forgets the staged frames after their write. Those that were not published are withdrawn.
    pub(crate) fn end_staging(&self) {
        self.update_view(|view| {
            let frames = std::mem::take(&mut view.staging.frames);
            if let Some(last) = frames.last().filter(|last| last.header.next_offset() > view.end) {
                view.staging.withdrawn_epoch = Some(last.header.epoch);
            }
        });
    }
}
