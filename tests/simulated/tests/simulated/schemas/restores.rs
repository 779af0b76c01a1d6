//! No id gets a second schema after a restore from the bucket.

use super::backups::{restore_cluster, time_between_events};
use super::registry::{
    FIELDS_QUERY, Registry, SCHEMAS_LOG, assert_refused, delete_registry, framed,
};
use pyralog_simulated::*;
use serde_json::Value;

/// A destroyed cluster. Its log `orders` has one value, and its second schema is newer than its restore point.
struct LostShop {
    old: Cluster,
    /// A time between the two schemas.
    between: String,
    second_id: i64,
}

impl LostShop {
    fn new() -> LostShop {
        let old = Cluster::plan().bucket(&Bucket::start()).set("tier_interval", "1h").start();
        let first_id = old.register("orders-value", "a");
        old.log("orders").create(&[]);
        old.produce("orders", [framed(first_id, 1)]);
        old.run(&["backup", "now"]);
        let between = time_between_events();
        let second_id = old.register("orders-value", "b");
        let is_uploaded = |state: &Value| state["uploaded_end"] == 2;
        old.log(SCHEMAS_LOG).wait_backup("an upload without a command", is_uploaded);
        old.destroy();
        LostShop { old, between, second_id }
    }

    fn new_cluster(&self) -> Cluster {
        Cluster::plan().bucket(&self.old.bucket()).start()
    }

    fn restore_of_orders(&self) -> [&str; 5] {
        ["log", "restore", "orders", "--from", self.old.id()]
    }
}

#[test]
fn a_restore_of_a_cluster_reuses_no_id() {
    simulate(|| {
        let LostShop { old, between, second_id } = LostShop::new();
        let new = restore_cluster(&old, &[]);
        let found = new.registry("GET", &format!("/schemas/ids/{second_id}"), Value::Null);
        assert_eq!(found.id(), second_id);
        let of_first_attempt = new.register("orders-value", "d");
        new.destroy();
        let new = restore_cluster(&old, &["--until", &between]);
        let later = new.register("orders-value", "c");
        assert_ne!(later, of_first_attempt);
        // A producer that has kept running still has the lost id.
        new.produce("orders", [framed(second_id, 2), framed(later, 3)]);
        assert_eq!(new.sql(FIELDS_QUERY), ["1,,", ",,", ",,3"]);
    });
}

#[test]
fn a_restored_log_needs_its_schemas() {
    simulate(|| {
        let shop = LostShop::new();
        let (other, restore) = (shop.new_cluster(), shop.restore_of_orders());
        other.register("other-value", "other");
        assert_refused(&other, &restore, "schemas-differ");
        other.run(&[&restore[..], &["--accept-other-schemas"]].concat());

        let [first, twin] = [(); 2].map(|()| {
            let cluster = shop.new_cluster();
            cluster.run(&["log", "restore", SCHEMAS_LOG, "--from", shop.old.id(), "--newest"]);
            cluster
        });
        first.run(&restore);
        assert_eq!(first.sql(FIELDS_QUERY), ["1,,"]);
        assert_ne!(twin.register("g-value", "g"), first.register("g-value", "g"));
    });
}

#[test]
fn a_cluster_without_a_registry_retires_the_ids_of_a_restored_log() {
    simulate(|| {
        let shop = LostShop::new();
        let sibling = restore_cluster(&shop.old, &["--until", &shop.between]);
        sibling.register("orders-value", "c");
        sibling.run(&["backup", "now"]);
        sibling.destroy();
        let cluster = shop.new_cluster();
        cluster.run(&shop.restore_of_orders());
        let restore = ["log", "restore", SCHEMAS_LOG, "--from", sibling.id()];
        assert_refused(&cluster, &restore, "schemas-differ");
        assert!(cluster.register("orders-value", "c") > shop.second_id);
        assert_eq!(cluster.sql(FIELDS_QUERY), [",,"]);

        // The registry that follows a deleted one skips its ids, in this cluster and in its restore.
        let last = cluster.register("orders-value", "d");
        delete_registry(&cluster);
        cluster.run(&["backup", "now"]);
        assert!(cluster.register("orders-value", "e") > last);
        cluster.destroy();
        let id = restore_cluster(&cluster, &[]).register("orders-value", "f");
        assert!((last + 1..1 << 30).contains(&id), "{last} {id}");
    });
}

#[test]
fn retired_ids_come_with_a_restored_log() {
    simulate(|| {
        let plan = Cluster::plan().bucket(&Bucket::start());
        let old = plan.clone().start();
        old.log("orders").create(&[]);
        let retired = old.register("orders-value", "a");
        delete_registry(&old);
        old.run(&["backup", "now"]);
        let restore = ["log", "restore", "orders", "--from", old.id()];
        for flags in [&[][..], &["--accept-other-schemas"]] {
            let new = plan.clone().start();
            new.run(&[&restore, flags].concat());
            assert!(new.register("orders-value", "b") > retired);
        }
        let new = plan.start();
        new.register("other-value", "b");
        assert_refused(&new, &restore, "schemas-differ");
    });
}
