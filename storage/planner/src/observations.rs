//! What the planner knows besides the directory.

use pyralog_model::{NodeNumber, PartitionId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// What a Pyramid tells the planner.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// The bytes that may still be written to its disks.
    pub free_bytes: u64,
    /// The bytes of each of its replicas.
    pub replicas: Vec<(PartitionId, u64)>,
}

/// A disk of a Pyramid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskUse {
    /// The bytes that may still be written.
    pub free_bytes: u64,
    /// The bytes of its replicas.
    pub bytes: u64,
}

/// The state of the cluster at one moment.
#[derive(Debug, Clone, Default)]
pub struct Observations {
    /// The Pyramids that have answered.
    pub reports: BTreeMap<NodeNumber, NodeReport>,
    /// The disk with the most free space, for each Pyramid that has several.
    pub emptiest_disks: BTreeMap<NodeNumber, DiskUse>,
    /// For how long the other Pyramids have not answered.
    pub silences: BTreeMap<NodeNumber, Duration>,
    /// The nodes that are in sync, for each partition of which that is known.
    pub in_sync: BTreeMap<PartitionId, Vec<NodeNumber>>,
    /// A Pyramid has just joined or returned. More may follow, so balancing waits.
    pub has_new_nodes: bool,
    /// The most partitions of one node.
    pub partitions_max: u32,
}
