//! Opens one partition. Sealed segments are opened by their summary or their indexes, and the last
//! segment is scanned.

mod active;
mod compacted;

use super::RecoveryReport;
use super::replay::PendingFrames;
use crate::checkpoint::PartitionCheckpoint;
use crate::error::io_error;
use crate::mutation::LogMutation;
use crate::partition_log::{LogView, PartitionLog};
use crate::paths::SegmentName;
use crate::reservation_file::{Reservation, ReservationFile};
use crate::sealed_summary::{SealedRow, SealedSummary, read_summary};
use crate::segment::{
    SEGMENT_HEADER_BYTES, Segment, SegmentExtent, SegmentIndex, SegmentScan, SegmentScanRequest,
    encode_header, has_header, scan,
};
use crate::segment_file_writer::{SegmentFileWriter, remove_segments_before};
use crate::segment_writer::ignore_disk_full;
use crate::sessions::PartitionFiles;
use crate::sparse_index::{SealedFacts, SparseIndex};
use crate::{CompactionManifest, LogError, LogOptions, SessionTable, paths};
use pyralog_env::{Disk, DiskFile};
use pyralog_model::{Durability, LeaderEpoch, Lsn, Offset, PartitionId, StoreId};
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(super) struct PartitionOpener<'a> {
    pub(super) disk: &'a Arc<dyn Disk>,
    pub(super) pyramid: &'a Path,
    pub(super) store: StoreId,
    pub(super) options: &'a LogOptions,
}

/// Facts about a partition from the checkpoints and the WAL.
#[derive(Clone, Copy)]
pub(super) struct KnownState<'a> {
    pub(super) checkpoint: PartitionCheckpoint,
    pub(super) manifest: &'a CompactionManifest,
    /// Its frames in the WAL.
    pub(super) pending: &'a PendingFrames,
}

/// A segment and what was found in it.
struct OpenedSegment {
    segment: Segment,
    last_lsn: Lsn,
    last_epoch: LeaderEpoch,
    torn: bool,
    /// The next start need not scan the segment up to here. 0 for sealed segments.
    resume_position: u64,
}

