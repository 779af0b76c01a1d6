//! The inbox and the timers of a shard, as its committer keeps them.
//!
//! A group commit changes copies of the two indexes, in a [`MailChange`]. They replace the originals when the
//! commit has succeeded, so a refused append changes nothing.

use super::dispatcher::DispatcherEvent;
use super::log::ShardLog;
use super::requests::InboxRequest;
use super::timer_sweep::{KeptTimers, SweepStep, TimerSweep, read_bucket};
use super::{RunEvent, Shard};
use crate::ActorIdentity;
use crate::inbox::{InboxIndex, InboxWindow, chunk_of};
use crate::message::{MessageContent, StoredMessage};
use crate::mutation::DurableMutation;
use crate::protocol::MessageBatch;
use crate::record::{
    Blob, INBOX_KEY, LOSS_KEY, PARKED_KEY, ShardRecord, TIMERS_KEY, bucket_key, chunk_key,
    malformed,
};
use crate::report::ProblemGuard;
use crate::request_queues::RequestQueues;
use crate::timers::{TimerIndex, TimerKey, TimerWindow, WINDOW_BYTES};
use futures::FutureExt;
use pyralog_bugs::ClusterBug;
use pyralog_model::{ApiError, BatchBuilder, Offset};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// The timers that fire in one commit, and their size.
const FIRED_MAX: usize = 1_024;
const FIRED_BYTES_MAX: usize = 256 << 10;
/// The committer looks at the cluster's time at least this often while timers wait, because it can jump.
const TIMER_PAUSE_MAX: Duration = Duration::from_secs(5);

/// A message of the inbox that is in memory.
#[derive(Debug)]
pub(super) struct InboxMessage {
    pub(super) id: MessageId,
    pub(super) message: StoredMessage,
    pub(super) is_queue_full: watch::Receiver<bool>,
}

/// What a commit does to the parked messages of an actor.
pub(super) struct ParkedChange {
    pub(super) added: i64,
    pub(super) actor: ActorIdentity,
    /// Why its first message has just failed.
    pub(super) cause: Option<String>,
}

#[derive(Debug, Clone)]
pub(super) struct MessageId {
    pub(super) queue: Arc<str>,
    pub(super) number: u64,
    /// Its share of the window.
    bytes: usize,
}

/// What a task has read from the disk.
pub(super) enum LoadedMail {
    Chunk {
        queue: Arc<str>,
        messages: BTreeMap<u64, Blob>,
    },
    /// `next` is where the load continues.
    Bucket {
        slot: u32,
        timers: Vec<(TimerKey, Blob)>,
        next: Option<Offset>,
    },
    /// `None` if the bucket stays as it is.
    Swept(Option<KeptTimers>),
    SweepDue,
}

pub(super) struct ShardMail<'a> {
    shard: &'a Shard,
    log: &'a ShardLog,
    inbox: InboxIndex,
    queues: HashMap<Arc<str>, OpenQueue>,
    request_queues: RequestQueues,
    /// The shard may have sent requests from before this time, and then lost their commits.
    lost_until_ms: Option<i64>,
    timers: TimerIndex,
    timer_window: TimerWindow,
    sweep: Option<TimerSweep>,
    /// The slot of the last sweep.
    swept: Option<u32>,
    /// The parked messages of all actors.
    parked: watch::Sender<u64>,
    /// The last cause for them, with its actor.
    parked_problem: Option<(ActorIdentity, ProblemGuard)>,
    /// Messages in the windows that a child has copied. The next commit removes them.
    moved: Vec<MessageId>,
    pub(super) loads: JoinSet<Result<LoadedMail, ApiError>>,
}

/// The state in memory of a queue that has messages.
#[derive(Default)]
struct OpenQueue {
    window: InboxWindow,
    /// The messages with lower numbers arrived before this run of the shard.
    inherited_end: u64,
    is_full: watch::Sender<bool>,
}

