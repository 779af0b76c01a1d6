//! A coordinator after its log is replayed: the state machine, the append queue, and the callers
//! that wait for responses.

use super::{CoordinatorArguments, CoordinatorCall, CoordinatorMessage};
use crate::append_queue::AppendQueue;
use crate::coordinator_slot::overloaded;
use crate::group_log::{GROUPS_LOG, GroupLog, LogNumbers};
use crate::protocol::GroupError;
use crate::state_machine::{
    CallerId, CoordinatorEffect, CoordinatorInput, CoordinatorTime, GroupCoordinator, GroupResponse,
};
use crate::stored_state::ReplayedLog;
use crate::transactions::Transactions;
use pyralog_env::MonotonicTime;
use pyralog_model::{ApiError, LogNumber, PartitionId};
use pyralog_shen::FencedAppendError;
use ractor::ActorRef;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, JoinSet};

pub(super) struct RunningCoordinator {
    arguments: CoordinatorArguments,
    log: Arc<dyn GroupLog>,
    /// Distinguishes the appends of this coordinator from those of earlier ones.
    term: u64,
    myself: ActorRef<CoordinatorMessage>,
    state_machine: GroupCoordinator,
    append_queue: AppendQueue,
    callers: HashMap<CallerId, oneshot::Sender<Result<GroupResponse, GroupError>>>,
    next_caller: u64,
    /// The logs at the time of the last `LogsChanged`.
    log_numbers: LogNumbers,
    /// The deleted logs that still have offsets, and since when this coordinator has missed them.
    missing_since: BTreeMap<LogNumber, MonotonicTime>,
    next_tick: Option<NextTick>,
    /// When the starts of the partitions are looked up next.
    next_lookup: MonotonicTime,
    /// These send markers, lease ids and look up log starts. The next coordinator repeats what they leave undone.
    tasks: JoinSet<()>,
}

/// A task that sends `Tick` at a given time.
struct NextTick {
    at: MonotonicTime,
    task: JoinHandle<()>,
}

impl Drop for NextTick {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl RunningCoordinator {
    pub(super) fn new(
        arguments: &CoordinatorArguments,
        (log, term): (Arc<dyn GroupLog>, u64),
        replayed: ReplayedLog,
        myself: ActorRef<CoordinatorMessage>,
    ) -> RunningCoordinator {
        let (settings, entropy) = (&arguments.settings, &arguments.entropy);
        let ReplayedLog { state, bytes } = replayed;
        let now = current_time(arguments);
        let state_machine =
            GroupCoordinator::new(Arc::clone(settings), Arc::clone(entropy), state, now)
                .with_number(arguments.number);
        let mut running = RunningCoordinator {
            arguments: arguments.clone(),
            log,
            term,
            myself,
            state_machine,
            append_queue: AppendQueue::new(&settings.limits, bytes),
            callers: HashMap::new(),
            next_caller: 0,
            log_numbers: LogNumbers::default(),
            missing_since: BTreeMap::new(),
            next_tick: None,
            next_lookup: now.monotonic + settings.retention_check_interval,
            tasks: JoinSet::new(),
        };
        running.start_append();
        running.schedule_tick();
        running
    }

    /// False once another node may coordinate these groups.
    pub(super) fn is_led(&self) -> bool {
        self.log.is_led()
    }

    pub(super) fn call(&mut self, call: CoordinatorCall) {
        if call.request.writes() && self.append_queue.is_full() {
            // The caller may have stopped waiting.
            let _ = call.response.send(Err(overloaded()));
            return;
        }
        let caller = CallerId(self.next_caller);
        self.next_caller += 1;
        self.callers.insert(caller, call.response);
        self.step(CoordinatorInput::Request { caller, request: call.request });
    }

    pub(super) fn completed(&mut self, term: u64, input: CoordinatorInput) {
        if term == self.term {
            self.step(input);
        }
    }

