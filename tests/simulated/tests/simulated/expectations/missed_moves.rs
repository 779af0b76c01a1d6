//! A node has missed moves of a partition, and no Obelisk can tell it about them. The clusters are at the
//! level of an upgrade, at which the Pyramids do not pass the directory on.

use super::{broker_id, change_link, nodes_of, reassign};
use pyralog_simulated::*;
use serde_json::{Value, json};
use std::collections::BTreeMap;

#[test]
fn a_replica_that_missed_a_move_rejoins_without_obelisks() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).set("feature_level_max", 7).start();
        let log = cluster.log("rides").create(&[]);
        let spread = cluster
            .log("spread")
            .create_with(&[], json!({ "partitions": 3, "replication_factor": 1 }));
        let on_third =
            spread.partitions().iter().position(|partition| partition["leader"] == "pyramid-3");
        cluster.produce("rides", ["value"]);
        let receiver = cluster.add_pyramid();
        cluster.kill("pyramid-3");
        cluster.produce("rides", ["value"]);
        // The receiver must not hear of the move before it dies.
        change_link(&cluster, Network::cut, &receiver, OBELISK);
        cluster.request("PATCH", &log.path(), json!({ "replication_factor": 4 }));
        cluster.kill(&receiver);
        eventually("the move", || nodes_of(&log), |nodes| nodes.contains(&receiver));
        cluster.request_retrying("PATCH", &log.path(), json!({ "cancel_moves": true })).ok();
        eventually("its cancellation", || nodes_of(&log), |nodes| !nodes.contains(&receiver));
        cluster.produce("rides", ["value"]);
        cluster.kill(OBELISK);
        cluster.start("pyramid-3");
        log.wait_in_sync();
        // The first node knows more changes than the leader to which it passes these requests.
        let third = json!({ "value": "third", "partition": on_third.unwrap() });
        cluster.request_retrying("POST", "/v1/logs/spread/records", third).ok();
        assert_eq!(cluster.sql("SELECT _value FROM spread"), ["third"]);
        cluster.kill("pyramid-2");
        // A new idempotent producer would need an Obelisk for its id.
        cluster.request_retrying("POST", "/v1/logs/rides/records", json!({ "value": "last" })).ok();
        assert_eq!(cluster.sql("SELECT DISTINCT _value FROM rides WHERE _offset >= 3"), ["last"]);
    });
}

/// Whether a node leads each of its circles, by the path of the controller.
pub fn controllers(cluster: &Cluster, node: &str) -> BTreeMap<String, bool> {
    let tree = cluster.request_at(node, "GET", "/v1/actors", Value::Null).ok();
    let (mut actors, mut found) = (vec![&tree], BTreeMap::new());
    while let Some(actor) = actors.pop() {
        actors.extend(actor["children"].items());
        if actor["kind"] == "controller" {
            found.insert(actor["path"].text().to_owned(), actor["details"]["leads"] == "true");
        }
    }
    found
}

/// Waits until one running node leads a circle.
#[track_caller]
pub fn controller(cluster: &Cluster, circle: &str) -> String {
    let leads = |node: &String| controllers(cluster, node).get(circle) == Some(&true);
    let leaders = || Vec::from_iter(cluster.running().into_iter().filter(leads));
    eventually("a controller", leaders, |leaders| leaders.len() == 1).remove(0)
}

/// Its replica was removed and added again. A restore would ignore it until the Obelisks know that.
#[test]
fn a_controller_that_missed_moves_does_not_admit_itself() {
    simulate(|| {
        let cluster = &Cluster::plan().pyramids(3).set("feature_level_max", 7).start();
        let log = cluster.log("rides").create(&[]);
        let get = |node: &str, path: &str| cluster.request_at(node, "GET", path, Value::Null).ok();
        // The node with the greatest store id is the first candidate in each election.
        let mut nodes: [String; 3] = cluster.pyramids().try_into().unwrap();
        nodes.sort_by_key(|node| get(node, "/v1/status")["store"].to_string());
        let [first, second, outdated] = &nodes;
        let ids = nodes.each_ref().map(|node| broker_id(cluster, node));
        let append = |value: &str| {
            cluster
                .request_at(first, "POST", "/v1/logs/rides/records", json!({ "value": value }))
                .ok();
        };
        append("first");
        let [circle] = &Vec::from_iter(controllers(cluster, first).into_keys())[..] else {
            panic!("the node must have one circle")
        };
        let wait_for_circle = |what: &str, exists: bool| {
            for node in [first, second] {
                eventually(
                    what,
                    || controllers(cluster, node),
                    |all| all.contains_key(circle) == exists,
                );
            }
        };
        let asked = cluster.add_pyramid();

        change_link(cluster, Network::cut, outdated, OBELISK);
        reassign(&log, 0..1, &ids[..2], &asked);
        wait_for_circle("the removal", false);
        append("second");
        // The replicas cannot call each other, so the Obelisk dies before the arrival of the second move.
        let pairs = [(first, second), (first, outdated), (second, outdated)];
        pairs.iter().for_each(|(one, other)| change_link(cluster, Network::cut, one, other));
        reassign(&log, 0..1, &ids, &asked);
        wait_for_circle("the second move", true);
        cluster.kill(OBELISK);
        pairs.iter().for_each(|(one, other)| change_link(cluster, Network::mend, one, other));

        let replica = || {
            let replicas = &get(first, &log.path())["partitions"][0]["replicas"];
            let replica =
                replicas.items().iter().find(|replica| replica["node"] == *outdated).unwrap();
            (replica["end"].as_i64(), replica["in_sync"] == true)
        };
        eventually("the copied records", replica, |(end, _)| *end == Some(2));
        wait_until("the election of the outdated node", || {
            advance(2 * SECOND);
            let current = controller(cluster, circle);
            if current == *outdated {
                return true;
            }
            cluster.kill(&current);
            let winner = controller(cluster, circle);
            cluster.start(&current);
            winner == *outdated
        });
        wait_until("its resignation", || controller(cluster, circle) != *outdated || replica().1);
        let (_, is_in_sync) = eventually("its state", replica, |(end, _)| *end == Some(2));
        assert!(!is_in_sync);
        change_link(cluster, Network::mend, outdated, OBELISK);
        cluster.start(OBELISK);
        eventually("its admission", replica, |(_, is_in_sync)| *is_in_sync);
        log.wait_in_sync();
        assert_eq!(cluster.sql("SELECT _value FROM rides ORDER BY _offset"), ["first", "second"]);
    });
}
