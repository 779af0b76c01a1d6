//! Clauses that are refused, and the names of result columns.

use crate::node::Node;
use pyralog_model::ErrorCode;

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn ignored_clauses_are_refused() {
    let node = Node::start().await;
    node.create("events", 1, "").await;
    let refused = [
        ("SELECT * FROM events TABLESAMPLE BERNOULLI (10)", "TABLESAMPLE"),
        ("SELECT * FROM events TABLESAMPLE SYSTEM (10 PERCENT)", "TABLESAMPLE"),
        ("SELECT 1 WHERE EXISTS (SELECT * FROM events TABLESAMPLE BERNOULLI (10))", "TABLESAMPLE"),
        ("WITH e AS (SELECT * FROM events FOR UPDATE) SELECT * FROM e", "FOR UPDATE"),
        ("SELECT * FROM events FOR SHARE", "FOR SHARE"),
        ("EXPLAIN SELECT * FROM events FOR UPDATE", "FOR UPDATE"),
        ("EXPLAIN ANALYZE SELECT * FROM events TABLESAMPLE BERNOULLI (10)", "TABLESAMPLE"),
        ("SELECT * FROM generate_series(1, 2) WITH ORDINALITY", "ORDINALITY"),
    ];
    for (sql, expect) in refused {
        let error = node.error(sql).await;
        assert_eq!(error.code, ErrorCode::QueryInvalid, "{sql}: {error}");
        assert!(error.message.contains(expect), "{sql}: {error}");
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn result_columns_have_unique_names() {
    let node = Node::start().await;
    let log = node.create("events", 1, "").await;
    node.append_values(log, 0, &["a"]).await;
    let cases = [
        (
            "SELECT _offset, e._offset, _offset FROM events e",
            vec!["_offset", "_offset_2", "_offset_3"],
        ),
        ("SELECT scarab_id(), scarab_id()", vec!["scarab_id()", "scarab_id()_2"]),
        (
            "SELECT (SELECT count(*) WHERE true), (SELECT count(*) WHERE false)",
            vec!["(SELECT count(*) WHERE true)", "(SELECT count(*) WHERE false)"],
        ),
        (
            "SELECT EXISTS (SELECT 1), EXISTS (SELECT 2), 1 IN (SELECT 1), 1 IN (SELECT 2)",
            vec!["EXISTS (SELECT 1)", "EXISTS (SELECT 2)", "1 IN (SELECT 1)", "1 IN (SELECT 2)"],
        ),
        (
            "SELECT 1 AS _offset_2, _offset, _offset FROM events",
            vec!["_offset_2", "_offset", "_offset_3"],
        ),
        (
            "SELECT 6 * 7, max(_offset), text(e._value) AS t FROM events e GROUP BY t",
            vec!["6 * 7", "max(_offset)", "t"],
        ),
        ("SELECT 1 + 1 UNION SELECT 2", vec!["1 + 1"]),
    ];
    for (sql, expect) in cases {
        assert_eq!(node.column_names(sql).await, expect, "{sql}");
        assert_eq!(node.rows(sql).await.len(), 1, "{sql}");
    }
    let counted = "SELECT _offset, _offset, count(*) FROM events GROUP BY _offset ORDER BY _offset";
    assert_eq!(node.rows(counted).await, ["0 0 1"]);
    let names = node.column_names("SELECT _offset, * FROM events").await;
    assert_eq!(names[..3], ["_offset", "_partition", "_offset"]);
}
