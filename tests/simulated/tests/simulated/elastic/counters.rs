//! Counters that continue those of another system, and the split of a node that has both roles.

use super::{EVENTUALLY, LOG};
use crate::administration::refused;
use pyralog_simulated::simulate;
use pyralog_tests::commands::run;
use pyralog_tests::node::{NodePlan, Role, ServerProcess};
use pyralog_tests::programs::ProgramClient;
use pyralog_tests::pyramids::PyramidProcesses;
use pyralog_tests::{binary, wait};
use serde_json::json;
use std::fs;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Repeats a command until it succeeds.
#[track_caller]
fn repeat(http: SocketAddr, arguments: &[&str]) -> String {
    let server = format!("--server=http://{http}");
    let attempt = || binary::run(arguments.iter().copied().chain([server.as_str()]));
    let done = wait::until(EVENTUALLY, || Some(attempt()).filter(|it| it.code == 0));
    done.unwrap_or_else(|| panic!("{arguments:?}: {}", attempt().stderr)).stdout
}

fn next(http: SocketAddr, counter: &str) -> u64 {
    repeat(http, &["counter", "next", counter]).trim().parse().unwrap()
}

#[test]
fn a_raised_counter_issues_only_higher_values_on_every_node() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        let servers = [cluster.http(0), cluster.http(1), cluster.obelisk.plan.http()];
        for mode in ["exact", "leased"] {
            run(servers[0], &["counter", "create", mode, "--mode", mode]);
            assert!(servers.iter().all(|http| next(*http, mode) < 1_000_000));
            let is_over = AtomicBool::new(false);
            std::thread::scope(|scope| {
                scope.spawn(|| {
                    wait::holds(EVENTUALLY, || {
                        next(servers[1], mode) == 0 || is_over.load(Ordering::SeqCst)
                    })
                });
                run(servers[0], &["counter", "raise", mode, "--to=5000000000"]);
                assert!(servers.iter().all(|http| next(*http, mode) > 5_000_000_000));
                is_over.store(true, Ordering::SeqCst);
            });
        }
        let before = next(servers[0], "exact");
        run(servers[2], &["counter", "raise", "exact", "--to=7"]);
        assert_eq!(next(servers[0], "exact"), before + 1);
        assert!(
            refused(servers[0], &["counter", "raise", "missing", "--to=7"]).contains("no counter")
        );

        cluster.kill(2).unwrap();
        let refusal = refused(servers[0], &["counter", "raise", "leased", "--to=9000000000"]);
        assert!(refusal.contains("if they run: pyramid-3"), "{refusal}");
        let plan = cluster.obelisk.plan.clone();
        cluster.obelisk.kill().unwrap();
        let _obelisk = plan.start().unwrap();
        assert!(next(plan.http(), "leased") > 9_000_000_000);
        assert!(next(plan.http(), "exact") > before + 1);
    });
}

/// Kills a node while the command runs, and starts it again.
fn interrupt(
    node: ServerProcess,
    delay: Duration,
    http: SocketAddr,
    arguments: &[&str],
) -> ServerProcess {
    let server = format!("--server=http://{http}");
    let plan = node.plan.clone();
    std::thread::scope(|scope| {
        scope.spawn(|| binary::run(arguments.iter().copied().chain([server.as_str()])));
        std::thread::sleep(delay);
        node.kill().unwrap();
        plan.spawn().unwrap()
    })
}

/// The steps are those of "Split a node of both roles" in `docs/operations.md`.
fn split_with_kills(delay: Duration) {
    let folder = tempfile::tempdir().unwrap();
    let cookie = format!("--cookie-file={}", folder.path().join("cookie").display());
    let plan = NodePlan::new(&folder.path().join("node"), &folder.path().join("output"));
    let plan = NodePlan { role: Role::Both, ..plan }.argument("--node-id=node-1").argument(cookie);
    let (mut node, client) = (plan.start().unwrap(), ProgramClient(plan.http()));
    client.create_log(LOG, 1);
    client.produce(LOG, [json!({ "value": "before" })]).unwrap();
    run(client.0, &["counter", "create", "tickets"]);
    let mut issued = vec![next(client.0, "tickets")];

    let second =
        NodePlan::obelisk(folder.path()).argument(format!("--pharaoh-endpoints={}", plan.link()));
    let starting = second.spawn().unwrap();
    std::thread::sleep(delay);
    starting.kill().unwrap();
    let mut obelisk = second.start().unwrap();
    for step in [["obelisk", "add", "obelisk-1"], ["obelisk", "remove", "node-1"]] {
        node = interrupt(node, delay, second.http(), &step);
        obelisk = interrupt(obelisk, delay, client.0, &step);
        repeat(second.http(), &step);
        issued.push(next(second.http(), "tickets"));
    }
    node.kill().unwrap();
    fs::remove_dir_all(plan.data_dir.join("obelisk")).unwrap();
    fs::remove_file(plan.data_dir.join("agreed")).unwrap();
    let plan = NodePlan { role: Role::Pyramid, ..plan }
        .argument(format!("--pharaoh-endpoints={}", second.link()));
    let starting = plan.spawn().unwrap();
    std::thread::sleep(delay);
    starting.kill().unwrap();
    let _pyramid = plan.start().unwrap();

    issued.push(next(client.0, "tickets"));
    assert!(issued.is_sorted_by(|one, next| one < next), "{issued:?}");
    assert_eq!(run(client.0, &["consume", LOG, "--until-end"]), "before\n");
    repeat(client.0, &["log", "create", "later"]);
    drop(obelisk);
}

#[test]
fn the_split_of_a_node_can_be_repeated_after_a_kill_at_each_step() {
    simulate(|| {
        for delay_ms in [20, 150, 600] {
            split_with_kills(Duration::from_millis(delay_ms));
        }
    });
}
