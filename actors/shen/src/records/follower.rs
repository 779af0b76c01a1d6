//! Reads from a replica that does not lead, for consumers in its rack.

use super::{ReadResponse, Records};
use pyralog_model::{ApiError, Isolation, Offset, PartitionId};
use pyralog_partition::{FollowerPartition, ReaderPool, Watermarks};
use std::sync::Arc;
use tokio::sync::watch;

/// This node's replica of a partition that another node leads. It shows only committed records.
#[derive(Debug, Clone)]
pub struct Follower(Arc<FollowerPartition>);

impl Records {
    /// This node's replica of the partition, if it is in sync and does not lead.
    pub fn follower(&self, id: PartitionId) -> Option<Follower> {
        self.view.registry.follower(id).map(Follower)
    }
}

impl Follower {
    /// The offsets of the partition, as far as this replica knows them.
    pub fn watermarks(&self) -> Watermarks {
        self.0.watermarks()
    }

    /// True if a consumer can go on from this offset, now or when more records are committed.
    pub fn has_offset(&self, offset: Offset) -> bool {
        (self.0.log.bounds().0..=self.0.log.end()).contains(&offset)
    }

    /// True if compaction may have removed some of its records.
    pub fn was_compacted(&self) -> bool {
        self.0.log.has_compacted_segments()
    }

    /// A receiver that is notified when consumers may read further, and when the replica changes its role.
    pub fn watch(&self) -> watch::Receiver<Offset> {
        self.0.watch_high_watermark()
    }

    /// As [`Records::read`].
    pub async fn read(
        &self,
        from: Offset,
        bytes_max: usize,
        isolation: Isolation,
    ) -> Result<ReadResponse, ApiError> {
        let read = self
            .0
            .store
            .read_isolated(&self.0.log, from, bytes_max, isolation, ReaderPool::Foreground)
            .await?;
        Ok(ReadResponse::new(read, self.watermarks()))
    }
}
