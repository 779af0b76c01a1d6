//! The example `watcher`, fed by a real Kafka client.

use crate::command_line;
use pyralog_tests::actors::ActorInfo;
use pyralog_tests::node::{NodePlan, READY_TIMEOUT};
use pyralog_tests::{actors, http, wait};
use serde_json::json;
use std::io::Write;
use std::process::{Command, Stdio};

fn produce(plan: &NodePlan, lines: &str) {
    let mut kcat = Command::new("kcat")
        .args(["-b", &plan.kafka().to_string(), "-t", "temperatures", "-P", "-K", ":"])
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    kcat.stdin.take().unwrap().write_all(lines.as_bytes()).unwrap();
    assert!(kcat.wait().unwrap().success());
}

#[track_caller]
fn expect_highest(plan: &NodePlan, sensor: &str, degrees: f64) {
    let highest = || http::post(plan.http(), "/v1/actors/highest", &json!(sensor)).unwrap().body;
    let is_known = wait::holds(READY_TIMEOUT, || highest().parse() == Ok(degrees));
    assert!(is_known, "{sensor}: {} instead of {degrees}", highest());
}

#[test]
#[ignore = "needs kcat"]
fn the_actor_follows_the_log_through_restarts_and_new_partitions() {
    let folder = tempfile::tempdir().unwrap();
    let plan = NodePlan::embedded(env!("CARGO_BIN_EXE_watcher"), folder.path(), "watcher", &[]);
    let plan = plan.argument("--debug-faults");
    let node = plan.start().unwrap();
    produce(&plan, "boiler:81.5\nroof:hot\nboiler:60\nroof:-3\n");
    expect_highest(&plan, "boiler", 81.5);
    expect_highest(&plan, "roof", -3.0);
    let generation = |path: &str| {
        let tree = ActorInfo::tree_by_http(&plan).unwrap();
        let mut running = tree.all().into_iter().filter(|actor| actor.is_up());
        running.find(|actor| actor.path == format!("pyralog/{path}")).map(|actor| actor.generation)
    };
    for (killed, restarted, degrees) in [
        ("users/watcher/highest", "users/watcher/follower", 82.0),
        ("pyramid/store", "pyramid/doors", 83.0),
    ] {
        let before = generation(restarted);
        assert_eq!(actors::kill(&plan, &format!("pyralog/{killed}")).code, 0);
        assert!(wait::holds(READY_TIMEOUT, || generation(restarted) > before));
        produce(&plan, &format!("boiler:{degrees}\n"));
        expect_highest(&plan, "boiler", degrees);
        expect_highest(&plan, "roof", -3.0);
    }
    assert_eq!(
        command_line(&plan, &["log", "alter", "temperatures", "--partitions", "16"]).code,
        0
    );
    produce(&plan, &(0..20).map(|sensor| format!("s{sensor}:{sensor}\n")).collect::<String>());
    (0..20).for_each(|sensor| expect_highest(&plan, &format!("s{sensor}"), f64::from(sensor)));
    assert!(node.stderr().contains("it needs a key and a number"));
}
