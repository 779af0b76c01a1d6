//! `send`, `call`, `reply` and `receive`.

use super::committed::durable_actor;
use super::{EffectFailure, EffectResult, not_supported, ok};
use crate::address::{self, BATUTA_KIND, ParsedAddress};
use crate::durable::DelayedSend;
use crate::execution::{CodePlace, DeferredCaller, EffectHost, FaultCause, is_caused_by_message};
use crate::limits::{CALL_TIME_MAX, MAILBOX_MESSAGES_MAX, SEND_TIMEOUT};
use crate::lock;
use crate::process::{Caller, Mail, NameTenure, ProcessHandle, SendFailure};
use crate::running::{ProgramCode, RunningProgram};
use crate::services::{TaskGuard, run_on};
use pyralog_batuta::{ActorTarget, Value};
use pyralog_durable::{ActorIdentity, CommandOptions, RecordCall};
use pyralog_messaging::{ActorAddress, BodyFormat};
use pyralog_model::{ApiError, ErrorCode, Operation};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Longer delays would overflow the clock.
const DELAY_MS_MAX: u64 = 10 * 365 * 24 * 60 * 60 * 1_000;
const TRACED_BYTES_MAX: usize = 500;
/// The only caller that durable code can have.
const DURABLE_CALLER: &str = "caller:present";

/// Where a message goes.
pub enum Receiver {
    Local(Arc<ProcessHandle>),
    /// A process of this program and node that has ended.
    Ended,
    /// A process of another node or program, through the slot of its program.
    Remote {
        slot: ActorAddress,
        process: Value,
    },
    Named {
        address: ActorAddress,
        format: BodyFormat,
    },
    Durable(ActorIdentity),
}

impl RunningProgram {
    /// A name is looked up in this program first, and then in the cluster.
    pub fn resolve(
        self: &Arc<Self>,
        target: &ActorTarget,
        code: &Arc<ProgramCode>,
    ) -> Result<Receiver, EffectFailure> {
        let messaging = &self.services.messaging;
        let named = |address: ActorAddress| {
            let is_batuta = messaging.find(&address).map_or_else(
                || address.name.starts_with(&self.public_name("")),
                |member| member.kind == BATUTA_KIND,
            );
            let format = if is_batuta { BodyFormat::Postcard } else { BodyFormat::Json };
            Receiver::Named { address, format }
        };
        let name = match target {
            ActorTarget::Address(text) => {
                if let Some(process) = self.process(text) {
                    return Ok(Receiver::Local(process));
                }
                return Ok(match address::parse(text) {
                    ParsedAddress::Process(slot) => {
                        let is_ours = text.starts_with(&self.public_name(""));
                        match is_ours && slot.node == Some(messaging.node()) {
                            true => Receiver::Ended,
                            false => Receiver::Remote { slot, process: Value::actor(text) },
                        }
                    }
                    ParsedAddress::Named(address) => {
                        let is_here = address.node.is_none_or(|node| node == messaging.node());
                        let own =
                            address.name.strip_prefix(&self.public_name("")).filter(|_| is_here);
                        match own.and_then(|name| self.named(name)?.0) {
                            Some(process) => Receiver::Local(process),
                            None => named(address),
                        }
                    }
                    ParsedAddress::Durable(identity) => Receiver::Durable(identity),
                    ParsedAddress::Other => return Err(format!("{text} takes no messages").into()),
                });
            }
            ActorTarget::Definition(name) if code.program.declarations().actor(name).is_none() => {
                return Err(format!("the supervisor `{name}` takes no messages").into());
            }
            ActorTarget::Definition(name) | ActorTarget::Name(name) => name,
        };
        let is_root_definition =
            || matches!(target, ActorTarget::Definition(_)) && self.state.borrow().report.is_some();
        match self.named(name) {
            Some((Some(process), _)) => return Ok(Receiver::Local(process)),
            Some((None, NameTenure::Single)) => {
                return Ok(Receiver::Local(self.single(name, code)?));
            }
            None if is_root_definition() => return Ok(Receiver::Local(self.single(name, code)?)),
            _ => {}
        }
        let is_foreign = matches!(target, ActorTarget::Name(_)) && self.is_foreign_name(name);
        let name = if is_foreign { name.clone() } else { self.public_name(name) };
        // The name may stand for another actor than when the effect was checked.
        self.check_actor(Operation::Write, &name)?;
        Ok(named(ActorAddress { name, node: None }))
    }

