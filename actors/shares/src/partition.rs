//! The actor for one group's queue in one partition. It runs on the partition's leader, from the first request until it
//! is idle.
//!
//! It never waits for one thing alone. A write of its state, a read of records and a batch of dead letters can each be
//! under way, and end as events. One write takes all acknowledgements that arrived during the previous one.

mod letters;
pub(crate) mod reads;
mod storing;
mod takes;
mod waiters;

pub(crate) use takes::TakeRequest;
pub(crate) use waiters::Waiter;

use crate::memory::MemoryShare;
use crate::queue::{Acknowledgement, LockOwner, Queue, QueueTime};
use crate::shard::records::StoredShareGroup;
use crate::shard::requests::ShardReply;
use crate::shares::Shares;
use crate::worker::LockedRange;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use letters::LetterResult;
use pyralog_behaviour::Vitals;
use pyralog_bugs::ClusterBug;
use pyralog_model::{ApiError, ErrorCode, LeaderEpoch, PartitionId};
use pyralog_shen::{Watermarks, is_epoch_gap};
use reads::ReadBatches;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use storing::StateWrites;
use takes::Takes;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};
use waiters::Waiters;

/// The actor ends after this time without a worker or a lock.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// The same, while the node runs nearly all the queues that it may. A waiting worker asks more often than this.
const CROWDED_IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a failed load, read, write or letter.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The wall clock and the log start can change without an event.
const TICK: Duration = Duration::from_secs(1);

pub(crate) type Reply<T> = oneshot::Sender<Result<T, ApiError>>;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct QueueKey {
    pub(crate) group: String,
    pub(crate) id: PartitionId,
}

pub(crate) enum QueueMessage {
    Take(TakeRequest),
    /// Wakes the waiter when a take may get a record.
    Wait(Waiter),
    /// The reply comes when the outcome is durable.
    Acknowledge(Vec<(LockOwner, Acknowledgement)>, Reply<u64>),
    ReleaseAll(LockOwner),
    /// The worker does not get these records, so their locks were no attempt.
    Unlock(LockOwner, Vec<LockedRange>),
    /// The reply has the number of dead records that are offered again.
    Retry(Reply<u64>),
    /// The settings of the group have changed, or it was reset.
    Refresh(Reply<u64>),
    Observe(Reply<LiveQueue>),
}

/// What the stored state does not show.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct LiveQueue {
    pub(crate) locked: u64,
    pub(crate) problem: Option<String>,
}

enum Event {
    Stored(Result<ShardReply, ApiError>),
    Read(Result<ReadBatches, ApiError>),
    Letters(Result<Vec<LetterResult>, ApiError>),
}

/// Work that runs once at a time.
#[derive(Default)]
struct Activity {
    is_running: bool,
    /// Its last error, and the time of the next attempt.
    failure: Option<(ApiError, Instant)>,
}

struct RunningQueue {
    shares: Shares,
    key: QueueKey,
    log_name: String,
    group: StoredShareGroup,
    queue: Queue,
    loaded_epoch: LeaderEpoch,
    watermarks: Watermarks,
    events: FuturesUnordered<BoxFuture<'static, Event>>,
    writes: StateWrites,
    takes: Takes,
    waiters: Waiters,
    letters: Activity,
    memory: MemoryShare,
    used_at: Instant,
}

/// Returns when the actor is not needed any more, or cannot load its queue. The next request starts another one.
pub(crate) async fn run(
    shares: &Shares,
    key: &QueueKey,
    mailbox: &mut mpsc::Receiver<QueueMessage>,
    vitals: &Vitals,
) {
    let work = async {
        let leadership = shares.shen.records().leadership(key.id)?;
        let serve = async {
            loop {
                vitals.set_state("loading");
                // The box frees the memory of the load when it has ended.
                let load = Box::pin(RunningQueue::load(shares, key));
                match async { load.await?.serve(mailbox, vitals).await }.await {
                    Err(error) if error.code == ErrorCode::Fenced => {
                        vitals.set_last_error(&error.message)
                    }
                    ended => return ended,
                }
            }
        };
        tokio::select! {
            ended = serve => ended,
            () = leadership.ended() => Err(ApiError::unavailable("the partition")),
        }
    };
    let Err(error) = work.await else { return };
    vitals.set_last_error(&error.message);
    // A worker that gets one of these errors may correct the cause at once.
    let is_missing = matches!(error.code, ErrorCode::GroupNotFound | ErrorCode::LogNotFound);
    let refuse_all = async {
        while let Some(message) = mailbox.recv().await {
            // A reset may have removed the cause.
            let is_changed = matches!(message, QueueMessage::Refresh(_));
            message.refuse(error.clone());
            if is_changed {
                break;
            }
        }
    };
    let _ = timeout(if is_missing { Duration::ZERO } else { RETRY_PAUSE }, refuse_all).await;
}

