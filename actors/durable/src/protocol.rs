//! The messages between a caller and a shard. New variants are appended, so that nodes of two
//! versions understand each other.

use crate::call_cycles::OpenCall;
use crate::record::Blob;
use crate::reply_cache::CommandId;
use pyralog_api::WaitingList;
use pyralog_messaging::Envelope;
use pyralog_model::ApiError;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// The name under which the leader of a shard receives its messages.
pub(crate) fn shard_name(shard: u32) -> String {
    format!("$shard-{shard}")
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ShardRequest {
    pub(crate) kind: String,
    pub(crate) key: String,
    pub(crate) operation: ShardOperation,
}

/// The operations that need a turn of their actor.
pub(crate) enum TurnOperation {
    Command(ShardCommand),
    ReadState,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum ShardOperation {
    Command(ShardCommand),
    ReadState,
    /// This request is for the shard itself, so its kind and key are empty.
    Deliver(MessageBatch),
    /// The shard drops this command unless it begins within the time, because its caller gives up then.
    ExpiringCommand(ShardCommand, Duration),
    ListWaiting,
    Action(OperatorAction),
    /// Asks for the call that the running decision of the actor waits for.
    ReadOpenCall,
    /// Asks the shard itself whether the disk of its node has room for a split into this many shards.
    CheckRoom(u32),
    /// Lets a shard that has lost all its commits begin again.
    AcceptLoss,
}

/// What an operator wants for the waiting messages, requests and timers of an actor.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum OperatorAction {
    Retry,
    /// The ids of the items.
    Drop(BTreeSet<String>),
}

/// Messages from the outbox of a shard. A repeated batch may have more or fewer of them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct MessageBatch {
    /// The shard that sends them, or a [`forwarded_source`](crate::inbox::forwarded_source).
    pub(crate) source: u32,
    /// A later session of the source has a higher number.
    pub(crate) session: u64,
    /// The number of the first message among all from the source to this shard.
    pub(crate) first: u64,
    /// An empty message stands for one that another shard stores.
    pub(crate) messages: Vec<Blob>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ShardCommand {
    pub(crate) body: Envelope,
    /// The hash of the caller's types, if the body is only valid for them.
    pub(crate) signature: Option<u64>,
    /// `None` for a command that must not be repeated.
    pub(crate) id: Option<CommandId>,
    /// The caller's time of the first attempt, in milliseconds since 1970. It is set only if the
    /// outcome of an earlier attempt is unknown. An age would become wrong while the request is
    /// queued.
    pub(crate) first_sent: Option<i64>,
    /// Commit also if nothing changes.
    pub(crate) latest: bool,
    /// False if the caller drops the reply. A keyed actor then only has to accept the message.
    pub(crate) awaits_reply: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum ShardResponse {
    Reply(Envelope),
    /// The message is in the mailbox of a keyed actor, or the batch is committed.
    Accepted,
    State(Option<Blob>),
    /// The final result of the request.
    Failed(ApiError),
    /// Nothing was committed, and a later attempt may succeed.
    Refused(ApiError),
    NotHosted,
    /// The Rust types of the kind differ from those of the caller. Nothing was executed.
    OtherSignature,
    Waiting(WaitingList),
    /// The ids of the items that an action has dropped.
    Dropped(Vec<String>),
    OpenCall(Option<OpenCall>),
}

pub(crate) fn signature_hash(signature: &str) -> u64 {
    twox_hash::XxHash3_64::oneshot(signature.as_bytes())
}
