//! Writes the new segment of a compaction run. The file is not used until the manifest names it.

use super::SegmentReplacement;
use crate::error::{io_error, sync_error};
use crate::frame::stored_max_timestamp;
use crate::mutation::LogMutation;
use crate::paths::SegmentName;
use crate::segment::{SEGMENT_HEADER_BYTES, Segment, SegmentExtent, encode_compacted_header};
use crate::segment_file_writer::remove_segment_files;
use crate::sparse_index::SealedFacts;
use crate::{CompactedSegment, FrameHeader, LogError, PartitionLog, SessionTable};
use bytes::Bytes;
use pyralog_env::DiskFile;
use pyralog_model::{BatchPrefix, Lsn, Offset};
use std::path::PathBuf;
use std::sync::Arc;

/// Largest number of bytes that one write combines.
const WRITE_BYTES_MAX: usize = 1 << 20;

/// A new segment file that is being written.
pub(super) struct CompactedFile<'a> {
    log: &'a PartitionLog,
    name: SegmentName,
    end: Offset,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    /// Bytes written to the file.
    written: u64,
    buffer: Vec<u8>,
    extent: SegmentExtent,
    last_lsn: Lsn,
}

impl<'a> CompactedFile<'a> {
    /// Creates a file for the offsets from the base of `name` to `end`.
    pub(super) fn create(
        log: &'a PartitionLog,
        name: SegmentName,
        end: Offset,
    ) -> Result<CompactedFile<'a>, LogError> {
        let path = name.file(&log.dir, "segment");
        let file = log.disk.create(&path).map_err(io_error("cannot create", &path))?;
        Ok(CompactedFile {
            log,
            name,
            end,
            path,
            file,
            written: SEGMENT_HEADER_BYTES as u64,
            buffer: Vec::new(),
            extent: Segment::empty_extent(name.base),
            last_lsn: Lsn::default(),
        })
    }

    /// Adds a batch with its original offsets. Returns the number of bytes that were written to
    /// disk.
    pub(super) fn push(&mut self, header: &FrameHeader, batch: &Bytes) -> Result<u64, LogError> {
        let header = FrameHeader {
            batch_bytes: u32::try_from(batch.len()).expect("batches are smaller than 4 GiB"),
            // The whole file is synced before it is read.
            synced_before: 0,
            ..*header
        };
        let prefix = &batch[..size_of::<BatchPrefix>()];
        self.buffer.extend_from_slice(&header.encode(self.log.store, prefix));
        self.buffer.extend_from_slice(batch);
        self.extent.extend(&header, stored_max_timestamp(batch));
        self.last_lsn = header.lsn;
        if self.buffer.len() < WRITE_BYTES_MAX { Ok(0) } else { self.flush() }
    }

    /// Writes the header, syncs the file and writes its derived files. `sessions` is the session
    /// table as of its end.
    pub(super) fn finish(
        mut self,
        sources: &[Arc<Segment>],
        sessions: &SessionTable,
    ) -> Result<SegmentReplacement, LogError> {
        self.flush()?;
        assert_eq!(self.extent.end, self.end, "the last batch of a file stays");
        let entry = CompactedSegment {
            base: self.name.base,
            end: self.end,
            compaction_number: self.name.compaction_number,
            bytes: self.extent.bytes,
        };
        let header = encode_compacted_header(self.log.store, self.log.id, &entry);
        self.file.write_all_at(&header, 0).map_err(io_error("cannot write", &self.path))?;
        if !self.log.mutation.is(LogMutation::ManifestBeforeSync) {
            self.file.sync_all().map_err(sync_error(&self.path))?;
        }
        let facts = SealedFacts {
            segment_bytes: self.extent.bytes,
            next_offset: self.end,
            last_lsn: self.last_lsn,
            last_epoch: self.extent.last_epoch,
            has_sessions: !sessions.is_empty(),
        };
        // This also syncs the directory, and with it the name of the segment.
        let index = self.extent.index.growing().clone();
        self.log.files().write_derived_files(self.name, sessions, &index, &facts)?;
        let CompactedFile { log, name, path, file, extent, last_lsn, .. } = self;
        let segment = Arc::new(Segment::new(name, path, file, log.store, extent));
        segment.seal_index(index, facts, &log.disk, &log.cache);
        Ok(SegmentReplacement {
            entry,
            segment,
            sources: sources.to_vec(),
            last_lsn,
            tombstones_removed_below: Offset::ZERO,
        })
    }

    fn flush(&mut self) -> Result<u64, LogError> {
        let written = self.file.write_all_at(&self.buffer, self.written);
        written.map_err(io_error("cannot write", &self.path))?;
        let bytes = self.buffer.len() as u64;
        self.written += bytes;
        self.buffer.clear();
        Ok(bytes)
    }
}

/// Removes an unused new file.
pub(super) fn discard(log: &PartitionLog, name: SegmentName) {
    // The next start removes what remains.
    let _ = remove_segment_files(log, name);
}
