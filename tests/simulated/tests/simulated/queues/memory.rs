//! Scheduled and dead records, and what happens when they fill `share_memory`.

use super::group::{Group, HOUR_MS, assert_warning, values, warnings};
use super::jobs::{IN_MEMORY, schedule};
use pyralog_simulated::*;
use pyralog_tests::http;
use serde_json::{Value, json};
use std::time::Duration;

/// This many delayed records take more than the smallest `share_memory`.
const TOO_MANY_DELAYED: usize = 40_000;

fn with_little_memory() -> ClusterPlan {
    Cluster::plan().set("share_memory", "1MiB")
}

fn fill_memory(cluster: &Cluster, log: &str) {
    schedule(cluster, log, &vec![""; TOO_MANY_DELAYED], now_ms() + HOUR_MS);
}

fn is_overloaded(response: &ApiResponse) -> bool {
    response.error_code() == Some("overloaded")
}

/// Lets the queue read until `observe` has this text. No job may be due meanwhile.
#[track_caller]
fn take_nothing_until(group: &Group, part: &str, observe: impl Fn() -> String) {
    let take_and_observe = || {
        let response = group.try_take(1, Duration::ZERO);
        assert!(is_overloaded(&response) || response.ok()["records"] == json!([]));
        observe()
    };
    eventually(part, take_and_observe, |text| text.contains(part));
}

#[test]
fn no_record_is_offered_before_its_time() {
    simulate(|| {
        let cluster = with_little_memory().start();
        cluster.log("jobs").create(&[("retention.ms", "86400000")]);
        let group = Group::of(&cluster).create(&["--scheduled", "--dead-letters=dead"]);
        let soon_ms = now_ms() + 10_000;
        schedule(&cluster, "jobs", &["soon"], soon_ms);
        schedule(&cluster, "jobs", &["seconds"], now_ms() / 1_000);
        schedule(&cluster, "jobs", &["late"], now_ms() + 25 * HOUR_MS);
        cluster.produce("jobs", ["now"]);
        assert_eq!(group.accept(1), ["now"]);
        group.wait_for([("dead_letters", 2), ("dead", 2)]);
        let letters = cluster.log("dead").read("from=start");
        for (letter, cause) in letters.iter().zip(["milliseconds since 1970", "retention.ms"]) {
            assert!(values(letter["headers"].items()).last().unwrap().contains(cause), "{letter}");
        }

        // The record that is due comes although the memory is full.
        fill_memory(&cluster, "jobs");
        cluster.kill("pyramid-1");
        cluster.start("pyramid-1");
        assert!(now_ms() < soon_ms);
        assert_eq!(group.accept(1), ["soon"]);
        assert!(now_ms() >= soon_ms);
        take_nothing_until(&group, "share_memory", || warnings(&cluster));
        cluster.set("share_memory", "64MiB");
        cluster.restart();
        cluster.produce("jobs", ["behind"]);
        assert_eq!(group.accept(1), ["behind"]);
        group.wait_for([("delayed", TOO_MANY_DELAYED as i64), ("waiting", 0)]);
    });
}

#[test]
fn dead_records_pause_no_queue() {
    const DEAD: usize = 20_000;
    simulate(|| {
        let cluster = with_little_memory().start();
        cluster.log("jobs").create(&[]);
        cluster.log("other").create(&[]);
        let group = Group::of(&cluster).create(&["--dead-letters=dead"]);
        cluster.produce("jobs", vec![""; DEAD]);
        group.work("reject", DEAD);
        group.wait_for([("dead_letters", DEAD as i64)]);
        let omitted = DEAD as i64 - group.counts(["dead"])[0].unwrap();
        assert_warning(&cluster, &format!("a retry omits {omitted} dead records"));
        let other = Group::named(&cluster, "other", "other").create(&["--backoff=1h"]);
        for value in ["a", "b"] {
            cluster.produce("other", [value]);
            assert_eq!(values(&other.work("release", 1)), [value]);
        }
    });
}

