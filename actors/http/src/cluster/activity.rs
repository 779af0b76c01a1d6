//! `GET /v1/cluster/activity`: a few counters of each Pyramid, and the moves. A browser can reach only one node.

use super::describe_nodes;
use crate::context::{LogContext, WithLogs};
use crate::metrics::{self, PrometheusPage};
use axum::Json;
use bytes::Bytes;
use futures::future::join_all;
use pyralog_api::{
    ActivityResponse, MoveDescription, NodeActivity, NodeDescription, NodeWithActivity,
};
use pyralog_model::{LogSettings, NodeNumber, PartitionId};
use pyralog_shen::{ForwardedRequest, ReplicaChange};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;
use tokio::time::timeout;

/// Only other nodes can ask for this path.
pub const PEER_PATH: &str = "/v1/activity";
/// The lag waits for other nodes. It must not delay the counters of this one.
const LAG_TIMEOUT: Duration = Duration::from_millis(500);
const ANSWER_TIMEOUT: Duration = Duration::from_millis(900);

pub async fn of_cluster(WithLogs(context): WithLogs) -> Json<ActivityResponse> {
    let view = context.shen.view();
    let directory = view.directory();
    let logs = |predicate: fn(&LogSettings) -> bool| {
        directory
            .logs()
            .filter(|log| directory.bucket().is_some() && predicate(&log.settings))
            .map(|log| log.name.to_string())
            .collect()
    };
    let names = |nodes: &[NodeNumber]| {
        nodes.iter().filter_map(|node| Some(directory.node(*node)?.name.to_string())).collect()
    };
    let describe_move = |change: &ReplicaChange| {
        Some(MoveDescription {
            log: directory.log_by_number(change.partition.log)?.name.to_string(),
            partition: change.partition.partition.0,
            adding: names(&change.adding),
            removing: names(&change.removing),
        })
    };
    let nodes = describe_nodes(&context)
        .into_iter()
        .map(|node| async { NodeWithActivity { activity: ask(&context, &node).await, node } });
    Json(ActivityResponse {
        nodes: join_all(nodes).await,
        partitions: directory.logs().map(|log| u64::from(log.partitions)).sum(),
        moves: view.replica_changes().iter().filter_map(describe_move).collect(),
        backed_up: logs(LogSettings::is_backed_up),
        tiered: logs(LogSettings::is_tiered),
    })
}

pub async fn for_peer(WithLogs(context): WithLogs) -> Json<NodeActivity> {
    Json(of_this_node(&context).await)
}

async fn ask(context: &LogContext, node: &NodeDescription) -> Option<NodeActivity> {
    if node.here {
        return Some(of_this_node(context).await);
    } else if node.partitions.is_none() || node.up == Some(false) {
        return None;
    }
    let request =
        ForwardedRequest { method: "GET".into(), path: PEER_PATH.into(), body: Bytes::new() };
    let response =
        timeout(ANSWER_TIMEOUT, context.shen.forward(NodeNumber(node.number), request)).await;
    serde_json::from_slice(&response.ok()?.ok()?.body).ok()
}

async fn of_this_node(context: &LogContext) -> NodeActivity {
    let (group_lag, free_bytes) = tokio::join!(
        timeout(LAG_TIMEOUT, metrics::total_lag(context)),
        metrics::free_bytes(&context.shen)
    );
    let (mut led, mut records) = (DefaultHasher::new(), 0);
    let view = context.shen.view();
    for log in view.directory().logs().filter(|log| !log.name.is_internal()) {
        let ids = (0..log.partitions).map(|partition| PartitionId::new(log.number.0, partition));
        for id in ids.filter(|id| view.leads(*id)) {
            if let Ok(watermarks) = context.shen.records().watermarks(id) {
                id.hash(&mut led);
                records += watermarks.high.0;
            }
        }
    }
    let mut page = PrometheusPage::default();
    (context.additional_metrics)(&mut page);
    NodeActivity {
        boot: context.node_info.boot.0,
        uptime_ms: context.clock.monotonic().since(context.node_info.started).as_millis() as u64,
        led_hash: led.finish() as u32,
        records,
        written_bytes: page.read("pyralog_batch_bytes_total"),
        commits: page.read("pyralog_commit_seconds_count"),
        commit_seconds: page.read("pyralog_commit_seconds_sum"),
        group_lag: group_lag.ok().flatten(),
        free_bytes: free_bytes.into_iter().map(|(_, bytes)| bytes).min(),
        disk_full: page.read::<u8>("pyralog_disk_full") == 1,
    }
}
