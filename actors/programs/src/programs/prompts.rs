//! Prompts whose forms run in this node. A prompt is a program that grows with each input. It is in
//! no catalog, and ends when its client leaves.

use super::{Programs, SharedPrograms};
use crate::execution::{Execution, Halt};
use crate::output::ProgramOutput;
use crate::process::ProcessGuard;
use crate::running::{ProgramCode, ProgramPhase, RunningProgram, WantedVersion};
use crate::services::run_on;
use crate::{PromptOutcome, address, lock};
use pyralog_access::Caller;
use pyralog_batuta::{Program, ProgramSource};
use pyralog_behaviour::{ChildSpec, Restart, RestartIntensity, SupervisorMessage, SupervisorSpec};
use pyralog_model::{ApiError, ErrorCode};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

const PROMPTS_MAX: usize = 8;
const INPUT_TIMEOUT: Duration = Duration::from_secs(50);
/// The text of a result is truncated to this length.
const VALUE_BYTES_MAX: usize = 16 << 10;
const ORIGIN: &str = "prompt";

/// Keeps a prompt open. Dropping it ends all processes of the prompt.
pub struct PromptGuard {
    name: String,
    shared: Arc<SharedPrograms>,
}

pub(crate) struct OpenPrompt {
    program: Arc<RunningProgram>,
    /// One input runs at a time.
    progress: tokio::sync::Mutex<PromptProgress>,
}

#[derive(Default)]
struct PromptProgress {
    /// The process of the prompt. Its mailbox lasts from one input to the next.
    script: Option<ProcessGuard>,
    /// The last line that the client has got.
    last_line: u64,
}

impl PromptGuard {
    /// The name for [`Programs::evaluate`].
    pub fn name(&self) -> &str {
        &self.name
    }
}

impl Drop for PromptGuard {
    fn drop(&mut self) {
        let Some(prompt) = lock(&self.shared.prompts).remove(&self.name) else { return };
        prompt.program.begin_stop();
        prompt.program.clear();
        if let Some(supervisor) = lock(&self.shared.supervisor).clone() {
            let reply = tokio::sync::oneshot::channel().0.into();
            // An error means that the supervisor has ended, and the prompt with it.
            let _ = supervisor.send_message(SupervisorMessage::StopChild(self.name.clone(), reply));
        }
    }
}

impl Programs {
    /// Starts a prompt on this node. Its code has the rights of `owner`.
    ///
    /// # Errors
    /// `overloaded` if the node has too many.
    pub async fn open_prompt(&self, owner: Caller) -> Result<PromptGuard, ApiError> {
        let (shared, services) = (Arc::clone(&self.0), Arc::clone(&self.0.services));
        let name = format!("_repl-{}", address::unique_suffix(&services, services.next_number()));
        let output =
            ProgramOutput::new(services.shen.view().node_name(), Arc::clone(&services.clock));
        let empty = run_on(&shared.runtime()?, async { Ok(Arc::new(Program::empty())) }).await?;
        let wanted =
            WantedVersion { revision: 0, number: 1, program: empty, may_be_rejected: false };
        let program = RunningProgram::new(
            &name,
            owner,
            services,
            shared.runtime()?,
            Arc::new(output),
            wanted,
        );
        {
            let mut prompts = lock(&shared.prompts);
            if prompts.len() >= PROMPTS_MAX {
                let message = format!("this node has {PROMPTS_MAX} prompts already; close one");
                return Err(ApiError::new(ErrorCode::Overloaded, message));
            }
            let prompt = OpenPrompt { program: Arc::clone(&program), progress: Default::default() };
            prompts.insert(name.clone(), Arc::new(prompt));
        }
        let guard = PromptGuard { name, shared };
        let child = ChildSpec::supervisor(&guard.name, |_| {
            SupervisorSpec::dynamic().intensity(RestartIntensity::unlimited())
        });
        let child = child.restart(Restart::Temporary).on_runtime(program.runtime.clone());
        let unavailable = || ApiError::unavailable("the supervisor of the programs");
        let supervisor = lock(&guard.shared.supervisor).clone().ok_or_else(unavailable)?;
        let started = ractor::call!(supervisor, SupervisorMessage::StartChild, child);
        let cell = started.ok().and_then(Result::ok).ok_or_else(unavailable)?;
        *lock(&program.supervisor) = Some(cell.into());
        program.end_processes().await;
        program
            .state
            .send_modify(|state| (state.phase, state.report) = (ProgramPhase::Running, Some(0)));
        Ok(guard)
    }

    /// Runs forms at a prompt. `sources` has the input first, and then the files that it requires.
    pub async fn evaluate(
        &self,
        name: &str,
        caller: &Caller,
        sources: Vec<ProgramSource>,
    ) -> Result<PromptOutcome, ApiError> {
        let prompt = lock(&self.0.prompts).get(name).cloned();
        let prompt =
            prompt.filter(|it| it.program.caller.is_same_user(caller)).ok_or_else(|| {
                ApiError::new(ErrorCode::ProgramNotFound, "the prompt has ended; start a new one")
            })?;
        let (shared, runtime) = (Arc::clone(&self.0), prompt.program.runtime.clone());
        run_on(&runtime, async move { prompt.evaluate(&shared, sources).await }).await
    }
}

impl OpenPrompt {
    async fn evaluate(
        &self,
        shared: &SharedPrograms,
        sources: Vec<ProgramSource>,
    ) -> Result<PromptOutcome, ApiError> {
        let (program, mut progress) = (&self.program, self.progress.lock().await);
        let (old, mut outcome) = (program.code(), PromptOutcome::default());
        match shared.compile(Some(Arc::clone(&old)), sources).await? {
            Err(diagnostics) => outcome.diagnostics = diagnostics,
            Ok(extended) => {
                let code = ProgramCode::extending(&old, Arc::unwrap_or_clone(extended), program);
                program.install(&code);
                let script = progress.script.take().filter(|it| it.process.exit_reason().is_none());
                let script = script.map_or_else(|| program.start_script(ORIGIN, &code), Ok)?;
                let result = timeout(INPUT_TIMEOUT, run_input(&script, code)).await;
                let late = || Halt::fault(format!("the input was ended after {INPUT_TIMEOUT:?}"));
                match result.unwrap_or_else(|_| Err(late())) {
                    Ok(value) => outcome.value = value,
                    Err(Halt::Fault { fault, .. }) => outcome.fault = Some(*fault),
                    Err(exit) => {
                        program.output.event(ORIGIN, &exit.to_string());
                        script.end(exit.reason());
                    }
                }
                progress.script = Some(script);
            }
        }
        (outcome.lines, progress.last_line) = program.output.lines_after(progress.last_line);
        outcome.names = program.code().program.visible_names();
        Ok(outcome)
    }
}

/// Returns the value of the last form, unless that is a definition.
async fn run_input(script: &ProcessGuard, code: Arc<ProgramCode>) -> Result<Option<String>, Halt> {
    let (mut execution, mut last) = (Execution::of_process(script, Arc::clone(&code)), None);
    execution.host.is_top_level = true;
    for step in code.program.top_level() {
        last = Some(execution.call(step.function.clone(), Vec::new()).await?);
        if let Some((name, value)) = step.binds.as_ref().and_then(|name| Some((name, last.take()?)))
        {
            execution.keep(&value)?;
            code.program.bind(name, value);
        }
    }
    Ok(last.map(|value| value.brief(VALUE_BYTES_MAX)))
}
