//! `pyralog node`: lists nodes, drains, replaces and removes Pyramids, recovers partitions, and raises
//! the feature level.

mod drain;
mod recovery;

use crate::client::{block_on, encode_path_segment};
use crate::flags::ApiFlags;
use clap::Subcommand;
use pyralog_api::{
    LevelResponse, NodeList, NodeSummary, RecoverNodeRequest, RecoverNodeResponse,
    ReplaceNodeRequest, ReplaceNodeResponse,
};
use pyralog_text::failure::Failure;
use pyralog_text::output::{format_count, or_dash, table};

/// Skipped partitions that are listed with their reasons.
const SKIPPED_NAMES_MAX: usize = 8;

#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// List all nodes, and how many copies of partitions they are still making
    List {
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Move all copies away from a Pyramid, so that it can be removed
    Drain {
        /// Name of the Pyramid; it need not be running
        name: String,
        /// Show the progress, and return when the node is empty
        #[arg(long)]
        wait: bool,
        /// Let the node have partitions again
        #[arg(long, conflicts_with = "wait")]
        cancel: bool,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Give all copies of a Pyramid to another one, for example because its machine is lost
    Replace {
        /// Name of the Pyramid that loses its copies; it need not be running
        old: String,
        /// Name of the Pyramid that gets them
        #[arg(long, value_name = "NEW")]
        with: String,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Let one Pyramid go on alone with partitions that have no leader; this can lose records
    Recover {
        /// Name of the Pyramid whose copies are kept
        name: String,
        /// Recover only the partitions of this log
        #[arg(long)]
        log: Option<String>,
        /// Give up the other copies; without this flag the command only shows what may be lost
        #[arg(long)]
        accept_data_loss: bool,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Remove a stopped Pyramid that has no partitions from the cluster
    Remove {
        /// Name of the Pyramid
        name: String,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Turn on all features after an upgrade; no node can return to an earlier release then
    RaiseLevel {
        #[command(flatten)]
        api: ApiFlags,
    },
}

pub fn run(command: NodeCommand) -> Result<(), Failure> {
    match command {
        NodeCommand::List { api } => print_list(&api, &block_on(api.client()?.get("/v1/nodes"))?),
        NodeCommand::Drain { name, cancel: true, api, .. } => {
            print_list(&api, &block_on(api.client()?.delete(&format!("{}/drain", path(&name))))?)
        }
        NodeCommand::Drain { name, wait, api, .. } => drain::run(&name, wait, &api),
        NodeCommand::Replace { old, with, api } => {
            let path = format!("{}/replace", path(&old));
            let request = ReplaceNodeRequest { with };
            let response: ReplaceNodeResponse = block_on(api.client()?.post(&path, &request))?;
            api.print(&response, || {
                let copies = format_count(response.copies, "partition");
                format!(
                    "{copies} of {old} will be copied to {}, or to another node where that one has a \
                     copy; `pyralog node list` shows the progress",
                    request.with
                )
            })?;
            check_none_skipped(&old, &response)
        }
        NodeCommand::Recover { name, log, accept_data_loss, api } => {
            let path = format!("{}/recover", path(&name));
            let request = RecoverNodeRequest { log, accept_data_loss };
            let response: RecoverNodeResponse = block_on(api.client()?.post(&path, &request))?;
            api.print(&response, || recovery::describe(&name, &response))
        }
        NodeCommand::Remove { name, api } => {
            print_list(&api, &block_on(api.client()?.delete(&path(&name)))?)
        }
        NodeCommand::RaiseLevel { api } => {
            let response: LevelResponse = block_on(api.client()?.post("/v1/cluster/level", &()))?;
            api.print(&response, || format!("the feature level is {}", response.feature_level))
        }
    }
}

/// Fails with the partitions that keep the old node.
fn check_none_skipped(old: &str, response: &ReplaceNodeResponse) -> Result<(), Failure> {
    let skipped = &response.skipped;
    if skipped.is_empty() {
        return Ok(());
    }
    let named = skipped.iter().take(SKIPPED_NAMES_MAX);
    let lines: Vec<String> =
        named.map(|one| format!("{}/{}: {}", one.log, one.partition, one.reason)).collect();
    let count = format_count(skipped.len() as u64, "partition");
    Err(Failure::failed(format!(
        "{count} of {old} cannot be copied now:\n  {}",
        lines.join("\n  ")
    ))
    .help("repeat the command when the causes are removed; `-o json` lists all of them"))
}

fn print_list(api: &ApiFlags, NodeList { nodes }: &NodeList) -> Result<(), Failure> {
    let header = ["name", "number", "role", "state", "partitions", "incomplete", "leaving"];
    api.print(nodes, || table(&header, &[1, 4, 5, 6], nodes.iter().map(row)))
}

fn row(node: &NodeSummary) -> Vec<String> {
    let state = match node.up {
        Some(true) => "up",
        Some(false) => "down",
        None => "-",
    };
    vec![
        node.name.clone(),
        node.number.to_string(),
        node.role.clone(),
        if node.drained { format!("{state}, drained") } else { state.to_owned() },
        or_dash(node.partitions),
        node.incomplete.to_string(),
        node.leaving.to_string(),
    ]
}

fn path(name: &str) -> String {
    format!("/v1/nodes/{}", encode_path_segment(name))
}
