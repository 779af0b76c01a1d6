//! A restore point: the ends of all partitions at one instant (invariant POINT).

use crate::document::{BucketDocument, TierFormatError, from_postcard};
use crate::manifest::TierManifest;
use pyralog_directory::{LogEntry, MirrorTable};
use pyralog_model::{BatchHeader, LogNumber, Offset, PartitionId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The last field of a point, if the point lacks it. Otherwise these bytes are ignored.
const NO_MIRRORS: [u8; 2] = [0; 2];

/// A state of the cluster whose records are all in the bucket.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestorePoint {
    /// One more than that of the previous point.
    pub number: u64,
    /// The instant, in milliseconds since 1970, by the clock of one node.
    pub time_ms: i64,
    /// No log had this number or a higher one.
    pub next_log: LogNumber,
    /// The logs, by number.
    pub logs: Vec<LogEntry>,
    /// The logs that are left out because they were being restored.
    pub restoring: Vec<LogNumber>,
    /// The partitions of the logs that are backed up.
    pub partitions: BTreeMap<PartitionId, PointPartition>,
    /// The mirrors, as a restore gives them. Earlier points lack this field.
    pub mirrors: MirrorTable,
}

/// A partition in a [`RestorePoint`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PointPartition {
    /// The number of a manifest that has the records, or 0 if there never were any.
    pub manifest: u64,
    /// The records before this offset had been removed.
    pub start: Offset,
    /// The offset after the last record.
    pub end: Offset,
    /// The producer id and first offset of each transaction that had not committed. The bucket has its records
    /// if it has committed later.
    pub uncommitted: BTreeMap<i64, Offset>,
}

/// The state that an operator wants to restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreTarget {
    /// The last point. A stored choice without a point gives all uploaded records.
    LastPoint,
    /// The last point up to this time, in milliseconds since 1970.
    Until(i64),
    /// All uploaded records.
    Newest,
}

/// What a cluster restores. It is stored once, in the folder of that cluster, so that all its nodes agree.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreChoice {
    /// The request.
    pub target: RestoreTarget,
    /// `None` for all uploaded records.
    pub point: Option<RestorePoint>,
}

impl RestorePoint {
    /// True if only the number and the time differ.
    pub fn has_state_of(&self, other: &RestorePoint) -> bool {
        (self.next_log, &self.logs, &self.restoring, &self.partitions)
            == (other.next_log, &other.logs, &other.restoring, &other.partitions)
            && self.mirrors == other.mirrors
    }

    /// Neither this point nor a later one names an earlier manifest of the partition.
    pub fn first_needed_manifest(&self, id: PartitionId) -> u64 {
        self.partitions.get(&id).map_or(0, |partition| partition.manifest)
    }

    /// True if this point has the log, or a later one can have it.
    pub fn may_need(&self, log: LogNumber) -> bool {
        log >= self.next_log
            || self.restoring.contains(&log)
            || self.logs.binary_search_by_key(&log, |entry| entry.number).is_ok()
    }

    /// The partitions that a point with these logs must have, in their order.
    pub fn required_partitions(&self) -> impl Iterator<Item = PartitionId> {
        let logs = self.logs.iter().filter(|log| log.settings.is_backed_up());
        logs.flat_map(|log| (0..log.partitions).map(|at| PartitionId::new(log.number.0, at)))
    }
}

impl PointPartition {
    /// Limits the named manifest to the offsets of the point. `None` if it lacks the last of them.
    pub fn limit(&self, mut manifest: TierManifest) -> Option<TierManifest> {
        (manifest.end >= self.end).then(|| {
            manifest.truncate(self.end);
            manifest.raise_start(self.start);
            manifest
        })
    }

    /// True if a restore must leave out the records of this batch.
    pub fn hides(&self, batch: &BatchHeader) -> bool {
        self.uncommitted
            .get(&batch.producer_id)
            .is_some_and(|first| batch.base_offset as u64 >= first.0)
    }

    /// True if a batch before this offset may be hidden.
    pub fn may_hide_before(&self, end: Offset) -> bool {
        self.uncommitted.values().any(|first| *first < end)
    }
}

impl BucketDocument for RestorePoint {
    const MAGIC: [u8; 4] = *b"PYRP";

    fn decode_fields(body: &[u8]) -> Result<RestorePoint, TierFormatError> {
        from_postcard(&[body, &NO_MIRRORS].concat())
    }

    fn number(&self) -> u64 {
        self.number
    }

    fn is_consistent(&self) -> bool {
        self.logs.is_sorted_by(|one, next| one.number < next.number)
            && self.required_partitions().eq(self.partitions.keys().copied())
            && self.partitions.values().all(|it| it.start <= it.end)
    }
}

impl BucketDocument for RestoreChoice {
    const MAGIC: [u8; 4] = *b"PYRC";

    fn decode_fields(body: &[u8]) -> Result<RestoreChoice, TierFormatError> {
        from_postcard(&[body, &NO_MIRRORS].concat())
    }

    fn number(&self) -> u64 {
        1
    }

    fn is_consistent(&self) -> bool {
        self.point.as_ref().is_none_or(RestorePoint::is_consistent)
    }
}
