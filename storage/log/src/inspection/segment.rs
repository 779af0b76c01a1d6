//! Reads a segment from its first frame to its last byte.

use super::SegmentHeader;
use super::explain;
use crate::LogError;
use crate::error::io_error;
use crate::frame::{FRAME_HEADER_BYTES, FrameHeader, magic_positions};
use crate::segment::{FrameCursor, SEGMENT_HEADER_BYTES};
use crate::transactions::ProducerFrame;
use bytes::Bytes;
use pyralog_env::DiskFile;
use pyralog_model::{BATCH_HEADER_BYTES, BatchHeader, Corruption, LeaderEpoch, Lsn, Offset};
use std::path::Path;

/// Bytes of one read.
const WINDOW_BYTES: usize = 1 << 20;

/// An intact frame.
#[derive(Debug, Clone)]
pub struct SegmentFrame {
    /// Position in the file, in bytes.
    pub position: u64,
    /// Its header.
    pub header: FrameHeader,
    /// The header of its batch.
    pub batch_header: BatchHeader,
    /// The batch.
    pub batch: Bytes,
}

impl SegmentFrame {
    pub(crate) fn producer_frame(&self) -> Option<ProducerFrame> {
        ProducerFrame::of(&self.header, &self.batch)
    }
}

/// An item of a segment.
#[derive(Debug, Clone)]
pub enum SegmentItem {
    /// An intact frame that continues the segment.
    Frame(SegmentFrame),
    /// A frame that continues the segment and has a damaged batch.
    CorruptBatch(FrameHeader, Corruption),
    /// Bytes that are no valid frame.
    Damage(Corruption),
}

/// The state of a walk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentWalkState {
    /// Position of the next byte in the file.
    pub position: u64,
    /// The expected offset of the next frame. `None` after damage: then any later offset may
    /// follow.
    pub next: Option<Offset>,
    /// The offset after the last record so far.
    pub end: Offset,
    /// LSN of the last frame.
    pub lsn: Lsn,
    /// Epoch of the last frame.
    pub epoch: LeaderEpoch,
}

impl SegmentWalkState {
    /// The start of a segment with this base offset.
    pub fn begin(base: Offset) -> SegmentWalkState {
        SegmentWalkState {
            position: SEGMENT_HEADER_BYTES as u64,
            next: Some(base),
            end: base,
            lsn: Lsn::default(),
            epoch: LeaderEpoch::default(),
        }
    }
}

/// Reads the items of a segment.
pub struct SegmentWalk<'a> {
    cursor: FrameCursor<'a>,
    header: SegmentHeader,
    len: u64,
    state: SegmentWalkState,
}

