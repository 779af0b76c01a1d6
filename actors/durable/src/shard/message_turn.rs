//! The messages of the inbox for one durable actor. Several of them share a commit, so that an actor with many
//! messages is not limited by the syncs of the disk.
//!
//! An actor whose first message must wait parks its messages, if others wait behind them on the disk.

use super::committer::Commit;
use super::dispatcher::TurnContext;
use super::durable_turn::{ActorTurn, run_after_commit};
use super::mail::InboxMessage;
use super::parking::Parking;
use super::pending_commit::{PendingCommit, StoredDecision};
use crate::history::ActorHistory;
use crate::kind::blames_message;
use crate::message::MessageContent;
use crate::record::malformed;
use crate::{ActorIdentity, ActorOutput, DurableDecision, HttpResult, StateChange};
use pyralog_bugs::ClusterBug;
use pyralog_messaging::{BodyFormat, Envelope};
use pyralog_model::{ApiError, ErrorCode};
use std::time::Duration;
use tokio::time::Instant;

/// A commit takes no further message after this time, because commands wait for the actor meanwhile.
const TURN_TIME: Duration = Duration::from_millis(20);
/// Each parked message takes a lookup.
const PARKED_PER_TURN: usize = 64;

/// The result of a turn.
pub(super) struct HandledMessages {
    /// The messages that are not committed, in their order.
    pub(super) rest: Vec<InboxMessage>,
    /// Why the first of them must wait.
    pub(super) problem: Option<ApiError>,
}

/// What must happen after the commit.
#[derive(Default)]
struct Aftermath {
    actions: Vec<Box<dyn FnOnce() + Send>>,
    dead_letters: Vec<ApiError>,
}

/// `history` is `None` while the actor is not active.
pub(super) async fn run(
    context: &TurnContext,
    actor: &ActorIdentity,
    mut messages: Vec<InboxMessage>,
    history: &mut Option<ActorHistory>,
) -> HandledMessages {
    let Some(kind) = context.shard.node.durable_kind(actor.kind()) else {
        let node = context.shard.node.shen.view().node_name();
        let message = format!(
            "node '{node}' does not host this durable kind; host it on every Pyramid, or deploy its program"
        );
        return HandledMessages {
            rest: messages,
            problem: Some(ApiError::new(ErrorCode::ActorNotFound, message)),
        };
    };
    let turn = ActorTurn { context, actor, kind: &*kind };
    let problem = turn.handle_or_park(&mut messages, history).await.err();
    HandledMessages { rest: messages, problem }
}

