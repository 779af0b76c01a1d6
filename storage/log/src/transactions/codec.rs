//! The transactions at the end of a `.sessions` file of version 2.
//!
//! ```text
//!  ├─ end 8 ─┼─ open 8 ─┼─ markers 8 ─┼─ aborted 8 ─┤ (32), then these numbers of
//!  open      ├─ producer 8 ─┼─ epoch 2 ─┼─ first 8 ─┼─ end 8 ─┤ (26)
//!  markers   ├─ producer 8 ─┼─ epoch 2 ─┼─ transaction 8 ─┼─ coordinator 4 ─┼─ outcome 1 ─┼─ …
//!            … ─ offset 8 ─┼─ first 8 ─┼─ previous transaction 8 ─┤ (47)
//!  aborted   ├─ producer 8 ─┼─ first 8 ─┼─ offset of the marker 8 ─┤ (24)
//! ```
//!
//! Integers are little-endian. Each list is sorted by producer id.

use super::{LastMarker, OpenTransaction, StoredMarker, TransactionTable};
use bytes::{Buf, BufMut};
use pyralog_model::{Offset, ProducerEpoch, TransactionId, TransactionMarker, TransactionOutcome};

pub(crate) fn encode(table: &TransactionTable, bytes: &mut Vec<u8>) {
    bytes.put_u64_le(table.end.0);
    for count in [table.open.len(), table.last_markers.len(), table.aborted.len()] {
        bytes.put_u64_le(count as u64);
    }
    for (producer, open) in &table.open {
        bytes.put_i64_le(*producer);
        bytes.put_i16_le(open.epoch);
        bytes.put_u64_le(open.first.0);
        bytes.put_u64_le(open.end.0);
    }
    for StoredMarker { marker, offset, first, previous } in table.last_markers() {
        bytes.put_i64_le(marker.producer.id);
        bytes.put_i16_le(marker.producer.epoch);
        bytes.put_u64_le(marker.transaction.0);
        bytes.put_u32_le(marker.coordinator);
        bytes.put_u8(marker.outcome as u8);
        [offset.0, first.0, previous.0].into_iter().for_each(|number| bytes.put_u64_le(number));
    }
    for (producer, offsets) in table.aborted.iter() {
        bytes.put_i64_le(producer);
        bytes.put_u64_le(offsets.start.0);
        bytes.put_u64_le(offsets.end.0);
    }
}

/// `None` unless `bytes` is exactly one table.
pub(crate) fn decode(mut bytes: &[u8]) -> Option<TransactionTable> {
    let bytes = &mut bytes;
    let mut table = TransactionTable { end: Offset(number(bytes)?), ..TransactionTable::default() };
    let (open, markers, aborted) = (number(bytes)?, number(bytes)?, number(bytes)?);
    for _ in 0..open {
        let ProducerEpoch { id, epoch } = producer(bytes)?;
        let (first, end) = (Offset(number(bytes)?), Offset(number(bytes)?));
        table.open.insert(id, OpenTransaction { epoch, first, end });
    }
    for _ in 0..markers {
        let stored = stored_marker(bytes)?;
        table
            .last_markers
            .insert(stored.marker.producer.id, LastMarker { stored, idle_since: None });
    }
    for _ in 0..aborted {
        let producer = bytes.try_get_i64_le().ok()?;
        table.aborted.insert(producer, Offset(number(bytes)?)..Offset(number(bytes)?));
    }
    bytes.is_empty().then_some(table)
}

fn stored_marker(bytes: &mut &[u8]) -> Option<StoredMarker> {
    let marker = TransactionMarker {
        producer: producer(bytes)?,
        transaction: TransactionId(number(bytes)?),
        coordinator: bytes.try_get_u32_le().ok()?,
        outcome: match bytes.try_get_u8().ok()? {
            0 => TransactionOutcome::Abort,
            1 => TransactionOutcome::Commit,
            _ => return None,
        },
    };
    let (offset, first) = (Offset(number(bytes)?), Offset(number(bytes)?));
    Some(StoredMarker { marker, offset, first, previous: TransactionId(number(bytes)?) })
}

fn producer(bytes: &mut &[u8]) -> Option<ProducerEpoch> {
    Some(ProducerEpoch { id: bytes.try_get_i64_le().ok()?, epoch: bytes.try_get_i16_le().ok()? })
}

fn number(bytes: &mut &[u8]) -> Option<u64> {
    bytes.try_get_u64_le().ok()
}
