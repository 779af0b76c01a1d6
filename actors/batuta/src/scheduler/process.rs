//! The state of a process of the local scheduler.

use crate::declarations::SupervisorDeclaration;
use crate::machine::Machine;
use crate::value::Value;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub(super) const PROCESSES_MAX: usize = 10_000;
const MAILBOX_MESSAGES_MAX: usize = 1_000;
pub(super) const MAILBOX_BYTES_MAX: usize = 1 << 20;

pub(super) type ProcessId = u64;

/// A call that waits for its reply.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WaitingCall {
    pub(super) caller: ProcessId,
    pub(super) number: u64,
}

pub(super) struct LocalMessage {
    pub(super) message: Value,
    pub(super) caller: Option<WaitingCall>,
}

pub(super) enum ProcessRole {
    Script,
    Actor,
    Supervisor(Box<LocalSupervisor>),
}

pub(super) struct LocalSupervisor {
    pub(super) declaration: SupervisorDeclaration,
    /// The running process of each declared child.
    pub(super) children: Vec<Option<ProcessId>>,
    /// The indexes of the children that must be started.
    pub(super) missing: BTreeSet<usize>,
    /// The times of the recent restarts.
    pub(super) restarts: VecDeque<i64>,
    /// The process that waits until all children have started for the first time.
    pub(super) starter: Option<ProcessId>,
}

/// The purpose of the function that a process runs.
pub(super) enum ProcessTask {
    Script,
    Init,
    Message,
    Terminate,
    StartChild(usize),
}

pub(super) enum ProcessWait {
    /// The number of the call.
    Reply(u64),
    /// The index in the mailbox.
    Message(usize),
    /// Room for this message in the mailbox of this process.
    Room(ProcessId, Value),
    /// The start of this supervisor.
    Supervisor(ProcessId),
}

pub(super) struct LocalProcess {
    /// The name of its declaration.
    pub(super) name: String,
    pub(super) role: ProcessRole,
    pub(super) state: Vec<Value>,
    /// Its `init` has returned.
    pub(super) is_started: bool,
    /// It is in the queue of the scheduler.
    pub(super) is_ready: bool,
    pub(super) is_traced: bool,
    pub(super) work: Option<(ProcessTask, Box<Machine>)>,
    pub(super) wait: Option<ProcessWait>,
    pub(super) timer: Option<(i64, u64)>,
    /// The reason, once it has begun to end.
    pub(super) ending: Option<Value>,

    pub(super) mailbox: VecDeque<LocalMessage>,
    pub(super) mailbox_bytes: usize,
    /// The processes that wait for room in the mailbox.
    pub(super) senders: VecDeque<ProcessId>,
    /// The call that `reply` answers.
    pub(super) caller: Option<WaitingCall>,
    /// The latest call of each process that has called this one.
    pub(super) callers: BTreeMap<ProcessId, u64>,
    pub(super) handled: usize,
    pub(super) dropped: usize,

    pub(super) monitors: BTreeSet<ProcessId>,
    pub(super) links: BTreeSet<ProcessId>,
    pub(super) supervisor: Option<ProcessId>,
    /// Its keys in the registry and among the instances.
    pub(super) names: BTreeSet<String>,
    pub(super) instance: Option<(String, Value)>,
}

impl LocalProcess {
    pub(super) fn new(name: &str, role: ProcessRole) -> LocalProcess {
        LocalProcess {
            name: name.to_owned(),
            role,
            state: Vec::new(),
            is_started: true,
            is_ready: false,
            is_traced: false,
            work: None,
            wait: None,
            timer: None,
            ending: None,
            mailbox: VecDeque::new(),
            mailbox_bytes: 0,
            senders: VecDeque::new(),
            caller: None,
            callers: BTreeMap::new(),
            handled: 0,
            dropped: 0,
            monitors: BTreeSet::new(),
            links: BTreeSet::new(),
            supervisor: None,
            names: BTreeSet::new(),
            instance: None,
        }
    }

    /// The address contains the name for readability, and the id for the scheduler.
    pub(super) fn address(&self, id: ProcessId) -> String {
        format!("{}.{id}", self.name)
    }

    pub(super) fn has_room(&self, message: &Value) -> bool {
        self.mailbox.len() < MAILBOX_MESSAGES_MAX
            && self.mailbox_bytes + message.size_bytes() <= MAILBOX_BYTES_MAX
    }

    /// True if the mailbox has room for a call, a delayed message or an exit message. These do not
    /// wait, so they have a reserve of one message for each process that can exist.
    pub(super) fn has_reserve(&self) -> bool {
        self.mailbox.len() < MAILBOX_MESSAGES_MAX + PROCESSES_MAX
            && self.mailbox_bytes <= 4 * MAILBOX_BYTES_MAX
    }

    pub(super) fn describe(&self, id: ProcessId) -> Value {
        Value::record([
            ("actor", Value::actor(&self.address(id))),
            ("definition", self.name.as_str().into()),
            ("state", Value::vector(self.state.iter().cloned())),
            ("mailbox", Value::count(self.mailbox.len())),
            ("handled", Value::count(self.handled)),
            ("dropped", Value::count(self.dropped)),
        ])
    }
}

pub(super) fn id_in(address: &str) -> Option<ProcessId> {
    address.rsplit_once('.')?.1.parse().ok()
}

impl WaitingCall {
    pub(super) fn address(self) -> String {
        format!("call {} of {}", self.number, self.caller)
    }

    pub(super) fn parse(address: &str) -> Option<WaitingCall> {
        let (number, caller) = address.strip_prefix("call ")?.split_once(" of ")?;
        Some(WaitingCall { caller: caller.parse().ok()?, number: number.parse().ok()? })
    }
}
