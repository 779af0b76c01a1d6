//! A key is in several partitions of a log that a mirror has filled.

use super::mirror::{Mirror, bootstrap};
use pyralog_simulated::{Bucket, Cluster, SECOND, TIERED, advance, now_ms, record, simulate};
use pyralog_tests::batch;
use serde_json::json;

const COPIED: &str = "latest timestamp";
const BY_TIMESTAMP: (&str, &str) = ("pyralog.keys.order", "timestamp");

fn write(cluster: &Cluster, log: &str, partition: u32, value: &str, ahead_ms: i64) {
    let timestamp = now_ms() + ahead_ms;
    let record =
        json!({ "key": "ada", "value": value, "partition": partition, "timestamp": timestamp });
    cluster.post(&format!("/v1/logs/{log}/records"), record);
}

#[track_caller]
fn assert_newest(cluster: &Cluster, log: &str, value: &str) {
    assert_eq!(cluster.run(&["get", log, "ada"]).trim(), value);
    assert_eq!(cluster.sql(&format!("SELECT text(_value) FROM latest.{log}")), [value]);
}

#[track_caller]
fn assert_order_is_unknown(cluster: &Cluster, log: &str) {
    let query = format!("SELECT text(_value) FROM latest.{log}");
    for words in [&["get", log, "ada"][..], &["get", log, "ada", "--all"], &["sql", &query]] {
        let refusal = cluster.refused(words);
        assert!(refusal.contains("a mirror has filled the log"), "{refusal}");
    }
}

fn source() -> Cluster {
    let old = Cluster::plan().start();
    old.run(&["log", "create", "orders", "--partitions=3"]);
    write(&old, "orders", 0, COPIED, 600_000);
    old
}

/// The last copied record is not the newest one.
fn copy_older_record(old: &Cluster, new: &Mirror) {
    write(old, "orders", 1, "copied last", -60_000);
    new.wait_for_end("orders/1", 1);
}

#[track_caller]
fn assert_appends_are_newer(new: &Cluster, log: &str) {
    assert_order_is_unknown(new, log);
    for (partition, value, ahead_ms) in [(2, "first", -120_000), (1, "second", -180_000)] {
        write(new, log, partition, value, ahead_ms);
        advance(SECOND);
        assert_newest(new, log, value);
    }
}

#[test]
fn an_append_after_the_promotion_is_newer_than_each_copied_record() {
    simulate(|| {
        let old = source();
        let new = Mirror::start_at_level_7(bootstrap(&old));
        new.upgrade();
        copy_older_record(&old, &new);
        assert_order_is_unknown(&new, "orders");
        new.mirror("promote");
        assert_order_is_unknown(&new, "orders");
        new.mirror("delete");
        new.log("orders").alter(&[("retention.ms", "86400000")]);
        new.restart();
        assert_appends_are_newer(&new, "orders");
    });
}

/// After a quick restart, the ids of a node begin ahead of the time.
#[test]
fn a_promotion_just_after_a_restart_keeps_the_order_of_copied_records() {
    simulate(|| {
        let old = source();
        let new = Mirror::start(bootstrap(&old));
        new.mirror("create");
        new.wait_for_end("orders/0", 1);
        new.kill("pyramid-1");
        new.start_all();
        copy_older_record(&old, &new);
        new.mirror("promote --accept-data-loss");
        assert_appends_are_newer(&new, "orders");
    });
}

#[test]
fn a_log_that_was_promoted_before_the_upgrade_is_known_as_a_copy() {
    simulate(|| {
        let old = source();
        let new = Mirror::start_at_level_7(bootstrap(&old));
        copy_older_record(&old, &new);
        new.mirror("promote");
        new.mirror("delete");
        new.run(&["log", "create", "own", "--partitions=2"]);
        write(&new, "own", 0, "earlier", 0);
        assert_newest(&new, "orders", COPIED);
        new.upgrade();
        assert_order_is_unknown(&new, "orders");
        new.log("orders").alter(&[BY_TIMESTAMP]);
        assert_newest(&new, "orders", COPIED);
        write(&new, "own", 1, "later", 0);
        assert_newest(&new, "own", "later");
    });
}

