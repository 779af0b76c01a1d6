//! The members of a group, its state as one replica sees it, and its errors.

use crate::GroupKnowledge;
use pyralog_model::StoreId;
use thiserror::Error;

/// Identifies a group on all nodes that have a replica of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RaftGroupId(pub u64);

impl RaftGroupId {
    /// The group of all Obelisks.
    pub const OBELISKS: RaftGroupId = RaftGroupId(0);
}

/// A store with a replica, and its address. The default is what openraft uses where it has no
/// member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftMember {
    /// The store. A new disk is a new store, and so a new member.
    pub store: StoreId,
    /// The name, for people.
    pub name: String,
    /// The address as `host:port`. It may change.
    pub endpoint: String,
}

impl RaftMember {
    /// The id of the member's replica in openraft.
    pub(crate) fn replica(&self) -> u64 {
        replica_of(self.store)
    }
}

/// The first half of the store's 128 random bits. No other store has the same.
pub(crate) fn replica_of(store: StoreId) -> u64 {
    (store.0 >> 64) as u64
}

impl Default for RaftMember {
    fn default() -> RaftMember {
        RaftMember { store: StoreId(0), name: String::new(), endpoint: String::new() }
    }
}

/// The role of a replica.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum RaftRole {
    /// Does not take part: it does not run, or is not admitted yet.
    #[default]
    Away,
    /// Follows the leader without a vote, or is no member.
    Learner,
    /// Follows the leader, or waits for one.
    Follower,
    /// Asks for votes.
    Candidate,
    /// Leads, as far as it knows. [`RaftGroup::confirm_leadership`] makes sure.
    ///
    /// [`RaftGroup::confirm_leadership`]: crate::RaftGroup::confirm_leadership
    Leader,
}

/// A group as one replica sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RaftGroupState {
    /// The replica has read its storage. Until then, the other fields say nothing.
    pub opened: bool,
    /// Nothing of the group is stored here. It can be bootstrapped or joined.
    pub pristine: bool,
    /// The role of this replica.
    pub role: RaftRole,
    /// This replica leads, has a quorum, and has applied an entry of its own term. So it has
    /// applied everything that was committed in earlier terms.
    pub ready: bool,
    /// This replica leads, but no majority has answered for a while. There may be another
    /// leader.
    pub quorum_lost: bool,
    /// The term. It never decreases.
    pub term: u64,
    /// The last known leader.
    pub leader: Option<RaftMember>,
    /// All members, by their store.
    pub members: Vec<RaftMemberState>,
    /// The index of the last log entry.
    pub last_index: u64,
    /// The term of the last log entry. The log with the greater last term is more up to date.
    pub last_term: u64,
    /// The index of the last applied entry.
    pub applied_index: u64,
    /// What this replica knows, for a replica that may have lost data.
    pub knowledge: GroupKnowledge,
}

/// A member as the leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftMemberState {
    /// The member.
    pub member: RaftMember,
    /// Whether it has a vote.
    pub voter: bool,
    /// The index up to which its log matches the leader's. Only a leader knows this.
    pub matched: Option<u64>,
}

/// Why a request to a group failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RaftGroupError {
    /// This replica does not lead. Nothing was done.
    #[error("this replica does not lead the group")]
    NotLeader {
        /// The last known leader.
        leader: Option<RaftMember>,
    },
    /// Nothing was done, for the given reason.
    #[error("{0}")]
    NotDone(String),
    /// The disk is full. Nothing was done.
    #[error("the disk has no room for the group's log; free some space and try again")]
    DiskFull,
    /// The request may have been done, or may be done later.
    #[error("it is not known whether this was committed: {0}")]
    Unknown(String),
}
