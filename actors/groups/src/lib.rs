//! Consumer groups and transactions. A group has members, the partitions that each member reads, and
//! committed offsets.
//!
//! ```text
//!  Kafka, HTTP ──▶ Groups ──by hash of the name──▶ coordinator actor, one for each partition
//!                                                  of the internal log `__groups`
//!                                                     │  GroupCoordinator  the protocol
//!                                                     │  AppendQueue       what is written next
//!                                                     ▼
//!                                                  GroupLog ──▶ Shen
//! ```
//!
//! [`GroupCoordinator`] implements Kafka's two group protocols as a state machine without I/O.
//! An actor for each partition of `__groups` runs it. [`Groups`] is the handle for other crates.
//! [`ClusterGroups`] also reads the groups that other Pyramids coordinate.
//!
//! The same actors coordinate transactions, by the hash of the transactional id. Their handle is
//! [`Transactions`].

mod append_queue;
mod cluster_groups;
mod coordinator;
mod coordinator_slot;
mod group_log;
mod groups;
mod log_catalog;
mod lost_offsets;
mod mutation;
mod protocol;
mod record;
mod recovery_gate;
mod settings;
mod state_machine;
mod stored_state;
mod transactions;

pub use append_queue::{AppendOutcome, AppendQueue};
pub use cluster_groups::{ClusterGroups, no_coordinator};
pub use coordinator::groups_child;
pub use group_log::{GROUPS_LOG, GroupLog, GroupLogs, LogNumbers, coordinator_of};
pub use groups::{Groups, check_group_name};
pub use log_catalog::{AssignableLog, AssignedTopic, LogCatalog, TopicId, TopicIdPartition};
pub use lost_offsets::EarlierLosses;
pub use mutation::GroupMutation;
pub use protocol::{
    CommitOffsets, CommittedOffset, ConsumerGroupDescription, ConsumerHeartbeat,
    ConsumerHeartbeatResult, DescribedConsumer, DescribedMember, EmptyRuns, ExpiredOffsets,
    FetchOffsets, FetchingMember, GroupDescription, GroupError, GroupHeartbeat, GroupState,
    GroupSummary, GroupTransaction, GroupType, JoinGroup, JoinGroupResult, JoinedMember,
    LeaveGroup, LeavingMember, LogStart, LogStarts, LogVisibility, OffsetToCommit, Participant,
    PartitionOffset, ProducerAction, ProducerRequest, ServerAssignor, SyncGroup, SyncGroupResult,
    TopicPartition, TransactionError, TransactionRequest, TransactionResponse, TransactionResult,
    TransactionSummary,
};
pub use record::{
    ByteString, ClassicProfile, ConsumerProfile, EncodedGroupRecord, GroupRecord, GroupRecordError,
    PartitionEpochs, PendingChange, StoredConsumer, StoredConsumerGroup, StoredGeneration,
    StoredMember, StoredOffset, StoredTransaction, TransactionDecision, TransactionRecord,
    TransactionState, UnfinishedTransaction,
};
pub use settings::{CONSENT_LIFETIME, GroupLimits, GroupSettings, TransactionSettings};
pub use state_machine::{
    CallerId, CoordinatorEffect, CoordinatorInput, CoordinatorTime, GroupCoordinator, GroupRequest,
    GroupResponse, LogIdentity, LogSizes, OffsetLookup, WriteId,
};
pub use stored_state::{LogReplay, ReplayError, ReplayedLog, StoredGroup, StoredState};
pub use transactions::Transactions;
