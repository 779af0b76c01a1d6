//! The ractor actor of a `defactor`. Between two messages the actor holds only its state, so the
//! next message can run with another version of the program.
//!
//! After an upgrade the actor keeps its old code and state until it has handled one message. If that
//! message faults, the old code gets it. If the old code succeeds, the new version is to blame, and
//! the program is rolled back.

use super::{Mail, ProcessGuard, ProcessHandle};
use crate::effect_journal::EffectJournal;
use crate::execution::{Execution, Halt, UNMATCHED_PREFIX};
use crate::limits::MemoryCharge;
use crate::running::ProgramCode;
use crate::services::TaskGuard;
use crate::{address, lock};
use pyralog_batuta::{ActorDeclaration, ActorOutcome, Value};
use pyralog_behaviour::{ChildContext, ChildSpec, Restart, SupervisorMessage, Vitals};
use pyralog_model::{ApiError, ErrorCode};
use ractor::{Actor, ActorProcessingErr, ActorRef, SpawnErr};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// The actor yields after this many messages, so that ractor can stop it and other actors can run.
const MESSAGES_PER_TURN: usize = 64;
const TERMINATE_TIMEOUT: Duration = Duration::from_secs(1);
const MESSAGE_BYTES_SHOWN: usize = 200;

pub struct ProcessActor;

pub enum ProcessSignal {
    Wake,
    /// The `:after` timeout has expired. The number is the count of handled messages when it was
    /// set.
    Idle(u64),
}

impl ractor::Message for ProcessSignal {}

pub struct ActorProcess {
    guard: ProcessGuard,
    code: Arc<ProgramCode>,
    /// The sequence of the latest code that the actor has considered.
    seen: u64,
    /// The code and the state before the last upgrade.
    fallback: Option<Fallback>,
    conversion: Option<Conversion>,
    state_charge: MemoryCharge,
    is_initialized: bool,
    /// Only a supervisor that restarts the actor needs to know that it has failed.
    is_supervised: bool,
    has_ended: bool,
    idle_timer: Option<(u64, TaskGuard)>,
    /// Set when the actor starts.
    vitals: Option<Vitals>,
}

struct Fallback {
    code: Arc<ProgramCode>,
    state: Vec<Value>,
    conversion: Option<Conversion>,
}

/// The last `upgrade` with an unchanged number of variables that was applied to a state. The number
/// of variables cannot show whether the state is converted, so the text of the `upgrade` is kept.
#[derive(Clone)]
struct Conversion {
    form: String,
    version: u64,
}

impl Conversion {
    fn of(declaration: &ActorDeclaration, version: u64) -> Option<Conversion> {
        declaration.upgrade.as_ref().filter(|(count, _)| *count == declaration.state.len())?;
        Some(Conversion { form: declaration.upgrade_form.clone()?, version })
    }
}

impl ActorProcess {
    /// A busy actor is killed when it has not stopped after this time.
    pub const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

    pub(super) fn new(
        guard: ProcessGuard,
        code: Arc<ProgramCode>,
        state: Vec<Value>,
    ) -> Result<ActorProcess, ApiError> {
        let mut actor = ActorProcess {
            state_charge: guard.program.memory.empty_charge(),
            seen: code.sequence,
            guard,
            code,
            fallback: None,
            conversion: None,
            is_initialized: false,
            is_supervised: false,
            has_ended: false,
            idle_timer: None,
            vitals: None,
        };
        let failed = |halt: Halt| ApiError::new(ErrorCode::ProgramFault, halt.to_string());
        let declaration = declaration(&actor.code, actor.process()).map_err(failed)?;
        actor.conversion = Conversion::of(declaration, actor.code.number);
        actor.set_state(state).map_err(failed)?;
        Ok(actor)
    }

    pub fn process(&self) -> &Arc<ProcessHandle> {
        &self.guard.process
    }

