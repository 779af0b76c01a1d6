//! An Iceberg table follows its log.

use super::events::{append_events, create_events};
use super::iceberg_reader::{Table, object_name};
use super::{create, plan};
use pyralog_simulated::{
    Bucket, KnownLog, SECOND, Settings, TIERED, advance, eventually, simulate,
};
use serde_json::Value;

const ICEBERG: Settings<'static> = &[("pyralog.iceberg", "true")];

#[test]
fn a_commit_behind_an_open_transaction_is_published() {
    simulate(|| {
        let cluster = plan().bucket(&Bucket::start()).start();
        let table = Table::of(&create(&cluster, "events", 1, "id BIGINT", ICEBERG));
        table.wait_for([]);
        let mut producers = ["open", "committed"].map(|name| cluster.transactional_producer(name));
        for producer in &mut producers {
            producer.send_values("events", 0, ["{}"]).unwrap();
            // The builder has time for a file, but must build none.
            advance(3 * SECOND);
            table.wait_for([]);
        }
        producers[1].commit().unwrap();
        table.wait_for([1]);
    });
}

#[test]
fn removed_records_leave_the_table() {
    simulate(|| {
        let cluster = plan().bucket(&Bucket::start()).set("tier_delete_delay", "1h").start();
        let log = create_events(&cluster, 1, ICEBERG);
        append_events(&log, 50);
        let table = Table::of(&log);
        table.wait_for(0..50);
        for start in [7, 20] {
            assert_eq!(cluster.delete_records("events", 0, start), Ok(start));
            table.wait_for(start..50);
            cluster.restart();
        }
        let operations = table.wait_for(20..50).operations;
        let has = |name: &str| operations.iter().any(|operation| operation == name);
        assert!(has("delete") && !has("overwrite"), "{operations:?}");
    });
}

#[test]
fn the_status_names_a_table_that_is_behind() {
    simulate(|| {
        let cluster =
            plan().pyramids(2).set("column_files", false).bucket(&Bucket::start()).start();
        let log = create_events(&cluster, 1, ICEBERG);
        append_events(&log, 50);
        let wait_for_warning = |node: &str| {
            let status = || cluster.request_at(node, "GET", "/v1/cluster", Value::Null).ok();
            let is_named = |text: &String| text.contains("the Iceberg table of events is");
            eventually("the warning", || status()["warnings"].to_string(), is_named)
        };
        for node in cluster.running() {
            let warnings = wait_for_warning(&node);
            assert!(warnings.contains("column_files = false"), "{warnings}");
        }
        let behind = || cluster.metric("pyralog_iceberg_tables_behind");
        eventually("the metric", behind, |count| *count == 1.0);
        cluster.kill(&log.leader());
        wait_for_warning(&cluster.running()[0]);
    });
}

#[test]
fn an_idle_table_returns_to_a_new_bucket() {
    simulate(|| {
        let bucket = Bucket::start();
        let cluster = plan().bucket(&bucket).set("tier_delete_delay", "1s").start();
        let table = Table::of(&create_events(&cluster, 1, ICEBERG));
        cluster.produce("events", ["{}"]);
        table.wait_for([0]);
        // The node lists the folder only until it has deleted the earlier snapshots.
        let metadata = format!("{}/metadata/", object_name(&table.location));
        let lists =
            || bucket.names(&metadata).iter().filter(|name| name.ends_with("list.avro")).count();
        eventually("the sweep", lists, |count| *count == 1);
        bucket.remove(&cluster.prefix());
        cluster.run(&["backup", "reset", "--accept-data-loss"]);
        table.wait_for([0]);
    });
}

#[test]
fn a_cut_removes_rows_from_files() {
    simulate(|| {
        let bucket = Bucket::start();
        let cluster = plan().bucket(&bucket).set("tier_interval", "1h").start();
        let mut log = KnownLog::of(create_events(&cluster, 1, &[TIERED, ICEBERG].concat()));
        for _ in 0..4 {
            log.write(200);
            cluster.run(&["backup", "now"]);
        }
        log.wait_cold();
        let table = Table::of(&log);
        table.wait_for(0..800);
        // The name of an object has its first offset, before the last hyphen.
        let objects = bucket.names(&format!("{}objects/", log.prefix()));
        let base = |at: usize| objects[at].rsplit('-').nth(1).unwrap().parse::<i64>().unwrap();
        let kept = Vec::from_iter((0..base(1)).chain(base(2)..800));
        assert!(kept.len() < 800, "{objects:?}");
        bucket.remove(&objects[1]);
        cluster.run(&["log", "cut-backup", "events", "--accept-data-loss"]);
        for _ in 0..2 {
            table.wait_for(kept.clone());
            for column in ["_timestamp", "_value"] {
                let count = cluster.sql(&format!("SELECT count({column}) FROM events"));
                assert_eq!(count, [kept.len().to_string()]);
            }
            cluster.restart();
        }
    });
}
