//! Performs the effects that need no node.

use super::logs::needs_node;
use super::process::{
    LocalMessage, LocalProcess, MAILBOX_BYTES_MAX, PROCESSES_MAX, ProcessId, ProcessRole,
    ProcessTask, ProcessWait, WaitingCall, id_in,
};
use super::{LocalScheduler, LocalTimer, LocalWorld, SCRIPT};
use crate::effect::{ActorTarget, ProgramEffect};
use crate::value::Value;
use std::sync::Arc;

const DELAYED_MESSAGES_MAX: usize = 10_000;
const NAMES_MAX: usize = 10_000;
const NAME_BYTES_MAX: usize = 255;
/// A sender waits this long for room in a mailbox.
const ROOM_TIMEOUT_MS: u64 = 5_000;

/// The result of an effect. `None` means that the process waits, or has ended.
type Performed = Result<Option<Value>, String>;

fn done() -> Performed {
    Ok(Some(Value::keyword("ok")))
}

fn check_size(message: &Value) -> Result<(), String> {
    match message.size_bytes() {
        size if size > MAILBOX_BYTES_MAX => {
            Err(format!("the message has {size} bytes, but a mailbox holds 1 MiB"))
        }
        _ => Ok(()),
    }
}

impl<W: LocalWorld> LocalScheduler<W> {
    pub(super) fn perform(&mut self, id: ProcessId, effect: ProgramEffect) -> Performed {
        let value = match effect {
            ProgramEffect::Print(line) => self.world.print(&line).map(|()| Value::Nil)?,
            ProgramEffect::ReadLine => {
                let line = self.world.read_line()?;
                line.map_or(Value::Nil, |line| {
                    self.refuel(id);
                    line.into()
                })
            }
            ProgramEffect::Now => Value::Int(self.world.now_ms()),
            ProgramEffect::Random => Value::Float(self.world.random()),
            ProgramEffect::Spawn { actor, arguments, .. } => {
                let spawned = self.spawn(&actor, arguments)?;
                self.reference(spawned)
            }
            ProgramEffect::StartSupervisor { name } => {
                return self.start_supervisor(id, &name).map(|()| None);
            }
            ProgramEffect::KeyedActor { actor, key } => {
                let instance = self.instance(&actor, key)?;
                self.reference(instance)
            }
            ProgramEffect::Send { to, message } => return self.send(id, &to, message),
            ProgramEffect::SendAfter { delay_ms, to, message } => {
                return self.send_after(delay_ms, &to, message);
            }
            ProgramEffect::StartTimer { name, delay_ms, message } => {
                return self.set_timer(id, name, Some((delay_ms, message)));
            }
            ProgramEffect::CancelTimer(name) => return self.set_timer(id, name, None),
            ProgramEffect::Call { to, message, timeout_ms } => {
                return self.call_actor(id, &to, message, timeout_ms);
            }
            ProgramEffect::Reply { to, value } => {
                let call = match to {
                    Some(address) => Some(
                        WaitingCall::parse(&address)
                            .ok_or("reply needs the result of `(caller)`, not an actor")?,
                    ),
                    None => self.processes[&id].caller,
                };
                call.into_iter().for_each(|call| self.answer(call, Value::ok(value.clone())));
                Value::Nil
            }
            ProgramEffect::Caller => {
                self.processes[&id].caller.map_or(Value::Nil, |call| Value::actor(&call.address()))
            }
            ProgramEffect::SelfActor => self.reference(id),
            ProgramEffect::Register { name, actor } => {
                let actor = self.running(&actor)?;
                if self.names.get(&name).is_some_and(|owner| *owner != actor) {
                    return Err(format!("the name {} is taken", Value::keyword(&name).shown()));
                }
                return self.register(name, actor).and_then(|()| done());
            }
            ProgramEffect::Whereis { name } => {
                self.names.get(&name).map_or(Value::Nil, |found| self.reference(*found))
            }
            ProgramEffect::Monitor(target) => return self.monitor(id, &target),
            ProgramEffect::Link(first, second) => {
                let first = self.running(&first)?;
                let second = second.map_or(Ok(id), |second| self.running(&second))?;
                for (from, to) in [(first, second), (second, first)] {
                    self.processes.entry(from).and_modify(|process| _ = process.links.insert(to));
                }
                return done();
            }
            ProgramEffect::Exit { actor, reason } => {
                check_size(&reason)?;
                let ended = actor.map_or(Ok(Some(id)), |actor| self.find(&actor))?;
                if ended == Some(id) && self.processes[&id].ending.is_some() {
                    self.remove(id);
                }
                ended.into_iter().for_each(|ended| self.end(ended, reason.clone()));
                // If that has ended this process too, its machine is gone and ignores the result.
                return done();
            }
            ProgramEffect::Receive { index, timeout_ms } => {
                return Ok(self.receive(id, index, timeout_ms));
            }
            ProgramEffect::Accept { index } => {
                self.set_timeout(id, None);
                if self.take_message(id, index).is_some() {
                    self.refuel(id);
                }
                Value::Nil
            }
            ProgramEffect::Actors => Value::vector(
                self.processes
                    .iter()
                    .filter(|(id, _)| **id != SCRIPT)
                    .map(|(id, process)| process.describe(*id)),
            ),
            ProgramEffect::Inspect(target) => {
                let actor = self.running(&target)?;
                self.processes[&actor].describe(actor)
            }
            ProgramEffect::Trace { actor, on } => {
                let actor = self.running(&actor)?;
                self.processes.entry(actor).and_modify(|process| process.is_traced = on);
                return done();
            }
            other => match &mut self.logs {
                Some(logs) => logs.perform(id, other, self.world.now_ms())?,
                None if other.is_savepoint() => Value::Nil,
                None => return Err(needs_node(&other)),
            },
        };
        Ok(Some(value))
    }

