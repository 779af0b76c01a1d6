//! Turns the settings and sockets of a node into the arguments of `supervisors/trees`.

mod running;

pub use running::{NodeExit, RunningNode};

use crate::Simulation;
use crate::config::{NodeSettings, PyramidSettings};
use crate::credentials::NodeCredentials;
use crate::listeners::Listeners;
use pyralog_backup::TierOptions;
use pyralog_cluster::{LinkIdentity, LinkSettings, Links};
use pyralog_consensus::ElectionTiming;
use pyralog_counter::ArenaOptions;
use pyralog_datadir::{DataDirectory, host_name};
use pyralog_directory::{FeatureLevel, NodeEntry, Roles};
use pyralog_env::{Clock, Disk, Entropy};
use pyralog_groups::{GroupSettings, TransactionSettings};
use pyralog_http::{NodeInfo, Readiness};
use pyralog_kafka::{KafkaSettings, NamedListener};
use pyralog_log::{LogOptions, SegmentCache};
use pyralog_model::{BootNumber, LogSettings, NodeName, StartToken};
use pyralog_partition::{CleanupOptions, KeyIndexSettings, SMALL_CLUSTER_PYRAMIDS};
use pyralog_pharaoh::NodeStart;
use pyralog_query::{ColumnFileSettings, ConfigRow, QuerySettings};
use pyralog_shen::ShenSettings;
use pyralog_text::failure::Failure;
use pyralog_trees::{LocalObeliskSettings, NodeArguments, NodeInternals, PyramidArguments};
use rustix::process::{Resource, getrlimit};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Maximum number of partitions of one log, to limit the damage of a typing error.
const PARTITIONS_PER_LOG_MAX: u32 = 10_000;
/// Maximum number of partitions of a node. Each one needs an actor and a segment.
const PARTITIONS_MAX: u32 = 20_000;

/// Everything that a node needs to start.
pub struct NodeStartOptions<'a> {
    pub settings: &'a NodeSettings,
    /// The settings as rows, for `sys.config`.
    pub config: Arc<[ConfigRow]>,
    pub data_directory: &'a DataDirectory,
    /// The bound sockets.
    pub listeners: &'a Listeners,
    pub credentials: NodeCredentials,
    pub earlier_tokens: Vec<StartToken>,
    pub token: StartToken,
    /// The data directory was restored from a backup, and the original is lost.
    pub restored: bool,
    pub disk: Arc<dyn Disk>,
    pub clock: Arc<dyn Clock>,
    /// Source of random numbers.
    pub entropy: Arc<dyn Entropy>,
    /// Readiness of the node. The caller updates it.
    pub readiness: watch::Receiver<Readiness>,
    /// Allow fault injection.
    pub debug_faults: bool,
    pub simulation: Option<Arc<dyn Simulation>>,
}

/// Starts the supervision tree. Returns when all listeners accept connections.
pub async fn start_node(options: NodeStartOptions<'_>) -> Result<RunningNode, Failure> {
    let tier = options.settings.pyramid.as_ref().map_or(Ok(None), |pyramid| pyramid.tier.open())?;
    let (mut arguments, mut internals) = (node_arguments(&options, tier), NodeInternals::default());
    if let Some(simulation) = &options.simulation {
        simulation.adjust(&mut arguments, &mut internals);
    }
    let was_clean = options.data_directory.was_clean();
    RunningNode::start(arguments, internals, options.restored, was_clean).await
}

