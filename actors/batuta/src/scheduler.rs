//! Runs a program with its actors and supervisors on one thread, without a node.
//!
//! The order of all events follows from the program and from the answers of the [`LocalWorld`].
//! Processes take turns. A turn ends when the process waits, or after a slice of fuel.

mod effects;
mod logs;
mod process;
mod supervision;

use crate::declarations::ActorOutcome;
use crate::fault::ProgramFault;
use crate::machine::meter::MachineLimits;
use crate::machine::{FUEL_SLICE, Machine, RunResult};
use crate::program::Program;
use crate::value::Value;
use logs::MemoryLogs;
use process::{LocalMessage, LocalProcess, ProcessId, ProcessRole, ProcessTask, ProcessWait};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The process that runs the top level and the tests.
const SCRIPT: ProcessId = 0;

/// Everything that a [`LocalScheduler`] needs from outside.
pub trait LocalWorld {
    /// Milliseconds since 1970.
    fn now_ms(&mut self) -> i64;
    /// Lets time pass, because no process can run before `deadline_ms`. It may return earlier.
    fn wait_until(&mut self, deadline_ms: i64);
    /// A float that is at least 0 and less than 1.
    fn random(&mut self) -> f64;
    /// Prints a line for the program. An error becomes a fault.
    fn print(&mut self, line: &str) -> Result<(), String>;
    /// The next line of the input. An error becomes a fault.
    fn read_line(&mut self) -> Result<Option<String>, String>;
    /// An actor has ended with a fault.
    fn report(&mut self, actor: &str, fault: &ProgramFault);
    /// Whether the scheduler should give up. It asks before every turn.
    fn is_interrupted(&mut self) -> bool;
}

/// A host for programs without a node.
pub struct LocalScheduler<W> {
    world: W,
    program: Arc<Program>,
    limits: MachineLimits,
    processes: BTreeMap<ProcessId, LocalProcess>,
    /// The processes that may have work. An entry without work is harmless.
    ready: VecDeque<ProcessId>,
    /// The timers, ordered by deadline and then by number.
    timers: BTreeMap<(i64, u64), LocalTimer>,
    /// The number of timers from `send-after`.
    delayed_messages: usize,
    /// The keys in `timers` of those from `start-timer`, by their actors and names.
    named_timers: BTreeMap<(ProcessId, String), (i64, u64)>,
    names: BTreeMap<String, ProcessId>,
    /// The single instances of definitions, and the instances of durable actors, by name and key.
    instances: BTreeMap<(String, Value), ProcessId>,
    /// The last number that was given to a process, a call or a timer.
    last_number: u64,
    last_process: ProcessId,
    script_result: Option<Result<Value, ProgramFault>>,
    /// Only tests have logs, because records that are silently lost would mislead elsewhere.
    logs: Option<MemoryLogs>,
}

enum LocalTimer {
    /// The wait of a process, or the `:after` of an idle actor.
    Timeout(ProcessId),
    Message(ProcessId, Value),
}

impl<W: LocalWorld> LocalScheduler<W> {
    /// A scheduler for a program. Nothing runs yet.
    pub fn new(program: Program, limits: MachineLimits, world: W) -> LocalScheduler<W> {
        LocalScheduler {
            world,
            program: Arc::new(program),
            limits,
            processes: BTreeMap::from([(
                SCRIPT,
                LocalProcess::new("top-level", ProcessRole::Script),
            )]),
            ready: VecDeque::new(),
            timers: BTreeMap::new(),
            delayed_messages: 0,
            named_timers: BTreeMap::new(),
            names: BTreeMap::new(),
            instances: BTreeMap::new(),
            last_number: 0,
            last_process: SCRIPT,
            script_result: None,
            logs: None,
        }
    }

    /// Gives the program empty logs and counters in memory, for a test.
    pub fn with_logs(self) -> LocalScheduler<W> {
        LocalScheduler { logs: Some(MemoryLogs::default()), ..self }
    }

    /// The program that runs.
    pub fn program(&self) -> &Program {
        &self.program
    }

    /// Continues with an extension of the program. Actors use the new code from their next message.
    pub fn extend(&mut self, program: Program) {
        self.program = Arc::new(program);
    }

    /// The world.
    pub fn world(&mut self) -> &mut W {
        &mut self.world
    }

    /// Runs the top level. Returns the value of its last step, unless that is a definition.
    pub fn run_top_level(&mut self) -> Result<Option<Value>, ProgramFault> {
        let program = Arc::clone(&self.program);
        let mut last = None;
        for step in program.top_level() {
            last = Some(self.call(step.function.clone(), Vec::new())?);
            if let Some(name) = &step.binds {
                program.bind(name, last.take().unwrap_or_default());
            }
        }
        Ok(last)
    }