#[test]
fn an_evicted_queue_repeats_no_job() {
    simulate(|| {
        let cluster = with_little_memory().bucket(&Bucket::start()).start();
        let log = cluster.log("jobs").create(&[]);
        let group = Group::of(&cluster).create(&["--scheduled"]);
        let problem = || group.partitions()[0]["problem"].to_string();
        cluster.produce("jobs", ["a"]);
        assert_eq!(group.accept(1), ["a"]);
        fill_memory(&cluster, "jobs");
        take_nothing_until(&group, "share_memory", problem);
        cluster.run(&["backup", "now"]);
        log.delete();
        cluster.log("other").create(&[]);
        fill_memory(&cluster, "other");
        let other = Group::named(&cluster, "g", "other");
        take_nothing_until(&other, "forgets its", || cluster.log_of("pyramid-1"));
        cluster.run(&["log", "restore", "jobs"]);
        assert!(problem().contains("group reset"), "{}", problem());

        // A problem of another kind must not hide this one.
        cluster.log("a").create(IN_MEMORY);
        assert!(Group::named(&cluster, "g", "a").take().is_empty());
        cluster.produce("a", ["unread"]);
        cluster.restart();
        let both = ["a/0: the log is in memory", "jobs/0: the group does not know"];
        let has_both = |text: &String| both.iter().all(|warning| text.contains(warning));
        eventually("both warnings", || warnings(&cluster), has_both);
        let refusal = group.try_take(1, Duration::ZERO);
        assert!(refusal.error().unwrap()["message"].text().contains("group reset"), "{refusal:?}");
        assert_eq!(cluster.try_run(&["group", "reset", "g", "--log=jobs", "--shift-by=1"]).code, 1);
        cluster.run(&["group", "reset", "g", "--log=jobs", "--partition=0", "--to-latest"]);
        cluster.produce("jobs", ["b"]);
        assert_eq!(group.accept(1), ["b"]);
    });
}

#[test]
fn a_full_memory_pauses_only_the_queue_that_has_filled_it() {
    simulate(|| {
        let cluster = with_little_memory().start();
        cluster.log("reminders").create(&[]);
        cluster.log("jobs").create(&[]);
        let payments = Group::of(&cluster).create(&[]);
        cluster.produce("jobs", ["fails"]);
        payments.postpone(&payments.take());
        let reminders = Group::named(&cluster, "reminders", "reminders").create(&["--scheduled"]);
        fill_memory(&cluster, "reminders");
        let refusal = reminders.try_take(1, 3 * SECOND);
        cluster.produce("jobs", ["new"; 100]);
        assert_eq!(payments.take().len(), 100);
        assert!(is_overloaded(&refusal), "{refusal:?}");
        assert!(refusal.error().unwrap()["message"].text().contains("share_memory"));
    });
}

#[test]
fn a_queue_without_room_for_dead_jobs_stops_and_drops_none() {
    const JOBS: usize = 20_000;
    simulate(|| {
        let cluster = with_little_memory().start();
        cluster.log("jobs").create(&[]);
        let group = Group::of(&cluster).create(&[]);
        cluster.produce("jobs", vec![""; JOBS]);
        let mut rejected = 0;
        while let response = group.try_take(2_000, Duration::ZERO)
            && !is_overloaded(&response)
        {
            let jobs = response.ok()["records"].items().to_vec();
            assert!(!jobs.is_empty(), "all jobs are gone");
            group.end("reject", &jobs);
            rejected += jobs.len();
        }
        assert_warning(&cluster, "no room for further dead records");
        let retried = group.post("retry", json!({})).ok();
        assert_eq!(retried["retried"], rejected);
        group.accept(JOBS);
    });
}

#[test]
fn responses_to_slow_workers_count_against_the_memory() {
    const WORKERS: usize = 4;
    simulate(|| {
        let cluster = with_little_memory().start();
        cluster.log("jobs").create(&[]);
        let group = Group::of(&cluster).create(&[]);
        // JSON has six bytes for a control character.
        let job = "\u{1}".repeat(300_000) + "\n\"ä\u{1f}";
        let slow = [(); WORKERS].map(|()| {
            cluster.produce("jobs", [&job]);
            let body = Some(json!({ "log": "jobs" }).to_string());
            let stream = cluster.send_http("pyramid-1", "POST", "/v1/groups/g/take", "", body);
            advance(SECOND);
            stream.unwrap()
        });
        cluster.produce("jobs", ["small"]);
        assert!(is_overloaded(&group.try_take(1, Duration::ZERO)));
        for mut stream in slow {
            let response = http::receive(&mut stream).unwrap();
            let response: Value = serde_json::from_str(&response.body).unwrap();
            assert!(response["records"][0]["value"] == job);
        }
        assert_eq!(values(&group.take()), ["small"]);
    });
}

#[test]
fn running_queues_count_against_the_memory_and_idle_ones_make_room() {
    simulate(|| {
        let cluster = with_little_memory().start();
        cluster.log("wide").create_with(&[], json!({ "partitions": 40 }));
        cluster.log("jobs").create(&[]);
        let group = Group::of(&cluster).create(&["--log=wide", "--log=jobs"]);
        assert!(is_overloaded(&Group::named(&cluster, "g", "wide").try_take(1, Duration::ZERO)));
        cluster.produce("jobs", ["a"]);
        assert!(is_overloaded(&group.try_take(1, Duration::ZERO)));
        assert_warning(&cluster, "raise share_memory");
        assert_eq!(group.accept(1), ["a"]);
    });
}
