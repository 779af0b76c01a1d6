//! With default settings, a group loses no job, and each step that discards jobs says so.

use super::group::{Group, HOUR_MS, assert_warning, attempts, values, warnings};
use super::jobs::schedule;
use pyralog_simulated::*;
use serde_json::json;
use std::time::Duration;

const START_KEY: &str = "share.auto.offset.reset";

fn cluster_with_jobs(settings: Settings<'_>) -> Cluster {
    let cluster = Cluster::plan().start();
    cluster.log("jobs").create(settings);
    cluster
}

#[test]
fn a_short_outage_kills_no_job() {
    simulate(|| {
        let cluster = cluster_with_jobs(&[]);
        let group = Group::of(&cluster).create(&[]);
        cluster.produce("jobs", ["mail"; 20]);
        let end = elapsed() + 5 * SECOND;
        while elapsed() < end {
            group.end("release", &group.take_up_to(100, 200 * MILLISECOND));
        }
        assert_eq!(attempts(&group.work("accept", 20)), [("mail", 4); 20]);
    });
}

#[test]
fn dead_jobs_stay_without_a_log_for_letters() {
    simulate(|| {
        let cluster = cluster_with_jobs(&[]);
        let group = Group::of(&cluster).create(&["--attempts=1"]);
        cluster.produce("jobs", ["removed", "failed", "rejected"]);
        group.work("release", 2);
        group.work("reject", 1);
        assert_eq!(group.counts(["dead", "dropped"]), [3, 0].map(Some));
        cluster.restart();
        assert_warning(&cluster, "share group 'g' has dead records without dead letters: 3");
        assert_eq!(cluster.delete_records("jobs", 0, 1), Ok(1));
        assert!(cluster.run(&["group", "retry", "g"]).contains("again: 2"));
        assert_eq!(group.accept(2), ["failed", "rejected"]);
        assert_warning(&cluster, "has lost failed records that had no dead letters: 1");
        assert_eq!(group.counts(["dead", "dropped"]), [0, 1].map(Some));
        assert!(!warnings(&cluster).contains("group retry"));
    });
}

#[test]
fn a_job_beyond_the_retention_stays_dead_until_its_log_keeps_it() {
    simulate(|| {
        let cluster = cluster_with_jobs(&[("retention.ms", "20000")]);
        let (group, due_ms) = (Group::of(&cluster).create(&["--scheduled"]), now_ms() + 25_000);
        schedule(&cluster, "jobs", &["late"], due_ms);
        for retention_ms in ["20000", "3600000"] {
            assert!(group.take().is_empty());
            group.wait_for([("dead", 1)]);
            cluster.log("jobs").alter(&[("retention.ms", retention_ms)]);
            assert!(cluster.run(&["group", "retry", "g"]).contains("again: 1"));
        }
        assert_eq!(group.accept(1), ["late"]);
        assert!(now_ms() >= due_ms);
    });
}

#[test]
fn a_group_skips_no_job_that_follows_its_creation() {
    simulate(|| {
        let cluster = cluster_with_jobs(&[]);
        cluster.produce("jobs", ["before"]);
        let put = |name, body| cluster.request("PUT", &format!("/v1/groups/{name}"), body);
        let latest = json!({ START_KEY: "latest" });
        for _ in 0..2 {
            put("plain", json!({})).ok();
            put("tuned", json!({ "settings": { "share.delivery.count.limit": "3" } })).ok();
            put("latest", json!({ "settings": latest, "logs": ["jobs"] })).ok();
        }
        put("latest", json!({})).ok();
        cluster.produce("jobs", ["after"]);
        let taken = |name| values(&Group::named(&cluster, name, "jobs").take());
        assert_eq!(taken("plain"), ["before", "after"]);
        assert_eq!(taken("tuned"), ["before", "after"]);
        assert_eq!(taken("latest"), ["after"]);
        let refusal = put("unnamed", json!({ "settings": latest }));
        assert_eq!(refusal.error_code(), Some("setting-invalid"));
    });
}

#[test]
fn no_delay_outlasts_the_retention() {
    simulate(|| {
        let cluster = cluster_with_jobs(&[("retention.ms", "20000")]);
        let group = Group::of(&cluster).create(&["--backoff=2h"]);
        cluster.produce("jobs", ["a"]);
        let jobs = group.take();
        let body = json!({ "receipts": [jobs[0]["receipt"]], "delay_ms": 2 * HOUR_MS });
        let refusal = group.post("release", body);
        assert_eq!(refusal.error_code(), Some("request-invalid"));
        assert!(refusal.error().unwrap()["message"].text().contains("retention.ms"));
        group.end("release", &jobs);
        assert_eq!(attempts(&group.take_up_to(1, 15 * SECOND)), [("a", 2)]);
    });
}

#[test]
fn a_reset_and_a_deletion_show_what_they_discard() {
    simulate(|| {
        let cluster = cluster_with_jobs(&[]);
        let group = Group::of(&cluster).create(&["--dead-letters=dead"]);
        cluster.produce("jobs", ["dead", "dead", "delayed", "locked", "unread", "unread"]);
        group.work("reject", 2);
        group.postpone(&group.take_up_to(1, Duration::ZERO));
        group.take_up_to(1, Duration::ZERO);
        group.wait_for([("dead", 2)]);
        for (to, [waiting, delayed, dead]) in [(0, [0, 0, 0]), (2, [0, 0, 2]), (5, [2, 1, 2])] {
            let body = json!({ "log": "jobs", "to": to, "dry_run": true });
            let preview = group.post("offsets", body).ok();
            let expected = json!({ "waiting": waiting, "delayed": delayed, "dead": dead });
            assert_eq!(preview["partitions"][0]["discarded"], expected, "{to}");
        }
        let reset = cluster.run(&["group", "reset", "g", "--log=jobs", "--to-offset=2"]);
        assert!(reset.contains("0 waiting, 0 delayed and 2 dead records"), "{reset}");
        let deletion = cluster.run(&["group", "delete", "g"]);
        assert!(deletion.contains("4 waiting, 0 delayed and 0 dead records"), "{deletion}");
    });
}
