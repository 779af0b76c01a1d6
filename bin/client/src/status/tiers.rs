//! The two tiers of the cluster: Obelisks coordinate, Pyramids store records.

use crate::client::ApiClient;
use pyralog_api::{
    BackupSummary, ClusterResponse, NodeDescription, ObeliskDescription, ObeliskList,
    ObeliskRoleName, PartitionCopiesDescription, PlannerDescription, StatusResponse,
};
use pyralog_text::failure::Failure;
use pyralog_text::output::{self, or_dash};
use serde::Serialize;
use std::time::Duration;

/// Throughput is measured over this interval.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// Do not wait longer for Obelisks that have no leader.
const OBELISKS_TIMEOUT: Duration = Duration::from_secs(1);

/// The status of a tier. Values that do not apply are `null`.
#[derive(Debug, Serialize)]
pub struct TierStatus {
    layer: &'static str,
    role: &'static str,
    nodes: u64,
    /// Number of available nodes, if known.
    up: Option<u64>,
    state: String,
    leader: Option<String>,
    /// Replication lag of the slowest available Obelisk, in entries.
    lag: Option<u64>,
    /// Id lanes that are leased to nodes.
    leases: Option<u64>,
    /// Throughput of the contacted node, in `unit` per second.
    per_second: Option<u64>,
    unit: &'static str,
}

/// A node, the tiers and all nodes of the cluster.
pub struct ClusterStatus {
    pub tiers: [TierStatus; 2],
    pub node: StatusResponse,
    /// Empty if the server is of an earlier version.
    pub nodes: Vec<NodeDescription>,
    /// `None` if the server is an Obelisk or of an earlier version.
    pub partitions: Option<Vec<PartitionCopiesDescription>>,
    pub warnings: Vec<String>,
    pub planner: Option<PlannerDescription>,
    pub backup: Option<BackupSummary>,
}

/// Requests the status of a node, and that of the cluster as this node sees it.
///
/// # Errors
/// Fails if the node does not respond.
pub async fn fetch(client: &ApiClient) -> Result<ClusterStatus, Failure> {
    let before: StatusResponse = client.get("/v1/status").await?;
    let obelisks = tokio::time::timeout(OBELISKS_TIMEOUT, client.get("/v1/obelisks"));
    let (obelisks, cluster, ()) =
        tokio::join!(obelisks, client.get("/v1/cluster"), tokio::time::sleep(SAMPLE_INTERVAL));
    let after: StatusResponse = client.get("/v1/status").await?;
    let (nodes, partitions, warnings, planner, backup) = cluster
        .map(|cluster: ClusterResponse| {
            (cluster.nodes, cluster.partitions, cluster.warnings, cluster.planner, cluster.backup)
        })
        .unwrap_or_default();
    let seconds = after.uptime_ms.saturating_sub(before.uptime_ms).max(1) as f64 / 1e3;
    let rate = |count: fn(&StatusResponse) -> Option<u64>| {
        let more = count(&after)?.saturating_sub(count(&before)?);
        Some((more as f64 / seconds).round() as u64)
    };
    let ids = rate(|status| Some(status.ids_issued?.0));
    let records = rate(|status| Some(status.records_appended?.0));
    let decided = match obelisks {
        Ok(Ok(ObeliskList { obelisks })) => Ok(obelisks),
        Ok(Err(failure)) => Err(failure.code.map_or("no answer", |code| code.as_str()).to_owned()),
        Err(_) => Err("no leader answers".to_owned()),
    };
    let tiers = [coordination(&after, decided, ids), storage(&after, &nodes, records)];
    Ok(ClusterStatus { tiers, node: after, nodes, partitions, warnings, planner, backup })
}

