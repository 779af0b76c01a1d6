//! Batuta programs in a node.
//!
//! ```text
//!  HTTP ──▶ Programs ── a change ──▶ the leader of `__programs` ──▶ the log `__programs`
//!                                                                       │ every Pyramid follows
//!  programs             dynamic                                         ▼
//!  ├─ _catalog          starts, upgrades and stops programs ◀───────────┘
//!  └─ NAME              dynamic, on threads of low priority
//!     ├─ _main          runs the top level on one node; the other nodes copy its definitions
//!     ├─ _triggers      a driver for each partition of each trigger
//!     ├─ _outbox        sends the messages of durable code to actors in memory, after its commit
//!     └─ …              one child for each process and for each root `defsupervisor`
//! ```
//!
//! - `catalog`: the records of `__programs`, and the rules for changes. `follower` applies them.
//! - `running`, `root`: one program on one node, its top level, and its upgrades.
//! - `process`, `supervisors`: actors in memory. `durable`, `triggers`: code that commits.
//! - `execution`, `effects`: runs the machine in slices, and performs what it asks for.
//! - `sql`: the two connections with SQL. This crate does not name the query engine.
//!
//! A cluster without programs has neither the log nor the threads.

mod programs;

mod catalog;
mod follower;

mod limits;
mod output;
mod rights;
mod root;
mod running;
mod services;

mod address;
mod process;
mod supervisors;

mod effect_journal;
mod effects;
mod execution;

mod durable;
mod other_versions;
mod sql;
mod triggers;

pub use programs::{FunctionCall, Programs, ProgramsArguments, PromptGuard, programs_child};
pub use pyralog_api::{
    DeployOutcome, ProcessStatus, ProgramLogLine, ProgramLogPage, ProgramSources, ProgramStatus,
    PromptOutcome, TriggerStatus,
};
pub use pyralog_batuta::{ProgramSource, SourceDiagnostic, SqlFunctionType, Value};
pub use sql::{ProgramQueries, ProgramQuery, ProgramSqlFunction};

/// Locks a mutex and ignores poisoning. No code of this crate panics between two related changes.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
