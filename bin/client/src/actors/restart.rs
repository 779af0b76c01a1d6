//! `pyralog actors restart`: kills an actor, and waits for its next run.

use super::{ActorNode, find_node};
use crate::client::{ApiClient, block_on, encode_path_segment};
use crate::flags::ApiFlags;
use clap::Args;
use pyralog_api::{RestartActorRequest, RestartActorResponse};
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const RESTART_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The states that a supervisor shows for a child between two runs.
const STATES_BETWEEN_RUNS: [&str; 5] = ["stopping", "waiting", "down", "starting", "quarantined"];

#[derive(Debug, Args)]
pub struct RestartArguments {
    /// Path of the actor, such as pyralog/pyramid/queries
    path: String,
    /// The Pyramid whose actor is meant [default: the node of --server]
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    #[command(flatten)]
    api: ApiFlags,
}

pub fn run(RestartArguments { path, node, api }: RestartArguments) -> Result<(), Failure> {
    let client = api.client()?;
    let request = RestartActorRequest { path: path.clone(), node };
    let killed = block_on(async {
        let killed: RestartActorResponse = client.post("/v1/restarts", &request).await?;
        timeout(RESTART_TIMEOUT, wait_for_restart(&client, &path, &killed)).await.map_err(
            |_| {
                let message =
                    format!("{path} on {} does not run after {RESTART_TIMEOUT:?}", killed.node);
                Failure::new(FailureStatus::Failed, message)
                    .help("`pyralog actors` shows its state and its last error")
            },
        )?;
        Ok(killed)
    })?;
    api.print(&killed, || {
        let actor = output::escape_control(&format!("{path} on {}", killed.node)).to_string();
        match killed.temporary {
            true => format!("ended {actor}; it is temporary, so no supervisor restarts it"),
            false => format!("restarted {actor}"),
        }
    })
}

async fn wait_for_restart(client: &ApiClient, path: &str, killed: &RestartActorResponse) {
    let tree = format!("/v1/actors?node={}", encode_path_segment(&killed.node));
    loop {
        sleep(POLL_INTERVAL).await;
        // The HTTP server or a link may restart too.
        let Ok(root) = client.get::<ActorNode>(&tree).await else { continue };
        let is_done = match find_node(&root, path) {
            Some(actor) => {
                actor.generation > killed.generation
                    && !STATES_BETWEEN_RUNS.contains(&actor.state.as_str())
                    || killed.temporary && actor.state == "finished"
            }
            None => killed.temporary,
        };
        if is_done {
            return;
        }
    }
}
