//! The summary of a partition's sealed segments. With it, a start reads none of their indexes.
//!
//! ```text
//! sealed  ├─ "PYRASEAL" 8 ─┼─ CRC 4 ─┼─ version u16 ─┼─ 0 2 ─┼─ log 8 ─┼─ partition 4 ─┼─ 0 4 ─┤ (32)
//!         then per segment  ├─ base offset 8 ─┼─ compaction number 8 ─┼─ segment bytes 8 ─┼─ …
//!         … ─ next offset 8 ─┼─ last LSN 8 ─┼─ max time 8 ─┼─ last epoch 4 ─┼─ flags 4 ─┤ (56)
//! ```
//!
//! Integers are little-endian. The CRC-32C covers the store id and everything after the CRC. Flag 1
//! means that a `.sessions` file exists, and flag 2 that the time is that of the records. The file is
//! removed and written again, without a sync. A segment without a valid row is opened by its index.
//!
//! A row can be outdated: after a truncation, a segment can be sealed again with the same name and
//! length. Earlier releases do that without knowing this file. But a truncation also removes all later
//! segments, and their successors have higher LSNs. So all rows are valid if the last one matches the
//! header of its `.offsets` file.
//!
//! Version history: 1, the first.

use crate::LogError;
use crate::derived_file::{read_derived_file, replace_derived_file};
use crate::keyed_crc::keyed_crc;
use crate::little_endian::{u32_at, u64_at};
use crate::mutation::{ActiveMutation, LogMutation};
use crate::partition_log::PartitionLog;
use crate::paths::{SUMMARY_FILE, SegmentName};
use crate::segment_file_writer::SegmentFileWriter;
use crate::segment_writer::ignore_disk_full;
use crate::sessions::PartitionFiles;
use crate::sparse_index::{SealedFacts, SparseIndex};
use pyralog_model::{LeaderEpoch, Lsn, Offset};
use std::collections::BTreeMap;

const MAGIC: [u8; 8] = *b"PYRASEAL";
const VERSION: u16 = 1;
const HEADER_BYTES: usize = 32;
const ROW_BYTES: usize = 56;
const HAS_SESSIONS: u32 = 1;
const HAS_RECORD_TIMES: u32 = 2;

/// The file is written again when more than one in this many segments has no row. Writing it for each
/// new segment would take quadratic time.
const SEGMENTS_PER_MISSING_ROW: usize = 64;

/// What the index files of a sealed segment have beside their entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SealedRow {
    pub(crate) name: SegmentName,
    pub(crate) facts: SealedFacts,
    pub(crate) max_timestamp: i64,
    pub(crate) has_record_times: bool,
}

/// The rows of a partition that a start may use.
pub(crate) type SealedSummary = BTreeMap<SegmentName, SealedRow>;

/// Reads the rows for `sealed`, the names of the sealed segments in order. Returns no rows if the file is
/// missing, damaged or outdated.
pub(crate) fn read_summary(
    files: PartitionFiles<'_>,
    sealed: &[SegmentName],
    mutation: ActiveMutation,
) -> Result<SealedSummary, LogError> {
    if sealed.is_empty() {
        return Ok(SealedSummary::new());
    }
    let bytes = read_derived_file(files.disk, &files.dir.join(SUMMARY_FILE))?;
    let mut rows = bytes.and_then(|bytes| decode(&bytes, files)).unwrap_or_default();
    rows.retain(|name, _| sealed.binary_search(name).is_ok());
    // Compacted segments are never truncated.
    let last = rows.values().rfind(|row| row.name.compaction_number == 0);
    if let Some(last) = last
        && SparseIndex::read_unverified_facts(files.disk, files.dir, last.name) != Some(last.facts)
        && !mutation.is(LogMutation::OutdatedSummaryTrusted)
    {
        rows.clear();
    }
    Ok(rows)
}

