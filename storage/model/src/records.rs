//! The records in a batch. `BatchBuilder` creates batches.
//!
//! ```text
//!   one record (all lengths and numbers are zigzag variable-length integers;
//!   a length of -1 means "null"):
//!
//!   ├────────┼────────┼─────────┼────────┼─────────┼───────────┼─────────┤
//!   │ length │ 0 (1 B)│ time    │ offset │ key     │ value     │ headers │
//!   │        │        │ delta   │ delta  │ len+data│ len+data  │ count+… │
//!   └────────┴────────┴─────────┴────────┴─────────┴───────────┴─────────┘
//! ```
//!
//! The second field holds attributes, which Kafka leaves at 0. Bit 0 marks a delta in `__actors`.
//!
//! A valid checksum does not prove that the records are well-formed. So every length is checked
//! against the bytes that are present.

use crate::compression::{CompressionError, decompress};
use crate::{BATCH_HEADER_BYTES, BatchHeader, Compression};
use bytes::{Buf, Bytes};
use thiserror::Error;

mod builder;
mod indexed;
mod mirrored;
mod raw;
mod rewrite;
mod single;
mod validation;
mod values;

pub use builder::BatchBuilder;
pub use indexed::IndexedBatch;
pub use mirrored::{MIRRORED_KEY, as_mirrored, batch_from_offset};
pub use raw::{
    COMPACTED_BATCH_BYTES_MAX, COMPACTED_BATCH_RECORDS_MAX, RawRecord, RawRecordIter,
    batch_max_timestamp, decode_raw_records,
};
pub use rewrite::{rewrite_batch, with_append_time, with_session};
pub use single::{find_record, may_have_keys};
pub use validation::{BATCH_RECORDS_BYTES_MAX, RecordsSummary, validate_records};
pub use values::BatchValues;

/// The attribute bit of a record that is a delta.
const DELTA_BIT: u8 = 1;

/// Why the records of a batch cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RecordsError {
    /// The records cannot be decompressed.
    #[error(transparent)]
    Compression(#[from] CompressionError),
    /// A record exceeds its batch, or a field exceeds its record.
    #[error("record {index} of the batch is truncated")]
    Short {
        /// Index of the record in the batch, from 0.
        index: i32,
    },
    /// A length or number is invalid.
    #[error("record {index} of the batch is malformed: {what}")]
    Malformed {
        /// Index of the record in the batch, from 0.
        index: i32,
        /// The invalid field.
        what: &'static str,
    },
    /// There are bytes after the last record.
    #[error("bytes follow the last of the {records} records of the batch")]
    Trailing {
        /// The record count of the batch.
        records: i32,
    },
}

impl RecordsError {
    /// Index of the record that cannot be decoded, if the error concerns a single record.
    pub fn record(&self) -> Option<i32> {
        match self {
            RecordsError::Short { index } | RecordsError::Malformed { index, .. } => Some(*index),
            RecordsError::Compression(_) | RecordsError::Trailing { .. } => None,
        }
    }
}

/// One record. Key and value share the memory of the batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The record's offset minus the batch's base offset. In a batch without gaps this is the
    /// record's index; the value that the producer wrote is ignored.
    pub offset_delta: i32,
    /// Milliseconds since 1970.
    pub timestamp: i64,
    /// The key, or `None` if it is null.
    pub key: Option<Bytes>,
    /// The value. Null marks a tombstone.
    pub value: Option<Bytes>,
    /// Headers in the order in which they were sent.
    pub headers: Vec<RecordHeader>,
}

/// A header of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordHeader {
    /// Invalid UTF-8 is replaced by U+FFFD.
    pub key: String,
    /// The value, or `None` if it is null.
    pub value: Option<Bytes>,
}

/// Iterates over the records of a batch. Stops after the record count of the batch or after the
/// first error.
#[derive(Debug)]
pub struct RecordIter {
    rest: Bytes,
    index: i32,
    count: i32,
    base_timestamp: i64,
    append_time: Option<i64>,
    /// True if no offset of the batch lacks its record.
    is_dense: bool,
}

/// Returns the records of a verified batch. Decompresses at most `bytes_max` bytes.
/// Uncompressed records are not copied.
pub fn decode_records(
    header: &BatchHeader,
    batch: &Bytes,
    bytes_max: usize,
) -> Result<RecordIter, RecordsError> {
    let end = header.batch_bytes.min(batch.len());
    if end < BATCH_HEADER_BYTES {
        return Err(RecordsError::Short { index: 0 });
    }
    let compressed = batch.slice(BATCH_HEADER_BYTES..end);
    let rest = match header.compression() {
        Ok(Compression::None) => compressed,
        Ok(compression) => Bytes::from(decompress(compression, &compressed, bytes_max)?),
        Err(_) => return Err(RecordsError::Malformed { index: 0, what: "compression" }),
    };
    Ok(RecordIter::new(header, rest, 0))
}

