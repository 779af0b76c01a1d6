//! Passes the number of a log's partitions from one leader to the next, for appends with an idempotency key.
//!
//! A leader accepts a number only if `min.insync.replicas` copies have it in their stored directories. A new leader asks
//! so many copies that one of these is among them. If too few answer, it asks the Obelisks.

use super::ClusterView;
use futures::stream::{FuturesUnordered, StreamExt};
use pyralog_cluster::{CallServiceId, Links, NodeRequest};
use pyralog_model::{ApiError, ErrorCode, LogNumber, NodeNumber, PartitionId};
use pyralog_partition::{ServedPartition, min_in_sync};
use pyralog_pharaoh::ObeliskRequest;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
const OBELISK_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Serialize, Deserialize)]
struct CountPartitions(LogNumber);

impl NodeRequest for CountPartitions {
    const SERVICE: CallServiceId = CallServiceId::PartitionCount;
    type Response = u32;
}

impl ClusterView {
    /// Makes this leader and all later ones refuse the tentative batches that were placed for fewer partitions of the
    /// log. All nodes must support feature level 8.
    ///
    /// # Errors
    /// `unavailable` if too few copies know the partitions; `obelisk-away`.
    pub(crate) async fn fence_below(
        &self,
        served: &ServedPartition,
        log_partitions: u32,
    ) -> Result<(), ApiError> {
        let confirm = self.confirm_partitions(served.log.id(), log_partitions);
        served.appender.fence_below(log_partitions, confirm).await
    }

    /// Returns the highest number of partitions that a copy knows, when a quorum knows `wanted`.
    async fn confirm_partitions(&self, id: PartitionId, wanted: u32) -> Result<u32, ApiError> {
        let directory = self.directory();
        let present = directory.placement(id).into_iter().flat_map(|it| &it.replicas);
        let earlier = directory.partition_move(id).into_iter().flat_map(|it| it.earlier_nodes());
        let mut others = BTreeSet::from_iter(present.chain(earlier).copied());
        others.remove(&self.node());
        let quorum = min_in_sync(&directory, id).min(others.len() + 1);
        let mut highest = self.known_partitions(id.log);
        let (mut informed, mut silent) = (usize::from(highest >= wanted), others.len());
        let ask = |node: NodeNumber| async move {
            let link = self.pharaoh.pyramid_link(node)?;
            link.request(CountPartitions(id.log), ANSWER_TIMEOUT).await.ok()
        };
        let mut answers = FuturesUnordered::from_iter(others.into_iter().map(ask));
        while (informed < quorum || silent >= quorum)
            && let Some(answer) = answers.next().await
        {
            let Some(count) = answer else { continue };
            highest = highest.max(count);
            (informed, silent) = (informed + usize::from(count >= wanted), silent - 1);
        }
        if informed < quorum {
            let message = format!(
                "too few copies of partition {} answer and know all partitions of the log; `pyralog status` names the \
                 nodes that are down or reach no Obelisk",
                id.partition.0
            );
            return Err(ApiError::new(ErrorCode::Unavailable, message));
        } else if silent >= quorum {
            // Only an Obelisk that reaches a majority gives a timestamp. Another one may have missed changes.
            self.pharaoh.call(ObeliskRequest::AllocateTimestamps(1), OBELISK_TIMEOUT).await?;
            self.wait_for_current_directory(OBELISK_TIMEOUT).await?;
        }
        Ok(highest.max(self.known_partitions(id.log)))
    }

    fn known_partitions(&self, log: LogNumber) -> u32 {
        self.directory().log_by_number(log).map_or(0, |log| log.partitions)
    }

    pub(crate) fn offer_partition_counts(&self, links: &Links) {
        let view = self.clone();
        links.answer(move |CountPartitions(log)| std::future::ready(view.known_partitions(log)));
    }
}
