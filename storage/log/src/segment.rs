//! A segment: a file of frames in the order of their offsets. It grows until it is sealed.
//!
//! ```text
//! ├─ header 128 ─┼─ frame ─┼─ frame ─┼─ …
//!
//! header  ├─ "PYRASEG1" 8 ─┼─ CRC 4 ─┼─ version u16 ─┼─ 0 2 ─┼─ log 8 ─┼─ partition 4 ─┼─ 0 4 ─┼─ …
//!         … ─ base offset 8 ─┼─ store id 16 ─┼─ compaction number 8 ─┼─ end 8 ─┼─ zeros to byte 128 ─┤
//! ```
//!
//! Integers are little-endian. The CRC-32C covers bytes 12..128. The header and the name of the
//! file are synced before the first frame is written. [`crate::frame`] describes frames.
//!
//! Version history: 1, the first, is a segment of appended batches. Its compaction number
//! and end are 0, and its offsets have no gaps. 2 is a segment that compaction wrote. It has the
//! remaining records from its base to its end, and its last frame ends there.

mod cursor;
mod frame_search;
mod index;
mod mapped_read;
mod scan;

pub(crate) use cursor::FrameCursor;
pub(crate) use index::{SealedIndex, SegmentIndex};
pub(crate) use scan::{SegmentScan, SegmentScanRequest, continue_scan, scan};

use crate::error::io_error;
use crate::frame::FRAME_HEADER_BYTES;
use crate::paths::SegmentName;
use crate::segment_cache::{CachedOutcomes, MappedSegment};
use crate::sparse_index::SparseIndex;
use crate::transactions::ProducerFrame;
use crate::{CompactedSegment, FrameHeader, LogError, LogReadResult};
use bytes::Bytes;
use pyralog_env::DiskFile;
use pyralog_model::{LeaderEpoch, Offset, PartitionId, StoreId};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, RwLock};

/// Length of a segment's header.
pub(crate) const SEGMENT_HEADER_BYTES: usize = 128;

pub(crate) const MAGIC: [u8; 8] = *b"PYRASEG1";
pub(crate) const VERSION: u16 = 1;
/// Version of segments that compaction wrote.
pub(crate) const VERSION_COMPACTED: u16 = 2;

/// An open segment, shared by readers and the file writer.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) name: SegmentName,
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn DiskFile>,
    store: StoreId,
    extent: RwLock<SegmentExtent>,
    /// Used by reads of single batches.
    mapping: RwLock<Option<Arc<MappedSegment>>>,
    /// The mapping was used since the cache last wanted to release it.
    was_read: AtomicBool,
    /// Loaded by the first read of a transaction after the segment was sealed.
    pub(crate) outcomes: Mutex<Option<CachedOutcomes>>,
}

/// The part of a segment that readers may see.
#[derive(Debug, Clone)]
pub(crate) struct SegmentExtent {
    /// Readable bytes, including the header.
    pub(crate) bytes: u64,
    /// The offset after the last readable record.
    pub(crate) end: Offset,
    /// The epoch of the last readable record. 0 without one.
    pub(crate) last_epoch: LeaderEpoch,
    /// The newest timestamp of the first frame, if known.
    pub(crate) first_timestamp: Option<i64>,
    pub(crate) index: SegmentIndex,
}

impl SegmentExtent {
    /// Adds the next frame. `max_timestamp` is its newest timestamp.
    pub(crate) fn extend(&mut self, header: &FrameHeader, max_timestamp: i64) {
        self.index.growing_mut().add_frame(header.base_offset, self.bytes, max_timestamp);
        self.first_timestamp.get_or_insert(max_timestamp);
        self.bytes += header.frame_bytes() as u64;
        self.end = header.next_offset();
        self.last_epoch = header.epoch;
    }
}

impl Segment {
    pub(crate) fn new(
        name: SegmentName,
        path: PathBuf,
        file: Arc<dyn DiskFile>,
        store: StoreId,
        extent: SegmentExtent,
    ) -> Segment {
        let (extent, mapping) = (RwLock::new(extent), RwLock::default());
        Segment {
            name,
            path,
            file,
            store,
            extent,
            mapping,
            was_read: AtomicBool::new(false),
            outcomes: Mutex::default(),
        }
    }

    /// The base offset. In a compacted segment, the first record may have a higher offset.
    pub(crate) fn base(&self) -> Offset {
        self.name.base
    }

    /// True if compaction wrote the segment. Records may be missing in it.
    pub(crate) fn is_compacted(&self) -> bool {
        self.name.compaction_number > 0
    }

