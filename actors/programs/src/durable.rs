//! Durable actors and procedures, and what they share with triggers: one decision is one record of
//! `__actors`, with the new state, the reply, the appends, and the effects on durable actors and outside
//! services. Messages to actors in memory are sent after the commit.
//!
//! The stored state of a durable actor is the vector of its variables in Batuta's encoding.

use crate::address;
use crate::effects::EffectFailure;
use crate::effects::committed::with_result;
use crate::execution::{CodePlace, Execution, FaultCause, Halt, is_caused_by_message};
use crate::limits::{MemoryCharge, SEND_TIMEOUT};
use crate::other_versions::variables_for;
use crate::process::unmatched;
use crate::programs::{FunctionCall, SharedPrograms, parse_arguments};
use crate::running::{ProgramCode, RunningProgram};
use crate::services::run_on;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use pyralog_batuta::{ActorOutcome, ActorTarget, Program, ProgramFault, Value};
use pyralog_durable::{
    ActorEffect, ActorIdentity, CommandOptions, DurableDecision, DurableKind, DurableTurn,
    EFFECTS_BYTES_MAX, OUTPUTS_BYTES_MAX, RecordCall, StateChange, TimedOutput,
};
use pyralog_messaging::{BodyFormat, Envelope};
use pyralog_model::{ApiError, ErrorCode, partition_of};
use ractor::ActorProcessingErr;
use std::sync::{Arc, Weak};
use tokio::time::timeout;

pub const PROCEDURE_KIND: &str = "procedure";
/// The number of actors over which the procedure calls of a program are spread. Each actor caches
/// the replies to its last 100 callers.
const PROCEDURE_ACTORS: u32 = 65_536;
/// A trigger commits after this many calls, because durable actors keep their replies until then.
const CALLS_PER_COMMIT: usize = 8;

/// The kind of a durable `defactor`, such as `shop.account`.
pub fn kind_name(program: &str, definition: &str) -> String {
    format!("{program}.{}", definition.replace('/', "."))
}

/// A message that is not sent at once.
pub struct DelayedSend {
    pub delay_ms: Option<u64>,
    pub to: ActorTarget,
    pub message: Value,
}

/// The effects that durable code has collected for its commit.
pub struct PendingCommit {
    pub origin: String,
    /// The durable actor that runs.
    pub actor: Option<ActorIdentity>,
    pub reply: Option<Value>,
    /// In a trigger: identifies its next call of a durable actor.
    pub next_call: Option<RecordCall>,
    calls: usize,
    effects: Vec<ActorEffect>,
    effect_bytes: usize,
    outputs: Vec<TimedOutput>,
    output_bytes: usize,
    sends: Vec<DelayedSend>,
    sends_charge: MemoryCharge,
}

/// The messages of one commit.
pub struct CommittedSends {
    sends: Vec<DelayedSend>,
    _charge: MemoryCharge,
}

impl PendingCommit {
    pub fn append(&mut self, output: TimedOutput) -> Result<(), EffectFailure> {
        let bytes = output.output.bytes();
        if self.output_bytes + bytes > OUTPUTS_BYTES_MAX {
            let limit = OUTPUTS_BYTES_MAX >> 20;
            return Err(format!("one commit may append at most {limit} MiB").into());
        }
        self.output_bytes += bytes;
        self.outputs.push(output);
        Ok(())
    }

    pub fn send(&mut self, send: DelayedSend) -> Result<(), EffectFailure> {
        let bytes = send.message.size_bytes().saturating_add(2 * size_of::<DelayedSend>());
        self.sends_charge.resize(self.sends_charge.bytes().saturating_add(bytes))?;
        self.sends.push(send);
        Ok(())
    }

    pub fn add_effect(&mut self, effect: ActorEffect) -> Result<(), EffectFailure> {
        if self.effect_bytes + effect.bytes() > EFFECTS_BYTES_MAX {
            let limit = EFFECTS_BYTES_MAX >> 20;
            return Err(format!(
                "one commit may have at most {limit} MiB of messages, timers and requests"
            )
            .into());
        }
        self.effect_bytes += effect.bytes();
        self.effects.push(effect);
        Ok(())
    }

