//! Appends over HTTP with an idempotency key.

use super::{hold_directory, nodes_of, start_outdated};
use pyralog_simulated::*;
use pyralog_tests::binary::RunningCommand;
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// Appends to `orders`, with a pause after each part of the body. Returns the last line of the response.
pub fn append(cluster: &Cluster, node: &str, key: &str, query: &str, parts: &[&[String]]) -> Value {
    let parts = Vec::from_iter(parts.iter().map(|lines| lines.concat()));
    let stream = send_head(cluster, node, key, query, parts.iter().map(String::len).sum());
    send_body(stream, &parts)
}

fn send_head(cluster: &Cluster, node: &str, key: &str, query: &str, bytes: usize) -> TcpStream {
    let address = cluster.node(node).http();
    let mut stream = TcpStream::connect(address).unwrap();
    // The response to this version has no chunks.
    let head = format!(
        "POST /v1/logs/orders/records?{query} HTTP/1.0\r\nhost: {address}\r\n\
         idempotency-key: {key}\r\ncontent-length: {bytes}\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).unwrap();
    stream
}

fn send_body(mut stream: TcpStream, parts: &[String]) -> Value {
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
        for (key, number) in [("b", 0), ("c", 0), ("d", 1), ("d", 1)] {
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
        assert!(send("a", query, &lines)["acknowledged"].number() > 0);
        log.alter(&[("max.message.bytes", "1000000")]);
        let whole = send("a", query, &lines);
        let mut fields = Vec::from_iter(whole.as_object().unwrap().keys());
        fields.sort();
        assert_eq!(fields, ["partitions", "records"]);
        assert_eq!(cluster.sql("SELECT count(*) FROM orders"), ["1001"]);
        assert_says(&send("b", "batch_bytes=0", &[])["error"]["message"], "must be from");
        assert_eq!(send("b", "", &lines)["records"], 1_001);
        log.alter(&[("max.message.bytes", "5000")]);
        assert_says(&send("b", "", &lines)["error"]["message"], "max.message.bytes has changed");
        assert_eq!(cluster.sql("SELECT count(*) FROM orders"), ["2002"]);
    });
}

fn keyed_line(number: usize) -> String {
    format!("{}\n", json!({ "key": number.to_string(), "value": "v" }))
}

#[test]
fn a_key_alone_outlasts_added_partitions_and_a_failover() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = cluster.log("orders").create_with(&[], json!({ "partitions": 2 }));
        let bodies = [
            ("plain", Vec::from_iter((0..20).map(line))),
            ("keyed", Vec::from_iter((0..20).map(keyed_line))),
            ("single", vec![keyed_line(3)]),
        ];
        let send_all = || {
            let node = &cluster.running()[0];
            Vec::from_iter(
                bodies.iter().map(|(key, body)| append(&cluster, node, key, "", &[body])),
            )
        };
        let first = send_all();
        cluster.run(&["log", "alter", "orders", "--partitions=5"]);
        log.wait_in_sync();
        let leader = log.leader();
        cluster.stop(&leader);
        assert_eq!(send_all(), first);
        assert_eq!(cluster.sql("SELECT count(*) FROM orders"), ["41"]);
    });
}

#[test]
fn an_attempt_with_a_late_body_stores_nothing_after_partitions_were_added() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("orders").create(&[]);
        // The key of this record moves to the new partition.
        let body = [keyed_line(1)];
        let first = send_head(&cluster, "pyramid-1", "a", "", body[0].len());
        advance(SECOND);
        cluster.run(&["log", "alter", "orders", "--partitions=2"]);
        assert_eq!(append(&cluster, "pyramid-1", "a", "", &[&body])["records"], 1);
        let late = send_body(first, &body);
        assert_eq!(cluster.sql("SELECT count(*) FROM orders"), ["1"]);
        assert_eq!(late["error"]["remedy"], "retry", "{late}");
    });
}

#[test]
fn a_repeat_after_partitions_were_added_finds_a_batch_that_waits_for_the_disk() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(2).start();
        let log = cluster.log("orders").create_with(&[], json!({ "replication_factor": 1 }));
        let (leader, body) = (log.leader(), [keyed_line(1)]);
        let folder = cluster.data_dir(&leader);
        let write = disks().hold(move |call| {
            call.verb == DiskVerb::Write
                && call.path.starts_with(&folder)
                && call.path.extension().is_some_and(|extension| extension == "wal")
        });
        let attempt = || {
            let (cluster, leader, body) = (cluster.clone(), leader.clone(), body.clone());
            std::thread::spawn(move || append(&cluster, &leader, "a", "", &[&body]))
        };
        let first = attempt();
        write.wait();
        cluster.run(&["log", "alter", "orders", "--partitions=2"]);
        let repeat = attempt();
        advance(SECOND);
        write.release();
        let [first, repeat] = [first, repeat].map(|attempt| attempt.join().unwrap());
        assert_eq!(cluster.sql("SELECT count(*) FROM orders"), ["1"]);
        assert_eq!(first, repeat);
    });
}

