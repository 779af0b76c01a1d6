//! Group commit and the outbox of a shard. One append is in flight; the decisions that arrive
//! meanwhile go into the next batch.

use super::Shard;
use super::delivery::{FinishedDelivery, deliver};
use super::log::ShardLog;
use crate::actors::BATCH_BYTES_MAX;
use crate::history::ActorRecord;
use crate::mutation::DurableMutation;
use crate::outbox::{DeliveryResult, Outbox, PendingProgress};
use crate::output::{RoutedOutput, batch_bytes_max};
use crate::record::{
    OUTBOX_KEY_PREFIX, OutboxProgress, OutputsRecord, PROGRESS_KEY, START_KEY, ShardRecord,
    TIMESTAMPS_HEADER, malformed,
};
use crate::{ActorIdentity, OUTPUTS_BYTES_MAX, STATE_BYTES_MAX};
use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture};
use pyralog_model::{ApiError, BatchBuilder, ErrorCode, Offset, PartitionId};
use pyralog_shen::FencedAppendError;
use std::collections::HashMap;
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

/// A batch takes no further decision once it has this size.
const GROUP_BYTES: usize = 1 << 20;
// The last decision has a state, a reply cache and outputs. The progress takes less than 2 MiB.
const _: () =
    assert!(GROUP_BYTES + 2 * STATE_BYTES_MAX + OUTPUTS_BYTES_MAX + (2 << 20) <= BATCH_BYTES_MAX);
/// The progress is saved after this many bytes of commits. A start reads at most that much.
const PROGRESS_BYTES: usize = 1 << 20;
/// The progress is also saved this long after a delivery.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The deliveries of a shard that are in flight at the same time.
const DELIVERIES_MAX: usize = 256;
/// The largest batch of outputs.
const DELIVERY_BYTES_MAX: usize = 1 << 20;
/// A delivery is reported after this many failures in a row. They take longer than a failover.
const FAILURES_BEFORE_REPORT: u32 = 12;
/// Further reports follow about once a minute.
const FAILURES_BETWEEN_REPORTS: u32 = 120;

/// A decision that waits for its commit.
pub(super) struct Commit {
    pub(super) actor: ActorIdentity,
    pub(super) record: ActorRecord,
    pub(super) outputs: Vec<RoutedOutput>,
    /// After an error nothing was stored. It is dropped if the outcome is unknown.
    pub(super) done: oneshot::Sender<Result<(), ApiError>>,
}

/// Each turn has at most one commit in this channel, and the mailbox bounds the turns.
pub(super) type CommitSender = mpsc::UnboundedSender<Commit>;

pub(super) struct ShardCommitter<'a> {
    shard: &'a Shard,
    log: &'a ShardLog,
    commits: mpsc::UnboundedReceiver<Commit>,
    outbox: Outbox,
    deliveries: JoinSet<FinishedDelivery>,
    /// The targets whose last deliveries failed: how many, and the last error.
    failures: HashMap<PartitionId, (u32, ApiError)>,
    /// The end of the committed records.
    end: Offset,
    bytes_since_progress: usize,
    progress_due: Instant,
}

/// The contents of the append in flight.
#[derive(Default)]
struct CommitGroup {
    waiting: Vec<oneshot::Sender<Result<(), ApiError>>>,
    outputs: Option<OutputsRecord>,
    progress: Option<PendingProgress>,
}

type GroupResult = (CommitGroup, Result<(Offset, Offset), FencedAppendError>);

impl<'a> ShardCommitter<'a> {
    /// Commits the barrier, and reads the outputs that are not delivered.
    pub(super) async fn start(
        shard: &'a Shard,
        log: &'a ShardLog,
    ) -> Result<(ShardCommitter<'a>, CommitSender), ApiError> {
        let mutation = shard.node.mutation;
        if !mutation.is(DurableMutation::ReadBeforeBarrier) {
            let mut batch = BatchBuilder::new();
            push(&mut batch, shard.now(), START_KEY, &ShardRecord::Start);
            let appended =
                log.partition.append(vec![batch.finish().expect("it has a record")]).await;
            appended
                .map_err(|(FencedAppendError::Refused(it) | FencedAppendError::Unknown(it))| it)?;
        }
        let saved = log.find(PROGRESS_KEY, 1).await?;
        let mut progress =
            match saved.first().map(|value| ShardRecord::decode(value)).transpose()? {
                Some(ShardRecord::Progress(progress)) => progress,
                Some(_) => return Err(malformed("the progress of the outbox has another type")),
                None => OutboxProgress::default(),
            };
        if mutation.is(DurableMutation::SessionForgotten) {
            progress.targets.iter_mut().for_each(|target| target.session = None);
        }
        let mut outbox = Outbox::new(&progress);
        let end =
            log.read_outputs(progress.from, |offset, record| outbox.add(offset, record)).await?;
        if log.may_have_lost_records_after(PROGRESS_KEY).await? {
            outbox.end_sessions();
        }
        let (sender, commits) = mpsc::unbounded_channel();
        let committer = ShardCommitter {
            shard,
            log,
            commits,
            outbox,
            deliveries: JoinSet::new(),
            failures: HashMap::new(),
            end,
            // Short runs would never save the progress, and each start would read more.
            bytes_since_progress: PROGRESS_BYTES,
            progress_due: Instant::now() + PROGRESS_INTERVAL,
        };
        Ok((committer, sender))
    }

