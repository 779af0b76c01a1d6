//! The replicated state of a cluster as pure state machines: the directory, which every node
//! follows, and the allocation ledger, which only Obelisks keep.
//!
//! The directory contains nodes, logs with their settings, the placement of partitions, lanes
//! of Scarab ids, and counters. Copies that have applied the same commands in the same order
//! are identical to the byte. This crate has no I/O, clock or randomness: timestamps and random
//! values are part of the commands.

mod access;
mod admission;
mod apply;
mod backup;
mod cluster_state;
mod codec;
mod command;
mod counters;
mod directory;
mod entry;
mod error;
mod growth;
mod history;
mod lanes;
mod ledger;
mod level;
mod lost_commits;
mod mirrors;
mod missed_recoveries;
mod mutation;
mod origins;
mod properties;
mod revocations;
mod snapshot;
mod sources;

#[cfg(test)]
mod tests;

pub use access::{
    AccessChange, AccessQuestion, AccessState, QuotaKind, ScramMechanism, ScramVerifier, UserEntry,
};
pub use apply::TOKENS_MAX;
pub use backup::{
    BackupCommand, BucketId, FilledPartition, KnownManifest, LogRestore, RestoreSource,
    RestoreStage, floor_after_restore,
};
pub use cluster_state::{ClusterCommand, ClusterOutcome, ClusterState};
pub use command::{
    DIRECTORY_COMMAND_BYTES_MAX, DirectoryCommand, DirectoryOutcome, ReplicaExchange,
};
pub use counters::COUNTERS_MAX;
pub use directory::Directory;
pub use entry::{
    CounterEntry, LaneEntry, LogEntry, NodeEntry, PARTITIONS_MAX, PartitionAssignment,
    PartitionMove, Placement, REPLICAS_MAX, Roles,
};
pub use error::{DecodeError, DirectoryError};
pub use growth::DIRECTORY_BYTES_MAX;
pub use history::{DirectoryVersion, HistoryMatch};
pub use lanes::LANE_LEASE_MS_MAX;
pub use ledger::{
    AllocationLedger, CounterRange, LEASE_TERM_MS_MAX, LeaseEntry, LedgerCommand, LedgerOutcome,
    RANGE_REQUESTS_MAX, RangeRequest, UnusedRange,
};
pub use level::FeatureLevel;
pub use lost_commits::{LostCommits, LostOffsets};
pub use mirrors::{
    MIRRORS_MAX, MirrorCommand, MirrorEntry, MirrorStage, MirrorState, MirrorTable, MirroredLog,
    MirroredLogChange,
};
pub use missed_recoveries::{MissedRecoveries, PartitionRecovery, RECOVERIES_PER_COMMAND};
#[cfg(any(test, debug_assertions))]
pub use mutation::DirectoryMutation;
pub use origins::LogOrigin;
pub use properties::{ClusterSettings, NodePair, PropertyChange};
pub use revocations::{Revocation, Revocations};