impl PartitionOpener<'_> {
    pub(super) fn open(
        &self,
        id: PartitionId,
        known: KnownState<'_>,
        report: &mut RecoveryReport,
    ) -> Result<PartitionLog, LogError> {
        let dir = paths::partition_dir(self.pyramid, id);
        let reservation_file = ReservationFile::find(self.disk, &dir, self.store, id)?;
        let reservation_file = match reservation_file {
            Some(reservation_file) if reservation_file.durability() == Durability::Memory => {
                return self.open_in_memory(id, dir, reservation_file);
            }
            reservation_file => reservation_file,
        };
        let KnownState { checkpoint, manifest, pending } = known;
        let mut names = self.list_segments(&dir, manifest, checkpoint.log_start)?;
        self.remove_unfinished_segment(
            id,
            &dir,
            &mut names,
            &checkpoint,
            pending.last_truncation(),
        )?;
        self.remove_old_segments(id, checkpoint.log_start, &dir, &mut names)?;

        let mut view = LogView { log_start: checkpoint.log_start, ..LogView::default() };
        let mut file_writer = SegmentFileWriter::default();
        file_writer.mutation = self.options.active_mutation();
        file_writer.lsn = checkpoint.lsn;
        file_writer.epoch = checkpoint.epoch;
        let first = names.first().map(|name| name.base).unwrap_or_default();
        let mut end = first;
        if end > checkpoint.log_start {
            let what = format!("offsets {}..{end} are missing", checkpoint.log_start);
            return Err(self.corrupt(&dir, end, what));
        }
        let active = names.last().filter(|last| last.compaction_number == 0);
        let sealed = &names[..names.len() - usize::from(active.is_some())];
        let summary = read_summary(self.files(id, &dir), sealed, file_writer.mutation)?;
        let mut sessions = SessionTable::default();
        for (index, &name) in names.iter().enumerate() {
            let is_last = index + 1 == names.len();
            if name.base != end {
                let what = format!("offsets {end}..{} are missing", name.base);
                return Err(self.corrupt(&dir, name.base, what));
            }
            let found = match manifest.segment_at(name.base) {
                Some(entry) => self.open_compacted(id, &dir, entry, &summary)?,
                None if is_last => {
                    sessions = self.sessions_after(id, &dir, first, &view.segments)?;
                    sessions.begin_segment(name.base);
                    self.open_active(id, &dir, name.base, known, file_writer.lsn, &mut sessions)?
                }
                None => self.open_sealed(id, &dir, name, &summary)?,
            };
            report.torn_tails += u64::from(found.torn);
            end = found.segment.extent(|extent| extent.end);
            // After a truncation, later records may have a lower epoch than the checkpoint.
            if found.last_lsn >= file_writer.lsn {
                (file_writer.lsn, file_writer.epoch) = (found.last_lsn, found.last_epoch);
            }
            file_writer.resume_position = found.resume_position;
            let row = found.segment.sealed_row();
            file_writer.segments_without_row +=
                usize::from(row.is_some_and(|row| summary.get(&name) != Some(&row)));
            view.segments.push(Arc::new(found.segment));
        }
        if end < pending.end_after_truncations(checkpoint.next_offset, checkpoint.lsn) {
            return Err(self.corrupt(
                &dir,
                end,
                format!("synced up to {}", checkpoint.next_offset),
            ));
        }
        match view.segments.last() {
            // A compacted segment must not grow. The next frame begins a new segment.
            Some(last) if last.is_compacted() => {
                sessions = self.sessions_after(id, &dir, first, &view.segments)?;
            }
            Some(last) => {
                file_writer.position = last.extent(|extent| extent.bytes);
                file_writer.synced = file_writer.position;
                file_writer.active = Some(Arc::clone(last));
            }
            None => {}
        }
        if let Some(reservation_file) = &reservation_file {
            file_writer.epoch = file_writer.epoch.max(reservation_file.reservation().epoch);
        }
        file_writer.end = end;
        view.sessions = sessions.clone();
        file_writer.sessions = sessions;
        view.end = end;
        view.last_epoch = file_writer.epoch;
        let disk = Arc::clone(self.disk);
        let LogOptions { segment_bytes, segment_bytes_by_log, .. } = self.options;
        let segment_bytes = *segment_bytes_by_log.get(&id.log).unwrap_or(segment_bytes);
        let log = PartitionLog::new(id, self.store, disk, dir, segment_bytes, file_writer, view)
            .in_journal(self.options);
        log.set_first_dirty_offset(manifest.first_dirty_offset);
        log.locate_cut_transactions();
        Ok(match reservation_file {
            Some(reservation_file) => log.with_reservation_file(reservation_file),
            None => log,
        })
    }

    /// Opens a log in memory. It is empty and begins above all offsets that it ever assigned.
    /// Consumers see this start, so no later start may begin before it.
    fn open_in_memory(
        &self,
        id: PartitionId,
        dir: PathBuf,
        mut reservation_file: ReservationFile,
    ) -> Result<PartitionLog, LogError> {
        ignore_disk_full(reservation_file.ensure_durable())?;
        let Reservation { offset, epoch } = reservation_file.reservation();
        let mut file_writer = SegmentFileWriter::default();
        (file_writer.mutation, file_writer.end, file_writer.epoch) =
            (self.options.active_mutation(), offset, epoch);
        let view =
            LogView { log_start: offset, end: offset, last_epoch: epoch, ..LogView::default() };
        let (disk, bytes) = (Arc::clone(self.disk), self.options.segment_bytes);
        let log = PartitionLog::new(id, self.store, disk, dir, bytes, file_writer, view);
        Ok(log.in_journal(self.options).with_reservation_file(reservation_file))
    }

    /// Removes a last segment whose header never became durable. It has no frames, because they are
    /// written after the sync of the header.
    fn remove_unfinished_segment(
        &self,
        id: PartitionId,
        dir: &Path,
        names: &mut Vec<SegmentName>,
        checkpoint: &PartitionCheckpoint,
        last_truncation: Lsn,
    ) -> Result<(), LogError> {
        let Some(&last) = names.last().filter(|last| last.compaction_number == 0) else {
            return Ok(());
        };
        let path = last.file(dir, "segment");
        let file = self.open_file(&path)?;
        if has_header(&*file, &path, &encode_header(self.store, id, last.base))? {
            return Ok(());
        }
        let len = file.len().map_err(io_error("cannot measure", &path))?;
        // After a truncation the checkpoint may refer to removed segments.
        let was_synced = checkpoint.segment_position > 0
            && checkpoint.segment_base >= last.base
            && last_truncation <= checkpoint.lsn;
        if was_synced || len > SEGMENT_HEADER_BYTES as u64 {
            return Err(self.corrupt(&path, Offset(0), "its header is damaged".into()));
        }
        self.disk.remove_file(&path).map_err(io_error("cannot remove", &path))?;
        self.disk.sync_dir(dir).map_err(io_error("cannot sync", dir))?;
        names.pop();
        Ok(())
    }

    /// Removes segments before the start of the log. A crash may have prevented their removal, or
    /// undone it.
    fn remove_old_segments(
        &self,
        id: PartitionId,
        start: Offset,
        dir: &Path,
        names: &mut Vec<SegmentName>,
    ) -> Result<(), LogError> {
        let first = names.iter().map(|name| name.base).filter(|base| *base <= start).max();
        let Some(first) = first.filter(|first| *first > Offset::ZERO) else { return Ok(()) };
        names.retain(|name| name.base >= first);
        let kept = self.files(id, dir).sessions_file_before(first)?.map(|(name, _)| name);
        remove_segments_before(&**self.disk, dir, first, kept, |_| true)
    }

    fn open_sealed(
        &self,
        id: PartitionId,
        dir: &Path,
        name: SegmentName,
        summary: &SealedSummary,
    ) -> Result<OpenedSegment, LogError> {
        let path = name.file(dir, "segment");
        let file = self.open_file(&path)?;
        let len = file.len().map_err(io_error("cannot measure", &path))?;
        let matches_file =
            |facts: &SealedFacts| facts.segment_bytes == len && facts.last_lsn.0 < u64::MAX;
        if let Some(row) = self.find_row(dir, name, summary, matches_file)? {
            return Ok(self.segment_from_row(path, file, row));
        }
        // A sealed segment was synced completely, so damage is corruption.
        let request = self.scan_request(id, &file, &path, name.base, len, Lsn::default());
        let scanned = scan(&request, &mut SessionTable::default())?;
        Ok(self.segment_from_scan(name, path, file, scanned))
    }

    /// The facts about a sealed segment from the summary, or else from its index files.
    fn find_row(
        &self,
        dir: &Path,
        name: SegmentName,
        summary: &SealedSummary,
        matches_file: impl Fn(&SealedFacts) -> bool,
    ) -> Result<Option<SealedRow>, LogError> {
        if let Some(row) = summary.get(&name).filter(|row| matches_file(&row.facts)) {
            return Ok(Some(*row));
        }
        let index = SparseIndex::read_files(&**self.disk, dir, name)?;
        let index = index.filter(|(_, facts)| matches_file(facts));
        Ok(index.map(|(index, facts)| SealedRow::of(name, &index, facts)))
    }

    fn segment_from_row(
        &self,
        path: PathBuf,
        file: Arc<dyn DiskFile>,
        row: SealedRow,
    ) -> OpenedSegment {
        let SealedFacts { segment_bytes: bytes, next_offset: end, last_lsn, last_epoch, .. } =
            row.facts;
        let index = SegmentIndex::sealed(row, self.disk, &self.options.segment_cache, None);
        let extent = SegmentExtent { bytes, end, last_epoch, first_timestamp: None, index };
        let segment = Segment::new(row.name, path, file, self.store, extent);
        OpenedSegment { segment, last_lsn, last_epoch, torn: false, resume_position: 0 }
    }

    fn segment_from_scan(
        &self,
        name: SegmentName,
        path: PathBuf,
        file: Arc<dyn DiskFile>,
        scanned: SegmentScan,
    ) -> OpenedSegment {
        let SegmentScan { extent, last_lsn, last_epoch, torn, .. } = scanned;
        let segment = Segment::new(name, path, file, self.store, extent);
        OpenedSegment { segment, last_lsn, last_epoch, torn, resume_position: 0 }
    }

    fn files<'a>(&'a self, partition: PartitionId, dir: &'a Path) -> PartitionFiles<'a> {
        PartitionFiles { disk: &**self.disk, dir, store: self.store, partition }
    }

    fn sessions_after(
        &self,
        id: PartitionId,
        dir: &Path,
        first: Offset,
        sealed: &[Arc<Segment>],
    ) -> Result<SessionTable, LogError> {
        if self.options.active_mutation().is(LogMutation::SealedSessionsIgnored) {
            return Ok(SessionTable::default());
        }
        self.files(id, dir).sessions_after(first, sealed)
    }

    fn scan_request<'a>(
        &self,
        partition: PartitionId,
        file: &'a Arc<dyn DiskFile>,
        path: &'a Path,
        base: Offset,
        synced: u64,
        last_truncation: Lsn,
    ) -> SegmentScanRequest<'a> {
        SegmentScanRequest {
            file: &**file,
            path,
            store: self.store,
            partition,
            base,
            compacted_end: None,
            synced,
            last_truncation,
            accept_torn: self.options.active_mutation().is(LogMutation::BatchChecksumIgnored),
        }
    }

    fn open_file(&self, path: &Path) -> Result<Arc<dyn DiskFile>, LogError> {
        self.disk.open(path).map_err(io_error("cannot open", path))
    }

    fn corrupt(&self, path: &Path, at: Offset, what: String) -> LogError {
        let path: PathBuf = path.to_owned();
        LogError::Corrupt { path, position: 0, what: format!("at offset {at}: {what}") }
    }
}
