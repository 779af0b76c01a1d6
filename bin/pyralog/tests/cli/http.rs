//! HTTP requests as other clients may send them.

use crate::process::TestNode;
use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;

/// Sends raw bytes. Returns status and body of the response.
pub fn raw(node: &TestNode, request: &[u8]) -> (u16, String) {
    let mut stream = TcpStream::connect(node.http.strip_prefix("http://").unwrap()).unwrap();
    // The server may respond before it has read the whole request.
    let _ = stream.write_all(request);
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    let answer = String::from_utf8_lossy(&answer);
    let status = answer.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0);
    (status, answer.split_once("\r\n\r\n").map_or("", |(_, body)| body).to_owned())
}

pub fn send(node: &TestNode, method: &str, path: &str, body: &str) -> (u16, String) {
    let length = body.len();
    let head = format!("{method} {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n");
    let head = format!("{head}content-type: application/json\r\ncontent-length: {length}\r\n\r\n");
    raw(node, [head.as_bytes(), body.as_bytes()].concat().as_slice())
}

#[track_caller]
fn refused(
    node: &TestNode,
    (method, path, body): (&str, &str, &str),
    status: u16,
    code: &str,
) -> String {
    let (found, answer) = send(node, method, path, body);
    let error: Value =
        serde_json::from_str(&answer).unwrap_or_else(|_| panic!("{path}: {found} {answer}"));
    assert_eq!((found, error["error"]["code"].as_str()), (status, Some(code)), "{path}: {answer}");
    error["error"]["message"].as_str().unwrap().to_owned()
}

#[test]
fn errors_have_a_status_a_code_and_a_message() {
    let node = TestNode::dev(&[]);
    node.run_ok(&["log", "create", "a"]);
    refused(&node, ("GET", "/v2", ""), 404, "request-invalid");
    refused(&node, ("PUT", "/v1/logs", ""), 405, "request-invalid");
    refused(&node, ("GET", "/v1/logs/b", ""), 404, "log-not-found");
    refused(&node, ("POST", "/v1/logs", "{"), 400, "request-invalid");
    refused(
        &node,
        ("POST", "/v1/logs", "{\"name\":\"x\",\"partitons\":1}"),
        400,
        "request-invalid",
    );
    refused(&node, ("POST", "/v1/logs", "{\"name\":\"a\"}"), 409, "log-exists");
    refused(&node, ("GET", "/v1/logs/a/records?form=start", ""), 400, "request-invalid");
    refused(&node, ("GET", "/v1/logs/a/records?from=9", ""), 416, "offset-out-of-range");
    refused(
        &node,
        ("POST", "/v1/logs/a/records?partition=7", "{\"value\":\"v\"}"),
        404,
        "partition-not-found",
    );
    let line = refused(
        &node,
        ("POST", "/v1/logs/a/records", "{\"value\":\"v\"}\n{\"valeu\":1}\n"),
        400,
        "request-invalid",
    );
    assert!(line.starts_with("line 2:"), "{line}");
    let large = format!("{{\"name\":\"{}\"}}", "x".repeat(300_000));
    let large = refused(&node, ("POST", "/v1/logs", &large), 413, "request-invalid");
    assert!(large.contains("256 KiB"), "{large}");
    let query = refused(&node, ("GET", "/v1/logs/a/records?limit=x", ""), 400, "request-invalid");
    assert!(query.starts_with("the query") && query.contains("invalid digit"), "{query}");
    let path = refused(&node, ("GET", "/v1/log", ""), 404, "request-invalid");
    assert!(path.contains("/v1/log ") && path.contains("/v1/logs"), "{path}");
    refused(&node, ("GET", "/v1/logs/%ff", ""), 400, "request-invalid");
    refused(&node, ("POST", "/v1/debug/kill", "{\"path\":\"pyralog\"}"), 403, "debug-disabled");
    assert!(node.run_ok(&["log", "describe", "a"]).contains("a: number"));
}

#[test]
fn any_content_type_is_accepted_and_empty_lines_are_ignored() {
    let node = TestNode::dev(&["--debug-faults"]);
    for (path, body, status) in [
        ("/v1/logs", "{\"name\":\"a\"}", "201"),
        ("/v1/logs/a/records", "\n{\"value\":\"v\"}\r\n\r\n \n{\"value\":\"w\"}\n\n", "200"),
        ("/v1/debug/kill", "{\"path\":\"pyralog/nobody\"}", "404"),
    ] {
        let head = format!("POST {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n");
        let form = "content-type: application/x-www-form-urlencoded\r\n";
        let request = format!("{head}{form}content-length: {}\r\n\r\n{body}", body.len());
        let (found, answer) = raw(&node, request.as_bytes());
        assert_eq!(found.to_string(), status, "{path}: {answer}");
    }
    assert_eq!(node.run_ok(&["consume", "a", "--until-end"]), "v\nw\n");
}

