//! Readers whose logs remove records before they are read, and readers that are away for long.

use super::cluster_with_remote_orders;
use crate::queues::group::{assert_warning, warnings};
use pyralog_simulated::{Cluster, MINUTE, SECOND, adjust_nodes, advance, eventually, simulate};
use pyralog_tests::kafka::code;

/// Lets retention remove all records of the log `orders`, which ends at this offset.
fn expire_orders(cluster: &Cluster, end: i64) {
    cluster.log("orders").alter(&[("retention.ms", "1")]);
    eventually(
        "the retention",
        || cluster.offset_at("orders", 0, -2).unwrap(),
        |start| *start == end,
    );
    cluster.log("orders").alter(&[("retention.ms", "3600000")]);
}

#[track_caller]
fn assert_expired(cluster: &Cluster, count: i64) {
    let described = cluster.run(&["group", "describe", "billing"]);
    assert!(described.contains(&format!(", expired at most {count}\n")), "{described}");
    assert_eq!(cluster.get("/v1/groups/billing")["offsets"][0]["expired_max"], count);
    let query = "SELECT group_name, expired_max FROM sys.group_offsets ORDER BY 1";
    for node in cluster.running() {
        let rows = cluster.run(&["sql", "-o", "csv", query, "--server", &cluster.url(&node)]);
        assert_eq!(rows, format!("group_name,expired_max\nbilling,{count}\nshipping,0\n"));
        let status = cluster.run(&["status", "--server", &cluster.url(&node)]);
        let warning = format!("group 'billing' may have lost unread records, at most {count};");
        assert!(status.contains(&warning) && !status.contains("shipping"), "{status}");
    }
    let metrics = cluster
        .running()
        .into_iter()
        .map(|node| cluster.exchange_http(&node, "GET", "/metrics", "", None).unwrap().body);
    let series = format!(
        "pyralog_consumer_group_expired_total{{group=\"billing\",log=\"orders\",partition=\"0\"}} {count}\n"
    );
    let metrics = metrics.collect::<String>();
    assert!(metrics.contains(&series));
    assert!(metrics.contains("# HELP pyralog_consumer_group_expired_total An upper bound"));
}

#[test]
fn unread_records_that_retention_removes_stay_counted_when_the_group_goes_on() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(2).start();
        cluster.log("orders").create(&[]);
        cluster.produce("orders", ["old"; 10]);
        cluster.commit_offset("billing", "orders", 0, 3).unwrap();
        cluster.commit_offset("shipping", "orders", 0, 10).unwrap();
        expire_orders(&cluster, 10);
        assert_expired(&cluster, 7);

        cluster.produce("orders", ["new"; 5]);
        cluster.commit_offset("billing", "orders", 0, 11).unwrap();
        cluster.commit_offset("shipping", "orders", 0, 15).unwrap();
        cluster.restart();
        assert_eq!(cluster.committed_offset("billing", "orders", 0), Some(11));
        cluster.run_retrying(&["sql", "SELECT * FROM sys.group_offsets"]);
        cluster.log("orders").wait_in_sync();
        assert_expired(&cluster, 7);

        expire_orders(&cluster, 15);
        let mut producer = cluster.transactional_producer("biller");
        producer.send_offset("billing", "orders", 0, 15).unwrap();
        producer.commit().unwrap();
        assert_eq!(cluster.committed_offset("billing", "orders", 0), Some(15));
        assert_expired(&cluster, 11);
    });
}

#[test]
fn a_loss_is_counted_although_its_partition_is_silent_during_the_commit() {
    simulate(|| {
        let cluster = cluster_with_remote_orders(|cluster| {
            cluster.commit_offset("first", "home", 0, 0).unwrap();
        });
        cluster.run(&["group", "delete", "first"]);
        cluster.produce("orders", ["old"; 10]);
        cluster.commit_offset("billing", "orders", 0, 3).unwrap();
        cluster.commit_offset("shipping", "orders", 0, 10).unwrap();
        expire_orders(&cluster, 10);
        cluster.produce("orders", ["new"; 5]);
        cluster.pause("pyramid-2");
        for (group, offset) in [("billing", 12), ("billing", 15), ("shipping", 15)] {
            cluster.commit_offset(group, "orders", 0, offset).unwrap();
        }
        cluster.resume("pyramid-2");
        advance(5 * SECOND);
        assert_expired(&cluster, 7);

        // The groups have read the later records, so their removal is no loss.
        advance(21 * MINUTE);
        expire_orders(&cluster, 15);
        assert_expired(&cluster, 7);
    });
}

