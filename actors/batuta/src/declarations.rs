//! The actors, supervisors, triggers, procedures and functions that a program offers to its host.

use crate::value::Value;

/// The first element of the result of `recur` in an actor. The reader cannot produce these symbols.
pub(crate) const STATE_MARK: &str = "#state";
/// The result of an actor for a message that matches no clause.
pub(crate) const UNMATCHED_MARK: &str = "#unmatched";

/// All declarations of a program, in the order of the source.
#[derive(Clone, Debug, Default)]
pub struct Declarations {
    /// `defactor`.
    pub actors: Vec<ActorDeclaration>,
    /// `defsupervisor`.
    pub supervisors: Vec<SupervisorDeclaration>,
    /// `deftrigger`.
    pub triggers: Vec<TriggerDeclaration>,
    /// `defproc`.
    pub procedures: Vec<FunctionDeclaration>,
    /// `defudf`.
    pub sql_functions: Vec<SqlFunctionDeclaration>,
    /// `defquery`. The function returns a map with `:sql` and `:parameters`.
    pub queries: Vec<FunctionDeclaration>,
    /// `defflock`.
    pub flocks: Vec<FlockDeclaration>,
    /// `deftest`.
    pub tests: Vec<FunctionDeclaration>,
}

impl Declarations {
    /// The actor with this name.
    pub fn actor(&self, name: &str) -> Option<&ActorDeclaration> {
        self.actors.iter().find(|actor| actor.name == name)
    }

    /// The supervisor with this name.
    pub fn supervisor(&self, name: &str) -> Option<&SupervisorDeclaration> {
        self.supervisors.iter().find(|supervisor| supervisor.name == name)
    }

    /// Forgets a name that a prompt defines again.
    pub(crate) fn remove(&mut self, name: &str) {
        self.actors.retain(|declared| declared.name != name);
        self.supervisors.retain(|declared| declared.name != name);
        self.triggers.retain(|declared| declared.name != name);
        self.sql_functions.retain(|declared| declared.name != name);
        self.flocks.retain(|declared| declared.name != name);
        for functions in [&mut self.procedures, &mut self.queries] {
            functions.retain(|declared| declared.name != name);
        }
    }
}

/// A `defactor`. Between two messages, an actor is the values of its state variables.
#[derive(Clone, Debug)]
pub struct ActorDeclaration {
    /// The name in the program.
    pub name: String,
    /// The names of the state variables.
    pub state: Vec<String>,
    /// `:durable true`.
    pub durable: bool,
    /// Takes the first state. Its result is for [`ActorDeclaration::state_from`].
    pub init: Option<Value>,
    /// Takes the state and a message. Its result is for [`ActorDeclaration::outcome`].
    pub receive: Value,
    /// Milliseconds without a message, and a function of the state whose result is for
    /// [`ActorDeclaration::outcome`].
    pub after: Option<(u64, Value)>,
    /// Takes the state and the reason.
    pub terminate: Option<Value>,
    /// The number of state variables of the earlier version, and a function of them whose result is
    /// for [`ActorDeclaration::state_from`].
    pub upgrade: Option<(usize, Value)>,
    /// The `upgrade` without comments and layout, by which a host recognizes it in a later version.
    pub upgrade_form: Option<String>,
}

/// The consequence of a message for an actor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ActorOutcome {
    /// The clause ended with `recur`.
    State(Vec<Value>),
    /// The state stays.
    Unchanged,
    /// The clause ended with `:stop` or `:terminate`.
    Stop,
    /// No clause matched. The state stays.
    Unmatched,
}

impl ActorDeclaration {
    /// Converts the result of `init` or `upgrade` into the state.
    pub fn state_from(&self, result: Value) -> Result<Vec<Value>, String> {
        match (self.state.len(), result.as_sequence()) {
            (0, _) => Ok(Vec::new()),
            (1, _) => Ok(vec![result]),
            (count, Some(items)) if items.len() == count => Ok(items.to_vec()),
            (count, _) => Err(format!(
                "the state of {} must be a vector of {count} values, not {}",
                self.name,
                result.shown()
            )),
        }
    }

