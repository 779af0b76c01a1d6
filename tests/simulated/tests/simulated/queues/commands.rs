//! The commands, the routes and the tables of share groups, on one node.

use super::group::{Group, STATE_LOG, assert_warning, attempts, values};
use super::jobs::{IN_MEMORY, JobForm};
use pyralog_simulated::*;
use serde_json::json;
use std::sync::mpsc;
use std::thread;

#[test]
fn failed_jobs_back_off_die_and_return() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("jobs").create(&[]);
        let form = JobForm { key: Some("k"), header: Some(("trace", "7")), is_compressed: false };
        form.send(&mut cluster.producer(), "jobs", &["a", "b", "c"]);
        let flags = ["--attempts=3", "--backoff=200ms..300ms", "--dead-letters=jobs.dead"];
        let group = Group::of(&cluster).create(&flags);
        let other = Group::named(&cluster, "other", "jobs").create(&["--attempts=1"]);
        assert_eq!(group.accept(1), ["a"]);
        assert_eq!(values(&group.work("reject", 1)), ["b"]);
        let times = [1, 2, 3].map(|attempt| {
            let (jobs, time) = (group.take_waiting(), elapsed());
            assert_eq!(attempts(&jobs), [("c", attempt)]);
            group.end("release", &jobs);
            time
        });
        assert!(times[1] - times[0] >= 200 * MILLISECOND, "{times:?}");
        assert!(times[2] - times[1] >= 300 * MILLISECOND, "{times:?}");
        group.wait_for([
            ("dead", 2),
            ("dead_letters", 2),
            ("waiting", 0),
            ("locked", 0),
            ("start", 3),
        ]);
        let letters = cluster.log("jobs.dead").read("from=start");
        assert_eq!(values(&letters), ["b", "c"]);
        assert!(letters.iter().all(|letter| letter["key"] == "k"), "{letters:?}");
        let expected = ["7", "jobs", "0", "2", "g", "3", "the record has used all its attempts"];
        assert_eq!(values(letters[1]["headers"].items()), expected);

        other.work("release", 3);
        assert_warning(&cluster, "share group 'other' has dead records without dead letters: 3");
        cluster.restart();
        assert!(cluster.run(&["group", "retry", "g"]).contains("again: 2"));
        assert_eq!(attempts(&group.work("accept", 2)), [("b", 1), ("c", 1)]);
        assert!(cluster.run(&["group", "retry", "g"]).contains("again: 0"));
        assert!(other.take().is_empty());
        assert_eq!(cluster.metric(r#"pyralog_share_dead{group="other",log="jobs"}"#), 3.0);
    });
}

#[test]
fn only_a_renewed_lock_outlasts_its_time() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("jobs").create(&[]);
        let group = Group::of(&cluster).create(&[]);
        Group::named(&cluster, "other", "jobs").create(&["--log=jobs"]);
        cluster.run(&["group", "alter", "g", "--lock=2s", "--backoff=0"]);
        cluster.produce("jobs", ["kept", "lost"]);
        let mut jobs = group.take();
        let query =
            "SELECT group_name, waiting, locked, oldest_age_ms >= 0 FROM sys.share_partitions";
        assert_eq!(cluster.sql(query), ["g,0,2,true", "other,2,0,true"]);
        advance(SECOND);
        group.end("renew", &jobs[..1]);
        let again = group.take_waiting();
        assert_eq!(attempts(&again), [("lost", 2)]);
        assert_eq!(group.try_end("accept", &jobs).error_code(), Some("lock-lost"));
        jobs.splice(1.., again);
        group.end("accept", &jobs);
    });
}

#[test]
fn a_reset_or_a_deletion_offers_finished_jobs_again() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("jobs").create(&[]);
        cluster.produce("jobs", ["a", "b", "c"]);
        let group = Group::of(&cluster).create(&[]);
        group.accept(3);
        assert_eq!(cluster.sql("SELECT group_name, group_type FROM sys.groups"), ["g,share"]);
        cluster.run(&["group", "reset", "g", "--all-logs", "--to-offset=1"]);
        let description = cluster.run(&["group", "describe", "g"]);
        assert!(description.contains("share group, Empty, waiting 2"), "{description}");
        assert_eq!(group.accept(2), ["b", "c"]);
        cluster.run(&["group", "delete", "g"]);
        assert_eq!(group.create(&[]).accept(3), ["a", "b", "c"]);
    });
}

