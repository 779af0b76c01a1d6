//! What the directory keeps about backups: the id of the bucket, the manifests that it must have, and the
//! restores that run.
//!
//! ```text
//!  a log      RestoreLog ─▶ PartitionsFilled … ─▶ served, and moving to all of its replicas
//!  a cluster  BeginClusterRestore ─▶ RestoreLog …, RestoreCounters … ─▶ EndListing ─▶ PartitionsFilled …
//! ```
//!
//! While a log is being restored, each partition has one replica and no actor. The logs of a cluster are
//! served together, because groups and durable actors would take a missing log for a deleted one.

use crate::directory::Directory;
use crate::entry::{LogEntry, PartitionAssignment};
use crate::level::FeatureLevel;
use crate::lost_commits::{LostCommits, LostOffsets};
use crate::missed_recoveries::{MissedRecoveries, PartitionRecovery};
use crate::origins::LogOrigin;
use pyralog_model::{
    ClusterId, CounterMode, CounterName, CounterNumber, LeaderEpoch, LogNumber, NodeNumber, Offset,
    PartitionId, PartitionNumber,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Random bits in the cluster's folder of the bucket. They show that all nodes use the same bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BucketId(pub u128);

/// The content of [`DirectoryCommand::Backup`](crate::DirectoryCommand::Backup).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupCommand {
    /// Sets the id of the bucket. Changes nothing if another node has changed it first.
    SetBucket {
        /// The id that the proposer has seen.
        before: Option<BucketId>,
        /// The new id.
        after: BucketId,
    },
    /// Begins to restore a cluster into this one, which must never have had a log or a counter.
    BeginClusterRestore {
        /// The old cluster.
        source: ClusterId,
        /// New logs get higher numbers.
        last_log: LogNumber,
    },
    /// Adds a log that is to be filled from the bucket.
    RestoreLog {
        /// The log. Its number is ignored.
        entry: Box<LogEntry>,
        /// The final nodes of its partitions. The first one fills the partition.
        assignment: PartitionAssignment,
        /// Where its records are.
        source: RestoreSource,
    },
    /// Creates counters with their floors, and raises the cluster's own counters.
    RestoreCounters {
        /// Counters of users.
        named: Vec<(CounterName, CounterMode, u64)>,
        /// The cluster's own counters.
        internal: Vec<(CounterNumber, u64)>,
    },
    /// All logs and counters of the old cluster were added.
    EndListing,
    /// These partitions have all of their records. Level 5 uses `ReplicasFilled` instead.
    PartitionsFilled {
        /// The log.
        number: LogNumber,
        /// The partitions.
        partitions: Vec<(PartitionNumber, FilledPartition)>,
    },
    /// As `PartitionsFilled`. A partition is ignored if it has another placement generation now.
    ReplicasFilled {
        /// The log.
        number: LogNumber,
        /// The partitions with the placement generations under which they were filled.
        partitions: Vec<(PartitionNumber, u64, FilledPartition)>,
    },
    /// Other Pyramids restore the partitions of a Pyramid that is down, from their beginning.
    MoveRestores {
        /// The Pyramid that is down.
        from: NodeNumber,
        /// The Pyramids that may take over.
        to: Vec<NodeNumber>,
    },
    /// The bucket has these manifests. Changes nothing if the cluster has another bucket now.
    AddKnownManifests {
        /// The bucket.
        bucket: BucketId,
        /// The manifests.
        manifests: Vec<(PartitionId, KnownManifest)>,
    },
    /// Adds the origin of a log that the old cluster had restored.
    RestoreOrigin {
        /// The log, which may have been deleted.
        number: LogNumber,
        /// Its origin.
        origin: LogOrigin,
    },
    /// Raises the floors of counters, also of the cluster's own, after the Obelisks have returned to an earlier state.
    RaiseCounters {
        /// The counters with their floors.
        floors: Vec<(CounterNumber, u64)>,
    },
    /// Coordinators of consumer groups have missed these recoveries.
    RecoveriesMissed {
        /// Their numbers.
        coordinators: Vec<u32>,
        /// The recoveries.
        recoveries: Vec<PartitionRecovery>,
    },
    /// A coordinator has lowered its offsets for these missed recoveries.
    RecoveriesApplied {
        /// Its number.
        coordinator: u32,
        /// The recoveries.
        recoveries: Vec<PartitionRecovery>,
    },
    /// These commits of consumer groups followed lost records.
    AddLostCommits {
        /// The entries of [`LostCommits`].
        commits: Vec<(LostOffsets, i64)>,
    },
}

/// After a restore, a counter continues this far above its saved bound, because it went on after the backup.
pub fn floor_after_restore(bound: u64) -> u64 {
    bound.saturating_add(1 << 32).min(i64::MAX as u64)
}

