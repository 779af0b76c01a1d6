//! The end of a process and its consequences: `terminate`, monitors, links and restarts.

use super::process::{
    LocalProcess, LocalSupervisor, ProcessId, ProcessRole, ProcessTask, ProcessWait, WaitingCall,
    id_in,
};
use super::{LocalScheduler, LocalWorld, SCRIPT};
use crate::declarations::{ChildRestart, SupervisorStrategy};
use crate::fault::ProgramFault;
use crate::value::Value;
use std::collections::VecDeque;

/// Whether a reason ends linked actors and restarts a transient child.
fn is_fault(reason: &Value) -> bool {
    !matches!(reason.as_keyword(), Some("normal" | "shutdown"))
}

impl<W: LocalWorld> LocalScheduler<W> {
    fn supervisor(&mut self, id: ProcessId) -> Option<&mut LocalSupervisor> {
        match self.processes.get_mut(&id) {
            Some(LocalProcess {
                role: ProcessRole::Supervisor(supervisor), ending: None, ..
            }) => Some(supervisor),
            _ => None,
        }
    }

    /// Starts a supervisor. The starter waits until all children have started.
    pub(super) fn start_supervisor(
        &mut self,
        starter: ProcessId,
        name: &str,
    ) -> Result<(), String> {
        let declaration = self
            .program
            .declarations
            .supervisor(name)
            .ok_or_else(|| format!("{name} is no supervisor"))?
            .clone();
        let key = (name.to_owned(), Value::Nil);
        // A prompt that defines a supervisor again replaces it.
        if let Some(&earlier) = self.instances.get(&key).filter(|_| starter == SCRIPT) {
            self.end(earlier, Value::keyword("shutdown"));
        }
        let count = declaration.children.len();
        let supervisor = LocalSupervisor {
            declaration,
            children: vec![None; count],
            missing: (0..count).collect(),
            restarts: VecDeque::new(),
            starter: Some(starter),
        };
        let id = self
            .add_process(LocalProcess::new(name, ProcessRole::Supervisor(Box::new(supervisor))))?;
        self.set_instance(key, id);
        self.wait(starter, ProcessWait::Supervisor(id), None).map(drop)
    }

    pub(super) fn start_next_child(&mut self, id: ProcessId) {
        let Some(supervisor) = self.supervisor(id) else { return };
        if let Some(index) = supervisor.missing.pop_first() {
            let start = supervisor.declaration.children[index].start.clone();
            self.begin(id, ProcessTask::StartChild(index), start, Vec::new());
        } else if let Some(starter) = supervisor.starter.take() {
            self.tell_starter(starter, id, Ok(self.reference(id)));
        }
    }

    fn tell_starter(
        &mut self,
        starter: ProcessId,
        supervisor: ProcessId,
        result: Result<Value, String>,
    ) {
        let wait = self.processes.get(&starter).and_then(|process| process.wait.as_ref());
        if matches!(wait, Some(ProcessWait::Supervisor(awaited)) if *awaited == supervisor) {
            self.wake(starter, result);
        }
    }

    /// Takes the result of the `:start` of a child.
    pub(super) fn adopt(
        &mut self,
        id: ProcessId,
        index: usize,
        result: Result<Value, ProgramFault>,
    ) {
        let Some(name) =
            self.supervisor(id).map(|supervisor| supervisor.declaration.children[index].id.clone())
        else {
            return;
        };
        let adopted = result.and_then(|value| {
            let child = value.as_actor().and_then(id_in).filter(|child| *child != id);
            let is_free =
                |process: &LocalProcess| process.supervisor.is_none() && process.ending.is_none();
            let child = child
                .filter(|child| *child != SCRIPT && self.processes.get(child).is_some_and(is_free))
                .ok_or_else(|| {
                    ProgramFault::from_host(format!(
                        "the :start of :{name} must return a new actor, not {}",
                        value.shown()
                    ))
                })?;
            self.register(name, child).map(|()| child).map_err(ProgramFault::from_host)
        });
        match adopted {
            Ok(child) => {
                self.processes.entry(child).and_modify(|process| process.supervisor = Some(id));
                if let Some(supervisor) = self.supervisor(id) {
                    supervisor.children[index] = Some(child);
                    supervisor.missing.remove(&index);
                }
                self.run_first(id);
            }
            Err(fault) => {
                self.world.report(&self.processes[&id].address(id), &fault);
                let mut ending = Vec::new();
                self.restart(id, index, true, &mut ending);
                self.end_all(ending);
            }
        }
    }

    /// Lets a process run before all others, so that a restart precedes the next use of a name.
    fn run_first(&mut self, id: ProcessId) {
        self.processes.entry(id).and_modify(|process| process.is_ready = true);
        self.ready.push_front(id);
    }

    pub(super) fn end(&mut self, id: ProcessId, reason: Value) {
        self.end_all(vec![(id, reason)]);
    }

