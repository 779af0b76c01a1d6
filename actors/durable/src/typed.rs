//! Durable actors with Rust types.
//!
//! States and events are stored as CBOR, which names its fields and types. So a changed Rust type
//! either reads the stored bytes correctly or fails with an error.

use crate::calls::{CallMode, decode_reply};
use crate::effects::check_json;
use crate::identity::check_kind_of_application;
use crate::{
    ActorEffect, ActorIdentity, CommandEffects, CommandOptions, DurableActors, DurableDecision,
    DurableKind, DurableTurn, HttpResult, StateChange,
};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use pyralog_messaging::{
    ActorRequest, BodyFormat, Envelope, LOST_NULL, ProxyTarget, ambiguous_nulls, check_round_trip,
    signature, spawn_proxy,
};
use pyralog_model::{ApiError, ErrorCode};
use ractor::ActorRef;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::any::type_name;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

/// A kind of actor whose state survives the end of its process and of its node.
///
/// Its functions must be pure and quick: no clock, no I/O, no waiting. A panic fails the command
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

    /// Decides about the result of [`CommandEffects::request`], exactly once. `name` is that of the request.
    #[allow(unused_variables, reason = "the names document the parameters")]
    fn on_response(
        state: &Self::State,
        name: &str,
        result: HttpResult,
        effects: &mut CommandEffects<Self::Event>,
    ) {
        effects
            .fail(format!("the kind '{}' sends requests, so it needs `on_response`", Self::KIND));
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
    /// As [`host_kind`](DurableActors::host_kind); `not-supported` if no shard can come to a node that hosts
    /// the kind.
    pub async fn host<K: DurableActor>(&self) -> Result<(), ApiError> {
        check_kind_of_application(K::KIND)?;
        self.host_kind(K::KIND, Arc::new(TypedKind::<K>(PhantomData))).await?;
        self.check_kind_can_run(K::KIND).await
    }

    /// The actor of this kind with this key.
    pub fn durable<K: DurableActor>(&self, key: &str) -> DurableHandle<K> {
        let target = ActorIdentity::new(K::KIND, key).map(|actor| (self.clone(), actor));
        DurableHandle { target, format: BodyFormat::Cbor, kind: PhantomData }
    }
}

impl<K: DurableActor> DurableHandle<K> {
    /// A handle whose calls all fail with this error, for a node that cannot reach actors.
    #[doc(hidden)]
    pub fn failing(error: ApiError) -> DurableHandle<K> {
        DurableHandle { target: Err(error), format: BodyFormat::Cbor, kind: PhantomData }
    }

    /// Encodes commands and replies as postcard, which is smaller and faster than CBOR. It has no names
    /// of fields, so an actor with another version of a type can misread them without an error.
    pub fn postcard(self) -> DurableHandle<K> {
        DurableHandle { format: BodyFormat::Postcard, ..self }
    }

    /// Encodes them as JSON.
    pub fn json(self) -> DurableHandle<K> {
        DurableHandle { format: BodyFormat::Json, ..self }
    }

    /// Executes a command once and returns its reply, also if nodes fail meanwhile.
    ///
    /// # Errors
    /// `timeout` if the outcome is unknown or the reply has another type. After all other errors
    /// nothing was committed.
    pub async fn call(&self, command: K::Command, timeout: Duration) -> Result<K::Reply, ApiError> {
        self.call_with(command, self.format, CommandOptions::within(timeout)).await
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
        self.call_with(command, self.format, options).await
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
        // The command is sent as JSON, because a repeat over HTTP must have the same digest.
        check_json(&command)?;
        let idempotency_key = Some(idempotency_key.to_owned());
        let options = CommandOptions { idempotency_key, ..CommandOptions::within(timeout) };
        self.call_with(command, BodyFormat::Json, options).await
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

    /// Starts a ractor actor on this node that passes its messages on to the durable actor.
    pub async fn actor_ref(&self) -> ActorRef<ActorRequest<K::Command, K::Reply>>
    where
        K::Reply: Send,
    {
        spawn_proxy(self.clone()).await
    }

    async fn call_with(
        &self,
        command: K::Command,
        format: BodyFormat,
        options: CommandOptions,
    ) -> Result<K::Reply, ApiError> {
        let (actors, actor) = self.target.as_ref().map_err(ApiError::clone)?;
        let response = actors.command_typed::<_, K::Reply>(
            actor,
            command,
            format,
            &options,
            CallMode::Durable,
        );
        decode_reply(actor, response.await?)
    }
}

impl<K: DurableActor<Reply: Send>> ProxyTarget<K::Command, K::Reply> for DurableHandle<K> {
    async fn send(&self, command: K::Command, timeout: Duration) -> Result<(), ApiError> {
        let (actors, actor) = self.target.as_ref().map_err(ApiError::clone)?;
        let (options, mode) = (CommandOptions::within(timeout), CallMode::DurableSend);
        let sent = actors.command_typed::<_, K::Reply>(actor, command, self.format, &options, mode);
        sent.await.map(drop)
    }

