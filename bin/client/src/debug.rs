//! `pyralog debug`: injects faults.

use crate::client::block_on;
use crate::flags::ServerFlags;
use clap::Subcommand;
use pyralog_api::KillRequest;
use pyralog_text::failure::Failure;
use pyralog_text::output;
use serde_json::Value;

#[derive(Debug, Subcommand)]
pub enum DebugCommand {
    /// Kill the actor with this path, as shown by `pyralog actors`
    Kill {
        /// Path of the actor, such as pyralog/partitions
        path: String,
        #[command(flatten)]
        server: ServerFlags,
    },
}

pub fn run(DebugCommand::Kill { path, server }: DebugCommand) -> Result<(), Failure> {
    let request = KillRequest { path: path.clone() };
    block_on(server.client()?.post::<Value>("/v1/debug/kill", &request))?;
    output::print_line(format!("killed {path}"))
}
