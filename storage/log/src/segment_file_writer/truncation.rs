//! Truncates a partition.

use super::SegmentFileWriter;
use super::segment_files::{INDEX_EXTENSIONS, remove_segment_files};
use crate::derived_file::remove_if_exists;
use crate::error::io_error;
use crate::partition_log::PartitionLog;
use crate::{Frame, FrameHeader, LogError};
use pyralog_model::{Lsn, Offset};
use std::sync::Arc;

impl SegmentFileWriter {
    /// Truncates the partition durably to the base offset of `frame`, which is the start of a
    /// batch. The frame must already be durable in the WAL.
    pub(crate) fn truncate(
        &mut self,
        log: &PartitionLog,
        frame: &FrameHeader,
    ) -> Result<(), LogError> {
        log.update_view(|view| view.revision.truncations += 1);
        let truncated = self.try_truncate(log, frame);
        log.update_view(|view| view.revision.truncations += 1);
        self.failure.record(truncated)
    }

    fn try_truncate(&mut self, log: &PartitionLog, frame: &FrameHeader) -> Result<(), LogError> {
        let end = frame.base_offset;
        log.update_view(|view| {
            while view.tail.back().is_some_and(|frame| frame.header.base_offset >= end) {
                let frame = view.tail.pop_back().expect("the tail is not empty");
                view.tail_bytes -= frame.header.frame_bytes();
            }
            view.end = view.end.min(end);
            view.last_epoch = frame.epoch;
            view.marks.truncate(end);
        });
        if end < self.end {
            self.remove_segments_from(log, end)?;
            self.truncate_active(log, end)?;
            self.end = end;
        }
        log.update_view(|view| {
            let mut sessions = self.sessions.clone();
            view.tail
                .iter()
                .filter_map(Frame::producer_frame)
                .for_each(|it| sessions.apply_frame(&it));
            sessions.merge_expired(&view.sessions);
            view.sessions = sessions;
            view.recent_markers.retain(|marker| marker.offset < end);
            view.cut_transactions.retain(|_, remaining| *remaining < end);
        });
        log.locate_cut_transactions();
        // A remaining tail is older than the truncation and not yet in segments.
        self.pending_truncation = Some(frame.lsn);
        if log.view(|view| view.tail.is_empty()) {
            self.epoch = frame.epoch;
            self.finish_truncation();
        }
        Ok(())
    }

    /// The highest LSN of a frame that was written or truncated.
    pub(crate) fn last_lsn(&self) -> Lsn {
        self.lsn.max(self.pending_truncation.unwrap_or_default())
    }

    /// Call this when segments have everything that is older than the last truncation.
    pub(super) fn finish_truncation(&mut self) {
        if let Some(lsn) = self.pending_truncation.take() {
            self.lsn = self.lsn.max(lsn);
        }
    }

    fn remove_segments_from(&mut self, log: &PartitionLog, end: Offset) -> Result<(), LogError> {
        loop {
            // The first segment stays, because its name holds the position of the log.
            let last = log.view(|view| match view.segments.as_slice() {
                // A compacted segment must not grow, so an empty segment stays after it.
                [.., before, last] if last.base() >= end && !before.is_compacted() => {
                    Some(Arc::clone(last))
                }
                _ => None,
            });
            let Some(last) = last else { break };
            remove_segment_files(log, last.name)?;
            log.disk.sync_dir(&log.dir).map_err(io_error("cannot sync", &log.dir))?;
            log.update_view(|view| view.segments.pop());
        }
        self.active = log.view(|view| view.segments.last().cloned());
        self.resume_position = 0;
        // The segment may have been sealed. When it is sealed again, it can have other content and
        // the same length, so its old indexes must go.
        if let Some(active) = &self.active {
            for extension in INDEX_EXTENSIONS {
                remove_if_exists(&*log.disk, &active.name.file(&log.dir, extension))?;
            }
            log.disk.sync_dir(&log.dir).map_err(io_error("cannot sync", &log.dir))?;
        }
        Ok(())
    }

    fn truncate_active(&mut self, log: &PartitionLog, end: Offset) -> Result<(), LogError> {
        let Some(active) = self.active.clone() else { return Ok(()) };
        let mut sessions = log.sessions_before(&active)?;
        let kept = active.extent_below_with(end, |frame| sessions.apply_frame(frame))?;
        sessions.merge_expired(&self.sessions);
        self.sessions = sessions;
        let truncated = active.file.set_len(kept.bytes).and_then(|()| active.file.sync_all());
        truncated.map_err(|error| LogError::Failed {
            cause: format!("cannot truncate {}: {error}", active.path.display()),
        })?;
        self.position = kept.bytes;
        self.synced = kept.bytes;
        active.update_extent(|extent| *extent = kept);
        Ok(())
    }
}
