//! Reads of a whole log at a node that does not know all of its partitions, or that began before some were added.

use super::{change_link, hold_directory, move_to, nodes_of, start_outdated};
use crate::analytics::session::Session;
use pyralog_simulated::*;
use pyralog_tests::binary::FinishedCommand;
use pyralog_tests::http;
use serde_json::{Value, json};

const COUNT: &str = "SELECT count(*) AS n FROM rides";
/// Commands that read all partitions, and a part of their output once `append` has written to partition 1.
const READS: [(&[&str], &str); 5] = [
    (&["sql", COUNT, "-o", "csv"], "n\n1\n"),
    (&["sql", "SELECT text(_value) FROM rides WHERE _partition = 1", "-o", "csv"], "new"),
    (&["get", "rides", "cab"], "new"),
    (&["consume", "rides", "--until-end"], "new"),
    (
        &["group", "reset", "billing", "--log=rides", "--to-latest", "-o", "json"],
        r#""partition":1"#,
    ),
];

fn run_at(cluster: &Cluster, node: &str, arguments: &[&str]) -> FinishedCommand {
    cluster.try_run(&[arguments, &["--server", &cluster.url(node)]].concat())
}

fn add_partition(cluster: &Cluster, node: &str) -> FinishedCommand {
    run_at(cluster, node, &["log", "alter", "rides", "--partitions=2"])
}

fn append(cluster: &Cluster, node: &str, partition: u32) -> ApiResponse {
    let record = json!({ "key": "cab", "value": "new", "partition": partition });
    cluster.request_at(node, "POST", "/v1/logs/rides/records", record)
}

#[track_caller]
fn assert_output(command: FinishedCommand, part: &str) {
    let output = command.stdout.replace(' ', "");
    assert!(command.code == 0 && output.contains(part), "{command:?}");
}

#[track_caller]
fn assert_refusal(command: FinishedCommand, cause: &str) {
    assert!(command.code != 0 && command.stderr.contains(cause), "{command:?}");
}

/// Starts two Pyramids, and creates a log whose only copy is on the first one.
fn start_with_single_copy() -> (Cluster, Log) {
    let cluster = Cluster::plan().pyramids(2).start();
    let log = cluster.log("rides").create_with(&[], json!({ "replication_factor": 1 }));
    move_to(&log, "pyramid-1");
    eventually("the move", || nodes_of(&log), |nodes| *nodes == ["pyramid-1"]);
    (cluster, log)
}

#[test]
fn a_node_without_obelisks_reads_the_first_record_of_an_added_partition() {
    simulate(|| {
        let (cluster, _) = &start_with_single_copy();
        let (leader, cut_off) = ("pyramid-1", "pyramid-2");
        // The node must not get the new partition, because then it would know it.
        cluster.run(&["node", "drain", cut_off]);
        change_link(cluster, Network::cut, cut_off, OBELISK);
        std::thread::scope(|scope| {
            scope.spawn(|| assert_output(add_partition(cluster, leader), ""));
            while append(cluster, leader, 1).error().is_some() {
                advance(MILLISECOND);
            }
            for (read, part) in &READS[..4] {
                scope.spawn(move || assert_output(run_at(cluster, cut_off, read), part));
            }
        });
    });
}

#[test]
fn an_outdated_node_refuses_to_read_a_part_of_a_log() {
    simulate(|| {
        let (cluster, _) = &start_with_single_copy();
        cluster.run(READS[4].0);
        cluster.stop("pyramid-2");
        assert_output(add_partition(cluster, "pyramid-1"), "");
        append(cluster, "pyramid-1", 1).ok();
        cluster.kill(OBELISK);
        let outdated = start_outdated(cluster, "pyramid-2");
        let cause = "has not learned of the added partitions";
        for (read, _) in READS {
            assert_refusal(run_at(cluster, "pyramid-2", read), cause);
        }
        let page = || cluster.request_at("pyramid-2", "GET", "/v1/logs/rides/page", Value::Null);
        assert_eq!(page().error_code(), Some("unavailable"));
        let known = format!("{COUNT} WHERE _partition < 1");
        assert_output(run_at(cluster, "pyramid-2", &["sql", &known, "-o", "csv"]), "n\n0\n");

        outdated.release();
        for (read, part) in READS {
            assert_output(run_at(cluster, "pyramid-2", read), part);
        }
        assert_eq!(page().ok()["records"].items().len(), 1);
    });
}

