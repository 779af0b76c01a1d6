//! The documents of `/v1/nodes`.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The response to `GET` and `DELETE`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeList {
    /// All nodes, by number.
    pub nodes: Vec<NodeSummary>,
}

/// A node in a [`NodeList`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSummary {
    /// The number of the node. It is also the Kafka broker id.
    pub number: u32,
    /// The name of the node.
    pub name: String,
    /// `obelisk`, `pyramid` or `obelisk,pyramid`.
    pub role: String,
    /// True if the node answers this one. `null` if this node cannot tell.
    pub up: Option<bool>,
    /// The number of partitions on the node, with those of internal logs. `null` for an Obelisk.
    pub partitions: Option<u32>,
    /// The number of these partitions whose records are still being copied to the node.
    pub incomplete: u64,
    /// The number of partitions that the node loses when their new copies are complete.
    pub leaving: u64,
    /// The number of Raft groups in which the node is a witness: it votes, but has no copy.
    #[serde(default)]
    pub witnessed: u64,
    /// The rack of the node, if it is configured.
    #[serde(default)]
    pub rack: Option<String>,
    /// True if the node gets no partitions, and loses those that it has.
    #[serde(default)]
    pub drained: bool,
}

/// The response of `POST /v1/nodes/{name}/drain`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainNodeResponse {
    /// The number of partitions on the node.
    pub partitions: u64,
    /// The number of partitions that cannot move, by log. These logs are not synced to disk.
    pub unmovable: BTreeMap<String, u64>,
}

/// `POST /v1/nodes/{name}/replace`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplaceNodeRequest {
    /// The name of the Pyramid that gets the copies.
    pub with: String,
}

/// The response to a [`ReplaceNodeRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplaceNodeResponse {
    /// The number of copies that are being made.
    pub copies: u64,
    /// The partitions that keep the old node, because they cannot change their nodes now.
    #[serde(default)]
    pub skipped: Vec<SkippedPartition>,
}

/// The response of `POST /v1/cluster/level`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LevelResponse {
    /// The feature level that the cluster has now.
    pub feature_level: u16,
}

/// A partition in a [`ReplaceNodeResponse`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedPartition {
    /// The name of the log.
    pub log: String,
    /// The number of the partition.
    pub partition: u32,
    /// Why it cannot change its nodes.
    pub reason: String,
}

/// `POST /v1/nodes/{name}/recover`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecoverNodeRequest {
    /// Only partitions of this log.
    #[serde(default)]
    pub log: Option<String>,
    /// Without this, nothing changes, and the response says what would.
    #[serde(default)]
    pub accept_data_loss: bool,
}

/// The response to a [`RecoverNodeRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoverNodeResponse {
    /// True if the node now has the only copy of the partitions.
    pub recovered: bool,
    /// The partitions of the node that cannot go on by themselves, or whose leaders lack its records.
    pub partitions: Vec<RecoveredPartition>,
}

/// A partition in a [`RecoverNodeResponse`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveredPartition {
    /// The name of the log.
    pub log: String,
    /// The number of the partition.
    pub partition: u32,
    /// The offset after the last record that is kept.
    pub end: u64,
    /// The copy was in sync when its node last heard from the other ones, and the node has not restarted
    /// since.
    pub was_in_sync: bool,
    /// The partition has a leader, which lacks acknowledged records of this copy.
    #[serde(default)]
    pub is_ahead_of_leader: bool,
    /// The copies that are given up.
    pub others: Vec<OtherCopy>,
}

/// A copy that a recovery gives up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherCopy {
    /// The name of its node.
    pub node: String,
    /// The offset after its last record. `null` if the node does not answer, or has lost the copy.
    pub end: Option<u64>,
    /// The node answers.
    #[serde(default)]
    pub up: bool,
}
