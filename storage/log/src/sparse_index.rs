//! The sparse index of a segment. It has one entry for every 32 KiB, to find offsets and
//! timestamps.
//!
//! The index is in memory while the segment grows, and in two small files after it is sealed. The
//! files are derived: if one is missing or damaged, the segment is scanned. They are read on first use.
//!
//! ```text
//! .offsets  ├─ "PYRAOFFS" 8 ─┼─ CRC 4 ─┼─ version u16 ─┼─ flags 2 ─┼─ entries 8 ─┼─ segment bytes 8 ─┼─ …
//!           … ─ next offset 8 ─┼─ last LSN 8 ─┼─ last epoch 4 ─┼─ 0 4 ─┤ (56)
//!           then per entry  ├─ offset 8 ─┼─ position 8 ─┤
//!
//! .times    ├─ "PYRATIME" 8 ─┼─ CRC 4 ─┼─ version u16 ─┼─ 0 2 ─┼─ entries 8 ─┼─ max time 8 ─┤ (32)
//!           then per entry  ├─ newest time before it 8 ─┤
//! ```
//!
//! Integers are little-endian. The CRC-32C covers everything after the CRC. Flag 1 means that a
//! `.sessions` file exists. Without it, there was no session up to the end of the segment.
//!
//! Version history of `.offsets`: 1, the first. The flags were 0 before sessions existed. Of
//! `.times`: 2 has the timestamps of records; 1 has the timestamps of batch headers, where some
//! producers always write -1.

use crate::LogError;
use crate::derived_file::{read_derived_file, write_derived_file};
use crate::inspection::TimesFile;
use crate::little_endian::{u16_at, u32_at, u64_at};
use crate::paths::SegmentName;
use crate::segment::SEGMENT_HEADER_BYTES;
use pyralog_env::Disk;
use pyralog_model::{LeaderEpoch, Lsn, Offset};
use std::ops::Range;
use std::path::Path;

/// Bytes of the segment between two entries.
pub(crate) const INTERVAL_BYTES: u64 = 32 << 10;

pub(crate) const VERSION: u16 = 1;
pub(crate) const TIMES_VERSION: u16 = 2;
pub(crate) const OFFSETS_MAGIC: [u8; 8] = *b"PYRAOFFS";
pub(crate) const TIMES_MAGIC: [u8; 8] = *b"PYRATIME";
pub(crate) const OFFSETS_HEADER_BYTES: usize = 56;
pub(crate) const TIMES_HEADER_BYTES: usize = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct IndexEntry {
    offset: Offset,
    position: u64,
    /// Newest timestamp of all batches before this position.
    time_before: i64,
}

/// The sparse index of one segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SparseIndex {
    entries: Vec<IndexEntry>,
    pub(crate) max_timestamp: i64,
    /// False if the timestamps come from a `.times` file of version 1. Records may have newer ones.
    pub(crate) has_record_times: bool,
}

/// The facts about a sealed segment that its `.offsets` file has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SealedFacts {
    pub(crate) segment_bytes: u64,
    pub(crate) next_offset: Offset,
    pub(crate) last_lsn: Lsn,
    pub(crate) last_epoch: LeaderEpoch,
    /// There were sessions before the end of the segment.
    pub(crate) has_sessions: bool,
}

impl SparseIndex {
    pub(crate) fn new() -> SparseIndex {
        SparseIndex { entries: Vec::new(), max_timestamp: i64::MIN, has_record_times: true }
    }

    /// Adds a frame that begins at `position`. Frames must be added in order.
    pub(crate) fn add_frame(&mut self, offset: Offset, position: u64, max_timestamp: i64) {
        let is_due = self.entries.last().is_none_or(|e| position - e.position >= INTERVAL_BYTES);
        if is_due {
            self.entries.push(IndexEntry { offset, position, time_before: self.max_timestamp });
        }
        self.max_timestamp = self.max_timestamp.max(max_timestamp);
    }

    /// The same index with the timestamps of a `.times` file. `None` if the number of entries
    /// differs.
    pub(crate) fn with_times_from(&self, times: &TimesFile) -> Option<SparseIndex> {
        let both = self.entries.iter().zip(&times.entries);
        let entries =
            both.map(|(entry, &time_before)| IndexEntry { time_before, ..*entry }).collect();
        let (max_timestamp, has_record_times) = (times.max_timestamp, times.has_record_times);
        (self.entries.len() == times.entries.len()).then_some(SparseIndex {
            entries,
            max_timestamp,
            has_record_times,
        })
    }

