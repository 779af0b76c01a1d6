//! The number of copies and their nodes change while producers write.

use crate::copies::stored_batches;
use crate::fixtures::unpack_fixture;
use anyhow::Context;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ListPartitionReassignmentsRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use pyralog_simulated::simulate;
use pyralog_tests::checker::{assert_none, read_values};
use pyralog_tests::commands::{is_settled, run};
use pyralog_tests::failover::figures::longest_pause;
use pyralog_tests::idempotent::IdempotentLoad;
use pyralog_tests::kafka::{KafkaClient, PartitionState, code};
use pyralog_tests::node::{NodePlan, Role};
use pyralog_tests::pyramids::{PYRAMIDS, PyramidProcesses};
use pyralog_tests::{http, wait};
use serde_json::json;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const LOG: &str = "rides";
const PARTITIONS: usize = 2;
const EVENTUALLY: Duration = Duration::from_secs(90);
/// Producers that have to share the machine with all nodes.
const PAUSE: Duration = Duration::from_millis(5);
/// Writes never pause for longer. Most of it is for a machine that is busy with other tests.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// Waits until all partitions have this many copies, which are in sync.
fn wait_for_copies(kafka: SocketAddr, http: SocketAddr, wanted: usize) {
    let partitions = || KafkaClient::connect(kafka).unwrap().partitions(LOG).unwrap();
    let is_complete = wait::holds(EVENTUALLY, || {
        let has_copies = |state: &PartitionState| state.copies == wanted && state.in_sync == wanted;
        is_settled(http) && partitions().iter().all(has_copies)
    });
    assert!(is_complete, "{wanted} copies are wanted: {:?}", partitions());
}

/// Producers that write while the copies change.
pub(crate) struct Load {
    producers: IdempotentLoad,
    changes: Vec<(String, Instant, Instant)>,
}

impl Load {
    pub(crate) fn start(cluster: &PyramidProcesses) -> Load {
        let brokers: Vec<SocketAddr> = (0..PYRAMIDS).map(|at| cluster.kafka(at)).collect();
        let producers = IdempotentLoad::start_in_cluster(&brokers, LOG, PARTITIONS, 5, PAUSE);
        assert!(wait::holds(EVENTUALLY, || producers.acknowledged() > 100));
        Load { producers, changes: Vec::new() }
    }

    fn during(&mut self, what: &str, change: impl FnOnce()) {
        let began = Instant::now();
        change();
        self.changes.push((what.to_owned(), began, Instant::now()));
    }

    /// Checks that every record is there once and in order, and that writes never paused for long.
    pub(crate) fn stop(self, kafka: SocketAddr) {
        let now = Instant::now();
        let goes_on = wait::holds(EVENTUALLY, || self.producers.has_written_since(now));
        assert!(
            goes_on,
            "a partition accepts no writes; codes so far: {:?}",
            self.producers.codes()
        );
        let outcome = self.producers.stop().unwrap();
        println!("{} batches were sent again, codes {:?}", outcome.resent, outcome.codes);
        for (what, began, ended) in self.changes {
            let pauses = outcome.writes.iter().map(|writes| longest_pause(writes, began, ended));
            let longest = pauses.max().unwrap();
            println!("{what}: {:?}, the longest pause is {longest:?}", ended - began);
            assert!(longest < LONGEST_PAUSE, "{what}: writes paused for {longest:?}");
        }
        // A partition may be returning to its preferred leader, and refuses reads meanwhile.
        let find_anomalies = || {
            let leaders = KafkaClient::connect(kafka)?.leaders(LOG)?;
            let leaders: Option<Vec<SocketAddr>> = leaders.into_iter().collect();
            outcome.find_anomalies_at(&leaders.context("a partition has no leader")?, LOG)
        };
        let anomalies = wait::until(EVENTUALLY, || find_anomalies().ok());
        assert_none(&anomalies.unwrap_or_else(|| find_anomalies().unwrap()), "records");
    }
}