fn node_arguments(options: &NodeStartOptions<'_>, tier: Option<TierOptions>) -> NodeArguments {
    let (settings, data) = (options.settings, options.data_directory);
    let node = data.node();
    let roles = settings.roles();
    let NodeCredentials { trust, access } = &options.credentials;
    let links = LinkSettings {
        identity: LinkIdentity {
            cluster: node.cluster,
            node: node.number,
            store: data.store(),
            boot: boot_on_links(options),
            roles,
        },
        cookie: trust.cookie(),
        clock: Arc::clone(&options.clock),
        entropy: Arc::clone(&options.entropy),
    };
    let links = match &options.simulation {
        Some(simulation) => {
            Links::simulated(links, simulation.network(options.listeners.link_address()))
        }
        None => Links::new(links),
    };
    // A simulated network carries no TLS.
    let links = links.with_tls(trust.clone(), access.is_secure && options.simulation.is_none());
    NodeArguments {
        disk: Arc::clone(&options.disk),
        clock: Arc::clone(&options.clock),
        entropy: Arc::clone(&options.entropy),
        data_dir: data.path().to_owned(),
        store: data.store(),
        cluster: node.cluster,
        name: NodeName(node.name.clone()),
        registration: NodeStart {
            name: NodeName(node.name.clone()),
            store: data.store(),
            roles,
            presented: options.earlier_tokens.clone(),
            next: options.token,
            advertised: advertised_addresses(options),
        },
        links,
        access: access.clone(),
        link_listener: Arc::clone(&options.listeners.link),
        pharaoh_endpoints: settings.pharaoh_endpoints.clone(),
        obelisk: settings.obelisk.as_ref().map(|obelisk| LocalObeliskSettings {
            endpoint: reachable_address(settings, options.listeners.link_address()),
            timing: ElectionTiming {
                election_timeout: obelisk.election_timeout,
                heartbeat_interval: obelisk.heartbeat_interval,
            },
            arena: ArenaOptions {
                file_bytes: obelisk.counter_file_bytes,
                fsync_on_increment: obelisk.fsync_on_increment,
                ..ArenaOptions::default()
            },
            lease_term: obelisk.lease_term,
        }),
        pyramid: settings.pyramid.as_ref().map(|pyramid| pyramid_arguments(options, pyramid, tier)),
        http_listener: Arc::clone(&options.listeners.http),
        registry_listener: options.listeners.registry.clone(),
        node_info: NodeInfo {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            name: node.name.clone(),
            role: role_text(roles),
            store: data.store(),
            boot: data.boot(),
            data_dir: data.path().to_owned(),
            kafka_address: options.listeners.kafka_address(),
            sql_address: options.listeners.sql_address(),
            link_address: Some(options.listeners.link_address()),
            http_address: options.listeners.http_address(),
            http_hosts: http_hosts(settings),
            started: options.clock.monotonic(),
        },
        readiness: options.readiness.clone(),
        debug_faults: options.debug_faults,
    }
}

/// The public host names of the node: from its settings, and that of the machine.
fn http_hosts(settings: &NodeSettings) -> Vec<String> {
    let advertised = settings.pyramid.as_ref().and_then(|pyramid| pyramid.advertised.clone());
    let advertised = advertised.map(|(host, _)| host);
    let listening = settings.http_addr.rsplit_once(':').map(|(host, _)| host.to_owned());
    let own = [advertised, settings.advertised_host.clone(), listening, Some(host_name())]
        .into_iter()
        .flatten();
    // Addresses and names without a dot are always allowed. Adding them to this list would also
    // allow web pages of other servers on this machine.
    let is_public = |name: &String| name.contains('.') && name.parse::<IpAddr>().is_err();
    let own = own.chain(settings.security.tls_names.iter().cloned());
    settings.http_hosts.iter().cloned().chain(own.filter(is_public)).collect()
}

/// The boot number that other nodes see. A copy of the data directory has the same boot numbers.
/// Random bits distinguish the two, so that both can connect, and the Obelisk can reject the copy.
fn boot_on_links(options: &NodeStartOptions<'_>) -> BootNumber {
    let random = options.entropy.next_u64() >> 32;
    BootNumber(options.data_directory.boot().0 << 32 | random)
}