#[test]
fn records_that_are_read_after_a_commit_to_a_silent_partition_are_no_certain_loss() {
    simulate(|| {
        let cluster = cluster_with_remote_orders(|cluster| {
            cluster.commit_offset("first", "home", 0, 0).unwrap();
        });
        cluster.run(&["group", "delete", "first"]);
        cluster.log("orders").alter(&[("retention.ms", "3600000")]);
        cluster.produce("orders", ["read"; 10]);
        cluster.commit_offset("billing", "orders", 0, 3).unwrap();
        cluster.commit_offset("shipping", "orders", 0, 10).unwrap();
        cluster.pause("pyramid-2");
        cluster.commit_offset("billing", "orders", 0, 10).unwrap();
        cluster.resume("pyramid-2");
        advance(5 * SECOND);
        expire_orders(&cluster, 10);
        assert_expired(&cluster, 7);
    });
}

#[test]
fn a_marker_that_is_removed_before_the_check_is_no_certain_loss() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("orders").create(&[("retention.ms", "3600000")]);
        let mut producer = cluster.transactional_producer("seller");
        producer.send_values("orders", 0, ["sold"; 3]).unwrap();
        producer.commit().unwrap();
        cluster.commit_offset("billing", "orders", 0, 3).unwrap();
        cluster.commit_offset("shipping", "orders", 0, 4).unwrap();
        expire_orders(&cluster, 4);
        assert_expired(&cluster, 1);
    });
}

#[test]
fn the_removal_of_a_marker_after_the_last_record_is_no_loss() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("orders").create(&[("retention.ms", "3600000")]);
        let mut producer = cluster.transactional_producer("seller");
        producer.send_values("orders", 0, ["sold"; 3]).unwrap();
        producer.commit().unwrap();
        cluster.commit_offset("shipping", "orders", 0, 3).unwrap();
        advance(21 * MINUTE);
        cluster.restart();
        expire_orders(&cluster, 4);
        let expired = || cluster.sql("SELECT expired_max FROM sys.group_offsets");
        assert_eq!(expired(), ["0"]);
        assert!(!warnings(&cluster).contains("shipping"));

        cluster.produce("orders", ["lost"]);
        expire_orders(&cluster, 5);
        assert_eq!(expired(), ["1"]);
    });
}

#[test]
fn a_group_that_a_full_coordinator_deletes_is_counted_and_named() {
    simulate(|| {
        adjust_nodes(|arguments, _| {
            if let Some(pyramid) = &mut arguments.pyramid {
                pyramid.group_settings.limits.groups_max = 1;
            }
        });
        let cluster = Cluster::plan().set("group_offsets_retention", "1m").start();
        cluster.log("orders").create(&[]);
        cluster.commit_offset("idle", "orders", 0, 0).unwrap();
        advance(21 * MINUTE);
        assert_eq!(cluster.committed_offset("idle", "orders", 0), None);
        assert_warning(&cluster, "nearly full: 1, most recently 'idle'");
        assert_eq!(cluster.metric("pyralog_consumer_groups_evicted_total"), 1.0);
    });
}

#[test]
fn an_idle_group_keeps_its_offsets_until_their_records_are_removed() {
    simulate(|| {
        let cluster = Cluster::plan().set("group_offsets_retention", "1m").start();
        cluster.log("orders").create(&[]);
        cluster.produce("orders", ["order"; 10]);
        let groups = [("abandoned", 1), ("behind", 4), ("current", 10)];
        for (group, offset) in groups {
            cluster.commit_offset(group, "orders", 0, offset).unwrap();
        }
        cluster.delete_records("orders", 0, 4).unwrap();
        advance(21 * MINUTE);
        let offsets = groups.map(|(group, _)| cluster.committed_offset(group, "orders", 0));
        assert_eq!(offsets, [None, Some(4), Some(10)]);
    });
}