    /// Sends a message that takes no reply. A message to a process that has ended is dropped.
    pub async fn deliver(
        self: &Arc<Self>,
        receiver: Receiver,
        message: Value,
        code: &ProgramCode,
        sender: Option<&Arc<ProcessHandle>>,
    ) -> Result<(), EffectFailure> {
        match receiver {
            Receiver::Local(process) => {
                let may_wait = !sender.is_some_and(|sender| Arc::ptr_eq(sender, &process));
                match process.send(Mail::new(self, message)?, may_wait).await {
                    Ok(()) | Err(SendFailure::Ended) => Ok(()),
                    Err(SendFailure::Full) => Err(full_mailbox(&process).message.into()),
                }
            }
            Receiver::Ended => Ok(()),
            remote => Box::pin(self.deliver_remotely(remote, message, code)).await,
        }
    }

    async fn deliver_remotely(
        &self,
        receiver: Receiver,
        message: Value,
        code: &ProgramCode,
    ) -> Result<(), EffectFailure> {
        let is_process = matches!(receiver, Receiver::Remote { .. });
        match self.exchange(receiver, message, code, None).await {
            // A durable actor has already logged its own fault.
            Err(error) if error.code == ErrorCode::ProgramFault => Ok(()),
            Err(error) if error.code == ErrorCode::ActorNotFound && is_process => Ok(()),
            sent => sent.map(drop).map_err(EffectFailure::Error),
        }
    }

    /// Sends a message outside this program or node. With a time limit it is a call.
    async fn exchange(
        &self,
        receiver: Receiver,
        message: Value,
        code: &ProgramCode,
        call_time_max: Option<Duration>,
    ) -> Result<Value, ApiError> {
        let encode = |message: &Value, format| address::encode(message, format, &code.program);
        let (services, time_max) =
            (Arc::clone(&self.services), call_time_max.unwrap_or(SEND_TIMEOUT));
        let (address, envelope) = match receiver {
            Receiver::Local(_) | Receiver::Ended => return Err(has_ended()),
            Receiver::Remote { slot, process } => {
                (slot, encode(&Value::vector([process, message]), BodyFormat::Postcard)?)
            }
            Receiver::Named { address, format } => (address, encode(&message, format)?),
            Receiver::Durable(identity) => {
                let command = encode(&message, BodyFormat::Postcard)?;
                let expires = call_time_max.is_some();
                let options = CommandOptions { expires, ..CommandOptions::within(time_max) };
                let call = async move { services.durable.call(&identity, command, options).await };
                return address::decode(&run_on(&self.services.main, call).await?, &code.program);
            }
        };
        if call_time_max.is_some() {
            let call = async move { services.messaging.call(&address, envelope, time_max).await };
            return address::decode(&run_on(&self.services.main, call).await?, &code.program);
        }
        let sent = timeout(time_max, services.messaging.send(&address, envelope)).await;
        sent.map_err(|_| {
            let message =
                format!("'{}' did not take the message within {time_max:?}", address.name);
            ApiError::new(ErrorCode::Overloaded, message)
        })??;
        Ok(Value::Nil)
    }

    /// Sends a message from outside any process. A failure is only written to the program's log.
    pub async fn send_logged(
        self: &Arc<Self>,
        to: &ActorTarget,
        message: Value,
        code: &Arc<ProgramCode>,
    ) {
        let sent = async { self.deliver(self.resolve(to, code)?, message, code, None).await };
        if let Err(EffectFailure::Fault(message) | EffectFailure::Error(ApiError { message, .. })) =
            sent.await
        {
            self.output.event("node", &format!("a message was dropped: {message}"));
        }
    }

    pub fn send_later(
        self: &Arc<Self>,
        DelayedSend { delay_ms, to, message }: DelayedSend,
    ) -> Result<(), EffectFailure> {
        let (program, charge) = (Arc::clone(self), self.memory.charge(message.size_bytes())?);
        self.spawn_task(async move {
            sleep(Duration::from_millis(delay_ms.unwrap_or(0).min(DELAY_MS_MAX))).await;
            program.send_logged(&to, message, &program.code()).await;
            drop(charge);
        })?;
        Ok(())
    }
}

impl EffectHost {
    pub(super) async fn send(
        &mut self,
        to: ActorTarget,
        message: Value,
        delay_ms: Option<u64>,
    ) -> EffectResult {
        if self.process().is_none()
            && let Some(actor) = durable_actor(&to)
            && Box::pin(self.has_durable_messages()).await?
        {
            return self.send_at_commit(actor, &message, delay_ms);
        }
        let (program, code) = (&self.program, &self.code);
        match (&mut self.place, delay_ms) {
            (CodePlace::Durable(commit), _) => {
                commit.send(DelayedSend { delay_ms, to, message })?
            }
            (_, Some(_)) => program.send_later(DelayedSend { delay_ms, to, message })?,
            (CodePlace::Process(sender), None) => {
                program.deliver(program.resolve(&to, code)?, message, code, Some(sender)).await?;
            }
        }
        Ok(ok())
    }

