//! Passes events to a replica, usually without the mailbox of its actor.
//!
//! A hop through the mailbox would wake another thread several times for each commit. So the threads of
//! the links and of the committer handle the events of a steady chain themselves. An event takes the
//! mailbox while the actor works, and while earlier events are there. The actor also performs each effect
//! that must wait.

use super::{Replica, ReplicaArguments, ReplicaEvent, ReplicaLinks};
use crate::partition::{PartitionMessage, PartitionServer};
use crate::store::{AppendObserver, StoreHandle};
use pyralog_behaviour::Vitals;
use pyralog_log::PartitionGeneration;
use ractor::{ActorProcessingErr, ActorRef};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::runtime::Handle;

/// A replica as its actor has it. The replica ends when this is dropped.
pub(crate) struct OwnedReplica(Arc<ReplicaInbox>);

/// A replica as the links and the committer have it.
pub(crate) struct ReplicaInbox {
    state: Mutex<InboxState>,
    actor: ActorRef<PartitionMessage>,
    /// The runtime of the actor, for the timers and tasks that an event starts.
    runtime: Handle,
    links: ReplicaLinks,
    store: StoreHandle,
}

#[derive(Default)]
struct InboxState {
    /// `None` while the actor works, and after its end.
    replica: Option<Box<Replica>>,
    /// The events of this inbox that are in the mailbox.
    posted: usize,
}

impl OwnedReplica {
    pub(crate) fn start(arguments: ReplicaArguments, opened: PartitionGeneration) -> OwnedReplica {
        let inbox = Arc::new(ReplicaInbox {
            state: Mutex::default(),
            actor: arguments.actor.clone(),
            runtime: Handle::current(),
            links: arguments.links.clone(),
            store: arguments.store.clone(),
        });
        let replica = Box::new(Replica::start(arguments, opened, &inbox));
        inbox.state().replica = Some(replica);
        OwnedReplica(inbox)
    }

    /// Adds details for operators.
    pub(crate) fn describe(&self, vitals: &Vitals) {
        self.0.state().replica.iter().for_each(|replica| replica.describe(vitals));
    }

    /// Handles an event from the mailbox.
    pub(crate) async fn handle(
        &self,
        event: ReplicaEvent,
        server: &mut PartitionServer,
    ) -> Result<(), ActorProcessingErr> {
        // Without a replica, `PartitionMessage::Fail` is in the mailbox.
        let Some(mut replica) = self.0.state().replica.take() else { return Ok(()) };
        let handled = replica.handle(event, server).await;
        self.0.links.flush_soon();
        self.0.store.commit_received();
        handled.map(|()| self.0.state().replica = Some(replica))
    }

    /// Handles an event that the inbox has put into the mailbox.
    pub(crate) async fn handle_posted(
        &self,
        event: ReplicaEvent,
        server: &mut PartitionServer,
    ) -> Result<(), ActorProcessingErr> {
        self.handle(event, server).await.map(|()| self.0.state().posted -= 1)
    }
}

impl Drop for OwnedReplica {
    fn drop(&mut self) {
        // The drop of the replica takes other locks, so it comes after this lock is released.
        let replica = self.0.state().replica.take();
        drop(replica);
    }
}

impl ReplicaInbox {
    /// Events are handled in the order of the calls. Call `flush` of any inbox afterwards.
    pub(super) fn deliver(&self, event: ReplicaEvent) {
        let mut state = self.state();
        let is_next = state.posted == 0;
        let replica =
            state.replica.as_mut().filter(|replica| is_next && replica.can_handle_at_once(&event));
        let Some(replica) = replica else { return self.post(&mut state, event) };
        let _runtime = self.runtime.enter();
        let handled = catch_unwind(AssertUnwindSafe(|| replica.handle_at_once(event)));
        match handled
            .unwrap_or_else(|_| Err("a replica panicked; please report it with the log".into()))
        {
            // Any event makes the actor perform these effects.
            Ok(()) if replica.has_waiting_effects() => {
                self.post(&mut state, ReplicaEvent::LogChanged)
            }
            Ok(()) => {}
            Err(error) => {
                let failed = state.replica.take();
                drop(state);
                drop(failed);
                let _ = self.actor.cast(PartitionMessage::Fail(error.to_string()));
            }
        }
    }

    fn post(&self, state: &mut InboxState, event: ReplicaEvent) {
        state.posted += 1;
        // The actor may have ended.
        let _ = self.actor.cast(PartitionMessage::FromInbox(event));
    }

    fn state(&self) -> MutexGuard<'_, InboxState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AppendObserver for ReplicaInbox {
    fn changed(&self) {
        self.deliver(ReplicaEvent::LogChanged);
    }

    fn flush(&self) {
        self.links.flush();
        self.store.commit_received();
    }
}

impl fmt::Debug for ReplicaInbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReplicaInbox").finish_non_exhaustive()
    }
}
