//! Triggers and groups continue in a log that was deleted and restored.

use super::checks::{assert_contains, warnings};
use super::shop::Shop;
use super::{back_up, next_second, restore_elsewhere, with_bucket};
use pyralog_simulated::*;
use serde_json::json;
use std::thread;

#[test]
fn readers_continue_in_a_restored_log() {
    simulate(|| {
        let cluster = with_bucket().pyramids(3).start();
        let shop = Shop::open(&cluster, TIERED);
        shop.pay("a b");
        shop.expect("a1 b2");
        shop.commit("slow", 1);
        shop.delete();
        assert_eq!(cluster.sql("SELECT committed FROM sys.group_offsets"), [""; 0]);
        shop.restore(&[]);
        shop.pay("c");
        let until = ["--until", &next_second(&cluster)];
        shop.pay("d");
        shop.expect("a1 b2 c3 d4");
        shop.commit("quick", 4);

        shop.delete();
        cluster.restart();
        shop.restore(&until);
        shop.pay("e f");
        shop.expect("a1 b2 c3 d4 e5 f6");
        shop.wait_for("has lost offsets 3 to 3", &["batuta", "logs", "shop"]);
        assert_eq!(shop.offset("slow"), Some(1));
        assert_eq!(shop.offset("quick"), Some(3));

        // The same log is restored a second time.
        shop.commit("quick", 5);
        shop.delete();
        shop.restore(&until);
        shop.wait_for("paused", &["trigger", "list"]);
        assert_eq!(shop.offset("quick"), Some(3));
        assert_eq!(cluster.sql("SELECT next_offset FROM sys.triggers"), ["3"]);
        cluster.run(&["trigger", "resume", "shop/book"]);

        // A new log takes the trigger's only position.
        shop.delete();
        cluster.log("payments").create(BACKED_UP);
        assert_eq!(shop.offset("slow"), None);
        shop.pay("g");
        shop.expect("a1 b2 c3 d4 e5 f6 g7");
        shop.delete();
        shop.restore(&until);
        shop.wait_for("paused", &["trigger", "list"]);
        assert_eq!(shop.offset("slow"), Some(1));
        cluster.run(&["trigger", "resume", "shop/book"]);
        shop.expect("a1 b2 c3 d4 e5 f6 g7 a8 b9 c10");
    });
}

#[test]
fn an_uncommitted_call_is_not_repeated() {
    simulate(|| {
        let shop = Shop::open(&with_bucket().start(), BACKED_UP);
        let fail_and_restore = |payment: &str, flags: &[&str]| {
            shop.stop_at(payment);
            shop.delete();
            shop.deploy();
            shop.restore(flags);
        };
        fail_and_restore("a", &[]);
        shop.expect("a1");
        fail_and_restore("b", &["--until", &next_second(&shop.cluster)]);
        shop.pay("c");
        shop.expect("a1 c3");
    });
}

#[test]
fn a_restored_cluster_keeps_the_positions_in_a_restored_log() {
    simulate(|| {
        let old = with_bucket().start();
        let shop = Shop::open(&old, BACKED_UP);
        shop.pay("a b");
        shop.expect("a1 b2");
        shop.commit("billing", 2);
        let folder = shop.payments.prefix() + "objects/";
        shop.delete();

        // The restore waits for its objects, and the consumer for the restore.
        let objects = old.bucket().remove(&folder);
        old.post("/v1/logs/payments/restore", json!({}));
        thread::scope(|scope| {
            let consumer = scope.spawn(|| shop.offset("billing"));
            advance(2 * SECOND);
            assert!(!consumer.is_finished());
            old.bucket().objects().extend(objects);
            assert_eq!(consumer.join().unwrap(), Some(2));
        });
        shop.payments.wait_in_sync();
        back_up(&old);

        let shop = Shop::of(&restore_elsewhere(&old));
        assert_eq!(shop.offset("billing"), Some(2));
        shop.pay("c");
        shop.expect("a1 b2 c3");
    });
}

#[test]
fn the_first_restore_of_a_log_raises_the_feature_level() {
    simulate(|| {
        let cluster = with_bucket().pyramids(1).set("feature_level_max", 6).start();
        let shop = Shop::of(&cluster);
        cluster.log("payments").create(BACKED_UP);
        shop.pay("a b");
        shop.delete();
        let warning = warnings(&cluster, &["log", "restore", "payments"]);
        assert_contains(&warning, "process this log again");
        shop.commit("billing", 2);
        shop.delete();
        cluster.set("feature_level_max", 7);
        cluster.restart();
        assert_eq!(cluster.get("/v1/status")["feature_level"], 6);
        shop.restore(&[]);
        assert_eq!(cluster.get("/v1/status")["feature_level"], 7);
        assert_eq!(shop.offset("billing"), Some(2));
    });
}

#[test]
fn restored_dead_letters_are_replayed_once() {
    simulate(|| {
        let cluster = with_bucket().start();
        let shop = Shop::open(&cluster, BACKED_UP);
        let skip_and_replay = |payment: &str| {
            shop.deploy_failing(":on-fault :skip");
            shop.pay(payment);
            // The first letter creates the log.
            let letters =
                || cluster.try_run(&["sql", r#"SELECT text(_value) FROM "payments.dead""#]);
            eventually("the dead letter", letters, |query| query.stdout.contains(payment));
            shop.deploy();
            cluster.run(&["trigger", "replay", "shop/book"]);
        };
        skip_and_replay("Y");
        shop.expect("Y2");
        back_up(&cluster);
        cluster.run(&["log", "delete", "payments.dead"]);
        cluster.run(&["log", "restore", "payments.dead"]);
        skip_and_replay("Z");
        shop.expect("Y2 Z4");
    });
}