/// Creates `orders` with one partition and one replica. Returns its leader and the other Pyramids.
fn create_single_partition(cluster: &Cluster) -> (String, Vec<String>) {
    let log = cluster.log("orders").create_with(&[], json!({ "replication_factor": 1 }));
    let (leader, mut others) = (log.leader(), cluster.pyramids());
    others.retain(|node| *node != leader);
    (leader, others)
}

fn add_second_partition(cluster: &Cluster, node: &str) {
    cluster.run(&["log", "alter", "orders", "--partitions=2", "--server", &cluster.url(node)]);
}

#[test]
fn an_attempt_that_is_delayed_between_two_nodes_is_not_stored_beside_its_repeat() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let ((leader, others), body) = (create_single_partition(&cluster), [keyed_line(1)]);
        assert_eq!(append(&cluster, &others[0], "connect", "", &[&[line(0)]])["records"], 1);
        let (from, to) = (cluster.host(&others[0]), cluster.host(&leader));
        network().cut(from, to);
        let mut first = send_head(&cluster, &others[0], "a", "", body[0].len());
        first.write_all(body[0].as_bytes()).unwrap();
        advance(50 * MILLISECOND);
        add_second_partition(&cluster, &others[1]);
        let repeat = append(&cluster, &others[1], "a", "", &[&body]);
        assert_eq!(repeat["partitions"][0]["partition"], 1, "{repeat}");
        network().mend(from, to);
        let late = send_body(first, &[]);
        assert_eq!(cluster.sql("SELECT count(_key) FROM orders"), ["1"]);
        assert_eq!(late["error"]["remedy"], "retry", "{late}");
        assert_says(&late["error"]["message"], "more partitions");
        assert_eq!(append(&cluster, &others[0], "a", "", &[&body]), repeat);
    });
}

#[test]
fn a_repeat_at_a_leader_that_has_missed_added_partitions_stores_nothing() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(2).start();
        let ((leader, others), body) = (create_single_partition(&cluster), [keyed_line(1)]);
        let (from, to) = (cluster.host(OBELISK), cluster.host(&leader));
        network().cut(from, to);
        advance(30 * SECOND);
        // A node needs no Obelisk for an append with a key.
        assert_eq!(append(&cluster, &leader, "alone", "", &[&[line(0)]])["records"], 1);
        let outdated = hold_directory(&cluster, &leader);
        // The command makes the change, and then waits in vain for the leader.
        let server = cluster.url(&others[0]);
        let altered =
            cluster.try_run(&["log", "alter", "orders", "--partitions=2", "--server", &server]);
        assert!(altered.stderr.contains("the change is made"), "{altered:?}");
        let attempt = |node| append(&cluster, node, "a", "", &[&body]);
        let refused = attempt(&others[0]);
        // The leader forgets what that attempt has told it.
        cluster.kill(&leader);
        drop(outdated);
        cluster.stop(OBELISK);
        let outdated = start_outdated(&cluster, &leader);
        advance(30 * SECOND);
        let stored = attempt(&leader);
        outdated.release();
        cluster.start(OBELISK);
        advance(30 * SECOND);
        assert_eq!(cluster.sql("SELECT count(_key) FROM orders"), ["1"]);
        assert_says(&refused["error"]["message"], "too few copies of partition 0");
        assert_eq!(attempt(&others[0]), stored);
    });
}

#[test]
fn a_repeat_at_a_new_leader_that_has_missed_added_partitions_stores_nothing() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let (log, body) = (cluster.log("orders").create(&[]), [keyed_line(1)]);
        log.wait_in_sync();
        let [leader, stale, _] = nodes_of(&log).try_into().unwrap();
        cluster.stop(&stale);
        add_second_partition(&cluster, &leader);
        let attempt = |node| append(&cluster, node, "a", "", &[&body]);
        let first = attempt(&leader);
        assert_eq!(first["partitions"][0]["partition"], 1, "{first}");
        cluster.kill(OBELISK);
        let outdated = start_outdated(&cluster, &stale);
        advance(10 * SECOND);
        cluster.kill(&leader);
        advance(5 * SECOND);
        assert_eq!(log.leader(), stale);
        assert_says(&attempt(&stale)["error"]["message"], "the log has got more partitions");
        outdated.release();
        cluster.start(OBELISK);
        eventually("the offsets of the first attempt", || attempt(&stale), |last| *last == first);
        assert_eq!(cluster.sql("SELECT count(*) FROM orders"), ["1"]);
    });
}

