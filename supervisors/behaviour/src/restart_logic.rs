//! The decisions of a supervisor, as a state machine without actors and timers.
//!
//! [`RestartLogic::step`] takes an event of a child and returns the actions that the
//! supervisor must carry out. A child is identified by its position in start order.
//!
//! ```text
//!            Start            Started
//!   Down ───────────► Starting ──────► Running ─────────► Finished
//!    ▲ ▲                 │              │ ended, no restart
//!    │ │ DelayElapsed    │ failed       │ failed
//!    │ └──── Waiting ◄───┴──────────────┤────────────────► Quarantined
//!    │                                  │ a sibling failed
//!    └───── Stopping ◄─── StopPending ◄─┘
//! ```
//!
//! Invariants:
//!
//! - *One run at a time*: a child is started only from `Down`, and it reaches `Down` only
//!   after its previous run has ended.
//! - *Order*: under `one_for_all` and `rest_for_one`, children are stopped one at a time
//!   from the last to the first, and started one at a time from the first to the last. None
//!   is started while another one waits or stops.

use std::collections::BTreeMap;
use std::time::Duration;

use pyralog_env::MonotonicTime;

use crate::restart::RestartWindow;
use crate::{Backoff, ChildSpec, Restart, RestartStrategy, SupervisorSpec};

#[cfg(test)]
mod tests;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChildPhase {
    /// Not running. Starts as soon as the order allows it.
    Down,
    /// Not running. Starts after a delay.
    Waiting,
    Starting,
    Running,
    /// Running or starting. Will be told to stop, because a sibling failed.
    StopPending,
    /// Was told to stop.
    Stopping,
    /// Ended and will not be restarted.
    Finished,
    /// Failed too often and will not be restarted.
    Quarantined,
}

impl ChildPhase {
    /// The name that listings show.
    pub(crate) fn name(self) -> &'static str {
        match self {
            ChildPhase::Down => "down",
            ChildPhase::Waiting => "waiting",
            ChildPhase::Starting => "starting",
            ChildPhase::Running => "running",
            ChildPhase::StopPending | ChildPhase::Stopping => "stopping",
            ChildPhase::Finished => "finished",
            ChildPhase::Quarantined => "quarantined",
        }
    }

    fn is_alive(self) -> bool {
        use ChildPhase::{Running, Starting, StopPending, Stopping};
        matches!(self, Starting | Running | StopPending | Stopping)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExitKind {
    Normal,
    Abnormal,
    /// An operator has killed it. That leads neither to a quarantine nor to an escalation.
    Requested,
}

/// What happened to the child at a position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChildEvent {
    Started(u64),
    /// It did not start, and nothing of it is left.
    StartFailed(u64),
    /// It ended, and nothing of it is left.
    Ended(u64, ExitKind),
    /// Its restart delay is over.
    DelayElapsed(u64),
    /// It must stop and be removed.
    Remove(u64),
}

/// What the supervisor must do with the child at a position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SupervisorAction {
    Start(u64),
    Stop(u64),
    StartAfter(u64, Duration),
    /// The child has ended and will not come back.
    Remove(u64),
    Quarantine(u64),
    /// This failure exceeds the restart intensity: stop all children and fail.
    Escalate(u64),
}

#[derive(Debug)]
struct Child {
    phase: ChildPhase,
    restart: Restart,
    backoff: Backoff,
    quarantine_after: Option<u32>,
    /// Consecutive failures. Reset when the child has run long enough to be healthy.
    failures: u32,
    running_since: Option<MonotonicTime>,
    /// Added to a running supervisor and never started so far. If it does not start, the
    /// caller gets the error and there is no retry.
    is_new: bool,
    is_removed: bool,
}

/// The phases of one supervisor's children, and the rules by which they change.
#[derive(Debug)]
pub(crate) struct RestartLogic {
    strategy: RestartStrategy,
    /// Whether children that ended for good are removed instead of listed as finished.
    removes_finished: bool,
    window: RestartWindow,
    children: BTreeMap<u64, Child>,
    has_escalated: bool,
    actions: Vec<SupervisorAction>,
}

impl RestartLogic {
    pub(crate) fn new(spec: &SupervisorSpec) -> RestartLogic {
        RestartLogic {
            strategy: spec.strategy,
            removes_finished: spec.dynamic,
            window: RestartWindow::new(spec.intensity),
            children: BTreeMap::new(),
            has_escalated: false,
            actions: Vec::new(),
        }
    }

