//! The subtree of a Pyramid: store, partitions, the copy of the directory, consumer groups,
//! queries, and the listeners for Kafka and PostgreSQL.

use crate::id_sources::{LaneIdSource, ObeliskIdSource};
use crate::program_sql::{ProgramsInSql, QueriesOfPrograms};
use crate::share_rows::share_rows;
use pyralog_access::Access;
use pyralog_backup::{BackupArguments, Backups, QueueStates, TierOptions};
use pyralog_behaviour::{
    ChildContext, ChildSpec, RestartIntensity, SupervisionTree, SupervisorMessage, SupervisorSpec,
};
use pyralog_cluster::Links;
use pyralog_consensus::ElectionTiming;
use pyralog_disk::HealthLatch;
use pyralog_durable::{
    DurableActors, DurableArguments, DurableSettings, OutboundClient, durable_child,
};
use pyralog_env::{Clock, Disk, Entropy};
use pyralog_groups::{ClusterGroups, GroupSettings, Groups, Transactions, groups_child};
use pyralog_kafka::{KafkaArguments, KafkaMetrics, KafkaSettings, kafka_children};
use pyralog_log::{JournalFolder, LogOptions};
use pyralog_messaging::Messaging;
use pyralog_mirror::{MirrorArguments, Mirrors};
use pyralog_model::{BootNumber, LogNumber, NodeName, StoreId};
use pyralog_partition::{
    Circles, CirclesArguments, CleanupOptions, KeyIndexSettings, PartitionRegistry,
    PartitionServices, Reconciler, ReconcilerArguments, ReconcilerMessage, ReplicaLinks,
    ReplicationArguments, Store, StoreArguments, StoreGauges, StoreHandle, StoreMessage,
    groups_file, replication_child,
};
use pyralog_pharaoh::{DirectoryCopyArguments, Pharaoh, directory_child, read_directory_copy};
use pyralog_postgres::{PostgresArguments, postgres_children};
use pyralog_programs::{Programs, ProgramsArguments, programs_child};
use pyralog_query::{
    ColumnFileArguments, ColumnFileSettings, ColumnFiles, ConfigRow, MirrorRows, ProgramFunctions,
    Queries, QueryEngineArguments, QuerySettings, SystemSchema, SystemSources, queries_child,
};
use pyralog_registry::Registry;
use pyralog_shares::{SHARE_STATE_LOG, ShareArguments, Shares, correct_restored_queue};
use pyralog_shen::{NodeIdentity, Peers, Shen, ShenSettings};
use ractor::{Actor, ActorRef, SpawnErr, call_t};
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;

/// For the store to return its handle, and to stop.
const STORE_TIMEOUT: Duration = Duration::from_secs(8);

/// Within this time, the Pyramid allows as many restarts as it has children.
const RESTART_PERIOD: Duration = Duration::from_secs(10);

/// The settings of the Pyramid on this node.
pub struct PyramidArguments {
    /// The journals other than `DIR/pyramid`.
    pub further_journals: Vec<JournalFolder>,
    /// The node has not crashed since it had this boot number on its links. 0 if it has never crashed.
    pub intact_since: BootNumber,
    /// Sizes and limits of log files.
    pub log_options: LogOptions,
    /// Retention, compaction and checksum scans.
    pub cleanup_options: CleanupOptions,
    /// The key indexes.
    pub key_index_settings: KeyIndexSettings,
    /// Defaults and limits of logs.
    pub shen_settings: ShenSettings,
    /// How long the state of an idle producer is retained.
    pub producer_id_expiration: Duration,
    /// The number of threads that run programs.
    pub program_threads: usize,
    /// How long a keyed or durable actor stays in memory without a message.
    pub actor_idle_timeout: Duration,
    /// Sends the HTTP requests of durable actors.
    pub outbound: Arc<dyn OutboundClient>,
    /// Consumer groups.
    pub group_settings: GroupSettings,
    /// The limits of queries.
    pub query_settings: QuerySettings,
    /// When column files are built.
    pub column_file_settings: ColumnFileSettings,
    /// The bound socket for PostgreSQL clients, if the node has one.
    pub sql_listener: Option<Arc<TcpListener>>,
    /// The rows of `sys.config`.
    pub config: Arc<[ConfigRow]>,
    /// How soon the copies of a partition replace a silent node.
    pub timing: ElectionTiming,
    /// A cluster with more Pyramids sends fewer heartbeats while it is idle.
    pub small_cluster_pyramids: usize,
    /// The bound sockets for Kafka clients.
    pub kafka_listeners: Arc<[TcpListener]>,
    /// The limits of Kafka connections.
    pub kafka_settings: KafkaSettings,
    /// The bucket, if the node has one.
    pub tier: Option<TierOptions>,
    /// The folder with the files of the sources of mirrors.
    pub mirror_sources_dir: Option<PathBuf>,
    /// The memory for the records that mirrors have fetched.
    pub mirror_memory_bytes: u64,
    /// The memory for the locked, delayed and dead records of share groups.
    pub share_memory_bytes: u64,
}