    /// Runs until an append has an unknown outcome.
    pub(super) async fn run(mut self) -> Result<Infallible, ApiError> {
        let mut appending: Option<BoxFuture<'a, GroupResult>> = None;
        loop {
            self.start_deliveries();
            let is_free = appending.is_none();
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
                Some(commit) = self.commits.recv(), if is_free => {
                    appending = self.start_group(Some(commit));
                }
                () = sleep_until(progress_due), if is_free && self.outbox.is_changed() => {
                    appending = self.start_group(None);
                }
                else => return Err(ApiError::unavailable("the shard")),
            }
        }
    }

    /// Appends `first` and the commits behind it, and the progress if that is due.
    fn start_group(&mut self, first: Option<Commit>) -> Option<BoxFuture<'a, GroupResult>> {
        let (now, mutation) = (self.shard.now(), self.shard.node.mutation);
        let (mut batch, mut group) = (BatchBuilder::new(), CommitGroup::default());
        let (mut all_outputs, mut output_bytes, mut next) = (Vec::new(), 0, first);
        while let Some(Commit { actor, record, outputs, done }) = next {
            if let Err(error) = self.check_room(&outputs) {
                let _ = done.send(Err(error));
            } else {
                let key = actor.as_str().as_bytes();
                match record.is_delta && !mutation.is(DurableMutation::DeltasSupersede) {
                    true => batch.push_delta(now, key, &record.value),
                    false => batch.push(now, Some(key), Some(&record.value), &[]),
                }
                output_bytes += outputs.iter().map(|(_, output)| output.bytes()).sum::<usize>();
                all_outputs.extend(outputs);
                group.waiting.push(done);
            }
            let has_room = batch.bytes() + output_bytes < GROUP_BYTES;
            next = has_room.then(|| self.commits.try_recv().ok()).flatten();
        }
        if self.is_progress_due() {
            self.outbox.forget_targets(|target| self.shard.node.is_deleted(target));
            let pending = self.outbox.progress(self.end);
            push(&mut batch, now, PROGRESS_KEY, &ShardRecord::Progress(pending.progress.clone()));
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
        let (batch, log) = (batch.finish()?, self.log);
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
        Some(append.boxed())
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
        let cause = self.failures.get(&target).map_or("it is slow", |(_, error)| &error.message);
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
                self.shard.counters().commits.add(group.waiting.len());
                self.shard.counters().outputs_waiting.set(self.outbox.len());
                Ok(())
            }
            Err(FencedAppendError::Refused(error)) => {
                group.progress.into_iter().for_each(|_| self.outbox.progress_refused());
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
        let bytes_max = |target: PartitionId| {
            let directory = node.shen.view().directory();
            let log = directory.log_by_number(target.log);
            log.map_or(0, |log| batch_bytes_max(&log.settings)).min(DELIVERY_BYTES_MAX)
        };
        while self.deliveries.len() < DELIVERIES_MAX
            && let Some((target, job)) = self.outbox.next_job(expired_before, bytes_max)
        {
            let failures = self.failures.get(&target).map_or(0, |(count, _)| *count);
            self.deliveries.spawn(deliver(node.clone(), target, job, failures));
        }
        self.shard.counters().outputs_waiting.set(self.outbox.len());
    }

    fn finish_delivery(&mut self, (target, result): FinishedDelivery) {
        let failures = self.failures.remove(&target).map_or(0, |(count, _)| count) + 1;
        let result = result.unwrap_or_else(|error| {
            if failures % FAILURES_BETWEEN_REPORTS == FAILURES_BEFORE_REPORT {
                self.report(format!("outputs wait for {}: {error}", self.describe(target)));
            }
            self.failures.insert(target, (failures, error));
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

fn push(batch: &mut BatchBuilder, now: i64, key: &str, record: &ShardRecord) {
    batch.push(now, Some(key.as_bytes()), Some(&record.encode()), &[]);
}
