//! Shen, the façade of a node's logs. It is the set of three handles that the listeners, SQL, the
//! consumer groups and the programs use.

use crate::admin::Administration;
use crate::peers::{PeerService, Peers};
use crate::records::Records;
use crate::schema_log::SchemaLog;
use crate::tier::Tier;
use crate::view::ClusterView;
use pyralog_cluster::Links;
use pyralog_model::{ApiError, ErrorCode, Isolation, LogName, LogSettings, NodeName, StoreId};
use pyralog_partition::{Circles, PartitionRegistry, ReaderPool};
use pyralog_pharaoh::Pharaoh;
use std::sync::Arc;
use std::time::Duration;

/// The façade. Clones share everything.
#[derive(Debug, Clone)]
pub struct Shen {
    records: Records,
    admin: Administration,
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
    /// The partitions of `__groups` and `__actors`, if this node creates them.
    pub shards: u32,
    /// The default settings of a log.
    pub log_settings: LogSettings,
}

/// The handles.
impl Shen {
    /// Appends and reads records.
    pub fn records(&self) -> &Records {
        &self.records
    }

    /// Changes logs and nodes.
    pub fn admin(&self) -> &Administration {
        &self.admin
    }

    /// The schemas of the registry.
    pub fn schemas(&self) -> SchemaLog {
        SchemaLog::new(&self.records)
    }

    /// What this node knows about logs, nodes and partitions.
    pub fn view(&self) -> &ClusterView {
        &self.records.view
    }

    /// The same façade for the partitions of all nodes, for clients that do not know where a
    /// partition is. Kafka clients know it, and need the error `elsewhere` if they are wrong.
    pub fn for_all_nodes(&self) -> Shen {
        let mut shen = self.clone();
        shen.records.is_for_all_nodes = true;
        shen
    }

    /// The same façade, whose reads of batches end where `isolation` says.
    pub fn with_isolation(&self, isolation: Isolation) -> Shen {
        Shen { records: self.records.with_isolation(isolation), admin: self.admin.clone() }
    }

    /// The same façade for long scans. Its reads take no thread from consumers.
    pub fn for_scans(&self) -> Shen {
        let mut shen = self.clone();
        shen.records.reader_pool = ReaderPool::Background;
        shen
    }

    /// The same façade, allowed to change internal logs. Not for requests of users.
    pub fn for_cluster(&self) -> Shen {
        let mut shen = self.clone();
        (shen.records.for_cluster, shen.admin.for_cluster) = (true, true);
        shen
    }

    /// The same façade for requests of other nodes, which must not be sent on.
    pub(crate) fn for_own_partitions(&self) -> Shen {
        Shen::of(self.view().clone(), Arc::clone(&self.admin.altering))
    }
}

/// The start and the end of a node.
impl Shen {
    /// A façade of the partitions in `registry`.
    pub fn new(
        identity: NodeIdentity,
        settings: ShenSettings,
        pharaoh: Pharaoh,
        registry: PartitionRegistry,
    ) -> Shen {
        Shen::of(ClusterView::new(identity, settings, pharaoh, registry), Arc::default())
    }

    /// Finds the leaders of partitions with several copies through `circles`.
    pub fn with_circles(self, circles: Circles) -> Shen {
        let mut view = self.view().clone();
        view.circles = Some(circles);
        Shen::of(view, self.admin.altering)
    }

    /// Reaches other nodes through `peers`, after [`for_all_nodes`](Shen::for_all_nodes).
    pub fn with_peers(self, peers: Peers) -> Shen {
        let mut view = self.view().clone();
        view.peers = Some(peers);
        Shen::of(view, self.admin.altering)
    }

    /// Reads the old records of tiered logs from the bucket, if there is one.
    pub fn with_tier(self, tier: Option<Tier>) -> Shen {
        let mut view = self.view().clone();
        view.tier = tier;
        Shen::of(view, self.admin.altering)
    }

    /// Answers the requests of other Pyramids.
    pub fn offer_services(&self, links: &Links) {
        PeerService::new(self).offer(links);
        self.admin.offer_change_service(links);
        self.view().offer_planner_services(links);
        self.view().offer_partition_counts(links);
        self.offer_backup_service();
        self.offer_hidden_batches();
        self.offer_pins();
        self.offer_sessions();
        self.offer_keys_with_values();
        self.offer_announcements();
    }

    /// Lets other nodes lead the partitions of this one, which is about to stop. Returns when they do,
    /// or after `timeout`.
    pub async fn hand_over(&self, timeout: Duration) {
        if let Some(circles) = &self.view().circles {
            circles.hand_over(timeout).await;
        }
    }

    /// The façade for users and for the partitions of this node.
    fn of(view: ClusterView, altering: Arc<tokio::sync::Mutex<()>>) -> Shen {
        let view = Arc::new(view);
        let records = Records {
            view: Arc::clone(&view),
            for_cluster: false,
            is_for_all_nodes: false,
            is_tentative: false,
            isolation: Isolation::ReadCommitted,
            reader_pool: ReaderPool::Foreground,
        };
        let schemas = SchemaLog::new(&records);
        let admin = Administration {
            view,
            schemas,
            records: records.clone(),
            altering,
            for_cluster: false,
        };
        Shen { records, admin }
    }
}

/// Only the cluster itself may change an internal log, the log of its registry, or their records.
pub(crate) fn check_changeable(
    view: &ClusterView,
    name: &LogName,
    for_cluster: bool,
) -> Result<(), ApiError> {
    if for_cluster {
        return Ok(());
    } else if !name.is_internal() {
        return view.check_not_registry_log(name);
    }
    let message = format!("'{name}' is one of the cluster's own logs: it can be read, not changed");
    Err(ApiError::new(ErrorCode::LogNameInvalid, message))
}