/// What the actors of a node share.
pub(crate) struct NodeContext {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    /// Set when the tree has started.
    pub(crate) tree: Arc<OnceLock<SupervisionTree>>,
    pub(crate) data_dir: PathBuf,
    pub(crate) store: StoreId,
    pub(crate) name: NodeName,
    pub(crate) health: HealthLatch,
    pub(crate) access: Access,
    pub(crate) pharaoh: Pharaoh,
    pub(crate) links: Links,
    pub(crate) messaging: Messaging,
    pub(crate) actors_segment_bytes: u64,
    pub(crate) opened_store: Option<watch::Sender<Option<StoreHandle>>>,
}

/// The handles of a Pyramid. They outlive its actors.
pub(crate) struct PyramidHandles {
    pub(crate) shen: Shen,
    pub(crate) groups: Groups,
    pub(crate) durable: DurableActors,
    pub(crate) queries: Queries,
    pub(crate) programs: Programs,
    pub(crate) backups: Option<Arc<Backups>>,
    pub(crate) mirrors: Arc<Mirrors>,
    pub(crate) schema_registry: Arc<Registry>,
    pub(crate) shares: Shares,
    pub(crate) gauges: Arc<StoreGauges>,
    pub(crate) kafka: KafkaMetrics,
}

/// The supervisor of the Pyramid.
pub(crate) fn pyramid_child(
    node: &Arc<NodeContext>,
    arguments: PyramidArguments,
) -> (ChildSpec, PyramidHandles) {
    let registry = PartitionRegistry::default();
    let gauges = Arc::new(StoreGauges::default());
    let identity = NodeIdentity { name: node.name.clone(), store: node.store };
    let pharaoh = node.pharaoh.clone();
    let circles = Circles::new(CirclesArguments {
        disk: Arc::clone(&node.disk),
        clock: Arc::clone(&node.clock),
        file: groups_file(&node.data_dir.join("pyramid")),
        intact_since: arguments.intact_since,
        health: node.health.clone(),
        links: node.links.clone(),
        pharaoh: pharaoh.clone(),
        timing: arguments.timing,
        small_cluster_pyramids: arguments.small_cluster_pyramids,
        registry: registry.clone(),
    });
    let shen = Shen::new(identity, arguments.shen_settings, pharaoh.clone(), registry.clone())
        .with_peers(Peers::over_links(&node.links))
        .with_circles(circles.clone())
        .with_tier(arguments.tier.as_ref().map(TierOptions::new_tier));
    shen.offer_services(&node.links);
    let services = PartitionServices {
        ids: Some(Arc::new(LaneIdSource(pharaoh.lane()))),
        labels: Some(Arc::new(ObeliskIdSource(pharaoh.clone()))),
        producer_id_expiration: arguments.producer_id_expiration,
    };
    let (clock, entropy) = (Arc::clone(&node.clock), Arc::clone(&node.entropy));
    let groups = Groups::new(shen.clone(), clock, entropy, arguments.group_settings);
    ClusterGroups::new(&groups, &shen).offer_services();
    let transactions = Transactions::new(&groups, &shen);
    transactions.offer_services();
    let durable_settings = DurableSettings {
        idle_timeout: arguments.actor_idle_timeout,
        producer_id_expiration: arguments.producer_id_expiration,
        segment_bytes: node.actors_segment_bytes,
        ..DurableSettings::default()
    };
    let durable = DurableActors::new(DurableArguments {
        shen: shen.clone(),
        pharaoh: pharaoh.clone(),
        messaging: node.messaging.clone(),
        outbound: arguments.outbound,
        clock: Arc::clone(&node.clock),
        entropy: Arc::clone(&node.entropy),
        settings: durable_settings,
    });
    let queries = Queries::default();
    let programs = Programs::new(ProgramsArguments {
        access: node.access.clone(),
        shen: shen.clone(),
        pharaoh: pharaoh.clone(),
        messaging: node.messaging.clone(),
        durable: durable.clone(),
        queries: Arc::new(QueriesOfPrograms(queries.clone())),
        threads: arguments.program_threads,
        clock: Arc::clone(&node.clock),
        entropy: Arc::clone(&node.entropy),
    });
    let programs_in_sql: Arc<dyn ProgramFunctions> = Arc::new(ProgramsInSql(programs.clone()));
    let shares = Shares::new(ShareArguments {
        shen: shen.clone(),
        groups: groups.clone(),
        access: node.access.clone(),
        clock: Arc::clone(&node.clock),
        entropy: Arc::clone(&node.entropy),
        memory_bytes: arguments.share_memory_bytes as usize,
    });
    // Other replicas send as much as clients do, or more.
    let replica_threads = arguments.kafka_settings.threads_max;
    let kafka = KafkaMetrics::default();
    let mut doors = kafka_children(KafkaArguments {
        listeners: arguments.kafka_listeners,
        access: node.access.clone(),
        shen: shen.clone(),
        groups: groups.clone(),
        shares: shares.clone(),
        settings: arguments.kafka_settings,
        metrics: kafka.clone(),
        producer_ids: Arc::new(ObeliskIdSource(pharaoh.clone())),
    });
    doors.extend(arguments.sql_listener.into_iter().flat_map(|listener| {
        let (access, entropy) = (node.access.clone(), Arc::clone(&node.entropy));
        postgres_children(PostgresArguments { listener, access, queries: queries.clone(), entropy })
    }));
    let column_files = ColumnFiles::new(ColumnFileArguments {
        shen: shen.for_scans(),
        queries: queries.clone(),
        transactions: transactions.clone(),
        disk: Arc::clone(&node.disk),
        folder: node.data_dir.join("pyramid").join("columns"),
        clock: Arc::clone(&node.clock),
        entropy: Arc::clone(&node.entropy),
        settings: arguments.column_file_settings,
    });
    let mirrors = Mirrors::new(MirrorArguments {
        shen: shen.clone(),
        groups: groups.clone(),
        clock: Arc::clone(&node.clock),
        entropy: Arc::clone(&node.entropy),
        sources_dir: arguments.mirror_sources_dir,
        memory_bytes: arguments.mirror_memory_bytes,
    });
    let schema_registry = Registry::new(shen.clone(), Arc::clone(&node.clock));
    let system = SystemSchema::new(SystemSources {
        shen: shen.for_all_nodes(),
        pharaoh: pharaoh.clone(),
        groups: groups.clone(),
        tree: Arc::clone(&node.tree),
        programs: Some(Arc::clone(&programs_in_sql)),
        durable: Some(durable.clone()),
        column_files: Some(Arc::clone(&column_files)),
        mirrors: Some(mirror_rows(Arc::clone(&mirrors))),
        shares: Some(share_rows(shares.clone())),
        config: arguments.config,
    });
    let queries_arguments = QueryEngineArguments {
        queries: queries.clone(),
        shen: shen.for_all_nodes().for_scans(),
        access: node.access.clone(),
        pharaoh: pharaoh.clone(),
        system: Arc::new(system),
        transactions: transactions.clone(),
        ids: Some(Arc::new(LaneIdSource(pharaoh.lane()))),
        programs: Some(programs_in_sql),
        column_files: Some(Arc::clone(&column_files)),
        links: Some(node.links.clone()),
        settings: arguments.query_settings,
    };
    let store_options =
        (arguments.log_options, arguments.cleanup_options, arguments.key_index_settings);
    let replica_links = ReplicaLinks::new(&node.links, pharaoh.hub().clone(), replica_threads);
    let backups = arguments.tier.map(|options| {
        let (clock, entropy) = (Arc::clone(&node.clock), Arc::clone(&node.entropy));
        Backups::new(BackupArguments {
            shen: shen.clone(),
            pharaoh,
            transactions: transactions.clone(),
            queues: QueueStates { log: SHARE_STATE_LOG, correct: correct_restored_queue },
            registry: registry.clone(),
            clock,
            entropy,
            options,
        })
    });
    let mut children = vec![
        store_child(node, arguments.further_journals, store_options, &gauges),
        ChildSpec::supervisor("circles", |_| SupervisorSpec::dynamic()),
        ChildSpec::supervisor("partitions", |_| SupervisorSpec::dynamic()),
        coordination_child(node, registry, services, (replica_links.clone(), circles)),
        groups_child(&groups),
        queries_child(queries_arguments),
        replication_child(&replica_links),
        durable_child(&durable),
        programs_child(&programs),
        shen.admin().default_replicas_child(),
        shen.admin().announcements_child(),
        shen.tombstones_child(),
        shen.admin().planner_child(),
        transactions.child(),
        ChildSpec::supervisor("doors", move |_| SupervisorSpec::one_for_one(doors.clone())),
    ];
    // They come last, so that their failures close no connection.
    children.push(shares.child());
    children.push(column_files.child());
    children.extend(backups.as_ref().map(Backups::child));
    children.push(schema_registry.child());
    children.push(mirrors.child());
    let intensity =
        RestartIntensity { restarts_max: children.len() as u32, period: RESTART_PERIOD };
    let child = ChildSpec::supervisor("pyramid", move |_| {
        SupervisorSpec::rest_for_one(children.clone()).intensity(intensity)
    });
    (
        child,
        PyramidHandles {
            shen,
            groups,
            durable,
            queries,
            programs,
            backups,
            mirrors,
            schema_registry,
            shares,
            gauges,
            kafka,
        },
    )
}

