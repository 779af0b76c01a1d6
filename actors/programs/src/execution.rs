//! Runs a function of a program: in slices of fuel, so that other processes run in between, and with
//! the node as the host of its effects.

use crate::durable::PendingCommit;
use crate::effect_journal::{EffectJournal, JournalStep};
use crate::effects::EffectFailure;
use crate::limits::{MemoryCharge, MemoryExceeded};
use crate::process::{ActorProcess, Caller, ProcessGuard, ProcessHandle, is_normal};
use crate::running::{ProgramCode, RunningProgram};
use crate::services::{TaskGuard, is_transient};
use pyralog_batuta::{
    FUEL_SLICE, FaultKind, Machine, MachineLimits, Program, ProgramEffect, ProgramFault, RunResult,
    Value,
};
use pyralog_durable::shortened;
use pyralog_model::{ApiError, ErrorCode};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use tokio::time::Instant;

/// The steps that are charged for each return to the host, so that short functions yield too.
const RETURN_STEPS: u64 = 50;
const FAULT_BYTES_MAX: usize = 4_000;
/// The start of the error for a message that matches no clause.
pub const UNMATCHED_PREFIX: &str = "no clause of ";
/// The suffix of the error text for a fault that the message did not cause.
const OTHER_CAUSE_NOTE: &str = "\n  the message has not caused this fault";

pub struct Execution {
    machine: Machine,
    pub host: EffectHost,
    /// Charges the memory of the machine to the program while this execution is suspended.
    charge: MemoryCharge,
    steps_since_yield: u64,
    /// True in `terminate`, which runs although the process was told to end.
    pub is_terminating: bool,
    /// Exists while an earlier version may have to handle the same message.
    pub journal: Option<Box<EffectJournal>>,
}

/// Performs effects. Its methods are in the modules of `effects`.
pub struct EffectHost {
    pub program: Arc<RunningProgram>,
    pub code: Arc<ProgramCode>,
    pub place: CodePlace,
    /// The sender of the message that is handled.
    pub caller: Option<Caller>,
    /// The previous caller, saved when a `receive` in a function accepts another call.
    pub outer_caller: Option<Caller>,
    /// The result of `(caller)` for the current message.
    pub caller_token: Option<Value>,
    /// In the `:start` of a child: the actors that it has spawned.
    pub unlaunched: Option<Vec<ActorProcess>>,
    pub is_top_level: bool,
    pub is_upgrade: bool,
    pub receive_deadline: Option<Instant>,
    /// Why the last effect failed. `call` turns the failure into a fault a few steps later.
    pub last_failure: Option<FaultCause>,
    pub has_had_effects: bool,
    pub operations: usize,
    pub appended_bytes: usize,
}

/// Where code runs.
pub enum CodePlace {
    Process(Arc<ProcessHandle>),
    /// In a trigger, a procedure or a durable actor. Appends and sends wait for the commit.
    Durable(Box<PendingCommit>),
}

/// A caller that gets its reply later.
pub struct DeferredCaller {
    pub caller: Caller,
    pub _expiry: TaskGuard,
}

/// Why a function has no result.
#[derive(Debug, Clone)]
pub enum Halt {
    Fault {
        fault: Box<ProgramFault>,
        cause: FaultCause,
    },
    /// The process ends for this reason.
    Exit(Value),
}

/// Whether a fault would happen again, and whether the input has caused it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultCause {
    /// The code or its input is wrong.
    Code,
    /// An effect was refused because of its arguments, for example a record that is too large.
    Arguments,
    /// Another actor has failed at the message.
    Callee,
    /// An effect was refused for another reason, for example because its log is missing. Or a definition
    /// has no value on this node.
    Effect,
    /// An output names a log that can never accept it.
    LogName,
    /// Another actor is missing or has not answered.
    Actor,
    /// A part of the cluster is not available now.
    Cluster,
}

impl FaultCause {
    pub fn of(error: &ApiError) -> FaultCause {
        match error.code {
            ErrorCode::ActorNotFound => FaultCause::Actor,
            ErrorCode::LogNameInvalid => FaultCause::LogName,
            ErrorCode::RecordTooLarge
            | ErrorCode::LogMirrored
            | ErrorCode::KeyMissing
            | ErrorCode::SchemaRequired
            | ErrorCode::TimestampInvalid
            | ErrorCode::MessageInvalid
            | ErrorCode::CounterNameInvalid
            | ErrorCode::RequestInvalid
            | ErrorCode::QueryFailed => FaultCause::Arguments,
            _ if is_transient(error) => FaultCause::Cluster,
            _ => FaultCause::Effect,
        }
    }
}

