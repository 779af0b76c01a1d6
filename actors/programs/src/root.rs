//! The top level of a program. It runs on the node that leads the shard of `program/NAME`, and runs
//! again from its beginning on the next leader. The other nodes copy its phase and its definitions.
//!
//! An upgrade runs only the forms that the running version has not finished: definitions of new
//! names, and expressions with a new text. If one of them faults, the running version stays.

use crate::execution::{Execution, FaultCause, Halt};
use crate::process::ProcessGuard;
use crate::programs::service::{ProgramRequest, ask};
use crate::running::{ProgramCode, ProgramPhase, RunState, RunningProgram, WantedVersion};
use crate::{address, lock};
use futures::FutureExt;
use pyralog_batuta::Value;
use pyralog_durable::ActorIdentity;
use pyralog_model::ApiError;
use ractor::ActorProcessingErr;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

const ORIGIN: &str = "top level";
/// A program fails when its supervisor has given up this many times in a row.
const ESCALATIONS_MAX: u32 = 3;
/// After a run of this length, earlier failures no longer count.
const HEALTHY_AFTER: Duration = Duration::from_secs(30);
/// The delay before a restart doubles from the first value to the second.
const RESTART_DELAYS: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(10));
/// How often a top level is retried when an actor that it calls is missing. The delay doubles.
const REPEATS_MAX: u32 = 5;
const FIRST_REPEAT: Duration = Duration::from_secs(1);
const LONG_POLL: Duration = Duration::from_secs(20);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The maximum size of the definitions that are copied to other nodes. Definitions beyond it have
/// no value there.
const COPIED_BYTES_MAX: usize = 512 << 10;

/// The state of the top level, for the other nodes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RootReport {
    id: u64,
    run: u64,
    version: u64,
    phase: ProgramPhase,
    settled: Option<u64>,
    failure: Option<(u64, String)>,
    /// The encoded values of the definitions that the top level has made.
    bindings: Vec<(String, Vec<u8>)>,
}

/// How often each expression of the top level has returned, by its text.
type FinishedForms = BTreeMap<String, usize>;

/// Why all processes of the program end.
enum RootFailure {
    /// The top level has a fault that a second run would have, too.
    Fault(String),
    /// The top level needs something that is not available now.
    Transient,
    /// The top level needs an actor that does not answer. Another program may start later than this one.
    MissingActor(String),
    Escalation(String),
    /// The program was changed before the top level returned.
    Replaced,
}

/// The task `_main`.
pub async fn run(program: Arc<RunningProgram>) -> Result<(), ActorProcessingErr> {
    let _slot = address::serve(&program)?;
    let _clear = ClearOnDrop(&program);
    // A split does not move the program. A node that has not heard of the split would go on running it.
    let shard = program.services.durable.wait_for_first_shard_of(&program.identity()).await;
    loop {
        reset(&program).await;
        let leadership = tokio::select! {
            biased;
            leadership = program.services.durable.wait_until_led(shard) => leadership,
            never = follow_root(&program, shard) => match never {},
        };
        reset(&program).await;
        tokio::select! {
            () = leadership.ended() => program.output.event("node", "the program moves to another node"),
            never = run_root(&program) => match never {},
        }
    }
}

/// Clears the program on drop. Its timers and views refer to it, and would otherwise keep it alive
/// after the node has stopped.
struct ClearOnDrop<'a>(&'a RunningProgram);

impl Drop for ClearOnDrop<'_> {
    fn drop(&mut self) {
        self.0.clear();
    }
}

async fn reset(program: &RunningProgram) {
    program.state.send_modify(|state| (state.phase, state.report) = (ProgramPhase::Starting, None));
    program.end_processes().await;
}

async fn run_root(program: &Arc<RunningProgram>) -> std::convert::Infallible {
    let (mut wanted, mut failures) = (program.wanted.subscribe(), 0_u32);
    loop {
        let started = Instant::now();
        begin_run(program);
        let (revision, failure) = run_versions(program, &mut wanted).await;
        begin_run(program);
        program.end_processes().await;
        failures = if started.elapsed() > HEALTHY_AFTER { 1 } else { failures + 1 };
        let is_repeated =
            matches!(failure, RootFailure::MissingActor(_)) && failures <= REPEATS_MAX;
        let fault = match failure {
            RootFailure::Fault(fault) | RootFailure::MissingActor(fault) => Some(fault),
            RootFailure::Escalation(_)
                if program.is_start_delayed.swap(false, Ordering::Relaxed) =>
            {
                None
            }
            RootFailure::Escalation(fault) => (failures >= ESCALATIONS_MAX).then_some(fault),
            RootFailure::Transient => None,
            RootFailure::Replaced => {
                failures = 0;
                continue;
            }
        };
        let Some(fault) = fault else {
            program.output.event("node", "starting the program again");
            let delay = RESTART_DELAYS.0.saturating_mul(1 << (failures - 1).min(16));
            let _ = timeout(delay.min(RESTART_DELAYS.1), wanted.changed()).await;
            continue;
        };
        let fault = format!("program '{}' has failed: {fault}", program.name);
        publish(program, |state| {
            state.phase = ProgramPhase::Failed;
            (state.settled, state.failure) = (Some(revision), Some((revision, fault)));
        });
        tokio::select! {
            _ = wanted.changed() => failures = 0,
            () = sleep(FIRST_REPEAT * (1 << (failures - 1).min(REPEATS_MAX))), if is_repeated => {}
        }
    }
}

