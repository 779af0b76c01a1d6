//! Appends over HTTP with an idempotency key.

use pyralog_simulated::*;
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;

/// Appends to `orders`, with a pause after each part of the body. Returns the last line of the response.
fn append(cluster: &Cluster, node: &str, key: &str, query: &str, parts: &[&[String]]) -> Value {
    let parts = Vec::from_iter(parts.iter().map(|lines| lines.concat()));
    let (address, bytes) =
        (cluster.node(node).http(), parts.iter().map(String::len).sum::<usize>());
    let mut stream = TcpStream::connect(address).unwrap();
    // The response to this version has no chunks.
    let head = format!(
        "POST /v1/logs/orders/records?{query} HTTP/1.0\r\nhost: {address}\r\n\
         idempotency-key: {key}\r\ncontent-length: {bytes}\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).unwrap();
    for part in parts.iter().filter(|part| !part.is_empty()) {
        stream.write_all(part.as_bytes()).unwrap();
        advance(50 * MILLISECOND);
    }
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    serde_json::from_str(response.lines().last().unwrap()).unwrap()
}

fn line(value: impl ToString) -> String {
    format!("{}\n", json!({ "value": value.to_string() }))
}

#[test]
fn a_key_stores_each_record_once() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = cluster.log("orders").create_with(BACKED_UP, json!({ "partitions": 3 }));
        let lines = Vec::from_iter((0..20_000).map(line));
        let send = |node: &str, key, parts: &[&[String]]| {
            append(&cluster, node, key, "partitions=3", parts)
        };

        let broken =
            send("pyramid-1", "a", &[&lines[..10], &lines[10..7_000], &["no record\n".into()]]);
        assert!(broken["error"].is_object() && broken["acknowledged"].number() > 0, "{broken}");
        let whole = send("pyramid-2", "a", &[&lines]);
        assert_eq!(whole["records"], 20_000, "{whole}");
        cluster.run(&["log", "alter", "orders", "--partitions=4"]);
        log.wait_in_sync();
        cluster.kill(&log.leader());
        let running = cluster.running();
        for node in &running {
            let is_stored = |last: &Value| last.get("records").is_some();
            assert_eq!(eventually("an append", || send(node, "a", &[&lines]), is_stored), whole);
        }
        let misplaced = "count(*) FILTER (WHERE text(_value)::INT / 3 <> _offset)";
        let counts = format!("SELECT count(*), count(DISTINCT _value), {misplaced} FROM orders");
        assert_eq!(cluster.sql(&counts), ["20000,20000,0"]);
        for (key, number) in [("b", 0), ("c", 0), ("c", 1), ("c", 1)] {
            assert_eq!(send(&running[0], key, &[&lines[number..=number]])["records"], 1);
        }
        assert_eq!(cluster.sql("SELECT count(*) FROM orders"), ["20003"]);
    });
}

#[track_caller]
fn assert_says(message: &Value, words: &str) {
    assert!(message.text().contains(words), "{message}");
}

#[test]
fn a_changed_limit_repeats_no_record() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let log = cluster
            .log("orders")
            .create_with(&[("max.message.bytes", "10000")], json!({ "partitions": 3 }));
        let send =
            |key, query, lines: &[String]| append(&cluster, "pyramid-1", key, query, &[lines]);
        let query = "partitions=3&batch_bytes=10000";
        let mut lines = vec![line("x".repeat(100)); 1_000];
        lines.push(line("x".repeat(20_000)));
        assert_says(&send("a", "partitions=3", &[])["error"]["message"], "batch_bytes=10000");
        assert!(send("a", query, &lines)["acknowledged"].number() > 0);
        log.alter(&[("max.message.bytes", "1000000")]);
        let whole = send("a", query, &lines);
        let mut fields = Vec::from_iter(whole.as_object().unwrap().keys());
        fields.sort();
        assert_eq!(fields, ["partitions", "records"]);
        assert_eq!(cluster.sql("SELECT count(*) FROM orders"), ["1001"]);
        assert_says(&send("b", "batch_bytes=0", &[])["error"]["message"], "must be from");
        assert_says(&send("b", "", &lines)["warning"], "?partitions=3");
        log.alter(&[("max.message.bytes", "500")]);
        assert_says(&send("c", "", &lines)["warning"], "batch_bytes=1000");
        assert_says(&send("d", query, &[])["error"]["message"], "raise it to 10000");
    });
}
