//! Nodes that must not join: duplicate names, copied data directories, wrong cookies, other
//! clusters. Unreachable addresses are skipped.

use pyralog_simulated::{copy_folder, simulate};
use pyralog_tests::batch::{PlainRecord, encode};
use pyralog_tests::http;
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::node::{EXIT_TIMEOUT, NodePlan, READY_TIMEOUT, ServerProcess};
use pyralog_tests::ports;
use pyralog_tests::tiers::{TierProcesses, status};
use pyralog_tests::wait;
use serde_json::Value;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The most log lines about one problem during a test. Attempts are repeated, but log lines are
/// not.
const LINES_MAX: usize = 10;

/// Waits until a refused node exits. Returns its error message.
#[track_caller]
fn is_refused(plan: &NodePlan) -> String {
    let mut node = plan.spawn().unwrap();
    let status = node.wait_end(EXIT_TIMEOUT).unwrap();
    let said = node.stderr();
    assert_eq!(status.code(), Some(1), "{said}");
    let last = said.lines().position(|line| line.starts_with("error: "));
    last.map(|place| said.lines().skip(place).collect::<Vec<_>>().join("\n"))
        .unwrap_or_else(|| panic!("no message: {said}"))
}

fn member(plan: &NodePlan) -> bool {
    status(plan).is_ok_and(|status| !status["incarnation"].is_null())
}

#[track_caller]
fn joins(node: &ServerProcess) {
    assert!(wait::holds(READY_TIMEOUT, || member(&node.plan)), "{}", node.tail());
}

#[test]
fn a_duplicate_node_name_is_refused() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let tiers = TierProcesses::start(folder.path()).unwrap();
        let mut second =
            NodePlan::pyramid(folder.path(), "pyramid-2", &[tiers.obelisk_plan.link_port]);
        second.arguments.retain(|argument| !argument.starts_with("--node-id"));
        let second = second.argument("--node-id=pyramid-1");
        let said = is_refused(&second);
        assert!(said.contains("pyramid-1") && said.contains("--node-id"), "{said}");
        println!("{said}");
        assert_eq!(tiers.pyramid().readyz(), Some(200), "the first node must continue");
        tiers.create_counter("goes-on", "exact").unwrap();
    });
}

/// A Pyramid that was stopped, and a copy of its data directory.
fn original_and_copy(folder: &Path) -> (ServerProcess, NodePlan, NodePlan) {
    let obelisk = NodePlan::obelisk(folder);
    let original = NodePlan::pyramid(folder, "pyramid-1", &[obelisk.link_port]);
    let obelisk = obelisk.start().unwrap();
    let node = original.start().unwrap();
    joins(&node);
    node.stop().unwrap();
    let cold = NodePlan::pyramid(folder, "pyramid-1", &[obelisk.plan.link_port]);
    let cold = NodePlan {
        data_dir: folder.join("copy-data"),
        output_dir: folder.join("copy-output"),
        ..cold
    };
    copy_folder(&original.data_dir, &cold.data_dir);
    (obelisk, original, cold)
}

#[test]
fn a_cold_copy_is_refused_once_the_original_has_started() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let (_obelisk, original, cold) = original_and_copy(folder.path());
        let node = original.start().unwrap();
        joins(&node);
        let said = is_refused(&cold);
        assert!(said.contains("copy"), "{said}");
        println!("{said}");
        // The copy is refused whether the original runs or not.
        assert_eq!(node.readyz(), Some(200));
        node.kill().unwrap();
        is_refused(&cold);
        let node = original.start().unwrap();
        joins(&node);
    });
}

#[test]
fn the_original_is_refused_once_a_cold_copy_has_started() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let (_obelisk, original, cold) = original_and_copy(folder.path());
        let node = cold.start().unwrap();
        joins(&node);
        is_refused(&original);
        node.stop().unwrap();
        is_refused(&original);
        joins(&cold.start().unwrap());
    });
}

/// The number of attempts to connect to other nodes.
fn attempts(plan: &NodePlan) -> u64 {
    fn of(actor: &Value) -> u64 {
        let is_dialler = actor["kind"] == "link-dialler";
        let own = actor["handled"].as_u64().filter(|_| is_dialler).unwrap_or(0);
        own + actor["children"].as_array().into_iter().flatten().map(of).sum::<u64>()
    }
    let tree = http::get(plan.http(), "/v1/actors").and_then(|answer| answer.json());
    tree.map_or(0, |tree| of(&tree))
}

/// Checks that a node cannot join: it keeps trying, logs little, and reports the reason in its
/// status.
fn assert_refused(node: &mut ServerProcess, reason: &str) {
    let kept_out = wait::holds(READY_TIMEOUT, || {
        status(&node.plan).is_ok_and(|status| status.to_string().contains(reason))
    });
    assert!(kept_out, "no '{reason}' in {:?}\n{}", status(&node.plan), node.tail());
    let before = attempts(&node.plan);
    let goes_on = wait::holds(READY_TIMEOUT, || attempts(&node.plan) >= before + 3);
    assert!(goes_on && node.is_alive(), "{}", node.tail());
    let log = node.stderr();
    let lines = log.lines().filter(|line| line.contains(reason)).count();
    assert!((1..=LINES_MAX).contains(&lines), "{lines} lines with '{reason}'\n{log}");
    assert!(!member(&node.plan));
}

