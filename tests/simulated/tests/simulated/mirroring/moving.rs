//! An application moves to the new cluster, with its producers and the offsets of its groups.

use super::mirror::{Mirror, bootstrap};
use super::{PROMOTION_GAP, assert_has, send, source_with};
use crate::queues::group::{Group, assert_warning};
use pyralog_simulated::{
    Cluster, JsonValue, MILLISECOND, MINUTE, SECOND, advance, eventually, network, simulate,
};
use serde_json::{Value, json};
use std::thread;

/// Two new clusters give out the same producer ids.
#[test]
fn new_producers_lose_nothing() {
    simulate(|| {
        let old = source_with(&["orders"], 0..3);
        let new = Mirror::start(bootstrap(&old));
        new.mirror("create");
        new.wait_for_end("orders/0", 3);
        old.destroy();
        new.wait_for("orders/0", json!({ "state": "waiting", "lag": null }));
        assert_has(new.refusal("promote"), "add --accept-data-loss");
        assert_has(new.mirror("promote --accept-data-loss"), "last known lag is 0 offsets");
        send(&new, "orders", 3..6);
        new.kill("pyramid-1");
        new.start_all();
        let offsets = Vec::from_iter(new.consume("orders", 0).iter().map(|record| record.offset));
        assert_eq!(offsets, Vec::from_iter((0..3).chain(PROMOTION_GAP + 3..PROMOTION_GAP + 6)));
        assert_eq!(new.try_consume("orders", 0, 50).unwrap().len(), 3);
        assert_eq!(new.sql("SELECT count(*), count(_value) FROM orders"), ["6,6"]);
    });
}

#[test]
fn the_gap_of_a_forced_promotion_is_neither_lag_nor_loss() {
    simulate(|| {
        let old = source_with(&["orders"], 0..3);
        let new = Mirror::start(bootstrap(&old));
        new.mirror("create");
        new.wait_for_end("orders/0", 3);
        old.destroy();
        new.mirror("promote --accept-data-loss");
        new.log("orders").alter(&[("retention.ms", "3600000")]);
        send(&new, "orders", 3..5);
        new.commit_offset("behind", "orders", 0, 1).unwrap();
        new.commit_offset("current", "orders", 0, 3).unwrap();
        let queue = Group::named(&new, "workers", "orders").create(&["--log=orders"]);
        assert_eq!(queue.counts(["waiting"]), [Some(5)]);
        assert_eq!(new.get("/v1/groups/behind")["offsets"][0]["lag"], 4);
        assert_eq!(new.metric("pyralog_consumer_group_lag"), 6.0);
        let figures =
            || new.sql("SELECT lag, expired_max FROM sys.group_offsets ORDER BY group_name");
        assert_eq!(figures(), ["4,0", "2,0"]);
        assert_has(new.run(&["log", "describe", "orders"]), "OFFSETS");
        assert_eq!(new.sql("SELECT records FROM sys.logs WHERE name = 'orders'"), ["5"]);
        assert_eq!(new.sql("SELECT records FROM sys.partitions WHERE log = 'orders'"), ["5"]);

        advance(21 * MINUTE);
        new.delete_records("orders", 0, PROMOTION_GAP + 3).unwrap();
        assert_eq!(figures(), ["2,2", "2,0"]);
        assert_eq!(queue.counts(["waiting", "expired"]), [Some(2), Some(0)]);
        assert_warning(&new, "unfinished records that `expired` omits");
    });
}

/// Mirrors three records of `orders`, promotes the log without its source, and appends two records.
fn promote_with_gap(old: &Cluster, new: &Mirror) {
    new.mirror("create");
    new.wait_for_end("orders/0", 3);
    old.destroy();
    new.mirror("promote --accept-data-loss");
    send(new, "orders", 3..5);
}

