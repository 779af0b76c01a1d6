//! The views with the newest record of each key.

use crate::node::Node;
use pyralog_model::BatchBuilder;

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn no_filter_brings_back_an_old_or_deleted_record() {
    let node = Node::start().await;
    let log = node.create("people", 2, "n INTEGER").await;
    let mut batch = BatchBuilder::new();
    // The other partition replaces the first two, whatever their timestamps are, and "c" has gone back in time.
    for (time, key, n) in [(50, "a", 7), (50, "b", 8), (9, "c", 6), (0, "c", 5)] {
        batch.push(time, Some(key.as_bytes()), Some(format!(r#"{{"n": {n}}}"#).as_bytes()), &[]);
    }
    node.append(log, 1, batch.finish().unwrap()).await;
    let records = [
        (Some("a"), Some(1)),
        (Some("b"), Some(2)),
        (None, Some(3)),
        (Some("a"), Some(4)),
        (Some("b"), None),
    ];
    for (time, (key, n)) in (0..).zip(records) {
        let value = n.map(|n| format!(r#"{{"n": {n}}}"#));
        batch.push(time, key.map(str::as_bytes), value.as_ref().map(String::as_bytes), &[]);
    }
    node.append(log, 0, batch.finish().unwrap()).await;
    for (filter, expected) in [
        ("true", "4 5"),
        ("n < 4", ""),
        ("_offset < 3", ""),
        ("_partition = 1", "5"),
        ("_timestamp < '1970-01-01T00:00:00.002'", "5"),
        ("_key = 'b' OR _key IS NULL", ""),
        ("people._key = 'a' AND _partition = 0", "4"),
    ] {
        let rows =
            node.rows(&format!("SELECT n FROM latest.people WHERE {filter} ORDER BY n")).await;
        assert_eq!(rows.join(" "), expected, "{filter}");
    }
    assert_eq!(
        node.column_names("SELECT * FROM latest.people").await,
        node.column_names("SELECT * FROM people").await
    );
    assert!(node.error("SELECT * FROM latest.peple").await.message.contains("did you mean people"));

    let plan = node
        .rows("EXPLAIN FORMAT INDENT SELECT n FROM latest.people WHERE _key = 'a'")
        .await
        .concat();
    let scans: Vec<_> = plan.lines().filter(|line| line.contains("TableScan")).collect();
    assert!(scans.len() == 2 && scans.iter().all(|scan| scan.contains("_key = ")), "{plan}");
}
