//! Starting and stopping children, and reacting to their ends.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ractor::{ActorCell, SupervisionEvent};
use tokio::sync::oneshot;

use super::child_run::{ChildRun, RunArguments, StartResult};
use super::message::RunEvent;
use super::{ChildSlot, InternalEvent, StartChildError, SupervisorState};
use crate::registry::ChildEntry;
use crate::restart_logic::{ChildEvent, ChildPhase, ExitKind, SupervisorAction};
use crate::spec::ObserveFn;
use crate::{ChildContext, ChildSpec, ReportKind, SupervisorReport, Vitals};

/// The wait for the supervision event of a child that has ended. An actor that has ended before it
/// was linked sends none.
const EXIT_EVENT_TIMEOUT: Duration = Duration::from_secs(5);

impl SupervisorState {
    /// Starts a child of the specification and waits until it runs.
    pub(super) async fn start_initial_child(
        &mut self,
        spec: ChildSpec,
    ) -> Result<(), StartChildError> {
        let path = self.registry.path_of(&spec.id);
        if self.registry.position_of(&spec.id).is_some() {
            return Err(StartChildError::AlreadyExists(path));
        }
        let position = self.add_slot(&spec, false);
        let (start_reply, started) = oneshot::channel();
        self.start_run(position, Some(start_reply));
        let reason = match started.await {
            Ok(Ok((cell, observe))) => {
                self.logic.add_running(self.tree.clock.monotonic(), position, &spec);
                self.record_start(position, cell, observe);
                return Ok(());
            }
            Ok(Err(reason)) => reason,
            Err(_) => "the task that starts it has ended".to_owned(),
        };
        self.report(position, ReportKind::Failed, Some(reason.clone()));
        self.children.remove(&position);
        self.registry.remove(position);
        Err(StartChildError::Failed { path, reason })
    }

    pub(super) fn add_slot(&mut self, spec: &ChildSpec, was_added: bool) -> u64 {
        let position = self.next_position;
        self.next_position += 1;
        self.registry.add(position, spec);
        let slot = ChildSlot {
            spec: spec.clone(),
            generation: 0,
            run: None,
            cell: None,
            was_added,
            has_started_before: false,
            start_reply: None,
            stop_replies: Vec::new(),
        };
        self.children.insert(position, slot);
        position
    }

    /// Starts a new run. The result goes to `start_reply`, or comes back as a message.
    fn start_run(&mut self, position: u64, start_reply: Option<oneshot::Sender<StartResult>>) {
        let Some(child) = self.children.get_mut(&position) else { return };
        debug_assert!(child.cell.is_none(), "one run at a time");
        let generation = self.tree.generation.fetch_add(1, Ordering::Relaxed) + 1;
        let vitals = Vitals::default();
        let path: Arc<str> = self.registry.path_of(&child.spec.id).into();
        let child_registry =
            child.spec.is_supervisor().then(|| self.registry.nested(position, &path));
        self.registry.update(position, |entry| {
            entry.phase = ChildPhase::Starting;
            entry.generation = generation;
            entry.vitals = vitals.clone();
            entry.is_restart_requested = Arc::default();
            entry.registry = child_registry.clone();
        });
        // None means that this supervisor is being killed.
        let Some(subtree) = self.subtree.upgrade() else { return };
        let (supervisor, registry) = (self.myself.get_cell(), self.registry.clone());
        let context = ChildContext { supervisor, generation, path, vitals, registry, position };
        child.generation = generation;
        child.run = Some(ChildRun::spawn(RunArguments {
            spec: child.spec.clone(),
            context,
            tree: self.tree.clone(),
            subtree,
            child_registry,
            supervisor: self.myself.clone(),
            start_reply,
        }));
    }

