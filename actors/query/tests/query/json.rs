//! The operators and functions for nested JSON.

use crate::node::Node;
use crate::text::collect;

const ORDER: &str =
    r#"{"to": {"city": "Oslo", "zip": null}, "items": [{"n": 2}, {"n": 9007199254740993}]}"#;

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn operators_read_columns_and_values() {
    let node = Node::start().await;
    let log = node.create("orders", 1, "items TEXT").await;
    node.append_values(log, 0, &[&format!("\0\0\0\0\x07{ORDER}")]).await;
    for (expression, expected) in [
        ("_value -> 'to' -> 'city'", "\"Oslo\""),
        ("_value::json -> 'to' ->> 'city' = 'Oslo'", "true"),
        ("_value -> 'to' -> 'zip'", "null"),
        ("_value -> 'to' ->> 'zip' IS NULL", "true"),
        ("_value -> 'none' ->> 'zip'", "NULL"),
        ("(items -> -1 ->> 'n')::BIGINT", "9007199254740993"),
        ("items -> _offset ->> 'n'", "2"),
        ("items -> 2", "NULL"),
        ("json_length(items) - 3", "-1"),
        ("json_object_keys(_value, 'to')", "[city, zip]"),
        ("json_contains(_value, 'to', 'zip')", "true"),
        ("'[1, 2]'::jsonb ->> 1", "2"),
    ] {
        assert_eq!(
            node.rows(&format!("SELECT {expression} FROM orders")).await,
            [expected],
            "{expression}"
        );
    }
    assert!(node.error("SELECT 2 ^ 3, '{}' -> 'a'").await.message.contains("ambiguous"));
    let items = "SELECT unnest(json_get_array(items)) AS item FROM orders";
    assert_eq!(
        node.rows(&format!("SELECT sum((item ->> 'n')::BIGINT) FROM ({items})")).await,
        ["9007199254740995"]
    );
    assert_eq!(
        node.rows("SELECT _value -> 'to' ->> 'city', count(*) FROM orders GROUP BY 1").await,
        ["Oslo 1"]
    );
    assert!(
        node.error("SELECT _offset -> 'a' FROM orders")
            .await
            .message
            .contains("must be a text or bytes")
    );
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn values_that_are_no_json_give_a_warning() {
    let node = Node::start().await;
    let log = node.create("orders", 1, "").await;
    node.append_values(log, 0, &[ORDER, &ORDER[..45], &"[".repeat(100_000)]).await;
    let sql = "SELECT _value -> 'to' ->> 'city' FROM orders";
    assert_eq!(node.rows(sql).await, ["Oslo", "NULL", "NULL"]);
    let result = node.run(sql).await;
    let warnings = result.warnings();
    collect(result).await.unwrap();
    assert!(warnings.messages()[0].starts_with("2 calls of a JSON operator"), "{warnings:?}");
}
