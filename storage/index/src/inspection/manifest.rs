//! A key manifest, even if it is corrupt.

use super::wrong_checksum;
use crate::key_index::manifest::{FILE_BYTES, HEADER_BYTES, MAGIC, VERSION, decode_entry};
use crate::numbers::{read_u16, read_u32, read_u64, read_u128};
use crate::{IndexedPartition, KeyManifestEntry};
use pyralog_model::{Corruption, PartitionId, StoreId};

/// The content of a `keys.manifest`. It may be wrong if the file is corrupt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InspectedKeyManifest {
    /// The indexed partition.
    pub source: IndexedPartition,
    /// Version of the format.
    pub version: u16,
    /// The seed of the hash.
    pub hash_seed: u64,
    /// The number of the next file.
    pub next_number: u64,
    /// The files, sorted by offset.
    pub files: Vec<KeyManifestEntry>,
    /// The corruption, if any.
    pub damage: Option<Corruption>,
}

impl InspectedKeyManifest {
    /// Decodes a whole manifest.
    pub fn read(bytes: &[u8]) -> InspectedKeyManifest {
        let mut header = [0; HEADER_BYTES];
        let len_read = bytes.len().min(HEADER_BYTES);
        header[..len_read].copy_from_slice(&bytes[..len_read]);
        let store = read_u128(&header, 16);
        let rows = bytes.get(HEADER_BYTES..).unwrap_or_default().as_chunks::<FILE_BYTES>().0.iter();
        let mut file = InspectedKeyManifest {
            source: IndexedPartition {
                store: StoreId(store),
                partition: PartitionId::new(read_u64(&header, 32), read_u32(&header, 40)),
            },
            version: read_u16(&header, 12),
            hash_seed: read_u64(&header, 48),
            next_number: read_u64(&header, 56),
            files: rows.map(decode_entry).collect(),
            damage: None,
        };
        file.damage = find_damage(bytes, &header, &file);
        file
    }

    /// Position of the entry with this index.
    pub fn position(index: usize) -> u64 {
        (HEADER_BYTES + index * FILE_BYTES) as u64
    }
}

fn find_damage(
    bytes: &[u8],
    header: &[u8; HEADER_BYTES],
    file: &InspectedKeyManifest,
) -> Option<Corruption> {
    let len = bytes.len() as u64;
    if bytes.len() < HEADER_BYTES {
        let expected = format!("a header of {HEADER_BYTES} bytes");
        return Some(Corruption::new(0..len, expected, format!("{len} bytes")));
    }
    if header[..8] != MAGIC {
        let found = String::from_utf8_lossy(&header[..8]).escape_debug().to_string();
        return Some(Corruption::new(0..8, String::from_utf8_lossy(&MAGIC), found));
    }
    let stored = read_u32(header, 8);
    let computed = crc_fast::crc32_iscsi(&bytes[12..]);
    if stored != computed {
        return Some(wrong_checksum(8..len, "a file", stored, computed));
    }
    if file.version != VERSION || header[14..16] != [0; 2] {
        let found = format!("version {}", file.version);
        return Some(Corruption::new(12..16, format!("version {VERSION}"), found));
    }
    let count = read_u32(header, 44);
    if u64::from(count) * FILE_BYTES as u64 != len - HEADER_BYTES as u64 {
        let expected = format!("{count} files of {FILE_BYTES} bytes");
        let found = format!("room for {} in {len} bytes", file.files.len());
        return Some(Corruption::new(44..48, expected, found));
    }
    invalid_content(file)
}

/// Finds invalid entries.
fn invalid_content(manifest: &InspectedKeyManifest) -> Option<Corruption> {
    let mut end = None;
    for (index, file) in manifest.files.iter().enumerate() {
        let range = &file.range;
        let (expected, found) = if file.number >= manifest.next_number {
            (format!("a number below {}", manifest.next_number), format!("{}", file.number))
        } else if file.base > range.start || range.start >= range.end {
            let found = format!("{}..{}", range.start, range.end);
            (format!("a range from offset {} on", file.base), found)
        } else if let Some(end) = end.filter(|end| range.start < *end) {
            (format!("a range from offset {end} on"), format!("a range from {}", range.start))
        } else {
            end = Some(range.end);
            continue;
        };
        let position = InspectedKeyManifest::position(index);
        return Some(Corruption::new(position..position + FILE_BYTES as u64, expected, found));
    }
    None
}
