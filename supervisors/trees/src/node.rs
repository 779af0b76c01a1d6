//! Starts a node with the tiers of its roles.

use crate::metrics::node_metrics;
use crate::obelisk::LocalObelisk;
use crate::partition_actors::ShenPartitions;
use crate::pyramid::{NodeContext, PyramidArguments, pyramid_child};
use crate::users::UserActors;
use pyralog_access::{Access, AccessSettings};
use pyralog_backup::Backups;
use pyralog_behaviour::{SupervisionTree, Supervisor, SupervisorReports, SupervisorSpec};
use pyralog_cluster::{LinkArguments, Links, link_child};
use pyralog_consensus::ElectionTiming;
use pyralog_counter::ArenaOptions;
use pyralog_counter::slots::{MappedSource, SlotSource};
use pyralog_disk::HealthLatch;
use pyralog_durable::{DurableActors, DurableSettings};
use pyralog_env::{Clock, Disk, Entropy};
use pyralog_http::{HttpArguments, HttpLimits, NodeInfo, Readiness, http_child};
use pyralog_messaging::{Messaging, MessagingArguments, messaging_child};
use pyralog_mirror::Mirrors;
use pyralog_model::{ClusterId, NodeName, StoreId};
use pyralog_partition::{StoreGauges, StoreHandle};
use pyralog_pharaoh::{
    DirectoryHub, NodeStart, Pharaoh, PharaohArguments, PharaohOptions, RemoteObelisk,
    pharaoh_child,
};
use pyralog_query::Queries;
use pyralog_registry::Registry;
use pyralog_shares::Shares;
use pyralog_shen::Shen;
use ractor::SpawnErr;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;

/// What a node needs.
pub struct NodeArguments {
    /// The disk.
    pub disk: Arc<dyn Disk>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The source of randomness.
    pub entropy: Arc<dyn Entropy>,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The id of the data directory.
    pub store: StoreId,
    /// The cluster, if the data directory belongs to one.
    pub cluster: Option<ClusterId>,
    /// The node's name.
    pub name: NodeName,
    /// Identifies this start of the node to the cluster.
    pub registration: NodeStart,
    /// The links to other nodes.
    pub links: Links,
    /// How clients log in.
    pub access: AccessSettings,
    /// The bound socket for other nodes.
    pub link_listener: Arc<TcpListener>,
    /// The addresses of the Obelisks. They may include this node.
    pub pharaoh_endpoints: Vec<String>,
    /// For the role `obelisk`.
    pub obelisk: Option<LocalObeliskSettings>,
    /// For the role `pyramid`.
    pub pyramid: Option<PyramidArguments>,
    /// The bound HTTP socket.
    pub http_listener: Arc<TcpListener>,
    /// A further socket for the schema registry.
    pub registry_listener: Option<Arc<TcpListener>>,
    /// Facts about the node that do not change while it runs.
    pub node_info: NodeInfo,
    /// Whether the node is ready.
    pub readiness: watch::Receiver<Readiness>,
    /// Whether the HTTP server can inject faults.
    pub debug_faults: bool,
}

/// The settings of the Obelisk on this node.
#[derive(Debug, Clone)]
pub struct LocalObeliskSettings {
    /// The storage of the counters.
    pub arena: ArenaOptions,
    /// How long a lease of Scarab ids lasts.
    pub lease_term: Duration,
    /// The address for other Obelisks.
    pub endpoint: String,
    /// How soon the Obelisks replace their leader.
    pub timing: ElectionTiming,
}

