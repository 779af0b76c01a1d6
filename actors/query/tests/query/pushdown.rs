//! Queries read and decode only the records that they need.

use crate::node::{Node, until};
use crate::text::lines;
use pyralog_env::sim::SeededRandom;
use pyralog_model::BatchBuilder;
use pyralog_query::QuerySettings;
use std::time::Duration;

/// The records of one partition: 10 MiB in batches of 100.
const RECORDS: u64 = 200_000;

async fn numbers() -> Node {
    let node = Node::start().await;
    let log = node.create("numbers", 1, "n BIGINT, pad TEXT").await;
    node.append_numbers(log, 0, RECORDS, 100).await;
    node
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn queries_read_only_what_they_need() {
    let node = numbers().await;
    one_offset_reads_little(&node).await;
    counting_reads_nothing(&node).await;
    a_limit_stops_reading(&node).await;
    descending_order_reads_from_the_end(&node).await;
    time_bounds_skip_old_records(&node).await;
    the_latest_time_reads_the_end(&node).await;
    only_projected_columns_are_decoded(&node).await;
    explain_analyze_shows_scan_metrics(&node).await;
    keys_are_looked_up_in_the_index(&node).await;
}

async fn one_offset_reads_little(node: &Node) {
    let (rows, cost) = node.measured("SELECT n FROM numbers WHERE _offset = 123456").await;
    assert_eq!(rows, ["123456"]);
    assert!(cost.bytes_read <= 64 << 10, "{cost:?}");
    assert_eq!((cost.records_read, cost.records_decoded), (1, 1));
    let several = "SELECT n FROM numbers WHERE _offset IN (5, 150000, 99) OR \
                   _offset BETWEEN 700 AND 701 ORDER BY n";
    let (rows, cost) = node.measured(several).await;
    assert_eq!(rows, ["5", "99", "700", "701", "150000"]);
    assert_eq!(cost.records_decoded, 5);
    assert!(cost.bytes_read <= 4 * (64 << 10), "short ranges keep the reads small: {cost:?}");
    let (rows, cost) = node.measured("SELECT n FROM numbers WHERE _partition = 7").await;
    assert_eq!((rows.len(), cost.bytes_read), (0, 0));
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_short_range_across_two_segments_reads_little() {
    let node = Node::start().await;
    let log = node.create_with("numbers", 1, "n BIGINT", &[("segment.bytes", "300000")]).await;
    node.append_numbers(log, 0, RECORDS, 100).await;
    for first in (100..7_000).step_by(100) {
        let sql = format!("SELECT n FROM numbers WHERE _offset BETWEEN {} AND {first}", first - 1);
        let (rows, cost) = node.measured(&sql).await;
        assert!(rows.len() == 2 && cost.bytes_read <= 80 << 10, "{sql}: {cost:?}");
    }
}

async fn counting_reads_nothing(node: &Node) {
    let counted = "SELECT count(*), min(_offset), max(_offset), max(_partition) FROM numbers";
    let (rows, cost) = node.measured(counted).await;
    assert_eq!(rows, [format!("{RECORDS} 0 {} 0", RECORDS - 1)]);
    assert_eq!(cost.bytes_read, 0, "{cost:?}");
    let some = "SELECT count(*) FROM numbers WHERE _offset >= 1000 AND NOT _offset = 5000";
    let (rows, cost) = node.measured(some).await;
    assert_eq!((rows[0].as_str(), cost.bytes_read), ((RECORDS - 1_001).to_string().as_str(), 0));
    // Statistics do not answer this query, but no value is decoded.
    let (rows, cost) = node.measured("SELECT count(*) FROM numbers WHERE _offset % 2 = 0").await;
    assert_eq!((rows[0].as_str(), cost.records_decoded), ((RECORDS / 2).to_string().as_str(), 0));
}

async fn a_limit_stops_reading(node: &Node) {
    let (rows, cost) = node.measured("SELECT n FROM numbers LIMIT 10").await;
    assert_eq!(rows.len(), 10);
    assert!(cost.bytes_read <= 64 << 10, "{cost:?}");
    assert_eq!(cost.records_decoded, 10);
    let found = "SELECT n FROM numbers WHERE n % 1000 = 7 LIMIT 3";
    let (rows, cost) = node.measured(found).await;
    assert_eq!(rows.len(), 3);
    assert!(cost.records_decoded < RECORDS / 3, "{cost:?}");
    let (rows, cost) =
        node.measured("SELECT n FROM numbers ORDER BY _offset LIMIT 2 OFFSET 5").await;
    assert_eq!(rows, ["5", "6"]);
    assert!(cost.records_decoded <= 20, "{cost:?}");
}

async fn descending_order_reads_from_the_end(node: &Node) {
    let last = "SELECT n FROM numbers ORDER BY _offset DESC LIMIT 3";
    let (rows, cost) = node.measured(last).await;
    assert_eq!(rows, ["199999", "199998", "199997"]);
    assert!(cost.records_decoded <= 1_024, "{cost:?}");
    let (rows, cost) = node
        .measured("SELECT _offset FROM numbers WHERE _offset < 500 ORDER BY _offset DESC")
        .await;
    let expect: Vec<String> = (0..500).rev().map(|n: u64| n.to_string()).collect();
    assert_eq!((rows, cost.records_decoded), (expect, 0));
}

async fn time_bounds_skip_old_records(node: &Node) {
    let late = "SELECT min(n), count(*) FROM numbers \
                WHERE _timestamp >= TIMESTAMP '1970-01-01T00:03:19.990'";
    let (rows, cost) = node.measured(late).await;
    assert_eq!(rows, ["199990 10"]);
    assert!(cost.records_read <= 100 && cost.records_decoded == 10, "{cost:?}");
    let between = "SELECT count(n) FROM numbers WHERE _timestamp BETWEEN \
                   TIMESTAMP '1970-01-01T00:00:00.005' AND TIMESTAMP '1970-01-01T00:00:00.014'";
    let (rows, cost) = node.measured(between).await;
    assert_eq!((rows[0].as_str(), cost.records_decoded), ("10", 10));
    assert_eq!(node.rows("SELECT n FROM numbers WHERE _timestamp > now()").await, [""; 0]);
}

async fn the_latest_time_reads_the_end(node: &Node) {
    let (rows, cost) = node.measured("SELECT max(n._timestamp) AS latest FROM numbers n").await;
    assert_eq!(rows, ["1970-01-01T00:03:19.999"]);
    assert!(cost.records_read <= 300, "{cost:?}");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_latest_time_is_right_for_times_in_any_order() {
    let (node, mut random) = (Node::start().await, SeededRandom::new(1));
    let log = node.create("times", 8, "n BIGINT").await;
    for _ in 0..150 {
        let (partition, mut batch) = (random.below(7) as u32, BatchBuilder::new());
        for _ in 0..=random.below(4) {
            let time = if partition == 0 { -1 } else { random.below(100) as i64 - 1 };
            batch.push(time, None, Some(format!("{{\"n\": {time}}}").as_bytes()), &[]);
        }
        node.append(log, partition, batch.finish().unwrap()).await;
    }
    for filter in ["true", "_offset < 9", "_offset > 20", "_offset IN (3, 11, 30)", "n < 50"] {
        for groups in ["", "GROUP BY _partition ORDER BY _partition"] {
            // The second aggregate makes the query read all rows.
            let query =
                |more| format!("SELECT max(_timestamp){more} FROM times WHERE {filter} {groups}");
            let all = node.rows(&query(", count(*)")).await;
            let expected: Vec<_> = all.iter().map(|row| row.rsplit_once(' ').unwrap().0).collect();
            assert_eq!(node.rows(&query("")).await, expected, "{filter} {groups}");
        }
    }
}

async fn only_projected_columns_are_decoded(node: &Node) {
    let (rows, cost) =
        node.measured("SELECT _offset, _scarab_id FROM numbers WHERE _offset < 100").await;
    assert_eq!((rows.len(), cost.records_read, cost.records_decoded), (100, 100, 0));
    let (_, cost) = node.measured("SELECT min(_timestamp) FROM numbers").await;
    assert_eq!((cost.records_read, cost.records_decoded), (RECORDS, 0));
}

async fn explain_analyze_shows_scan_metrics(node: &Node) {
    let sql = "EXPLAIN ANALYZE SELECT sum(n) FROM numbers WHERE _offset < 1000";
    let plan = node.rows(sql).await.join("\n");
    for word in [
        "PartitionScanExec: log=numbers, ranges=[0: 0..1000 @1]",
        "projection=[n]",
        "records_decoded=1.00 K",
        "bytes_read=",
        "batches_read=",
        "records_read=1.00 K",
        "values_coerced_to_null=0",
    ] {
        assert!(plan.contains(word), "{word} is missing from {plan}");
    }
    let leaf = plan.lines().find(|line| line.contains("PartitionScanExec")).unwrap();
    for nothing in ["output_batches=0", "elapsed_compute=1ns"] {
        assert!(!leaf.contains(nothing), "{nothing} in {leaf}");
    }
    let whole = node.rows("EXPLAIN SELECT sum(n) FROM numbers").await.join("\n");
    assert!(whole.contains("groups=2"), "one partition uses both threads: {whole}");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn first_rows_arrive_before_the_scan_ends() {
    // Each further thread fills a queue of its own, and reads more before it has to wait.
    let node = Node::with(QuerySettings { threads: Some(1), ..QuerySettings::default() }).await;
    let log = node.create("numbers", 1, "n BIGINT, pad TEXT").await;
    node.append_numbers(log, 0, RECORDS, 100).await;
    let mut rows = node.run("SELECT n FROM numbers WHERE n >= 0").await;
    let first = rows.next().await.unwrap().unwrap();
    assert!(!lines(&[first]).is_empty());
    // The scan runs ahead as far as it can.
    tokio::time::sleep(Duration::from_millis(100)).await;
    let read = node.queries.counters().bytes_read;
    assert!(read < 4 << 20, "{read} bytes are read before the first row is taken");
    drop(rows);
    until(|| node.queries.counters().running == 0).await;
    assert_eq!(node.queries.counters().cancelled, 1);
}

async fn keys_are_looked_up_in_the_index(node: &Node) {
    let log = node.create("keyed", 2, "n BIGINT").await;
    for n in 0..2_000 {
        let value = format!("{{\"n\": {n}, \"pad\": \"{}\"}}", "x".repeat(200));
        node.append_keyed(log, n % 2, &format!("k{}", n / 4), &value).await;
    }
    let by_key = "SELECT n FROM keyed WHERE _key = 'k77' ORDER BY n";
    let (rows, cost) = node.measured(by_key).await;
    assert_eq!(rows, ["308", "309", "310", "311"]);
    assert!(cost.records_read == 4 && cost.bytes_read < 300 << 10, "{cost:?}");
    let by_text =
        "SELECT count(*) FROM keyed WHERE text(_key) IN ('k1', 'k499', 'nobody') AND n > 5";
    let (rows, cost) = node.measured(by_text).await;
    assert_eq!((rows, cost.records_read), (vec!["6".to_owned()], 8));
    let (rows, cost) = node.measured("SELECT n FROM keyed WHERE _key = 'nobody'").await;
    assert_eq!((rows.len(), cost.bytes_read), (0, 0));
    // If a key has too many records for the index, the whole log is read.
    let pad = "x".repeat(900 << 10);
    for n in 0..20 {
        node.append_keyed(log, 0, "large", &format!("{{\"n\": {n}, \"pad\": \"{pad}\"}}")).await;
    }
    let (rows, _) = node.measured("SELECT count(*) FROM keyed WHERE _key = 'large'").await;
    assert_eq!(rows, ["20"]);
}
