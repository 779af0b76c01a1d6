//! The typed handle on an actor with a name.

use crate::envelope::{BodyFormat, Envelope, signature};
use crate::lock;
use crate::messaging::Messaging;
use crate::registry::ActorAddress;
use crate::request::{ActorRequest, ReplySender, actor_failed};
use crate::routing::{CallProgress, CallStage, MessageRoute};
use crate::slot::{SlotReservation, SlotState};
use pyralog_model::{ApiError, NodeNumber};
use ractor::{ActorRef, MessagingErr};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::any::Any;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;

/// Two actors with full mailboxes that send to each other would wait for ever.
const SEND_TIMEOUT: Duration = Duration::from_mins(5);

/// A handle on the actor with a name, wherever it runs. `Q` is the type of its requests, and `A`
/// that of its replies.
///
/// The handle stays valid when the actor restarts or another node serves the name.
pub struct NamedActor<Q, A> {
    messaging: Messaging,
    address: ActorAddress,
    signature: String,
    /// The format for an actor with the same signature.
    format: BodyFormat,
    /// The last actor on this node that had these types. Messages to it are not encoded.
    local: Mutex<Option<LocalActor<Q, A>>>,
}

struct LocalActor<Q, A> {
    slot: Arc<SlotState>,
    actor: ActorRef<ActorRequest<Q, A>>,
}

/// A request, and its caller if it has one.
type TypedMessage<Q, A> = (Q, Option<oneshot::Sender<Result<A, ApiError>>>);

impl<Q, A> NamedActor<Q, A> {
    pub(crate) fn new(messaging: Messaging, address: ActorAddress) -> NamedActor<Q, A> {
        let (signature, format) = (signature::<Q, A>(), BodyFormat::Cbor);
        NamedActor { messaging, address, signature, format, local: Mutex::new(None) }
    }

    /// Sends only to the actor on this node, if several nodes serve the name.
    pub fn on_node(self, node: NodeNumber) -> NamedActor<Q, A> {
        let address = ActorAddress { node: Some(node), ..self.address };
        NamedActor { address, local: Mutex::new(None), ..self }
    }

    /// Encodes messages for other nodes as JSON instead of CBOR.
    pub fn json(self) -> NamedActor<Q, A> {
        NamedActor { format: BodyFormat::Json, ..self }
    }

    /// Encodes them as postcard, which is smaller and faster. It has no names of fields, so an actor
    /// with another version of a type can misread a message without an error.
    pub fn postcard(self) -> NamedActor<Q, A> {
        NamedActor { format: BodyFormat::Postcard, ..self }
    }

    /// Waits until a node serves the name.
    pub async fn wait_until_served(&self) {
        self.messaging.wait_until_served(&self.address).await;
    }
}