    /// Adds a child that runs already: it was started with its supervisor.
    pub(crate) fn add_running(&mut self, now: MonotonicTime, position: u64, spec: &ChildSpec) {
        let child = Child::new(ChildPhase::Running, spec);
        let child = Child { running_since: Some(now), is_new: false, ..child };
        self.children.insert(position, child);
    }

    /// Adds a child and starts it. Its position must be greater than all others.
    pub(crate) fn add(&mut self, position: u64, spec: &ChildSpec) -> Vec<SupervisorAction> {
        debug_assert!(self.children.last_key_value().is_none_or(|(last, _)| *last < position));
        self.children.insert(position, Child::new(ChildPhase::Down, spec));
        self.set_down(position);
        self.advance()
    }

    pub(crate) fn phase(&self, position: u64) -> Option<ChildPhase> {
        self.children.get(&position).map(|child| child.phase)
    }

    /// Returns the actions that follow from `event`, in the order in which they must be done.
    pub(crate) fn step(&mut self, now: MonotonicTime, event: ChildEvent) -> Vec<SupervisorAction> {
        if self.has_escalated {
            return Vec::new();
        }
        match event {
            ChildEvent::Started(position) => self.started(now, position),
            ChildEvent::StartFailed(position) => self.start_failed(now, position),
            ChildEvent::Ended(position, exit) => self.ended(now, position, exit),
            ChildEvent::DelayElapsed(position) => self.delay_elapsed(position),
            ChildEvent::Remove(position) => self.stop_and_remove(position),
        }
        self.advance()
    }

    fn started(&mut self, now: MonotonicTime, position: u64) {
        let Some(child) = self.children.get_mut(&position) else { return };
        child.running_since = Some(now);
        child.is_new = false;
        // In the phases StopPending and Stopping it must still stop.
        if child.phase == ChildPhase::Starting {
            child.phase = ChildPhase::Running;
        }
    }

    fn start_failed(&mut self, now: MonotonicTime, position: u64) {
        let Some(child) = self.children.get_mut(&position) else { return };
        child.running_since = None;
        match child.phase {
            ChildPhase::Starting if child.is_new => self.remove(position),
            ChildPhase::Starting if child.restart == Restart::Temporary => self.finish(position),
            ChildPhase::Starting => self.failed(now, position),
            ChildPhase::StopPending | ChildPhase::Stopping => self.stopped(position),
            _ => {}
        }
    }

    fn ended(&mut self, now: MonotonicTime, position: u64, exit: ExitKind) {
        let Some(child) = self.children.get_mut(&position) else { return };
        match (child.phase, child.restart, exit) {
            (ChildPhase::StopPending | ChildPhase::Stopping, _, _) => self.stopped(position),
            (ChildPhase::Running, Restart::Temporary, _) => self.finish(position),
            (ChildPhase::Running, Restart::Transient, ExitKind::Normal) => self.finish(position),
            (ChildPhase::Running, _, ExitKind::Requested) => {
                child.end_run(now);
                let delay = child.backoff.first;
                self.restart_after(position, delay);
            }
            (ChildPhase::Running, _, _) => self.failed(now, position),
            _ => {}
        }
    }

    fn delay_elapsed(&mut self, position: u64) {
        if self.phase(position) == Some(ChildPhase::Waiting) {
            self.set_down(position);
        }
    }

    fn stop_and_remove(&mut self, position: u64) {
        let Some(child) = self.children.get_mut(&position) else { return };
        child.is_removed = true;
        match child.phase {
            ChildPhase::Stopping => {}
            phase if phase.is_alive() => self.stop(position),
            _ => self.remove(position),
        }
    }

    /// The child ended and must be restarted, unless there were too many failures.
    fn failed(&mut self, now: MonotonicTime, position: u64) {
        let Some(child) = self.children.get_mut(&position) else { return };
        let failures = child.count_failure(now);
        if child.quarantine_after.is_some_and(|limit| failures >= limit) {
            child.phase = ChildPhase::Quarantined;
            return self.actions.push(SupervisorAction::Quarantine(position));
        }
        if child.quarantine_after.is_none() && !self.window.allows(now) {
            self.has_escalated = true;
            return self.actions.push(SupervisorAction::Escalate(position));
        }
        let delay = child.backoff.delay(failures);
        self.restart_after(position, delay);
    }

