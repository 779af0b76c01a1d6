//! Batuta, the programming language of Pyralog. `docs/batuta.md` is its reference.
//!
//! [`Program::compile`] reads source files, expands macros and compiles them. A [`Machine`] runs a
//! function of the program within limits for fuel, memory and depth. It performs no I/O: it returns
//! each [`ProgramEffect`] to its host. [`LocalScheduler`] is a host for programs without a node.
//!
//! The crate has no clock, no randomness, no threads and no files.

mod code;
mod compiler;
mod declarations;
mod effect;
mod fault;
mod loader;
mod machine;
mod natives;
mod program;
mod reader;
mod record;
#[allow(clippy::result_large_err, reason = "a fault is returned once for a whole run")]
mod scheduler;
mod source;
mod value;

pub use declarations::{
    ActorDeclaration, ActorOutcome, ChildDeclaration, ChildRestart, Declarations, FlockDeclaration,
    FunctionDeclaration, SqlFunctionDeclaration, SqlFunctionType, SupervisorDeclaration,
    SupervisorStrategy, TriggerDeclaration, TriggerStart,
};
pub use effect::{ActorTarget, ProgramEffect, ServiceRequest};
pub use fault::{FaultCall, FaultKind, ProgramFault};
pub use loader::required_files;
pub use machine::meter::MachineLimits;
pub use machine::{FUEL_SLICE, Machine, RunResult};
pub use program::{Program, TopLevelStep};
pub use reader::is_complete;
pub use record::{LogRecord, StoredRecord};
pub use scheduler::{LocalScheduler, LocalWorld};
pub use source::{ProgramSource, SOURCE_BYTES_MAX, SourceDiagnostic, SourcePlace, with_line_feeds};
pub use value::{DEPTH_MAX, Value, ValueError};
