//! The identities of transactions, and what a reader may see of them.

mod marker;

pub use marker::{MARKER_BYTES, TransactionMarker};

use crate::PartitionId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The number of a transaction. It is unique in the cluster, and the numbers of one coordinator
/// increase. The default is below all of them.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct TransactionId(pub u64);

/// Kafka's producer id with one of its epochs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ProducerEpoch {
    /// The producer id.
    pub id: i64,
    /// A higher epoch fences all lower ones.
    pub epoch: i16,
}

/// The ids that a coordinator has leased from the Obelisks, and has not used.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdBlocks {
    /// Producer ids.
    pub producers: Range<u64>,
    /// Transaction ids.
    pub transactions: Range<u64>,
}

impl IdBlocks {
    /// The producer ids of a new block.
    pub const PRODUCERS: u32 = 1_000_000;
    /// The transaction ids of a new block.
    pub const TRANSACTIONS: u32 = 100_000_000;

    /// True if less than half of a block is left.
    pub fn are_low(&self) -> bool {
        let is_low = |block: &Range<u64>, size: u32| block.end < block.start + u64::from(size / 2);
        is_low(&self.producers, IdBlocks::PRODUCERS)
            || is_low(&self.transactions, IdBlocks::TRANSACTIONS)
    }
}

/// How a transaction ends. The numbers are those of Kafka's control records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransactionOutcome {
    /// No reader gets its records.
    Abort = 0,
    /// Its records and offsets become visible.
    Commit = 1,
}

/// Where a read ends. No read returns the records of a transaction after its abort marker.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Isolation {
    /// At the last stable offset, before the oldest open transaction.
    #[default]
    ReadCommitted,
    /// At the high watermark. The read includes open transactions.
    ReadUncommitted,
}

/// The decisions of the coordinators at one moment. A query shows the transactions that were committed
/// then, and hides all others in every partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionSnapshot {
    /// For each coordinator, the first id that had not begun.
    pub next_ids: BTreeMap<u32, TransactionId>,
    /// The transactions that were open, or were being aborted.
    pub uncommitted: BTreeSet<TransactionId>,
    /// The commits whose markers may be missing, by partition and producer id.
    pub committing: BTreeMap<(PartitionId, i64), TransactionId>,
}

impl TransactionSnapshot {
    /// Adds the snapshot of other coordinators.
    pub fn merge(&mut self, other: TransactionSnapshot) {
        self.next_ids.extend(other.next_ids);
        self.uncommitted.extend(other.uncommitted);
        self.committing.extend(other.committing);
    }

    /// False if the transaction was committed, or was aborted in all of its partitions.
    pub fn hides(&self, coordinator: u32, id: TransactionId) -> bool {
        let has_begun = self.next_ids.get(&coordinator).is_some_and(|next| id < *next);
        id != TransactionId::default() && (!has_begun || self.uncommitted.contains(&id))
    }
}
