//! Partitions as actors. The partition with the number 3 of the log `rides` has the name
//! `partitions/rides/3`, and answers any message with its status.
//!
//! Nodes do not send each other these names. Each node derives them from its copy of the directory.

use crate::registry::PARTITION_PREFIX;
use futures::future::BoxFuture;
use pyralog_model::{ApiError, NodeNumber};
use serde::{Deserialize, Serialize};

/// The reply of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionStatus {
    /// The first offset that the partition keeps.
    pub log_start: u64,
    /// The offset after the last acknowledged record.
    pub high: u64,
    /// The size of the leader's copy.
    pub bytes: u64,
}

/// The partitions of the cluster.
pub trait PartitionActors: Send + Sync {
    /// The log, the number and the leader of each partition whose leader is up.
    fn leaders(&self) -> Vec<(String, u32, NodeNumber)>;

    /// Asks the leader of a partition for its status.
    fn status<'a>(
        &'a self,
        log: &'a str,
        partition: u32,
    ) -> BoxFuture<'a, Result<PartitionStatus, ApiError>>;
}

pub(crate) fn partition_name(log: &str, partition: u32) -> String {
    format!("{PARTITION_PREFIX}{log}/{partition}")
}

/// The log and the number in the name of a partition.
pub(crate) fn parse_partition_name(name: &str) -> Option<(&str, u32)> {
    let (log, partition) = name.strip_prefix(PARTITION_PREFIX)?.split_once('/')?;
    Some((log, partition.parse().ok()?))
}
