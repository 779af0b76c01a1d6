//! Nodes come and go: the planner, racks, listeners and shards, with real processes.

mod clients;
mod counters;
mod drains;
mod growth;
mod placement;

use pyralog_api::{ClusterResponse, NodeList, NodeSummary, PartitionCopiesDescription};
use pyralog_tests::{http, wait};
use std::net::SocketAddr;
use std::time::Duration;

const LOG: &str = "rides";
const EVENTUALLY: Duration = Duration::from_secs(150);

fn name(at: usize) -> String {
    format!("pyramid-{}", at + 1)
}

fn describe(http: SocketAddr) -> ClusterResponse {
    serde_json::from_str(&http::get(http, "/v1/cluster").unwrap().body).unwrap()
}

fn nodes(http: SocketAddr) -> Vec<NodeSummary> {
    serde_json::from_str::<NodeList>(&http::get(http, "/v1/nodes").unwrap().body).unwrap().nodes
}

fn partitions(http: SocketAddr, log: &str) -> Vec<PartitionCopiesDescription> {
    let mut all = describe(http).partitions.unwrap();
    all.retain(|partition| partition.log == log);
    all
}

/// The number of partitions that a Pyramid leads.
fn leads(partitions: &[PartitionCopiesDescription], at: usize) -> usize {
    partitions.iter().filter(|partition| partition.leader == Some(name(at))).count()
}

/// The number of partitions of which a Pyramid has a copy.
fn copies(partitions: &[PartitionCopiesDescription], at: usize) -> usize {
    partitions.iter().flat_map(|it| &it.replicas).filter(|replica| replica.node == name(at)).count()
}

/// Waits until nothing moves, all copies of all logs are in sync, and `holds` accepts their partitions.
#[track_caller]
fn wait_until_whole(
    http: SocketAddr,
    goal: &str,
    holds: impl Fn(&[PartitionCopiesDescription]) -> bool,
) {
    let is_whole = |partition: &PartitionCopiesDescription| {
        partition.leader.is_some() && partition.replicas.iter().all(|it| it.up && it.in_sync)
    };
    let is_reached = wait::holds(EVENTUALLY, || {
        std::thread::sleep(Duration::from_millis(200));
        let partitions = describe(http).partitions.unwrap();
        partitions.iter().all(is_whole)
            && holds(&partitions)
            && crate::replica_changes::is_settled(http)
    });
    assert!(is_reached, "{goal}:\n{}", crate::replica_changes::run(http, &["status"]));
}
