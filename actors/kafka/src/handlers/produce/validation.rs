//! Validates the batches of a produce request.

use super::{ProduceError, ProduceErrorCause};
use crate::context::KafkaContext;
use crate::kafka_errors::{
    INVALID_RECORD, INVALID_TIMESTAMP, MESSAGE_TOO_LARGE, UNKNOWN_SERVER_ERROR,
    UNSUPPORTED_FOR_MESSAGE_FORMAT, batch_error, records_error,
};
use bytes::Bytes;
use pyralog_model::{
    BATCH_RECORDS_BYTES_MAX, BatchError, BatchHeader, Compression, LogSettings,
    split_produced_batches, validate_records, with_max_timestamp,
};

/// The most bytes of uncompressed records that are validated on the thread of the connection.
const INLINE_BYTES_MAX: usize = 4 << 20;

/// Batches that every consumer can read.
pub(super) struct ValidatedBatches {
    pub(super) batches: Vec<(BatchHeader, Bytes)>,
    /// The index of the first record without a key in its batch. A compacted log refuses it.
    pub(super) first_without_key: Option<i32>,
    /// The smallest and the greatest timestamp, if any record has one.
    pub(super) timestamps: Option<(i64, i64)>,
}

/// Splits the records field of a partition into batches and validates them.
pub(super) async fn validate_records_field(
    context: &KafkaContext,
    settings: &LogSettings,
    records: Bytes,
) -> Result<ValidatedBatches, ProduceError> {
    let is_short = records.len() <= INLINE_BYTES_MAX;
    let batches = split_batches(settings, records)?;
    let is_uncompressed =
        |(header, _): &(BatchHeader, Bytes)| header.compression() == Ok(Compression::None);
    if is_short && batches.iter().all(is_uncompressed) {
        return validate_batches(batches);
    }
    // This would block other connections on this thread.
    let _permit = context.acquire_decompression().await;
    let validated = tokio::task::spawn_blocking(move || validate_batches(batches)).await;
    validated.unwrap_or_else(|_| {
        Err(ProduceError::with_message(UNKNOWN_SERVER_ERROR, "the validation of the batch failed"))
    })
}

fn split_batches(
    settings: &LogSettings,
    records: Bytes,
) -> Result<Vec<(BatchHeader, Bytes)>, ProduceError> {
    // Formats 0 and 1 have shorter headers, but the magic byte is at the same position.
    if let Some(magic @ ..2) = records.get(16).map(|byte| *byte as i8) {
        let cause = ProduceErrorCause::Batch(BatchError::Magic(magic));
        return Err(ProduceError::new(UNSUPPORTED_FOR_MESSAGE_FORMAT, cause));
    }
    let batches = split_produced_batches(records)
        .map_err(|error| ProduceError::new(batch_error(&error), ProduceErrorCause::Batch(error)))?;
    for (header, _) in &batches {
        validate_header(settings, header)?;
    }
    if batches.len() > 1 && batches.iter().any(|(header, _)| header.producer_id >= 0) {
        let message = "an idempotent producer must send one batch per partition and request";
        return Err(ProduceError::with_message(INVALID_RECORD, message));
    }
    Ok(batches)
}

fn validate_header(settings: &LogSettings, header: &BatchHeader) -> Result<(), ProduceError> {
    let (bytes, bytes_max) = (header.batch_bytes, settings.batch_bytes_max());
    if bytes > bytes_max as usize {
        let cause = ProduceErrorCause::TooLarge { bytes, bytes_max };
        return Err(ProduceError::new(MESSAGE_TOO_LARGE, cause));
    }
    if header.is_control() || header.is_transactional() {
        return Err(ProduceError::with_message(INVALID_RECORD, "transactions are not supported"));
    }
    if header.has_log_append_time() {
        let message = "a producer must not send a batch with the timestamp type LogAppendTime; \
                       use CreateTime";
        return Err(ProduceError::with_message(INVALID_TIMESTAMP, message));
    }
    if header.producer_id >= 0 && (header.producer_epoch < 0 || header.base_sequence < 0) {
        let message = "a batch with a producer id must have a producer epoch and a sequence number";
        return Err(ProduceError::with_message(INVALID_RECORD, message));
    }
    Ok(())
}

/// Validates the records, and corrects the greatest timestamp in the headers. Some producers
/// always write −1 there, but retention and searches by time rely on it.
fn validate_batches(batches: Vec<(BatchHeader, Bytes)>) -> Result<ValidatedBatches, ProduceError> {
    let mut validated = ValidatedBatches {
        batches: Vec::with_capacity(batches.len()),
        first_without_key: None,
        timestamps: None,
    };
    for (header, batch) in batches {
        let facts =
            validate_records(&header, &batch, BATCH_RECORDS_BYTES_MAX).map_err(|error| {
                let (code, record) = (records_error(&error), error.record());
                ProduceError { code, cause: ProduceErrorCause::Records(error), record }
            })?;
        validated.first_without_key = validated.first_without_key.or(facts.first_without_key);
        if let Some(min) = facts.min_timestamp {
            let (low, high) = validated.timestamps.unwrap_or((min, facts.max_timestamp));
            validated.timestamps = Some((low.min(min), high.max(facts.max_timestamp)));
        }
        validated.batches.push(with_max_timestamp(header, batch, facts.max_timestamp));
    }
    Ok(validated)
}