/// Runs the wanted version and all upgrades of it. Returns the revision that failed.
async fn run_versions(
    program: &Arc<RunningProgram>,
    wanted: &mut watch::Receiver<WantedVersion>,
) -> (u64, RootFailure) {
    let mut installed: Option<(Arc<ProgramCode>, FinishedForms)> = None;
    loop {
        let version = wanted.borrow_and_update().clone();
        let (code, mut revision) =
            (ProgramCode::new(&version, &program.services, &program.memory), version.revision);
        let skipped = match &installed {
            Some((old, finished)) => {
                for (name, value) in old.program.bindings() {
                    code.program.bind(&name, code.adopt(value, old));
                }
                Some(finished.clone())
            }
            None => {
                program.install(&code);
                None
            }
        };
        let script = match program.start_script(ORIGIN, &code) {
            Ok(script) => script,
            Err(error) => return (revision, RootFailure::Escalation(error.message)),
        };
        let finished = Mutex::new(FinishedForms::new());
        let at_last_form = Notify::new();
        let top_level = run_top_level(&script, &code, skipped, &finished, &at_last_form);
        let mut top_level = pin!(top_level.fuse());
        let early = tokio::select! {
            result = &mut top_level => result,
            () = at_last_form.notified().then(|()| script.process.receiving()) => Ok(()),
            _ = wanted.changed() => {
                script.end(Value::keyword("shutdown"));
                if installed.is_none() {
                    return (revision, RootFailure::Replaced);
                }
                program.end_started_by(&code).await;
                continue;
            }
        };
        match (early, &installed) {
            (Ok(()), _) => {}
            (Err(halt), Some((old, _))) if code.may_be_rejected => {
                let fault = halt.report(program, ORIGIN).message;
                program.end_started_by(&code).await;
                program.reject(&code, &fault);
                let fault = format!("version {} keeps running: {fault}", old.number);
                publish(program, |state| {
                    (state.settled, state.failure) = (Some(revision), Some((revision, fault)));
                });
                let _ = wanted.changed().await;
                continue;
            }
            (Err(halt), _) => return (revision, failure_of(program, &halt)),
        }
        if installed.is_some() {
            program.install(&code);
            if let Err(fault) = program.upgrade_supervisors(&code).await {
                return (revision, RootFailure::Escalation(fault));
            }
        }
        program.serve_single_actors(&code);
        program.output.event("node", &format!("version {} runs", code.number));
        let mut escalation = program.escalation.subscribe();
        loop {
            publish(program, |state| {
                (state.phase, state.settled) = (ProgramPhase::Running, Some(revision));
            });
            let escalated = async { escalation.wait_for(Option::is_some).await.ok()?.clone() };
            tokio::select! {
                result = &mut top_level => if let Err(halt) = result {
                    if installed.is_none() || !code.may_be_rejected || halt.is_transient() {
                        return (revision, failure_of(program, &halt));
                    }
                    program.reject(&code, &halt.report(program, ORIGIN).message);
                },
                Some(supervisor) = escalated => {
                    let fault = format!("the supervisor `{supervisor}` gave up");
                    program.output.event(&supervisor, "its children restart too often; it gives up");
                    return (revision, RootFailure::Escalation(fault));
                }
                _ = wanted.changed() => match &*wanted.borrow() {
                    next if next.number == code.number && !code.is_rejected() => revision = next.revision,
                    _ => break,
                },
            }
        }
        installed = Some((Arc::clone(&code), lock(&finished).clone()));
    }
}

