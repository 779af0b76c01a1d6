//! Finds frames in a segment, and iterates over its batches.
//!
//! Epochs never decrease within a log. So the start of an epoch is found by bisection over the
//! entries of the sparse index, with few reads.

use super::cursor::FrameCursor;
use super::{SEGMENT_HEADER_BYTES, Segment};
use crate::{FrameHeader, LogError};
use bytes::Bytes;
use pyralog_model::{LeaderEpoch, Offset};
use std::ops::ControlFlow;

/// Bytes of one read.
const WINDOW_BYTES: usize = 1 << 20;

impl Segment {
    /// The first frame of an epoch after `epoch`, and before it the previous frame of this segment.
    /// `None` if there is no such frame.
    pub(crate) fn first_after_epoch(
        &self,
        epoch: LeaderEpoch,
    ) -> Result<Option<(Option<FrameHeader>, FrameHeader)>, LogError> {
        let end = self.extent(|extent| extent.bytes);
        let mut position = self.last_entry_in_epoch(epoch, end)?;
        let mut cursor = FrameCursor::for_read(self, end, 0);
        let mut before = None;
        while position < end {
            let header = self.frame_at(&mut cursor, position)?;
            if header.epoch > epoch {
                return Ok(Some((before, header)));
            }
            before = Some(header);
            position += header.frame_bytes() as u64;
        }
        Ok(None)
    }

    /// The last indexed position whose frame has an epoch of at most `epoch`. The first position if
    /// there is none.
    fn last_entry_in_epoch(&self, epoch: LeaderEpoch, end: u64) -> Result<u64, LogError> {
        let positions = self.with_index(|index, _| index.positions())?;
        let mut cursor = FrameCursor::new(&*self.file, &self.path, self.store(), end, 0);
        let (mut within, mut after) = (0, positions.len());
        while within < after {
            let middle = within.midpoint(after);
            match self.frame_at(&mut cursor, positions[middle])?.epoch <= epoch {
                true => within = middle + 1,
                false => after = middle,
            }
        }
        let first = SEGMENT_HEADER_BYTES as u64;
        Ok(within.checked_sub(1).map_or(first, |last| positions[last]))
    }

    /// The frame that contains `offset`, or the next frame if compaction has removed it. There must
    /// be one.
    pub(crate) fn frame_containing(&self, offset: Offset) -> Result<FrameHeader, LogError> {
        let (end, start) = self.with_index(|index, end| (end, index.position_of(offset)))?;
        let mut cursor = FrameCursor::for_read(self, end, 0);
        let mut position = start.unwrap_or(SEGMENT_HEADER_BYTES as u64);
        loop {
            let header = self.frame_at(&mut cursor, position)?;
            if header.next_offset() > offset {
                return Ok(header);
            }
            position += header.frame_bytes() as u64;
        }
    }

    /// The first frame. The segment must not be empty.
    pub(crate) fn first_frame(&self) -> Result<FrameHeader, LogError> {
        let mut cursor = FrameCursor::for_read(self, self.extent(|extent| extent.bytes), 0);
        self.frame_at(&mut cursor, SEGMENT_HEADER_BYTES as u64)
    }

    /// The last frame. The segment must not be empty.
    pub(crate) fn last_frame(&self) -> Result<FrameHeader, LogError> {
        let (end, last) =
            self.with_index(|index, end| (end, index.position_of(Offset(u64::MAX))))?;
        let mut position = last.unwrap_or(SEGMENT_HEADER_BYTES as u64);
        let mut cursor = FrameCursor::for_read(self, end, 0);
        loop {
            let header = self.frame_at(&mut cursor, position)?;
            position += header.frame_bytes() as u64;
            if position >= end {
                return Ok(header);
            }
        }
    }

    /// The frame at `position`. There must be one.
    pub(super) fn frame_at(
        &self,
        cursor: &mut FrameCursor,
        position: u64,
    ) -> Result<FrameHeader, LogError> {
        let header = cursor.header_at(position)?;
        header.ok_or_else(|| self.corrupt(position, "there is no valid frame"))
    }

    /// Calls `visit` for each batch that ends after `from`, in order and verified, until it returns
    /// `Break`.
    pub(crate) fn walk(
        &self,
        from: Offset,
        mut visit: impl FnMut(&FrameHeader, &Bytes) -> Result<ControlFlow<()>, LogError>,
    ) -> Result<(), LogError> {
        let (end, start) = self.with_index(|index, end| (end, index.position_of(from)))?;
        let mut cursor = FrameCursor::for_read(self, end, WINDOW_BYTES);
        let mut position = start.unwrap_or(SEGMENT_HEADER_BYTES as u64);
        while position < end {
            let header = self.frame_at(&mut cursor, position)?;
            if header.next_offset() > from {
                let batch = self.verified_batch(&mut cursor, position, &header)?;
                if visit(&header, &batch)?.is_break() {
                    return Ok(());
                }
            }
            position += header.frame_bytes() as u64;
        }
        Ok(())
    }
}