    /// Calls a function as a script. Actors run while it waits.
    pub fn call(&mut self, function: Value, arguments: Vec<Value>) -> Result<Value, ProgramFault> {
        self.script_result = None;
        self.begin(SCRIPT, ProcessTask::Script, function, arguments);
        self.ready.push_front(SCRIPT);
        loop {
            if let Some(result) = self.script_result.take() {
                return result;
            }
            if self.world.is_interrupted() {
                self.interrupt(SCRIPT, "interrupted");
            } else if !self.take_turn() && !self.wait_for_timer() {
                self.interrupt(
                    SCRIPT,
                    "this waits for ever: all actors are idle, and no timer is running",
                );
            }
        }
    }

    /// Runs the actors until none has work. With `waits`, it also waits for delayed messages and for
    /// the timeouts of busy actors, but not for the `:after` of idle ones.
    pub fn settle(&mut self, waits: bool) -> Result<(), ProgramFault> {
        loop {
            if self.world.is_interrupted() {
                return Err(ProgramFault::from_host("interrupted"));
            }
            if self.take_turn() {
                continue;
            }
            let is_waiting =
                |process: &LocalProcess| process.wait.is_some() && process.timer.is_some();
            if !(waits
                && (self.delayed_messages > 0 || self.processes.values().any(is_waiting))
                && self.wait_for_timer())
            {
                return Ok(());
            }
        }
    }

    /// Fires the timers whose time has passed while the scheduler did not run, as at a prompt.
    pub fn deliver_due_messages(&mut self) {
        let now_ms = self.world.now_ms();
        while self.timers.first_key_value().is_some_and(|((time_ms, _), _)| *time_ms < now_ms) {
            self.take_turn();
        }
    }

    fn interrupt(&mut self, id: ProcessId, message: &str) {
        self.wake(id, Err(message.to_owned()));
        self.run_process(id);
    }

    fn wait_for_timer(&mut self) -> bool {
        let next = self.timers.first_key_value().map(|((time_ms, _), _)| *time_ms);
        next.map(|time_ms| self.world.wait_until(time_ms)).is_some()
    }

    /// Fires the timers that are due, and runs one process. Returns `false` if none is ready.
    fn take_turn(&mut self) -> bool {
        // Fire one timer per turn, so that its process runs before a later timeout can expire.
        if let Some(entry) = self.timers.first_entry()
            && entry.key().0 <= self.world.now_ms()
        {
            match entry.remove() {
                LocalTimer::Timeout(id) => self.time_out(id),
                LocalTimer::Message(to, message) => {
                    self.delayed_messages -= 1;
                    self.deliver_or_drop(to, message);
                }
            }
            self.ready.pop_front().into_iter().for_each(|id| self.run_process(id));
            return true;
        }
        self.ready.pop_front().map(|id| self.run_process(id)).is_some()
    }

