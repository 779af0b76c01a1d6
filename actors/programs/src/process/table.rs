//! The processes of a program on this node, and their names.
//!
//! A program sees the name `till`. The cluster sees `shop/till`, so programs cannot take each
//! other's names.

use super::{ActorProcess, ProcessHandle};
use crate::address::{self, InboxReceiver, ProgramInbox};
use crate::limits::{NAMES_MAX, PROCESSES_MAX};
use crate::lock;
use crate::running::{ProgramCode, RunningProgram};
use pyralog_batuta::Value;
use pyralog_messaging::{ActorSlot, MailboxLimits};
use pyralog_model::{ApiError, ErrorCode};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long processes may take to end. Each ends within a slice and its `terminate`.
const END_TIMEOUT: Duration = Duration::from_secs(5);
const END_CHECK_INTERVAL: Duration = Duration::from_millis(5);
/// Scripts may exceed the process limit by this number, so that a full program can be upgraded.
const SCRIPTS_RESERVE: usize = 100;

#[derive(Default)]
pub struct ProcessTable {
    /// False while the program stops or restarts.
    is_open: bool,
    by_address: HashMap<Box<str>, Arc<ProcessHandle>>,
    names: HashMap<String, RegisteredName>,
}

struct RegisteredName {
    slot: ActorSlot,
    holder: Option<Arc<ProcessHandle>>,
    tenure: NameTenure,
}

/// What happens to a name when its process ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NameTenure {
    /// The name is removed.
    Process,
    /// The name stays, and senders wait until the supervisor has restarted the child.
    Permanent,
    /// The name stays only after a fault.
    Transient,
    /// The name stays, and the next message starts the actor again.
    Single,
}

/// Owns a process. Dropping it ends the process, if nothing else has.
pub struct ProcessGuard {
    pub program: Arc<RunningProgram>,
    pub process: Arc<ProcessHandle>,
    reason_at_drop: &'static str,
}

impl ProcessGuard {
    /// Removes the process and its names, fails its callers, and tells its watchers.
    pub fn end(&self, reason: Value) {
        let mut table = lock(&self.program.table);
        if table.by_address.remove(self.process.address()).is_none() {
            return;
        }
        let names = std::mem::take(&mut lock(&self.process.mailbox).names);
        for name in names {
            let entry = table.names.get_mut(&name);
            let is_holder = |holder: &Arc<ProcessHandle>| Arc::ptr_eq(holder, &self.process);
            let Some(entry) = entry.filter(|entry| entry.holder.as_ref().is_some_and(is_holder))
            else {
                continue;
            };
            match entry.tenure {
                NameTenure::Process => drop(table.names.remove(&name)),
                NameTenure::Transient if super::is_normal(&reason) => {
                    drop(table.names.remove(&name))
                }
                _ => entry.holder = None,
            }
        }
        drop(table);
        self.process.close(&reason);
    }
}

impl Drop for ProcessGuard {
    fn drop(&mut self) {
        self.end(Value::keyword(self.reason_at_drop));
    }
}

impl RegisteredName {
    fn live_holder(&self) -> Option<&Arc<ProcessHandle>> {
        self.holder.as_ref().filter(|holder| holder.exit_reason().is_none())
    }
}

impl RunningProgram {
    pub fn public_name(&self, name: &str) -> String {
        format!("{}/{name}", self.name)
    }

    pub fn process(&self, address: &str) -> Option<Arc<ProcessHandle>> {
        lock(&self.table).by_address.get(address).cloned()
    }

    pub fn processes(&self) -> Vec<Arc<ProcessHandle>> {
        lock(&self.table).by_address.values().cloned().collect()
    }

    /// The number of processes, and the public names.
    pub fn process_summary(&self) -> (u64, Vec<String>) {
        let table = lock(&self.table);
        (
            table.by_address.len() as u64,
            table.names.keys().map(|name| self.public_name(name)).collect(),
        )
    }

    /// The process with this name, and the tenure of the name.
    pub fn named(&self, name: &str) -> Option<(Option<Arc<ProcessHandle>>, NameTenure)> {
        let table = lock(&self.table);
        table.names.get(name).map(|entry| (entry.live_holder().cloned(), entry.tenure))
    }

    pub fn start_script(
        self: &Arc<Self>,
        what: &str,
        code: &ProgramCode,
    ) -> Result<ProcessGuard, ApiError> {
        self.add_process(what, code, PROCESSES_MAX + SCRIPTS_RESERVE, "normal")
    }

    /// Creates a process that accepts messages, but does not run until it is launched.
    pub fn new_actor(
        self: &Arc<Self>,
        definition: &str,
        code: &Arc<ProgramCode>,
        state: Vec<Value>,
    ) -> Result<ActorProcess, ApiError> {
        let guard = self.add_process(definition, code, PROCESSES_MAX, "killed")?;
        ActorProcess::new(guard, Arc::clone(code), state)
    }

    fn add_process(
        self: &Arc<Self>,
        definition: &str,
        code: &ProgramCode,
        processes_max: usize,
        reason_at_drop: &'static str,
    ) -> Result<ProcessGuard, ApiError> {
        let suffix = address::unique_suffix(&self.services, self.services.next_number());
        let address = format!("{}/{definition}@{suffix}", self.name);
        let process =
            Arc::new(ProcessHandle::new(&address, definition, code.number, code.sequence));
        let mut table = lock(&self.table);
        if !table.is_open {
            return Err(ApiError::unavailable("the program"));
        }
        if table.by_address.len() >= processes_max {
            let message = format!("a program has at most {PROCESSES_MAX} processes on a node");
            return Err(ApiError::new(ErrorCode::ProgramFault, message));
        }
        table.by_address.insert(address.into(), Arc::clone(&process));
        Ok(ProcessGuard { program: Arc::clone(self), process, reason_at_drop })
    }

