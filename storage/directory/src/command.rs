//! Commands that change the directory, and their results.
//!
//! Commands are stored and sent between nodes, so variants can only be added at the end. A test
//! checks the bytes of each variant. Each variant is encoded with the version that introduced
//! it: the encoding of existing variants never changes, and older programs reject only the
//! variants that they do not know.

use crate::access::AccessChange;
use crate::backup::BackupCommand;
use crate::codec;
use crate::entry::{PartitionAssignment, Roles};
use crate::error::{DecodeError, DirectoryError};
use crate::level::FeatureLevel;
use crate::mirrors::MirrorCommand;
use crate::properties::PropertyChange;
use pyralog_model::{
    ClusterId, CounterMode, CounterName, CounterNumber, Incarnation, Lane, LeaderEpoch, LogName,
    LogNumber, LogSettings, LogicalTime, NodeName, NodeNumber, PartitionNumber, Schema, StartToken,
    StoreId,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Maximum length of an encoded command in bytes. A new log with the largest schema needs 254 KiB
/// for its columns, up to 60 KiB for the nodes of its partitions, and the rest for its settings.
pub const DIRECTORY_COMMAND_BYTES_MAX: usize = 384 * 1024;
/// Maximum length of an encoded command in bytes below [`FeatureLevel::LONG_COMMANDS`].
pub(crate) const SHORT_COMMAND_BYTES_MAX: usize = 64 * 1024;
/// The newest and the oldest supported version.
const VERSION: u16 = 15;
const OLDEST_VERSION: u16 = 2;

/// A change of the directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DirectoryCommand {
    /// Sets the identity of the cluster. This is the first command. Repeating it is allowed.
    FoundCluster {
        /// 128 random bits.
        cluster: ClusterId,
    },
    /// Adds a node or changes its addresses. Replaced by `StartNode`.
    RegisterNode {
        /// The name that the operator chose.
        name: NodeName,
        /// The identity of its data directory.
        store: StoreId,
        /// Service (`kafka`, `http`, …) to `host:port` for clients and other nodes.
        advertised: BTreeMap<String, String>,
    },
    /// Creates a log and places its partitions.
    CreateLog {
        /// The name. It must not exist.
        name: LogName,
        /// Number of partitions, from 1 to `PARTITIONS_MAX`.
        partitions: u32,
        /// Number of replicas of each partition.
        replication_factor: u16,
        /// All settings, including defaults.
        settings: LogSettings,
        /// True for internal logs.
        internal: bool,
    },
    /// Deletes a log. Its name can be reused, its number cannot.
    DeleteLog {
        /// The log.
        number: LogNumber,
    },
    /// Replaces the settings of a log.
    AlterLog {
        /// The log.
        number: LogNumber,
        /// All settings, including unchanged ones.
        settings: LogSettings,
    },
    /// Registers the start of a node: adds the node, or begins a new incarnation of it.
    /// Rejected if the data directory was started elsewhere since, because this directory is
    /// then a copy or an old snapshot.
    StartNode {
        /// The name that the operator chose.
        name: NodeName,
        /// The identity of its data directory.
        store: StoreId,
        /// The roles of the node.
        roles: Roles,
        /// Tokens of earlier starts, at most `TOKENS_MAX`. One of them must be the last
        /// accepted token.
        presented: Vec<StartToken>,
        /// The token of this start. If it was already accepted, this is a repeated request for
        /// the same start.
        next: StartToken,
        /// Service (`kafka`, `http`, …) to `host:port` for clients and other nodes.
        advertised: BTreeMap<String, String>,
    },
    /// Leases a lane to the current incarnation of a node, or extends its lease.
    LeaseLane {
        /// The node that requests the lease.
        node: NodeNumber,
        /// Its current incarnation.
        incarnation: Incarnation,
        /// The node will not issue ids before this time.
        floor: LogicalTime,
        /// The grantor's clock.
        now: LogicalTime,
        /// Duration of the lease, at most `LANE_LEASE_MS_MAX`.
        term_ms: u32,
    },
    /// Returns a lane whose holder has issued no ids from `used_to` on. Rejected if the lease
    /// was extended after the grant that the holder names.
    ReleaseLane {
        /// The node that holds the lane.
        node: NodeNumber,
        /// The incarnation that holds the lane.
        incarnation: Incarnation,
        /// The lane.
        lane: Lane,
        /// End of the last grant that the holder knows.
        granted_to: LogicalTime,
        /// End of the used part of the lease.
        used_to: LogicalTime,
    },
    /// Creates a counter. Succeeds if the counter exists with the same mode.
    CreateCounter {
        /// Its name.
        name: CounterName,
        /// Its mode.
        mode: CounterMode,
    },
    /// Creates a log whose values are JSON documents with a schema.
    CreateTypedLog {
        /// The name. It must not exist.
        name: LogName,
        /// Number of partitions, from 1 to `PARTITIONS_MAX`.
        partitions: u32,
        /// Number of replicas of each partition.
        replication_factor: u16,
        /// All settings, including defaults.
        settings: LogSettings,
        /// True for internal logs.
        internal: bool,
        /// The columns. The version is ignored: the schema of a new log has version 1.
        schema: Schema,
    },
    /// Adds a schema to a log, appends columns to its schema, or from feature level 2 on widens them.
    AlterSchema {
        /// The log.
        number: LogNumber,
        /// All columns, including existing ones. The version is ignored.
        schema: Schema,
    },
    /// Adds partitions to a log. Partitions cannot be removed.
    AddPartitions {
        /// The log.
        number: LogNumber,
        /// The new number of partitions, at most `PARTITIONS_MAX`.
        partitions: u32,
    },
    /// Removes a node permanently. Its name can be reused, its number cannot.
    ForgetNode {
        /// The node. It must not have partitions.
        number: NodeNumber,
    },
    /// Creates a log without replicas, with all partitions on one node.
    CreateLocalLog {
        /// The node. It must be a Pyramid.
        node: NodeNumber,
        /// The name. It must not exist.
        name: LogName,
        /// Number of partitions, from 1 to `PARTITIONS_MAX`.
        partitions: u32,
        /// All settings, including defaults.
        settings: LogSettings,
        /// True for internal logs.
        internal: bool,
        /// The columns, if the values are JSON documents. The version is ignored.
        schema: Option<Schema>,
    },
    /// Adds partitions to a log and places them on one node.
    AddLocalPartitions {
        /// The node. It must be a Pyramid.
        node: NodeNumber,
        /// The log. It must not have replicas.
        number: LogNumber,
        /// The new number of partitions, at most `PARTITIONS_MAX`.
        partitions: u32,
    },
    /// Creates a log on chosen nodes.
    CreatePlacedLog {
        /// The nodes of its partitions.
        assignment: PartitionAssignment,
        /// The name. It must not exist.
        name: LogName,
        /// Number of partitions, from 1 to `PARTITIONS_MAX`.
        partitions: u32,
        /// Number of replicas of each partition.
        replication_factor: u16,
        /// All settings, including defaults.
        settings: LogSettings,
        /// True for internal logs.
        internal: bool,
        /// The columns, if the values are JSON documents. The version is ignored.
        schema: Option<Schema>,
    },
    /// Adds partitions to a log and places them on chosen nodes.
    AddPlacedPartitions {
        /// The nodes of the new partitions.
        assignment: PartitionAssignment,
        /// The log.
        number: LogNumber,
        /// The new number of partitions, at most `PARTITIONS_MAX`.
        partitions: u32,
    },
    /// Gives existing partitions other replicas. The present nodes stay until the new ones have all
    /// records.
    ChangeReplicas {
        /// The log.
        number: LogNumber,
        /// The partitions with their new nodes, in chain order.
        partitions: Vec<(PartitionNumber, Vec<NodeNumber>)>,
        /// Nodes that are down, so that nobody waits for them.
        lost: Vec<NodeNumber>,
    },
    /// The present nodes of these partitions have taken them over from the earlier ones.
    ContinueMoves {
        /// The log.
        number: LogNumber,
        /// The partitions with their placement generations.
        partitions: Vec<(PartitionNumber, u64)>,
        /// True if all nodes that will have the partitions in the end have all records. The other
        /// nodes leave then.
        are_copied: bool,
    },
    /// Makes one copy of these partitions the only one, without the consent of the other nodes.
    /// Records that it lacks are lost.
    RecoverPartitions {
        /// The log.
        number: LogNumber,
        /// The partitions with their placement generations. One that has changed since stays as it is.
        partitions: Vec<(PartitionNumber, u64)>,
        /// The node with the remaining copy.
        node: NodeNumber,
        /// The lowest epoch in which the node goes on. It becomes the placement generation.
        epoch: LeaderEpoch,
    },
    /// Raises the feature level. All nodes must advertise it, also those that are down.
    RaiseLevel {
        /// The new level. A lower one than the current one changes nothing.
        level: FeatureLevel,
    },
    /// Asks the earlier nodes of these partitions to keep them. Their circle decides whether the
    /// partitions have left already.
    CancelMoves {
        /// The log.
        number: LogNumber,
        /// The partitions with their placement generations. One that has changed since stays as it is.
        partitions: Vec<(PartitionNumber, u64)>,
    },
    /// The earlier nodes have kept these partitions, whose moves were cancelled.
    RevertMoves {
        /// The log.
        number: LogNumber,
        /// The partitions with their placement generations. One that has changed since stays as it is.
        partitions: Vec<(PartitionNumber, u64)>,
    },
    /// Changes settings of the cluster, marks of nodes, witnesses, or floors of counters.
    SetProperties {
        /// All of them are made, or none.
        changes: Vec<PropertyChange>,
    },
    /// Like `ChangeReplicas`, but rejected if somebody else has changed one of the partitions since.
    ExchangeReplicas {
        /// The log.
        number: LogNumber,
        /// The changes.
        exchanges: Vec<ReplicaExchange>,
        /// Nodes that are down, so that nobody waits for them.
        lost: Vec<NodeNumber>,
    },
    /// Sets the bucket, or advances a restore.
    Backup(BackupCommand),
    /// Changes users, rules or quotas. All changes are made, or none.
    Access(Vec<AccessChange>),
    /// Changes a mirror or its logs.
    Mirror(MirrorCommand),
}

