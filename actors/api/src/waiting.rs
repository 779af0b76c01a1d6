//! The documents of `/v1/waiting/{kind}/{key}`.

use serde::{Deserialize, Serialize};

/// The response of `GET`: what waits for a durable actor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingList {
    /// Messages in their order, then requests, then timers.
    pub items: Vec<WaitingItem>,
    /// False if there may be more.
    pub complete: bool,
}

/// A message, an HTTP request or a timer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingItem {
    /// Names it in an action. The id of a message changes when it is parked.
    pub id: String,
    /// What it is.
    pub kind: WaitingKind,
    /// The beginning of a message as JSON, the method and URL of a request, or the name of a timer.
    pub text: Option<String>,
    /// When it is due, in milliseconds since 1970.
    pub due_ms: Option<i64>,
}

/// The kinds of [`WaitingItem`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WaitingKind {
    /// A message, or the result of a request.
    Message,
    /// An HTTP request whose result the actor gets.
    Request,
    /// A timer of the actor.
    Timer,
    /// A message with a delay. It can be dropped only after it has arrived.
    DelayedMessage,
}

/// The body of `POST`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "kebab-case", deny_unknown_fields)]
pub enum WaitingAction {
    /// Tries the messages and requests again now.
    Retry {},
    /// Drops items.
    Drop {
        /// Their ids.
        ids: Vec<String>,
    },
}

/// The response of `POST`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DroppedItems {
    /// The ids of the items that were dropped.
    pub dropped: Vec<String>,
}
