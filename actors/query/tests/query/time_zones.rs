//! Instants and local times in time zones.

use crate::node::Node;
use pyralog_model::BatchBuilder;

const BRUSSELS: &str = "AT TIME ZONE 'Europe/Brussels'";

/// One record at 23:30 UTC on 15 January 2026, which has this time in both columns.
async fn node() -> Node {
    let node = Node::start().await;
    let log = node.create("events", 1, "zoned TIMESTAMPTZ, plain TIMESTAMP").await;
    let mut batch = BatchBuilder::new();
    let value = br#"{"zoned": "2026-01-15 23:30:00 UTC", "plain": "2026-01-15 23:30:00"}"#;
    batch.push(1_768_519_800_000, None, Some(value), &[]);
    node.append(log, 0, batch.finish().unwrap()).await;
    node
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_instant_stays_the_same_in_another_zone() {
    let node = node().await;
    for instant in [
        "zoned",
        "_timestamp",
        "plain::TIMESTAMPTZ",
        "plain AT TIME ZONE 'UTC'",
        "TIMESTAMPTZ '2026-01-15 18:30:00-05'",
        "max(_timestamp)",
        "(SELECT max(_timestamp) FROM events)",
        "try_cast(_timestamp AS TIMESTAMP)",
        "(_timestamp + INTERVAL '0 hours')",
        "date_trunc('minute', _timestamp)",
        "first_value(_timestamp) OVER ()",
        "from_unixtime(1768519800)",
        "to_timestamp_millis(1768519800000)",
    ] {
        let rows = node.rows(&format!("SELECT {instant} {BRUSSELS} FROM events")).await;
        assert_eq!(rows, ["2026-01-16T00:30:00+01:00"], "{instant}");
    }
    for source in [
        "(SELECT _timestamp AS t FROM events WHERE _offset >= 0 ORDER BY 1 LIMIT 1) AS inner_query",
        "(SELECT a._timestamp AS t FROM events a JOIN events b ON a._offset = b._offset)",
        "(VALUES (from_unixtime(1768519800))) AS given (t)",
        &format!(
            "(SELECT max(t) AS t FROM (VALUES {}(from_unixtime(1768519800))) AS given (t))",
            "(NULL::TIMESTAMP), ".repeat(600)
        ),
        "(SELECT unnest(array_agg(_timestamp)) AS t FROM events)",
        "(SELECT _timestamp AS t, count(*) FROM events GROUP BY 1)",
    ] {
        let rows = node.rows(&format!("SELECT t {BRUSSELS} FROM {source}")).await;
        assert_eq!(rows, ["2026-01-16T00:30:00+01:00"], "{source}");
    }
    let both =
        format!("SELECT now() = now() {BRUSSELS}, zoned, (zoned {BRUSSELS})::DATE FROM events");
    assert_eq!(node.rows(&both).await, ["true 2026-01-15T23:30:00Z 2026-01-16"]);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_instant_of_the_outer_query_stays_an_instant() {
    let node = node().await;
    for (column, day) in [("_timestamp", "2026-01-16"), ("plain", "2026-01-15")] {
        let outer = format!("(SELECT {column} AS t FROM events) o");
        let inner =
            format!("SELECT d FROM (VALUES (DATE '{day}')) v (d) WHERE d = (o.t {BRUSSELS})::DATE");
        for sql in [
            format!("SELECT count(*) FROM {outer} WHERE EXISTS ({inner})"),
            format!("SELECT count(*) FROM {outer}, LATERAL ({inner}) l"),
        ] {
            assert_eq!(node.rows(&sql).await, ["1"], "{sql}");
        }
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_comparison_with_a_time_in_a_zone_compares_instants() {
    let node = node().await;
    for (column, expect) in [("_timestamp", "1"), ("zoned", "1"), ("plain", "0")] {
        let sql = format!(
            "SELECT count(*) FROM events WHERE {column} >= TIMESTAMP '2026-01-16' {BRUSSELS}"
        );
        assert_eq!(node.rows(&sql).await, [expect], "{column}");
    }
    let never = "(plain + INTERVAL '7973 years')";
    let sql = format!("SELECT count(*) FROM events WHERE {never} > '2026-01-16' {BRUSSELS}");
    assert_eq!(node.rows(&sql).await, ["1"]);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn local_times_that_are_skipped_or_repeated_have_an_instant() {
    let node = node().await;
    for (local, expect) in [
        ("plain", "2026-01-15T23:30:00+01:00"),
        ("TIMESTAMP '2026-03-29 02:30:00'", "2026-03-29T03:30:00+02:00"),
        ("TIMESTAMP '2026-10-25 02:30:00'", "2026-10-25T02:30:00+01:00"),
        ("(plain + INTERVAL '72 days 3 hours')", "2026-03-29T03:30:00+02:00"),
    ] {
        let rows = node.rows(&format!("SELECT {local} {BRUSSELS} FROM events")).await;
        assert_eq!(rows, [expect], "{local}");
    }
    let unknown = node.error("SELECT plain AT TIME ZONE 'Europe/Atlantis' FROM events").await;
    assert!(unknown.message.contains("Europe/Atlantis"), "{unknown}");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_column_and_its_conversion_can_be_selected_together() {
    let node = node().await;
    let rows = node.rows(&format!("SELECT plain, plain {BRUSSELS}, plain::DATE FROM events")).await;
    assert_eq!(rows, ["2026-01-15T23:30:00 2026-01-15T23:30:00+01:00 2026-01-15"]);
    assert_eq!(node.rows(&format!("SELECT *, _timestamp {BRUSSELS} FROM events")).await.len(), 1);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_recursive_query_carries_an_instant() {
    let node = node().await;
    for (first, later, hour) in
        [("_timestamp", "t", "0"), ("NULL::TIMESTAMP", "_timestamp", "0"), ("plain", "t", "23")]
    {
        let sql = format!(
            "WITH RECURSIVE r (i, t, h) AS (SELECT 1, {first}, -1 FROM events UNION ALL
                SELECT i + 1, {later}, extract(hour FROM t {BRUSSELS}) FROM r, events WHERE i < 3)
             SELECT h FROM r WHERE i = 3"
        );
        assert_eq!(node.rows(&sql).await, [hour], "{first}");
    }
}
