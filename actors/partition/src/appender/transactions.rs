//! Checks the batches and markers of transactions, also against the appends in flight.
//!
//! An append in flight may still be refused. Every append behind it is then refused too, so it is safe to
//! accept by the state that they will leave.

use pyralog_log::{
    BatchAdmission, PartitionLog, ProducerTransactions, SessionBatch, TransactionRules,
};
use pyralog_model::{ApiError, ErrorCode, Offset, ProducerEpoch, TransactionId, TransactionMarker};
use std::collections::{BTreeMap, HashMap};

/// An append that is no plain one. Most are part of a transaction.
#[derive(Debug, Clone, Copy)]
pub(super) enum AppendKind {
    /// A batch, with the consent of the coordinator if the caller has asked for it.
    Batch(Option<TransactionId>),
    Marker(TransactionMarker),
    /// Aborts the transaction that begins at this offset, if it is still open.
    OrphanMarker(TransactionMarker, Offset),
    /// Records of a coordinator that decide transactions.
    Decisions,
    /// Batches of a mirror.
    AtOwnOffsets,
    /// A batch with an idempotency key. Its producer epoch is a number of partitions that may be outdated.
    Tentative,
}

/// The decision about a marker.
pub(super) enum MarkerDecision {
    Append,
    /// The log has a marker for its transaction before this offset.
    StoredBefore(Offset),
    /// The decision depends on the appends in flight.
    Wait,
}

/// By producer id: the state if all appends in flight succeed, and the end of the last of them.
#[derive(Debug, Default)]
pub(super) struct InFlightTransactions(HashMap<i64, (ProducerTransactions, Offset)>);

impl InFlightTransactions {
    pub(super) fn admit_batch(
        &self,
        log: &PartitionLog,
        producer: ProducerEpoch,
        consent: Option<TransactionId>,
    ) -> BatchAdmission {
        TransactionRules::default().admit_batch(
            &self.state(log, producer.id),
            producer.epoch,
            consent,
        )
    }

    /// Adds a batch that will be queued, or refuses it. A producer repeats a refused batch, and its
    /// coordinator is asked then.
    pub(super) fn add_batch(
        &mut self,
        log: &PartitionLog,
        batch: &SessionBatch,
        consent: Option<TransactionId>,
    ) -> Result<(), ApiError> {
        let mut state = self.state(log, batch.session);
        let problem = match TransactionRules::default().admit_batch(&state, batch.epoch, consent) {
            BatchAdmission::Accepted => {
                let end = batch.base_offset.plus(batch.records.into());
                state.add_batch(batch.epoch, batch.base_offset, end);
                self.insert(log, batch.session, state, end);
                return Ok(());
            }
            BatchAdmission::NeedsConsent => "the transaction of this batch has ended",
            BatchAdmission::OtherEpochIsOpen => {
                "a transaction of another epoch of this producer is still open"
            }
        };
        Err(ApiError::new(ErrorCode::Unavailable, format!("{problem}; nothing was stored")))
    }

    /// Adds a marker that will be queued at `offset`, unless it is a duplicate. `orphan` is the first
    /// offset of the only transaction that it may end.
    pub(super) fn add_marker(
        &mut self,
        log: &PartitionLog,
        marker: TransactionMarker,
        orphan: Option<Offset>,
        offset: Offset,
    ) -> MarkerDecision {
        let is_needed = |state: &ProducerTransactions| match orphan {
            Some(first) => state.open.is_some_and(|open| open.first == first),
            None => TransactionRules::default().admits_marker(state, &marker),
        };
        let producer = marker.producer.id;
        let mut state = self.state(log, producer);
        if is_needed(&state) {
            state.add_marker(marker, offset);
            self.insert(log, producer, state, offset.plus(1));
            return MarkerDecision::Append;
        }
        match log.transactions_of(producer) {
            (stored, _) if is_needed(&stored) => MarkerDecision::Wait,
            (_, end) => MarkerDecision::StoredBefore(end),
        }
    }

    /// Applies the appends in flight to the first offsets of the log's open transactions.
    pub(super) fn update_open(&self, open: &mut BTreeMap<i64, Offset>) {
        for (producer, (state, _)) in &self.0 {
            match state.open {
                Some(transaction) => open.insert(*producer, transaction.first),
                None => open.remove(producer),
            };
        }
    }

    /// Call this when all appends in flight are decided.
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    fn state(&self, log: &PartitionLog, producer: i64) -> ProducerTransactions {
        let (stored, stored_end) = log.transactions_of(producer);
        self.0
            .get(&producer)
            .filter(|(_, end)| *end > stored_end)
            .map_or(stored, |(state, _)| *state)
    }

    fn insert(
        &mut self,
        log: &PartitionLog,
        producer: i64,
        state: ProducerTransactions,
        end: Offset,
    ) {
        if self.0.len() == self.0.capacity() {
            let stored_end = log.end();
            self.0.retain(|_, (_, end)| *end > stored_end);
        }
        self.0.insert(producer, (state, end));
    }
}
