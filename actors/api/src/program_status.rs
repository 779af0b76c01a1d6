//! What operators see of programs. Nodes send these to each other, and the HTTP API returns them.

use pyralog_batuta::{ProgramFault, ProgramSource, SourceDiagnostic};
use serde::{Deserialize, Deserializer, Serialize};

/// A program in the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramStatus {
    /// Its name.
    pub name: String,
    /// `running`, `starting`, `failed` or `stopped`.
    pub state: String,
    /// The version that runs, or ran last.
    pub version: u64,
    /// The version that was deployed last. Versions count from 1.
    pub latest_version: u64,
    /// The node that runs the top level.
    pub node: Option<String>,
    /// Its processes on all nodes.
    pub processes: u64,
    /// The size of their states and messages.
    pub memory_bytes: u64,
    /// Its faults since the nodes started.
    pub faults: u64,
    /// The last fault.
    pub last_error: Option<String>,
    /// Why the program returned to this version by itself.
    pub rolled_back: Option<String>,
    /// The names under which callers reach its actors.
    pub actors: Vec<String>,
    /// The kinds of its durable actors.
    pub durable_kinds: Vec<String>,
    /// Its procedures.
    pub procedures: Vec<String>,
    /// The names of its functions in SQL.
    pub sql_functions: Vec<String>,
    /// Each trigger in each partition of its log.
    pub triggers: Vec<TriggerStatus>,
    /// The Pyramids that have not answered. The figures lack their parts.
    #[serde(default, skip_serializing_if = "Vec::is_empty", deserialize_with = "only_from_json")]
    pub silent_nodes: Vec<String>,
}

/// The part that one node sends to another has no such list, so it stays as earlier releases encode it.
fn only_from_json<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    if input.is_human_readable() { Vec::deserialize(input) } else { Ok(Vec::new()) }
}

/// A trigger or a subscription in one partition of its log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerStatus {
    /// The program. It is empty for a subscription.
    pub program: String,
    /// The trigger.
    pub name: String,
    /// The log that it reads.
    pub log: String,
    /// The partition.
    pub partition: u32,
    /// The node that runs it.
    pub node: String,
    /// `running`, `paused`, `waiting` for something that it needs, or `stopped` at a record.
    pub state: String,
    /// The first record that it has not processed, if that is known.
    pub next_offset: Option<u64>,
    /// The offsets between this record and the end of the partition, at the last read.
    pub lag: Option<u64>,
    /// Why it waits or has stopped.
    pub error: Option<String>,
}

impl TriggerStatus {
    /// `PROGRAM/TRIGGER`, or the name of a subscription.
    pub fn full_name(&self) -> String {
        TriggerStatus::name_of(&self.program, &self.name)
    }

    /// The same from its parts.
    pub fn name_of(program: &str, name: &str) -> String {
        if program.is_empty() { name.to_owned() } else { format!("{program}/{name}") }
    }
}

/// A process of a program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessStatus {
    /// The program.
    pub program: String,
    /// The address that the program sees.
    pub address: String,
    /// The name of its `defactor`, or what else it runs.
    pub actor: String,
    /// Its registered name.
    pub name: Option<String>,
    /// Its node.
    pub node: String,
    /// The version of the program that it runs.
    pub version: u64,
    /// Messages in its mailbox.
    pub waiting: u64,
    /// Messages that it has handled.
    pub handled: u64,
    /// Messages that matched no clause.
    pub unmatched: u64,
    /// The size of its state.
    pub memory_bytes: u64,
}

/// The result of a deployment that the cluster has answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeployOutcome {
    /// The version runs on all Pyramids that are up.
    Deployed {
        /// The program afterwards.
        status: Box<ProgramStatus>,
        /// False if the sources equal those of the current version.
        is_new_version: bool,
    },
    /// The sources do not compile. Nothing has changed.
    Invalid(Vec<SourceDiagnostic>),
}

/// The files of one version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramSources {
    /// The version.
    pub version: u64,
    /// The main file first.
    pub sources: Vec<ProgramSource>,
}

/// A line that a program has printed, or that a node has written about it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramLogLine {
    /// Milliseconds since 1970.
    pub time_ms: i64,
    /// The node.
    pub node: String,
    /// The process, trigger or procedure.
    pub origin: String,
    /// `print`, `fault` or `event`.
    pub kind: String,
    /// The text. A fault has several lines.
    pub text: String,
}

/// The recent lines of a program from all nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramLogPage {
    /// By time.
    pub lines: Vec<ProgramLogLine>,
    /// A request with this cursor returns only later lines.
    pub cursor: String,
    /// The Pyramids that have not answered. Their lines are missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent_nodes: Vec<String>,
}

/// The result of one input at a prompt.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PromptOutcome {
    /// What the prompt and its actors have printed since the last input.
    pub lines: Vec<ProgramLogLine>,
    /// Why the input does not compile.
    pub diagnostics: Vec<SourceDiagnostic>,
    /// The fault that ended the input.
    pub fault: Option<ProgramFault>,
    /// The value of the last form as text, unless that is a definition.
    pub value: Option<String>,
    /// The names that the next input can use.
    pub names: Vec<String>,
}
