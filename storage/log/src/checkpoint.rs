//! Checkpoints: what recovery can rely on.
//!
//! A partition's checkpoint says that everything up to a position is synced in its segments. It is
//! saved after that sync and before the WAL file with the same frames is reused. `storage/meta`
//! implements [`CheckpointStore`]. The trait is defined here because the two crates do not depend
//! on each other.

use crate::{CompactedSegment, CompactionManifest, LogError, ReplicaMarks};
use pyralog_model::{LeaderEpoch, LogNumber, Lsn, Offset, PartitionId};
use std::collections::BTreeMap;

/// How far the segments of one partition are synced.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PartitionCheckpoint {
    /// Base offset of the active segment.
    pub segment_base: Offset,
    /// Synced bytes of the active segment, including its header.
    pub segment_position: u64,
    /// The offset after the last synced record.
    pub next_offset: Offset,
    /// All frames of the partition up to this LSN are in segments or were truncated.
    pub lsn: Lsn,
    /// The first offset that is kept.
    pub log_start: Offset,
    /// The epoch of the last record up to this LSN, also if the record was removed.
    pub epoch: LeaderEpoch,
}

/// How much of the WAL is still needed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WalCheckpoint {
    /// Rounds below this number are not needed any more.
    pub first_needed_round: u64,
    /// All LSNs that were assigned before the checkpoint are lower.
    pub next_lsn: Lsn,
    /// The highest leader epoch of any deleted partition. Every partition that is created or
    /// recovered begins above it, unless its records are in a lower range of `EpochFloors`. Kafka clients remember epochs by the name of a log. If a log was
    /// created again with lower epochs, they would ignore it.
    pub epoch_floor: LeaderEpoch,
}

impl WalCheckpoint {
    /// All LSNs that were assigned before the checkpoint are at most this one.
    pub(crate) fn last_lsn(&self) -> Lsn {
        Lsn(self.next_lsn.0.saturating_sub(1))
    }
}

/// All saved checkpoints.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Checkpoints {
    /// By partition.
    pub partitions: BTreeMap<PartitionId, PartitionCheckpoint>,
    /// Of each partition that was ever compacted.
    pub manifests: BTreeMap<PartitionId, CompactionManifest>,
    /// Of each partition that has saved marks.
    pub marks: BTreeMap<PartitionId, ReplicaMarks>,
    /// Of the WAL.
    pub wal: WalCheckpoint,
}

/// Stores checkpoints durably. Every call is one atomic, synced transaction.
pub trait CheckpointStore: Send {
    /// Loads everything that was saved.
    fn load(&self) -> Result<Checkpoints, LogError>;
    /// Saves the checkpoints of some partitions together with that of the WAL.
    fn save(
        &mut self,
        partitions: &[(PartitionId, PartitionCheckpoint)],
        wal: WalCheckpoint,
    ) -> Result<(), LogError>;
    /// Like `save` for one partition whose start has moved. Also removes older segments from its
    /// manifest.
    fn save_start(
        &mut self,
        partition: PartitionId,
        checkpoint: &PartitionCheckpoint,
        wal: WalCheckpoint,
    ) -> Result<(), LogError>;
    /// Adds a compacted segment to the manifest. It replaces the segments that lie within its
    /// offsets.
    fn replace(&mut self, partition: PartitionId, new: &CompactedSegment) -> Result<(), LogError>;
    /// Saves the first dirty offset of a partition.
    fn save_first_dirty_offset(
        &mut self,
        partition: PartitionId,
        first_dirty_offset: Offset,
    ) -> Result<(), LogError>;
    /// Saves the marks of some replicas.
    fn save_marks(&mut self, marks: &[(PartitionId, ReplicaMarks)]) -> Result<(), LogError>;
    /// Like `save` for one partition that is being deleted. Also removes its manifest and its marks.
    fn reset_partition(
        &mut self,
        partition: PartitionId,
        checkpoint: &PartitionCheckpoint,
        wal: WalCheckpoint,
    ) -> Result<(), LogError>;
    /// Removes everything about a deleted log.
    fn remove_log(&mut self, log: LogNumber) -> Result<(), LogError>;
}
