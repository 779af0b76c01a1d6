//! The actor for one partition of `__share_group_state`. It works while this node leads that partition.
//!
//! It takes all waiting requests, appends their records together, and replies after the commit. After an unknown outcome
//! it replays the log.

mod deleted;
mod earlier;
pub(crate) mod members;
mod parked_map;
pub(crate) mod queues;
pub(crate) mod records;
mod replay;
pub(crate) mod requests;
pub(crate) mod restored;
pub(crate) mod state;
#[cfg(test)]
pub(crate) mod tests;

use crate::memory::MemoryShare;
use crate::shares::Shares;
use deleted::CheckedQueue;
use futures::StreamExt;
use futures::future::join;
use futures::stream::FuturesUnordered;
use pyralog_behaviour::Vitals;
use pyralog_directory::Directory;
use pyralog_model::{ApiError, BatchBuilder, ErrorCode, LogNumber, Offset, PartitionId};
use pyralog_shen::{FencedAppendError, LedPartition};
use records::StateRecord;
use replay::ShardReplay;
use requests::{ShardReply, ShardRequest};
use state::ShardState;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until};

const BATCH_BYTES: usize = 1 << 20;
const REQUESTS_PER_COMMIT: usize = 1_024;
const TICK: Duration = Duration::from_secs(1);
/// How often the shard looks for queues with dying records, which need no worker, and for those of deleted logs.
const QUEUE_CHECK_INTERVAL: Duration = Duration::from_secs(10);
const SETTLE_PAUSE: Duration = Duration::from_millis(10);

pub(crate) type ShardMessage = (ShardRequest, oneshot::Sender<Result<ShardReply, ApiError>>);

struct RunningShard<'a> {
    shares: &'a Shares,
    log: &'a LedPartition,
    state: ShardState,
    memory: MemoryShare,
    /// Why the log has refused the unsaved records.
    refusal: Option<ApiError>,
}

/// Runs until the actor is stopped.
pub(crate) async fn run(
    shares: &Shares,
    number: u32,
    mailbox: &mut mpsc::Receiver<ShardMessage>,
    vitals: &Vitals,
) {
    loop {
        vitals.set_state("idle");
        let log = tokio::select! {
            biased;
            log = shares.log.wait_until_led(number) => log,
            () = refuse_all(mailbox, ApiError::unavailable("the shard of the share group")) => return,
        };
        vitals.set_state("loading");
        let error = tokio::select! {
            Err(error) = serve(shares, &log, mailbox, vitals) => error,
            () = log.leadership().ended() => continue,
        };
        vitals.set_last_error(&error.message);
        tokio::select! {
            () = sleep(TICK) => {}
            () = refuse_all(mailbox, error) => return,
        }
    }
}

async fn refuse_all(mailbox: &mut mpsc::Receiver<ShardMessage>, error: ApiError) {
    while let Some((_, reply)) = mailbox.recv().await {
        let _ = reply.send(Err(error.clone()));
    }
}

async fn serve(
    shares: &Shares,
    log: &LedPartition,
    mailbox: &mut mpsc::Receiver<ShardMessage>,
    vitals: &Vitals,
) -> Result<(), ApiError> {
    let state = load(shares, log).await?;
    let mut shard =
        RunningShard { shares, log, state, memory: shares.memory.share(), refusal: None };
    let (mut tick_at, mut queues_at) = (Instant::now(), Instant::now());
    let (mut requests, mut wake_ups) = (Vec::new(), FuturesUnordered::new());
    vitals.set_state("running");
    loop {
        tokio::select! {
            _ = mailbox.recv_many(&mut requests, REQUESTS_PER_COMMIT) => vitals.handled(),
            () = sleep_until(tick_at) => {}
            Some(_) = wake_ups.next() => {}
        }
        if tick_at <= Instant::now() {
            tick_at = Instant::now() + TICK;
            shard.tick();
            vitals.set_detail("groups", shard.state.groups.len().to_string());
        }
        shard.handle(std::mem::take(&mut requests)).await?;
        if queues_at <= Instant::now() {
            queues_at = Instant::now() + QUEUE_CHECK_INTERVAL;
            shard.forget_deleted();
            wake_ups.clear();
            let (dying, sources) =
                (shard.state.queues_with_letters(), shard.state.sources_of_letters());
            wake_ups.push(join(shares.wake_queues(dying), protect_letters(shares, sources)));
        }
    }
}