#[test]
fn a_gap_that_is_removed_before_the_check_is_no_certain_loss() {
    simulate(|| {
        let old = source_with(&["orders"], 0..3);
        let new = Mirror::start(bootstrap(&old));
        promote_with_gap(&old, &new);
        new.commit_offset("current", "orders", 0, 3).unwrap();
        new.delete_records("orders", 0, PROMOTION_GAP + 3).unwrap();
        let bound = format!("at most {PROMOTION_GAP}");
        assert_has(new.run(&["group", "describe", "current"]), &format!("lag 2, expired {bound}"));
        assert_warning(&new, &format!("'current' may have lost unread records, {bound};"));
    });
}

#[test]
fn the_gap_of_a_forced_promotion_is_no_lag_of_a_trigger() {
    simulate(|| {
        let old = source_with(&["orders"], 0..3);
        let new = Mirror::start(bootstrap(&old));
        promote_with_gap(&old, &new);
        new.log("out").create(&[]);
        let file = new.folder().join("shop.ba");
        std::fs::write(&file, "(deftrigger copy :on :orders [r] (append-value :out (:value r)))")
            .unwrap();
        new.run(&["batuta", "deploy", file.to_str().unwrap()]);
        let row = || new.sql("SELECT next_offset, lag FROM sys.triggers");
        eventually("the end", row, |rows| *rows == [format!("{},0", PROMOTION_GAP + 5)]);
        new.run(&["trigger", "pause", "shop/copy"]);
        let reset = new.run(&["trigger", "reset", "shop/copy", "--to", "start"]);
        advance(5 * SECOND);
        assert_eq!(row(), ["0,5"]);
        assert_eq!(new.metric("pyralog_trigger_lag"), 5.0);
        assert!(!reset.contains(&(PROMOTION_GAP + 5).to_string()), "{reset}");
    });
}

#[test]
fn a_reset_that_cannot_look_for_gaps_gives_an_upper_bound() {
    simulate(|| {
        let old = source_with(&["orders"], 0..3);
        let new = Mirror::start_as(Cluster::plan().set("replication_factor", 1), bootstrap(&old));
        Group::named(&new, "first", "orders").create(&[]);
        new.add_pyramid();
        // Just after its start, the new node may count as down.
        advance(SECOND);
        promote_with_gap(&old, &new);
        assert_eq!(new.log("orders").leader(), "pyramid-2");
        Group::named(&new, "workers", "orders").create(&["--log=orders"]);
        let preview =
            || new.run(&["group", "reset", "workers", "--log=orders", "--to-latest", "--dry-run"]);
        assert_has(preview(), "discards 5 waiting");
        network().add_delay(new.host("pyramid-1"), new.host("pyramid-2"), 1_100 * MILLISECOND);
        assert_has(preview(), &format!("discards at most {} waiting", PROMOTION_GAP + 5));
    });
}

#[test]
fn a_source_that_returns_after_a_forced_promotion_is_reported() {
    simulate(|| {
        let old = source_with(&["orders"], 0..3);
        let new = Mirror::start(bootstrap(&old));
        new.mirror("create");
        new.wait_for_end("orders/0", 3);
        old.kill("pyramid-1");
        new.mirror("promote --accept-data-loss");
        old.start_all();
        let status = || new.get("/v1/mirrors/old").to_string();
        eventually("the warning", status, |it| it.contains("'orders', whose promotion was forced"));
    });
}