/// New nodes for a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaExchange {
    /// The partition.
    pub partition: PartitionNumber,
    /// Its final replicas, as the proposer has seen them.
    pub before: Vec<NodeNumber>,
    /// Its new nodes, in chain order.
    pub after: Vec<NodeNumber>,
}

/// The result of an accepted command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DirectoryOutcome {
    /// The cluster has this identity.
    ClusterFounded(ClusterId),
    /// The node is registered under this number.
    NodeRegistered(NodeNumber),
    /// The log exists.
    LogCreated(LogNumber),
    /// The log was deleted.
    LogDeleted(LogNumber),
    /// The settings, schema or partitions were changed.
    LogAltered(LogNumber),
    /// The start of the node was accepted.
    NodeStarted {
        /// The number of the node.
        number: NodeNumber,
        /// The new incarnation.
        incarnation: Incarnation,
    },
    /// The lane is leased for this part of the logical clock.
    LaneLeased {
        /// The lane.
        lane: Lane,
        /// The first time of the lease, including the lease that it extends.
        from: LogicalTime,
        /// The end of the lease, exclusive.
        to: LogicalTime,
    },
    /// The lane was returned.
    LaneReleased,
    /// The counter exists.
    CounterCreated(CounterNumber),
    /// The node was removed.
    NodeForgotten(NodeNumber),
    /// The cluster has this feature level.
    LevelRaised(FeatureLevel),
    /// The properties were changed.
    PropertiesSet,
}

