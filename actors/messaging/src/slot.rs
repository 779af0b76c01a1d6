//! The slot of a name on this node. It outlives the actors that occupy it, so a restart delays
//! senders instead of failing them.

use crate::envelope::Envelope;
use crate::lock;
use crate::mailbox::{MailboxCounter, MailboxLimits, MailboxPermit};
use crate::messaging::Messaging;
use crate::request::{ActorCaller, ActorRequest, Delivery, EncodedReply};
use ractor::{ActorRef, ActorStatus};
use serde::de::DeserializeOwned;
use std::any::Any;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use tokio::sync::Notify;

/// Takes the encoded messages of a slot.
pub trait Inbox: Any + Send + Sync {
    /// False after the actor has ended. Senders then wait for the next inbox.
    fn is_running(&self) -> bool;

    /// Passes a message to the actor. Must not block.
    fn deliver(&self, delivery: Delivery);
}

impl<Q: DeserializeOwned + Send + 'static, A: Send + 'static> Inbox
    for ActorRef<ActorRequest<Q, A>>
{
    fn is_running(&self) -> bool {
        self.get_status() < ActorStatus::Draining
    }

    fn deliver(&self, delivery: Delivery) {
        if let Some(request) = ActorRequest::decode(delivery) {
            // If the actor has just ended, the dropped request fails its caller.
            let _ = self.send_message(request);
        }
    }
}

/// A name that this node serves. Dropping the slot removes the name.
pub struct ActorSlot {
    messaging: Messaging,
    state: Arc<SlotState>,
}

impl ActorSlot {
    pub(crate) fn new(messaging: Messaging, state: Arc<SlotState>) -> ActorSlot {
        ActorSlot { messaging, state }
    }

    /// Sends the messages to `inbox` from now on. Call this at each start of the actor.
    pub fn occupy(&self, inbox: Arc<dyn Inbox>) {
        // The old inbox is dropped after the lock is released.
        let _old = lock(&self.state.inbox).replace(inbox);
        self.state.changed.notify_waiters();
    }

    /// Sends the messages to this actor from now on.
    pub fn occupy_with<Q, A>(&self, actor: ActorRef<ActorRequest<Q, A>>)
    where
        Q: DeserializeOwned + Send + 'static,
        A: Send + 'static,
    {
        self.occupy(Arc::new(actor));
    }

    /// True while an actor takes the messages.
    pub fn is_occupied(&self) -> bool {
        self.state.running_inbox().is_some()
    }

    /// The number of messages that wait for the actor or for their reply.
    pub fn messages(&self) -> u64 {
        self.state.counter.messages()
    }

    /// The number of messages that the actors of the slot have handled or dropped.
    pub fn handled(&self) -> u64 {
        self.state.counter.handled()
    }
}

impl Drop for ActorSlot {
    fn drop(&mut self) {
        self.messaging.withdraw(&self.state);
    }
}

impl fmt::Debug for ActorSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ActorSlot").field("name", &self.state.name).finish_non_exhaustive()
    }
}

/// What a slot shares with senders.
pub(crate) struct SlotState {
    pub name: String,
    pub signature: Option<String>,
    pub counter: Arc<MailboxCounter>,
    inbox: Mutex<Option<Arc<dyn Inbox>>>,
    is_closed: AtomicBool,
    /// Notified when the slot is occupied or closed.
    changed: Notify,
}

/// The right to deliver one message.
pub(crate) struct SlotReservation {
    pub inbox: Arc<dyn Inbox>,
    pub permit: MailboxPermit,
}

impl SlotReservation {
    pub(crate) fn deliver(self, envelope: Envelope, caller: Option<ActorCaller>) {
        self.inbox.deliver(Delivery { envelope, reply: EncodedReply::new(caller, self.permit) });
    }
}

impl SlotState {
    pub(crate) fn new(name: String, signature: Option<String>, limits: MailboxLimits) -> SlotState {
        SlotState {
            name,
            signature,
            counter: MailboxCounter::new(limits),
            inbox: Mutex::new(None),
            is_closed: AtomicBool::new(false),
            changed: Notify::new(),
        }
    }

    pub(crate) fn running_inbox(&self) -> Option<Arc<dyn Inbox>> {
        lock(&self.inbox).clone().filter(|inbox| inbox.is_running())
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Refuses all further messages. Returns false if the slot was closed before.
    pub(crate) fn close(&self) -> bool {
        let was_closed = self.is_closed.swap(true, Ordering::AcqRel);
        let _old = lock(&self.inbox).take();
        self.changed.notify_waiters();
        !was_closed
    }

    /// `None` if no actor runs or the mailbox is full.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<SlotReservation> {
        let inbox = self.running_inbox()?;
        Some(SlotReservation { inbox, permit: self.counter.try_acquire(bytes)? })
    }

    /// Waits for a running actor and for room in its mailbox. `None` if the slot is closed.
    pub(crate) async fn reserve(&self, bytes: usize) -> Option<SlotReservation> {
        loop {
            let changed = self.changed.notified();
            if self.is_closed() {
                return None;
            }
            if let Some(reservation) = self.try_reserve(bytes) {
                return Some(reservation);
            }
            match self.running_inbox() {
                Some(_) => self.counter.wait_for_room().await,
                None => changed.await,
            }
        }
    }
}