/// A running tree and the handles that outlive its actors.
#[derive(Clone)]
pub struct NodeTree {
    /// The supervision tree.
    pub tree: SupervisionTree,
    /// The starts and failures of its actors.
    pub reports: SupervisorReports,
    /// Logins, rights and the audit log.
    pub access: Access,
    /// The client of the Obelisks.
    pub pharaoh: Pharaoh,
    /// The interface to logs and partitions, on a Pyramid.
    pub shen: Option<Shen>,
    /// SQL, on a Pyramid.
    pub queries: Option<Queries>,
    /// The named actors. Only a Pyramid reaches those of other nodes.
    pub messaging: Messaging,
    /// The keyed and durable actors, on a Pyramid.
    pub durable: Option<DurableActors>,
    /// The backups, on a Pyramid with a bucket.
    pub backups: Option<Arc<Backups>>,
    /// The mirrors, on a Pyramid.
    pub mirrors: Option<Arc<Mirrors>>,
    /// The schema registry, on a Pyramid.
    pub registry: Option<Arc<Registry>>,
    /// The share groups, on a Pyramid.
    pub shares: Option<Shares>,
    /// The actors of an embedding program, on a Pyramid.
    pub users: UserActors,
    /// Whether the data directory can be written.
    pub health: HealthLatch,
    /// The metrics of the store, on a Pyramid.
    pub gauges: Option<Arc<StoreGauges>>,
}

/// What is the same in all real nodes, and differs in simulations.
pub struct NodeInternals {
    /// Opens the counters of the Obelisk. The default maps a file of the real disk.
    pub slots: Arc<dyn SlotSource>,
    /// The size of the segments of `__actors`.
    pub actors_segment_bytes: u64,
    /// Gets the store when it has opened, so that a test can compare the replicas of a partition.
    pub opened_store: Option<watch::Sender<Option<StoreHandle>>>,
}

impl Default for NodeInternals {
    fn default() -> NodeInternals {
        let actors_segment_bytes = DurableSettings::default().segment_bytes;
        NodeInternals { slots: Arc::new(MappedSource), actors_segment_bytes, opened_store: None }
    }
}

/// Starts the node. Returns when it accepts connections.
pub async fn start_node(arguments: NodeArguments) -> Result<NodeTree, SpawnErr> {
    start_node_with(arguments, NodeInternals::default()).await
}