    fn restart_after(&mut self, position: u64, delay: Duration) {
        let Some(child) = self.children.get_mut(&position) else { return };
        child.phase = ChildPhase::Waiting;
        self.actions.push(SupervisorAction::StartAfter(position, delay));
        self.restart_siblings(position);
    }

    fn restart_siblings(&mut self, failed: u64) {
        if self.strategy == RestartStrategy::OneForOne {
            return;
        }
        for (position, child) in &mut self.children {
            if *position == failed || !self.strategy.restarts(failed, *position) {
                continue;
            }
            match child.phase {
                ChildPhase::Running | ChildPhase::Starting => child.phase = ChildPhase::StopPending,
                // Its work was for siblings that are restarted now, so it must be repeated.
                ChildPhase::Finished if child.restart == Restart::Transient => {
                    child.phase = ChildPhase::Down;
                }
                _ => {}
            }
        }
    }

    /// A child that had to stop has ended.
    fn stopped(&mut self, position: u64) {
        let Some(child) = self.children.get_mut(&position) else { return };
        child.running_since = None;
        match child.restart {
            _ if child.is_removed => self.remove(position),
            Restart::Temporary => self.finish(position),
            Restart::Permanent | Restart::Transient => self.set_down(position),
        }
    }

    fn finish(&mut self, position: u64) {
        if self.removes_finished {
            return self.remove(position);
        }
        if let Some(child) = self.children.get_mut(&position) {
            child.phase = ChildPhase::Finished;
        }
    }

    fn remove(&mut self, position: u64) {
        self.children.remove(&position);
        self.actions.push(SupervisorAction::Remove(position));
    }

    fn stop(&mut self, position: u64) {
        if let Some(child) = self.children.get_mut(&position) {
            child.phase = ChildPhase::Stopping;
            self.actions.push(SupervisorAction::Stop(position));
        }
    }

    fn start(&mut self, position: u64) {
        if let Some(child) = self.children.get_mut(&position) {
            child.phase = ChildPhase::Starting;
            self.actions.push(SupervisorAction::Start(position));
        }
    }

    /// Under `one_for_one` the child starts at once. `advance` would look at all siblings,
    /// which is slow with ten thousand connections.
    fn set_down(&mut self, position: u64) {
        if let Some(child) = self.children.get_mut(&position) {
            child.phase = ChildPhase::Down;
        }
        if self.strategy == RestartStrategy::OneForOne {
            self.start(position);
        }
    }

    /// Adds the next stop or start of children that depend on each other. Returns all actions.
    fn advance(&mut self) -> Vec<SupervisorAction> {
        if self.strategy != RestartStrategy::OneForOne && !self.has_escalated {
            let is_stopping = self.first_in(ChildPhase::Stopping).is_some();
            let is_starting = self.first_in(ChildPhase::Waiting).is_some()
                || self.first_in(ChildPhase::Starting).is_some();
            match (self.last_in(ChildPhase::StopPending), self.first_in(ChildPhase::Down)) {
                (Some(pending), _) if !is_stopping => self.stop(pending),
                (None, Some(down)) if !is_stopping && !is_starting => self.start(down),
                _ => {}
            }
        }
        std::mem::take(&mut self.actions)
    }

    fn first_in(&self, phase: ChildPhase) -> Option<u64> {
        self.children.iter().find(|(_, child)| child.phase == phase).map(|(position, _)| *position)
    }

    fn last_in(&self, phase: ChildPhase) -> Option<u64> {
        self.children.iter().rfind(|(_, child)| child.phase == phase).map(|(position, _)| *position)
    }
}

impl Child {
    fn new(phase: ChildPhase, spec: &ChildSpec) -> Child {
        Child {
            phase,
            restart: spec.restart,
            backoff: spec.backoff,
            quarantine_after: spec.quarantine_after,
            failures: 0,
            running_since: None,
            is_new: true,
            is_removed: false,
        }
    }

    fn end_run(&mut self, now: MonotonicTime) {
        let uptime = self.running_since.take().map(|since| now.since(since));
        if uptime.is_some_and(|uptime| self.backoff.is_healthy_after(uptime)) {
            self.failures = 0;
        }
    }

    fn count_failure(&mut self, now: MonotonicTime) -> u32 {
        self.end_run(now);
        self.failures = self.failures.saturating_add(1);
        self.failures
    }
}
