//! The manifest: the files of an index and the range of each file.
//!
//! ```text
//! ├─ "PYRAKEYS" 8 ─┼─ CRC 4 ─┼─ version u16 ─┼─ 0 2 ─┼─ store 16 ─┼─ log 8 ─┼─ partition 4 ─┼─ …
//! … ─ files 4 ─┼─ hash seed 8 ─┼─ next number 8 ─┤ (64)
//! then per file, by offset
//! ├─ number 8 ─┼─ base 8 ─┼─ from 8 ─┼─ to 8 ─┼─ header CRC 4 ─┼─ 0 4 ─┤ (40)
//! ```
//!
//! All numbers are little-endian. The CRC-32C covers everything after itself. The name of a
//! file contains its number and base. *from* and *to* are the range for which the index uses
//! the file; it can be smaller than the range of the file. The header CRC identifies the
//! content of the file. Format version: 1.
//!
//! The manifest is replaced atomically: write a temporary file, sync, rename, sync the
//! directory.

use super::IndexContext;
use crate::error::{io_error, sync_error};
use crate::numbers::{read_u16, read_u32, read_u64, read_u128};
use crate::pphm::{BufferedWriter, IndexedPartition, PphmMetadata};
use crate::{IndexError, IndexMutation};
use pyralog_env::Disk;
use pyralog_model::{Offset, PartitionId, StoreId};
use std::ops::Range;
use std::path::Path;
use std::sync::PoisonError;

pub(crate) const NAME: &str = "keys.manifest";
pub(crate) const TEMPORARY_NAME: &str = "keys.manifest.new";

pub(crate) const MAGIC: [u8; 8] = *b"PYRAKEYS";
pub(crate) const VERSION: u16 = 1;
pub(crate) const HEADER_BYTES: usize = 64;
pub(crate) const FILE_BYTES: usize = 40;
/// Maximum number of files. A longer manifest is corrupt.
pub(crate) const FILES_MAX: usize = 1 << 20;

/// The manifest of an index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyManifest {
    /// The indexed partition.
    pub source: IndexedPartition,
    /// The seed of `hash_key`.
    pub hash_seed: u64,
    /// The number of the next file.
    pub next_number: u64,
    /// The files, sorted by offset.
    pub files: Vec<KeyManifestEntry>,
}

/// A file in the manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyManifestEntry {
    /// Part of the file name. Numbers are never reused.
    pub number: u64,
    /// Part of the file name: the first offset in the file.
    pub base: Offset,
    /// The range for which the index uses the file.
    pub range: Range<Offset>,
    /// CRC-32C of the header of the file.
    pub header_crc: u32,
}

impl KeyManifestEntry {
    pub(crate) fn new(
        number: u64,
        range: Range<Offset>,
        metadata: &PphmMetadata,
    ) -> KeyManifestEntry {
        KeyManifestEntry {
            number,
            base: metadata.spec.range.start,
            range,
            header_crc: metadata.header_crc(),
        }
    }

    /// The file name.
    pub fn name(&self) -> String {
        file_name(self.number, self.base)
    }
}

/// The name of a file of an index.
pub(crate) fn file_name(number: u64, base: Offset) -> String {
    format!("{:020}-{number:010}.{}", base.0, super::open::FILE_EXTENSION)
}

