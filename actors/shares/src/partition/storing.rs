//! Loads the state of a queue from its shard, and writes it there. A write is repeated until the shard takes or fences it.

use super::{Activity, Event, QueueKey, Reply, RunningQueue};
use crate::continuity::EVICTED;
use crate::memory::PerBudget;
use crate::queue::Queue;
use crate::settings::ShareSettings;
use crate::shard::queues::KEYS_PER_MESSAGE;
use crate::shard::records::WritePosition;
use crate::shard::requests::{GroupRequest, QueueRequest, ShardReply};
use crate::shares::{Shares, unexpected_reply};
use pyralog_model::{ApiError, ErrorCode, PartitionId};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// A queue also hears of each change of its group. This covers a lost notice.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);
const FULL_SHARD_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(2);

type WaitingReplies = Vec<(Reply<u64>, u64)>;

pub(super) struct StateWrites {
    pub(super) activity: Activity,
    pub(super) is_shard_full: PerBudget<bool>,
    /// The position after the last request that was made.
    position: WritePosition,
    /// The requests of the current round, and the replies that follow them.
    requests: VecDeque<QueueRequest>,
    replies: WaitingReplies,
    next_replies: WaitingReplies,
    check_at: Instant,
}

impl StateWrites {
    pub(super) fn reply_after_next(&mut self, reply: Reply<u64>, value: u64) {
        self.next_replies.push((reply, value));
    }

    pub(super) fn reply_after_check(&mut self, reply: Reply<u64>) {
        self.next_replies.retain(|(reply, _)| !reply.is_closed());
        self.reply_after_next(reply, 0);
        self.check_at = Instant::now();
    }
}

impl RunningQueue {
    pub(super) async fn load(shares: &Shares, key: &QueueKey) -> Result<RunningQueue, ApiError> {
        let (records, id) = (shares.shen.records(), key.id);
        let log_name = shares.shen.view().log_by_number(id.log)?.name.to_string();
        let ask = |request| shares.ask_group(&key.group, queue_request(&log_name, id, request));
        // A deposed leader must neither fence its successor nor write.
        records.confirm_leadership(id).await?;
        let loaded =
            ask(QueueRequest::Load { writer: shares.entropy.next_u64() | 1, log: id.log }).await?;
        let ShardReply::Loaded { group, position, mut state, earlier } = loaded else {
            return Err(unexpected_reply());
        };
        records.confirm_leadership(id).await?;
        // The stored state may belong to a successor of this log that this node does not know yet.
        if state.log >= shares.shen.view().directory().next_log_number() {
            shares.shen.view().wait_for_current_directory(DIRECTORY_TIMEOUT).await?;
        }
        shares.shen.view().log_by_number(id.log)?;
        let earlier = earlier.into_iter().map(|(generation, log)| (Some(generation), log));
        // The current queue has no generation here.
        let continued = shares.continued_queue(id, earlier.chain([(None, state.log)]));
        let to = continued.flatten();
        if to.is_some() || continued.is_none() && state.next > 0 {
            ask(QueueRequest::Switch { position, to }).await?;
            return Err(ApiError::new(ErrorCode::Fenced, "another log had this name before"));
        } else if state.is_evicted() {
            return Err(ApiError::new(ErrorCode::RequestInvalid, EVICTED));
        }
        let watermarks = records.watermarks(id)?;
        let end = shares.continue_state(id, &mut state, watermarks.epoch).await?;
        let mut queue = Queue::load(ShareSettings::parse(&group.settings)?, &state, end);
        let mut from = Some(0);
        while let Some(offset) = from {
            let ShardReply::Parked(keys) =
                ask(QueueRequest::ListParked { position, from: offset }).await?
            else {
                return Err(unexpected_reply());
            };
            from = keys.last().filter(|_| keys.len() == KEYS_PER_MESSAGE).map(|(last, _)| last + 1);
            keys.into_iter().for_each(|(offset, parked)| queue.load_parked(offset, parked));
        }
        if shares.has_unknown_loss(id, (state.log, state.epoch, state.next), &watermarks) {
            queue.skip_uncounted(shares.clock.wall().0, watermarks.log_start.0);
        }
        if (state.log, state.epoch) != (id.log, watermarks.epoch) {
            queue.mark_changed();
        }
        let writes = StateWrites {
            activity: Activity::default(),
            is_shard_full: PerBudget::default(),
            position,
            requests: VecDeque::new(),
            replies: Vec::new(),
            next_replies: Vec::new(),
            check_at: Instant::now() + CHECK_INTERVAL,
        };
        Ok(RunningQueue {
            shares: shares.clone(),
            key: key.clone(),
            log_name,
            group,
            queue,
            loaded_epoch: watermarks.epoch,
            watermarks,
            events: Default::default(),
            writes,
            takes: Default::default(),
            waiters: Default::default(),
            letters: Activity::default(),
            memory: shares.memory.share(),
            used_at: Instant::now(),
        })
    }

