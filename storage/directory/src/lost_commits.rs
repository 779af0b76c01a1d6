//! The commits of consumer groups that followed lost records.
//!
//! A coordinator lowers such offsets once. But its own log can later go back to an earlier state, which has them again.
//! It then finds here what it must lower.

use crate::directory::Directory;
use pyralog_model::{LogName, Offset, PartitionId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Above this number of entries, the directory forgets the oldest ones.
pub(crate) const LOST_COMMITS_MAX: usize = 100_000;

/// The offsets after the end of a recovered partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LostOffsets {
    /// The partition.
    pub id: PartitionId,
    /// The name of its log.
    pub log_name: LogName,
    /// The offset of the first new record.
    pub end: Offset,
}

/// Each entry has a time in milliseconds since 1970. Only later commits of these offsets follow new records.
pub type LostCommits = BTreeMap<LostOffsets, i64>;

impl Directory {
    /// What a coordinator must lower after its log has gone back.
    pub fn lost_commits(&self) -> &LostCommits {
        &self.backup.lost_commits
    }

    pub(crate) fn add_lost_commits(&mut self, added: &[(LostOffsets, i64)]) {
        let all = &mut self.backup_mut().lost_commits;
        for (offsets, last_ms) in added {
            let known = all.entry(offsets.clone()).or_insert(*last_ms);
            *known = (*last_ms).max(*known);
        }
        if all.len() > LOST_COMMITS_MAX {
            let mut newest = Vec::from_iter(std::mem::take(all));
            newest.sort_by_key(|(_, last_ms)| *last_ms);
            all.extend(newest.into_iter().rev().take(LOST_COMMITS_MAX));
        }
    }
}
