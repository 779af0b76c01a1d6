//! Writes the segments of one partition: appending, rolling, syncing and truncating.
//!
//! The order of operations makes a power failure harmless:
//!
//! - A full segment is synced before its successor is created.
//! - The header and the name of a new segment are synced before its first frame is written. So only
//!   the last segment can have a torn tail.
//! - A truncation removes later segments from the last to the first and syncs each removal before
//!   it shortens the remaining segment. So no gap can appear. Nothing new is written until the
//!   truncation is complete.
//!
//! The first failure is final for the partition. The committer and the segment writer share this
//! file writer: after a failed sync, the kernel could report success to the second caller although
//! data was lost.

mod concurrent_sync;
mod rolling;
mod segment_files;
mod truncation;

pub(crate) use segment_files::{remove_segment_files, remove_segments_before};

use crate::checkpoint::PartitionCheckpoint;
use crate::durable::SyncProof;
use crate::failure_latch::FailureLatch;
use crate::frame::frames_bytes;
use crate::mutation::{ActiveMutation, LogMutation};
use crate::partition_log::PartitionLog;
use crate::segment::Segment;
use crate::{Frame, LogError, SessionTable};
use pyralog_env::is_disk_full;
use pyralog_model::{LeaderEpoch, Lsn, Offset, StoreId};
use std::cell::RefCell;
use std::io;
use std::sync::Arc;

/// The tail is synced each time this many unsynced bytes have been written. More dirty data in one
/// file would delay the small syncs of the committer.
const UNSYNCED_BYTES_MAX: u64 = 4 << 20;

/// Largest number of tail bytes that one write combines.
const WRITE_BYTES_MAX: usize = 1 << 20;

/// Appends frames to the active segment of a partition.
#[derive(Debug, Default)]
pub(crate) struct SegmentFileWriter {
    pub(crate) active: Option<Arc<Segment>>,
    /// Position of the next frame in the active segment.
    pub(crate) position: u64,
    /// Number of bytes of the active segment that are synced.
    pub(crate) synced: u64,
    /// Recovery can skip the active segment up to this position, because a resume snapshot covers
    /// it.
    pub(crate) resume_position: u64,
    /// Sealed segments that the summary file lacks.
    pub(crate) segments_without_row: usize,
    /// True if this process has written nothing since its last sync.
    is_synced: bool,
    /// LSN of the last frame that was written or truncated.
    pub(crate) lsn: Lsn,
    /// Epoch of the last record in segments, also if that record was removed.
    pub(crate) epoch: LeaderEpoch,
    /// The offset after the last record in segments.
    pub(crate) end: Offset,
    /// The sessions as of `end`.
    pub(crate) sessions: SessionTable,
    pub(crate) mutation: ActiveMutation,
    /// LSN of the last truncation, while the tail still has older frames.
    pending_truncation: Option<Lsn>,
    /// The first failure.
    pub(crate) failure: FailureLatch,
    sync_lock: concurrent_sync::SyncLock,
}

impl SegmentFileWriter {
    /// Writes the present tail to segments, without a sync, and removes it from the tail. Frames
    /// that are published meanwhile wait for the next call, so that a busy partition cannot occupy
    /// its writer for ever.
    pub(crate) fn write_tail(&mut self, log: &PartitionLog) -> Result<(), LogError> {
        let written = self.try_write_tail(log);
        self.failure.record(written)
    }

    /// Writes and syncs the tail, except for its last `kept_bytes`. Consumers and replicas that keep up
    /// read those from memory.
    pub(crate) fn write_behind(
        &mut self,
        log: &PartitionLog,
        kept_bytes: usize,
    ) -> Result<(), LogError> {
        let last = log.view(|view| {
            let mut bytes = 0;
            let is_kept = |frame: &&Frame| {
                bytes += frame.header.frame_bytes();
                bytes <= kept_bytes
            };
            let kept = view.tail.iter().rev().take_while(is_kept).count();
            view.tail.iter().nth_back(kept).map(|frame| frame.header.lsn)
        });
        // Only a write of the whole tail can complete a truncation.
        let written = match last {
            Some(_) if self.pending_truncation.is_some() => self.try_write_tail(log),
            Some(last) => self.write_tail_up_to(log, last),
            None => Ok(()),
        };
        self.failure.record(written)?;
        self.sync_if_needed()
    }

