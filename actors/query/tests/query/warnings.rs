//! Values with a framing, and the warnings about values that a query could not read.

use crate::node::Node;
use pyralog_model::BatchBuilder;

async fn node_with(schema: &str, values: &[&[u8]]) -> Node {
    let node = Node::start().await;
    let log = node.create("orders", 1, schema).await;
    let mut batch = BatchBuilder::new();
    values.iter().for_each(|value| batch.push(0, None, Some(value), &[]));
    batch.push(0, Some(b"tombstone"), None, &[]);
    node.append(log, 0, batch.finish().unwrap()).await;
    node
}

async fn warnings(node: &Node, sql: &str) -> Vec<String> {
    let mut rows = node.run(sql).await;
    while rows.next().await.transpose().unwrap().is_some() {}
    rows.warnings().messages()
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn json_behind_confluents_five_bytes_is_read() {
    let node = node_with("n BIGINT", &[b"\0\0\0\0\x07{\"n\": 1}", b"\xef\xbb\xbf{\"n\": 2}"]).await;
    let sql = "SELECT n, json_text(_value, 'n') FROM orders";
    assert_eq!(node.rows(sql).await, ["1 1", "2 2", "NULL NULL"]);
    assert_eq!(warnings(&node, sql).await, [""; 0]);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn records_in_another_format_are_counted_with_their_format() {
    let avro = &b"\0\0\0\0\x07\x08Oslo\x54"[..];
    let node = node_with("n BIGINT, city TEXT", &[avro, b"{\"n\": 1}", avro]).await;
    let format = "is probably Avro with Confluent's framing (schema id 7)";
    assert_eq!(
        warnings(&node, "SELECT sum(n), max(city) FROM orders").await,
        [format!(
            "2 records of orders could not be read as a JSON object and gave NULL in all columns; the first {format}"
        )]
    );
    assert_eq!(
        warnings(&node, "SELECT json_text(_value, 'n') FROM orders").await,
        [format!(
            "2 calls of json_text got no JSON object and gave NULL; the first value {format}"
        )]
    );
    assert_eq!(warnings(&node, "SELECT _value FROM orders").await, [""; 0]);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn fields_that_do_not_fit_and_doubtful_times_are_counted_by_column() {
    let values =
        [&br#"{"at": 1709712000, "day": 45356}"#[..], br#"{"at": 1709712000000000, "day": 19787}"#];
    let node = node_with("at TIMESTAMP, day DATE", &values).await;
    let sql = "SELECT at, day FROM orders LIMIT 2";
    assert_eq!(
        node.rows(sql).await,
        ["1970-01-20T18:55:12 NULL", "2024-03-06T08:00:00 2024-03-05"]
    );
    let [unfit, doubtful] = &warnings(&node, sql).await[..] else { panic!() };
    assert_eq!(unfit, "1 value of orders.day did not fit DATE and gave NULL; the first is 45356");
    assert!(doubtful.starts_with("1 number of orders.at") && doubtful.ends_with(" 1709712000"));
}
