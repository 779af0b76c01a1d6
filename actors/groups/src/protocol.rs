//! The requests and results of Kafka's classic group protocol, without the details of single
//! versions. `consumer` has those of the consumer protocol.

mod consumer;
mod transactions;

use bytes::Bytes;
pub use consumer::*;
use pyralog_model::{ApiError, LogNumber};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use thiserror::Error;
pub use transactions::*;

/// JoinGroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinGroup {
    /// The group.
    pub group: String,
    /// The member id; empty for a new member.
    pub member: String,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    /// The `client.id`.
    pub client_id: String,
    /// The address of the client.
    pub client_host: String,
    /// The member is removed after this time without a heartbeat.
    pub session_timeout: Duration,
    /// How long other members wait for this one in a rebalance.
    pub rebalance_timeout: Duration,
    /// `consumer`, or another type of group.
    pub protocol_type: String,
    /// The supported assignors in order of preference, with the member's metadata for each.
    pub protocols: Vec<(String, Bytes)>,
    /// From version 4 on, a new dynamic member first gets its id (`MemberIdRequired`) and joins with
    /// it. So a client that never returns does not become a member.
    pub requires_known_member: bool,
    /// From version 9 on, a static leader that returns can be told to keep the present assignment.
    pub supports_skipping_assignment: bool,
}

/// The result of a JoinGroup, when all members have joined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinGroupResult {
    /// The generation, from 1.
    pub generation: i32,
    /// The protocol type.
    pub protocol_type: String,
    /// The assignor that the members have elected.
    pub protocol: String,
    /// The member id of the leader.
    pub leader: String,
    /// The id of this member.
    pub member: String,
    /// All members, for the leader. Empty for other members.
    pub members: Vec<JoinedMember>,
    /// True if the leader must keep the present assignment.
    pub skip_assignment: bool,
}

/// A member in the result for the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedMember {
    /// The member id.
    pub member: String,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    /// The member's metadata for the elected assignor.
    pub metadata: Bytes,
}

/// SyncGroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncGroup {
    /// The group.
    pub group: String,
    /// The generation that the member has joined.
    pub generation: i32,
    /// The member id.
    pub member: String,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    /// From version 5 on: the protocol type that the member expects.
    pub protocol_type: Option<String>,
    /// From version 5 on: the assignor that the member expects.
    pub protocol: Option<String>,
    /// The assignments by member id, from the leader only.
    pub assignments: Vec<(String, Bytes)>,
}

/// The result of a SyncGroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncGroupResult {
    /// The protocol type.
    pub protocol_type: String,
    /// The assignor.
    pub protocol: String,
    /// The assignment of this member, in the format of the assignor.
    pub assignment: Bytes,
}

/// Heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupHeartbeat {
    /// The group.
    pub group: String,
    /// The generation.
    pub generation: i32,
    /// The member id.
    pub member: String,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
}

/// LeaveGroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaveGroup {
    /// The group.
    pub group: String,
    /// The members to remove.
    pub members: Vec<LeavingMember>,
}

/// A member to remove.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeavingMember {
    /// The member id. It may be empty if there is an instance id.
    pub member: String,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
}

/// A partition by the name of its log.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TopicPartition {
    /// The name of the log.
    pub topic: String,
    /// The number of the partition.
    pub partition: u32,
}

/// OffsetCommit. A consumer that assigns its partitions itself has a negative `generation` and an
/// empty `member`. It can commit only while the group has no members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitOffsets {
    /// The group.
    pub group: String,
    /// The generation, or the member epoch.
    pub generation: i32,
    /// The member id.
    pub member: String,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    /// The offsets to commit.
    pub offsets: Vec<OffsetToCommit>,
}

/// An offset to commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetToCommit {
    /// The partition.
    pub partition: TopicPartition,
    /// The number of the log. A log that is created again under the same name does not inherit the
    /// offset.
    pub log: LogNumber,
    /// The offset.
    pub committed: CommittedOffset,
}

/// A committed offset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommittedOffset {
    /// The next offset to read.
    pub offset: i64,
    /// The leader epoch of the last record that was read; −1 if unknown.
    pub leader_epoch: i32,
    /// The metadata that the client has committed with the offset.
    pub metadata: String,
}

