//! A key is in several partitions with different leaders. Readers get the last append, or an error.

use super::change_link;
use pyralog_simulated::*;
use serde_json::json;

const PARTITIONS: usize = 3;

fn spread_log(cluster: &Cluster) -> Log {
    let log = cluster
        .log("prices")
        .create_with(&[], json!({ "partitions": PARTITIONS, "replication_factor": 1 }));
    let leaders =
        std::collections::BTreeSet::from_iter((0..PARTITIONS).map(|it| log.leader_of(it)));
    assert_eq!(leaders.len(), PARTITIONS);
    log
}

/// Appends to each partition after each other one. The timestamps would give the opposite order.
#[track_caller]
fn assert_last_append_wins(log: &Log) {
    for partition in [0, 1, 2, 0, 2, 1, 0] {
        advance(20 * MILLISECOND);
        let passed_ms = elapsed().as_millis() as i64;
        let (value, timestamp) = (passed_ms.to_string(), 1_800_000_000_000 - passed_ms);
        let record =
            json!({ "key": "tea", "value": value, "partition": partition, "timestamp": timestamp });
        log.cluster.request_retrying("POST", "/v1/logs/prices/records", record).ok();
        assert_eq!(log.value("tea"), Some(value), "partition {partition}");
    }
}

#[track_caller]
fn write(log: &Log, partition: usize, value: Option<&str>, ahead_ms: i64) {
    let timestamp = now_ms() + ahead_ms;
    let record =
        json!({ "key": "tea", "value": value, "partition": partition, "timestamp": timestamp });
    log.cluster.request_retrying("POST", "/v1/logs/prices/records", record).ok();
}

/// All ways to read the key at all nodes have this result, or fail with this cause.
#[track_caller]
fn assert_read(cluster: &Cluster, expected: Result<&str, &str>) {
    for node in cluster.running() {
        let server = format!("--server={}", cluster.url(&node));
        for words in [
            &["get", &server, "prices", "tea"][..],
            &["sql", &server, "-o", "csv", "SELECT text(_value) FROM latest.prices"],
            &[
                "sql",
                &server,
                "-o",
                "csv",
                "SELECT text(_value) FROM latest.prices WHERE _key = 'tea'",
            ],
        ] {
            match expected {
                Ok(value) => {
                    assert_eq!(cluster.run(words).lines().last(), Some(value), "{words:?}")
                }
                Err(cause) => {
                    let refusal = cluster.refused(words);
                    let parts = ["key-order-unknown", "\"tea\"", "'prices'", cause];
                    assert!(parts.iter().all(|part| refusal.contains(part)), "{refusal}");
                }
            }
        }
    }
}

fn restart(cluster: &Cluster, node: &str) {
    cluster.kill(node);
    cluster.start(node);
}

#[test]
fn all_leaders_follow_a_step_of_the_clock_together() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = spread_log(&cluster);
        advance(10 * SECOND);
        step_wall_clock(30_000);
        while elapsed() < 25 * SECOND {
            assert_last_append_wins(&log);
        }
        // Only the lease of this node is extended before the next append.
        step_wall_clock(30_000);
        restart(&cluster, "pyramid-2");
        assert_last_append_wins(&log);
    });
}

#[test]
fn a_leader_without_obelisks_learns_of_a_step_from_its_neighbours() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = spread_log(&cluster);
        change_link(&cluster, Network::cut, "pyramid-3", OBELISK);
        advance(5 * SECOND);
        step_wall_clock(30_000);
        let end = elapsed() + 10 * SECOND;
        while elapsed() < end {
            assert_last_append_wins(&log);
        }
        restart(&cluster, "pyramid-2");
        assert_last_append_wins(&log);
    });
}

#[test]
fn a_step_past_the_end_of_the_leases_leaves_no_record_without_an_id() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = spread_log(&cluster);
        // An Obelisk follows a large step at once if it learns of it at its start.
        step_wall_clock(7_200_000);
        restart(&cluster, OBELISK);
        restart(&cluster, "pyramid-2");
        assert_last_append_wins(&log);
        assert_eq!(cluster.sql("SELECT count(*) - count(_scarab_id) FROM prices"), ["0"]);
    });
}

