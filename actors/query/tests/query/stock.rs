//! A statement for each correction of DataFusion, with its right result. If DataFusion alone returns that
//! result after an upgrade, the test fails and names the code that may be needless now.

use crate::node::Node;
use crate::text::lines;
use datafusion::prelude::SessionContext;

const TABLES: &str =
    "WITH a(n) AS (VALUES (1), (1), (2), (NULL)), b(n) AS (VALUES (1), (3), (NULL)),
    t(span) AS (VALUES (TIMESTAMP '2024-01-03 01:00:00' - TIMESTAMP '2024-01-01 00:00:00'))";

/// Each line has the code, the sorted rows or `fails`, and the statement.
const CASES: &str = include_str!("stock.txt");

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn each_correction_is_right_and_still_needed() {
    let (node, stock, mut failures) = (Node::start().await, SessionContext::new(), Vec::new());
    let sorted = |batches: Vec<_>| {
        let mut rows = lines(&batches);
        rows.sort();
        rows.join(", ")
    };
    for line in CASES.lines() {
        let [code, right, query] = line.split(" | ").collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let sql = format!("{TABLES} {query}");
        let ours = node.result(&sql, Default::default()).await.map(sorted);
        if ours.as_deref().unwrap_or("fails") != right {
            failures.push(format!("{query} gives {ours:?} instead of {right}"));
        }
        if async { stock.sql(&sql).await?.collect().await }.await.map_or("fails".to_owned(), sorted)
            == right
        {
            failures.push(format!("DataFusion does not need {code} for {query}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
