//! The partitions of the cluster as members of flocks.

use pyralog_messaging::{PartitionActors, PartitionStatus};
use pyralog_model::{ApiError, ErrorCode, NodeNumber, PartitionId};
use pyralog_shen::Shen;
use std::pin::Pin;

/// The façade must be that for all nodes.
pub(crate) struct ShenPartitions(pub(crate) Shen);

impl PartitionActors for ShenPartitions {
    fn leaders(&self) -> Vec<(String, u32, NodeNumber)> {
        let (mut leaders, down) = (Vec::new(), self.0.view().pyramids_down());
        for log in self.0.view().logs().iter().filter(|log| !log.name.is_internal()) {
            for number in 0..log.partitions {
                let copies = self.0.view().partition_copies(PartitionId::new(log.number.0, number));
                let leader = copies.and_then(|copies| copies.leader);
                let leader = leader.filter(|leader| !down.contains(leader));
                leaders.extend(leader.map(|leader| (log.name.to_string(), number, leader)));
            }
        }
        leaders
    }

    fn status<'a>(
        &'a self,
        log: &'a str,
        partition: u32,
    ) -> Pin<Box<dyn Future<Output = Result<PartitionStatus, ApiError>> + Send + 'a>> {
        Box::pin(async move {
            let found =
                self.0.view().log(log).filter(|log| partition < log.partitions).ok_or_else(
                    || {
                        let message = format!("there is no partition {partition} of a log {log:?}");
                        ApiError::new(ErrorCode::ActorNotFound, message)
                    },
                )?;
            let id = PartitionId::new(found.number.0, partition);
            let view = self.0.records().partitions(&[id]).await.remove(0)?;
            Ok(PartitionStatus {
                log_start: view.watermarks.log_start.0,
                high: view.watermarks.high.0,
                bytes: view.sizes.total_bytes(),
            })
        })
    }
}
