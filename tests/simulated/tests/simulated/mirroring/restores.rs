//! Mirrors after the loss of their cluster.

use super::mirror::{Mirror, bootstrap};
use super::scripted_broker::{Batch, Partition, ScriptedBroker};
use super::{PROMOTION_GAP, consume_lines, send, source_with};
use pyralog_simulated::{Bucket, Cluster, TIERED, eventually, simulate};
use serde_json::json;

#[test]
fn a_standby_is_tiered_restored_and_promoted() {
    simulate(|| {
        let old = source_with(&["orders"], 0..300);
        old.log("_schemas").create(&[("cleanup.policy", "compact")]);
        old.commit_offset("shop", "orders", 0, 250).unwrap();
        let plan = Cluster::plan().bucket(&Bucket::start());
        let first = Mirror::start_as(plan.clone(), bootstrap(&old));
        let settings = TIERED.iter().map(|(key, value)| format!(" --set={key}={value}"));
        first.mirror(&format!("create{}", String::from_iter(settings)));
        first.wait_for_end("orders/0", 300);
        first.wait_for_group("shop", "ready");
        first.log("orders").wait_cold();
        first.run(&["backup", "now"]);
        send(&old, "orders", 300..310);
        first.destroy();

        let new = Mirror::start_as(plan, bootstrap(&old));
        new.run(&["restore", "--from", first.id()]);
        new.wait_for("orders/0", json!({ "state": "paused" }));
        new.assert_refuses_appends("orders");
        old.commit_offset("shop", "orders", 0, 305).unwrap();
        new.mirror("resume");
        assert_eq!(new.assert_equals(&old, "orders"), 310);
        new.wait_for_group("shop", "ready");
        new.assert_verified("", "orders", 310);
        let expected = consume_lines(&old, "orders", 0);
        old.destroy();
        new.mirror("promote --accept-data-loss");
        send(&new, "orders", 310..311);
        new.run(&["backup", "now"]);
        new.run(&["log", "restore", "orders", "--as=again"]);
        for log in ["orders", "again"] {
            assert_eq!(consume_lines(&new, log, 0).split_last().unwrap().1, expected);
            let totals = new.sql(&format!("SELECT count(*), max(_offset) FROM {log}"));
            assert_eq!(totals, [format!("311,{}", 310 + PROMOTION_GAP)]);
        }
        assert_eq!(new.committed_offset("shop", "orders", 0), Some(305));
        assert_eq!(new.try_consume("orders", 0, 305).unwrap()[0].offset, 305);
    });
}

#[test]
fn a_restore_before_a_promotion_reuses_no_offset() {
    simulate(|| {
        let broker = ScriptedBroker::start([("orders", Partition::of([Batch::of(0..5)]))]);
        let plan = Cluster::plan().bucket(&Bucket::start());
        let first = Mirror::start_as(plan.clone().set("tier_interval", "1h"), broker.address);
        first.mirror("create --groups=");
        first.wait_for_end("orders/0", 5);
        first.run(&["backup", "now"]);
        broker.script().topic("orders").batches.push(Batch::of(5..9));
        first.wait_for_end("orders/0", 9);
        first.mirror("promote --accept-data-loss");
        first.log("later").create(&[]);
        eventually("the catalog", || first.run(&["backup", "list"]), |text| text.contains("later"));
        first.destroy();

        let new = Mirror::start_as(plan.clone(), broker.address);
        new.run(&["restore", "--from", first.id()]);
        new.wait_for("orders/0", json!({ "state": "paused", "end_offset": 5 }));
        new.mirror("resume");
        new.wait_for_end("orders/0", 9);

        let newest = Mirror::start_as(plan, broker.address);
        newest.run(&["restore", "--from", first.id(), "--newest"]);
        eventually("the promotion", || newest.partitions(), Vec::is_empty);
        send(&newest, "orders", 0..1);
        assert!(newest.consume("orders", 0).last().unwrap().offset > PROMOTION_GAP);
    });
}
