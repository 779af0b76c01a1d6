//! The example programs as real processes, and a node inside the process of the tests.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "tests of real processes need real time, threads and output"
)]

#[path = "main/bank.rs"]
mod bank;
#[path = "main/count.rs"]
mod count;
#[path = "main/embedded.rs"]
mod embedded;
#[path = "main/flocks.rs"]
mod flocks;
#[path = "main/messages.rs"]
mod messages;
#[path = "main/visits.rs"]
mod visits;
#[path = "main/watcher.rs"]
mod watcher;

use pyralog_tests::binary::{self, FinishedCommand};
use pyralog_tests::node::NodePlan;

/// Runs the command line against a node.
fn command_line(plan: &NodePlan, arguments: &[&str]) -> FinishedCommand {
    binary::run(arguments.iter().map(|argument| (*argument).to_owned()).chain(plan.server()))
}