impl QueueMessage {
    fn refuse(self, error: ApiError) {
        match self {
            QueueMessage::Take(request) => _ = request.reply.send(Err(error)),
            QueueMessage::Acknowledge(_, reply)
            | QueueMessage::Retry(reply)
            | QueueMessage::Refresh(reply) => {
                _ = reply.send(Err(error));
            }
            QueueMessage::Observe(reply) => {
                _ = reply.send(Ok(LiveQueue { locked: 0, problem: Some(error.message) }))
            }
            QueueMessage::Wait(_) | QueueMessage::ReleaseAll(_) | QueueMessage::Unlock(..) => {}
        }
    }
}

impl RunningQueue {
    async fn serve(
        mut self,
        mailbox: &mut mpsc::Receiver<QueueMessage>,
        vitals: &Vitals,
    ) -> Result<(), ApiError> {
        let mut appends = self.shares.shen.records().watch(self.key.id)?;
        vitals.set_state("running");
        let mut message = None;
        loop {
            appends.mark_unchanged();
            let now = self.update()?;
            if let Some(first) = message.take() {
                self.handle(now, first);
                for _ in 0..mailbox.len() {
                    mailbox.try_recv().into_iter().for_each(|next| self.handle(now, next));
                }
                vitals.handled();
            }
            self.start_work(now);
            if self.is_idle() {
                return Ok(());
            }
            let waits_for_records = !self.waiters.is_empty() && !self.may_have_records();
            let timer = self.next_timer(now);
            tokio::select! {
                Some(next) = mailbox.recv() => message = Some(next),
                Some(event) = self.events.next() => match event {
                    Event::Stored(result) => self.stored(result)?,
                    Event::Read(result) => self.takes.finish_read(result),
                    Event::Letters(result) => self.letters_written(result),
                },
                changed = appends.changed(), if waits_for_records => {
                    changed.map_err(|_| ApiError::unavailable("the partition"))?;
                }
                () = sleep_until(timer) => {}
            }
        }
    }

    fn is_idle(&self) -> bool {
        let unused = self.used_at.elapsed();
        (unused > IDLE_TIMEOUT || unused > CROWDED_IDLE_TIMEOUT && self.shares.is_crowded())
            && self.queue.locked() + self.queue.dying() == 0
            && self.events.is_empty()
    }

    /// Follows the clock and the log.
    fn update(&mut self) -> Result<QueueTime, ApiError> {
        let now = self.shares.now();
        self.watermarks = self.shares.shen.records().watermarks(self.key.id)?;
        if is_epoch_gap(self.loaded_epoch, self.watermarks.epoch) {
            return Err(ApiError::new(ErrorCode::Fenced, "the partition may have lost records"));
        }
        let share = self.memory.set(self.queue.bytes());
        self.queue.is_memory_full =
            share.is_exceeded_by(self.queue.parked_bytes()).or(self.writes.is_shard_full);
        let deleting = self.cleanup().filter(|cleanup| cleanup.policy.deletes());
        self.queue.retention_ms = deleting.and_then(|cleanup| cleanup.retention_ms);
        self.queue.advance(now);
        self.queue.remove_before(now, self.watermarks.log_start.0);
        Ok(now)
    }

