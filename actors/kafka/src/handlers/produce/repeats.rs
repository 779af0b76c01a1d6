//! Checks that a batch with known sequence numbers has the records that are stored under them.
//!
//! After a request without an answer, kafkajs gives its sequence numbers to the next `send`, which may have other
//! records or belong to another transaction. Kafka acknowledges that batch as a repeat, and its records are lost.

use super::ProduceError;
use crate::client_warnings::ClientLimit;
use crate::context::{ConnectionAddresses, KafkaContext};
use crate::kafka_errors::OUT_OF_ORDER_SEQUENCE_NUMBER;
use bytes::Bytes;
use pyralog_model::{
    BATCH_RECORDS_BYTES_MAX, BatchHeader, Isolation, Offset, PartitionId, Record, decode_records,
};
use pyralog_shen::Records;
use std::hash::{DefaultHasher, Hash, Hasher};

/// `sent` begins with the batch, and `offset` is that of the stored one.
pub(super) async fn check_repeat(
    context: &KafkaContext,
    addresses: ConnectionAddresses,
    records: &Records,
    id: PartitionId,
    offset: Offset,
    sent: Bytes,
) -> Result<(), ProduceError> {
    // A batch of an aborted transaction is read as an empty one.
    let records = records.with_isolation(Isolation::ReadUncommitted);
    let stored = records.read(id, offset, 1).await?.batches.into_iter().next().unwrap_or_default();
    let _permit = context.acquire_decompression().await;
    let compare = move || contents(&stored).is_some_and(|stored| Some(stored) == contents(&sent));
    if tokio::task::spawn_blocking(compare).await.unwrap_or(false) {
        return Ok(());
    }
    let message = "a batch is refused, because its producer has used the same sequence numbers for other \
                   records; kafkajs does that after a failure, so create a new producer";
    context.warnings.warn(addresses.client.ip(), ClientLimit::ReusedSequence, message);
    Err(ProduceError::with_message(OUT_OF_ORDER_SEQUENCE_NUMBER, message))
}

/// A hash of the records without their timestamps, which kafkajs sets again for each attempt.
fn contents(batch: &Bytes) -> Option<u64> {
    let (header, mut hasher) = (BatchHeader::parse(batch).ok()?, DefaultHasher::new());
    for record in decode_records(&header, batch, BATCH_RECORDS_BYTES_MAX).ok()? {
        let Record { key, value, headers, .. } = record.ok()?;
        (key, value, headers.len()).hash(&mut hasher);
        headers.iter().for_each(|header| (&header.key, &header.value).hash(&mut hasher));
    }
    Some(hasher.finish())
}
