//! No id gets a second schema after the log `_schemas` has gone back or is gone.

use super::backups::Archive;
use super::claims::claims_prefix;
use super::registry::{
    Registry, SCHEMAS_LOG, assert_needs_adoption, assert_refused, delete_registry, schema, store,
    versions,
};
use pyralog_simulated::*;
use serde_json::json;

const PYRAMID: &[&str] = &["pyramid-1"];
const ALL_NODES: &[&str] = &["pyramid-1", OBELISK];

#[track_caller]
fn register_after_confirmation(cluster: &Cluster, field: &str) -> i64 {
    let warns =
        || cluster.get("/v1/cluster")["warnings"].to_string().contains("pyralog schema adopt");
    assert_needs_adoption(cluster, "s", field);
    assert!(warns());
    cluster.run(&["schema", "adopt"]);
    assert!(!warns());
    cluster.register("s", field)
}

#[test]
fn each_rollback_of_a_pyramid_skips_further() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(1).start();
        let mut ids = vec![cluster.register("s", "a")];
        let archive = Archive::of(&cluster, PYRAMID);
        for field in ["b", "c", "d"] {
            ids.push(cluster.register("s", field));
            archive.roll_back();
        }
        assert!(ids.is_sorted_by(|earlier, later| earlier < later), "{ids:?}");
    });
}

#[test]
fn each_rollback_of_an_obelisk_needs_one_confirmation() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(1).start();
        let older_than_the_registry = Archive::of(&cluster, ALL_NODES);
        let lost = cluster.register("s", "a");
        older_than_the_registry.roll_back();
        assert!(register_after_confirmation(&cluster, "b") > lost);
        // The operator can also confirm before the first schema.
        older_than_the_registry.roll_back();
        cluster.run(&["schema", "adopt"]);
        let known = cluster.register("s", "b");
        assert!(known > lost);

        let archive = Archive::of(&cluster, ALL_NODES);
        let lost = cluster.register("s", "c");
        archive.roll_back();
        assert_eq!(cluster.register("s", "b"), known);
        assert!(register_after_confirmation(&cluster, "d") > lost);

        // The confirmation outlasts a rollback of the Pyramid.
        let archive = Archive::of(&cluster, PYRAMID);
        let lost = cluster.register("s", "e");
        archive.roll_back();
        assert!(cluster.register("s", "f") > lost);
    });
}

#[test]
fn archives_need_a_confirmation_also_with_a_bucket() {
    simulate(|| {
        let bucket = Bucket::start();
        let old = Cluster::plan().bucket(&bucket).start();
        old.register("s", "a");
        old.run(&["backup", "now"]);
        old.destroy();
        let cluster = Cluster::plan().pyramids(1).bucket(&bucket).start();
        cluster.run(&["restore", "--from", old.id()]);
        let archive = Archive::of(&cluster, ALL_NODES);
        let lost = cluster.register("s", "b");
        archive.roll_back();
        assert_ne!(register_after_confirmation(&cluster, "c"), lost);
        assert_eq!(bucket.names(&claims_prefix()).len(), 2);
    });
}

/// The only node loses all records of `_schemas`, and then another node leads that log.
fn check_emptied_log(lost: i64) -> Cluster {
    let cluster = Cluster::plan().pyramids(1).start();
    cluster.log("orders").create(&[]);
    let archive = Archive::of(&cluster, PYRAMID);
    cluster.registry("PUT", "/mode", json!({ "mode": "IMPORT" })).ok();
    let imported = json!({ "schema": schema("a"), "id": lost });
    assert_eq!(cluster.registry("POST", &versions("s"), imported).id(), lost);
    archive.roll_back();
    cluster.add_pyramid();
    cluster.add_pyramid();
    cluster.run(&["log", "alter", SCHEMAS_LOG, "--replication-factor=3"]);
    let log = cluster.log(SCHEMAS_LOG);
    wait_until("the new replicas", || log.partitions()[0]["replicas"].items().len() == 3);
    log.wait_in_sync();
    cluster.kill("pyramid-1");
    assert!(cluster.register_retrying("s", "b") > lost);
    cluster
}

#[test]
fn an_emptied_log_skips_at_any_leader() {
    simulate(|| _ = check_emptied_log(1));
}

#[test]
fn the_obelisk_remembers_a_high_imported_id() {
    simulate(|| {
        let cluster = check_emptied_log(100_001);
        let raise = ["counter", "raise", "pyralog.retired-schema-ids", "--to=4294967296"];
        assert_refused(&cluster, &raise, "needs no raise");

        // After an adoption, the next registration needs no Obelisk.
        cluster.run(&["schema", "release"]);
        cluster.run(&["schema", "adopt"]);
        cluster.kill(OBELISK);
        cluster.register("s", "c");
    });
}

#[test]
fn a_deleted_log_retires_all_ids() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(2).start();
        for (id, is_readable) in [(500_000, true), (900_000, false)] {
            let log = cluster.log(SCHEMAS_LOG).create_with(&[], json!({ "replication_factor": 1 }));
            store(&cluster, "s", id, "a");
            if !is_readable {
                cluster.kill(&log.leader());
            }
            cluster.run(&["log", "delete", SCHEMAS_LOG]);
            cluster.start_all();
            assert!(cluster.register("s", "b") > id);
            delete_registry(&cluster);
        }
    });
}