    pub(super) fn tick(&mut self) {
        self.next_tick = None;
        let (now, logs) = (self.arguments.clock.monotonic(), Arc::clone(&self.arguments.logs));
        if now >= self.next_lookup && logs.stores_expired_offsets() {
            self.next_lookup = now + self.arguments.settings.retention_check_interval;
            let (positions, to_search) = (self.state_machine.positions(), Arc::clone(&logs));
            self.start_task(|_| async move {
                CoordinatorInput::EmptyRuns(to_search.empty_runs(positions).await)
            });
            let partitions = self.state_machine.partitions();
            self.start_task(|_| async move {
                CoordinatorInput::LogStarts(logs.log_starts(partitions).await)
            });
        }
        self.step(CoordinatorInput::Tick);
    }

    /// # Errors
    /// It is not known whether the records were appended. The actor must end, and the next one
    /// replays the log.
    pub(super) fn appended(
        &mut self,
        term: u64,
        appended: Result<u64, FencedAppendError>,
    ) -> Result<(), ApiError> {
        if term != self.term {
            return Ok(());
        }
        let base_offset = match appended {
            Ok(base_offset) => Some(base_offset),
            Err(FencedAppendError::Refused(error)) => {
                self.arguments.vitals.set_last_error(&error.to_string());
                None
            }
            Err(FencedAppendError::Unknown(error)) => return Err(error),
        };
        let outcome = self.append_queue.appended(base_offset);
        if let Some(before) = outcome.truncate_before {
            self.truncate_log(before);
        }
        self.step(CoordinatorInput::Written { writes: outcome.writes, stored: outcome.stored });
        Ok(())
    }

    /// Deletes the offsets of deleted logs that can no longer be restored. A new log with the name of a
    /// deleted one has another number, and does not inherit its offsets.
    pub(super) fn logs_changed(&mut self) {
        let logs = &self.arguments.logs;
        // If even the log of the groups is missing, the directory is not complete yet.
        if logs.log_number(GROUPS_LOG).is_none() {
            return;
        }
        let log_numbers = Arc::clone(&self.arguments.log_numbers.borrow());
        let previous = std::mem::replace(&mut self.log_numbers, log_numbers);
        let exists = |name: &str, number: Option<LogNumber>| {
            // `self.log_numbers` may be older than a commit, so ask the directory itself.
            let (present, has_number) = (logs.log_number(name), number.is_some());
            match number.or_else(|| previous.get(name).copied()) {
                Some(number) => present.is_some_and(|it| {
                    it == number
                        || has_number
                            && logs.inherited_end(PartitionId::new(it.0, 0), number) != Ok(None)
                }),
                None => present.is_some(),
            }
        };
        let topics = self.state_machine.topics().into_iter();
        let deleted = topics.filter(|(name, log)| !exists(name, *log));
        let mut deleted: BTreeSet<_> = deleted.map(|(name, log)| (name.to_owned(), log)).collect();
        let (now, retention) =
            (current_time(&self.arguments).monotonic, logs.deleted_log_retention());
        let since = |log| (log, self.missing_since.get(&log).copied().unwrap_or(now));
        self.missing_since = deleted.iter().filter_map(|(_, log)| *log).map(since).collect();
        deleted.retain(|(_, log)| {
            log.is_none_or(|log| now.since(self.missing_since[&log]) >= retention)
        });
        if !deleted.is_empty() {
            self.step(CoordinatorInput::LogsDeleted(deleted));
        }
    }

    pub(super) fn update_vitals(&self) {
        let vitals = &self.arguments.vitals;
        vitals.set_detail("groups", self.state_machine.groups().to_string());
        vitals.set_detail("members", self.state_machine.members().to_string());
        vitals.set_detail("callers_waiting", self.callers.len().to_string());
        vitals.set_detail("state_bytes", self.state_machine.stored().bytes().to_string());
        vitals.set_detail("log_bytes", self.append_queue.log_bytes().to_string());
    }