fn mirror_rows(mirrors: Arc<Mirrors>) -> MirrorRows {
    Arc::new(move || {
        let mirrors = Arc::clone(&mirrors);
        Box::pin(async move {
            let partitions = mirrors.list().await.into_iter().flat_map(|mirror| mirror.partitions);
            partitions.map(|partition| serde_json::json!(partition)).collect()
        })
    })
}

fn store_child(
    node: &Arc<NodeContext>,
    further_journals: Vec<JournalFolder>,
    (options, cleanup, key_index): (LogOptions, CleanupOptions, KeyIndexSettings),
    gauges: &Arc<StoreGauges>,
) -> ChildSpec {
    let (node, gauges) = (Arc::clone(node), Arc::clone(gauges));
    let start = move |context: ChildContext| {
        let pyramid = node.data_dir.join("pyramid");
        let arguments = StoreArguments {
            disk: Arc::clone(&node.disk),
            clock: Arc::clone(&node.clock),
            options: LogOptions {
                segment_bytes_by_log: segment_sizes(&*node.disk, &pyramid),
                ..options.clone()
            },
            pyramid,
            further_journals: further_journals.clone(),
            store: node.store,
            cleanup,
            key_index,
            health: node.health.clone(),
            gauges: Arc::clone(&gauges),
            vitals: context.vitals(),
        };
        Actor::spawn_linked(None, Store, arguments, context.supervisor())
    };
    ChildSpec::new::<StoreMessage, _, _>("store", "store", start).shutdown_timeout(STORE_TIMEOUT)
}

