//! Shen, the façade of a node's logs. The Kafka and HTTP servers, SQL and the consumer groups use
//! only this. It finds logs in the directory and partitions in the registry.

use crate::circles::Circles;
use crate::log_metadata::{DirectoryViewCache, LogMetadata};
use crate::peers::Peers;
use crate::registry::PartitionRegistry;
use crate::served_partition::ServedPartition;
use pyralog_directory::Directory;
use pyralog_model::{
    ApiError, ClusterId, ErrorCode, LogName, LogNumber, LogSettings, NodeName, NodeNumber,
    PartitionId, Schema, StoreId,
};
use pyralog_pharaoh::{DirectoryHub, Pharaoh};
use std::sync::Arc;
use std::time::Duration;

mod all_nodes;
mod failover;
mod find_key;
mod following;
mod leadership;
mod logs;
mod placement;
mod readiness;
mod record_keys;
mod records;
mod recovery;
mod replica_states;
mod replicas;
mod settings;
#[cfg(test)]
mod tests;

pub use all_nodes::StartedRead;
pub(crate) use failover::after_queueing;
pub use find_key::FindKey;
pub use leadership::Leadership;
pub use placement::{BrokerAddress, PartitionCopies};
pub use records::{PartitionView, ReadResponse, StorageSpace, ValidatedAppend};
pub use recovery::RecoverablePartition;
pub(crate) use replica_states::{CopyOffsets, NodeCopies};
pub use replica_states::{PartitionReplicas, ReplicaState};
pub use replicas::{NodeReplacement, ReplicaChange};

/// A log to be created.
#[derive(Debug, Clone)]
pub struct CreateLog {
    /// The name, already checked.
    pub name: LogName,
    /// The number of partitions. `None` for the node's default.
    pub partitions: Option<u32>,
    /// Replicas of each partition. `None` for as many as possible.
    pub replication_factor: Option<u16>,
    /// Settings by Kafka's names.
    pub settings: Vec<(String, String)>,
    /// The columns of its values in SQL, if they have columns.
    pub schema: Option<Schema>,
    /// Only check whether the log can be created.
    pub validate_only: bool,
}

/// The identity of this node.
#[derive(Debug, Clone)]
pub struct NodeIdentity {
    /// The node's name.
    pub name: NodeName,
    /// The id of its data directory.
    pub store: StoreId,
}

/// Defaults and limits of this node.
#[derive(Debug, Clone)]
pub struct ShenSettings {
    /// The default number of partitions.
    pub default_partitions: u32,
    /// The most partitions that one log may have.
    pub partitions_per_log_max: u32,
    /// The most partitions that this node may have.
    pub partitions_max: u32,
    /// The default number of copies, if the cluster has that many Pyramids.
    pub replication_factor: u16,
    /// The default settings of a log.
    pub log_settings: LogSettings,
}

/// The façade. Clones share everything.
#[derive(Debug, Clone)]
pub struct Shen {
    identity: Arc<NodeIdentity>,
    settings: Arc<ShenSettings>,
    pharaoh: Pharaoh,
    hub: DirectoryHub,
    views: Arc<DirectoryViewCache>,
    registry: PartitionRegistry,
    /// Held while settings are read and changed.
    altering: Arc<tokio::sync::Mutex<()>>,
    /// True for the cluster's own use, which may change internal logs.
    for_cluster: bool,
    /// True if requests for partitions of other nodes are sent there.
    is_for_all_nodes: bool,
    peers: Option<Peers>,
    /// Knows who leads partitions with several copies.
    circles: Option<Circles>,
}

impl Shen {
    /// A façade of the partitions in `registry`.
    pub fn new(
        identity: NodeIdentity,
        settings: ShenSettings,
        pharaoh: Pharaoh,
        registry: PartitionRegistry,
    ) -> Shen {
        Shen {
            identity: Arc::new(identity),
            settings: Arc::new(settings),
            hub: pharaoh.hub().clone(),
            pharaoh,
            views: Arc::default(),
            registry,
            altering: Arc::default(),
            for_cluster: false,
            is_for_all_nodes: false,
            peers: None,
            circles: None,
        }
    }

    /// Finds the leaders of partitions with several copies through `circles`.
    pub fn with_circles(self, circles: Circles) -> Shen {
        Shen { circles: Some(circles), ..self }
    }

    /// Lets other nodes lead the partitions of this one, which is about to stop. Returns when they do,
    /// or after `timeout`.
    pub async fn hand_over(&self, timeout: Duration) {
        if let Some(circles) = &self.circles {
            circles.hand_over(timeout).await;
        }
    }