    /// The identity of a trigger's call. `None` in other code.
    pub fn take_call(&mut self) -> Option<RecordCall> {
        let call = self.next_call?;
        (self.next_call, self.calls) = (Some(call.next()), self.calls + 1);
        Some(call)
    }

    pub fn is_empty(&self) -> bool {
        self.outputs.is_empty() && self.effects.is_empty()
    }

    /// True if a trigger should commit before its next record.
    pub fn is_half_full(&self) -> bool {
        self.output_bytes > OUTPUTS_BYTES_MAX / 2
            || self.effect_bytes > EFFECTS_BYTES_MAX / 4
            || self.calls >= CALLS_PER_COMMIT
    }

    /// True if the commit has a record for this log.
    pub fn appends_to(&self, log: &str) -> bool {
        self.outputs.iter().any(|timed| timed.output.log == log)
    }

    /// The numbers of the outputs, effects and sends so far. A procedure keeps them in a register.
    pub fn savepoint(&self) -> Value {
        let counts = [self.outputs.len(), self.effects.len(), self.sends.len()];
        Value::vector(counts.map(|count| Value::Int(count as i64)))
    }

    /// Discards everything that was collected after a savepoint.
    pub fn truncate(&mut self, savepoint: &Value) {
        let mut counts = savepoint.items().into_iter().flatten().filter_map(Value::as_int);
        // A program can invent a savepoint.
        let mut kept =
            |length: usize| counts.next().map_or(length, |count| length.min(count as usize));
        let outputs = self.outputs.split_off(kept(self.outputs.len()));
        let effects = self.effects.split_off(kept(self.effects.len()));
        self.sends.truncate(kept(self.sends.len()));
        self.output_bytes -= outputs.iter().map(|timed| timed.output.bytes()).sum::<usize>();
        self.effect_bytes -= effects.iter().map(ActorEffect::bytes).sum::<usize>();
    }
}

impl Execution {
    pub fn durable(
        program: &Arc<RunningProgram>,
        code: Arc<ProgramCode>,
        origin: String,
    ) -> Execution {
        let commit = PendingCommit {
            origin,
            actor: None,
            reply: None,
            next_call: None,
            calls: 0,
            effects: Vec::new(),
            effect_bytes: 0,
            outputs: Vec::new(),
            output_bytes: 0,
            sends: Vec::new(),
            sends_charge: program.memory.empty_charge(),
        };
        Execution::new(program, code, CodePlace::Durable(Box::new(commit)))
    }

    pub fn commit(&mut self) -> &mut PendingCommit {
        match &mut self.host.place {
            CodePlace::Durable(commit) => commit,
            CodePlace::Process(_) => unreachable!("only durable code commits"),
        }
    }

    /// The error for the caller of durable code that has halted.
    pub fn failure(&mut self, halt: &Halt) -> ApiError {
        if self.host.program.is_stopping() {
            return ApiError::unavailable("the program");
        }
        let origin = self.commit().origin.clone();
        let error = halt.report(&self.host.program, &origin);
        if halt.is_transient() { ApiError { code: ErrorCode::Unavailable, ..error } } else { error }
    }

    /// Builds the decision. First reserves room in the program's outbox, so that the messages can
    /// be queued after the commit without waiting.
    pub async fn decide(
        mut self,
        change: StateChange,
        reply: Envelope,
    ) -> Result<DurableDecision, ApiError> {
        let program = Arc::clone(&self.host.program);
        let commit = self.commit();
        let (outputs, sends) =
            (std::mem::take(&mut commit.outputs), std::mem::take(&mut commit.sends));
        let effects = std::mem::take(&mut commit.effects);
        let mut decision = DurableDecision { change, reply, outputs, effects, after_commit: None };
        if !sends.is_empty() {
            let room = timeout(SEND_TIMEOUT, program.outbox.clone().reserve_owned()).await;
            let room = room.ok().and_then(Result::ok).ok_or_else(|| {
                let message =
                    "the receivers of the program's messages are too slow; nothing was committed";
                ApiError::new(ErrorCode::Overloaded, message)
            })?;
            let _charge =
                std::mem::replace(&mut commit.sends_charge, program.memory.empty_charge());
            let send = move || drop(room.send(CommittedSends { sends, _charge }));
            decision.after_commit = Some(Box::new(send));
        }
        Ok(decision)
    }
}

