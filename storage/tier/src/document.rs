//! The encoding of manifests and catalogs.
//!
//! ```text
//! ├─ magic, 4 bytes ─┼─ version u16 ─┼─ postcard ─┼─ CRC-32C of all before ─┤     little-endian
//! ```

use crate::manifest::ObjectName;
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

/// Only a manifest with pages has version 2, so that earlier releases can read all other documents.
const VERSION_MAX: u16 = 2;

/// Why bytes from the bucket cannot be used. The text follows their name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum TierFormatError {
    /// They are not what was written.
    #[error("is damaged: {0}")]
    Damaged(&'static str),
    /// A later release wrote them.
    #[error(
        "has format version {0}, and this release reads up to version {VERSION_MAX}; upgrade this node"
    )]
    Version(u16),
}

pub(crate) fn require(holds: bool, what: &'static str) -> Result<(), TierFormatError> {
    if holds { Ok(()) } else { Err(TierFormatError::Damaged(what)) }
}

pub(crate) fn from_postcard<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, TierFormatError> {
    postcard::from_bytes(bytes).map_err(|_| TierFormatError::Damaged("it cannot be decoded"))
}

/// One of a series of numbered documents, of which the newest one counts.
pub trait BucketDocument: Serialize + DeserializeOwned {
    /// Its first bytes.
    const MAGIC: [u8; 4];

    /// Its number, from 1.
    fn number(&self) -> u64;

    /// True if its parts agree with each other.
    fn is_consistent(&self) -> bool;

    /// Decodes the postcard part.
    fn decode_fields(body: &[u8]) -> Result<Self, TierFormatError> {
        from_postcard(body)
    }

    /// Its bytes.
    fn encode(&self) -> Vec<u8> {
        encode_as(self, 1)
    }

    /// The parts that are stored by themselves.
    fn pages(&self) -> &[ObjectName] {
        &[]
    }

    /// Completes a decoded document with the untrusted bytes of its pages.
    fn add_pages(&mut self, _pages: &[Bytes]) -> Result<(), TierFormatError> {
        Ok(())
    }

    /// Decodes untrusted bytes that were stored under this number. The result still lacks its pages.
    fn decode(bytes: &[u8], number: u64) -> Result<Self, TierFormatError> {
        let too_short = TierFormatError::Damaged("it is too short");
        let (checked, crc) = bytes.split_last_chunk().ok_or(too_short)?;
        require(
            crc_fast::crc32_iscsi(checked) == u32::from_le_bytes(*crc),
            "its checksum is wrong",
        )?;
        let rest = checked
            .strip_prefix(&Self::MAGIC)
            .ok_or(TierFormatError::Damaged("it has another type"))?;
        let (version, body) = rest.split_first_chunk().ok_or(too_short)?;
        if !(1..=VERSION_MAX).contains(&u16::from_le_bytes(*version)) {
            return Err(TierFormatError::Version(u16::from_le_bytes(*version)));
        }
        let document = Self::decode_fields(body)?;
        require(document.number() == number, "it was written under another name")?;
        if document.pages().is_empty() {
            check_consistent(&document)?;
        }
        Ok(document)
    }
}

pub(crate) fn check_consistent(document: &impl BucketDocument) -> Result<(), TierFormatError> {
    require(document.is_consistent(), "its parts contradict each other")
}

pub(crate) fn encode_as<T: BucketDocument>(document: &T, version: u16) -> Vec<u8> {
    let mut bytes = [&T::MAGIC[..], &version.to_le_bytes()].concat();
    postcard::to_extend(document, &mut bytes).expect("plain data can always be encoded");
    bytes.extend(crc_fast::crc32_iscsi(&bytes).to_le_bytes());
    bytes
}
