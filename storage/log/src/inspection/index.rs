//! The two files of a sparse index.

use super::explain::hex;
use crate::little_endian::{u32_at, u64_at};
use crate::sparse_index::{
    OFFSETS_HEADER_BYTES, OFFSETS_MAGIC, SealedFacts, TIMES_HEADER_BYTES, TIMES_MAGIC,
    TIMES_VERSION, VERSION, version,
};
use pyralog_model::{Corruption, LeaderEpoch, Lsn, Offset};

const OFFSETS_ENTRY_BYTES: usize = 16;
const TIMES_ENTRY_BYTES: usize = 8;

/// The content of an `.offsets` file, as far as it can be decoded.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OffsetsFile {
    /// Length of the segment in bytes.
    pub segment_bytes: u64,
    /// The offset after the last record of the segment.
    pub next_offset: Offset,
    /// LSN of its last frame.
    pub last_lsn: Lsn,
    /// Epoch of its last frame.
    pub last_epoch: LeaderEpoch,
    /// A `.sessions` file exists.
    pub has_sessions: bool,
    /// Offset of a frame's first record, and position of the frame.
    pub entries: Vec<(Offset, u64)>,
    /// The damage, if any.
    pub damage: Option<Corruption>,
}

/// The content of a `.times` file, as far as it can be decoded.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TimesFile {
    /// Newest timestamp of the segment in milliseconds.
    pub max_timestamp: i64,
    /// For each entry, the newest timestamp of all frames before it.
    pub entries: Vec<i64>,
    /// The timestamps come from the records. In version 1 they come from the headers of batches,
    /// where some producers write -1.
    pub has_record_times: bool,
    /// The damage, if any.
    pub damage: Option<Corruption>,
}

impl OffsetsFile {
    /// Decodes a whole file.
    pub fn read(bytes: &[u8]) -> OffsetsFile {
        let header = OFFSETS_HEADER_BYTES;
        let damage = damage(bytes, OFFSETS_MAGIC, VERSION, header, OFFSETS_ENTRY_BYTES);
        if bytes.len() < header {
            return OffsetsFile { damage, ..OffsetsFile::default() };
        }
        let entries = bytes[header..].as_chunks::<OFFSETS_ENTRY_BYTES>().0.iter();
        OffsetsFile {
            segment_bytes: u64_at(bytes, 24),
            next_offset: Offset(u64_at(bytes, 32)),
            last_lsn: Lsn(u64_at(bytes, 40)),
            last_epoch: LeaderEpoch(u64_at(bytes, 48) as u32),
            has_sessions: bytes[14] & 1 != 0,
            entries: entries.map(|entry| (Offset(u64_at(entry, 0)), u64_at(entry, 8))).collect(),
            damage,
        }
    }

    pub(crate) fn facts(&self) -> SealedFacts {
        SealedFacts {
            segment_bytes: self.segment_bytes,
            next_offset: self.next_offset,
            last_lsn: self.last_lsn,
            last_epoch: self.last_epoch,
            has_sessions: self.has_sessions,
        }
    }
}

impl TimesFile {
    /// Decodes a whole file.
    pub fn read(bytes: &[u8]) -> TimesFile {
        let header = TIMES_HEADER_BYTES;
        let damage = damage(bytes, TIMES_MAGIC, TIMES_VERSION, header, TIMES_ENTRY_BYTES);
        if bytes.len() < header {
            return TimesFile { damage, ..TimesFile::default() };
        }
        let entries = bytes[header..].as_chunks::<TIMES_ENTRY_BYTES>().0.iter();
        TimesFile {
            max_timestamp: u64_at(bytes, 24) as i64,
            entries: entries.map(|entry| u64_at(entry, 0) as i64).collect(),
            has_record_times: version(bytes) > 1,
            damage,
        }
    }
}

fn damage(
    bytes: &[u8],
    magic: [u8; 8],
    newest: u16,
    header: usize,
    entry: usize,
) -> Option<Corruption> {
    let len = bytes.len() as u64;
    if bytes.len() < header {
        let expected = format!("a header of {header} bytes");
        return Some(Corruption::new(0..len, expected, format!("{len} bytes")));
    }
    if bytes[0..8] != magic {
        let expected = String::from_utf8_lossy(&magic);
        return Some(Corruption::new(0..8, expected, hex(&bytes[0..8])));
    }
    let version = version(bytes);
    if !(1..=newest).contains(&version) {
        let expected = format!("version {newest}");
        return Some(Corruption::new(12..14, expected, format!("version {version}")));
    }
    let count = u64_at(bytes, 16);
    let expected_len =
        count.checked_mul(entry as u64).and_then(|bytes| bytes.checked_add(header as u64));
    if expected_len != Some(len) {
        let actual = (bytes.len() - header) / entry;
        let expected = format!("{count} entries of {entry} bytes");
        return Some(Corruption::new(
            16..len,
            expected,
            format!("room for {actual} in {len} bytes"),
        ));
    }
    let stored = u32_at(bytes, 8);
    let computed = crc_fast::crc32_iscsi(&bytes[12..]);
    (stored != computed).then(|| {
        let expected = format!("a file with its stored CRC {stored:08x}");
        Corruption::new(8..len, expected, format!("bytes with the CRC {computed:08x}"))
    })
}
