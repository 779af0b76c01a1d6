//! Encoding of versioned values: a version, followed by the body, both in postcard. Decoding
//! accepts untrusted bytes.

use pyralog_model::{Malformed, take_postcard};
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

/// The only version so far.
const VERSION: u16 = 1;

/// Why bytes cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ReplicationDecodeError {
    /// There are too many bytes.
    #[error("{have} bytes are too many; the limit is {most}")]
    TooLong {
        /// Number of bytes.
        have: usize,
        /// Maximum number of bytes.
        most: usize,
    },
    /// The version is not supported.
    #[error("version {found} is not supported; this program supports version {known}")]
    Version {
        /// The version of the bytes.
        found: u16,
        /// The newest supported version.
        known: u16,
    },
    /// The bytes are not valid postcard data.
    #[error("the bytes are corrupt: {0}")]
    Malformed(#[from] Malformed),
    /// The bytes can be decoded, but are not the canonical encoding.
    #[error("the bytes are corrupt: they are not the canonical encoding")]
    NotCanonical,
    /// The parts of the value are inconsistent.
    #[error("the bytes are corrupt: {0}")]
    Inconsistent(&'static str),
}

pub(crate) fn encode(body: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(&(VERSION, body)).expect("plain data can always be encoded")
}

/// Decodes a value. Checks the length first, so that decoding needs at most a small multiple of
/// `bytes_max` of memory.
pub(crate) fn decode<T: DeserializeOwned + Serialize>(
    bytes: &[u8],
    bytes_max: usize,
) -> Result<T, ReplicationDecodeError> {
    if bytes.len() > bytes_max {
        return Err(ReplicationDecodeError::TooLong { have: bytes.len(), most: bytes_max });
    }
    let (found, body) = take_postcard::<u16>(bytes)?;
    if found != VERSION {
        return Err(ReplicationDecodeError::Version { found, known: VERSION });
    }
    let (value, _) = take_postcard::<T>(body)?;
    // Replicas compare encoded bytes, so each value must have a single encoding. This check
    // also rejects trailing bytes.
    if encode(&value) != bytes {
        return Err(ReplicationDecodeError::NotCanonical);
    }
    Ok(value)
}
