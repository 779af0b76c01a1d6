//! Transactions on the replicas. A transaction with an odd producer epoch is aborted, and any other one is
//! committed. So each batch shows its outcome, and a marker that is written again has the same one.

use super::{ReplicaSimulation, SESSIONS};
use crate::checker::CheckResult;
use bytes::Bytes;
use pyralog_log::{PartitionLog, ReplicaBatch};
use pyralog_model::{
    BatchHeader, Offset, ProducerEpoch, TransactionId, TransactionMarker, TransactionOutcome,
    with_transactional_bit,
};

pub(super) fn is_aborted(batch: &BatchHeader) -> bool {
    batch.is_transactional() && batch.producer_epoch % 2 == 1
}

impl ReplicaSimulation {
    /// A marker, or a batch that is part of a transaction if it has a session.
    pub(super) fn transactional_batch(&mut self) -> (BatchHeader, Bytes) {
        let head = self.replicas[self.chain[0]].log().clone();
        let id = self.rng.below(SESSIONS as u64) as i64;
        if let Some(open) = head.transactions_of(id).0.open.filter(|_| self.rng.percent(70)) {
            let outcome =
                [TransactionOutcome::Commit, TransactionOutcome::Abort][open.epoch as usize % 2];
            let (producer, transaction) =
                (ProducerEpoch { id, epoch: open.epoch }, TransactionId(self.next_id));
            return TransactionMarker { producer, transaction, coordinator: 0, outcome }.encode();
        }
        let (header, batch) = self.batch();
        if header.producer_id < 0 {
            return (header, batch);
        }
        let epoch = head
            .transactions_of(header.producer_id)
            .0
            .open
            .map_or(self.rng.below(2) as i16, |open| open.epoch);
        let mut batch = batch.to_vec();
        batch[51..53].copy_from_slice(&epoch.to_be_bytes());
        let batch = with_transactional_bit(&batch, true);
        (BatchHeader::verify(&batch).expect("the batch is valid"), batch)
    }
}

/// Checks that consumers get exactly the batches of committed transactions and those outside any.
/// `stored` has all batches of the log from `start` on.
pub(super) fn check_visible(
    log: &PartitionLog,
    start: Offset,
    stored: &[ReplicaBatch],
) -> CheckResult {
    let stable = log.stable_end();
    for (at, batch) in stored
        .iter()
        .enumerate()
        .filter(|(_, it)| it.base() >= start && it.end() <= stable && !it.is_empty())
    {
        let (header, base) = (batch.header(), batch.base());
        let is_marker = |it: &ReplicaBatch| {
            it.header().is_control() && it.header().producer_id == header.producer_id
        };
        if header.is_transactional() && !stored[at..].iter().any(is_marker) {
            return Err(format!("the open batch at {base} lies before the stable offset {stable}"));
        }
        let read = log.read(base, 1).map_err(|error| error.to_string())?;
        let is_shown = read.batches.first() == Some(batch.bytes());
        if is_shown == (header.is_control() || is_aborted(header)) {
            return Err(format!("a read {} {header:?}", if is_shown { "shows" } else { "hides" }));
        }
    }
    Ok(())
}
