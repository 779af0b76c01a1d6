//! A process: an address, a mailbox and a state.
//!
//! The process of a `defactor` is a ractor actor: see `actor`. The top level, a function that is
//! called from outside, and the `:start` of a child are *scripts*. They have a mailbox, too, but run
//! in the task that started them.
//!
//! `receive` in a function takes messages out of order, and ractor's mailboxes have no bound. So the
//! messages are here, and the ractor actor only gets a signal when there is work.

mod actor;
mod mail;
mod table;

pub use actor::{ActorProcess, ProcessSignal, unmatched};
pub use mail::{Caller, Mail};
pub use table::{NameTenure, ProcessGuard, ProcessTable};

use crate::limits::{MAILBOX_BYTES_MAX, MAILBOX_MESSAGES_MAX, MemoryCharge, SEND_TIMEOUT};
use crate::running::RunningProgram;
use crate::{ProcessStatus, lock};
use pyralog_batuta::Value;
use pyralog_model::{ApiError, ErrorCode};
use ractor::ActorRef;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

/// How often a blocked sender checks for room. Senders are woken when a full mailbox has drained to
/// half, but that may never happen.
const RECHECK_INTERVAL: Duration = Duration::from_millis(20);
const REASON_BYTES_SHOWN: usize = 1_000;

pub struct ProcessHandle {
    /// The process as a value.
    pub actor: Value,
    /// The name of its `defactor`, or of what a script runs.
    pub definition: String,
    pub state: Mutex<Vec<Value>>,
    pub version: AtomicU64,
    /// The sequence of the code that started it.
    pub started_by: u64,
    pub handled: AtomicU64,
    pub unmatched: AtomicU64,
    pub is_traced: AtomicBool,
    mailbox: Mutex<Mailbox>,
    /// Notified when a message arrives while `receive` in a function waits.
    arrived: Notify,
    has_room: Notify,
    /// Notified when `receive` in a function begins to wait.
    is_receiving: Notify,
    exit: OnceLock<Value>,
    exited: Notify,
}

#[derive(Default)]
struct Mailbox {
    mail: VecDeque<Mail>,
    bytes: usize,
    actor: Option<ActorRef<ProcessSignal>>,
    /// True from the signal `Wake` until the actor finds the mailbox empty.
    is_awake: bool,
    is_receiving: bool,
    is_closed: bool,
    watchers: Vec<Watcher>,
    names: Vec<String>,
}

/// A process that is told when another one ends.
pub struct Watcher {
    pub process: Weak<ProcessHandle>,
    /// A link ends the watcher after a fault. A monitor sends it a message.
    pub is_link: bool,
    pub charge: MemoryCharge,
}

/// Why a message was not queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SendFailure {
    Ended,
    Full,
}

impl Mailbox {
    fn is_below(&self, divisor: usize) -> bool {
        self.mail.len() * divisor < MAILBOX_MESSAGES_MAX && self.bytes * divisor < MAILBOX_BYTES_MAX
    }

    fn wake(&mut self) {
        if let Some(actor) = self.actor.as_ref().filter(|_| !self.is_awake) {
            self.is_awake = true;
            // An error means that the actor has ended.
            let _ = actor.send_message(ProcessSignal::Wake);
        }
    }
}

impl ProcessHandle {
    fn new(address: &str, definition: &str, version: u64, started_by: u64) -> ProcessHandle {
        ProcessHandle {
            actor: Value::actor(address),
            definition: definition.to_owned(),
            state: Mutex::default(),
            version: AtomicU64::new(version),
            started_by,
            handled: AtomicU64::new(0),
            unmatched: AtomicU64::new(0),
            is_traced: AtomicBool::new(false),
            mailbox: Mutex::default(),
            arrived: Notify::new(),
            has_room: Notify::new(),
            is_receiving: Notify::new(),
            exit: OnceLock::new(),
            exited: Notify::new(),
        }
    }

    pub fn address(&self) -> &str {
        self.actor.as_actor().unwrap_or_default()
    }

    /// The address without the program and the run, such as `till-17`. It is the id of the process
    /// in the supervision tree, and the origin of its log lines.
    pub fn label(&self) -> String {
        let number = self.address().rsplit('.').next().unwrap_or_default();
        format!("{}-{number}", self.definition)
    }

    /// Queues a message. Waits a while for room, unless the process sends to itself.
    pub async fn send(&self, mut mail: Mail, may_wait: bool) -> Result<(), SendFailure> {
        let mut deadline = None;
        loop {
            let has_room = self.has_room.notified();
            mail = match self.push(mail, true) {
                None => return Ok(()),
                Some((_, SendFailure::Ended)) => return Err(SendFailure::Ended),
                Some((mail, SendFailure::Full)) => mail,
            };
            let now = Instant::now();
            if !may_wait || now >= *deadline.get_or_insert(now + SEND_TIMEOUT) {
                return Err(SendFailure::Full);
            }
            let _ = timeout(RECHECK_INTERVAL, has_room).await;
        }
    }

    /// Queues a message regardless of the mailbox limit. The caller must bound such messages.
    pub fn push_unbounded(&self, mail: Mail) {
        drop(self.push(mail, false));
    }