fn create_log(cluster: &PyramidProcesses, copies: usize) {
    let body = json!({ "name": LOG, "partitions": PARTITIONS, "replication_factor": copies });
    let created = http::post(cluster.http(0), "/v1/logs", &body).unwrap();
    assert_eq!(created.status, 201, "{}", created.body);
}

/// Checks that these Pyramids have the same records.
fn check_equal_copies(data_dirs: &[PathBuf], pyramids: [usize; 3]) {
    for partition in 0..PARTITIONS as u32 {
        let stored = pyramids.map(|at| stored_batches(&data_dirs[at], partition));
        assert!(!stored[0].is_empty());
        assert!(stored[0] == stored[1] && stored[0] == stored[2], "the copies differ");
    }
}

#[test]
fn a_log_gets_three_copies_and_one_again_under_load() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let cluster = PyramidProcesses::start(folder.path()).unwrap();
        create_log(&cluster, 1);
        let mut load = Load::start(&cluster);
        // The second time, the partitions come back to a circle that they have left.
        for (copies, at) in [("3", 0), ("1", 1), ("3", 2)] {
            load.during(&format!("{copies} copies"), || {
                let alter = ["log", "alter", LOG, "--replication-factor", copies];
                let printed = run(cluster.http(at), &alter);
                assert!(printed.contains(&format!("replication factor {copies}")), "{printed}");
                // Each node learns of the end of the move from the Obelisk, some of them later.
                for at in 0..PYRAMIDS {
                    wait_for_copies(cluster.kafka(at), cluster.http(at), copies.parse().unwrap());
                }
            });
        }
        load.stop(cluster.kafka(0));
        check_equal_copies(&cluster.stop().unwrap(), [0, 1, 2]);
    });
}

/// A node that is still deleting other copies does not see each version of the directory. Then its
/// replica becomes the only copy and a replica again without noticing it.
#[test]
fn epochs_do_not_go_back_when_copies_change_in_quick_succession() {
    simulate(|| {
        const MANY: usize = 24;
        let folder = tempfile::tempdir().unwrap();
        let cluster = PyramidProcesses::start(folder.path()).unwrap();
        let body = json!({ "name": LOG, "partitions": MANY, "replication_factor": 1 });
        assert_eq!(http::post(cluster.http(0), "/v1/logs", &body).unwrap().status, 201);
        let alter = |copies: usize| {
            let (path, body) = (format!("/v1/logs/{LOG}"), json!({ "replication_factor": copies }));
            let request =
                || http::request(cluster.http(0), "PATCH", &path, Some(body.to_string())).unwrap();
            assert!(wait::holds(EVENTUALLY, || request().status == 200), "{}", request().body);
        };
        let mut epochs = [0; MANY];
        for round in 0..3 {
            alter(3);
            wait_for_copies(cluster.kafka(0), cluster.http(0), 3);
            let states = KafkaClient::connect(cluster.kafka(0)).unwrap().partitions(LOG).unwrap();
            for (partition, (state, last)) in states.iter().zip(&mut epochs).enumerate() {
                assert!(state.epoch > *last, "round {round}: {state:?} after epoch {last}");
                *last = state.epoch;
                let body = json!({ "value": "x", "partition": partition });
                let path = format!("/v1/logs/{LOG}/records");
                let appended = http::post(cluster.http(0), &path, &body).unwrap();
                assert_eq!(appended.status, 200, "{}", appended.body);
            }
            alter(1);
        }
    });
}

#[test]
fn a_new_node_replaces_a_dead_one_under_load() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        create_log(&cluster, 3);
        let mut load = Load::start(&cluster);
        load.during("a dead node is replaced", || {
            cluster.kill(2).unwrap();
            assert_eq!(cluster.add().unwrap(), 3);
            run(cluster.http(1), &["node", "replace", "pyramid-3", "--with", "pyramid-4"]);
            wait_for_copies(cluster.kafka(3), cluster.http(3), 3);
        });
        let left = run(cluster.http(0), &["node", "remove", "pyramid-3"]);
        assert!(!left.contains("pyramid-3") && left.contains("pyramid-4"), "{left}");
        load.stop(cluster.kafka(3));
        check_equal_copies(&cluster.stop().unwrap(), [0, 1, 3]);
    });
}

