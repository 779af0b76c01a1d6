//! What other replicas know about a group, for a replica that may have lost data.
//!
//! When a disk is restored to an old state, its replica has lost votes that it gave and entries
//! that it accepted. Other replicas may still know of them. Therefore a replica that starts
//! first asks the others:
//!
//! - It adopts the highest vote that any of them knows.
//! - It votes only for candidates that have all entries which the others know to be committed.
//!
//! For a replica that has lost nothing, both change nothing: in a healthy group nobody asks for
//! such votes, and such candidates do not win.
//!
//! After a restart nobody knows whether the last entries of a log were committed. So for some
//! time the replica votes only for candidates that have the last entry of the longest log.

use crate::raft_types::LeaderId;
use crate::raft_types::{LogId, Vote};
use openraft::vote::RaftLeaderId;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// Term, leader and index of an entry.
type EntryKey = (u64, u64, u64);

/// What one replica can tell another one about their group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupKnowledge {
    /// Term and candidate of the highest vote.
    vote: (u64, u64),
    /// The last entry that is known to be committed.
    committed: Option<EntryKey>,
    /// The last entry of the log.
    last: Option<EntryKey>,
}

impl GroupKnowledge {
    pub(crate) fn new(vote: Vote, committed: Option<LogId>, last: Option<LogId>) -> GroupKnowledge {
        let key = |LogId { leader_id: leader, index }| (leader.term, leader.node_id, index);
        let LeaderId { term, node_id } = vote.leader_id;
        GroupKnowledge {
            // openraft starts with a vote for the replica itself in term 0. A replica that stored it
            // would no longer be pristine.
            vote: if term == 0 { (0, 0) } else { (term, node_id) },
            committed: committed.map(key),
            last: last.map(key),
        }
    }

    /// What at least one of the two replicas knows.
    pub(crate) fn merge(self, other: GroupKnowledge) -> GroupKnowledge {
        GroupKnowledge {
            vote: self.vote.max(other.vote),
            committed: self.committed.max(other.committed),
            last: self.last.max(other.last),
        }
    }

    pub(crate) fn vote(&self) -> Vote {
        let (term, candidate) = self.vote;
        Vote::new(term, candidate)
    }

    pub(crate) fn committed(&self) -> Option<LogId> {
        self.committed.map(log_id)
    }

    pub(crate) fn last(&self) -> Option<LogId> {
        self.last.map(log_id)
    }
}

fn log_id((term, leader, index): EntryKey) -> LogId {
    LogId::new(LeaderId::new(term, leader), index)
}

/// Merges `other` into the value. Notifies the receivers if it changes.
pub(crate) fn merge_into(knowledge: &watch::Sender<GroupKnowledge>, other: GroupKnowledge) {
    knowledge.send_if_modified(|knowledge| {
        let before = std::mem::replace(knowledge, knowledge.merge(other));
        *knowledge != before
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_has_never_voted_knows_nothing() {
        assert_eq!(GroupKnowledge::new(Vote::new(0, 7), None, None), GroupKnowledge::default());
        assert_eq!(GroupKnowledge::new(Vote::new(1, 7), None, None).vote(), Vote::new(1, 7));
    }
}
