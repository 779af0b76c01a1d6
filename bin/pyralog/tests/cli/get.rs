//! `pyralog get`: lookups by key.

use crate::http::send;
use crate::process::{TestNode, json};
use rustix::process::Signal;
use serde_json::Value;

/// Creates a log with four versions of 100 keys in three partitions.
fn filled(node: &TestNode) {
    node.run_ok(&["log", "create", "profiles", "--partitions", "3"]);
    let records: String =
        (0..400).map(|n| format!("user {}:version {}\n", n % 100, n / 100)).collect();
    node.run_with_input(&["produce", "profiles", "--key-separator", ":"], records.as_bytes());
}

#[test]
fn records_are_found_by_key() {
    let node = TestNode::dev(&[]);
    filled(&node);
    assert_eq!(node.run_ok(&["get", "profiles", "user 7"]), "version 3\n");
    let all = node.run_ok(&["get", "profiles", "user 7", "--all", "-o", "value"]);
    assert_eq!(all, "version 3\nversion 2\nversion 1\nversion 0\n");
    let two = node.run_ok(&["get", "profiles", "user 7", "--all", "--limit", "2", "-o", "json"]);
    let two: Vec<Value> = two.lines().map(json).collect();
    assert_eq!(
        (two.len(), &two[1]["value"], &two[1]["key"]),
        (2, &"version 2".into(), &"user 7".into())
    );
    let (partition, offset) = (two[1]["partition"].to_string(), two[1]["offset"].to_string());
    let older = ["get", "profiles", "user 7", "--partition", &partition, "--before", &offset];
    assert_eq!(node.run_ok(&older), "version 1\n");
    let table = node.run_ok(&["get", "profiles", "user 7", "--all"]);
    assert!(table.contains("OFFSET") && table.lines().count() == 5, "{table}");
    // New records are found immediately.
    node.run_with_input(
        &["produce", "profiles", "--key-separator", ":"],
        b"user 7:version 4\na/b %:odd\n",
    );
    assert_eq!(node.run_ok(&["get", "profiles", "user 7"]), "version 4\n");
    assert_eq!(node.run_ok(&["get", "profiles", "a/b %"]), "odd\n");
    assert_eq!(node.run_ok(&["get", "profiles", "YS9iICU=", "--base64"]), "odd\n");
}

#[test]
fn missing_keys_and_logs_are_reported() {
    let node = TestNode::dev(&[]);
    filled(&node);
    node.assert_fails(
        &["get", "profiles", "user 700"],
        3,
        &["no record of log 'profiles' has this key", "key-not-found"],
    );
    node.assert_fails(&["get", "profiles", "user 700", "--all"], 3, &["has this key"]);
    node.assert_fails(
        &["get", "profles", "user 7"],
        3,
        &["log-not-found", "did you mean 'profiles'?"],
    );
    node.assert_fails(
        &["get", "profiles", "k", "--partition", "3"],
        3,
        &["partition-not-found", "0 to 2"],
    );
    node.assert_fails(&["get", "profiles", "?", "--base64"], 2, &["base64"]);
    node.assert_fails(&["get", "profiles", "k", "--all", "--limit", "0"], 1, &["1 to 10000"]);
    // A deletion is a version of the key, and hides the older versions.
    let path = "/v1/logs/profiles/records";
    let (status, answer) = send(&node, "POST", path, r#"{"key": "user 8", "value": null}"#);
    assert_eq!(status, 200, "{answer}");
    node.assert_fails(
        &["get", "profiles", "user 8"],
        3,
        &["deleted by the record at offset", "key-not-found"],
    );
    let all = node.run_ok(&["get", "profiles", "user 8", "--all"]);
    assert!(all.contains("(deleted)") && all.contains("version 3"), "{all}");
    node.run_ok(&["log", "alter", "profiles", "--set", "pyralog.keys=false"]);
    node.assert_fails(&["get", "profiles", "user 7"], 1, &["key-index-off", "pyralog.keys=true"]);
    node.run_ok(&["log", "alter", "profiles", "--set", "pyralog.keys=true"]);
    assert_eq!(node.run_ok(&["get", "profiles", "user 7"]), "version 3\n");
    node.assert_fails(&["get", "__groups", "user 7"], 3, &["log-not-found"]);
}

#[test]
fn keys_are_found_after_a_crash() {
    let directory = tempfile::tempdir().unwrap();
    let place = directory.path().join("data");
    let arguments = ["--data-dir", place.to_str().unwrap()];
    let mut node = TestNode::dev(&arguments);
    filled(&node);
    assert_eq!(node.run_ok(&["get", "profiles", "user 7"]), "version 3\n");
    node.signal(Signal::KILL);
    node.wait();
    let node = TestNode::dev(&arguments);
    assert_eq!(node.run_ok(&["get", "profiles", "user 7"]), "version 3\n");
    node.assert_fails(&["get", "profiles", "user 100"], 3, &["key-not-found"]);
}
