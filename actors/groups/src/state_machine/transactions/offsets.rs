//! A group as a participant of transactions. The offsets of a transaction are *pending* until its marker.

use super::AfterTransactionWrite;
use crate::coordinator_slot::overloaded;
use crate::mutation::GroupMutation;
use crate::protocol::*;
use crate::record::{GroupRecord, PendingChange, TransactionRecord};
use crate::state_machine::context::{AfterWrite, not_written};
use crate::state_machine::group::Group;
use crate::state_machine::{CallerId, GroupCoordinator, GroupResponse};
use pyralog_model::{TransactionId, TransactionMarker};
use std::collections::{BTreeMap, BTreeSet};

impl GroupCoordinator {
    /// `transaction` is the consent of the producer's coordinator.
    pub(in crate::state_machine) fn commit_in_transaction(
        &mut self,
        caller: CallerId,
        commit: CommitOffsets,
        producer: i64,
        transaction: TransactionId,
    ) {
        if let Err(error) = self.check_transactional_commit(&commit) {
            return self.context.respond_error(caller, error);
        }
        let group = commit.group;
        let transaction = self.with_planted_bug(&group, producer, transaction);
        let (offsets, results) = self.accept_offsets(&group, commit.offsets);
        let change = PendingChange::Add(transaction, offsets.into_iter().collect());
        let record = TransactionRecord::Pending(group.clone(), producer, change);
        let then = AfterTransactionWrite::OffsetsAdded(
            caller,
            GroupTransaction { group, producer, transaction },
            results,
        );
        self.transactions.offset_writes += 1;
        self.context.write_transaction_record(record, then);
    }

    /// Unlike a plain commit, this one need not name a member, and may come while members wait for their
    /// assignments. The next owner of a partition waits for the pending offset (KIP-447).
    fn check_transactional_commit(&mut self, commit: &CommitOffsets) -> Result<(), GroupError> {
        if self.stored.transactions.bytes >= self.context.settings.transactions.state_bytes_max {
            return Err(overloaded());
        }
        let names_member = commit.generation >= 0 || !commit.member.is_empty();
        match self.check_commit(commit) {
            Err(GroupError::RebalanceInProgress) => Ok(()),
            Err(GroupError::UnknownMember) if !names_member => Ok(()),
            // Producers know only the error of the classic protocol.
            Err(GroupError::StaleMemberEpoch) => Err(GroupError::IllegalGeneration),
            checked => checked,
        }
    }

    /// `results` is `None` after a refused write.
    pub(super) fn offsets_added(
        &mut self,
        caller: CallerId,
        added: GroupTransaction,
        results: Option<Vec<Result<(), GroupError>>>,
    ) {
        self.transactions.offset_writes -= 1;
        let open = self.stored.transactions.open_in_group(&added.group, added.producer);
        let is_open = open == Some(added.transaction);
        // If the marker came first, the producer repeats the request, and its coordinator names the cause.
        self.context.respond(
            caller,
            results.filter(|_| is_open).map(GroupResponse::Results).ok_or_else(not_written),
        );
    }

    pub(super) fn end_offsets(
        &mut self,
        caller: CallerId,
        group: String,
        marker: &TransactionMarker,
    ) {
        let change = PendingChange::End(
            self.with_planted_bug(&group, marker.producer.id, marker.transaction),
            marker.outcome,
            self.context.now.wall.latest.0,
        );
        let record = TransactionRecord::Pending(group.clone(), marker.producer.id, change);
        self.context
            .write_transaction_record(record, AfterTransactionWrite::OffsetsEnded(caller, group));
    }

    pub(super) fn offsets_ended(&mut self, caller: CallerId, name: &str) {
        // A group that had only pending offsets is not loaded, and expires early.
        if self.stored.group(name).is_some() && !self.groups.contains_key(name) {
            self.groups.insert(name.to_owned(), Group::new(name, self.context.now.wall.latest));
        }
        self.context.respond_transaction(caller, Ok(TransactionResponse::Done));
    }

    /// The records that keep older pending offsets from undoing a plain commit or a deletion.
    pub(in crate::state_machine) fn supersede_pending(
        &self,
        group: &str,
        is_changed: impl Fn(&TopicPartition) -> bool,
    ) -> Vec<GroupRecord> {
        let mut superseded: BTreeMap<i64, Vec<TopicPartition>> = BTreeMap::new();
        for (producer, partition) in self.pending_partitions(group).filter(|(_, it)| is_changed(it))
        {
            superseded.entry(producer).or_default().push(partition.clone());
        }
        let record = |(producer, partitions)| {
            TransactionRecord::Pending(
                group.to_owned(),
                producer,
                PendingChange::Supersede(partitions),
            )
        };
        superseded.into_iter().map(record).map(GroupRecord::Transaction).collect()
    }

    pub(super) fn find_unstable(&self, group: &str) -> TransactionResponse {
        let partitions: BTreeSet<_> =
            self.pending_partitions(group).map(|(_, it)| it.clone()).collect();
        TransactionResponse::Unstable(partitions)
    }

    pub(super) fn list_pending(&self) -> TransactionResponse {
        let open =
            self.stored.transactions.pending.iter().filter_map(|((group, producer), pending)| {
                let transaction = pending.open.as_ref()?.0;
                Some(GroupTransaction { group: group.clone(), producer: *producer, transaction })
            });
        TransactionResponse::Pending(open.collect())
    }

    pub(super) fn expire_markers(&mut self, oldest_ms: i64) {
        let idle = self
            .stored
            .transactions
            .pending
            .iter()
            .filter(|(_, it)| it.open.is_none() && it.last_marker_ms <= oldest_ms);
        let expired = idle.map(|((group, producer), _)| {
            TransactionRecord::Pending(group.clone(), *producer, PendingChange::Expire)
        });
        let records: Vec<_> = expired.map(GroupRecord::Transaction).collect();
        if !records.is_empty() {
            self.context.write(records, AfterWrite::Nothing);
        }
    }

    /// `LateGroupMessagesCount` takes any message for one of the open transaction.
    fn with_planted_bug(&self, group: &str, producer: i64, sent: TransactionId) -> TransactionId {
        let open = || self.stored.transactions.open_in_group(group, producer);
        self.context.has(GroupMutation::LateGroupMessagesCount).then(open).flatten().unwrap_or(sent)
    }

    /// The partitions with pending offsets and their producer ids, also those that are being written.
    fn pending_partitions<'a>(
        &'a self,
        name: &'a str,
    ) -> impl Iterator<Item = (i64, &'a TopicPartition)> {
        let stored = self.stored.transactions.pending_of(name);
        let stored = stored
            .flat_map(|(producer, pending)| pending.partitions().map(move |it| (producer, it)));
        // Each plain commit comes here, so the writes are searched only if one of them adds offsets.
        let writes =
            self.context.pending_records().take_while(|_| self.transactions.offset_writes > 0);
        let written = writes.filter_map(move |record| match record {
            GroupRecord::Transaction(TransactionRecord::Pending(
                group,
                producer,
                PendingChange::Add(_, offsets),
            )) if group == name => Some(offsets.keys().map(|partition| (*producer, partition))),
            _ => None,
        });
        stored.chain(written.flatten())
    }
}