#[test]
fn a_wrong_cookie_is_reported() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let tiers = TierProcesses::start(folder.path()).unwrap();
        let stranger =
            NodePlan::pyramid(folder.path(), "stranger", &[tiers.obelisk_plan.link_port]);
        let cookie = folder.path().join("another-cookie");
        let mut stranger = stranger;
        stranger.arguments.retain(|argument| !argument.starts_with("--cookie-file"));
        let stranger = stranger.argument(format!("--cookie-file={}", cookie.display()));
        let mut node = stranger.spawn().unwrap();
        assert_refused(&mut node, "the cookies differ");
        assert!(!node.is_ready(), "it belongs to no cluster yet");
        // With the right cookie the node joins.
        node.kill().unwrap();
        fs::copy(folder.path().join("cookie"), &cookie).unwrap();
        joins(&stranger.start().unwrap());
    });
}

fn cluster(plan: &NodePlan) -> Value {
    status(plan).unwrap()["cluster"].clone()
}

#[test]
fn clusters_do_not_mix() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        let mut tiers = TierProcesses::start(folder.path()).unwrap();
        // Both clusters can have the same cookie by mistake.
        fs::copy(folder.path().join("cookie"), other.path().join("cookie")).unwrap();
        let foreign = NodePlan::obelisk(other.path()).start().unwrap();
        assert_ne!(
            cluster(&tiers.obelisk_plan),
            cluster(&foreign.plan),
            "each node must create its own cluster"
        );
        assert_eq!(cluster(&tiers.obelisk_plan), cluster(&tiers.pyramid_plan));
        let mut client = KafkaClient::connect(tiers.pyramid_plan.kafka()).unwrap();
        assert_eq!(client.create("kept", 1).unwrap(), code::NONE);
        tiers.kill_pyramid().unwrap();

        let endpoints = |port: u16| {
            move |argument: &String| match argument.starts_with("--pharaoh-endpoints") {
                true => format!("--pharaoh-endpoints=127.0.0.1:{port}"),
                false => argument.clone(),
            }
        };
        // The node knows its own cluster from its directory, even if the configuration names another
        // one.
        tiers.kill_obelisk().unwrap();
        let home = tiers.pyramid_plan.clone();
        let mut astray = home.clone();
        astray.arguments = home.arguments.iter().map(endpoints(foreign.plan.link_port)).collect();
        let mut node = astray.start().unwrap();
        assert_refused(&mut node, "different clusters");
        // It still serves its own data.
        let mut client = KafkaClient::connect(astray.kafka()).unwrap();
        let produced = client.produce("kept", 0, encode(&[PlainRecord::value("v")])).unwrap();
        assert_eq!(produced.code, code::NONE);
        node.stop().unwrap();
        tiers.start_obelisk().unwrap();
        let node = home.start().unwrap();
        joins(&node);
        assert_eq!(cluster(&home), cluster(&tiers.obelisk_plan));
    });
}

#[test]
fn unreachable_obelisks_are_skipped() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let obelisk = NodePlan::obelisk(folder.path()).start().unwrap();
        let black_hole = TcpListener::bind("127.0.0.1:0").unwrap();
        let silent = black_hole.local_addr().unwrap().port();
        let ports = [ports::free(), silent, obelisk.plan.link_port];
        let plan = NodePlan::pyramid(folder.path(), "pyramid-1", &ports);
        let began = Instant::now();
        let node = plan.start().unwrap();
        joins(&node);
        println!("a member after {:?}", began.elapsed());
        let mut client = KafkaClient::connect(plan.kafka()).unwrap();
        let started = Instant::now();
        assert_eq!(client.create("reached", 1).unwrap(), code::NONE);
        assert_eq!(client.init_producer().unwrap().0, code::NONE);
        println!("a log and a session after {:?}", started.elapsed());
        assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());
        let produced = client.produce("reached", 0, encode(&[PlainRecord::value("v")])).unwrap();
        assert_eq!(produced.code, code::NONE);
        // After one address has responded, the others cost no time.
        let started = Instant::now();
        for _ in 0..20 {
            assert_eq!(client.init_producer().unwrap().0, code::NONE);
        }
        println!("20 sessions in {:?}", started.elapsed());
        assert!(started.elapsed() < Duration::from_secs(3), "{:?}", started.elapsed());
        let seen = status(&plan).unwrap();
        let up: Vec<bool> = seen["obelisks"]
            .as_array()
            .unwrap()
            .iter()
            .map(|obelisk| obelisk["up"].as_bool().unwrap())
            .collect();
        assert_eq!(up, [false, false, true], "{seen}");
    });
}

/// This happens if the disk with the Obelisk's data is not mounted.
#[test]
fn an_obelisk_that_lost_its_data_does_not_start() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let plan = NodePlan::obelisk(folder.path());
        let node = plan.start().unwrap();
        joins(&node);
        node.kill().unwrap();
        let (agreed, elsewhere) = (plan.data_dir.join("obelisk"), folder.path().join("elsewhere"));
        fs::rename(&agreed, &elsewhere).unwrap();
        let said = is_refused(&plan);
        assert!(said.contains("has lost what the Obelisks agreed on"), "{said}");
        println!("{said}");
        fs::remove_dir_all(&agreed).unwrap();
        fs::rename(&elsewhere, &agreed).unwrap();
        joins(&plan.start().unwrap());
    });
}

#[test]
fn a_data_directory_in_use_by_an_obelisk_is_refused() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let first = NodePlan::obelisk(folder.path()).start().unwrap();
        let second = NodePlan {
            output_dir: PathBuf::from(folder.path()).join("second"),
            ..first.plan.clone()
        };
        let second = NodePlan {
            kafka_port: ports::free(),
            http_port: ports::free(),
            link_port: ports::free(),
            ..second
        };
        let said = is_refused(&second);
        assert!(said.contains("obelisk-data") && said.contains("in use by process"), "{said}");
        println!("{said}");
        assert_eq!(first.readyz(), Some(200));
        // A killed process leaves no lock.
        first.kill().unwrap();
        second.start().unwrap();
    });
}
