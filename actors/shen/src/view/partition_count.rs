//! Passes the number of a log's partitions from one leader to the next, for appends with an idempotency key and for
//! readers.
//!
//! A leader accepts a number only if a quorum of the copies has it in their stored directories. A new leader asks so many
//! copies that one of these is among them. If too few answer, it asks the Obelisks. The quorum depends on no setting,
//! because a node can miss a changed one.

use super::ClusterView;
use futures::stream::{FuturesUnordered, StreamExt};
use pyralog_cluster::{CallServiceId, Links, NodeRequest};
use pyralog_model::{ApiError, ErrorCode, LogNumber, NodeNumber, PartitionId};
use serde::{Deserialize, Serialize};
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
    /// Returns when a quorum of the partition's copies knows `wanted` partitions of the log. The result includes each
    /// number for which this call has succeeded at an earlier leader, with the same `quorum_of`. That function gets the
    /// number of copies. All nodes must support feature level 8.
    ///
    /// # Errors
    /// `unavailable` if too few copies know the partitions; `obelisk-away`.
    pub(crate) async fn confirm_partitions(
        &self,
        id: PartitionId,
        wanted: u32,
        quorum_of: fn(usize) -> usize,
    ) -> Result<u32, ApiError> {
        if self.circles.as_ref().is_some_and(|circles| circles.has_missed_move(id)) {
            self.wait_for_current_directory(OBELISK_TIMEOUT).await?;
        }
        let (directory, mut highest) = (self.directory(), 0);
        let knows_wanted =
            directory.log_by_number(id.log).is_some_and(|it| it.partitions >= wanted);
        // A later leader may have missed the move. If it knows of its end, it also knows the partitions.
        let copies = match directory.partition_move(id).map(|change| change.earlier_nodes()) {
            None | Some([]) => directory.placement(id).map_or(&[][..], |it| &it.replicas),
            Some(earlier) => earlier,
        };
        let quorum = quorum_of(copies.len());
        let needed = if wanted == 0 { 0 } else { quorum };
        let mut answers =
            FuturesUnordered::from_iter(copies.iter().map(|it| self.count_at(*it, id.log)));
        let (mut informed, mut silent) = (0, copies.len());
        while (informed < needed || silent >= quorum)
            && let Some(answer) = answers.next().await
        {
            let Some(count) = answer else { continue };
            highest = highest.max(count);
            (informed, silent) = (informed + usize::from(count >= wanted), silent - 1);
        }
        if informed < needed || !knows_wanted {
            let message = format!(
                "too few copies of partition {} answer and know all partitions of the log; see `pyralog status` on \
                 their nodes",
                id.partition.0
            );
            return Err(ApiError::new(ErrorCode::Unavailable, message));
        } else if silent >= quorum {
            self.wait_for_current_directory(OBELISK_TIMEOUT).await?;
        }
        Ok(highest.max(self.known_partitions(id.log)))
    }

    async fn count_at(&self, node: NodeNumber, log: LogNumber) -> Option<u32> {
        if node == self.node() {
            return Some(self.known_partitions(log));
        }
        self.pharaoh.pyramid_link(node)?.request(CountPartitions(log), ANSWER_TIMEOUT).await.ok()
    }

    /// 0 if this node does not know the log.
    pub(crate) fn known_partitions(&self, log: LogNumber) -> u32 {
        self.directory().log_by_number(log).map_or(0, |log| log.partitions)
    }

    pub(crate) fn offer_partition_counts(&self, links: &Links) {
        let view = self.clone();
        links.answer(move |CountPartitions(log)| std::future::ready(view.known_partitions(log)));
    }
}
