//! Batches that a mirror has copied from another cluster.
//!
//! Such a batch has no producer, because this cluster may give the same id to one of its own. Clients ignore the
//! base sequence of a batch without a producer. So that field has the leader epoch of the source, which is then
//! stored, replicated and restored with the records.
//!
//! ```text
//!   base sequence   -1: not from a mirror    -2: the epoch is unknown    -3 - n: epoch n
//! ```
//!
//! A batch with an idempotency key keeps its session, so that a repeat after a promotion finds it. Its epoch gets the
//! bit [`MIRRORED_KEY`], and its base sequence is the complement of the value above, because it must not be negative.

use super::{
    BATCH_RECORDS_BYTES_MAX, COMPACTED_BATCH_RECORDS_MAX, RawRecord, RecordsError,
    decode_raw_records, rewrite_batch,
};
use crate::batch::{TRANSACTIONAL, field, write_crc};
use crate::{BatchHeader, HASHED_PRODUCER_ID_MIN, LeaderEpoch, Offset};
use bytes::Bytes;

/// Marks the producer epoch of a mirrored batch with an idempotency key. The other bits are those of the source.
pub const MIRRORED_KEY: i16 = 1 << 14;
const UNKNOWN_EPOCH: i32 = -2;
const FIRST_EPOCH: i32 = -3;

impl BatchHeader {
    /// True if a mirror has stored the batch.
    pub fn is_mirrored(&self) -> bool {
        self.has_mirrored_key() || self.producer_id < 0 && self.base_sequence <= UNKNOWN_EPOCH
    }

    /// True if the batch has the session of an idempotency key.
    pub fn has_key_session(&self) -> bool {
        self.producer_id >= HASHED_PRODUCER_ID_MIN
    }

    /// True if a mirror has stored the batch with the session of its idempotency key.
    pub fn has_mirrored_key(&self) -> bool {
        self.has_key_session() && self.producer_epoch >= MIRRORED_KEY
    }

    /// The leader epoch that a mirrored batch has at its source, if that is known.
    pub fn source_epoch(&self) -> Option<LeaderEpoch> {
        let value = if self.has_mirrored_key() { !self.base_sequence } else { self.base_sequence };
        (self.is_mirrored() && value <= FIRST_EPOCH)
            .then(|| LeaderEpoch(FIRST_EPOCH.abs_diff(value)))
    }
}

/// A copy of a batch as a mirror stores it: outside any transaction, and without a producer unless that stands for
/// an idempotency key. `source_epoch` is negative if it is unknown.
pub fn as_mirrored(header: &BatchHeader, batch: &[u8], source_epoch: i32) -> (BatchHeader, Bytes) {
    let known = FIRST_EPOCH.checked_sub(source_epoch).filter(|_| source_epoch >= 0);
    let value = known.unwrap_or(UNKNOWN_EPOCH);
    let (producer_id, producer_epoch, base_sequence) = match header.has_key_session() {
        true => (header.producer_id, header.producer_epoch | MIRRORED_KEY, !value),
        false => (-1, -1, value),
    };
    let mut header = BatchHeader {
        attributes: header.attributes & !TRANSACTIONAL,
        producer_id,
        producer_epoch,
        base_sequence,
        ..*header
    };
    let mut bytes = batch.to_vec();
    bytes[field::ATTRIBUTES].copy_from_slice(&header.attributes.to_be_bytes());
    bytes[field::MAX_TIMESTAMP].copy_from_slice(&header.max_timestamp.to_be_bytes());
    bytes[field::PRODUCER_ID].copy_from_slice(&producer_id.to_be_bytes());
    bytes[field::PRODUCER_EPOCH].copy_from_slice(&producer_epoch.to_be_bytes());
    bytes[field::BASE_SEQUENCE].copy_from_slice(&header.base_sequence.to_be_bytes());
    header.crc = write_crc(&mut bytes);
    (header, bytes.into())
}

/// The part of a batch that begins at `first`, which is one of its offsets.
///
/// # Errors
/// The records cannot be decoded, or are too many.
pub fn batch_from_offset(
    header: &BatchHeader,
    batch: &Bytes,
    first: Offset,
) -> Result<(BatchHeader, Bytes), RecordsError> {
    let skipped =
        i32::try_from(first.0 as i64 - header.base_offset).expect("the batch has the offset");
    assert!((0..=header.last_offset_delta).contains(&skipped), "the batch has the offset");
    if header.records() > COMPACTED_BATCH_RECORDS_MAX {
        return Err(RecordsError::Malformed {
            index: 0,
            what: "too many records to cut the batch",
        });
    }
    let mut kept: Vec<RawRecord> =
        decode_raw_records(header, batch, BATCH_RECORDS_BYTES_MAX)?.collect::<Result<_, _>>()?;
    kept.retain(|record| record.offset_delta >= skipped);
    kept.iter_mut().for_each(|record| record.offset_delta -= skipped);
    let mut bytes = Vec::from(rewrite_batch(header, batch, &kept, None));
    bytes[field::BASE_OFFSET].copy_from_slice(&first.0.to_be_bytes());
    bytes[field::LAST_OFFSET_DELTA]
        .copy_from_slice(&(header.last_offset_delta - skipped).to_be_bytes());
    write_crc(&mut bytes);
    let header = BatchHeader::parse(&bytes);
    Ok((
        header.map_err(|_| RecordsError::Malformed { index: 0, what: "offset delta" })?,
        bytes.into(),
    ))
}