#[test]
fn late_records_are_reported_and_not_copied() {
    simulate(|| {
        let old = source_with(&["orders", "open", "busy"], 0..0);
        send(&old, "orders", 0..3);
        let new = Mirror::start(bootstrap(&old));
        new.mirror("create");
        new.wait_for_end("orders/0", 3);
        let mut unfinished = old.transactional_producer("open");
        unfinished.send_values("open", 0, ["undecided"]).unwrap();
        let promotions = ["orders", "open", "busy"].map(|log| {
            let new = new.clone();
            thread::spawn(move || new.try_run(&["mirror", "promote", "old", "--log", log]))
        });
        let mut busy = old.producer();
        while !promotions.iter().all(|promotion| promotion.is_finished()) {
            busy.send_values("busy", 0, ["more"]).unwrap();
            advance(500 * MILLISECOND);
        }
        let outcomes = ["promoted orders", "open transaction", "stop its producers"];
        for (promotion, outcome) in promotions.into_iter().zip(outcomes) {
            let ended = promotion.join().unwrap();
            assert_has(ended.stdout + &ended.stderr, outcome);
        }

        old.commit_offset("slow", "orders", 0, 2).unwrap();
        new.wait_for_group("slow", "ready");
        send(&old, "orders", 3..6);
        send(&old, "busy", 1..2);
        new.assert_equals(&old, "busy");
        new.wait_for_group("slow", "blocked");
        eventually(
            "a warning",
            || new.mirror("status"),
            |text| text.contains("after its promotion"),
        );
        assert_eq!(new.consume("orders", 0).len(), 3);
        assert_has(new.refusal("resume --from-scratch --log=orders"), "not mirrored any more");
    });
}

#[test]
fn offsets_of_other_records_are_not_copied() {
    simulate(|| {
        let names = ["reused", "diverged", "kept", "other"];
        let old = source_with(&names, 0..10);
        old.commit_offset("elsewhere", "other", 0, 1).unwrap();
        old.commit_offset("early", "kept", 0, 1).unwrap();
        let new = Mirror::start(bootstrap(&old));
        let plan = new.mirror("create --logs=reused,diverged,kept");
        assert!(plan.contains("early") && !plan.contains("elsewhere"), "{plan}");
        new.mirror("status --wait");
        new.mirror("promote --log=reused");
        for (cluster, name) in [(&*new, "reused"), (&old, "diverged")] {
            cluster.log(name).delete();
            cluster.log(name).create(&[]);
            send(cluster, name, 0..10);
        }
        new.wait_for_stop("diverged/0", "mirror-diverged", "created again");
        for name in names {
            old.commit_offset("shop", name, 0, if name == "kept" { 8 } else { 5 }).unwrap();
        }
        let copied =
            || new.sql("SELECT committed FROM sys.group_offsets WHERE group_name = 'shop'");
        assert_eq!(eventually("the copy", copied, |rows| !rows.is_empty()), ["8"]);
        old.commit_offset("both", "kept", 0, 1).unwrap();
        old.commit_offset("both", "other", 0, 1).unwrap();
        new.wait_for_group("both", "blocked");
    });
}

#[test]
fn a_group_that_would_skip_records_is_blocked() {
    simulate(|| {
        let old = source_with(&["expired", "kept"], 0..10);
        old.commit_offset("slow", "expired", 0, 4).unwrap();
        old.commit_offset("reset", "kept", 0, 4).unwrap();
        let new = Mirror::start(bootstrap(&old));
        new.mirror("create");
        new.wait_for_group("slow", "ready");
        new.run(&["log", "alter", "expired", "--set=retention.ms=1"]);
        assert_has(new.wait_for_group("slow", "blocked"), "the offsets 4 to 9 of expired/0");
        old.commit_offset("slow", "expired", 0, 10).unwrap();
        new.wait_for_group("slow", "ready");
        new.commit_offset("reset", "expired", 0, 10).unwrap();
        assert_has(new.wait_for_group("reset", "blocked"), "only here");
        new.mirror("pause");
        send(&old, "kept", 0..3);
        let report: Value = serde_json::from_str(&new.mirror("verify -ojson")).unwrap();
        let counts = |log: &Value| ["equal", "removed", "not_copied"].map(|key| log[key].number());
        assert_eq!(
            Vec::from_iter(report["logs"].items().iter().map(counts)),
            [[0, 10, 0], [10, 0, 3]]
        );
    });
}
