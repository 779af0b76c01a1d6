//! Startup, shutdown and failures of a node.

use crate::process::{TestNode, assert_fails, poll, run};
use rustix::process::Signal;
use serde_json::Value;

#[test]
fn dev_starts_and_removes_its_data() {
    let mut node = TestNode::dev(&[]);
    assert_eq!(node.temporary_directories().len(), 1);
    let printed = node.printed();
    assert!(printed.contains("kcat -b") && printed.contains(&node.kafka), "{printed}");

    let status = node.json(&["status"]);
    assert_eq!(
        (&status["readiness"], &status["node"], &status["boot"]),
        (&"ready".into(), &"dev".into(), &1.into())
    );
    assert!(status["number"].as_u64().unwrap() > 0);
    let table = node.run_ok(&["status"]);
    assert!(table.contains("state    ready"), "{table}");

    node.signal(Signal::TERM);
    let ended = node.wait();
    assert!(ended.success(), "{ended}: {}", node.errors());
    assert!(node.temporary_directories().is_empty());
}

#[test]
fn a_data_directory_is_used_by_one_process_at_a_time() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let data = data.to_str().unwrap();
    let first = TestNode::dev(&["--data-dir", data, "--node-id", "one"]);
    let second = run(&["dev", "--random-ports", "--data-dir", data]);
    let refused = String::from_utf8_lossy(&second.stderr);
    assert!(refused.contains(&format!("is in use by process {};", first.id())), "{refused}");
    assert_eq!(second.status.code(), Some(1));
    first.run_ok(&["log", "create", "kept"]);
    first.run_with_input(&["produce", "kept"], b"a\nb\n");
    first.stop();

    // Restart after a clean shutdown, then after a kill.
    for (boot, killed) in [(2, true), (3, false)] {
        let mut node = TestNode::dev(&["--data-dir", data]);
        let status = node.json(&["status"]);
        assert_eq!((&status["node"], &status["boot"]), (&"one".into(), &boot.into()));
        assert_eq!(node.run_ok(&["consume", "kept", "--until-end"]), "a\nb\n");
        if killed {
            node.signal(Signal::KILL);
            node.wait();
        } else {
            node.stop();
        }
    }
    let other = run(&["dev", "--random-ports", "--data-dir", data, "--node-id", "two"]);
    assert!(String::from_utf8_lossy(&other.stderr).contains("belongs to node 'one'"));
}

#[test]
fn a_killed_actor_is_restarted() {
    let node = TestNode::dev(&["--debug-faults"]);
    let table = node.run_ok(&["actors"]);
    assert!(
        table.lines().take_while(|line| !line.is_empty()).all(|line| line.chars().count() <= 80),
        "{table}"
    );
    assert!(table.starts_with("ACTOR") && table.contains("└─ "), "{table}");
    node.run_ok(&["debug", "kill", "pyralog/console"]);
    poll("the console to be restarted", || {
        // The HTTP listener may be restarting.
        let output = run(&node.with_server(&["actors", "pyralog/console", "-o", "json"]));
        let tree: Value = serde_json::from_slice(&output.stdout).ok()?;
        (tree["restarts"].as_u64()? >= 1 && tree["state"] == "running").then_some(())
    });
    node.assert_fails(&["debug", "kill", "pyralog/nobody"], 3, &["actor-not-found"]);
    node.assert_fails(&["actors", "pyralog/consle"], 3, &["did you mean 'pyralog/console'?"]);
    node.stop();
}

#[test]
fn an_operator_restarts_actors_more_often_than_they_may_fail() {
    let node = TestNode::dev(&[]);
    // The root gives up after five failures in ten seconds.
    for restarts in 1..=7 {
        let output = node.run_ok(&["actors", "restart", "pyralog/console"]);
        assert!(output.starts_with("restarted pyralog/console on "), "{output}");
        let tree = node.run_ok(&["actors", "pyralog/console", "-o", "json"]);
        let tree: Value = serde_json::from_str(&tree).unwrap();
        assert_eq!(tree["restarts"], restarts, "{tree}");
        assert_eq!(tree["last_error"], "killed on request");
    }
    node.assert_fails(&["actors", "restart", "pyralog/nobody"], 3, &["actor-not-found"]);
    node.assert_fails(&["actors", "restart", "pyralog"], 1, &["restart the process"]);
    node.assert_fails(&["actors", "restart", "pyralog/console", "--node=x"], 1, &["no Pyramid"]);
    node.stop();
}

#[test]
fn settings_without_effect_are_logged_at_startup() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("pyralog.toml");
    let text = "[pyramid]\nsql_addr = \"127.0.0.1:5433\"\nsegment_size = \"1GB\"\n[obelisk]\nnode_id = \"o\"\n";
    std::fs::write(&path, text).unwrap();
    let node = TestNode::dev(&["--config", path.to_str().unwrap()]);
    let errors = node.errors();
    let warnings: Vec<_> = errors.lines().filter(|line| line.contains("no effect")).collect();
    let [obelisk] = warnings[..] else { panic!("{errors}") };
    assert!(obelisk.contains("obelisk.node_id = o") && obelisk.contains("uses pyramid.node_id"));
}

#[test]
fn killing_the_root_supervisor_stops_the_node() {
    let mut node = TestNode::dev(&["--debug-faults"]);
    node.run_ok(&["debug", "kill", "pyralog"]);
    assert_eq!(node.wait().code(), Some(1));
    assert!(node.errors().contains("the root supervisor was killed"), "{}", node.errors());
}

#[test]
fn fault_injection_must_be_enabled() {
    let node = TestNode::dev(&[]);
    node.assert_fails(
        &["debug", "kill", "pyralog/console"],
        1,
        &["debug-disabled", "--debug-faults"],
    );
}

#[test]
fn a_failed_store_stops_the_node_without_losing_acknowledged_records() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let data = data.to_str().unwrap();
    // 51 MB are enough for a WAL file, but not for the load.
    let mut node = TestNode::dev_with_small_files(100_000, &["--data-dir", data]);
    node.run_ok(&["log", "create", "bench"]);
    node.run_with_input(&["produce", "bench"], b"safe\n");
    let load = ["bench", "produce", "--bootstrap", &node.kafka, "--total-bytes", "200000000"];
    assert_fails(&load, 1, &["KafkaStorageError"]);
    poll("the node to say that it failed", || {
        let status = String::from_utf8(run(&node.with_server(&["status"])).stdout).unwrap();
        status.contains("state    failed").then_some(())
    });
    // Synced records can still be read.
    assert_eq!(node.run_ok(&["consume", "bench", "--limit", "1"]), "safe\n");
    // The node would exit by itself after ten seconds.
    node.signal(Signal::TERM);
    assert_eq!(node.wait().code(), Some(74), "{}", node.errors());
    let again = TestNode::dev(&["--data-dir", data]);
    assert_eq!(again.run_ok(&["consume", "bench", "--limit", "1"]), "safe\n");
}