    /// True if this index matches `from_segment`, which was built from the frames.
    pub(crate) fn matches_walk(&self, from_segment: &SparseIndex) -> bool {
        match self.has_record_times {
            true => self == from_segment,
            // Records may have newer timestamps than the headers of their batches.
            false => {
                self.offsets() == from_segment.offsets()
                    && self.max_timestamp <= from_segment.max_timestamp
            }
        }
    }

    /// The offset and the position of every entry.
    pub(crate) fn offsets(&self) -> Vec<(Offset, u64)> {
        self.entries.iter().map(|entry| (entry.offset, entry.position)).collect()
    }

    /// The position of every entry, in order. A frame begins at each.
    pub(crate) fn positions(&self) -> Vec<u64> {
        self.entries.iter().map(|entry| entry.position).collect()
    }

    /// A position at or before the frame that contains `offset`.
    pub(crate) fn position_of(&self, offset: Offset) -> Option<u64> {
        let after = self.entries.partition_point(|entry| entry.offset <= offset);
        after.checked_sub(1).map(|index| self.entries[index].position)
    }

    /// The range of positions in which the frame with `offset` lies completely.
    pub(crate) fn byte_range_of(&self, offset: Offset, end: u64) -> Range<u64> {
        let after = self.entries.partition_point(|entry| entry.offset <= offset);
        let position = |index: usize| self.entries.get(index).map(|entry| entry.position);
        let from = after.checked_sub(1).and_then(position);
        from.unwrap_or(SEGMENT_HEADER_BYTES as u64)..position(after).unwrap_or(end)
    }

    /// A position at or before the first frame with a timestamp of at least `time`.
    pub(crate) fn position_of_time(&self, time: i64) -> Option<u64> {
        let after = self.entries.partition_point(|entry| entry.time_before < time);
        after.checked_sub(1).map(|index| self.entries[index].position)
    }

    /// True if all entries are in order and lie within the segment. An entry past its end would
    /// make readers wait for records that exist.
    fn is_consistent(&self, facts: &SealedFacts) -> bool {
        let lies_within = |entry: &IndexEntry| {
            (SEGMENT_HEADER_BYTES as u64..facts.segment_bytes).contains(&entry.position)
                && entry.offset < facts.next_offset
                && entry.time_before <= self.max_timestamp
        };
        let ascends = |pair: &[IndexEntry]| {
            pair[0].offset < pair[1].offset
                && pair[0].position < pair[1].position
                && pair[0].time_before <= pair[1].time_before
        };
        self.entries.iter().all(lies_within) && self.entries.windows(2).all(ascends)
    }

    pub(crate) fn write_files(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        name: SegmentName,
        facts: &SealedFacts,
    ) -> Result<(), LogError> {
        let (offsets, times) = self.encode(facts);
        write_derived_file(disk, &name.file(dir, "offsets"), &offsets)?;
        write_derived_file(disk, &name.file(dir, "times"), &times)
    }

    /// Reads the index of a sealed segment. Returns `None` if a file is missing or damaged.
    pub(crate) fn read_files(
        disk: &dyn Disk,
        dir: &Path,
        name: SegmentName,
    ) -> Result<Option<(SparseIndex, SealedFacts)>, LogError> {
        let offsets = read_derived_file(disk, &name.file(dir, "offsets"))?;
        let times = read_derived_file(disk, &name.file(dir, "times"))?;
        Ok(offsets.zip(times).and_then(|(offsets, times)| SparseIndex::decode(&offsets, &times)))
    }

    /// Reads the facts about a segment from its `.offsets` file.
    pub(crate) fn read_facts(
        disk: &dyn Disk,
        dir: &Path,
        name: SegmentName,
    ) -> Result<Option<SealedFacts>, LogError> {
        let offsets = read_derived_file(disk, &name.file(dir, "offsets"))?;
        Ok(offsets.and_then(|bytes| decode_facts(&bytes).map(|(facts, _)| facts)))
    }