    /// The result is `{:ok reply}` or `{:error reason}`.
    pub(super) async fn call(
        &mut self,
        to: &ActorTarget,
        message: Value,
        timeout_ms: u64,
    ) -> EffectResult {
        let time_max = Duration::from_millis(timeout_ms).min(CALL_TIME_MAX);
        let reply = match self.program.resolve(to, &self.code)? {
            Receiver::Local(process) => {
                if self.process().is_some_and(|own| Arc::ptr_eq(own, &process)) {
                    return Err("an actor cannot call itself; use `send`".to_owned().into());
                }
                call_local(&process, Mail::new(&self.program, message)?, time_max).await
            }
            Receiver::Durable(actor) if self.own_actor() == Some(&actor) => {
                let message = "a durable actor cannot call itself, because it handles one message at a time; use `send`";
                return Err(message.to_owned().into());
            }
            Receiver::Durable(actor) if let Some(call) = Box::pin(self.next_call()).await? => {
                Box::pin(self.call_for_record(actor, &message, call, time_max)).await
            }
            Receiver::Durable(actor) if let Some(own) = self.own_actor().cloned() => {
                Box::pin(self.call_between_durable(own, actor, message, time_max)).await
            }
            other => {
                Box::pin(self.program.exchange(other, message, &self.code, Some(time_max))).await
            }
        };
        self.last_failure = reply.as_ref().err().map(|error| match error.code {
            ErrorCode::Unavailable => FaultCause::Cluster,
            _ if is_caused_by_message(error) => FaultCause::Callee,
            _ => FaultCause::Actor,
        });
        Ok(reply.map_or_else(|error| Value::error(reason_of(&error)), Value::ok))
    }

    async fn call_between_durable(
        &self,
        own: ActorIdentity,
        actor: ActorIdentity,
        message: Value,
        time_max: Duration,
    ) -> Result<Value, ApiError> {
        let (program, deadline) = (&self.program, Instant::now() + time_max);
        let (actors, callee) = (program.services.durable.clone(), actor.clone());
        let announced = run_on(&program.services.main, async move {
            actors.announce_call(own, callee, time_max).await
        });
        // The program gets only the reason `:timeout`.
        let _call =
            announced.await.inspect_err(|error| program.output.event("node", &error.message))?;
        program
            .exchange(
                Receiver::Durable(actor),
                message,
                &self.code,
                Some(deadline - Instant::now()),
            )
            .await
    }

    /// Identifies the next call of a trigger. `None` in other code.
    async fn next_call(&mut self) -> Result<Option<RecordCall>, ApiError> {
        let CodePlace::Durable(commit) = &mut self.place else { return Ok(None) };
        let Some(call) = commit.take_call() else { return Ok(None) };
        Ok(self.has_durable_messages().await?.then_some(call))
    }

    async fn call_for_record(
        &self,
        actor: ActorIdentity,
        message: &Value,
        call: RecordCall,
        time_max: Duration,
    ) -> Result<Value, ApiError> {
        let (services, program) = (&self.program.services, &self.code.program);
        let (actors, command) =
            (services.durable.clone(), address::encode(message, BodyFormat::Postcard, program)?);
        let call = async move { actors.call_for_record(&actor, command, call, time_max).await };
        address::decode(&run_on(&services.main, call).await?, program)
    }

    pub(super) fn reply(&mut self, to: Option<&str>, value: Value) -> EffectResult {
        let services = &self.program.services;
        let token = self.caller_token.as_ref().and_then(Value::as_actor);
        let caller = match (&mut self.place, to.or(token)) {
            (CodePlace::Durable(commit), None | Some(DURABLE_CALLER)) => {
                commit.reply.get_or_insert(value);
                return Ok(Value::Nil);
            }
            (_, None) => self.caller.take().or_else(|| self.outer_caller.take()),
            (_, Some(token)) => match address::own_number(services, token, "caller") {
                Some(number) => lock(&self.program.callers).remove(&number).map(|it| it.caller),
                None if token.starts_with("caller:") => {
                    return Err(not_supported("`reply` to the caller of another node or turn"));
                }
                None => return Err(format!("{token} is no result of `(caller)`").into()),
            },
        };
        if let Some(caller) = caller {
            caller.reply(value, &self.code.program);
        }
        Ok(Value::Nil)
    }