    fn try_write_tail(&mut self, log: &PartitionLog) -> Result<(), LogError> {
        if let Some(last) = log.view(|view| view.tail.back().map(|frame| frame.header.lsn)) {
            self.write_tail_up_to(log, last)?;
            self.finish_truncation();
        }
        Ok(())
    }

    fn write_tail_up_to(&mut self, log: &PartitionLog, last: Lsn) -> Result<(), LogError> {
        loop {
            let frames = self.next_tail_frames(log, last);
            if frames.is_empty() {
                return Ok(());
            }
            self.roll_if_full(log, frames[0].header.frame_bytes())?;
            self.write(log, &frames)?;
            self.publish(&frames);
            log.update_view(|view| view.pop_tail(frames.len()));
            if self.position - self.synced >= UNSYNCED_BYTES_MAX {
                self.sync()?;
            }
        }
    }

    /// Writes the tail and then `frames`, and starts writeback. The caller must call `sync_direct`
    /// with the same frames next.
    pub(crate) fn write_direct(
        &mut self,
        log: &PartitionLog,
        frames: &mut [Frame],
    ) -> Result<(), LogError> {
        let written = self.try_write_direct(log, frames);
        self.failure.record(written)
    }

    fn try_write_direct(
        &mut self,
        log: &PartitionLog,
        frames: &mut [Frame],
    ) -> Result<(), LogError> {
        self.try_write_tail(log)?;
        self.roll_if_full(log, frames_bytes(frames))?;
        for frame in &mut *frames {
            frame.header.synced_before = self.synced;
        }
        self.write(log, frames)?;
        self.start_writeback();
        Ok(())
    }

    /// Syncs the frames of `write_direct` and then shows them to readers.
    pub(crate) fn sync_direct(
        &mut self,
        log: &PartitionLog,
        frames: &[Frame],
    ) -> Result<SyncProof, LogError> {
        let proof = self.sync()?;
        self.publish(frames);
        log.update_view(|view| frames.iter().for_each(|frame| view.advance(frame)));
        Ok(proof)
    }

    /// Asks the kernel to start writing the unsynced bytes to disk.
    fn start_writeback(&self) {
        if let (Some(active), false) = (&self.active, self.is_synced) {
            active.file.start_writing(self.synced, self.position - self.synced);
        }
    }

    /// Makes everything written so far durable.
    pub(crate) fn sync(&mut self) -> Result<SyncProof, LogError> {
        self.failure.check()?;
        let Some(active) = self.active.clone() else {
            // Nothing was written, so nothing can be lost.
            return Ok(SyncProof::from_sync(Ok(())).expect("Ok was given"));
        };
        let synced = self.sync_lock.run(|| sync_file(self.mutation, &active));
        let proof = self.failure.record(SyncProof::from_sync(synced).map_err(|error| {
            LogError::Failed { cause: format!("cannot sync {}: {error}", active.path.display()) }
        }))?;
        self.synced = self.position;
        self.is_synced = true;
        Ok(proof)
    }

    /// Writes the tail if it has a frame before `needed`, and starts writeback.
    pub(crate) fn flush_tail_before(
        &mut self,
        log: &PartitionLog,
        needed: Lsn,
    ) -> Result<(), LogError> {
        let is_needed = |frame: &Frame| frame.header.lsn < needed;
        if log.view(|view| view.tail.front().is_some_and(is_needed)) {
            self.write_tail(log)?;
        }
        self.start_writeback();
        Ok(())
    }

    /// Syncs only if something was written. When a WAL file is released, most of thousands of
    /// partitions have nothing to sync.
    pub(crate) fn sync_if_needed(&mut self) -> Result<(), LogError> {
        self.failure.check()?;
        if self.is_synced { Ok(()) } else { self.sync().map(|_| ()) }
    }

    /// The checkpoint for the present state. Must follow a `sync`.
    pub(crate) fn checkpoint(&self, log: &PartitionLog) -> PartitionCheckpoint {
        assert_eq!(self.synced, self.position, "a checkpoint follows a sync");
        self.checkpoint_of_written(log)
    }

