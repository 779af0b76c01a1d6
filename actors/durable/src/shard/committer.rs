//! Group commit, and the outbox and the inbox of a shard. One append is in flight; the decisions that arrive
//! meanwhile go into the next batch.

use super::Shard;
use super::delivery::{FinishedDelivery, deliver};
use super::log::ShardLog;
use super::mail::{MailChange, MessageId, ParkedChange, ShardMail};
use super::pending_commit::COMMIT_BYTES_MAX;
use crate::ActorIdentity;
use crate::actors::BATCH_BYTES_MAX;
use crate::history::ActorRecord;
use crate::mutation::DurableMutation;
use crate::outbox::{DeliveryResult, Outbox, PendingProgress};
use crate::output::{RoutedOutput, batch_bytes_max};
use crate::protocol::MessageBatch;
use crate::record::{
    LAYOUT_KEY, OUTBOX_KEY_PREFIX, OutputsRecord, PROGRESS_KEY, ShardRecord, TIMESTAMPS_HEADER,
};
use crate::report::{OUTPUTS_QUEUE, ProblemGuard};
use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture};
use pyralog_model::{ApiError, BatchBuilder, ErrorCode, Offset, PartitionId};
use pyralog_shen::FencedAppendError;
use std::collections::HashMap;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

/// A batch takes no further decision once it has this size.
const GROUP_BYTES: usize = 1 << 20;
// The progress and the indexes of the inbox and of the timers take less than 1 MiB.
const _: () = assert!(GROUP_BYTES + COMMIT_BYTES_MAX + (1 << 20) <= BATCH_BYTES_MAX);
/// The progress is saved after this many bytes of commits. A start reads at most that much.
const PROGRESS_BYTES: usize = 1 << 20;
/// The progress is also saved this long after a delivery.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The deliveries of a shard that are in flight at the same time.
const DELIVERIES_MAX: usize = 256;
/// The largest batch of outputs.
const DELIVERY_BYTES_MAX: usize = 1 << 20;
/// The largest batch of messages, unless it has only one.
const MESSAGES_BYTES_MAX: usize = 512 << 10;
/// The pause before timers fire again after their commit was refused.
const REFUSAL_PAUSE: Duration = Duration::from_millis(100);
/// A delivery is reported after this many failures in a row. They take longer than a failover.
const FAILURES_BEFORE_REPORT: u32 = 12;
/// Further reports follow about once a minute.
const FAILURES_BETWEEN_REPORTS: u32 = 120;

/// What is committed together or not at all.
#[derive(Default)]
pub(super) struct Commit {
    /// The records of an actor.
    pub(super) records: Option<(ActorIdentity, Vec<ActorRecord>)>,
    pub(super) outputs: Vec<RoutedOutput>,
    /// The messages of the inbox that this commit has handled.
    pub(super) handled: Vec<MessageId>,
    /// Messages for the inbox.
    pub(super) received: Option<MessageBatch>,
    pub(super) own_records: Vec<OwnRecord>,
    pub(super) parked: Option<ParkedChange>,
}

impl Commit {
    /// Adds a commit that removes messages from where they wait.
    pub(super) fn and(mut self, removal: Commit) -> Commit {
        self.outputs.extend(removal.outputs);
        self.own_records.extend(removal.own_records);
        Commit { handled: removal.handled, parked: removal.parked, ..self }
    }
}

/// A record whose key belongs to the shard.
pub(super) struct OwnRecord {
    pub(super) key: String,
    /// `None` for a tombstone.
    pub(super) value: Option<Vec<u8>>,
}

type CommitReply = oneshot::Sender<Result<(), ApiError>>;

/// Each task has at most one commit in this channel. The mailbox and the windows of the inbox bound the tasks.
#[derive(Clone)]
pub(super) struct CommitSender {
    commits: mpsc::UnboundedSender<(Commit, CommitReply)>,
    parked: watch::Receiver<u64>,
}

impl CommitSender {
    /// `None` if the outcome is unknown, because the run has ended. After an error nothing was stored.
    pub(super) async fn commit(&self, commit: Commit) -> Option<Result<(), ApiError>> {
        let (done, committed) = oneshot::channel();
        self.commits.send((commit, done)).ok()?;
        committed.await.ok()
    }

    /// Like `commit`, but an unknown outcome is an error.
    pub(super) async fn commit_or_fail(&self, commit: Commit) -> Result<(), ApiError> {
        self.commit(commit).await.ok_or_else(|| ApiError::unavailable("the shard"))?
    }

    /// True if an actor of the shard has parked messages, after all commits that have returned.
    pub(super) fn has_parked_messages(&self) -> bool {
        *self.parked.borrow() > 0
    }
}

