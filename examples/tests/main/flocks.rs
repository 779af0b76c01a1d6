//! Flocks over real nodes that are killed and return.

use crate::command_line;
use crate::messages::messages;
use pyralog_tests::node::{NodePlan, READY_TIMEOUT, ServerProcess};
use pyralog_tests::rng::SeededRng;
use pyralog_tests::{http, is_full_run, wait};

/// Waits until the last value that the node has printed is the expected one.
#[track_caller]
fn expect_last(
    node: &ServerProcess,
    is_value: impl Fn(&str) -> bool,
    expect: impl Fn(&str) -> bool,
) {
    let is_reached = || node.stdout().lines().rfind(|line| is_value(line)).is_some_and(&expect);
    assert!(wait::holds(READY_TIMEOUT, is_reached), "{}", node.tail());
}

#[test]
fn each_kill_removes_a_member_once_and_each_start_adds_it_once() {
    let folder = tempfile::tempdir().unwrap();
    let observer = messages(folder.path(), "observer", &[], &["flock"]).start().unwrap();
    let names = ["a", "b"];
    let plans = names
        .map(|name| messages(folder.path(), name, &[observer.plan.link_port], &["serve", name]));
    let mut nodes = plans.each_ref().map(|plan| Some(plan.start().unwrap()));
    let mut expected = names.map(|name| vec![format!("+ counter/{name}")]);
    let check = |expected: &[Vec<String>; 2], list: &str| {
        let events_of = |name: &str| -> Vec<String> {
            let is_event = |line: &&str| line.starts_with(['+', '-']) && line.ends_with(name);
            observer.stdout().lines().filter(is_event).map(str::to_owned).collect()
        };
        wait::holds(READY_TIMEOUT, || names.map(events_of) == *expected);
        assert_eq!(names.map(events_of), *expected);
        expect_last(&observer, |line| line.starts_with('='), |line| line == list);
    };
    check(&expected, "= counter/a counter/b");
    let mut rng = SeededRng::new(1);
    for round in 0..if is_full_run() { 200 } else { 6 } {
        let at = rng.below(2);
        nodes[at].take().unwrap().kill().unwrap();
        expected[at].push(format!("- counter/{}", names[at]));
        // In the other rounds the node is back before it was missed.
        if round % 6 == 0 {
            check(&expected, &format!("= counter/{}", names[1 - at]));
        }
        nodes[at] = Some(plans[at].start().unwrap());
        expected[at].push(format!("+ counter/{}", names[at]));
        check(&expected, "= counter/a counter/b");
    }
}

#[test]
fn the_sum_of_the_partitions_follows_the_death_and_return_of_a_node() {
    let folder = tempfile::tempdir().unwrap();
    let plan = NodePlan::embedded(env!("CARGO_BIN_EXE_sizes"), folder.path(), "sizes", &[]);
    let sizes = plan.start().unwrap();
    let other = NodePlan::pyramid(folder.path(), "other", &[plan.link_port]);
    let node = other.start().unwrap();
    let create = ["log", "create", "rides", "--partitions", "4", "--replication-factor", "1"];
    assert_eq!(command_line(&other, &create).code, 0);
    let records: String =
        (0..40).map(|at| format!("{{\"partition\":{},\"value\":\"v\"}}\n", at % 4)).collect();
    let produced =
        http::request(plan.http(), "POST", "/v1/logs/rides/records", Some(records)).unwrap();
    assert_eq!(produced.status, 200, "{}", produced.body);
    let expect_total = |total: &str| {
        expect_last(&sizes, |line| line.ends_with("bytes"), |line| line.starts_with(total));
    };
    expect_total("4 partitions, 40 records");
    node.kill().unwrap();
    expect_total("2 partitions, 20 records");
    let _node = other.start().unwrap();
    expect_total("4 partitions, 40 records");
}
