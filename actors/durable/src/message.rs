//! What a decision sends to durable actors and to outside services, and the form in which it is stored.

use crate::ActorIdentity;
use crate::actors::DELAY_MAX;
use crate::record::{Blob, malformed};
use pyralog_messaging::{Envelope, MESSAGE_BYTES_MAX};
use pyralog_model::{ApiError, from_postcard};
use pyralog_outbound::{HttpRequest, HttpResult};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The maximum total size of the messages, timers and requests of one decision, as counted by
/// [`ActorEffect::bytes`].
pub const EFFECTS_BYTES_MAX: usize = 2 << 20;
/// The largest effect. With its addresses, it fits into a call between nodes.
pub(crate) const EFFECT_BYTES_MAX: usize = MESSAGE_BYTES_MAX - 4_000;
/// A request leaves this much room for its response.
pub(crate) const RESPONSE_BYTES_MAX: usize = 300_000;
/// An upper limit for the lengths and numbers of an encoded message.
const OVERHEAD_BYTES: usize = 64;

/// An effect of a decision that happens exactly once after its commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ActorEffect {
    /// Sends a command to a durable actor.
    Send {
        /// The receiver.
        to: ActorIdentity,
        /// The command.
        command: Envelope,
        /// The command arrives after this time, whatever the sender does meanwhile.
        delay: Option<Duration>,
    },
    /// Sends a command to the actor itself, unless the timer is cancelled or the actor is deleted before.
    StartTimer {
        /// The timer replaces an earlier one with this name.
        name: Option<String>,
        /// When it fires.
        delay: Duration,
        /// The command.
        command: Envelope,
    },
    /// Cancels the timer with this name, if there is one.
    CancelTimer(String),
    /// Sends a request at least once. Its result comes back exactly once.
    Request {
        /// The request.
        request: HttpRequest,
        /// The actor that gets the result.
        to: ActorIdentity,
        /// The command that comes with the result.
        command: Envelope,
    },
}

impl ActorEffect {
    /// Its size in a commit, without the address of the sender.
    pub fn bytes(&self) -> usize {
        OVERHEAD_BYTES
            + match self {
                ActorEffect::Send { to, command, .. } => to.as_str().len() + command.body.len(),
                ActorEffect::StartTimer { name, command, .. } => {
                    name.as_ref().map_or(0, String::len) + command.body.len()
                }
                ActorEffect::CancelTimer(name) => name.len(),
                ActorEffect::Request { request, to, command } => {
                    let HttpRequest { method, url, headers, body, .. } = request;
                    let headers = headers.iter().map(|(name, value)| name.len() + value.len() + 6);
                    let request = method.len() + url.len() + headers.sum::<usize>() + body.len();
                    request + OVERHEAD_BYTES + to.as_str().len() + command.body.len()
                }
            }
    }
}

/// A message in an outbox, an inbox or a bucket of timers. It is stored in postcard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredMessage {
    /// The receiver, as `kind/key`.
    pub(crate) to: String,
    /// The message waits among the timers until this time, in milliseconds since 1970.
    pub(crate) due_ms: Option<i64>,
    pub(crate) content: MessageContent,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MessageContent {
    Command(Envelope),
    /// It is dropped unless the actor still has a timer with this id.
    Timer {
        id: u64,
        command: Envelope,
    },
    Request(StoredRequest),
    Response {
        command: Envelope,
        result: HttpResult,
    },
    /// Removes the last record of an actor that was deleted at this revision.
    Purge {
        revision: u64,
    },
    /// Causes a turn for the parked messages of the range with this id.
    Resume {
        range: u64,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredRequest {
    /// Its host and port.
    pub(crate) service: String,
    /// It has an `Idempotency-Key`.
    pub(crate) request: HttpRequest,
    /// No repeat begins after this time.
    pub(crate) deadline_ms: i64,
    pub(crate) command: Envelope,
}

impl StoredRequest {
    /// The time of the command that has made the request.
    pub(crate) fn created_ms(&self) -> i64 {
        self.deadline_ms - self.request.retry_for.min(DELAY_MAX).as_millis() as i64
    }
}

impl StoredMessage {
    pub(crate) fn encode(&self) -> Blob {
        Blob(postcard::to_vec(self).expect("a message can be encoded").into())
    }

    /// True if the encoded message is for this actor.
    pub(crate) fn is_for(bytes: &[u8], actor: &ActorIdentity) -> bool {
        from_postcard::<&str>(bytes).is_ok_and(|to| to == actor.as_str())
    }

    /// The shard of the receiver of an encoded message.
    pub(crate) fn shard(bytes: &[u8], shards: u32) -> Result<u32, ApiError> {
        let to = from_postcard::<&str>(bytes).map_err(malformed)?;
        Ok(ActorIdentity::parse(to)?.shard(shards))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<StoredMessage, ApiError> {
        from_postcard(bytes).map_err(malformed)
    }
}