/// What one group commit changes.
#[derive(Default)]
pub(super) struct MailChange {
    inbox: Option<InboxIndex>,
    timers: Option<TimerIndex>,
    /// By queue and chunk.
    added: BTreeMap<(String, u64), Vec<(u64, Blob)>>,
    handled: Vec<MessageId>,
    /// How many of the first of them have only moved.
    moved: usize,
    /// By slot.
    scheduled: BTreeMap<u32, Vec<(TimerKey, Blob)>>,
    fired: Vec<TimerKey>,
    ended_buckets: Vec<u32>,
    parked: Option<u64>,
    parked_changes: Vec<ParkedChange>,
    /// The size of the messages that it stores.
    pub(super) bytes: usize,
}

impl<'a> ShardMail<'a> {
    /// Reads the indexes.
    pub(super) async fn start(
        shard: &'a Shard,
        log: &'a ShardLog,
    ) -> Result<ShardMail<'a>, ApiError> {
        let (inbox, mut timers) = (log.inbox().await?, log.timers().await?);
        if ClusterBug::TimersAreForgotten.is_planted() {
            timers = TimerIndex::default();
        }
        let parked = match log.last(PARKED_KEY).await? {
            Some(ShardRecord::ParkedCount(count)) => count,
            Some(_) => return Err(malformed("the count of parked messages has another type")),
            None => 0,
        };
        let open = |inherited_end| OpenQueue { inherited_end, ..OpenQueue::default() };
        let queues = inbox.ends().map(|(queue, end)| (queue.into(), open(end))).collect();
        let (request_queues, timer_window) =
            (RequestQueues::default(), TimerWindow::new(WINDOW_BYTES));
        let mut mail = ShardMail {
            shard,
            log,
            inbox,
            queues,
            request_queues,
            lost_until_ms: log
                .partition
                .find(LOSS_KEY, 1)
                .await?
                .first()
                .map(|it| it.record.timestamp),
            timers,
            timer_window,
            sweep: None,
            swept: None,
            parked: watch::Sender::new(parked),
            parked_problem: None,
            moved: Vec::new(),
            loads: JoinSet::new(),
        };
        mail.follow_indexes();
        mail.pause_sweeps();
        Ok(mail)
    }

    /// Begins a group commit with the messages that have moved, and the timers that are due. A swept
    /// bucket gets a commit of its own.
    pub(super) fn begin_change(&mut self) -> Result<MailChange, ApiError> {
        // Its commit was refused.
        self.sweep.take_if(|sweep| sweep.step == SweepStep::Committing);
        if let Some(sweep) = self.sweep.as_mut().filter(|sweep| sweep.step == SweepStep::Read) {
            sweep.step = SweepStep::Committing;
            return Ok(MailChange::of_sweep(sweep, self.timers.clone()));
        }
        let mut change = MailChange { moved: self.moved.len(), ..MailChange::default() };
        self.mark_handled(&mut change, self.moved.clone());
        if self.timers.len() == 0 {
            return Ok(change);
        }
        let due = self.timer_window.due(&self.timers, self.shard.node.cluster_time_ms());
        for (key, slot, message) in due.take(FIRED_MAX) {
            if change.timers.get_or_insert_with(|| self.timers.clone()).fire(key, slot) {
                change.ended_buckets.push(slot);
            }
            change.fired.push(key);
            let index = change.inbox.get_or_insert_with(|| self.inbox.clone());
            let (queue, number) = self.request_queues.push(index, &StoredMessage::decode(message)?);
            change.add(queue, number, message.clone());
            if change.bytes >= FIRED_BYTES_MAX {
                break;
            }
        }
        Ok(change)
    }

    /// Adds those messages of a batch that are new.
    pub(super) fn receive(
        &mut self,
        change: &mut MailChange,
        batch: MessageBatch,
    ) -> Result<(), ApiError> {
        let MessageBatch { source, session, first, messages } = batch;
        let decoded = messages
            .iter()
            .map(|it| (!it.is_empty()).then(|| StoredMessage::decode(it)).transpose());
        let decoded = decoded.collect::<Result<Vec<_>, _>>()?;
        let numbers = first..first.saturating_add(messages.len() as u64);
        let mut repeats =
            change.inbox.get_or_insert_with(|| self.inbox.clone()).accept(source, session, numbers);
        if ClusterBug::RepeatedDeliveryIsStored.is_planted() {
            repeats = 0;
        }
        let now_ms = self.shard.node.cluster_time_ms();
        for (encoded, message) in messages.into_iter().zip(decoded).skip(repeats) {
            let Some(message) = message else { continue };
            let Some(due_ms) = message.due_ms else {
                let index = change.inbox.get_or_insert_with(|| self.inbox.clone());
                let (queue, number) = self.request_queues.push(index, &message);
                change.add(queue, number, encoded);
                continue;
            };
            let (key, slot) =
                change.timers.get_or_insert_with(|| self.timers.clone()).add(due_ms, now_ms);
            change.bytes += encoded.len();
            change.scheduled.entry(slot).or_default().push((key, encoded));
        }
        Ok(())
    }

    pub(super) fn mark_handled(&self, change: &mut MailChange, messages: Vec<MessageId>) {
        for id in messages {
            change.inbox.get_or_insert_with(|| self.inbox.clone()).remove(&id.queue, id.number);
            change.handled.push(id);
        }
    }

    pub(super) fn watch_parked(&self) -> watch::Receiver<u64> {
        self.parked.subscribe()
    }

    pub(super) fn count_parked(&self, change: &mut MailChange, parked: ParkedChange) {
        let count = change.parked.unwrap_or_else(|| *self.parked.borrow());
        change.parked = Some(count.saturating_add_signed(parked.added));
        change.parked_changes.push(parked);
    }

    /// Applies a change that is committed.
    pub(super) fn apply(&mut self, change: MailChange) -> Result<(), ApiError> {
        let MailChange {
            inbox,
            timers,
            added,
            handled,
            scheduled,
            fired,
            ended_buckets,
            parked,
            ..
        } = change;
        if inbox.is_none() && timers.is_none() && parked.is_none() {
            return Ok(());
        }
        self.moved.drain(..change.moved);
        let mut handled_count = (handled.len() - change.moved) as u64;
        if let Some(count) = parked {
            handled_count = (handled_count + self.parked.send_replace(count)).saturating_sub(count);
            change.parked_changes.into_iter().for_each(|it| self.report_parked(it));
        }
        inbox.into_iter().for_each(|index| self.inbox = index);
        timers.into_iter().for_each(|index| self.timers = index);
        self.shard.counters().messages_handled.add(handled_count as usize);
        for id in handled {
            self.queues
                .get_mut(&id.queue)
                .expect("a message has a window")
                .window
                .release(id.bytes);
            self.request_queues.remove(&id.queue, id.number);
        }
        self.sweep =
            self.sweep.take().filter(|it| it.step != SweepStep::Committing).and_then(|sweep| {
                let misses = self.shard.node.mutation.is(DurableMutation::SweepMissesNewTimers);
                let added = scheduled.get(&sweep.slot).filter(|_| !misses);
                sweep.with_added(added)
            });
        fired.into_iter().for_each(|key| self.timer_window.remove(key));
        ended_buckets.into_iter().for_each(|slot| self.timer_window.end_bucket(slot));
        for (slot, timers) in scheduled {
            timers
                .into_iter()
                .for_each(|(key, message)| self.timer_window.insert(key, slot, message));
        }
        self.follow_indexes();
        added.into_iter().try_for_each(|((queue, _), messages)| self.dispatch(&queue, messages))
    }

    fn report_parked(&mut self, ParkedChange { added, actor, cause }: ParkedChange) {
        let earlier = self.parked_problem.take();
        self.parked_problem = match cause {
            _ if *self.parked.borrow() == 0 => None,
            Some(cause) => {
                let problem = self.shard.node.problems.report(actor.kind(), cause);
                Some((actor, problem.continuing(earlier.map(|(_, it)| it))))
            }
            // A cause ends when messages of its actor leave.
            None => earlier.filter(|(blocked, _)| added >= 0 || *blocked != actor),
        };
    }

    /// Keeps a window for each queue, and updates the gauges.
    fn follow_indexes(&mut self) {
        self.queues.retain(|queue, _| self.inbox.first_waiting(queue, 0).is_some());
        let mut waiting = *self.parked.borrow();
        for (queue, length) in self.inbox.lengths() {
            waiting += length;
            if !self.queues.contains_key(queue) {
                self.queues.insert(queue.into(), OpenQueue::default());
            }
        }
        self.shard.counters().messages_waiting.set(waiting as usize);
        self.shard.counters().timers_waiting.set(self.timers.len() as usize);
    }

    /// Passes those of these messages to the dispatcher that fit into the window of their queue.
    fn dispatch(
        &mut self,
        queue: &str,
        messages: impl IntoIterator<Item = (u64, Blob)>,
    ) -> Result<(), ApiError> {
        let Some(open) = self.queues.get_mut(queue) else { return Ok(()) };
        let (queue, mut admitted) = (Arc::<str>::from(queue), Vec::new());
        for (number, message) in messages {
            if !open.window.admit(&self.inbox, &queue, number, message.len()) {
                continue;
            }
            let id = MessageId { queue: Arc::clone(&queue), number, bytes: message.len() };
            if StoredMessage::shard(&message, self.shard.layout.shards)? != self.shard.number {
                self.moved.push(id);
                continue;
            }
            match StoredMessage::decode(&message)? {
                StoredMessage { to, due_ms, content: MessageContent::Request(stored) } => {
                    let is_inherited = number < open.inherited_end
                        || Some(stored.created_ms()) < self.lost_until_ms;
                    let request = Box::new(InboxRequest {
                        id,
                        to,
                        stored,
                        is_inherited,
                        was_postponed: due_ms.is_some(),
                        is_queue_full: open.is_full.subscribe(),
                    });
                    self.shard.notify(RunEvent::Dispatcher(DispatcherEvent::Outbound(request)));
                }
                message => admitted.push(InboxMessage {
                    id,
                    message,
                    is_queue_full: open.is_full.subscribe(),
                }),
            }
        }
        if !admitted.is_empty() {
            self.shard.notify(RunEvent::Dispatcher(DispatcherEvent::Messages(admitted)));
        }
        Ok(())
    }

    /// Starts to read the messages and timers that are needed next.
    pub(super) fn start_loads(&mut self) {
        for (queue, OpenQueue { window, is_full, .. }) in &mut self.queues {
            let current = window.is_full(&self.inbox, queue);
            is_full.send_if_modified(|known| std::mem::replace(known, current) != current);
            if let Some(first) = window.next_to_load(&self.inbox, queue) {
                window.is_loading = true;
                self.loads.spawn(load_chunk(self.log.clone(), Arc::clone(queue), first));
            }
        }
        // A load must not read a bucket while a commit replaces it.
        if self.timers.len() > 0
            && !self.has_swept_bucket()
            && let Some(slot) =
                self.timer_window.begin_load(&self.timers, self.shard.node.cluster_time_ms())
        {
            self.sweep.take_if(|sweep| sweep.slot == slot);
            self.loads.spawn(load_bucket(self.log.clone(), slot, None));
        }
    }

    pub(super) fn finish_load(&mut self, loaded: LoadedMail) -> Result<(), ApiError> {
        match loaded {
            LoadedMail::Chunk { queue, messages } => {
                self.queues.get_mut(&queue).expect("its messages wait").window.is_loading = false;
                self.dispatch(&queue, messages)?;
            }
            LoadedMail::Bucket { slot, timers, next } => {
                let returns_fired = ClusterBug::FiredTimersReturn.is_planted();
                for (key, message) in timers {
                    if self.timers.is_waiting(key, slot) || returns_fired {
                        self.timer_window.insert(key, slot, message);
                    }
                }
                match next {
                    Some(_) => drop(self.loads.spawn(load_bucket(self.log.clone(), slot, next))),
                    None => self.timer_window.end_load(),
                }
            }
            LoadedMail::Swept(kept) => {
                self.sweep = self.sweep.take().zip(kept).and_then(|(it, kept)| it.with_read(kept));
                self.pause_sweeps();
            }
            LoadedMail::SweepDue => self.begin_sweep(),
        }
        Ok(())
    }

    fn pause_sweeps(&mut self) {
        let pause = self.shard.node.settings.timer_sweep_interval;
        self.loads.spawn(sleep(pause).map(|()| Ok(LoadedMail::SweepDue)));
    }

    fn begin_sweep(&mut self) {
        let next = TimerSweep::begin(&self.timers, self.swept, self.shard.node.cluster_time_ms());
        self.swept = next.as_ref().map(|it| it.slot);
        match next.filter(|it| self.sweep.is_none() && !self.timer_window.has_bucket(it.slot)) {
            Some(sweep) => {
                self.loads.spawn(read_bucket(self.log.clone(), self.timers.clone(), sweep.slot));
                self.sweep = Some(sweep);
            }
            None => self.pause_sweeps(),
        }
    }

    /// True until the commit that replaces a bucket has ended.
    pub(super) fn has_swept_bucket(&self) -> bool {
        self.sweep.as_ref().is_some_and(|sweep| sweep.step != SweepStep::Reading)
    }

    /// The time until the committer must begin a change without a commit that asks for one.
    pub(super) fn pause(&self) -> Option<Duration> {
        if !self.moved.is_empty() || self.has_swept_bucket() {
            return Some(Duration::ZERO);
        }
        let time_ms = self.timer_window.next_time_ms(&self.timers)?;
        let pause_ms = time_ms.saturating_sub(self.shard.node.cluster_time_ms()).max(0);
        Some(Duration::from_millis(pause_ms as u64).min(TIMER_PAUSE_MAX))
    }
}