pub(super) struct ShardCommitter<'a> {
    shard: &'a Shard,
    log: &'a ShardLog,
    commits: mpsc::UnboundedReceiver<(Commit, CommitReply)>,
    mail: ShardMail<'a>,
    /// No timer fires before this time.
    timers_paused_until: Instant,
    outbox: Outbox,
    deliveries: JoinSet<FinishedDelivery>,
    /// The targets whose last deliveries failed.
    failures: HashMap<PartitionId, DeliveryFailures>,
    /// The end of the committed records.
    end: Offset,
    bytes_since_progress: usize,
    progress_due: Instant,
}

struct DeliveryFailures {
    count: u32,
    last: ApiError,
    problem: ProblemGuard,
}

/// The contents of the append in flight.
#[derive(Default)]
struct CommitGroup {
    waiting: Vec<CommitReply>,
    /// The number of those commits that have records of an actor.
    decisions: usize,
    mail: MailChange,
    outputs: Option<OutputsRecord>,
    progress: Option<PendingProgress>,
}

type GroupResult = (CommitGroup, Result<(Offset, Offset), FencedAppendError>);

impl<'a> ShardCommitter<'a> {
    /// Reads the outputs that are not delivered.
    pub(super) async fn start(
        shard: &'a Shard,
        log: &'a ShardLog,
    ) -> Result<(ShardCommitter<'a>, CommitSender), ApiError> {
        let mutation = shard.node.mutation;
        let mut progress = log.progress().await?;
        if mutation.is(DurableMutation::SessionForgotten) {
            progress.targets.iter_mut().for_each(|target| target.session = None);
        }
        let mut outbox = Outbox::new(&progress);
        let end =
            log.read_outputs(progress.from, |offset, record| outbox.add(offset, record)).await?;
        if log.may_have_lost_records_after(PROGRESS_KEY).await? {
            outbox.end_sessions();
        }
        if let Some(oldest) = outbox.oldest_record()
            && log.partition.may_have_lost_records_after(oldest).await?
        {
            outbox.search_before_sending();
        }
        let (sender, commits) = mpsc::unbounded_channel();
        let committer = ShardCommitter {
            shard,
            log,
            commits,
            mail: ShardMail::start(shard, log).await?,
            timers_paused_until: Instant::now(),
            outbox,
            deliveries: JoinSet::new(),
            failures: HashMap::new(),
            end,
            // Short runs would never save the progress, and each start would read more.
            bytes_since_progress: PROGRESS_BYTES,
            progress_due: Instant::now() + PROGRESS_INTERVAL,
        };
        let parked = committer.mail.watch_parked();
        Ok((committer, CommitSender { commits: sender, parked }))
    }

    /// Runs until an append has an unknown outcome.
    pub(super) async fn run(mut self) -> Result<(), ApiError> {
        self.run_until(|_| false).await
    }

    /// Delivers all outputs, so that those of the child cannot pass them. Then commits the seal.
    pub(super) async fn seal(mut self) -> Result<(), ApiError> {
        let is_early = self.shard.node.mutation.is(DurableMutation::SealedBeforeDelivery);
        self.run_until(|outbox| outbox.len() == 0 || is_early).await?;
        let (mut batch, now) = (BatchBuilder::new(), self.shard.now());
        ShardRecord::Progress(self.outbox.progress(self.end).progress).push(
            &mut batch,
            now,
            PROGRESS_KEY,
        );
        ShardRecord::Layout(self.shard.layout.sealed(self.log.epoch()?))
            .push(&mut batch, now, LAYOUT_KEY);
        self.log.append(&mut batch).await
    }

    async fn run_until(&mut self, is_done: impl Fn(&Outbox) -> bool) -> Result<(), ApiError> {
        let mut appending: Option<BoxFuture<'a, GroupResult>> = None;
        while appending.is_some() || !is_done(&self.outbox) {
            self.start_deliveries();
            self.mail.start_loads();
            let is_free = appending.is_none();
            let timer_pause = is_free.then(|| self.mail.pause()).flatten();
            let timers_due =
                timer_pause.map(|pause| self.timers_paused_until.max(Instant::now() + pause));
            let progress_due = match self.outbox.has_new_session() {
                true => Instant::now(),
                false => self.progress_due,
            };
            tokio::select! {
                Some((group, result)) = OptionFuture::from(appending.as_mut()) => {
                    appending = None;
                    self.finish_group(group, result)?;
                }
                Some(finished) = self.deliveries.join_next() => {
                    self.finish_delivery(finished.map_err(|_| ApiError::unavailable("the outbox"))?);
                }
                Some(commit) = self.commits.recv(), if is_free && !self.mail.has_swept_bucket() => {
                    appending = self.start_group(Some(commit))?;
                }
                Some(loaded) = self.mail.loads.join_next() => {
                    self.mail.finish_load(loaded.map_err(|_| ApiError::unavailable("the inbox"))??)?;
                }
                Some(()) = OptionFuture::from(timers_due.map(sleep_until)) => {
                    appending = self.start_group(None)?;
                }
                () = sleep_until(progress_due), if is_free && self.outbox.is_changed() => {
                    appending = self.start_group(None)?;
                }
                else => return Err(ApiError::unavailable("the shard")),
            }
        }
        Ok(())
    }

