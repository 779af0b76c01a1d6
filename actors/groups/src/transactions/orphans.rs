//! Aborts *orphans*: open transactions that no coordinator will end. They exist only after an operator
//! has accepted a loss of data, which took a marker or the record of a coordinator.
//!
//! A node asks all coordinators about the transactions that were open at two checks in a row. If none has
//! the participant, the transaction is aborted, provided that the same one is still open.

use super::{Transactions, unexpected};
use crate::protocol::*;
use pyralog_behaviour::{ChildSpec, JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_model::{ApiError, ProducerEpoch, TransactionMarker, TransactionOutcome};
use pyralog_shen::PartitionTransaction;
use std::collections::BTreeSet;
use tokio::time::sleep;

/// An open transaction, as a participant on this node knows it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LocalTransaction {
    InPartition(PartitionTransaction),
    InGroup(GroupTransaction),
}

impl LocalTransaction {
    fn producer_id(&self) -> i64 {
        match self {
            LocalTransaction::InPartition(open) => open.producer.id,
            LocalTransaction::InGroup(open) => open.producer,
        }
    }

    /// In a partition, an orphan blocks the later epochs of its producer. In a group they replace it.
    fn is_among(&self, known: &BTreeSet<(Participant, ProducerEpoch)>) -> bool {
        match self {
            LocalTransaction::InPartition(open) => {
                known.contains(&(Participant::Partition(open.partition), open.producer))
            }
            LocalTransaction::InGroup(open) => {
                let with_epoch = |epoch| {
                    (
                        Participant::Group(open.group.clone()),
                        ProducerEpoch { id: open.producer, epoch },
                    )
                };
                known.range(with_epoch(0)..=with_epoch(i16::MAX)).next().is_some()
            }
        }
    }
}

struct OrphansJob {
    transactions: Transactions,
    /// What was open at the last check.
    earlier: BTreeSet<LocalTransaction>,
}

impl PeriodicJob for OrphansJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let open = self.transactions.local_transactions().await;
        let earlier = std::mem::replace(&mut self.earlier, open);
        Ok(self.transactions.abort_orphans(self.earlier.intersection(&earlier).collect()).await?)
    }

    fn pause(&self) -> JobPause {
        JobPause::Exactly(self.transactions.groups.settings().transactions.check_interval)
    }
}

impl Transactions {
    pub(super) fn orphans_child(&self) -> ChildSpec {
        ChildSpec::job("orphans", "orphans", self, |transactions| async move {
            sleep(transactions.groups.settings().transactions.check_interval).await;
            OrphansJob { transactions, earlier: BTreeSet::new() }
        })
    }

    async fn local_transactions(&self) -> BTreeSet<LocalTransaction> {
        let in_partitions = self.shen.records().open_transactions().into_iter();
        let mut open: BTreeSet<_> = in_partitions.map(LocalTransaction::InPartition).collect();
        for response in self.call_running(&TransactionRequest::ListPending).await {
            if let TransactionResponse::Pending(pending) = response {
                open.extend(pending.into_iter().map(LocalTransaction::InGroup));
            }
        }
        open
    }

    async fn abort_orphans(&self, old: Vec<&LocalTransaction>) -> Result<(), ApiError> {
        if old.is_empty() {
            return Ok(());
        }
        let producers = old.iter().map(|it| it.producer_id()).collect();
        let mut known = BTreeSet::new();
        for response in self.call_all(&TransactionRequest::FindParticipants(producers)).await? {
            let TransactionResponse::Participants(found) = response else {
                return Err(unexpected(&response).into());
            };
            known.extend(found.into_iter().map(|(producer, participant)| (participant, producer)));
        }
        let (still_open, mut result) = (self.local_transactions().await, Ok(()));
        for orphan in old.into_iter().filter(|it| still_open.contains(it) && !it.is_among(&known)) {
            tracing::warn!(?orphan, "no coordinator knows this transaction, so it is aborted");
            result = result.and(self.abort_orphan(orphan).await);
        }
        result
    }

    async fn abort_orphan(&self, orphan: &LocalTransaction) -> Result<(), ApiError> {
        match orphan {
            LocalTransaction::InPartition(open) => self.shen.records().abort_orphan(*open).await,
            LocalTransaction::InGroup(GroupTransaction { group, producer, transaction }) => {
                // A group stores neither the epoch nor the coordinator.
                let producer = ProducerEpoch { id: *producer, epoch: 0 };
                let marker = TransactionMarker {
                    producer,
                    transaction: *transaction,
                    coordinator: 0,
                    outcome: TransactionOutcome::Abort,
                };
                self.write_marker(marker, &Participant::Group(group.clone())).await
            }
        }
    }
}