impl MailChange {
    fn of_sweep(sweep: &TimerSweep, mut timers: TimerIndex) -> MailChange {
        let kept = sweep.kept();
        timers.shrink_bucket(sweep.slot, kept.len() as u64);
        MailChange {
            timers: Some(timers),
            ended_buckets: vec![sweep.slot],
            scheduled: (!kept.is_empty()).then_some((sweep.slot, kept)).into_iter().collect(),
            ..MailChange::default()
        }
    }

    fn add(&mut self, queue: String, number: u64, message: Blob) {
        self.bytes += message.len();
        self.added.entry((queue, chunk_of(number))).or_default().push((number, message));
    }

    /// Adds its records to the batch of the commit.
    pub(super) fn write(&mut self, batch: &mut BatchBuilder, now: i64) {
        // A slot can end and begin again in one commit, so the tombstones come first.
        for slot in &self.ended_buckets {
            batch.push(now, Some(bucket_key(*slot).as_bytes()), None, &[]);
        }
        for (slot, timers) in &self.scheduled {
            let record = ShardRecord::TimedMessages(timers.clone());
            batch.push_delta(now, bucket_key(*slot).as_bytes(), &record.encode());
        }
        if let Some(index) = &self.timers {
            ShardRecord::Timers(index.clone()).push(batch, now, TIMERS_KEY);
        }
        if let Some(count) = self.parked {
            ShardRecord::ParkedCount(count).push(batch, now, PARKED_KEY);
        }
        let Some(index) = &mut self.inbox else { return };
        index.drop_empty_queues();
        let chunks: BTreeSet<_> =
            self.handled.iter().map(|id| (&*id.queue, chunk_of(id.number))).collect();
        for (queue, chunk) in
            chunks.into_iter().filter(|(queue, chunk)| !index.has_chunk(queue, *chunk))
        {
            batch.push(now, Some(chunk_key(queue, chunk).as_bytes()), None, &[]);
        }
        for ((queue, chunk), messages) in &self.added {
            let record = ShardRecord::Messages(messages.clone());
            batch.push_delta(now, chunk_key(queue, *chunk).as_bytes(), &record.encode());
        }
        ShardRecord::Inbox(index.clone()).push(batch, now, INBOX_KEY);
    }
}

/// Reads the messages of a chunk from the number `first` on.
async fn load_chunk(log: ShardLog, queue: Arc<str>, first: u64) -> Result<LoadedMail, ApiError> {
    let messages = log.chunk_from(&queue, first).await?;
    Ok(LoadedMail::Chunk { queue, messages })
}

async fn load_bucket(
    log: ShardLog,
    slot: u32,
    before: Option<Offset>,
) -> Result<LoadedMail, ApiError> {
    let (timers, next) = log.bucket_page(slot, before).await?;
    Ok(LoadedMail::Bucket { slot, timers, next })
}
