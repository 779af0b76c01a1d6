//! Lists, repeats and drops the messages, requests and timers that wait for a durable actor.

use crate::calls::unexpected_response;
use crate::message::{StoredMessage, StoredRequest};
use crate::protocol::{OperatorAction, ShardOperation, ShardResponse};
use crate::{ActorIdentity, DurableActors};
use pyralog_api::{DroppedItems, WaitingAction, WaitingList};
use pyralog_directory::FeatureLevel;
use pyralog_model::{ApiError, ErrorCode};
use serde::Serialize;
use std::time::Duration;
use twox_hash::XxHash3_64;

/// A list has at most this many messages, and as many requests and timers.
pub(crate) const LISTED_MAX: usize = 256;
/// A list reads the inbox and the timers of the whole shard.
pub(crate) const LIST_TIMEOUT: Duration = Duration::from_secs(20);
const TIMEOUT: Duration = Duration::from_secs(25);
const IDS_MAX: usize = 1_000;

impl DurableActors {
    /// The first messages, HTTP requests and timers that wait for an actor.
    ///
    /// # Errors
    /// `not-supported` while a node runs an earlier release; `timeout`.
    pub async fn waiting(&self, actor: &ActorIdentity) -> Result<WaitingList, ApiError> {
        match self.ask_about_waiting(actor, ShardOperation::ListWaiting).await? {
            ShardResponse::Waiting(list) => Ok(list),
            _ => Err(unexpected_response()),
        }
    }

    /// Repeats or drops what waits for an actor. Returns after the commits.
    ///
    /// # Errors
    /// As [`waiting`](DurableActors::waiting). Some items may be dropped nevertheless.
    pub async fn act_on_waiting(
        &self,
        actor: &ActorIdentity,
        action: WaitingAction,
    ) -> Result<DroppedItems, ApiError> {
        let action = match action {
            WaitingAction::Retry {} => OperatorAction::Retry,
            WaitingAction::Drop { ids } if ids.len() <= IDS_MAX => {
                OperatorAction::Drop(ids.into_iter().collect())
            }
            WaitingAction::Drop { .. } => {
                let message = format!("one request drops at most {IDS_MAX} items");
                return Err(ApiError::new(ErrorCode::RequestInvalid, message));
            }
        };
        match self.ask_about_waiting(actor, ShardOperation::Action(action)).await? {
            ShardResponse::Dropped(dropped) => Ok(DroppedItems { dropped }),
            _ => Err(unexpected_response()),
        }
    }

    async fn ask_about_waiting(
        &self,
        actor: &ActorIdentity,
        operation: ShardOperation,
    ) -> Result<ShardResponse, ApiError> {
        if self.0.shen.view().directory().supported_level() < FeatureLevel::PARKED_MESSAGES {
            let message = "a node runs a release that cannot list or drop waiting messages; upgrade all nodes";
            return Err(ApiError::new(ErrorCode::NotSupported, message));
        }
        self.request(actor, operation, TIMEOUT).await
    }
}

/// Numbers are used again, so the id also depends on the content.
pub(crate) fn message_id(number: u64, message: &StoredMessage) -> String {
    id_of('m', &(number, message))
}

pub(crate) fn parked_id(number: u64, message: &StoredMessage) -> String {
    id_of('p', &(number, message))
}

pub(crate) fn delayed_id(number: u64) -> String {
    id_of('d', &number)
}

/// The headers have the `Idempotency-Key`.
pub(crate) fn request_id(stored: &StoredRequest) -> String {
    id_of('r', &(&stored.request, stored.deadline_ms))
}

pub(crate) fn timer_id(id: u64) -> String {
    id_of('t', &id)
}

fn id_of(prefix: char, parts: &impl Serialize) -> String {
    let bytes = postcard::to_vec(parts).expect("a message can be encoded");
    format!("{prefix}{:016x}", XxHash3_64::oneshot(&bytes))
}