    pub(crate) fn empty_extent(base: Offset) -> SegmentExtent {
        SegmentExtent {
            bytes: SEGMENT_HEADER_BYTES as u64,
            end: base,
            last_epoch: LeaderEpoch::default(),
            first_timestamp: None,
            index: SegmentIndex::Resident(SparseIndex::new()),
        }
    }

    pub(crate) fn update_extent<T>(&self, change: impl FnOnce(&mut SegmentExtent) -> T) -> T {
        change(&mut self.extent.write().expect("no panic while holding the lock"))
    }

    pub(crate) fn extent<T>(&self, read: impl FnOnce(&SegmentExtent) -> T) -> T {
        read(&self.extent.read().expect("no panic while holding the lock"))
    }

    /// Reads complete, verified batches. Begins with the batch that contains `from`, or the next
    /// batch if compaction has removed it. Returns at least one batch, and more until `bytes_max`
    /// or `result.end` is reached or a batch is damaged.
    pub(crate) fn read(
        &self,
        from: Offset,
        bytes_max: usize,
        result: &mut LogReadResult,
    ) -> Result<(), LogError> {
        match self.read_intact(from, bytes_max, result) {
            // The next read begins there and returns the error.
            Err(LogError::Corrupt { .. } | LogError::Io { .. }) if result.bytes > 0 => Ok(()),
            read => read,
        }
    }

    fn read_intact(
        &self,
        from: Offset,
        bytes_max: usize,
        result: &mut LogReadResult,
    ) -> Result<(), LogError> {
        let (end, start) = self.with_index(|index, end| (end, index.position_of(from)))?;
        let mut cursor = FrameCursor::for_read(self, end, bytes_max);
        // The first records of a compacted segment may be missing.
        let mut position = start.unwrap_or(SEGMENT_HEADER_BYTES as u64);
        while position < end {
            let header = self.frame_at(&mut cursor, position)?;
            if header.next_offset() > from {
                let size = header.batch_bytes as usize;
                let is_full = result.bytes > 0 && result.bytes + size > bytes_max;
                if is_full || header.next_offset() > result.end {
                    break;
                }
                let batch = self.verified_batch(&mut cursor, position, &header)?;
                result.push(batch, &header);
                cursor.set_bytes_left(bytes_max.saturating_sub(result.bytes));
            }
            position += header.frame_bytes() as u64;
        }
        Ok(())
    }

    /// The first batch that ends within `offsets`, after their start, and has a timestamp of at least
    /// `time`.
    pub(crate) fn batch_at_time(
        &self,
        time: i64,
        offsets: &Range<Offset>,
    ) -> Result<Option<Bytes>, LogError> {
        if self.extent(|extent| extent.index.max_timestamp()) < time {
            return Ok(None);
        }
        let (end, start) = self.with_index(|index, end| {
            (end, index.position_of_time(time).max(index.position_of(offsets.start)))
        })?;
        // The distance from the index entry is short, and a small request must not allocate a large
        // buffer.
        let mut cursor = FrameCursor::for_read(self, end, 0);
        let mut position = start.unwrap_or(SEGMENT_HEADER_BYTES as u64);
        while position < end {
            let header = self.frame_at(&mut cursor, position)?;
            if header.next_offset() > offsets.end {
                break;
            }
            let is_late_enough = cursor.max_timestamp_at(position)? >= time;
            if is_late_enough && header.next_offset() > offsets.start {
                return self.verified_batch(&mut cursor, position, &header).map(Some);
            }
            position += header.frame_bytes() as u64;
        }
        Ok(None)
    }

    /// The epoch of the batch that contains `from`, or of the next batch.
    pub(crate) fn epoch_from(&self, from: Offset) -> Result<Option<LeaderEpoch>, LogError> {
        let (end, start) = self.with_index(|index, end| (end, index.position_of(from)))?;
        let mut cursor = FrameCursor::for_read(self, end, 0);
        let mut position = start.unwrap_or(SEGMENT_HEADER_BYTES as u64);
        while position < end {
            let header = self.frame_at(&mut cursor, position)?;
            if header.next_offset() > from {
                return Ok(Some(header.epoch));
            }
            position += header.frame_bytes() as u64;
        }
        Ok(None)
    }

    /// The extent of the frames that end at or before `end`.
    pub(crate) fn extent_below(&self, end: Offset) -> Result<SegmentExtent, LogError> {
        self.extent_below_with(end, |_| {})
    }

    /// Like `extent_below`. Also calls `visit` for each frame with a producer id, in order.
    pub(crate) fn extent_below_with(
        &self,
        end: Offset,
        mut visit: impl FnMut(&ProducerFrame),
    ) -> Result<SegmentExtent, LogError> {
        let mut kept = Segment::empty_extent(self.base());
        self.extend_to(&mut kept, end, &mut visit)?;
        Ok(kept)
    }

