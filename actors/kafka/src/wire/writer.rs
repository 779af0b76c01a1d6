//! A writer of response fields.

use crate::kafka_errors::NONE;
use crate::request::CloseReason;
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::protocol::Encodable;

pub(crate) struct WireWriter {
    out: BytesMut,
    /// Lengths are variable-length integers, as in flexible versions.
    compact: bool,
    /// The first error code that was written, for metrics.
    first_error: i16,
}

impl WireWriter {
    pub(crate) fn new(compact: bool, capacity: usize) -> WireWriter {
        WireWriter { out: BytesMut::with_capacity(capacity), compact, first_error: NONE }
    }

    pub(crate) fn bool(&mut self, value: bool) {
        self.out.put_u8(u8::from(value));
    }

    pub(crate) fn i8(&mut self, value: i8) {
        self.out.put_i8(value);
    }

    pub(crate) fn i16(&mut self, value: i16) {
        self.out.put_i16(value);
    }

    pub(crate) fn error_code(&mut self, code: i16) {
        self.note_error(code);
        self.i16(code);
    }

    /// For an error code in a structure that the codec encodes.
    pub(crate) fn note_error(&mut self, code: i16) {
        if self.first_error == NONE {
            self.first_error = code;
        }
    }

    pub(crate) fn first_error(&self) -> i16 {
        self.first_error
    }

    pub(crate) fn i32(&mut self, value: i32) {
        self.out.put_i32(value);
    }

    /// Clients wait for this time. It is limited, because a change of the quota does not end their wait.
    pub(crate) fn throttle_time(&mut self, time: std::time::Duration) {
        self.i32(time.as_millis().min(10_000) as i32);
    }

    pub(crate) fn i64(&mut self, value: i64) {
        self.out.put_i64(value);
    }

    pub(crate) fn uuid(&mut self, id: [u8; 16]) {
        self.out.put_slice(&id);
    }

    fn unsigned_varint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.out.put_u8(value as u8 | 0x80);
            value >>= 7;
        }
        self.out.put_u8(value as u8);
    }

    /// Writes a string, cut off after 32,767 bytes. Names and messages are far shorter.
    pub(crate) fn string(&mut self, text: &str) {
        let bytes = text.as_bytes();
        let bytes = &bytes[..bytes.len().min(i16::MAX as usize)];
        match self.compact {
            true => self.unsigned_varint(bytes.len() as u32 + 1),
            false => self.out.put_i16(bytes.len() as i16),
        }
        self.out.put_slice(bytes);
    }

    pub(crate) fn null_string(&mut self) {
        match self.compact {
            true => self.unsigned_varint(0),
            false => self.out.put_i16(-1),
        }
    }

    pub(crate) fn nullable_string(&mut self, text: Option<&str>) {
        match text {
            Some(text) => self.string(text),
            None => self.null_string(),
        }
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.out.put_slice(bytes);
    }

    /// Writes the number of elements of an array, or of bytes in a byte field.
    pub(crate) fn count(&mut self, count: usize) {
        match self.compact {
            true => self.unsigned_varint(count as u32 + 1),
            false => self.out.put_i32(count as i32),
        }
    }

    pub(crate) fn i32_array(&mut self, values: &[i32]) {
        self.count(values.len());
        values.iter().for_each(|value| self.i32(*value));
    }

    /// Writes a structure of the `kafka_protocol` codec.
    pub(crate) fn encode(
        &mut self,
        version: i16,
        structure: &impl Encodable,
    ) -> Result<(), CloseReason> {
        let encoded = structure.encode(&mut self.out, version);
        encoded.map_err(|error| CloseReason::Encoding(error.to_string()))
    }

    /// Ends a structure: in flexible versions tagged fields follow, of which there are none.
    pub(crate) fn end_struct(&mut self) {
        if self.compact {
            self.out.put_u8(0);
        }
    }

    /// Ends a structure of a flexible version with one tagged field.
    pub(crate) fn end_struct_with(&mut self, tag: u32, write: impl FnOnce(&mut WireWriter)) {
        let mut field = WireWriter::new(true, 16);
        write(&mut field);
        [1, tag, field.out.len() as u32].into_iter().for_each(|value| self.unsigned_varint(value));
        self.out.put_slice(&field.out);
    }

    /// Takes out what was written so far, so that chunks of other memory can follow it.
    pub(crate) fn take_written(&mut self) -> Bytes {
        self.out.split().freeze()
    }
}
