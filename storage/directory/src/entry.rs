//! The entries of the directory.

use pyralog_model::{
    CounterMode, CounterName, CounterNumber, Incarnation, Lane, LogName, LogNumber, LogSettings,
    LogicalTime, NodeName, NodeNumber, PartitionId, Schema, SettingRow, StartToken, StoreId,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Maximum number of partitions of a log.
pub const PARTITIONS_MAX: u32 = 10_000;

/// The roles of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roles {
    /// The node coordinates the cluster.
    pub obelisk: bool,
    /// The node stores data.
    pub pyramid: bool,
}

impl Roles {
    /// Both roles in one process.
    pub const BOTH: Roles = Roles { obelisk: true, pyramid: true };
}

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeEntry {
    /// Assigned by the directory, starting at 1. Never reused.
    pub number: NodeNumber,
    /// Chosen by the operator.
    pub name: NodeName,
    /// The identity of its data directory.
    pub store: StoreId,
    /// Service to `host:port`.
    pub advertised: BTreeMap<String, String>,
    /// Partitions are placed only on Pyramids.
    pub roles: Roles,
    /// The token that the next start must present. `None` before the first start.
    pub token: Option<StartToken>,
    /// The current incarnation. 0 before the first start.
    pub incarnation: Incarnation,
}

impl NodeEntry {
    /// The key under which a node advertises its rack.
    pub const RACK_KEY: &str = "rack";

    /// The rack or zone of the node, if it is configured.
    pub fn rack(&self) -> Option<&str> {
        self.advertised.get(NodeEntry::RACK_KEY).map(String::as_str)
    }

    /// The key under which a node advertises its default Kafka listener, or a named one.
    pub fn kafka_key(listener: Option<&str>) -> String {
        listener.map_or_else(|| "kafka".to_owned(), |name| format!("kafka.{name}"))
    }

    /// The names of the node's further Kafka listeners.
    pub fn named_listeners(&self) -> impl Iterator<Item = &str> {
        self.advertised.keys().filter_map(|key| key.strip_prefix("kafka."))
    }

    /// The `host:port` for connections from other nodes.
    pub fn link(&self) -> Option<&str> {
        self.advertised.get("link").map(String::as_str)
    }
}

/// A lane that was leased at least once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaneEntry {
    /// The lane.
    pub lane: Lane,
    /// The last holder, unless it has returned the lane. The lease expires at `to`.
    pub holder: Option<(NodeNumber, Incarnation)>,
    /// Start of the last lease.
    pub from: LogicalTime,
    /// End of the last lease. The lane is never leased again for an earlier time.
    pub to: LogicalTime,
}

/// A counter, user-created or internal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CounterEntry {
    /// Assigned by the directory. Never reused.
    pub number: CounterNumber,
    /// Chosen by a user.
    pub name: CounterName,
    /// How values are issued.
    pub mode: CounterMode,
}

/// A log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEntry {
    /// Assigned by the directory, starting at 1. Never reused.
    pub number: LogNumber,
    /// Chosen by a user. Can be reused after the log is deleted.
    pub name: LogName,
    /// Number of partitions.
    pub partitions: u32,
    /// Number of replicas of each partition.
    pub replication_factor: u16,
    /// Its settings.
    pub settings: LogSettings,
    /// The result of [`LogName::is_internal_in_directory`]. Some internal logs lack this mark.
    pub internal: bool,
    /// The columns, if the values are JSON documents.
    pub schema: Option<Schema>,
}

impl LogEntry {
    /// Its partitions, in order.
    pub fn partition_ids(&self) -> impl Iterator<Item = PartitionId> + use<> {
        let number = self.number.0;
        (0..self.partitions).map(move |partition| PartitionId::new(number, partition))
    }

    /// The settings with the values that apply to this log, sorted by key.
    pub fn setting_rows(&self) -> Vec<SettingRow> {
        self.settings.rows_for_replicas(usize::from(self.replication_factor))
    }
}

/// The nodes for new partitions. The node that requests the change chooses them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartitionAssignment {
    /// The partitions are spread evenly over these nodes. Each log starts with another one.
    Spread(Vec<NodeNumber>),
    /// The replicas of each new partition, in chain order.
    Explicit(Vec<Vec<NodeNumber>>),
    /// Like `Explicit`, for more partitions than a command has room for. The lists are used in turn.
    Repeated(Vec<Vec<NodeNumber>>),
}

/// The nodes that hold a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// Starts at 1 and increases with every change of the replicas, so that different sets with
    /// the same nodes can be distinguished. No epoch of these nodes is lower than this number.
    pub generation: u64,
    /// The nodes in chain order. The first one accepts writes.
    pub replicas: Vec<NodeNumber>,
}

/// The most replicas of a partition after a change.
pub const REPLICAS_MAX: usize = 16;

/// A partition whose replicas are changing. Its placement has the nodes that copy the records now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionMove {
    /// The nodes that had the partition before the present ones.
    pub from: Vec<NodeNumber>,
    /// The nodes that have the partition in the end, in chain order.
    pub to: Vec<NodeNumber>,
    /// The present nodes have taken over the partition, so the earlier ones are no longer needed.
    pub has_arrived: bool,
}

impl PartitionMove {
    /// A Pyramid puts the new replica on a disk with at least this share of the free space of each other one.
    pub const FREE_SHARE_MIN: f64 = 0.75;

    /// The earlier nodes, as long as they are needed.
    pub fn earlier_nodes(&self) -> &[NodeNumber] {
        if self.has_arrived { &[] } else { &self.from }
    }

    /// The node of a single copy that the present nodes have not taken over yet.
    pub fn only_copy(&self) -> Option<NodeNumber> {
        if let [node] = self.earlier_nodes() { Some(*node) } else { None }
    }

    /// True while the circle of the earlier nodes may still have the partition.
    pub fn can_be_cancelled(&self) -> bool {
        self.earlier_nodes().len() > 1
    }

    /// True if the move is cancelled, and the earlier nodes have not confirmed that yet.
    pub fn is_cancelled(&self) -> bool {
        self.can_be_cancelled() && self.began_on(&self.to)
    }

    /// True if these are the earlier nodes, in any order.
    pub fn began_on(&self, nodes: &[NodeNumber]) -> bool {
        nodes.len() == self.from.len() && self.from.iter().all(|node| nodes.contains(node))
    }
}