    /// Reads only the header of an `.offsets` file, so the checksum is not verified.
    pub(crate) fn read_unverified_facts(
        disk: &dyn Disk,
        dir: &Path,
        name: SegmentName,
    ) -> Option<SealedFacts> {
        let mut header = [0; OFFSETS_HEADER_BYTES];
        disk.open(&name.file(dir, "offsets")).ok()?.read_exact_at(&mut header, 0).ok()?;
        Some(facts_in_header(&header))
    }

    /// The content of the `.offsets` and the `.times` file.
    pub(crate) fn encode(&self, facts: &SealedFacts) -> (Vec<u8>, Vec<u8>) {
        (self.encode_offsets(facts), self.encode_times())
    }

    /// Decodes both files. Returns `None` if either is damaged.
    pub(crate) fn decode(offsets: &[u8], times: &[u8]) -> Option<(SparseIndex, SealedFacts)> {
        let (facts, count) = decode_facts(offsets)?;
        if read_entry_count(times, TIMES_MAGIC, TIMES_VERSION, TIMES_HEADER_BYTES, 8)? != count {
            return None;
        }
        let pairs = offsets[OFFSETS_HEADER_BYTES..].as_chunks::<16>().0.iter();
        let earlier_times = times[TIMES_HEADER_BYTES..].as_chunks::<8>().0.iter();
        let entries = pairs.zip(earlier_times).map(|(pair, before)| IndexEntry {
            offset: Offset(u64_at(pair, 0)),
            position: u64_at(pair, 8),
            time_before: u64_at(before, 0) as i64,
        });
        let max_timestamp = u64_at(times, 24) as i64;
        let has_record_times = version(times) > 1;
        let index = SparseIndex { entries: entries.collect(), max_timestamp, has_record_times };
        index.is_consistent(&facts).then_some((index, facts))
    }

    /// Number of entries.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The memory of the entries.
    pub(crate) fn memory_bytes(&self) -> usize {
        size_of_val(self.entries.as_slice())
    }

    fn encode_offsets(&self, facts: &SealedFacts) -> Vec<u8> {
        let mut bytes = encode_header(OFFSETS_MAGIC, VERSION, self.entries.len());
        bytes.extend_from_slice(&facts.segment_bytes.to_le_bytes());
        bytes.extend_from_slice(&facts.next_offset.0.to_le_bytes());
        bytes.extend_from_slice(&facts.last_lsn.0.to_le_bytes());
        bytes.extend_from_slice(&facts.last_epoch.0.to_le_bytes());
        bytes.extend_from_slice(&[0; 4]);
        debug_assert_eq!(bytes.len(), OFFSETS_HEADER_BYTES);
        bytes[14] = u8::from(facts.has_sessions);
        for entry in &self.entries {
            bytes.extend_from_slice(&entry.offset.0.to_le_bytes());
            bytes.extend_from_slice(&entry.position.to_le_bytes());
        }
        set_checksum(bytes)
    }

    fn encode_times(&self) -> Vec<u8> {
        let version = if self.has_record_times { TIMES_VERSION } else { 1 };
        let mut bytes = encode_header(TIMES_MAGIC, version, self.entries.len());
        bytes.extend_from_slice(&self.max_timestamp.to_le_bytes());
        debug_assert_eq!(bytes.len(), TIMES_HEADER_BYTES);
        for entry in &self.entries {
            bytes.extend_from_slice(&entry.time_before.to_le_bytes());
        }
        set_checksum(bytes)
    }
}

fn encode_header(magic: [u8; 8], version: u16, entries: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(OFFSETS_HEADER_BYTES + entries * 16);
    bytes.extend_from_slice(&magic);
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&version.to_le_bytes());
    bytes.extend_from_slice(&[0; 2]);
    bytes.extend_from_slice(&(entries as u64).to_le_bytes());
    bytes
}

fn set_checksum(mut bytes: Vec<u8>) -> Vec<u8> {
    let crc = crc_fast::crc32_iscsi(&bytes[12..]);
    bytes[8..12].copy_from_slice(&crc.to_le_bytes());
    bytes
}

/// Decodes the facts in an `.offsets` file, and its number of entries.
fn decode_facts(offsets: &[u8]) -> Option<(SealedFacts, usize)> {
    let count = read_entry_count(offsets, OFFSETS_MAGIC, VERSION, OFFSETS_HEADER_BYTES, 16)?;
    Some((facts_in_header(offsets), count))
}