    fn step(&mut self, input: CoordinatorInput) {
        let mut effects = Vec::new();
        let now = current_time(&self.arguments);
        // A client may subscribe to a log right after its creation, before `LogsChanged` arrives.
        let catalog = CoordinatorInput::Catalog(self.arguments.logs.catalog());
        self.state_machine.step(now, catalog, &mut effects);
        self.state_machine.step(now, input, &mut effects);
        for effect in effects {
            match effect {
                CoordinatorEffect::Write { id, records } => self.append_queue.push(id, &records),
                CoordinatorEffect::SendMarkers { name, marker, participants } => {
                    self.start_task(|transactions| async move {
                        transactions.deliver_markers(marker, participants).await;
                        CoordinatorInput::MarkersWritten { name, transaction: marker.transaction }
                    })
                }
                CoordinatorEffect::ReportTimeout(name) => tracing::warn!(
                    transactional_id = ?name,
                    "a transaction has timed out and is aborted; restart its producer if that hangs"
                ),
                CoordinatorEffect::ReportEviction(name) => {
                    tracing::warn!(
                        group = ?name,
                        "an idle group and its offsets are deleted, because its coordinator is nearly full"
                    );
                    self.arguments.slot.evictions.fetch_add(1, Ordering::Relaxed);
                    self.arguments.slot.last_eviction.send_replace(Some((now.monotonic, name)));
                }
                CoordinatorEffect::LeaseIds(last) => self.start_task(|transactions| async move {
                    CoordinatorInput::IdsLeased(transactions.lease_ids(&last).await)
                }),
                CoordinatorEffect::Respond { caller, response } => {
                    // Another node may have changed the groups since the log was lost. The caller gets
                    // an error when its channel is dropped.
                    if let Some(channel) = self.callers.remove(&caller)
                        && self.log.is_led()
                    {
                        // The caller may have stopped waiting.
                        let _ = channel.send(response);
                    }
                }
            }
        }
        self.start_append();
        self.schedule_tick();
    }

    fn start_task<F>(&mut self, task: impl FnOnce(Transactions) -> F)
    where
        F: Future<Output = CoordinatorInput> + Send + 'static,
    {
        let Some(task) = self.arguments.transactions.clone().map(task) else { return };
        while self.tasks.try_join_next().is_some() {}
        let (myself, term) = (self.myself.clone(), self.term);
        self.tasks.spawn(async move {
            let _ = myself.cast(CoordinatorMessage::Completed(term, task.await));
        });
    }

    /// Appends the queued records, unless an append is in progress.
    fn start_append(&mut self) {
        let Some(records) = self.append_queue.next(self.state_machine.stored()) else { return };
        let (log, term) = (Arc::clone(&self.log), self.term);
        let append_lock = Arc::clone(&self.arguments.slot.append_lock);
        let (myself, now) = (self.myself.clone(), self.arguments.clock.wall());
        let are_decisions = self.append_queue.is_appending_decisions();
        // This task does not end with the actor: the next actor must see the append completed.
        tokio::spawn(async move {
            let _guard = append_lock.lock().await;
            let appended = match are_decisions {
                true => log.append_decisions(records, now).await,
                false => log.append(records, now).await,
            };
            let _ = myself.cast(CoordinatorMessage::Appended(term, appended));
        });
    }

    fn schedule_tick(&mut self) {
        let Some(next) = self.state_machine.next_deadline() else { return };
        // A tick that is too early does nothing and schedules the next one.
        if self.next_tick.as_ref().is_some_and(|tick| tick.at <= next) {
            return;
        }
        let delay = next.since(self.arguments.clock.monotonic());
        let myself = self.myself.clone();
        let task = tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            let _ = myself.cast(CoordinatorMessage::Tick);
        });
        self.next_tick = Some(NextTick { at: next, task });
    }

    fn truncate_log(&self, before: u64) {
        let log = Arc::clone(&self.log);
        let append_lock = Arc::clone(&self.arguments.slot.append_lock);
        let vitals = self.arguments.vitals.clone();
        tokio::spawn(async move {
            let _guard = append_lock.lock().await;
            // After an error, the next checkpoint truncates the log.
            if let Err(error) = log.truncate_before(before).await {
                vitals.set_last_error(&error.to_string());
                tracing::warn!(before, %error, "the log of the groups was not truncated");
            }
        });
    }
}

fn current_time(
    CoordinatorArguments { clock, logs, .. }: &CoordinatorArguments,
) -> CoordinatorTime {
    CoordinatorTime { monotonic: clock.monotonic(), wall: logs.retention_time(clock.wall()) }
}
