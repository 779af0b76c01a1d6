//! What a node does for each effect of a program.

pub mod committed;
pub mod flocks;
pub mod messages;
mod processes;
pub mod records;

use crate::execution::{CodePlace, EffectHost};
use crate::limits::{MemoryExceeded, OPERATIONS_MAX};
use crate::process::ProcessHandle;
use pyralog_batuta::{ProgramEffect, Value};
use pyralog_model::{ApiError, ErrorCode};
use std::sync::Arc;

/// Why an effect has no result.
#[derive(Debug)]
pub enum EffectFailure {
    /// The arguments are wrong, or exceed a limit for one message.
    Fault(String),
    /// A component of the node refused the effect. The process gets a fault here too.
    Error(ApiError),
    /// The process ends for this reason.
    Exit(Value),
}

pub type EffectResult = Result<Value, EffectFailure>;

impl From<String> for EffectFailure {
    fn from(message: String) -> EffectFailure {
        EffectFailure::Fault(message)
    }
}

impl From<ApiError> for EffectFailure {
    fn from(error: ApiError) -> EffectFailure {
        EffectFailure::Error(error)
    }
}

impl From<MemoryExceeded> for EffectFailure {
    fn from(error: MemoryExceeded) -> EffectFailure {
        EffectFailure::Error(ApiError::new(ErrorCode::ProgramFault, error.message()))
    }
}

fn ok() -> Value {
    Value::keyword("ok")
}

fn not_supported(what: &str) -> EffectFailure {
    ApiError::new(ErrorCode::NotSupported, format!("{what} is not supported in a node")).into()
}

impl EffectHost {
    /// Performs an effect. Rare or slow effects are boxed, which keeps this future small.
    pub async fn perform(&mut self, effect: ProgramEffect) -> EffectResult {
        let name = effect.name();
        if !effect.is_savepoint() {
            (self.last_failure, self.has_had_effects) = (None, true);
        }
        self.program.authorize(&effect)?;
        match effect {
            ProgramEffect::Send { to, message } => self.send(to, message, None).await,
            ProgramEffect::SendAfter { delay_ms, to, message } => {
                self.send(to, message, Some(delay_ms)).await
            }
            ProgramEffect::StartTimer { name, delay_ms, message } => {
                Box::pin(self.start_timer(name, delay_ms, &message)).await
            }
            ProgramEffect::CancelTimer(name) => Box::pin(self.cancel_timer(name)).await,
            ProgramEffect::Request { request, to, message } => {
                Box::pin(self.request(*request, to, &message)).await
            }
            ProgramEffect::Call { to, message, timeout_ms } => {
                self.call(&to, message, timeout_ms).await
            }
            ProgramEffect::Reply { to, value } => self.reply(to.as_deref(), value),
            ProgramEffect::Caller => self.defer_caller(),
            ProgramEffect::Receive { index, timeout_ms } => self.peek(index, timeout_ms).await,
            ProgramEffect::Accept { index } => self.accept(index),

            ProgramEffect::SelfActor => self.own_address(),
            ProgramEffect::Spawn { node: Some(_), .. } => {
                Err(not_supported("`spawn` on a chosen node"))
            }
            ProgramEffect::Spawn { actor, arguments, node: None } => self.spawn(&actor, arguments),
            ProgramEffect::StartSupervisor { name } => Box::pin(self.start_supervisor(&name)).await,
            ProgramEffect::KeyedActor { actor, key } => self.keyed_actor(&actor, &key),
            ProgramEffect::Register { name, actor } => self.register(&name, &actor),
            ProgramEffect::Whereis { name } => Ok(self.whereis(&name)),
            ProgramEffect::Monitor(target) => self.monitor(&target),
            ProgramEffect::Link(first, second) => self.link(&first, second.as_ref()),
            ProgramEffect::Exit { actor, reason } => Box::pin(self.exit(actor, reason)).await,
            ProgramEffect::Actors => self.actors(),
            ProgramEffect::Inspect(target) => self.inspect(&target),
            ProgramEffect::Trace { actor, on } => self.set_traced(&actor, on),

            ProgramEffect::Print(line) => {
                self.count_operation(name)?;
                self.program.output.print(&self.origin(), &line);
                Ok(Value::Nil)
            }
            ProgramEffect::ReadLine => Err(not_supported("`read-line`")),
            ProgramEffect::Now => Ok(Value::Int(self.program.services.clock.wall().0)),
            ProgramEffect::Random => {
                let bits = self.program.services.entropy.next_u64() >> 11;
                Ok(Value::Float(bits as f64 / (1_u64 << 53) as f64))
            }

            ProgramEffect::Append { log, partition, record } => {
                let output = records::output(log, partition, record);
                if self.program.services.durable.lacks_schema(&output.output) {
                    Box::pin(self.catch_up_with_schemas()).await?;
                }
                match self.place {
                    CodePlace::Durable(_) => self.append_at_commit(output),
                    CodePlace::Process(_) => Box::pin(self.append(output)).await,
                }
            }
            ProgramEffect::GetRecord { log, key } => Box::pin(self.get_record(log, key)).await,
            ProgramEffect::Read { log, partition, offset, limit } => {
                Box::pin(self.read(log, partition, offset, limit)).await
            }
            ProgramEffect::Query { sql, parameters } => Box::pin(self.query(sql, parameters)).await,
            ProgramEffect::BeginProcedure => self.begin_procedure(),
            ProgramEffect::EndProcedure { savepoint, has_failed } => {
                if has_failed && let CodePlace::Durable(commit) = &mut self.place {
                    commit.truncate(&savepoint);
                }
                Ok(Value::Nil)
            }
            ProgramEffect::ScarabId => Box::pin(self.scarab_id()).await,
            ProgramEffect::Timestamp => Box::pin(self.timestamp()).await,
            ProgramEffect::NextCounter(name) => Box::pin(self.next_counter(name)).await,
            ProgramEffect::CounterValue(name) => Box::pin(self.counter_value(name)).await,

            ProgramEffect::FindActors { pattern } => self.find_actors(&pattern),
            ProgramEffect::DeployMap { pattern, function, items, every_ms } => {
                let work = flocks::ViewWork { function, items, fold: None, every_ms };
                self.deploy(pattern, work).await
            }
            ProgramEffect::DeployReduce { pattern, operator, start, function, every_ms } => {
                let fold = Some((operator, start));
                self.deploy(pattern, flocks::ViewWork { function, items: None, fold, every_ms })
                    .await
            }
            ProgramEffect::Deref(view) => self.view_value(&view),
            ProgramEffect::Watch(view) => self.watch(&view),
        }
    }

