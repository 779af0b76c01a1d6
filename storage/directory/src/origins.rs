//! The logs from which restored logs have their first records.
//!
//! A restored log has a new number. Triggers and groups store their positions with the old one, and find
//! here how far the two logs are equal.

use crate::backup::LogRestore;
use crate::directory::Directory;
use crate::level::FeatureLevel;
use pyralog_model::{ClusterId, LogNumber, Offset, PartitionId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// So many deleted logs keep their origins, because they may be restored again.
pub(crate) const DELETED_ORIGINS_MAX: usize = 256;

/// Where the first records of a restored log are from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogOrigin {
    /// An earlier log. `None` for a log of the cluster that this one was restored from, because the two
    /// clusters may have continued it differently.
    pub source: Option<LogNumber>,
    /// The end of each partition after the restore.
    pub ends: Vec<Offset>,
}

impl LogOrigin {
    /// A source has a lower number, so no log descends from itself.
    pub(crate) fn is_valid_for(&self, log: LogNumber) -> bool {
        self.source < Some(log)
    }
}

impl Directory {
    /// The origins of the restored logs that are served, and of some deleted ones.
    pub fn log_origins(&self) -> &BTreeMap<LogNumber, LogOrigin> {
        &self.backup.origins
    }

    /// The logs from which a partition descends, the nearest first. It has the records of each one before the
    /// given offset.
    pub fn earlier_logs(&self, id: PartitionId) -> impl Iterator<Item = (LogNumber, Offset)> {
        let source_of = move |&(log, end): &(LogNumber, Offset)| {
            let LogOrigin { source, ends } = self.backup.origins.get(&log)?;
            let restored = ends.get(id.partition.0 as usize).copied().unwrap_or_default();
            Some(((*source)?, end.min(restored)))
        };
        std::iter::successors(Some((id.log, Offset(u64::MAX))), source_of).skip(1)
    }

    /// The offset before which a partition has the same records as in another log. `None` unless one of them
    /// descends from the other, or both from a third.
    pub fn inherited_end(&self, id: PartitionId, other: LogNumber) -> Option<Offset> {
        let line = |log| {
            [(log, Offset(u64::MAX))]
                .into_iter()
                .chain(self.earlier_logs(PartitionId { log, ..id }))
        };
        let others: BTreeMap<_, _> = line(other).collect();
        line(id.log).find_map(|(log, end)| Some(end.min(*others.get(&log)?)))
    }

    /// True for this cluster, and for the one that it was restored from. Only their logs become origins.
    pub fn continues_cluster(&self, cluster: ClusterId) -> bool {
        self.cluster == Some(cluster) || self.cluster_restore().is_some_and(|(it, _)| it == cluster)
    }

    pub(crate) fn record_origin(&mut self, log: LogNumber, restore: &LogRestore) {
        let (source, ends) = (restore.source, restore.filled.values().map(|it| it.end));
        let is_own = self.cluster == Some(source.cluster);
        if source.is_whole_cluster {
            let saved =
                self.backup_mut().origins.get_mut(&log).into_iter().flat_map(|it| &mut it.ends);
            saved.zip(ends).for_each(|(saved, end)| *saved = end.min(*saved));
        } else if self.level >= FeatureLevel::LOG_ORIGINS && self.continues_cluster(source.cluster)
        {
            // Obelisks that have lost changes can give out a lower number than that of the source.
            let source = Some(source.log).filter(|it| is_own && *it < log);
            self.backup_mut().origins.insert(log, LogOrigin { source, ends: ends.collect() });
            self.forget_old_origins();
        }
    }

    fn forget_old_origins(&mut self) {
        let deleted = self.backup.origins.keys().rev().filter(|it| !self.logs.contains_key(it));
        let surplus: Vec<_> = deleted.skip(DELETED_ORIGINS_MAX).copied().collect();
        for log in surplus {
            self.backup_mut().origins.remove(&log);
        }
    }
}
