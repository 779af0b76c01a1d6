//! The configuration of a partition in one epoch, and the role of one store in it.

use pyralog_model::{BootNumber, LeaderEpoch, Offset, StoreId};
use serde::{Deserialize, Serialize};

/// Distinguishes the runs of a partition in a store. It changes when the store restarts, and when
/// only the actors of the partition restart. A new run never continues the role of an old one.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct MemberIncarnation {
    /// The boot number of the store.
    pub boot: BootNumber,
    /// The append generation of the partition, from the committer.
    pub generation: u64,
}

/// The stores that replicate a partition in one epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Configuration {
    /// The epoch of new records.
    pub epoch: LeaderEpoch,
    /// The end of the head's log when the epoch began.
    pub start: Offset,
    /// The members, from the head, which takes the writes, to the tail. Never empty.
    pub chain: Vec<StoreId>,
    /// The commit offset advances only if the chain has at least this many members.
    pub min_in_sync: u8,
}

impl Configuration {
    /// The store that takes the writes.
    pub fn head(&self) -> StoreId {
        self.chain[0]
    }

    /// The last member. Its durable end is the commit offset.
    pub fn tail(&self) -> StoreId {
        self.chain[self.chain.len() - 1]
    }

    /// The member after `store`.
    pub fn successor(&self, store: StoreId) -> Option<StoreId> {
        let place = self.place(store)?;
        self.chain.get(place + 1).copied()
    }

    /// The member before `store`.
    pub fn predecessor(&self, store: StoreId) -> Option<StoreId> {
        let place = self.place(store)?;
        self.chain.get(place.checked_sub(1)?).copied()
    }

    /// True if the chain is long enough for commits. Otherwise, refuse writes that wait for them.
    pub fn can_commit(&self) -> bool {
        self.chain.len() >= usize::from(self.min_in_sync)
    }

    /// The position of `store` in the chain. `None` for learners.
    pub fn place(&self, store: StoreId) -> Option<usize> {
        self.chain.iter().position(|member| *member == store)
    }
}

/// The role of one store in the replication of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Assignment {
    /// The store does nothing and keeps its log. It has not applied its own `Boot` yet, or the
    /// partition is moving to another circle.
    Idle,
    /// The configuration names an earlier incarnation of this store. The store keeps its log and
    /// needs a later epoch.
    Replaced {
        /// The epoch of the configuration.
        epoch: LeaderEpoch,
    },
    /// The next epoch is being prepared. The store has stopped the partition.
    Sealing {
        /// The next epoch.
        epoch: LeaderEpoch,
        /// True if the store was in the last chain. Its log then has every committed record.
        eligible: bool,
    },
    /// The store is a member of the chain, or it is a learner and follows the tail.
    Active(Configuration),
}