fn pyramid_arguments(
    options: &NodeStartOptions<'_>,
    pyramid: &PyramidSettings,
    tier: Option<TierOptions>,
) -> PyramidArguments {
    if pyramid.idle_priority {
        pyralog_disk::keep_background_threads_idle();
    }
    let log_settings = LogSettings {
        segment_bytes: pyramid.segment_bytes,
        max_message_bytes: u32::try_from(pyramid.message_bytes_max).unwrap_or(u32::MAX),
        min_in_sync_replicas: u8::try_from(pyramid.min_in_sync_replicas).unwrap_or(u8::MAX),
        ..LogSettings::default()
    };
    PyramidArguments {
        further_journals: options.data_directory.further_journals(),
        intact_since: BootNumber(options.data_directory.node().intact_since.0 << 32),
        log_options: LogOptions {
            segment_bytes: pyramid.segment_bytes,
            segment_cache: Arc::new(
                SegmentCache::new(pyramid.segment_cache_bytes).with_index_bytes_max(
                    usize::try_from(pyramid.segment_index_memory_bytes).unwrap_or(usize::MAX),
                ),
            ),
            reader_threads: pyramid.shares.reader_threads,
            open_files_max: open_files_max(pyramid.open_files_max),
            scrub_interval: pyramid.scrub_interval,
            scrub_bytes_per_second: pyramid.scrub_bytes_per_second,
            write_threads: pyramid.shares.write_threads,
            needs_all_wal_files: !options.data_directory.was_clean() && !options.restored,
            ..LogOptions::default()
        },
        cleanup_options: CleanupOptions {
            bytes_per_second_max: pyramid.compaction_bytes_per_second_max,
            key_bytes_max: usize::try_from(pyramid.compaction_memory_bytes).unwrap_or(usize::MAX),
            ..CleanupOptions::default()
        },
        // Seed of new indexes. Existing indexes keep their seed.
        key_index_settings: KeyIndexSettings {
            hash_seed: options.entropy.next_u64(),
            memory_bytes: pyramid.key_index_memory_bytes,
            threads: pyramid.shares.write_threads,
        },
        shen_settings: ShenSettings {
            default_partitions: pyramid.partitions_default,
            partitions_per_log_max: PARTITIONS_PER_LOG_MAX,
            shards: pyramid.shards,
            partitions_max: PARTITIONS_MAX,
            replication_factor: u16::try_from(pyramid.replication_factor).unwrap_or(u16::MAX),
            log_settings,
        },
        producer_id_expiration: pyramid.producer_id_expiration,
        program_threads: pyramid.shares.runtime_threads,
        actor_idle_timeout: pyramid.actor_idle_timeout,
        mirror_sources_dir: pyramid.mirror_sources_dir.clone(),
        mirror_memory_bytes: pyramid.mirror_memory_bytes,
        share_memory_bytes: pyramid.share_memory_bytes,
        outbound: Arc::new(pyralog_durable::HttpClient::new(
            pyramid.outbound_hosts.clone(),
            pyramid.outbound_secrets_file.clone(),
        )),
        group_settings: GroupSettings {
            initial_rebalance_delay: pyramid.group_rebalance_delay,
            consumer_heartbeat_interval: pyramid.group_heartbeat_interval,
            consumer_session_timeout: pyramid.group_session_timeout,
            offsets_retention: pyramid.group_offsets_retention,
            transactions: TransactionSettings {
                timeout_max: pyramid.transaction_timeout_max,
                ..Default::default()
            },
            ..GroupSettings::default()
        },
        column_file_settings: column_file_settings(pyramid, tier.as_ref()),
        sql_listener: options.listeners.sql.clone(),
        tier,
        small_cluster_pyramids: SMALL_CLUSTER_PYRAMIDS,
        query_settings: query_settings(pyramid, options.data_directory.path()),
        timing: ElectionTiming {
            election_timeout: pyramid.election_timeout,
            heartbeat_interval: pyramid.heartbeat_interval,
        },
        config: Arc::clone(&options.config),
        kafka_listeners: Arc::clone(
            options.listeners.kafka.as_ref().expect("a Pyramid has Kafka sockets"),
        ),
        kafka_settings: KafkaSettings {
            auto_create_logs: pyramid.auto_create_logs,
            advertised: pyramid.advertised.clone(),
            named_listeners: options.listeners.named_kafka.clone(),
            request_bytes_max: usize::try_from(pyramid.kafka_request_bytes_max)
                .unwrap_or(usize::MAX),
            connections_max: open_files_max(pyramid.kafka_connections_max),
            connections_per_address_max: open_files_max(pyramid.kafka_connections_per_address_max),
            global_bytes_max: usize::try_from(pyramid.kafka_memory_bytes).unwrap_or(usize::MAX),
            threads_max: pyramid.shares.connection_threads,
            decompressions_max: pyramid.shares.runtime_threads,
            ..KafkaSettings::default()
        },
    }
}