    fn record_start(&mut self, position: u64, cell: ActorCell, observe: ObserveFn) {
        let Some(child) = self.children.get_mut(&position) else { return };
        let is_restart = std::mem::replace(&mut child.has_started_before, true);
        child.cell = Some(cell.clone());
        if let Some(reply) = child.start_reply.take() {
            let _ = reply.send(Ok(cell.clone()));
        }
        self.registry.update(position, |entry| {
            entry.phase = ChildPhase::Running;
            entry.restarts += u64::from(is_restart);
            entry.cell = Some(cell);
            entry.observe = Some(observe);
        });
        self.report(position, ReportKind::Started, None);
    }

    /// Stores how a child ended, until its task reports that nothing of it is left.
    pub(super) fn on_supervision_event(&mut self, event: &SupervisionEvent) {
        let (actor, exit, reason) = match event {
            SupervisionEvent::ActorFailed(actor, error) => {
                (actor, ExitKind::Abnormal, error.to_string())
            }
            SupervisionEvent::ActorTerminated(actor, _, reason) => {
                let reason = reason.clone().unwrap_or_else(|| "stopped".to_owned());
                // ractor gives these two reasons for an actor that did not stop by itself.
                let was_killed = reason == "killed" || reason == "actor_task_cancelled";
                let exit = if was_killed { ExitKind::Abnormal } else { ExitKind::Normal };
                (actor, exit, reason)
            }
            _ => return,
        };
        let actor = actor.get_id();
        self.exits.insert(actor, (exit, reason));
        if let Some(position) = self.postponed_ends.get(&actor) {
            // The event holds the actor's state, so the next run must wait for a later message.
            self.send_after(*position, Duration::ZERO, RunEvent::EndedAgain(actor));
        }
    }

    pub(super) fn on_run_event(&mut self, position: u64, event: RunEvent) {
        match event {
            RunEvent::Started(cell, observe) => {
                self.record_start(position, cell, observe);
                self.step(position, ChildEvent::Started(position));
            }
            RunEvent::StartFailed(reason) => self.on_start_failed(position, reason),
            RunEvent::Ended if self.postpone_end(position) => {}
            RunEvent::EndedAgain(actor) if self.postponed_ends.remove(&actor).is_none() => {}
            RunEvent::Ended | RunEvent::EndedAgain(_) => self.on_ended(position),
            RunEvent::DelayElapsed => self.step(position, ChildEvent::DelayElapsed(position)),
        }
    }

    fn on_start_failed(&mut self, position: u64, reason: String) {
        self.clear_run(position);
        // In other phases the start was cancelled and did not fail.
        if self.shutdown.is_none() && self.logic.phase(position) == Some(ChildPhase::Starting) {
            if let Some(child) = self.children.get_mut(&position)
                && let Some(reply) = child.start_reply.take()
            {
                let path = self.registry.path_of(&child.spec.id);
                let _ = reply.send(Err(StartChildError::Failed { path, reason: reason.clone() }));
            }
            self.record_failure(position, reason);
        }
        self.step(position, ChildEvent::StartFailed(position));
    }

    /// A supervision event can arrive after a message that was sent later: an interrupted sender hides
    /// all later entries of its queue. Returns true if the end of this child waits for that event.
    fn postpone_end(&mut self, position: u64) -> bool {
        let cell = self.children.get(&position).and_then(|child| child.cell.as_ref());
        let Some(actor) = cell.map(ActorCell::get_id) else { return false };
        if self.exits.contains_key(&actor) {
            return false;
        }
        self.postponed_ends.insert(actor, position);
        self.send_after(position, EXIT_EVENT_TIMEOUT, RunEvent::EndedAgain(actor));
        true
    }

    fn on_ended(&mut self, position: u64) {
        let cell = self.clear_run(position);
        let exit = cell.and_then(|cell| self.exits.remove(&cell.get_id()));
        let is_requested =
            |entry: &mut ChildEntry| entry.is_restart_requested.load(Ordering::Acquire);
        let (exit, reason) = match self.registry.update(position, is_requested) {
            Some(true) => (ExitKind::Requested, "killed on request".to_owned()),
            _ => exit.unwrap_or_else(|| (ExitKind::Abnormal, "ended without a reason".to_owned())),
        };
        let should_run =
            self.shutdown.is_none() && self.logic.phase(position) == Some(ChildPhase::Running);
        if should_run && exit != ExitKind::Normal {
            self.record_failure(position, reason);
        } else {
            self.report(position, ReportKind::Stopped, Some(reason));
        }
        self.step(position, ChildEvent::Ended(position, exit));
    }