    /// Resets the fuel. Each message and each line of input gets the full amount.
    fn refuel(&mut self, id: ProcessId) {
        if let Some((_, machine)) =
            self.processes.get_mut(&id).and_then(|process| process.work.as_mut())
        {
            machine.refuel();
        }
    }

    pub(super) fn reference(&self, id: ProcessId) -> Value {
        self.processes.get(&id).map_or(Value::Nil, |process| Value::actor(&process.address(id)))
    }

    pub(super) fn add_process(&mut self, process: LocalProcess) -> Result<ProcessId, String> {
        if self.processes.len() > PROCESSES_MAX {
            return Err(format!(
                "the program has {PROCESSES_MAX} actors already; an actor ends with `:stop`"
            ));
        }
        self.last_process += 1;
        self.processes.insert(self.last_process, process);
        self.schedule(self.last_process);
        Ok(self.last_process)
    }

    fn spawn(&mut self, name: &str, state: Vec<Value>) -> Result<ProcessId, String> {
        let program = Arc::clone(&self.program);
        let actor =
            program.declarations.actor(name).ok_or_else(|| format!("{name} is not running"))?;
        let process = LocalProcess {
            state: state.clone(),
            is_started: actor.init.is_none(),
            ..LocalProcess::new(name, ProcessRole::Actor)
        };
        let id = self.add_process(process)?;
        if let Some(init) = &actor.init {
            self.begin(id, ProcessTask::Init, init.clone(), state);
        }
        Ok(id)
    }

    /// The instance of an actor for a key. It starts when it is first used.
    fn instance(&mut self, name: &str, key: Value) -> Result<ProcessId, String> {
        check_size(&key)?;
        let key = (name.to_owned(), key);
        if let Some(id) = self.instances.get(&key) {
            return Ok(*id);
        }
        let variables = self.program.declarations.actor(name).map_or(0, |actor| actor.state.len());
        let id = self.spawn(name, vec![Value::Nil; variables])?;
        self.set_instance(key, id);
        Ok(id)
    }

    pub(super) fn set_instance(&mut self, key: (String, Value), id: ProcessId) {
        self.instances.insert(key.clone(), id);
        self.processes.entry(id).and_modify(|process| process.instance = Some(key));
    }

