//! The log `_schemas` of another registry.

use super::backups::{restore_cluster, time_between_events};
use super::registry::{
    Registry, SCHEMAS_LOG, assert_needs_adoption, assert_refused, store, try_store,
};
use kafka_protocol::ResponseError;
use pyralog_simulated::*;
use serde_json::{Value, json};

#[test]
fn another_registry_is_adopted_and_released() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        cluster.registry("DELETE", "/config", Value::Null);
        let log = cluster.log(SCHEMAS_LOG).create_with(&[], json!({ "partitions": 2 }));
        cluster.producer().send_values(SCHEMAS_LOG, 1, ["{}"]).unwrap();
        assert_refused(&cluster, &["schema", "adopt"], "only the first one");
        log.delete();
        log.create(&[("cleanup.policy", "compact")]);
        store(&cluster, "orders-value", 7, "a");
        store(&cluster, ":.staging:orders-value", 7, "b");
        assert_eq!(cluster.register("orders-value", "a"), 7);
        assert_needs_adoption(&cluster, "orders-value", "c");
        assert_refused(&cluster, &["schema", "adopt"], "is in a context");
        assert_eq!(try_store(&cluster, ":.staging:orders-value", 7, None), Ok(()));

        assert!(cluster.run(&["schema", "adopt"]).contains("with 1 subject"));
        let late = try_store(&cluster, "late", 8, Some("d"));
        assert_eq!(late, Err(ResponseError::PolicyViolation.code()));
        assert_eq!(cluster.register("orders-value", "a"), 7);
        let new = cluster.register("orders-value", "c");
        assert!((100_008..1 << 25).contains(&new), "{new}");
        let policy =
            "SELECT value FROM sys.log_settings WHERE log = '_schemas' AND key = 'cleanup.policy'";
        assert_eq!(cluster.sql(policy), ["delete"]);
        cluster.run(&["schema", "release"]);
        assert_eq!(cluster.sql(policy), ["compact"]);
        store(&cluster, "late", new + 1, "d");
        let subjects = cluster.registry("GET", "/subjects", Value::Null).ok();
        assert_eq!(subjects, json!(["late", "orders-value"]));
    });
}

#[test]
fn a_restore_keeps_an_adoption() {
    simulate(|| {
        let old = Cluster::plan().bucket(&Bucket::start()).set("tier_interval", "1h").start();
        let log = old.log(SCHEMAS_LOG).create(&[]);
        store(&old, "orders-value", 7, "a");
        old.run(&["backup", "now"]);
        let before = time_between_events();
        old.run(&["schema", "adopt"]);
        let later = old.register("orders-value", "b");
        log.wait_backup("the upload", |state| state["uploaded_end"] == 3);
        old.destroy();

        let new = restore_cluster(&old, &[]);
        assert_eq!(new.registry("GET", &format!("/schemas/ids/{later}"), Value::Null).id(), later);
        assert!(new.register("orders-value", "c") > later);
        new.destroy();
        let [first, second] = [(); 2].map(|()| {
            let new = restore_cluster(&old, &["--until", &before]);
            new.run(&["schema", "adopt"]);
            let id = new.register("orders-value", "c");
            new.destroy();
            id
        });
        assert!(first != second && first.min(second) > later, "{first} {second}");
    });
}