    /// Runs the actor as a temporary child of its program. If that fails, the process ends.
    pub fn launch(self) -> Arc<ProcessHandle> {
        let (process, program) = (Arc::clone(self.process()), Arc::clone(&self.guard.program));
        let actor = Mutex::new(Some(self));
        let child = ChildSpec::unobserved(process.label(), "process", move |context| {
            let actor = lock(&actor).take();
            async move {
                let actor = actor.ok_or_else(|| SpawnErr::StartupFailed("it has run".into()))?;
                actor.spawn(context).await
            }
        });
        let child = child.restart(Restart::Temporary).shutdown_timeout(Self::SHUTDOWN_TIMEOUT);
        let supervisor = lock(&program.supervisor).clone();
        let start = SupervisorMessage::StartChild(child, oneshot::channel().0.into());
        if let Some(supervisor) = supervisor {
            let _ = supervisor.send_message(start);
        }
        process
    }

    /// Runs `init`, and then the actor as a child that a `defsupervisor` restarts.
    pub async fn spawn_supervised(
        mut self,
        context: ChildContext,
    ) -> Result<(ActorRef<ProcessSignal>, tokio::task::JoinHandle<()>), SpawnErr> {
        self.is_supervised = true;
        let mut execution = self.execution();
        if let Err(halt) = self.initialize(&mut execution).await {
            self.guard.program.is_start_delayed.store(halt.is_transient(), Ordering::Relaxed);
            self.end(execution, &halt).await;
            return Err(SpawnErr::StartupFailed(
                self.guard.program.fault_in_tree(halt.first_line()).into(),
            ));
        }
        self.guard.program.is_start_delayed.store(false, Ordering::Relaxed);
        self.spawn(context).await
    }

    async fn spawn(
        mut self,
        context: ChildContext,
    ) -> Result<(ActorRef<ProcessSignal>, tokio::task::JoinHandle<()>), SpawnErr> {
        self.vitals = Some(context.vitals());
        Actor::spawn_linked(None, ProcessActor, Box::new(self), context.supervisor()).await
    }

    fn execution(&self) -> Execution {
        Execution::of_process(&self.guard, Arc::clone(&self.code))
    }

    fn state(&self) -> Vec<Value> {
        let state = lock(&self.process().state);
        let mut copy = Vec::with_capacity(state.len() + 1);
        copy.extend(state.iter().cloned());
        copy
    }

    fn set_state(&mut self, state: Vec<Value>) -> Result<(), Halt> {
        let bytes = state.iter().fold(0, |sum: usize, it| sum.saturating_add(it.size_bytes()));
        self.state_charge.resize(bytes)?;
        let _old = std::mem::replace(&mut *lock(&self.process().state), state);
        Ok(())
    }

    fn set_code(&mut self, code: Arc<ProgramCode>, execution: &mut Execution) {
        self.process().version.store(code.number, Ordering::Relaxed);
        execution.host.code = Arc::clone(&code);
        self.code = code;
    }

    fn restore(&mut self, fallback: Fallback, execution: &mut Execution) -> Result<(), Halt> {
        self.conversion = fallback.conversion;
        self.set_code(fallback.code, execution);
        self.set_state(fallback.state)
    }

    async fn initialize(&mut self, execution: &mut Execution) -> Result<(), Halt> {
        let code = Arc::clone(&self.code);
        let declaration = declaration(&code, self.process())?;
        if let Some(init) = &declaration.init {
            let result = execution.call(init.clone(), self.state()).await?;
            self.set_state(declaration.state_from(result).map_err(Halt::fault)?)?;
        }
        self.is_initialized = true;
        Ok(())
    }

    async fn take_turn(&mut self, execution: &mut Execution, is_idle: bool) -> Result<(), Halt> {
        if !self.is_initialized {
            self.initialize(execution).await?;
        }
        for turn in 0..MESSAGES_PER_TURN {
            if let Some(reason) = self.process().exit_reason() {
                return Err(Halt::Exit(reason.clone()));
            }
            if self.guard.program.sequence() > self.seen {
                Box::pin(self.upgrade(execution)).await?;
            }
            match self.process().take(0) {
                Some(mail) => self.handle(execution, Some(mail)).await?,
                None if is_idle && turn == 0 => self.handle(execution, None).await?,
                None => break,
            }
        }
        Ok(())
    }

