//! Errors of commands and of decoding.

use crate::level::FeatureLevel;
use pyralog_model::{
    ApiError, ClusterId, CounterMode, CounterName, ErrorCode, Lane, LeaseName, LogName, LogNumber,
    Malformed, NodeName, NodeNumber, SchemaError, SettingError,
};
use thiserror::Error;

/// Why a command was rejected. Except for `Index`, a rejected command keeps its index, and all
/// replicas reject it in the same way.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DirectoryError {
    /// The index is not the next one. Nothing has changed.
    #[error("expected command {expect}, got command {found}")]
    Index {
        /// The expected index.
        expect: u64,
        /// The given index.
        found: u64,
    },
    /// The cluster has another identity.
    #[error(
        "the cluster already has the id {0}; a node of another cluster needs an empty data directory to join"
    )]
    AlreadyFounded(ClusterId),
    /// The cluster is not founded yet.
    #[error("the cluster has no id yet; wait for its first node")]
    NotFounded,
    /// Another data directory is registered under this name.
    #[error(
        "the node name '{0}' is used by another data directory; give this node another name with --node-id. \
         If it replaces a Pyramid whose disk is lost, then run `pyralog node replace {0} --with NEW-NAME` \
         and `pyralog node remove {0}`; after that the name is free"
    )]
    NodeNameTaken(NodeName),
    /// The data directory is registered under another name.
    #[error("this data directory is registered as node '{0}'; start it under that name")]
    StoreTaken(NodeName),
    /// The name or an address is empty or too long, or there are too many addresses.
    #[error(
        "a node must have a name of 1 to {bytes_max} bytes and at most {addresses_max} addresses of the same length"
    )]
    NodeDescription {
        /// Maximum length of a name or an address.
        bytes_max: usize,
        /// Maximum number of addresses.
        addresses_max: usize,
    },
    /// A log with this name exists.
    #[error("log '{0}' exists already; choose another name or delete it first")]
    LogExists(LogName),
    /// No log has this number.
    #[error("log number {} does not exist; it may have been deleted", .0.0)]
    LogNotFound(LogNumber),
    /// The name of an internal log requires the internal flag, and vice versa.
    #[error("'{0}': internal logs must have a reserved name, and other logs must not")]
    InternalName(LogName),
    /// The number of partitions is invalid.
    #[error("a log must have 1 to {most} partitions, not {asked}")]
    Partitions {
        /// The requested number.
        asked: u32,
        /// The maximum.
        most: u32,
    },
    /// The number of partitions can only increase.
    #[error("the log already has {have} partitions; {asked} is not an increase")]
    PartitionsNotIncreased {
        /// The requested number.
        asked: u32,
        /// The current number.
        have: u32,
    },
    /// The settings are invalid or cannot be changed to these values.
    #[error(transparent)]
    Settings(#[from] SettingError),
    /// The schema is invalid or does not extend the current one.
    #[error(transparent)]
    Schema(#[from] SchemaError),
    /// The command is too long.
    #[error("the change takes {have} bytes, but the limit is {most}; make it in smaller steps")]
    CommandTooLong {
        /// Length of the command.
        have: usize,
        /// Maximum length of a command.
        most: usize,
    },
    /// The encoding of the command cannot be decoded.
    #[error("the change is invalid, because it could not be read again: {0}")]
    Unreadable(DecodeError),
    /// The number of replicas is 0 or exceeds the number of Pyramids.
    #[error(
        "{asked} replicas were requested, but the cluster has {nodes} nodes for data; request 1 to {nodes}"
    )]
    ReplicationFactor {
        /// The requested number.
        asked: u16,
        /// Number of Pyramids.
        nodes: usize,
    },
    /// The nodes for new partitions do not fit the partitions.
    #[error("name the nodes of each new partition: as many different ones as the log has replicas")]
    Assignment,
    /// The replicas of the partition are changing already.
    #[error(
        "other nodes are just taking over partition {0}; try again in a moment, or see `pyralog status` if a node is down"
    )]
    PartitionMoves(String),
    /// All nodes with the records are lost.
    #[error(
        "no node that is up has partition {0}, so it cannot be copied; bring one of its nodes back"
    )]
    NoNodeStays(String),
    /// Only logs that are synced can have several copies.
    #[error("log '{0}' can only have one copy, because its durability is not fsync")]
    OneCopyOnly(LogName),
    /// Another copy of the data directory was started since.
    #[error(
        "node '{0}' was started from another copy of this data directory since this one was last in use; \
         only the newest copy may start: use that one, or an empty data directory and another --node-id"
    )]
    NodeCopied(NodeName),
    /// The data directory belongs to a node that was removed.
    #[error(
        "node '{0}' was removed from the cluster; its data directory is unchanged, and cannot be used \
         here any more; start the node with an empty one"
    )]
    NodeRemoved(NodeName),
    /// A starting Pyramid runs a release without durable actors.
    #[error(
        "node '{0}' runs a release without durable actors, and would damage the log '__actors'; upgrade it"
    )]
    NodeLacksActors(NodeName),
    /// A starting node does not support the level of the cluster.
    #[error(
        "the cluster has feature level {level}, which node '{name}' does not support; upgrade it, or \
         raise its feature_level_max"
    )]
    NodeBelowLevel {
        /// The node.
        name: NodeName,
        /// The level of the cluster.
        level: FeatureLevel,
    },
    /// The level cannot be raised because of this node.
    #[error(
        "node '{name}' does not support feature level {level}; upgrade or remove it, or raise its \
         feature_level_max"
    )]
    NodeLacksLevel {
        /// The node.
        name: NodeName,
        /// The wanted level.
        level: FeatureLevel,
    },
    /// The command needs a higher level.
    #[error("the change needs feature level {needed}, but the cluster has level {current}")]
    LevelTooLow {
        /// The level of the command.
        needed: FeatureLevel,
        /// The level of the cluster.
        current: FeatureLevel,
    },
    /// A change of the properties is invalid.
    #[error("{0}")]
    Property(&'static str),
    /// A change of users, rules or quotas is invalid.
    #[error(transparent)]
    Access(ApiError),
    /// A change of a mirror is not possible.
    #[error(transparent)]
    Mirror(ApiError),
    /// The node has no role.
    #[error("a node is an Obelisk, a Pyramid or both; choose with --role")]
    NoRole,
    /// The start presents too many tokens.
    #[error("a start presents at most {most} tokens, not {have}")]
    Tokens {
        /// Number of tokens.
        have: usize,
        /// Maximum number of tokens.
        most: usize,
    },
    /// The node was started again, or it is unknown.
    #[error("this is not the current incarnation of a known node; register again")]
    NotCurrentStart,
    /// The duration of the lane lease is invalid.
    #[error("a lane must be leased for 1 to {most} ms, not {asked}")]
    LaneLeaseTerm {
        /// The requested duration.
        asked: u32,
        /// The maximum.
        most: u32,
    },
    /// All lanes are leased.
    #[error(
        "all {lanes} lanes of Scarab ids are leased; the next one becomes free in {free_in_ms} ms; try again then"
    )]
    LanesExhausted {
        /// Number of lanes.
        lanes: u16,
        /// Time until the first lease expires.
        free_in_ms: u64,
    },
    /// The lane is free or has another holder.
    #[error("lane {} is not leased to this incarnation of the node", .0.number())]
    LaneNotHeld(Lane),
    /// The lease was extended after the grant that is being returned, and may be in use.
    #[error("lane {} was granted again since; an older grant cannot be returned", .0.number())]
    OldLaneGrant(Lane),
    /// The reported use is outside the lease.
    #[error("lane {} was not leased for the reported time of use", .0.number())]
    InvalidLaneUse(Lane),
    /// The counter exists with another mode.
    #[error(
        "counter '{name}' already exists with mode {mode}; use that mode or choose another name"
    )]
    CounterExists {
        /// Its name.
        name: CounterName,
        /// How it is counted.
        mode: CounterMode,
    },
    /// The name belongs to an internal counter.
    #[error("'{0}' is the name of an internal counter; choose another name")]
    CounterReserved(CounterName),
    /// There are too many counters.
    #[error(
        "too many counters: a cluster can have {most}, with names of 128 \
         MiB in total"
    )]
    CountersExhausted {
        /// The maximum number.
        most: u32,
    },
    /// The command requests too many ranges, or ranges of unknown counters.
    #[error("a command can request ranges of at most {most} counters, which must exist")]
    RangeRequests {
        /// The maximum number.
        most: usize,
    },
    /// Another running copy of the same process has renewed its leases.
    #[error(
        "node '{0}' runs twice: a copy of this running machine has renewed its leases after this \
         one was copied; stop one of them and start it from an empty data directory"
    )]
    NodeRunsTwice(NodeName),
    /// A step of a restore is not possible.
    #[error("{0}")]
    Restore(&'static str),
    /// The command has to wait for a restore.
    #[error("{0} is being restored; `pyralog backup status` shows the progress")]
    Restoring(String),
    /// The node cannot be removed.
    #[error("node '{name}' cannot be forgotten: {why}")]
    NodeInUse {
        /// The node.
        name: NodeName,
        /// The reason.
        why: &'static str,
    },
    /// No node has this number.
    #[error("no node has the number {}", .0.0)]
    NodeNotFound(NodeNumber),
    /// The lease has another holder.
    #[error(
        "lease '{name}' has another holder; it expires in {free_in_ms} ms unless it is renewed"
    )]
    LeaseHeld {
        /// The name of the lease.
        name: LeaseName,
        /// Time until the lease expires.
        free_in_ms: u64,
    },
    /// The lease has expired, or has another holder.
    #[error("lease '{0}' is no longer held with this fencing token; acquire it again")]
    LeaseLost(LeaseName),
    /// The duration of the lease is invalid.
    #[error("a lease must last 1 to {most} ms, not {asked}")]
    LeaseTerm {
        /// The requested duration.
        asked: u32,
        /// The maximum.
        most: u32,
    },
    /// There are too many leases.
    #[error("there are {most} leases, which is the maximum; release some")]
    LeasesExhausted {
        /// The maximum number.
        most: usize,
    },
}