impl BackupCommand {
    pub(crate) fn required_level(&self) -> FeatureLevel {
        use BackupCommand::*;
        match self {
            RestoreOrigin { .. } => FeatureLevel::LOG_ORIGINS,
            RaiseCounters { .. }
            | RecoveriesMissed { .. }
            | RecoveriesApplied { .. }
            | AddLostCommits { .. } => FeatureLevel::RECOVERY_STEPS,
            ReplicasFilled { .. } | MoveRestores { .. } | AddKnownManifests { .. } => {
                FeatureLevel::KNOWN_MANIFESTS
            }
            SetBucket { .. }
            | BeginClusterRestore { .. }
            | RestoreLog { .. }
            | RestoreCounters { .. }
            | EndListing
            | PartitionsFilled { .. } => FeatureLevel::BUCKET,
        }
    }
}

/// A manifest that a partition has committed. A bucket without it or a later one has lost records. Without
/// this fact, a missing folder would look like a partition that was never uploaded.
///
/// The directory learns the first manifest of a partition, and its first tiered one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KnownManifest {
    /// Its number.
    pub number: u64,
    /// Records may have left the disks since.
    pub is_tiered: bool,
}

/// The backup from which a log is restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreSource {
    /// The cluster that had the log.
    pub cluster: ClusterId,
    /// The number of the log there.
    pub log: LogNumber,
    /// Leaves out what was appended later, in milliseconds since 1970.
    pub until_ms: Option<i64>,
    /// The whole cluster is restored. The log then keeps its number and its producer sessions.
    pub is_whole_cluster: bool,
}

/// A partition that has all records of its backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilledPartition {
    /// The offset after its last record.
    pub end: Offset,
    /// The lowest epoch in which it goes on.
    pub epoch: LeaderEpoch,
}

/// A log that is being restored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogRestore {
    /// Where its records are.
    pub source: RestoreSource,
    /// The partitions that are complete.
    pub filled: BTreeMap<PartitionNumber, FilledPartition>,
    /// The final nodes of each partition.
    pub(crate) replicas: Vec<Vec<NodeNumber>>,
}

impl LogRestore {
    /// True if all partitions are complete.
    pub fn is_filled(&self) -> bool {
        self.filled.len() == self.replicas.len()
    }
}

/// How far the restore of a cluster has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreStage {
    /// Logs and counters are being added.
    Listing,
    /// Partitions are being filled.
    Filling,
    /// The logs are served.
    Done,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BackupState {
    pub(crate) bucket: Option<BucketId>,
    pub(crate) cluster: Option<(ClusterId, RestoreStage)>,
    pub(crate) logs: BTreeMap<LogNumber, LogRestore>,
    /// Snapshots have it from level 5 on, after the other fields.
    #[serde(skip)]
    pub(crate) manifests: BTreeMap<PartitionId, KnownManifest>,
    /// Snapshots have it after the users, if it has an entry.
    #[serde(skip)]
    pub(crate) origins: BTreeMap<LogNumber, LogOrigin>,
    /// Snapshots have it after the origins, if it has an entry.
    #[serde(skip)]
    pub(crate) missed: MissedRecoveries,
    /// Snapshots have it after the missed recoveries, if it has an entry.
    #[serde(skip)]
    pub(crate) lost_commits: LostCommits,
}

impl Directory {
    /// The id of the cluster's bucket, if it has ever used one.
    pub fn bucket(&self) -> Option<BucketId> {
        self.backup.bucket
    }

    /// The oldest manifest with which the bucket has all records of a partition.
    pub fn known_manifest(&self, partition: PartitionId) -> Option<KnownManifest> {
        self.backup.manifests.get(&partition).copied()
    }

    /// The same for all partitions.
    pub fn known_manifests(&self) -> &BTreeMap<PartitionId, KnownManifest> {
        &self.backup.manifests
    }

    /// The cluster that is or was restored into this one.
    pub fn cluster_restore(&self) -> Option<(ClusterId, RestoreStage)> {
        self.backup.cluster
    }

    /// The cluster that is being restored into this one.
    pub fn restoring_from(&self) -> Option<ClusterId> {
        self.backup
            .cluster
            .filter(|(_, stage)| *stage != RestoreStage::Done)
            .map(|(source, _)| source)
    }

    /// The restore of a log, until the log is served.
    pub fn log_restore(&self, log: LogNumber) -> Option<&LogRestore> {
        self.backup.logs.get(&log)
    }

    /// All logs that are being restored.
    pub fn log_restores(&self) -> impl Iterator<Item = (LogNumber, &LogRestore)> {
        self.backup.logs.iter().map(|(log, restore)| (*log, restore))
    }

    pub(crate) fn backup_mut(&mut self) -> &mut BackupState {
        Arc::make_mut(&mut self.backup)
    }
}