#[test]
fn errors_contain_the_number_of_acknowledged_records() {
    let node = TestNode::dev(&[]);
    node.run_ok(&["log", "create", "a"]);
    // Two complete batches, half a batch, and an invalid line.
    let body = "{\"value\":\"v\"}\n".repeat(2_500) + "nonsense\n";
    let (status, answer) = send(&node, "POST", "/v1/logs/a/records", &body);
    assert_eq!(status, 200, "{answer}");
    assert!(answer.contains("\"acknowledged\":2000") && answer.contains("line 2501"), "{answer}");
    assert_eq!(node.run_ok(&["consume", "a", "--until-end"]).lines().count(), 2_000);
}

#[test]
fn too_large_records_are_rejected() {
    let node = TestNode::dev(&[]);
    node.run_ok(&["log", "create", "small", "--set", "max.message.bytes=2000"]);
    let body = format!("{{\"value\":\"{}\"}}\n", "x".repeat(3_000));
    refused(&node, ("POST", "/v1/logs/small/records", &body), 413, "record-too-large");
    // Small records are split into batches of a valid size.
    let body = format!("{{\"value\":\"{}\"}}\n", "x".repeat(100)).repeat(100);
    let (status, answer) = send(&node, "POST", "/v1/logs/small/records", &body);
    assert_eq!(status, 200, "{answer}");
    assert_eq!(node.run_ok(&["consume", "small", "--until-end"]).lines().count(), 100);
}

#[test]
fn the_limit_of_a_head_is_exact() {
    let node = TestNode::dev(&[]);
    let start = "GET /livez HTTP/1.1\r\nhost: x\r\nconnection: close\r\nx: ";
    for (bytes, status) in [(40_000, 200), (65_536, 200), (65_537, 431)] {
        let head = format!("{start}{}\r\n\r\n", "y".repeat(bytes - start.len() - 4));
        assert_eq!(raw(&node, head.as_bytes()).0, status, "{bytes} bytes");
    }
}

#[test]
fn invalid_requests_only_close_their_connection() {
    let node = TestNode::dev(&[]);
    let long_head = format!("GET / HTTP/1.1\r\nx: {}\r\n\r\n", "y".repeat(100_000));
    for request in [&b"\x16\x03\x01\x02\x00"[..], b"\r\n\r\n\r\n", b"GET", long_head.as_bytes()] {
        let mut stream = TcpStream::connect(node.http.strip_prefix("http://").unwrap()).unwrap();
        let _ = stream.write_all(request);
        let _ = stream.shutdown(std::net::Shutdown::Write);
        let _ = stream.read_to_end(&mut Vec::new());
    }
    // An interrupted record is not stored.
    node.run_ok(&["log", "create", "a"]);
    let head = b"POST /v1/logs/a/records HTTP/1.1\r\nhost: x\r\ncontent-length: 999\r\n\r\n{\"value\":\"half";
    raw_half(&node, head);
    assert_eq!(node.run_ok(&["consume", "a", "--until-end"]), "");
}

fn raw_half(node: &TestNode, request: &[u8]) {
    let mut stream = TcpStream::connect(node.http.strip_prefix("http://").unwrap()).unwrap();
    stream.write_all(request).unwrap();
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    let _ = stream.read_to_end(&mut Vec::new());
}

#[test]
fn health_checks_and_metrics_are_served() {
    let node = TestNode::dev(&[]);
    for path in ["/livez", "/readyz", "/startupz"] {
        assert_eq!(send(&node, "GET", path, "").0, 200, "{path}");
    }
    node.run_ok(&["log", "create", "a"]);
    node.run_with_input(&["produce", "a"], b"one\ntwo\n");
    let (status, page) = send(&node, "GET", "/metrics", "");
    assert_eq!(status, 200);
    for line in [
        "pyralog_ready 1",
        "pyralog_partition_high_watermark{log=\"a\",partition=\"0\"} 2",
        "pyralog_actor_restarts_total{path=\"pyralog/console\"} 0",
        "pyralog_batches_total 1",
    ] {
        assert!(page.lines().any(|found| found == line), "{line} is missing from\n{page}");
    }
    assert!(
        page.contains("process_resident_memory_bytes ")
            && page.contains("pyralog_commit_seconds_bucket")
    );
}