/// Why bytes cannot be decoded as a command or a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// There are too many bytes.
    #[error("{have} bytes are too many; the limit is {most}")]
    TooLong {
        /// Number of bytes.
        have: usize,
        /// Maximum number of bytes.
        most: usize,
    },
    /// The version is not supported.
    #[error("version {found} is not supported; this program supports version {known}")]
    Version {
        /// The version of the bytes.
        found: u16,
        /// The newest supported version.
        known: u16,
    },
    /// The bytes are not valid postcard data.
    #[error("the bytes are corrupt: {0}")]
    Malformed(#[from] Malformed),
    /// The bytes can be decoded, but are not the canonical encoding.
    #[error("the bytes are corrupt: they are not the canonical encoding")]
    NotCanonical,
    /// The schema is invalid.
    #[error("the bytes are corrupt: {0}")]
    Schema(#[from] SchemaError),
    /// The parts of a snapshot are inconsistent.
    #[error("the snapshot is inconsistent: {0}")]
    Inconsistent(&'static str),
}

impl DecodeError {
    /// Why all replicas reject a committed command that has this error. Earlier releases committed
    /// commands without decoding them first.
    ///
    /// Returns `None` if the bytes may be damaged, or of a later release. Other replicas may have
    /// applied that command, so this replica must stop.
    pub fn rejection(&self) -> Option<DirectoryError> {
        match self {
            DecodeError::Schema(error) => Some(DirectoryError::Schema(error.clone())),
            _ => None,
        }
    }
}

impl From<DirectoryError> for ApiError {
    fn from(error: DirectoryError) -> ApiError {
        let code = match &error {
            DirectoryError::Index { .. } => ErrorCode::Internal,
            DirectoryError::Access(error) | DirectoryError::Mirror(error) => error.code,
            DirectoryError::LogExists(_) => ErrorCode::LogExists,
            DirectoryError::LogNotFound(_) => ErrorCode::LogNotFound,
            DirectoryError::InternalName(_) => ErrorCode::LogNameInvalid,
            DirectoryError::Partitions { .. } | DirectoryError::PartitionsNotIncreased { .. } => {
                ErrorCode::PartitionsInvalid
            }
            DirectoryError::Settings(_) => ErrorCode::SettingInvalid,
            DirectoryError::Schema(_) => ErrorCode::SchemaInvalid,
            DirectoryError::ReplicationFactor { .. }
            | DirectoryError::Assignment
            | DirectoryError::NoNodeStays(_)
            | DirectoryError::OneCopyOnly(_) => ErrorCode::ReplicationInvalid,
            DirectoryError::PartitionMoves(_) | DirectoryError::Restoring(_) => {
                ErrorCode::Unavailable
            }
            DirectoryError::Restore(_) => ErrorCode::RequestInvalid,
            DirectoryError::NodeLacksActors(_)
            | DirectoryError::NodeBelowLevel { .. }
            | DirectoryError::NodeLacksLevel { .. }
            | DirectoryError::LevelTooLow { .. } => ErrorCode::NotSupported,
            DirectoryError::NotFounded => ErrorCode::Unavailable,
            DirectoryError::NodeNameTaken(_) | DirectoryError::StoreTaken(_) => {
                ErrorCode::NodeNameTaken
            }
            DirectoryError::NodeCopied(_) | DirectoryError::NodeRunsTwice(_) => {
                ErrorCode::NodeCopied
            }
            DirectoryError::NotCurrentStart
            | DirectoryError::LaneNotHeld(_)
            | DirectoryError::OldLaneGrant(_) => ErrorCode::Fenced,
            DirectoryError::LanesExhausted { .. } => ErrorCode::LanesExhausted,
            DirectoryError::CounterExists { .. } => ErrorCode::CounterExists,
            DirectoryError::CounterReserved(_) => ErrorCode::CounterNameInvalid,
            DirectoryError::CountersExhausted { .. } => ErrorCode::CountersExhausted,
            DirectoryError::LeaseHeld { .. } => ErrorCode::LeaseHeld,
            DirectoryError::LeaseLost(_) => ErrorCode::LeaseLost,
            DirectoryError::LeasesExhausted { .. } => ErrorCode::Overloaded,
            DirectoryError::AlreadyFounded(_)
            | DirectoryError::NodeDescription { .. }
            | DirectoryError::CommandTooLong { .. }
            | DirectoryError::Unreadable(_)
            | DirectoryError::NoRole
            | DirectoryError::Property(_)
            | DirectoryError::NodeRemoved(_)
            | DirectoryError::Tokens { .. }
            | DirectoryError::LaneLeaseTerm { .. }
            | DirectoryError::LeaseTerm { .. }
            | DirectoryError::RangeRequests { .. }
            | DirectoryError::NodeInUse { .. }
            | DirectoryError::NodeNotFound(_)
            | DirectoryError::InvalidLaneUse(_) => ErrorCode::RequestInvalid,
        };
        ApiError::new(code, error.to_string())
    }
}
