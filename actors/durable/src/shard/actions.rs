//! The turn in which an operator repeats or drops what waits for an actor.

use super::committer::Commit;
use super::dispatcher::TurnContext;
use super::durable_turn::ActorTurn;
use super::mail::InboxMessage;
use super::parking::Parking;
use super::pending_commit::{PendingCommit, StoredDecision};
use crate::kind::NotHosted;
use crate::message::MessageContent;
use crate::output::{RoutedOutput, route};
use crate::protocol::{OperatorAction, ShardResponse};
use crate::waiting::{LISTED_MAX, message_id, parked_id, timer_id};
use crate::{ActorIdentity, StateChange};
use pyralog_model::{ApiError, ErrorCode};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// How long the commits of dropped requests may take.
const REQUESTS_TIMEOUT: Duration = Duration::from_secs(10);
/// A commit takes no further dead letter once it has this size.
const LETTERS_BYTES: usize = 1 << 20;

/// `messages` are those of the actor in memory. `requests` gives the ids of its dropped requests.
pub(super) async fn run(
    context: &TurnContext,
    actor: &ActorIdentity,
    action: OperatorAction,
    messages: &mut Vec<InboxMessage>,
    requests: mpsc::UnboundedReceiver<String>,
) -> ShardResponse {
    let hosted = context.shard.node.durable_kind(actor.kind());
    let turn = ActorTurn { context, actor, kind: hosted.as_deref().unwrap_or(&NotHosted) };
    let dropped = async {
        context.log.partition.confirm().await?;
        let OperatorAction::Drop(ids) = action else {
            return turn.retry_parked().await.map(|()| Vec::new());
        };
        let timers = turn.drop_timers(&ids).await?;
        let messages = turn.drop_messages(&ids, messages).await?;
        Ok([timers, messages, wait_for_requests(requests).await?].concat())
    };
    dropped.await.map_or_else(ShardResponse::Failed, ShardResponse::Dropped)
}

async fn wait_for_requests(
    mut requests: mpsc::UnboundedReceiver<String>,
) -> Result<Vec<String>, ApiError> {
    let (mut ids, message) =
        (Vec::new(), "the shard has not stored the end of the requests yet; see `pyralog status`");
    let all = async { while requests.recv_many(&mut ids, LISTED_MAX).await > 0 {} };
    timeout(REQUESTS_TIMEOUT, all).await.map_err(|_| ApiError::new(ErrorCode::Timeout, message))?;
    Ok(ids)
}

impl ActorTurn<'_> {
    /// Messages in memory need no action, because their pauses are short.
    async fn retry_parked(&self) -> Result<(), ApiError> {
        let mut parking = Parking::read(self.context, self.actor).await?;
        if parking.count() == 0 {
            return Ok(());
        }
        parking.end_pause();
        self.context.commits.commit_or_fail(parking.take_commit()).await
    }

    async fn drop_timers(&self, ids: &BTreeSet<String>) -> Result<Vec<String>, ApiError> {
        let (TurnContext { shard, log, commits, .. }, records) = (self.context, self.read().await?);
        let mut dropped: Vec<_> = records.timers().iter().map(|it| timer_id(it.id)).collect();
        dropped.retain(|id| ids.contains(id));
        if dropped.is_empty() {
            return Ok(dropped);
        }
        let mut pending = PendingCommit::new(shard, log, self.actor, self.fold(records)?);
        pending.history.extras_mut().timers.retain(|timer| !ids.contains(&timer_id(timer.id)));
        let (outputs, effects) = (Vec::new(), Vec::new());
        let (change, now_ms) = (StateChange::Unchanged, shard.node.cluster_time_ms());
        pending
            .add(
                StoredDecision { change, reply: None, outputs, effects, fired: None, now_ms },
                self.kind,
            )
            .await?;
        commits.commit_or_fail(pending.finish().0).await.map(|()| dropped)
    }

    /// Moves messages to the dead-letter log.
    async fn drop_messages(
        &self,
        ids: &BTreeSet<String>,
        messages: &mut Vec<InboxMessage>,
    ) -> Result<Vec<String>, ApiError> {
        let mut parking = Parking::read(self.context, self.actor).await?;
        let (mut letters, mut first, mut commit) =
            (DeadLetters::default(), Vec::new(), Commit::default());
        for parked in parking.first_listed().await? {
            let id = parked_id(parked.number, &parked.message);
            let is_dropped =
                ids.contains(&id) && letters.add(self, id, &parked.message.content).await?;
            first.push((parked.number, is_dropped));
        }
        if !letters.ids.is_empty() {
            parking.remove(&first);
            commit = parking.take_commit();
        }
        let mut numbers = BTreeSet::new();
        for arrived in messages.iter() {
            let id = message_id(arrived.id.number, &arrived.message);
            if ids.contains(&id) && letters.add(self, id, &arrived.message.content).await? {
                commit.handled.push(arrived.id.clone());
                numbers.insert(arrived.id.number);
            }
        }
        if !letters.ids.is_empty() {
            commit.outputs.extend(letters.outputs);
            self.context.commits.commit_or_fail(commit).await?;
            self.context.shard.counters().dead_letters.add(letters.ids.len());
            messages.retain(|it| !numbers.contains(&it.id.number));
        }
        Ok(letters.ids)
    }
}

#[derive(Default)]
struct DeadLetters {
    ids: Vec<String>,
    outputs: Vec<RoutedOutput>,
    bytes: usize,
}

impl DeadLetters {
    /// Returns false if the message stays.
    async fn add(
        &mut self,
        turn: &ActorTurn<'_>,
        id: String,
        content: &MessageContent,
    ) -> Result<bool, ApiError> {
        let (command, response) = match content {
            _ if self.bytes >= LETTERS_BYTES => return Ok(false),
            MessageContent::Command(command) => (command, None),
            MessageContent::Response { command, result } => (command, Some(result)),
            _ => return Ok(false),
        };
        let fault = ApiError::new(ErrorCode::ActorFailed, "an operator has dropped the message");
        let letter = turn.dead_letter(command, response, &fault).await?;
        self.bytes += letter.bytes();
        self.outputs.extend(route(&turn.context.shard.node.shen, turn.actor, vec![letter.into()])?);
        self.ids.push(id);
        Ok(true)
    }
}
