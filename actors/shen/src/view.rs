//! What this node knows about the cluster: logs, nodes, and the replicas of partitions. Nothing here
//! changes the cluster.

mod disks;
mod log_metadata;
mod nodes;
mod own_store;
mod partition_count;
mod partitions;
mod readiness;
mod replica_states;

pub use disks::DiskReport;
pub use log_metadata::LogMetadata;
pub use nodes::BrokerAddress;
pub(crate) use partitions::LEADER_CHECK_INTERVAL;
pub use partitions::{PartitionCopies, ReplicaChange};
pub(crate) use replica_states::{CopyOffsets, NodeCopies};
pub use replica_states::{PartitionReplicas, ReplicaState};

use crate::admin::SharedPlannerState;
use crate::peers::Peers;
use crate::shen::{NodeIdentity, ShenSettings};
use crate::tier::Tier;
use log_metadata::DirectoryViewCache;
use partitions::LeaderlessSince;
use pyralog_directory::Directory;
use pyralog_model::{ApiError, ClusterId, ErrorCode, LogNumber, NodeNumber};
use pyralog_partition::{Circles, PartitionRegistry};
use pyralog_pharaoh::{DirectoryCopyState, DirectoryHub, Pharaoh};
use std::sync::Arc;
use std::time::Duration;

/// How long a description of logs waits for the Obelisks.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

/// The read-only view of the cluster from this node. Clones share everything.
#[derive(Debug, Clone)]
pub struct ClusterView {
    pub(crate) identity: Arc<NodeIdentity>,
    pub(crate) settings: Arc<ShenSettings>,
    pub(crate) pharaoh: Pharaoh,
    pub(crate) hub: DirectoryHub,
    pub(crate) registry: PartitionRegistry,
    pub(crate) peers: Option<Peers>,
    /// Knows who leads partitions with several copies.
    pub(crate) circles: Option<Circles>,
    pub(crate) planner: SharedPlannerState,
    /// `None` if this node has no bucket.
    pub(crate) tier: Option<Tier>,
    views: Arc<DirectoryViewCache>,
    pub(crate) unmarked_logs: Arc<crate::records::UnmarkedLogs>,
    leaderless: Arc<LeaderlessSince>,
    pub(crate) schemas: Arc<crate::schema_log::FollowedSchemas>,
}

impl ClusterView {
    pub(crate) fn new(
        identity: NodeIdentity,
        settings: ShenSettings,
        pharaoh: Pharaoh,
        registry: PartitionRegistry,
    ) -> ClusterView {
        ClusterView {
            identity: Arc::new(identity),
            settings: Arc::new(settings),
            hub: pharaoh.hub().clone(),
            pharaoh,
            registry,
            peers: None,
            circles: None,
            tier: None,
            planner: SharedPlannerState::default(),
            views: Arc::default(),
            unmarked_logs: Arc::default(),
            leaderless: Arc::default(),
            schemas: Arc::default(),
        }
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
        self.views.get(self.hub.directory()).by_topic_id.get(&id).cloned()
    }

    /// The log with this number.
    ///
    /// # Errors
    /// `log-not-found`.
    pub fn log_by_number(&self, number: LogNumber) -> Result<Arc<LogMetadata>, ApiError> {
        let directory = self.hub.directory();
        let name = directory.log_by_number(number).map(|log| log.name.clone());
        let log = name.and_then(|name| self.views.get(directory).logs.get(&name).cloned());
        log.ok_or_else(|| no_log(number))
    }

    /// Defaults and limits of this node.
    pub fn settings(&self) -> &ShenSettings {
        &self.settings
    }

    /// This node's present copy of the directory.
    pub fn directory(&self) -> Arc<Directory> {
        self.hub.directory()
    }

    /// True while this node's copy of the directory may lack logs and partitions that were created
    /// through other Pyramids, because no Obelisk has sent the latest changes.
    pub fn may_lack_logs(&self) -> bool {
        let has_other_pyramids = self.hub.directory().pyramids().nth(1).is_some();
        has_other_pyramids && !self.follows_directory()
    }

    /// True if an Obelisk has accepted this start of the node.
    pub fn is_registered(&self) -> bool {
        self.pharaoh.watch_membership().borrow().is_some()
    }

    /// False if this node knows that it gets no changes of the directory at present.
    pub fn follows_directory(&self) -> bool {
        self.hub.state() == DirectoryCopyState::Following
    }

    /// Waits until this node's copy of the directory has the changes from before this start. Without an Obelisk the
    /// stored copy counts, unless it is from a backup.
    ///
    /// # Errors
    /// `unavailable`.
    pub async fn wait_for_missed_changes(&self) -> Result<(), ApiError> {
        self.hub.wait_until_caught_up().await;
        let has_them = match self.hub.registration_index() {
            Some(index) => index <= self.directory().last_index(),
            None => !self.circles.as_ref().is_some_and(|it| it.has_restored_directory()),
        };
        let message =
            "this node needs the current directory after a loss of data; start an Obelisk";
        has_them.then_some(()).ok_or_else(|| ApiError::new(ErrorCode::Unavailable, message))
    }

    /// Waits until this node's copy of the directory has every change that was made before the call.
    ///
    /// # Errors
    /// No majority of the Obelisks answers in time.
    pub async fn wait_for_current_directory(&self, timeout: Duration) -> Result<(), ApiError> {
        self.pharaoh.wait_for_current_directory(timeout).await
    }

    /// Like `wait_for_current_directory`, for a description that is useful during an outage too. After a failure it
    /// returns the warning for that description.
    pub async fn refresh_directory(&self) -> Option<String> {
        let current = self.wait_for_current_directory(REFRESH_TIMEOUT).await;
        current.err().map(|_| {
            "no Obelisk confirms this node's copy of the directory, so logs, partitions and settings may have changed; \
             see `pyralog status`"
                .to_owned()
        })
    }
}

pub(crate) fn no_log(number: LogNumber) -> ApiError {
    ApiError::new(ErrorCode::LogNotFound, format!("there is no log {}", number.0))
}
