//! Seals a full segment and creates its successor.

use super::SegmentFileWriter;
use super::segment_files::remove_segment_files;
use crate::LogError;
use crate::derived_file::remove_if_exists;
use crate::error::{io_error, sync_error};
use crate::mutation::LogMutation;
use crate::partition_log::PartitionLog;
use crate::paths::SegmentName;
use crate::resume_snapshot::RESUME_EXTENSION;
use crate::segment::{SEGMENT_HEADER_BYTES, Segment, encode_header};
use crate::sessions::{SNAPSHOT_EXTENSION, SnapshotIdentity, write_snapshot};
use crate::sparse_index::{SealedFacts, SparseIndex};
use pyralog_env::DiskFile;
use pyralog_model::Durability;
use std::path::Path;
use std::sync::Arc;

impl SegmentFileWriter {
    /// Makes sure that the active segment has room for `bytes` more. An empty segment takes any
    /// number of bytes.
    pub(super) fn roll_if_full(
        &mut self,
        log: &PartitionLog,
        bytes: usize,
    ) -> Result<(), LogError> {
        let Some(active) = self.active.clone() else {
            return self.start_segment(log);
        };
        if self.is_empty() || self.position + bytes as u64 <= log.segment_bytes() {
            return Ok(());
        }
        self.roll(log, &active)
    }

    /// Writes the tail and seals the active segment, unless it is empty.
    pub(crate) fn seal(&mut self, log: &PartitionLog) -> Result<(), LogError> {
        self.write_tail(log)?;
        self.seal_without_tail(log)
    }

    /// Seals the active segment, unless it is empty. The tail will go to the next one.
    pub(crate) fn seal_without_tail(&mut self, log: &PartitionLog) -> Result<(), LogError> {
        let Some(active) = self.active.clone().filter(|_| !self.is_empty()) else {
            return Ok(());
        };
        let sealed = self.roll(log, &active);
        self.failure.record(sealed)
    }

    /// Writes the tail and seals the active segment if it is larger than the present limit. This
    /// happens after the segment size of a log was reduced.
    pub(crate) fn seal_if_oversized(&mut self, log: &PartitionLog) -> Result<(), LogError> {
        self.write_tail(log)?;
        let rolled = match self.active {
            Some(_) => self.roll_if_full(log, 0),
            None => Ok(()),
        };
        self.failure.record(rolled)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.position == SEGMENT_HEADER_BYTES as u64
    }

    fn roll(&mut self, log: &PartitionLog, active: &Segment) -> Result<(), LogError> {
        if !self.mutation.is(LogMutation::SealedUnsynced) || log.durability() == Durability::Fsync {
            self.sync()?;
        }
        let (index, facts) = self.index_and_facts(active);
        self.write_sessions(log, active.name)?;
        index.write_files(&*log.disk, &log.dir, active.name, &facts)?;
        self.start_segment(log)?;
        active.seal_index(index, facts, &log.disk, &log.cache);
        remove_if_exists(&*log.disk, &active.name.file(&log.dir, RESUME_EXTENSION))?;
        self.segments_without_row += 1;
        self.update_summary(log)
    }

    /// The index of the active segment in its present state, and the facts that are stored with it.
    pub(crate) fn index_and_facts(&self, active: &Segment) -> (SparseIndex, SealedFacts) {
        let (index, last_epoch) =
            active.extent(|extent| (extent.index.growing().clone(), extent.last_epoch));
        let facts = SealedFacts {
            segment_bytes: self.position,
            next_offset: self.end,
            last_lsn: self.lsn,
            last_epoch,
            has_sessions: !self.sessions.is_empty(),
        };
        (index, facts)
    }

    /// Writes the sessions as of the end of a full segment. Must precede the index file, which says
    /// that they exist.
    fn write_sessions(&self, log: &PartitionLog, name: SegmentName) -> Result<(), LogError> {
        if self.sessions.is_empty() {
            return Ok(());
        }
        let path = name.file(&log.dir, SNAPSHOT_EXTENSION);
        let at = SnapshotIdentity {
            store: log.store,
            partition: log.id,
            next_offset: self.end,
            last_lsn: self.lsn,
        };
        write_snapshot(&*log.disk, &path, &self.sessions, &at)
    }

    fn start_segment(&mut self, log: &PartitionLog) -> Result<(), LogError> {
        // Files of this name may exist: from an attempt that failed because the disk was full, or
        // indexes that outlived a truncation.
        let name = SegmentName::appended(self.end);
        remove_segment_files(log, name)?;
        let path = name.file(&log.dir, "segment");
        let file = match self.make_segment_file(log, &path) {
            Ok(file) => file,
            Err(error) => {
                // The previous segment will grow past this offset. A file that stays, or reappears
                // after a power failure, would then overlap it.
                remove_if_exists(&*log.disk, &path)?;
                log.disk.sync_dir(&log.dir).map_err(sync_error(&log.dir))?;
                return Err(error);
            }
        };
        if !self.mutation.is(LogMutation::NoDirectorySync) {
            log.disk.sync_dir(&log.dir).map_err(io_error("cannot sync", &log.dir))?;
        }
        let extent = Segment::empty_extent(self.end);
        let segment = Arc::new(Segment::new(name, path, file, log.store, extent));
        self.sessions.begin_segment(self.end);
        log.update_view(|view| {
            view.segments.push(Arc::clone(&segment));
            view.sessions.begin_segment(self.end);
        });
        self.active = Some(segment);
        self.position = SEGMENT_HEADER_BYTES as u64;
        self.synced = self.position;
        self.resume_position = 0;
        Ok(())
    }

    fn make_segment_file(
        &self,
        log: &PartitionLog,
        path: &Path,
    ) -> Result<Arc<dyn DiskFile>, LogError> {
        let file = log.disk.create(path).map_err(io_error("cannot create", path))?;
        let header = encode_header(log.store, log.id, self.end);
        file.write_all_at(&header, 0).map_err(io_error("cannot write", path))?;
        file.sync_all().map_err(io_error("cannot sync", path))?;
        Ok(file)
    }
}
