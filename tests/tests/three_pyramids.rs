//! Three Pyramids are one cluster for every client: it works through any node, and the death of one
//! affects only the partitions and groups of that one.

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::{
    BrokerId, CreateTopicsRequest, GroupId, HeartbeatRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use pyralog_tests::batch::{PlainRecord, encode};
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::pyramids::{PYRAMIDS, PyramidProcesses};
use pyralog_tests::{http, kcat, wait};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

/// Answers that need no other node. Kafka clients wait for 30 s and more.
const AT_ONCE: Duration = Duration::from_secs(2);
const EVENTUALLY: Duration = Duration::from_secs(30);

fn client(cluster: &PyramidProcesses, at: usize) -> KafkaClient {
    KafkaClient::connect(cluster.kafka(at)).unwrap()
}

/// The number of partitions that each node leads.
fn spread(leaders: &[Option<SocketAddr>]) -> BTreeMap<SocketAddr, usize> {
    let mut counts = BTreeMap::new();
    leaders.iter().flatten().for_each(|leader| *counts.entry(*leader).or_default() += 1);
    counts
}

/// Appends one record and returns Kafka's error code.
fn append(address: SocketAddr, log: &str, partition: usize) -> i16 {
    let batch = encode(&[PlainRecord::value("x")]);
    let mut client = KafkaClient::connect(address).unwrap();
    client.produce(log, partition as i32, batch).unwrap().code
}

/// A group whose coordinator is `wanted`.
fn group_of(client: &mut KafkaClient, prefix: &str, wanted: SocketAddr) -> String {
    let names = (0..200).map(|number| format!("{prefix}-{number}"));
    let mut found = names.filter(|name| {
        let (code, coordinator) = client.coordinator(name).unwrap();
        assert_eq!(code, code::NONE, "{name}");
        coordinator == Some(wanted)
    });
    found.next().expect("each node coordinates some groups")
}

/// Reads everything that the group has not read yet. Returns the values in order.
fn read_as_group(address: SocketAddr, group: &str, log: &str) -> Vec<String> {
    let mut command = kcat::command(address);
    command.args(["-G", group, "-X", "auto.offset.reset=earliest", "-q", "-e", log]);
    let mut values: Vec<String> =
        kcat::finish(command).unwrap().lines().map(str::to_owned).collect();
    values.sort_unstable();
    values
}

/// Writes lines with the keys and values `prefix-0`, `prefix-1` and so on, and returns the values.
fn write_lines(folder: &Path, prefix: &str) -> Vec<String> {
    let mut values: Vec<String> = (0..300).map(|number| format!("{prefix}-{number}")).collect();
    let lines: Vec<String> = values.iter().map(|value| format!("{value}|{value}\n")).collect();
    fs::write(folder.join(prefix), lines.concat()).unwrap();
    values.sort_unstable();
    values
}

#[test]
#[ignore = "soak: bounds real time, and needs kcat"]
fn clients_use_the_cluster_through_any_node() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = PyramidProcesses::start(folder.path()).unwrap();
    let nodes: BTreeSet<SocketAddr> = (0..PYRAMIDS).map(|at| cluster.kafka(at)).collect();
    for at in 0..PYRAMIDS {
        let mut here = client(&cluster, at);
        assert_eq!(here.brokers().unwrap().into_values().collect::<BTreeSet<_>>(), nodes);
        let (log, other) = (format!("rides-{at}"), (at + 1) % PYRAMIDS);
        assert_eq!(here.create(&log, 6).unwrap(), code::NONE);
        // Every node knows the new log at once, and every partition is served.
        for any in 0..PYRAMIDS {
            let leaders = client(&cluster, any).leaders(&log).unwrap();
            assert_eq!(spread(&leaders), nodes.iter().map(|node| (*node, 2)).collect());
            for (partition, leader) in leaders.into_iter().enumerate() {
                let begun = Instant::now();
                let expect = match leader == Some(cluster.kafka(any)) {
                    true => code::NONE,
                    false => code::NOT_LEADER_OR_FOLLOWER,
                };
                let fetched = client(&cluster, any).fetch(&log, partition as i32, 0).unwrap();
                assert_eq!(fetched.code, expect, "{log}/{partition} at node {any}");
                assert!(begun.elapsed() < AT_ONCE);
            }
        }
        let values = write_lines(folder.path(), &log);
        kcat::produce(cluster.kafka(at), &log, &folder.path().join(&log), &[]).unwrap();
        let read = kcat::consume(cluster.kafka(other), &log, "%s\\n").unwrap();
        let mut read: Vec<&str> = read.lines().collect();
        read.sort_unstable();
        assert_eq!(read, values);
        let group = group_of(&mut here, "readers", cluster.kafka(other));
        assert_eq!(read_as_group(cluster.kafka(at), &group, &log), values);
        let third = cluster.kafka((at + 2) % PYRAMIDS);
        assert_eq!(read_as_group(third, &group, &log), [""; 0], "the offsets are committed");
        // A member that asks the wrong node is sent away, and does not wait.
        let begun = Instant::now();
        let request = HeartbeatRequest::default()
            .with_group_id(GroupId(StrBytes::from_string(group)))
            .with_generation_id(1);
        assert_eq!(here.call(4, &request).unwrap().error_code, code::NOT_COORDINATOR);
        assert!(begun.elapsed() < AT_ONCE);
    }
}

