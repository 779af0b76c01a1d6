//! Effects: everything that a program cannot do by itself. The host performs them.

use crate::record::LogRecord;
use crate::value::Value;

/// The actor that an effect refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ActorTarget {
    /// The address of a [`Value::actor`].
    Address(String),
    /// The single instance of an actor without state, or of a supervisor.
    Definition(String),
    /// A registered name.
    Name(String),
}

/// A request to an outside HTTP service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceRequest {
    /// In upper case.
    pub method: String,
    /// The URL.
    pub url: String,
    /// Names and values.
    pub headers: Vec<(String, String)>,
    /// Names of headers, and of the secrets that are their values.
    pub secret_headers: Vec<(String, String)>,
    /// The body.
    pub body: Vec<u8>,
    /// For how long it is repeated.
    pub retry_for_ms: Option<u64>,
}

/// A request to the host. The comment of each variant ends with the result that the machine
/// expects.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "the text of a variant describes its fields")]
pub enum ProgramEffect {
    /// Prints a line. `nil`.
    Print(String),
    /// Reads a line of input without its line break. A string, or `nil` at the end.
    ReadLine,
    /// Milliseconds since 1970.
    Now,
    /// A float that is at least 0 and less than 1.
    Random,

    /// Starts a declared actor, with one argument for each state variable. The actor.
    Spawn { actor: String, arguments: Vec<Value>, node: Option<Value> },
    /// Starts a declared supervisor and its children. The supervisor.
    StartSupervisor { name: String },
    /// The instance of a durable actor for a key.
    KeyedActor { actor: String, key: Value },
    /// Sends a message. `:ok`.
    Send { to: ActorTarget, message: Value },
    /// Sends a message later. `:ok`.
    SendAfter { delay_ms: u64, to: ActorTarget, message: Value },
    /// Sends a message to the running durable actor later. It replaces a timer with the same name. `:ok`.
    StartTimer { name: String, delay_ms: u64, message: Value },
    /// Cancels the timer of the running durable actor with this name. `:ok`.
    CancelTimer(String),
    /// Sends a request after the commit. A durable actor, or the running one, then gets the message with
    /// the result as its last item. `:ok`.
    Request { request: Box<ServiceRequest>, to: Option<ActorTarget>, message: Value },
    /// Sends a message and waits for the reply. `{:ok reply}` or `{:error reason}`.
    Call { to: ActorTarget, message: Value, timeout_ms: u64 },
    /// Answers the current call, or the call whose address `Caller` gave. `nil`.
    Reply { to: Option<String>, value: Value },
    /// An actor value for the reply to the current call, or `nil`.
    Caller,
    /// The running actor.
    SelfActor,
    /// Gives an actor a name. `:ok`.
    Register { name: String, actor: ActorTarget },
    /// The actor with this name, or `nil`.
    Whereis { name: String },
    /// Requests the message `[:exit actor reason]` when the actor has ended. `:ok`.
    Monitor(ActorTarget),
    /// Links two actors. `None` is the running process. `:ok`.
    Link(ActorTarget, Option<ActorTarget>),
    /// Ends an actor. `None` is the running process. `:ok`.
    Exit { actor: Option<ActorTarget>, reason: Value },
    /// Waits for the message at an index of the mailbox and leaves it there. The timeout starts at
    /// index 0. `[message]`, or `nil` after the timeout.
    Receive { index: usize, timeout_ms: Option<u64> },
    /// Removes the message at an index of the mailbox. `nil`.
    Accept { index: usize },

    /// Runs SQL with the parameters `$1`, `$2` and so on. A vector of maps.
    Query { sql: String, parameters: Vec<Value> },
    /// Appends a record. The host chooses the result.
    Append { log: String, partition: Option<u32>, record: LogRecord },
    /// The latest record with a key, or `nil`.
    GetRecord { log: String, key: Vec<u8> },
    /// A vector of at most `limit` records from an offset on.
    Read { log: String, partition: u32, offset: u64, limit: usize },
    /// Code of the program calls a procedure. A savepoint, whose form the host chooses.
    BeginProcedure,
    /// That procedure has returned. If it has failed, the host discards what it has added to the
    /// commit since the savepoint. `nil`.
    EndProcedure { savepoint: Value, has_failed: bool },
    /// A new Scarab id.
    ScarabId,
    /// A strict timestamp.
    Timestamp,
    /// The next value of a counter.
    NextCounter(String),
    /// The current value of a counter.
    CounterValue(String),

    /// A vector of the members of a flock.
    FindActors { pattern: Value },
    /// Calls a function for each member of a flock. A view.
    DeployMap { pattern: Value, function: Value, items: Option<Value>, every_ms: Option<u64> },
    /// Folds the results of a function for all members of a flock. A view.
    DeployReduce {
        pattern: Value,
        operator: Value,
        start: Value,
        function: Value,
        every_ms: Option<u64>,
    },
    /// The current value of a view.
    Deref(Value),
    /// Requests a message for each change of a view. `:ok`.
    Watch(Value),

    /// A vector that describes all actors.
    Actors,
    /// A map that describes an actor.
    Inspect(ActorTarget),
    /// Starts or stops printing the messages of an actor. `:ok`.
    Trace { actor: ActorTarget, on: bool },
}

impl ProgramEffect {
    /// Whether this only begins or ends a procedure. A host that allows no effects answers `nil`.
    pub fn is_savepoint(&self) -> bool {
        matches!(self, ProgramEffect::BeginProcedure | ProgramEffect::EndProcedure { .. })
    }

    /// The function or form that has this effect.
    pub fn name(&self) -> &'static str {
        use ProgramEffect::*;
        match self {
            Print(_) => "println",
            ReadLine => "read-line",
            Now => "now",
            Random => "random",
            Spawn { .. } | StartSupervisor { .. } => "spawn",
            KeyedActor { .. } => "actor",
            Send { .. } => "send",
            SendAfter { .. } => "send-after",
            StartTimer { .. } => "start-timer",
            CancelTimer(_) => "cancel-timer",
            Request { .. } => "http/request",
            Call { .. } => "call",
            Reply { .. } => "reply",
            Caller => "caller",
            SelfActor => "self",
            Register { .. } => "register",
            Whereis { .. } => "whereis",
            Monitor(_) => "monitor",
            Link(..) => "link",
            Exit { .. } => "exit",
            Receive { .. } | Accept { .. } => "receive",
            Query { .. } => "query",
            Append { .. } => "append",
            GetRecord { .. } => "get-record",
            Read { .. } => "read",
            BeginProcedure | EndProcedure { .. } => "defproc",
            ScarabId => "scarab-id",
            Timestamp => "timestamp",
            NextCounter(_) => "next-counter",
            CounterValue(_) => "counter-value",
            FindActors { .. } => "find-actors",
            DeployMap { .. } => "deploy-map",
            DeployReduce { .. } => "deploy-reduce",
            Deref(_) => "deref",
            Watch(_) => "watch",
            Actors => "actors",
            Inspect(_) => "inspect",
            Trace { on: true, .. } => "trace",
            Trace { on: false, .. } => "untrace",
        }
    }
}
