//! What clients and operators expect of a cluster that speaks Kafka's protocol.

mod added_partitions;
mod admin_requests;
pub mod appends;
mod classic_groups;
mod consumer_groups;
mod cut_off_nodes;
mod default_replicas;
mod failovers;
mod frozen_servers;
mod key_order;
mod missed_moves;
mod moves;
mod transactional;
mod unknown_partitions;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId};
use kafka_protocol::protocol::StrBytes;
use pyralog_simulated::*;
use pyralog_tests::kafka::topic;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::ops::Range;

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// The id by which Kafka's clients know a node.
#[track_caller]
fn broker_id(cluster: &Cluster, node: &str) -> BrokerId {
    let (description, address) =
        (cluster.get("/v1/cluster"), cluster.node(node).kafka().to_string());
    let found = description["nodes"].items().iter().find(|entry| entry["kafka"] == address);
    BrokerId(found.expect("the node has joined")["number"].number() as i32)
}

/// Asks a node to move partitions, as Kafka's tools do. It must accept that.
#[track_caller]
fn reassign(log: &Log, partitions: Range<i32>, replicas: &[BrokerId], asked: &str) {
    let partitions = partitions.map(|index| {
        ReassignablePartition::default()
            .with_partition_index(index)
            .with_replicas(Some(replicas.to_vec()))
    });
    let moved = ReassignableTopic::default()
        .with_name(topic(&log.name))
        .with_partitions(partitions.collect());
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![moved]);
    let response = log.cluster.kafka_at(asked).call(0, &request).unwrap();
    let is_accepted = response.responses[0].partitions.iter().all(|result| result.error_code == 0);
    assert!(response.error_code == 0 && is_accepted, "{response:?}");
}

/// Moves the only replica of a log.
#[track_caller]
fn move_to(log: &Log, node: &str) {
    reassign(log, 0..1, &[broker_id(&log.cluster, node)], "pyramid-1");
}

/// The nodes with a replica of the first partition.
#[track_caller]
fn nodes_of(log: &Log) -> Vec<String> {
    let replicas = &log.partitions()[0]["replicas"];
    replicas.items().iter().map(|replica| replica["node"].text().to_owned()).collect()
}

/// Kills the coordinator of a group, once another node can take over.
#[track_caller]
fn kill_coordinator(cluster: &Cluster, group: &str) {
    cluster.log("__groups").wait_in_sync();
    cluster.kill(&cluster.coordinator(CoordinatorKind::Group, group));
}

/// Applies `Network::cut` or `Network::mend` to both directions between two nodes.
fn change_link(cluster: &Cluster, change: fn(&Network, usize, usize), one: &str, other: &str) {
    change(network(), cluster.host(one), cluster.host(other));
    change(network(), cluster.host(other), cluster.host(one));
}

/// Keeps a node's copy of the directory as it is, until the result is dropped.
fn hold_directory(cluster: &Cluster, node: &str) -> Hold<DiskCall, ErrorKind> {
    let file = cluster.data_dir(node).join("pyramid/directory.redb");
    disks().hold(move |call| call.verb == DiskVerb::Write && call.path == file)
}

/// Starts a node with such a hold, before another node can send it changes.
pub fn start_outdated(cluster: &Cluster, node: &str) -> Hold<DiskCall, ErrorKind> {
    cluster.set_isolated(node, true);
    cluster.spawn(node, &[]);
    advance(SECOND);
    let hold = hold_directory(cluster, node);
    cluster.set_isolated(node, false);
    cluster.wait_ready(node);
    hold
}

/// Sends an encoded Kafka request with its header on a new connection, and returns the response with its header.
fn exchange(cluster: &Cluster, node: &str, request: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(cluster.node(node).kafka()).unwrap();
    stream.write_all(&[&(request.len() as u32).to_be_bytes(), request].concat()).unwrap();
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).unwrap();
    response
}