/// Earlier releases wrote letters without storing their sources. A cluster without rules keeps its feature level.
async fn protect_letters(shares: &Shares, sources: Vec<(String, String)>) {
    if shares.shen.view().directory().access().has_rules() {
        for (target, source) in sources {
            // After an error, the next check of the queues repeats it.
            let _ = shares.shen.admin().add_source(&target, &source).await;
        }
    }
}

async fn load(shares: &Shares, log: &LedPartition) -> Result<ShardState, ApiError> {
    // An append of the previous run may still be under way.
    while shares.shen.records().settled_end(log.leadership())? != Some(log.watermarks()?.high) {
        sleep(SETTLE_PAUSE).await;
    }
    let mut replay = ShardReplay::default();
    log.replay(Offset::ZERO, |it| {
        replay.apply(it.record.key.as_deref().unwrap_or_default(), it.record.value.as_deref())
    })
    .await?;
    replay.finish(shares.now())
}

/// A log that is too new for this directory is not deleted.
fn is_deleted(directory: &Directory, log: LogNumber) -> bool {
    log < directory.next_log_number() && directory.log_by_number(log).is_none()
}

impl RunningShard<'_> {
    fn tick(&mut self) {
        self.state.tick(self.shares.now());
        if self.refusal.is_none() {
            self.state.sweep();
        }
    }

    /// A deleted log can be restored while it is in the bucket.
    fn forget_deleted(&mut self) {
        let (view, directory) = (self.shares.shen.view(), self.shares.shen.view().directory());
        let delay = view.deleted_log_retention().max(QUEUE_CHECK_INTERVAL);
        let delay_ms = delay.as_millis().try_into().unwrap_or(i64::MAX);
        self.state.forget_deleted(self.shares.now(), delay_ms, |queue| {
            let CheckedQueue { log, partition, state, current_log } = *queue;
            let successor = view.log(log).filter(|it| partition < it.partitions);
            // A successor that has a queue of its own needs no other one.
            let is_continued = successor.filter(|it| it.number != current_log).is_some_and(|it| {
                let id = PartitionId::new(it.number.0, partition);
                state.next == 0
                    || directory.inherited_end(id, state.log).is_some()
                    || directory.check_log_is_restored(id.log).is_err()
            });
            is_deleted(&directory, state.log) && !is_continued
        });
    }

    async fn handle(&mut self, requests: Vec<ShardMessage>) -> Result<(), ApiError> {
        let (view, now) = (self.shares.shen.view(), self.shares.now());
        self.state.set_fair_share(self.memory.set(self.state.bytes()));
        let mut replies = Vec::with_capacity(requests.len());
        for (request, reply) in requests.into_iter().filter(|(_, reply)| !reply.is_closed()) {
            let needs_commit = request.needs_commit();
            let result = match self.refusal.as_ref().filter(|_| needs_commit) {
                Some(refusal) => Err(refusal.clone()),
                // A node with an old directory must not take the queue of the log's successor.
                None if request
                    .loaded_log()
                    .is_some_and(|log| is_deleted(&view.directory(), log)) =>
                {
                    Err(ApiError::new(ErrorCode::LogNotFound, "the log was deleted"))
                }
                None => self.state.handle(now, request, &|name| {
                    view.log(name).map(|it| (it.topic_id, it.partitions))
                }),
            };
            replies.push((reply, result, needs_commit));
        }
        let has_records = !self.state.unsaved.is_empty();
        self.save().await?;
        // A commit proves the leadership.
        let confirmed = match has_records && self.refusal.is_none() || replies.is_empty() {
            true => Ok(()),
            false => self.log.confirm().await,
        };
        for (reply, result, needs_commit) in replies {
            let refusal = self.refusal.clone().filter(|_| needs_commit);
            let _ = reply.send(confirmed.clone().and(refusal.map_or(result, Err)));
        }
        Ok(())
    }

    /// Refused records stay unsaved, and the next round tries again.
    async fn save(&mut self) -> Result<(), ApiError> {
        self.refusal = None;
        while !self.state.unsaved.is_empty() {
            let (mut batch, now_ms) = (BatchBuilder::new(), self.shares.clock.wall().0);
            for StateRecord { key, value } in &self.state.unsaved {
                batch.push(now_ms, Some(key), value.as_deref(), &[]);
                if batch.bytes() >= BATCH_BYTES {
                    break;
                }
            }
            let count = batch.records();
            match self.log.append(Vec::from_iter(batch.finish())).await {
                Ok(_) => _ = self.state.unsaved.drain(..count),
                Err(FencedAppendError::Unknown(error)) => return Err(error),
                Err(FencedAppendError::Refused(error)) => {
                    self.refusal = Some(error);
                    break;
                }
            }
        }
        Ok(())
    }
}