    pub(super) fn register(&mut self, name: String, id: ProcessId) -> Result<(), String> {
        if name.len() > NAME_BYTES_MAX || self.names.len() >= NAMES_MAX {
            return Err(format!(
                "a program may register {NAMES_MAX} names of {NAME_BYTES_MAX} bytes"
            ));
        }
        self.names.insert(name.clone(), id);
        self.processes.entry(id).and_modify(|process| _ = process.names.insert(name));
        Ok(())
    }

    /// The process of a target, unless it has ended.
    fn find(&mut self, target: &ActorTarget) -> Result<Option<ProcessId>, String> {
        Ok(match target {
            ActorTarget::Address(address) => {
                id_in(address).filter(|id| self.processes.contains_key(id))
            }
            ActorTarget::Name(name) => self.names.get(name).copied(),
            ActorTarget::Definition(name) => Some(self.instance(name, Value::Nil)?),
        })
    }

    fn running(&mut self, target: &ActorTarget) -> Result<ProcessId, String> {
        self.find(target)?.ok_or_else(|| match target {
            ActorTarget::Name(name) => {
                format!("no actor has the name {}", Value::keyword(name).shown())
            }
            ActorTarget::Address(name) | ActorTarget::Definition(name) => {
                format!("the actor {name} has ended")
            }
        })
    }

    /// The receiver of a message. A message to an actor that has ended is lost, but an unknown name
    /// is a mistake.
    fn receiver(
        &mut self,
        target: &ActorTarget,
        message: &Value,
    ) -> Result<Option<ProcessId>, String> {
        check_size(message)?;
        if matches!(target, ActorTarget::Name(_)) {
            self.running(target).map(Some)
        } else {
            self.find(target)
        }
    }

    /// Cancels the timer with this name, and starts another one if there is a message.
    fn set_timer(&mut self, id: ProcessId, name: String, timer: Option<(u64, Value)>) -> Performed {
        let actor = self.processes[&id].instance.as_ref();
        if !actor
            .and_then(|(name, _)| self.program.declarations.actor(name))
            .is_some_and(|it| it.durable)
        {
            return Err("only a durable actor has timers with names; use `send-after`".to_owned());
        }
        let key = (id, name);
        if self.named_timers.remove(&key).is_some_and(|old| self.timers.remove(&old).is_some()) {
            self.delayed_messages -= 1;
        }
        let Some((delay_ms, message)) = timer else { return done() };
        check_size(&message)?;
        if self.named_timers.len() >= DELAYED_MESSAGES_MAX {
            self.named_timers.retain(|_, timer| self.timers.contains_key(timer));
        }
        if self.delayed_messages >= DELAYED_MESSAGES_MAX || key.1.len() > NAME_BYTES_MAX {
            return Err(format!(
                "a program may have {DELAYED_MESSAGES_MAX} timers with names of {NAME_BYTES_MAX} bytes"
            ));
        }
        self.delayed_messages += 1;
        let timer = self.add_timer(delay_ms, LocalTimer::Message(id, message));
        self.named_timers.insert(key, timer);
        done()
    }

    fn send(&mut self, id: ProcessId, target: &ActorTarget, message: Value) -> Performed {
        let Some(to) = self.receiver(target, &message)? else { return done() };
        if self.processes[&to].has_room(&message) {
            self.deliver(to, message, None);
            return done();
        }
        if to == id {
            return Err(
                "the mailbox of this process is full: it holds 1000 messages or 1 MiB".to_owned()
            );
        }
        self.processes.entry(to).and_modify(|process| process.senders.push_back(id));
        self.wait(id, ProcessWait::Room(to, message), Some(ROOM_TIMEOUT_MS))
    }

    /// Delivers the messages of waiting senders while there is room.
    pub(super) fn admit_senders(&mut self, id: ProcessId) {
        while let Some(&sender) =
            self.processes.get(&id).and_then(|process| process.senders.front())
        {
            match self.processes.get(&sender).and_then(|process| process.wait.as_ref()) {
                Some(ProcessWait::Room(to, message)) if *to == id => {
                    if !self.processes[&id].has_room(message) {
                        return;
                    }
                    self.deliver(id, message.clone(), None);
                    self.wake(sender, Ok(Value::keyword("ok")));
                }
                _ => {}
            }
            self.processes.entry(id).and_modify(|process| _ = process.senders.pop_front());
        }
    }

