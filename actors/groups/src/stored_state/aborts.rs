//! Remembers how recent the last abort of each producer can be. A recovered partition needs that: without an abort since
//! its last marker, the records of its interrupted transaction are committed ones.

use crate::record::{StoredTransaction, TransactionState};
use pyralog_model::{TransactionId, TransactionOutcome};
use std::collections::BTreeMap;

/// By transactional id. No record stores it, so the bounds are less exact after a checkpoint.
#[derive(Debug, Clone, Default)]
pub(crate) struct AbortHistory(BTreeMap<String, TransactionId>);

/// It is no part of the stored state.
impl PartialEq for AbortHistory {
    fn eq(&self, _: &AbortHistory) -> bool {
        true
    }
}

impl Eq for AbortHistory {}

impl AbortHistory {
    /// No transaction with a higher id and the epoch of the last transaction was aborted.
    pub(crate) fn last_abort_max(&self, name: &str) -> TransactionId {
        self.0.get(name).copied().unwrap_or(TransactionId(u64::MAX))
    }

    /// `next_id` is higher than the ids of all earlier transactions.
    pub(super) fn apply(
        &mut self,
        name: &str,
        stored: Option<&StoredTransaction>,
        next_id: TransactionId,
    ) {
        let Some(stored) = stored else {
            self.0.remove(name);
            return;
        };
        let unfinished = stored.unfinished.as_ref();
        let ends_epoch = stored.last_decision.is_some_and(|last| last.next != last.producer);
        let bound = match (stored.state, unfinished) {
            (TransactionState::Empty, _) => TransactionId::default(),
            // With the new protocol, the epoch has no other transaction.
            (TransactionState::Ending(TransactionOutcome::Commit), _) if ends_epoch => {
                TransactionId::default()
            }
            (TransactionState::Ending(TransactionOutcome::Abort), Some(aborted)) => aborted.id,
            _ if self.0.contains_key(name) => return,
            _ => TransactionId(unfinished.map_or(next_id, |it| it.id).0.saturating_sub(1)),
        };
        match self.0.get_mut(name) {
            Some(known) => *known = bound,
            None => _ = self.0.insert(name.to_owned(), bound),
        }
    }
}
