//! Decides whether an entry of a replaced leader can still be committed.
//!
//! A truncation in this replica's log does not decide that: another replica may have the entry, and
//! may become the leader. But the leaders of the committed entries never go back. So the entry is
//! lost for good if a later leader has a committed entry at its index or before it.

use crate::mutation::{ActiveMutation, RaftMutation};
use crate::raft_types::LogId;
use std::collections::VecDeque;

/// A forgotten change only leaves an outcome unknown.
const CHANGES_MAX: usize = 16;

/// The first applied entry of each of the last leaders.
#[derive(Debug, Default)]
pub(crate) struct LeaderChanges(VecDeque<LogId>);

impl LeaderChanges {
    /// Returns true if the applied entry is of a new leader.
    pub(crate) fn record(&mut self, applied: LogId) -> bool {
        if self.0.back().is_some_and(|last| last.leader_id == applied.leader_id) {
            return false;
        }
        if self.0.len() == CHANGES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(applied);
        true
    }

    /// True if the entry will never be committed, and false if it may have been. `None` until an
    /// entry of a later leader is applied.
    pub(crate) fn is_lost(&self, truncated: LogId, mutation: ActiveMutation) -> Option<bool> {
        if mutation.is(RaftMutation::TruncatedIsRefused) {
            return Some(true);
        }
        let later = self.0.iter().find(|first| first.leader_id > truncated.leader_id)?;
        Some(later.index <= truncated.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft_types::LeaderId;
    use openraft::vote::RaftLeaderId;

    /// Whether entry 5 of term 2 is lost, after entries with these terms were applied from index 1 on.
    fn is_lost_after(terms: &[u64], mutation: Option<RaftMutation>) -> Option<bool> {
        let entry = |term, index| LogId::new(LeaderId::new(term, 1), index);
        let mut changes = LeaderChanges::default();
        for (index, term) in (1..).zip(terms) {
            changes.record(entry(*term, index));
        }
        assert!(changes.0.len() <= CHANGES_MAX);
        changes.is_lost(entry(2, 5), ActiveMutation::new(mutation))
    }

    #[test]
    fn an_entry_is_lost_only_if_a_later_leader_has_committed_in_its_place() {
        assert_eq!(is_lost_after(&[1, 2, 2, 2], None), None);
        assert_eq!(is_lost_after(&[1, 2, 3], None), Some(true));
        assert_eq!(is_lost_after(&[1, 2, 2, 2, 3, 3, 4], None), Some(true));
        assert_eq!(is_lost_after(&Vec::from_iter(1..40), None), Some(false));
        // The leader of term 3 has truncated the entry here, and that of term 4 has committed it.
        let returned = [1, 2, 2, 2, 2, 4];
        assert_eq!(is_lost_after(&returned, None), Some(false));
        let planted = is_lost_after(&returned, Some(RaftMutation::TruncatedIsRefused));
        assert_eq!(planted, Some(true), "not detected");
    }
}