/// True if a call failed because of its message. This checks the text of the error, because clients
/// depend on the existing error codes.
pub fn is_caused_by_message(error: &ApiError) -> bool {
    match error.code {
        ErrorCode::ProgramFault => !error.message.ends_with(OTHER_CAUSE_NOTE),
        ErrorCode::MessageInvalid => error.message.starts_with(UNMATCHED_PREFIX),
        _ => false,
    }
}

/// The error for a call that failed although its message may be valid.
pub fn fault_with_other_cause(text: &str) -> ApiError {
    ApiError::new(ErrorCode::ProgramFault, format!("{text}{OTHER_CAUSE_NOTE}"))
}

impl Halt {
    pub fn fault(message: impl Into<String>) -> Halt {
        Halt::Fault { fault: Box::new(ProgramFault::from_host(message)), cause: FaultCause::Effect }
    }

    pub fn is_normal(&self) -> bool {
        matches!(self, Halt::Exit(reason) if is_normal(reason))
    }

    pub fn is_transient(&self) -> bool {
        matches!(self, Halt::Fault { cause: FaultCause::Cluster, .. })
    }

    /// True if the fault may be transient, so that the same code and input can succeed later.
    pub fn may_pass(&self) -> bool {
        matches!(self, Halt::Fault { cause, .. } if *cause != FaultCause::Code)
    }

    /// True if the message or the record has caused the fault, as far as the node can tell.
    pub fn is_caused_by_input(&self) -> bool {
        use FaultCause::{Arguments, Callee, Code};
        matches!(self, Halt::Fault { cause: Code | Arguments | Callee, .. })
    }

    /// The first line of the fault, without the stack trace. The supervision tree shows it.
    pub fn first_line(&self) -> String {
        self.to_string().lines().next().unwrap_or_default().to_owned()
    }

    /// The exit reason that monitors and `terminate` receive.
    pub fn reason(&self) -> Value {
        match self {
            Halt::Fault { fault, .. } => {
                Value::error(Value::string(&shortened(&fault.message, FAULT_BYTES_MAX)))
            }
            Halt::Exit(reason) => reason.clone(),
        }
    }

    /// Writes the fault to the program's log. Returns the error for a caller.
    pub fn report(&self, program: &RunningProgram, origin: &str) -> ApiError {
        let text = self.to_string();
        program.output.fault(origin, &text);
        match self.is_caused_by_input() {
            true => ApiError::new(ErrorCode::ProgramFault, text),
            false => fault_with_other_cause(&text),
        }
    }
}

impl fmt::Display for Halt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Halt::Fault { fault, .. } => {
                f.write_str(&shortened(&fault.to_string(), FAULT_BYTES_MAX))
            }
            Halt::Exit(reason) => write!(f, "ended with {}", reason.brief(FAULT_BYTES_MAX)),
        }
    }
}

impl From<MemoryExceeded> for Halt {
    fn from(error: MemoryExceeded) -> Halt {
        Halt::fault(error.message())
    }
}

/// Runs one slice of fuel. A panic of the machine is a bug, and ends only this process.
pub fn run_slice(machine: &mut Machine, program: &Program) -> RunResult {
    catch_unwind(AssertUnwindSafe(|| machine.run(program, FUEL_SLICE))).unwrap_or_else(|_| {
        RunResult::Fault(ProgramFault::from_host("the machine has panicked; please report it"))
    })
}

impl Execution {
    pub fn of_process(guard: &ProcessGuard, code: Arc<ProgramCode>) -> Execution {
        Execution::new(&guard.program, code, CodePlace::Process(Arc::clone(&guard.process)))
    }

    pub fn new(
        program: &Arc<RunningProgram>,
        code: Arc<ProgramCode>,
        place: CodePlace,
    ) -> Execution {
        let host = EffectHost {
            program: Arc::clone(program),
            code,
            place,
            caller: None,
            outer_caller: None,
            caller_token: None,
            unlaunched: None,
            is_top_level: false,
            is_upgrade: false,
            receive_deadline: None,
            last_failure: None,
            has_had_effects: false,
            operations: 0,
            appended_bytes: 0,
        };
        Execution {
            machine: Machine::new(MachineLimits::default()),
            host,
            charge: program.memory.empty_charge(),
            steps_since_yield: 0,
            is_terminating: false,
            journal: None,
        }
    }

