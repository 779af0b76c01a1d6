//! Lowers the committed offsets that lie after the end of a restored partition. Their consumers would otherwise
//! skip the next records. Also drops the offsets of open transactions. Their coordinators abort these when they start.

use crate::group_state::replay;
use pyralog_directory::Directory;
use pyralog_groups::{GroupRecord, PendingChange, TransactionRecord};
use pyralog_log::{PartitionLog, ReplicaBatch};
use pyralog_model::{ApiError, BatchBuilder, Offset, PartitionNumber, TransactionOutcome};
use pyralog_partition::StoreHandle;
use std::sync::Arc;

/// The batches that continue a restored partition of `__groups`. All other logs must be filled.
pub(super) async fn group_corrections(
    store: &StoreHandle,
    log: &Arc<PartitionLog>,
    directory: &Directory,
    is_at_point: bool,
) -> Result<Vec<ReplicaBatch>, ApiError> {
    let (start, end) = log.bounds();
    let (state, mut batches) = (replay(store, log, start..end).await?, Vec::new());
    let corrections = state.checkpoint().filter_map(|record| match record {
        // The coordinator of these offsets knows their transaction, and may have decided to commit it.
        GroupRecord::Transaction(TransactionRecord::Pending(..)) if is_at_point => None,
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
    let value = (stored.offset > offset).then(|| stored.lowered_to(offset));
    value.is_some().then_some(GroupRecord::Offset { group, partition, value })
}