#[test]
fn a_move_does_not_lower_the_number_of_copies_that_must_know_added_partitions() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = cluster.log("orders").create(&[]);
        log.wait_in_sync();
        let [leader, followers @ ..]: [String; 3] = nodes_of(&log).try_into().unwrap();
        let _outdated = followers.map(|follower| hold_directory(&cluster, &follower));
        let server = cluster.url(&leader);
        for change in ["--partitions=2", "--replication-factor=2"] {
            cluster.try_run(&["log", "alter", "orders", change, "--server", &server]);
        }
        let refused = append(&cluster, &leader, "a", "", &[&[keyed_line(1)]]);
        assert_says(&refused["error"]["message"], "too few copies of partition 0");
    });
}

#[test]
fn a_new_leader_of_two_copies_takes_a_key_only_after_an_obelisk_has_answered() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = cluster.log("orders").create_with(&[], json!({ "replication_factor": 2 }));
        log.wait_in_sync();
        // The planner adds a witness.
        advance(30 * SECOND);
        let [leader, next] = nodes_of(&log).try_into().unwrap();
        cluster.kill(OBELISK);
        cluster.kill(&leader);
        advance(5 * SECOND);
        let attempt = || append(&cluster, &next, "a", "", &[&[line(0)]]);
        assert_eq!(attempt()["error"]["code"], "obelisk-away");
        cluster.start(OBELISK);
        eventually("the append", attempt, |last| last["records"] == 1);
    });
}

#[test]
fn a_repeat_after_a_failover_needs_no_obelisk() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let (log, body) = (cluster.log("orders").create(&[]), [keyed_line(1)]);
        log.wait_in_sync();
        let (leader, mut others) = (log.leader(), cluster.pyramids());
        others.retain(|node| *node != leader);
        let first = append(&cluster, &leader, "a", "", &[&body]);
        cluster.kill(OBELISK);
        cluster.kill(&leader);
        advance(5 * SECOND);
        assert_eq!(append(&cluster, &others[0], "a", "", &[&body]), first);
        let next = append(&cluster, &others[1], "b", "", &[&body]);
        assert_eq!(next["partitions"][0]["first_offset"], 1, "{next}");
    });
}

#[test]
fn a_late_attempt_stores_nothing_at_a_leader_that_has_started_after_its_repeat() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(2).start();
        let ((leader, others), body) = (create_single_partition(&cluster), [keyed_line(1)]);
        let first = send_head(&cluster, &others[0], "a", "", body[0].len());
        advance(SECOND);
        add_second_partition(&cluster, &others[0]);
        assert_eq!(append(&cluster, &others[0], "a", "", &[&body])["records"], 1);
        cluster.stop(&leader);
        cluster.start(&leader);
        advance(2 * SECOND);
        let late = send_body(first, &body);
        assert_says(&late["error"]["message"], "more partitions");
        assert_eq!(cluster.sql("SELECT count(*) FROM orders"), ["1"]);
    });
}

#[test]
fn an_append_that_has_stored_a_batch_goes_on_after_partitions_were_added() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("orders").create_with(&[], json!({ "partitions": 2 }));
        let line_for = |partition| format!("{}\n", json!({ "partition": partition, "value": "v" }));
        // The start has more than a full batch.
        let (start, end) = (vec![line_for(0); 1_002], [line_for(1)]);
        let broken = append(&cluster, "pyramid-1", "a", "", &[&start, &["no record\n".into()]]);
        assert_eq!(broken["acknowledged"], 1_000, "{broken}");
        let bytes = start.concat().len() + end[0].len();
        let mut slow = send_head(&cluster, "pyramid-1", "b", "", bytes);
        slow.write_all(start.concat().as_bytes()).unwrap();
        advance(SECOND);
        cluster.run(&["log", "alter", "orders", "--partitions=3"]);
        assert_eq!(append(&cluster, "pyramid-1", "a", "", &[&start, &end])["records"], 1_003);
        assert_eq!(send_body(slow, &end)["records"], 1_003);
        assert_eq!(cluster.sql("SELECT count(*) FROM orders"), ["2006"]);
    });
}

