//! Checkpoints, from which recovery starts.

use crate::record;
use pyralog_model::PartitionId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Checkpoint of a partition: all data before it is durable in segments.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredPartitionCheckpoint {
    /// Base offset of the active segment.
    pub segment_base: u64,
    /// Position in that segment up to which data is covered.
    pub segment_position: u64,
    /// The first offset that is not covered.
    pub next_offset: u64,
    /// The largest log sequence number that is covered.
    pub lsn: u64,
    /// The first readable offset.
    pub log_start: u64,
    /// The leader epoch.
    pub epoch: u32,
}

/// Checkpoint of the write-ahead log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredWalCheckpoint {
    /// The first WAL entry that recovery must read.
    pub first_needed_round: u64,
    /// Larger than all assigned log sequence numbers.
    pub next_lsn: u64,
    /// The largest leader epoch of deleted partitions.
    pub epoch_floor: u32,
}

/// `epoch_floor` for data directories that did not store it. Reaching this epoch would have
/// taken as many restarts.
const EPOCH_FLOOR_UNKNOWN: u32 = 1 << 16;

/// A segment that compaction has rewritten. It is stored under its base offset.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredSegment {
    /// The offset after its last one.
    pub end: u64,
    /// Part of the file's name. Each new file of the partition gets a higher number.
    pub compaction_number: u64,
    /// Length of the file in bytes.
    pub bytes: u64,
}

/// The result of compacting a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredManifest {
    /// The partition is compacted up to this offset.
    pub cleaned: u64,
    /// The rewritten segments by base offset.
    pub segments: BTreeMap<u64, StoredSegment>,
}

/// What a replica knows about its records, besides the records themselves.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredReplicaMarks {
    /// The largest log sequence number of the partition when the row was written.
    pub lsn: u64,
    /// The records before this offset are committed.
    pub committed: u64,
    /// The offset after the highest tombstone that compaction has removed.
    pub tombstones_removed_below: u64,
    /// The batches before this offset were searched for gaps.
    pub gaps_searched_below: u64,
    /// The offset after the last batch that has fewer records than offsets.
    pub gaps_end: u64,
}

/// All checkpoints of a data directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredCheckpoints {
    /// Checkpoints of partitions.
    pub partitions: BTreeMap<PartitionId, StoredPartitionCheckpoint>,
    /// Results of compaction, for partitions that were compacted.
    pub manifests: BTreeMap<PartitionId, StoredManifest>,
    /// Marks of replicas.
    pub marks: BTreeMap<PartitionId, StoredReplicaMarks>,
    /// Checkpoint of the write-ahead log, if any.
    pub wal: Option<StoredWalCheckpoint>,
}

impl StoredPartitionCheckpoint {
    /// Decodes a row of the table from untrusted bytes.
    ///
    /// # Errors
    /// A description of the problem.
    pub fn decode(bytes: &[u8]) -> Result<StoredPartitionCheckpoint, String> {
        record::decode(bytes)
    }
}

impl StoredSegment {
    /// Decodes a row of the table from untrusted bytes.
    ///
    /// # Errors
    /// A description of the problem.
    pub fn decode(bytes: &[u8]) -> Result<StoredSegment, String> {
        record::decode(bytes)
    }
}

impl StoredWalCheckpoint {
    /// Version 1 has no `epoch_floor`.
    const VERSION: u16 = 2;

    pub(crate) fn encode(&self) -> Vec<u8> {
        record::encode_as(StoredWalCheckpoint::VERSION, self)
    }

    /// Decodes the row of the table from untrusted bytes.
    ///
    /// # Errors
    /// A description of the problem.
    pub fn decode(bytes: &[u8]) -> Result<StoredWalCheckpoint, String> {
        match record::split(bytes)? {
            (1, body) => {
                let (first_needed_round, next_lsn) = record::decode_body(body)?;
                let epoch_floor = EPOCH_FLOOR_UNKNOWN;
                Ok(StoredWalCheckpoint { first_needed_round, next_lsn, epoch_floor })
            }
            (StoredWalCheckpoint::VERSION, body) => record::decode_body(body),
            (version, _) => Err(record::unknown_version(version, StoredWalCheckpoint::VERSION)),
        }
    }
}
