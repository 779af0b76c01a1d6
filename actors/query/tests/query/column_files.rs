//! Invariant COLUMNS: each query runs on a node with column files and on one without them.

use crate::node::{Node, WAIT_TIMEOUT, until};
use crate::text::{collect, lines};
use pyralog_model::{BatchBuilder, LogNumber, Offset, PartitionId};
use std::path::PathBuf;
use std::time::Duration;

const SCHEMA: &str = "n INTEGER, x DOUBLE, small SMALLINT";
const RECORDS: u64 = 2_000;

struct Pair {
    nodes: [Node; 2],
    log: LogNumber,
}

impl Pair {
    /// Some values are NaN or too large for their column, and one timestamp is in nanoseconds.
    async fn start() -> Pair {
        let nodes = [Node::with_column_files().await, Node::start().await];
        let (mut batch, mut log) = (BatchBuilder::new(), LogNumber(0));
        for n in 0..RECORDS {
            let (x, small) =
                (if n == 250 { "\"NaN\"" } else { "1.5" }, if n % 450 == 1 { 40_000 } else { n });
            let value = format!(r#"{{"n": {n}, "x": {x}, "small": {small}, "later": "v{n}"}}"#);
            batch.push(
                if n == 1_950 { 1 << 60 } else { n as i64 },
                Some(b"k"),
                Some(value.as_bytes()),
                &[],
            );
        }
        let batch = batch.finish().unwrap();
        for node in &nodes {
            log = LogNumber(node.create("t", 1, SCHEMA).await);
            node.append(log.0, 0, batch.clone()).await;
        }
        let pair = Pair { nodes, log };
        pair.wait_for_files("SELECT sum(n) FROM t").await;
        pair
    }

    /// Compares rows and warnings. Returns the number of rows that came from files.
    async fn check(&self, sql: &str) -> u64 {
        let (before, mut results) = (self.nodes[0].queries.counters().column_rows_read, Vec::new());
        for node in &self.nodes {
            let result = node.run(sql).await;
            let warnings = result.warnings();
            results.push((lines(&collect(result).await.unwrap()), warnings.messages()));
        }
        assert_eq!(results[0], results[1], "{sql}");
        self.nodes[0].queries.counters().column_rows_read - before
    }

    /// The results must also be equal while the files are built.
    async fn wait_for_files(&self, sql: &str) {
        let waiting = async {
            while self.check(sql).await < RECORDS {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(WAIT_TIMEOUT, waiting).await.expect("the files are not built");
    }

    fn files(&self) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(
            self.nodes[0].directory.path().join(format!("columns/{}/0", self.log.0)),
        );
        entries.into_iter().flatten().flatten().map(|entry| entry.path()).collect()
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn files_give_the_rows_and_warnings_of_the_records() {
    let pair = Pair::start().await;
    for node in &pair.nodes {
        node.append_values(pair.log.0, 0, &[r#"{"n": -1}"#]).await;
    }
    for (sql, from_files) in [
        ("SELECT * EXCLUDE (_value, _timestamp) FROM t ORDER BY _offset", RECORDS),
        ("SELECT _timestamp::BIGINT FROM t ORDER BY _offset", 1_900),
        ("SELECT small FROM t WHERE _offset BETWEEN 460 AND 849 ORDER BY _offset", 350),
        ("SELECT n FROM t LIMIT 150", 150),
        ("SELECT count(*), min(_offset) FROM t WHERE n > 1850 OR n < 0", 200),
        ("SELECT n FROM t WHERE x > 2", RECORDS),
        ("SELECT max(length(_value)) FROM t", 0),
        ("SELECT n FROM t ORDER BY _offset DESC LIMIT 3", 0),
    ] {
        assert_eq!(pair.check(sql).await, from_files, "{sql}");
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_changed_schema_gets_new_files() {
    let pair = Pair::start().await;
    for node in &pair.nodes {
        let schema = "n INTEGER, x DOUBLE, small INTEGER, later TEXT".parse().unwrap();
        node.shen.admin().alter_schema(pair.log, schema).await.unwrap();
    }
    pair.wait_for_files("SELECT sum(small), count(later) FROM t").await;
    assert_eq!(pair.files().len(), 3);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn damaged_and_missing_files_are_built_again() {
    let pair = Pair::start().await;
    let files = pair.files();
    let mut bytes = std::fs::read(&files[0]).unwrap();
    bytes[10] ^= 1;
    std::fs::write(&files[0], bytes).unwrap();
    std::fs::write(&files[1], "short").unwrap();
    std::fs::remove_file(&files[2]).unwrap();
    let sql = "SELECT sum(_partition), sum(n) FROM t";
    assert!(pair.check(sql).await < RECORDS);
    pair.wait_for_files(sql).await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn deleted_records_and_compaction_remove_files() {
    let pair = Pair::start().await;
    for node in &pair.nodes {
        node.shen
            .records()
            .delete_records(PartitionId::new(pair.log.0, 0), Offset(850))
            .await
            .unwrap();
    }
    assert_eq!(pair.check("SELECT count(n), min(n) FROM t").await, RECORDS - 850);
    until(|| pair.files().len() == 2).await;
    let compact = vec![("cleanup.policy".to_owned(), Some("compact".to_owned()))];
    pair.nodes[0].shen.admin().alter_settings(pair.log, compact, false).await.unwrap();
    assert_eq!(pair.nodes[0].measured("SELECT sum(n) FROM t").await.1.column_rows_read, 0);
    until(|| pair.files().is_empty()).await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn top_rows_keep_their_order_in_several_batches() {
    let node = Node::with_column_files().await;
    node.append_numbers(node.create("t", 1, "n INTEGER, pad TEXT").await, 0, 12_000, 1_000).await;
    for (rows, has_views) in [(4_096, true), (8_200, false)] {
        let sql = format!("SELECT n, pad FROM t ORDER BY n DESC LIMIT {rows}");
        let plan = node.rows(&format!("EXPLAIN {sql}")).await.concat();
        assert_eq!(plan.contains("CAST(pad"), has_views, "{plan}");
        for _ in 0..10 {
            assert!(node.rows(&sql).await[0].starts_with("11999"), "{plan}");
        }
    }
}
