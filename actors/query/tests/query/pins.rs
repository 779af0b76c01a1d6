//! Queries beside compaction.

use crate::node::{Node, WAIT_TIMEOUT};
use crate::text::{collect, lines};
use pyralog_model::{ApiError, ErrorCode, LogNumber};
use pyralog_query::Queries;
use std::time::Duration;

async fn rows(queries: &Queries, sql: &str) -> Result<Vec<String>, ApiError> {
    Ok(lines(&collect(queries.run(sql, Default::default()).await?).await?))
}

async fn set(node: &Node, log: u64, settings: &[(&str, &str)]) {
    let changes =
        settings.iter().map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned())));
    node.shen.admin().alter_settings(LogNumber(log), changes.collect(), false).await.unwrap();
}

const COMPACTION: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];

/// Returns after a whole pass of cleanup, which a second log shows.
async fn clean_up(node: &Node, witness: u64) {
    let passes = async {
        let mut retention_ms = 1_000_000..;
        for _ in 0..3 {
            node.append_keyed(witness, 0, "k", "{}").await;
            while node.rows("SELECT count(*) FROM witness").await != ["1"] {
                // Each change of a setting starts a pass.
                set(
                    node,
                    witness,
                    &[("delete.retention.ms", &retention_ms.next().unwrap().to_string())],
                )
                .await;
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, passes).await.unwrap();
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_snapshot_keeps_its_keys_until_it_is_dropped() {
    let node = Node::start().await;
    let compacted = async |name| {
        let log = node.create(name, 1, "n INT").await;
        set(&node, log, &COMPACTION).await;
        node.append_keyed(log, 0, "k", r#"{"n": 1}"#).await;
        log
    };
    let (log, snapshot) = (compacted("stock").await, node.queries.with_one_snapshot());
    rows(&snapshot, "SELECT 1").await.unwrap();
    let witness = compacted("witness").await;
    node.append_keyed(log, 0, "k", r#"{"n": 2}"#).await;
    clean_up(&node, witness).await;
    for sql in ["SELECT n FROM latest.stock", "SELECT n FROM stock WHERE _key = 'k'"] {
        assert_eq!(rows(&snapshot, sql).await.unwrap(), ["1"], "{sql}");
    }
    drop(snapshot);
    clean_up(&node, witness).await;
    assert_eq!(node.rows("SELECT n FROM stock").await, ["2"]);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_pin_ends_at_its_deadline_and_its_reader_learns_that() {
    let node = Node::start().await;
    let log = node.create("witness", 1, "").await;
    set(&node, log, &COMPACTION).await;
    let ids = [pyralog_model::PartitionId::new(log, 0)];
    let pins = node.shen.records().pin(&ids, Duration::from_millis(100)).await.unwrap();
    clean_up(&node, log).await;
    assert_eq!(pins.check(|_| true).await.unwrap_err().code, ErrorCode::Unavailable);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_snapshot_keeps_its_keys_if_its_log_gets_compaction_later() {
    let node = Node::start().await;
    let (log, snapshot) =
        (node.create("stock", 1, "n INT").await, node.queries.with_one_snapshot());
    set(&node, log, &COMPACTION[1..]).await;
    node.append_keyed(log, 0, "k", r#"{"n": 1}"#).await;
    rows(&snapshot, "SELECT n FROM stock").await.unwrap();
    let witness = node.create("witness", 1, "").await;
    for log in [log, witness] {
        set(&node, log, &COMPACTION).await;
    }
    node.append_keyed(log, 0, "k", r#"{"n": 2}"#).await;
    clean_up(&node, witness).await;
    assert_eq!(rows(&snapshot, "SELECT n FROM latest.stock").await.unwrap(), ["1"]);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_log_without_compaction_needs_no_pin() {
    let node = Node::start().await;
    let (log, witness) = (node.create("plain", 1, "").await, node.create("witness", 1, "").await);
    set(&node, witness, &COMPACTION).await;
    let ids = [pyralog_model::PartitionId::new(log, 0)];
    let pins = node.shen.records().pin(&ids, Duration::ZERO).await.unwrap();
    clean_up(&node, witness).await;
    pins.check(|_| true).await.unwrap();
}
