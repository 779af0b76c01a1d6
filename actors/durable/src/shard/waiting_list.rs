//! Finds what waits for an actor in the log of its shard. It needs no turn, so it works for a busy actor.
//!
//! Messages move from the timers to the inbox, and from there among the parked ones. The search has the same
//! order, so it misses none.

use super::dispatcher::TurnContext;
use super::durable_turn::ActorTurn;
use super::parking::Parking;
use crate::inbox::InboxIndex;
use crate::kind::NotHosted;
use crate::message::{MessageContent, StoredMessage};
use crate::protocol::ShardResponse;
use crate::record::{ShardRecord, chunk_key, malformed};
use crate::request_queues::is_request_queue;
use crate::timers::TimerIndex;
use crate::waiting::{
    LIST_TIMEOUT, LISTED_MAX, delayed_id, message_id, parked_id, request_id, timer_id,
};
use crate::{ActorIdentity, shortened};
use futures::TryStreamExt;
use pyralog_api::{WaitingItem, WaitingKind, WaitingList};
use pyralog_messaging::BodyFormat;
use pyralog_model::{ApiError, ErrorCode};
use std::collections::BTreeMap;
use tokio::time::timeout;

const TEXT_BYTES_MAX: usize = 300;

pub(super) async fn list(context: &TurnContext, actor: &ActorIdentity) -> ShardResponse {
    let hosted = context.shard.node.durable_kind(actor.kind());
    let turn = ActorTurn { context, actor, kind: hosted.as_deref().unwrap_or(&NotHosted) };
    let too_slow = || {
        let message = format!(
            "the shard has too many waiting messages to search them within {LIST_TIMEOUT:?}"
        );
        ApiError::new(ErrorCode::Timeout, message)
    };
    let listed =
        timeout(LIST_TIMEOUT, turn.list_waiting()).await.unwrap_or_else(|_| Err(too_slow()));
    listed.map_or_else(ShardResponse::Failed, ShardResponse::Waiting)
}

impl ActorTurn<'_> {
    async fn list_waiting(&self) -> Result<WaitingList, ApiError> {
        let log = &self.context.log;
        log.partition.confirm().await?;
        let (mut timers, postponed) = self.search_buckets(&log.timers().await?).await?;
        timers.extend(self.read().await?.timers().iter().map(|timer| WaitingItem {
            id: timer_id(timer.id),
            kind: WaitingKind::Timer,
            text: timer.name.clone(),
            due_ms: Some(timer.due_ms),
        }));
        timers.sort_by_key(|it| (it.kind == WaitingKind::DelayedMessage, it.due_ms));

        let (mut arrived, mut requests) = (Vec::new(), Vec::new());
        let index = log.inbox().await?;
        self.search_queue(&index, self.actor.kind(), &mut arrived).await?;
        let queues: Vec<&str> =
            index.ends().map(|it| it.0).filter(|it| is_request_queue(it)).collect();
        for queue in queues {
            self.search_queue(&index, queue, &mut requests).await?;
        }
        requests.extend(postponed);

        let (parking, mut messages) = (Parking::read(self.context, self.actor).await?, Vec::new());
        let first = parking.first_listed().await?;
        for parked in &first {
            messages.extend(
                self.item(parked_id(parked.number, &parked.message), &parked.message).await,
            );
        }
        let has_all_parked = first.len() as u64 == parking.count();
        messages.extend(arrived.into_iter().filter(|_| has_all_parked));

        let lists = [messages, requests, timers];
        let complete = has_all_parked && lists.iter().all(|list| list.len() <= LISTED_MAX);
        let items = lists.into_iter().flat_map(|list| list.into_iter().take(LISTED_MAX)).collect();
        Ok(WaitingList { items, complete })
    }

    /// The delayed messages, and the postponed requests. The record of the actor has its timers.
    async fn search_buckets(
        &self,
        index: &TimerIndex,
    ) -> Result<(Vec<WaitingItem>, Vec<WaitingItem>), ApiError> {
        let (mut delayed, mut postponed) = (Vec::new(), Vec::new());
        for slot in index.slots() {
            let mut parts = self.context.log.waiting_timers(index, slot);
            while let Some(mut found) = parts.try_next().await? {
                found.retain(|(_, it)| StoredMessage::is_for(it, self.actor));
                for (key, encoded) in found {
                    let message = StoredMessage::decode(&encoded)?;
                    let (list, kind) = match message.content {
                        MessageContent::Request(_) => (&mut postponed, WaitingKind::Request),
                        _ => (&mut delayed, WaitingKind::DelayedMessage),
                    };
                    if list.len() <= LISTED_MAX {
                        let item = self.item(delayed_id(key.number), &message).await;
                        list.extend(item.map(|it| WaitingItem {
                            kind,
                            due_ms: message.due_ms,
                            ..it
                        }));
                    }
                }
            }
        }
        Ok((delayed, postponed))
    }

    async fn search_queue(
        &self,
        index: &InboxIndex,
        queue: &str,
        list: &mut Vec<WaitingItem>,
    ) -> Result<(), ApiError> {
        for chunk in index.chunks(queue) {
            if list.len() > LISTED_MAX {
                break;
            }
            let (mut items, mut records) =
                (BTreeMap::new(), self.context.log.all_deltas(chunk_key(queue, chunk)));
            while let Some(record) = records.try_next().await? {
                let ShardRecord::Messages(mut found) = record else {
                    return Err(malformed("a record of the inbox has another type"));
                };
                found.retain(|(number, it)| {
                    index.first_waiting(queue, *number) == Some(*number)
                        && StoredMessage::is_for(it, self.actor)
                });
                for (number, encoded) in found {
                    let message = StoredMessage::decode(&encoded)?;
                    items.insert(number, self.item(message_id(number, &message), &message).await);
                }
            }
            list.extend(items.into_values().flatten());
        }
        Ok(())
    }

    /// `None` for a timer, and for the shard's own messages. A request has an id of its own.
    async fn item(&self, id: String, message: &StoredMessage) -> Option<WaitingItem> {
        let (id, kind, text) = match &message.content {
            MessageContent::Command(command) | MessageContent::Response { command, .. } => {
                let json = match command.format {
                    BodyFormat::Json => String::from_utf8(command.body.clone()).ok(),
                    BodyFormat::Postcard | BodyFormat::Cbor => {
                        self.kind.command_json(command.clone()).await
                    }
                };
                (id, WaitingKind::Message, json)
            }
            MessageContent::Request(stored) => {
                let text = format!("{} {}", stored.request.method, stored.request.url);
                (request_id(stored), WaitingKind::Request, Some(text))
            }
            _ => return None,
        };
        Some(WaitingItem {
            id,
            kind,
            text: text.map(|it| shortened(&it, TEXT_BYTES_MAX)),
            due_ms: None,
        })
    }
}