/// The segment sizes in this node's copy of the directory. The actor of the directory starts
/// after the store, so this reads the file. A new node has no copy.
fn segment_sizes(disk: &dyn Disk, pyramid: &Path) -> BTreeMap<LogNumber, u64> {
    let path = pyramid.join("directory.redb");
    let directory = tokio::task::block_in_place(|| read_directory_copy(disk, &path));
    let logs = directory.iter().flat_map(|directory| directory.logs());
    logs.map(|log| (log.number, log.settings.segment_bytes)).collect()
}

fn coordination_child(
    node: &Arc<NodeContext>,
    registry: PartitionRegistry,
    services: PartitionServices,
    replication: (ReplicaLinks, Circles),
) -> ChildSpec {
    let node = Arc::clone(node);
    ChildSpec::supervisor("coordination", move |_| {
        let path = node.data_dir.join("pyramid").join("directory.redb");
        let (disk, pharaoh) = (Arc::clone(&node.disk), node.pharaoh.clone());
        let copy = DirectoryCopyArguments::new(disk, path, pharaoh, node.health.clone());
        let (node, registry, services) = (Arc::clone(&node), registry.clone(), services.clone());
        let replication = replication.clone();
        let reconciler = move |context: ChildContext| {
            let (registry, services) = (registry.clone(), services.clone());
            start_reconciler(context, Arc::clone(&node), registry, services, replication.clone())
        };
        SupervisorSpec::rest_for_one(vec![
            directory_child(copy),
            ChildSpec::new::<ReconcilerMessage, _, _>("reconciler", "reconciler", reconciler),
        ])
    })
}

async fn start_reconciler(
    context: ChildContext,
    node: Arc<NodeContext>,
    registry: PartitionRegistry,
    services: PartitionServices,
    (links, circles): (ReplicaLinks, Circles),
) -> Result<(ActorRef<ReconcilerMessage>, ractor::concurrency::JoinHandle<()>), SpawnErr> {
    let failed = |reason: &str| SpawnErr::StartupFailed(reason.into());
    let store: ActorRef<StoreMessage> =
        context.sibling("store").ok_or_else(|| failed("the store is not up"))?;
    let partitions: ActorRef<SupervisorMessage> =
        context.sibling("partitions").ok_or_else(|| failed("partitions are not up"))?;
    let supervisor: ActorRef<SupervisorMessage> =
        context.sibling("circles").ok_or_else(|| failed("circles are not up"))?;
    let timeout_ms = u64::try_from(STORE_TIMEOUT.as_millis()).unwrap_or(u64::MAX);
    let store: StoreHandle = call_t!(store, StoreMessage::GiveHandle, timeout_ms)
        .map_err(|error| SpawnErr::StartupFailed(error.into()))?;
    if let Some(opened) = &node.opened_store {
        opened.send_replace(Some(store.clone()));
    }
    let arguments = ReconcilerArguments {
        hub: node.pharaoh.hub().clone(),
        store_id: node.store,
        partitions,
        store,
        registry,
        services,
        replication: Some(ReplicationArguments { links, circles, supervisor }),
        vitals: context.vitals(),
    };
    Actor::spawn_linked(None, Reconciler, arguments, context.supervisor()).await
}
