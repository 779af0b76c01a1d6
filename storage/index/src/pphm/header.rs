//! The header of a PPHM file (the first 128 bytes), and the directory of its blocks.
//!
//! ```text
//! header
//! ├─ "PYRAPPHM" 8 ─┼─ CRC 4 ─┼─ version u16 ─┼─ type 2 ─┼─ store 16 ─┼─ log 8 ─┼─ partition 4 ─┼─ …
//! … ─ reducer 2 ─┼─ prefix bits 1 ─┼─ flags 1 ─┼─ base offset 8 ─┼─ end offset 8 ─┼─ keys 8 ─┼─ …
//! … ─ versions 8 ─┼─ hash seed 8 ─┼─ file bytes 8 ─┼─ directory CRC 4 ─┼─ 0 28 ─┤
//!
//! directory, for each partition
//! ├─ position of the block 8 ─┼─ length 4 ─┼─ CRC 4 ─┤
//! ```
//!
//! The CRC of the header covers bytes 12 to 128. Type 1 is an index from keys to offsets. Flag 1
//! means that versions have rank and check. Format version: 1. A partition without keys has a
//! block of length 0.

use crate::IndexError;
use crate::numbers::{read_u16, read_u32, read_u64, read_u128};
use pyralog_model::{Offset, PartitionId, StoreId};
use std::ops::Range;
use std::path::Path;

pub(crate) const HEADER_BYTES: usize = 128;
pub(crate) const DIRECTORY_ENTRY_BYTES: usize = 16;
pub(crate) const MAGIC: [u8; 8] = *b"PYRAPPHM";
pub(crate) const VERSION: u16 = 1;
const TYPE: u16 = 1;
const WIDE: u8 = 1;
/// Maximum number of prefix bits. It allows for 10¹¹ keys.
pub(crate) const PREFIX_BITS_MAX: u8 = 26;
/// Maximum length of the range of offsets. It limits the number of bits in a row.
pub(crate) const SPAN_MAX: u64 = 1 << 54;

/// The partition that an index covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IndexedPartition {
    /// The identity of the data directory.
    pub store: StoreId,
    /// The partition.
    pub partition: PartitionId,
}

/// Specification of a new file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PphmSpec {
    /// The partition of the records.
    pub source: IndexedPartition,
    /// The range of offsets. Records outside are not indexed.
    pub range: Range<Offset>,
    /// The seed of `hash_key`.
    pub hash_seed: u64,
}

/// Metadata of a file: the content of its header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PphmMetadata {
    /// The specification of the file.
    pub spec: PphmSpec,
    /// The number of the reducer.
    pub reducer: u16,
    /// True if versions have rank and check, because the reducer drops versions.
    pub wide: bool,
    /// Number of hash bits that select the partition.
    pub prefix_bits: u8,
    /// Number of different hashes.
    pub keys: u64,
    /// Number of versions of all keys.
    pub versions: u64,
    /// Length of the file in bytes.
    pub file_bytes: u64,
    /// CRC-32C of the directory, which has the CRC of each block.
    pub directory_crc: u32,
}

impl PphmMetadata {
    pub(crate) fn partitions(&self) -> usize {
        1 << self.prefix_bits
    }

    /// Position of the first partition.
    pub(crate) fn body_position(&self) -> u64 {
        (HEADER_BYTES + self.partitions() * DIRECTORY_ENTRY_BYTES) as u64
    }

    /// CRC-32C of the header, which has the CRC of the directory.
    pub(crate) fn header_crc(&self) -> u32 {
        read_u32(&self.encode(), 8)
    }