#[test]
#[ignore = "needs kcat"]
fn clients_can_choose_the_nodes_of_partitions() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = PyramidProcesses::start(folder.path()).unwrap();
    let mut client = client(&cluster, 0);
    let brokers: Vec<(i32, SocketAddr)> = client.brokers().unwrap().into_iter().collect();
    let mut create = |name: &'static str, nodes: &[i32]| {
        let assignment = |(partition, node): (usize, &i32)| {
            CreatableReplicaAssignment::default()
                .with_partition_index(partition as i32)
                .with_broker_ids(vec![BrokerId(*node)])
        };
        let topic = CreatableTopic::default()
            .with_name(TopicName(StrBytes::from_static_str(name)))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(nodes.iter().enumerate().map(assignment).collect());
        let request =
            CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
        client.call(4, &request).unwrap().topics[0].error_code
    };
    let order = [2, 2, 0, 1].map(|at: usize| brokers[at]);
    assert_eq!(create("chosen", &order.map(|(number, _)| number)), code::NONE);
    assert_eq!(create("impossible", &[99]), code::INVALID_REPLICA_ASSIGNMENT);
    let leaders = client.leaders("chosen").unwrap();
    assert_eq!(leaders, order.map(|(_, address)| Some(address)));
}

#[test]
#[ignore = "needs kcat"]
fn other_nodes_take_over_the_partitions_and_groups_of_a_dead_one() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
    let dead = cluster.kafka(2);
    assert_eq!(client(&cluster, 0).create("rides", 6).unwrap(), code::NONE);
    let values = write_lines(folder.path(), "rides");
    kcat::produce(cluster.kafka(0), "rides", &folder.path().join("rides"), &[]).unwrap();
    let own_group = group_of(&mut client(&cluster, 0), "own", dead);
    assert_eq!(read_as_group(cluster.kafka(1), &own_group, "rides"), values);

    cluster.kill(2).unwrap();
    for at in 0..2 {
        let leaders = || client(&cluster, at).leaders("rides").unwrap();
        let is_led = || leaders().iter().all(|leader| leader.is_some_and(|leader| leader != dead));
        assert!(wait::holds(EVENTUALLY, is_led), "{}", cluster.tails());
        for (partition, leader) in leaders().into_iter().enumerate() {
            assert_eq!(append(leader.unwrap(), "rides", partition), code::NONE);
        }
    }
    let metrics = http::get(cluster.http(0), "/metrics").unwrap().body;
    assert!(metrics.contains("pyralog_node_up{node=\"pyramid-3\"} 0"), "{metrics}");
    assert!(metrics.contains("pyralog_node_up{node=\"pyramid-2\"} 1"), "{metrics}");
    // The committed offsets of its groups are still there: only new records are left to read.
    assert_eq!(read_as_group(cluster.kafka(0), &own_group, "rides"), ["x"; 12]);
}
