//! The records of `__groups` about transactions. All have the same key, and the value is a
//! [`TransactionRecord`] in postcard. They need feature level 6.

use super::StoredOffset;
use crate::protocol::{Participant, TopicPartition};
use pyralog_model::{IdBlocks, ProducerEpoch, TransactionId, TransactionOutcome};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A change of the stored transactions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransactionRecord {
    /// The state of a transactional id; `None` if it has expired.
    Transaction(String, Option<Box<StoredTransaction>>),
    /// Replaces each block of the coordinator that is lower.
    Ids(IdBlocks),
    /// A change of the pending offsets of a group and a producer id.
    Pending(String, i64, PendingChange),
}

/// A change of the offsets that a producer has sent to a group. The fencing rules apply when the record
/// is applied, so they follow the order of the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PendingChange {
    /// Adds offsets, unless the transaction has its marker already.
    Add(TransactionId, BTreeMap<TopicPartition, StoredOffset>),
    /// The marker, with its time in milliseconds since 1970. A commit turns the offsets into committed ones.
    End(TransactionId, TransactionOutcome, i64),
    /// A later commit or a deletion has replaced the offsets of these partitions.
    Supersede(Vec<TopicPartition>),
    /// Forgets the last marker, unless offsets are pending.
    Expire,
}

/// The state of a transactional id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredTransaction {
    /// The current producer.
    pub producer: ProducerEpoch,
    /// The epoch before, if its instance may go on with the current one.
    pub previous: Option<ProducerEpoch>,
    /// A transaction is aborted after this time.
    pub timeout_ms: u32,
    /// The time of this record in milliseconds since 1970.
    pub changed_ms: i64,
    /// The state of the last transaction.
    pub state: TransactionState,
    /// The transaction while its state is `Ongoing` or `Ending`.
    pub unfinished: Option<UnfinishedTransaction>,
    /// The last decision, unless a new instance has caused it. A repeated request gets the same answer.
    pub last_decision: Option<TransactionDecision>,
}

/// A transaction that is open, or whose markers may be missing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnfinishedTransaction {
    /// Its id.
    pub id: TransactionId,
    /// The producer that began it.
    pub producer: ProducerEpoch,
    /// Its start in milliseconds since 1970.
    pub started_ms: i64,
    /// Each of these gets a marker.
    pub participants: BTreeSet<Participant>,
}

/// How a transaction has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionDecision {
    /// The producer that ran it.
    pub producer: ProducerEpoch,
    /// The outcome.
    pub outcome: TransactionOutcome,
    /// The epoch with which that instance goes on.
    pub next: ProducerEpoch,
}

/// The state of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransactionState {
    /// The producer has begun none.
    Empty,
    /// It is open.
    Ongoing,
    /// It is decided, and its markers are being sent.
    Ending(TransactionOutcome),
    /// All participants have its marker.
    Ended(TransactionOutcome),
}

impl TransactionState {
    /// Kafka's name of the state.
    pub fn as_str(self) -> &'static str {
        match self {
            TransactionState::Empty => "Empty",
            TransactionState::Ongoing => "Ongoing",
            TransactionState::Ending(TransactionOutcome::Commit) => "PrepareCommit",
            TransactionState::Ending(TransactionOutcome::Abort) => "PrepareAbort",
            TransactionState::Ended(TransactionOutcome::Commit) => "CompleteCommit",
            TransactionState::Ended(TransactionOutcome::Abort) => "CompleteAbort",
        }
    }
}
