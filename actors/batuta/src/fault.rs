//! Faults. A fault ends a process, and no code of the program can catch it.

use crate::source::SourcePlace;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The reason why a machine stopped for good.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramFault {
    /// The class of the cause.
    pub kind: FaultKind,
    /// The cause.
    pub message: String,
    /// The innermost form of the program that was running. The prelude is left out.
    pub place: Option<SourcePlace>,
    /// A hint on how to fix the fault.
    pub help: Option<String>,
    /// The calls that had not returned, the innermost first. There are at most 16.
    pub calls: Vec<FaultCall>,
}

/// A function that was running when a fault happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultCall {
    /// The name of the function.
    pub function: String,
    /// The form in it that was running.
    pub place: SourcePlace,
}

/// The class of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FaultKind {
    /// A wrong type, a wrong number of arguments, or a value that no pattern matches.
    Error,
    /// The program called `panic`, or an assertion failed.
    Panic,
    /// The program used all its steps.
    Fuel,
    /// A value or the sum of all values is too large.
    Memory,
    /// Calls or a value are nested too deeply.
    Depth,
    /// The host could not perform an effect.
    Host,
}

impl ProgramFault {
    /// A fault that the host found outside a machine.
    pub fn from_host(message: impl Into<String>) -> ProgramFault {
        let message = message.into();
        ProgramFault { kind: FaultKind::Host, message, place: None, help: None, calls: Vec::new() }
    }
}

impl fmt::Display for ProgramFault {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.message)?;
        self.calls.iter().try_for_each(|call| write!(out, "\n  {call}"))?;
        self.help.iter().try_for_each(|help| write!(out, "\n  help: {help}"))
    }
}

impl fmt::Display for FaultCall {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "in {} at {}", self.function, self.place)
    }
}

impl std::error::Error for ProgramFault {}