    pub(crate) fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        let mut put = |at: usize, field: &[u8]| bytes[at..at + field.len()].copy_from_slice(field);
        let IndexedPartition { store, partition } = self.spec.source;
        put(0, &MAGIC);
        put(12, &VERSION.to_le_bytes());
        put(14, &TYPE.to_le_bytes());
        put(16, &store.0.to_le_bytes());
        put(32, &partition.log.0.to_le_bytes());
        put(40, &partition.partition.0.to_le_bytes());
        put(44, &self.reducer.to_le_bytes());
        put(46, &[self.prefix_bits, if self.wide { WIDE } else { 0 }]);
        put(48, &self.spec.range.start.0.to_le_bytes());
        put(56, &self.spec.range.end.0.to_le_bytes());
        put(64, &self.keys.to_le_bytes());
        put(72, &self.versions.to_le_bytes());
        put(80, &self.spec.hash_seed.to_le_bytes());
        put(88, &self.file_bytes.to_le_bytes());
        put(96, &self.directory_crc.to_le_bytes());
        let crc = crc_fast::crc32_iscsi(&bytes[12..]);
        bytes[8..12].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes and verifies the header of a file with `len` bytes.
    pub(crate) fn decode(
        bytes: &[u8; HEADER_BYTES],
        len: u64,
        path: &Path,
    ) -> Result<PphmMetadata, IndexError> {
        let corrupt = |what| Err(IndexError::Corrupt { path: path.to_owned(), position: 0, what });
        if bytes[..8] != MAGIC {
            return corrupt("it is not a PPHM file");
        }
        if crc_fast::crc32_iscsi(&bytes[12..]).to_le_bytes() != bytes[8..12] {
            return corrupt("its header fails its checksum");
        }
        let version = read_u16(bytes, 12);
        if version > VERSION {
            let path = path.to_owned();
            return Err(IndexError::NewerVersion { path, found: version, known: VERSION });
        }
        let metadata = PphmMetadata::decode_unchecked(bytes);
        let is_valid = version == VERSION
            && read_u16(bytes, 14) == TYPE
            && bytes[47] <= WIDE
            && bytes[100..] == [0; 28]
            && metadata.is_valid();
        if !is_valid {
            return corrupt("its header is invalid");
        }
        if metadata.file_bytes != len || metadata.body_position() > len {
            return corrupt("its length differs from its header");
        }
        Ok(metadata)
    }

    /// Decodes the fields without verification.
    pub(crate) fn decode_unchecked(bytes: &[u8; HEADER_BYTES]) -> PphmMetadata {
        let source = IndexedPartition {
            store: StoreId(read_u128(bytes, 16)),
            partition: PartitionId::new(read_u64(bytes, 32), read_u32(bytes, 40)),
        };
        PphmMetadata {
            spec: PphmSpec {
                source,
                range: Offset(read_u64(bytes, 48))..Offset(read_u64(bytes, 56)),
                hash_seed: read_u64(bytes, 80),
            },
            reducer: read_u16(bytes, 44),
            wide: bytes[47] & WIDE != 0,
            prefix_bits: bytes[46],
            keys: read_u64(bytes, 64),
            versions: read_u64(bytes, 72),
            file_bytes: read_u64(bytes, 88),
            directory_crc: read_u32(bytes, 96),
        }
    }

    pub(crate) fn is_valid(&self) -> bool {
        let range = &self.spec.range;
        self.prefix_bits <= PREFIX_BITS_MAX
            && self.keys <= self.versions
            && range.start <= range.end
            && range.end.0 <= i64::MAX as u64
            && range.end.0 - range.start.0 < SPAN_MAX
    }
}

/// Position and checksum of the block of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BlockHandle {
    /// Position in the file.
    pub(crate) position: u64,
    pub(crate) bytes: u32,
    pub(crate) crc: u32,
}

impl BlockHandle {
    pub(crate) fn end(&self) -> u64 {
        self.position + u64::from(self.bytes)
    }

    /// Decodes the entries without verification.
    pub(crate) fn all(bytes: &[u8]) -> Vec<BlockHandle> {
        bytes.as_chunks::<DIRECTORY_ENTRY_BYTES>().0.iter().map(decode_directory_entry).collect()
    }
}

pub(crate) fn encode_directory(directory: &[BlockHandle]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(directory.len() * DIRECTORY_ENTRY_BYTES);
    for block in directory {
        bytes.extend_from_slice(&block.position.to_le_bytes());
        bytes.extend_from_slice(&block.bytes.to_le_bytes());
        bytes.extend_from_slice(&block.crc.to_le_bytes());
    }
    bytes
}

/// Decodes and verifies the directory. Blocks must be in order and end at the end of the file.
pub(crate) fn decode_directory(
    bytes: &[u8],
    metadata: &PphmMetadata,
) -> Result<Vec<BlockHandle>, &'static str> {
    if crc_fast::crc32_iscsi(bytes) != metadata.directory_crc {
        return Err("its directory fails its checksum");
    }
    let directory = BlockHandle::all(bytes);
    let mut end = metadata.body_position();
    for block in &directory {
        let follows = block.position >= end && block.position <= metadata.file_bytes;
        if !follows || u64::from(block.bytes) > metadata.file_bytes - block.position {
            return Err("its directory is invalid");
        }
        end = block.end();
    }
    if end != metadata.file_bytes {
        return Err("its last block does not end at the end of the file");
    }
    Ok(directory)
}

fn decode_directory_entry(bytes: &[u8; DIRECTORY_ENTRY_BYTES]) -> BlockHandle {
    BlockHandle {
        position: read_u64(bytes, 0),
        bytes: read_u32(bytes, 8),
        crc: read_u32(bytes, 12),
    }
}
