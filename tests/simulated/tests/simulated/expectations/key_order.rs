//! A key is in several partitions with different leaders, and the clock of the Obelisks changes.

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
        advance(5 * MILLISECOND);
        let passed_ms = elapsed().as_millis() as i64;
        let (value, timestamp) = (passed_ms.to_string(), 1_800_000_000_000 - passed_ms);
        let record =
            json!({ "key": "tea", "value": value, "partition": partition, "timestamp": timestamp });
        log.cluster.request_retrying("POST", "/v1/logs/prices/records", record).ok();
        assert_eq!(log.value("tea"), Some(value), "partition {partition}");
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