#[test]
fn requests_are_counted_by_route_and_by_kafka_api() {
    let node = TestNode::dev(&[]);
    node.run_ok(&["log", "create", "a"]);
    for (method, path) in
        [("GET", "/v1/logs/a"), ("GET", "/v1/logs/b"), ("GET", "/no/such"), ("BREW", "/v1/logs/a")]
    {
        send(&node, method, path, "");
    }
    let mut kafka = TcpStream::connect(&node.kafka).unwrap();
    // Metadata in version 1, for a log that exists and for an invalid name. Kafka's code for that is 17.
    for name in *b"a/" {
        let request = [0, 0, 0, 17, 0, 3, 0, 1, 0, 0, 0, 9, 0, 0, 0, 0, 0, 1, 0, 1, name];
        kafka.write_all(&request).unwrap();
    }
    // A heartbeat without a body closes the connection.
    kafka.write_all(&[0, 0, 0, 10, 0, 12, 0, 0, 0, 0, 0, 9, 0, 0]).unwrap();
    kafka.set_read_timeout(Some(std::time::Duration::from_secs(60))).unwrap();
    kafka.read_to_end(&mut Vec::new()).unwrap();
    let (_, page) = send(&node, "GET", "/metrics", "");
    let is_count = |line: &&str| {
        let is_of_errors = line.contains("_request_errors_total{");
        is_of_errors || line.contains("_request_seconds_count{") && !line.contains("/metrics")
    };
    let counts: Vec<&str> = page.lines().filter(is_count).collect();
    for line in [
        r#"pyralog_http_request_seconds_count{route="/v1/logs/{name}",method="GET"} 2"#,
        r#"pyralog_http_request_errors_total{route="/v1/logs/{name}",method="GET",status="404"} 1"#,
        r#"pyralog_http_request_errors_total{route="/v1/logs/{name}",method="other",status="405"} 1"#,
        r#"pyralog_http_request_errors_total{route="other",method="GET",status="404"} 1"#,
        r#"pyralog_kafka_request_seconds_count{api="Metadata"} 2"#,
        r#"pyralog_kafka_request_errors_total{api="Metadata",code="17"} 1"#,
        r#"pyralog_kafka_request_errors_total{api="Heartbeat",code="closed"} 1"#,
    ] {
        assert!(counts.contains(&line), "{line} is missing from {counts:#?}");
    }
    assert_eq!(counts.iter().filter(|line| line.contains("errors")).count(), 5, "{counts:#?}");
    assert!(page.contains(r#"pyralog_kafka_request_seconds_bucket{api="Metadata",le="+Inf"} 2"#));
}

/// The value of a metric, or 0 if it does not exist.
pub fn metric(node: &TestNode, name: &str) -> u64 {
    let (_, page) = send(node, "GET", "/metrics", "");
    let line = page.lines().find(|line| line.starts_with(name)).unwrap_or_default();
    line.rsplit(' ').next().and_then(|value| value.parse().ok()).unwrap_or_default()
}

#[test]
fn stalled_clients_do_not_block_health_checks() {
    let node = TestNode::dev(&[]);
    let address = node.http.strip_prefix("http://").unwrap();
    let incomplete = b"POST /v1/ids HTTP/1.1\r\nhost: x\r\ncontent-length: 20\r\n\r\n{\"count\"";
    let stalled: Vec<TcpStream> = (0..300)
        .map(|_| {
            let mut stream = TcpStream::connect(address).unwrap();
            stream.write_all(incomplete).unwrap();
            stream
        })
        .collect();
    assert_eq!(send(&node, "GET", "/readyz", ""), (200, "ready\n".to_owned()));
    assert_eq!(send(&node, "GET", "/metrics", "").0, 200);
    drop(stalled);
    assert_eq!(send(&node, "POST", "/v1/ids", "").0, 200);
}

#[test]
fn web_pages_of_other_local_servers_are_rejected() {
    let node = TestNode::dev(&[]);
    let address = node.http.strip_prefix("http://").unwrap();
    for (origin, status) in [(address, 200), ("127.0.0.1:1", 403), ("localhost:1", 403)] {
        let head = format!("POST /v1/ids HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n");
        let request = format!("{head}origin: http://{origin}\r\ncontent-length: 0\r\n\r\n");
        assert_eq!(raw(&node, request.as_bytes()).0, status, "{origin}");
    }
}
