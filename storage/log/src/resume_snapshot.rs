//! The state of the active segment at a synced position: its index and the producers' sessions.
//! Recovery continues from there. Without this file it would read up to one whole segment in each
//! partition.
//!
//! ```text
//! .resume  ├─ "PYRARESU" 8 ─┼─ CRC 4 ─┼─ version u16 ─┼─ 0 2 ─┼─ bytes of index 8 ─┼─ bytes of times 8 ─┤ (32)
//!          then the content of `.offsets`, `.times` and `.sessions` as if the segment ended there
//! ```
//!
//! Integers are little-endian. The CRC-32C covers the store id and everything after the CRC. The
//! file is removed and written again, without a sync. If it is missing, torn or outdated, recovery
//! reads the whole segment. A truncation removes the file durably before it changes the segment.
//!
//! Version history: 1, the first.

use crate::derived_file::{read_derived_file, replace_derived_file};
use crate::keyed_crc::keyed_crc;
use crate::little_endian::{u32_at, u64_at};
use crate::partition_log::PartitionLog;
use crate::paths::SegmentName;
use crate::segment::Segment;
use crate::segment_file_writer::SegmentFileWriter;
use crate::sessions::{PartitionFiles, snapshot};
use crate::sparse_index::{SealedFacts, SparseIndex};
use crate::{LogError, SessionTable};
use std::sync::Arc;

/// Extension of these files.
pub(crate) const RESUME_EXTENSION: &str = "resume";

const MAGIC: [u8; 8] = *b"PYRARESU";
const VERSION: u16 = 1;
const HEADER_BYTES: usize = 32;

/// The state of a segment at a position.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ResumeSnapshot {
    pub(crate) index: SparseIndex,
    /// The facts as if the segment ended at that position.
    pub(crate) facts: SealedFacts,
    /// The sessions as of that position, including sessions of earlier segments.
    pub(crate) sessions: SessionTable,
}

impl ResumeSnapshot {
    /// Replaces the snapshot of a segment.
    pub(crate) fn write(
        &self,
        files: PartitionFiles<'_>,
        name: SegmentName,
    ) -> Result<(), LogError> {
        let path = name.file(files.dir, RESUME_EXTENSION);
        replace_derived_file(files.disk, &path, &self.encode(files)).map(|_| ())
    }

    /// Reads the snapshot of a segment that now has `bytes`. Returns `None` if the file is damaged
    /// or covers more bytes than the segment has.
    pub(crate) fn read(
        files: PartitionFiles<'_>,
        name: SegmentName,
        bytes: u64,
    ) -> Result<Option<ResumeSnapshot>, LogError> {
        let file = read_derived_file(files.disk, &name.file(files.dir, RESUME_EXTENSION))?;
        let resume = file.and_then(|file| ResumeSnapshot::decode(&file, files));
        Ok(resume.filter(|resume| resume.facts.segment_bytes <= bytes))
    }

    fn encode(&self, files: PartitionFiles<'_>) -> Vec<u8> {
        let (offsets, times) = self.index.encode(&self.facts);
        let mut bytes = Vec::with_capacity(HEADER_BYTES + offsets.len() + times.len());
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&[0; 4]);
        bytes.extend_from_slice(&VERSION.to_le_bytes());
        bytes.extend_from_slice(&[0; 2]);
        bytes.extend_from_slice(&(offsets.len() as u64).to_le_bytes());
        bytes.extend_from_slice(&(times.len() as u64).to_le_bytes());
        bytes.extend_from_slice(&offsets);
        bytes.extend_from_slice(&times);
        bytes.extend_from_slice(&snapshot::encode(
            &self.sessions,
            &files.snapshot_identity(&self.facts),
        ));
        let crc = keyed_crc(files.store, &[&bytes[12..]]);
        bytes[8..12].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8], files: PartitionFiles<'_>) -> Option<ResumeSnapshot> {
        let (header, offsets, rest) = split_parts(bytes)?;
        let crc = u32_at(header, 8);
        let fits = header[0..8] == MAGIC
            && header[12..14] == VERSION.to_le_bytes()
            && keyed_crc(files.store, &[&bytes[12..]]) == crc;
        let (times, sessions) = rest.split_at_checked(usize::try_from(u64_at(header, 24)).ok()?)?;
        let (index, facts) = SparseIndex::decode(offsets, times).filter(|_| fits)?;
        let sessions = snapshot::decode(sessions, &files.snapshot_identity(&facts))?;
        Some(ResumeSnapshot { index, facts, sessions })
    }
}

/// The part of a `.resume` file that has the format of `.offsets`.
pub fn resume_offsets(bytes: &[u8]) -> Option<&[u8]> {
    split_parts(bytes).map(|(_, offsets, _)| offsets)
}

/// The header, the `.offsets` part, and the rest.
fn split_parts(bytes: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let (header, body) = bytes.split_at_checked(HEADER_BYTES)?;
    let (offsets, rest) = body.split_at_checked(usize::try_from(u64_at(header, 16)).ok()?)?;
    Some((header, offsets, rest))
}

/// Estimated size of an index entry and of a session in the file.
const ENTRY_BYTES: u64 = 24;
const SESSION_BYTES: u64 = 104;
/// The segment must have grown by this many times the size of a new snapshot.
const GROWTH_PER_SNAPSHOT_BYTE: u64 = 16;

/// A snapshot that may be written once the segment is synced up to it.
pub(crate) struct PendingResumeSnapshot {
    segment: Arc<Segment>,
    resume: ResumeSnapshot,
}

impl SegmentFileWriter {
    /// Takes a snapshot of the present state if the segment has grown by at least `bytes_min`, and
    /// by much more than the snapshot takes.
    pub(crate) fn resume_snapshot(&self, bytes_min: u64) -> Option<PendingResumeSnapshot> {
        let segment = self.active.clone().filter(|_| !self.is_empty())?;
        let entries = segment.extent(|extent| extent.index.growing().len() as u64);
        let sessions = self.sessions.len() + self.sessions.transactions.entries();
        let written = entries * ENTRY_BYTES + sessions as u64 * SESSION_BYTES;
        let grown = self.position.saturating_sub(self.resume_position);
        if grown < bytes_min.max(GROWTH_PER_SNAPSHOT_BYTE * written) {
            return None;
        }
        let (index, facts) = self.index_and_facts(&segment);
        let resume = ResumeSnapshot { index, facts, sessions: self.sessions.clone() };
        Some(PendingResumeSnapshot { segment, resume })
    }

    /// Writes the snapshot if its part of the segment is synced and the segment is still active.
    pub(crate) fn write_resume_snapshot(
        &mut self,
        log: &PartitionLog,
        snapshot: PendingResumeSnapshot,
    ) -> Result<(), LogError> {
        let PendingResumeSnapshot { segment, resume } = snapshot;
        let bytes = resume.facts.segment_bytes;
        let is_active = self.active.as_ref().is_some_and(|active| Arc::ptr_eq(active, &segment));
        if !is_active || self.synced < bytes || self.failure.cause().is_some() {
            return Ok(());
        }
        resume.write(log.files(), segment.name)?;
        self.resume_position = bytes;
        Ok(())
    }
}
