//! The coordinator with its append queue and its log, through all its restarts.

use super::{Event, GroupSimulation, SentRequest, moment};
use crate::checker::CheckResult;
use crate::rng::SimRng;
use pyralog_env::MonotonicTime;
use pyralog_env::sim::SimEntropy;
use pyralog_groups::{
    AppendQueue, CallerId, CoordinatorEffect, CoordinatorInput, CoordinatorTime,
    EncodedGroupRecord, GroupCoordinator, GroupError, GroupLimits, GroupMutation, GroupSettings,
    LogReplay, ReplayedLog,
};
use pyralog_model::LogNumber;
use std::sync::Arc;
use std::time::Duration;

pub(super) struct Broker {
    settings: Arc<GroupSettings>,
    mutation: Option<GroupMutation>,
    /// The number of the current start. Events for earlier starts are ignored.
    pub(super) process_id: u64,
    pub(super) machine: GroupCoordinator,
    pub(super) journal: AppendQueue,
    pub(super) log: SimulatedLog,
    pub(super) in_flight: Option<Vec<EncodedGroupRecord>>,
    caller_next: u64,
    pub(super) alarm: Option<MonotonicTime>,
    /// The number of the standalone client's log when the coordinator last looked.
    pub(super) listed: Option<LogNumber>,
}

impl Broker {
    pub(super) fn new(
        rng: &SimRng,
        mutation: Option<GroupMutation>,
        now: CoordinatorTime,
    ) -> Broker {
        let limits = GroupLimits { checkpoint_bytes_min: 6_000, ..GroupLimits::default() };
        let settings = Arc::new(GroupSettings {
            initial_rebalance_delay: Duration::from_millis(rng.below(2) * 300),
            consumer_session_timeout: super::consumers::TIMEOUT,
            limits,
            ..GroupSettings::default()
        });
        let log = SimulatedLog::default();
        let folded = log.fold(None).expect("an empty log can be read");
        let entropy = Arc::new(SimEntropy::new(rng.next()));
        let machine = GroupCoordinator::new(Arc::clone(&settings), entropy, folded.state, now);
        Broker {
            journal: AppendQueue::new(&settings.limits, 0).with_mutation(mutation),
            machine: machine.with_mutation(mutation),
            settings,
            mutation,
            process_id: 0,
            log,
            in_flight: None,
            caller_next: 0,
            alarm: None,
            listed: None,
        }
    }

    /// A crash, and a start from the log.
    pub(super) fn restart(&mut self, rng: &SimRng, now: CoordinatorTime) -> Result<bool, String> {
        let in_flight = self.in_flight.take();
        let torn = in_flight.is_some_and(|records| self.log.tear(rng, records));
        let folded = self.log.fold(self.mutation)?;
        let entropy = Arc::new(SimEntropy::new(rng.next()));
        let settings = Arc::clone(&self.settings);
        self.journal =
            AppendQueue::new(&settings.limits, folded.bytes).with_mutation(self.mutation);
        let machine = GroupCoordinator::new(settings, entropy, folded.state, now);
        self.machine = machine.with_mutation(self.mutation);
        self.process_id += 1;
        self.alarm = None;
        self.listed = None;
        Ok(torn)
    }
}

impl GroupSimulation {
    /// Delivers a request to the coordinator.
    pub(super) fn on_request(&mut self, sent_request: SentRequest) -> CheckResult {
        self.tally.requests += 1;
        let caller = CallerId(self.broker.caller_next);
        self.broker.caller_next += 1;
        self.pending_requests.insert(caller, (sent_request.sender, sent_request.number));
        self.checker.on_request(self.now, sent_request.number, &sent_request.request);
        self.step(CoordinatorInput::Request { caller, request: sent_request.request })
    }

    /// Completes the append in progress.
    pub(super) fn on_append_done(&mut self, process_id: u64) -> CheckResult {
        if process_id != self.broker.process_id {
            return Ok(());
        }
        let outcome = if self.is_quiet { 99 } else { self.rng.below(100) };
        if outcome == 0 {
            return self.crash();
        }
        let Some(records) = self.broker.in_flight.take() else { return Ok(()) };
        let stored = outcome > 6;
        let base = stored.then(|| self.broker.log.append(records));
        let count = if stored { &mut self.tally.appends } else { &mut self.tally.refused_appends };
        *count += 1;
        let decided = self.broker.journal.appended(base);
        if let Some(before) = decided.truncate_before {
            self.broker.log.trim(before);
            self.tally.checkpoints += 1;
        }
        self.step(CoordinatorInput::Written { writes: decided.writes, stored: decided.stored })
    }