/// Like [`start_node`], for simulations.
pub async fn start_node_with(
    arguments: NodeArguments,
    internals: NodeInternals,
) -> Result<NodeTree, SpawnErr> {
    let health = HealthLatch::default();
    let mut children = vec![link_child(LinkArguments {
        links: arguments.links.clone(),
        listener: Some(Arc::clone(&arguments.link_listener)),
    })];
    let obelisk = arguments.obelisk.as_ref();
    let obelisk = obelisk.map(|settings| LocalObelisk::new(&arguments, settings));
    let pharaoh = new_pharaoh(&arguments, obelisk.as_ref());
    let obelisk_handle = obelisk.as_ref().map(|obelisk| obelisk.handle.clone());
    if let Some(obelisk) = obelisk {
        obelisk.handle.set_issuance_guard(pharaoh.issuance_guard());
        children.push(obelisk.child(&arguments, &pharaoh, &health, internals.slots)?);
    }
    let has_lane = arguments.pyramid.is_some();
    children.push(pharaoh_child(PharaohArguments {
        pharaoh: pharaoh.clone(),
        disk: Arc::clone(&arguments.disk),
        lane_file: has_lane.then(|| arguments.data_dir.join("pyramid").join("lane")),
        store: arguments.store,
        health: health.clone(),
    }));
    let tree_cell = Arc::new(OnceLock::new());
    let (messaging, users) = (Messaging::new(&*arguments.entropy), UserActors::default());
    let (clock, entropy) = (Arc::clone(&arguments.clock), Arc::clone(&arguments.entropy));
    let access = Access::new(arguments.access, pharaoh.hub().clone(), clock, entropy);
    let context = Arc::new(NodeContext {
        access: access.clone(),
        disk: Arc::clone(&arguments.disk),
        clock: Arc::clone(&arguments.clock),
        entropy: Arc::clone(&arguments.entropy),
        tree: Arc::clone(&tree_cell),
        data_dir: arguments.data_dir.clone(),
        store: arguments.store,
        name: arguments.name.clone(),
        health: health.clone(),
        pharaoh: pharaoh.clone(),
        links: arguments.links.clone(),
        messaging: messaging.clone(),
        actors_segment_bytes: internals.actors_segment_bytes,
        opened_store: internals.opened_store,
    });
    let handles = arguments.pyramid.map(|pyramid| {
        let (child, handles) = pyramid_child(&context, pyramid);
        messaging.set_partitions(Box::new(ShenPartitions(handles.shen.for_all_nodes())));
        let (links, hub) = (arguments.links.clone(), pharaoh.hub().clone());
        let messaging =
            messaging_child(MessagingArguments { messaging: messaging.clone(), links, hub });
        children.extend([messaging, child, users.child()]);
        handles
    });
    let shen = handles.as_ref().map(|handles| handles.shen.clone());
    let gauges = handles.as_ref().map(|handles| Arc::clone(&handles.gauges));
    let durable = handles.as_ref().map(|handles| handles.durable.clone());
    let groups = handles.as_ref().map(|handles| handles.groups.clone());
    let programs = handles.as_ref().map(|handles| handles.programs.clone());
    let backups = handles.as_ref().and_then(|handles| handles.backups.clone());
    let mirrors = handles.as_ref().map(|handles| Arc::clone(&handles.mirrors));
    let registry = handles.as_ref().map(|handles| Arc::clone(&handles.schema_registry));
    let shares = handles.as_ref().map(|handles| handles.shares.clone());
    let kafka = handles.as_ref().map(|handles| handles.kafka.clone());
    let queries = handles.map(|handles| handles.queries);
    let additional_metrics = node_metrics(
        pharaoh.clone(),
        gauges.clone(),
        queries.clone(),
        messaging.clone(),
        durable.clone(),
        kafka,
    );
    children.extend(access.children(shen.clone()));
    children.push(http_child(HttpArguments {
        access: access.clone(),
        listener: arguments.http_listener,
        shen: shen.as_ref().map(Shen::for_all_nodes),
        groups,
        queries: queries.clone(),
        messaging: shen.is_some().then(|| messaging.clone()),
        durable: durable.clone(),
        programs,
        backups: backups.clone(),
        mirrors: mirrors.clone(),
        registry: registry.clone(),
        shares: shares.clone(),
        registry_listener: arguments.registry_listener,
        pharaoh: pharaoh.clone(),
        tree: Arc::clone(&tree_cell),
        node_info: arguments.node_info,
        readiness: arguments.readiness,
        obelisk_failure: Arc::new(move || obelisk_handle.as_ref()?.failure()),
        clock: Arc::clone(&arguments.clock),
        additional_metrics,
        debug_faults: arguments.debug_faults,
        limits: HttpLimits::default(),
    }));
    let (spec, reports) = (SupervisorSpec::one_for_one(children), SupervisorReports::default());
    let (root, _join) =
        Supervisor::start("pyralog", spec, arguments.clock, Some(reports.clone())).await?;
    let tree = SupervisionTree::new(root);
    let _ = tree_cell.set(tree.clone());
    Ok(NodeTree {
        tree,
        access,
        backups,
        mirrors,
        registry,
        shares,
        reports,
        pharaoh,
        shen,
        queries,
        messaging,
        durable,
        users,
        health,
        gauges,
    })
}

/// Makes the client of the Obelisks. It calls the Obelisk of this node directly, and the others
/// over links.
fn new_pharaoh(arguments: &NodeArguments, local: Option<&LocalObelisk>) -> Pharaoh {
    let links = arguments.links.clone();
    let own_endpoint = arguments.obelisk.as_ref().map(|settings| &settings.endpoint);
    let others =
        arguments.pharaoh_endpoints.iter().filter(|endpoint| Some(*endpoint) != own_endpoint);
    let others = others.map(|endpoint| RemoteObelisk::endpoint(links.dial(endpoint)));
    let pharaoh = Pharaoh::new(PharaohOptions {
        endpoints: local.map(LocalObelisk::endpoint).into_iter().chain(others).collect(),
        hub: match local {
            // Without a Pyramid this node has no copy of the directory. It reads the Obelisk's.
            Some(obelisk) if arguments.pyramid.is_none() => obelisk.handle.hub(),
            _ => DirectoryHub::not_serving(),
        },
        clock: Arc::clone(&arguments.clock),
        entropy: Arc::clone(&arguments.entropy),
    });
    pharaoh.use_links(links.clone());
    pharaoh
        .discover_obelisks(Arc::new(move |address| RemoteObelisk::endpoint(links.dial(address))));
    pharaoh
}