/// Runs the top level. In an upgrade, `skipped` has the forms that the running version has
/// finished. The last form may be an endless `receive`, so the program counts as running once that
/// form waits.
async fn run_top_level(
    script: &ProcessGuard,
    code: &Arc<ProgramCode>,
    mut skipped: Option<FinishedForms>,
    finished: &Mutex<FinishedForms>,
    at_last_form: &Notify,
) -> Result<(), Halt> {
    let mut execution = Execution::of_process(script, Arc::clone(code));
    (execution.host.is_top_level, execution.host.is_upgrade) = (true, skipped.is_some());
    let mut result = Ok(());
    let steps = code.program.top_level();
    for (index, step) in steps.iter().enumerate() {
        if index + 1 == steps.len() && step.binds.is_none() {
            // Waits of earlier forms do not count.
            let _ = script.process.receiving().now_or_never();
            at_last_form.notify_one();
        }
        let times = skipped.as_mut().and_then(|skipped| skipped.get_mut(&step.form));
        let is_done = match &step.binds {
            Some(name) => code.program.global(name).is_some(),
            None => times.filter(|times| **times > 0).map(|times| *times -= 1).is_some(),
        };
        if !is_done {
            match (execution.call(step.function.clone(), Vec::new()).await, &step.binds) {
                (Ok(value), Some(name)) => match execution.keep(&value) {
                    Ok(()) => drop(code.program.bind(name, value)),
                    Err(halt) => result = Err(halt),
                },
                (Ok(_), None) => {}
                (Err(halt), _) => result = Err(halt),
            }
        }
        if result.is_err() {
            break;
        }
        *lock(finished).entry(step.form.clone()).or_default() += 1;
    }
    script.end(result.as_ref().map_or_else(Halt::reason, |()| Value::keyword("normal")));
    result.or_else(|halt| if halt.is_normal() { Ok(()) } else { Err(halt) })
}

fn failure_of(program: &RunningProgram, halt: &Halt) -> RootFailure {
    let error = halt.report(program, ORIGIN);
    match halt {
        Halt::Fault { cause: FaultCause::Cluster, .. } => RootFailure::Transient,
        Halt::Fault { cause: FaultCause::Actor | FaultCause::Callee, .. } => {
            RootFailure::MissingActor(error.message)
        }
        _ => RootFailure::Fault(error.message),
    }
}

/// Makes the other nodes end their processes of the program.
fn begin_run(program: &RunningProgram) {
    let run = program.services.entropy.next_u64();
    publish(program, |state| (state.phase, state.run) = (ProgramPhase::Starting, run));
}

fn publish(program: &RunningProgram, change: impl FnOnce(&mut RunState)) {
    program.state.send_modify(|state| {
        change(state);
        state.report = Some(program.services.entropy.next_u64());
    });
}

impl RunningProgram {
    /// The top level runs on the leader of this actor's shard.
    pub fn identity(&self) -> ActorIdentity {
        ActorIdentity::new("program", &self.name).expect("the name of a program is a valid key")
    }

    /// The state of the top level on this node, as soon as it differs from the report `known`.
    pub async fn next_report(&self, known: Option<u64>) -> Result<RootReport, ApiError> {
        let mut states = self.state.subscribe();
        let differs =
            |state: &RunState| known.is_none() || state.report != known || self.is_stopping();
        let _ = timeout(LONG_POLL, async { states.wait_for(differs).await.is_ok() }).await;
        let RunState { code, phase, settled, failure, report, run } = states.borrow().clone();
        let id = report.filter(|_| !self.is_stopping());
        let id = id.ok_or_else(|| ApiError::unavailable("the top level"))?;
        let (mut bindings, mut bytes) = (Vec::new(), 0);
        for (name, value) in code.program.bindings() {
            let is_small = value.size_bytes() <= 8 * COPIED_BYTES_MAX;
            if let Some(encoded) = is_small.then(|| value.encode(&code.program).ok()).flatten()
                && bytes + name.len() + encoded.len() <= COPIED_BYTES_MAX
            {
                bytes += name.len() + encoded.len();
                bindings.push((name, encoded));
            }
        }
        Ok(RootReport { id, run, version: code.number, phase, settled, failure, bindings })
    }
}

/// Copies the state of the top level from the node that runs it.
async fn follow_root(program: &Arc<RunningProgram>, shard: u32) -> std::convert::Infallible {
    let (services, mut wanted) = (&program.services, program.wanted.subscribe());
    let mut known = None;
    loop {
        let request = ProgramRequest::FollowRoot { name: program.name.clone(), known };
        let leader =
            services.durable.leader(shard).filter(|node| *node != services.shen.view().node());
        let report =
            async { ask::<RootReport>(services, leader?, &request, 2 * LONG_POLL).await.ok() };
        tokio::select! {
            report = report => match report {
                Some(report) if known == Some(report.id) => {}
                Some(report) => {
                    known = Some(report.id);
                    if program.state.borrow().run != report.run {
                        reset(program).await;
                    }
                    copy_report(program, report);
                }
                None => sleep(RETRY_INTERVAL).await,
            },
            // The report of a version may have arrived before this node knew the version.
            _ = wanted.changed() => known = None,
        }
    }
}

fn copy_report(program: &RunningProgram, report: RootReport) {
    let wanted = program.wanted.borrow().clone();
    if report.version == wanted.number {
        let code = ProgramCode::new(&wanted, &program.services, &program.memory);
        for (name, encoded) in &report.bindings {
            if let Ok(value) = Value::decode(encoded, &code.program) {
                code.program.bind(name, value);
            }
        }
        program.install(&code);
    } else if report.version != program.code().number {
        return;
    }
    program.state.send_modify(|state| {
        (state.phase, state.settled, state.failure) =
            (report.phase, report.settled, report.failure);
        state.run = report.run;
    });
}
