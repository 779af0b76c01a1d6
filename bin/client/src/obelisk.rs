//! `pyralog obelisk`: lists, adds and removes the coordinators of the cluster.

use crate::client::{block_on, encode_path_segment};
use crate::flags::ApiFlags;
use clap::Subcommand;
use pyralog_api::{ObeliskDescription, ObeliskList};
use pyralog_text::failure::Failure;
use pyralog_text::output;

#[derive(Debug, Subcommand)]
pub enum ObeliskCommand {
    /// List all Obelisks with their roles
    List {
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Add an Obelisk to the voting members; it must run and have joined the cluster
    Add {
        /// Name of the Obelisk
        name: String,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Remove an Obelisk from the voting members; it need not be running
    Remove {
        /// Name of the Obelisk
        name: String,
        #[command(flatten)]
        api: ApiFlags,
    },
}

pub fn run(command: ObeliskCommand) -> Result<(), Failure> {
    let (api, ObeliskList { obelisks }) = match command {
        ObeliskCommand::List { api } => {
            let list = block_on(api.client()?.get("/v1/obelisks"))?;
            (api, list)
        }
        ObeliskCommand::Add { name, api } => {
            let list = block_on(api.client()?.post(&path(&name), &()))?;
            (api, list)
        }
        ObeliskCommand::Remove { name, api } => {
            let list = block_on(api.client()?.delete(&path(&name)))?;
            (api, list)
        }
    };
    let header = ["name", "number", "standing", "state", "behind", "endpoint"];
    api.print(&obelisks, || output::table(&header, &[1, 4], obelisks.iter().map(row)))
}

fn row(obelisk: &ObeliskDescription) -> Vec<String> {
    vec![
        obelisk.name.clone(),
        obelisk.number.map(|number| number.to_string()).unwrap_or_default(),
        obelisk.standing.as_str().to_owned(),
        if obelisk.up { "up" } else { "away" }.to_owned(),
        obelisk.lag.to_string(),
        obelisk.endpoint.clone(),
    ]
}

fn path(name: &str) -> String {
    format!("/v1/obelisks/{}", encode_path_segment(name))
}