    /// Keeps the caller of this message, so that the actor can reply after the clause has ended.
    pub(super) fn defer_caller(&mut self) -> EffectResult {
        if self.process().is_none() {
            return Ok(Value::actor(DURABLE_CALLER));
        }
        if let Some(caller) = self.caller.take_if(|caller| caller.is_waiting()) {
            let (program, number) =
                (Arc::clone(&self.program), self.program.services.next_number());
            let _expiry = TaskGuard(self.program.spawn_task(async move {
                sleep(CALL_TIME_MAX).await;
                let _expired = lock(&program.callers).remove(&number);
            })?);
            lock(&self.program.callers).insert(number, DeferredCaller { caller, _expiry });
            let suffix = address::unique_suffix(&self.program.services, number);
            self.caller_token = Some(Value::actor(&format!("caller:{suffix}")));
        }
        Ok(self.caller_token.clone().unwrap_or_default())
    }

    /// Ends the calls that the clause has not answered.
    pub fn release_callers(&mut self, error: Option<ApiError>) {
        self.caller_token = None;
        for caller in [self.caller.take(), self.outer_caller.take()].into_iter().flatten() {
            match &error {
                Some(error) => caller.fail(error.clone()),
                None => caller.unanswered(&self.code.program),
            }
        }
    }

    pub(super) async fn peek(&mut self, index: usize, timeout_ms: Option<u64>) -> EffectResult {
        if index == 0 {
            let delay = timeout_ms.map(|ms| Duration::from_millis(ms.min(DELAY_MS_MAX)));
            self.receive_deadline = delay.map(|delay| Instant::now() + delay);
        }
        let next = self.own_process("receive")?.peek(index);
        let message = match self.receive_deadline {
            Some(deadline) => timeout_at(deadline, next).await.ok(),
            None => Some(next.await),
        };
        Ok(message.map_or(Value::Nil, |message| Value::vector([message])))
    }

    pub(super) fn accept(&mut self, index: usize) -> EffectResult {
        let process = self.own_process("receive")?;
        let Some(mail) = process.take(index) else { return Ok(Value::Nil) };
        process.handled.fetch_add(1, Ordering::Relaxed);
        self.trace(Some(&mail.message));
        if let Some(caller) = mail.caller.filter(Caller::is_waiting) {
            self.caller_token = None;
            let earlier = self.caller.replace(caller);
            match (earlier, &self.outer_caller) {
                (Some(earlier), Some(_)) => earlier.unanswered(&self.code.program),
                (Some(earlier), None) => self.outer_caller = Some(earlier),
                (None, _) => {}
            }
        }
        Ok(Value::Nil)
    }

    /// Writes the message of a traced process to the program's log.
    pub fn trace(&self, message: Option<&Value>) {
        let process = self.process().filter(|process| process.is_traced.load(Ordering::Relaxed));
        if let Some((process, message)) = process.zip(message) {
            let text = format!("receives {}", message.brief(TRACED_BYTES_MAX));
            self.program.output.event(&process.label(), &text);
        }
    }
}

async fn call_local(
    process: &ProcessHandle,
    mail: Mail,
    time_max: Duration,
) -> Result<Value, ApiError> {
    let (caller, reply) = oneshot::channel();
    let call = async {
        match process.send(mail.from(Some(Caller::Local(caller))), true).await {
            Ok(()) => {
                reply.await.unwrap_or_else(|_| Err(ApiError::new(ErrorCode::ActorFailed, "")))
            }
            Err(SendFailure::Ended) => Err(has_ended()),
            Err(SendFailure::Full) => Err(full_mailbox(process)),
        }
    };
    timeout(time_max, call).await.unwrap_or_else(|_| Err(ApiError::new(ErrorCode::Timeout, "")))
}

fn has_ended() -> ApiError {
    ApiError::new(ErrorCode::ActorNotFound, "the actor has ended")
}

fn full_mailbox(process: &ProcessHandle) -> ApiError {
    let message = format!(
        "the mailbox of {} is full: it holds {MAILBOX_MESSAGES_MAX} messages or 1 MiB, and a \
         sender waits at most {SEND_TIMEOUT:?} for room",
        process.label()
    );
    ApiError::new(ErrorCode::Overloaded, message)
}

/// The reason that `try-call` returns.
fn reason_of(error: &ApiError) -> Value {
    Value::keyword(match error.code {
        ErrorCode::ActorNotFound | ErrorCode::ProgramNotFound => "no-actor",
        ErrorCode::ActorFailed | ErrorCode::ProgramFault => "actor-ended",
        ErrorCode::Overloaded => "mailbox-full",
        code => code.as_str(),
    })
}