/// OffsetFetch for one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchOffsets {
    /// The group.
    pub group: String,
    /// The partitions; `None` for all that have an offset.
    pub partitions: Option<Vec<TopicPartition>>,
}

/// The committed offset of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionOffset {
    /// The partition.
    pub partition: TopicPartition,
    /// The offset; `None` if there is none.
    pub committed: Option<CommittedOffset>,
    /// The losses that the coordinator has stored.
    pub expired: ExpiredOffsets,
}

impl PartitionOffset {
    /// True if the coordinator counts the losses of the group in this partition.
    pub fn has_count(&self) -> bool {
        self.committed.is_some() || self.expired != ExpiredOffsets::default()
    }

    /// A partition without a committed offset.
    pub fn uncommitted(partition: TopicPartition) -> PartitionOffset {
        PartitionOffset { partition, committed: None, expired: ExpiredOffsets::default() }
    }
}

/// The offsets that a partition has removed before a group committed them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpiredOffsets {
    /// How many they are.
    pub count: u64,
    /// The offset after the last of them.
    pub end: u64,
    /// When the coordinator found the last of them, in milliseconds since 1970.
    pub at_ms: i64,
    /// The number of their log.
    pub log: u64,
    /// The offset from which the group went on while the start of its partition was unknown.
    pub unchecked: Option<u64>,
    /// The first of some offsets that had no records, so that their removal is no loss.
    pub empty_start: u64,
    /// The offset after those.
    pub empty_end: u64,
}

impl ExpiredOffsets {
    /// A count that omits the offsets before `start`.
    pub fn from_start(log: LogNumber, start: u64) -> ExpiredOffsets {
        ExpiredOffsets { end: start, log: log.0, ..ExpiredOffsets::default() }
    }

    /// The offsets between a committed offset and the start of its partition that `count` lacks.
    pub fn uncounted(&self, committed: i64, start: u64) -> u64 {
        let Ok(next) = u64::try_from(committed) else { return 0 };
        let first = self.unchecked.unwrap_or(next).min(next).max(self.end);
        let empty = start.min(self.empty_end).saturating_sub(first.max(self.empty_start));
        start.saturating_sub(first) - empty
    }
}

/// By partition and committed offset: the number of the log, and unread offsets that have no records.
pub type EmptyRuns =
    std::collections::BTreeMap<(TopicPartition, u64), (LogNumber, std::ops::Range<u64>)>;

/// The first offset of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogStart {
    /// The offset.
    pub offset: u64,
    /// The number of the log.
    pub log: LogNumber,
    /// The logs from which it was restored.
    pub earlier_logs: Vec<LogNumber>,
    /// The offsets of a log in memory jump at each restart, so they do not tell how many records are lost.
    pub is_in_memory: bool,
}

impl LogStart {
    /// True if the partition has the offsets of this log.
    pub fn continues(&self, log: LogNumber) -> bool {
        log == self.log || self.earlier_logs.contains(&log)
    }
}

/// The starts of some partitions.
pub type LogStarts = std::collections::BTreeMap<TopicPartition, LogStart>;

/// The state of a group, as Kafka defines it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum GroupState {
    /// The group has no members. It may have offsets.
    Empty,
    /// The group waits for its members to join.
    PreparingRebalance,
    /// The group waits for the assignments of the leader.
    CompletingRebalance,
    /// Partitions move between the members of a group of the type `consumer`.
    Reconciling,
    /// Every member has an assignment.
    Stable,
    /// The group does not exist.
    Dead,
}

impl GroupState {
    /// The states of an existing group.
    pub const ALIVE: [GroupState; 5] = [
        GroupState::Empty,
        GroupState::PreparingRebalance,
        GroupState::CompletingRebalance,
        GroupState::Reconciling,
        GroupState::Stable,
    ];

    /// Kafka's name of the state.
    pub fn as_str(self) -> &'static str {
        match self {
            GroupState::Empty => "Empty",
            GroupState::PreparingRebalance => "PreparingRebalance",
            GroupState::CompletingRebalance => "CompletingRebalance",
            GroupState::Reconciling => "Reconciling",
            GroupState::Stable => "Stable",
            GroupState::Dead => "Dead",
        }
    }
}

