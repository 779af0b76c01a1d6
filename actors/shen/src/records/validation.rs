//! Validates the batches of a producer, whether they come from a Kafka client or from another node.
//! A batch is stored only if every consumer can read it.
//!
//! The headers are checked first. The records may need decompression, so the caller chooses the thread
//! for them.

use bytes::Bytes;
use pyralog_model::{
    ApiError, BATCH_RECORDS_BYTES_MAX, BatchError, BatchHeader, Compression, Durability, ErrorCode,
    LogSettings, ProducerEpoch, RecordsError, split_produced_batches, validate_records,
    with_max_timestamp,
};
use thiserror::Error;

/// The most bytes of uncompressed records whose validation does not delay other tasks of a thread.
const QUICK_BYTES_MAX: usize = 4 << 20;
/// The position of the format's version in a batch. Formats 0 and 1 have it there, too.
const MAGIC_POSITION: usize = 16;

/// Batches with valid headers and checksums.
#[derive(Debug)]
pub struct ProducedBatches(Vec<(BatchHeader, Bytes)>);

/// Batches that every consumer can read.
#[derive(Debug)]
pub struct ValidatedBatches {
    pub(super) batches: Vec<(BatchHeader, Bytes)>,
    /// The index, in its batch, of the first record without a key. A compacted log refuses it.
    pub first_without_key: Option<i32>,
    /// The smallest and the greatest timestamp, if any record has one.
    pub timestamps: Option<(i64, i64)>,
}

/// Why batches are not stored.
#[derive(Debug, Error)]
pub enum BatchRefusal {
    /// A header, a length or a checksum is invalid.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// A record is invalid.
    #[error("the batch is not stored, because consumers could not read it: {0}")]
    Records(#[from] RecordsError),
    /// A batch exceeds the limit of the log.
    #[error("the batch has {bytes} bytes, max.message.bytes of this log allows {bytes_max}")]
    TooLarge {
        /// The length of the batch.
        bytes: usize,
        /// The limit.
        bytes_max: u32,
    },
    /// A control batch.
    #[error("only a server may write a control batch")]
    Control,
    /// The batch and its request disagree about whether it is part of a transaction.
    #[error(
        "a batch of a transaction needs a producer id, the transactional attribute, and a request with the transactional id"
    )]
    Transactional,
    /// The log could lose the marker of a transaction.
    #[error("transactions need a log with pyralog.durability=fsync")]
    NotDurable,
    /// Only a server may set this timestamp type.
    #[error(
        "a producer must not send a batch with the timestamp type LogAppendTime; use CreateTime"
    )]
    AppendTime,
    /// The producer session of a batch is incomplete.
    #[error("a batch with a producer id must have a producer epoch and a sequence number")]
    NoSequence,
    /// One response cannot say which of several batches was a retry.
    #[error("an idempotent producer must send one batch per partition and request")]
    SeveralIdempotent,
}

impl ProducedBatches {
    /// Splits the bytes for one partition into batches, and checks their headers.
    ///
    /// # Errors
    /// The first rule that a batch violates.
    pub fn split(records: Bytes, settings: &LogSettings) -> Result<ProducedBatches, BatchRefusal> {
        if let Some(magic @ ..2) = records.get(MAGIC_POSITION).map(|byte| *byte as i8) {
            return Err(BatchError::Magic(magic).into());
        }
        let batches = split_produced_batches(records)?;
        batches.iter().try_for_each(|(header, _)| check_header(header, settings))?;
        if batches.len() > 1 && batches.iter().any(|(header, _)| header.producer_id >= 0) {
            return Err(BatchRefusal::SeveralIdempotent);
        }
        Ok(ProducedBatches(batches))
    }

    /// The producer, if the batch is part of a transaction. Such a batch comes alone.
    pub fn transactional_producer(&self) -> Option<ProducerEpoch> {
        self.0
            .first()
            .filter(|(header, _)| header.is_transactional())
            .map(|(header, _)| header.producer())
    }

    /// True if [`validate`](ProducedBatches::validate) may run on a thread that has other tasks.
    pub fn is_quick(&self) -> bool {
        self.0.iter().map(|(_, batch)| batch.len()).sum::<usize>() <= QUICK_BYTES_MAX
            && self.0.iter().all(|(header, _)| header.compression() == Ok(Compression::None))
    }

    /// Validates the records, and corrects the greatest timestamp in the headers. Some producers
    /// always write −1 there, but retention and searches by time rely on it.
    ///
    /// # Errors
    /// The first record that cannot be read.
    pub fn validate(self) -> Result<ValidatedBatches, BatchRefusal> {
        let mut validated = ValidatedBatches {
            batches: Vec::with_capacity(self.0.len()),
            first_without_key: None,
            timestamps: None,
        };
        for (header, batch) in self.0 {
            let facts = validate_records(&header, &batch, BATCH_RECORDS_BYTES_MAX)?;
            validated.first_without_key = validated.first_without_key.or(facts.first_without_key);
            if let Some(min) = facts.min_timestamp {
                let (low, high) = validated.timestamps.unwrap_or((min, facts.max_timestamp));
                validated.timestamps = Some((low.min(min), high.max(facts.max_timestamp)));
            }
            validated.batches.push(with_max_timestamp(header, batch, facts.max_timestamp));
        }
        Ok(validated)
    }
}

fn check_header(header: &BatchHeader, settings: &LogSettings) -> Result<(), BatchRefusal> {
    let (bytes, bytes_max) = (header.batch_bytes, settings.batch_bytes_max());
    if bytes > bytes_max as usize {
        return Err(BatchRefusal::TooLarge { bytes, bytes_max });
    }
    if header.is_control() {
        return Err(BatchRefusal::Control);
    }
    if header.is_transactional() && header.producer_id < 0 {
        return Err(BatchRefusal::Transactional);
    }
    if header.is_transactional() && settings.durability != Durability::Fsync {
        return Err(BatchRefusal::NotDurable);
    }
    if header.has_log_append_time() {
        return Err(BatchRefusal::AppendTime);
    }
    if header.producer_id >= 0 && (header.producer_epoch < 0 || header.base_sequence < 0) {
        return Err(BatchRefusal::NoSequence);
    }
    Ok(())
}

impl From<BatchRefusal> for ApiError {
    fn from(refusal: BatchRefusal) -> ApiError {
        let code = match refusal {
            BatchRefusal::TooLarge { .. } => ErrorCode::RecordTooLarge,
            _ => ErrorCode::RecordCorrupt,
        };
        ApiError::new(code, refusal.to_string())
    }
}