    pub fn process(&self) -> Option<&Arc<ProcessHandle>> {
        match &self.place {
            CodePlace::Process(process) => Some(process),
            CodePlace::Durable(_) => None,
        }
    }

    fn begin_procedure(&self) -> EffectResult {
        match &self.place {
            CodePlace::Durable(commit) => Ok(commit.savepoint()),
            // Only an earlier release can have stored this version. It runs as it did there.
            CodePlace::Process(_) if self.code.program.has_calls_without_commit() => Ok(Value::Nil),
            // The compiler cannot follow a procedure that is passed on as a value.
            CodePlace::Process(_) => {
                let message = "this call of a procedure would not be atomic; call it from a client, \
                               a `defproc`, a trigger or a durable actor";
                Err(ApiError::new(ErrorCode::NotSupported, message).into())
            }
        }
    }

    /// The running process, for an effect that needs a mailbox.
    fn own_process(&self, effect: &str) -> Result<&Arc<ProcessHandle>, EffectFailure> {
        self.process().ok_or_else(|| {
            let message =
                format!("`{effect}` is not allowed in a trigger, a procedure or a durable actor");
            ApiError::new(ErrorCode::NotSupported, message).into()
        })
    }

    /// The name of the running code in the program's log.
    fn origin(&self) -> String {
        match &self.place {
            CodePlace::Process(process) if self.is_top_level => process.definition.clone(),
            CodePlace::Process(process) => process.label(),
            CodePlace::Durable(commit) => commit.origin.clone(),
        }
    }

    pub fn renew_budget(&mut self) {
        (self.operations, self.appended_bytes, self.last_failure) = (0, 0, None);
    }

    fn count_operation(&mut self, effect: &str) -> Result<(), EffectFailure> {
        self.operations += 1;
        if self.operations <= OPERATIONS_MAX {
            return Ok(());
        }
        Err(EffectFailure::Fault(format!(
            "`{effect}` exceeds the limit of {OPERATIONS_MAX} prints, appends, reads and queries \
             for one message; divide the work into several messages"
        )))
    }
}
