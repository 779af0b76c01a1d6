//! The recoveries and restores of partitions that a coordinator of consumer groups has missed.
//!
//! The leader adds an entry before it takes the first new record. The coordinator removes it after it has lowered its
//! offsets. An entry outlasts its log, because a restored log inherits those offsets.

use crate::directory::Directory;
use crate::lost_commits::LostOffsets;
use pyralog_model::{LogName, Offset, PartitionId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A command has space for so many recoveries with the longest names.
pub const RECOVERIES_PER_COMMAND: usize = 200;

/// A partition that may have lost its last records.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PartitionRecovery {
    /// The partition.
    pub id: PartitionId,
    /// The name of its log.
    pub log_name: LogName,
    /// The offset of the first new record.
    pub end: Offset,
    /// An open transaction that has this partition and began before this time may have lost records. In milliseconds
    /// since 1970.
    pub lost_before_ms: Option<i64>,
}

impl PartitionRecovery {
    /// The offsets that lie after its end.
    pub fn lost_offsets(&self) -> LostOffsets {
        LostOffsets { id: self.id, log_name: self.log_name.clone(), end: self.end }
    }
}

/// Each recovery with the numbers of the coordinators that have missed it.
pub type MissedRecoveries = BTreeMap<PartitionRecovery, BTreeSet<u32>>;

impl Directory {
    /// The recoveries that a coordinator has not applied yet.
    pub fn missed_recoveries(&self) -> &MissedRecoveries {
        &self.backup.missed
    }

    /// True if these coordinators will lower their offsets to the end of this recovery anyway.
    pub fn has_missed(&self, recovery: &PartitionRecovery, coordinators: &BTreeSet<u32>) -> bool {
        let first = PartitionRecovery { lost_before_ms: None, ..recovery.clone() };
        let last = PartitionRecovery { lost_before_ms: Some(i64::MAX), ..recovery.clone() };
        self.backup.missed.range(first..=last).any(|(_, known)| known.is_superset(coordinators))
    }

    pub(crate) fn add_missed(&mut self, coordinators: &[u32], recoveries: &[PartitionRecovery]) {
        for recovery in recoveries {
            self.backup_mut().missed.entry(recovery.clone()).or_default().extend(coordinators);
        }
    }

    pub(crate) fn remove_missed(&mut self, coordinator: u32, recoveries: &[PartitionRecovery]) {
        let missed = &mut self.backup_mut().missed;
        for recovery in recoveries {
            if missed.get_mut(recovery).is_some_and(|it| it.remove(&coordinator) && it.is_empty()) {
                missed.remove(recovery);
            }
        }
    }
}
