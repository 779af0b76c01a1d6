//! One message of a durable actor: activate, look into the reply cache, decide, commit.

use super::committer::Commit;
use super::dispatcher::TurnContext;
use crate::calls::unknown_outcome;
use crate::history::{ActorHistory, DELTAS_MAX, RecentRecords};
use crate::kind::{check_size, panic_error};
use crate::output::route;
use crate::protocol::{ShardCommand, ShardOperation, ShardResponse};
use crate::record::Blob;
use crate::reply_cache::{CacheLookup, CachedReply, CommandId};
use crate::{
    ActorIdentity, DurableDecision, DurableKind, DurableTurn, REPLY_BYTES_MAX, StateChange,
};
use futures::FutureExt;
use futures::future::BoxFuture;
use pyralog_model::{ApiError, ErrorCode, Remedy};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;
use tokio::sync::oneshot;

/// How long a decision may wait. Two actors that call each other would wait for ever.
const DECISION_TIMEOUT: Duration = Duration::from_secs(60);

/// Why a turn has no reply.
enum TurnError {
    /// The caller gets the error.
    Failed(ApiError),
    /// The caller may try again.
    Refused(ApiError),
    /// The shard ended during the commit.
    Unknown,
}

impl TurnError {
    /// The error of a lookup or an append that changed nothing.
    fn of_log(error: ApiError) -> TurnError {
        match error.code.remedy() {
            Remedy::GiveUp => TurnError::Failed(error),
            // Also after a failure of the disk: another copy may take over.
            _ => TurnError::Refused(error),
        }
    }
}

impl From<ApiError> for TurnError {
    fn from(error: ApiError) -> TurnError {
        TurnError::Failed(error)
    }
}

/// Returns the response, or `None` if the outcome is unknown. `history` is `None` while the actor
/// is not active. Without `kind`, only the state can be read.
pub(super) async fn run(
    context: &TurnContext,
    actor: &ActorIdentity,
    kind: Option<&dyn DurableKind>,
    operation: ShardOperation,
    history: &mut Option<ActorHistory>,
) -> Option<ShardResponse> {
    let turn = ActorTurn { context, actor, kind: kind.unwrap_or(&NotHosted) };
    match turn.run(operation, history).await {
        Ok(response) => Some(response),
        Err(TurnError::Failed(error)) => Some(ShardResponse::Failed(error)),
        Err(TurnError::Refused(error)) => Some(ShardResponse::Refused(error)),
        Err(TurnError::Unknown) => {
            *history = None;
            None
        }
    }
}

struct ActorTurn<'a> {
    context: &'a TurnContext,
    actor: &'a ActorIdentity,
    kind: &'a dyn DurableKind,
}

