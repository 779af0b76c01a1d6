//! Reads a single batch through a memory mapping, without copying it. Used for lookups by key.
//!
//! A segment is mapped at the first such read, and mapped again after it has grown considerably.
//! Only bytes within the segment's extent are read. They never change. Without a mapping, and for
//! recently appended frames, the part between two entries of the sparse index is read from the
//! file.

use super::Segment;
use crate::error::io_error;
use crate::frame::FRAME_HEADER_BYTES;
use crate::segment_cache::{MappedSegment, SegmentCache};
use crate::{FrameHeader, FrameKind, LogError, StoredBatch};
use pyralog_model::Offset;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A segment is mapped again after it has grown by this many bytes, or by an eighth if that is
/// more.
const REMAP_GROWTH_BYTES_MIN: u64 = 1 << 20;

impl Segment {
    /// Passes the batch that contains `offset` to `look`, verified, or the next batch in this part
    /// of the segment. Returns `None` if compaction has removed them.
    pub(crate) fn with_batch_at<T>(
        self: &Arc<Self>,
        offset: Offset,
        cache: &Arc<SegmentCache>,
        look: impl FnOnce(StoredBatch<'_>) -> T,
    ) -> Result<Option<T>, LogError> {
        let (range, extent_bytes) =
            self.with_index(|index, end| (index.byte_range_of(offset, end), end))?;
        let mapped = self.mapped(&range, extent_bytes, cache);
        let read;
        let frames = match mapped.as_ref().and_then(|mapped| mapped.mapping.as_ref()) {
            Some(mapping) => {
                mapping.bytes(range.clone()).map_err(io_error("cannot read", &self.path))?
            }
            None => {
                // At most the interval of the index and one frame.
                let bytes = usize::try_from(range.end - range.start).unwrap_or(usize::MAX);
                let mut buffer = vec![0; bytes];
                let result = self.file.read_exact_at(&mut buffer, range.start);
                result.map_err(io_error("cannot read", &self.path))?;
                read = buffer;
                &read
            }
        };
        Ok(self.find_batch(frames, range.start, offset)?.map(look))
    }

    /// Releases the mapping. Unless `force` is set, a mapping that was used since the last call
    /// stays. Returns true if it was released.
    pub(crate) fn unmap(&self, force: bool) -> bool {
        let was_read = self.was_read.swap(false, Ordering::Relaxed);
        if was_read && !force {
            return false;
        }
        *self.mapping.write().expect("no panic while holding the lock") = None;
        true
    }

    /// A mapping that includes `range`, if there is one.
    fn mapped(
        self: &Arc<Self>,
        range: &Range<u64>,
        extent_bytes: u64,
        cache: &Arc<SegmentCache>,
    ) -> Option<Arc<MappedSegment>> {
        let current = self.mapping.read().expect("no panic while holding the lock").clone();
        let mapped = match current.filter(|mapped| !is_outgrown(mapped, extent_bytes)) {
            Some(mapped) => mapped,
            None => {
                // Release the old mapping first, to make room.
                self.unmap(true);
                let mapped = Arc::new(cache.map(self, extent_bytes));
                *self.mapping.write().expect("no panic while holding the lock") =
                    Some(Arc::clone(&mapped));
                mapped
            }
        };
        // Avoids writes to a shared cache line when many threads read the segment.
        if !self.was_read.load(Ordering::Relaxed) {
            self.was_read.store(true, Ordering::Relaxed);
        }
        (range.end <= mapped.len()).then_some(mapped)
    }

    /// Finds the batch among frames that begin at `position`.
    fn find_batch<'a>(
        &self,
        frames: &'a [u8],
        position: u64,
        offset: Offset,
    ) -> Result<Option<StoredBatch<'a>>, LogError> {
        let mut at = 0;
        while at < frames.len() {
            let corrupt = |what| self.corrupt(position + at as u64, what);
            let frame = FrameHeader::decode(self.store(), &frames[at..]);
            let frame = frame.filter(|frame| frame.kind == FrameKind::Append);
            let frame = frame.ok_or_else(|| corrupt("there is no valid frame"))?;
            let end = at + frame.frame_bytes();
            if frame.next_offset() > offset {
                let bytes = frames.get(at + FRAME_HEADER_BYTES..end);
                let bytes = bytes.ok_or_else(|| corrupt("the frame is longer than expected"))?;
                let header = frame.verified_batch_header(bytes);
                let header = header.ok_or_else(|| corrupt("the batch fails its checksum"))?;
                return Ok(Some(StoredBatch { header, bytes, scarab_base: frame.scarab_base }));
            }
            at = end;
        }
        Ok(None)
    }
}

/// True if the segment, which now has `bytes`, should be mapped again.
fn is_outgrown(mapped: &MappedSegment, bytes: u64) -> bool {
    mapped.mapping.is_some() && bytes > mapped.len() + REMAP_GROWTH_BYTES_MIN.max(mapped.len() / 8)
}
