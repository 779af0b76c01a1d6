//! Workers over HTTP while nodes are paused or dead.

use super::group::{Group, STATE_LOG, values};
use super::jobs::{create_unreplicated, produce_to};
use pyralog_simulated::*;
use serde_json::json;
use std::thread;
use std::time::Duration;

#[test]
fn an_acceptance_waits_for_its_commit() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let host = create_unreplicated(&cluster, 1).leader();
        cluster.produce("jobs", ["a"]);
        let group = Group::of(&cluster).create(&[]).at(&host);
        cluster.log(STATE_LOG).wait_in_sync();
        let jobs = group.take();
        let others = Vec::from_iter(cluster.pyramids().into_iter().filter(|name| *name != host));
        others.iter().for_each(|name| cluster.pause(name));
        let accepting = thread::spawn(move || group.end("accept", &jobs));
        advance(2 * SECOND);
        assert!(!accepting.is_finished());
        others.iter().for_each(|name| cluster.resume(name));
        accepting.join().unwrap();
    });
}

#[test]
fn a_paused_node_stops_no_work_in_other_partitions() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let paused = create_unreplicated(&cluster, 3).leader();
        cluster.log("copied").create_with(&[], json!({ "partitions": 3, "replication_factor": 3 }));
        let group = Group::of(&cluster).create(&["--log=jobs"]);
        let mut client = cluster.kafka_at(&paused);
        assert!(!client.leaders("copied").unwrap().contains(&None));
        produce_to(&cluster, 1, &["a"; 10]);
        cluster.log(STATE_LOG).wait_in_sync();
        cluster.pause(&paused);
        let down = || {
            let nodes = cluster.get("/v1/nodes");
            let down = nodes["nodes"].items().iter().filter(|node| node["up"] == false);
            Vec::from_iter(down.map(|node| node["name"].text().to_owned()))
        };
        eventually("the silence", down, |names| *names == [paused.as_str()]);
        group.accept(1);
        // A take that asked the paused node would wait for 5 s, and so would each second one.
        let began = elapsed();
        for _ in 0..9 {
            assert_eq!(group.take_up_to(1, Duration::ZERO).len(), 1);
        }
        assert!(elapsed() - began < 5 * SECOND);
        assert_eq!(group.try_take(1, Duration::ZERO).error_code(), Some("unavailable"));

        // A share consumer drops its acknowledgements when it hears that a partition has no leader.
        cluster.resume(&paused);
        for _ in 0..20 {
            advance(20 * MILLISECOND);
            assert!(!client.leaders("copied").unwrap().contains(&None));
        }
    });
}

#[test]
fn an_unknown_outcome_outranks_other_errors() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(2).start();
        let log = create_unreplicated(&cluster, 2);
        let group = Group::of(&cluster).create(&["--lock=1h"]).at(&log.leader());
        let mut jobs = Vec::new();
        for (partition, value) in [(0, "a"), (1, "b")] {
            produce_to(&cluster, partition, &[value]);
            jobs.extend(group.take_waiting());
        }
        assert_eq!(values(&jobs), ["a", "b"]);
        group.end("accept", &jobs[..1]);
        group.end("renew", &jobs[1..]);

        // The first receipt has lost its lock. The paused node may still execute the second one.
        let other = log.leader_of(1);
        cluster.pause(&other);
        let response = group.try_end("accept", &jobs);
        assert_eq!(response.error_code(), Some("timeout"));
        assert_eq!(response.documents[0]["failed"].items().len(), 2);
        cluster.kill(&other);
        let accept = || group.try_end("accept", &jobs);
        eventually("a refusal", accept, |response| response.error_code() == Some("unavailable"));
    });
}

#[test]
fn a_retry_of_some_partitions_says_so() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = create_unreplicated(&cluster, 2);
        let group = Group::of(&cluster).create(&["--dead-letters=dead"]);
        produce_to(&cluster, 0, &["a"]);
        produce_to(&cluster, 1, &["a"]);
        group.work("reject", 2);
        group.wait_for([("dead", 2)]);
        cluster.log(STATE_LOG).wait_in_sync();
        cluster.kill(&log.leader());
        let response = group.post("retry", json!({}));
        assert_eq!(response.error_code(), Some("timeout"));
        let message = response.error().unwrap()["message"].text();
        assert!(message.contains("offered again: 1"), "{message}");
    });
}
