//! The files of a partition, and the sessions as of the end of sealed segments.
//!
//! The sessions come from the newest intact `.sessions` file. Usually that is the file of the last
//! sealed segment. Otherwise the segments after it are read.
//!
//! When segments before a new start are removed, the derived files of the last removed segment
//! stay. Its index states where the first remaining segment begins, and its `.sessions` file has
//! the sessions as of that offset.

use super::SessionTable;
use super::snapshot::{SNAPSHOT_EXTENSION, SnapshotIdentity, read_snapshot, write_snapshot};
use crate::LogError;
use crate::error::{io_error, sync_error};
use crate::paths::SegmentName;
use crate::segment::Segment;
use crate::sparse_index::{SealedFacts, SparseIndex};
use pyralog_env::Disk;
use pyralog_model::{LeaderEpoch, Offset, PartitionId, StoreId};
use std::path::Path;
use std::sync::Arc;

/// The location of a partition's files.
#[derive(Clone, Copy)]
pub(crate) struct PartitionFiles<'a> {
    pub(crate) disk: &'a dyn Disk,
    pub(crate) dir: &'a Path,
    pub(crate) store: StoreId,
    pub(crate) partition: PartitionId,
}

impl PartitionFiles<'_> {
    /// The sessions as of the end of `sealed`. `sealed` must contain all segments from `first` on.
    pub(crate) fn sessions_after(
        &self,
        first: Offset,
        sealed: &[Arc<Segment>],
    ) -> Result<SessionTable, LogError> {
        let mut newest = None;
        for (index, segment) in sealed.iter().enumerate().rev() {
            let kept = match segment.sealed_row() {
                Some(row) => self.read_snapshot(row.name, &row.facts)?,
                None => self.sessions_after_segment(segment)?,
            };
            newest = kept.map(|kept| (kept, index + 1));
            if newest.is_some() {
                break;
            }
        }
        let (mut table, known) = match newest {
            Some(newest) => newest,
            None => (self.sessions_before(first)?, 0),
        };
        for segment in &sealed[known..] {
            let end = segment.extent(|extent| extent.end);
            table.begin_segment(segment.base());
            segment.extent_below_with(end, |frame| table.apply_frame(frame))?;
        }
        Ok(table)
    }

    /// The sessions as of the start of the first segment. They cannot be computed from segments.
    pub(crate) fn sessions_before(&self, first: Offset) -> Result<SessionTable, LogError> {
        if first == Offset::ZERO {
            return Ok(SessionTable::default());
        }
        let kept = self.sessions_file_before(first)?;
        kept.map(|(_, sessions)| sessions).ok_or_else(|| LogError::Corrupt {
            path: self.dir.to_owned(),
            position: 0,
            what: format!("the producer sessions before offset {first} are missing"),
        })
    }

    /// Finds the removed segment that ended at `first`. Returns its name and the sessions as of its
    /// end, from its derived files.
    pub(crate) fn sessions_file_before(
        &self,
        first: Offset,
    ) -> Result<Option<(SegmentName, SessionTable)>, LogError> {
        for (name, facts) in self.removed_segments_before(first)? {
            if let Some(sessions) = self.read_snapshot(name, &facts)? {
                return Ok(Some((name, sessions)));
            }
        }
        Ok(None)
    }

    /// The epoch of the last record before the first segment. 0 if that is not known.
    pub(crate) fn epoch_before(&self, first: Offset) -> Result<LeaderEpoch, LogError> {
        let removed = self.removed_segments_before(first)?;
        Ok(removed.first().map(|(_, facts)| facts.last_epoch).unwrap_or_default())
    }

    /// The removed segments that ended at `first`. Usually there is one. Files of compacted segments
    /// may still exist.
    fn removed_segments_before(
        &self,
        first: Offset,
    ) -> Result<Vec<(SegmentName, SealedFacts)>, LogError> {
        let entries = self.disk.list(self.dir).map_err(io_error("cannot list", self.dir))?;
        let names = entries.iter().filter_map(|entry| SegmentName::of_file(&entry.name));
        let indexes =
            names.filter(|(name, extension)| name.base < first && *extension == "offsets");
        let mut removed = Vec::new();
        for (name, _) in indexes.collect::<Vec<_>>().into_iter().rev() {
            let facts = SparseIndex::read_facts(self.disk, self.dir, name)?;
            removed.extend(facts.filter(|facts| facts.next_offset == first).map(|f| (name, f)));
        }
        Ok(removed)
    }

    /// Writes the session file and then the index files of a sealed segment durably.
    pub(crate) fn write_derived_files(
        &self,
        name: SegmentName,
        sessions: &SessionTable,
        index: &SparseIndex,
        facts: &SealedFacts,
    ) -> Result<(), LogError> {
        if facts.has_sessions {
            let path = name.file(self.dir, SNAPSHOT_EXTENSION);
            write_snapshot(self.disk, &path, sessions, &self.snapshot_identity(facts))?;
        }
        index.write_files(self.disk, self.dir, name, facts)?;
        self.disk.sync_dir(self.dir).map_err(sync_error(self.dir))
    }

    /// The sessions as of the end of a segment, if all of its derived files are intact.
    pub(crate) fn sessions_after_segment(
        &self,
        segment: &Segment,
    ) -> Result<Option<SessionTable>, LogError> {
        let bytes = segment.extent(|extent| extent.bytes);
        let index = SparseIndex::read_files(self.disk, self.dir, segment.name)?;
        let Some((_, facts)) = index.filter(|(_, facts)| facts.segment_bytes == bytes) else {
            return Ok(None);
        };
        self.read_snapshot(segment.name, &facts)
    }

    fn read_snapshot(
        &self,
        name: SegmentName,
        facts: &SealedFacts,
    ) -> Result<Option<SessionTable>, LogError> {
        if !facts.has_sessions {
            return Ok(Some(SessionTable::default()));
        }
        let path = name.file(self.dir, SNAPSHOT_EXTENSION);
        read_snapshot(self.disk, &path, &self.snapshot_identity(facts))
    }

    pub(crate) fn snapshot_identity(&self, facts: &SealedFacts) -> SnapshotIdentity {
        SnapshotIdentity {
            store: self.store,
            partition: self.partition,
            next_offset: facts.next_offset,
            last_lsn: facts.last_lsn,
        }
    }
}
