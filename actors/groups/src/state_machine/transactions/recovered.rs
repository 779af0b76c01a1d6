//! Answers the leaders of partitions that were recovered or restored, and holds queries back after the
//! coordinator's own recovery.

use super::AfterTransactionWrite;
use crate::lost_offsets::{EarlierLosses, Lowering, committed_offsets};
use crate::protocol::{
    Participant, ProducerHistory, RecoveredEnds, TopicPartition, TransactionError,
    TransactionResponse,
};
use crate::record::{
    GroupRecord, PendingChange, StoredOffset, TransactionRecord, TransactionState,
};
use crate::state_machine::context::AfterWrite;
use crate::state_machine::{CallerId, GroupCoordinator};
use crate::stored_state::StoredTransactions;
use pyralog_model::{ApiError, ErrorCode, LogNumber, PartitionId, TransactionOutcome};
use std::collections::{BTreeMap, BTreeSet};

impl GroupCoordinator {
    pub(super) fn find_unfinished(&self, producers: &BTreeSet<i64>) -> TransactionResponse {
        let history = |name: &String| {
            let stored = self.transaction(name)?;
            let unfinished = stored.unfinished.as_ref()?;
            producers.contains(&unfinished.producer.id).then(|| ProducerHistory {
                name: name.clone(),
                coordinator: self.transactions.number,
                unfinished: unfinished.clone(),
                state: stored.state,
                aborts: self.stored.transactions.aborts.of(name),
            })
        };
        TransactionResponse::Unfinished(self.unfinished_names().filter_map(history).collect())
    }

    /// Partitions can have commits that a recovered coordinator has forgotten. Its snapshot would hide those with
    /// later ids until it has a new block, and those that it takes for open until their aborts have ended.
    pub(super) fn check_no_commit_is_forgotten(&self) -> Result<(), ApiError> {
        let is_doubtful = |name: &String| {
            self.transaction(name).is_some_and(|it| {
                it.producer.epoch == StoredTransactions::FENCED_EPOCH
                    && it.state == TransactionState::Ending(TransactionOutcome::Abort)
            })
        };
        let message = if self.stored.transactions.ids.transactions.is_empty() {
            "a new or recovered coordinator waits for ids; start an Obelisk"
        } else if self.unfinished_names().any(is_doubtful) {
            "a recovered coordinator waits for the partitions of its open transactions; see `pyralog status`"
        } else {
            return Ok(());
        };
        Err(ApiError::new(ErrorCode::Unavailable, message))
    }

    /// Lets the open transactions that may have lost records time out now. A partition that has lost all records of a
    /// transaction does not know of it.
    pub(super) fn abort_incomplete(&mut self, recovered: &RecoveredEnds) {
        let mut lost_before_ms = BTreeMap::new();
        for (TopicPartition { partition, .. }, end) in &recovered.ends {
            let of = |log: &LogNumber| Participant::Partition(PartitionId::new(log.0, *partition));
            lost_before_ms.extend(end.lost_before_ms.map(|ms| (of(&end.log), ms)));
            lost_before_ms.extend(end.earlier_logs.keys().map(|log| (of(log), i64::MAX)));
        }
        let is_incomplete = |name: &&String| {
            let stored = self.transaction(name).filter(|it| it.state == TransactionState::Ongoing);
            stored.and_then(|it| it.unfinished.as_ref()).is_some_and(|open| {
                open.participants.iter().any(|it| lost_before_ms.get(it) > Some(&open.started_ms))
            })
        };
        for name in Vec::from_iter(self.unfinished_names().filter(is_incomplete).cloned()) {
            self.transactions.running(&name).due = Some(self.context.now.monotonic);
            self.advance_transaction(&name);
        }
    }

    /// Lowers the offsets that lie after these ends. Their groups would otherwise skip new records.
    pub(super) fn lower_offsets(&mut self, caller: CallerId, recovered: &EarlierLosses) {
        // The offsets of transactions are read only from the stored state.
        if self.context.pending_records().any(|it| self.may_commit_offsets(it, recovered)) {
            return self.context.respond_transaction(caller, Err(TransactionError::Concurrent));
        }
        let Lowering { records, lowered } = Lowering::new(
            &self.stored,
            self.offsets_after_writes(recovered),
            |partition, stored| recovered.lower(partition, stored),
        );
        if records.is_empty() {
            let response = TransactionResponse::Lowered(lowered);
            return self.context.respond_transaction(caller, Ok(response));
        }
        let then = AfterTransactionWrite::OffsetsLowered(caller, lowered);
        self.context.write(records, AfterWrite::Transaction(then));
    }

    /// The offsets of these partitions by group, when the writes in flight are done.
    fn offsets_after_writes(
        &self,
        recovered: &EarlierLosses,
    ) -> BTreeMap<(&String, &TopicPartition), &StoredOffset> {
        let stored = committed_offsets(&self.stored);
        let mut offsets: BTreeMap<_, _> =
            stored.filter(|((_, partition), _)| recovered.0.contains_key(partition)).collect();
        for record in self.context.pending_records() {
            if let GroupRecord::Offset { group, partition, value } = record {
                match value {
                    Some(offset) => offsets.insert((group, partition), offset),
                    None => offsets.remove(&(group, partition)),
                };
            }
        }
        offsets
    }

    /// True if the record changes the offsets that a transaction has for one of these partitions.
    fn may_commit_offsets(&self, record: &GroupRecord, recovered: &EarlierLosses) -> bool {
        let GroupRecord::Transaction(TransactionRecord::Pending(group, producer, change)) = record
        else {
            return false;
        };
        let is_recovered = |partition| recovered.0.contains_key(partition);
        let stored = self.stored.transactions.pending.get(&(group.clone(), *producer));
        stored.is_some_and(|pending| pending.partitions().any(is_recovered))
            || matches!(change, PendingChange::Add(_, added) if added.keys().any(is_recovered))
    }
}
