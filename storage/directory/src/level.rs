//! The feature level: which commands and meanings all nodes of a cluster understand.
//!
//! Each node advertises the highest level that it supports. A cluster stays at its level until a
//! feature needs a higher one, so that its nodes can return to the earlier release. A level is never
//! lowered.
//!
//! | level | adds |
//! |---|---|
//! | 1 | all that releases without a level know |
//! | 2 | the cancellation of moves; the settings of logs that [`LogSettings::fit_first_level`] rejects; `TIMESTAMPTZ` and widened columns; epochs in the states of triggers |
//! | 3 | properties; the commands of the planner; repeated assignments; more than 16 shards; slow heartbeats |
//! | 4 | the bucket, tiered logs and restores |
//! | 5 | known manifests; restores that change their node; messages, timers and requests of durable actors; users, rules and quotas |
//! | 6 | transactions; groups of the consumer protocol; `pyralog.iceberg` |
//! | 7 | the origins of restored logs; floors of counters after a restore from archives; pages of manifests; missed recoveries; lost commits; revocations; reassigned partitions; split shards; mirrors; the schema registry; share groups |
//! | 8 | the sources and marks of logs; commands of more than 64 KiB |

use crate::command::DirectoryCommand;
use crate::directory::Directory;
use crate::entry::NodeEntry;
use crate::entry::PartitionAssignment::Repeated;
use crate::error::DirectoryError;
use crate::{BackupCommand, MirrorCommand, MirroredLogChange, PropertyChange};
use pyralog_model::{LogSettings, NodeName, Schema, StoreId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// A feature level. Each change that earlier releases cannot read takes the next number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FeatureLevel(pub u16);

impl FeatureLevel {
    /// The level of a new cluster, and of a node that advertises none.
    pub const FIRST: FeatureLevel = FeatureLevel(1);
    /// The highest level that this release supports.
    pub const LATEST: FeatureLevel = FeatureLevel(8);
    /// A restored Pyramid skips boot numbers. Its circles would refuse it for good under a release that does not.
    pub const SKIPPED_BOOTS: FeatureLevel = FeatureLevel(2);
    /// The level that adds the properties of the cluster, and the planner that needs them.
    pub const PROPERTIES: FeatureLevel = FeatureLevel(3);
    /// The level from which idle circles send fewer heartbeats.
    pub const SLOW_HEARTBEATS: FeatureLevel = FeatureLevel(3);
    /// The level that adds the bucket.
    pub const BUCKET: FeatureLevel = FeatureLevel(4);
    /// The level from which the directory knows which partitions have manifests.
    pub const KNOWN_MANIFESTS: FeatureLevel = FeatureLevel(5);
    /// The level that adds the records of `__actors` for messages, timers, requests and the control of triggers.
    pub const DURABLE_MESSAGES: FeatureLevel = FeatureLevel(5);
    /// The level that adds users, rules and quotas.
    pub const ACCESS: FeatureLevel = FeatureLevel(5);
    /// The level that adds transactions.
    pub const TRANSACTIONS: FeatureLevel = FeatureLevel(6);
    /// The level that adds the records of `__groups` for the consumer protocol (KIP-848).
    pub const CONSUMER_PROTOCOL: FeatureLevel = FeatureLevel(6);
    /// The level of the setting `pyralog.iceberg`.
    pub const ICEBERG: FeatureLevel = FeatureLevel(6);
    /// The level from which a restored log keeps the positions of triggers and groups.
    pub const LOG_ORIGINS: FeatureLevel = FeatureLevel(7);
    /// The level from which a large manifest has pages.
    pub const MANIFEST_PAGES: FeatureLevel = FeatureLevel(7);
    /// The level that skips counters after a restore from archives. Nodes that support it also correct groups and
    /// transactions after a recovery. That needs the level only if a coordinator is away, or lowers an offset.
    pub const RECOVERY_STEPS: FeatureLevel = FeatureLevel(7);
    /// After a crash, an only copy tells the coordinators of groups its end. The Pyramids need only support this level.
    pub const CRASH_ENDS: FeatureLevel = FeatureLevel(8);
    /// Nodes that support this level accept tokens with the subject of a certificate. The level need not be raised.
    pub const CERTIFICATE_SUBJECTS: FeatureLevel = FeatureLevel(7);
    /// Nodes that support this level drop a command of a durable actor whose caller has given up. The level need not be raised.
    pub const EXPIRING_COMMANDS: FeatureLevel = FeatureLevel(7);
    /// The level that parks the messages of blocked durable actors. Nodes that support it list and drop waiting messages.
    pub const PARKED_MESSAGES: FeatureLevel = FeatureLevel(7);
    /// The digest of a command has all digits of its long numbers.
    pub const EXACT_DIGESTS: FeatureLevel = FeatureLevel(7);
    /// Tokens have ids, and the directory lists those that are revoked.
    pub const REVOCATIONS: FeatureLevel = FeatureLevel(7);
    /// A password can have a second verifier, for its form after SASLprep.
    pub const NORMALISED_PASSWORDS: FeatureLevel = FeatureLevel(7);
    /// The directory lists the partitions that an operator has reassigned.
    pub const REASSIGNMENTS: FeatureLevel = FeatureLevel(7);
    /// Nodes that support this level tell which call a durable actor waits for. The level need not be raised.
    pub const CALL_CYCLES: FeatureLevel = FeatureLevel(7);
    /// The level from which the shards of durable actors can be split.
    pub const SPLIT_SHARDS: FeatureLevel = FeatureLevel(7);
    /// A node that supports this level can have several journals. The level need not be raised.
    pub const JOURNALS: FeatureLevel = FeatureLevel(7);
    /// The level that adds mirrors.
    pub const MIRRORS: FeatureLevel = FeatureLevel(7);
    /// The level that adds the settings of the schema registry, and rules for subjects.
    pub const SCHEMAS: FeatureLevel = FeatureLevel(7);
    /// The level that adds share groups.
    pub const SHARE_GROUPS: FeatureLevel = FeatureLevel(7);
    /// The level that adds commands of more than 64 KiB, such as those with a large schema.
    pub const LONG_COMMANDS: FeatureLevel = FeatureLevel(8);
    /// The level from which a log names the logs whose records the cluster has copied into it.
    pub const LOG_SOURCES: FeatureLevel = FeatureLevel(8);
    /// The level from which a log can have marks.
    pub const LOG_MARKS: FeatureLevel = FeatureLevel(8);
    /// Nodes that support this level find the batches of an idempotency key. The level need not be raised.
    pub const KEY_SESSIONS: FeatureLevel = FeatureLevel(8);
    /// Obelisks that support this level confirm the last index of the directory. The level need not be raised.
    pub const CONFIRMED_INDEX: FeatureLevel = FeatureLevel(8);
    /// Nodes that support this level compare their times. The level need not be raised.
    pub const COMPARED_TIMES: FeatureLevel = FeatureLevel(8);
    /// Pyramids that support this level pass the directory on to each other. The level need not be raised.
    pub const PEER_DIRECTORY: FeatureLevel = FeatureLevel(8);
    /// The level from which added partitions are announced before they take records.
    pub const ANNOUNCED_PARTITIONS: FeatureLevel = FeatureLevel(8);
    /// The level from which the directory itself refuses outdated settings, and keeps the last rule that secures a node.
    pub const CHECKED_CHANGES: FeatureLevel = FeatureLevel(8);
    /// The level that lets a running mirror accept the ids of other schemas.
    pub const OTHER_SCHEMAS: FeatureLevel = FeatureLevel(8);
    /// The level from which a mirror keeps the idempotency keys of its batches.
    pub const MIRRORED_KEYS: FeatureLevel = FeatureLevel(8);
    /// The key under which a node advertises its level, beside its addresses.
    pub const KEY: &str = "level";

    fn advertised(advertised: &BTreeMap<String, String>) -> FeatureLevel {
        let level = advertised.get(FeatureLevel::KEY).and_then(|text| text.parse().ok());
        level.map_or(FeatureLevel::FIRST, FeatureLevel).max(FeatureLevel::FIRST)
    }

    /// The level that a log with these settings needs.
    pub fn of_settings(settings: &LogSettings) -> FeatureLevel {
        if settings.need_level_8() {
            FeatureLevel::LOG_SOURCES
        } else if settings.has_schema_setting() {
            FeatureLevel::SCHEMAS
        } else if settings.first_shards().is_some() {
            FeatureLevel::SPLIT_SHARDS
        } else if settings.has_iceberg_setting() {
            FeatureLevel::ICEBERG
        } else if settings.is_tiered() {
            FeatureLevel::BUCKET
        } else if settings.fit_first_level() {
            FeatureLevel::FIRST
        } else {
            FeatureLevel(2)
        }
    }
}

impl Default for FeatureLevel {
    fn default() -> FeatureLevel {
        FeatureLevel::FIRST
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl NodeEntry {
    /// The highest level that the node supported at its last start.
    pub fn level(&self) -> FeatureLevel {
        FeatureLevel::advertised(&self.advertised)
    }
}

impl DirectoryCommand {
    /// The level that the cluster must have before this command is proposed.
    pub fn required_level(&self) -> FeatureLevel {
        match self {
            _ if self.is_long() => FeatureLevel::LONG_COMMANDS,
            _ if self.settings().is_some_and(LogSettings::need_level_8) => FeatureLevel::LOG_SOURCES,
            DirectoryCommand::Backup(BackupCommand::RestoreLog { entry, .. }) if entry.settings.need_level_8() => FeatureLevel::LOG_SOURCES,
            _ if self.settings().is_some_and(LogSettings::has_schema_setting) => FeatureLevel::SCHEMAS,
            DirectoryCommand::Backup(BackupCommand::RestoreLog { entry, .. }) if entry.settings.has_schema_setting() => FeatureLevel::SCHEMAS,
            _ if self.settings().is_some_and(LogSettings::has_iceberg_setting) => FeatureLevel::ICEBERG,
            DirectoryCommand::Backup(BackupCommand::RestoreLog { entry, .. }) if entry.settings.has_iceberg_setting() => FeatureLevel::ICEBERG,
            DirectoryCommand::Backup(BackupCommand::RestoreLog { entry, .. }) if entry.settings.first_shards().is_some() => FeatureLevel::SPLIT_SHARDS,
            DirectoryCommand::Backup(command) => command.required_level(),
            DirectoryCommand::Mirror(MirrorCommand::AcceptOtherSchemas(_)) => FeatureLevel::OTHER_SCHEMAS,
            DirectoryCommand::Mirror(MirrorCommand::ChangeLogs(_, changes)) if changes.iter().any(|(_, it)| matches!(it, MirroredLogChange::PromotedAt(_))) => FeatureLevel::LOG_MARKS,
            DirectoryCommand::Mirror(_) => FeatureLevel::MIRRORS,
            DirectoryCommand::Access(changes) => changes.iter().map(|it| it.required_level()).fold(FeatureLevel::ACCESS, Ord::max),
            _ if self.settings().is_some_and(LogSettings::is_tiered) => FeatureLevel::BUCKET,
            DirectoryCommand::SetProperties { changes }
                if changes.iter().any(|it| matches!(it, PropertyChange::Reassigned(_))) =>
            {
                FeatureLevel::REASSIGNMENTS
            }
            DirectoryCommand::SetProperties { .. }
            | DirectoryCommand::ExchangeReplicas { .. }
            | DirectoryCommand::CreatePlacedLog { assignment: Repeated(_), .. }
            | DirectoryCommand::AddPlacedPartitions { assignment: Repeated(_), .. } => {
                FeatureLevel::PROPERTIES
            }
            _ if self.schema().is_some_and(Schema::has_later_type) => FeatureLevel(2),
            DirectoryCommand::CreateLog { settings, .. }
            | DirectoryCommand::CreateTypedLog { settings, .. }
            | DirectoryCommand::CreateLocalLog { settings, .. }
            | DirectoryCommand::CreatePlacedLog { settings, .. }
            | DirectoryCommand::AlterLog { settings, .. } => FeatureLevel::of_settings(settings),
            DirectoryCommand::CancelMoves { .. } | DirectoryCommand::RevertMoves { .. } => {
                FeatureLevel(2)
            }
            DirectoryCommand::FoundCluster { .. }
            | DirectoryCommand::RegisterNode { .. }
            | DirectoryCommand::DeleteLog { .. }
            | DirectoryCommand::StartNode { .. }
            | DirectoryCommand::LeaseLane { .. }
            | DirectoryCommand::ReleaseLane { .. }
            | DirectoryCommand::CreateCounter { .. }
            | DirectoryCommand::AlterSchema { .. }
            | DirectoryCommand::AddPartitions { .. }
            | DirectoryCommand::ForgetNode { .. }
            | DirectoryCommand::AddLocalPartitions { .. }
            | DirectoryCommand::AddPlacedPartitions { .. }
            | DirectoryCommand::ChangeReplicas { .. }
            | DirectoryCommand::ContinueMoves { .. }
            | DirectoryCommand::RecoverPartitions { .. }
            // It depends on the levels of the nodes instead.
            | DirectoryCommand::RaiseLevel { .. } => FeatureLevel::FIRST,
        }
    }
}

impl Directory {
    /// The feature level of the cluster.
    pub fn level(&self) -> FeatureLevel {
        self.level
    }

    /// The highest level that this release and all nodes support.
    pub fn supported_level(&self) -> FeatureLevel {
        self.nodes().map(NodeEntry::level).fold(FeatureLevel::LATEST, FeatureLevel::min)
    }

    /// Checks that every node can decode the command. Even a command that the directory would reject
    /// must not enter the Raft log without this, because an earlier release stops at it.
    ///
    /// # Errors
    /// `LevelTooLow`; `NodeLacksLevel` for a `RaiseLevel`.
    pub fn check_level(&self, command: &DirectoryCommand) -> Result<(), DirectoryError> {
        if let &DirectoryCommand::RaiseLevel { level } = command {
            self.check_is_founded()?;
            // A node of the first level cannot decode the command, whatever level it names.
            let level = level.max(FeatureLevel(2));
            let behind = self.nodes().find(|node| node.level() < level);
            return behind.map_or(Ok(()), |node| {
                Err(DirectoryError::NodeLacksLevel { name: node.name.clone(), level })
            });
        }
        match command.required_level() {
            needed if needed <= self.level => Ok(()),
            needed => Err(DirectoryError::LevelTooLow { needed, current: self.level }),
        }
    }

    /// Checks that a member of the Obelisks' Raft group supports a level. A member that has never
    /// registered a start may run any release.
    ///
    /// # Errors
    /// `NodeLacksLevel`.
    pub fn check_member_level(
        &self,
        store: StoreId,
        name: &str,
        level: FeatureLevel,
    ) -> Result<(), DirectoryError> {
        match self.node_of_store(store).map_or(FeatureLevel::FIRST, NodeEntry::level) >= level {
            true => Ok(()),
            false => Err(DirectoryError::NodeLacksLevel { name: NodeName(name.to_owned()), level }),
        }
    }

    /// Refuses a node that does not support the level of the cluster.
    pub(crate) fn check_node_level(
        &self,
        name: &NodeName,
        advertised: &BTreeMap<String, String>,
    ) -> Result<(), DirectoryError> {
        match FeatureLevel::advertised(advertised) >= self.level {
            true => Ok(()),
            false => Err(DirectoryError::NodeBelowLevel { name: name.clone(), level: self.level }),
        }
    }
}
