//! The store of this node: its space, its time, and the state of its replicas.

use super::ClusterView;
use pyralog_log::{PartitionSizes, RetentionTime};
use pyralog_model::{ApiError, PartitionId};
use pyralog_partition::DiskSpace;

impl ClusterView {
    /// True if this node has the partition and could not open it.
    pub fn is_damaged(&self, id: PartitionId) -> bool {
        self.registry.store().is_some_and(|store| store.damage(id).is_some())
    }

    /// The sizes of this node's copy of a partition, if it has one.
    pub fn stored_sizes(&self, partition: PartitionId) -> Option<PartitionSizes> {
        let log = self.registry.store()?.partition(partition)?;
        Some(log.sizes())
    }

    /// The present time, by which the age of records is measured. `None` while there is no store.
    pub fn retention_time(&self) -> Option<RetentionTime> {
        self.registry.store().map(|store| store.retention_time())
    }

    /// The disks of this node. The first one has the data directory.
    pub async fn own_disks(&self) -> Result<Vec<DiskSpace>, ApiError> {
        let store = self.registry.store().ok_or_else(|| ApiError::unavailable("the store"))?;
        Ok(store.disks().await?)
    }

    /// The position in [`ClusterView::own_disks`] of the disk with this node's copy of a partition.
    pub fn stored_disk(&self, partition: PartitionId) -> Option<usize> {
        let store = self.registry.store()?;
        Some(store.disk_of(&*store.partition(partition)?))
    }

    /// The free bytes on the disk of the data directory.
    pub async fn free_bytes_of_data_directory(&self) -> Result<u64, ApiError> {
        Ok(self.own_disks().await?.first().and_then(|disk| disk.free_bytes).unwrap_or(0))
    }

    /// The free bytes on all disks of this node.
    pub async fn free_bytes_for_records(&self) -> Result<u64, ApiError> {
        let disks = self.own_disks().await?.into_iter().filter(|disk| !disk.shares_space);
        Ok(disks.filter_map(|disk| disk.free_bytes).fold(0, u64::saturating_add))
    }
}
