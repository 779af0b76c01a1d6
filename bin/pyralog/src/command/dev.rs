//! `pyralog dev kill` and `pyralog dev restart`.

use crate::local_cluster::{ControlCommand, send_command};
use clap::Subcommand;
use pyralog_client::client::block_on;
use pyralog_text::failure::Failure;
use pyralog_text::output;
use std::path::Path;

/// Commands for the nodes that `dev --nodes` runs.
#[derive(Debug, Subcommand)]
pub enum DevCommand {
    /// Kill a node without a clean shutdown (kill -9)
    Kill {
        /// Name of the node, such as pyramid-2
        name: String,
    },
    /// Restart a node
    Restart {
        /// Name of the node, such as pyramid-2
        name: String,
    },
}

/// Sends a command to the running `pyralog dev --nodes`.
pub fn run(command: DevCommand, data_dir: Option<&Path>) -> Result<(), Failure> {
    let request = match command {
        DevCommand::Kill { name } => ControlCommand::Kill(name),
        DevCommand::Restart { name } => ControlCommand::Restart(name),
    };
    output::print_line(block_on(send_command(&request, data_dir))?)
}
