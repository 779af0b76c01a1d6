//! The committed outputs of a shard that are not delivered yet.
//!
//! A shard numbers its outputs for each *target*, a partition of another log. The number is the
//! sequence number in a producer session, so the target stores a repeated append once. The session
//! is in a durable `Progress` record before it is used. Each target has one append in flight.
//!
//! After a restart, the shard may split the outputs into different batches. The target answers
//! `sequence-gap` to a batch that it has stored in part, and the shard then halves the batch. If
//! the target refuses even a single output, it has lost records, which can happen without fsync.
//! The shard then searches the target for its outputs, and sends the rest under a new session.
//!
//! A target can also be a shard. Its outputs are then encoded messages, and `inbox` recognises repeats.
//!
//! The shard's own log can lose records too, by a restore or an unclean recovery. A target may then
//! know the next numbers already, and would drop new outputs as repeats. So new outputs get a new
//! session.

use crate::output::RoutedOutput;
use crate::record::{OutboxProgress, OutputRun, OutputsRecord, StoredOutput, TargetProgress};
use pyralog_model::{Offset, PartitionId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

#[cfg(test)]
mod tests;

/// A target accepts no further outputs while this many bytes wait for it.
const TARGET_BYTES_MAX: usize = 4 << 20;
/// The same limit for all targets of a shard.
const OUTBOX_BYTES_MAX: usize = 16 << 20;
/// The maximum number of targets of a shard, because one `Progress` record lists all of them.
const TARGETS_MAX: usize = 20_000;

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    targets: BTreeMap<PartitionId, TargetQueue>,
    /// The targets that wait for their next job, in round-robin order.
    ready: VecDeque<PartitionId>,
    /// The slot of each `Outputs` record that is not fully delivered, and its undelivered count.
    records: BTreeMap<Offset, (u32, usize)>,
    slots: SlotPool,
    /// The slots of delivered records. They are free once the progress is saved.
    released: Vec<u32>,
    outputs: usize,
    bytes: usize,
    /// True if the progress has changed since it was saved.
    is_changed: bool,
    /// True if a target waits until its new session is saved.
    has_new_session: bool,
}

#[derive(Debug, Default)]
struct TargetQueue {
    /// The number of the first output in `waiting`.
    delivered: u64,
    waiting: VecDeque<WaitingOutput>,
    bytes: usize,
    session: Option<u64>,
    is_session_saved: bool,
    /// The number of the first output that needs a new session.
    session_end: Option<u64>,
    /// True if the target is in `ready`, or has a job in flight.
    is_scheduled: bool,
    /// Limits the outputs in the next batch, while the shard probes how many the target has stored.
    batch_max: Option<usize>,
    /// True if the target refused a single output as out of order.
    has_gap: bool,
    /// True if the target may have the next outputs without knowing the session.
    needs_search: bool,
    /// When the target last confirmed the session, in milliseconds since 1970.
    confirmed_at: i64,
}

#[derive(Debug)]
struct WaitingOutput {
    record: Offset,
    timestamp: i64,
    output: StoredOutput,
}

/// Allocates the slots, the numbers in the keys of `Outputs` records. Low slots are used first, so
/// that the compacted log has few keys.
#[derive(Debug, Default)]
struct SlotPool {
    /// How many records use each slot.
    users: Vec<u32>,
    free: BTreeSet<u32>,
}

/// The next step for a target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DeliveryJob {
    /// Get a producer id.
    NewSession,
    /// Append these outputs, each with its timestamp.
    Append { session: u64, first: u64, outputs: Vec<(i64, StoredOutput)> },
    /// Count the outputs from `first` on that the target has stored. None is older than `since`.
    Search { session: u64, first: u64, since: i64 },
}

/// The result of a [`DeliveryJob`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DeliveryResult {
    Session(u64),
    /// The target appended this many outputs.
    Appended(usize),
    /// The target had already stored this many outputs.
    Duplicate(usize),
    /// The target refused a batch of this many outputs as out of order.
    Gap(usize),
    /// The search found this many outputs.
    Found(usize),
    /// Try again.
    Failed,
    LogDeleted,
}

/// A snapshot of the progress whose append is in flight.
#[derive(Debug)]
pub(crate) struct PendingProgress {
    pub(crate) progress: OutboxProgress,
    released: usize,
}

impl Outbox {
    /// Restores the outbox from a saved progress. The caller must then `add` the records from
    /// `progress.from` on.
    pub(crate) fn new(progress: &OutboxProgress) -> Outbox {
        let targets =
            progress.targets.iter().map(|&TargetProgress { target, delivered, session }| {
                let queue =
                    TargetQueue { delivered, session, is_session_saved: true, ..<_>::default() };
                (target, queue)
            });
        Outbox { targets: targets.collect(), ..Outbox::default() }
    }

    /// The number of undelivered outputs.
    pub(crate) fn len(&self) -> usize {
        self.outputs
    }

    /// The offset of the first record with undelivered outputs.
    pub(crate) fn oldest_record(&self) -> Option<Offset> {
        self.records.keys().next().copied()
    }