    /// Loads the timestamps of all batches from their records, unless they are known already.
    /// Includes frames that are appended meanwhile.
    pub(crate) fn load_record_times(&self) -> Result<(), LogError> {
        let mut rebuilt = Segment::empty_extent(self.base());
        while !self.extent(|extent| extent.index.has_record_times()) {
            self.extend_to(&mut rebuilt, Offset(u64::MAX), &mut |_| {})?;
            let was_truncated = self.update_extent(|extent| {
                if extent.bytes == rebuilt.bytes {
                    extent.index = rebuilt.index.clone();
                }
                extent.bytes < rebuilt.bytes
            });
            if was_truncated {
                rebuilt = Segment::empty_extent(self.base());
            }
        }
        Ok(())
    }

    /// Extends `kept` by the frames that follow it and end at or before `end`.
    fn extend_to(
        &self,
        kept: &mut SegmentExtent,
        end: Offset,
        visit: &mut dyn FnMut(&ProducerFrame),
    ) -> Result<(), LogError> {
        let bytes = self.extent(|extent| extent.bytes);
        let mut cursor = FrameCursor::for_read(self, bytes, 256 << 10);
        while kept.bytes < bytes {
            let header = self.frame_at(&mut cursor, kept.bytes)?;
            if header.next_offset() > end {
                break;
            }
            let time = cursor.max_timestamp_at(kept.bytes)?;
            if let Some(frame) = cursor.producer_frame_at(kept.bytes, &header)? {
                visit(&frame);
            }
            kept.extend(&header, time);
        }
        Ok(())
    }

    fn verified_batch(
        &self,
        cursor: &mut FrameCursor,
        position: u64,
        header: &FrameHeader,
    ) -> Result<Bytes, LogError> {
        let begin = position + FRAME_HEADER_BYTES as u64;
        let batch = cursor.bytes_at(begin, header.batch_bytes as usize)?;
        if !header.batch_is_intact(&batch) {
            return Err(self.corrupt(position, "the batch fails its checksum"));
        }
        Ok(batch)
    }

    pub(crate) fn corrupt(&self, position: u64, what: &str) -> LogError {
        LogError::Corrupt { path: self.path.clone(), position, what: what.to_owned() }
    }

    pub(crate) fn store(&self) -> StoreId {
        self.store
    }
}

/// Encodes the header of a segment of appended batches.
pub(crate) fn encode_header(
    store: StoreId,
    partition: PartitionId,
    base: Offset,
) -> [u8; SEGMENT_HEADER_BYTES] {
    let mut bytes = [0; SEGMENT_HEADER_BYTES];
    bytes[0..8].copy_from_slice(&MAGIC);
    bytes[12..14].copy_from_slice(&VERSION.to_le_bytes());
    bytes[16..24].copy_from_slice(&partition.log.0.to_le_bytes());
    bytes[24..28].copy_from_slice(&partition.partition.0.to_le_bytes());
    bytes[32..40].copy_from_slice(&base.0.to_le_bytes());
    bytes[40..56].copy_from_slice(&store.0.to_le_bytes());
    let crc = crc_fast::crc32_iscsi(&bytes[12..]);
    bytes[8..12].copy_from_slice(&crc.to_le_bytes());
    bytes
}

/// Encodes the header of a segment that compaction wrote.
pub(crate) fn encode_compacted_header(
    store: StoreId,
    partition: PartitionId,
    entry: &CompactedSegment,
) -> [u8; SEGMENT_HEADER_BYTES] {
    let mut bytes = encode_header(store, partition, entry.base);
    bytes[12..14].copy_from_slice(&VERSION_COMPACTED.to_le_bytes());
    bytes[56..64].copy_from_slice(&entry.compaction_number.to_le_bytes());
    bytes[64..72].copy_from_slice(&entry.end.0.to_le_bytes());
    let crc = crc_fast::crc32_iscsi(&bytes[12..]);
    bytes[8..12].copy_from_slice(&crc.to_le_bytes());
    bytes
}

/// True if the file begins with exactly this header.
pub(crate) fn has_header(
    file: &dyn DiskFile,
    path: &Path,
    expect: &[u8; SEGMENT_HEADER_BYTES],
) -> Result<bool, LogError> {
    let mut bytes = [0; SEGMENT_HEADER_BYTES];
    let read = file.read_at(&mut bytes, 0).map_err(io_error("cannot read", path))?;
    Ok(read == SEGMENT_HEADER_BYTES && bytes == *expect)
}
