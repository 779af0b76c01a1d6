//! Triggers after a restore in which their log is older than the actors.

use super::checks::assert_contains;
use super::objects::snapshot;
use super::shop::Shop;
use super::{back_up, deploy, replace, with_bucket};
use pyralog_simulated::*;
use std::collections::BTreeMap;

/// The backup of a log as it is now. Its later uploads will be lost.
struct OlderBackup {
    old: Cluster,
    prefix: String,
    objects: BTreeMap<String, StoredObject>,
}

impl OlderBackup {
    fn of(log: &Log) -> OlderBackup {
        back_up(&log.cluster);
        let objects = snapshot(&log.cluster.bucket(), &log.prefix());
        OlderBackup { old: log.cluster.clone(), prefix: log.prefix(), objects }
    }

    fn restore(self) -> Cluster {
        back_up(&self.old);
        let new = replace(&self.old).start();
        new.bucket().remove(&self.prefix);
        new.bucket().objects().extend(self.objects);
        new.run(&["restore", "--from", self.old.id(), "--newest"]);
        new
    }
}

#[test]
fn a_new_record_at_a_lost_offset_gets_its_own_call() {
    simulate(|| {
        let shop = Shop::open(&with_bucket().start(), BACKED_UP);
        shop.pay("a");
        shop.expect("a1");
        let older = OlderBackup::of(&shop.payments);
        shop.stop_at("b");
        assert_eq!(shop.cluster.sql("SELECT state ->> 'calls' FROM sys.durable_actors"), ["2"]);

        let shop = Shop::of(&older.restore());
        shop.deploy();
        shop.pay("c");
        shop.expect("a1 c3");
    });
}

#[test]
fn a_surviving_record_keeps_its_call() {
    simulate(|| {
        let shop = Shop::open(&with_bucket().start(), BACKED_UP);
        shop.stop_at("a");

        let shop = Shop::of(&OlderBackup::of(&shop.payments).restore());
        shop.pay("b");
        shop.deploy();
        shop.expect("a1 b2");
    });
}

#[test]
fn a_loss_is_found_among_cold_records() {
    simulate(|| {
        let wait_for_copies = |cluster: &Cluster, count: &str| {
            let copies = || cluster.sql("SELECT count(*) FROM copies");
            eventually("the copies", copies, |rows| *rows == [count]);
        };
        let old = with_bucket().start();
        let mut log = KnownLog::create(&old, "rides", TIERED);
        old.log("copies").create(BACKED_UP);
        let body = "(append-record :copies {:value (:key record)})";
        deploy(&old, "rides", &format!("(deftrigger copy :on :rides [record] {body})"));
        log.write(1);
        let older = OlderBackup::of(&log);
        log.clone().write(20);
        wait_for_copies(&old, "21");
        old.run(&["trigger", "pause", "rides/copy"]);

        let new = older.restore();
        let mut log = log.expect_as(&new, "rides");
        log.write(200);
        log.wait_cold();
        assert!(log.backup_number("local_start") > 21);
        new.run(&["trigger", "resume", "rides/copy"]);
        wait_for_copies(&new, "221");
        assert_contains(&new.run(&["batuta", "logs", "rides"]), "has lost offsets 1 to 20");
    });
}