    /// The target that has no room for these outputs, if there is one. A group commit may exceed
    /// the limits by its own size.
    pub(crate) fn full_target(&self, outputs: &[RoutedOutput]) -> Option<PartitionId> {
        let mut targets = outputs.iter().map(|(target, _)| *target);
        if self.bytes >= OUTBOX_BYTES_MAX && !outputs.is_empty() {
            return self.targets.iter().max_by_key(|(_, queue)| queue.bytes).map(|(id, _)| *id);
        }
        targets
            .find(|target| self.targets.get(target).is_some_and(|it| it.bytes >= TARGET_BYTES_MAX))
    }

    /// True if these outputs name a new target, and the shard has too many.
    pub(crate) fn has_too_many_targets(&self, outputs: &[RoutedOutput]) -> bool {
        self.targets.len() >= TARGETS_MAX
            && outputs.iter().any(|(target, _)| !self.targets.contains_key(target))
    }

    /// Numbers the outputs of the next group commit and returns their record. The outbox changes
    /// only in `add`, so a refused append consumes no numbers.
    pub(crate) fn number(&self, outputs: Vec<RoutedOutput>, timestamp: i64) -> OutputsRecord {
        let mut by_target = BTreeMap::<PartitionId, Vec<StoredOutput>>::new();
        for (target, output) in outputs {
            by_target.entry(target).or_default().push(output);
        }
        let runs = by_target.into_iter().map(|(target, outputs)| {
            let first = self.targets.get(&target).map_or(0, TargetQueue::next_number);
            OutputRun { target, first, outputs }
        });
        OutputsRecord { slot: self.slots.lowest_free(), timestamp, runs: runs.collect() }
    }

    /// Adds the outputs of a committed record, except those that are delivered. `offset` must not
    /// be after the record.
    pub(crate) fn add(&mut self, offset: Offset, record: OutputsRecord) {
        let mut added = 0;
        for OutputRun { target, first, outputs } in record.runs {
            let new = || TargetQueue { delivered: first, ..TargetQueue::default() };
            let queue = self.targets.entry(target).or_insert_with(new);
            let delivered = queue.next_number().saturating_sub(first) as usize;
            for output in outputs.into_iter().skip(delivered) {
                added += 1;
                queue.bytes += output.bytes();
                self.bytes += output.bytes();
                let timestamp = record.timestamp;
                queue.waiting.push_back(WaitingOutput { record: offset, timestamp, output });
            }
            self.mark_if_ready(target);
        }
        if added > 0 {
            self.outputs += added;
            self.slots.acquire(record.slot);
            self.records.insert(offset, (record.slot, added));
        }
    }

    /// Ends the current sessions after the outputs that were added so far. Later outputs get new
    /// sessions.
    pub(crate) fn end_sessions(&mut self) {
        for queue in self.targets.values_mut().filter(|queue| queue.session.is_some()) {
            queue.session_end = Some(queue.next_number());
            self.is_changed |= queue.drop_ended_session();
        }
    }

    /// Searches each target for the waiting outputs before they are sent. A tiered log that was restored has its
    /// records, but no sessions.
    pub(crate) fn search_before_sending(&mut self) {
        for queue in self.targets.values_mut() {
            queue.needs_search = queue.session.is_some() && !queue.waiting.is_empty();
        }
    }

    /// Returns the next job of a target that has none in flight. A target may have forgotten a
    /// session that was last used before `expired_before`. `bytes_max` gives the batch limit of a
    /// target.
    pub(crate) fn next_job(
        &mut self,
        expired_before: i64,
        bytes_max: impl Fn(PartitionId) -> usize,
    ) -> Option<(PartitionId, DeliveryJob)> {
        let target = self.ready.pop_front()?;
        let queue = &self.targets[&target];
        let Some(session) = queue.session else { return Some((target, DeliveryJob::NewSession)) };
        let (first, committed_at) = (queue.delivered, queue.waiting[0].timestamp);
        if queue.has_gap
            || queue.needs_search
            || committed_at.max(queue.confirmed_at) < expired_before
        {
            let since = committed_at.min(queue.waiting[0].output.timestamp.unwrap_or(i64::MAX));
            return Some((target, DeliveryJob::Search { session, first, since }));
        }
        let (mut outputs, mut room) = (Vec::new(), bytes_max(target));
        let outputs_max = queue.batch_max.unwrap_or(usize::MAX).min(queue.waiting_in_session());
        for waiting in queue.waiting.iter().take(outputs_max) {
            if waiting.output.bytes() > room && !outputs.is_empty() {
                break;
            }
            room = room.saturating_sub(waiting.output.bytes());
            outputs.push((
                waiting.output.timestamp.unwrap_or(waiting.timestamp),
                waiting.output.clone(),
            ));
        }
        Some((target, DeliveryJob::Append { session, first, outputs }))
    }