    /// The same façade, allowed to change internal logs. Not for requests of users.
    pub fn for_cluster(&self) -> Shen {
        Shen { for_cluster: true, ..self.clone() }
    }

    /// The client of the Obelisks.
    pub fn pharaoh(&self) -> &Pharaoh {
        &self.pharaoh
    }

    /// Waits until this node may serve and the directory lists it. Before that it has no number.
    pub async fn wait_until_joined(&self) {
        let store = self.identity.store;
        let is_listed = |directory: &Directory| directory.node_of_store(store).is_some();
        let mut changes = self.hub.watch();
        // This fails only if the hub is gone, and `self` has a clone of it.
        let _ = changes.wait_for(|now| self.hub.may_serve() && is_listed(now)).await;
    }

    /// The cluster's id. 0 before this node has joined a cluster.
    pub fn cluster_id(&self) -> ClusterId {
        self.hub.directory().cluster().unwrap_or(ClusterId(0))
    }

    /// A receiver that is notified when this node's copy of the directory changes.
    pub fn watch_directory(&self) -> tokio::sync::watch::Receiver<Arc<Directory>> {
        self.hub.watch()
    }

    /// This node's number. 0 before the directory lists the node.
    pub fn node(&self) -> NodeNumber {
        let directory = self.hub.directory();
        directory.node_of_store(self.identity.store).map(|node| node.number).unwrap_or_default()
    }

    /// This node's name.
    pub fn node_name(&self) -> &str {
        &self.identity.name.0
    }

    /// All logs, sorted by name.
    pub fn logs(&self) -> Vec<Arc<LogMetadata>> {
        self.views.get(self.hub.directory()).logs.values().cloned().collect()
    }

    /// A log by its name.
    pub fn log(&self, name: &str) -> Option<Arc<LogMetadata>> {
        self.views.get(self.hub.directory()).logs.get(name).cloned()
    }

    /// A log by its Kafka topic id.
    pub fn log_by_topic_id(&self, id: [u8; 16]) -> Option<Arc<LogMetadata>> {
        self.logs().into_iter().find(|log| log.topic_id == id)
    }

    /// Defaults and limits of this node.
    pub fn settings(&self) -> &ShenSettings {
        &self.settings
    }

    /// True if this node has the partition and could not open it.
    pub fn is_damaged(&self, id: PartitionId) -> bool {
        self.registry.store().is_some_and(|store| store.damage(id).is_some())
    }

    /// The partition, or the reason why this node does not serve it.
    fn served(&self, id: PartitionId) -> Result<Arc<ServedPartition>, ApiError> {
        if let Some(partition) = self.registry.get(id) {
            return Ok(partition);
        }
        match self.hub.directory().log_by_number(id.log) {
            None => Err(no_log(id.log)),
            Some(log) if id.partition.0 >= log.partitions => Err(ApiError::new(
                ErrorCode::PartitionNotFound,
                format!("log '{}' has {} partitions", log.name, log.partitions),
            )),
            Some(log) => Err(match self.served_elsewhere(id) {
                Some(leader) => placement::elsewhere(&self.hub.directory(), id, leader),
                None => match self.registry.store().and_then(|store| store.damage(id)) {
                    Some(damage) => ApiError::new(
                        ErrorCode::StorageCorrupt,
                        format!(
                            "partition {} of log '{}' is damaged and not served: {damage}. Stop \
                             the node and see `pyralog verify`",
                            id.partition.0, log.name
                        ),
                    ),
                    None => ApiError::unavailable("the partition"),
                },
            }),
        }
    }

    /// The log, if the caller may change it.
    fn changeable(&self, number: LogNumber) -> Result<Arc<LogMetadata>, ApiError> {
        let log = self.log_by_number(number)?;
        match log.name.is_internal() && !self.for_cluster {
            true => Err(internal(&log.name)),
            false => Ok(log),
        }
    }

    pub(crate) fn log_by_number(&self, number: LogNumber) -> Result<Arc<LogMetadata>, ApiError> {
        let directory = self.hub.directory();
        let name = directory.log_by_number(number).map(|log| log.name.clone());
        let log = name.and_then(|name| self.views.get(directory).logs.get(&name).cloned());
        log.ok_or_else(|| no_log(number))
    }
}

fn no_log(number: LogNumber) -> ApiError {
    ApiError::new(ErrorCode::LogNotFound, format!("there is no log {}", number.0))
}

fn internal(name: &LogName) -> ApiError {
    let message = format!("'{name}' is one of the cluster's own logs: it can be read, not changed");
    ApiError::new(ErrorCode::LogNameInvalid, message)
}
