//! The stored queues of a shard: their loads, their fenced writes, and their parked records.

use super::parked_map::{ParkedMap, count_change};
use super::records::{QueueGeneration, StateKey, StateRecord, StoredQueue, WritePosition};
use super::requests::{QueueReport, QueueRequest, ShardReply};
use super::state::{ShardState, does_not_read};
use crate::memory::{FairShare, PerBudget};
use crate::queue::QueueTime;
use crate::queue::stored::{Parked, QueueState};
use pyralog_bugs::ClusterBug;
use pyralog_model::{ApiError, ErrorCode};
use std::collections::BTreeMap;

/// The most parked records in one reply or write.
pub(crate) const KEYS_PER_MESSAGE: usize = 50_000;

/// The queues of a group in one log, by partition.
pub(super) type LogQueues = BTreeMap<u32, StoredQueue>;

/// The parked records of all queues.
#[derive(Debug, Default)]
pub(super) struct ParkedKeys {
    pub(super) by_generation: BTreeMap<QueueGeneration, ParkedMap>,
    /// The generations without a queue. Their keys are deleted in the background.
    abandoned: Vec<QueueGeneration>,
    pub(super) last_generation: QueueGeneration,
    bytes: PerBudget<usize>,
    pub(super) fair_share: FairShare,
}

impl ParkedKeys {
    pub(super) fn set(&mut self, generation: QueueGeneration, offset: u64, parked: Option<Parked>) {
        let keys = self.by_generation.entry(generation).or_default();
        count_change(&mut self.bytes, keys.set(offset, parked), parked);
        if keys.is_empty() {
            self.by_generation.remove(&generation);
        }
    }

    pub(super) fn abandon(&mut self, generation: QueueGeneration) {
        self.abandoned.extend(self.by_generation.contains_key(&generation).then_some(generation));
    }

    /// Where a queue holds more than its fair share.
    pub(super) fn is_memory_full(&self, generation: QueueGeneration) -> PerBudget<bool> {
        let bytes = self.by_generation.get(&generation).map(ParkedMap::bytes);
        self.fair_share.is_exceeded_by(bytes.unwrap_or_default())
    }

    fn of(&self, generation: QueueGeneration, from: u64) -> impl Iterator<Item = (u64, Parked)> {
        self.by_generation.get(&generation).into_iter().flat_map(move |keys| keys.iter_from(from))
    }

    /// Counts only the offsets before `end`.
    pub(super) fn report(
        &self,
        now: QueueTime,
        log: &str,
        (partition, generation, state): (u32, QueueGeneration, &QueueState),
        end: u64,
    ) -> QueueReport {
        let QueueState { log: log_number, epoch, next, ref unfinished, counts, ref gaps } = *state;
        let is_evicted = state.is_evicted();
        let next = if is_evicted { 0 } else { next.min(end) };
        let mut report = QueueReport {
            log: log.to_owned(),
            partition,
            generation,
            log_number,
            epoch,
            next,
            start: next,
            first_due: next,
            counts,
            gaps: gaps.clone(),
            is_evicted,
            ..Default::default()
        };
        if is_evicted {
            return report;
        }
        for run in unfinished.iter().filter(|run| run.start < end) {
            let length = run.offsets().end.min(end) - run.start;
            report.start = report.start.min(run.start);
            match run.death {
                Some(_) => report.dying += length,
                None => {
                    (report.due, report.first_due) =
                        (report.due + length, report.first_due.min(run.start))
                }
            }
        }
        let is_dying = |offset: u64| {
            let run = unfinished.get(unfinished.partition_point(|run| run.offsets().end <= offset));
            run.is_some_and(|run| run.start <= offset)
        };
        for (offset, parked) in
            self.of(generation, 0).filter(|(offset, _)| *offset < end && !is_dying(*offset))
        {
            if parked == Parked::DEAD {
                report.dead += 1;
                continue;
            }
            report.start = report.start.min(offset);
            match parked.due_ms() <= now.wall.earliest.0 {
                true => {
                    (report.due, report.first_due) = (report.due + 1, report.first_due.min(offset))
                }
                false => report.delayed += 1,
            }
        }
        report
    }
}

impl ShardState {
    pub(crate) fn bytes(&self) -> PerBudget<usize> {
        self.parked.bytes
    }

    pub(crate) fn set_fair_share(&mut self, share: FairShare) {
        self.parked.fair_share = share;
    }

    /// Deletes some keys of deleted or reset queues.
    pub(crate) fn sweep(&mut self) {
        let Some(&generation) = self.parked.abandoned.last() else { return };
        let offsets = Vec::from_iter(self.parked.of(generation, 0).take(KEYS_PER_MESSAGE));
        if offsets.len() < KEYS_PER_MESSAGE {
            self.parked.abandoned.pop();
        }
        for (offset, _) in offsets {
            self.parked.set(generation, offset, None);
            self.unsaved.push(StateKey::parked(generation, offset, None));
        }
    }

    /// Each log for dead letters, with each log whose letters its group has written.
    pub(crate) fn sources_of_letters(&self) -> Vec<(String, String)> {
        let mut found = Vec::new();
        for group in self.groups.values() {
            let Some(target) = &group.settings.dead_log else { continue };
            for (log, queues) in &group.logs {
                if queues.values().any(|it| it.state.counts.dead_letters > 0) {
                    found.push((target.to_string(), log.clone()));
                }
            }
        }
        found
    }

