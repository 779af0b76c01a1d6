//! Lowers the committed offsets that lie after the end of a restored partition. Their consumers would otherwise
//! skip the next records. Also aborts the open transactions, because no backup has their records.

use pyralog_directory::Directory;
use pyralog_groups::{
    GroupRecord, LogReplay, PendingChange, StoredOffset, StoredState, TransactionRecord,
    TransactionState,
};
use pyralog_log::{PartitionLog, ReplicaBatch};
use pyralog_model::{
    ApiError, BATCH_RECORDS_BYTES_MAX, BatchBuilder, ErrorCode, Offset, PartitionNumber,
    TransactionOutcome, decode_records,
};
use pyralog_partition::StoreHandle;
use std::fmt::Display;
use std::sync::Arc;

const READ_BYTES: usize = 1 << 20;

/// The batches that continue a restored partition of `__groups`. All other logs must be filled.
pub(super) async fn group_corrections(
    store: &StoreHandle,
    log: &Arc<PartitionLog>,
    directory: &Directory,
) -> Result<Vec<ReplicaBatch>, ApiError> {
    let (state, mut batches) = (replay(store, log).await?, Vec::new());
    let corrections = state.checkpoint().filter_map(|record| match record {
        GroupRecord::Transaction(it) => aborted(it).map(GroupRecord::Transaction),
        _ => lowered(record, directory),
    });
    for (base, record) in (log.end().0..).zip(corrections) {
        let (encoded, mut builder) = (record.encode(), BatchBuilder::new());
        builder.push(store.clock().wall().0, Some(&encoded.key), encoded.value.as_deref(), &[]);
        let batch = builder.finish().expect("it has a record");
        batches.push(ReplicaBatch::placed(&batch, Offset(base), log.last_epoch())?);
    }
    Ok(batches)
}

fn aborted(record: TransactionRecord) -> Option<TransactionRecord> {
    match record {
        TransactionRecord::Transaction(name, Some(mut open))
            if open.state == TransactionState::Ongoing =>
        {
            (open.state, open.last_decision) =
                (TransactionState::Ending(TransactionOutcome::Abort), None);
            open.producer.epoch = open.producer.epoch.saturating_add(1);
            Some(TransactionRecord::Transaction(name, Some(open)))
        }
        TransactionRecord::Pending(group, producer, PendingChange::Add(id, _)) => {
            let marker = PendingChange::End(id, TransactionOutcome::Abort, 0);
            Some(TransactionRecord::Pending(group, producer, marker))
        }
        _ => None,
    }
}

fn lowered(record: GroupRecord, directory: &Directory) -> Option<GroupRecord> {
    let GroupRecord::Offset { group, partition, value: Some(stored) } = record else { return None };
    let log = directory.log(&partition.topic.parse().ok()?)?.number;
    let offset =
        directory.log_restore(log)?.filled.get(&PartitionNumber(partition.partition))?.end.0 as i64;
    let value =
        (stored.offset > offset).then_some(StoredOffset { offset, leader_epoch: -1, ..stored });
    value.is_some().then_some(GroupRecord::Offset { group, partition, value })
}

async fn replay(store: &StoreHandle, log: &Arc<PartitionLog>) -> Result<StoredState, ApiError> {
    let (start, end) = log.bounds();
    let (mut replay, mut from) = (LogReplay::new(start.0), start);
    while from < end {
        for batch in
            store.read_log(log, move |log| log.read_for_replica(from, READ_BYTES)).await?.batches
        {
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
    }
    Ok(replay.finish().map_err(corrupt)?.state)
}

fn corrupt(error: impl Display) -> ApiError {
    ApiError::new(
        ErrorCode::StorageCorrupt,
        format!("the backup of the consumer groups cannot be read: {error}"),
    )
}
