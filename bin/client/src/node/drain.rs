//! `pyralog node drain`: marks a Pyramid, and waits until the planner has emptied it.

use super::path;
use crate::client::{ApiClient, block_on};
use crate::flags::ApiFlags;
use pyralog_api::{DrainNodeResponse, NodeList, PlannerDescription};
use pyralog_text::failure::Failure;
use pyralog_text::output::{escape_control, format_count, print_note};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The wait ends when the server has not answered for this time. The drain goes on.
const SILENCE_MAX: Duration = Duration::from_secs(60);

pub fn run(name: &str, waits: bool, api: &ApiFlags) -> Result<(), Failure> {
    let client = api.client()?;
    let drain: DrainNodeResponse = block_on(client.post(&format!("{}/drain", path(name)), &()))?;
    let unmovable: u64 = drain.unmovable.values().sum();
    if waits {
        block_on(wait_until_empty(&client, name, unmovable))?;
    }
    let moved = format_count(drain.partitions - unmovable, "partition");
    api.print(&drain, || match (waits, unmovable) {
        (false, _) => format!("{moved} will leave {name}; `pyralog status` shows the progress"),
        (true, 0) => {
            format!("{name} is empty; stop it, and remove it with `pyralog node remove {name}`")
        }
        (true, _) => format!("{moved} left {name}"),
    })?;
    if unmovable == 0 {
        return Ok(());
    }
    let logs: Vec<&str> = drain.unmovable.keys().map(String::as_str).collect();
    Err(Failure::failed(format!(
        "these logs on {name} are not synced to disk, so they cannot move: {}",
        logs.join(", ")
    ))
    .help("delete them before you remove the node"))
}

/// Shows the planner's notes whenever they change.
async fn wait_until_empty(client: &ApiClient, name: &str, unmovable: u64) -> Result<(), Failure> {
    let (mut shown, mut answered_at) = (Vec::new(), Instant::now());
    loop {
        match client.get::<NodeList>("/v1/nodes").await {
            Ok(NodeList { nodes }) => {
                answered_at = Instant::now();
                let Some(node) = nodes.iter().find(|node| node.name == name) else { return Ok(()) };
                if !node.drained {
                    return Err(Failure::failed(format!("the drain of {name} was cancelled")));
                }
                if u64::from(node.partitions.unwrap_or(0)) <= unmovable
                    && node.leaving + node.witnessed == 0
                {
                    return Ok(());
                }
            }
            Err(failure) if answered_at.elapsed() > SILENCE_MAX => return Err(failure),
            Err(_) => {}
        }
        sleep(POLL_INTERVAL).await;
        if let Ok(PlannerDescription { notes, .. }) = client.get("/v1/cluster/planner").await {
            for note in notes.iter().filter(|note| !shown.contains(*note)) {
                print_note(&escape_control(note));
            }
            shown = notes;
        }
    }
}
