//! What operators decide about copies: minimums, moves that cannot end, the
//! feature level, and what Kafka's tools see.

mod feature_level;
mod kafka_tools;
mod minimums;
mod stuck_moves;

pub use pyralog_tests::commands::wait_for_status;
pub use stuck_moves::reassign;

use pyralog_tests::{binary, http, wait};
use serde_json::Value;
use std::net::SocketAddr;
use std::time::Duration;

const EVENTUALLY: Duration = Duration::from_secs(90);

/// Runs a command against one node. It must fail. Returns all that it has printed.
#[track_caller]
pub fn refused(http: SocketAddr, arguments: &[&str]) -> String {
    let server = format!("--server=http://{http}");
    let finished = binary::run(arguments.iter().copied().chain([server.as_str()]));
    assert_ne!(finished.code, 0, "{arguments:?}: {}", finished.stdout);
    finished.stdout + &finished.stderr
}

fn describe(http: SocketAddr, log: &str) -> Value {
    http::get(http, &format!("/v1/logs/{log}")).unwrap().json().unwrap()
}

/// The `min.insync.replicas` that `log describe` shows.
fn minimum(http: SocketAddr, log: &str) -> String {
    let description = describe(http, log);
    let settings = description["settings"].as_array().unwrap();
    let row = settings.iter().find(|row| row["key"] == "min.insync.replicas").unwrap();
    row["value"].as_str().unwrap().to_owned()
}

/// Waits until each partition of the log has a leader and is in sync on exactly these Pyramids.
#[track_caller]
pub fn wait_for_nodes(http: SocketAddr, log: &str, pyramids: &[usize]) {
    let expect: Vec<String> = pyramids.iter().map(|at| format!("pyramid-{}", at + 1)).collect();
    let is_there = |partition: &Value| {
        let replicas = partition["replicas"].as_array().unwrap();
        let has = |name: &String| {
            replicas.iter().any(|one| one["node"] == **name && one["in_sync"] == true)
        };
        replicas.len() == expect.len() && expect.iter().all(has) && partition["leader"].is_string()
    };
    let holds = wait::holds(EVENTUALLY, || {
        let description = describe(http, log);
        let partitions = description["partitions"].as_array();
        partitions.is_some_and(|partitions| partitions.iter().all(is_there))
            && pyralog_tests::commands::is_settled(http)
    });
    assert!(holds, "not on {expect:?}: {}", describe(http, log));
}
