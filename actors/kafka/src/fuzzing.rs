//! Decodes a request without handling it, for fuzzing and for tests with malformed requests.

use crate::request::{CloseReason, ParsedRequest, parse_request};
use bytes::Bytes;

/// Decodes a request, without its length, as far as its handler would.
///
/// # Errors
/// The reason why the connection would be closed.
pub fn decode_request(frame: Bytes) -> Result<(), String> {
    decode(frame).map_err(|reason| reason.to_string())
}

fn decode(frame: Bytes) -> Result<(), CloseReason> {
    match parse_request(frame)? {
        ParsedRequest::Known(request) => (request.api.decode)(&request),
        ParsedRequest::UnknownApiVersions { .. } => Ok(()),
    }
}