    /// Interprets the result of `receive` or `after`.
    pub fn outcome(&self, result: Value) -> ActorOutcome {
        match &result {
            Value::Vector(items)
                if items.len() == 1 + self.state.len()
                    && items.get(0).and_then(Value::as_symbol) == Some(STATE_MARK) =>
            {
                ActorOutcome::State(items.iter().skip(1).cloned().collect())
            }
            _ if matches!(result.as_keyword(), Some("stop" | "terminate")) => ActorOutcome::Stop,
            _ if result.as_symbol() == Some(UNMATCHED_MARK) => ActorOutcome::Unmatched,
            _ => ActorOutcome::Unchanged,
        }
    }
}

/// A `defsupervisor`.
#[derive(Clone, Debug)]
pub struct SupervisorDeclaration {
    /// The name in the program.
    pub name: String,
    /// The children that are restarted together.
    pub strategy: SupervisorStrategy,
    /// The supervisor ends after more restarts than this within `max_seconds`.
    pub max_restarts: u32,
    /// The period for `max_restarts`.
    pub max_seconds: u64,
    /// The children in the order of their start.
    pub children: Vec<ChildDeclaration>,
}

/// The children that a supervisor restarts when one of them has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SupervisorStrategy {
    /// Only this child.
    OneForOne,
    /// All children.
    OneForAll,
    /// This child and the children after it.
    RestForOne,
}

/// A child of a supervisor.
#[derive(Clone, Debug)]
pub struct ChildDeclaration {
    /// The name under which the child is registered.
    pub id: String,
    /// A function without parameters that starts the child and returns it.
    pub start: Value,
    /// When the child is restarted.
    pub restart: ChildRestart,
}

/// When a child is restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChildRestart {
    /// After every exit.
    Permanent,
    /// Only after a fault.
    Transient,
    /// Never.
    Temporary,
}

/// A `deftrigger`.
#[derive(Clone, Debug)]
pub struct TriggerDeclaration {
    /// The name in the program.
    pub name: String,
    /// The log whose records it processes.
    pub log: String,
    /// The first state of each partition.
    pub state: Option<Value>,
    /// `:on-fault :skip`.
    pub skip_faults: bool,
    /// Takes a record. With a state, it takes the state and a record, and returns the new state.
    pub function: Value,
    /// `:from`.
    pub start: TriggerStart,
    /// The milliseconds of `:every`, and the function of `:on-tick`. It is like `function` without the record.
    pub tick: Option<(u64, Value)>,
    /// The text of `:upgrade` without comments and layout, and its function from an old state to a new one.
    pub upgrade: Option<(String, Value)>,
}

/// Where a new trigger begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TriggerStart {
    /// At the oldest record.
    Start,
    /// After the newest record.
    End,
    /// At this time, in milliseconds since 1970.
    Time(i64),
}

/// A `defproc`, a `defquery` or a `deftest`.
#[derive(Clone, Debug)]
pub struct FunctionDeclaration {
    /// The name in the program.
    pub name: String,
    /// The number of parameters.
    pub parameters: usize,
    /// The function.
    pub function: Value,
}

/// A `defudf`.
#[derive(Clone, Debug)]
pub struct SqlFunctionDeclaration {
    /// The name in the program.
    pub name: String,
    /// The types of the parameters.
    pub parameters: Vec<SqlFunctionType>,
    /// The type of the result. The host checks it.
    pub result: SqlFunctionType,
    /// The function.
    pub function: Value,
}

/// A type in a `defudf`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SqlFunctionType {
    /// An integer of 64 bits.
    Int,
    /// A float of 64 bits.
    Float,
    /// A boolean.
    Bool,
    /// A string.
    String,
    /// Bytes.
    Bytes,
}

/// A `defflock`.
#[derive(Clone, Debug)]
pub struct FlockDeclaration {
    /// The name in the program.
    pub name: String,
    /// The pattern that selects the members. It is also the value of the name.
    pub pattern: Value,
}
