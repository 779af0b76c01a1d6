//! Rewriting of batches for compaction and for `LogAppendTime`.
//! Compaction keeps some records of a batch. Offsets, sequence numbers, epochs and compression
//! stay the same. The maximum timestamp becomes that of the remaining records. A batch without
//! remaining records is kept as a header, because it holds the state of its producer.

use super::RawRecord;
use super::builder::{put_varlong, varlong_bytes};
use crate::ProducerEpoch;
use crate::batch::{
    COMPRESSION_BITS, DELETE_HORIZON, LOG_APPEND_TIME, field, write_crc, write_length,
};
use crate::compression::compress;
use crate::{BATCH_HEADER_BYTES, BatchHeader, Compression};
use bytes::Bytes;

/// The maximum timestamp of a batch without records.
const NO_TIME: i64 = -1;

/// Returns `batch` with only the records in `kept`, which must be some of its own records in
/// their order. `horizon` is the time in milliseconds after which the tombstones in the batch
/// may be removed.
///
/// # Panics
/// If the result is larger than 2 GiB. No valid batch can cause that.
pub fn rewrite_batch(
    header: &BatchHeader,
    batch: &Bytes,
    kept: &[RawRecord],
    horizon: Option<i64>,
) -> Bytes {
    let base_timestamp = horizon.unwrap_or(header.base_timestamp);
    let compression = match kept {
        [] => Compression::None,
        _ => header.compression().unwrap_or(Compression::None),
    };
    let records = encode(kept, base_timestamp);
    let mut bytes = batch[..BATCH_HEADER_BYTES].to_vec();
    match compression {
        Compression::None => bytes.extend_from_slice(&records),
        compression => bytes.extend_from_slice(&compress(compression, &records)),
    }
    write_length(&mut bytes);
    let attributes = attributes(header, kept.is_empty(), horizon.is_some());
    bytes[field::ATTRIBUTES].copy_from_slice(&attributes.to_be_bytes());
    bytes[field::BASE_TIMESTAMP].copy_from_slice(&base_timestamp.to_be_bytes());
    bytes[field::MAX_TIMESTAMP].copy_from_slice(&max_timestamp(header, kept).to_be_bytes());
    let count = i32::try_from(kept.len()).expect("there are no more records than before");
    bytes[field::RECORD_COUNT].copy_from_slice(&count.to_be_bytes());
    write_crc(&mut bytes);
    Bytes::from(bytes)
}

/// Returns `batch` with `time`, in milliseconds, as the timestamp of all its records
/// (`LogAppendTime`). The records are copied unchanged.
pub fn with_append_time(header: &BatchHeader, batch: &Bytes, time: i64) -> (BatchHeader, Bytes) {
    let attributes = header.attributes | LOG_APPEND_TIME;
    let mut bytes = batch.to_vec();
    bytes[field::ATTRIBUTES].copy_from_slice(&attributes.to_be_bytes());
    bytes[field::MAX_TIMESTAMP].copy_from_slice(&time.to_be_bytes());
    let crc = write_crc(&mut bytes);
    let header = BatchHeader { attributes, max_timestamp: time, crc, ..*header };
    (header, Bytes::from(bytes))
}

/// Returns `batch` as one of this producer session, with this sequence number for its first record.
pub fn with_session(
    header: &BatchHeader,
    batch: &Bytes,
    session: ProducerEpoch,
    base_sequence: i32,
) -> (BatchHeader, Bytes) {
    let ProducerEpoch { id: producer_id, epoch: producer_epoch } = session;
    let mut bytes = batch.to_vec();
    bytes[field::PRODUCER_ID].copy_from_slice(&producer_id.to_be_bytes());
    bytes[field::PRODUCER_EPOCH].copy_from_slice(&producer_epoch.to_be_bytes());
    bytes[field::BASE_SEQUENCE].copy_from_slice(&base_sequence.to_be_bytes());
    let crc = write_crc(&mut bytes);
    let header = BatchHeader { producer_id, producer_epoch, base_sequence, crc, ..*header };
    (header, Bytes::from(bytes))
}

fn encode(kept: &[RawRecord], base_timestamp: i64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(kept.iter().map(|record| record.rest.len() + 24).sum());
    for record in kept {
        let time_delta = record.timestamp.wrapping_sub(base_timestamp);
        let offset_delta = i64::from(record.offset_delta);
        let before = 1 + varlong_bytes(time_delta) + varlong_bytes(offset_delta);
        put_varlong(&mut bytes, (before + record.rest.len()) as i64);
        bytes.push(record.attributes);
        put_varlong(&mut bytes, time_delta);
        put_varlong(&mut bytes, offset_delta);
        bytes.extend_from_slice(&record.rest);
    }
    bytes
}

fn attributes(header: &BatchHeader, is_empty: bool, has_horizon: bool) -> i16 {
    let mut attributes = header.attributes & !DELETE_HORIZON;
    if is_empty {
        attributes &= !COMPRESSION_BITS;
    }
    if has_horizon {
        attributes |= DELETE_HORIZON;
    }
    attributes
}

fn max_timestamp(header: &BatchHeader, kept: &[RawRecord]) -> i64 {
    match kept.iter().map(|record| record.timestamp).max() {
        None => NO_TIME,
        // The maximum timestamp applies to every record.
        Some(_) if header.has_log_append_time() => header.max_timestamp,
        Some(greatest) => greatest,
    }
}