    /// Gives a process a name. Returns the other process that has the name, if there is one.
    pub fn register(
        self: &Arc<Self>,
        name: &str,
        process: &Arc<ProcessHandle>,
        tenure: NameTenure,
    ) -> Result<Option<Arc<ProcessHandle>>, ApiError> {
        let mut table = lock(&self.table);
        if !table.by_address.contains_key(process.address()) {
            return Ok(None);
        }
        let entry = self.name_entry(&mut table, name, tenure)?;
        if let Some(holder) = entry.live_holder() {
            return Ok(Some(Arc::clone(holder)).filter(|holder| !Arc::ptr_eq(holder, process)));
        }
        entry.holder = Some(Arc::clone(process));
        if tenure != NameTenure::Process {
            entry.tenure = tenure;
        }
        let receiver = match entry.tenure {
            NameTenure::Single => InboxReceiver::Single(name.to_owned()),
            _ => InboxReceiver::Process(Arc::clone(process)),
        };
        entry.slot.occupy(ProgramInbox::new(self, receiver));
        lock(&process.mailbox).names.push(name.to_owned());
        Ok(None)
    }

    fn name_entry<'a>(
        &self,
        table: &'a mut ProcessTable,
        name: &str,
        tenure: NameTenure,
    ) -> Result<&'a mut RegisteredName, ApiError> {
        if !table.is_open {
            return Err(ApiError::unavailable("the program"));
        }
        if !table.names.contains_key(name) {
            if table.names.len() >= NAMES_MAX {
                let message = format!("a program has at most {NAMES_MAX} names on a node");
                return Err(ApiError::new(ErrorCode::ProgramFault, message));
            }
            let listing = address::listing(self.public_name(name));
            let slot = self.services.messaging.register(listing, MailboxLimits::default())?;
            table.names.insert(name.to_owned(), RegisteredName { slot, holder: None, tenure });
        }
        Ok(table.names.get_mut(name).expect("it was just inserted"))
    }

    /// Returns the only instance of a stateless actor, and starts it if necessary.
    pub fn single(
        self: &Arc<Self>,
        definition: &str,
        code: &Arc<ProgramCode>,
    ) -> Result<Arc<ProcessHandle>, ApiError> {
        if let Some((Some(process), _)) = self.named(definition) {
            return Ok(process);
        }
        let actor = self.new_actor(definition, code, Vec::new())?;
        match self.register(definition, actor.process(), NameTenure::Single)? {
            Some(earlier) => Ok(earlier),
            None => Ok(actor.launch()),
        }
    }

    /// Serves the name of each actor without state, and removes the vacant names of older code.
    pub fn serve_single_actors(self: &Arc<Self>, code: &ProgramCode) {
        let declarations = code.program.declarations();
        let actors = declarations.actors.iter();
        let singles = actors.filter(|actor| actor.state.is_empty() && !actor.durable);
        let singles: Vec<&str> = singles.map(|actor| actor.name.as_str()).collect();
        let mut table = lock(&self.table);
        table.names.retain(|name, entry| match entry.tenure {
            NameTenure::Single => singles.contains(&name.as_str()),
            _ if entry.holder.is_some() => true,
            _ => {
                let mut children = declarations.supervisors.iter().flat_map(|it| &it.children);
                children.any(|child| child.id == *name)
            }
        });
        for name in singles {
            // An actor whose name the registry refuses can still be spawned.
            if let Ok(entry) = self.name_entry(&mut table, name, NameTenure::Single)
                && entry.tenure == NameTenure::Single
            {
                entry.slot.occupy(ProgramInbox::new(self, InboxReceiver::Single(name.to_owned())));
            }
        }
    }

    /// Refuses new processes, removes all names, and tells all processes to end.
    pub fn close_table(&self) {
        let mut table = lock(&self.table);
        table.is_open = false;
        let _names = std::mem::take(&mut table.names);
        drop(table);
        self.processes()
            .iter()
            .for_each(|process| process.request_exit(Value::keyword("shutdown")));
    }

    /// Ends everything that the program has started on this node. Afterwards it can start again.
    pub async fn end_processes(&self) {
        self.stop_supervisors(|_| true).await;
        self.clear();
        self.wait_until_ended(|_| true).await;
        self.escalation.send_replace(None);
        lock(&self.table).is_open = true;
    }

    /// Ends what the top level of a faulty version has started.
    pub async fn end_started_by(&self, code: &ProgramCode) {
        self.stop_supervisors(|supervisor| supervisor.started_by == code.sequence).await;
        // The top level itself has ended already.
        let is_new = |process: &ProcessHandle| process.started_by == code.sequence;
        for process in self.processes().iter().filter(|process| is_new(process)) {
            process.request_exit(Value::keyword("shutdown"));
        }
        self.wait_until_ended(is_new).await;
    }

    async fn wait_until_ended(&self, is_meant: impl Fn(&ProcessHandle) -> bool) {
        let deadline = Instant::now() + END_TIMEOUT;
        while Instant::now() < deadline && self.processes().iter().any(|process| is_meant(process))
        {
            sleep(END_CHECK_INTERVAL).await;
        }
    }
}
