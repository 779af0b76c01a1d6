//! A mirror compares the registry of its source with its own.

use super::registry::{
    FIELDS_QUERY, Registry, SCHEMAS_LOG, assert_refused, delete_registry, framed, store,
};
use pyralog_simulated::*;
use serde_json::Value;
use std::fs;

const CREATE: &[&str] = &["mirror", "create", "old"];

/// A cluster with one schema and the log `orders`, which has one value.
fn start_source() -> Cluster {
    let source = Cluster::plan().start();
    let id = source.register("orders-value", "a");
    source.log("orders").create(&[]);
    source.produce("orders", [framed(id, 1)]);
    source
}

/// A cluster that knows `source` under the name `old`.
fn start_target(source: &Cluster) -> Cluster {
    let folder = new_folder("sources");
    let properties = format!("bootstrap.servers={}\n", source.node("pyramid-1").kafka());
    fs::write(folder.join("old.properties"), properties).unwrap();
    Cluster::plan().set("mirror_sources_dir", folder.display()).start()
}

#[track_caller]
fn wait_for_end(target: &Cluster, log: &str, end: i64) {
    let is_current = |partition: &Value| {
        partition["log"] == log && partition["state"] == "current" && partition["end_offset"] == end
    };
    let partitions = || target.get("/v1/mirrors")["mirrors"][0]["partitions"].clone();
    eventually(log, partitions, |partitions| partitions.items().iter().any(is_current));
}

#[track_caller]
fn wait_for_problem(target: &Cluster, part: &str) {
    let problems = || target.get("/v1/mirrors/old")["problems"].to_string();
    eventually(part, problems, |text| text.contains(part));
}

#[test]
fn a_promoted_mirror_keeps_its_ids() {
    simulate(|| {
        let old = start_source();
        let new = start_target(&old);
        new.run(CREATE);
        wait_for_end(&new, SCHEMAS_LOG, 1);
        assert_refused(&new, &["schema", "adopt"], "mirror promote");
        wait_for_end(&new, "orders", 1);
        new.run(&["mirror", "pause", "old"]);
        let missed = old.register("orders-value", "b");
        new.run(&["mirror", "promote", "old", "--accept-data-loss"]);
        new.run(&["schema", "adopt"]);
        let later = new.register("orders-value", "c");
        new.produce("orders", [framed(missed, 2), framed(later, 3)]);
        assert_eq!(new.sql(FIELDS_QUERY), ["1,,", ",,", ",,3"]);
    });
}

#[test]
fn a_mirror_needs_the_same_schemas_as_its_source() {
    simulate(|| {
        let old = start_source();
        let taken = start_target(&old);
        taken.register("other-value", "other");
        assert_refused(&taken, CREATE, "schema 1 of the other cluster");
        taken.run(&[CREATE, &["--accept-other-schemas", "--check"]].concat());
        // Another source would give the ids of a deleted registry other schemas.
        delete_registry(&taken);
        assert_refused(&taken, CREATE, "a deleted registry");
        taken.destroy();

        let same = start_target(&old);
        same.register("orders-value", "a");
        same.run(CREATE);
        old.register("orders-value", "b");
        wait_for_problem(&same, "schema 2 of");
    });
}

#[test]
fn a_mirror_notices_other_schemas() {
    simulate(|| {
        let old = start_source();
        let new = start_target(&old);
        new.run(CREATE);
        wait_for_end(&new, SCHEMAS_LOG, 1);
        let again = ["mirror", "resume", "old", "--from-scratch", "--log", SCHEMAS_LOG];
        new.run(&again);
        wait_for_end(&new, SCHEMAS_LOG, 1);

        delete_registry(&old);
        old.log(SCHEMAS_LOG).create(&[]);
        store(&old, "orders-value", 1, "b");
        store(&old, "other-value", 2, "c");
        assert_refused(&new, &again, "schema 1 is missing or different");
        new.run(&[&again[..], &["--accept-data-loss"]].concat());
        wait_for_end(&new, SCHEMAS_LOG, 2);

        // The other logs are promoted later.
        new.run(&["mirror", "promote", "old", "--log", SCHEMAS_LOG]);
        store(&old, "later-value", 3, "d");
        wait_for_problem(&new, "schema 3 of");
    });
}