    /// Removes a process whose `terminate` has run.
    pub(super) fn remove(&mut self, id: ProcessId) {
        let mut ending = Vec::new();
        self.announce_end(id, &mut ending);
        self.end_all(ending);
    }

    /// Ends processes, and those that end with them. A chain of links may be long, so this does not
    /// recurse.
    fn end_all(&mut self, mut ending: Vec<(ProcessId, Value)>) {
        while let Some((id, reason)) = ending.pop() {
            let Some(process) =
                self.processes.get_mut(&id).filter(|process| process.ending.is_none())
            else {
                continue;
            };
            if id == SCRIPT {
                self.wake(
                    id,
                    Err(format!("the top level was ended with the reason {}", reason.shown())),
                );
                continue;
            }
            process.ending = Some(reason.clone());
            let actor =
                self.program.declarations.actor(&process.name).filter(|_| process.is_started);
            match actor.and_then(|actor| actor.terminate.clone()) {
                Some(terminate) => {
                    let arguments = process.state.iter().cloned().chain([reason]).collect();
                    self.begin(id, ProcessTask::Terminate, terminate, arguments);
                    self.run_first(id);
                }
                None => self.announce_end(id, &mut ending),
            }
        }
    }

    /// Removes a process and tells everybody who depends on it.
    fn announce_end(&mut self, id: ProcessId, ending: &mut Vec<(ProcessId, Value)>) {
        self.set_timeout(id, None);
        let Some(process) = self.processes.remove(&id) else { return };
        let (reference, reason) =
            (Value::actor(&process.address(id)), process.ending.unwrap_or_default());
        for name in &process.names {
            if self.names.get(name) == Some(&id) {
                self.names.remove(name);
            }
        }
        if let Some(key) = process.instance.filter(|key| self.instances.get(key) == Some(&id)) {
            self.instances.remove(&key);
        }
        for (caller, number) in process.callers {
            self.answer(
                WaitingCall { caller, number },
                Value::error(Value::keyword("actor-ended")),
            );
        }
        for sender in process.senders {
            let wait = self.processes.get(&sender).and_then(|process| process.wait.as_ref());
            if matches!(wait, Some(ProcessWait::Room(to, _)) if *to == id) {
                self.wake(sender, Ok(Value::keyword("ok")));
            }
        }
        for monitor in process.monitors {
            self.deliver_or_drop(
                monitor,
                Value::vector([Value::keyword("exit"), reference.clone(), reason.clone()]),
            );
        }
        for linked in process.links {
            self.processes.entry(linked).and_modify(|other| _ = other.links.remove(&id));
            ending.extend(is_fault(&reason).then(|| (linked, reason.clone())));
        }
        if let ProcessRole::Supervisor(supervisor) = process.role {
            ending.extend(
                supervisor
                    .children
                    .iter()
                    .flatten()
                    .map(|child| (*child, Value::keyword("shutdown"))),
            );
            if let Some(starter) = supervisor.starter {
                self.tell_starter(
                    starter,
                    id,
                    Err(format!("the supervisor {} could not start its children", process.name)),
                );
            }
        }
        if let Some(parent) = process.supervisor
            && let Some(index) = self.supervisor(parent).and_then(|supervisor| {
                supervisor.children.iter().position(|child| *child == Some(id))
            })
        {
            self.restart(parent, index, is_fault(&reason), ending);
        }
    }

    /// Applies the strategy of a supervisor to a child that has ended.
    fn restart(
        &mut self,
        id: ProcessId,
        index: usize,
        was_fault: bool,
        ending: &mut Vec<(ProcessId, Value)>,
    ) {
        let now_ms = self.world.now_ms();
        let Some(supervisor) = self.supervisor(id) else { return };
        let declaration = &supervisor.declaration;
        supervisor.children[index] = None;
        match declaration.children[index].restart {
            ChildRestart::Temporary => return,
            ChildRestart::Transient if !was_fault => return,
            _ => {}
        }
        supervisor
            .restarts
            .retain(|time_ms| now_ms.abs_diff(*time_ms) <= declaration.max_seconds * 1_000);
        supervisor.restarts.push_back(now_ms);
        if supervisor.restarts.len() > declaration.max_restarts as usize {
            let message = format!(
                "its children ended more than {} times in {} seconds",
                declaration.max_restarts, declaration.max_seconds
            );
            self.world.report(&self.processes[&id].address(id), &ProgramFault::from_host(message));
            return ending.push((id, Value::keyword("too-many-restarts")));
        }
        let others = match declaration.strategy {
            SupervisorStrategy::OneForOne => 0..0,
            SupervisorStrategy::OneForAll => 0..declaration.children.len(),
            SupervisorStrategy::RestForOne => index..declaration.children.len(),
        };
        supervisor.missing.insert(index);
        for other in others {
            if let Some(child) = supervisor.children[other].take() {
                ending.push((child, Value::keyword("shutdown")));
                supervisor.missing.extend(
                    (declaration.children[other].restart != ChildRestart::Temporary)
                        .then_some(other),
                );
            }
        }
        self.run_first(id);
    }
}