#[test]
fn a_restarted_leader_keeps_the_time_after_the_obelisk_has_gone_back() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = spread_log(&cluster);
        advance(60 * SECOND);
        step_wall_clock(-40_000);
        restart(&cluster, OBELISK);
        restart(&cluster, "pyramid-2");
        assert_last_append_wins(&log);
    });
}

#[test]
fn the_cluster_follows_a_leader_that_returns_with_later_ids() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = spread_log(&cluster);
        advance(100 * SECOND);
        let partition = (0..PARTITIONS).find(|it| log.leader_of(*it) == "pyramid-3").unwrap();
        let record = json!({ "key": "tea", "value": "old", "partition": partition });
        cluster.post("/v1/logs/prices/records", record);
        cluster.running().iter().for_each(|node| cluster.kill(node));
        cluster.kill(OBELISK);
        step_wall_clock(-100_000);
        cluster.start_with(&[OBELISK, "pyramid-1", "pyramid-2"], &[]);
        advance(40 * SECOND);
        cluster.start("pyramid-3");
        advance(5 * SECOND);
        assert_last_append_wins(&log);
    });
}

#[test]
fn timestamps_decide_while_the_leaders_do_not_compare_their_times() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).set("feature_level_max", 7).start();
        let log = spread_log(&cluster);
        advance(60 * SECOND);
        step_wall_clock(-40_000);
        restart(&cluster, OBELISK);
        restart(&cluster, "pyramid-2");
        for partition in [0, 1, 2, 0, 2, 1, 0] {
            advance(5 * MILLISECOND);
            let value = now_ms().to_string();
            let record = json!({ "key": "tea", "value": value, "partition": partition });
            cluster.request_retrying("POST", "/v1/logs/prices/records", record).ok();
            assert_eq!(log.value("tea"), Some(value), "partition {partition}");
        }
    });
}

#[test]
fn simultaneous_appends_at_two_leaders_have_no_order() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = spread_log(&cluster);
        advance(10 * SECOND);
        let write_both = |values: [Option<&str>; 2]| {
            let record = |at: usize| {
                let timestamp = now_ms() - 1_000 * at as i64;
                json!({ "key": "tea", "value": values[at], "partition": at, "timestamp": timestamp })
            };
            let (path, lines) =
                ("/v1/logs/prices/records", format!("{}\n{}", record(0), record(1)));
            let response = cluster.exchange_http("pyramid-1", "POST", path, "", Some(lines));
            assert_eq!(response.unwrap().status, 200);
            advance(SECOND);
        };
        write_both([Some("one"), Some("other")]);
        assert_read(&cluster, Err("at the same time"));
        assert!(cluster.sql("SELECT * FROM latest.prices WHERE _key = 'milk'").is_empty());
        assert_eq!(cluster.run(&["get", "prices", "tea", "--partition=1"]).trim(), "other");

        log.alter(&[("pyralog.keys.order", "timestamp")]);
        advance(SECOND);
        assert_read(&cluster, Ok("one"));
        log.alter(&[("pyralog.keys.order", "append")]);
        write(&log, 2, Some("again"), -60_000);
        advance(SECOND);
        assert_read(&cluster, Ok("again"));

        write_both([None, None]);
        assert_eq!(log.value("tea"), None);
        assert!(cluster.sql("SELECT * FROM latest.prices").is_empty());
    });
}

/// The node with the newest record also has the one without an id.
#[test]
fn a_record_without_an_id_has_no_order() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(2).start();
        let log = cluster
            .log("prices")
            .create_with(&[], json!({ "partitions": 3, "replication_factor": 1 }));
        let mut pairs = [(0, 1), (0, 2), (1, 2)].into_iter();
        let (one, other) = pairs.find(|it| log.leader_of(it.0) == log.leader_of(it.1)).unwrap();
        write(&log, one, Some("old"), 0);
        log.alter(&[("scarab.ids", "false")]);
        advance(SECOND);
        write(&log, other, Some("new"), -60_000);
        assert_read(&cluster, Err("no Scarab id"));
    });
}