impl KeyManifest {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(HEADER_BYTES + self.files.len() * FILE_BYTES);
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&[0; 4]);
        bytes.extend_from_slice(&VERSION.to_le_bytes());
        bytes.extend_from_slice(&[0; 2]);
        bytes.extend_from_slice(&self.source.store.0.to_le_bytes());
        bytes.extend_from_slice(&self.source.partition.log.0.to_le_bytes());
        bytes.extend_from_slice(&self.source.partition.partition.0.to_le_bytes());
        bytes.extend_from_slice(&(self.files.len() as u32).to_le_bytes());
        bytes.extend_from_slice(&self.hash_seed.to_le_bytes());
        bytes.extend_from_slice(&self.next_number.to_le_bytes());
        debug_assert_eq!(bytes.len(), HEADER_BYTES);
        for file in &self.files {
            let words = [file.number, file.base.0, file.range.start.0, file.range.end.0];
            words.iter().for_each(|word| bytes.extend_from_slice(&word.to_le_bytes()));
            bytes.extend_from_slice(&file.header_crc.to_le_bytes());
            bytes.extend_from_slice(&[0; 4]);
        }
        let crc = crc_fast::crc32_iscsi(&bytes[12..]);
        bytes[8..12].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    pub(crate) fn decode(bytes: &[u8], path: &Path) -> Result<KeyManifest, IndexError> {
        let corrupt = |what| Err(IndexError::Corrupt { path: path.to_owned(), position: 0, what });
        if bytes.len() < HEADER_BYTES || bytes[..8] != MAGIC {
            return corrupt("it is not a key manifest");
        }
        if crc_fast::crc32_iscsi(&bytes[12..]).to_le_bytes() != bytes[8..12] {
            return corrupt("it fails its checksum");
        }
        let found = read_u16(bytes, 12);
        if found > VERSION {
            let path = path.to_owned();
            return Err(IndexError::NewerVersion { path, found, known: VERSION });
        }
        let count = read_u32(bytes, 44) as usize;
        if found != VERSION
            || bytes[14..16] != [0; 2]
            || count > FILES_MAX
            || bytes.len() != HEADER_BYTES + count * FILE_BYTES
        {
            return corrupt("its length differs from its header");
        }
        let source = IndexedPartition {
            store: StoreId(read_u128(bytes, 16)),
            partition: PartitionId::new(read_u64(bytes, 32), read_u32(bytes, 40)),
        };
        let files: Vec<KeyManifestEntry> =
            bytes[HEADER_BYTES..].as_chunks::<FILE_BYTES>().0.iter().map(decode_entry).collect();
        let manifest = KeyManifest {
            source,
            hash_seed: read_u64(bytes, 48),
            next_number: read_u64(bytes, 56),
            files,
        };
        if !manifest.is_valid() {
            return corrupt("its list of files is invalid");
        }
        Ok(manifest)
    }

    fn is_valid(&self) -> bool {
        let apart = |pair: &[KeyManifestEntry]| pair[0].range.end <= pair[1].range.start;
        let each = |file: &KeyManifestEntry| {
            file.number < self.next_number
                && file.base <= file.range.start
                && file.range.start < file.range.end
        };
        self.files.iter().all(each) && self.files.windows(2).all(apart)
    }

    /// Replaces the manifest on disk, unless the manifest on disk is newer.
    pub(crate) fn save(&self, sequence: u64, context: &IndexContext) -> Result<(), IndexError> {
        // Only writers of the manifest wait for this lock.
        let mut saved = context.saved_sequence.lock().unwrap_or_else(PoisonError::into_inner);
        if *saved >= sequence && !context.mutation.is(IndexMutation::OlderManifestWins) {
            return Ok(());
        }
        let (path, temporary) = (context.dir.join(NAME), context.dir.join(TEMPORARY_NAME));
        let disk = &*context.disk;
        let mut output = BufferedWriter::create(disk, &temporary, 0)?;
        output.write(&self.encode())?;
        output.flush()?;
        output.sync()?;
        disk.rename(&temporary, &path).map_err(io_error("cannot rename", &temporary))?;
        disk.sync_dir(&context.dir).map_err(sync_error(&context.dir))?;
        *saved = sequence;
        Ok(())
    }

    /// Reads the manifest of an index, if it exists.
    ///
    /// # Errors
    /// `Corrupt`, `NewerVersion`, or an I/O error.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<KeyManifest>, IndexError> {
        let path = dir.join(NAME);
        if !disk.exists(&path).map_err(io_error("cannot access", &path))? {
            return Ok(None);
        }
        let file = disk.open(&path).map_err(io_error("cannot open", &path))?;
        let len = file.len().map_err(io_error("cannot get the size of", &path))?;
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        let mut bytes = vec![0; len.min(HEADER_BYTES + FILES_MAX * FILE_BYTES)];
        file.read_exact_at(&mut bytes, 0).map_err(io_error("cannot read", &path))?;
        KeyManifest::decode(&bytes, &path).map(Some)
    }
}

/// Decodes one entry of 40 bytes.
pub(crate) fn decode_entry(bytes: &[u8; FILE_BYTES]) -> KeyManifestEntry {
    KeyManifestEntry {
        number: read_u64(bytes, 0),
        base: Offset(read_u64(bytes, 8)),
        range: Offset(read_u64(bytes, 16))..Offset(read_u64(bytes, 24)),
        header_crc: read_u32(bytes, 32),
    }
}
