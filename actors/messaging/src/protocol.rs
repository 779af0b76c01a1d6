//! What nodes send each other. A request or response is the version byte and then postcard.
//!
//! | request | response |
//! |---|---|
//! | `Deliver(MessageBatch)` | a `GroupOutcome` for each group of the batch |
//! | `List(ListPosition)` | a `ListPage`, as soon as the list changes or after half a second |
//! | `Follow(ListPosition)` | the same, but after half a minute; earlier releases respond with no bytes |
//!
//! A reply travels in a batch of the opposite direction, with the number of its call. So a slow
//! actor occupies no call of the link.

use crate::envelope::Envelope;
use crate::mailbox::MailboxPermit;
use crate::registry::ListPosition;
use pyralog_model::{ApiError, NodeNumber};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const VERSION: u8 = 1;

/// `B` is a batch or a reference to one.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum MessagingRequest<B> {
    Deliver(BatchOrigin, B),
    List(ListPosition),
    Follow(ListPosition),
}

/// The sender of a batch.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct BatchOrigin {
    pub node: NodeNumber,
    /// Identifies the process.
    pub run: u64,
    /// Grows with each batch. A batch that arrives after a later one is dropped.
    pub number: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct MessageBatch {
    pub replies: Vec<QueuedReply>,
    pub groups: Vec<MessageGroup>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct QueuedReply {
    pub call: u64,
    pub result: Result<Envelope, ApiError>,
}

/// Messages for one name, in order.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct MessageGroup {
    pub name: String,
    pub messages: Vec<QueuedMessage>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct QueuedMessage {
    /// The number of the call. `None` if the sender takes no reply.
    pub call: Option<u64>,
    pub envelope: Envelope,
    /// The place in the sender's queue.
    #[serde(skip)]
    pub _permit: Option<MailboxPermit>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GroupOutcome {
    /// The first so many messages were delivered. The rest found the mailbox full, or no running
    /// actor.
    Accepted(usize),
    NotFound,
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(&(VERSION, value)).expect("postcard encodes the types of the protocol")
}

/// `None` for another version or damaged bytes.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::from_bytes(bytes.strip_prefix(&[VERSION])?).ok()
}