/// Segments may use half of the process's open files, and Kafka connections the other half.
fn open_files_max(configured: u64) -> usize {
    let allowed = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(configured.min(allowed / 2)).unwrap_or(usize::MAX)
}

fn column_file_settings(
    pyramid: &PyramidSettings,
    tier: Option<&TierOptions>,
) -> ColumnFileSettings {
    let defaults = ColumnFileSettings::default();
    ColumnFileSettings {
        is_enabled: pyramid.column_files,
        delay: pyramid.column_files_delay,
        delete_delay: tier
            .map_or(Duration::MAX, |tier| tier.delete_delay)
            .min(defaults.delete_delay),
        ..defaults
    }
}

fn query_settings(pyramid: &PyramidSettings, data_dir: &Path) -> QuerySettings {
    let memory_bytes_max = usize::try_from(pyramid.query_memory_bytes).unwrap_or(usize::MAX);
    let running_max = usize::try_from(pyramid.queries_max).unwrap_or(usize::MAX);
    QuerySettings {
        memory_bytes_max,
        memory_bytes_per_query_max: memory_bytes_max / 2,
        time_max: pyramid.query_time_max,
        running_max,
        threads: Some(pyramid.shares.runtime_threads),
        waiting_max: 8 * running_max,
        distribution_records_min: Some(pyramid.query_distribution_records)
            .filter(|records| *records > 0),
        spill_folder: Some(data_dir.join("pyramid").join("spill")),
        spill_bytes_max: pyramid.query_spill_bytes,
    }
}

/// The addresses at which other nodes and clients can reach this node, by protocol, and what the
/// cluster checks before it accepts the node.
fn advertised_addresses(options: &NodeStartOptions<'_>) -> BTreeMap<String, String> {
    let listeners = options.listeners;
    let reachable = |address| reachable_address(options.settings, address);
    let kafka = match options.settings.pyramid.as_ref().and_then(|p| p.advertised.as_ref()) {
        Some((host, port)) => Some(format!("{host}:{port}")),
        None => listeners.kafka_address().map(reachable),
    };
    let mut addresses = BTreeMap::from([
        ("http".to_owned(), reachable(listeners.http_address())),
        ("link".to_owned(), reachable(listeners.link_address())),
    ]);
    addresses.extend(kafka.map(|address| (NodeEntry::kafka_key(None), address)));
    for NamedListener { name, advertised: (host, port), .. } in &listeners.named_kafka {
        addresses.insert(NodeEntry::kafka_key(Some(name)), format!("{host}:{port}"));
    }
    let rack = options.settings.pyramid.as_ref().and_then(|pyramid| pyramid.rack.clone());
    addresses.extend(rack.map(|rack| (NodeEntry::RACK_KEY.to_owned(), rack)));
    let (capability, version) = pyralog_durable::ACTORS_CAPABILITY;
    addresses.insert(capability.to_owned(), version.to_owned());
    addresses.insert(FeatureLevel::KEY.to_owned(), options.settings.feature_level.to_string());
    if options.credentials.access.is_secure {
        addresses.insert(NodeEntry::SECURE_KEY.to_owned(), "1".to_owned());
    } else if options.credentials.access.is_secure_with_rules {
        addresses.insert(NodeEntry::SECURE_WITH_RULES_KEY.to_owned(), "1".to_owned());
    }
    let number = options.data_directory.node().number;
    addresses.extend(number.map(|number| (NodeEntry::NUMBER_KEY.to_owned(), number.0.to_string())));
    addresses
}

/// The address at which other machines can reach a listener.
fn reachable_address(settings: &NodeSettings, address: SocketAddr) -> String {
    match &settings.advertised_host {
        Some(host) => format!("{host}:{}", address.port()),
        None if address.ip().is_unspecified() => format!("{}:{}", host_name(), address.port()),
        None => address.to_string(),
    }
}

/// Formats roles as `obelisk,pyramid`.
pub fn role_text(roles: Roles) -> String {
    let role_names = [(roles.obelisk, "obelisk"), (roles.pyramid, "pyramid")];
    role_names.iter().filter(|(is, _)| *is).map(|(_, word)| *word).collect::<Vec<_>>().join(",")
}