#[test]
fn a_trigger_stops_at_removed_records_until_it_is_reset() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        ["orders", "out"].iter().for_each(|log| _ = cluster.log(log).create(&[]));
        // Records that were removed before the trigger began are no loss.
        cluster.produce("orders", ["before"; 2]);
        expire_orders(&cluster, 2);
        let file = cluster.folder().join("shop.ba");
        std::fs::write(&file, "(deftrigger copy :on :orders [r] (append-value :out (:value r)))")
            .unwrap();
        cluster.run(&["batuta", "deploy", file.to_str().unwrap()]);
        let wait_for = |columns: &str, row: &str| {
            let query = format!("SELECT {columns} FROM sys.triggers");
            eventually(&query, || cluster.sql(&query), |rows| *rows == [row]);
        };
        wait_for("state, next_offset", "running,2");
        cluster.run(&["trigger", "pause", "shop/copy"]);
        cluster.produce("orders", ["lost"; 3]);
        expire_orders(&cluster, 5);
        cluster.produce("orders", ["kept"]);
        cluster.run(&["trigger", "resume", "shop/copy"]);
        wait_for("state, next_offset", "stopped,2");
        wait_for("expired", "3");
        assert_eq!(cluster.metric("pyralog_trigger_expired"), 3.0);
        assert!(cluster.run(&["status"]).contains("trigger shop/copy has stopped"));
        let list = cluster.run(&["trigger", "list"]);
        assert!(list.contains("offsets 2 to 4") && list.contains("--to start"), "{list}");
        assert_eq!(cluster.values("out", 0), [""; 0]);

        cluster.run(&["trigger", "reset", "shop/copy", "--to", "start"]);
        wait_for("state, next_offset, expired", "running,6,0");
        eventually("the copy", || cluster.values("out", 0), |values| *values == ["kept"]);
    });
}

#[test]
fn a_reader_of_a_deleted_log_does_not_keep_its_position_in_the_next_one() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let log = cluster.log("orders").create(&[]);
        cluster.produce("orders", ["old"; 10]);
        let mut readers = [(); 3].map(|()| cluster.kafka_at("pyramid-1"));
        for reader in &mut readers {
            assert_eq!(reader.fetch("orders", 0, 0).unwrap().high, 10);
        }
        log.delete();
        log.create(&[]);
        cluster.produce("orders", ["new"; 25]);
        let [unaware, at_start, at_end] = &mut readers;
        assert_eq!(unaware.fetch("orders", 0, 10).unwrap().code, code::OFFSET_OUT_OF_RANGE);
        assert_eq!(unaware.fetch("orders", 0, 0).unwrap().code, code::NONE);
        assert_eq!(unaware.fetch("orders", 0, 10).unwrap().code, code::NONE);
        assert_eq!(at_start.fetch("orders", 0, 0).unwrap().code, code::NONE);
        assert_eq!(at_end.fetch("orders", 0, 25).unwrap().code, code::NONE);
    });
}

/// Another node may lead the next log, and that node does not know the reader.
#[test]
fn in_a_cluster_a_reader_loses_its_position_when_its_log_is_deleted() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(2).start();
        let log = cluster.log("orders").create(&[]);
        cluster.produce("orders", ["old"; 10]);
        let mut reader = cluster.kafka_at(&log.leader());
        assert_eq!(reader.fetch("orders", 0, 10).unwrap().code, code::NONE);
        log.delete();
        let codes = [10, 10].map(|offset| reader.fetch("orders", 0, offset).unwrap().code);
        assert_eq!(codes, [code::OFFSET_OUT_OF_RANGE, code::UNKNOWN_TOPIC_OR_PARTITION]);
    });
}
