//! A standby has what its source serves, says what it lacks, and shows no more than its source.

use super::assert_has;
use super::mirror::{Mirror, bootstrap};
use super::scripted_broker::{Batch, Partition, ScriptedBroker};
use pyralog_simulated::{Bucket, Cluster, JsonValue, SECOND, advance, disks, eventually, simulate};
use serde_json::{Value, json};

#[test]
fn the_records_behind_an_open_transaction_count_as_lag() {
    simulate(|| {
        let batches = [Batch::of(0..10), Batch::transactional(10..11, 1), Batch::of(11..30)];
        let orders = Partition { open_from: Some(10), ..Partition::of(batches) };
        let broker = ScriptedBroker::start([("orders", orders)]);
        let new = Mirror::start(broker.address);
        new.mirror("create --groups=");
        let held = new.wait_for("orders/0", json!({ "end_offset": 10 }));
        assert_eq!([&held["state"], &held["lag"]], [&json!("copying"), &json!(20)]);
        assert_has(new.refusal("status --wait"), "transaction that begins at offset 10");
        new.wait_for("orders/0", json!({ "state": "waiting", "lag": 20 }));

        // A source can always have an open transaction, so the wait ends with the one that it has found.
        let waiting = std::thread::spawn({
            let new = new.clone();
            move || new.mirror("status --wait")
        });
        advance(5 * SECOND);
        assert!(!waiting.is_finished());
        {
            let mut script = broker.script();
            let orders = script.topic("orders");
            orders.batches.extend([Batch::marker(30, 1), Batch::transactional(31..34, 1)]);
            orders.open_from = Some(31);
        }
        assert_has(waiting.join().unwrap(), "transaction that begins at offset 31");
        assert_has(new.mirror("promote --accept-data-loss"), "last known lag is 3 offsets");
    });
}

fn retention_waits_for_the_source(new: &Mirror, broker: &ScriptedBroker, flags: &str) {
    let wait_for_start = |log: &str, start: i64| {
        eventually(log, || new.offset_at(log, 0, -2).ok(), |found| *found == Some(start));
    };
    new.mirror(&format!("create --groups= {flags}"));
    for log in ["expired", "shortened", "purged", "chosen"] {
        new.wait_for_end(&format!("{log}/0"), 5);
    }
    broker.script().topic("shortened").settings = vec![("retention.ms", "1000")];
    broker.script().topic("purged").start = 5;
    advance(15 * SECOND);
    // A shorter retention that was chosen here applies at once.
    new.log("chosen").alter(&[("retention.ms", "1")]);
    wait_for_start("chosen", 5);
    for log in ["expired", "shortened", "purged"] {
        assert_eq!(new.offset_at(log, 0, -2), Ok(0), "{log}");
    }
    broker.script().topic("expired").start = 5;
    wait_for_start("expired", 5);
    new.mirror("promote --log=shortened");
    wait_for_start("shortened", 5);
}

fn start_broker_with_retention() -> ScriptedBroker {
    let day = "86400000";
    let topics = [("expired", "1000"), ("shortened", day), ("purged", day), ("chosen", day)];
    ScriptedBroker::start(topics.map(|(name, kept_ms)| {
        let settings = vec![("retention.ms", kept_ms)];
        (name, Partition { settings, ..Partition::of([Batch::of(0..5)]) })
    }))
}

#[test]
fn retention_keeps_what_the_source_serves() {
    simulate(|| {
        let broker = start_broker_with_retention();
        retention_waits_for_the_source(&Mirror::start(broker.address), &broker, "");
    });
}

#[test]
fn the_logs_of_a_deleted_mirror_follow_their_own_retention() {
    simulate(|| {
        let broker = start_broker_with_retention();
        let new = Mirror::start(broker.address);
        new.mirror("create --groups=");
        new.wait_for_end("expired/0", 5);
        new.wait_for_end("chosen/0", 5);
        new.mirror("delete");
        eventually(
            "the retention",
            || new.offset_at("expired", 0, -2).ok(),
            |start| *start == Some(5),
        );
        assert_eq!(new.offset_at("chosen", 0, -2), Ok(0));
    });
}

#[test]
fn retention_follows_the_source_on_a_full_disk() {
    simulate(|| {
        let broker = start_broker_with_retention();
        let new = Mirror::start(broker.address);
        new.mirror("create --groups=");
        new.wait_for_end("expired/0", 5);
        // A full disk has no room to seal a segment.
        new.log("expired").alter(&[("segment.ms", "1000")]);
        advance(30 * SECOND);
        let records = format!("{}/records", new.log("large").create(&[]).path());
        disks().fill(&new.data_dir("pyramid-1"), 0);
        for bytes in [500_000, 90_000, 1] {
            let append = || new.request("POST", &records, json!({ "value": "x".repeat(bytes) }));
            eventually("a full disk", append, |answer| answer.error_code() == Some("disk-full"));
        }
        let more = (5..1_000).step_by(50).map(|first| Batch::of(first..first + 50));
        broker.script().topic("expired").batches.extend(more);
        new.wait_for("expired/0", json!({ "error_code": "disk-full" }));
        broker.script().topic("expired").start = 5;
        advance(15 * SECOND);
        assert_eq!(new.offset_at("expired", 0, -2), Ok(5));
    });
}

#[test]
fn the_bucket_keeps_what_the_source_serves() {
    simulate(|| {
        let broker = start_broker_with_retention();
        let plan = Cluster::plan().bucket(&Bucket::start()).set("tier_interval", "2s");
        let new = Mirror::start_as(plan, broker.address);
        retention_waits_for_the_source(&new, &broker, "--set=remote.storage.enable=true");
    });
}

#[test]
fn a_dead_letter_keeps_the_rules_of_its_log() {
    simulate(|| {
        let old = Cluster::plan().start();
        old.run(&["group", "create", "g", "--share", "--dead-letters", "failed"]);
        let reject = |log: &str, value: &str| {
            old.log(log).create(&[]);
            let take = |wait_ms: u32| {
                old.post("/v1/groups/g/take", json!({ "log": log, "wait_ms": wait_ms }))
            };
            take(0);
            old.produce(log, [value]);
            let receipts = [take(20_000)["records"][0]["receipt"].take()];
            old.post("/v1/groups/g/reject", json!({ "receipts": receipts }));
        };
        let read = |user: &Cluster| {
            user.request("GET", "/v1/logs/failed/records?until_end=true", Value::Null)
        };
        let new = Mirror::start_as(Cluster::plan().secure(), bootstrap(&old));
        let intern = new.add_user("intern", "--consume --log *");
        new.grant("intern", "--deny --operation all --log salaries");
        reject("mail", "harmless");
        new.mirror("create --logs=failed");
        new.wait_for_end("failed/0", 1);
        assert_eq!(read(&intern).all()[0]["value"].text(), "harmless");

        reject("salaries", "secret");
        new.wait_for_end("failed/0", 2);
        assert_eq!(read(&intern).error_code(), Some("forbidden"));
    });
}
