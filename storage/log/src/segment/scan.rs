//! Scans a segment after a crash. Finds the intact part, and decides what follows it: a torn tail
//! that was never acknowledged, or damage to acknowledged frames.

use super::cursor::FrameCursor;
use super::{SEGMENT_HEADER_BYTES, Segment, SegmentExtent, SegmentIndex};
use crate::error::io_error;
use crate::frame::{FRAME_HEADER_BYTES, magic_positions};
use crate::resume_snapshot::ResumeSnapshot;
use crate::sparse_index::SealedFacts;
use crate::{FrameHeader, LogError, SessionTable};
use pyralog_env::DiskFile;
use pyralog_model::{LeaderEpoch, Lsn, Offset, PartitionId, StoreId};
use std::path::Path;

/// The segment to scan and what is known about it.
pub(crate) struct SegmentScanRequest<'a> {
    pub(crate) file: &'a dyn DiskFile,
    pub(crate) path: &'a Path,
    pub(crate) store: StoreId,
    pub(crate) partition: PartitionId,
    pub(crate) base: Offset,
    /// The end offset, if compaction wrote the segment. Offsets before it may be missing.
    pub(crate) compacted_end: Option<Offset>,
    /// Bytes that are known to be synced. Damage before this position is corruption.
    pub(crate) synced: u64,
    /// Frames up to this LSN may be remainders of a truncation.
    pub(crate) last_truncation: Lsn,
    /// The planted bug: accept batches without verifying their checksums.
    pub(crate) accept_torn: bool,
}

/// The intact part of a segment.
pub(crate) struct SegmentScan {
    pub(crate) extent: SegmentExtent,
    pub(crate) last_lsn: Lsn,
    pub(crate) last_epoch: LeaderEpoch,
    /// The highest synced position that a frame states.
    pub(crate) synced_before: u64,
    /// True if more bytes follow the intact part. They must be cut off.
    pub(crate) torn: bool,
}

impl SegmentScan {
    /// An empty result for a segment with this base offset.
    pub(crate) fn empty(base: Offset) -> SegmentScan {
        SegmentScan {
            extent: Segment::empty_extent(base),
            last_lsn: Lsn::default(),
            last_epoch: LeaderEpoch::default(),
            synced_before: 0,
            torn: false,
        }
    }

    /// The part that a resume snapshot covers. All of it is synced.
    pub(crate) fn from_snapshot(
        resume: ResumeSnapshot,
        first_timestamp: i64,
    ) -> (SegmentScan, SessionTable) {
        let SealedFacts { segment_bytes, next_offset, last_lsn, last_epoch, .. } = resume.facts;
        let extent = SegmentExtent {
            bytes: segment_bytes,
            end: next_offset,
            last_epoch,
            first_timestamp: Some(first_timestamp),
            index: SegmentIndex::Resident(resume.index),
        };
        let synced_before = segment_bytes;
        (SegmentScan { extent, last_lsn, last_epoch, synced_before, torn: false }, resume.sessions)
    }
}

/// Finds the intact part of a segment and applies its batches to `sessions`. Before `synced`, only
/// the headers of frames are checked: batches were verified when they were written, and are
/// verified again by every read.
pub(crate) fn scan(
    request: &SegmentScanRequest,
    sessions: &mut SessionTable,
) -> Result<SegmentScan, LogError> {
    continue_scan(request, SegmentScan::empty(request.base), sessions)
}

/// Like `scan`, but continues after the part that is known. `sessions` is the session table as of
/// its end.
pub(crate) fn continue_scan(
    request: &SegmentScanRequest,
    mut scanned: SegmentScan,
    sessions: &mut SessionTable,
) -> Result<SegmentScan, LogError> {
    let len = request.file.len().map_err(io_error("cannot measure", request.path))?;
    let mut cursor = FrameCursor::new(request.file, request.path, request.store, len, 256 << 10);
    while let Some(header) = next_frame(request, &mut cursor, &scanned)? {
        let position = scanned.extent.bytes;
        let time = cursor.max_timestamp_at(position)?;
        if let Some(frame) = cursor.producer_frame_at(position, &header)? {
            sessions.apply_frame(&frame);
        }
        scanned.extent.extend(&header, time);
        scanned.last_lsn = header.lsn;
        scanned.last_epoch = header.epoch;
        scanned.synced_before = scanned.synced_before.max(header.synced_before);
    }
    let end = scanned.extent.bytes;
    if end < request.synced {
        return Err(corrupt(request, end, "a synced frame is damaged"));
    }
    scanned.torn = end < len;
    if scanned.torn && synced_frame_follows(request, &scanned, len)? {
        return Err(corrupt(
            request,
            end,
            "a frame is damaged, but a later synced frame is intact",
        ));
    }
    Ok(scanned)
}

/// The frame after the intact part, if it continues it.
fn next_frame(
    request: &SegmentScanRequest,
    cursor: &mut FrameCursor,
    scanned: &SegmentScan,
) -> Result<Option<FrameHeader>, LogError> {
    let position = scanned.extent.bytes;
    let Some(header) = cursor.header_at(position)? else { return Ok(None) };
    let follows = match request.compacted_end {
        None => header.base_offset == scanned.extent.end,
        Some(end) => header.base_offset >= scanned.extent.end && header.next_offset() <= end,
    };
    let continues = header.partition == request.partition
        && follows
        && header.epoch >= scanned.last_epoch
        // An older frame after a newer frame is a remainder of a truncation.
        && header.lsn > scanned.last_lsn;
    if !continues {
        return Ok(None);
    }
    if position >= request.synced && !request.accept_torn {
        let begin = position + FRAME_HEADER_BYTES as u64;
        let batch = cursor.bytes_at(begin, header.batch_bytes as usize)?;
        if !header.batch_is_intact(&batch) {
            return Ok(None);
        }
    }
    Ok(Some(header))
}

/// Searches after the damage for an intact frame that was written when the damaged part was already
/// synced.
fn synced_frame_follows(
    request: &SegmentScanRequest,
    scanned: &SegmentScan,
    len: u64,
) -> Result<bool, LogError> {
    const CHUNK_BYTES: u64 = 1 << 20;
    let damage = scanned.extent.bytes;
    let lsn_min = scanned.last_lsn.max(request.last_truncation);
    let mut cursor =
        FrameCursor::new(request.file, request.path, request.store, len, CHUNK_BYTES as usize);
    let mut chunk_begin = damage;
    while chunk_begin + FRAME_HEADER_BYTES as u64 <= len {
        let chunk_len = CHUNK_BYTES.min(len - chunk_begin);
        let chunk = cursor.bytes_at(chunk_begin, chunk_len as usize)?;
        for at in magic_positions(&chunk) {
            let position = chunk_begin + at as u64;
            let Some(header) = cursor.header_at(position)? else { continue };
            let proves_sync = header.partition == request.partition
                && header.lsn > lsn_min
                && header.synced_before > damage;
            let begin = position + FRAME_HEADER_BYTES as u64;
            if proves_sync
                && header.batch_is_intact(&cursor.bytes_at(begin, header.batch_bytes as usize)?)
            {
                return Ok(true);
            }
        }
        // Overlap by three bytes, because a magic number may lie across two chunks.
        chunk_begin += chunk_len.saturating_sub(3).max(1);
    }
    Ok(false)
}

fn corrupt(request: &SegmentScanRequest, position: u64, what: &str) -> LogError {
    debug_assert!(position >= SEGMENT_HEADER_BYTES as u64);
    LogError::Corrupt { path: request.path.to_owned(), position, what: what.to_owned() }
}
