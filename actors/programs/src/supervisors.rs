//! A `defsupervisor` is a supervisor of `pyralog_behaviour`, with the same strategies and limits.
//!
//! A supervisor that no other one starts is a child of the program. When it gives up, the program
//! starts again from its top level.

use crate::execution::{Execution, run_slice};
use crate::lock;
use crate::process::{ActorProcess, NameTenure, ProcessSignal};
use crate::running::{ProgramCode, RunningProgram};
use pyralog_batuta::{
    ChildDeclaration, ChildRestart, FUEL_SLICE, Machine, MachineLimits, ProgramEffect, RunResult,
    SupervisorStrategy, Value,
};
use pyralog_behaviour::{
    ChildContext, ChildSpec, Restart, RestartIntensity, SupervisorMessage, SupervisorSpec,
};
use ractor::{ActorRef, SpawnErr};
use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinHandle;

/// The maximum number of supervisors in one tree. The limit also catches cyclic declarations.
const SUPERVISORS_MAX: usize = 100;
/// Caps `max_restarts`, because the supervisor stores the time of each restart.
const RESTARTS_MAX: u32 = 10_000;

#[derive(Clone)]
pub struct RootSupervisor {
    /// The sequence of the code that started it.
    pub started_by: u64,
    /// Identifies this start.
    number: u64,
    /// Its strategies, limits and children as text. An upgrade that changes them restarts it.
    shape: String,
}

/// Builds the specification of a tree.
struct TreeBuilder<'a> {
    program: &'a Arc<RunningProgram>,
    code: &'a Arc<ProgramCode>,
    supervisors: usize,
    shape: String,
}

impl RunningProgram {
    /// Starts a supervisor and its children, unless it runs.
    pub async fn start_supervisor(
        self: &Arc<Self>,
        name: &str,
        code: &Arc<ProgramCode>,
    ) -> Result<Value, String> {
        let address = Value::actor(&format!("supervisor:{}", self.public_name(name)));
        let (child, shape) = TreeBuilder::build(self, code, name)?;
        let number = self.services.next_number();
        {
            let mut running = lock(&self.root_supervisors);
            if running.contains_key(name) {
                return Ok(address);
            }
            let root = RootSupervisor { started_by: code.sequence, number, shape };
            running.insert(name.to_owned(), root);
        }
        let supervisor = lock(&self.supervisor).clone().ok_or("the program is stopping")?;
        let child = child.restart(Restart::Temporary);
        let started = ractor::call!(supervisor, SupervisorMessage::StartChild, child);
        let started = started.map_err(|_| "the program is stopping".to_owned());
        let cell = started.and_then(|started| started.map_err(|error| error.to_string()));
        let cell = cell.inspect_err(|_| drop(lock(&self.root_supervisors).remove(name)))?;
        let (program, name) = (Arc::clone(self), name.to_owned());
        self.spawn_task(async move {
            // Without a timeout there is no error.
            let _ = cell.wait(None).await;
            // When the node stops, the supervisor of the program stops its children.
            let parent = ractor::call!(supervisor, SupervisorMessage::Observe);
            let is_stopping =
                program.is_stopping() || !parent.is_ok_and(|it| it.state == "running");
            let is_wanted = lock(&program.root_supervisors).get(&name).map(|it| it.number);
            if is_wanted == Some(number) && !is_stopping {
                program.escalation.send_replace(Some(name));
            }
        })?;
        Ok(address)
    }

    /// A fault can quote records, and the supervision tree needs only the right to describe the cluster.
    pub fn fault_in_tree(&self, text: String) -> String {
        match self.services.access.is_secure() {
            true => format!("a fault; `pyralog batuta logs {}` shows it", self.name),
            false => text,
        }
    }

    /// Stops root supervisors. Each stops its children from the last to the first.
    pub async fn stop_supervisors(&self, is_meant: impl Fn(&RootSupervisor) -> bool) {
        let all = lock(&self.root_supervisors).clone();
        for (name, _) in all.iter().filter(|(_, supervisor)| is_meant(supervisor)) {
            self.stop_supervisor(name).await;
        }
    }

    /// Returns false if no root supervisor has this name.
    pub async fn stop_supervisor(&self, name: &str) -> bool {
        let was_running = lock(&self.root_supervisors).remove(name).is_some();
        let supervisor = lock(&self.supervisor).clone();
        if let Some(supervisor) = supervisor.filter(|_| was_running) {
            // An error means that the program's supervisor has ended, and its children with it.
            let _ = ractor::call!(supervisor, SupervisorMessage::StopChild, name.to_owned());
        }
        was_running
    }

    /// Stops the root supervisors that `code` does not have, and restarts those that it changes.
    pub async fn upgrade_supervisors(
        self: &Arc<Self>,
        code: &Arc<ProgramCode>,
    ) -> Result<(), String> {
        let all = lock(&self.root_supervisors).clone();
        for (name, running) in all {
            if code.program.declarations().supervisor(&name).is_none() {
                self.stop_supervisor(&name).await;
            } else if TreeBuilder::build(self, code, &name)?.1 != running.shape {
                self.output.event(&name, "its children or limits have changed; restarting it");
                self.stop_supervisor(&name).await;
                self.start_supervisor(&name, code).await?;
            }
        }
        Ok(())
    }
}

