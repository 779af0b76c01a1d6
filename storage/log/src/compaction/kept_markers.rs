//! Decides which markers of transactions stay.
//!
//! A replica that was away may have batches whose marker it has not copied yet. It gives them the outcome
//! of the next marker of their producer that it receives. So a marker is removed only if that next marker
//! has the same outcome, however much time has passed.

use crate::mutation::{ActiveMutation, LogMutation};
use pyralog_model::{Offset, TransactionMarker, TransactionOutcome};
use std::collections::{BTreeSet, HashMap};

#[derive(Debug, Default)]
pub(super) struct KeptMarkers {
    offsets: BTreeSet<Offset>,
    /// The last marker of each producer id.
    last: HashMap<i64, (Offset, TransactionOutcome)>,
}

impl KeptMarkers {
    /// Adds the next marker of the log.
    pub(super) fn add(
        &mut self,
        marker: &TransactionMarker,
        offset: Offset,
        mutation: ActiveMutation,
    ) {
        self.offsets.insert(offset);
        if let Some((earlier, outcome)) =
            self.last.insert(marker.producer.id, (offset, marker.outcome))
            && (outcome == marker.outcome
                || mutation.is(LogMutation::MarkerRemovedBeforeOtherOutcome))
        {
            self.offsets.remove(&earlier);
        }
    }

    pub(super) fn contains(&self, offset: Offset) -> bool {
        self.offsets.contains(&offset)
    }
}
