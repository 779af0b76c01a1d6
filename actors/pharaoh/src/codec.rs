//! Requests and responses as bytes: a version and a body, both in postcard. The bytes may come from
//! a faulty peer. Their length is checked first; postcard allocates at most a small multiple of it.

use crate::directory_version::nested_version;
use crate::protocol::{ObeliskRequest, ObeliskResult, REQUEST_BYTES_MAX, RESPONSE_BYTES_MAX};
use pyralog_directory::DirectoryVersion;
use pyralog_model::{ApiError, ErrorCode, take_postcard};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The protocol version of this program.
const VERSION: u16 = 1;
/// The variant number of `ObeliskRequest::WithDirectoryVersion`.
const WITH_DIRECTORY_VERSION: u32 = 15;

/// Encodes a request.
pub fn encode_request(request: &ObeliskRequest) -> Vec<u8> {
    encode(request)
}

/// Decodes a request from untrusted bytes.
///
/// # Errors
/// `request-invalid`.
pub fn decode_request(bytes: &[u8]) -> Result<ObeliskRequest, ApiError> {
    if is_nested(bytes) {
        return Err(nested_version());
    }
    decode(bytes, REQUEST_BYTES_MAX)
}

/// Whether a `WithDirectoryVersion` contains another one. Decoding thousands of nested ones would
/// overflow the stack.
fn is_nested(bytes: &[u8]) -> bool {
    match take_postcard::<(u16, u32, DirectoryVersion, u32)>(bytes) {
        Ok(((_, outer, _, inner), _)) => {
            outer == WITH_DIRECTORY_VERSION && inner == WITH_DIRECTORY_VERSION
        }
        // Too short for a nested request.
        Err(_) => false,
    }
}

/// Encodes the result of a request.
pub fn encode_result(result: &ObeliskResult) -> Vec<u8> {
    encode(result)
}

/// Decodes the result of a request from untrusted bytes.
///
/// # Errors
/// The encoded error, or `request-invalid` for invalid bytes.
pub fn decode_result(bytes: &[u8]) -> ObeliskResult {
    decode::<ObeliskResult>(bytes, RESPONSE_BYTES_MAX)?
}

fn encode(body: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(&(VERSION, body)).expect("plain data always encodes")
}

fn decode<T: DeserializeOwned>(bytes: &[u8], bytes_max: usize) -> Result<T, ApiError> {
    let invalid = |message: String| ApiError::new(ErrorCode::RequestInvalid, message);
    if bytes.len() > bytes_max {
        let message = format!("{} bytes are too many, the maximum is {bytes_max}", bytes.len());
        return Err(invalid(message));
    }
    let damaged = |error| invalid(format!("the bytes are damaged: {error}"));
    let (version, body) = take_postcard::<u16>(bytes).map_err(damaged)?;
    if version != VERSION {
        return Err(invalid(format!(
            "version {version} of the Obelisks' protocol is unknown; this node has {VERSION}"
        )));
    }
    let (value, rest) = take_postcard::<T>(body).map_err(damaged)?;
    match rest.len() {
        0 => Ok(value),
        more => Err(invalid(format!("{more} bytes follow the end"))),
    }
}

#[cfg(test)]
mod tests;
