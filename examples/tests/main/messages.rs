//! Order and flow control between two processes.

use pyralog_tests::node::{NodePlan, READY_TIMEOUT, ServerProcess};
use pyralog_tests::{http, is_full_run, process, wait};
use serde_json::json;
use std::path::Path;
use std::time::Duration;

pub fn messages(folder: &Path, name: &str, obelisks: &[u16], arguments: &[&str]) -> NodePlan {
    let plan = NodePlan::embedded(env!("CARGO_BIN_EXE_messages"), folder, name, obelisks);
    arguments.iter().fold(plan, |plan, argument| plan.argument(*argument))
}

fn output_of(plan: &NodePlan) -> String {
    let mut sender = plan.spawn().unwrap();
    assert!(sender.wait_end(10 * READY_TIMEOUT).unwrap().success(), "{}", sender.tail());
    sender.stdout()
}

#[test]
fn messages_arrive_in_order_on_the_same_node_and_on_another() {
    let folder = tempfile::tempdir().unwrap();
    let count = if is_full_run() { "1000000" } else { "200000" };
    let server = messages(folder.path(), "server", &[], &["serve"]).start().unwrap();
    let obelisk = [server.plan.link_port];
    let remote = output_of(&messages(folder.path(), "remote", &obelisk, &["order", count]));
    let local = output_of(&messages(folder.path(), "local", &[], &["order", count]));
    assert_eq!(remote, format!("ready\n{count} received, 0 out of order\n"));
    assert_eq!(local, remote);
}

fn messages_waiting(node: &ServerProcess) -> u64 {
    let page = http::get(node.plan.http(), "/metrics").unwrap().body;
    let value = page.lines().find_map(|line| line.strip_prefix("pyralog_actor_messages_waiting "));
    value.unwrap().parse().unwrap()
}

#[test]
#[ignore = "soak: measures memory"]
fn the_memory_of_a_sender_stays_constant_while_the_actor_pauses() {
    let folder = tempfile::tempdir().unwrap();
    let server = messages(folder.path(), "server", &[], &["serve"]).start().unwrap();
    let endless = ["order", "1000000000000"];
    let sender = messages(folder.path(), "sender", &[server.plan.link_port], &endless);
    let sender = sender.start().unwrap();
    let post = |query: &str, message| {
        let path = format!("/v1/actors/counter/main?timeout_ms=60000{query}");
        http::post(server.plan.http(), &path, &message).unwrap()
    };
    let received = || post("", json!("Tally")).json().unwrap()["received"].as_u64().unwrap();
    assert!(wait::holds(READY_TIMEOUT, || received() > 20_000));
    assert_eq!(post("&reply=false", json!({ "Pause": 600_000 })).status, 202);
    assert!(wait::holds(READY_TIMEOUT, || messages_waiting(&server) == 1_000));
    let resident = || [&sender, &server].map(|node| process::resident_bytes(node.id()).unwrap());
    let before = resident();
    let has_grown = || resident().iter().zip(before).any(|(now, before)| *now > before + (4 << 20));
    // Without flow control the sender grows by more than 10 MB a second.
    assert!(!wait::holds(Duration::from_secs(3), has_grown), "{before:?} to {:?}", resident());
    println!("resident bytes of sender and server: {before:?}, after 3 s {:?}", resident());
}