    /// Handles a message. Without a message, runs the `:after` clause.
    async fn handle(&mut self, execution: &mut Execution, mail: Option<Mail>) -> Result<(), Halt> {
        let is_json = mail.as_ref().is_some_and(Mail::is_json);
        let (message, caller) = mail.map_or((None, None), |mail| (Some(mail.message), mail.caller));
        execution.host.caller = caller;
        execution.host.trace(message.as_ref());
        if self.fallback.is_some() {
            execution.journal =
                Some(Box::new(EffectJournal::new(self.guard.program.memory.empty_charge())));
        }
        let mut outcome = self.receive(execution, message.as_ref(), is_json).await;
        if let Err(halt @ Halt::Fault { .. }) = &outcome
            && let Some(fallback) = self.fallback.take().filter(|_| !halt.is_transient())
        {
            let (program, faulty) = (Arc::clone(&self.guard.program), Arc::clone(&self.code));
            let fault = halt.report(&program, &self.process().label());
            self.restore(fallback, execution)?;
            outcome = if execution.journal.as_mut().is_some_and(|journal| journal.begin_replay()) {
                Box::pin(self.receive(execution, message.as_ref(), is_json)).await
            } else {
                let text = "the earlier version does not handle this message again, because it would repeat effects";
                program.output.event(&self.process().label(), text);
                execution.host.release_callers(Some(fault.clone()));
                Ok(ActorOutcome::Unchanged)
            };
            if outcome.is_ok() {
                program.reject(&faulty, &fault.message);
            }
        }
        execution.journal = None;
        self.process().handled.fetch_add(1, Ordering::Relaxed);
        self.vitals.iter().for_each(Vitals::handled);
        match outcome? {
            ActorOutcome::Unmatched => {
                self.process().unmatched.fetch_add(1, Ordering::Relaxed);
                if let Some(caller) = execution.host.caller.take().filter(|it| it.is_waiting()) {
                    caller
                        .fail(unmatched(&self.process().definition, &message.unwrap_or_default()));
                }
                return Ok(());
            }
            ActorOutcome::State(state) => self.set_state(state)?,
            ActorOutcome::Unchanged => {}
            ActorOutcome::Stop => return Err(Halt::Exit(Value::keyword("normal"))),
        }
        self.fallback = None;
        execution.host.release_callers(None);
        Ok(())
    }

    async fn receive(
        &self,
        execution: &mut Execution,
        message: Option<&Value>,
        is_json: bool,
    ) -> Result<ActorOutcome, Halt> {
        let declaration = declaration(&self.code, self.process())?;
        match (message, &declaration.after) {
            (Some(message), _) => {
                execution.receive(declaration, || self.state(), message, is_json).await
            }
            (None, Some((_, after))) => {
                Ok(declaration.outcome(execution.call(after.clone(), self.state()).await?))
            }
            (None, None) => Ok(ActorOutcome::Unchanged),
        }
    }

