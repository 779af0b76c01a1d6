//! Durable actors with Rust types.
//!
//! States and events are stored as CBOR, which names its fields and types. So a changed Rust type
//! either reads the stored bytes correctly or fails with an error.

use crate::calls::{CallMode, decode_reply};
use crate::identity::check_kind_of_application;
use crate::{
    ActorIdentity, ActorOutput, CommandOptions, DurableActors, DurableDecision, DurableKind,
    DurableTurn, StateChange,
};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use pyralog_messaging::{BodyFormat, Envelope, signature};
use pyralog_model::{ApiError, ErrorCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::any::type_name;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

/// A kind of actor whose state survives the end of its process and of its node.
///
/// Both functions must be pure and quick: no clock, no I/O, no waiting. A panic fails the command
/// and changes nothing.
pub trait DurableActor: 'static {
    /// The name of the kind, the first part of an actor's address.
    const KIND: &'static str;
    /// The state. An actor begins with the default.
    type State: Default + Serialize + DeserializeOwned;
    /// A message to the actor.
    type Command: Serialize + DeserializeOwned + Send;
    /// A change of the state.
    type Event: Serialize + DeserializeOwned;
    /// The answer to a command.
    type Reply: Serialize + DeserializeOwned;

    /// Decides about a command. Its events, outputs and reply are committed together. A committed
    /// command is never decided again.
    fn decide(
        state: &Self::State,
        command: Self::Command,
        effects: &mut CommandEffects<Self::Event>,
    ) -> Self::Reply;

    /// Changes the state. It runs again for stored events when the actor is activated.
    fn apply(state: &mut Self::State, event: &Self::Event);
}

/// Collects the events and outputs of one command.
#[derive(Debug)]
pub struct CommandEffects<E> {
    key: String,
    events: Vec<E>,
    outputs: Vec<ActorOutput>,
}

impl<E> CommandEffects<E> {
    /// Creates empty effects for the actor with this key. A unit test can pass them to `decide`.
    pub fn new(key: impl Into<String>) -> CommandEffects<E> {
        CommandEffects { key: key.into(), events: Vec::new(), outputs: Vec::new() }
    }

    /// The key of the actor.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Changes the state by this event.
    pub fn event(&mut self, event: E) {
        self.events.push(event);
    }

    /// Appends a record to a log, exactly once, after the commit.
    pub fn append(&mut self, log: &str, key: Option<&[u8]>, value: impl AsRef<[u8]>) {
        self.output(ActorOutput::new(log, key, value));
    }

    /// Like `append`, for a record with headers, a chosen partition or no value.
    pub fn output(&mut self, output: ActorOutput) {
        self.outputs.push(output);
    }

    /// The events so far.
    pub fn events(&self) -> &[E] {
        &self.events
    }

    /// The outputs so far.
    pub fn outputs(&self) -> &[ActorOutput] {
        &self.outputs
    }
}

/// Sends commands to one durable actor, on whichever node it runs.
pub struct DurableHandle<K> {
    /// An error, such as an invalid key, is reported by the calls.
    target: Result<(DurableActors, ActorIdentity), ApiError>,
    format: BodyFormat,
    kind: PhantomData<fn() -> K>,
}

impl DurableActors {
    /// Hosts the actors of this kind on this node. Every Pyramid must do so.
    ///
    /// # Errors
    /// As [`host_kind`](DurableActors::host_kind).
    pub async fn host<K: DurableActor>(&self) -> Result<(), ApiError> {
        check_kind_of_application(K::KIND)?;
        self.host_kind(K::KIND, Arc::new(TypedKind::<K>(PhantomData))).await
    }

    /// The actor of this kind with this key.
    pub fn durable<K: DurableActor>(&self, key: &str) -> DurableHandle<K> {
        let target = ActorIdentity::new(K::KIND, key).map(|actor| (self.clone(), actor));
        DurableHandle { target, format: BodyFormat::Postcard, kind: PhantomData }
    }
}

impl<K: DurableActor> DurableHandle<K> {
    /// A handle whose calls all fail with this error, for a node that cannot reach actors.
    #[doc(hidden)]
    pub fn failing(error: ApiError) -> DurableHandle<K> {
        DurableHandle { target: Err(error), format: BodyFormat::Postcard, kind: PhantomData }
    }

    /// Encodes commands and replies as JSON instead of postcard. Use it if two programs may have
    /// different versions of a type, or if a type needs a self-describing format.
    pub fn json(self) -> DurableHandle<K> {
        DurableHandle { format: BodyFormat::Json, ..self }
    }

    /// Executes a command once and returns its reply, also if nodes fail meanwhile.
    ///
    /// # Errors
    /// `timeout` if the outcome is unknown or the reply has another type. After all other errors
    /// nothing was committed.
    pub async fn call(&self, command: K::Command, timeout: Duration) -> Result<K::Reply, ApiError> {
        self.call_with(command, CommandOptions::within(timeout)).await
    }

    /// Like `call`, but the reply always reflects all earlier commits. It costs a commit.
    ///
    /// # Errors
    /// As `call`.
    pub async fn call_latest(
        &self,
        command: K::Command,
        timeout: Duration,
    ) -> Result<K::Reply, ApiError> {
        let options = CommandOptions { latest: true, ..CommandOptions::within(timeout) };
        self.call_with(command, options).await
    }

