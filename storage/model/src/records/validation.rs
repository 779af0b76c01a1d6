//! Validation of a producer's batch before it is stored.
//! A consumer cannot read past a malformed record. So a batch is stored only if all its records
//! can be decoded; a valid checksum does not guarantee that. The checks are those of Kafka's
//! `LogValidator`. In addition, the offset delta of each record must equal its index, because
//! consumers skip records with repeated offsets.
//!
//! Records are scanned without allocating memory for them. Compressed records pass through a
//! small buffer.

use super::RecordsError;
use crate::compression::{CompressionError, decompressing_reader};
use crate::{BATCH_HEADER_BYTES, BatchHeader, Compression};
use std::io::{BufRead, BufReader, Read};
use std::ops::RangeInclusive;

/// Maximum size of the decompressed records of a batch. All readers of batches use this limit.
pub const BATCH_RECORDS_BYTES_MAX: usize = 64 << 20;

/// Size of the buffer for decompressed bytes.
const BUFFER_BYTES: usize = 32 << 10;

/// Properties of a batch that are known only from its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordsSummary {
    /// The largest timestamp of a record in milliseconds.
    pub max_timestamp: i64,
    /// The smallest timestamp other than -1, which means "none".
    pub min_timestamp: Option<i64>,
    /// Index of the first record without a key.
    pub first_without_key: Option<i32>,
}

/// Validates all records of a verified batch. If it has fewer records than offsets, their offset deltas
/// must rise. Compressed records may decompress to at most `bytes_max` bytes.
///
/// # Errors
/// The first malformed record, or a decompression error.
pub fn validate_records(
    header: &BatchHeader,
    batch: &[u8],
    bytes_max: usize,
) -> Result<RecordsSummary, RecordsError> {
    let end = header.batch_bytes.min(batch.len());
    let compressed = batch.get(BATCH_HEADER_BYTES..end).ok_or(RecordsError::Short { index: 0 })?;
    let malformed = |_| RecordsError::Malformed { index: 0, what: "compression" };
    let compression = header.compression().map_err(malformed)?;
    if compression == Compression::None {
        return RecordValidator::new(compressed, compression).batch(header);
    }
    // Allow one byte more than the limit, to detect that the limit was exceeded.
    let opened =
        decompressing_reader(compression, compressed, bytes_max)?.take(bytes_max as u64 + 1);
    let mut opened = BufReader::with_capacity(BUFFER_BYTES, opened);
    let checked = RecordValidator::new(&mut opened, compression).batch(header);
    match opened.get_ref().limit() {
        0 => Err(CompressionError::TooLarge { bytes_max }.into()),
        _ => checked,
    }
}

struct ScannedRecord {
    time_delta: i64,
    offset_delta: i64,
    has_key: bool,
}

/// Scans records field by field.
struct RecordValidator<R> {
    from: R,
    compression: Compression,
    /// Bytes consumed so far.
    position: u64,
    /// Index of the current record.
    index: i32,
}

impl<R: BufRead> RecordValidator<R> {
    fn new(from: R, compression: Compression) -> RecordValidator<R> {
        RecordValidator { from, compression, position: 0, index: 0 }
    }

    fn batch(mut self, header: &BatchHeader) -> Result<RecordsSummary, RecordsError> {
        let mut facts = RecordsSummary {
            max_timestamp: i64::MIN,
            min_timestamp: None,
            first_without_key: None,
        };
        let mut delta_min = 0;
        while self.index < header.record_count {
            // Each later record needs an offset of its own.
            let delta_max = header.last_offset_delta - (header.record_count - 1 - self.index);
            let ScannedRecord { time_delta, offset_delta, has_key } =
                self.record(delta_min..=i64::from(delta_max))?;
            delta_min = offset_delta + 1;
            let timestamp = header.base_timestamp.wrapping_add(time_delta);
            facts.max_timestamp = facts.max_timestamp.max(timestamp);
            if timestamp != -1 && facts.min_timestamp.is_none_or(|min| timestamp < min) {
                facts.min_timestamp = Some(timestamp);
            }
            if !has_key {
                facts.first_without_key.get_or_insert(self.index);
            }
            self.index += 1;
        }
        match self.chunk()?.is_empty() {
            true => Ok(facts),
            false => Err(RecordsError::Trailing { records: header.record_count }),
        }
    }

    /// Scans one record, whose offset delta must be one of `deltas`.
    fn record(&mut self, deltas: RangeInclusive<i64>) -> Result<ScannedRecord, RecordsError> {
        let length = self.length("record length")?.ok_or(self.malformed("record length"))?;
        let end = self.position + length;
        self.skip(1, end)?; // attributes, which are unused
        let time_delta = self.varlong()?;
        let offset_delta = self.varlong()?;
        if !deltas.contains(&offset_delta) {
            return Err(self.malformed("offset delta"));
        }
        let has_key = self.field("key length", end)?;
        self.field("value length", end)?;
        let headers = self.varlong()?;
        if i32::try_from(headers).is_err() || headers < 0 {
            return Err(self.malformed("header count"));
        }
        // A header takes at least two bytes, so a wrong count soon exceeds `end`.
        for _ in 0..headers {
            if !self.field("header key", end)? {
                return Err(self.malformed("header key"));
            }
            self.field("header value length", end)?;
        }
        if self.position != end {
            return Err(self.malformed("record length"));
        }
        Ok(ScannedRecord { time_delta, offset_delta, has_key })
    }

    /// Skips a length and as many bytes. Returns false if the field is null.
    fn field(&mut self, what: &'static str, end: u64) -> Result<bool, RecordsError> {
        match self.length(what)? {
            None => Ok(false),
            Some(length) => self.skip(length, end).map(|()| true),
        }
    }

    /// Reads a length. -1 means null.
    fn length(&mut self, what: &'static str) -> Result<Option<u64>, RecordsError> {
        match i32::try_from(self.varlong()?) {
            Ok(-1) => Ok(None),
            Ok(length @ 0..) => Ok(Some(length as u64)),
            _ => Err(self.malformed(what)),
        }
    }

    fn varlong(&mut self) -> Result<i64, RecordsError> {
        let mut raw = 0_u64;
        for shift in (0..64).step_by(7) {
            let Some(&byte) = self.chunk()?.first() else { return Err(self.truncated()) };
            self.consume(1);
            raw |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((raw >> 1) as i64 ^ -((raw & 1) as i64));
            }
        }
        Err(self.malformed("a number of more than ten bytes"))
    }

    /// Skips `length` bytes. Fails if they exceed `end`, the end of the record.
    fn skip(&mut self, mut length: u64, end: u64) -> Result<(), RecordsError> {
        if self.position + length > end {
            return Err(self.truncated());
        }
        while length > 0 {
            let there = self.chunk()?.len() as u64;
            if there == 0 {
                return Err(self.truncated());
            }
            let step = there.min(length);
            self.consume(step as usize);
            length -= step;
        }
        Ok(())
    }

    fn consume(&mut self, bytes: usize) {
        self.from.consume(bytes);
        self.position += bytes as u64;
    }

    /// Returns the buffered bytes. Reads more if the buffer is empty. Returns nothing at the
    /// end.
    fn chunk(&mut self) -> Result<&[u8], RecordsError> {
        let compression = self.compression;
        self.from.fill_buf().map_err(|error| {
            CompressionError::Corrupt { compression, reason: error.to_string() }.into()
        })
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