/// The task `_outbox`: sends the messages of commits in their order.
pub async fn send_committed(program: Arc<RunningProgram>) -> Result<(), ActorProcessingErr> {
    let mut outbox = program.outbox_receiver.lock().await;
    while let Some(committed) = outbox.recv().await {
        let code = program.code();
        for send in committed.sends {
            if send.delay_ms.is_none() {
                program.send_logged(&send.to, send.message, &code).await;
            } else if let Err(
                EffectFailure::Fault(cause) | EffectFailure::Error(ApiError { message: cause, .. }),
            ) = program.send_later(send)
            {
                program.output.event("node", &format!("a message was dropped: {cause}"));
            }
            tokio::task::consume_budget().await;
        }
    }
    Ok(())
}

/// Runs a decision on the threads of programs, as soon as the program is ready.
pub fn decide_in<T: Send + 'static, F>(
    shared: &Weak<SharedPrograms>,
    name: &str,
    decide: impl FnOnce(Arc<RunningProgram>, Arc<ProgramCode>) -> F + Send + 'static,
) -> BoxFuture<'static, Result<T, ApiError>>
where
    F: Future<Output = Result<T, ApiError>> + Send + 'static,
{
    let (shared, name) = (shared.upgrade(), name.to_owned());
    Box::pin(async move {
        let program =
            shared.ok_or_else(|| ApiError::unavailable("the node"))?.running(&name).await?;
        let (code, runtime) = (program.ready_code().await?, program.runtime.clone());
        run_on(&runtime, decide(program, code)).await
    })
}

/// One durable `defactor`.
pub struct BatutaKind {
    pub shared: Weak<SharedPrograms>,
    pub program: String,
    pub definition: String,
}

impl DurableKind for BatutaKind {
    fn decide(&self, turn: DurableTurn) -> BoxFuture<'static, Result<DurableDecision, ApiError>> {
        let (shared, definition, is_message) =
            (self.shared.clone(), self.definition.clone(), turn.is_message);
        let decided = decide_in(&self.shared, &self.program, |program, code| async move {
            Ok(receive_with_version(shared, program, code, definition, turn).await)
        });
        // A message waits while its program has failed, and after a fault that it has not caused.
        let waiting =
            move |error: ApiError| match is_message && error.code == ErrorCode::ProgramFault {
                true => ApiError { code: ErrorCode::Unavailable, ..error },
                false => error,
            };
        let blamed = move |error| if is_caused_by_message(&error) { error } else { waiting(error) };
        decided.map(move |decided| decided.map_err(waiting)?.map_err(blamed)).boxed()
    }

    fn state_json(&self, state: Bytes) -> BoxFuture<'static, Option<String>> {
        let definition = self.definition.clone();
        self.to_json(move |program| {
            let variables = Value::decode(&state, program).ok()?;
            let names = program.declarations().actor(&definition).map(|actor| &actor.state);
            let values: Vec<Value> = variables.items()?.cloned().collect();
            let names = names.filter(|names| names.len() == values.len());
            Some(names.map_or(variables, |names| {
                Value::record(names.iter().map(String::as_str).zip(values))
            }))
        })
    }

    fn command_json(&self, command: Envelope) -> BoxFuture<'static, Option<String>> {
        self.to_json(move |program| address::decode(&command, program).ok())
    }
}

