//! Queries that would run for many minutes end at their time limit, and release their threads and
//! memory.

use crate::node::{Node, until};
use pyralog_model::ErrorCode;
use pyralog_query::{QuerySettings, RunOptions};
use std::time::Duration;

/// Each query compares billions of pairs. Some return rows all the time, others never return one.
const HEAVY: [&str; 8] = [
    "SELECT count(DISTINCT a.value + b.value) FROM range(60000) a \
     JOIN range(60000) b ON a.value % 2 = b.value % 2",
    "SELECT count(*) FROM range(60000) a \
     JOIN range(60000) b ON a.value % 2 = b.value % 2 AND a.value + b.value < 0",
    "SELECT count(*) FROM range(60000) a LEFT JOIN range(60000) b \
     ON a.value % 2 = b.value % 2 AND a.value + b.value < 0",
    "SELECT count(*) FROM range(60000) a WHERE EXISTS \
     (SELECT 1 FROM range(60000) b WHERE a.value % 2 = b.value % 2 AND a.value + b.value < 0)",
    "SELECT count(*) FROM range(60000) a JOIN range(60000) b ON a.value + b.value < 0",
    "SELECT sum(a.value % (b.value + 1)) FROM range(60000) a, range(60000) b",
    "SELECT a.value FROM range(60000) a, range(60000) b ORDER BY a.value % (b.value + 7) LIMIT 1",
    "WITH RECURSIVE t AS (SELECT 1 AS n UNION ALL SELECT n % 7 FROM t) SELECT max(n) FROM t",
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "soak: bounds real time"]
async fn heavy_queries_stop_at_the_deadline_and_release_memory() {
    let settings = QuerySettings { threads: Some(2), ..QuerySettings::default() };
    let node = Node::with(settings).await;
    let window = "SELECT max(m) FROM (SELECT median(value) OVER (ORDER BY value ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING) AS m FROM range(900000))";
    for sql in HEAVY.into_iter().chain([window]) {
        let options =
            RunOptions { time_max: Some(Duration::from_secs(1)), ..RunOptions::default() };
        let error = node.result(sql, options).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::QueryOutOfTime, "{sql}: {error}");
        until(|| {
            let counters = node.queries.counters();
            counters.running == 0 && counters.memory_bytes == 0
        })
        .await;
        assert_eq!(node.rows("SELECT 1").await, ["1"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "soak: bounds real time"]
async fn small_queries_run_beside_a_heavy_one() {
    let settings = QuerySettings { threads: Some(1), ..QuerySettings::default() };
    let node = Node::with(settings).await;
    for sql in HEAVY {
        let heavy = tokio::spawn(node.run(sql));
        until(|| node.queries.counters().running == 1).await;
        assert_eq!(node.rows("SELECT 1").await, ["1"], "{sql}");
        drop(heavy.await.unwrap());
        until(|| node.queries.counters().running == 0).await;
    }
}
