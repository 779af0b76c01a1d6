//! Sends the response to a take, and counts its memory until the worker has read it.
//!
//! JSON has six bytes for a control character. So the buffer keeps these characters as they are, and each chunk is
//! escaped when the connection asks for it.

use axum::body::Body;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use pyralog_api::TakeResponse;
use pyralog_shares::ResponseShare;
use serde::Serialize;
use serde_json::ser::{CharEscape, CompactFormatter, Formatter, Serializer};
use std::convert::Infallible;
use std::io::{self, Write};

const CHUNK_BYTES: usize = 16 << 10;
/// The length of `\u0001`.
const ESCAPE_BYTES: usize = 6;
const HEX_DIGITS: &[u8; 16] = b"0123456789abcdef";

/// Compact JSON has no control character of its own, so each one in the output belongs to a string.
struct RawControlCharacters;

impl Formatter for RawControlCharacters {
    fn write_char_escape<W: ?Sized + Write>(
        &mut self,
        writer: &mut W,
        escape: CharEscape,
    ) -> io::Result<()> {
        match escape {
            CharEscape::AsciiControl(byte) => writer.write_all(&[byte]),
            other => CompactFormatter.write_char_escape(writer, other),
        }
    }
}

pub(super) fn send_counted(response: &TakeResponse, mut memory: ResponseShare) -> Response {
    let mut json = Vec::new();
    let mut serializer = Serializer::with_formatter(&mut json, RawControlCharacters);
    response.serialize(&mut serializer).expect("it is plain data");
    json.shrink_to_fit();
    memory.set(json.len());
    let length = escaped_length(&json).to_string();
    let chunks = (0..json.len()).step_by(CHUNK_BYTES).map(move |start| {
        let _counted = &memory;
        Ok::<_, Infallible>(escape(&json[start..json.len().min(start + CHUNK_BYTES)]))
    });
    let headers = [(CONTENT_TYPE, "application/json"), (CONTENT_LENGTH, length.as_str())];
    (headers, Body::from_stream(futures::stream::iter(chunks))).into_response()
}

fn is_control(byte: u8) -> bool {
    byte < 0x20
}

fn escaped_length(json: &[u8]) -> usize {
    json.len() + json.iter().filter(|byte| is_control(**byte)).count() * (ESCAPE_BYTES - 1)
}

fn escape(json: &[u8]) -> Vec<u8> {
    let length = escaped_length(json);
    if length == json.len() {
        return json.to_vec();
    }
    let mut escaped = Vec::with_capacity(length);
    for &byte in json {
        if is_control(byte) {
            escaped.extend_from_slice(b"\\u00");
            escaped.extend([byte >> 4, byte & 0xf].map(|digit| HEX_DIGITS[usize::from(digit)]));
        } else {
            escaped.push(byte);
        }
    }
    escaped
}