impl ActorTurn<'_> {
    /// Makes one commit, and removes the messages from the list that have left the inbox.
    async fn handle_or_park(
        &self,
        messages: &mut Vec<InboxMessage>,
        history: &mut Option<ActorHistory>,
    ) -> Result<(), ApiError> {
        let Some(first) = messages.first() else { return Ok(()) };
        let is_queue_full = first.is_queue_full.clone();
        let mut parking = Parking::read(self.context, self.actor).await?;
        if parking.count() == 0 {
            let Err(error) = self.handle_arrived(messages, history).await else { return Ok(()) };
            if !*is_queue_full.borrow() || !parking.is_supported() {
                return Err(error);
            }
            parking.pause(&error);
        } else if parking.is_due() {
            let Err(error) = self.handle_parked(parking, history).await else { return Ok(()) };
            parking = Parking::read(self.context, self.actor).await?;
            parking.pause(&error);
        }
        parking.park(messages).await
    }

    async fn handle_arrived(
        &self,
        messages: &mut Vec<InboxMessage>,
        history: &mut Option<ActorHistory>,
    ) -> Result<(), ApiError> {
        let contents: Vec<_> = messages.iter().map(|it| &it.message.content).collect();
        let removal = |count: usize| {
            let handled = messages[..count].iter().map(|it| it.id.clone()).collect();
            Commit { handled, ..Commit::default() }
        };
        let count = self.handle_messages(&contents, history, removal).await?;
        messages.drain(..count);
        Ok(())
    }

    async fn handle_parked(
        &self,
        mut parking: Parking<'_>,
        history: &mut Option<ActorHistory>,
    ) -> Result<(), ApiError> {
        let first = parking.first(PARKED_PER_TURN).await?;
        if first.is_empty() {
            return Err(malformed("a parked message is missing"));
        }
        let contents: Vec<_> = first.iter().map(|it| &it.message.content).collect();
        let removal = |count: usize| {
            parking.remove(&first[..count].iter().map(|it| (it.number, true)).collect::<Vec<_>>());
            parking.take_commit()
        };
        self.handle_messages(&contents, history, removal).await.map(drop)
    }

    /// Commits the first messages, and returns their count. `removal` removes that many from where they wait.
    async fn handle_messages(
        &self,
        contents: &[&MessageContent],
        history: &mut Option<ActorHistory>,
        removal: impl FnOnce(usize) -> Commit,
    ) -> Result<usize, ApiError> {
        let TurnContext { shard, log, commits, .. } = self.context;
        let committed = match history {
            Some(history) => history,
            None => history.insert(self.fold(self.read().await?)?),
        };
        let mut pending = PendingCommit::new(shard, log, self.actor, committed.clone());
        let (deadline, mut count, mut aftermath) =
            (Instant::now() + TURN_TIME, 0, Aftermath::default());
        for content in contents {
            match self.handle_message(content, &mut pending, &mut aftermath).await {
                Ok(()) => count += 1,
                Err(error) if count == 0 => return Err(error),
                Err(_) => break,
            }
            if pending.is_full() || Instant::now() >= deadline {
                break;
            }
        }
        let ((commit, next), removal) = (pending.finish(), removal(count));
        let result = match ClusterBug::HandledAfterCommit.is_planted() && commit.records.is_some() {
            true => commits.commit(commit).await.and(commits.commit(removal).await),
            false => commits.commit(commit.and(removal)).await,
        };
        let Some(result) = result else {
            *history = None;
            return Err(ApiError::unavailable("the shard"));
        };
        result?;
        *history = Some(next);
        aftermath.actions.into_iter().for_each(|action| run_after_commit(Some(action)));
        shard.counters().dead_letters.add(aftermath.dead_letters.len());
        if let Some(error) = aftermath.dead_letters.last() {
            let problem = format!(
                "a message for actor '{}' is in {}: {error}",
                self.actor,
                pyralog_model::ACTORS_DEAD_LOG
            );
            tracing::warn!("{}", problem.replace(char::is_control, " "));
            // The error can quote the message, and the tree needs only the right to describe the cluster.
            shard
                .vitals
                .set_last_error(&format!("a message is in {}", pyralog_model::ACTORS_DEAD_LOG));
        }
        Ok(count)
    }

    /// After an error, the message must wait.
    async fn handle_message(
        &self,
        content: &MessageContent,
        pending: &mut PendingCommit<'_>,
        aftermath: &mut Aftermath,
    ) -> Result<(), ApiError> {
        let (command, response, fired) = match content {
            MessageContent::Command(command) => (command, None, None),
            MessageContent::Response { command, result } => (command, Some(result), None),
            MessageContent::Timer { id, command } => {
                if pending.history.extras().timers.iter().all(|timer| timer.id != *id) {
                    return Ok(());
                }
                (command, None, Some(*id))
            }
            MessageContent::Purge { revision } => {
                pending.purge(*revision, self.context.shard.node.cluster_time_ms());
                return Ok(());
            }
            MessageContent::Resume { .. } => return Ok(()),
            MessageContent::Request(_) => unreachable!("the dispatcher sends requests"),
        };
        let turn = self.input(&pending.history, command.clone(), response.cloned(), true);
        let now_ms = turn.now_ms;
        let stored = |change, outputs, effects| StoredDecision {
            change,
            reply: None,
            outputs,
            effects,
            fired,
            now_ms,
        };
        let added = async {
            let DurableDecision { change, outputs, effects, after_commit, .. } =
                self.decide(turn).await?;
            let is_empty =
                change == StateChange::Unchanged && outputs.is_empty() && effects.is_empty();
            if !is_empty || fired.is_some() {
                pending.add(stored(change, outputs, effects), self.kind).await?;
            }
            aftermath.actions.extend(after_commit);
            Ok(())
        };
        let fault = match added.await {
            Err(error) if blames_message(&error) => error,
            added => return added,
        };
        let letter = self.dead_letter(command, response, &fault).await?;
        pending
            .add(stored(StateChange::Unchanged, vec![letter.into()], Vec::new()), self.kind)
            .await?;
        aftermath.dead_letters.push(fault);
        Ok(())
    }

    pub(super) async fn dead_letter(
        &self,
        command: &Envelope,
        response: Option<&HttpResult>,
        fault: &ApiError,
    ) -> Result<ActorOutput, ApiError> {
        let json = match command.format {
            BodyFormat::Json => None,
            BodyFormat::Postcard | BodyFormat::Cbor => {
                self.kind.command_json(command.clone()).await
            }
        };
        let json = json.filter(|json| json.len() <= command.body.len().max(1 << 19));
        let command = json.map_or_else(|| command.body.clone(), String::into_bytes);
        self.context
            .shard
            .actors()
            .dead_message(self.actor, command, response, &fault.message)
            .await
    }
}
