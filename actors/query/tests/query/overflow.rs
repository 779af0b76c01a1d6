//! Integer overflow is an error.

use crate::node::Node;
use pyralog_model::ErrorCode;

/// A log with the largest `BIGINT`, the smallest one, and 1.
async fn extremes() -> Node {
    let node = Node::start().await;
    let log = node.create("extremes", 1, "n BIGINT, small INTEGER, price DECIMAL(38, 0)").await;
    let price = "9".repeat(38);
    let values = [
        format!("{{\"n\": {}, \"small\": {}, \"price\": {price}}}", i64::MAX, i32::MAX),
        format!("{{\"n\": {}, \"small\": {}, \"price\": {price}}}", i64::MIN, i32::MIN),
        "{\"n\": 1, \"small\": 1, \"price\": 1}".to_owned(),
    ];
    let values: Vec<&str> = values.iter().map(String::as_str).collect();
    node.append_values(log, 0, &values).await;
    node
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn overflow_errors_suggest_a_wider_type() {
    let node = extremes().await;
    for (sql, named) in [
        ("SELECT 10000000000 * 10000000000", "10000000000 * 10000000000"),
        ("SELECT 9223372036854775807 + 1", "9223372036854775807 + 1"),
        ("SELECT n + 1 FROM extremes", "9223372036854775807 + 1"),
        ("SELECT n - 1 FROM extremes", "-9223372036854775808 - 1"),
        ("SELECT n * 2 FROM extremes", "9223372036854775807 * 2"),
        ("SELECT small * small FROM extremes", "2147483647 * 2147483647"),
        ("SELECT -n FROM extremes", "- -9223372036854775808"),
        ("SELECT n / -1 FROM extremes", "-9223372036854775808 / -1"),
        ("SELECT count(*) FROM extremes WHERE n + n > 0", "9223372036854775807 + 922"),
        ("SELECT _offset FROM extremes ORDER BY n * n", " * "),
        ("SELECT sum(n + n) FROM extremes", " + "),
        ("SELECT sum(n) FROM extremes WHERE n > 0", "a sum does not fit BIGINT"),
        ("SELECT sum(n) FROM extremes WHERE n > 0 GROUP BY n > 0", "a sum does not fit BIGINT"),
        ("SELECT sum(DISTINCT n) FROM extremes WHERE n > 0", "a sum does not fit BIGINT"),
        ("SELECT sum(n) OVER (ORDER BY _offset DESC) FROM extremes WHERE n > 0", "a sum does not"),
        (
            "SELECT sum(n) OVER (ORDER BY _offset ROWS BETWEEN 1 PRECEDING AND CURRENT ROW) \
             FROM extremes WHERE n > 0",
            "a sum does not fit BIGINT",
        ),
        (
            "SELECT sum(DISTINCT n) OVER (ORDER BY _offset ROWS BETWEEN 1 PRECEDING AND CURRENT \
             ROW) FROM extremes WHERE n > 0",
            "a sum does not fit BIGINT",
        ),
        ("SELECT sum(price) FROM extremes", "a sum does not fit DECIMAL(38, 0)"),
        ("SELECT sum(arrow_cast(n, 'Duration(Second)')) FROM extremes WHERE n > 0", "a sum does"),
        ("SELECT n::INTEGER FROM extremes", "9223372036854775807"),
    ] {
        let error = node.error(sql).await;
        assert_eq!(error.code, ErrorCode::QueryFailed, "{sql}: {error}");
        assert!(error.message.contains(named), "{sql}: {error}");
    }
    // A constant that does not fit its type makes the query invalid.
    let error = node.error("SELECT 1e30::BIGINT").await;
    assert_eq!(error.code, ErrorCode::QueryInvalid, "{error}");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn results_in_range_are_computed_normally() {
    let node = extremes().await;
    for (sql, expected) in [
        ("SELECT 10000000000::DECIMAL(38, 0) * 10000000000", "100000000000000000000"),
        ("SELECT 10000000000::DOUBLE * 10000000000", "1e20"),
        ("SELECT sum(n::DECIMAL(20, 0)) FROM extremes WHERE n > 0", "9223372036854775808"),
        // The sum is too large on the way, but fits at the end.
        ("SELECT sum(n) FROM extremes", "0"),
        ("SELECT sum(DISTINCT n), sum(n) FROM extremes", "0 0"),
        ("SELECT sum(small), sum(n) FROM extremes WHERE n = 0", "NULL NULL"),
        ("SELECT sum(n * 2), sum(1 + n) FROM extremes WHERE n = 1", "2 2"),
        ("SELECT -n, - -n, 3 - 5, 3 - NULL FROM extremes WHERE n = 1", "-1 1 -2 NULL"),
        (
            "SELECT n + 4 - 2 * 3, (n - 5) * 2 + n, -(n + 1) * 3, 9 - (n - 3) FROM extremes WHERE n = 1",
            "-1 -7 -6 11",
        ),
        ("SELECT n % -1 FROM extremes WHERE n < 0", "0"),
        ("SELECT -9223372036854775808", "-9223372036854775808"),
        (
            "SELECT count(*) FROM extremes GROUP BY small + 0 * small ORDER BY small + 0 * small LIMIT 1",
            "1",
        ),
        ("SELECT _offset FROM extremes WHERE _offset = 3 - 1 LIMIT 3 - 2", "2"),
        ("SELECT x + 1 AS y FROM (SELECT n + 1 AS x FROM extremes WHERE n = 1)", "3"),
        (
            "SELECT DATE '2013-01-03' - DATE '2013-01-01', DATE '2013-01-01' + INTERVAL '1' DAY",
            "2 2013-01-02",
        ),
        (
            "SELECT min(d) FROM (SELECT row_number() OVER (ORDER BY n) \
             - row_number() OVER (ORDER BY n DESC) AS d FROM extremes)",
            "-2",
        ),
    ] {
        assert_eq!(node.rows(sql).await, [expected], "{sql}");
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn long_sums_are_planned_quickly() {
    let node = extremes().await;
    let chain = format!("SELECT n{} FROM extremes WHERE n = 1", " + 1".repeat(900));
    assert_eq!(node.rows(&chain).await, ["901"]);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn long_expressions_with_equal_prefixes_are_distinct() {
    let node = extremes().await;
    let [a, b] = [2, 3].map(|last| format!("n{} + {last}", " + 1".repeat(100)));
    let sql = format!(
        "SELECT {a}, {b}, sum({a}), sum({b}), lag({b}) OVER (ORDER BY {a}, {b}) \
         FROM extremes WHERE n = 1 GROUP BY {a}, {b} ORDER BY {b}"
    );
    assert_eq!(node.rows(&sql).await, ["103 104 103 104 NULL"]);
}