fn facts_in_header(offsets: &[u8]) -> SealedFacts {
    SealedFacts {
        segment_bytes: u64_at(offsets, 24),
        next_offset: Offset(u64_at(offsets, 32)),
        last_lsn: Lsn(u64_at(offsets, 40)),
        last_epoch: LeaderEpoch(u64_at(offsets, 48) as u32),
        has_sessions: offsets[14] & 1 != 0,
    }
}

/// The version in a complete header.
pub(crate) fn version(bytes: &[u8]) -> u16 {
    u16_at(bytes, 12)
}

/// The number of entries, if `bytes` is an intact file of this kind with a known version.
fn read_entry_count(
    bytes: &[u8],
    magic: [u8; 8],
    newest: u16,
    header: usize,
    entry: usize,
) -> Option<usize> {
    if bytes.len() < header || bytes[0..8] != magic || !(1..=newest).contains(&version(bytes)) {
        return None;
    }
    let crc = u32_at(bytes, 8);
    let count = usize::try_from(u64_at(bytes, 16)).ok()?;
    let len_fits = count.checked_mul(entry)?.checked_add(header)? == bytes.len();
    (len_fits && crc_fast::crc32_iscsi(&bytes[12..]) == crc).then_some(count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn lookups_match_a_linear_search(
            frames in proptest::collection::vec((1u64..50, 100u64..60_000, 0i64..1_000), 1..80),
            probe in 0u64..4_000, time in 0i64..1_100,
        ) {
            let mut index = SparseIndex::new();
            let (mut offset, mut position) = (0, 128);
            let mut from_segment = Vec::new();
            for (records, bytes, timestamp) in frames {
                index.add_frame(Offset(offset), position, timestamp);
                from_segment.push((offset, position, timestamp));
                offset += records;
                position += bytes;
            }
            let holder = from_segment.iter().rev().find(|frame| frame.0 <= probe).unwrap();
            prop_assert!(index.position_of(Offset(probe)).unwrap() <= holder.1);
            if let Some(first) = from_segment.iter().find(|frame| frame.2 >= time) {
                prop_assert!(index.position_of_time(time).unwrap() <= first.1);
            }
            let facts = SealedFacts {
                segment_bytes: position, next_offset: Offset(offset), last_lsn: Lsn(9), last_epoch: LeaderEpoch(3),
                has_sessions: time % 2 == 1,
            };
            let (offsets, times) = (index.encode_offsets(&facts), index.encode_times());
            prop_assert_eq!(SparseIndex::decode(&offsets, &times), Some((index, facts)));
        }

        #[test]
        fn an_index_with_entries_outside_the_segment_is_rejected(
            offset in 0u64..9, position in 0u64..700, time_before in -2i64..9,
        ) {
            let mut index = SparseIndex::new();
            index.add_frame(Offset(0), 128, 5);
            index.entries.push(IndexEntry { offset: Offset(offset), position, time_before });
            let facts = SealedFacts {
                segment_bytes: 500, next_offset: Offset(4), last_lsn: Lsn(1), last_epoch: LeaderEpoch(1),
                has_sessions: false,
            };
            let sound = (1..4).contains(&offset) && (129..500).contains(&position) && time_before <= 5;
            let decoded = SparseIndex::decode(&index.encode_offsets(&facts), &index.encode_times());
            prop_assert_eq!(decoded.is_some(), sound);
        }

        #[test]
        fn a_flipped_bit_in_an_index_is_detected(bit in any::<proptest::sample::Index>()) {
            let mut index = SparseIndex::new();
            index.add_frame(Offset(0), 128, 5);
            let facts = SealedFacts {
                segment_bytes: 500, next_offset: Offset(1), last_lsn: Lsn(1), last_epoch: LeaderEpoch(1),
                has_sessions: false,
            };
            let mut offsets = index.encode_offsets(&facts);
            let bit = bit.index(offsets.len() * 8);
            offsets[bit / 8] ^= 1 << (bit % 8);
            prop_assert_eq!(SparseIndex::decode(&offsets, &index.encode_times()), None);
        }
    }
}