/// Uses the leader's list of Obelisks, or without a leader what this node knows.
fn coordination(
    status: &StatusResponse,
    decided: Result<Vec<ObeliskDescription>, String>,
    per_second: Option<u64>,
) -> TierStatus {
    let tier = TierStatus {
        layer: "coordination",
        role: "obelisk",
        nodes: status.obelisks.len() as u64,
        up: Some(status.obelisks.iter().filter(|obelisk| obelisk.up).count() as u64),
        state: "deciding".to_owned(),
        leader: None,
        lag: None,
        leases: Some(status.lanes_leased),
        per_second,
        unit: "ids",
    };
    match decided {
        Err(reason) => TierStatus { state: reason, ..tier },
        Ok(all) => TierStatus {
            nodes: all.len() as u64,
            up: Some(all.iter().filter(|obelisk| obelisk.up).count() as u64),
            leader: all
                .iter()
                .find(|obelisk| obelisk.standing == ObeliskRoleName::Leader)
                .map(|obelisk| obelisk.name.clone()),
            lag: all.iter().filter(|obelisk| obelisk.up).map(|obelisk| obelisk.lag).max(),
            ..tier
        },
    }
}

fn storage(
    status: &StatusResponse,
    nodes: &[NodeDescription],
    per_second: Option<u64>,
) -> TierStatus {
    let pyramids = nodes.iter().filter(|node| node.partitions.is_some());
    let up = pyramids.filter(|node| node.up == Some(true)).count() as u64;
    let state = match status.logs.zip(status.partitions) {
        Some((logs, partitions)) => {
            let partitions = output::format_count(partitions, "partition");
            format!("{}, {partitions}", output::format_count(logs, "log"))
        }
        None => "ask a Pyramid".to_owned(),
    };
    TierStatus {
        layer: "storage",
        role: "pyramid",
        nodes: status.pyramids,
        up: (!nodes.is_empty()).then_some(up),
        state,
        leader: None,
        lag: None,
        leases: None,
        per_second,
        unit: "records",
    }
}

pub fn table(tiers: &[TierStatus]) -> String {
    let header = ["layer", "nodes", "state", "leader", "lag", "leases", "throughput"];
    output::table(&header, &[4, 5, 6], tiers.iter().map(row))
}

/// All nodes, in the order of the tiers.
pub fn node_table(nodes: &[NodeDescription], partitions: &[PartitionCopiesDescription]) -> String {
    let has_racks = nodes.iter().any(|node| node.rack.is_some());
    let mut header = vec!["node", "no", "role", "state", "copies", "leads", "kafka", "http"];
    header.extend(has_racks.then_some("rack"));
    let mut nodes: Vec<&NodeDescription> = nodes.iter().collect();
    nodes.sort_by_key(|node| (node.partitions.is_some(), &node.name));
    let leads = |node: &NodeDescription| {
        let led =
            partitions.iter().filter(|partition| partition.leader.as_ref() == Some(&node.name));
        led.count()
    };
    let rows = nodes.into_iter().map(|node| {
        let mut row = node_row(node, leads(node));
        row.extend(has_racks.then(|| or_dash(node.rack.as_ref())));
        row
    });
    output::table(&header, &[1, 4, 5], rows)
}

fn node_row(node: &NodeDescription, leads: usize) -> Vec<String> {
    let state = match node.up {
        Some(true) => "up",
        Some(false) => "down",
        None => "not known",
    };
    vec![
        node.name.clone(),
        node.number.to_string(),
        node.role.clone(),
        if node.drained { format!("{state}, drained") } else { state.to_owned() },
        or_dash(node.partitions),
        or_dash(node.partitions.map(|_| leads)),
        or_dash(node.kafka.as_ref()),
        or_dash(node.http.as_ref()),
    ]
}

fn row(tier: &TierStatus) -> Vec<String> {
    let count = match tier.up {
        Some(up) => format!("{up} of {}", tier.nodes),
        None => tier.nodes.to_string(),
    };
    vec![
        tier.layer.to_owned(),
        count,
        tier.state.clone(),
        or_dash(tier.leader.as_ref()),
        or_dash(tier.lag),
        or_dash(tier.leases),
        or_dash(tier.per_second.map(|rate| format!("{rate} {}/s", tier.unit))),
    ]
}
