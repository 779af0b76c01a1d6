//! The requests and results of transactions, without the details of Kafka's versions. Pyramids send them
//! to each other, so new variants are appended.

use super::TopicPartition;
use crate::record::{StoredTransaction, TransactionState, UnfinishedTransaction};
use crate::stored_state::aborts::LastAborts;
use pyralog_model::{
    ApiError, ErrorCode, LogNumber, Offset, PartitionId, ProducerEpoch, TransactionId,
    TransactionMarker, TransactionOutcome, TransactionSnapshot,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use thiserror::Error;

/// A partition or a group that takes part in a transaction.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Participant {
    /// A partition gets records.
    Partition(PartitionId),
    /// A consumer group gets offsets.
    Group(String),
}

/// A request of a producer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerRequest {
    /// The `transactional.id`.
    pub name: String,
    /// The client's end of its connection. Only the requests of the old protocol need it.
    pub connection: Option<SocketAddr>,
    /// The requested operation.
    pub action: ProducerAction,
}

/// An operation on a transactional id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProducerAction {
    /// Aborts the open transaction and fences earlier instances. The response is `Producer`.
    Init {
        /// A transaction is aborted after this time.
        timeout_ms: i32,
        /// The epoch of a running instance that recovers from an error (KIP-360).
        recovering: Option<ProducerEpoch>,
    },
    /// Adds participants, which may begin a transaction. The response is `Consent`, when they are durable.
    Add(ProducerEpoch, BTreeSet<Participant>),
    /// Checks that the open transaction has these participants. The response is `Consent`.
    Verify(ProducerEpoch, BTreeSet<Participant>),
    /// Ends the transaction. The response is `Producer`, with the epoch for the next one.
    End {
        /// The producer.
        producer: ProducerEpoch,
        /// Its decision.
        outcome: TransactionOutcome,
        /// Each transaction has an epoch of its own (KIP-890).
        raises_epoch: bool,
    },
}

/// A request about transactions to one coordinator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransactionRequest {
    /// A request of a producer.
    Producer(ProducerRequest),
    /// Makes the coordinator lease ids. The response is `Done` if it has them already.
    LeaseIds,
    /// The response is `Listed`, with all transactional ids.
    List,
    /// The response is `Listed`, with the transactions that are open or lack markers.
    ListUnfinished,
    /// The response is `Described`.
    Describe(String),
    /// The response is `Snapshot`.
    Snapshot,
    /// Asks where these producer ids have unfinished transactions. The response is `Participants`. It
    /// follows a write, which proves that this coordinator still leads.
    FindParticipants(BTreeSet<i64>),
    /// The marker for a group. The response is `Done`, when it is durable.
    EndOffsets(String, TransactionMarker),
    /// The response is `Unstable`, with the partitions for which this group has pending offsets.
    FindUnstable(String),
    /// The response is `Pending`.
    ListPending,
    /// The response is `Unfinished`, with the transactions of these producer ids.
    FindUnfinished(BTreeSet<i64>),
    /// Lowers offsets, and aborts the transactions that may have lost records. The response is `Lowered`, when the
    /// offsets are durable.
    AnnounceRecovery(RecoveredEnds),
    /// Lowers the offsets that lie after an end and are older than it. Each end comes with its age in milliseconds,
    /// because clocks differ. The response is `Lowered`, when the offsets are durable.
    AnnounceCrash(BTreeMap<TopicPartition, Vec<(RecoveredEnd, i64)>>),
}

/// The ends that partitions had after a recovery or a restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveredEnds {
    /// By the name of the log.
    pub ends: BTreeMap<TopicPartition, RecoveredEnd>,
}

/// One of the [`RecoveredEnds`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveredEnd {
    /// The number of the log.
    pub log: LogNumber,
    /// The offset of the first new record.
    pub end: Offset,
    /// An open transaction that has this partition and began before this time may have lost records.
    pub lost_before_ms: Option<i64>,
    /// The deleted logs from which the partition was restored, and how far it has their records.
    pub earlier_logs: BTreeMap<LogNumber, Offset>,
}

