//! Other nodes take over the partitions and the planning of a node that has failed.

use super::nodes_of;
use pyralog_simulated::*;
use regex::Regex;
use serde_json::Value;
use std::collections::BTreeSet;

/// With the slow heartbeats of an idle cluster alone, a failover would take about 2.5 s.
#[test]
fn an_idle_cluster_notices_a_silent_node() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(5).start();
        let log = cluster.log("orders").create(&[]);
        for _ in 0..3 {
            advance(12 * SECOND);
            let leader = log.leader();
            let others = Vec::from_iter(nodes_of(&log).into_iter().filter(|node| *node != leader));
            let addresses =
                Vec::from_iter(others.iter().map(|node| Some(cluster.node(node).kafka())));
            cluster.pause(&leader);
            let (began, mut client) = (elapsed(), cluster.kafka_at(&others[0]));
            while !addresses.contains(&client.leaders("orders").unwrap()[0])
                && elapsed() < began + PATIENCE
            {
                advance(20 * MILLISECOND);
            }
            let time = elapsed() - began;
            assert!(time < 1_500 * MILLISECOND, "the failover took {time:?}");
            cluster.resume(&leader);
            log.wait_in_sync();
        }
    });
}

#[test]
fn a_new_planner_continues_the_wait_for_a_repair() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        cluster.log("orders").create(&[]);
        let path = "/v1/cluster/planner";
        let first = eventually("a planner", || cluster.get(path)["node"].clone(), Value::is_string);
        cluster.kill(cluster.pyramids().iter().find(|node| first != **node).unwrap());
        advance(15 * SECOND);
        cluster.kill(first.text());
        let planner = || cluster.request_retrying("GET", path, Value::Null).ok();
        eventually("the next planner", planner, |planner| planner["node"] == cluster.running()[0]);
        // A planner that began again would count the same time for both nodes.
        let silence = Regex::new(r#"has not answered for [^;,"]+"#).unwrap();
        let silences = || {
            let report = planner().to_string();
            BTreeSet::from_iter(silence.find_iter(&report).map(|found| found.as_str().to_owned()))
        };
        eventually("the earlier silence", silences, |silences| silences.len() == 2);
    });
}
