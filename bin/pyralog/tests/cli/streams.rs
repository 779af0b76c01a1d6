//! Streams that are interrupted because the node stops or crashes, or because the log is deleted.
//! The client always reports the number of acknowledged records.

use crate::http::send;
use crate::process::{TestNode, poll, pyralog};
use rustix::process::Signal;
use std::io::{Read, Write};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

/// Starts `produce`, which has ten acknowledged records and waits for more input.
fn producing(node: &TestNode) -> Child {
    node.run_ok(&["log", "create", "flights"]);
    let mut command = pyralog(&node.with_server(&["produce", "flights", "--retry-for=0s"]));
    let mut child = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.as_mut().unwrap().write_all("on time\n".repeat(10).as_bytes()).unwrap();
    poll("the records to be there", || {
        let stored = node.run_ok(&["consume", "flights", "--until-end"]).lines().count();
        (stored == 10).then_some(())
    });
    child
}

fn consuming(node: &TestNode) -> Child {
    let mut command = pyralog(&node.with_server(&["consume", "flights"]));
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut records = vec![0; "on time\n".len() * 10];
    child.stdout.as_mut().unwrap().read_exact(&mut records).unwrap();
    child
}

#[track_caller]
fn ends(mut child: Child, code: i32, parts: &[&str]) {
    let status = poll("the command to end", || child.try_wait().unwrap());
    let mut error = String::new();
    child.stderr.take().unwrap().read_to_string(&mut error).unwrap();
    assert_eq!(status.code(), Some(code), "{error}");
    for part in parts {
        assert!(error.contains(part), "{part:?} is missing from: {error}");
    }
}

#[test]
fn a_clean_shutdown_ends_streams_with_a_reason() {
    let mut node = TestNode::dev(&[]);
    let (mut produce, consume) = (producing(&node), consuming(&node));
    node.signal(Signal::TERM);
    ends(consume, 4, &["the node is stopping", "(unavailable)"]);
    assert!(node.wait().success(), "{}", node.errors());
    produce.stdin.as_mut().unwrap().write_all(b"too late\n").unwrap();
    ends(produce, 4, &["at least 10 records were acknowledged", "--skip-rows 10"]);
}

#[test]
fn after_a_crash_unacknowledged_records_are_unknown() {
    let mut node = TestNode::dev(&[]);
    let mut produce = producing(&node);
    node.signal(Signal::KILL);
    node.wait();
    // The command may have ended already, if the response was lost.
    let _ = produce.stdin.as_mut().unwrap().write_all(b"too late\n");
    ends(produce, 4, &["at least ", " acknowledged; the rest is unknown"]);
}

#[test]
fn deleting_a_log_ends_its_streams() {
    let node = TestNode::dev(&[]);
    let (mut produce, consume) = (producing(&node), consuming(&node));
    node.run_ok(&["log", "delete", "flights"]);
    ends(consume, 3, &["log 'flights' was deleted"]);
    produce.stdin.as_mut().unwrap().write_all(b"too late\n").unwrap();
    ends(produce, 3, &["there is no log 'flights'", "10 records were acknowledged before that"]);
}

/// Each request has an idempotency key, and a partition refuses more than about 700 of them per second.
#[test]
#[allow(clippy::disallowed_methods)] // the command is a process with the real clock
fn a_steady_input_makes_at_most_twenty_requests_per_second() {
    let node = TestNode::dev(&[]);
    let began = Instant::now();
    let mut produce = producing(&node);
    for _ in 0..500 {
        produce.stdin.as_mut().unwrap().write_all(b"late\n").unwrap();
        std::thread::sleep(Duration::from_millis(2));
    }
    assert!(produce.wait().unwrap().success());
    let batches_max = 2 + began.elapsed().as_millis() / 50;
    let (_, page) = send(&node, "GET", "/metrics", "");
    let batches = page.lines().find_map(|line| line.strip_prefix("pyralog_batches_total "));
    let batches: u128 = batches.unwrap().parse().unwrap();
    assert!(batches <= batches_max, "{batches} of at most {batches_max}");
    assert_eq!(node.run_ok(&["consume", "flights", "--until-end"]).lines().count(), 510);
}

#[test]
fn too_long_lines_are_not_sent() {
    let node = TestNode::dev(&[]);
    node.run_ok(&["log", "create", "flights"]);
    let input = format!("first\nsecond\n{}\nnever\n", "x".repeat(30_000_000));
    let path = node.home.path().join("input");
    std::fs::write(&path, input).unwrap();
    let produce = ["produce", "flights", path.to_str().unwrap()];
    node.assert_fails(
        &produce,
        1,
        &["line 3:", "(record-too-large)", "2 records before it were appended"],
    );
    assert_eq!(node.run_ok(&["consume", "flights", "--until-end"]), "first\nsecond\n");
    // A record that exceeds the limit of the log, while more data is being sent.
    std::fs::write(&path, format!("{}\n", "x".repeat(2_000_000)).repeat(8)).unwrap();
    node.assert_fails(&produce, 1, &["line 1:", "max.message.bytes", "(record-too-large)"]);
}
