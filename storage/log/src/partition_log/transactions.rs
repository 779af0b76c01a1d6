//! The open transactions of a partition, and its *last stable offset*: the first offset of the oldest
//! transaction whose marker is not committed.
//!
//! A marker states a durable decision, so it is true also before it is committed. The last stable offset
//! waits for the commit only so that it does not go back on the next leader.

use super::{LogView, PartitionLog};
use crate::{OpenTransaction, ProducerTransactions, StoredMarker};
use pyralog_model::{BatchHeader, Offset, TransactionSnapshot};
use std::collections::BTreeMap;
use std::ops::Range;

/// A query that is planned while more markers arrive may have to ask the coordinators again.
const RECENT_MARKERS_MAX: usize = 1_024;

/// A producer that has written to a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ActiveProducer {
    /// The producer id.
    pub id: i64,
    /// The epoch of its last batch.
    pub epoch: i16,
    /// The sequence number of its last record.
    pub last_sequence: i32,
    /// The first offset of its open transaction.
    pub transaction_start: Option<Offset>,
}

/// The committed records from the last stable offset on, at one instant.
#[derive(Debug)]
pub struct UnstableRecords {
    /// Their offsets.
    pub offsets: Range<Offset>,
    /// The producer id and the first offset of each transaction without a committed marker.
    transactions: Vec<(i64, Offset)>,
}

impl UnstableRecords {
    /// True if the transaction of this batch had not ended.
    pub fn is_undecided(&self, batch: &BatchHeader) -> bool {
        let base = Offset(batch.base_offset as u64);
        batch.is_transactional()
            && self
                .transactions
                .iter()
                .any(|(id, first)| *id == batch.producer_id && *first <= base)
    }
}

impl PartitionLog {
    /// The records that `read` does not return yet.
    pub fn unstable_records(&self) -> UnstableRecords {
        self.view(|view| UnstableRecords {
            offsets: view.stable_end()..view.committed_end(),
            transactions: view.unstable_transactions().collect(),
        })
    }

    /// The last stable offset. Without open transactions it is the end of the committed records.
    pub fn stable_end(&self) -> Offset {
        self.view(LogView::stable_end)
    }

    /// True if a marker or a batch of a transaction lies at or after the first offset that clients can read.
    pub fn has_transactions(&self) -> bool {
        let start = self.visible_start();
        self.transactions_end() > start
    }

    /// The offset after the last marker or batch of a transaction. Zero if this replica never had one.
    pub fn transactions_end(&self) -> Offset {
        self.view(|view| view.sessions.transactions.end)
    }

    /// The transactions of a producer, and the end of the log at that time.
    pub fn transactions_of(&self, producer: i64) -> (ProducerTransactions, Offset) {
        self.view(|view| (view.transactions_of(producer), view.end))
    }

    /// The open transactions with their producer ids.
    pub fn open_transactions(&self) -> Vec<(i64, OpenTransaction)> {
        self.view(|view| view.open_transactions().collect())
    }

    /// The producers that have a session, in no order.
    pub fn active_producers(&self) -> Vec<ActiveProducer> {
        self.view(|view| {
            let producers = view.sessions.iter().map(|(id, session)| ActiveProducer {
                id,
                epoch: session.epoch(),
                last_sequence: session.last_sequence(),
                transaction_start: view.transactions_of(id).open.map(|open| open.first),
            });
            producers.collect()
        })
    }

    /// For each producer id, the offset from which the snapshot hides its batches. `None` if the snapshot
    /// is so old that the partition no longer knows that.
    pub fn hidden_by(&self, snapshot: &TransactionSnapshot) -> Option<BTreeMap<i64, Offset>> {
        self.view(|view| {
            let mut hidden = BTreeMap::new();
            for (producer, open) in view.open_transactions() {
                let commit = snapshot.committing.get(&(self.id, producer));
                if commit.is_none_or(|id| *id <= view.transactions_of(producer).last_id()) {
                    hidden.insert(producer, open.first);
                }
            }
            for last in view.sessions.transactions.last_markers() {
                let (producer, coordinator) = (last.marker.producer.id, last.marker.coordinator);
                if snapshot.hides(coordinator, last.marker.transaction) {
                    let recent = view
                        .recent_markers
                        .iter()
                        .rev()
                        .filter(|it| it.marker.producer.id == producer);
                    let mut newest_first = [last].into_iter().chain(recent);
                    let oldest =
                        newest_first.find(|it| !snapshot.hides(coordinator, it.previous))?;
                    hidden.insert(producer, oldest.first);
                }
            }
            Some(hidden)
        })
    }
}

impl LogView {
    pub(crate) fn stable_end(&self) -> Offset {
        let committed = self.committed_end();
        let firsts = self.unstable_transactions().map(|(_, first)| self.first_remaining(first));
        firsts.fold(committed, Offset::min)
    }

    /// The producer id and the first offset of each transaction without a committed marker.
    pub(super) fn unstable_transactions(&self) -> impl Iterator<Item = (i64, Offset)> {
        let committed = self.committed_end();
        let ending = self.recent_markers.iter().rev().take_while(move |it| it.offset >= committed);
        let open = self.open_transactions().map(|(producer, open)| (producer, open.first));
        open.chain(ending.map(|it| (it.marker.producer.id, it.first)))
    }

    pub(super) fn remember_marker(&mut self, marker: StoredMarker) {
        if self.recent_markers.len() == RECENT_MARKERS_MAX {
            self.recent_markers.pop_front();
        }
        self.recent_markers.push_back(marker);
    }

    fn open_transactions(&self) -> impl Iterator<Item = (i64, OpenTransaction)> {
        let open = self.sessions.transactions.open.iter();
        open.filter(|(_, open)| self.has_records_of(open))
            .map(|(producer, open)| (*producer, *open))
    }

    pub(super) fn transactions_of(&self, producer: i64) -> ProducerTransactions {
        let state = self.sessions.transactions.of_producer(producer);
        ProducerTransactions { open: state.open.filter(|open| self.has_records_of(open)), ..state }
    }

    /// Keeps the last stable offset from going back when a transaction without records gets a new one.
    pub(super) fn forget_removed_transaction(&mut self, producer: i64) {
        if self.transactions_of(producer).open.is_none() {
            self.sessions.transactions.open.remove(&producer);
        }
    }

    /// A transaction before the log start holds no reader. Its marker may have been removed before this
    /// replica copied it.
    fn has_records_of(&self, open: &OpenTransaction) -> bool {
        open.end > self.log_start
    }
}