    /// Runs a function with the budget of one message.
    pub async fn call(&mut self, function: Value, arguments: Vec<Value>) -> Result<Value, Halt> {
        self.machine.start(function, arguments);
        self.host.renew_budget();
        loop {
            if self.steps_since_yield >= FUEL_SLICE {
                if let Err(error) = self.charge.resize(self.machine.memory_bytes()) {
                    self.machine.fail(error.message());
                }
                self.yield_if_long().await;
                self.check_exit()?;
            }
            let before = self.machine.fuel_used();
            let result = run_slice(&mut self.machine, &self.host.code.program);
            self.steps_since_yield +=
                self.machine.fuel_used().saturating_sub(before) + RETURN_STEPS;
            match result {
                RunResult::OutOfFuel => self.steps_since_yield = FUEL_SLICE,
                RunResult::Done(value) => {
                    self.charge.resize(0)?;
                    return Ok(value);
                }
                RunResult::Fault(fault) => {
                    self.charge.resize(0)?;
                    let cause = match (self.host.last_failure.take(), fault.kind) {
                        (Some(cause), FaultKind::Host | FaultKind::Panic | FaultKind::Error) => {
                            cause
                        }
                        (None, FaultKind::Host) => FaultCause::Effect,
                        _ if self.machine.met_unbound => FaultCause::Effect,
                        _ => FaultCause::Code,
                    };
                    return Err(Halt::Fault { fault: Box::new(fault), cause });
                }
                RunResult::Effect(effect) => match self.perform(effect).await {
                    Ok(value) => self.machine.resume(value),
                    Err(EffectFailure::Exit(reason)) => return Err(Halt::Exit(reason)),
                    Err(EffectFailure::Fault(message)) => {
                        self.host.last_failure = Some(FaultCause::Arguments);
                        self.machine.fail(message);
                    }
                    Err(EffectFailure::Error(error)) => {
                        self.host.last_failure = Some(FaultCause::of(&error));
                        self.machine.fail(error.message);
                    }
                },
            }
        }
    }

    async fn perform(&mut self, effect: ProgramEffect) -> Result<Value, EffectFailure> {
        if matches!(effect, ProgramEffect::Accept { .. }) {
            self.machine.refuel();
            self.host.renew_budget();
        }
        let key = match self.journal.as_mut().map(|journal| journal.step(&effect)) {
            Some(JournalStep::Return(result)) => return Ok(result),
            Some(JournalStep::Record(key)) => Some(key),
            Some(JournalStep::Perform) | None => None,
        };
        let process = self.host.process().filter(|_| !self.is_terminating).cloned();
        // This is polled only if the effect has to wait.
        let interrupted = async {
            if let Err(error) = self.charge.resize(self.machine.memory_bytes()) {
                return error.into();
            }
            match process {
                Some(process) => EffectFailure::Exit(process.exit_requested().await),
                None => std::future::pending().await,
            }
        };
        let result = tokio::select! {
            biased;
            result = self.host.perform(effect) => result?,
            failure = interrupted => return Err(failure),
        };
        if let Some((journal, key)) = self.journal.as_mut().zip(key) {
            journal.record(key, &result);
        }
        Ok(result)
    }

    /// Runs the query that the function of a `defquery` has returned.
    pub async fn execute(&mut self, query: &Value) -> Result<Value, Halt> {
        let sql = query.field("sql").and_then(Value::as_str).unwrap_or_default().to_owned();
        let parameters = query.field("parameters").and_then(Value::items).into_iter().flatten();
        let effect = ProgramEffect::Query { sql, parameters: parameters.cloned().collect() };
        let rows = self.perform(effect).await.map_err(|failure| match failure {
            EffectFailure::Exit(reason) => Halt::Exit(reason),
            EffectFailure::Fault(message) | EffectFailure::Error(ApiError { message, .. }) => {
                Halt::fault(message)
            }
        })?;
        let Some(transform) = query.field("transform") else { return Ok(rows) };
        let rows: Vec<Value> = rows.items().into_iter().flatten().cloned().collect();
        let (mut results, mut charge) = (Vec::new(), self.host.program.memory.empty_charge());
        for row in rows {
            let result = self.call(transform.clone(), vec![row]).await?;
            charge.resize(charge.bytes().saturating_add(result.size_bytes()))?;
            results.push(result);
        }
        Ok(Value::vector(results))
    }

    /// Charges the value of a top-level definition to the program's memory while its code is in
    /// use.
    pub fn keep(&self, value: &Value) -> Result<(), Halt> {
        let mut charge = crate::lock(&self.host.code.bindings_charge);
        let bytes = charge.bytes().saturating_add(value.size_bytes());
        Ok(charge.resize(bytes)?)
    }

    /// Yields to other tasks if this execution has used a whole slice of fuel.
    pub async fn yield_if_long(&mut self) {
        if self.steps_since_yield >= FUEL_SLICE {
            self.steps_since_yield = 0;
            tokio::task::yield_now().await;
        }
    }

    fn check_exit(&self) -> Result<(), Halt> {
        match self.host.process().and_then(|process| process.exit_reason()) {
            _ if self.is_terminating => Ok(()),
            Some(reason) => Err(Halt::Exit(reason.clone())),
            None if self.host.program.is_stopping() => Err(Halt::Exit(Value::keyword("shutdown"))),
            None => Ok(()),
        }
    }
}
