//! Moves of replicas go on without a command, and keep what an operator has chosen.

use super::{broker_id, hold_directory, move_to, nodes_of, reassign};
use pyralog_simulated::*;
use pyralog_tests::batch;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const LARGE_RECORDS: usize = 50;

#[track_caller]
fn wait_for_status(cluster: &Cluster, words: &str) {
    eventually(words, || cluster.try_run(&["status"]).stdout, |status| status.contains(words));
}

#[track_caller]
fn wait_for_nodes(log: &Log, nodes: &[&str]) {
    eventually("the end of the move", || nodes_of(log), |found| found == nodes);
}

/// A log on pyramid-1 that takes ten seconds to copy, and two empty Pyramids.
fn large_log() -> Log {
    let cluster = Cluster::plan().pyramids(1).start();
    let log =
        cluster.log("single").create_with(&[], serde_json::json!({ "replication_factor": 1 }));
    let (mut client, batch) =
        (cluster.kafka_at("pyramid-1"), batch::encode(&[record("key", "x".repeat(200_000))]));
    for _ in 0..LARGE_RECORDS {
        assert_eq!(client.produce("single", 0, batch.clone()).unwrap().code, 0);
    }
    cluster.add_pyramid();
    cluster.add_pyramid();
    cluster.run(&["cluster", "set", "copy_rate=1MB"]);
    log
}

/// Waits until a node has at least this many records, which must not be all of them.
#[track_caller]
fn wait_for_copied(log: &Log, node: &str, records: i64) {
    let end = || {
        let replicas = &log.partitions()[0]["replicas"];
        replicas.items().iter().find(|replica| replica["node"] == node)?["end"].as_i64()
    };
    let end = eventually("the first copied records", end, |end| *end >= Some(records));
    assert!(end < Some(LARGE_RECORDS as i64));
}

/// A log whose move to pyramid-2 has just begun.
fn moving_log() -> Log {
    let log = large_log();
    move_to(&log, "pyramid-2");
    wait_for_copied(&log, "pyramid-2", 1);
    log
}

#[track_caller]
fn assert_count(log: &Log, records: usize) {
    assert_eq!(
        log.cluster.sql(&format!("SELECT count(*) FROM {}", log.name)),
        [records.to_string()]
    );
}

#[test]
fn a_drain_outlives_its_receiver() {
    simulate(|| {
        let log = large_log();
        let cluster = &log.cluster;
        cluster.run(&["cluster", "set", "repair_after=3s"]);
        cluster.run(&["node", "drain", "pyramid-1"]);
        let new_node = || nodes_of(&log).into_iter().find(|node| node != "pyramid-1");
        let receiver = eventually("the move", new_node, Option::is_some).unwrap();
        wait_for_copied(&log, &receiver, 15);
        cluster.kill(&receiver);
        cluster.produce("single", ["last"]);
        cluster.run(&["cluster", "set", "copy_rate=100MB"]);
        wait_for_status(cluster, "node pyramid-1 is drained");
        assert_eq!(nodes_of(&log), cluster.running()[1..]);
        assert_count(&log, LARGE_RECORDS + 1);
    });
}

#[test]
fn a_reassigned_replica_outlives_its_receiver() {
    simulate(|| {
        let log = moving_log();
        log.cluster.kill("pyramid-2");
        log.cluster.produce("single", ["last"]);
        log.cluster.run(&["log", "alter", "single", "--cancel-moves"]);
        wait_for_nodes(&log, &["pyramid-1"]);
        assert_count(&log, LARGE_RECORDS + 1);
    });
}

#[test]
fn a_dead_giver_is_not_replaced() {
    simulate(|| {
        let cluster = moving_log().cluster;
        cluster.kill("pyramid-1");
        let refused = cluster.try_run(&["node", "replace", "pyramid-1", "--with=pyramid-3"]);
        let said = [refused.stdout, refused.stderr].concat();
        assert!(refused.code != 0 && said.contains("still being copied"), "{said}");
    });
}

#[test]
fn a_restored_giver_is_not_called_in_sync() {
    simulate(|| {
        let cluster = moving_log().cluster;
        cluster.kill("pyramid-1");
        cluster.start_with(&["pyramid-1"], &["--restored"]);
        let plan = || cluster.run_retrying(&["node", "recover", "pyramid-1"]);
        let plan = eventually("the plan of the recovery", plan, |plan| plan.contains("single/0"));
        let row = plan.lines().find(|line| line.contains("single/0")).unwrap();
        assert!(row.contains("not known"), "{plan}");
    });
}

/// Another log on that node has skipped epochs.
#[test]
fn a_move_to_a_restored_node_keeps_a_transaction() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(2).start();
        let [moved, other] = ["a", "b"]
            .map(|name| cluster.log(name).create_with(&[], json!({ "replication_factor": 1 })));
        let receiver = other.leader();
        assert_ne!(moved.leader(), receiver);
        cluster.stop(&receiver);
        cluster.start_with(&[&receiver], &["--restored"]);
        other.wait_in_sync();
        let mut producer = cluster.transactional_producer("payer");
        producer.send_values("a", 0, ["before"]).unwrap();
        move_to(&moved, &receiver);
        wait_for_nodes(&moved, &[&receiver]);
        producer.send_values("a", 0, ["after"]).unwrap();
        producer.commit().unwrap();
        assert_count(&moved, 2);
    });
}

/// With two Pyramids there is no witness. The receiver dies before its circle forms.
#[test]
fn status_names_the_end_of_a_move_that_never_began() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(1).start();
        let mut log = KnownLog::create(&cluster, "single", &[]);
        let receiver = cluster.add_pyramid();
        let _outdated = hold_directory(&cluster, &receiver);
        move_to(&log, &receiver);
        cluster.kill(&receiver);
        wait_for_status(&cluster, "single; start it, or see `pyralog node recover pyramid-1`");
        log.write(5);
        cluster.run(&["node", "recover", "pyramid-1", "--accept-data-loss"]);
        log.write(5);
        assert_eq!(nodes_of(&log), ["pyramid-1"]);
        log.check_from(0);
    });
}

#[test]
fn balancing_keeps_a_reassignment() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let [chosen, control] =
            ["a", "b"].map(|name| cluster.log(name).create_with(&[], json!({ "partitions": 3 })));
        let replicas =
            Vec::from_iter(cluster.pyramids().iter().map(|node| broker_id(&cluster, node)));
        let first_nodes = |log: &Log| {
            let first_node = |partition: &Value| partition["replicas"][0]["node"].text().to_owned();
            BTreeSet::from_iter(log.partitions().iter().map(first_node))
        };
        let wait_balanced =
            |log: &Log| eventually(&log.name, || first_nodes(log), |nodes| nodes.len() == 3);

        reassign(&control, 0..3, &replicas, "pyramid-1");
        // A short `repair_after` makes the rounds of the planner frequent.
        cluster.run(&["cluster", "set", "auto_balance=on", "repair_after=8s"]);
        reassign(&chosen, 0..3, &replicas, "pyramid-1");
        wait_balanced(&control);
        wait_for_status(&cluster, "balancing skips 3 partitions");
        assert_eq!(Vec::from_iter(first_nodes(&chosen)), ["pyramid-1"]);
        cluster.run(&["cluster", "set", "auto_balance=off"]);
        cluster.run(&["cluster", "set", "auto_balance=on"]);
        wait_balanced(&chosen);
    });
}