#[test]
fn a_key_with_another_body_is_refused() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(2).start();
        cluster.log("orders").create_with(&[], json!({ "partitions": 4 }));
        let send =
            |key, query, lines: &[String]| append(&cluster, "pyramid-1", key, query, &[lines]);
        let assert_refused = |key, query, lines: &[String]| {
            let response = send(key, query, lines);
            assert_eq!(response["error"]["code"], "request-invalid", "{response}");
            assert_says(&response["error"]["message"], "Idempotency-Key");
        };
        let keyed = Vec::from_iter((0..8).map(keyed_line));
        assert_eq!(send("a", "", &keyed[..1])["records"], 1);
        keyed[1..].chunks(1).for_each(|other| assert_refused("a", "", other));
        assert_refused("a", "", &keyed);
        assert_refused("a", "", &[]);

        // The first body ends with a full batch.
        let lines = Vec::from_iter((0..1_001).map(line));
        let query = "partition=0&partitions=4&batch_bytes=262144";
        assert_eq!(send("b", query, &lines[..1_000])["records"], 1_000);
        assert_refused("b", query, &lines);
        assert_refused("b", query, &lines[..999]);
        assert_eq!(cluster.sql("SELECT count(*) FROM orders"), ["1001"]);
    });
}

#[test]
fn a_repeat_across_an_upgrade_stores_no_record_twice() {
    simulate(|| {
        let cluster = Cluster::plan().set("feature_level_max", 7).start();
        cluster.log("orders").create_with(&[], json!({ "partitions": 2 }));
        let lines = Vec::from_iter((0..20).map(line));
        let send = |key, lines: &[String]| append(&cluster, "pyramid-1", key, "", &[lines]);
        let first = send("a", &lines);
        assert_says(&first["warning"], "?partitions=2");
        cluster.set("feature_level_max", 8);
        cluster.restart();
        assert_eq!(send("a", &lines)["partitions"], first["partitions"]);
        assert_eq!(send("b", &lines)["records"], 20);
        assert_eq!(send("b", &lines[1..])["error"]["code"], "request-invalid");
        assert_eq!(cluster.sql("SELECT count(*) FROM orders"), ["40"]);
    });
}

#[test]
fn produce_repeats_an_append_whose_response_is_lost() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("orders").create_with(&[], json!({ "partitions": 2 }));
        let folder = cluster.data_dir("pyramid-1");
        disks().set_sync_delay(&folder, SECOND);
        let input = String::from_iter((0..20).map(|number| format!("{number}\n")));
        let command = cluster.command(&["produce", "orders"]);
        let producing = RunningCommand::start(command, input.as_bytes());
        advance(500 * MILLISECOND);
        cluster.kill("pyramid-1");
        disks().set_sync_delay(&folder, Duration::ZERO);
        cluster.start("pyramid-1");
        let ended = producing.finish();
        assert_eq!(ended.code, 0, "{ended:?}");
        let counts = "SELECT count(*), count(DISTINCT _value) FROM orders GROUP BY _partition";
        assert_eq!(cluster.sql(counts), ["10,10"; 2]);
    });
}

#[test]
fn produce_leaves_a_frozen_server() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        cluster.log("orders").create(&[]);
        disks().set_sync_delay(cluster.folder(), SECOND);
        let producing = RunningCommand::start(cluster.command(&["produce", "orders"]), b"a\nb\n");
        let producing = std::thread::spawn(move || producing.finish());
        advance(500 * MILLISECOND);
        assert!(!producing.is_finished());
        cluster.pause("pyramid-1");
        disks().set_sync_delay(cluster.folder(), Duration::ZERO);
        wait_until("the end of produce", || producing.is_finished());
        let ended = producing.join().unwrap();
        assert_eq!(ended.code, 0, "{ended:?}");
        assert_eq!(cluster.sql("SELECT count(*) FROM orders"), ["2"]);
    });
}

#[test]
fn produce_waits_for_a_slow_server() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("orders").create(&[]);
        let write = disks().hold(|call| call.path.extension().is_some_and(|name| name == "wal"));
        let command = cluster.command(&["produce", "orders", "--retry-for=0s"]);
        let producing = RunningCommand::start(command, b"a\n");
        advance(25 * SECOND);
        write.release();
        let ended = producing.finish();
        assert_eq!(ended.code, 0, "{ended:?}");
    });
}
