//! Keys whose records are in several partitions, because the log has got more of them or its producers disagree.

use pyralog_simulated::*;
use serde_json::{Value, json};

const KEYS: usize = 20;
const QUICK_COMPACTION: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("segment.ms", "1000"),
    ("delete.retention.ms", "1000"),
    ("max.compaction.lag.ms", "1000"),
];

/// Appends a record with these fields for each key.
fn write_keys(log: &Log, mut fields: Value) {
    let lines = (0..KEYS).map(|number| {
        fields["key"] = json!(format!("user{number}"));
        format!("{fields}\n")
    });
    let path = format!("{}/records", log.path());
    let response = log.cluster.exchange_http("pyramid-1", "POST", &path, "", Some(lines.collect()));
    assert_eq!(response.unwrap().status, 200);
}

/// The values of the keys that exist. Lookups and the view `latest` must agree.
#[track_caller]
fn values(log: &Log) -> Vec<String> {
    let found = Vec::from_iter((0..KEYS).filter_map(|number| log.value(&format!("user{number}"))));
    let query = format!("SELECT text(_value) FROM latest.{} WHERE _key <> 'other'", log.name);
    assert_eq!(log.cluster.sql(&query), found);
    found
}

/// Lets compaction run in both partitions until their tombstones have expired.
fn compact(log: &Log) {
    for _ in 0..6 {
        for partition in 0..2 {
            let other = json!({ "key": "other", "value": "x", "partition": partition });
            log.cluster.request_retrying("POST", &format!("{}/records", log.path()), other).ok();
        }
        advance(11 * SECOND);
    }
}

#[test]
fn the_last_append_of_a_key_wins_whatever_its_timestamp() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(2).start();
        let log = cluster.log("orders").create(&[]);
        write_keys(&log, json!({ "value": "old" }));
        cluster.run(&["log", "alter", "orders", "--partitions=2"]);
        advance(SECOND);
        write_keys(&log, json!({ "value": "new", "timestamp": now_ms() - 60_000 }));
        assert_eq!(values(&log), ["new"; KEYS]);
    });
}

/// After a quick restart, the ids of a node begin ahead of the time.
#[test]
fn the_last_append_of_a_key_wins_just_after_a_restart() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(2).start();
        let log = cluster.log("orders").create_with(&[], json!({ "partitions": 2 }));
        let write = |partition: usize, value: &str| {
            let record = json!({ "key": "a", "value": value, "partition": partition });
            cluster.request_retrying("POST", "/v1/logs/orders/records", record).ok();
        };
        let restarted = log.leader_of(0);
        assert_ne!(restarted, log.leader_of(1));
        write(0, "first");
        cluster.kill(&restarted);
        cluster.start(&restarted);
        write(0, "old");
        advance(100 * MILLISECOND);
        write(1, "new");
        assert_eq!(log.value("a").as_deref(), Some("new"));
        assert_eq!(cluster.sql("SELECT text(_value) FROM latest.orders"), ["new"]);
    });
}

#[test]
fn a_compacted_log_with_records_gets_no_more_partitions() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let log = cluster.log("profiles").create(&QUICK_COMPACTION);
        cluster.run(&["log", "alter", "profiles", "--partitions=2"]);
        write_keys(&log, json!({ "value": "private" }));
        let refusal = cluster.refused(&["log", "alter", "profiles", "--partitions=3"]);
        assert!(refusal.contains("is compacted and has records"), "{refusal}");

        let plain = cluster.log("plain").create(&[]);
        write_keys(&plain, json!({ "value": "private" }));
        let both = ["log", "alter", "plain", "--partitions=2", "--set=cleanup.policy=compact"];
        assert!(cluster.refused(&both).contains("is compacted and has records"));
        assert!(!plain.describe().to_string().contains("\"compact\""));
    });
}

#[test]
fn a_deleted_key_stays_deleted_if_compaction_begins_after_partitions_were_added() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let log = cluster.log("profiles").create(&[]);
        write_keys(&log, json!({ "value": "private" }));
        cluster.run(&["log", "alter", "profiles", "--partitions=2"]);
        log.alter(&QUICK_COMPACTION);
        advance(SECOND);
        write_keys(&log, json!({ "value": null }));
        compact(&log);
        assert!(cluster.metric("pyralog_compacted_records_total") > 0.0);
        assert_eq!(values(&log), [""; 0]);
    });
}

/// As with a librdkafka client and HTTP, whose default partitioners differ.
#[test]
fn a_tombstone_stays_while_another_partition_has_a_value() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log =
            cluster.log("profiles").create_with(&QUICK_COMPACTION, json!({ "partitions": 2 }));
        let tombstones = || cluster.sql("SELECT count(*) FROM profiles WHERE _value IS NULL");
        write_keys(&log, json!({ "value": "private", "partition": 0 }));
        advance(SECOND);
        write_keys(&log, json!({ "value": null, "partition": 1 }));
        cluster.post(
            "/v1/logs/profiles/records",
            json!({ "key": "unused", "value": null, "partition": 1 }),
        );
        compact(&log);
        assert_eq!((values(&log), tombstones()), (vec![], vec![KEYS.to_string()]));

        note("the other copies have kept them too");
        let leader = log.leader_of(1);
        cluster.kill(&leader);
        advance(20 * SECOND);
        assert_eq!(values(&log), [""; 0]);
        cluster.start(&leader);

        write_keys(&log, json!({ "value": null, "partition": 0 }));
        compact(&log);
        assert_eq!(tombstones(), ["0"]);
    });
}

#[test]
fn a_tombstone_stays_while_another_partition_does_not_answer() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(2).start();
        let fields = json!({ "partitions": 2, "replication_factor": 1 });
        let log = cluster.log("profiles").create_with(&QUICK_COMPACTION, fields);
        write_keys(&log, json!({ "value": "private", "partition": 0 }));
        advance(SECOND);
        write_keys(&log, json!({ "value": null, "partition": 1 }));
        let (away, stays) = (log.leader_of(0), log.leader_of(1));
        cluster.kill(&away);
        for _ in 0..6 {
            let other = json!({ "key": "other", "value": "x", "partition": 1 });
            cluster.post("/v1/logs/profiles/records", other);
            advance(21 * SECOND);
        }
        assert!(cluster.metric_at(&stays, "pyralog_compacted_records_total") > 2.0);
        cluster.start(&away);
        assert_eq!(values(&log), [""; 0]);
    });
}

#[test]
fn a_tombstone_stays_while_an_open_transaction_has_an_earlier_value() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let log =
            cluster.log("profiles").create_with(&QUICK_COMPACTION, json!({ "partitions": 2 }));
        let mut producer = cluster.transactional_producer("slow");
        producer.add_partition("profiles", 0).unwrap();
        let batch = pyralog_tests::batch::encode(&[record("user0", "private")]);
        producer.send_batch("profiles", 0, batch, 1).unwrap();
        write_keys(&log, json!({ "value": null, "partition": 1 }));
        for _ in 0..5 {
            cluster.post(
                "/v1/logs/profiles/records",
                json!({ "key": "other", "value": "x", "partition": 1 }),
            );
            advance(11 * SECOND);
        }
        producer.commit().unwrap();
        advance(SECOND);
        assert_eq!(values(&log), [""; 0]);
        assert_eq!(cluster.sql("SELECT text(_key) FROM profiles WHERE _value IS NULL"), ["user0"]);
    });
}