    /// The checkpoint that may be saved once everything written so far is synced.
    fn checkpoint_of_written(&self, log: &PartitionLog) -> PartitionCheckpoint {
        PartitionCheckpoint {
            segment_base: self.active.as_ref().map_or(self.end, |segment| segment.base()),
            segment_position: self.position,
            next_offset: self.end,
            lsn: self.lsn,
            log_start: log.bounds().0,
            epoch: self.epoch,
        }
    }

    fn next_tail_frames(&self, log: &PartitionLog, last: Lsn) -> Vec<Frame> {
        let limit = log.segment_bytes();
        log.view(|view| {
            let (mut bytes, mut position) = (0, self.position);
            let fits = |frame: &&Frame| {
                if frame.header.lsn > last {
                    return false;
                }
                let size = frame.header.frame_bytes();
                let is_first = bytes == 0;
                let has_room = bytes + size <= WRITE_BYTES_MAX && position + size as u64 <= limit;
                bytes += size;
                position += size as u64;
                is_first || has_room
            };
            view.tail.iter().take_while(fits).cloned().collect()
        })
    }

    /// Writes frames at the end of the active segment. If the disk is full, removes the part that
    /// was written.
    fn write(&mut self, log: &PartitionLog, frames: &[Frame]) -> Result<(), LogError> {
        self.failure.check()?;
        let active = Arc::clone(self.active.as_ref().expect("roll_if_full creates a segment"));
        self.is_synced = false;
        let bytes = with_encoded_frames(log.store, frames, |bytes| {
            active.file.write_all_at(bytes, self.position).map(|()| bytes.len() as u64)
        });
        match bytes {
            Ok(bytes) => self.position += bytes,
            Err(error) if is_disk_full(&error) => {
                self.undo_partial_write(&active)?;
                return Err(LogError::DiskFull { what: active.path.display().to_string() });
            }
            Err(error) => {
                let cause = format!("cannot write {}: {error}", active.path.display());
                return Err(LogError::Failed { cause });
            }
        }
        Ok(())
    }

    /// Removes a partial write. Its frames were never acknowledged and must not reappear after a
    /// restart.
    fn undo_partial_write(&self, active: &Segment) -> Result<(), LogError> {
        let truncated = active.file.set_len(self.position).and_then(|()| active.file.sync_all());
        truncated.map_err(|error| LogError::Failed {
            cause: format!("cannot undo a partial write to {}: {error}", active.path.display()),
        })
    }

    fn publish(&mut self, frames: &[Frame]) {
        let Some(active) = &self.active else { return };
        active.update_extent(|extent| {
            for frame in frames {
                extent.extend(&frame.header, frame.max_timestamp);
            }
            assert_eq!(extent.bytes, self.position, "readers see what was written");
        });
        for frame in frames.iter().filter_map(Frame::producer_frame) {
            self.sessions.apply_frame(&frame);
        }
        if let Some(last) = frames.last() {
            self.lsn = last.header.lsn;
            self.epoch = last.header.epoch;
            self.end = last.header.next_offset();
        }
    }
}

/// Twice the largest usual commit group.
const ENCODE_BUFFER_BYTES_MAX: usize = 8 << 20;

thread_local! {
    /// Each writing thread has an encoding buffer. A buffer for each partition would take
    /// gigabytes.
    static ENCODE_BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Encodes frames back to back, as they are stored, and passes the bytes to `write`.
fn with_encoded_frames<T>(store: StoreId, frames: &[Frame], write: impl FnOnce(&[u8]) -> T) -> T {
    ENCODE_BUFFER.with_borrow_mut(|buffer| {
        frames.iter().for_each(|frame| frame.encode_into(store, buffer));
        let written = write(buffer);
        // Releases the memory of an unusually large record.
        buffer.clear();
        buffer.shrink_to(ENCODE_BUFFER_BYTES_MAX);
        written
    })
}

fn sync_file(mutation: ActiveMutation, active: &Segment) -> io::Result<()> {
    if mutation.is(LogMutation::AckBeforeSync) {
        return Ok(());
    }
    let synced = active.file.sync_data();
    if synced.is_err() && mutation.is(LogMutation::RetryAfterFailedSync) {
        return active.file.sync_data();
    }
    synced
}
