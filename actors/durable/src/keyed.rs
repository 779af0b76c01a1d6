//! Keyed actors: ractor actors that start with their first message and keep their state in memory.

use crate::actors::KindCode;
use crate::calls::{CallMode, decode_reply};
use crate::identity::check_kind_of_application;
use crate::{ActorIdentity, CommandOptions, DurableActors};
use futures::FutureExt;
use futures::future::BoxFuture;
use pyralog_messaging::{ActorRequest, BodyFormat, Delivery, ProxyTarget, signature, spawn_proxy};
use pyralog_model::ApiError;
use ractor::concurrency::JoinHandle;
use ractor::{ActorCell, ActorRef, SpawnErr};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

/// How long `send` waits for the node of the actor and for room in its mailbox.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);

/// The argument of the function that starts a keyed actor.
#[derive(Debug, Clone)]
pub struct KeyedContext {
    pub(crate) actor: ActorIdentity,
    pub(crate) supervisor: ActorCell,
}

impl KeyedContext {
    /// The key of the actor.
    pub fn key(&self) -> &str {
        self.actor.key()
    }

    /// The supervisor, to which the actor must be linked.
    pub fn supervisor(&self) -> ActorCell {
        self.supervisor.clone()
    }
}

/// Starts the actors of a kind.
pub(crate) type KeyedKind =
    dyn Fn(KeyedContext) -> BoxFuture<'static, Result<StartedKeyedActor, SpawnErr>> + Send + Sync;

pub(crate) struct StartedKeyedActor {
    pub(crate) cell: ActorCell,
    /// Decodes a message and puts it into the mailbox.
    pub(crate) deliver: Box<dyn Fn(Delivery) + Send + Sync>,
}

/// Sends messages to one keyed actor, on whichever node it runs. A message is delivered at most
/// once.
pub struct KeyedHandle<Q, A> {
    /// An error, such as an invalid key, is reported by the calls.
    target: Result<(DurableActors, ActorIdentity), ApiError>,
    format: BodyFormat,
    types: PhantomData<fn(Q) -> A>,
}

impl DurableActors {
    /// Hosts a kind of keyed actors on this node. Every Pyramid must do so. `start` must spawn the
    /// actor linked to `context.supervisor()` and return what ractor returns.
    ///
    /// # Errors
    /// As [`host`](DurableActors::host).
    pub async fn serve_keyed<Q, A, F, Fut>(&self, kind: &str, start: F) -> Result<(), ApiError>
    where
        Q: DeserializeOwned + Send + 'static,
        A: Serialize + Send + 'static,
        F: Fn(KeyedContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(ActorRef<ActorRequest<Q, A>>, JoinHandle<()>), SpawnErr>>
            + Send
            + 'static,
    {
        check_kind_of_application(kind)?;
        let started = |(actor, _): (ActorRef<ActorRequest<Q, A>>, _)| StartedKeyedActor {
            cell: actor.get_cell(),
            deliver: Box::new(move |delivery| {
                // If the actor has ended, the reply is dropped, and the caller gets `actor-failed`.
                let _ = ActorRequest::decode(delivery).map(|request| actor.send_message(request));
            }),
        };
        let start = move |context| start(context).map(move |pair| pair.map(started)).boxed();
        self.register(kind, KindCode::Keyed(Arc::new(start)), Some(signature::<Q, A>())).await?;
        self.check_kind_can_run(kind).await
    }

    /// The keyed actor of this kind with this key.
    pub fn keyed_actor<Q, A>(&self, kind: &str, key: &str) -> KeyedHandle<Q, A> {
        let target = ActorIdentity::new(kind, key).map(|actor| (self.clone(), actor));
        KeyedHandle { target, format: BodyFormat::Cbor, types: PhantomData }
    }
}

impl<Q, A> KeyedHandle<Q, A> {
    /// A handle whose calls all fail with this error, for a node that cannot reach actors.
    #[doc(hidden)]
    pub fn failing(error: ApiError) -> KeyedHandle<Q, A> {
        KeyedHandle { target: Err(error), format: BodyFormat::Cbor, types: PhantomData }
    }

    /// Encodes messages and replies as postcard, which is smaller and faster than CBOR. It has no names
    /// of fields, so an actor with another version of a type can misread them without an error.
    pub fn postcard(self) -> KeyedHandle<Q, A> {
        KeyedHandle { format: BodyFormat::Postcard, ..self }
    }

    /// Encodes them as JSON.
    pub fn json(self) -> KeyedHandle<Q, A> {
        KeyedHandle { format: BodyFormat::Json, ..self }
    }
}

impl<Q: Serialize, A: DeserializeOwned> KeyedHandle<Q, A> {
    /// Returns when the message is in the mailbox of the actor. Waits while that is full.
    ///
    /// # Errors
    /// As `call`, with a timeout of 30 s.
    pub async fn send(&self, message: Q) -> Result<(), ApiError> {
        let (actors, actor) = self.target.as_ref().map_err(ApiError::clone)?;
        let options = CommandOptions::within(SEND_TIMEOUT);
        let sent = actors.command_typed::<Q, A>(
            actor,
            message,
            self.format,
            &options,
            CallMode::KeyedSend,
        );
        sent.await.map(|_| ())
    }

    /// Sends a message and returns the reply. Waits during a failover.
    ///
    /// # Errors
    /// `timeout` and `actor-failed` if the actor may have handled the message; `actor-not-found` if
    /// its node does not host the kind.
    pub async fn call(&self, message: Q, timeout: Duration) -> Result<A, ApiError> {
        let (actors, actor) = self.target.as_ref().map_err(ApiError::clone)?;
        let options = CommandOptions::within(timeout);
        let sent = actors.command_typed::<Q, A>(
            actor,
            message,
            self.format,
            &options,
            CallMode::KeyedCall,
        );
        decode_reply(actor, sent.await?)
    }
}

impl<Q, A> KeyedHandle<Q, A>
where
    Q: Serialize + Send + 'static,
    A: Serialize + DeserializeOwned + Send + 'static,
{
    /// Starts a ractor actor on this node that passes its messages on to the keyed actor.
    pub async fn actor_ref(&self) -> ActorRef<ActorRequest<Q, A>> {
        spawn_proxy(self.clone()).await
    }
}

impl<Q, A> ProxyTarget<Q, A> for KeyedHandle<Q, A>
where
    Q: Serialize + Send + 'static,
    A: DeserializeOwned + Send + 'static,
{
    async fn send(&self, message: Q, _: Duration) -> Result<(), ApiError> {
        KeyedHandle::send(self, message).await
    }

    async fn call(&self, message: Q, timeout: Duration) -> Result<A, ApiError> {
        KeyedHandle::call(self, message, timeout).await
    }
}

impl<Q, A> Clone for KeyedHandle<Q, A> {
    fn clone(&self) -> KeyedHandle<Q, A> {
        KeyedHandle { target: self.target.clone(), format: self.format, types: PhantomData }
    }
}

impl<Q, A> fmt::Debug for KeyedHandle<Q, A> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("KeyedHandle").field(&self.target).finish()
    }
}
