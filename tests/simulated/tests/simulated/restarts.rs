//! The clients of a secure cluster outlast a pause of their node, and the restart of each kind of actor.

mod shop;

use pyralog_simulated::*;
use pyralog_tests::binary::RunningCommand;
use serde_json::Value;
use shop::Shop;
use std::collections::BTreeMap;
use std::time::Duration;

const NOT_RUNNING: [&str; 6] =
    ["starting", "waiting", "down", "stopping", "finished", "quarantined"];
/// All services must work again this long after a restart.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(20);
const KINDS_MIN: usize = 50;
/// The kinds of actors are divided among this many tests.
const PARTS: usize = 3;

#[test]
fn a_command_outlasts_a_pause_of_its_node() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(1).secure().start();
        let command = cluster.command(&["counter", "create", "tickets"]);
        cluster.pause("pyramid-1");
        let creating = RunningCommand::start(command, b"");
        // The node is silent for longer than one attempt to connect.
        advance(7 * SECOND);
        cluster.resume("pyramid-1");
        let ended = creating.finish();
        assert_eq!(ended.code, 0, "{ended:?}");
    });
}

/// An actor in the tree of a node.
struct RunningActor {
    /// The role of its node, the path of its supervisor and its own kind, all without digits.
    kind: String,
    node: String,
    path: String,
    handled_messages: i64,
}

fn collect_actors(node: &str, parent: &Value, found: &mut Vec<RunningActor>) {
    for actor in parent["children"].items() {
        let name = &actor[if actor["role"] == "supervisor" { "id" } else { "kind" }];
        if !NOT_RUNNING.contains(&actor["state"].text()) {
            let kind = format!("{node} {} {}", parent["path"].text(), name.text());
            found.push(RunningActor {
                kind: kind.replace(|letter: char| letter.is_ascii_digit(), ""),
                node: node.to_owned(),
                path: actor["path"].text().to_owned(),
                handled_messages: actor["handled"].number(),
            });
        }
        collect_actors(node, actor, found);
    }
}

fn running_actors(cluster: &Cluster) -> Vec<RunningActor> {
    let mut found = Vec::new();
    for node in cluster.pyramids().iter().map(String::as_str).chain([OBELISK]) {
        collect_actors(
            node,
            &cluster.request_at(node, "GET", "/v1/actors", Value::Null).ok(),
            &mut found,
        );
    }
    found
}

/// Returns false if the actor has ended meanwhile, as a connection can.
fn restart(cluster: &Cluster, actor: &RunningActor) -> bool {
    let ended =
        cluster.try_run(&["actors", "restart", &actor.path, "--server", &cluster.url(&actor.node)]);
    if ended.stderr.contains("actor-not-found") {
        return false;
    }
    assert_eq!((ended.code, &*ended.stderr), (0, ""), "{}", actor.path);
    true
}

/// The actor of each kind that has handled the most messages.
fn busiest_actors(cluster: &Cluster) -> BTreeMap<String, RunningActor> {
    let mut actors = running_actors(cluster);
    actors.sort_by_key(|actor| actor.handled_messages);
    actors.into_iter().map(|actor| (actor.kind.clone(), actor)).collect()
}

fn check_restarts(part: usize) {
    let mut shop = Shop::open();
    let (admin, mut restarted) = (shop.admin.clone(), 0);
    let actors = busiest_actors(&admin);
    for (kind, actor) in actors.iter().skip(part).step_by(PARTS) {
        shop.begin_payment();
        let began = elapsed();
        let restart_successor =
            || busiest_actors(&admin).get(kind).is_some_and(|next| restart(&admin, next));
        restarted += usize::from(restart(&admin, actor) || restart_successor());
        shop.finish_round();
        assert!(elapsed() - began < RECOVERY_TIME_MAX, "{kind}: {:?}", elapsed() - began);
    }
    assert!(restarted * PARTS >= KINDS_MIN, "{restarted} of {:#?}", actors.keys());
    shop.check();
}

#[test]
#[ignore = "soak: restarts forty kinds of actors"]
fn the_first_third_of_the_kinds_of_actors_heals() {
    simulate(|| check_restarts(0));
}

#[test]
#[ignore = "soak: restarts forty kinds of actors"]
fn the_second_third_of_the_kinds_of_actors_heals() {
    simulate(|| check_restarts(1));
}

#[test]
#[ignore = "soak: restarts forty kinds of actors"]
fn the_last_third_of_the_kinds_of_actors_heals() {
    simulate(|| check_restarts(2));
}