/// A tool such as `kafka-reassign-partitions.sh` moves the only copy to another node.
#[test]
fn kafka_clients_move_a_partition_to_another_node() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let cluster = PyramidProcesses::start(folder.path()).unwrap();
        create_log(&cluster, 1);
        let mut load = Load::start(&cluster);
        let mut client = KafkaClient::connect(cluster.kafka(0)).unwrap();
        let leader = client.leaders(LOG).unwrap()[0].unwrap();
        let other = client.brokers().unwrap().into_iter().find(|(_, address)| *address != leader);
        let (node, address) = other.unwrap();
        load.during("a single copy moves", || {
            let partition =
                ReassignablePartition::default().with_replicas(Some(vec![BrokerId(node)]));
            let topic = ReassignableTopic::default()
                .with_name(TopicName(StrBytes::from_static_str(LOG)))
                .with_partitions(vec![partition]);
            let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
            let response = client.call(0, &request).unwrap();
            assert_eq!(response.responses[0].partitions[0].error_code, code::NONE, "{response:?}");
            let list = ListPartitionReassignmentsRequest::default().with_topics(None);
            let is_listed =
                |client: &mut KafkaClient| !client.call(0, &list).unwrap().topics.is_empty();
            assert!(is_listed(&mut client), "the move takes some seconds");
            let is_there = wait::holds(EVENTUALLY, || !is_listed(&mut client));
            assert!(is_there, "{:?}\n{}", client.call(0, &list), cluster.tails());
        });
        assert_eq!(client.leaders(LOG).unwrap()[0], Some(address));
        assert_eq!(client.partitions(LOG).unwrap()[0].copies, 1);
        load.stop(cluster.kafka(0));
        cluster.stop().unwrap();
    });
}

#[test]
fn a_log_of_the_first_release_gets_three_copies() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let old = NodePlan::new(&folder.path().join("old-data"), &folder.path().join("old-output"));
        unpack_fixture("first-release", &old.data_dir);
        let old = NodePlan { role: Role::Both, ..old }
            .argument("--node-id=old-1")
            .argument(format!("--cookie-file={}", folder.path().join("cookie").display()));
        let old = old.start().unwrap();
        let plan = |name| NodePlan::pyramid(folder.path(), name, &[old.plan.link_port]);
        let new = ["new-1", "new-2"].map(|name| plan(name).start().unwrap());
        let all_up = || {
            let nodes = http::get(old.plan.http(), "/v1/nodes").unwrap().json().unwrap();
            nodes["nodes"].as_array().unwrap().iter().filter(|node| node["up"] == true).count() == 3
        };
        assert!(wait::holds(EVENTUALLY, all_up), "{}", old.tail());

        run(old.plan.http(), &["log", "alter", LOG, "--replication-factor=3"]);
        wait_for_copies(new[0].plan.kafka(), new[0].plan.http(), 3);
        // The other copies go on without the old node, which was the only Obelisk.
        old.kill().unwrap();
        let mut lines = Vec::new();
        let is_read = wait::holds(EVENTUALLY, || {
            let leader =
                KafkaClient::connect(new[0].plan.kafka()).unwrap().leaders(LOG).unwrap()[0];
            let mut client = leader.and_then(|leader| KafkaClient::connect(leader).ok());
            let read = client.as_mut().and_then(|client| read_values(client, LOG, 0).ok());
            lines = read.into_iter().flatten().map(|(_, line)| line).collect();
            lines.len() == 300
        });
        assert!(is_read, "{} lines are left\n{}", lines.len(), new[0].tail());
        assert!(
            (1..).zip(&lines).all(|(number, line)| *line == format!("old-{number}")),
            "{lines:?}"
        );
    });
}