impl BatutaKind {
    /// Decodes a value on the threads of programs, whose stacks have room for it. `None` unless the program runs.
    fn to_json(
        &self,
        decode: impl FnOnce(&Program) -> Option<Value> + Send + 'static,
    ) -> BoxFuture<'static, Option<String>> {
        let running =
            self.shared.upgrade().and_then(|shared| shared.known(&self.program).ok()?.running);
        Box::pin(async move {
            let (code, runtime) =
                running.map(|program| (program.code(), program.runtime.clone()))?;
            let encode =
                async move { Ok(decode(&code.program).and_then(|value| value.to_json().ok())) };
            run_on(&runtime, encode).await.ok()?
        })
    }
}

/// Runs the newest version that can take the stored state.
async fn receive_with_version(
    shared: Weak<SharedPrograms>,
    program: Arc<RunningProgram>,
    code: Arc<ProgramCode>,
    definition: String,
    turn: DurableTurn,
) -> Result<DurableDecision, ApiError> {
    let Some(stored) = &turn.state else {
        return receive(program, code, definition, turn, None).await;
    };
    let mut state =
        variables_for(&code, &definition, stored, true).map(|it| (Arc::clone(&code), it));
    if state.is_none()
        && let Some(shared) = shared.upgrade()
    {
        state = shared.version_for_state(&program, &code, &definition, stored).await?;
    }
    let (code, variables) = state.map_or((code, None), |(code, state)| (code, Some(state)));
    receive(program, code, definition, turn, variables).await
}

/// A fault leaves the state as it was. `:terminate` deletes it. `variables` is the stored state, if
/// the code can take it.
async fn receive(
    program: Arc<RunningProgram>,
    code: Arc<ProgramCode>,
    definition: String,
    turn: DurableTurn,
    variables: Option<Vec<Value>>,
) -> Result<DurableDecision, ApiError> {
    let declaration = code.program.declarations().actor(&definition).filter(|it| it.durable);
    let declaration = declaration.ok_or_else(|| {
        let message = format!("program '{}' has no durable actor `{definition}`", program.name);
        ApiError::new(ErrorCode::ActorNotFound, message)
    })?;
    let (message, format) = (address::decode(&turn.command, &code.program)?, turn.command.format);
    let message = turn.response.iter().fold(message, with_result);
    let origin = format!("{definition}/{}", turn.actor.key());
    let mut execution = Execution::durable(&program, Arc::clone(&code), origin);
    execution.commit().actor = Some(turn.actor.clone());
    let handled = async {
        let unset = vec![Value::Nil; declaration.state.len()];
        let state = match (&turn.state, &declaration.init) {
            (Some(stored), _) => {
                let decode = || {
                    let stored = Value::decode(stored, &code.program).map_err(unreadable)?;
                    Ok::<_, Halt>(stored.items().into_iter().flatten().cloned().collect())
                };
                let variables = variables.map_or_else(decode, Ok)?;
                execution.convert_state(declaration, variables, false).await?
            }
            (None, Some(init)) => declaration
                .state_from(execution.call(init.clone(), unset).await?)
                .map_err(Halt::fault)?,
            (None, None) => unset,
        };
        let init_had_effects = execution.host.has_had_effects;
        let is_json = format == BodyFormat::Json;
        let state =
            match execution.receive(declaration, || state.clone(), &message, is_json).await? {
                ActorOutcome::Unmatched => return Ok(None),
                ActorOutcome::State(state) => state,
                // A read-only message does not create the actor, unless `init` had effects.
                ActorOutcome::Unchanged if turn.state.is_none() && !init_had_effects => {
                    return Ok(Some(StateChange::Unchanged));
                }
                ActorOutcome::Unchanged => state,
                ActorOutcome::Stop => {
                    if let Some(terminate) = &declaration.terminate {
                        let arguments =
                            state.into_iter().chain([Value::keyword("normal")]).collect();
                        execution.call(terminate.clone(), arguments).await?;
                    }
                    return Ok(Some(StateChange::Clear));
                }
            };
        let encoded = Value::vector(state).encode(&code.program).map_err(unstorable)?;
        Ok(Some(match turn.state.as_deref() == Some(&encoded) {
            true => StateChange::Unchanged,
            false => StateChange::Replace(encoded.into()),
        }))
    };
    let change: Result<Option<StateChange>, Halt> = handled.await;
    let change = change.map_err(|halt| match (execution.failure(&halt), &halt) {
        // The message must not wait for a log that cannot be created.
        (_, Halt::Fault { cause: FaultCause::LogName, .. }) if turn.is_message => {
            ApiError::new(ErrorCode::LogNameInvalid, halt.to_string())
        }
        (error, _) => error,
    })?;
    let change = change.ok_or_else(|| unmatched(&definition, &message)).inspect_err(|error| {
        if turn.is_message {
            program.output.fault(&execution.commit().origin, &error.message);
        }
    })?;
    let reply = execution.commit().reply.take().filter(|_| !turn.is_message).unwrap_or_default();
    execution.decide(change, address::encode(&reply, format, &code.program)?).await
}

