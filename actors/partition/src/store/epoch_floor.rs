//! The epoch floor of the node: the highest one of its journals. A log that is created again may get another journal.
//!
//! A journal adopts it before it creates a partition. The first journal also adopts it after each change, so that
//! the loss of a disk does not lower it.

use pyralog_bugs::ClusterBug;
use pyralog_log::{LogError, SegmentWriter};
use pyralog_model::LeaderEpoch;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// Clones share the floor.
#[derive(Debug, Clone, Default)]
pub(crate) struct NodeEpochFloor(Arc<AtomicU32>);

impl NodeEpochFloor {
    pub(super) fn get(&self) -> LeaderEpoch {
        LeaderEpoch(self.0.load(Ordering::Acquire))
    }

    pub(super) fn include(&self, journal: &SegmentWriter) {
        self.0.fetch_max(journal.epoch_floor().0, Ordering::AcqRel);
    }

    pub(super) fn give_to(&self, journal: &mut SegmentWriter) -> Result<(), LogError> {
        match ClusterBug::EachJournalHasOwnFloor.is_planted() {
            true => Ok(()),
            false => journal.adopt_epoch_floor(self.get()),
        }
    }
}
