//! A Pyramid reaches other Pyramids, but no Obelisk that has a majority.

use super::missed_moves::{controller, controllers};
use super::{broker_id, change_link, hold_directory, nodes_of, reassign};
use pyralog_simulated::*;
use pyralog_tests::node::{NodePlan, Role};
use serde_json::{Value, json};

fn append(cluster: &Cluster, node: &str, log: &str, partition: usize) {
    let record = json!({ "value": "new", "partition": partition });
    cluster.request_at(node, "POST", &format!("/v1/logs/{log}/records"), record).ok();
}

fn run_at(cluster: &Cluster, node: &str, arguments: &[&str]) -> String {
    cluster.run(&[arguments, &["--server", &cluster.url(node)]].concat())
}

#[track_caller]
fn assert_count(cluster: &Cluster, node: &str, log: &str, count: usize) {
    let query = format!("SELECT count(*) AS n FROM {log}");
    assert_eq!(run_at(cluster, node, &["sql", &query, "-o", "csv"]), format!("n\n{count}\n"));
}

#[test]
fn a_controller_without_obelisks_serves_new_partitions() {
    simulate(|| {
        let cluster = &Cluster::plan().pyramids(3).start();
        cluster.log("rides").create(&[]).wait_in_sync();
        let circle = controllers(cluster, "pyramid-1").into_keys().next().unwrap();
        let cut_off = &controller(cluster, &circle);
        let other = &cluster.pyramids().into_iter().find(|node| node != cut_off).unwrap();
        change_link(cluster, Network::cut, cut_off, OBELISK);
        // The first change comes before the node has noticed the cut.
        for added in [1, 2] {
            let (partitions, later) =
                (format!("--partitions={}", added + 1), format!("later{added}"));
            run_at(cluster, other, &["log", "alter", "rides", &partitions]);
            run_at(cluster, other, &["log", "create", &later, &partitions]);
            for log in ["rides", &later] {
                append(cluster, other, log, added);
            }
            assert_count(cluster, cut_off, "rides", added);
            assert_count(cluster, cut_off, &later, 1);
            advance(30 * SECOND);
        }
        change_link(cluster, Network::mend, cut_off, OBELISK);
        advance(10 * SECOND);
        run_at(cluster, cut_off, &["log", "delete", "rides"]);
    });
}

#[test]
fn moves_stop_no_partition_while_a_controller_reaches_no_obelisk() {
    simulate(|| {
        let cluster = &Cluster::plan().pyramids(3).start();
        let shrinking = cluster.log("shrinking").create(&[]);
        shrinking.wait_in_sync();
        let circle = controllers(cluster, "pyramid-1").into_keys().next().unwrap();
        let cut_off = &controller(cluster, &circle);
        let other = &cluster.pyramids().into_iter().find(|node| node != cut_off).unwrap();
        let growing = cluster.log("growing").create_with(&[], json!({ "replication_factor": 1 }));
        let ids = Vec::from_iter(cluster.pyramids().iter().map(|node| broker_id(cluster, node)));
        let single = [broker_id(cluster, cut_off)];
        change_link(cluster, Network::cut, cut_off, OBELISK);
        reassign(&shrinking, 0..1, &single, other);
        reassign(&growing, 0..1, &ids, other);
        advance(30 * SECOND);
        append(cluster, other, "shrinking", 0);
        growing.wait_in_sync();
        assert_eq!(nodes_of(&growing).len(), 3);
        change_link(cluster, Network::mend, cut_off, OBELISK);
        eventually("the move", || nodes_of(&shrinking), |nodes| *nodes == [cut_off.clone()]);
    });
}

#[test]
fn a_node_deletes_its_moved_copy_when_it_reaches_an_obelisk_again() {
    simulate(|| {
        let cluster = &Cluster::plan().pyramids(3).start();
        let log = cluster.log("rides").create(&[]);
        append(cluster, "pyramid-1", "rides", 0);
        change_link(cluster, Network::cut, "pyramid-3", OBELISK);
        advance(30 * SECOND);
        reassign(&log, 0..1, &[broker_id(cluster, "pyramid-1")], "pyramid-1");
        eventually("the move", || nodes_of(&log), |nodes| *nodes == ["pyramid-1"]);
        advance(30 * SECOND);
        let deletions =
            || cluster.log_of("pyramid-3").matches("deleted a copy that has moved").count();
        assert_eq!(deletions(), 0);
        change_link(cluster, Network::mend, "pyramid-3", OBELISK);
        advance(10 * SECOND);
        assert_eq!(deletions(), 1);
    });
}