impl ActorTurn<'_> {
    async fn run(
        &self,
        operation: ShardOperation,
        history: &mut Option<ActorHistory>,
    ) -> Result<ShardResponse, TurnError> {
        // A turn without a commit could otherwise answer from the state of a deposed leader.
        self.context.log.partition.confirm().await.map_err(TurnError::of_log)?;
        let history = match history {
            Some(history) => history,
            None => history.insert(self.activate().await?),
        };
        match operation {
            ShardOperation::ReadState => Ok(ShardResponse::State(history.state.clone().map(Blob))),
            ShardOperation::Command(command) => match self.earlier_response(&command, history)? {
                Some(response) => Ok(response),
                None => self.execute(command, history).await,
            },
        }
    }

    /// Reads the last snapshot and the deltas after it.
    async fn activate(&self) -> Result<ActorHistory, TurnError> {
        let counters = self.context.shard.counters();
        let mut records_max = if self.kind.has_events() { DELTAS_MAX + 1 } else { 1 };
        loop {
            counters.lookups.add(1);
            let found = self.context.log.find(self.actor.as_str(), records_max).await;
            let records = RecentRecords::decode(&found.map_err(TurnError::of_log)?)?;
            if records_max == 1 && records.lacks_snapshot() {
                records_max = DELTAS_MAX + 1;
                continue;
            }
            let history = self.guarded(|| ActorHistory::fold(records, self.kind))?;
            counters.activations.add(1);
            return Ok(history);
        }
    }

    /// The response to a command that was executed before. `None` if it is new.
    fn earlier_response(
        &self,
        command: &ShardCommand,
        history: &ActorHistory,
    ) -> Result<Option<ShardResponse>, ApiError> {
        let (shard, actor) = (&self.context.shard, self.actor);
        let lookup = match &command.id {
            Some(id) => history.replies.lookup(id, command.first_sent),
            None if command.first_sent.is_some() => CacheLookup::Forgotten,
            None => CacheLookup::New,
        };
        match lookup {
            CacheLookup::New => Ok(None),
            CacheLookup::Replied(reply) => {
                shard.counters().repeats.add(1);
                Ok(Some(ShardResponse::Reply(reply)))
            }
            CacheLookup::Forgotten => Err(unknown_outcome(actor, "it has no reply to it any more")),
            CacheLookup::KeyReused => Err(ApiError::new(
                ErrorCode::RequestInvalid,
                format!(
                    "actor '{actor}' has committed another command with this idempotency key; \
                     repeat that command unchanged, and use a new key only for a new command"
                ),
            )),
        }
    }

    async fn execute(
        &self,
        command: ShardCommand,
        history: &mut ActorHistory,
    ) -> Result<ShardResponse, TurnError> {
        let ShardCommand { body, id, first_sent, latest, .. } = command;
        let turn =
            DurableTurn { actor: self.actor.clone(), state: history.state.clone(), command: body };
        let DurableDecision { change, reply, outputs, after_commit } = self.decide(turn).await?;
        check_size("the reply", reply.body.len(), REPLY_BYTES_MAX)?;
        // The reply to a repeat is committed, too. Another node may have executed the first
        // attempt, or that attempt may still arrive.
        let must_commit =
            latest || first_sent.is_some() || matches!(id, Some(CommandId::Key { .. }));
        if must_commit || change != StateChange::Unchanged || !outputs.is_empty() {
            let shard = &self.context.shard;
            let outputs = route(&shard.node.shen, self.actor, outputs)?;
            let cached = id.map(|id| CachedReply::new(id, shard.now(), &reply));
            let (record, next) =
                self.guarded(|| history.next(change, cached, self.kind, shard.node.mutation))?;
            let (done, committed) = oneshot::channel();
            let commit = Commit { actor: self.actor.clone(), record, outputs, done };
            self.context.commits.send(commit).map_err(|_| TurnError::Unknown)?;
            committed.await.map_err(|_| TurnError::Unknown)?.map_err(TurnError::of_log)?;
            *history = next;
        }
        if let Some(after_commit) = after_commit {
            // The decision stands, whatever happens here.
            let _ = catch_unwind(AssertUnwindSafe(after_commit));
        }
        Ok(ShardResponse::Reply(reply))
    }

    async fn decide(&self, turn: DurableTurn) -> Result<DurableDecision, ApiError> {
        let decision = AssertUnwindSafe(async { self.kind.decide(turn).await }).catch_unwind();
        match tokio::time::timeout(DECISION_TIMEOUT, decision).await {
            Ok(Ok(decision)) => decision,
            Ok(Err(panic)) => Err(panic_error(self.actor, &*panic)),
            Err(_) => Err(ApiError::new(
                ErrorCode::ActorFailed,
                format!(
                    "actor '{}' did not decide within {} s; nothing was committed",
                    self.actor,
                    DECISION_TIMEOUT.as_secs()
                ),
            )),
        }
    }

    /// Runs code that calls the kind, and turns its panic into an error.
    fn guarded<T>(&self, call: impl FnOnce() -> Result<T, ApiError>) -> Result<T, ApiError> {
        let result = catch_unwind(AssertUnwindSafe(call));
        result.unwrap_or_else(|panic| Err(panic_error(self.actor, &*panic)))
    }
}

/// Stands for a kind that this node does not host. Snapshots can be read without it.
struct NotHosted;

impl DurableKind for NotHosted {
    fn decide(&self, _: DurableTurn) -> BoxFuture<'static, Result<DurableDecision, ApiError>> {
        unreachable!("the dispatcher refuses commands for kinds that are not hosted")
    }
}