/// A group in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSummary {
    /// The name of the group.
    pub group: String,
    /// The state.
    pub state: GroupState,
    /// The type.
    pub group_type: GroupType,
    /// The protocol type; empty if the group only has offsets.
    pub protocol_type: String,
    /// The number of members.
    pub members: usize,
}

/// The details of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    /// The group as in a list.
    pub summary: GroupSummary,
    /// The generation, or the group epoch.
    pub generation: i32,
    /// The assignor; empty without members, and while a classic group rebalances.
    pub protocol: String,
    /// The member id of the leader.
    pub leader: Option<String>,
    /// The members.
    pub members: Vec<DescribedMember>,
}

/// A member in the description of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedMember {
    /// The member id.
    pub member: String,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    /// The `client.id`.
    pub client_id: String,
    /// The address of the client.
    pub client_host: String,
    /// The member's metadata for the assignor.
    pub metadata: Bytes,
    /// The assignment, in the format of the assignor.
    pub assignment: Bytes,
}

/// Why a request to a group failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum GroupError {
    /// The coordinator is starting and replays its log.
    #[error("the coordinator is loading; try again")]
    Loading,
    /// The coordinator cannot be reached, or cannot write its log.
    #[error(transparent)]
    Unavailable(ApiError),
    /// The name is empty or too long.
    #[error("the name of a group must have 1 to 249 bytes")]
    InvalidGroup,
    /// The member id is unknown.
    #[error("the group has no such member")]
    UnknownMember,
    /// The new member must join again with this id.
    #[error("join again as {0}")]
    MemberIdRequired(String),
    /// The request names another generation.
    #[error("the group is in another generation")]
    IllegalGeneration,
    /// The member must join again.
    #[error("the group is rebalancing")]
    RebalanceInProgress,
    /// There is no assignor that all members support, or the protocol type differs.
    #[error("the member supports no assignor that all others support")]
    InconsistentProtocol,
    /// The session timeout is out of bounds.
    #[error("the session timeout must be from 6 to 1,800 seconds")]
    InvalidSessionTimeout,
    /// Another client has joined with the same `group.instance.id`.
    #[error("another member has this group.instance.id")]
    FencedInstance,
    /// A limit for members, groups or offsets is reached.
    #[error("the group, or its coordinator, is full")]
    Full,
    /// The group has members.
    #[error("the group has members")]
    NotEmpty,
    /// The group does not exist.
    #[error("there is no such group")]
    NotFound,
    /// The metadata of an offset is too long.
    #[error("the metadata of an offset has at most 4096 bytes")]
    MetadataTooLarge,
    /// The partition does not exist.
    #[error("there is no such partition")]
    UnknownPartition,
    /// Members of the group read the log.
    #[error("members of the group read this log")]
    Subscribed,
    /// A ConsumerGroupHeartbeat breaks a rule of the protocol.
    #[error("{0}")]
    InvalidHeartbeat(&'static str),
    /// A heartbeat has another epoch than its member.
    #[error("the member has another epoch; release all partitions and join again")]
    FencedMemberEpoch,
    /// A commit or a fetch has another epoch than its member.
    #[error("the member has another epoch; retry after the next heartbeat")]
    StaleMemberEpoch,
    /// The member with the same `group.instance.id` has not left.
    #[error("another member has this group.instance.id; stop it, or wait until its session ends")]
    UnreleasedInstance,
    /// The coordinator has no assignor of this name.
    #[error("group.remote.assignor must be uniform or range")]
    UnsupportedAssignor,
    /// The regular expression of a subscription cannot be compiled.
    #[error("the regular expression is invalid: {0}")]
    InvalidPattern(String),
    /// A classic group cannot be converted while it has its current members.
    #[error(
        "the group cannot change to the consumer protocol, because {0}; stop its members first"
    )]
    NotConvertible(&'static str),
    /// A classic group cannot be converted during a rebalance.
    #[error("the group changes to the consumer protocol after its rebalance; try again")]
    ConversionDelayed,
    /// Consumer groups and share groups have one space of names.
    #[error("a {0} group has this name; choose another name, or delete that group")]
    OtherType(&'static str),
}