#[test]
fn a_node_returns_to_the_obelisks_during_steady_changes_beside_a_slow_neighbour() {
    simulate(|| {
        let cluster = &Cluster::plan().pyramids(3).start();
        cluster.log("rides").create(&[]).wait_in_sync();
        let get = |node, path| cluster.request_at(node, "GET", path, Value::Null).ok();
        let change = |number: usize| {
            let setting = format!("auto_balance={}", ["on", "off"][number % 2]);
            run_at(cluster, "pyramid-1", &["cluster", "set", &setting]);
            advance(300 * MILLISECOND);
        };
        let _slow = hold_directory(cluster, "pyramid-2");
        change_link(cluster, Network::cut, "pyramid-3", OBELISK);
        (0..50).for_each(change);
        assert!(get("pyramid-3", "/v1/status")["directory_copy"].text().starts_with("waiting"));
        change_link(cluster, Network::mend, "pyramid-3", OBELISK);
        (0..50).for_each(change);
        assert_eq!(get("pyramid-3", "/v1/status")["directory_copy"], "following");
    });
}

#[test]
fn a_pyramid_that_starts_without_obelisks_learns_what_it_has_missed() {
    simulate(|| {
        let cluster = &Cluster::plan().pyramids(3).secure().start();
        let reader = cluster.add_user("reader", "--consume --log rides");
        cluster.log("rides").create(&[]).wait_in_sync();
        cluster.stop("pyramid-3");
        // The snapshot must need several responses.
        for batch in 0..8 {
            let rules = Vec::from_iter((0..500).map(|number| {
                let name = format!("{batch}-{number:0200}");
                json!({ "principal": "User:bulk", "resource": "log", "operation": "read", "name": name })
            }));
            cluster.post("/v1/rules", json!({ "add": rules }));
        }
        cluster.run(&["log", "alter", "rides", "--partitions=2"]);
        cluster.run(&["revoke", "reader", "--consume", "--log=rides"]);
        append(cluster, "pyramid-1", "rides", 1);
        cluster.kill(OBELISK);
        cluster.start("pyramid-3");
        assert_count(cluster, "pyramid-3", "rides", 1);
        assert_eq!(
            reader.request_at("pyramid-3", "GET", "/v1/logs/rides", Value::Null).status,
            403
        );
    });
}

#[test]
fn a_pyramid_without_obelisks_gives_out_producer_ids() {
    simulate(|| {
        let cluster = &Cluster::plan().pyramids(2).start();
        change_link(cluster, Network::cut, "pyramid-2", OBELISK);
        let request =
            kafka_protocol::messages::InitProducerIdRequest::default().with_transactional_id(None);
        let mut ids = std::collections::BTreeSet::new();
        for node in ["pyramid-2", "pyramid-1", "pyramid-2"] {
            let response = cluster.kafka_at(node).call(1, &request).unwrap();
            assert!(response.error_code == 0 && ids.insert(response.producer_id), "{response:?}");
            advance(30 * SECOND);
        }
    });
}

#[test]
fn an_obelisk_without_a_majority_does_not_keep_its_pyramid_outdated() {
    simulate(|| {
        let cluster = &Cluster::plan().pyramids(3).secure().prepare();
        let [first, minority, relay] = &<[String; 3]>::try_from(cluster.pyramids()).unwrap();
        for node in [first, minority] {
            cluster.change_node(node, |plan| NodePlan { role: Role::Both, ..plan });
        }
        cluster.start_all();
        for node in [first, minority] {
            cluster.run_retrying(&["obelisk", "add", node]);
        }
        cluster.set_isolated(minority, true);
        advance(5 * SECOND);
        let rule = json!({ "principal": "User:eve", "resource": "log", "operation": "read", "name": "salaries" });
        cluster.request_at(first, "POST", "/v1/rules", json!({ "add": [rule] })).ok();
        let deletion =
            cluster.request_at(minority, "POST", "/v1/rules", json!({ "delete": [rule] }));
        assert_eq!(deletion.error_code(), Some("obelisk-away"));

        let get = |path| cluster.request_at(minority, "GET", path, Value::Null).ok().to_string();
        advance(30 * SECOND);
        for _ in 0..5 {
            assert!(get("/v1/status").contains("waiting: "), "{}", get("/v1/status"));
            advance(SECOND);
        }
        change_link(cluster, Network::mend, minority, relay);
        eventually("the rule", || get("/v1/rules"), |rules| rules.contains("salaries"));
    });
}

#[test]
fn a_lone_leader_of_the_obelisks_confirms_no_directory_after_a_pause() {
    simulate(|| {
        let cluster = &Cluster::plan().pyramids(3).prepare();
        let [first, second, observer] = &<[String; 3]>::try_from(cluster.pyramids()).unwrap();
        for node in [first, second] {
            cluster.change_node(node, |plan| NodePlan { role: Role::Both, ..plan });
        }
        cluster.start_all();
        for node in [first, second] {
            cluster.run_retrying(&["obelisk", "add", node]);
        }
        for node in [first, second] {
            cluster.kill(node);
        }
        advance(30 * SECOND);
        for _ in 0..10 {
            cluster.pause(OBELISK);
            advance(150 * MILLISECOND);
            cluster.resume(OBELISK);
            advance(SECOND);
            let status = cluster.request_at(observer, "GET", "/v1/status", Value::Null).ok();
            assert!(status["directory_copy"].text().starts_with("waiting"), "{status}");
        }
    });
}
