//! The disks of all Pyramids.

use super::ClusterView;
use futures::future::join_all;
use pyralog_cluster::{CallServiceId, Links, NodeRequest};
use pyralog_model::NodeNumber;
use pyralog_partition::DiskSpace;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::timeout;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// A disk of a Pyramid.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskReport {
    /// `DIR/pyramid`, or the folder of a further disk.
    pub path: String,
    /// The number of its journals.
    pub journals: u64,
    /// The number of its open replicas.
    pub replicas: u64,
    /// The size of their records.
    pub bytes: u64,
    /// Bytes that may still be written. `None` if the disk cannot be reached.
    pub free_bytes: Option<u64>,
    /// The disk refuses new records.
    pub is_full: bool,
}

/// The response is `None` while the store of the node does not work.
#[derive(Debug, Serialize, Deserialize)]
struct DisksRequest;

impl NodeRequest for DisksRequest {
    const SERVICE: CallServiceId = CallServiceId::Disks;
    type Response = Option<Vec<DiskReport>>;
}

impl ClusterView {
    /// The disks of each Pyramid. `None` for one that does not answer, or runs an earlier release.
    pub async fn disks(&self) -> Vec<(NodeNumber, Option<Vec<DiskReport>>)> {
        let nodes = Vec::from_iter(self.directory().pyramids().map(|node| node.number));
        let answers = join_all(Vec::from_iter(nodes.iter().map(|node| self.disks_of(*node)))).await;
        nodes.into_iter().zip(answers).collect()
    }

    pub(crate) async fn disks_of(&self, node: NodeNumber) -> Option<Vec<DiskReport>> {
        match node == self.node() {
            true => self.disk_reports().await,
            false => {
                self.pharaoh.pyramid_link(node)?.request(DisksRequest, ANSWER_TIMEOUT).await.ok()?
            }
        }
    }

    pub(crate) fn offer_disks(&self, links: &Links) {
        let view = self.clone();
        links.answer(move |DisksRequest| {
            let view = view.clone();
            async move { view.disk_reports().await }
        });
    }

    async fn disk_reports(&self) -> Option<Vec<DiskReport>> {
        let report = |disk: DiskSpace| DiskReport {
            path: disk.path.display().to_string(),
            journals: disk.journals as u64,
            replicas: 0,
            bytes: 0,
            free_bytes: disk.free_bytes,
            is_full: disk.is_full,
        };
        let disks = timeout(ANSWER_TIMEOUT, self.own_disks()).await.ok()?.ok()?;
        let (mut reports, store) =
            (Vec::from_iter(disks.into_iter().map(report)), self.registry.store()?);
        for log in store.partition_ids().into_iter().filter_map(|id| store.partition(id)) {
            let report = &mut reports[store.disk_of(&log)];
            report.replicas += 1;
            report.bytes += log.sizes().total_bytes();
        }
        Some(reports)
    }
}
