//! One command of a durable actor: activate, look into the reply cache, decide, commit.

use super::dispatcher::TurnContext;
use super::pending_commit::{PendingCommit, StoredDecision};
use super::stored_replies;
use crate::calls::unknown_outcome;
use crate::digest::exact_digest;
use crate::history::{ActorHistory, DELTAS_MAX, RecentRecords};
use crate::kind::{NotHosted, check_size, guarded, panic_error};
use crate::protocol::{ShardCommand, ShardResponse, TurnOperation};
use crate::record::Blob;
use crate::reply_cache::{CacheLookup, CachedReply, CommandId};
use crate::{
    ActorIdentity, DurableDecision, DurableKind, DurableTurn, HttpResult, REPLY_BYTES_MAX,
    StateChange,
};
use futures::FutureExt;
use pyralog_directory::FeatureLevel;
use pyralog_messaging::Envelope;
use pyralog_model::{ApiError, ErrorCode, Remedy};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

/// How long a decision may wait. A kind may wait for something that never comes.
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
    operation: TurnOperation,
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

pub(super) struct ActorTurn<'a> {
    pub(super) context: &'a TurnContext,
    pub(super) actor: &'a ActorIdentity,
    pub(super) kind: &'a dyn DurableKind,
}

impl ActorTurn<'_> {
    async fn run(
        &self,
        operation: TurnOperation,
        history: &mut Option<ActorHistory>,
    ) -> Result<ShardResponse, TurnError> {
        // A turn without a commit could otherwise answer from the state of a deposed leader.
        self.context.log.partition.confirm().await.map_err(TurnError::of_log)?;
        let history = match history {
            Some(history) => history,
            None => history.insert(self.fold(self.read().await.map_err(TurnError::of_log)?)?),
        };
        match operation {
            TurnOperation::ReadState => Ok(ShardResponse::State(history.state.clone().map(Blob))),
            TurnOperation::Command(mut command) => {
                self.make_digest_exact(&mut command);
                match self.earlier_response(&command, history).await? {
                    Some(response) => Ok(response),
                    None => self.execute(command, history).await,
                }
            }
        }
    }

    /// Reads the last snapshot and the deltas after it.
    pub(super) async fn read(&self) -> Result<RecentRecords, ApiError> {
        let mut records_max = if self.kind.has_events() { DELTAS_MAX + 1 } else { 1 };
        loop {
            self.context.shard.counters().lookups.add(1);
            let records = RecentRecords::decode(
                &self.context.log.find(self.actor.as_str(), records_max).await?,
            )?;
            if records_max > 1 || !records.lacks_snapshot() {
                return Ok(records);
            }
            records_max = DELTAS_MAX + 1;
        }
    }

    pub(super) fn fold(&self, records: RecentRecords) -> Result<ActorHistory, ApiError> {
        let history = guarded(self.actor, || ActorHistory::fold(records, self.kind))?;
        self.context.shard.counters().activations.add(1);
        Ok(history)
    }

    /// The response to a command that was executed before. `None` if it is new.
    async fn earlier_response(
        &self,
        command: &ShardCommand,
        history: &ActorHistory,
    ) -> Result<Option<ShardResponse>, TurnError> {
        let (shard, actor) = (&self.context.shard, self.actor);
        let purged_before =
            shard.now().saturating_sub(shard.node.settings.reply_retention.as_millis() as i64);
        let may_be_purged =
            history.revision == 0 && command.first_sent.is_some_and(|it| it < purged_before);
        let mut lookup = match &command.id {
            _ if may_be_purged => CacheLookup::Forgotten,
            Some(CommandId::Record(call)) => history.extras().record_replies.lookup(call),
            Some(id) => history.replies.lookup(id, command.first_sent),
            None if command.first_sent.is_some() => CacheLookup::Forgotten,
            None => CacheLookup::New,
        };
        if let (CacheLookup::New | CacheLookup::Forgotten, Some(id)) = (&lookup, &command.id) {
            let stored = stored_replies::lookup(self.context, actor, &history.replies, id).await;
            lookup = stored.map_err(TurnError::of_log)?.unwrap_or(lookup);
        }
        match lookup {
            CacheLookup::New => Ok(None),
            CacheLookup::Replied(reply) => {
                shard.counters().repeats.add(1);
                Ok(Some(ShardResponse::Reply(reply)))
            }
            CacheLookup::Forgotten => {
                Err(unknown_outcome(actor, "it has no reply to it any more").into())
            }
            CacheLookup::KeyReused => Err(ApiError::new(
                ErrorCode::RequestInvalid,
                format!(
                    "actor '{actor}' has committed another command with this idempotency key; \
                     repeat that command unchanged, and use a new key only for a new command"
                ),
            )
            .into()),
        }
    }

    /// The shard does this, because the caller may run an earlier release.
    fn make_digest_exact(&self, command: &mut ShardCommand) {
        let view = self.context.shard.node.shen.view();
        if let Some(CommandId::Key { digest, .. }) = &mut command.id
            && let Some(exact) = exact_digest(&command.body, *digest)
            && view.directory().supported_level() >= FeatureLevel::EXACT_DIGESTS
        {
            *digest = exact;
        }
    }

    async fn execute(
        &self,
        command: ShardCommand,
        history: &mut ActorHistory,
    ) -> Result<ShardResponse, TurnError> {
        let ShardCommand { body, id, first_sent, latest, awaits_reply, .. } = command;
        let (shard, log) = (&self.context.shard, &self.context.log);
        let has_key = matches!(id, Some(CommandId::Key { .. }));
        let needs_reply = awaits_reply || has_key;
        let turn = DurableTurn { needs_reply, ..self.input(history, body, None, false) };
        let now_ms = turn.now_ms;
        let DurableDecision { change, reply, outputs, effects, after_commit } =
            self.decide(turn).await?;
        check_size("the reply", reply.body.len(), REPLY_BYTES_MAX)?;
        // The reply to a repeat is committed, too. Another node may have executed the first
        // attempt, or that attempt may still arrive.
        let must_commit = latest
            || first_sent.is_some()
            || matches!(id, Some(CommandId::Key { .. } | CommandId::Record(_)));
        if must_commit
            || change != StateChange::Unchanged
            || !outputs.is_empty()
            || !effects.is_empty()
        {
            if !effects.is_empty() {
                shard.actors().require_messages().await.map_err(TurnError::of_log)?;
            }
            let time_ms = if has_key { shard.latest_now() } else { shard.now() };
            let reply = id.map(|id| CachedReply::new(id, time_ms, &reply));
            let mut pending = PendingCommit::new(shard, log, self.actor, history.clone());
            pending
                .add(
                    StoredDecision { change, reply, outputs, effects, fired: None, now_ms },
                    self.kind,
                )
                .await?;
            let (commit, next) = pending.finish();
            self.context
                .commits
                .commit(commit)
                .await
                .ok_or(TurnError::Unknown)?
                .map_err(TurnError::of_log)?;
            *history = next;
        }
        run_after_commit(after_commit);
        Ok(ShardResponse::Reply(reply))
    }

    /// What the kind gets for a command.
    pub(super) fn input(
        &self,
        history: &ActorHistory,
        command: Envelope,
        response: Option<HttpResult>,
        is_message: bool,
    ) -> DurableTurn {
        let (now_ms, epoch) = (self.context.shard.node.cluster_time_ms(), self.context.epoch);
        let (actor, state) = (self.actor.clone(), history.state.clone());
        DurableTurn {
            actor,
            state,
            command,
            response,
            is_message,
            needs_reply: false,
            now_ms,
            epoch,
        }
    }

    pub(super) async fn decide(&self, turn: DurableTurn) -> Result<DurableDecision, ApiError> {
        // A message is not blamed for a timeout, because a pause of the node also causes one.
        let late = if turn.is_message { ErrorCode::Unavailable } else { ErrorCode::ActorFailed };
        let decision = AssertUnwindSafe(async { self.kind.decide(turn).await }).catch_unwind();
        match tokio::time::timeout(DECISION_TIMEOUT, decision).await {
            Ok(Ok(decision)) => decision,
            Ok(Err(panic)) => Err(panic_error(self.actor, &*panic)),
            Err(_) => Err(ApiError::new(
                late,
                format!(
                    "actor '{}' did not decide within {} s; nothing was committed",
                    self.actor,
                    DECISION_TIMEOUT.as_secs()
                ),
            )),
        }
    }
}

pub(super) fn run_after_commit(after_commit: Option<Box<dyn FnOnce() + Send>>) {
    // The decision stands, whatever happens here.
    after_commit.into_iter().for_each(|run| drop(catch_unwind(AssertUnwindSafe(run))));
}
