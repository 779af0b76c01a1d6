//! Queries on logs whose keys and values are not all UTF-8.

use crate::node::Node;
use pyralog_model::{BatchBuilder, ErrorCode};

async fn node() -> Node {
    let node = Node::start().await;
    let log = node.create("events", 1, "").await;
    let mut batch = BatchBuilder::new();
    batch.push(0, Some("é".as_bytes()), Some(b"abc"), &[]);
    batch.push(1, Some(b"\xff\xfe"), Some(b"a\xff\xfe"), &[]);
    batch.push(2, None, None, &[]);
    node.append(log, 0, batch.finish().unwrap()).await;
    node
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn bytes_that_are_not_utf8_become_null_as_text() {
    let node = node().await;
    let cases = [
        ("_value LIKE 'a%'", ["true", "NULL", "NULL"]),
        ("_value ILIKE 'A%'", ["true", "NULL", "NULL"]),
        ("_value || 'x'", ["abcx", "NULL", "NULL"]),
        ("CAST(_value AS TEXT)", ["abc", "NULL", "NULL"]),
        ("concat(text(_key), '-')", ["é-", "-", "-"]),
        ("text(_value) ~ 'b'", ["true", "NULL", "NULL"]),
        ("upper(text(_key))", ["É", "NULL", "NULL"]),
        ("coalesce(text(_value), '?')", ["abc", "?", "?"]),
        ("_value = 'abc'", ["true", "false", "NULL"]),
    ];
    for (expression, expect) in cases {
        let rows = node.rows(&format!("SELECT {expression} FROM events ORDER BY _offset")).await;
        assert_eq!(rows, expect, "{expression}");
    }
    let kept = node.rows("SELECT _offset FROM events WHERE _value LIKE 'a%'").await;
    assert_eq!(kept, ["0"]);
    let names = node.column_names("SELECT _value || 'x', _value LIKE 'a%' FROM events").await;
    assert_eq!(names, ["_value || 'x'", "_value LIKE 'a%'"]);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn length_counts_bytes_or_characters() {
    let node = node().await;
    let cases = [
        ("length(_value), octet_length(_value)", ["3 3", "3 3", "NULL NULL"]),
        ("length(_key), octet_length(_key)", ["2 2", "2 2", "NULL NULL"]),
        ("length(text(_key)), octet_length(text(_key))", ["1 2", "NULL NULL", "NULL NULL"]),
    ];
    for (expression, expect) in cases {
        let rows = node.rows(&format!("SELECT {expression} FROM events ORDER BY _offset")).await;
        assert_eq!(rows, expect, "{expression}");
    }
    let others = "SELECT length('é'), octet_length('é'), length(1234), length(NULL)";
    assert_eq!(node.rows(others).await, ["1 2 4 NULL"]);
    for expression in ["upper(_key)", "_value ~ 'b'"] {
        let error = node.error(&format!("SELECT {expression} FROM events")).await;
        assert_eq!(error.code, ErrorCode::QueryInvalid);
        assert!(error.message.contains("text(…) makes text of bytes"), "{error}");
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn substr_takes_bytes_and_other_functions_say_that_they_do_not() {
    let node = node().await;
    for (expression, expect) in [
        ("substr(_value, 2)", ["6263", "fffe", "NULL"]),
        ("substring(_value FROM 0 FOR 2)", ["61", "61", "NULL"]),
        ("text(substr(_value, 3, 9))", ["c", "NULL", "NULL"]),
        ("substr(text(_key) || 'x', 2)", ["x", "NULL", "NULL"]),
    ] {
        assert_eq!(
            node.rows(&format!("SELECT {expression} FROM events")).await,
            expect,
            "{expression}"
        );
    }
    let refused = node.error("SELECT trim(_value) FROM events").await;
    assert_eq!(refused.message, "btrim takes no bytes; text(…) makes text of bytes");
    let refused = node.error("SELECT date_trunc('day', true)").await;
    assert!(!refused.message.contains("Internal"), "{refused}");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn groups_can_be_ordered_by_the_position_of_an_expression() {
    let node = node().await;
    let grouped = "SELECT text(_key), count(*) FROM events GROUP BY _key ORDER BY 1";
    assert_eq!(node.rows(grouped).await, ["é 1", "NULL 1", "NULL 1"]);
    assert_eq!(node.run(grouped).await.schema().field(0).name(), "text(_key)");
    assert_eq!(node.rows(&format!("SELECT * FROM ({grouped} LIMIT 1)")).await, ["é 1"]);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_comment_ends_at_a_carriage_return() {
    let node = node().await;
    assert_eq!(node.rows("SELECT _offset FROM events -- old\rWHERE _offset = 1\r").await, ["1"]);
}
