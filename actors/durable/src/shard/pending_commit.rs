//! Turns the decisions of one actor into the records and outputs of a commit.

use super::committer::{Commit, OwnRecord};
use super::log::ShardLog;
use super::{Shard, stored_replies};
use crate::actors::DELAY_MAX;
use crate::history::{ActorHistory, ActorRecord, ActorTimer};
use crate::kind::{check_size, guarded};
use crate::message::{MessageContent, StoredMessage, StoredRequest};
use crate::output::{RoutedOutput, route};
use crate::record::StoredOutput;
use crate::reply_cache::{CachedReply, CommandId};
use crate::{ActorEffect, ActorIdentity, DurableKind, EFFECTS_BYTES_MAX, StateChange, TimedOutput};
use pyralog_model::{ApiError, PartitionId};
use std::time::Duration;

/// A commit takes no further decision once it has this size.
const FULL_BYTES: usize = 256 << 10;
/// The size of the timers in the record of an actor: about 10,000 without names.
const TIMERS_BYTES_MAX: usize = 256 << 10;
/// The messages of a decision, with the addresses that [`ActorEffect::bytes`] does not count.
const MESSAGES_BYTES_MAX: usize = EFFECTS_BYTES_MAX + (1 << 20);
/// The last decision has a state, replies and timers of less than 1.75 MiB, outputs and messages.
pub(super) const COMMIT_BYTES_MAX: usize =
    FULL_BYTES + (7 << 18) + crate::OUTPUTS_BYTES_MAX + MESSAGES_BYTES_MAX;

/// The parts of a decision that are stored.
pub(super) struct StoredDecision {
    pub(super) change: StateChange,
    pub(super) reply: Option<CachedReply>,
    pub(super) outputs: Vec<TimedOutput>,
    pub(super) effects: Vec<ActorEffect>,
    /// The timer that has caused the decision.
    pub(super) fired: Option<u64>,
    /// The time from which delays count.
    pub(super) now_ms: i64,
}

pub(super) struct PendingCommit<'a> {
    shard: &'a Shard,
    log: &'a ShardLog,
    actor: &'a ActorIdentity,
    /// The history once this commit has succeeded.
    pub(super) history: ActorHistory,
    records: Vec<ActorRecord>,
    evicted_replies: Vec<OwnRecord>,
    outputs: Vec<RoutedOutput>,
    output_bytes: usize,
}

