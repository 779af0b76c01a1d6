//! Records in their encoded form, for compaction. Records that are kept are copied byte for
//! byte, because header names may be invalid UTF-8.

use super::{BATCH_RECORDS_BYTES_MAX, DELTA_BIT, RecordIter, RecordsError, decode_records};
use crate::BatchHeader;
use bytes::{Buf, Bytes};

/// Batches whose records decompress to more bytes are not compacted.
pub const COMPACTED_BATCH_BYTES_MAX: usize = BATCH_RECORDS_BYTES_MAX;
/// Batches with more records are not compacted. Each record takes about a hundred bytes of
/// memory, whatever its size in the batch.
pub const COMPACTED_BATCH_RECORDS_MAX: u64 = 1 << 19;

/// A record with its decoded key. Value and headers stay encoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawRecord {
    /// Its offset minus the batch's base offset.
    pub offset_delta: i32,
    /// The producer timestamp in milliseconds since 1970.
    pub timestamp: i64,
    /// The key, if there is one.
    pub key: Option<Bytes>,
    /// True if the record has no value.
    pub is_tombstone: bool,
    pub(super) attributes: u8,
    /// The encoded record from the key length on.
    pub(super) rest: Bytes,
}

impl RawRecord {
    /// True if the record is marked as a delta. The mark only counts in logs that have deltas.
    pub fn is_delta(&self) -> bool {
        self.attributes & DELTA_BIT != 0
    }
}

/// Iterates over the records of a batch. Stops after the record count of the batch or after the
/// first error.
#[derive(Debug)]
pub struct RawRecordIter(RecordIter);

/// Like `decode_records`, but does not decode values and headers.
pub fn decode_raw_records(
    header: &BatchHeader,
    batch: &Bytes,
    bytes_max: usize,
) -> Result<RawRecordIter, RecordsError> {
    decode_records(header, batch, bytes_max).map(RawRecordIter)
}

/// Returns the largest timestamp of a stored batch in milliseconds, or a negative number if no
/// record has one.
/// Some producers always write -1 into the header, and old batches may still have it. The
/// timestamps are then read from the records.
pub fn batch_max_timestamp(header: &BatchHeader, batch: &Bytes) -> i64 {
    let in_header = header.max_timestamp;
    if !header.lacks_max_timestamp() || header.has_log_append_time() {
        return in_header;
    }
    let records = decode_raw_records(header, batch, BATCH_RECORDS_BYTES_MAX).into_iter().flatten();
    records.map_while(Result::ok).map(|record| record.timestamp).max().unwrap_or(in_header)
}

impl Iterator for RawRecordIter {
    type Item = Result<RawRecord, RecordsError>;

    fn next(&mut self) -> Option<Self::Item> {
        let records = &mut self.0;
        if records.index >= records.count {
            return None;
        }
        let record = raw_record(records);
        records.index = if record.is_ok() { records.index + 1 } else { records.count };
        Some(record)
    }
}

fn raw_record(records: &mut RecordIter) -> Result<RawRecord, RecordsError> {
    let mut body = records.body()?;
    let attributes = body.get_u8();
    let time_delta = records.varlong(&mut body)?;
    let offset_delta = records.offset_delta(&mut body)?;
    let rest = body.clone();
    let key = records.bytes(&mut body, "key length")?;
    let is_tombstone = records.bytes(&mut body, "value length")?.is_none();
    let timestamp = records.base_timestamp.wrapping_add(time_delta);
    Ok(RawRecord { offset_delta, timestamp, key, is_tombstone, attributes, rest })
}