    fn handle(&mut self, now: QueueTime, message: QueueMessage) {
        if !matches!(message, QueueMessage::Observe(_) | QueueMessage::Refresh(_)) {
            self.used_at = Instant::now();
        }
        match message {
            // Work whose result cannot be stored would be repeated.
            QueueMessage::Take(_) | QueueMessage::Retry(_)
                if let Some(error) = self.writes.activity.error() =>
            {
                message.refuse(error.clone());
            }
            QueueMessage::Take(request) => self.takes.push(request),
            QueueMessage::Wait(waiter) => self.waiters.push(waiter),
            QueueMessage::Acknowledge(all, reply) => match self.queue.acknowledge(now, &all) {
                Ok(())
                    if self.queue.is_changed()
                        && !ClusterBug::ShareAnswersBeforeCommit.is_planted() =>
                {
                    self.writes.reply_after_next(reply, 0);
                }
                result => _ = reply.send(result.map(|()| 0)),
            },
            QueueMessage::ReleaseAll(owner) => self.queue.release_all(now, owner),
            QueueMessage::Unlock(owner, ranges) => self.unlock(owner, &ranges),
            QueueMessage::Retry(reply) => self.writes.reply_after_next(reply, self.queue.retry()),
            QueueMessage::Refresh(reply) => self.writes.reply_after_check(reply),
            QueueMessage::Observe(reply) => {
                _ = reply.send(Ok(LiveQueue {
                    locked: self.queue.locked() as u64,
                    problem: self.problem(now),
                }));
            }
        }
    }

    fn start_work(&mut self, now: QueueTime) {
        // A message may have released records.
        self.queue.advance(now);
        self.queue.remove_before(now, self.watermarks.log_start.0);
        self.serve_takes(now);
        self.start_letters(now);
        self.start_write();
        self.waiters.wake(self.may_have_records(), self.key.id);
    }

    fn next_timer(&self, now: QueueTime) -> Instant {
        let start = Instant::now();
        let retries = [&self.writes.activity, &self.takes.reading, &self.letters]
            .map(|it| it.failure.as_ref().map(|(_, at)| *at));
        let retries = retries.into_iter().flatten().filter(|at| *at > start);
        let of_queue = start + self.queue.time_to_next(now).map_or(TICK, |time| time.min(TICK));
        retries
            .chain(self.takes.next_deadline())
            .chain(self.waiters.next_wake())
            .fold(of_queue, Instant::min)
    }

    /// The worst problem.
    fn problem(&self, now: QueueTime) -> Option<String> {
        let is_clock_in_doubt =
            now.wall.latest.0 - now.wall.earliest.0 > 60_000 && self.queue.delayed() > 0;
        let expired_locks = self.queue.expired_locks(now);
        (self.writes.activity.problem("the state cannot be stored"))
            .or_else(|| self.takes.reading.problem("the records cannot be read"))
            .or_else(|| self.dying_problem())
            .or_else(|| self.pause_problem())
            .or_else(|| {
                is_clock_in_doubt.then(|| {
                    "delayed records can be late, because the node doubts its clock".to_owned()
                })
            })
            .or_else(|| {
                (expired_locks > 0).then(|| {
                    format!(
                        "locks have expired lately: {expired_locks}; their jobs run again, so let slow \
                         workers take fewer records, renew their locks, or get a longer --lock"
                    )
                })
            })
    }

    fn dying_problem(&self) -> Option<String> {
        let lacks_room = self.queue.settings.dead_log.is_none()
            && self.queue.dying() > 0
            && !self.queue.has_room_for_dead();
        let no_room = "there is no room for further dead records; run `pyralog group retry NAME`, or \
                       `pyralog group alter NAME --dead-letters LOG`";
        (self.letters.problem("the dead letters cannot be written"))
            .or_else(|| lacks_room.then(|| no_room.to_owned()))
    }

    fn pause_problem(&self) -> Option<String> {
        let limit = match self.queue.is_memory_full.unfinished {
            true => "they fill this queue's part of share_memory",
            false => "that is the limit",
        };
        let delayed = self.queue.delayed();
        self.queue.is_paused().then(|| {
            format!("no new record is read, because {delayed} records are delayed, and {limit}")
        })
    }
}

impl Activity {
    fn may_start(&self) -> bool {
        !self.is_running && self.failure.as_ref().is_none_or(|(_, at)| *at <= Instant::now())
    }

    fn error(&self) -> Option<&ApiError> {
        self.failure.as_ref().map(|(error, _)| error)
    }

    fn problem(&self, what: &str) -> Option<String> {
        self.error().map(|error| format!("{what}: {error}"))
    }

    fn finish<T>(&mut self, result: Result<T, ApiError>) -> Option<T> {
        self.is_running = false;
        self.failure =
            result.as_ref().err().map(|error| (error.clone(), Instant::now() + RETRY_PAUSE));
        result.ok()
    }
}
