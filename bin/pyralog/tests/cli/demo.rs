//! `pyralog dev --demo`: the tables are complete, the example queries return rows, and the stream
//! reaches its group and its program.

use crate::local_cluster::LocalCluster;
use crate::process::{TestNode, json, poll, pyralog, run};
use pyralog::DEMO_TABLES;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::process::Command;

const MANUAL: &str = include_str!("../../../../docs/demo.md");

/// What the demo has printed. It must fit a screen, and end with the address of the console.
fn greeting(node: &TestNode, http: &str) -> String {
    let printed = node.printed();
    assert!(printed.contains("flights (34,026 records)\nLive:"), "{printed}");
    assert!(printed.ends_with(&format!("  {http}/\nready\n")), "{printed}");
    assert!(printed.lines().count() + node.errors().lines().count() < 24, "{printed}");
    assert_eq!(printed.contains("cargo build --release"), cfg!(debug_assertions), "{printed}");
    printed
}

/// The sum of a field over a list.
fn sum(list: &Value, field: &str) -> u64 {
    list.as_array().into_iter().flatten().filter_map(|item| item[field].as_u64()).sum()
}

/// Waits until new flights have reached the group and the actors, and a timer has fired.
fn wait_for_new_flights(http: &str) {
    let ask = |arguments: &[&str]| {
        let output = run(&[arguments, &["--server", http, "-o", "json"]].concat());
        output.status.success().then(|| json(&String::from_utf8_lossy(&output.stdout)))
    };
    let sent = || Some(sum(&ask(&["sql", "SELECT count(*) AS n FROM live_flights"])?, "n"));
    let before = poll("the number of flights", sent);
    poll("the group to commit new flights", || {
        let group = ask(&["group", "describe", "departure-board"])?;
        let has_member = group["members"].as_array()?.len() == 1;
        (has_member && sum(&group["offsets"], "committed") > before).then_some(())
    });
    let counted = poll("the actors to count new flights", || {
        let actors = ask(&["sql", "SELECT state FROM sys.durable_actors"])?;
        let states = actors.as_array()?.iter().map(|row| json(row["state"].as_str().unwrap()));
        let counts: Value = states.collect();
        Some(sum(&counts, "flights")).filter(|all| *all > before && sum(&counts, "peak") > 0)
    });
    assert!(counted <= poll("the number of flights", sent));
}

#[test]
fn the_demo_of_a_cluster_continues_without_its_first_pyramid() {
    let cluster = LocalCluster::start(&["--demo"]);
    let printed = greeting(&cluster.parent, &cluster.http("pyramid-1"));
    wait_for_new_flights(&cluster.http("pyramid-1"));
    // A paused process still accepts connections.
    let row = printed.lines().find(|line| line.contains("pyramid-1")).unwrap();
    let pid = row.split_whitespace().find_map(|word| Pid::from_raw(word.parse().ok()?)).unwrap();
    kill_process(pid, Signal::STOP).unwrap();
    wait_for_new_flights(&cluster.http("pyramid-2"));
    cluster.run_ok(&["dev", "kill", "pyramid-1"]);
    wait_for_new_flights(&cluster.http("pyramid-2"));
    cluster.parent.stop();
}

#[test]
fn the_demo_data_is_loaded_once_and_all_queries_return_rows() {
    let folder = tempfile::tempdir().unwrap();
    let flags = ["--demo", "--data-dir", folder.path().to_str().unwrap()];
    let node = TestNode::dev(&flags);
    let printed = greeting(&node, &node.http);
    for table in DEMO_TABLES {
        let log = node.json(&["log", "describe", table.name]);
        let highs = log["partitions"].as_array().unwrap().iter();
        let records: u64 = highs.map(|partition| partition["high"].as_u64().unwrap()).sum();
        assert_eq!(records, table.rows, "{}", table.name);
        assert_eq!(log["schema"]["version"], 1);
    }
    let queries = MANUAL.split("pyralog sql \"").skip(1).filter_map(|rest| rest.split('"').next());
    assert_eq!(queries.clone().count(), 6);
    for query in queries {
        let result = node.json(&["sql", query]);
        let rows = result.as_array().unwrap();
        assert!(rows.len() >= 3, "{query}: {result}");
        let nulls = rows.iter().flat_map(|row| row.as_object().unwrap().values());
        assert!(!nulls.clone().any(Value::is_null), "{query}: {result}");
    }
    wait_for_new_flights(&node.http);
    // The printed commands can be pasted into a shell.
    let commands =
        printed.split("\n\n").find_map(|part| part.strip_prefix("Try in another terminal:"));
    let pasted = Command::new("sh").args(["-ec", commands.unwrap()]).output().unwrap();
    assert!(pasted.status.success(), "{}", String::from_utf8_lossy(&pasted.stderr));
    node.stop();

    let again = TestNode::dev(&flags);
    greeting(&again, &again.http);
    wait_for_new_flights(&again.http);
    let count =
        pyralog(&again.with_server(&["consume", "flights", "--until-end"])).output().unwrap();
    assert_eq!(count.stdout.iter().filter(|byte| **byte == b'\n').count(), 27_004);

    // The stream continues when its log returns.
    again.run_ok(&["log", "delete", "live_flights"]);
    poll("the producer to miss its log", || {
        let errors =
            again.json(&["sql", "SELECT * FROM sys.actors WHERE path LIKE '%demo/producer'"]);
        errors.to_string().contains("live_flights").then_some(())
    });
    again.run_ok(&["log", "create", "live_flights"]);
    poll("a new flight", || {
        let log = again.json(&["log", "describe", "live_flights"]);
        (sum(&log["partitions"], "high") > 0).then_some(())
    });
}
