//! What an operator asks one node of a cluster.

use crate::{binary, http, wait};
use std::net::SocketAddr;
use std::time::Duration;

const EVENTUALLY: Duration = Duration::from_secs(90);

/// Runs a command against one node. It must succeed.
#[track_caller]
pub fn run(http: SocketAddr, arguments: &[&str]) -> String {
    let server = format!("--server=http://{http}");
    let finished = binary::run(arguments.iter().copied().chain([server.as_str()]));
    assert_eq!(finished.code, 0, "{arguments:?}: {}{}", finished.stdout, finished.stderr);
    finished.stdout
}

/// True when no copy is being made or removed.
pub fn is_settled(http: SocketAddr) -> bool {
    let nodes = http::get(http, "/v1/nodes").unwrap().json().unwrap();
    let nodes = nodes["nodes"].as_array().unwrap();
    nodes.iter().all(|node| node["incomplete"] == 0 && node["leaving"] == 0)
}

/// Waits until `pyralog status` has this text. Returns all of it.
#[track_caller]
pub fn wait_for_status(http: SocketAddr, text: &str) -> String {
    let status = || run(http, &["status"]);
    let found = wait::until(EVENTUALLY, || Some(status()).filter(|status| status.contains(text)));
    found.unwrap_or_else(|| panic!("no '{text}' in\n{}", status()))
}
