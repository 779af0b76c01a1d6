//! `pyralog produce` with CSV and JSON files: all fields are stored, and invalid records are
//! reported.

use crate::process::{TestNode, json, poll, pyralog};
use rustix::process::Signal;
use serde_json::Value;
use std::path::PathBuf;
use std::process::Stdio;

fn write(node: &TestNode, name: &str, bytes: &[u8]) -> String {
    let path = node.home.path().join(name);
    std::fs::write(&path, bytes).unwrap();
    path.to_str().unwrap().to_owned()
}

/// Path of an example file.
fn example(name: &str) -> String {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../examples/data").join(name);
    path.to_str().unwrap().to_owned()
}

/// Key and value of all records, sorted by value.
fn records(node: &TestNode, log: &str) -> Vec<(Value, String)> {
    let lines = node.run_ok(&["consume", log, "--until-end", "-o", "json"]);
    let mut records: Vec<_> = lines
        .lines()
        .map(json)
        .map(|record| (record["key"].clone(), record["value"].as_str().unwrap().to_owned()))
        .collect();
    records.sort_by(|a, b| a.1.cmp(&b.1));
    records
}

#[test]
fn csv_rows_become_documents_with_keys() {
    let node = TestNode::dev(&[]);
    node.run_ok(&[
        "log",
        "create",
        "planes",
        "--partitions",
        "3",
        "--schema",
        "tail TEXT, seats INT",
    ]);
    let file =
        write(&node, "planes.csv", b"tail,seats,note\n0042,55,\"a \"\"b\"\"\"\nN2,NA,\n,3,\"\"\n");
    let messages =
        node.run_ok(&["produce", "planes", "--csv", &file, "--key", "tail", "--null", "NA"]);
    assert!(messages.starts_with("appended 3 records to planes: "), "{messages}");
    assert!(messages.contains(", 3 nulls"), "{messages}");
    let expect = [
        (Value::from("0042"), r#"{"tail":"0042","seats":55,"note":"a \"b\""}"#),
        (Value::from("N2"), r#"{"tail":"N2","seats":null,"note":null}"#),
        (Value::Null, r#"{"tail":null,"seats":3,"note":""}"#),
    ];
    let expect = expect.map(|(key, value)| (key, value.to_owned()));
    assert_eq!(records(&node, "planes"), expect);
    node.assert_fails(
        &["produce", "planes", "--csv", &file, "--key", "tial"],
        2,
        &["no column 'tial'", "did you mean 'tail'?"],
    );
}

#[test]
fn a_compressed_file_is_loaded_completely() {
    let node = TestNode::dev(&[]);
    let (data, schema) = (example("flights-2013-01.csv.zst"), example("flights.sql"));
    let schema = format!("@{schema}");
    let produce = ["produce", "flights", "--csv", &data, "--key", "tailnum", "--null", "NA"];
    let create = ["--create", "--partitions", "3", "--schema", &schema];
    let reply = node.json(&[&produce[..], &create].concat());
    assert_eq!((&reply["records"], &reply["rows"]), (&27_004.into(), &27_004.into()));
    assert_eq!(reply["partitions"].as_array().unwrap().len(), 3);
    let lines = node.run_ok(&["consume", "flights", "--until-end", "-o", "json"]);
    let mut homes = std::collections::BTreeMap::new();
    for record in lines.lines().map(json) {
        let value = json(record["value"].as_str().unwrap());
        assert_eq!(value.as_object().unwrap().len(), 19);
        assert_eq!(value["tailnum"], record["key"]);
        if let Some(plane) = record["key"].as_str() {
            let home = homes.entry(plane.to_owned()).or_insert(record["partition"].clone());
            assert_eq!(*home, record["partition"], "{plane}");
        }
    }
    assert!(homes.len() > 2_000, "{}", homes.len());
}

#[test]
fn a_log_can_be_created_with_an_inferred_schema() {
    let node = TestNode::dev(&[]);
    let output =
        pyralog(&node.with_server(&["produce", "airports", "--csv", &example("airports.csv.zst")]))
            .args(["--create", "--infer-schema", "--null", "NA", "--key", "faa"])
            .output()
            .unwrap();
    let messages = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{messages}");
    let schema =
        "faa TEXT, name TEXT, lat DOUBLE, lon DOUBLE, alt BIGINT, tz BIGINT, dst TEXT, tzone TEXT";
    assert!(messages.contains(&format!("inferred --schema '{schema}'")), "{messages}");
    let log = node.json(&["log", "describe", "airports"]);
    assert_eq!((&log["schema"]["text"], &log["schema"]["version"]), (&schema.into(), &1.into()));
    // The second time the log exists. Columns that are not in its schema are reported.
    let file = write(&node, "more.csv", b"faa,runways\nXYZ,2\n");
    let output = pyralog(&node.with_server(&["produce", "airports", "--csv", &file, "--create"]))
        .output()
        .unwrap();
    let messages = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success() && messages.contains("not in SQL: runways"), "{messages}");
}

#[test]
fn json_is_not_reformatted() {
    let node = TestNode::dev(&[]);
    let lines =
        "{ \"id\" : 1.10, \"n\":12345678901234567890123 }\n\n{\"id\":\"b\",\"s\":\"\\u00e4\"}\n";
    let expect = [
        (Value::from("1.10"), "{ \"id\" : 1.10, \"n\":12345678901234567890123 }".to_owned()),
        (Value::from("b"), "{\"id\":\"b\",\"s\":\"\\u00e4\"}".to_owned()),
    ];
    node.run_with_input(
        &["produce", "lines", "--create", "--json", "-", "--key", "id"],
        lines.as_bytes(),
    );
    assert_eq!(records(&node, "lines"), expect);
    let array = format!("[{}]\n", lines.trim().replace("\n\n", ",\n"));
    let array = write(&node, "array.json", array.as_bytes());
    node.run_ok(&["produce", "array", "--create", "--json", &array, "--key", "id"]);
    assert_eq!(records(&node, "array"), expect);
}

#[test]
fn invalid_records_are_reported_or_skipped() {
    let node = TestNode::dev(&[]);
    let file = write(&node, "a.csv", b"a,b\n1,2\n3\n4,5\n6,\xff\n7,8\n");
    let produce = ["produce", "a", "--create", "--csv", &file];
    let errors = ["line 3: 1 fields, but there are 2 columns", "1 record before it was appended"];
    node.assert_fails(&produce, 1, &[&errors[..], &["--skip-rows 1"]].concat());
    // The suggested flag resumes the import, and invalid rows can be skipped.
    let more = [&produce[..], &["--skip-rows", "1", "--skip-invalid"]].concat();
    let messages = node.run_ok(&more);
    assert!(messages.contains("appended 2 records"), "{messages}");
    assert!(messages.contains("skipped 2 invalid rows; the first is line 3:"), "{messages}");
    let values: Vec<_> = records(&node, "a").into_iter().map(|(_, value)| value).collect();
    assert_eq!(values, [r#"{"a":1,"b":2}"#, r#"{"a":4,"b":5}"#, r#"{"a":7,"b":8}"#]);
    let file = write(&node, "a.json", b"{}\n{\"a\":}\n");
    node.assert_fails(&["produce", "a", "--json", &file], 1, &["line 2: not a JSON object"]);
    let file = write(&node, "b.json", b"[{},{}");
    node.assert_fails(&["produce", "a", "--json", &file], 1, &["the array is not closed"]);
    node.assert_fails(&["produce", "a", "--csv", "/nowhere.csv"], 3, &["cannot read /nowhere.csv"]);
    node.assert_fails(&["produce", "b", "--csv", &file], 3, &["log-not-found"]);
}

#[test]
fn conflicting_arguments_are_rejected() {
    for arguments in [
        &["--csv", "a", "--json", "b"][..],
        &["--csv", "a", "b"],
        &["--key", "a"],
        &["--csv", "a", "--key-separator", ":"],
        &["--json", "a", "--null", "NA"],
        &["--csv", "a", "--infer-schema"],
        &["--csv", "a", "--delimiter", "ab"],
    ] {
        crate::process::assert_fails(&[&["produce", "x"], arguments].concat(), 2, &[]);
    }
}

#[test]
fn an_interrupted_import_can_be_resumed() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().to_str().unwrap();
    let mut node = TestNode::dev(&["--data-dir", data]);
    node.run_ok(&["log", "create", "rows", "--partitions", "3"]);
    let text: String = (0..400_000).map(|row| format!("{row},{}\n", row % 97)).collect();
    let file = write(&node, "rows.csv", format!("id,k\n{text}").as_bytes());
    let produce = ["produce", "rows", "--csv", &file, "--key", "k", "--retry-for=0s"];
    let mut child = pyralog(&node.with_server(&produce))
        .stderr(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    poll("some records to be stored", || {
        let log = node.json(&["log", "describe", "rows"]);
        let high = |partition: usize| log["partitions"][partition]["high"].as_u64().unwrap();
        (high(0) + high(1) + high(2) > 20_000).then_some(())
    });
    node.signal(Signal::TERM);
    let status = poll("produce to end", || child.try_wait().unwrap());
    let mut error = String::new();
    std::io::Read::read_to_string(&mut child.stderr.take().unwrap(), &mut error).unwrap();
    assert_eq!(status.code(), Some(4), "{error}");
    let rows = error.split("--skip-rows ").nth(1).and_then(|rest| rest.split('`').next());
    let rows: u64 = rows.unwrap_or_else(|| panic!("{error}")).parse().unwrap();
    assert!(rows > 0, "{error}");
    node.wait();

    let restarted = TestNode::dev(&["--data-dir", data]);
    let stored = records(&restarted, "rows").len() as u64;
    assert!(stored >= rows && stored < 400_000, "{stored} {rows}");
    restarted.run_ok(&[&produce[..], &["--skip-rows", &rows.to_string()]].concat());
    let all = records(&restarted, "rows");
    let mut ids: Vec<_> =
        all.iter().map(|(_, value)| json(value)["id"].as_u64().unwrap()).collect();
    let sent_twice = ids.len() as u64 - 400_000;
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), 400_000);
    // Only records after the first gap are duplicated.
    assert_eq!(sent_twice, stored - rows);
}

#[test]
fn quiet_prints_only_warnings_and_strict_refuses_the_dates_of_a_spreadsheet() {
    let (node, folder) = (TestNode::dev(&[]), tempfile::tempdir().unwrap());
    node.run_ok(&["log", "create", "rides", "--schema", "city TEXT, started TIMESTAMP"]);
    let file = folder.path().join("rides.csv");
    std::fs::write(&file, "city,started\nOslo,45356.34375\n").unwrap();
    let produce = ["produce", "rides", "--csv", file.to_str().unwrap(), "--quiet"];
    node.assert_fails(&[&produce[..], &["--strict"]].concat(), 1, &["45356.34375", "milliseconds"]);
    let query = ["sql", "SELECT started FROM rides", "-o", "csv"];
    for (command, out) in [(&produce[..], ""), (&query, "started\n1970-01-01T00:00:45.356343\n")] {
        let output = crate::process::run(&node.with_server(command));
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && errors.contains("45356.34375"), "{errors}");
        assert_eq!(String::from_utf8_lossy(&output.stdout), out);
    }
    node.stop();
}