    /// Like `call`, but any process may repeat it with the same idempotency key, and gets the first
    /// reply.
    ///
    /// # Errors
    /// As `call`; `request-invalid` if another command had this key.
    pub async fn call_once(
        &self,
        idempotency_key: &str,
        command: K::Command,
        timeout: Duration,
    ) -> Result<K::Reply, ApiError> {
        let idempotency_key = Some(idempotency_key.to_owned());
        self.call_with(command, CommandOptions { timeout, idempotency_key, latest: false }).await
    }

    /// The committed state.
    ///
    /// # Errors
    /// As `call`.
    pub async fn state(&self, timeout: Duration) -> Result<K::State, ApiError> {
        let (actors, actor) = self.target.as_ref().map_err(ApiError::clone)?;
        let state = actors.state(actor, timeout).await?;
        decode_state::<K>(state.as_deref())
    }

    async fn call_with(
        &self,
        command: K::Command,
        options: CommandOptions,
    ) -> Result<K::Reply, ApiError> {
        let (actors, actor) = self.target.as_ref().map_err(ApiError::clone)?;
        let response = actors.command_typed::<_, K::Reply>(
            actor,
            command,
            self.format,
            &options,
            CallMode::Durable,
        );
        decode_reply(actor, response.await?)
    }
}

impl<K> Clone for DurableHandle<K> {
    fn clone(&self) -> DurableHandle<K> {
        DurableHandle { target: self.target.clone(), format: self.format, kind: PhantomData }
    }
}

impl<K> fmt::Debug for DurableHandle<K> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("DurableHandle").field(&self.target).finish()
    }
}

struct TypedKind<K>(PhantomData<fn() -> K>);

impl<K: DurableActor> DurableKind for TypedKind<K> {
    fn decide(&self, turn: DurableTurn) -> BoxFuture<'static, Result<DurableDecision, ApiError>> {
        ready(decide::<K>(&turn)).boxed()
    }

    fn apply(&self, state: Option<&[u8]>, events: &[Bytes]) -> Result<Bytes, ApiError> {
        let mut state = decode_state::<K>(state)?;
        for event in events {
            K::apply(&mut state, &decode::<K, _>("event", event)?);
        }
        let encoded = encode("state", &state)?;
        // A state that cannot be read again must not be committed.
        decode_state::<K>(Some(&encoded))?;
        Ok(encoded)
    }

    fn has_events(&self) -> bool {
        true
    }

    fn signature(&self) -> Option<String> {
        Some(signature::<K::Command, K::Reply>())
    }
}

fn decide<K: DurableActor>(turn: &DurableTurn) -> Result<DurableDecision, ApiError> {
    let command = turn.command.decode()?;
    let mut effects = CommandEffects::new(turn.actor.key());
    let reply = K::decide(&decode_state::<K>(turn.state.as_deref())?, command, &mut effects);
    let events = effects.events.iter().map(|event| encode("event", event));
    let events = events.collect::<Result<Vec<_>, _>>()?;
    Ok(DurableDecision {
        change: if events.is_empty() {
            StateChange::Unchanged
        } else {
            StateChange::Events(events)
        },
        reply: encode_reply(turn.command.format, &reply)?,
        outputs: effects.outputs.into_iter().map(Into::into).collect(),
        after_commit: None,
    })
}

/// A reply that cannot be read again must not be committed. JSON replaces postcard for types that
/// need a self-describing format.
fn encode_reply<A: Serialize + DeserializeOwned>(
    format: BodyFormat,
    reply: &A,
) -> Result<Envelope, ApiError> {
    let readable = |format| {
        let envelope = Envelope::encode(format, reply)?;
        envelope.decode::<A>().map(|_| envelope)
    };
    let encoded = match readable(format) {
        Err(_) if format == BodyFormat::Postcard => readable(BodyFormat::Json),
        encoded => encoded,
    };
    encoded.map_err(|error| {
        let message = format!(
            "the reply cannot be encoded and read again: {}; nothing was committed",
            error.message
        );
        ApiError::new(ErrorCode::ActorFailed, message)
    })
}

fn decode_state<K: DurableActor>(state: Option<&[u8]>) -> Result<K::State, ApiError> {
    state.map_or_else(|| Ok(K::State::default()), |state| decode::<K, _>("state", state))
}

fn decode<K: DurableActor, T: DeserializeOwned>(what: &str, bytes: &[u8]) -> Result<T, ApiError> {
    ciborium::from_reader(bytes).map_err(|error| {
        let cause = match error {
            ciborium::de::Error::Semantic(_, cause) => cause,
            ciborium::de::Error::RecursionLimitExceeded => "it is nested too deeply".to_owned(),
            _ => "it is not CBOR".to_owned(),
        };
        let message = format!(
            "a stored {what} of the kind '{}' cannot be read as {}: {cause}; use a type that \
             reads the stored form, for example with #[serde(default)] on new fields",
            K::KIND,
            type_name::<T>()
        );
        ApiError::new(ErrorCode::ActorFailed, message)
    })
}

fn encode<T: Serialize>(what: &str, value: &T) -> Result<Bytes, ApiError> {
    let mut bytes = Vec::new();
    match ciborium::into_writer(value, &mut bytes) {
        Ok(()) => Ok(bytes.into()),
        Err(error) => {
            let message = format!("the {what} cannot be encoded: {error}; nothing was committed");
            Err(ApiError::new(ErrorCode::ActorFailed, message))
        }
    }
}
