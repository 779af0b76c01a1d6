//! Every node shows which copies exist, which one leads, which are missing and how far they are behind.

use pyralog_simulated::simulate;
use pyralog_tests::pyramids::{PYRAMIDS, PyramidProcesses};
use pyralog_tests::{binary, http, wait};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// A new leader is chosen, and a copy is complete again. The machine may be busy.
const EVENTUALLY: Duration = Duration::from_secs(60);
/// The time in which a command must answer, also while a node is down.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(2);

fn create(cluster: &PyramidProcesses, log: &str, copies: u32) {
    let body = json!({ "name": log, "partitions": 3, "replication_factor": copies });
    let created = http::post(cluster.http(0), "/v1/logs", &body).unwrap();
    assert_eq!(created.status, 201, "{}\n{}", created.body, cluster.tails());
}

fn append(cluster: &PyramidProcesses, partition: u32) {
    let path = "/v1/logs/rides/records";
    let body = json!({ "value": "x", "partition": partition });
    let appended = http::post(cluster.http(0), path, &body).unwrap();
    assert_eq!(appended.status, 200, "{}\n{}", appended.body, cluster.tails());
}

fn run(cluster: &PyramidProcesses, at: usize, arguments: &[&str]) -> String {
    let server = format!("--server=http://{}", cluster.http(at));
    let finished = binary::run(arguments.iter().copied().chain([server.as_str()]));
    assert_eq!(finished.code, 0, "{arguments:?}: {}", finished.stderr);
    finished.stdout
}

fn get(cluster: &PyramidProcesses, at: usize, path: &str) -> Value {
    http::get(cluster.http(at), path).unwrap().json().unwrap()
}

/// The value of a metric without labels.
fn metric(cluster: &PyramidProcesses, at: usize, name: &str) -> u64 {
    http::get(cluster.http(at), "/metrics").unwrap().metric(name).unwrap()
}

#[test]
fn people_see_a_missing_copy_and_its_return() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        create(&cluster, "rides", 3);
        create(&cluster, "lone", 1);
        (0..3).for_each(|partition| append(&cluster, partition));
        let begins = |at, sentence: &str| run(&cluster, at, &["status"]).starts_with(sentence);
        let complete = "all 6 partitions have all copies; 3 have only one\n";
        for at in 0..PYRAMIDS {
            assert!(wait::holds(EVENTUALLY, || begins(at, complete)), "{}", cluster.tails());
        }
        let rows = "SELECT node, role, in_sync, end_offset, lag, up FROM sys.replicas \
                WHERE log = 'rides' AND partition = 0 ORDER BY role DESC, node";
        let rows = run(&cluster, 1, &["sql", rows, "-o", "csv"]);
        assert!(rows.lines().nth(1).unwrap().ends_with(",leader,true,1,0,true"), "{rows}");
        assert_eq!(rows.matches(",follower,true,1,0,true").count(), 2, "{rows}");
        let led = |metric_at: &[usize]| -> u64 {
            metric_at.iter().map(|at| metric(&cluster, *at, "pyralog_partitions_led")).sum()
        };
        assert_eq!(led(&[0, 1, 2]), 6);

        cluster.kill(2).unwrap();
        let lone = get(&cluster, 0, "/v1/logs/lone");
        let is_lost = |partition: &&Value| partition["replicas"][0]["node"] == "pyramid-3";
        let lost = lone["partitions"].as_array().unwrap().iter().find(is_lost).unwrap();
        assert_eq!((&lost["leader"], &lost["replicas"][0]["up"]), (&Value::Null, &json!(false)));
        let expect = format!(
            "1 partition has no leader and can be neither written nor read:\n  lone/{}\n\
         4 of 6 partitions lack a copy\n  \
         node pyramid-3 is down; writes to 3 partitions go on, 1 without a leader\n",
            lost["partition"]
        );
        for at in 0..2 {
            let says_so = || run(&cluster, at, &["status"]).starts_with(&expect);
            let shown = || run(&cluster, at, &["status"]);
            assert!(wait::holds(EVENTUALLY, says_so), "{}\n{}", shown(), cluster.tails());
            let begun = Instant::now();
            let log = get(&cluster, at, "/v1/logs/rides");
            assert!(begun.elapsed() < COMMAND_TIMEOUT, "{:?}", begun.elapsed());
            let partitions = log["partitions"].as_array().unwrap();
            let leaders: BTreeSet<_> = partitions.iter().map(|p| p["leader"].as_str()).collect();
            assert!(leaders.is_subset(&[Some("pyramid-1"), Some("pyramid-2")].into()), "{log}");
            assert_eq!(metric(&cluster, at, "pyralog_partitions_without_leader"), 1);
        }
        let sum = |name: &str| metric(&cluster, 0, name) + metric(&cluster, 1, name);
        assert_eq!(sum("pyralog_partitions_led"), 5);
        assert_eq!(sum("pyralog_partitions_under_replicated"), 3);
        assert!(sum("pyralog_leader_changes_total") >= 3);
        let leaders = "SELECT count(leader), count(*) FROM sys.partitions";
        assert!(run(&cluster, 0, &["sql", leaders, "-o", "csv"]).ends_with("\n5,6\n"));
        let copies = run(&cluster, 0, &["log", "describe", "rides"]);
        assert_eq!(copies.matches("down").count(), 3, "{copies}");

        // The copy that returns lacks these records at first.
        (0..3).for_each(|partition| append(&cluster, partition));
        cluster.restart(2).unwrap();
        for at in 0..PYRAMIDS {
            let is_complete = || run(&cluster, at, &["status"]).starts_with(complete);
            let shown = || run(&cluster, at, &["status"]);
            assert!(wait::holds(EVENTUALLY, is_complete), "{}\n{}", shown(), cluster.tails());
        }
        let log = get(&cluster, 2, "/v1/logs/rides");
        let replicas = log["partitions"].as_array().unwrap().iter();
        let replicas: Vec<&Value> =
            replicas.flat_map(|p| p["replicas"].as_array().unwrap()).collect();
        assert_eq!(replicas.len(), 9);
        for replica in replicas {
            assert_eq!((&replica["end"], &replica["lag"]), (&json!(2), &json!(0)), "{log}");
        }
        assert_eq!(metric(&cluster, 2, "pyralog_replica_lag_records"), 0);
    });
}