    fn schedule(&mut self, id: ProcessId) {
        if let Some(process) = self.processes.get_mut(&id).filter(|process| !process.is_ready) {
            process.is_ready = true;
            self.ready.push_back(id);
        }
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn add_timer(&mut self, delay_ms: u64, timer: LocalTimer) -> (i64, u64) {
        let key = (self.world.now_ms().saturating_add_unsigned(delay_ms), self.next_number());
        self.timers.insert(key, timer);
        key
    }

    /// Replaces the timeout of a process.
    fn set_timeout(&mut self, id: ProcessId, delay_ms: Option<u64>) {
        let key = delay_ms.map(|delay_ms| self.add_timer(delay_ms, LocalTimer::Timeout(id)));
        if let Some(old) = self
            .processes
            .get_mut(&id)
            .and_then(|process| std::mem::replace(&mut process.timer, key))
        {
            self.timers.remove(&old);
        }
    }

    fn time_out(&mut self, id: ProcessId) {
        let Some(process) = self.processes.get_mut(&id) else { return };
        process.timer = None;
        match &process.wait {
            Some(ProcessWait::Reply(_)) => {
                self.wake(id, Ok(Value::error(Value::keyword("timeout"))))
            }
            Some(ProcessWait::Message(_)) => self.wake(id, Ok(Value::Nil)),
            Some(_) => self.wake(
                id,
                Err("the mailbox of the receiver has been full for 5 seconds".to_owned()),
            ),
            None if process.work.is_none() => {
                let after = self
                    .program
                    .declarations
                    .actor(&process.name)
                    .and_then(|actor| actor.after.clone());
                if let Some((_, function)) = after {
                    process.caller = None;
                    let state = process.state.clone();
                    self.begin(id, ProcessTask::Message, function, state);
                    self.schedule(id);
                }
            }
            None => {}
        }
    }

    /// Starts a function in a process.
    fn begin(&mut self, id: ProcessId, task: ProcessTask, function: Value, arguments: Vec<Value>) {
        self.set_timeout(id, None);
        let mut machine = Box::new(Machine::new(self.limits));
        machine.start(function, arguments);
        if let Some(process) = self.processes.get_mut(&id) {
            (process.work, process.wait) = (Some((task, machine)), None);
        }
    }

    /// Ends the wait of a process with the result of its effect.
    fn wake(&mut self, id: ProcessId, result: Result<Value, String>) {
        self.resume(id, result);
        self.schedule(id);
    }

    fn resume(&mut self, id: ProcessId, result: Result<Value, String>) {
        let Some(process) = self.processes.get_mut(&id) else { return };
        match (&mut process.work, result) {
            (Some((_, machine)), Ok(value)) => machine.resume(value),
            (Some((_, machine)), Err(message)) => machine.fail(message),
            (None, _) => {}
        }
        // The timeout of `receive` goes on while it looks at messages that do not match.
        if !matches!(process.wait.take(), None | Some(ProcessWait::Message(_))) {
            self.set_timeout(id, None);
        }
    }

    /// Gives a process one turn.
    fn run_process(&mut self, id: ProcessId) {
        let Some(process) = self.processes.get_mut(&id) else { return };
        process.is_ready = false;
        if process.work.is_none() {
            self.find_work(id);
        }
        let mut left = FUEL_SLICE;
        while let Some(process) =
            self.processes.get_mut(&id).filter(|process| process.wait.is_none())
            && let Some((_, machine)) = &mut process.work
        {
            let before = machine.fuel_used();
            let result = machine.run(&self.program, left);
            left = left.saturating_sub(machine.fuel_used() - before);
            match result {
                RunResult::Effect(effect) => {
                    if let Some(result) = self.perform(id, effect).transpose() {
                        self.resume(id, result);
                    }
                    if left == 0 {
                        return self.schedule(id);
                    }
                }
                RunResult::OutOfFuel => return self.schedule(id),
                RunResult::Done(value) => return self.complete(id, Ok(value)),
                RunResult::Fault(fault) => {
                    self.logs.iter_mut().for_each(|logs| _ = logs.take_held(id));
                    return self.complete(id, Err(fault));
                }
            }
        }
    }

    /// Lets an idle actor take its next message, or a supervisor start its next child.
    fn find_work(&mut self, id: ProcessId) {
        let program = Arc::clone(&self.program);
        let Some(process) = self.processes.get_mut(&id) else { return };
        match (&process.role, program.declarations.actor(&process.name)) {
            (ProcessRole::Script, _) => {}
            (ProcessRole::Supervisor(_), _) => self.start_next_child(id),
            (ProcessRole::Actor, None) => self.end(id, Value::keyword("undefined")),
            (ProcessRole::Actor, Some(actor)) => match self.take_message(id, 0) {
                Some(message) => {
                    let arguments =
                        self.processes[&id].state.iter().cloned().chain([message]).collect();
                    self.begin(id, ProcessTask::Message, actor.receive.clone(), arguments);
                }
                None => self.set_timeout(id, actor.after.as_ref().map(|(time_ms, _)| *time_ms)),
            },
        }
    }

    /// Removes a message from a mailbox, and lets a sender that waits for room go on.
    fn take_message(&mut self, id: ProcessId, index: usize) -> Option<Value> {
        let process = self.processes.get_mut(&id)?;
        let LocalMessage { message, caller } = process.mailbox.remove(index)?;
        process.mailbox_bytes -= message.size_bytes();
        process.caller = caller.or(process.caller.filter(|_| process.work.is_some()));
        process.handled += 1;
        if process.is_traced {
            _ = self.world.print(&format!("{} <- {}", process.address(id), message.brief(200)));
        }
        self.admit_senders(id);
        Some(message)
    }

    /// Uses the result of the function of a process.
    fn complete(&mut self, id: ProcessId, result: Result<Value, ProgramFault>) {
        self.set_timeout(id, None);
        let program = Arc::clone(&self.program);
        let Some(process) = self.processes.get_mut(&id) else { return };
        let Some((task, _)) = process.work.take() else { return };
        match (task, result, program.declarations.actor(&process.name)) {
            (ProcessTask::Script, result, _) => self.script_result = Some(result),
            (ProcessTask::Terminate, result, _) => {
                result
                    .err()
                    .into_iter()
                    .for_each(|fault| self.world.report(&process.address(id), &fault));
                self.remove(id);
            }
            (ProcessTask::StartChild(index), result, _) => self.adopt(id, index, result),
            (ProcessTask::Init, Ok(value), Some(actor)) => match actor.state_from(value) {
                Ok(state) => (process.state, process.is_started) = (state, true),
                Err(message) => self.crash(id, ProgramFault::from_host(message)),
            },
            (ProcessTask::Message, Ok(value), Some(actor)) => match actor.outcome(value) {
                ActorOutcome::State(state) => process.state = state,
                ActorOutcome::Unchanged => {}
                ActorOutcome::Unmatched => process.dropped += 1,
                ActorOutcome::Stop => self.end(id, Value::keyword("normal")),
            },
            (_, Err(fault), _) => self.crash(id, fault),
            (_, Ok(_), None) => {}
        }
        self.schedule(id);
    }

    fn crash(&mut self, id: ProcessId, fault: ProgramFault) {
        if let Some(process) = self.processes.get(&id) {
            self.world.report(&process.address(id), &fault);
        }
        self.end(id, Value::error(fault.message.into()));
    }
}
