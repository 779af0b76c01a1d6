//! Finds the partitions that a log has got while this node did not follow the directory.

use super::ClusterView;
use futures::future::join_all;
use pyralog_cluster::{CallServiceId, Links, NodeRequest};
use pyralog_model::{ApiError, ErrorCode, LogNumber, NodeNumber, PartitionId};
use pyralog_partition::min_in_sync;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Serialize, Deserialize)]
struct CountPartitions(LogNumber);

impl NodeRequest for CountPartitions {
    const SERVICE: CallServiceId = CallServiceId::PartitionCount;
    type Response = u32;
}

impl ClusterView {
    /// The highest number of partitions that a Pyramid knows for the log of this partition. All nodes must support
    /// feature level 8.
    ///
    /// # Errors
    /// `obelisk-away` if no Obelisk answers, and the silent Pyramids may be the only ones with an added partition.
    pub(crate) async fn count_partitions(&self, id: PartitionId) -> Result<u32, ApiError> {
        let (directory, down) = (self.directory(), self.pyramids_down());
        let others = directory.pyramids().map(|node| node.number).filter(|it| *it != self.node());
        let ask = |node: NodeNumber| {
            let link = self.pharaoh.pyramid_link(node).filter(|_| !down.contains(&node));
            async move { link?.request(CountPartitions(id.log), ANSWER_TIMEOUT).await.ok() }
        };
        let counts = join_all(Vec::from_iter(others.map(ask))).await;
        let silent = counts.iter().filter(|count| count.is_none()).count();
        // An added partition passes `find_session` only after this many Pyramids know it.
        if silent >= min_in_sync(&directory, id)
            && self.wait_for_current_directory(ANSWER_TIMEOUT).await.is_err()
        {
            let message = "no Obelisk and too few Pyramids answer, so this node cannot tell whether the log has got \
                           more partitions; send the append again when they are back";
            return Err(ApiError::new(ErrorCode::ObeliskAway, message));
        }
        Ok(counts.into_iter().flatten().fold(self.known_partitions(id.log), u32::max))
    }

    fn known_partitions(&self, log: LogNumber) -> u32 {
        self.directory().log_by_number(log).map_or(0, |log| log.partitions)
    }

    pub(crate) fn offer_partition_counts(&self, links: &Links) {
        let view = self.clone();
        links.answer(move |CountPartitions(log)| std::future::ready(view.known_partitions(log)));
    }
}