#[test]
fn a_partition_takes_no_record_that_readers_could_miss() {
    simulate(|| {
        let (cluster, _) = &start_with_single_copy();
        let outdated = hold_directory(cluster, "pyramid-1");
        assert_refusal(add_partition(cluster, "pyramid-2"), "the change is made, but");
        let refused = append(cluster, "pyramid-2", 1);
        assert_eq!(refused.error_code(), Some("unavailable"), "{:?}", refused.error());
        outdated.release();
        append(cluster, "pyramid-2", 1).ok();
        assert_eq!(cluster.sql(COUNT), ["1"]);

        // The cluster finishes the announcement by itself.
        advance(10 * SECOND);
        cluster.kill("pyramid-1");
        cluster.stop("pyramid-2");
        cluster.start("pyramid-2");
        append(cluster, "pyramid-2", 1).ok();
    });
}

#[test]
fn an_outdated_leader_learns_the_number_from_the_other_copies() {
    simulate(|| {
        let cluster = &Cluster::plan().pyramids(3).start();
        let log = cluster.log("rides").create(&[]);
        let [leader, next, _] = &nodes_of(&log).try_into().unwrap();
        cluster.stop(next);
        assert_output(add_partition(cluster, leader), "");
        append(cluster, leader, 1).ok();
        cluster.kill(OBELISK);
        let outdated = start_outdated(cluster, next);
        advance(10 * SECOND);
        cluster.kill(leader);
        advance(5 * SECOND);
        assert_eq!(log.leader(), *next);
        let (count, rows) = READS[0];
        assert_refusal(run_at(cluster, next, count), "has not learned of the added partitions");
        outdated.release();
        assert_output(run_at(cluster, next, count), rows);
    });
}

#[test]
fn announced_partitions_work_without_the_first_one() {
    simulate(|| {
        let (cluster, log) = &start_with_single_copy();
        assert_output(add_partition(cluster, "pyramid-2"), "");
        assert_eq!(log.leader_of(1), "pyramid-2");
        cluster.kill("pyramid-1");
        let third = run_at(cluster, "pyramid-2", &["log", "alter", "rides", "--partitions=3"]);
        assert_refusal(third, "only while partition 0");
        append(cluster, "pyramid-2", 1).ok();
        let count = |filter| {
            run_at(cluster, "pyramid-2", &["sql", &format!("{COUNT} WHERE {filter}"), "-o", "csv"])
        };
        assert_output(count("_partition <> 0"), "n\n1\n");
        cluster.kill(OBELISK);
        assert_output(count("_partition = 1"), "n\n1\n");
        for filter in ["_partition <> 0", "_partition IN (1, 7)", "_partition > 9"] {
            assert_refusal(count(filter), "how many partitions the log has");
        }
    });
}

#[test]
fn two_copies_serve_queries_after_a_failover_without_obelisks() {
    simulate(|| {
        let cluster = &Cluster::plan().pyramids(3).start();
        let log = cluster.log("rides").create_with(&[], json!({ "replication_factor": 2 }));
        // The planner adds a witness.
        advance(30 * SECOND);
        let [leader, next] = &nodes_of(&log).try_into().unwrap();
        append(cluster, leader, 0).ok();
        cluster.kill(OBELISK);
        cluster.kill(leader);
        assert_output(run_at(cluster, next, READS[0].0), READS[0].1);
    });
}

