//! What a command of a [`DurableActor`] does besides its reply.
//!
//! Commands in messages and timers are stored as JSON, so that a later version of their type can read them.

use crate::{ActorEffect, ActorIdentity, ActorOutput, DurableActor, HttpRequest};
use pyralog_messaging::{BodyFormat, Envelope, ambiguous_nulls, check_round_trip};
use pyralog_model::{ApiError, ErrorCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::Duration;

/// Collects the effects of one command. They are committed together, and each happens exactly once.
#[derive(Debug)]
pub struct CommandEffects<E> {
    kind: String,
    key: String,
    now_ms: i64,
    pub(crate) events: Vec<E>,
    pub(crate) outputs: Vec<ActorOutput>,
    pub(crate) effects: Vec<ActorEffect>,
    pub(crate) is_deleted: bool,
    /// The commands of timers that have ambiguous nulls, with their number. The actor's type must read them back.
    pub(crate) timers_with_nulls: Vec<(Envelope, usize)>,
    /// Why the first effect is not valid. The command then fails.
    pub(crate) failure: Option<String>,
}

impl<E> CommandEffects<E> {
    /// Creates empty effects for the actor with this key. A unit test can pass them to `decide`.
    pub fn new(key: impl Into<String>) -> CommandEffects<E> {
        CommandEffects {
            kind: "test".to_owned(),
            key: key.into(),
            now_ms: 0,
            events: Vec::new(),
            outputs: Vec::new(),
            effects: Vec::new(),
            is_deleted: false,
            timers_with_nulls: Vec::new(),
            failure: None,
        }
    }

    pub(crate) fn of_actor(actor: &ActorIdentity) -> CommandEffects<E> {
        CommandEffects { kind: actor.kind().to_owned(), ..CommandEffects::new(actor.key()) }
    }

    /// Sets the result of [`now`](CommandEffects::now), for a unit test.
    pub fn at(self, now_ms: i64) -> CommandEffects<E> {
        CommandEffects { now_ms, ..self }
    }

    /// The key of the actor.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// The cluster's time at this command, in milliseconds since 1970.
    pub fn now(&self) -> i64 {
        self.now_ms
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

    /// Sends a command to a durable actor. Commands to one actor keep their order. Its reply is dropped.
    pub fn send<K: DurableActor>(&mut self, key: &str, command: K::Command) {
        self.add(message_to::<K>(key, &command));
    }

    /// Starts a timer that sends a command to this actor. It replaces an earlier timer with this name.
    pub fn send_after(&mut self, name: &str, delay: Duration, command: impl Serialize) {
        let (name, nulls) = (Some(name.to_owned()), ambiguous_nulls(BodyFormat::Json, &command));
        if nulls > 0 {
            self.timers_with_nulls.extend(json(&command).map(|command| (command, nulls)));
        }
        self.add(json(&command).map(|command| ActorEffect::StartTimer { name, delay, command }));
    }

    /// Cancels the timer with this name, if there is one. Its command never arrives.
    pub fn cancel(&mut self, name: &str) {
        self.effects.push(ActorEffect::CancelTimer(name.to_owned()));
    }

    /// Sends a request to an outside service, and repeats it until it has a result.
    /// [`DurableActor::on_response`] gets that result with this name.
    pub fn request(&mut self, name: &str, request: HttpRequest) {
        let to = ActorIdentity::new(&self.kind, &self.key);
        self.add(to.and_then(|to| Ok(ActorEffect::Request { request, to, command: json(&name)? })));
    }

    /// Deletes the state and all timers of this actor. The other effects happen. A later command begins with
    /// the default state.
    pub fn delete(&mut self) {
        self.is_deleted = true;
    }

    /// The events so far.
    pub fn events(&self) -> &[E] {
        &self.events
    }

    /// The outputs so far.
    pub fn outputs(&self) -> &[ActorOutput] {
        &self.outputs
    }

    /// The keys and commands that were sent to a kind so far.
    pub fn sent<K: DurableActor>(&self) -> Vec<(&str, K::Command)> {
        let sent = self.effects.iter().filter_map(|effect| match effect {
            ActorEffect::Send { to, command, .. } if to.kind() == K::KIND => {
                Some((to.key(), command.decode().ok()?))
            }
            _ => None,
        });
        sent.collect()
    }

    /// The delay of the timer with this name, if this command has started it and has not cancelled it.
    pub fn timer(&self, wanted: &str) -> Option<Duration> {
        self.effects.iter().fold(None, |found, effect| match effect {
            ActorEffect::StartTimer { name: Some(name), delay, .. } if name == wanted => {
                Some(*delay)
            }
            ActorEffect::CancelTimer(name) if name == wanted => None,
            _ => found,
        })
    }

    /// The requests so far.
    pub fn requests(&self) -> Vec<&HttpRequest> {
        let requests = self.effects.iter().filter_map(|effect| match effect {
            ActorEffect::Request { request, .. } => Some(request),
            _ => None,
        });
        requests.collect()
    }

    /// True after `delete`.
    pub fn is_deleted(&self) -> bool {
        self.is_deleted
    }

    pub(crate) fn fail(&mut self, cause: String) {
        self.failure.get_or_insert(cause);
    }

    fn add(&mut self, effect: Result<ActorEffect, ApiError>) {
        match effect {
            Ok(effect) => self.effects.push(effect),
            Err(error) => self.fail(format!("a message cannot be sent: {}", error.message)),
        }
    }
}

/// A message that its receiver can read.
pub(crate) fn message_to<K: DurableActor>(
    key: &str,
    command: &K::Command,
) -> Result<ActorEffect, ApiError> {
    check_json(command)?;
    let (to, command) = (ActorIdentity::new(K::KIND, key)?, json(command)?);
    command.decode::<K::Command>()?;
    Ok(ActorEffect::Send { to, command, delay: None })
}

/// Refuses a command that its own type would read differently from JSON.
pub(crate) fn check_json(command: &(impl Serialize + DeserializeOwned)) -> Result<(), ApiError> {
    check_round_trip(BodyFormat::Json, command).map_err(|cause| {
        ApiError::new(ErrorCode::MessageInvalid, format!("the command cannot be encoded: {cause}"))
    })
}

fn json(command: &impl Serialize) -> Result<Envelope, ApiError> {
    Envelope::encode(BodyFormat::Json, command)
}
