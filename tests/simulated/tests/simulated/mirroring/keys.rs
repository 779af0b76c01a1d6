//! An append with an idempotency key is repeated at a promoted standby.

use super::assert_has;
use super::mirror::{Mirror, bootstrap};
use crate::expectations::appends::append;
use pyralog_simulated::{Cluster, JsonValue, SECOND, advance, eventually, simulate};
use serde_json::{Value, json};

const NODE: &str = "pyramid-1";

/// A record for each of the first partitions.
fn lines(partitions: u32, value: &str) -> Vec<String> {
    let line = |number| json!({ "key": "ada", "value": value, "partition": number });
    (0..partitions).map(|number| format!("{}\n", line(number))).collect()
}

fn send(cluster: &Cluster, node: &str, key: &str, lines: &[String]) -> Value {
    append(cluster, node, key, "", &[lines])
}

#[test]
fn a_repeat_at_any_node_of_a_standby_gets_the_first_offsets() {
    simulate(|| {
        let old = Cluster::plan().start();
        old.run(&["log", "create", "orders", "--partitions=2"]);
        let unplaced = Vec::from_iter(
            (0..9).map(|it| format!("{}\n", json!({ "key": it.to_string(), "value": "x" }))),
        );
        send(&old, NODE, "first", &lines(2, "earlier"));
        let stored = send(&old, NODE, "order-1", &unplaced);
        let new = Mirror::start_as(Cluster::plan().pyramids(3), bootstrap(&old));
        new.mirror("create");
        new.mirror("status --wait");
        new.mirror("promote");
        new.run(&["log", "alter", "orders", "--partitions=3"]);
        new.pyramids().iter().for_each(|node| new.kill(node));
        new.start_all();
        for node in new.pyramids() {
            assert_eq!(send(&new, &node, "order-1", &unplaced), stored);
            let other = send(&new, &node, "first", &lines(2, "another"));
            assert_has(other["error"]["message"].text(), "used for other records");
        }
        assert_eq!(new.sql("SELECT count(*) FROM orders"), ["11"]);
    });
}

#[test]
fn a_repeat_adds_the_part_that_the_standby_lacks() {
    simulate(|| {
        let old = Cluster::plan().start();
        old.run(&["log", "create", "orders", "--partitions=2"]);
        let new = Mirror::start(bootstrap(&old));
        new.mirror("create");
        // Only one batch of the request reaches the source.
        append(&old, NODE, "order-1", "partitions=2&batch_bytes=1000", &[&lines(2, "paid")[1..]]);
        new.wait_for_end("orders/1", 1);
        old.destroy();
        new.mirror("promote --accept-data-loss");
        let other = send(&new, NODE, "order-1", &lines(2, "another"));
        assert_has(other["error"]["message"].text(), "used for other records");
        for _ in 0..2 {
            assert_eq!(send(&new, NODE, "order-1", &lines(2, "paid"))["records"], 2);
        }
        assert_eq!(new.sql("SELECT _partition FROM orders ORDER BY 1"), ["0", "1"]);
    });
}

#[test]
fn a_repeat_names_the_partitions_that_the_standby_lacks() {
    simulate(|| {
        let old = Cluster::plan().start();
        old.log("orders").create(&[]);
        let new = Mirror::start(bootstrap(&old));
        new.mirror("create");
        new.mirror("status --wait");
        old.run(&["log", "alter", "orders", "--partitions=2"]);
        send(&old, NODE, "order-1", &lines(2, "paid"));
        new.wait_for_end("orders/0", 1);
        old.destroy();
        new.mirror("promote --accept-data-loss");
        let refused = send(&new, NODE, "order-1", &lines(2, "paid"));
        assert_has(refused["error"]["message"].text(), "log alter orders --partitions 2");
        new.run(&["log", "alter", "orders", "--partitions=2"]);
        assert_eq!(send(&new, NODE, "order-1", &lines(2, "paid"))["records"], 2);
        assert_eq!(new.sql("SELECT count(*) FROM orders"), ["2"]);
    });
}

/// Appends to the key of `lines` until compaction has removed the first record.
fn compact(cluster: &Cluster) {
    let overwrite = || {
        cluster.post("/v1/logs/orders/records", json!({ "key": "ada", "value": "sent" }));
        advance(SECOND);
        cluster.sql("SELECT count(*) FROM orders WHERE _offset = 0")
    };
    eventually("the compaction", overwrite, |rows| *rows == ["0"]);
}

#[test]
fn a_repeat_of_compacted_records_is_refused_and_brings_no_old_value_back() {
    simulate(|| {
        for source_compacts in [true, false] {
            let old = Cluster::plan().start();
            old.log("orders").create(&[
                ("cleanup.policy", "compact"),
                ("segment.ms", "1000"),
                ("min.cleanable.dirty.ratio", "0"),
            ]);
            send(&old, NODE, "order-1", &lines(1, "paid"));
            if source_compacts {
                compact(&old);
            }
            let new = Mirror::start_as(Cluster::plan().pyramids(3), bootstrap(&old));
            new.mirror("create");
            new.mirror("status --wait");
            new.mirror("verify");
            new.mirror("promote");
            compact(&new);
            new.kill(&new.log("orders").leader());
            for value in ["paid", "another"] {
                let refused = send(&new, &new.running()[0], "order-1", &lines(1, value));
                assert_eq!(refused["error"]["code"], "sequence-duplicate", "{refused}");
            }
            assert_eq!(new.run(&["get", "orders", "ada"]).trim(), "sent");
        }
    });
}

#[test]
fn an_upgraded_standby_keeps_the_keys_of_a_source_of_each_level() {
    simulate(|| {
        for level in [7, 8] {
            let old = Cluster::plan().set("feature_level_max", level).start();
            old.run(&["log", "create", "orders", "--partitions=2"]);
            let new = Mirror::start_at_level_7(bootstrap(&old));
            new.upgrade();
            let stored = send(&old, NODE, "order-1", &lines(2, "paid"));
            new.mirror("status --wait");
            new.mirror("promote");
            let repeated = send(&new, NODE, "order-1", &lines(2, "paid"));
            assert_eq!(repeated["partitions"], stored["partitions"], "{repeated}");
            assert_eq!(new.sql("SELECT count(*) FROM orders"), ["2"]);
        }
    });
}

#[test]
fn a_mirror_goes_on_behind_a_batch_with_a_key_at_each_feature_level() {
    simulate(|| {
        for (level, keys) in [(7, 0), (8, 2)] {
            let old = Cluster::plan().start();
            old.log("orders").create(&[]);
            send(&old, NODE, "order-1", &lines(1, "paid"));
            let new =
                Mirror::start_as(Cluster::plan().set("feature_level_max", level), bootstrap(&old));
            new.mirror("create");
            new.wait_for_end("orders/0", 1);
            new.kill(NODE);
            send(&old, NODE, "order-2", &lines(1, "sent"));
            new.start_all();
            new.wait_for_end("orders/0", 2);
            // The last release takes a batch with a producer for that of a client.
            let batches = new.try_consume_batches("orders", 0, 0).unwrap();
            let with_producer = batches.iter().filter(|batch| batch.bytes[43..51] != [0xff; 8]);
            assert_eq!(with_producer.count(), keys);
        }
    });
}