#[test]
fn a_waiting_consumer_reads_added_partitions() {
    simulate(|| {
        let (cluster, _) = &start_with_single_copy();
        let path = "/v1/logs/rides/records?from=end&limit=2";
        let mut stream = cluster.send_http("pyramid-1", "GET", path, "", None).unwrap();
        advance(SECOND);
        assert_output(add_partition(cluster, "pyramid-2"), "");
        for partition in [1, 0] {
            append(cluster, "pyramid-2", partition).ok();
        }
        let records = http::receive(&mut stream).unwrap().body;
        assert!(
            records.contains(r#""partition":1"#) && records.contains(r#""partition":0"#),
            "{records}"
        );
    });
}

#[test]
fn the_next_page_has_the_first_records_of_added_partitions() {
    simulate(|| {
        let (cluster, _) = &start_with_single_copy();
        append(cluster, "pyramid-1", 0).ok();
        let first = cluster.get("/v1/logs/rides/page");
        assert_output(add_partition(cluster, "pyramid-1"), "");
        append(cluster, "pyramid-1", 1).ok();
        let next = cluster.get(&format!("/v1/logs/rides/page?from={}", first["end"].text()));
        let [record] = next["records"].items() else { panic!("{next}") };
        assert_eq!(record["partition"], 1);
    });
}

#[test]
fn simultaneous_changes_of_a_log_all_take_effect() {
    simulate(|| {
        let cluster = &Cluster::plan().pyramids(3).start();
        let log = cluster.log("rides").create(&[]);
        disks().set_sync_delay(&cluster.data_dir(OBELISK), 100 * MILLISECOND);
        let changes = ["--set=retention.ms=7654321", "--set=segment.ms=1234567", "--partitions=2"];
        std::thread::scope(|scope| {
            for (node, change) in cluster.pyramids().into_iter().zip(changes) {
                scope.spawn(move || {
                    assert_output(run_at(cluster, &node, &["log", "alter", "rides", change]), "")
                });
            }
        });
        let described = log.describe().to_string();
        assert!(described.contains("7654321") && described.contains("1234567"), "{described}");
        assert!(!described.contains("revision") && !described.contains("announced"), "{described}");
    });
}

#[test]
fn simultaneous_changes_of_settings_take_effect_without_raising_the_level() {
    simulate(|| {
        let cluster = &Cluster::plan().pyramids(3).set("feature_level_max", 7).start();
        let log = cluster.log("rides").create(&[]);
        disks().set_sync_delay(&cluster.data_dir(OBELISK), 100 * MILLISECOND);
        let changes = ["retention.ms=7654321", "segment.ms=1234567", "retention.bytes=987654321"];
        std::thread::scope(|scope| {
            for (node, change) in cluster.pyramids().into_iter().zip(changes) {
                let command = ["log", "alter", "rides", "--set", change];
                scope.spawn(move || assert_output(run_at(cluster, &node, &command), ""));
            }
        });
        let described = log.describe().to_string();
        for value in ["7654321", "1234567", "987654321"] {
            assert!(described.contains(&format!("\"{value}\"")), "{described}");
        }
        assert!(!cluster.run(&["lease", "list"]).contains("pyralog.changes"));
    });
}

#[test]
fn a_description_is_current_or_says_that_it_may_not_be() {
    simulate(|| {
        let (cluster, _) = &start_with_single_copy();
        let setting =
            "SELECT value FROM sys.log_settings WHERE log = 'rides' AND key = 'retention.ms'";
        let reads = [&["log", "describe", "rides", "-o", "json"][..], &["sql", setting]];
        let outdated = hold_directory(cluster, "pyramid-2");
        let change = ["log", "alter", "rides", "--set=retention.ms=7654321"];
        assert_output(run_at(cluster, "pyramid-1", &change), "");
        for read in reads.into_iter().chain([&["log", "list"][..]]) {
            let ended = run_at(cluster, "pyramid-2", read);
            assert_eq!(ended.code, 0, "{ended:?}");
            assert!((ended.stdout + &ended.stderr).contains("may have changed"), "{read:?}");
        }
        std::thread::scope(|scope| {
            for read in reads {
                scope.spawn(move || assert_output(run_at(cluster, "pyramid-2", read), "7654321"));
            }
            advance(300 * MILLISECOND);
            outdated.release();
        });
    });
}

#[test]
fn the_larger_of_two_simultaneous_additions_succeeds() {
    simulate(|| {
        let (cluster, log) = &start_with_single_copy();
        disks().set_sync_delay(&cluster.data_dir(OBELISK), 100 * MILLISECOND);
        std::thread::scope(|scope| {
            scope.spawn(|| add_partition(cluster, "pyramid-1"));
            advance(50 * MILLISECOND);
            assert_output(
                run_at(cluster, "pyramid-2", &["log", "alter", "rides", "--partitions=5"]),
                "",
            );
        });
        assert_eq!(log.partitions().len(), 5);
        let missing = cluster.refused(&["consume", "rides", "--partition=5"]);
        assert!(missing.contains("0 to 4") && !missing.contains("log create"), "{missing}");
    });
}

#[test]
fn the_snapshot_of_a_transaction_has_the_partitions_that_its_node_has_missed() {
    simulate(|| {
        let (cluster, _) = &start_with_single_copy();
        cluster.stop("pyramid-2");
        assert_output(add_partition(cluster, "pyramid-1"), "");
        append(cluster, "pyramid-1", 1).ok();
        cluster.kill(OBELISK);
        let outdated = start_outdated(cluster, "pyramid-2");
        let mut session = Session::open(cluster, "pyramid-2");
        session.rows("BEGIN ISOLATION LEVEL REPEATABLE READ");
        std::thread::scope(|scope| {
            scope.spawn(|| assert_eq!(session.rows(COUNT), ["1"]));
            advance(SECOND);
            outdated.release();
        });
    });
}