    /// Queues a message. Returns it if it could not be queued.
    fn push(&self, mail: Mail, is_bounded: bool) -> Option<(Mail, SendFailure)> {
        let mut mailbox = lock(&self.mailbox);
        if mailbox.is_closed {
            return Some((mail, SendFailure::Ended));
        }
        if is_bounded && !mailbox.is_below(1) {
            return Some((mail, SendFailure::Full));
        }
        mailbox.bytes += mail.bytes();
        mailbox.mail.push_back(mail);
        mailbox.wake();
        if std::mem::take(&mut mailbox.is_receiving) {
            self.arrived.notify_one();
        }
        None
    }

    /// Removes a message. `None` if there is none at this index.
    pub fn take(&self, index: usize) -> Option<Mail> {
        let mut mailbox = lock(&self.mailbox);
        let was_low = mailbox.is_below(2);
        let mail = mailbox.mail.remove(index)?;
        mailbox.bytes -= mail.bytes();
        if !was_low && mailbox.is_below(2) {
            self.has_room.notify_waiters();
        }
        Some(mail)
    }

    /// Waits for a message at this index, and leaves it there.
    pub async fn peek(&self, index: usize) -> Value {
        loop {
            {
                let mut mailbox = lock(&self.mailbox);
                if let Some(mail) = mailbox.mail.get(index) {
                    return mail.message.clone();
                }
                mailbox.is_receiving = true;
            }
            self.is_receiving.notify_one();
            self.arrived.notified().await;
        }
    }

    /// Waits until the process has waited in a `receive` of a function.
    pub async fn receiving(&self) {
        self.is_receiving.notified().await;
    }

    pub fn waiting(&self) -> usize {
        lock(&self.mailbox).mail.len()
    }

    /// Makes the actor look for messages, a new version, and a request to end.
    pub fn wake(&self) {
        lock(&self.mailbox).wake();
    }

    /// Ends a turn of the actor, and wakes it again if work is left.
    fn end_turn(&self, has_work: impl FnOnce() -> bool) {
        let mut mailbox = lock(&self.mailbox);
        mailbox.is_awake = false;
        if !mailbox.mail.is_empty() || self.exit.get().is_some() || has_work() {
            mailbox.wake();
        } else if mailbox.mail.capacity() > 16 {
            mailbox.mail = VecDeque::new();
        }
    }

    fn attach(&self, actor: ActorRef<ProcessSignal>) {
        let mut mailbox = lock(&self.mailbox);
        mailbox.actor = Some(actor);
        mailbox.wake();
    }

    /// Tells the process to end. It does so within one slice.
    pub fn request_exit(&self, reason: Value) {
        if self.exit.set(reason).is_ok() {
            self.exited.notify_waiters();
            self.wake();
        }
    }

    pub fn exit_reason(&self) -> Option<&Value> {
        self.exit.get()
    }

    /// Waits until the process is told to end, or has ended.
    pub async fn exit_requested(&self) -> Value {
        loop {
            let exited = self.exited.notified();
            match self.exit.get() {
                Some(reason) => return reason.clone(),
                None => exited.await,
            }
        }
    }

    /// Adds a watcher. Returns it instead if the process has already ended.
    pub fn add_watcher(&self, watcher: Watcher) -> Option<Watcher> {
        let mut mailbox = lock(&self.mailbox);
        if mailbox.is_closed {
            return Some(watcher);
        }
        if mailbox.watchers.len() == mailbox.watchers.capacity() {
            mailbox.watchers.retain(|watcher| watcher.process.strong_count() > 0);
            let live = mailbox.watchers.len();
            mailbox.watchers.reserve(live);
        }
        mailbox.watchers.push(watcher);
        None
    }

    /// Fails the waiting calls and tells the watchers.
    fn close(&self, reason: &Value) {
        self.request_exit(reason.clone());
        let closed = Mailbox { is_closed: true, ..Mailbox::default() };
        let Mailbox { mail, watchers, .. } = std::mem::replace(&mut *lock(&self.mailbox), closed);
        self.has_room.notify_waiters();
        for caller in mail.into_iter().filter_map(|mail| mail.caller) {
            let reason = reason.brief(REASON_BYTES_SHOWN);
            let message = format!("the actor ended before it got to the message: {reason}");
            caller.fail(ApiError::new(ErrorCode::ActorFailed, message));
        }
        watchers.into_iter().for_each(|watcher| watcher.tell(&self.actor, reason));
    }

    pub fn status(&self, program: &RunningProgram) -> ProcessStatus {
        let name = lock(&self.mailbox).names.first().map(|name| program.public_name(name));
        ProcessStatus {
            program: program.name.clone(),
            address: self.address().to_owned(),
            actor: self.definition.clone(),
            name,
            node: program.services.shen.view().node_name().to_owned(),
            version: self.version.load(Ordering::Relaxed),
            waiting: self.waiting() as u64,
            handled: self.handled.load(Ordering::Relaxed),
            unmatched: self.unmatched.load(Ordering::Relaxed),
            memory_bytes: lock(&self.state).iter().map(Value::size_bytes).sum::<usize>() as u64,
        }
    }
}

impl Watcher {
    /// Tells the watcher that `actor` has ended.
    pub fn tell(self, actor: &Value, reason: &Value) {
        let Some(process) = self.process.upgrade() else { return };
        if !self.is_link {
            let message = Value::vector([Value::keyword("exit"), actor.clone(), reason.clone()]);
            process.push_unbounded(Mail::prepaid(message, self.charge));
        } else if !is_normal(reason) {
            process.request_exit(reason.clone());
        }
    }
}

/// True if a process that ends for this reason has no fault.
pub fn is_normal(reason: &Value) -> bool {
    matches!(reason.as_keyword(), Some("normal" | "shutdown"))
}