    /// The queues with dying records: group, log and partition.
    pub(crate) fn queues_with_letters(&self) -> Vec<(String, String, u32)> {
        let has_letters =
            |state: &QueueState| state.unfinished.iter().any(|run| run.death.is_some());
        let earlier = self.earlier.iter().filter(|(_, state)| has_letters(state));
        let mut found = Vec::from_iter(
            earlier.map(|((name, log, partition, _), _)| (name.clone(), log.clone(), *partition)),
        );
        for (name, group) in &self.groups {
            for (log, queues) in &group.logs {
                let dying = queues.iter().filter(|(_, it)| has_letters(&it.state));
                found.extend(dying.map(|(partition, _)| (name.clone(), log.clone(), *partition)));
            }
        }
        found
    }

    /// The group must read the log.
    pub(super) fn replace_queue(
        &mut self,
        name: &str,
        log: &str,
        partition: u32,
        state: QueueState,
    ) {
        self.parked.last_generation += 1;
        let queue = StoredQueue {
            generation: self.parked.last_generation,
            position: WritePosition::default(),
            state,
        };
        self.unsaved.push(record_of(name, log, partition, &queue));
        let queues = self
            .groups
            .get_mut(name)
            .and_then(|it| it.logs.get_mut(log))
            .expect("the caller has found the log");
        if let Some(old) = queues.insert(partition, queue) {
            self.parked.abandon(old.generation);
        }
    }

    fn report_queue(
        &self,
        now: QueueTime,
        name: &str,
        log: &str,
        key: (u32, QueueGeneration),
        end: u64,
    ) -> Option<QueueReport> {
        let (partition, generation) = key;
        let current = self.groups.get(name)?.logs.get(log)?.get(&partition);
        let state = match current.filter(|it| it.generation == generation) {
            Some(queue) => &queue.state,
            None => self.earlier.get(&(name.to_owned(), log.to_owned(), partition, generation))?,
        };
        Some(self.parked.report(now, log, (partition, generation, state), end))
    }

    pub(super) fn handle_queue(
        &mut self,
        now: QueueTime,
        name: &str,
        log: String,
        partition: u32,
        request: QueueRequest,
    ) -> Result<ShardReply, ApiError> {
        if let QueueRequest::Report { generation, end } = request {
            let report = self.report_queue(now, name, &log, (partition, generation), end);
            return report.map(ShardReply::Report).ok_or_else(fenced);
        }
        if let QueueRequest::Load { .. } = request
            && !self
                .group(name)?
                .logs
                .get(&log)
                .ok_or_else(|| does_not_read(name, &log))?
                .contains_key(&partition)
        {
            self.replace_queue(name, &log, partition, QueueState::default());
        }
        let group = self.groups.get_mut(name).ok_or_else(fenced)?;
        let queue =
            group.logs.get_mut(&log).and_then(|it| it.get_mut(&partition)).ok_or_else(fenced)?;
        let is_memory_full = self.parked.is_memory_full(queue.generation);
        match request {
            QueueRequest::Load { writer, .. } => {
                queue.position.writer = writer;
                self.unsaved.push(record_of(name, &log, partition, queue));
                let (position, state, group) =
                    (queue.position, queue.state.clone(), group.stored.clone());
                let earlier = self.earlier_queues(name, &log, partition..=partition);
                let earlier =
                    earlier.map(|(_, generation, state)| (generation, state.log)).collect();
                Ok(ShardReply::Loaded { group, position, state, earlier })
            }
            QueueRequest::Switch { position, to } if position == queue.position => {
                let is_added = queue.state.next > 0 && to.is_none();
                self.check_room_for_earlier(is_added.into())?;
                self.switch_queue(name, &log, partition, to);
                Ok(ShardReply::Done)
            }
            QueueRequest::ListParked { position, from } if position == queue.position => {
                Ok(ShardReply::Parked(
                    self.parked.of(queue.generation, from).take(KEYS_PER_MESSAGE).collect(),
                ))
            }
            QueueRequest::Check(position) if position == queue.position => {
                Ok(ShardReply::Current { group: group.stored.clone(), is_memory_full })
            }
            QueueRequest::Write { position, .. } if position == queue.position => {
                Ok(ShardReply::Written { is_memory_full })
            }
            QueueRequest::Write { position, changes, state }
                if position
                    == WritePosition {
                        sequence: queue.position.sequence + 1,
                        ..queue.position
                    }
                    || ClusterBug::OldShareLeaderWrites.is_planted() =>
            {
                for (offset, parked) in changes {
                    self.parked.set(queue.generation, offset, parked);
                    self.unsaved.push(StateKey::parked(queue.generation, offset, parked));
                }
                queue.position = position;
                if let Some(state) = state {
                    queue.state = state;
                }
                self.unsaved.push(record_of(name, &log, partition, queue));
                let is_memory_full = self.parked.is_memory_full(queue.generation);
                Ok(ShardReply::Written { is_memory_full })
            }
            _ => Err(fenced()),
        }
    }
}

pub(super) fn record_of(name: &str, log: &str, partition: u32, queue: &StoredQueue) -> StateRecord {
    StateKey::Queue(name.to_owned(), log.to_owned(), partition).with(queue)
}

fn fenced() -> ApiError {
    ApiError::new(
        ErrorCode::Fenced,
        "the queue has another leader, or was reset, deleted or restored",
    )
}
