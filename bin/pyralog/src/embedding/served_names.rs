//! The names that the application serves. A name is given up while its actor is quarantined, so
//! that senders fail or choose another node instead of waiting for a restart.

use pyralog_behaviour::{ReportKind, SupervisorReport};
use pyralog_messaging::{ActorListing, ActorSlot, Inbox, MailboxLimits, Messaging};
use pyralog_model::ApiError;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;

/// All names of the application. The specifications of the actors own them.
#[derive(Default)]
pub(super) struct ServedNames(Mutex<HashMap<String, Weak<ServedName>>>);

pub(super) struct ServedName {
    messaging: Messaging,
    listing: ActorListing,
    state: Mutex<NameState>,
}

struct NameState {
    /// `None` while the name is given up.
    slot: Option<ActorSlot>,
    /// The path of the actor in the tree. Empty before its first start.
    path: String,
}

impl ServedNames {
    /// Serves a name until the result is dropped.
    pub(super) fn add(
        &self,
        messaging: &Messaging,
        listing: ActorListing,
    ) -> Result<Arc<ServedName>, ApiError> {
        let slot = Some(messaging.register(listing.clone(), MailboxLimits::default())?);
        let state = Mutex::new(NameState { slot, path: String::new() });
        let name = Arc::new(ServedName { messaging: messaging.clone(), listing, state });
        let mut names = lock(&self.0);
        names.retain(|_, name| name.strong_count() > 0);
        names.insert(name.listing.name.clone(), Arc::downgrade(&name));
        Ok(name)
    }

    /// The names of the actors at `path` and below it.
    pub(super) fn below(&self, path: &str) -> Vec<Arc<ServedName>> {
        let mut names: Vec<_> = lock(&self.0).values().filter_map(Weak::upgrade).collect();
        names.retain(|name| {
            let state = lock(&name.state);
            let rest = state.path.strip_prefix(path);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        });
        names
    }

    /// Gives up the names of quarantined actors, until the tree has ended.
    pub(super) async fn follow_reports(self: Arc<Self>, mut reports: Receiver<SupervisorReport>) {
        loop {
            match reports.recv().await {
                Ok(report) if report.kind == ReportKind::Quarantined => {
                    self.below(&report.path).iter().for_each(|name| name.give_up_if_ended());
                }
                Ok(_) | Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return,
            }
        }
    }
}

impl ServedName {
    pub(super) fn set_path(&self, path: &str) {
        path.clone_into(&mut lock(&self.state).path);
    }

    /// Sends the messages to a new run of the actor.
    ///
    /// # Errors
    /// The name was given up, and another actor has taken it.
    pub(super) fn occupy(&self, inbox: Arc<dyn Inbox>) -> Result<(), ApiError> {
        let mut state = lock(&self.state);
        let slot = match state.slot.take() {
            Some(slot) => slot,
            None => self.messaging.register(self.listing.clone(), MailboxLimits::default())?,
        };
        state.slot.insert(slot).occupy(inbox);
        Ok(())
    }

    /// The number of handled messages, and the number of messages in the mailbox.
    pub(super) fn handled_and_waiting(&self) -> (u64, u64) {
        lock(&self.state).slot.as_ref().map_or((0, 0), |slot| (slot.handled(), slot.messages()))
    }

    /// Frees the name at once, although the specification of the actor may still exist.
    pub(super) fn give_up(&self) {
        lock(&self.state).slot = None;
    }

    /// Frees the name, unless its actor runs.
    pub(super) fn give_up_if_ended(&self) {
        lock(&self.state).slot.take_if(|slot| !slot.is_occupied());
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
