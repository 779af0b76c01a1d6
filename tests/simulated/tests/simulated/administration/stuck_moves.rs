//! Moves that wait for a lost node, and the commands that end them.

use super::{EVENTUALLY, describe, refused, wait_for_nodes, wait_for_status};
use crate::replica_changes::Load;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId, TopicName};
use kafka_protocol::protocol::StrBytes;
use pyralog_simulated::simulate;
use pyralog_tests::commands::run;
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::programs::ProgramClient;
use pyralog_tests::pyramids::PyramidProcesses;
use pyralog_tests::{http, wait};
use serde_json::json;
use std::time::Duration;

/// Gives the first partition of a log these Pyramids. `None` cancels its move. Returns Kafka's code.
pub fn reassign(cluster: &PyramidProcesses, log: &'static str, pyramids: Option<&[usize]>) -> i16 {
    // Kafka's metadata lacks the nodes that are down.
    let nodes = http::get(cluster.http(0), "/v1/nodes").unwrap().json().unwrap();
    let broker = |at: &usize| {
        let name = format!("pyramid-{}", at + 1);
        let node = nodes["nodes"].as_array().unwrap().iter().find(|node| node["name"] == *name);
        BrokerId(node.unwrap()["number"].as_i64().unwrap() as i32)
    };
    let replicas = pyramids.map(|pyramids| pyramids.iter().map(broker).collect());
    let topic = ReassignableTopic::default()
        .with_name(TopicName(StrBytes::from_static_str(log)))
        .with_partitions(vec![ReassignablePartition::default().with_replicas(replicas)]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let mut client = KafkaClient::connect(cluster.kafka(0)).unwrap();
    let response = client.call(0, &request.with_timeout_ms(30_000)).unwrap();
    response.responses[0].partitions[0].error_code
}

fn append(cluster: &PyramidProcesses, log: &str, value: &str) {
    ProgramClient(cluster.http(0)).produce(log, [json!({ "value": value })]).unwrap();
}

#[test]
fn a_move_to_a_lost_node_is_ended_by_each_command() {
    simulate(|| {
        const LOGS: [&str; 4] = ["by_kafka", "by_flag", "by_factor", "by_replace"];
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        let http = cluster.http(0);
        cluster.add().unwrap();
        for log in LOGS {
            run(http, &["log", "create", log, "--replication-factor=4"]);
            append(&cluster, log, "before");
        }
        cluster.add().unwrap();
        cluster.kill(2).unwrap();
        let is_out_of_sync = |log: &str| {
            let replicas = describe(http, log)["partitions"][0]["replicas"].take();
            replicas.as_array().unwrap().iter().filter(|one| one["in_sync"] == true).count() == 3
        };
        assert!(wait::holds(EVENTUALLY, || LOGS.into_iter().all(is_out_of_sync)));
        // The complete copy of the fourth Pyramid must stay until the third one is in sync.
        for log in LOGS {
            assert_eq!(reassign(&cluster, log, Some(&[0, 1, 2])), code::NONE);
        }
        let status = wait_for_status(http, "node pyramid-3 is down; writes go on");
        assert!(status.contains("moves wait for node pyramid-3"), "{status}");
        assert!(!status.contains("no leader"), "{status}");

        assert_eq!(reassign(&cluster, "by_kafka", None), code::NONE);
        run(http, &["log", "alter", "by_flag", "--cancel-moves"]);
        run(http, &["log", "alter", "by_factor", "--replication-factor=4"]);
        for log in &LOGS[..3] {
            assert_eq!(describe(http, log)["replication_factor"], 4, "{log}");
        }
        run(http, &["node", "replace", "pyramid-3", "--with", "pyramid-5"]);
        for log in LOGS {
            wait_for_nodes(http, log, &[0, 1, 3, 4]);
            append(&cluster, log, "after");
            let rows = format!("SELECT text(_value) FROM {log} ORDER BY _offset");
            ProgramClient(http).wait_for_rows(&rows, &json!([["before"], ["after"]]));
        }

        // The removed node must not return as a new one, which would delete its copies.
        run(http, &["node", "remove", "pyramid-3"]);
        cluster.spawn(2).unwrap();
        let removed = cluster.process(2).unwrap();
        let is_refused = || removed.stderr().contains("was removed from the cluster");
        assert!(wait::holds(Duration::from_secs(30), is_refused), "{}", removed.tail());
        assert!(cluster.data_dir(2).join("pyramid/logs/1/0").exists());
    });
}

#[test]
fn a_replacement_skips_and_names_the_partitions_that_cannot_move() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        let http = cluster.http(0);
        run(http, &["log", "create", "three"]);
        run(http, &["log", "create", "single", "--partitions=3", "--replication-factor=1"]);
        cluster.kill(2).unwrap();
        cluster.add().unwrap();
        let printed = refused(http, &["node", "replace", "pyramid-3", "--with", "pyramid-4"]);
        assert!(printed.contains("1 partition of pyramid-3 will be copied"), "{printed}");
        assert!(printed.contains("1 partition of pyramid-3 cannot be copied"), "{printed}");
        assert!(printed.contains("single/"), "{printed}");
        wait_for_nodes(http, "three", &[0, 1, 3]);
    });
}

/// A cancellation meets the partition before, while or after it leaves its circle.
#[test]
fn moves_that_are_cancelled_at_any_moment_lose_and_repeat_no_record() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let cluster = PyramidProcesses::start(folder.path()).unwrap();
        run(cluster.http(0), &["log", "create", "rides", "--partitions=2"]);
        let load = Load::start(&cluster);
        let targets: [&[usize]; 4] = [&[0], &[1, 2], &[2], &[0, 1]];
        let mut cancelled = 0;
        for (round, target) in (0..16).zip(targets.into_iter().cycle()) {
            let is_accepted =
                |nodes: &[usize]| reassign(&cluster, "rides", Some(nodes)) == code::NONE;
            assert!(wait::holds(EVENTUALLY, || is_accepted(target)), "{}", cluster.tails());
            std::thread::sleep(Duration::from_millis(round / 4 * 20));
            cancelled += u32::from(reassign(&cluster, "rides", None) == code::NONE);
            assert!(wait::holds(EVENTUALLY, || is_accepted(&[0, 1, 2])), "{}", cluster.tails());
            wait_for_nodes(cluster.http(0), "rides", &[0, 1, 2]);
        }
        assert!(cancelled > 0);
        load.stop(cluster.kafka(0));
    });
}

#[test]
fn a_partition_without_a_leader_is_recovered_although_most_of_its_nodes_are_up() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        run(cluster.http(0), &["log", "create", "rides"]);
        wait_for_nodes(cluster.http(0), "rides", &[0, 1, 2]);
        append(&cluster, "rides", "before");
        let asked = std::time::Instant::now();
        let printed = run(cluster.http(1), &["node", "recover", "pyramid-2"]);
        assert!(asked.elapsed() < Duration::from_secs(2), "{printed}");
        // A restored node does not vote until both others have answered.
        [2, 1].into_iter().for_each(|at| cluster.kill(at).unwrap());
        cluster.spawn_restored(1).unwrap();
        wait_for_status(cluster.http(0), "node pyramid-2: it");
        let printed = run(cluster.http(0), &["node", "recover", "pyramid-1", "--accept-data-loss"]);
        assert!(printed.contains("now has the only copy of 1 partition"), "{printed}");
        append(&cluster, "rides", "after");
        let rows = "SELECT text(_value) FROM rides ORDER BY _offset";
        ProgramClient(cluster.http(0)).wait_for_rows(rows, &json!([["before"], ["after"]]));
    });
}
