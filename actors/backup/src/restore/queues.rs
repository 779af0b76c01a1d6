//! Applies the corrections of share groups to a restored partition of their state.

use pyralog_directory::Directory;
use pyralog_log::{PartitionLog, ReplicaBatch};
use pyralog_model::{
    ApiError, BATCH_RECORDS_BYTES_MAX, BatchBuilder, ErrorCode, Offset, decode_records,
};
use pyralog_partition::StoreHandle;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

const READ_BYTES: usize = 1 << 20;

/// Gets the key and the value of a record. Returns its new value, if it needs one.
type CorrectRecord = fn(&Directory, &[u8], &[u8]) -> Option<Vec<u8>>;

/// What a restore must know of the state of share groups.
#[derive(Clone, Copy)]
pub struct QueueStates {
    /// The name of their internal log.
    pub log: &'static str,
    /// It is called when the logs of users are filled.
    pub correct: CorrectRecord,
}

/// The batches that continue a restored partition of `__share_group_state`.
pub(super) async fn queue_corrections(
    store: &StoreHandle,
    log: &Arc<PartitionLog>,
    directory: &Directory,
    correct: CorrectRecord,
) -> Result<Vec<ReplicaBatch>, ApiError> {
    let (mut from, mut corrected) = (log.bounds().0, BTreeMap::new());
    while from < log.end() {
        let read = store.read_log(log, move |log| log.read_for_replica(from, READ_BYTES)).await?;
        from = read.batches.last().ok_or_else(|| corrupt("a read has no batch"))?.end();
        for batch in read.batches {
            let records = decode_records(batch.header(), batch.bytes(), BATCH_RECORDS_BYTES_MAX);
            for record in records.map_err(corrupt)? {
                let record = record.map_err(corrupt)?;
                let key = record.key.unwrap_or_default();
                match record.value.and_then(|value| correct(directory, &key, &value)) {
                    Some(value) => corrected.insert(key, value),
                    None => corrected.remove(&key),
                };
            }
        }
    }
    let batches = (log.end().0..).zip(corrected).map(|(base, (key, value))| {
        let mut builder = BatchBuilder::new();
        builder.push(store.clock().wall().0, Some(&key), Some(&value), &[]);
        let batch = builder.finish().expect("it has a record");
        Ok(ReplicaBatch::placed(&batch, Offset(base), log.last_epoch())?)
    });
    batches.collect()
}

fn corrupt(error: impl Display) -> ApiError {
    let message = format!("the state of the share groups cannot be read: {error}");
    ApiError::new(ErrorCode::StorageCorrupt, message)
}