    fn send_after(&mut self, delay_ms: u64, target: &ActorTarget, message: Value) -> Performed {
        if self.delayed_messages >= DELAYED_MESSAGES_MAX {
            return Err(format!("the program has {DELAYED_MESSAGES_MAX} delayed messages already"));
        }
        if let Some(to) = self.receiver(target, &message)? {
            self.delayed_messages += 1;
            self.add_timer(delay_ms, LocalTimer::Message(to, message));
        }
        done()
    }

    fn call_actor(
        &mut self,
        id: ProcessId,
        target: &ActorTarget,
        message: Value,
        timeout_ms: u64,
    ) -> Performed {
        check_size(&message)?;
        let refuse = |reason: &str| Ok(Some(Value::error(Value::keyword(reason))));
        let to = match self.find(target)? {
            None => return refuse("no-actor"),
            Some(to) if to == id => return Err(
                "an actor cannot call itself, because it handles one message at a time; use `send`"
                    .to_owned(),
            ),
            Some(to) if !self.processes[&to].has_reserve() => return refuse("mailbox-full"),
            Some(to) => to,
        };
        let number = self.next_number();
        self.processes.entry(to).and_modify(|process| _ = process.callers.insert(id, number));
        self.deliver(to, message, Some(WaitingCall { caller: id, number }));
        self.wait(id, ProcessWait::Reply(number), Some(timeout_ms))
    }

    /// Gives a result to a call, if its caller still waits for it.
    pub(super) fn answer(&mut self, call: WaitingCall, result: Value) {
        let wait = self.processes.get(&call.caller).and_then(|process| process.wait.as_ref());
        if matches!(wait, Some(ProcessWait::Reply(number)) if *number == call.number) {
            self.wake(call.caller, Ok(result));
        }
    }

    pub(super) fn wait(
        &mut self,
        id: ProcessId,
        wait: ProcessWait,
        timeout_ms: Option<u64>,
    ) -> Performed {
        self.set_timeout(id, timeout_ms);
        self.processes.entry(id).and_modify(|process| process.wait = Some(wait));
        Ok(None)
    }

    fn receive(&mut self, id: ProcessId, index: usize, timeout_ms: Option<u64>) -> Option<Value> {
        if index == 0 {
            self.set_timeout(id, timeout_ms);
        }
        let process = self.processes.get_mut(&id)?;
        if let Some(envelope) = process.mailbox.get(index) {
            return Some(Value::vector([envelope.message.clone()]));
        }
        if timeout_ms.is_some() && process.timer.is_none() {
            return Some(Value::Nil);
        }
        process.wait = Some(ProcessWait::Message(index));
        None
    }

    fn deliver(&mut self, to: ProcessId, message: Value, caller: Option<WaitingCall>) {
        let Some(process) = self.processes.get_mut(&to) else { return };
        if matches!(process.role, ProcessRole::Supervisor(_)) {
            process.dropped += 1;
            return;
        }
        process.mailbox_bytes += message.size_bytes();
        process.mailbox.push_back(LocalMessage { message: message.clone(), caller });
        match process.wait {
            Some(ProcessWait::Message(index)) if index + 1 == process.mailbox.len() => {
                self.wake(to, Ok(Value::vector([message])))
            }
            None => self.schedule(to),
            Some(_) => {}
        }
    }

    /// Delivers a message whose sender cannot wait.
    pub(super) fn deliver_or_drop(&mut self, to: ProcessId, message: Value) {
        match self.processes.get_mut(&to) {
            Some(process) if !process.has_reserve() => process.dropped += 1,
            _ => self.deliver(to, message, None),
        }
    }

    fn monitor(&mut self, id: ProcessId, target: &ActorTarget) -> Performed {
        match (self.find(target)?, target) {
            (None, ActorTarget::Address(address)) => {
                self.deliver_or_drop(
                    id,
                    Value::vector([
                        Value::keyword("exit"),
                        Value::actor(address),
                        Value::keyword("no-actor"),
                    ]),
                );
            }
            _ => {
                let watched = self.running(target)?;
                self.processes.entry(watched).and_modify(|process| _ = process.monitors.insert(id));
            }
        }
        done()
    }
}