    /// Appends the timers that are due, `first` and the commits behind it, and the progress if that is due.
    fn start_group(
        &mut self,
        first: Option<(Commit, CommitReply)>,
    ) -> Result<Option<BoxFuture<'a, GroupResult>>, ApiError> {
        let (now, mutation) = (self.shard.now(), self.shard.node.mutation);
        let mut group = CommitGroup { mail: self.mail.begin_change()?, ..CommitGroup::default() };
        let (mut batch, mut all_outputs, mut output_bytes, mut next) =
            (BatchBuilder::new(), Vec::new(), 0, first);
        while let Some((
            Commit { records, outputs, handled, received, own_records, parked },
            done,
        )) = next
        {
            let accepted = self.check_room(&outputs).and_then(|()| {
                received.map_or(Ok(()), |batch| self.mail.receive(&mut group.mail, batch))
            });
            if let Err(error) = accepted {
                let _ = done.send(Err(error));
            } else {
                if let Some((actor, records)) = records {
                    group.decisions += 1;
                    let keeps_deltas = !mutation.is(DurableMutation::DeltasSupersede);
                    records.iter().for_each(|it| {
                        push_actor_record(&mut batch, now, &actor, it, keeps_deltas)
                    });
                }
                for OwnRecord { key, value } in own_records {
                    batch.push(
                        self.shard.latest_now(),
                        Some(key.as_bytes()),
                        value.as_deref(),
                        &[],
                    );
                }
                self.mail.mark_handled(&mut group.mail, handled);
                parked.into_iter().for_each(|it| self.mail.count_parked(&mut group.mail, it));
                output_bytes += outputs.iter().map(|(_, output)| output.bytes()).sum::<usize>();
                all_outputs.extend(outputs);
                group.waiting.push(done);
            }
            let has_room = batch.bytes() + output_bytes + group.mail.bytes < GROUP_BYTES;
            next = has_room.then(|| self.commits.try_recv().ok()).flatten();
        }
        group.mail.write(&mut batch, now);
        if self.is_progress_due() {
            self.outbox.forget_targets(|target| self.shard.node.is_deleted(target));
            let pending = self.outbox.progress(self.end);
            ShardRecord::Progress(pending.progress.clone()).push(&mut batch, now, PROGRESS_KEY);
            group.progress = Some(pending);
            (self.bytes_since_progress, self.progress_due) =
                (0, Instant::now() + PROGRESS_INTERVAL);
        }
        if !all_outputs.is_empty() {
            let outputs = self.outbox.number(all_outputs, now);
            let key = format!("{OUTBOX_KEY_PREFIX}{}", outputs.slot);
            let (value, timestamps) =
                (ShardRecord::Outputs(outputs.clone()).encode(), outputs.encode_timestamps());
            let header = timestamps.as_deref().map(|bytes| (TIMESTAMPS_HEADER, Some(bytes)));
            batch.push(now, Some(key.as_bytes()), Some(&value), header.as_slice());
            group.outputs = Some(outputs);
        }
        let is_late = mutation.is(DurableMutation::OutputsBeforeCommit);
        if let Some(outputs) = group.outputs.take_if(|_| is_late) {
            self.outbox.add(self.end, outputs);
        }
        let (Some(batch), log) = (batch.finish(), self.log) else { return Ok(None) };
        self.bytes_since_progress += batch.len();
        let append = async move {
            if is_late {
                sleep(Duration::from_millis(20)).await;
            }
            (
                group,
                log.partition.append(vec![batch]).await.map(|offsets| (offsets.start, offsets.end)),
            )
        };
        Ok(Some(append.boxed()))
    }

    fn is_progress_due(&self) -> bool {
        self.outbox.has_new_session()
            || self.bytes_since_progress >= PROGRESS_BYTES
            || self.outbox.is_changed() && Instant::now() >= self.progress_due
    }

    fn check_room(&self, outputs: &[RoutedOutput]) -> Result<(), ApiError> {
        if self.outbox.has_too_many_targets(outputs) {
            let message = "the actors have outputs for too many partitions; delete unused logs";
            return Err(ApiError::new(ErrorCode::PartitionsInvalid, message));
        }
        let Some(target) = self.outbox.full_target(outputs) else { return Ok(()) };
        let cause = self.failures.get(&target).map_or("it is slow", |it| &it.last.message);
        let target = self.describe(target);
        let message =
            format!("too many outputs wait for {target} ({cause}); nothing was committed");
        Err(ApiError::new(ErrorCode::Overloaded, message))
    }

    fn finish_group(
        &mut self,
        group: CommitGroup,
        result: Result<(Offset, Offset), FencedAppendError>,
    ) -> Result<(), ApiError> {
        let outcome = match result {
            Ok((base, end)) => {
                self.end = end;
                group.outputs.into_iter().for_each(|outputs| self.outbox.add(base, outputs));
                group.progress.into_iter().for_each(|saved| self.outbox.progress_saved(saved));
                self.mail.apply(group.mail)?;
                self.shard.counters().commits.add(group.decisions);
                self.shard.counters().outputs_waiting.set(self.outbox.len());
                Ok(())
            }
            Err(FencedAppendError::Refused(error)) => {
                group.progress.into_iter().for_each(|_| self.outbox.progress_refused());
                self.timers_paused_until = Instant::now() + REFUSAL_PAUSE;
                Err(error)
            }
            Err(FencedAppendError::Unknown(error)) => return Err(error),
        };
        for done in group.waiting {
            // The turn may have been cancelled.
            let _ = done.send(outcome.clone());
        }
        Ok(())
    }

    fn start_deliveries(&mut self) {
        let node = &self.shard.node;
        // Half of the time leaves room for the clocks and settings of other nodes.
        let lifetime_ms = i64::try_from(node.settings.producer_id_expiration.as_millis() / 2);
        let expired_before = self.shard.now().saturating_sub(lifetime_ms.unwrap_or(i64::MAX));
        let own_log = self.log.partition.id().log;
        let bytes_max = |target: PartitionId| {
            if target.log == own_log {
                return MESSAGES_BYTES_MAX;
            }
            let directory = node.shen.view().directory();
            let log = directory.log_by_number(target.log);
            log.map_or(0, |log| batch_bytes_max(&log.settings)).min(DELIVERY_BYTES_MAX)
        };
        while self.deliveries.len() < DELIVERIES_MAX
            && let Some((target, job)) = self.outbox.next_job(expired_before, bytes_max)
        {
            let failures = self.failures.get(&target).map_or(0, |it| it.count);
            self.deliveries.spawn(deliver(
                self.shard.actors(),
                self.log.clone(),
                target,
                job,
                failures,
            ));
        }
        self.shard.counters().outputs_waiting.set(self.outbox.len());
    }

    fn finish_delivery(&mut self, (target, result): FinishedDelivery) {
        let earlier = self.failures.remove(&target);
        let result = result.unwrap_or_else(|last| {
            let count = earlier.as_ref().map_or(0, |it| it.count) + 1;
            let cause = format!("outputs wait for {}: {last}", self.describe(target));
            if count % FAILURES_BETWEEN_REPORTS == FAILURES_BEFORE_REPORT {
                self.report(cause.clone());
            }
            let problem = self.shard.node.problems.report(OUTPUTS_QUEUE, cause);
            let problem = problem.continuing(earlier.map(|it| it.problem));
            self.failures.insert(target, DeliveryFailures { count, last, problem });
            DeliveryResult::Failed
        });
        let count = self.outbox.finish(target, result, self.shard.now());
        if result == DeliveryResult::LogDeleted {
            self.shard.counters().outputs_dropped.add(count);
            self.report(format!("{count} outputs are dropped, because their log was deleted"));
        } else {
            self.shard.counters().outputs_delivered.add(count);
        }
    }

    fn report(&self, problem: String) {
        tracing::warn!(shard = self.shard.number, "{problem}");
        self.shard.vitals.set_last_error(&problem);
    }

    fn describe(&self, target: PartitionId) -> String {
        match self.shard.node.shen.view().directory().log_by_number(target.log) {
            Some(log) => format!("partition {} of log '{}'", target.partition.0, log.name),
            None => format!("partition {} of log {}", target.partition.0, target.log.0),
        }
    }
}

fn push_actor_record(
    batch: &mut BatchBuilder,
    now: i64,
    actor: &ActorIdentity,
    record: &ActorRecord,
    keeps_deltas: bool,
) {
    let key = actor.as_str().as_bytes();
    match record.value.as_deref() {
        Some(value) if record.is_delta && keeps_deltas => batch.push_delta(now, key, value),
        value => batch.push(now, Some(key), value, &[]),
    }
}