impl DirectoryCommand {
    /// Encodes the command for storage and for other nodes.
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(self.version(), self)
    }

    /// True if the length of the command needs [`FeatureLevel::LONG_COMMANDS`].
    pub fn is_long(&self) -> bool {
        self.encode().len() > SHORT_COMMAND_BYTES_MAX
    }

    /// Rejects a command that is too long for every feature level.
    ///
    /// # Errors
    /// `CommandTooLong`.
    pub fn check_length(&self) -> Result<(), DirectoryError> {
        match (self.encode().len(), DIRECTORY_COMMAND_BYTES_MAX) {
            (have, most) if have > most => Err(DirectoryError::CommandTooLong { have, most }),
            _ => Ok(()),
        }
    }

    /// The version that introduced the variant.
    fn version(&self) -> u16 {
        match self {
            DirectoryCommand::CreateTypedLog { .. }
            | DirectoryCommand::AlterSchema { .. }
            | DirectoryCommand::AddPartitions { .. } => 3,
            DirectoryCommand::ForgetNode { .. } => 4,
            DirectoryCommand::CreateLocalLog { .. }
            | DirectoryCommand::AddLocalPartitions { .. } => 5,
            DirectoryCommand::CreatePlacedLog { .. }
            | DirectoryCommand::AddPlacedPartitions { .. } => 6,
            DirectoryCommand::ChangeReplicas { .. } | DirectoryCommand::ContinueMoves { .. } => 7,
            DirectoryCommand::RecoverPartitions { .. } => 8,
            DirectoryCommand::RaiseLevel { .. }
            | DirectoryCommand::CancelMoves { .. }
            | DirectoryCommand::RevertMoves { .. } => 9,
            DirectoryCommand::SetProperties { .. } | DirectoryCommand::ExchangeReplicas { .. } => {
                10
            }
            DirectoryCommand::Backup(
                BackupCommand::RestoreOrigin { .. }
                | BackupCommand::RaiseCounters { .. }
                | BackupCommand::RecoveriesMissed { .. }
                | BackupCommand::RecoveriesApplied { .. }
                | BackupCommand::AddLostCommits { .. },
            ) => 14,
            DirectoryCommand::Backup(command)
                if command.required_level() > FeatureLevel::BUCKET =>
            {
                12
            }
            DirectoryCommand::Backup(_) => 11,
            DirectoryCommand::Access(_) => 13,
            DirectoryCommand::Mirror(_) => 15,
            _ => 2,
        }
    }

    /// The settings that the command gives to a log.
    pub fn settings(&self) -> Option<&LogSettings> {
        match self {
            DirectoryCommand::CreateLog { settings, .. }
            | DirectoryCommand::CreateTypedLog { settings, .. }
            | DirectoryCommand::CreateLocalLog { settings, .. }
            | DirectoryCommand::CreatePlacedLog { settings, .. }
            | DirectoryCommand::AlterLog { settings, .. } => Some(settings),
            _ => None,
        }
    }

    pub(crate) fn schema(&self) -> Option<&Schema> {
        match self {
            DirectoryCommand::CreateTypedLog { schema, .. }
            | DirectoryCommand::AlterSchema { schema, .. } => Some(schema),
            DirectoryCommand::CreateLocalLog { schema, .. }
            | DirectoryCommand::CreatePlacedLog { schema, .. } => schema.as_ref(),
            DirectoryCommand::Backup(BackupCommand::RestoreLog { entry, .. }) => {
                entry.schema.as_ref()
            }
            _ => None,
        }
    }

    /// Decodes a command of any supported version from untrusted bytes.
    ///
    /// # Errors
    /// `TooLong` if there are too many bytes; otherwise the first problem of the encoding.
    pub fn decode(bytes: &[u8]) -> Result<DirectoryCommand, DecodeError> {
        let version = codec::version(bytes, DIRECTORY_COMMAND_BYTES_MAX, OLDEST_VERSION..=VERSION)?;
        let command: DirectoryCommand = codec::decode(bytes)?;
        if command.version() != version {
            return Err(DecodeError::NotCanonical);
        }
        command.schema().map_or(Ok(()), Schema::validate)?;
        Ok(command)
    }
}
