//! A kind of durable actor, with states, commands and replies as bytes. `typed` builds on it.

use crate::{ActorEffect, ActorIdentity, HttpResult, TimedOutput};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use pyralog_messaging::Envelope;
use pyralog_model::{ApiError, ErrorCode, LeaderEpoch};
use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The largest encoded state of an actor.
pub const STATE_BYTES_MAX: usize = 512 << 10;
/// The largest encoded reply.
pub const REPLY_BYTES_MAX: usize = 256 << 10;

/// The code of all durable actors of one kind.
pub trait DurableKind: Send + Sync + 'static {
    /// Decides about one command. An actor has one command at a time; other actors run meanwhile.
    /// After an error, a panic or 60 s, nothing is committed and the caller gets the error. A message becomes
    /// a dead letter if the code of the error blames it, and is tried again otherwise.
    ///
    /// The future runs on the node's main runtime. It is dropped if the shard ends.
    fn decide(&self, turn: DurableTurn) -> BoxFuture<'static, Result<DurableDecision, ApiError>>;

    /// The state after these events. It is called before their commit, and again at activation.
    ///
    /// # Errors
    /// The state or an event cannot be decoded.
    fn apply(&self, _state: Option<&[u8]>, _events: &[Bytes]) -> Result<Bytes, ApiError> {
        let message = "the actor has stored events, and no code on this node applies them; host \
                       the kind that wrote them";
        Err(ApiError::new(ErrorCode::ActorFailed, message))
    }

    /// True if decisions usually have events. An activation then reads the deltas in its first
    /// lookup.
    fn has_events(&self) -> bool {
        false
    }

    /// The Rust types of command and reply, from [`pyralog_messaging::signature`]. Typed callers
    /// with other types send JSON.
    fn signature(&self) -> Option<String> {
        None
    }

    /// A state as JSON, for SQL. `None` if it has no such form.
    fn state_json(&self, _state: Bytes) -> BoxFuture<'static, Option<String>> {
        ready(None).boxed()
    }

    /// A command that is not JSON as JSON, for a dead letter. `None` if it has no such form.
    fn command_json(&self, _command: Envelope) -> BoxFuture<'static, Option<String>> {
        ready(None).boxed()
    }
}

/// A command and the committed state of its actor.
#[derive(Debug)]
pub struct DurableTurn {
    /// The actor.
    pub actor: ActorIdentity,
    /// The committed state. `None` if it was never written, or was cleared.
    pub state: Option<Bytes>,
    /// The command.
    pub command: Envelope,
    /// The result of the HTTP request that had this command.
    pub response: Option<HttpResult>,
    /// True if the command comes from the inbox, so that nobody waits for the reply.
    pub is_message: bool,
    /// False if nobody can get the reply, so that it need not be encoded.
    pub needs_reply: bool,
    /// The cluster's time, in milliseconds since 1970. Delays count from it.
    pub now_ms: i64,
    /// The epoch of the actor's shard. It grows with each new leader, and when a split moves the actor.
    pub epoch: LeaderEpoch,
}

/// The result of a command. All of it is committed, or nothing.
pub struct DurableDecision {
    /// How the state changes.
    pub change: StateChange,
    /// Sent to the caller after the commit.
    pub reply: Envelope,
    /// Appended exactly once after the commit, in this order within each partition.
    pub outputs: Vec<TimedOutput>,
    /// Messages, timers and requests. They need feature level 5.
    pub effects: Vec<ActorEffect>,
    /// Runs at most once, after the commit and before the reply is sent. It also runs if there is
    /// nothing to commit. It must not block.
    pub after_commit: Option<Box<dyn FnOnce() + Send>>,
}

impl DurableDecision {
    /// A decision that only replies.
    pub fn reply(reply: Envelope) -> DurableDecision {
        let change = StateChange::Unchanged;
        DurableDecision {
            change,
            reply,
            outputs: Vec::new(),
            effects: Vec::new(),
            after_commit: None,
        }
    }
}

/// How a decision changes the state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StateChange {
    /// The state stays.
    Unchanged,
    /// This is the new state.
    Replace(Bytes),
    /// [`DurableKind::apply`] computes the new state from these events.
    Events(Vec<Bytes>),
    /// The actor is deleted, with its timers.
    Clear,
}

/// Refuses a part of a decision that is larger than its limit.
pub(crate) fn check_size(what: &str, bytes: usize, bytes_max: usize) -> Result<(), ApiError> {
    if bytes <= bytes_max {
        return Ok(());
    }
    let message = format!(
        "{what} would have {bytes} bytes, and the limit is {bytes_max}; nothing was committed"
    );
    Err(ApiError::new(ErrorCode::RecordTooLarge, message))
}

/// Runs code that calls a kind, and turns its panic into an error.
pub(crate) fn guarded<T>(
    actor: &ActorIdentity,
    call: impl FnOnce() -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|panic| Err(panic_error(actor, &*panic)))
}

/// The error for a panic in the code of a kind.
pub(crate) fn panic_error(actor: &ActorIdentity, panic: &(dyn Any + Send)) -> ApiError {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    let text = text.unwrap_or("no message");
    let message = format!("actor '{actor}' panicked ({text}); nothing was committed");
    ApiError::new(ErrorCode::ActorFailed, message)
}

/// True if the same message would fail again, whatever else changes.
pub(crate) fn blames_message(error: &ApiError) -> bool {
    use ErrorCode::*;
    matches!(
        error.code,
        ActorFailed
            | ProgramFault
            | MessageInvalid
            | RequestInvalid
            | RecordTooLarge
            | KeyMissing
            | SchemaRequired
            | LogNameInvalid
            | PartitionNotFound
            | TimestampInvalid
    )
}

/// Stands for a kind that this node does not host. Snapshots can be read without it.
pub(crate) struct NotHosted;

impl DurableKind for NotHosted {
    fn decide(&self, _: DurableTurn) -> BoxFuture<'static, Result<DurableDecision, ApiError>> {
        unreachable!("the dispatcher refuses commands for kinds that are not hosted")
    }
}