    pub(super) fn alarm(&mut self, process_id: u64) -> CheckResult {
        if process_id != self.broker.process_id {
            return Ok(());
        }
        self.broker.alarm = None;
        let (set, before) = (self.broker.machine.timers(), self.broker.machine.timers_fired());
        self.step(CoordinatorInput::Tick)?;
        self.checker.ticked(set as u64, self.broker.machine.timers_fired() - before)
    }

    /// Requests that were waiting get no response after the restart.
    pub(super) fn crash(&mut self) -> CheckResult {
        self.tally.crashes += 1;
        let torn = self.broker.restart(&self.rng, moment(self.now))?;
        self.tally.torn += u64::from(torn);
        self.checker.crashed();
        for (sender, number) in std::mem::take(&mut self.pending_requests).into_values() {
            let away = pyralog_model::ApiError::unavailable("the coordinator");
            self.send_back(sender, number, Err(GroupError::Unavailable(away)));
        }
        let (process_id, look) = (self.broker.process_id, self.millis(20));
        self.after(look, Event::LogsChanged { process_id });
        self.start_append();
        Ok(())
    }

    pub(super) fn step(&mut self, input: CoordinatorInput) -> CheckResult {
        let mut effects = Vec::new();
        self.broker.machine.step(moment(self.now), input, &mut effects);
        for effect in effects {
            match effect {
                CoordinatorEffect::Write { id, records } => self.broker.journal.push(id, &records),
                CoordinatorEffect::ReportEviction(_) => {}
                CoordinatorEffect::SendMarkers { .. }
                | CoordinatorEffect::LeaseIds(_)
                | CoordinatorEffect::ReportTimeout(_) => {
                    unreachable!("this simulation has no transactions")
                }
                CoordinatorEffect::Respond { caller, response: answer } => {
                    let (sender, number) = self
                        .pending_requests
                        .remove(&caller)
                        .ok_or("a request got two responses")?;
                    let answer = self.hide_deleted_offsets(answer);
                    self.checker.on_response(number, &answer, &mut self.tally)?;
                    self.send_back(sender, number, answer);
                }
            }
        }
        self.start_append();
        Ok(())
    }

    /// Appends waiting records and sets the timer.
    fn start_append(&mut self) {
        let process_id = self.broker.process_id;
        if let Some(records) = self.broker.journal.next(self.broker.machine.stored()) {
            self.broker.in_flight = Some(records);
            let slow = !self.is_quiet && self.rng.percent(5);
            let latency = self.millis(if slow { 3_000 } else { 20 });
            self.after(latency, Event::Decided { process_id });
        }
        let Some(next) = self.broker.machine.next_deadline() else { return };
        if self.broker.alarm.is_none_or(|alarm| next < alarm) {
            self.broker.alarm = Some(next);
            self.at(next.max(self.now), Event::Alarm { process_id });
        }
    }
}

/// The log of the coordinator. It can refuse appends, lose the end of an append in a crash, and
/// have its start removed.
#[derive(Debug, Default)]
pub(super) struct SimulatedLog {
    start: u64,
    records: Vec<EncodedGroupRecord>,
}

impl SimulatedLog {
    pub(super) fn append(&mut self, records: Vec<EncodedGroupRecord>) -> u64 {
        let base = self.start + self.records.len() as u64;
        self.records.extend(records);
        base
    }

    /// A crash during an append. None, some or all of the records are stored.
    pub(super) fn tear(&mut self, rng: &SimRng, mut records: Vec<EncodedGroupRecord>) -> bool {
        let all = records.len() as u64;
        let kept = [0, all, rng.below(all + 1)][rng.below(3) as usize];
        records.truncate(kept as usize);
        self.append(records);
        kept > 0 && kept < all
    }

    pub(super) fn trim(&mut self, before: u64) {
        self.records.drain(..(before - self.start) as usize);
        self.start = before;
    }

    /// Replays all records.
    pub(super) fn fold(&self, mutation: Option<GroupMutation>) -> Result<ReplayedLog, String> {
        let mut fold = LogReplay::new(self.start).with_mutation(mutation);
        for record in &self.records {
            fold.apply(&record.key, record.value.as_deref()).map_err(|error| error.to_string())?;
        }
        fold.finish().map_err(|error| error.to_string())
    }
}