#[test]
fn bad_requests_change_nothing() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("jobs").create(&[]);
        cluster.log("states").create(&[("cleanup.policy", "compact")]);
        cluster.log("memory").create(IN_MEMORY);
        cluster.produce("jobs", ["a"]);
        cluster.run(&["group", "reset", "consumers", "--log=jobs", "--to-earliest"]);
        let group = Group::of(&cluster).create(&[]);
        let jobs = group.take();
        let receipt = jobs[0]["receipt"].text();
        let other_lock = format!("{}0", &receipt[..receipt.len() - 16]);
        let letters = |log| json!({ "errors.deadletterqueue.topic.name": log });
        let endless_delay = json!({ "receipts": [receipt], "delay_ms": 1_u64 << 63 });
        let own_letters = json!({ "settings": letters("jobs"), "logs": ["jobs"] });
        for (method, path, body, code) in [
            ("POST", "nobody/take", json!({ "log": "jobs" }), "group-not-found"),
            ("POST", "g/take", json!({ "log": "nothing" }), "log-not-found"),
            ("POST", "g/take", json!({ "log": STATE_LOG }), "setting-invalid"),
            ("POST", "g/take", json!({ "log": "jobs", "max": 0 }), "request-invalid"),
            ("POST", "g/accept", json!({ "receipts": [receipt, "1.2"] }), "request-invalid"),
            ("POST", "g/accept", json!({ "receipts": [receipt, receipt] }), "request-invalid"),
            ("POST", "g/accept", json!({ "receipts": [other_lock] }), "lock-lost"),
            ("POST", "g/release", endless_delay, "request-invalid"),
            ("PUT", "consumers", json!({}), "group-exists"),
            ("PUT", "g", json!({ "settings": { "pyralog.scheduled": "true" } }), "group-exists"),
            ("PUT", "new", json!({ "settings": { "share.lock": "1" } }), "setting-invalid"),
            ("PUT", "new", own_letters, "setting-invalid"),
            ("PUT", "new", json!({ "logs": [STATE_LOG] }), "setting-invalid"),
            ("PATCH", "g", json!({ "settings": letters("memory") }), "setting-invalid"),
            ("PATCH", "g", json!({ "settings": letters("jobs") }), "setting-invalid"),
            ("PATCH", "g", json!({ "settings": letters("states") }), "setting-invalid"),
        ] {
            let response = cluster.request(method, &format!("/v1/groups/{path}"), body.clone());
            assert_eq!(response.error_code(), Some(code), "{method} {path} {body}");
        }
        let mut parts = Vec::from_iter(receipt.split('.'));
        parts[1] = "1";
        let refusal = group.post("accept", json!({ "receipts": [parts.join(".")] }));
        assert_eq!(refusal.error_code(), Some("partition-not-found"));
        let groups = cluster.get("/v1/groups");
        let names = Vec::from_iter(groups["groups"].items().iter().map(|group| &group["name"]));
        assert_eq!(names, ["consumers", "g"]);
        group.end("accept", &jobs);
    });
}

#[test]
fn idle_workers_delay_no_acknowledgement() {
    const TAKES_MAX: usize = 256;
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("jobs").create(&[]);
        let group = Group::of(&cluster).create(&[]);
        cluster.produce("jobs", ["a"]);
        let jobs = group.take();
        let (sender, responses) = mpsc::channel();
        for _ in 0..=TAKES_MAX {
            let (worker, sender) = (group.clone(), sender.clone());
            thread::spawn(move || sender.send(worker.try_take(1, 30 * SECOND).status));
            advance(MILLISECOND);
        }
        assert_eq!(responses.recv_timeout(25 * SECOND), Ok(429));
        let began = elapsed();
        group.end("accept", &jobs);
        assert!(elapsed() - began < SECOND);
        assert!(responses.try_recv().is_err(), "the other takes still wait");
    });
}
