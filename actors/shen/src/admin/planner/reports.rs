//! Asks all Pyramids for their disks and replicas, and counts for how long some have not answered.

use crate::view::ClusterView;
use futures::future::join_all;
use pyralog_cluster::{CallServiceId, Links, NodeRequest};
use pyralog_model::{NodeNumber, PartitionId};
use pyralog_planner::{DiskUse, NodeReport, Observations};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A node that takes longer counts as silent in this round.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The response is `None` while the store of the node does not work.
#[derive(Debug, Serialize, Deserialize)]
struct ReportRequest {
    /// The sender.
    planner: NodeNumber,
}

impl NodeRequest for ReportRequest {
    const SERVICE: CallServiceId = CallServiceId::NodeReport;
    type Response = Option<NodeReport>;
}

/// What the planner remembers from round to round.
#[derive(Debug, Default)]
pub(super) struct Observer {
    silent_since: BTreeMap<NodeNumber, Instant>,
    answering: BTreeSet<NodeNumber>,
    /// The nodes that have answered in any round.
    has_answered: BTreeSet<NodeNumber>,
    /// When a node last began to answer.
    joined_at: Option<Instant>,
    /// The last answers of the nodes with several disks.
    emptiest_disks: BTreeMap<NodeNumber, DiskUse>,
}

impl Observer {
    /// A node counts as new for the time `settle`.
    pub(super) async fn observe(&mut self, view: &ClusterView, settle: Duration) -> Observations {
        let (directory, asked_at) = (view.directory(), Instant::now());
        let nodes: Vec<NodeNumber> = directory.pyramids().map(|node| node.number).collect();
        let up = view.pyramids_up();
        let ask = async |node: &NodeNumber| Some((*node, view.report_of(*node).await?));
        let disks = join_all(Vec::from_iter(up.iter().map(|node| view.disks_of(*node))));
        let (reports, disks) = tokio::join!(join_all(up.iter().map(ask)), disks);
        let reports: BTreeMap<_, _> = reports.into_iter().flatten().collect();
        for (node, disks) in up.iter().zip(disks) {
            let Some(disks) = disks else { continue };
            match disks.iter().max_by_key(|disk| disk.free_bytes).filter(|_| disks.len() > 1) {
                Some(disk) => self.emptiest_disks.insert(
                    *node,
                    DiskUse { free_bytes: disk.free_bytes.unwrap_or(0), bytes: disk.bytes },
                ),
                None => self.emptiest_disks.remove(node),
            };
        }
        if reports.keys().any(|node| !self.answering.contains(node)) {
            self.joined_at = Some(asked_at);
        }
        self.answering = reports.keys().copied().collect();
        self.has_answered.extend(&self.answering);
        let since = |node| (node, self.silent_since.get(&node).copied().unwrap_or(asked_at));
        self.silent_since =
            nodes.into_iter().filter(|node| !reports.contains_key(node)).map(since).collect();
        let in_sync = |id: PartitionId| Some((id, view.partition_copies(id)?.in_sync));
        // A new planner has seen the link end too. But it may have been cut off itself, so it first watches for two rounds.
        let silence = |node: NodeNumber, watched: Duration| {
            view.pharaoh
                .time_since_up(node)
                .filter(|_| !self.has_answered.contains(&node) && watched >= settle * 2)
                .unwrap_or_default()
                .max(watched)
        };
        Observations {
            reports,
            emptiest_disks: self.emptiest_disks.clone(),
            silences: self
                .silent_since
                .iter()
                .map(|(node, since)| (*node, silence(*node, asked_at - *since)))
                .collect(),
            in_sync: directory.placements().filter_map(|(id, _)| in_sync(id)).collect(),
            has_new_nodes: self.joined_at.is_some_and(|at| asked_at - at < settle),
            partitions_max: view.settings.partitions_max,
        }
    }
}

impl ClusterView {
    pub(super) fn offer_reports(&self, links: &Links) {
        let view = self.clone();
        links.answer(move |ReportRequest { planner }| {
            let view = view.clone();
            view.planner.heard_from(planner);
            async move { view.own_report().await }
        });
    }

    async fn report_of(&self, node: NodeNumber) -> Option<NodeReport> {
        let planner = self.node();
        if node == planner {
            return self.own_report().await;
        }
        self.pharaoh
            .pyramid_link(node)?
            .request(ReportRequest { planner }, REPORT_TIMEOUT)
            .await
            .ok()?
    }

    /// A node whose disk hangs is as good as down, so it gives no report.
    async fn own_report(&self) -> Option<NodeReport> {
        if self.disk_hang().is_some() {
            return None;
        }
        let free_bytes = timeout(REPORT_TIMEOUT, self.free_bytes_for_records()).await.ok()?.ok()?;
        let size = |id: PartitionId| Some((id, self.stored_sizes(id)?.total_bytes()));
        Some(NodeReport {
            free_bytes,
            replicas: self.own_partitions().into_iter().filter_map(size).collect(),
        })
    }
}