    /// Applies the result of a target's job. Returns the number of outputs that left the outbox.
    pub(crate) fn finish(
        &mut self,
        target: PartitionId,
        result: DeliveryResult,
        now: i64,
    ) -> usize {
        let queue = self.targets.get_mut(&target).expect("a target with a job has a queue");
        queue.is_scheduled = false;
        let mut count = 0;
        match result {
            DeliveryResult::Session(session) => {
                (queue.session, queue.is_session_saved) = (Some(session), false);
                queue.session_end = None;
                (self.is_changed, self.has_new_session) = (true, true);
                queue.confirmed_at = now;
            }
            DeliveryResult::Appended(outputs) => {
                (count, queue.batch_max, queue.confirmed_at) = (outputs, None, now);
            }
            DeliveryResult::Duplicate(outputs) => count = outputs,
            DeliveryResult::Gap(1) => queue.has_gap = true,
            DeliveryResult::Gap(outputs) => queue.batch_max = Some(outputs / 2),
            DeliveryResult::Found(outputs) => {
                queue.needs_search = false;
                if std::mem::take(&mut queue.has_gap) && outputs == 0 {
                    queue.session = None;
                }
                (count, queue.confirmed_at) = (outputs.min(queue.waiting_in_session()), now);
            }
            DeliveryResult::Failed => {}
            DeliveryResult::LogDeleted => count = queue.waiting.len(),
        }
        self.remove_first(target, count);
        self.mark_if_ready(target);
        count
    }

    /// Forgets the idle targets whose logs are deleted.
    pub(crate) fn forget_targets(&mut self, is_deleted: impl Fn(PartitionId) -> bool) {
        self.targets.retain(|target, queue| !queue.waiting.is_empty() || !is_deleted(*target));
    }

    /// True if the progress differs from the saved one.
    pub(crate) fn is_changed(&self) -> bool {
        self.is_changed
    }

    /// True if deliveries wait for the next `Progress` record.
    pub(crate) fn has_new_session(&self) -> bool {
        self.has_new_session
    }

    /// The current progress. `end` is the offset after the last record that was added.
    pub(crate) fn progress(&mut self, end: Offset) -> PendingProgress {
        (self.is_changed, self.has_new_session) = (false, false);
        let from = self.oldest_record().unwrap_or(end);
        let targets = self.targets.iter().map(|(&target, queue)| TargetProgress {
            target,
            delivered: queue.delivered,
            session: queue.session,
        });
        let progress = OutboxProgress { from, targets: targets.collect() };
        PendingProgress { progress, released: self.released.len() }
    }

    /// Notes that the progress is committed.
    pub(crate) fn progress_saved(&mut self, saved: PendingProgress) {
        self.released.drain(..saved.released).for_each(|slot| self.slots.release(slot));
        for TargetProgress { target, session, .. } in saved.progress.targets {
            if let Some(queue) = self.targets.get_mut(&target).filter(|it| it.session == session) {
                queue.is_session_saved = true;
                self.mark_if_ready(target);
            }
        }
    }

    /// Notes that the append of the progress was refused.
    pub(crate) fn progress_refused(&mut self) {
        self.is_changed = true;
    }

    fn mark_if_ready(&mut self, target: PartitionId) {
        let queue = self.targets.get_mut(&target).expect("the target has a queue");
        let waits_for_progress = queue.session.is_some() && !queue.is_session_saved;
        if !queue.waiting.is_empty() && !queue.is_scheduled && !waits_for_progress {
            queue.is_scheduled = true;
            self.ready.push_back(target);
        }
    }

    fn remove_first(&mut self, target: PartitionId, count: usize) {
        let queue = self.targets.get_mut(&target).expect("the target has a queue");
        for WaitingOutput { record, output, .. } in queue.waiting.drain(..count) {
            queue.delivered += 1;
            queue.bytes -= output.bytes();
            self.bytes -= output.bytes();
            self.outputs -= 1;
            self.is_changed = true;
            let (slot, remaining) = self.records.get_mut(&record).expect("an output has a record");
            *remaining -= 1;
            if *remaining == 0 {
                self.released.push(*slot);
                self.records.remove(&record);
            }
        }
        queue.drop_ended_session();
    }
}

impl TargetQueue {
    fn next_number(&self) -> u64 {
        self.delivered + self.waiting.len() as u64
    }

    /// The number of waiting outputs that may use the current session.
    fn waiting_in_session(&self) -> usize {
        self.session_end.map_or(self.waiting.len(), |end| (end - self.delivered) as usize)
    }

    /// Returns true if the last output of the session is delivered.
    fn drop_ended_session(&mut self) -> bool {
        let has_ended = self.session_end.take_if(|end| *end <= self.delivered).is_some();
        if has_ended {
            (self.session, self.batch_max, self.has_gap) = (None, None, false);
        }
        has_ended
    }
}

impl SlotPool {
    fn lowest_free(&self) -> u32 {
        self.free.first().copied().unwrap_or(self.users.len() as u32)
    }

    fn acquire(&mut self, slot: u32) {
        while self.users.len() <= slot as usize {
            self.free.insert(self.users.len() as u32);
            self.users.push(0);
        }
        self.users[slot as usize] += 1;
        self.free.remove(&slot);
    }

    fn release(&mut self, slot: u32) {
        self.users[slot as usize] -= 1;
        if self.users[slot as usize] == 0 {
            self.free.insert(slot);
        }
    }
}