impl<'a> SegmentWalk<'a> {
    /// Reads from `place` to the end of the file. `header` is the expected header of the segment.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn new(
        file: &'a dyn DiskFile,
        path: &'a Path,
        header: &SegmentHeader,
        state: SegmentWalkState,
    ) -> Result<SegmentWalk<'a>, LogError> {
        SegmentWalk::with_window(file, path, header, state, WINDOW_BYTES)
    }

    /// Like `new`, with reads of `window_bytes`.
    pub(crate) fn with_window(
        file: &'a dyn DiskFile,
        path: &'a Path,
        header: &SegmentHeader,
        state: SegmentWalkState,
        window_bytes: usize,
    ) -> Result<SegmentWalk<'a>, LogError> {
        let len = file.len().map_err(io_error("cannot measure", path))?;
        let cursor = FrameCursor::new(file, path, header.store, len, window_bytes);
        Ok(SegmentWalk { cursor, header: *header, len, state })
    }

    /// The present state.
    pub fn state(&self) -> SegmentWalkState {
        self.state
    }

    /// The next item, or `None` at the end of the file. After damage, the walk continues at the
    /// next valid frame of this segment.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn step(&mut self) -> Result<Option<SegmentItem>, LogError> {
        match self.next_without_search()? {
            Some(SegmentItem::Damage(damage)) if self.state.position == damage.position => {
                self.skip_to_next_frame()?;
                let damage = Corruption { end: self.state.position, ..damage };
                Ok(Some(SegmentItem::Damage(damage)))
            }
            item => Ok(item),
        }
    }

    /// Like `step`, but does not search for the next frame. If no frame begins here, the walk
    /// stays, and the damage has length 0. Use this if the position of the next frame is known.
    pub(crate) fn next_without_search(&mut self) -> Result<Option<SegmentItem>, LogError> {
        let position = self.state.position;
        if position >= self.len {
            return Ok(None);
        }
        let Some(header) = self.cursor.header_at(position)? else {
            let (expected, found) = self.explain(position)?;
            return Ok(Some(SegmentItem::Damage(Corruption::new(
                position..position,
                expected,
                found,
            ))));
        };
        let end = position + header.frame_bytes() as u64;
        if let Some((expected, found)) = self.placement_error(&header) {
            self.skip_to(end);
            return Ok(Some(SegmentItem::Damage(Corruption::new(position..end, expected, found))));
        }
        let begin = position + FRAME_HEADER_BYTES as u64;
        let batch = self.cursor.bytes_at(begin, header.batch_bytes as usize)?;
        let is_whole = header.batch_is_intact(&batch);
        self.state = SegmentWalkState {
            position: end,
            next: Some(header.next_offset()),
            end: header.next_offset(),
            lsn: header.lsn,
            epoch: header.epoch,
        };
        match BatchHeader::parse(&batch) {
            Ok(batch_header) if is_whole => {
                let frame = SegmentFrame { position, header, batch_header, batch };
                Ok(Some(SegmentItem::Frame(frame)))
            }
            _ => {
                let (expected, found) = explain::batch(&header, &batch);
                let damage = Corruption::new(position..end, expected, found);
                Ok(Some(SegmentItem::CorruptBatch(header, damage)))
            }
        }
    }

    /// Continues at `position`, where any later frame may begin.
    pub(crate) fn skip_to(&mut self, position: u64) {
        self.state.position = position.min(self.len);
        self.state.next = None;
    }

    /// The reason why an intact frame does not belong here, if there is one.
    fn placement_error(&self, header: &FrameHeader) -> Option<(String, String)> {
        let SegmentWalkState { next, end, lsn, epoch, .. } = self.state;
        if header.partition != self.header.partition {
            let expected = format!("a frame of partition {}", self.header.partition);
            return Some((expected, format!("a frame of partition {}", header.partition)));
        }
        // Compaction leaves gaps between offsets.
        let next = next.filter(|_| !self.header.is_compacted());
        let fits = match next {
            Some(next) => header.base_offset == next,
            None => header.base_offset >= end,
        };
        if !fits {
            let expected = match next {
                Some(next) => format!("a frame that begins at offset {next}"),
                None => format!("a frame that begins at offset {end} or later"),
            };
            return Some((expected, format!("a frame that begins at {}", header.base_offset)));
        }
        if let Some(last) = self.header.end.filter(|last| header.next_offset() > *last) {
            let expected = format!("a frame that ends at offset {last} or before");
            return Some((expected, format!("a frame that ends at {}", header.next_offset())));
        }
        // An older frame after a newer frame is a remainder of a truncation.
        (header.lsn <= lsn || header.epoch < epoch).then(|| {
            let expected = format!("a frame after LSN {} of epoch {} or later", lsn.0, epoch.0);
            (expected, format!("LSN {} of epoch {}", header.lsn.0, header.epoch.0))
        })
    }

    /// Damage at the end of a compacted segment whose last frame does not reach the offset in the
    /// header. An active segment may end anywhere.
    pub fn missing_end(&self) -> Option<Corruption> {
        let SegmentWalkState { position, end, .. } = self.state;
        let expected_end = self.header.end.filter(|expected_end| *expected_end != end)?;
        let found = format!("the end of the file after offset {end}");
        Some(Corruption::new(
            position..position,
            format!("frames up to offset {expected_end}"),
            found,
        ))
    }

    fn explain(&mut self, position: u64) -> Result<(String, String), LogError> {
        let left = self.len - position;
        let head = left.min((FRAME_HEADER_BYTES + BATCH_HEADER_BYTES) as u64) as usize;
        let bytes = self.cursor.bytes_at(position, head)?;
        Ok(explain::frame(self.header.store, &bytes, left))
    }

    /// Moves to the next frame of this partition with a higher LSN, or to the end.
    fn skip_to_next_frame(&mut self) -> Result<(), LogError> {
        let mut from = self.state.position + 1;
        while from < self.len {
            let chunk_bytes = (WINDOW_BYTES as u64).min(self.len - from) as usize;
            let chunk = self.cursor.bytes_at(from, chunk_bytes)?;
            for at in magic_positions(&chunk) {
                let position = from + at as u64;
                let Some(header) = self.cursor.header_at(position)? else { continue };
                if header.partition == self.header.partition && header.lsn > self.state.lsn {
                    self.skip_to(position);
                    return Ok(());
                }
            }
            // The magic number may lie across two chunks.
            from += chunk_bytes.saturating_sub(3).max(1) as u64;
        }
        self.skip_to(self.len);
        Ok(())
    }
}
