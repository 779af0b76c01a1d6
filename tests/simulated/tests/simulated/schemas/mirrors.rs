//! A mirror compares the registry of its source with its own.

use super::registry::{
    FIELDS_QUERY, Registry, SCHEMAS_LOG, assert_refused, delete_registry, framed, schema, store,
    versions,
};
use pyralog_simulated::*;
use pyralog_tests::batch::PlainRecord;
use serde_json::{Value, json};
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

/// A cluster without a registry. The values of its log `orders` have these ids.
fn start_source_with_ids(ids: &[i64]) -> Cluster {
    let source = Cluster::plan().start();
    source.log("orders").create(&[]);
    for id in ids {
        source.produce("orders", [framed(*id, 1)]);
    }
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

/// The partition `orders/0` must stop at a value with this id, and keep this end.
#[track_caller]
fn wait_for_stop(target: &Cluster, id: i64, end: i64) {
    let orders = || {
        let status = target.get("/v1/mirrors/old");
        status["partitions"].items().iter().find(|partition| partition["log"] == "orders").cloned()
    };
    let has_stopped = |found: &Option<Value>| found.iter().any(|one| one["state"] == "stopped");
    let stopped = eventually("the stop", orders, has_stopped).unwrap();
    assert_eq!(stopped["error_code"], "schemas-differ");
    assert_eq!(stopped["end_offset"], end);
    assert!(stopped["error"].text().contains(&format!("schema {id},")), "{stopped}");
}

#[test]
fn no_new_schema_gets_an_id_of_a_registry_that_is_not_copied() {
    simulate(|| {
        let (low, high) = (1, 250_000_000);
        let old = start_source_with_ids(&[low, high]);
        let new = start_target(&old);
        new.run(CREATE);
        wait_for_end(&new, "orders", 2);
        new.run(&["mirror", "promote", "old"]);
        new.run(&["mirror", "delete", "old"]);
        let own = new.register("refunds-value", "b");
        assert_eq!(new.sql(FIELDS_QUERY), [",,", ",,"]);
        assert!(own > high, "{own}");
    });
}

#[test]
fn no_new_schema_follows_a_high_id_that_was_imported() {
    simulate(|| {
        let (imported, next) = (1_500_000_000, 1_500_000_001);
        let old = start_source_with_ids(&[imported, next]);
        let new = start_target(&old);
        new.run(CREATE);
        wait_for_end(&new, "orders", 2);
        new.run(&["mirror", "promote", "old"]);
        new.run(&["mirror", "delete", "old"]);
        new.registry("PUT", "/mode/orders-value", json!({ "mode": "IMPORT" })).ok();
        let import = json!({ "schema": schema("a"), "id": imported });
        new.registry("POST", &versions("orders-value"), import).ok();
        new.register("refunds-value", "b");
        assert_eq!(new.sql(FIELDS_QUERY), ["1,,", ",,"]);
    });
}

/// Appends a record without a schema in its value.
fn produce_key(source: &Cluster, key: Vec<u8>) {
    let record = PlainRecord { timestamp: now_ms(), key: Some(key), value: Some("x".into()) };
    source.producer().send("orders", 0, &[record]).unwrap();
}

#[test]
fn no_new_schema_gets_an_id_of_a_mirrored_key() {
    simulate(|| {
        let old = start_source_with_ids(&[]);
        produce_key(&old, framed(1, 1));
        let new = start_target(&old);
        new.run(CREATE);
        wait_for_end(&new, "orders", 1);
        new.run(&["mirror", "promote", "old"]);
        new.run(&["mirror", "delete", "old"]);
        assert_ne!(new.register("orders-key", "b"), 1);
    });
}

#[test]
fn a_key_whose_id_has_a_schema_here_stops_its_partition_unless_it_is_a_number() {
    simulate(|| {
        let number = |id: i64| (id << 24).to_be_bytes().to_vec();
        for (subject, key) in [("refunds-key", framed(2, 1)), ("orders-key", number(2))] {
            let old = start_source_with_ids(&[]);
            let new = start_target(&old);
            assert_eq!([new.register("refunds-value", "a"), new.register(subject, "b")], [1, 2]);
            produce_key(&old, number(1));
            new.run(CREATE);
            wait_for_end(&new, "orders", 1);
            produce_key(&old, key);
            wait_for_stop(&new, 2, 1);
            [old, new].iter().for_each(Cluster::destroy);
        }
    });
}

#[test]
fn two_first_schemas_after_the_start_of_a_mirror_get_different_ids() {
    simulate(|| {
        let old = start_source_with_ids(&[]);
        let new = start_target(&old);
        new.run(CREATE);
        wait_for_end(&new, "orders", 0);
        let (own, theirs) = (new.register("refunds-value", "b"), old.register("orders-value", "a"));
        old.produce("orders", [framed(theirs, 1)]);
        wait_for_end(&new, "orders", 1);
        assert_eq!(new.sql(FIELDS_QUERY), [",,"]);
        assert_ne!(own, theirs);
    });
}

#[test]
fn a_value_whose_id_has_a_schema_here_stops_its_partition() {
    simulate(|| {
        let old = start_source_with_ids(&[7]);
        let new = start_target(&old);
        let own = new.register("refunds-value", "b");
        new.run(CREATE);
        wait_for_end(&new, "orders", 1);

        // An import says that the id means the same schema as at the source.
        new.registry("PUT", "/mode/orders-value", json!({ "mode": "IMPORT" })).ok();
        let import = json!({ "schema": schema("a"), "id": 8 });
        new.registry("POST", &versions("orders-value"), import).ok();
        old.produce("orders", [framed(8, 2)]);
        wait_for_end(&new, "orders", 2);

        old.produce("orders", [framed(own, 3)]);
        wait_for_stop(&new, own, 2);
        assert_eq!(new.sql(FIELDS_QUERY), [",,", "2,,"]);
        new.run(&["mirror", "resume", "old", "--accept-other-schemas"]);
        wait_for_end(&new, "orders", 3);
    });
}

#[test]
fn a_later_registry_of_the_source_is_copied_or_compared() {
    simulate(|| {
        let old = start_source_with_ids(&[]);
        let [empty, taken] = [(); 2].map(|()| start_target(&old));
        let [same, other] = ["a", "b"].map(|field| taken.register("orders-value", field));
        for target in [&empty, &taken] {
            target.run(CREATE);
            wait_for_end(target, "orders", 0);
        }
        assert_eq!(old.register("orders-value", "a"), same);
        old.produce("orders", [framed(same, 1)]);
        wait_for_end(&taken, "orders", 1);
        assert_eq!(old.register("orders-value", "c"), other);
        old.produce("orders", [framed(other, 2)]);
        wait_for_stop(&taken, other, 1);
        wait_for_end(&empty, SCHEMAS_LOG, 2);
        assert_eq!(empty.sql(FIELDS_QUERY), ["1,,", ",,2"]);
    });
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
