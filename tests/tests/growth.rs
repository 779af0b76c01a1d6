//! A cluster grows from three to six Pyramids, loses one, and shrinks again, while clients write and read.

#[path = "../simulated/tests/simulated/elastic/layout.rs"]
mod layout;

use layout::{EVENTUALLY, LOG, copies, leads, name, partitions, wait_until_whole};
use pyralog_api::{NodeList, NodeSummary, PartitionCopiesDescription};
use pyralog_tests::checker::assert_none;
use pyralog_tests::commands::{run, wait_for_status};
use pyralog_tests::failover::group_offsets::OffsetCommitter;
use pyralog_tests::idempotent::IdempotentLoad;
use pyralog_tests::kafka::KafkaClient;
use pyralog_tests::pyramids::PyramidProcesses;
use pyralog_tests::{http, kcat, wait};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

const PARTITIONS: usize = 6;
const PAUSE: Duration = Duration::from_millis(40);
const LOST: usize = 1;
const DRAINED: [usize; 2] = [2, 4];

/// A member of a consumer group. It writes `PARTITION OFFSET` for each record.
struct GroupConsumer {
    process: Child,
    output: PathBuf,
}

impl GroupConsumer {
    fn start(broker: SocketAddr, folder: &Path) -> GroupConsumer {
        let (mut command, output) = (kcat::command(broker), folder.join("consumed"));
        command.args([
            "-G",
            "readers",
            "-u",
            "-q",
            "-E",
            "-f",
            "%p %o\n",
            "-X",
            "auto.offset.reset=earliest",
            LOG,
        ]);
        command.stdout(File::create(&output).unwrap()).stderr(Stdio::null());
        GroupConsumer { process: command.spawn().unwrap(), output }
    }

    fn distinct_records(&self) -> usize {
        fs::read_to_string(&self.output).unwrap().lines().collect::<BTreeSet<_>>().len()
    }
}

impl Drop for GroupConsumer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn nodes(http: SocketAddr) -> Vec<NodeSummary> {
    serde_json::from_str::<NodeList>(&http::get(http, "/v1/nodes").unwrap().body).unwrap().nodes
}

/// Kills a node that gets or gives a copy, and starts it again. The first node serves the test.
fn kill_during_move(cluster: &mut PyramidProcesses, gives: bool) {
    let http = cluster.http(0);
    let moving = wait::until(EVENTUALLY, || {
        let nodes = nodes(http);
        let moves = |at: &usize| {
            let node = nodes.iter().find(|node| node.name == name(*at));
            node.is_some_and(|node| {
                node.up == Some(true) && if gives { node.leaving } else { node.incomplete } > 0
            })
        };
        (1..6).find(moves)
    });
    let at = moving.unwrap_or_else(|| panic!("nothing moves:\n{}", run(http, &["status"])));
    cluster.kill(at).unwrap();
    cluster.restart(at).unwrap();
}

fn has_three_copies(partitions: &[PartitionCopiesDescription]) -> bool {
    partitions.iter().all(|partition| partition.replicas.len() == 3)
}

fn grow_lose_and_drain(with_kills: bool) {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = PyramidProcesses::start_with(folder.path(), 3, |_, plan| plan).unwrap();
    let http = cluster.http(0);
    run(http, &["cluster", "set", "repair_after=8s"]);
    run(http, &["log", "create", LOG, "--partitions", &PARTITIONS.to_string()]);
    let brokers = [0, 1, 2].map(|at| cluster.kafka(at));
    let producers = IdempotentLoad::start_in_cluster(&brokers, LOG, PARTITIONS, 5, PAUSE);
    let committer = OffsetCommitter::start(&brokers, "committers", LOG);
    let consumer = GroupConsumer::start(brokers[0], folder.path());
    assert!(wait::holds(EVENTUALLY, || consumer.distinct_records() > 100));

    (3..6).for_each(|at| assert_eq!(cluster.add().unwrap(), at));
    if with_kills {
        kill_during_move(&mut cluster, false);
    }
    wait_until_whole(http, "all six nodes have their share", |all| {
        let coordinators = partitions(http, "__groups");
        let has_share = |at| (9..=13).contains(&copies(all, at)) && leads(&coordinators, at) >= 2;
        has_three_copies(all) && (0..6).all(has_share)
    });

    cluster.kill(LOST).unwrap();
    if with_kills {
        kill_during_move(&mut cluster, false);
    }
    wait_until_whole(http, "the lost node is repaired", has_three_copies);
    wait_for_status(http, "node pyramid-2 is dead and has no copies");

    for at in DRAINED {
        run(http, &["node", "drain", &name(at)]);
    }
    if with_kills {
        kill_during_move(&mut cluster, true);
    }
    wait_until_whole(http, "two nodes are drained", |all| {
        has_three_copies(all) && DRAINED.into_iter().all(|at| copies(all, at) == 0)
    });
    for at in DRAINED {
        cluster.stop_one(at).unwrap();
    }

    let (now, commits) = (Instant::now(), committer.ledger().acknowledged());
    assert!(
        wait::holds(EVENTUALLY, || producers.has_written_since(now)),
        "{:?}",
        producers.codes()
    );
    assert!(wait::holds(EVENTUALLY, || committer.ledger().acknowledged() > commits));
    assert_none(committer.stop().wrong(), "committed offsets");
    let outcome = producers.stop().unwrap();
    // The leaders may still be changing.
    let anomalies = wait::until(EVENTUALLY, || {
        let leaders = KafkaClient::connect(brokers[0]).ok()?.leaders(LOG).ok()?;
        outcome.find_anomalies_at(&leaders.into_iter().collect::<Option<Vec<_>>>()?, LOG).ok()
    });
    assert_none(&anomalies.expect("the log can be read"), "records");
    let written: usize = outcome.histories.iter().map(|history| history.sent.len()).sum();
    let has_all = wait::holds(EVENTUALLY, || consumer.distinct_records() == written);
    assert!(has_all, "the group has read {} of {written} records", consumer.distinct_records());
    for at in DRAINED.into_iter().chain([LOST]) {
        run(http, &["node", "remove", &name(at)]);
    }
}

#[test]
#[ignore = "soak: needs kcat"]
fn a_cluster_grows_repairs_itself_and_is_drained_under_load() {
    grow_lose_and_drain(false);
}

#[test]
#[ignore = "soak: needs kcat"]
fn a_kill_in_the_middle_of_each_move_loses_nothing() {
    grow_lose_and_drain(true);
}
