//! `pyralog dev --demo`: the data is complete, and all example queries return rows.

use crate::process::{TestNode, pyralog};
use pyralog::{DEMO_TABLES, EXAMPLE_QUERIES};
use serde_json::Value;

/// What the node has printed up to `ready`, which must come after the data and the queries.
fn loaded(node: &TestNode) -> String {
    let printed = node.printed();
    assert!(printed.contains(EXAMPLE_QUERIES.last().unwrap().sql), "{printed}");
    assert!(printed.ends_with("\nready\n"), "{printed}");
    printed
}

#[test]
fn the_demo_data_is_loaded_once_and_all_queries_return_rows() {
    let folder = tempfile::tempdir().unwrap();
    let flags = ["--demo", "--data-dir", folder.path().to_str().unwrap()];
    let node = TestNode::dev(&flags);
    let printed = loaded(&node);
    for table in DEMO_TABLES {
        let log = node.json(&["log", "describe", table.name]);
        let highs = log["partitions"].as_array().unwrap().iter();
        let records: u64 = highs.map(|partition| partition["high"].as_u64().unwrap()).sum();
        assert_eq!(records, table.rows, "{}", table.name);
        assert_eq!(log["schema"]["version"], 1);
    }
    for query in EXAMPLE_QUERIES {
        assert!(printed.contains(query.description));
        let result = node.json(&["sql", query.sql]);
        let rows = result.as_array().unwrap();
        assert!(rows.len() >= 3, "{}: {result}", query.description);
        let nulls = rows.iter().flat_map(|row| row.as_object().unwrap().values());
        assert!(!nulls.clone().any(Value::is_null), "{}: {result}", query.description);
    }
    // The printed command can be pasted into a shell.
    let command =
        printed.lines().find_map(|line| line.trim().strip_prefix("pyralog sql ")).unwrap();
    let binary = env!("CARGO_BIN_EXE_pyralog");
    let mut shell = std::process::Command::new("sh");
    let pasted = shell.args(["-c", &format!("{binary} sql {command}")]).output().unwrap();
    assert!(pasted.status.success(), "{}", String::from_utf8_lossy(&pasted.stderr));
    node.stop();

    let again = TestNode::dev(&flags);
    assert!(loaded(&again).contains("27,004 records are already loaded"), "{}", again.printed());
    let count =
        pyralog(&again.with_server(&["consume", "flights", "--until-end"])).output().unwrap();
    assert_eq!(count.stdout.iter().filter(|byte| **byte == b'\n').count(), 27_004);
}
