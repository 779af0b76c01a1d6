//! Builds batches for the HTTP API, the command line and benchmarks.

use super::DELTA_BIT;
use crate::batch::{field, write_crc, write_length};
use crate::compression::compress;
use crate::{BATCH_HEADER_BYTES, Compression};
use bytes::Bytes;

/// Builds one batch with base offset 0.
#[derive(Debug)]
pub struct BatchBuilder {
    /// Space for the header, followed by the encoded records.
    bytes: Vec<u8>,
    count: i32,
    base_timestamp: i64,
    max_timestamp: i64,
}

impl Default for BatchBuilder {
    fn default() -> BatchBuilder {
        BatchBuilder::new()
    }
}

impl BatchBuilder {
    /// An empty batch.
    pub fn new() -> BatchBuilder {
        let bytes = vec![0; BATCH_HEADER_BYTES];
        BatchBuilder { bytes, count: 0, base_timestamp: 0, max_timestamp: 0 }
    }

    /// Appends a record. `timestamp` is in milliseconds since 1970.
    pub fn push(
        &mut self,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(&str, Option<&[u8]>)],
    ) {
        self.push_with_attributes(0, timestamp, key, value, headers);
    }

    /// Appends a delta: a record that adds to the earlier records of its key.
    pub fn push_delta(&mut self, timestamp: i64, key: &[u8], value: &[u8]) {
        self.push_with_attributes(DELTA_BIT, timestamp, Some(key), Some(value), &[]);
    }

    fn push_with_attributes(
        &mut self,
        attributes: u8,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(&str, Option<&[u8]>)],
    ) {
        if self.count == 0 {
            self.base_timestamp = timestamp;
            self.max_timestamp = timestamp;
        }
        self.max_timestamp = self.max_timestamp.max(timestamp);
        let time_delta = timestamp.wrapping_sub(self.base_timestamp);
        let fields = |out: &mut dyn FnMut(RecordField<'_>)| {
            out(RecordField::Bytes(&[attributes]));
            out(RecordField::Number(time_delta));
            out(RecordField::Number(i64::from(self.count)));
            out(RecordField::NullableBytes(key));
            out(RecordField::NullableBytes(value));
            out(RecordField::Number(headers.len() as i64));
            for (name, value) in headers {
                out(RecordField::NullableBytes(Some(name.as_bytes())));
                out(RecordField::NullableBytes(*value));
            }
        };
        // The length comes first and is itself of variable length. So the fields are measured
        // before they are written.
        let mut length = 0;
        fields(&mut |field| length += field.len());
        let mut bytes = std::mem::take(&mut self.bytes);
        put_varlong(&mut bytes, length as i64);
        fields(&mut |field| field.write(&mut bytes));
        self.bytes = bytes;
        self.count += 1;
    }

    /// Number of records.
    pub fn records(&self) -> usize {
        self.count as usize
    }

    /// Size of the uncompressed batch in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// True if there are no records.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the uncompressed batch and resets the builder. Returns `None` if there are no
    /// records.
    pub fn finish(&mut self) -> Option<Bytes> {
        self.finish_compressed(Compression::None)
    }

    /// Like `finish`, but compresses the records.
    pub fn finish_compressed(&mut self, compression: Compression) -> Option<Bytes> {
        self.finish_batch(compression, (-1, -1, -1))
    }

    /// Like `finish`, for a producer session. `sequence` is the number of the first record.
    pub fn finish_for(&mut self, session: i64, epoch: i16, sequence: i32) -> Option<Bytes> {
        self.finish_batch(Compression::None, (session, epoch, sequence))
    }

    fn finish_batch(
        &mut self,
        compression: Compression,
        (session, epoch, sequence): (i64, i16, i32),
    ) -> Option<Bytes> {
        let built = std::mem::take(self);
        if built.is_empty() {
            return None;
        }
        let mut bytes = built.bytes;
        if compression != Compression::None {
            let compressed = compress(compression, &bytes[BATCH_HEADER_BYTES..]);
            bytes.truncate(BATCH_HEADER_BYTES);
            bytes.extend_from_slice(&compressed);
        }
        write_length(&mut bytes);
        bytes[field::LEADER_EPOCH].copy_from_slice(&(-1_i32).to_be_bytes());
        bytes[field::MAGIC] = 2;
        bytes[field::ATTRIBUTES].copy_from_slice(&(compression as i16).to_be_bytes());
        bytes[field::LAST_OFFSET_DELTA].copy_from_slice(&(built.count - 1).to_be_bytes());
        bytes[field::BASE_TIMESTAMP].copy_from_slice(&built.base_timestamp.to_be_bytes());
        bytes[field::MAX_TIMESTAMP].copy_from_slice(&built.max_timestamp.to_be_bytes());
        bytes[field::PRODUCER_ID].copy_from_slice(&session.to_be_bytes());
        bytes[field::PRODUCER_EPOCH].copy_from_slice(&epoch.to_be_bytes());
        bytes[field::BASE_SEQUENCE].copy_from_slice(&sequence.to_be_bytes());
        bytes[field::RECORD_COUNT].copy_from_slice(&built.count.to_be_bytes());
        write_crc(&mut bytes);
        Some(Bytes::from(bytes))
    }
}

/// One field of an encoded record.
enum RecordField<'a> {
    Bytes(&'a [u8]),
    Number(i64),
    NullableBytes(Option<&'a [u8]>),
}

impl RecordField<'_> {
    fn len(&self) -> usize {
        match self {
            RecordField::Bytes(bytes) => bytes.len(),
            RecordField::Number(number) => varlong_bytes(*number),
            RecordField::NullableBytes(None) => 1,
            RecordField::NullableBytes(Some(bytes)) => {
                varlong_bytes(bytes.len() as i64) + bytes.len()
            }
        }
    }

    fn write(self, out: &mut Vec<u8>) {
        match self {
            RecordField::Bytes(bytes) => out.extend_from_slice(bytes),
            RecordField::Number(number) => put_varlong(out, number),
            RecordField::NullableBytes(None) => put_varlong(out, -1),
            RecordField::NullableBytes(Some(bytes)) => {
                put_varlong(out, bytes.len() as i64);
                out.extend_from_slice(bytes);
            }
        }
    }
}

fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)) as u64
}

pub(super) fn varlong_bytes(number: i64) -> usize {
    (64 - (zigzag(number) | 1).leading_zeros() as usize).div_ceil(7)
}

pub(super) fn put_varlong(out: &mut Vec<u8>, number: i64) {
    let mut raw = zigzag(number);
    while raw >= 0x80 {
        out.push(raw as u8 | 0x80);
        raw >>= 7;
    }
    out.push(raw as u8);
}
