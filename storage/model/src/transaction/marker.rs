//! The marker that ends a transaction in a partition: Kafka's control batch, with one record and no
//! timestamp.
//!
//! ```text
//!  key    ├─ version 0 u16 ─┼─ outcome u16 ─┤
//!  value  ├─ version 0 u16 ─┼─ 0 u32 ─┼─ transaction id u64 ─┼─ coordinator u32 ─┤
//! ```
//!
//! Integers are big-endian. The header of the batch has the producer, and no sequence number.

use super::{ProducerEpoch, TransactionId, TransactionOutcome};
use crate::batch::{CONTROL, TRANSACTIONAL, with_attributes};
use crate::{BATCH_HEADER_BYTES, BatchBuilder, BatchHeader, find_record};
use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};

const KEY_BYTES: usize = 4;
/// The part of the value that Kafka defines.
const VALUE_PREFIX: [u8; 6] = [0; 6];
const VALUE_BYTES: usize = VALUE_PREFIX.len() + 12;
/// The length of a marker's batch. Seven fields of its record have one byte each.
pub const MARKER_BYTES: usize = BATCH_HEADER_BYTES + 7 + KEY_BYTES + VALUE_BYTES;

/// The end of a transaction, as its coordinator sends it to each participant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionMarker {
    /// The producer that ran the transaction.
    pub producer: ProducerEpoch,
    /// The transaction.
    pub transaction: TransactionId,
    /// The number of its coordinator.
    pub coordinator: u32,
    /// The decision.
    pub outcome: TransactionOutcome,
}

impl TransactionMarker {
    /// The batch, with base offset 0.
    pub fn encode(&self) -> (BatchHeader, Bytes) {
        let key: [u8; KEY_BYTES] = [0, 0, 0, self.outcome as u8];
        let mut value = VALUE_PREFIX.to_vec();
        value.put_u64(self.transaction.0);
        value.put_u32(self.coordinator);
        let mut builder = BatchBuilder::new();
        builder.push(-1, Some(&key), Some(&value), &[]);
        let batch = builder.finish_for(self.producer.id, self.producer.epoch, -1);
        let batch = with_attributes(&batch.expect("it has a record"), TRANSACTIONAL | CONTROL);
        assert_eq!(batch.len(), MARKER_BYTES);
        (BatchHeader::parse(&batch).expect("the builder made the batch"), batch)
    }

    /// The marker in a batch. `None` for any other batch.
    pub fn decode(batch: &[u8]) -> Option<TransactionMarker> {
        let header = BatchHeader::parse(batch).ok().filter(BatchHeader::is_control)?;
        let record = find_record(&header, batch, 0, MARKER_BYTES).ok()??;
        let outcome = match record.key.as_deref()? {
            [0, 0, 0, 0] => TransactionOutcome::Abort,
            [0, 0, 0, 1] => TransactionOutcome::Commit,
            _ => return None,
        };
        let mut value = record.value.filter(|value| value.len() == VALUE_BYTES)?;
        value.advance(VALUE_PREFIX.len());
        let (transaction, coordinator) = (TransactionId(value.get_u64()), value.get_u32());
        Some(TransactionMarker { producer: header.producer(), transaction, coordinator, outcome })
    }
}
