//! Describes proposals in one line, without secrets.

use super::directory_history::{describe_command, format_logical_time};
use pyralog_directory::{ClusterCommand, LedgerCommand};
use pyralog_text::output;

/// Describes a proposal. Start tokens and holder ids are secrets.
pub(super) fn describe_proposal(proposal: &ClusterCommand) -> String {
    match proposal {
        ClusterCommand::Directory(command) => describe_command(command),
        ClusterCommand::Ledger(command) => describe_ledger(command),
    }
}

fn describe_ledger(command: &LedgerCommand) -> String {
    match command {
        LedgerCommand::AllocateRanges { node, incarnation, requests } => {
            let values = match requests.as_slice() {
                [wish] => {
                    format!(
                        "{} of counter {}",
                        output::format_count(wish.count, "value"),
                        wish.counter.0
                    )
                }
                requests => {
                    format!("values of {}", output::format_count(requests.len() as u64, "counter"))
                }
            };
            format!("allocate {values} to node {} in start {}", node.0, incarnation.0)
        }
        LedgerCommand::RenewToken { node, incarnation, .. } => {
            format!("renew start {} of node {}", incarnation.0, node.0)
        }
        LedgerCommand::AllocateTimestamps { now, window_ms } => {
            format!(
                "allocate strict timestamps for {window_ms} ms from {}",
                format_logical_time(*now)
            )
        }
        LedgerCommand::AcquireLease { name, term_ms, .. } => {
            format!("acquire lease {name} for {term_ms} ms")
        }
        LedgerCommand::RenewLease { name, fence, term_ms, .. } => {
            format!("renew lease {name} with fence {} for {term_ms} ms", fence.0)
        }
        LedgerCommand::ReleaseLease { name, fence } => {
            format!("release lease {name} with fence {}", fence.0)
        }
    }
}
