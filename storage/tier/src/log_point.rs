//! A log point: a state of one log in which each transaction is whole or absent.
//!
//! Uploads stop at the first open transaction of each partition, so they can end within a committed one. A log
//! point therefore has the committed records after the uploads too, in objects that no manifest names.

use crate::document::BucketDocument;
use crate::manifest::{ObjectEntry, TierManifest};
use crate::point::{PointPartition, RestorePoint};
use pyralog_model::{LeaderEpoch, LogNumber, Offset, PartitionId};
use serde::{Deserialize, Serialize};

/// The ends of the partitions of one log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPoint {
    /// One more than that of the previous point in its folder.
    pub number: u64,
    /// When it was taken, in milliseconds since 1970.
    pub time_ms: i64,
    /// The partitions, by number. A later partition is empty.
    pub partitions: Vec<LogPointPartition>,
}

/// A partition in a [`LogPoint`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPointPartition {
    /// Its offsets. The manifest is 0 if the tail has all records.
    pub point: PointPartition,
    /// The objects with the records after the end of that manifest.
    pub tail: Vec<ObjectEntry>,
    /// The epoch of the last batch of the tail.
    pub last_epoch: LeaderEpoch,
}

/// What the choice of a point needs to know about the newest manifest of a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UploadedRange {
    /// The whole manifest as a point.
    pub all: PointPartition,
    /// As in the manifest.
    pub transactions_end: Offset,
    /// As in the manifest.
    pub restored_end: Offset,
}

impl From<&TierManifest> for UploadedRange {
    fn from(manifest: &TierManifest) -> UploadedRange {
        let &TierManifest { number, start, end, transactions_end, restored_end, .. } = manifest;
        let all = PointPartition { manifest: number, start, end, ..PointPartition::default() };
        UploadedRange { all, transactions_end, restored_end }
    }
}

impl From<PointPartition> for LogPointPartition {
    fn from(point: PointPartition) -> LogPointPartition {
        LogPointPartition { point, ..LogPointPartition::default() }
    }
}

impl RestorePoint {
    /// The part of one log. `None` if the point has none of its partitions.
    pub fn of_log(&self, log: LogNumber) -> Option<LogPoint> {
        let ids = PartitionId::new(log.0, 0)..=PartitionId::new(log.0, u32::MAX);
        let partitions: Vec<_> =
            self.partitions.range(ids).map(|(_, partition)| partition.clone().into()).collect();
        (!partitions.is_empty()).then_some(LogPoint {
            number: 1,
            time_ms: self.time_ms,
            partitions,
        })
    }
}

impl LogPoint {
    /// True if a restore that goes past this point can end within a transaction. `is_cut` says that it ends at a
    /// time, and not with the uploads.
    pub fn may_tear_after(&self, uploads: &[UploadedRange], is_cut: bool) -> bool {
        let has_later_transactions = |(at, uploaded): (usize, &UploadedRange)| {
            let end = self.partitions.get(at).map_or(Offset::ZERO, |it| it.point.end);
            let removed_or_whole = uploaded.all.start.max(uploaded.restored_end);
            uploaded.transactions_end > if is_cut { end } else { end.max(removed_or_whole) }
        };
        self.partitions.iter().any(|it| !it.tail.is_empty() || !it.point.uncommitted.is_empty())
            || uploads.iter().enumerate().any(has_later_transactions)
    }

    /// The number of uploaded offsets after this point.
    pub fn later_offsets(&self, uploads: &[UploadedRange]) -> u64 {
        let end = |at: usize| self.partitions.get(at).map_or(0, |it| it.point.end.0);
        uploads.iter().enumerate().map(|(at, it)| it.all.end.0.saturating_sub(end(at))).sum()
    }
}

impl LogPointPartition {
    /// Extends the named manifest by the tail, and limits it to the offsets of the point. `None` if offsets are
    /// missing.
    pub fn limit(&self, mut manifest: TierManifest) -> Option<TierManifest> {
        if manifest.number == 0 {
            let start = self.tail.first().map_or(self.point.start, |first| first.offsets.start);
            (manifest.start, manifest.end) = (start, start);
        }
        for object in &self.tail {
            if object.offsets.start != manifest.end {
                return None;
            }
            manifest.push(object.clone(), self.last_epoch);
            manifest.transactions_end = manifest.end;
        }
        self.point.limit(manifest)
    }
}

impl BucketDocument for LogPoint {
    const MAGIC: [u8; 4] = *b"PYLP";

    fn number(&self) -> u64 {
        self.number
    }

    fn is_consistent(&self) -> bool {
        self.partitions.iter().all(|it| {
            it.point.start <= it.point.end && it.tail.iter().all(|it| !it.offsets.is_empty())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn point(ends: &[u64]) -> LogPoint {
        let partition = |end: &u64| PointPartition { end: Offset(*end), ..Default::default() };
        LogPoint {
            partitions: ends.iter().map(|end| partition(end).into()).collect(),
            ..LogPoint::default()
        }
    }

    fn uploaded(start: u64, transactions_end: u64, restored_end: u64) -> UploadedRange {
        UploadedRange::from(&TierManifest {
            start: Offset(start),
            end: Offset(10),
            transactions_end: Offset(transactions_end),
            restored_end: Offset(restored_end),
            ..TierManifest::default()
        })
    }

    #[test]
    fn only_a_later_transaction_needs_the_point() {
        for (ends, second, expect) in [
            (&[][..], uploaded(0, 0, 0), [false, false]),
            (&[5, 5], uploaded(0, 5, 0), [false, false]),
            (&[5, 5], uploaded(0, 6, 0), [true, true]),
            // The partition was added after the point.
            (&[5], uploaded(0, 1, 0), [true, true]),
            // A restore to an earlier time brings deleted records back, and can end within restored ones.
            (&[5, 5], uploaded(8, 8, 0), [false, true]),
            (&[], uploaded(0, 8, 8), [false, true]),
        ] {
            let uploads = [uploaded(0, 0, 0), second];
            let found = [false, true].map(|is_cut| point(ends).may_tear_after(&uploads, is_cut));
            assert_eq!(found, expect, "{ends:?} {uploads:?}");
        }
        let mut with_open = point(&[5]);
        with_open.partitions[0].point.uncommitted.insert(7, Offset(3));
        assert!(with_open.may_tear_after(&[uploaded(0, 5, 0)], false));
        assert_eq!(point(&[4]).later_offsets(&[uploaded(0, 0, 0), uploaded(0, 0, 0)]), 16);
    }
}
