//! Sorts, joins and aggregates that exceed the memory of a query.

use crate::node::{Node, until};
use pyralog_model::ErrorCode;
use pyralog_query::QuerySettings;
use std::fs;
use std::path::Path;

/// 30 MB in a mixed order. Each `n` from 0 to 99,999 occurs once.
const WIDE: &str = "WITH t AS (SELECT value * 7919 % 100000 AS n, repeat('x', 300) || value AS pad FROM range(100000))";
const GROUPS: &str = "SELECT count(*), sum(m) FROM (SELECT pad, max(n) AS m FROM t GROUP BY pad)";

async fn node(folder: &Path, spill_bytes_max: u64) -> Node {
    let settings = QuerySettings {
        threads: Some(4),
        memory_bytes_per_query_max: 24 << 20,
        ..QuerySettings::default()
    };
    Node::with(QuerySettings { spill_folder: Some(folder.to_owned()), spill_bytes_max, ..settings })
        .await
}

fn is_empty(folder: &Path) -> bool {
    fs::read_dir(folder).unwrap().next().is_none()
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn large_operators_spill_and_remove_their_files() {
    let folder = tempfile::tempdir().unwrap();
    let node = node(folder.path(), 1 << 30).await;
    let sort = "SELECT count(pad), sum(n) FROM (SELECT *, row_number() OVER (ORDER BY n) AS r FROM t) WHERE r = n + 1";
    let join = "SELECT count(*), sum(b.n) FROM t a JOIN t b USING (pad) WHERE a.n <= b.n";
    let newest = "SELECT count(*), sum(n) FROM (SELECT DISTINCT ON (pad) pad, n FROM t ORDER BY pad, n DESC)";
    for (query, spilled) in [GROUPS, sort, join, newest].into_iter().zip(1..) {
        assert_eq!(node.rows(&format!("{WIDE} {query}")).await, ["100000 4999950000"], "{query}");
        assert_eq!(node.queries.counters().spilled, spilled, "{query}");
        until(|| is_empty(folder.path()) && node.queries.counters().memory_bytes == 0).await;
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_query_fails_when_it_cannot_spill() {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir_all(folder.path().join("datafusion-before-a-crash/file")).unwrap();
    for (path, bytes_max, words) in [
        (folder.path(), 1 << 20, "1 MiB of temporary files (query_spill_size)"),
        (folder.path(), 0, "raise query_memory"),
        (&folder.path().join("missing/spill"), 1 << 30, "No such file"),
    ] {
        let node = node(path, bytes_max).await;
        let error = node.error(&format!("{WIDE} {GROUPS}")).await;
        assert_eq!(error.code, ErrorCode::QueryOutOfMemory, "{error}");
        assert!(error.message.contains(words), "{error}");
        until(|| is_empty(folder.path())).await;
    }
}
