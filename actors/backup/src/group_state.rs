//! The state that a partition of `__groups` had at an offset.

use pyralog_groups::{GroupRecord, LogReplay, StoredState, TransactionRecord, TransactionState};
use pyralog_log::{PartitionLog, ReplicaBatch, ReplicaRead};
use pyralog_model::{
    ApiError, BATCH_RECORDS_BYTES_MAX, ErrorCode, Offset, TransactionOutcome, decode_records,
};
use pyralog_partition::StoreHandle;
use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;

const READ_BYTES: usize = 1 << 20;

/// The producer ids whose commit is decided, but whose markers may be missing.
pub(crate) async fn committing_producers(
    store: &StoreHandle,
    log: &Arc<PartitionLog>,
    offsets: Range<Offset>,
) -> Result<Vec<i64>, ApiError> {
    let state = replay(store, log, offsets).await?;
    let producers = state.checkpoint().filter_map(|record| match record {
        GroupRecord::Transaction(TransactionRecord::Transaction(_, Some(stored)))
            if stored.state == TransactionState::Ending(TransactionOutcome::Commit) =>
        {
            Some(stored.unfinished?.producer.id)
        }
        _ => None,
    });
    Ok(producers.collect())
}

/// The offsets must begin at a log start.
pub(crate) async fn replay(
    store: &StoreHandle,
    log: &Arc<PartitionLog>,
    Range { start, end }: Range<Offset>,
) -> Result<StoredState, ApiError> {
    let (mut replay, mut from) = (LogReplay::new(start.0), start);
    while from < end {
        let read = store.read_log(log, move |log| log.read_for_replica(from, READ_BYTES)).await?;
        from = apply_read(&mut replay, read, from..end)?;
    }
    Ok(replay.finish().map_err(corrupt)?.state)
}

/// Returns the offset of the next read.
fn apply_read(
    replay: &mut LogReplay,
    read: ReplicaRead,
    Range { start: mut from, end }: Range<Offset>,
) -> Result<Offset, ApiError> {
    // The log covers the offsets of removed records with empty batches.
    let is_removed = |batch: &ReplicaBatch| batch.is_empty() && batch.base() < read.log_start;
    if read.batches.first().is_none_or(|first| first.base() > from)
        || read.batches.iter().any(is_removed)
    {
        return Err(ApiError::new(
            ErrorCode::Unavailable,
            "a checkpoint has replaced the records that were to be read",
        ));
    }
    for batch in read.batches.iter().take_while(|batch| batch.base() < end) {
        let records = decode_records(batch.header(), batch.bytes(), BATCH_RECORDS_BYTES_MAX)
            .map_err(corrupt)?;
        for record in records.skip((from.0 - batch.base().0) as usize) {
            let record = record.map_err(corrupt)?;
            replay
                .apply(&record.key.unwrap_or_default(), record.value.as_deref())
                .map_err(corrupt)?;
        }
        from = batch.end();
    }
    Ok(from)
}

fn corrupt(error: impl Display) -> ApiError {
    ApiError::new(
        ErrorCode::StorageCorrupt,
        format!("the state of the consumer groups cannot be read: {error}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_model::LeaderEpoch;

    #[test]
    fn removed_records_are_not_taken_for_an_empty_state() {
        let (start, end) = (Offset(3), Offset(9));
        let apply = |log_start| {
            let batches = ReplicaBatch::covering(start..end, LeaderEpoch(1));
            let read = ReplicaRead { batches, bytes: 0, log_start, end };
            apply_read(&mut LogReplay::new(start.0), read, start..end).map_err(|error| error.code)
        };
        assert_eq!(apply(end), Err(ErrorCode::Unavailable));
        assert_eq!(apply(start), Ok(end), "these offsets never had records");
    }
}
