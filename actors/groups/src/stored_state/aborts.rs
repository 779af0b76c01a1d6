//! Remembers how recent the last abort of each producer can be. A recovered partition needs that: without an abort since
//! its last marker, the records of its interrupted transaction are committed ones.

use crate::protocol::Participant;
use crate::record::{StoredTransaction, TransactionState, UnfinishedTransaction};
use pyralog_model::{TransactionId, TransactionOutcome};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Bounds the memory for one producer.
const PARTICIPANTS_MAX: usize = 256;

/// By transactional id. No record stores it, so the bounds are less exact after a checkpoint.
#[derive(Debug, Clone, Default)]
pub(crate) struct AbortHistory(BTreeMap<String, LastAborts>);

/// It is no part of the stored state.
impl PartialEq for AbortHistory {
    fn eq(&self, _: &AbortHistory) -> bool {
        true
    }
}

impl Eq for AbortHistory {}

impl AbortHistory {
    pub(crate) fn of(&self, name: &str) -> LastAborts {
        self.0.get(name).cloned().unwrap_or(LastAborts::unknown_until(TransactionId(u64::MAX)))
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
        if !self.0.contains_key(name) {
            let last = TransactionId(unfinished.map_or(next_id, |it| it.id).0.saturating_sub(1));
            self.0.insert(name.to_owned(), LastAborts::unknown_until(last));
        }
        let aborts = self.0.get_mut(name).expect("it was inserted");
        let ends_epoch = stored.last_decision.is_some_and(|last| last.next != last.producer);
        match (stored.state, unfinished) {
            (TransactionState::Empty, _) => *aborts = LastAborts::default(),
            // With the new protocol, the epoch has no other transaction.
            (TransactionState::Ending(TransactionOutcome::Commit), _) if ends_epoch => {
                *aborts = LastAborts::default();
            }
            (TransactionState::Ending(TransactionOutcome::Abort), Some(aborted)) => {
                aborts.add(aborted);
            }
            _ => {}
        }
    }
}

/// The last aborts of one producer epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastAborts {
    /// A transaction up to this id may have been aborted in any participant.
    unknown_until: TransactionId,
    later: BTreeMap<Participant, TransactionId>,
}

impl LastAborts {
    pub(crate) fn unknown_until(id: TransactionId) -> LastAborts {
        LastAborts { unknown_until: id, later: BTreeMap::new() }
    }

    /// No transaction with a higher id was aborted in this participant.
    pub(crate) fn max_in(&self, participant: &Participant) -> TransactionId {
        self.later.get(participant).copied().unwrap_or(self.unknown_until)
    }

    fn add(&mut self, aborted: &UnfinishedTransaction) {
        self.later.extend(aborted.participants.iter().map(|it| (it.clone(), aborted.id)));
        if self.later.len() > PARTICIPANTS_MAX {
            *self = LastAborts::unknown_until(aborted.id);
        }
    }
}