pub fn unreadable(error: impl std::fmt::Display) -> Halt {
    Halt::fault(format!("the stored state cannot be read: {error}"))
}

pub fn unstorable(error: impl std::fmt::Display) -> Halt {
    let fault = ProgramFault::from_host(format!("the state cannot be stored: {error}"));
    Halt::Fault { fault: Box::new(fault), cause: FaultCause::Code }
}

/// The procedures of all programs. The key of an actor is `PROGRAM/NUMBER`, and a command is the name
/// of the procedure with its arguments as JSON.
pub struct ProcedureKind(pub Weak<SharedPrograms>);

impl DurableKind for ProcedureKind {
    fn decide(&self, turn: DurableTurn) -> BoxFuture<'static, Result<DurableDecision, ApiError>> {
        let name = turn.actor.key().split('/').next().unwrap_or_default().to_owned();
        decide_in(&self.0, &name, |program, code| run_procedure(program, code, turn.command))
    }
}

pub async fn call_procedure(
    program: &RunningProgram,
    call: FunctionCall,
) -> Result<String, ApiError> {
    let FunctionCall { function, arguments, idempotency_key, timeout } = call;
    // Normalize the JSON, so that a repeat with different white space has the same bytes.
    let canonical = Value::vector(parse_arguments(&arguments)?).to_json().unwrap_or(arguments);
    let number = match &idempotency_key {
        Some(key) => partition_of(key.as_bytes(), PROCEDURE_ACTORS),
        // Calls without a key use separate actors, so that they evict no cached replies.
        None => PROCEDURE_ACTORS + (program.services.entropy.next_u64() % 256) as u32,
    };
    let actor = ActorIdentity::new(PROCEDURE_KIND, &format!("{}/{number}", program.name))?;
    let command = Envelope::encode(BodyFormat::Postcard, &(function, canonical))?;
    let options = CommandOptions { idempotency_key, ..CommandOptions::within(timeout) };
    let reply = program.services.durable.call(&actor, command, options).await?;
    Ok(String::from_utf8_lossy(&reply.body).into_owned())
}

async fn run_procedure(
    program: Arc<RunningProgram>,
    code: Arc<ProgramCode>,
    command: Envelope,
) -> Result<DurableDecision, ApiError> {
    let (name, arguments): (String, String) = command.decode()?;
    let procedure = code.program.declarations().procedures.iter().find(|it| it.name == name);
    let procedure = procedure.ok_or_else(|| {
        let message = format!("program '{}' has no procedure `{name}`", program.name);
        ApiError::new(ErrorCode::ProgramNotFound, message)
    })?;
    let arguments = parse_arguments(&arguments)?;
    if arguments.len() != procedure.parameters {
        let (wanted, given) = (procedure.parameters, arguments.len());
        let message = format!("the number of arguments of `{name}` is {wanted}, not {given}");
        return Err(ApiError::new(ErrorCode::RequestInvalid, message));
    }
    let mut execution = Execution::durable(&program, Arc::clone(&code), name);
    let result = execution.call(procedure.function.clone(), arguments).await;
    let result = result.map_err(|halt| execution.failure(&halt))?;
    let reply = address::encode(&result, BodyFormat::Json, &code.program)?;
    execution.decide(StateChange::Unchanged, reply).await
}
