//! The records of the internal log `__groups`.
//!
//! ```text
//!  key    version u16 ─ Group{group} │ Offset{group, topic, partition} │ Checkpoint{edge}
//!                       │ ConsumerGroup{group} │ Consumer{group, member} │ Transaction
//!                       │ Expired{group, topic, partition}
//!  value  version u16 ─ the generation, the offset, the number of records, the epoch, or the member
//!                       or a `TransactionRecord`, or `ExpiredOffsets`
//!         null: the group, the offset or the member is deleted
//!
//!  an offset   version 1: offset, epoch, metadata, time     version 2: and the number of its log
//! ```
//!
//! Key and value are encoded by postcard, which writes the fields in their order. A change of the
//! fields or their order needs a new version.

mod codec;
mod consumer;
#[cfg(test)]
mod tests;
mod transactions;

use crate::protocol::{CommittedOffset, ExpiredOffsets, TopicPartition};
pub use codec::{ByteString, EncodedGroupRecord, GroupRecordError};
pub use consumer::{
    ClassicProfile, ConsumerProfile, PartitionEpochs, StoredConsumer, StoredConsumerGroup,
};
use pyralog_model::LogNumber;
use serde::{Deserialize, Serialize};
pub use transactions::*;

/// A change of the stored state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupRecord {
    /// A group has a new generation, or is deleted. This deletes its `ConsumerGroup` and `Consumer`s.
    Group {
        /// The name of the group.
        group: String,
        /// The generation; `None` if the group is deleted.
        value: Option<StoredGeneration>,
    },
    /// An offset is committed or deleted.
    Offset {
        /// The name of the group.
        group: String,
        /// The partition.
        partition: TopicPartition,
        /// The offset; `None` if it is deleted.
        value: Option<StoredOffset>,
    },
    /// A partition has removed offsets that a group had not read. The deletion of its offset deletes this too.
    Expired {
        /// The name of the group.
        group: String,
        /// The partition.
        partition: TopicPartition,
        /// All such offsets so far.
        value: ExpiredOffsets,
    },
    /// A group has the type `consumer`. This deletes its generation.
    ConsumerGroup {
        /// The name of the group.
        group: String,
        /// The epoch.
        value: StoredConsumerGroup,
    },
    /// A member of a group of the type `consumer` is changed or removed.
    Consumer {
        /// The name of the group.
        group: String,
        /// The member id.
        member: String,
        /// The member; `None` if it is removed.
        value: Option<Box<StoredConsumer>>,
    },
    /// A change of the transactions, or of the pending offsets of a group.
    Transaction(TransactionRecord),
    /// The start of a checkpoint, which contains the whole state.
    CheckpointBegins,
    /// The end of a checkpoint.
    CheckpointEnds {
        /// The records between both ends.
        records: u64,
    },
}

impl GroupRecord {
    /// True if the record decides a transaction, or is its marker in a group.
    pub(crate) fn is_decision(&self) -> bool {
        match self {
            GroupRecord::Transaction(TransactionRecord::Transaction(_, Some(stored))) => {
                matches!(stored.state, TransactionState::Ending(_))
            }
            GroupRecord::Transaction(TransactionRecord::Pending(_, _, change)) => {
                matches!(change, PendingChange::End(..))
            }
            _ => false,
        }
    }

    /// The group that the record changes, if there is one.
    pub(crate) fn group(&self) -> Option<&str> {
        match self {
            GroupRecord::Group { group, .. }
            | GroupRecord::Offset { group, .. }
            | GroupRecord::Expired { group, .. }
            | GroupRecord::ConsumerGroup { group, .. }
            | GroupRecord::Transaction(TransactionRecord::Pending(group, ..))
            | GroupRecord::Consumer { group, .. } => Some(group),
            GroupRecord::Transaction(_)
            | GroupRecord::CheckpointBegins
            | GroupRecord::CheckpointEnds { .. } => None,
        }
    }
}

/// A generation of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredGeneration {
    /// The number of the generation.
    pub generation: i32,
    /// The protocol type, such as `consumer`. Empty if the group never had members.
    pub protocol_type: String,
    /// The assignor. Empty if there are no members.
    pub protocol: String,
    /// The member id of the leader.
    pub leader: Option<String>,
    /// The time of the last state change in milliseconds since 1970.
    pub since_ms: i64,
    /// True if the leader has sent the assignments.
    pub assigned: bool,
    /// The members, sorted by id.
    pub members: Vec<StoredMember>,
}

/// A member of a generation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredMember {
    /// The member id.
    pub member: String,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    /// The `client.id`.
    pub client_id: String,
    /// The address of the client.
    pub client_host: String,
    /// The session timeout in milliseconds.
    pub session_timeout_ms: u32,
    /// The rebalance timeout in milliseconds.
    pub rebalance_timeout_ms: u32,
    /// The assignors in order of preference, with the member's metadata for each.
    pub protocols: Vec<(String, ByteString)>,
    /// The assignment, in the format of the assignor.
    pub assignment: ByteString,
}

/// A committed offset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredOffset {
    /// The next offset to read.
    pub offset: i64,
    /// The leader epoch of the last record that was read; −1 if unknown.
    pub leader_epoch: i32,
    /// The metadata that the client has committed with the offset.
    pub metadata: String,
    /// The time of the commit in milliseconds since 1970.
    pub at_ms: i64,
    /// The number of the log. Records of version 1 do not have it.
    pub log: Option<LogNumber>,
}

impl StoredOffset {
    /// The `leader_epoch` of an offset that a mirror has copied. Clients see -1.
    pub const COPIED: i32 = i32::MIN;

    /// The same commit with a lower offset, whose epoch is unknown.
    pub fn lowered_to(self, offset: i64) -> StoredOffset {
        StoredOffset { offset, leader_epoch: self.leader_epoch.min(-1), ..self }
    }

    pub(crate) fn new(committed: CommittedOffset, at_ms: i64, log: LogNumber) -> StoredOffset {
        let CommittedOffset { offset, leader_epoch, metadata } = committed;
        StoredOffset { offset, leader_epoch, metadata, at_ms, log: Some(log) }
    }

    /// False if the offset belongs to a deleted log, given the present number of the log.
    pub fn is_of(&self, log: Option<LogNumber>) -> bool {
        self.log.is_none() || self.log == log
    }

    /// True if this offset belongs to an older log than `other`. Log numbers only grow.
    pub(crate) fn is_of_older_log(&self, other: &StoredOffset) -> bool {
        self.log.zip(other.log).is_some_and(|(this, other)| this < other)
    }

    pub(crate) fn into_committed(self) -> CommittedOffset {
        let StoredOffset { offset, leader_epoch, metadata, .. } = self;
        let leader_epoch = if leader_epoch == StoredOffset::COPIED { -1 } else { leader_epoch };
        CommittedOffset { offset, leader_epoch, metadata }
    }
}