impl SegmentFileWriter {
    /// Writes the summary if enough sealed segments have no row. A full disk only makes the next start
    /// slower.
    pub(crate) fn update_summary(&mut self, log: &PartitionLog) -> Result<(), LogError> {
        let segments = log.view(|view| view.segments.len());
        if self.segments_without_row * SEGMENTS_PER_MISSING_ROW <= segments {
            return Ok(());
        }
        let rows: Vec<SealedRow> =
            log.view(|view| view.segments.iter().filter_map(|it| it.sealed_row()).collect());
        let (path, bytes) = (log.dir.join(SUMMARY_FILE), encode(&rows, log.files()));
        let written = replace_derived_file(&*log.disk, &path, &bytes);
        ignore_disk_full(written.map(|_| self.segments_without_row = 0))
    }
}

impl SealedRow {
    pub(crate) fn of(name: SegmentName, index: &SparseIndex, facts: SealedFacts) -> SealedRow {
        let (max_timestamp, has_record_times) = (index.max_timestamp, index.has_record_times);
        SealedRow { name, facts, max_timestamp, has_record_times }
    }

    fn encode_into(&self, bytes: &mut Vec<u8>) {
        let SealedRow { name, facts, max_timestamp, has_record_times } = *self;
        let flags = (u32::from(facts.has_sessions) * HAS_SESSIONS)
            | (u32::from(has_record_times) * HAS_RECORD_TIMES);
        bytes.extend_from_slice(&name.base.0.to_le_bytes());
        bytes.extend_from_slice(&name.compaction_number.to_le_bytes());
        bytes.extend_from_slice(&facts.segment_bytes.to_le_bytes());
        bytes.extend_from_slice(&facts.next_offset.0.to_le_bytes());
        bytes.extend_from_slice(&facts.last_lsn.0.to_le_bytes());
        bytes.extend_from_slice(&max_timestamp.to_le_bytes());
        bytes.extend_from_slice(&facts.last_epoch.0.to_le_bytes());
        bytes.extend_from_slice(&flags.to_le_bytes());
    }

    fn decode(row: &[u8; ROW_BYTES]) -> SealedRow {
        let flags = u32_at(row, 52);
        SealedRow {
            name: SegmentName { base: Offset(u64_at(row, 0)), compaction_number: u64_at(row, 8) },
            facts: SealedFacts {
                segment_bytes: u64_at(row, 16),
                next_offset: Offset(u64_at(row, 24)),
                last_lsn: Lsn(u64_at(row, 32)),
                last_epoch: LeaderEpoch(u32_at(row, 48)),
                has_sessions: flags & HAS_SESSIONS != 0,
            },
            max_timestamp: u64_at(row, 40) as i64,
            has_record_times: flags & HAS_RECORD_TIMES != 0,
        }
    }
}

/// The header with a CRC of 0.
fn header(files: PartitionFiles<'_>) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    header[0..8].copy_from_slice(&MAGIC);
    header[12..14].copy_from_slice(&VERSION.to_le_bytes());
    header[16..24].copy_from_slice(&files.partition.log.0.to_le_bytes());
    header[24..28].copy_from_slice(&files.partition.partition.0.to_le_bytes());
    header
}

fn encode(rows: &[SealedRow], files: PartitionFiles<'_>) -> Vec<u8> {
    let mut bytes = header(files).to_vec();
    rows.iter().for_each(|row| row.encode_into(&mut bytes));
    let crc = keyed_crc(files.store, &[&bytes[12..]]);
    bytes[8..12].copy_from_slice(&crc.to_le_bytes());
    bytes
}

fn decode(bytes: &[u8], files: PartitionFiles<'_>) -> Option<SealedSummary> {
    let ((stored, rows), expected) = (bytes.split_at_checked(HEADER_BYTES)?, header(files));
    let is_intact = stored[0..8] == MAGIC
        && stored[12..] == expected[12..]
        && keyed_crc(files.store, &[&bytes[12..]]) == u32_at(stored, 8);
    let rows = rows.as_chunks::<ROW_BYTES>().0.iter().map(SealedRow::decode);
    is_intact.then(|| rows.map(|row| (row.name, row)).collect())
}
