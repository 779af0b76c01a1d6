//! A log with three copies: an acknowledged record is on the disks of all three Pyramids.

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use pyralog_simulated::simulate;
use pyralog_tests::batch::{PlainRecord, encode};
use pyralog_tests::checker::assert_none;
use pyralog_tests::idempotent::IdempotentLoad;
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::pyramids::PyramidProcesses;
use pyralog_tests::{binary, http, wait};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

const LOG: &str = "rides";
const EVENTUALLY: Duration = Duration::from_secs(60);
/// Producers that have to share the machine with all nodes.
const PAUSE: Duration = Duration::from_millis(5);

/// Creates a log with two partitions. The first Pyramid takes the writes of both.
fn create_log(cluster: &PyramidProcesses) {
    let mut client = KafkaClient::connect(cluster.kafka(0)).unwrap();
    let brokers = client.brokers().unwrap();
    let id = |at: usize| {
        let address = cluster.kafka(at);
        let broker = brokers.iter().find(|(_, broker)| **broker == address);
        BrokerId(*broker.expect("all Pyramids are brokers").0)
    };
    let assignment = |(partition, nodes): (usize, [usize; 3])| {
        CreatableReplicaAssignment::default()
            .with_partition_index(partition as i32)
            .with_broker_ids(nodes.map(id).to_vec())
    };
    let topic = CreatableTopic::default()
        .with_name(TopicName(StrBytes::from_static_str(LOG)))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments([[0, 1, 2], [0, 2, 1]].into_iter().enumerate().map(assignment).collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    assert_eq!(client.call(4, &request).unwrap().topics[0].error_code, code::NONE);
}

/// The batches of a partition of the first log in the data directory of a node, with their offsets,
/// epochs, ids and checksums.
pub fn stored_batches(data_dir: &Path, partition: u32) -> Vec<Vec<Value>> {
    let folder = data_dir.join(format!("pyramid/logs/1/{partition}"));
    let mut segments: Vec<_> = std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "segment"))
        .collect();
    segments.sort_unstable();
    let mut batches = Vec::new();
    for segment in segments {
        let path = segment.to_str().unwrap();
        let report = binary::run(["inspect", "segment", path, "-o", "ndjson"]);
        let rows = report.stdout.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let fields =
            ["offset", "offsets", "records", "epoch", "session", "sequence", "scarab", "crc"];
        batches.extend(
            rows.filter(|row| row["type"] == "frame")
                .map(|row| fields.map(|field| row[field].clone()).to_vec()),
        );
    }
    batches
}

#[test]
fn all_copies_are_the_same_after_kills() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        create_log(&cluster);
        let load = IdempotentLoad::start_at_pace(cluster.kafka(0), LOG, 2, 5, 1_000_000, PAUSE);
        let rounds = if pyralog_tests::is_full_run() { 50 } else { 6 };
        for round in 0..rounds {
            // Mostly the copies that follow, and sometimes the one that takes the writes.
            let at = [1, 2, 1, 2, 0][round % 5];
            let before = load.acknowledged();
            assert!(
                wait::holds(EVENTUALLY, || load.acknowledged() > before),
                "{}",
                cluster.tails()
            );
            cluster.kill(at).unwrap();
            cluster.restart(at).unwrap();
            let before = load.acknowledged();
            let goes_on = wait::holds(EVENTUALLY, || load.acknowledged() > before + 20);
            assert!(goes_on, "no writes after a kill of Pyramid {at}\n{}", cluster.tails());
        }
        let outcome = load.stop().unwrap();
        assert_none(&outcome.find_anomalies(cluster.kafka(0), LOG).unwrap(), "after the kills");
        let data_dirs = cluster.stop().unwrap();
        for partition in 0..2 {
            let copies: Vec<_> =
                data_dirs.iter().map(|data_dir| stored_batches(data_dir, partition)).collect();
            assert!(copies[0].len() > rounds, "{} batches", copies[0].len());
            assert_eq!(copies[0], copies[1], "partition {partition}");
            assert_eq!(copies[0], copies[2], "partition {partition}");
        }
    });
}

fn append(address: SocketAddr, value: &str) -> i16 {
    let mut client = KafkaClient::connect(address).unwrap();
    client.send_produce(LOG, 0, encode(&[PlainRecord::value(value)])).unwrap();
    client.receive_produced().unwrap().code
}

/// The end of the first partition, as a node gives it.
fn high(node: SocketAddr) -> Option<i64> {
    let log = http::get(node, &format!("/v1/logs/{LOG}")).unwrap().json().unwrap();
    log["partitions"][0]["high"].as_i64()
}

#[test]
fn writes_go_on_without_a_copy_that_is_missing() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        create_log(&cluster);
        assert_eq!(append(cluster.kafka(0), "a"), code::NONE);
        cluster.kill(2).unwrap();
        assert_eq!(append(cluster.kafka(0), "b"), code::NONE, "{}", cluster.tails());
        assert_eq!(high(cluster.http(0)), Some(2));
        // An explicit number of copies needs as many nodes in the cluster.
        let body = json!({ "name": "more", "replication_factor": 4 });
        let refused = http::post(cluster.http(0), "/v1/logs", &body).unwrap();
        assert!(refused.body.contains("replication-invalid"), "{}", refused.body);
        cluster.restart(2).unwrap();
        assert!(
            wait::holds(EVENTUALLY, || high(cluster.http(2)) == Some(2)),
            "{}",
            cluster.tails()
        );
    });
}
