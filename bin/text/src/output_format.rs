//! The choice between text for people and JSON for programs.

use crate::failure::Failure;
use crate::output;
use clap::ValueEnum;
use serde::Serialize;

/// The format of what a command prints.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// Human-readable.
    Table,
    /// One JSON document, or one per line for a stream.
    Json,
}

impl OutputFormat {
    /// Prints a value as JSON, or as this text.
    pub fn print(
        self,
        value: &impl Serialize,
        text: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        match self {
            OutputFormat::Json => output::print_json(value),
            OutputFormat::Table => output::print_line(text()),
        }
    }
}
