//! Encoding of versioned values: a version, followed by the body, both in postcard. Decoding
//! accepts untrusted bytes.

use crate::error::DecodeError;
use pyralog_model::take_postcard;
use serde::de::{Deserialize, DeserializeOwned, Deserializer, Visitor};
use serde::{Serialize, Serializer};
use std::fmt;
use std::ops::RangeInclusive;

pub(crate) fn encode(version: u16, body: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(&(version, body)).expect("plain data can always be encoded")
}

/// Reads the version and checks that it is supported. Checks the length first, so that decoding
/// needs at most a small multiple of `bytes_max` of memory.
pub(crate) fn version(
    bytes: &[u8],
    bytes_max: usize,
    supported: RangeInclusive<u16>,
) -> Result<u16, DecodeError> {
    if bytes.len() > bytes_max {
        return Err(DecodeError::TooLong { have: bytes.len(), most: bytes_max });
    }
    let (version, _) = take_postcard::<u16>(bytes)?;
    match supported.contains(&version) {
        true => Ok(version),
        false => Err(DecodeError::Version { found: version, known: *supported.end() }),
    }
}

/// Decodes the body. `version` must have accepted the bytes.
pub(crate) fn decode<T: DeserializeOwned + Serialize>(bytes: &[u8]) -> Result<T, DecodeError> {
    let (version, body) = take_postcard::<u16>(bytes)?;
    let (value, _) = take_postcard::<T>(body)?;
    // Replicas compare encoded bytes, so each value must have a single encoding. This check
    // also rejects trailing bytes.
    if encode(version, &value) != bytes {
        return Err(DecodeError::NotCanonical);
    }
    Ok(value)
}

/// Bytes that serde reads and writes as a whole. Postcard encodes them like a `Vec<u8>`, but
/// processing a million single bytes would take too long.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ByteBuf(pub(crate) Vec<u8>);

impl Serialize for ByteBuf {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for ByteBuf {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ByteBuf, D::Error> {
        deserializer.deserialize_bytes(ByteBufVisitor)
    }
}

struct ByteBufVisitor;

impl Visitor<'_> for ByteBufVisitor {
    type Value = ByteBuf;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("bytes")
    }

    fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<ByteBuf, E> {
        Ok(ByteBuf(bytes.to_vec()))
    }
}