#[test]
fn ids_that_run_ahead_hide_no_later_append() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = spread_log(&cluster);
        advance(10 * SECOND);
        let leader = log.leader_of(0);
        for _ in 0..3 {
            cluster.request_at(&leader, "POST", "/v1/ids", json!({ "count": 1_000_000 })).ok();
        }
        // The second writer does not wait for the acknowledgement of the first.
        let record = json!({ "key": "tea", "value": "old", "partition": 0 }).to_string();
        let _first =
            cluster.send_http(&leader, "POST", "/v1/logs/prices/records", "", Some(record));
        eventually("the first record", || log.value("tea"), Option::is_some);
        advance(20 * MILLISECOND);
        write(&log, 1, Some("new"), 0);
        assert_read(&cluster, Ok("new"));
    });
}

#[test]
fn steady_requests_for_many_ids_let_appends_pass() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = spread_log(&cluster);
        advance(10 * SECOND);
        let (leader, body) = (log.leader_of(0), json!({ "count": 1_000_000 }).to_string());
        let request = |_| cluster.send_http(&leader, "POST", "/v1/ids", "", Some(body.clone()));
        let _requests = Vec::from_iter((0..20).map(request));
        advance(50 * MILLISECOND);
        let began = elapsed();
        write(&log, 0, Some("passes"), 0);
        assert!(elapsed() - began < 200 * MILLISECOND, "{:?}", elapsed() - began);
    });
}

#[test]
fn the_ids_of_a_large_batch_hide_no_later_append() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = spread_log(&cluster);
        log.alter(&[("max.message.bytes", "8000000")]);
        advance(10 * SECOND);
        let mut records = vec![record("", ""); 170_000];
        records.push(record("tea", "old"));
        let (batch, count) = (pyralog_tests::batch::encode(&records), records.len() as i32);
        cluster.producer().send_batch("prices", 0, batch, count).unwrap();
        advance(20 * MILLISECOND);
        write(&log, 1, Some("new"), 0);
        assert_eq!(log.value("tea").as_deref(), Some("new"));
    });
}

#[test]
fn timestamps_must_confirm_ids_from_before_the_upgrade() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).set("feature_level_max", 7).start();
        let log = spread_log(&cluster);
        write(&log, 0, Some("earlier"), 0);
        advance(SECOND);
        write(&log, 1, Some("later"), -60_000);
        assert_read(&cluster, Ok("earlier"));
        let setting = ["log", "alter", "prices", "--set=pyralog.keys.order=id"];
        assert!(cluster.refused(&setting).contains("pyralog.keys.order"));

        cluster.set("feature_level_max", 8);
        cluster.running().iter().for_each(|node| restart(&cluster, node));
        advance(10 * SECOND);
        assert_read(&cluster, Err("do not confirm"));
        write(&log, 2, Some("confirmed"), 0);
        assert_read(&cluster, Ok("confirmed"));
        advance(SECOND);
        write(&log, 1, Some("last"), -60_000);
        cluster.run(&setting);
        advance(SECOND);
        assert_read(&cluster, Ok("last"));
    });
}

#[test]
fn large_values_in_many_partitions_of_another_node_are_found() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(2).start();
        let fields = json!({ "partitions": 8, "replication_factor": 1 });
        let log = cluster.log("prices").create_with(&[("max.message.bytes", "16000000")], fields);
        let (leader, large) = (log.leader_of(0), "x".repeat(13_000_000));
        let batch = pyralog_tests::batch::encode(&[record("tea", &large)]);
        for partition in (0..8).filter(|it| log.leader_of(*it) == leader) {
            cluster.producer().send_batch("prices", partition as i32, batch.clone(), 1).unwrap();
        }
        let partition = (0..8).find(|it| log.leader_of(*it) != leader).unwrap();
        advance(SECOND);
        write(&log, partition, Some("small"), 0);
        let found = cluster.request_at(
            &log.leader_of(partition),
            "GET",
            "/v1/logs/prices/keys/tea",
            json!(null),
        );
        assert_eq!(found.ok()["value"], "small");
    });
}
