//! The document of `GET /v1/cluster/activity`.

use crate::NodeDescription;
use serde::{Deserialize, Serialize};

/// What the cluster does at the moment.
#[derive(Debug, Serialize, Deserialize)]
pub struct ActivityResponse {
    /// All nodes.
    pub nodes: Vec<NodeWithActivity>,
    /// The number of partitions of all logs.
    pub partitions: u64,
    /// The partitions that move to other nodes.
    pub moves: Vec<MoveDescription>,
    /// The logs that are uploaded to the bucket.
    pub backed_up: Vec<String>,
    /// The logs whose old records are only in the bucket.
    pub tiered: Vec<String>,
}

/// A node and its counters.
#[derive(Debug, Serialize, Deserialize)]
pub struct NodeWithActivity {
    /// The node.
    #[serde(flatten)]
    pub node: NodeDescription,
    /// `None` for an Obelisk, and for a Pyramid that does not answer or runs an earlier release.
    pub activity: Option<NodeActivity>,
}

/// The counters of a Pyramid. Two samples with the same `boot` give rates.
#[derive(Debug, Serialize, Deserialize)]
pub struct NodeActivity {
    /// The number of this start of the node.
    pub boot: u64,
    /// The time of the sample.
    pub uptime_ms: u64,
    /// It changes with the partitions that `records` covers.
    pub led_hash: u32,
    /// The sum of the high watermarks of the partitions that the node leads, without internal logs.
    pub records: u64,
    /// The bytes of the batches that the node has stored, also as a follower.
    pub written_bytes: u64,
    /// The commits to the disk.
    pub commits: u64,
    /// Their total duration.
    pub commit_seconds: f64,
    /// The lag of the groups that the node coordinates. `None` if a part of it is unknown.
    pub group_lag: Option<u64>,
    /// The least free space among its disks. `None` if they do not answer.
    pub free_bytes: Option<u64>,
    /// The disk has no room for segments.
    pub disk_full: bool,
}

/// A partition that moves.
#[derive(Debug, Serialize, Deserialize)]
pub struct MoveDescription {
    /// The name of its log.
    pub log: String,
    /// Its number.
    pub partition: u32,
    /// The nodes that get a replica.
    pub adding: Vec<String>,
    /// The nodes that lose theirs.
    pub removing: Vec<String>,
}