impl<Q, A> NamedActor<Q, A>
where
    Q: Serialize + Send + 'static,
    A: DeserializeOwned + Send + 'static,
{
    /// Like [`send_within`](NamedActor::send_within), with five minutes.
    ///
    /// # Errors
    /// As `send_within`.
    pub async fn send(&self, body: Q) -> Result<(), ApiError> {
        self.send_within(body, SEND_TIMEOUT).await
    }

    /// Sends a message that takes no reply. Returns when it is queued. Waits at most `time_max` while
    /// the actor restarts or its mailbox is full.
    ///
    /// # Errors
    /// The actor did not get the message after `actor-not-found`, `unavailable` and `overloaded`, or
    /// after `message-invalid` if it is too large.
    pub async fn send_within(&self, body: Q, time_max: Duration) -> Result<(), ApiError> {
        let Err((body, _)) = self.try_send_local((body, None)) else { return Ok(()) };
        let progress = CallProgress::default();
        // Boxed, so that the future of the common case is small.
        Box::pin(self.messaging.within(
            time_max,
            &self.address,
            &progress,
            self.resolve_and_send(body, &progress),
        ))
        .await
    }

    /// Sends a message and waits at most `time_max` for the reply.
    ///
    /// # Errors
    /// The actor did not get the message after `actor-not-found`, `unavailable` and `overloaded`.
    /// It may have handled it after `timeout` and `actor-failed`. `message-invalid` names a request
    /// or reply of the wrong type.
    pub async fn call(&self, body: Q, time_max: Duration) -> Result<A, ApiError> {
        let progress = CallProgress::default();
        let call = self.resolve_and_call(body, &progress);
        self.messaging.within(time_max, &self.address, &progress, call).await
    }

    async fn resolve_and_send(&self, mut body: Q, progress: &CallProgress) -> Result<(), ApiError> {
        loop {
            let route = self.messaging.resolve(&self.address).await?;
            progress.set(CallStage::Queueing);
            if self.remember_local(&route).await.is_some() {
                match self.try_send_local((body, None)) {
                    Ok(()) => return Ok(()),
                    Err((unsent, _)) => body = unsent,
                }
                continue;
            }
            let envelope = self.encode_for(&route, &body)?;
            if self.messaging.send_by(route, &self.address.name, envelope).await.is_ok() {
                return Ok(());
            }
        }
    }

    async fn resolve_and_call(&self, body: Q, progress: &CallProgress) -> Result<A, ApiError> {
        let (caller, reply) = oneshot::channel();
        let (mut message, name) = ((body, Some(caller)), &self.address.name);
        while let Err(unsent) = self.try_send_local(message) {
            message = unsent;
            if let Some(status) = self.messaging.call_partition(name, progress).await {
                return status?.decode_reply();
            }
            let route = self.messaging.resolve(&self.address).await?;
            progress.set(CallStage::Queueing);
            if self.remember_local(&route).await.is_some() {
                continue;
            }
            let envelope = self.encode_for(&route, &message.0)?;
            if let Some(reply) = self.messaging.call_by(route, name, envelope, progress).await {
                return reply?.decode_reply();
            }
        }
        progress.set(CallStage::Sent);
        reply.await.unwrap_or_else(|_| Err(actor_failed()))
    }

    /// Returns the message if no local actor is known, it has ended, or its mailbox is full.
    fn try_send_local(&self, message: TypedMessage<Q, A>) -> Result<(), TypedMessage<Q, A>> {
        let local = lock(&self.local);
        let Some(LocalActor { slot, actor }) = &*local else { return Err(message) };
        let Some(permit) = slot.counter.try_acquire(0).filter(|_| !slot.is_closed()) else {
            return Err(message);
        };
        let request =
            ActorRequest { body: message.0, reply: ReplySender::typed(message.1, permit) };
        match actor.send_message(request) {
            Err(MessagingErr::SendErr(ActorRequest { body, reply })) => {
                Err((body, reply.into_typed_caller()))
            }
            // The other errors are for remote actors and for wrong types.
            _ => Ok(()),
        }
    }

    /// If the route leads to this node, waits until the actor runs and has room. Remembers the
    /// actor if it has the types of this handle. Returns `None` otherwise.
    async fn remember_local(&self, route: &MessageRoute) -> Option<()> {
        let MessageRoute::Here(slot) = route else { return None };
        let SlotReservation { inbox, permit } = slot.reserve(0).await?;
        permit.cancel();
        let inbox: Arc<dyn Any + Send + Sync> = inbox;
        let actor = inbox.downcast_ref::<ActorRef<ActorRequest<Q, A>>>()?.clone();
        *lock(&self.local) = Some(LocalActor { slot: Arc::clone(slot), actor });
        Some(())
    }

    fn encode_for(&self, route: &MessageRoute, body: &Q) -> Result<Envelope, ApiError> {
        let is_known = self.format != BodyFormat::Cbor || self.messaging.has_cbor();
        match is_known && route.signature() == Some(&self.signature) {
            true => Envelope::encode(self.format, body),
            false => Envelope::encode_json_instead(self.format, body),
        }
    }
}

impl<Q, A> Clone for NamedActor<Q, A> {
    fn clone(&self) -> NamedActor<Q, A> {
        NamedActor {
            messaging: self.messaging.clone(),
            address: self.address.clone(),
            signature: self.signature.clone(),
            format: self.format,
            local: Mutex::new(None),
        }
    }
}

impl<Q, A> fmt::Debug for NamedActor<Q, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NamedActor").field("address", &self.address).finish_non_exhaustive()
    }
}