    /// Switches to the program's current code. If that fails, the actor keeps its old code.
    async fn upgrade(&mut self, execution: &mut Execution) -> Result<(), Halt> {
        let (program, old) = (Arc::clone(&self.guard.program), Arc::clone(&self.code));
        let new = program.code();
        self.seen = new.sequence;
        if new.number == old.number {
            self.set_code(new, execution);
            return Ok(());
        }
        if new.is_rejected() {
            return Ok(());
        }
        self.idle_timer = None;
        if let Some(fallback) = self.fallback.take().filter(|it| it.code.number == new.number) {
            return self.restore(Fallback { code: new, ..fallback }, execution);
        }
        let (before, state) = (declaration(&old, self.process())?, self.state());
        let Some(after) = new.program.declarations().actor(&before.name).filter(|it| !it.durable)
        else {
            return Err(Halt::Exit(Value::keyword("shutdown")));
        };
        let (is_newer, passed) = (new.number > old.number, self.conversion.as_ref());
        let wanted = Conversion::of(after, new.number);
        let is_same = wanted.as_ref().map(|it| &it.form) == passed.map(|it| &it.form);
        if !is_newer && !is_same && passed.is_some_and(|it| it.version > new.number) {
            let text =
                format!("its state is converted, so it keeps running version {}", old.number);
            program.output.event(&self.process().label(), &text);
            return Ok(());
        }
        let other = wanted.filter(|_| !is_same);
        let adopted = state.iter().map(|value| new.adopt(value.clone(), &old)).collect();
        execution.host.code = Arc::clone(&new);
        match execution.convert_state(after, adopted, is_newer && other.is_some()).await {
            Ok(converted) => {
                let conversion = self.conversion.clone();
                let fallback = Fallback { code: old, state, conversion };
                self.fallback = new.may_be_rejected.then_some(fallback);
                self.conversion = other.or(self.conversion.take());
                self.set_code(new, execution);
                self.set_state(converted)
            }
            Err(halt @ Halt::Exit(_)) => Err(halt),
            Err(halt) => {
                let label = self.process().label();
                let fault = halt.report(&program, &label).message;
                program.output.event(&label, &format!("it keeps running version {}", old.number));
                if new.may_be_rejected {
                    program.reject(&new, &fault);
                }
                execution.host.code = old;
                Ok(())
            }
        }
    }

    fn restart_idle_timer(&mut self, myself: &ActorRef<ProcessSignal>) {
        let handled = self.process().handled.load(Ordering::Relaxed);
        if self.idle_timer.as_ref().is_some_and(|(since, _)| *since == handled) {
            return;
        }
        let after = declaration(&self.code, self.process()).ok().and_then(|it| it.after.as_ref());
        self.idle_timer = after.map(|(delay_ms, _)| {
            let delay = Duration::from_millis(*delay_ms);
            let timer = myself.send_after(delay, move || ProcessSignal::Idle(handled));
            (handled, TaskGuard(timer.abort_handle()))
        });
    }

    /// Runs `terminate` and ends the process.
    async fn end(&mut self, mut execution: Execution, halt: &Halt) {
        let (program, label) = (Arc::clone(&self.guard.program), self.process().label());
        (self.has_ended, self.idle_timer) = (true, None);
        // Senders to a name wait for the restart from now on.
        self.process().request_exit(halt.reason());
        let error = (!halt.is_normal()).then(|| halt.report(&program, &label));
        execution.host.release_callers(error);
        let terminate =
            declaration(&self.code, self.process()).ok().and_then(|it| it.terminate.clone());
        if let Some(terminate) = terminate.filter(|_| self.is_initialized) {
            let mut arguments = self.state();
            arguments.push(halt.reason());
            execution.is_terminating = true;
            let ended = timeout(TERMINATE_TIMEOUT, execution.call(terminate, arguments)).await;
            let late =
                || Halt::fault(format!("`terminate` took longer than {TERMINATE_TIMEOUT:?}"));
            if let Some(halt) =
                ended.unwrap_or_else(|_| Err(late())).err().filter(|it| !it.is_normal())
            {
                halt.report(&program, &label);
            }
        }
        self.guard.end(halt.reason());
    }
}

fn declaration<'a>(
    code: &'a ProgramCode,
    process: &ProcessHandle,
) -> Result<&'a ActorDeclaration, Halt> {
    let name = &process.definition;
    let found = code.program.declarations().actor(name);
    found.ok_or_else(|| Halt::fault(format!("version {} has no actor `{name}`", code.number)))
}

