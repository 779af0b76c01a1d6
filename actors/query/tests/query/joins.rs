//! Joins, windows, groups and subqueries on logs.

use crate::node::Node;

async fn flights() -> Node {
    let node = Node::start().await;
    let schema = "carrier TEXT, dep_delay BIGINT, day DATE";
    let flights = node.create("flights", 2, schema).await;
    node.append_values(
        flights,
        0,
        &[
            r#"{"carrier": "UA", "dep_delay": 2, "day": "2013-01-01"}"#,
            r#"{"carrier": "AA", "dep_delay": "4", "day": "2013-01-01"}"#,
            r#"{"carrier": "UA", "dep_delay": -3, "day": "2013-01-02"}"#,
        ],
    )
    .await;
    node.append_values(
        flights,
        1,
        &[
            r#"{"carrier": "B6", "dep_delay": null, "day": "2013-01-02"}"#,
            r#"{"carrier": "UA", "dep_delay": 10, "day": "2013-01-03"}"#,
        ],
    )
    .await;
    let airlines = node.create("Airlines", 1, "carrier TEXT, name TEXT").await;
    node.append_values(
        airlines,
        0,
        &[r#"{"carrier": "UA", "name": "United"}"#, r#"{"carrier": "AA", "name": "American"}"#],
    )
    .await;
    node
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn two_logs_are_joined_and_grouped() {
    let node = flights().await;
    let sql = "SELECT a.name, count(*) AS flights, avg(f.dep_delay) AS late \
               FROM flights f LEFT JOIN \"Airlines\" a ON a.carrier = f.carrier \
               GROUP BY a.name ORDER BY a.name NULLS LAST";
    assert_eq!(node.rows(sql).await, ["American 1 4.0", "United 3 3.0", "NULL 1 NULL"]);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn window_functions_run_over_partitions() {
    let node = flights().await;
    let sql = "SELECT carrier, day, sum(dep_delay) OVER (PARTITION BY carrier ORDER BY day), \
               row_number() OVER (PARTITION BY carrier ORDER BY day DESC) \
               FROM log.flights WHERE carrier = 'UA' ORDER BY day";
    assert_eq!(
        node.rows(sql).await,
        ["UA 2013-01-01 2 3", "UA 2013-01-02 -1 2", "UA 2013-01-03 9 1"]
    );
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn subqueries_unions_and_common_table_expressions_work() {
    let node = flights().await;
    let sql = "WITH late AS (SELECT carrier FROM flights WHERE dep_delay > 3) \
               SELECT name FROM \"Airlines\" WHERE carrier IN (SELECT carrier FROM late) \
               UNION ALL SELECT 'of ' || count(*) FROM flights WHERE EXISTS (SELECT 1 FROM late) \
               ORDER BY 1";
    assert_eq!(node.rows(sql).await, ["American", "United", "of 5"]);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn partition_and_offset_can_order_and_group() {
    let node = flights().await;
    let sql = "SELECT _partition, max(_offset) FROM flights GROUP BY _partition ORDER BY 1";
    assert_eq!(node.rows(sql).await, ["0 2", "1 1"]);
    let sql = "SELECT _partition, _offset FROM flights ORDER BY _partition DESC, _offset DESC";
    assert_eq!(node.rows(sql).await, ["1 1", "1 0", "0 2", "0 1", "0 0"]);
    let sql = "SELECT _offset, _partition FROM flights ORDER BY _offset DESC, _partition LIMIT 3";
    assert_eq!(node.rows(sql).await, ["2 0", "1 0", "1 1"]);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_join_that_would_multiply_rows_comes_later() {
    let node = Node::start().await;
    for (name, records) in [("sales", 9_700), ("items", 97), ("days", 9_700)] {
        node.append_numbers(node.create(name, 1, "n BIGINT, pad TEXT").await, 0, records, 1_000)
            .await;
    }
    let sql = "SELECT count(*), sum(b.n), min(i.n) FROM sales a JOIN sales b ON a.pad = b.pad AND a.n < b.n \
               JOIN items i ON i.pad = a.pad JOIN days d ON d.n = a.n AND d.n + 97 = b.n";
    assert_eq!(node.rows(sql).await, [format!("9603 {} 0", (97..9_700).sum::<u64>())]);
    let plan = node.rows(&format!("EXPLAIN FORMAT INDENT {sql}")).await.concat();
    let join = plan.lines().find(|line| line.contains("HashJoinExec") && line.contains(" < "));
    assert!(join.unwrap().contains("), ("), "the join of a and b lacks their second key: {plan}");

    // The few items come first, so no later join sees the row that divides by zero.
    let sql = "SELECT count(*) FROM items i JOIN sales a ON a.n = i.n JOIN sales b ON b.n = a.n \
               JOIN days d ON d.n = b.n AND d.pad = b.pad AND 9 / (d.n + b.n - 1000) = 0";
    assert_eq!(node.rows(sql).await, ["97"]);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_key_that_can_fail_sees_no_row_that_an_earlier_join_removes() {
    let node = Node::start().await;
    for (name, records) in [("sales", 1_940), ("items", 97)] {
        node.append_numbers(node.create(name, 1, "n BIGINT, pad TEXT").await, 0, records, 1_000)
            .await;
    }
    // The row 1939 has no greater partner, and would divide by zero.
    let sql = "SELECT count(*) FROM sales a JOIN sales b ON a.pad = b.pad AND a.n < b.n JOIN items i ON i.pad = a.pad \
               JOIN sales d ON d.n = a.n + 1 / (1939 - a.n) AND d.n + 97 = b.n";
    assert_eq!(node.rows(sql).await, ["1843"]);
}

/// PostgreSQL 15 cannot judge these. It takes the filtered column for a constant, and does not sort by it.
#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_filtered_key_is_no_constant_after_grouping_sets() {
    let node = flights().await;
    let rows = "FROM flights WHERE carrier = 'UA' AND dep_delay > 0 GROUP BY";
    let sql = format!("SELECT carrier, count(*) {rows} ROLLUP (carrier) ORDER BY carrier DESC");
    assert_eq!(node.rows(&sql).await, ["NULL 2", "UA 2"]);
    let sql = format!(
        "SELECT carrier, dep_delay, rank() OVER (PARTITION BY carrier ORDER BY dep_delay) {rows} CUBE (carrier, dep_delay) ORDER BY 1, 2"
    );
    assert_eq!(
        node.rows(&sql).await,
        ["UA 2 1", "UA 10 2", "UA NULL 3", "NULL 2 1", "NULL 10 2", "NULL NULL 3"]
    );
}