impl Iterator for RecordIter {
    type Item = Result<Record, RecordsError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.index >= self.count {
            return None;
        }
        let record = self.record();
        self.index = if record.is_ok() { self.index + 1 } else { self.count };
        Some(record)
    }
}

impl RecordIter {
    /// `rest` begins with the record of this index.
    fn new(header: &BatchHeader, rest: Bytes, index: i32) -> RecordIter {
        RecordIter {
            rest,
            index,
            count: header.record_count,
            base_timestamp: header.base_timestamp,
            append_time: header.has_log_append_time().then_some(header.max_timestamp),
            is_dense: header.is_dense(),
        }
    }

    fn record(&mut self) -> Result<Record, RecordsError> {
        let mut body = self.body()?;
        let body = &mut body;
        body.advance(1);
        let time_delta = self.varlong(body)?;
        let offset_delta = self.offset_delta(body)?;
        let key = self.bytes(body, "key length")?;
        let value = self.bytes(body, "value length")?;
        let headers = self.headers(body)?;
        let timestamp =
            self.append_time.unwrap_or_else(|| self.base_timestamp.wrapping_add(time_delta));
        Ok(Record { offset_delta, timestamp, key, value, headers })
    }

    /// Reads the offset delta. It is only used if the batch has gaps.
    fn offset_delta(&self, body: &mut Bytes) -> Result<i32, RecordsError> {
        let written = self.varint(body, "offset delta")?;
        Ok(if self.is_dense { self.index } else { written })
    }

    /// Reads the length of the next record and returns the record without it. A record has at
    /// least one byte.
    fn body(&mut self) -> Result<Bytes, RecordsError> {
        let mut rest = std::mem::take(&mut self.rest);
        let length =
            self.length(&mut rest, "record length")?.ok_or(self.malformed("record length"))?;
        let body = rest.split_to(length);
        self.rest = rest;
        if body.is_empty() { Err(self.truncated()) } else { Ok(body) }
    }

    fn headers(&self, body: &mut Bytes) -> Result<Vec<RecordHeader>, RecordsError> {
        let count = self.varint(body, "header count")?;
        // A header has at least two length bytes.
        let count = usize::try_from(count).ok().filter(|count| *count <= body.len() / 2);
        let count = count.ok_or(self.malformed("header count"))?;
        // Do not allocate for `count` headers in advance: a header takes many times more memory
        // than bytes in the batch.
        let mut headers = Vec::new();
        for _ in 0..count {
            let key = self.bytes(body, "header key")?.ok_or(self.malformed("header key"))?;
            let key = String::from_utf8_lossy(&key).into_owned();
            headers.push(RecordHeader { key, value: self.bytes(body, "header value")? });
        }
        Ok(headers)
    }

    fn bytes(&self, from: &mut Bytes, what: &'static str) -> Result<Option<Bytes>, RecordsError> {
        Ok(self.length(from, what)?.map(|length| from.split_to(length)))
    }

    /// Reads a length and checks that as many bytes follow. Returns `None` for -1.
    fn length(&self, from: &mut Bytes, what: &'static str) -> Result<Option<usize>, RecordsError> {
        match self.varint(from, what)? {
            -1 => Ok(None),
            length if length < 0 => Err(self.malformed(what)),
            length if length as usize > from.len() => Err(self.truncated()),
            length => Ok(Some(length as usize)),
        }
    }

    fn varint(&self, from: &mut Bytes, what: &'static str) -> Result<i32, RecordsError> {
        i32::try_from(self.varlong(from)?).map_err(|_| self.malformed(what))
    }

    fn varlong(&self, from: &mut Bytes) -> Result<i64, RecordsError> {
        let mut raw = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = from.try_get_u8().map_err(|_| self.truncated())?;
            raw |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((raw >> 1) as i64 ^ -((raw & 1) as i64));
            }
        }
        Err(self.malformed("a number of more than ten bytes"))
    }

    fn truncated(&self) -> RecordsError {
        RecordsError::Short { index: self.index }
    }

    fn malformed(&self, what: &'static str) -> RecordsError {
        RecordsError::Malformed { index: self.index, what }
    }
}

#[cfg(test)]
mod tests;
