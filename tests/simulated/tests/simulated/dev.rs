//! `pyralog dev` stops cleanly, and removes its data.

use pyralog_simulated::simulate;
use pyralog_tests::node::{EXIT_TIMEOUT, NodePlan, ServerProcess};
use pyralog_tests::{binary, http, kafka, wait};
use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::time::{Duration, Instant};

const STOPPED: Duration = Duration::from_secs(10);

/// A temporary node with random ports and its own `TMPDIR` in `folder`.
fn temporary(folder: &Path) -> NodePlan {
    let tmp = folder.join("tmp");
    fs::create_dir_all(&tmp).unwrap();
    let mut plan = NodePlan::bare(folder, &["--random-ports"]);
    plan.environment.push(("TMPDIR".into(), tmp.to_string_lossy().into_owned()));
    plan
}

/// The address in a line such as `Kafka  127.0.0.1:9092`.
fn address(node: &ServerProcess, door: &str) -> SocketAddr {
    let greeting = node.stdout();
    let line = greeting.lines().find(|line| line.trim_start().starts_with(door));
    let text = line
        .and_then(|line| line.split_whitespace().nth(1))
        .unwrap_or_else(|| panic!("no {door} in {greeting}"));
    text.trim_start_matches("http://").parse().unwrap()
}

#[test]
fn dev_prints_addresses_serves_and_removes_its_data() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut node = temporary(folder.path()).start().unwrap();
        let (kafka, http) = (address(&node, "Kafka"), address(&node, "HTTP"));
        assert!(node.stdout().contains(&format!("kcat -b {kafka}")), "{}", node.stdout());
        assert_eq!(http::get(http, "/readyz").unwrap().status, 200);
        assert_eq!(http::get(http, "/livez").unwrap().status, 200);
        assert_eq!(http::get(http, "/startupz").unwrap().status, 200);
        assert!(http::get(http, "/metrics").unwrap().body.lines().count() > 3);
        let status = http::get(http, "/v1/status").unwrap().json().unwrap();
        assert_eq!(status["kafka_address"].as_str(), Some(kafka.to_string().as_str()));
        assert_eq!(
            kafka::KafkaClient::connect(kafka).unwrap().metadata("made-by-asking", true).unwrap().1,
            1
        );

        let tmp = folder.path().join("tmp");
        assert_eq!(fs::read_dir(&tmp).unwrap().count(), 1, "the data must be in TMPDIR");
        let started = Instant::now();
        node.terminate().unwrap();
        let status = node.wait_end(EXIT_TIMEOUT).unwrap();
        assert!(status.success(), "{status} {}", node.tail());
        assert!(started.elapsed() < STOPPED, "{:?}", started.elapsed());
        assert_eq!(
            fs::read_dir(&tmp).unwrap().count(),
            0,
            "the data must be removed with the node"
        );
    });
}

#[test]
fn the_next_dev_removes_the_data_of_a_killed_one() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let plan = temporary(folder.path());
        plan.start().unwrap().kill().unwrap();
        let tmp = folder.path().join("tmp");
        assert_eq!(fs::read_dir(&tmp).unwrap().count(), 1);
        plan.start().unwrap().stop().unwrap();
        assert_eq!(fs::read_dir(&tmp).unwrap().count(), 0);
    });
}

#[test]
fn a_used_port_is_named_in_the_error() {
    simulate(|| {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = taken.local_addr().unwrap().to_string();
        for flag in ["--listen-addr", "--http-addr"] {
            let finished = binary::run(["dev", flag, &address]);
            assert_eq!(finished.code, 1, "{}", finished.stderr);
            assert!(finished.stderr.contains(&address), "{}", finished.stderr);
            assert!(finished.stderr.contains("--random-ports"), "{}", finished.stderr);
        }
    });
}

#[test]
fn a_restart_raises_the_boot_number_and_keeps_the_identity() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let plan = NodePlan::new(&folder.path().join("data"), folder.path());
        let status =
            |plan: &NodePlan| http::get(plan.http(), "/v1/status").unwrap().json().unwrap();
        let node = plan.start().unwrap();
        let first = status(&plan);
        node.kill().unwrap();
        let node = plan.start().unwrap();
        let second = status(&plan);
        assert!(wait::holds(EXIT_TIMEOUT, || node.readyz() == Some(200)));
        for key in ["cluster", "store", "number", "node"] {
            assert_eq!(first[key], second[key], "{key}");
        }
        assert_eq!(first["boot"].as_u64().unwrap() + 1, second["boot"].as_u64().unwrap());
        node.stop().unwrap();
    });
}
