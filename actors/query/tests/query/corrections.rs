//! Forms for which DataFusion alone returns other rows than standard SQL.

use crate::node::Node;

const TABLES: &str = "WITH a(n) AS (VALUES (1), (1), (1), (2), (3), (NULL), (NULL)), b(n) AS (VALUES (1), (2), (2), (NULL))";

async fn check(cases: &[(&str, &str)]) {
    let node = Node::start().await;
    for (query, expected) in cases {
        let mut rows = node.rows(&format!("{TABLES} {query}")).await;
        rows.sort();
        assert_eq!(rows.join(" "), *expected, "{query}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn set_operations_count_equal_rows() {
    check(&[
        ("SELECT n FROM a EXCEPT ALL SELECT n FROM b", "1 1 3 NULL"),
        ("SELECT n FROM a INTERSECT ALL SELECT n::DOUBLE FROM b", "1 2 NULL"),
        ("SELECT n FROM a EXCEPT ALL SELECT n FROM b EXCEPT ALL SELECT n FROM b", "1 3"),
        ("SELECT n FROM a EXCEPT ALL SELECT DISTINCT n FROM a", "1 1 NULL"),
        ("SELECT n FROM a EXCEPT SELECT n FROM b", "3"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn null_makes_a_membership_unknown() {
    check(&[
        ("SELECT n FROM a WHERE n = 2 OR n NOT IN (SELECT n FROM b)", "2"),
        ("SELECT n FROM a WHERE n = 2 OR n NOT IN (SELECT n FROM b WHERE n > 0)", "2 3"),
        ("SELECT count(*) FROM a WHERE n = 2 OR n NOT IN (SELECT n FROM b WHERE n > 9)", "7"),
        ("SELECT n FROM a WHERE (n IN (SELECT n FROM b)) IS NULL", "3 NULL NULL"),
        (
            "SELECT n FROM a WHERE n = 9 OR n NOT IN (SELECT n FROM b WHERE b.n = a.n)",
            "3 NULL NULL",
        ),
        ("SELECT n FROM a WHERE NOT (n IN (SELECT n FROM b))", ""),
        ("SELECT n FROM a WHERE n NOT IN (1, NULL) AND n IN (1, 2)", ""),
        ("SELECT DISTINCT n IN (1, NULL) FROM a", "NULL true"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn times_keep_their_parts() {
    check(&[
        ("SELECT DATE '2024-01-01' + INTERVAL '12 hours'", "2024-01-01T12:00:00"),
        ("SELECT DATE '2024-01-01' - INTERVAL '1 minute'", "2023-12-31T23:59:00"),
        ("SELECT DATE '2024-01-01' + INTERVAL '1 month'", "2024-02-01"),
        ("SELECT TIMESTAMP '2024-01-01 12:30'", "2024-01-01T12:30:00"),
        ("SELECT n FROM a WHERE to_timestamp_millis(n * 60000) >= '1970-01-01 00:03'", "3"),
        ("SELECT count(*) FROM a WHERE to_timestamp_millis(n) < '9999-12-31'", "5"),
    ])
    .await;
    let node = Node::start().await;
    for pattern in ["'YYYY-MM'", "'YYYY-MM'::VARCHAR"] {
        let error = node.error(&format!("SELECT to_char(now(), {pattern})")).await;
        assert!(error.message.contains("strftime"), "{error}");
    }
}
