//! The files for Grafana and Prometheus, and the counters of the charts, agree with `/metrics`.

use pyralog_simulated::{Bucket, Cluster, JsonValue, eventually, simulate};
use pyralog_tests::flights::repository;
use pyralog_tests::http;
use regex::Regex;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;

const PROGRAM: &str = "
(defactor note [text] :durable true
  (receive [:keep new] -> (do (println new) (start-timer :end (minutes 60) :end) (reply 1) (recur new))))
(deftrigger watcher :on :events [record] nil)
";

/// The metrics in the expressions of the dashboard and of the alerts.
fn used_metrics() -> BTreeSet<String> {
    let read = |name| fs::read_to_string(repository().join("bin/package/monitoring").join(name));
    let dashboard: Value = serde_json::from_str(&read("grafana-dashboard.json").unwrap()).unwrap();
    let targets = dashboard["panels"].items().iter().flat_map(|panel| panel["targets"].items());
    let charts = Vec::from_iter(targets.map(|target| target["expr"].text()));
    let rules = read("prometheus-alerts.yaml").unwrap();
    let alerts =
        Vec::from_iter(rules.lines().filter_map(|line| Some(line.split_once("expr: ")?.1)));
    assert!(!charts.is_empty() && !alerts.is_empty());
    let (name, expressions) =
        (Regex::new(r"(?-u)\b(pyralog|process)_\w+").unwrap(), [charts, alerts].concat().join(" "));
    name.find_iter(&expressions).map(|found| found.as_str().to_owned()).collect()
}

#[test]
fn the_dashboard_and_the_alerts_use_real_metrics() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(1).bucket(&Bucket::start()).start();
        cluster.log("events").create(&[]);
        cluster.produce("events", vec!["x".repeat(1_000); 7]);
        cluster.run(&["group", "reset", "readers", "--log=events", "--to-earliest"]);
        let file = cluster.folder().join("notes.ba");
        fs::write(&file, PROGRAM).unwrap();
        cluster.run(&["batuta", "deploy", file.to_str().unwrap()]);
        let used = used_metrics();
        let missing = || {
            let text = http::get(cluster.node("pyramid-1").http(), "/metrics").unwrap().body;
            let names =
                BTreeSet::from_iter(text.lines().flat_map(|line| line.split([' ', '{']).next()));
            Vec::from_iter(used.iter().filter(|name| !names.contains(name.as_str())))
        };
        eventually("the metrics", missing, Vec::is_empty);

        let nodes = &cluster.get("/v1/cluster/activity")["nodes"];
        let own = Vec::from_iter(nodes.items().iter().filter(|node| node["here"] == true));
        let [node] = own[..] else { panic!("{nodes}") };
        let activity = &node["activity"];
        assert_eq!(activity["records"], 7);
        assert!(activity["written_bytes"].number() > 7_000, "{activity}");
        assert!(activity["commits"].number() > 0, "{activity}");
        assert!(activity["commit_seconds"].as_f64().unwrap() > 0.0, "{activity}");
    });
}