    async fn call(&self, command: K::Command, timeout: Duration) -> Result<K::Reply, ApiError> {
        DurableHandle::call(self, command, timeout).await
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
        ready(decide::<K>(turn)).boxed()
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

    fn state_json(&self, state: Bytes) -> BoxFuture<'static, Option<String>> {
        let state = decode_state::<K>(Some(&state)).ok();
        ready(state.and_then(|state| serde_json::to_string(&state).ok())).boxed()
    }
}

fn decide<K: DurableActor>(turn: DurableTurn) -> Result<DurableDecision, ApiError> {
    let state = || {
        decode_state::<K>(turn.state.as_deref()).map_err(|error| match turn.is_message {
            // The message is not at fault. It waits for a program that can read the state.
            true => ApiError { code: ErrorCode::Unavailable, ..error },
            false => error,
        })
    };
    let mut effects = CommandEffects::of_actor(&turn.actor).at(turn.now_ms);
    let mut reply = Envelope { format: BodyFormat::Postcard, body: Vec::new() };
    let mut state = if let Some(result) = turn.response {
        let state = state()?;
        K::on_response(&state, &turn.command.decode::<String>()?, result, &mut effects);
        state
    } else {
        let (command, state) = (turn.command.decode()?, state()?);
        let answer = K::decide(&state, command, &mut effects);
        if turn.needs_reply {
            reply = encode_reply(turn.command.format, &answer)?;
        }
        state
    };
    let CommandEffects { events, outputs, effects, is_deleted, failure, timers_with_nulls, .. } =
        effects;
    let own_commands = effects.iter().filter_map(|effect| match effect {
        ActorEffect::StartTimer { command, .. } => Some(command),
        _ => None,
    });
    let unreadable = own_commands.filter_map(|command| command.decode::<K::Command>().err()).next();
    let unreadable =
        unreadable.map(|error| format!("a timer has no command of its actor: {}", error.message));
    let loses_null = |(command, count): &(Envelope, usize)| {
        let copy = command.decode::<K::Command>();
        copy.is_ok_and(|copy| ambiguous_nulls(BodyFormat::Json, &copy) < *count)
    };
    let lossy = timers_with_nulls.iter().any(loses_null);
    let lossy = lossy.then(|| format!("a timer cannot be started: {LOST_NULL}"));
    if let Some(cause) = failure.or(unreadable).or(lossy) {
        return Err(ApiError::new(
            ErrorCode::ActorFailed,
            format!("{cause}; nothing was committed"),
        ));
    }
    // `DurableKind::apply` cannot check this, because it must accept the events of earlier releases.
    if !is_deleted && !events.is_empty() {
        events.iter().for_each(|event| K::apply(&mut state, event));
        check_round_trip(BodyFormat::Cbor, &events).map_err(|cause| unencodable("event", cause))?;
        check_round_trip(BodyFormat::Cbor, &state).map_err(|cause| unencodable("state", cause))?;
    }
    let events = events.iter().map(|event| encode("event", event));
    let change = match events.collect::<Result<Vec<_>, _>>()? {
        _ if is_deleted => StateChange::Clear,
        events if events.is_empty() => StateChange::Unchanged,
        events => StateChange::Events(events),
    };
    let outputs = outputs.into_iter().map(Into::into).collect();
    Ok(DurableDecision { change, reply, outputs, effects, after_commit: None })
}

/// A reply that cannot be read again must not be committed. JSON replaces postcard for types that
/// need a self-describing format.
fn encode_reply<A: Serialize + DeserializeOwned>(
    format: BodyFormat,
    reply: &A,
) -> Result<Envelope, ApiError> {
    let readable = |format| {
        let envelope = Envelope::encode(format, reply)?;
        if format == BodyFormat::Json {
            check_round_trip(format, reply)
                .map_err(|cause| ApiError::new(ErrorCode::MessageInvalid, cause))?;
        }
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
    ciborium::into_writer(value, &mut bytes).map_err(|error| unencodable(what, error))?;
    Ok(bytes.into())
}

fn unencodable(what: &str, cause: impl fmt::Display) -> ApiError {
    let message = format!("the {what} cannot be encoded: {cause}; nothing was committed");
    ApiError::new(ErrorCode::ActorFailed, message)
}
