//! Checks every byte of one segment, and decides what damage means.
//!
//! A sealed segment was synced completely, so damage is data loss. A compacted segment counts as
//! sealed even if it is the last one. The end of the active segment may be torn: these bytes were
//! never synced, and they were acknowledged from the WAL or not at all. Recovery cuts them off. The
//! checkpoint and the `synced_before` field of later frames tell the two cases apart.

use super::Auditor;
use crate::error::io_error;
use crate::inspection::{SegmentFrame, SegmentHeader, SegmentItem, SegmentWalk, SegmentWalkState};
use crate::segment::SEGMENT_HEADER_BYTES;
use crate::sessions::SessionTable;
use crate::sparse_index::SparseIndex;
use crate::{CompactedSegment, LogError, PartitionCheckpoint};
use pyralog_env::DiskFile;
use pyralog_model::{
    Corruption, Finding, Lsn, Offset, PartitionId, Severity, StoreId, batch_max_timestamp,
};
use std::path::Path;
use std::sync::Arc;

/// The expected content of a segment.
pub(super) struct ExpectedSegment<'a> {
    pub(super) id: PartitionId,
    pub(super) base: Offset,
    pub(super) path: &'a Path,
    /// Its entry in the manifest, if compaction wrote it.
    pub(super) entry: Option<CompactedSegment>,
    /// True for the active segment, which may have a torn end.
    pub(super) is_last: bool,
    /// The base of the next segment, or the end according to the manifest. Records must exist up to
    /// there.
    pub(super) end: Option<Offset>,
    pub(super) checkpoint: PartitionCheckpoint,
    /// The partition was truncated after the checkpoint.
    pub(super) was_truncated: bool,
    /// The LSN of the last frame before this segment.
    pub(super) before: Lsn,
}

/// The content that the audit found in a segment.
pub(super) struct AuditedSegment {
    pub(super) len: u64,
    /// The offset after the last record that recovery would keep.
    pub(super) end: Offset,
    /// The LSN of its last frame. 0 without a frame.
    pub(super) lsn: Lsn,
    pub(super) epoch: pyralog_model::LeaderEpoch,
    /// The index, built from the frames.
    pub(super) index: SparseIndex,
    /// It has damage that is not a torn end.
    pub(super) is_damaged: bool,
}

/// The state of the audit of a segment.
struct SegmentProgress {
    /// The end of the part that recovery would keep.
    kept: SegmentWalkState,
    index: SparseIndex,
    /// The first damage that may be a torn end.
    torn: Option<Corruption>,
    /// A loss that begins at this offset. The next frame tells where it ends.
    open_loss: Option<(Corruption, Offset)>,
    is_damaged: bool,
}

impl SegmentProgress {
    fn new(kept: SegmentWalkState) -> SegmentProgress {
        SegmentProgress {
            kept,
            index: SparseIndex::new(),
            torn: None,
            open_loss: None,
            is_damaged: false,
        }
    }
}

impl ExpectedSegment<'_> {
    /// The expected header.
    fn header(&self, store: StoreId) -> SegmentHeader {
        match &self.entry {
            Some(entry) => SegmentHeader::compacted(store, self.id, entry),
            None => SegmentHeader::appended(store, self.id, self.base),
        }
    }

    /// The number of bytes that are synced according to the checkpoint.
    fn synced(&self) -> u64 {
        let is_covered = self.checkpoint.segment_base == self.base && !self.was_truncated;
        if is_covered { self.checkpoint.segment_position } else { 0 }
    }
}