    /// Drops the references to a run that has ended.
    fn clear_run(&mut self, position: u64) -> Option<ActorCell> {
        self.registry.update(position, |entry| {
            (entry.cell, entry.observe, entry.registry) = (None, None, None);
        });
        let child = self.children.get_mut(&position)?;
        child.run = None;
        child.cell.take()
    }

    fn record_failure(&mut self, position: u64, reason: String) {
        self.registry.update(position, |entry| entry.last_error = Some(reason.clone()));
        self.report(position, ReportKind::Failed, Some(reason));
    }

    /// Passes the event to `restart_logic` and performs its actions. During a shutdown all
    /// children are stopped anyway, so there is nothing to decide.
    pub(super) fn step(&mut self, position: u64, event: ChildEvent) {
        if self.shutdown.is_some() {
            return;
        }
        let actions = self.logic.step(self.tree.clock.monotonic(), event);
        self.update_phase(position);
        self.perform(actions);
    }

    pub(super) fn perform(&mut self, actions: Vec<SupervisorAction>) {
        for action in actions {
            match action {
                SupervisorAction::Start(position) => self.start_run(position, None),
                SupervisorAction::Stop(position) => self.stop(position),
                SupervisorAction::StartAfter(position, delay) => self.start_after(position, delay),
                SupervisorAction::Remove(position) => self.remove(position),
                SupervisorAction::Quarantine(position) => {
                    self.update_phase(position);
                    self.report(position, ReportKind::Quarantined, self.last_error(position));
                }
                SupervisorAction::Escalate(position) => self.escalate(position),
            }
        }
    }

    fn update_phase(&self, position: u64) {
        if let Some(phase) = self.logic.phase(position) {
            self.registry.update(position, |entry| entry.phase = phase);
        }
    }

    pub(super) fn stop(&mut self, position: u64) {
        self.update_phase(position);
        let Some(child) = self.children.get_mut(&position) else { return };
        if let Some(run) = &mut child.run {
            tokio::spawn(run.stop(&child.spec));
        }
    }

    fn start_after(&mut self, position: u64, delay: Duration) {
        self.update_phase(position);
        self.report(position, ReportKind::Restarting, Some(format!("after {delay:?}")));
        self.send_after(position, delay, RunEvent::DelayElapsed);
    }

    /// Sends an event of the child's current run to this supervisor.
    fn send_after(&self, position: u64, delay: Duration, event: RunEvent) {
        let Some(child) = self.children.get(&position) else { return };
        let (generation, myself) = (child.generation, self.myself.clone());
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            let _ =
                myself.send_message(InternalEvent::Child { position, generation, event }.into());
        });
    }

    fn remove(&mut self, position: u64) {
        self.registry.remove(position);
        let Some(child) = self.children.remove(&position) else { return };
        for reply in child.stop_replies {
            let _ = reply.send(true);
        }
        if let Some(reply) = child.start_reply {
            let path = self.registry.path_of(&child.spec.id);
            let reason = "it was stopped while it started".to_owned();
            let _ = reply.send(Err(StartChildError::Failed { path, reason }));
        }
    }

    pub(super) fn report(&self, position: u64, kind: ReportKind, reason: Option<String>) {
        let Some(child) = self.children.get(&position) else { return };
        let (path, generation) = (self.registry.path_of(&child.spec.id), child.generation);
        let at = self.tree.clock.monotonic();
        self.tree.reports.publish(SupervisorReport { path, kind, generation, reason, at });
    }

    pub(super) fn last_error(&self, position: u64) -> Option<String> {
        self.registry.update(position, |entry| entry.last_error.clone()).flatten()
    }
}
