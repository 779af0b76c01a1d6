//! Decides which markers of transactions stay.
//!
//! A replica that was away may have batches whose marker it has not copied yet. It gives them the outcome
//! of the next marker of their producer that it receives. So a marker is removed at once only if that next
//! marker has the same outcome.
//!
//! An abort before a commit expires like a tombstone, and a replica that ends before it is then copied anew. Its
//! own records are gone by then. The next run removes the commit before it.

use crate::mutation::{ActiveMutation, LogMutation};
use pyralog_model::{Offset, TransactionMarker, TransactionOutcome};
use std::collections::{BTreeSet, HashMap};

#[derive(Debug, Default)]
pub(super) struct KeptMarkers {
    offsets: BTreeSet<Offset>,
    /// The aborts among them that are old enough to expire.
    old_aborts: BTreeSet<Offset>,
    /// The last marker of each producer id.
    last: HashMap<i64, (Offset, TransactionOutcome)>,
}

impl KeptMarkers {
    /// Adds the next marker of the log.
    pub(super) fn add(
        &mut self,
        marker: &TransactionMarker,
        offset: Offset,
        is_old: bool,
        mutation: ActiveMutation,
    ) {
        self.offsets.insert(offset);
        if is_old && marker.outcome == TransactionOutcome::Abort {
            self.old_aborts.insert(offset);
        }
        if let Some((earlier, outcome)) =
            self.last.insert(marker.producer.id, (offset, marker.outcome))
            && (outcome == marker.outcome
                || mutation.is(LogMutation::MarkerRemovedBeforeOtherOutcome))
        {
            self.offsets.remove(&earlier);
            self.old_aborts.remove(&earlier);
        }
    }

    pub(super) fn contains(&self, offset: Offset) -> bool {
        self.offsets.contains(&offset)
    }

    /// The last marker of a producer stays, because it fences late messages.
    pub(super) fn has_expired(&self, producer: i64, offset: Offset) -> bool {
        self.old_aborts.contains(&offset)
            && self.last.get(&producer).is_some_and(|(last, _)| *last > offset)
    }
}