impl Execution {
    /// Runs the `receive` of an actor.
    pub async fn receive(
        &mut self,
        declaration: &ActorDeclaration,
        state: impl Fn() -> Vec<Value>,
        message: &Value,
        is_json: bool,
    ) -> Result<ActorOutcome, Halt> {
        let (mut next, mut may_retry) = (Some(message.clone()), is_json);
        while let Some(attempt) = next.take() {
            let mut arguments = state();
            arguments.push(attempt);
            match declaration.outcome(self.call(declaration.receive.clone(), arguments).await?) {
                ActorOutcome::Unmatched if std::mem::take(&mut may_retry) => {
                    next = address::with_keyword_tag(message);
                }
                outcome => return Ok(outcome),
            }
        }
        Ok(ActorOutcome::Unmatched)
    }

    /// Converts the state of an earlier version. `upgrade` runs if the number of variables differs,
    /// or if `is_forced`.
    pub async fn convert_state(
        &mut self,
        declaration: &ActorDeclaration,
        state: Vec<Value>,
        is_forced: bool,
    ) -> Result<Vec<Value>, Halt> {
        let fits = state.len() == declaration.state.len();
        match &declaration.upgrade {
            Some((count, upgrade)) if *count == state.len() && (is_forced || !fits) => {
                let result = self.call(upgrade.clone(), state).await?;
                declaration.state_from(result).map_err(Halt::fault)
            }
            _ if fits => Ok(state),
            _ => Err(Halt::fault(format!(
                "the state of `{}` has {} variables, and this version has no `upgrade` for them",
                declaration.name,
                state.len()
            ))),
        }
    }
}

/// The error for a call that matches no clause.
pub fn unmatched(actor: &str, message: &Value) -> ApiError {
    let message =
        format!("{UNMATCHED_PREFIX}`{actor}` matches {}", message.brief(MESSAGE_BYTES_SHOWN));
    ApiError::new(ErrorCode::MessageInvalid, message)
}

impl Actor for ProcessActor {
    type Msg = ProcessSignal;
    type State = Box<ActorProcess>;
    type Arguments = Box<ActorProcess>;

    async fn pre_start(
        &self,
        myself: ActorRef<ProcessSignal>,
        actor: Box<ActorProcess>,
    ) -> Result<Box<ActorProcess>, ActorProcessingErr> {
        actor.process().attach(myself);
        Ok(actor)
    }

    /// The work is boxed, so that an idle actor does not hold the memory of a running one.
    async fn handle(
        &self,
        myself: ActorRef<ProcessSignal>,
        signal: ProcessSignal,
        actor: &mut Box<ActorProcess>,
    ) -> Result<(), ActorProcessingErr> {
        Box::pin(async move {
            let handled = actor.process().handled.load(Ordering::Relaxed);
            let is_idle = matches!(signal, ProcessSignal::Idle(since) if since == handled);
            if actor.has_ended {
                return Ok(());
            }
            let mut execution = actor.execution();
            let Err(halt) = actor.take_turn(&mut execution, is_idle).await else {
                execution.yield_if_long().await;
                actor.restart_idle_timer(&myself);
                if matches!(signal, ProcessSignal::Wake) {
                    actor.process().end_turn(|| actor.guard.program.sequence() > actor.seen);
                }
                return Ok(());
            };
            Box::pin(actor.end(execution, &halt)).await;
            if actor.is_supervised && !halt.is_normal() {
                return Err(actor.guard.program.fault_in_tree(halt.first_line()).into());
            }
            myself.stop(None);
            Ok(())
        })
        .await
    }

    async fn post_stop(
        &self,
        _myself: ActorRef<ProcessSignal>,
        actor: &mut Box<ActorProcess>,
    ) -> Result<(), ActorProcessingErr> {
        if !actor.has_ended {
            let ending = async {
                let execution = actor.execution();
                actor.end(execution, &Halt::Exit(Value::keyword("shutdown"))).await;
            };
            Box::pin(ending).await;
        }
        Ok(())
    }
}
