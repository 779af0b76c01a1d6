//! Reads the [parked messages](crate::parked) of an actor, and collects the changes of one commit.

use super::committer::{Commit, OwnRecord};
use super::dispatcher::TurnContext;
use super::mail::{InboxMessage, ParkedChange};
use super::pending_commit::output_for_shard;
use crate::ActorIdentity;
use crate::message::{MessageContent, StoredMessage};
use crate::parked::ParkedRange;
use crate::record::{PARKED_KEY, ShardRecord, malformed};
use crate::waiting::LISTED_MAX;
use pyralog_directory::FeatureLevel;
use pyralog_model::{ApiError, ErrorCode};
use twox_hash::XxHash3_128;

/// A read or a commit takes no further message once it has this size.
const STEP_BYTES: usize = 256 << 10;

pub(super) struct Parking<'a> {
    context: &'a TurnContext,
    actor: &'a ActorIdentity,
    range: ParkedRange,
    committed_count: u64,
    /// Why the first message has just failed.
    cause: Option<String>,
    needs_resume: bool,
    records: Vec<OwnRecord>,
}

pub(super) struct ParkedMessage {
    pub(super) number: u64,
    pub(super) message: StoredMessage,
}

impl<'a> Parking<'a> {
    pub(super) async fn read(
        context: &'a TurnContext,
        actor: &'a ActorIdentity,
    ) -> Result<Parking<'a>, ApiError> {
        let stored = match context.commits.has_parked_messages() {
            true => context.log.last(&range_key(actor)).await?,
            false => None,
        };
        let range = match stored {
            Some(ShardRecord::Parked(range)) => range,
            Some(_) => return Err(malformed("the range of parked messages has another type")),
            None => ParkedRange::default(),
        };
        let (committed_count, records) = (range.count(), Vec::new());
        Ok(Parking {
            context,
            actor,
            range,
            committed_count,
            cause: None,
            needs_resume: false,
            records,
        })
    }

    pub(super) fn count(&self) -> u64 {
        self.range.count()
    }

    pub(super) fn is_supported(&self) -> bool {
        self.context.shard.node.shen.view().directory().level() >= FeatureLevel::PARKED_MESSAGES
    }

    pub(super) fn is_due(&self) -> bool {
        self.range.due_ms <= self.now_ms()
    }

    /// The first messages.
    pub(super) async fn first(&self, count_max: usize) -> Result<Vec<ParkedMessage>, ApiError> {
        self.first_counting(count_max, |_| true).await
    }

    /// The first messages that an operator can list, with the fired timers among them.
    pub(super) async fn first_listed(&self) -> Result<Vec<ParkedMessage>, ApiError> {
        let is_listed = |it: &MessageContent| {
            matches!(it, MessageContent::Command(_) | MessageContent::Response { .. })
        };
        let first = self.first_counting(LISTED_MAX, is_listed).await?;
        if (first.len() as u64) < self.count()
            && !first.iter().any(|it| is_listed(&it.message.content))
        {
            let message = format!(
                "{} fired timers precede the messages of this actor; use `pyralog actors retry` first",
                first.len()
            );
            return Err(ApiError::new(ErrorCode::RequestInvalid, message));
        }
        Ok(first)
    }

    async fn first_counting(
        &self,
        count_max: usize,
        counts: fn(&MessageContent) -> bool,
    ) -> Result<Vec<ParkedMessage>, ApiError> {
        let (mut found, mut count, mut bytes) = (Vec::new(), 0, 0);
        for number in self.range.numbers() {
            if count == count_max || bytes >= STEP_BYTES {
                break;
            }
            match self.context.log.last(&self.message_key(number)).await? {
                Some(ShardRecord::Messages(one)) if one.len() == 1 => {
                    bytes += one[0].1.len();
                    let message = StoredMessage::decode(&one[0].1)?;
                    count += usize::from(counts(&message.content));
                    found.push(ParkedMessage { number, message });
                }
                Some(_) => return Err(malformed("a parked message has another type")),
                None => {}
            }
        }
        Ok(found)
    }

    /// `first` has the numbers of the first messages, each with true if it is removed.
    pub(super) fn remove(&mut self, first: &[(u64, bool)]) {
        self.range.remove(first);
        for (number, _) in first.iter().filter(|(_, is_removed)| *is_removed) {
            self.records.push(OwnRecord { key: self.message_key(*number), value: None });
        }
    }

    /// Notes that the first message of the actor has failed.
    pub(super) fn pause(&mut self, error: &ApiError) {
        self.range.pause(self.now_ms());
        self.cause = Some(format!("actor '{}': {}", self.actor, error.message));
    }

    pub(super) fn end_pause(&mut self) {
        self.range.due_ms = self.now_ms();
        self.replace_resume();
    }

    /// Moves the first of these messages out of the inbox, and removes them from the list.
    pub(super) async fn park(mut self, messages: &mut Vec<InboxMessage>) -> Result<(), ApiError> {
        if self.count() == 0 {
            self.replace_resume();
        }
        let (mut handled, mut bytes) = (Vec::new(), 0);
        for InboxMessage { id, message, .. } in messages.iter() {
            handled.push(id.clone());
            if let MessageContent::Resume { range } = message.content {
                self.needs_resume |= range == self.range.id;
                continue;
            }
            let number = self.range.push();
            let value = ShardRecord::Messages(vec![(number, message.encode())]).encode();
            bytes += value.len();
            self.records.push(OwnRecord { key: self.message_key(number), value: Some(value) });
            if bytes >= STEP_BYTES {
                break;
            }
        }
        let (context, count) = (self.context, handled.len());
        context.commits.commit_or_fail(Commit { handled, ..self.take_commit() }).await?;
        messages.drain(..count);
        Ok(())
    }

    /// The changes so far.
    pub(super) fn take_commit(&mut self) -> Commit {
        let (TurnContext { shard, log, .. }, is_kept) = (self.context, self.count() > 0);
        let mut commit =
            Commit { own_records: std::mem::take(&mut self.records), ..Commit::default() };
        let value = is_kept.then(|| ShardRecord::Parked(self.range.clone()).encode());
        commit.own_records.push(OwnRecord { key: range_key(self.actor), value });
        if is_kept && self.needs_resume {
            let (to, due_ms) = (self.actor.to_string(), Some(self.range.due_ms));
            let resume = StoredMessage {
                to,
                due_ms,
                content: MessageContent::Resume { range: self.range.id },
            };
            commit.outputs.push(output_for_shard(log, shard.number, &resume));
        }
        commit.parked = Some(ParkedChange {
            added: self.count() as i64 - self.committed_count as i64,
            actor: self.actor.clone(),
            cause: self.cause.take(),
        });
        commit
    }

    fn replace_resume(&mut self) {
        (self.range.id, self.needs_resume) = (self.context.shard.node.entropy.next_u64(), true);
    }

    fn message_key(&self, number: u64) -> String {
        format!("{}/{number}", range_key(self.actor))
    }

    fn now_ms(&self) -> i64 {
        self.context.shard.node.cluster_time_ms()
    }
}

fn range_key(actor: &ActorIdentity) -> String {
    format!("{PARKED_KEY}/{:x}", XxHash3_128::oneshot(actor.as_str().as_bytes()))
}
