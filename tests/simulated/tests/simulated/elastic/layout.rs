//! Which nodes have the partitions of a cluster. The test of growth with real processes uses this file, too.

use pyralog_api::{ClusterResponse, PartitionCopiesDescription};
use pyralog_tests::{http, wait};
use std::net::SocketAddr;
use std::time::Duration;

pub const LOG: &str = "rides";
pub const EVENTUALLY: Duration = Duration::from_secs(150);

pub fn name(at: usize) -> String {
    format!("pyramid-{}", at + 1)
}

pub fn describe(http: SocketAddr) -> ClusterResponse {
    serde_json::from_str(&http::get(http, "/v1/cluster").unwrap().body).unwrap()
}

pub fn partitions(http: SocketAddr, log: &str) -> Vec<PartitionCopiesDescription> {
    let mut all = describe(http).partitions.unwrap();
    all.retain(|partition| partition.log == log);
    all
}

/// The number of partitions that a Pyramid leads.
pub fn leads(partitions: &[PartitionCopiesDescription], at: usize) -> usize {
    partitions.iter().filter(|partition| partition.leader == Some(name(at))).count()
}

/// The number of partitions of which a Pyramid has a copy.
pub fn copies(partitions: &[PartitionCopiesDescription], at: usize) -> usize {
    partitions.iter().flat_map(|it| &it.replicas).filter(|replica| replica.node == name(at)).count()
}

/// Waits until nothing moves, all copies of all logs are in sync, and `holds` accepts their partitions.
#[track_caller]
pub fn wait_until_whole(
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
            && pyralog_tests::commands::is_settled(http)
    });
    assert!(is_reached, "{goal}:\n{}", pyralog_tests::commands::run(http, &["status"]));
}