    pub(super) fn start_write(&mut self) {
        if !self.writes.activity.may_start() {
            return;
        } else if self.writes.requests.is_empty() {
            self.begin_round();
        }
        if let Some(request) = self.writes.requests.front() {
            let (shares, group) = (self.shares.clone(), self.key.group.clone());
            let request = queue_request(&self.log_name, self.key.id, request.clone());
            self.events.push(Box::pin(async move {
                Event::Stored(shares.ask_group(&group, request).await)
            }));
            self.writes.activity.is_running = true;
        }
    }

    fn begin_round(&mut self) {
        let writes = &mut self.writes;
        if self.queue.is_changed() {
            let (changes, state) = self.queue.begin_write(self.key.id.log, self.watermarks.epoch);
            let (whole, rest) =
                changes.split_at(changes.len() / KEYS_PER_MESSAGE * KEYS_PER_MESSAGE);
            for (changes, state) in
                whole.chunks(KEYS_PER_MESSAGE).map(|it| (it, None)).chain([(rest, Some(state))])
            {
                writes.position.sequence += 1;
                writes.requests.push_back(QueueRequest::Write {
                    position: writes.position,
                    changes: changes.to_vec(),
                    state,
                });
            }
        }
        if writes.check_at <= Instant::now()
            || writes.requests.is_empty() && !writes.next_replies.is_empty()
        {
            writes.check_at = Instant::now() + CHECK_INTERVAL;
            writes.requests.push_back(QueueRequest::Check(writes.position));
        }
        writes.replies = std::mem::take(&mut writes.next_replies);
    }

    /// # Errors
    /// `fenced`: the queue must be loaded again. The waiting callers then get no reply.
    pub(super) fn stored(&mut self, result: Result<ShardReply, ApiError>) -> Result<(), ApiError> {
        let writes = &mut self.writes;
        if let Err(error) = &result
            && matches!(error.code, ErrorCode::Fenced | ErrorCode::GroupNotFound)
        {
            return Err(ApiError::new(ErrorCode::Fenced, error.message.clone()));
        }
        writes.is_shard_full = match writes.activity.finish(result) {
            None => return Ok(()),
            Some(ShardReply::Written { is_memory_full }) => is_memory_full,
            Some(ShardReply::Current { group, is_memory_full }) => {
                (self.queue.settings, self.group) = (ShareSettings::parse(&group.settings)?, group);
                is_memory_full
            }
            Some(_) => return Err(unexpected_reply()),
        };
        if writes.is_shard_full.unfinished && self.queue.delayed() > 0 {
            writes.check_at = writes.check_at.min(Instant::now() + FULL_SHARD_CHECK_INTERVAL);
        }
        writes.requests.pop_front();
        if writes.requests.is_empty() {
            self.queue.end_write();
            writes.replies.drain(..).for_each(|(reply, value)| _ = reply.send(Ok(value)));
        }
        Ok(())
    }
}

fn queue_request(log: &str, id: PartitionId, request: QueueRequest) -> GroupRequest {
    GroupRequest::Queue { log: log.to_owned(), partition: id.partition.0, request }
}
