//! The documents of `/v1/cluster`.

use crate::backup::BackupSummary;
use serde::{Deserialize, Serialize};

/// `GET /v1/cluster`: the cluster, as this node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterResponse {
    /// The cluster id: 32 hexadecimal digits. `null` before the node has joined a cluster.
    pub cluster: Option<String>,
    /// All nodes, by number.
    pub nodes: Vec<NodeDescription>,
    /// All partitions, by log, with those of internal logs. `null` if the node is an Obelisk.
    #[serde(default)]
    pub partitions: Option<Vec<PartitionCopiesDescription>>,
    /// Sentences about logs that are less safe than they could be, and about moves that wait.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// `null` if the node is an Obelisk, or the cluster has one Pyramid or has never had a log.
    #[serde(default)]
    pub planner: Option<PlannerDescription>,
    /// Absent if the cluster uses no bucket, or the node is an Obelisk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupSummary>,
}

/// `GET /v1/cluster/planner`: what repairs, drains and balances the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannerDescription {
    /// The Pyramid that plans. `null` while there is none.
    pub node: Option<String>,
    /// Sentences about what it does, how far it is, and why it waits. Empty if there is nothing to do.
    pub notes: Vec<String>,
}

/// `GET /v1/cluster/settings`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSettingsResponse {
    /// The copies of a node are made again after it has been silent for this time. 0 for never.
    pub repair_after_ms: u64,
    /// Copies and leaders move so that all nodes have an equal share.
    pub auto_balance: bool,
    /// The bytes per second that one node sends to new copies.
    pub copy_rate: u64,
}

/// `PATCH /v1/cluster/settings`, with the fields of [`ClusterSettingsResponse`] that are to change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangeClusterSettingsRequest {
    /// 0 turns repair off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repair_after_ms: Option<u64>,
    /// Turns balancing on or off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_balance: Option<bool>,
    /// In bytes per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy_rate: Option<u64>,
}

/// The copies of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionCopiesDescription {
    /// The log.
    pub log: String,
    /// The number of the partition.
    pub partition: u32,
    /// The node that takes the writes and serves reads. `null` while there is none.
    pub leader: Option<String>,
    /// One for each copy.
    pub replicas: Vec<ReplicaDescription>,
    /// The number of copies that must be in sync for writes with `acks=all`.
    #[serde(default)]
    pub min_in_sync: u32,
}

/// A copy of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaDescription {
    /// The node.
    pub node: String,
    /// True if the node answers.
    pub up: bool,
    /// True if the copy has all acknowledged records.
    pub in_sync: bool,
    /// The offset after the last record of the copy. `null` if it is not known.
    pub end: Option<u64>,
    /// The number of records that the copy lacks compared with the leader. `null` if it is not known.
    pub lag: Option<u64>,
    /// Why the copy makes no progress, or delays the others. Absent if nothing is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
}

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeDescription {
    /// The number of the node. It is also the Kafka broker id.
    pub number: u32,
    /// The name of the node.
    pub name: String,
    /// `obelisk`, `pyramid` or `obelisk,pyramid`.
    pub role: String,
    /// True for the node that answers.
    pub here: bool,
    /// True if the node answers this one. `null` if this node cannot tell.
    pub up: Option<bool>,
    /// The number of partitions on the node, with those of internal logs. `null` for an Obelisk.
    pub partitions: Option<u32>,
    /// The number of the node's current start. The directory counts the starts of all nodes.
    pub incarnation: u64,
    /// The address for Kafka clients.
    pub kafka: Option<String>,
    /// The address for HTTP.
    pub http: Option<String>,
    /// The address for other nodes.
    pub link: Option<String>,
    /// The rack of the node, if it is configured.
    #[serde(default)]
    pub rack: Option<String>,
    /// True if the node gets no partitions, and loses those that it has.
    #[serde(default)]
    pub drained: bool,
}