#[test]
fn an_append_to_the_restored_log_of_a_standby_is_newer_than_each_copied_record() {
    simulate(|| {
        let old = source();
        let new = Mirror::start_as(Cluster::plan().bucket(&Bucket::start()), bootstrap(&old));
        let settings = TIERED.iter().map(|(key, value)| format!(" --set={key}={value}"));
        new.mirror(&format!("create{}", String::from_iter(settings)));
        new.mirror("status --wait");
        copy_older_record(&old, &new);
        new.run(&["backup", "now"]);
        new.run(&["log", "restore", "orders", "--as=again"]);
        assert_appends_are_newer(&new, "again");
    });
}

#[test]
fn a_standby_keeps_the_order_that_was_chosen_for_it() {
    simulate(|| {
        let old = source();
        let new = Mirror::start(bootstrap(&old));
        new.mirror("create");
        new.wait_for_end("orders/0", 1);
        new.log("orders").alter(&[BY_TIMESTAMP]);
        old.log("orders").alter(&[("retention.ms", "86400000")]);
        advance(120 * SECOND);
        copy_older_record(&old, &new);
        assert_newest(&new, "orders", COPIED);
        new.mirror("promote");
        assert_newest(&new, "orders", COPIED);
    });
}

#[test]
fn a_standby_follows_the_timestamps_only_while_its_source_does() {
    simulate(|| {
        let old = source();
        old.log("orders").alter(&[BY_TIMESTAMP]);
        let new = Mirror::start(bootstrap(&old));
        new.mirror("create");
        new.wait_for_end("orders/0", 1);
        copy_older_record(&old, &new);
        assert_newest(&new, "orders", COPIED);
        old.log("orders").alter(&[(BY_TIMESTAMP.0, "id")]);
        advance(20 * SECOND);
        assert_order_is_unknown(&new, "orders");
        let said = old.run(&["log", "alter", "orders", "--unset", BY_TIMESTAMP.0]);
        assert_eq!(said.trim(), "changed orders: pyralog.keys.order unset");
    });
}

#[test]
fn a_standby_keeps_a_tombstone_that_hides_a_value_in_another_partition() {
    simulate(|| {
        let old = source();
        let tombstone =
            json!({ "key": "ada", "value": null, "partition": 1, "timestamp": now_ms() + 700_000 });
        old.post("/v1/logs/orders/records", tombstone);
        old.log("orders").alter(&[
            BY_TIMESTAMP,
            ("cleanup.policy", "compact"),
            ("segment.ms", "1000"),
        ]);
        let new = Mirror::start(bootstrap(&old));
        new.mirror("create --set=delete.retention.ms=1000 --set=min.cleanable.dirty.ratio=0.01");
        for _ in 0..6 {
            old.post(
                "/v1/logs/orders/records",
                json!({ "key": "bob", "value": "x", "partition": 1 }),
            );
            advance(11 * SECOND);
        }
        assert!(new.metric("pyralog_compacted_records_total") > 2.0);
        assert_eq!(new.log("orders").value("ada"), None);
    });
}

#[test]
fn a_standby_keeps_its_tombstones_until_it_has_all_earlier_records() {
    simulate(|| {
        let old = Cluster::plan().start();
        let settings =
            [("cleanup.policy", "compact"), ("delete.retention.ms", "15000"), BY_TIMESTAMP];
        old.log("orders").create_with(&settings, json!({ "partitions": 2 }));
        let mut producer = old.transactional_producer("slow");
        producer.add_partition("orders", 0).unwrap();
        producer.send_batch("orders", 0, batch::encode(&[record("bob", "open")]), 1).unwrap();
        write(&old, "orders", 0, "behind the transaction", -1_000);
        for key in ["ada", "unused"] {
            old.post(
                "/v1/logs/orders/records",
                json!({ "key": key, "value": null, "partition": 1 }),
            );
        }
        let new = Mirror::start(bootstrap(&old));
        new.mirror("create --set=segment.ms=1000 --set=min.cleanable.dirty.ratio=0.01");
        let compact = || {
            for _ in 0..5 {
                old.post(
                    "/v1/logs/orders/records",
                    json!({ "key": "eve", "value": "x", "partition": 1 }),
                );
                advance(11 * SECOND);
            }
            new.sql("SELECT text(_key) FROM orders WHERE _value IS NULL")
        };
        assert_eq!(compact(), ["ada", "unused"]);
        producer.abort().unwrap();
        assert_eq!(compact(), ["ada"]);
        assert_eq!(new.log("orders").value("ada"), None);
    });
}