/// A committed offset that lay after the end of its partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoweredOffset {
    /// The group.
    pub group: String,
    /// The partition.
    pub partition: TopicPartition,
    /// The offset before the change.
    pub from: i64,
    /// The time of its commit in milliseconds since 1970.
    pub at_ms: i64,
}

/// What a partition needs to know about a producer in order to end an interrupted transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerHistory {
    /// The `transactional.id`.
    pub name: String,
    /// The number of its coordinator.
    pub coordinator: u32,
    /// The transaction that is open, or lacks markers.
    pub unfinished: UnfinishedTransaction,
    /// The state of that transaction.
    pub state: TransactionState,
    /// The aborts with the same producer epoch.
    pub aborts: LastAborts,
}

/// The response to a [`TransactionRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransactionResponse {
    /// The request was carried out.
    Done,
    /// The producer id and epoch to go on with.
    Producer(ProducerEpoch),
    /// The participants will get a marker with this id.
    Consent(TransactionId),
    /// Transactional ids.
    Listed(Vec<TransactionSummary>),
    /// A transactional id, if it is known.
    Described(Option<Box<StoredTransaction>>),
    /// The decisions so far.
    Snapshot(TransactionSnapshot),
    /// Producers with their participants.
    Participants(Vec<(ProducerEpoch, Participant)>),
    /// Partitions.
    Unstable(BTreeSet<TopicPartition>),
    /// The transactions that have pending offsets in the groups of this coordinator.
    Pending(Vec<GroupTransaction>),
    /// Producers with an unfinished transaction.
    Unfinished(Vec<ProducerHistory>),
    /// The offsets that were changed.
    Lowered(Vec<LoweredOffset>),
}

/// A transactional id in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionSummary {
    /// The `transactional.id`.
    pub name: String,
    /// The number of its coordinator.
    pub coordinator: u32,
    /// The current producer.
    pub producer: ProducerEpoch,
    /// The state of its last transaction.
    pub state: TransactionState,
    /// The id of the unfinished transaction, and its start in milliseconds since 1970.
    pub unfinished: Option<(TransactionId, i64)>,
    /// The timeout of its transactions.
    pub timeout_ms: u32,
    /// The partitions in the unfinished transaction.
    pub partitions: usize,
    /// The groups in the unfinished transaction.
    pub groups: usize,
}

/// A transaction that has pending offsets in a group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GroupTransaction {
    /// The group.
    pub group: String,
    /// The producer id.
    pub producer: i64,
    /// The transaction.
    pub transaction: TransactionId,
}

/// Why a request about transactions failed.
#[derive(Debug, Clone, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum TransactionError {
    /// The coordinator cannot be reached or cannot write, or the caller lacks a right.
    #[error(transparent)]
    Unavailable(#[from] ApiError),
    /// The request must be sent again.
    #[error("the coordinator is not ready for this request; send it again")]
    Concurrent,
    /// A later epoch has replaced that of the producer.
    #[error("another producer has this transactional id now, or the transaction has timed out")]
    Fenced,
    /// The transactional id is unknown, or has another producer id.
    #[error("the transactional id does not have this producer id; it may have expired")]
    UnknownProducer,
    /// The request does not fit the state of the transaction.
    #[error("no open transaction has this partition or group, or it has ended in another way")]
    InvalidState,
    /// The timeout is out of bounds.
    #[error("transaction.timeout.ms must be from 1 to the node's transaction_timeout_max")]
    InvalidTimeout,
    /// The transactional id is empty or too long.
    #[error("a transactional id must have 1 to 4,096 bytes")]
    InvalidName,
    /// A limit is reached.
    #[error(
        "the transaction has too many partitions, or its coordinator too many transactional ids"
    )]
    Full,
}

impl From<TransactionError> for ApiError {
    fn from(error: TransactionError) -> ApiError {
        match error {
            TransactionError::Unavailable(error) => error,
            TransactionError::Concurrent => {
                ApiError::new(ErrorCode::Unavailable, error.to_string())
            }
            _ => ApiError::new(ErrorCode::RequestInvalid, error.to_string()),
        }
    }
}

/// The result of a request about transactions.
pub type TransactionResult<T = TransactionResponse> = Result<T, TransactionError>;
