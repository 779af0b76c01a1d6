//! The store of this node: its space, its time, and the state of its replicas.

use super::ClusterView;
use pyralog_log::{PartitionSizes, RetentionTime};
use pyralog_model::{ApiError, PartitionId};
use std::path::PathBuf;

/// The directory with the records of this node.
#[derive(Debug, Clone)]
pub struct StorageSpace {
    /// Its path.
    pub path: PathBuf,
    /// Bytes that may still be written there.
    pub free_bytes: u64,
}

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

    /// The directory with the records of this node, and its free space.
    pub async fn storage_space(&self) -> Result<StorageSpace, ApiError> {
        let store = self.registry.store().ok_or_else(|| ApiError::unavailable("the store"))?;
        let free_bytes = store.free_bytes().await?;
        Ok(StorageSpace { path: store.directory().to_owned(), free_bytes })
    }
}