impl TreeBuilder<'_> {
    fn build(
        program: &Arc<RunningProgram>,
        code: &Arc<ProgramCode>,
        name: &str,
    ) -> Result<(ChildSpec, String), String> {
        let mut builder = TreeBuilder { program, code, supervisors: 0, shape: String::new() };
        Ok((builder.supervisor(name, name)?, builder.shape))
    }

    fn supervisor(&mut self, id: &str, name: &str) -> Result<ChildSpec, String> {
        self.supervisors += 1;
        if self.supervisors > SUPERVISORS_MAX {
            return Err(format!(
                "a tree has at most {SUPERVISORS_MAX} supervisors; does `{name}` start itself?"
            ));
        }
        let declaration = self.code.program.declarations().supervisor(name);
        let declaration = declaration.ok_or_else(|| format!("there is no supervisor `{name}`"))?;
        let intensity = RestartIntensity {
            restarts_max: declaration.max_restarts.min(RESTARTS_MAX),
            period: Duration::from_secs(declaration.max_seconds),
        };
        let _ = write!(self.shape, "({name:?} {:?} {intensity:?}", declaration.strategy);
        let mut children = Vec::new();
        for child in &declaration.children {
            let _ = write!(self.shape, " {:?} {:?}", child.id, child.restart);
            let spec = match self.started_supervisor(child) {
                Some(inner) => self.supervisor(&child.id, &inner)?,
                None => self.worker(name, child),
            };
            children.push(spec.restart(match child.restart {
                ChildRestart::Permanent => Restart::Permanent,
                ChildRestart::Transient => Restart::Transient,
                ChildRestart::Temporary => Restart::Temporary,
            }));
        }
        self.shape.push(')');
        let spec = match declaration.strategy {
            SupervisorStrategy::OneForOne => SupervisorSpec::one_for_one(children),
            SupervisorStrategy::OneForAll => SupervisorSpec::one_for_all(children),
            SupervisorStrategy::RestForOne => SupervisorSpec::rest_for_one(children),
        };
        let spec = spec.intensity(intensity);
        Ok(ChildSpec::supervisor(id, move |_| spec.clone()))
    }

    /// The supervisor that a child starts, if that is the first effect of its `:start`.
    fn started_supervisor(&self, child: &ChildDeclaration) -> Option<String> {
        let mut machine = Machine::new(MachineLimits { fuel: FUEL_SLICE, ..Default::default() });
        machine.start(child.start.clone(), Vec::new());
        match run_slice(&mut machine, &self.code.program) {
            RunResult::Effect(ProgramEffect::StartSupervisor { name }) => Some(name),
            _ => None,
        }
    }

    fn worker(&self, supervisor: &str, child: &ChildDeclaration) -> ChildSpec {
        let (program, code) = (Arc::clone(self.program), Arc::clone(self.code));
        let (supervisor, declared) = (supervisor.to_owned(), child.clone());
        let spec = ChildSpec::unobserved(&child.id, "process", move |context| {
            // After an upgrade, a restart runs the `:start` of the new version.
            let present = program.code();
            let siblings = present.program.declarations().supervisor(&supervisor);
            let newer = siblings.and_then(|it| it.children.iter().find(|it| it.id == declared.id));
            let (code, child) = match newer.filter(|_| present.sequence > code.sequence) {
                Some(newer) => (Arc::clone(&present), newer.clone()),
                None => (Arc::clone(&code), declared.clone()),
            };
            start_worker(Arc::clone(&program), code, child, context)
        });
        spec.shutdown_timeout(ActorProcess::SHUTDOWN_TIMEOUT)
    }
}

async fn start_worker(
    program: Arc<RunningProgram>,
    code: Arc<ProgramCode>,
    child: ChildDeclaration,
    context: ChildContext,
) -> Result<(ActorRef<ProcessSignal>, JoinHandle<()>), SpawnErr> {
    let failed = |reason: String| SpawnErr::StartupFailed(reason.into());
    let script = program.start_script(&child.id, &code).map_err(|error| failed(error.message))?;
    let mut execution = Execution::of_process(&script, code);
    execution.host.unlaunched = Some(Vec::new());
    let result = execution.call(child.start, Vec::new()).await;
    let result = result.map_err(|halt| {
        program.is_start_delayed.store(halt.is_transient(), Ordering::Relaxed);
        failed(program.fault_in_tree(halt.report(&program, &child.id).message))
    })?;
    let mut spawned = execution.host.unlaunched.take().unwrap_or_default();
    let Some(index) = spawned.iter().position(|actor| actor.process().actor == result) else {
        let message = format!("the `:start` of {} must return an actor that it spawns", child.id);
        program.output.fault(&child.id, &message);
        return Err(failed(message));
    };
    let actor = spawned.remove(index);
    spawned.into_iter().for_each(|other| drop(other.launch()));
    let process = Arc::clone(actor.process());
    let started = actor.spawn_supervised(context).await?;
    let tenure = match child.restart {
        ChildRestart::Permanent => NameTenure::Permanent,
        ChildRestart::Transient => NameTenure::Transient,
        ChildRestart::Temporary => NameTenure::Process,
    };
    match program.register(&child.id, &process, tenure) {
        Ok(None) => {}
        Ok(Some(_)) => program.output.event(&child.id, "another actor has this name"),
        Err(error) => program.output.event(&child.id, &format!("it has no name: {error}")),
    }
    Ok(started)
}