impl<'a> PendingCommit<'a> {
    pub(super) fn new(
        shard: &'a Shard,
        log: &'a ShardLog,
        actor: &'a ActorIdentity,
        history: ActorHistory,
    ) -> PendingCommit<'a> {
        PendingCommit {
            shard,
            log,
            actor,
            history,
            records: Vec::new(),
            evicted_replies: Vec::new(),
            outputs: Vec::new(),
            output_bytes: 0,
        }
    }

    pub(super) fn is_full(&self) -> bool {
        let values = self.records.iter().filter_map(|record| record.value.as_ref());
        values.map(Vec::len).sum::<usize>() + self.output_bytes >= FULL_BYTES
    }

    /// Adds a decision. After an error the commit is unchanged.
    pub(super) async fn add(
        &mut self,
        decision: StoredDecision,
        kind: &dyn DurableKind,
    ) -> Result<(), ApiError> {
        let StoredDecision { change, mut reply, outputs, mut effects, fired, now_ms } = decision;
        let (node, mut history) = (&self.shard.node, self.history.clone());
        if outputs.iter().any(|timed| timed.output.lacks_schema(&node.shen)) {
            Box::pin(node.shen.schemas().catch_up_for_check()).await?;
        }
        let mut outputs = route(&node.shen, self.actor, outputs)?;
        let bytes = effects.iter().map(ActorEffect::bytes).sum();
        check_size("the messages, timers and requests of the command", bytes, EFFECTS_BYTES_MAX)?;
        if let Some(fired) = fired {
            history.extras_mut().timers.retain(|timer| timer.id != fired);
        }
        let is_deleted = change == StateChange::Clear;
        if is_deleted {
            history.extras_mut().timers.clear();
            effects.retain(|effect| !matches!(effect, ActorEffect::StartTimer { .. }));
        }
        let mut messages = Vec::new();
        for effect in effects {
            messages.extend(self.message_of(effect, &mut history, now_ms)?);
        }
        let bytes = messages.iter().map(|(_, message)| message.bytes()).sum();
        check_size("the messages, timers and requests of the command", bytes, MESSAGES_BYTES_MAX)?;
        outputs.extend(messages);
        let mut evicted = Vec::new();
        if let Some(CommandId::Record(call)) = reply.as_ref().map(|reply| reply.id().clone())
            && let Some(reply) = reply.take()
        {
            evicted = history.extras_mut().record_replies.insert(&call, reply);
        }
        let (mut record, history) =
            guarded(self.actor, || history.next(change, reply, kind, node.mutation))?;
        record.evicted.extend(evicted);
        self.push(record, history);
        self.add_outputs(outputs);
        if is_deleted && self.shard.actors().has_messages() {
            self.remove_when_forgotten(now_ms);
        }
        Ok(())
    }

    /// Handles the message that `remove_when_forgotten` has sent at this revision.
    pub(super) fn purge(&mut self, revision: u64, now_ms: i64) {
        // Revisions begin again after a removal, so the message may be older than these replies.
        let retention = self.shard.node.settings.reply_retention;
        let has_recent_reply =
            self.history.replies.newest_ms().is_some_and(|it| after(it, retention) > now_ms);
        if self.history.exists() || self.history.revision == 0 {
            // The actor has begun again, or is removed already.
        } else if self.history.revision == revision && !has_recent_reply {
            let evicted = self.history.extras_mut().record_replies.take();
            self.push(ActorRecord { evicted, ..ActorRecord::default() }, ActorHistory::default());
        } else {
            self.remove_when_forgotten(now_ms);
        }
    }

    /// The commit, and the history after it.
    pub(super) fn finish(self) -> (Commit, ActorHistory) {
        let records = (!self.records.is_empty()).then(|| (self.actor.clone(), self.records));
        let (outputs, own_records) = (self.outputs, self.evicted_replies);
        (Commit { records, outputs, own_records, ..Commit::default() }, self.history)
    }

    /// A deleted actor keeps its replies for a while, so that a repeated command does not run again.
    fn remove_when_forgotten(&mut self, now_ms: i64) {
        let revision = self.history.revision;
        if !self.history.has_replies() {
            return self.purge(revision, now_ms);
        }
        let last_ms = self.history.replies.newest_ms().unwrap_or(now_ms).max(now_ms);
        let due_ms = after(last_ms, self.shard.node.settings.reply_retention);
        self.add_outputs(vec![self.routed(
            self.actor,
            Some(due_ms),
            MessageContent::Purge { revision },
        )]);
    }

    fn push(&mut self, mut record: ActorRecord, history: ActorHistory) {
        let stored =
            |reply| stored_replies::record_of(self.shard, self.actor, &history.replies, reply);
        self.evicted_replies.extend(record.evicted.drain(..).filter_map(stored));
        if !record.is_delta {
            self.records.clear();
        }
        self.records.push(record);
        self.history = history;
    }

    fn add_outputs(&mut self, outputs: Vec<RoutedOutput>) {
        self.output_bytes += outputs.iter().map(|(_, output)| output.bytes()).sum::<usize>();
        self.outputs.extend(outputs);
    }

    fn message_of(
        &self,
        effect: ActorEffect,
        history: &mut ActorHistory,
        now_ms: i64,
    ) -> Result<Option<RoutedOutput>, ApiError> {
        let node = &self.shard.node;
        self.shard.actors().check_effect(&effect)?;
        Ok(Some(match effect {
            ActorEffect::Send { to, command, delay } => self.routed(
                &to,
                delay.map(|delay| after(now_ms, delay)),
                MessageContent::Command(command),
            ),
            ActorEffect::StartTimer { name, delay, command } => {
                let (id, due_ms, extras) =
                    (node.entropy.next_u64(), after(now_ms, delay), history.extras_mut());
                extras.timers.retain(|timer| name.is_none() || timer.name != name);
                extras.timers.push(ActorTimer { id, name, due_ms });
                check_size("the timers of the actor", extras.timer_bytes(), TIMERS_BYTES_MAX)?;
                self.routed(self.actor, Some(due_ms), MessageContent::Timer { id, command })
            }
            ActorEffect::CancelTimer(name) => {
                history.extras_mut().timers.retain(|timer| timer.name.as_ref() != Some(&name));
                return Ok(None);
            }
            ActorEffect::Request { mut request, to, command } => {
                let service = node.outbound.check(&request)?;
                if !request.has_header("idempotency-key") {
                    request = request
                        .header("idempotency-key", format!("{:032x}", node.entropy.next_u128()));
                }
                let deadline_ms = after(now_ms, request.retry_for);
                let request = StoredRequest { service, request, deadline_ms, command };
                self.routed(&to, None, MessageContent::Request(request))
            }
        }))
    }

    fn routed(
        &self,
        to: &ActorIdentity,
        due_ms: Option<i64>,
        content: MessageContent,
    ) -> RoutedOutput {
        let message = StoredMessage { to: to.to_string(), due_ms, content };
        output_for_shard(self.log, to.shard(self.shard.layout.shards), &message)
    }
}

/// A message as an output of the outbox.
pub(super) fn output_for_shard(
    log: &ShardLog,
    shard: u32,
    message: &StoredMessage,
) -> RoutedOutput {
    let output = StoredOutput {
        key: None,
        value: Some(message.encode()),
        headers: Vec::new(),
        timestamp: None,
    };
    (PartitionId::new(log.partition.id().log.0, shard), output)
}

/// Both the clock and the delay are rounded down to milliseconds, so one more keeps a timer from firing early.
fn after(now_ms: i64, delay: Duration) -> i64 {
    now_ms.saturating_add(delay.min(DELAY_MAX).as_millis() as i64 + 1)
}