impl Auditor<'_> {
    /// Checks a segment. Returns `None` if the segment was never used or cannot be read. Both cases
    /// are reported.
    pub(super) fn audit_segment(
        &mut self,
        expected: &ExpectedSegment<'_>,
        sessions: &mut SessionTable,
    ) -> Option<AuditedSegment> {
        self.report.segments += 1;
        self.report.files += 1;
        match self.try_audit_segment(expected, sessions) {
            Ok(audited) => audited,
            Err(error) => {
                self.report_unreadable(expected.path, &error);
                None
            }
        }
    }

    fn try_audit_segment(
        &mut self,
        expected: &ExpectedSegment<'_>,
        sessions: &mut SessionTable,
    ) -> Result<Option<AuditedSegment>, LogError> {
        let path = expected.path;
        let file: Arc<dyn DiskFile> =
            self.request.disk.open(path).map_err(io_error("cannot open", path))?;
        let len = file.len().map_err(io_error("cannot measure", path))?;
        self.check_segment_length(expected, len);
        if !self.check_segment_header(&*file, expected, len)? {
            return Ok(None);
        }
        let header = expected.header(self.request.store);
        let start =
            SegmentWalkState { lsn: expected.before, ..SegmentWalkState::begin(expected.base) };
        let mut walk = SegmentWalk::new(&*file, path, &header, start)?;
        let mut progress = SegmentProgress::new(start);
        loop {
            let before = walk.state();
            let Some(item) = walk.step()? else { break };
            self.count_bytes(walk.state().position - before.position);
            match item {
                SegmentItem::Frame(frame) => {
                    self.audit_frame(expected, &frame, &mut progress, sessions);
                    if progress.torn.is_none() {
                        progress.kept = walk.state();
                    }
                }
                SegmentItem::CorruptBatch(header, damage) => {
                    let lost = (header.base_offset, Some(header.next_offset()));
                    self.record_damage(expected, damage, lost, &mut progress);
                }
                SegmentItem::Damage(damage) => {
                    self.record_damage(expected, damage, (before.end, None), &mut progress);
                }
            }
        }
        if let Some(damage) = walk.missing_end().filter(|_| progress.open_loss.is_none()) {
            self.record_damage(expected, damage, (walk.state().end, expected.end), &mut progress);
        }
        self.finish_segment(expected, &mut progress);
        let SegmentProgress {
            kept: SegmentWalkState { end, lsn, epoch, .. },
            index,
            is_damaged,
            ..
        } = progress;
        Ok(Some(AuditedSegment { len, end, lsn, epoch, index, is_damaged }))
    }

    fn audit_frame(
        &mut self,
        expected: &ExpectedSegment<'_>,
        frame: &SegmentFrame,
        progress: &mut SegmentProgress,
        sessions: &mut SessionTable,
    ) {
        let header = &frame.header;
        let was_synced = |damage: &Corruption| header.synced_before > damage.position;
        if let Some(damage) = progress.torn.take_if(|damage| was_synced(damage)) {
            progress.open_loss = Some((damage, progress.kept.end));
            progress.is_damaged = true;
        }
        if let Some((damage, from)) = progress.open_loss.take() {
            self.report_lost_records(expected, &damage, (from, Some(header.base_offset)));
        }
        if progress.torn.is_some() {
            return;
        }
        self.report.frames += 1;
        self.report.records += frame.batch_header.records();
        let time = batch_max_timestamp(&frame.batch_header, &frame.batch);
        progress.index.add_frame(header.base_offset, frame.position, time);
        if let Some(frame) = frame.producer_frame() {
            sessions.apply_frame(&frame);
        }
    }

    /// Records damage. `from` and `next` are the offsets of the lost records, as far as they are
    /// known.
    fn record_damage(
        &mut self,
        expected: &ExpectedSegment<'_>,
        damage: Corruption,
        (from, next): (Offset, Option<Offset>),
        progress: &mut SegmentProgress,
    ) {
        if expected.is_last && damage.position >= expected.synced() {
            progress.torn.get_or_insert(damage);
            return;
        }
        progress.is_damaged = true;
        if let Some((earlier, earlier_from)) = progress.open_loss.take() {
            self.report_lost_records(expected, &earlier, (earlier_from, Some(from)));
        }
        match next {
            Some(next) => self.report_lost_records(expected, &damage, (from, Some(next))),
            None => progress.open_loss = Some((damage, from)),
        }
    }

    fn finish_segment(&mut self, expected: &ExpectedSegment<'_>, progress: &mut SegmentProgress) {
        if let Some((damage, from)) = progress.open_loss.take() {
            self.report_lost_records(expected, &damage, (from, expected.end));
        }
        if let Some(damage) = progress.torn.take() {
            self.report_torn_end(expected, &damage);
        }
    }

    /// Compares the length of a compacted segment with the manifest.
    fn check_segment_length(&mut self, expected: &ExpectedSegment<'_>, len: u64) {
        let Some(entry) = expected.entry.filter(|entry| entry.bytes != len) else { return };
        let what = format!("has {len} bytes, but meta.redb expects {}", entry.bytes);
        self.report_finding(
            Severity::Damage,
            expected.path,
            what,
            "the node starts without this partition; restore its directory from a backup that is \
             newer than the compaction",
        );
    }

    /// Checks the header. Returns true if the frames can be read.
    fn check_segment_header(
        &mut self,
        file: &dyn DiskFile,
        expected: &ExpectedSegment<'_>,
        len: u64,
    ) -> Result<bool, LogError> {
        let path = expected.path;
        let (found, damage) = SegmentHeader::read(file, path)?;
        let is_unfinished =
            expected.is_last && len <= SEGMENT_HEADER_BYTES as u64 && expected.synced() == 0;
        if let Some(damage) = damage {
            if is_unfinished {
                let what = "was being created when the node stopped, and is empty";
                self.report_finding(Severity::Note, path, what, "the next start removes it");
                return Ok(false);
            }
            let what = format!("its header is damaged ({damage})");
            let finding = Finding::new(Severity::Damage, path, what).at(damage.position);
            self.add_finding(finding.advice(
                "if this is the last segment, the node starts without the partition; restore the \
                 file from a backup",
            ));
            return Ok(len > SEGMENT_HEADER_BYTES as u64);
        }
        let matches = found == expected.header(self.request.store);
        if !matches {
            let what = format!(
                "belongs to generation {} of the segment of store {}, partition {}, offset {}: \
                 it was moved here, or exchanged with another file",
                found.compaction_number, found.store, found.partition, found.base
            );
            let finding = Finding::new(Severity::Damage, path, what).at(16);
            self.add_finding(finding.advice("move both files to their right places"));
        }
        Ok(matches)
    }

    /// Reports lost records, from an offset up to the next intact record, if that is known.
    fn report_lost_records(
        &mut self,
        expected: &ExpectedSegment<'_>,
        damage: &Corruption,
        lost: (Offset, Option<Offset>),
    ) {
        let (from, next) = lost;
        let until = next.map_or_else(|| "the end".to_owned(), |next| next.to_string());
        let finding = Finding::from_corruption(Severity::Damage, expected.path, damage);
        self.add_finding(finding.advice(format!(
            "records {from}..{until} are lost on this node and cannot be read; all others can. \
             Restore the file from a backup, or delete these records with DeleteRecords"
        )));
    }

    fn report_torn_end(&mut self, expected: &ExpectedSegment<'_>, damage: &Corruption) {
        let what = format!("its end is torn ({damage})");
        let finding = Finding::new(Severity::Note, expected.path, what);
        self.add_finding(finding.at(damage.position).advice(
            "it was being written when the node stopped; the next start cuts it off and restores \
             acknowledged records from the write-ahead log",
        ));
    }
}
