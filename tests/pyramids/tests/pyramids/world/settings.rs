//! The arguments of a node. Timeouts and replication have the product's defaults. Files are tiny and
//! cleanup is frequent, so that a short run seals, compacts and removes many segments.

use super::process::ProcessStart;
use super::service::EchoService;
use super::{BucketClient, Network, UploadShape};
use crate::mirror::sources_folder;
use pyralog_backup::TierOptions;
use pyralog_bucket::Bucket;
use pyralog_cluster::{Cookie, LinkIdentity, LinkSettings, Links};
use pyralog_consensus::ElectionTiming;
use pyralog_counter::ArenaOptions;
use pyralog_directory::{FeatureLevel, NodeEntry, Roles};
use pyralog_env::sim::SimEntropy;
use pyralog_env::{Clock, Entropy, RealClock};
use pyralog_groups::GroupSettings;
use pyralog_http::{NodeInfo, Readiness};
use pyralog_kafka::KafkaSettings;
use pyralog_log::LogOptions;
use pyralog_model::{BootNumber, ClusterId, LogSettings, NodeName};
use pyralog_partition::{CleanupOptions, KeyIndexSettings};
use pyralog_pharaoh::NodeStart;
use pyralog_query::{ColumnFileSettings, QuerySettings};
use pyralog_shen::ShenSettings;
use pyralog_trees::{LocalObeliskSettings, NodeArguments, PyramidArguments};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

pub const DATA_DIRECTORY: &str = "/data";
pub const OBELISK_HOST: usize = 0;
pub const SEGMENT_BYTES: u64 = 1_024;

const TIMING: ElectionTiming = ElectionTiming {
    election_timeout: Duration::from_millis(300),
    heartbeat_interval: Duration::from_millis(100),
};

/// What all nodes of a cluster have in common.
#[derive(Debug, Clone, Copy)]
pub struct ClusterSetup {
    pub id: ClusterId,
    /// The nodes create no log before another cluster is restored into this one.
    pub awaits_restore: bool,
    pub hosts_actors: bool,
}

fn link_address(host: usize) -> SocketAddr {
    SocketAddr::from(([127, 0, 1, host as u8], 7070))
}

/// The number of each host is the last part of its address.
pub fn start_network(seed: u64) -> Network {
    let network = Network::start(seed);
    (0..Network::HOSTS_MAX).for_each(|host| assert_eq!(network.host_at(link_address(host)), host));
    network
}

/// A socket for the clients of the run.
pub fn client_listener() -> TcpListener {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    listener.set_nonblocking(true).expect("it is a socket");
    listener
}

pub fn node_arguments(
    start: &ProcessStart,
    kafka: TcpListener,
    http: TcpListener,
) -> NodeArguments {
    // The scheduler simulates the time of the system.
    let clock: Arc<dyn Clock> = Arc::new(RealClock::new());
    let entropy: Arc<dyn Entropy> = Arc::new(SimEntropy::new(start.seed));
    let file = start.file.lock().unwrap().clone();
    let is_obelisk = start.host == OBELISK_HOST;
    let roles = Roles { obelisk: is_obelisk, pyramid: !is_obelisk };
    let identity = LinkIdentity {
        cluster: file.cluster,
        node: file.number,
        store: file.store,
        boot: BootNumber(file.boot << 32 | entropy.next_u64() >> 32),
        roles,
    };
    let cookie = Cookie::from_bytes([7; 32]);
    let links = LinkSettings { identity, cookie, clock: clock.clone(), entropy: entropy.clone() };
    let address = link_address(start.host).to_string();
    let (capability, version) = pyralog_durable::ACTORS_CAPABILITY;
    let mut advertised = BTreeMap::from([
        ("link".to_owned(), address.clone()),
        // Clients get the real port from the fixture, so that it does not influence the run.
        ("kafka".to_owned(), address.clone()),
        (capability.to_owned(), version.to_owned()),
        (FeatureLevel::KEY.to_owned(), FeatureLevel::LATEST.to_string()),
    ]);
    advertised
        .extend(file.number.map(|number| (NodeEntry::NUMBER_KEY.to_owned(), number.0.to_string())));
    let (name, http) = (NodeName(start.name.clone()), Arc::new(http));
    NodeArguments {
        access: Default::default(),
        disk: Arc::new(start.disk.clone()),
        data_dir: DATA_DIRECTORY.into(),
        store: file.store,
        cluster: file.cluster,
        name: name.clone(),
        registration: NodeStart {
            name,
            store: file.store,
            roles,
            presented: start.earlier_tokens.clone(),
            next: start.token,
            advertised,
        },
        links: Links::simulated(links, start.network.clone()),
        // Simulated links do not use it.
        link_listener: http.clone(),
        pharaoh_endpoints: match is_obelisk {
            true => Vec::new(),
            false => vec![link_address(OBELISK_HOST).to_string()],
        },
        obelisk: is_obelisk.then(|| LocalObeliskSettings {
            arena: ArenaOptions::default(),
            lease_term: Duration::from_secs(600),
            endpoint: address,
            timing: TIMING,
        }),
        pyramid: (!is_obelisk).then(|| pyramid_arguments(start, &*entropy, kafka)),
        node_info: NodeInfo {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            name: start.name.clone(),
            role: if is_obelisk { "obelisk" } else { "pyramid" }.to_owned(),
            store: file.store,
            boot: BootNumber(file.boot),
            data_dir: DATA_DIRECTORY.into(),
            kafka_address: None,
            sql_address: None,
            link_address: None,
            http_address: http.local_addr().expect("it is bound"),
            http_hosts: Vec::new(),
            started: clock.monotonic(),
        },
        http_listener: http,
        registry_listener: None,
        readiness: watch::channel(Readiness::Starting).1,
        debug_faults: false,
        clock,
        entropy,
    }
}

fn tier_options(client: BucketClient) -> TierOptions {
    let UploadShape { interval, delete_delay, object_bytes } = client.shape;
    let bucket = Bucket::new(Arc::new(client), "sim://bucket").expect("threads start");
    TierOptions {
        object_bytes,
        block_bytes: 600,
        small_objects_max: 3,
        page_objects: 2,
        ..TierOptions::new(bucket, interval, delete_delay, 64 << 20)
    }
}

fn pyramid_arguments(
    start: &ProcessStart,
    entropy: &dyn Entropy,
    kafka: TcpListener,
) -> PyramidArguments {
    let file = start.file.lock().unwrap().clone();
    PyramidArguments {
        further_journals: file.further_journals,
        intact_since: BootNumber(file.intact_since << 32),
        log_options: LogOptions {
            wal_file_bytes: 64 << 10,
            needs_all_wal_files: true,
            direct_write_bytes_min: [600, 16 << 10][entropy.next_u64() as usize % 2],
            write_behind_bytes: 512,
            segment_bytes: SEGMENT_BYTES,
            scrub_interval: Duration::from_secs(3),
            ..LogOptions::default()
        },
        cleanup_options: CleanupOptions {
            interval: Duration::from_millis(400),
            key_bytes_max: 64 << 10,
            ..CleanupOptions::default()
        },
        key_index_settings: KeyIndexSettings {
            hash_seed: entropy.next_u64(),
            ..Default::default()
        },
        shen_settings: ShenSettings {
            default_partitions: 1,
            partitions_per_log_max: 100,
            shards: pyralog_shen::SHARDS_DEFAULT,
            partitions_max: 1_000,
            replication_factor: 3,
            log_settings: LogSettings { segment_bytes: SEGMENT_BYTES, ..LogSettings::default() },
        },
        producer_id_expiration: Duration::from_secs(24 * 3_600),
        program_threads: 1,
        // An idle actor is loaded from its log again.
        actor_idle_timeout: Duration::from_millis(700),
        outbound: Arc::new(EchoService::new(SimEntropy::new(entropy.next_u64()))),
        group_settings: GroupSettings {
            consumer_session_timeout: Duration::from_secs(1_800),
            ..GroupSettings::default()
        },
        query_settings: QuerySettings {
            threads: Some(1),
            distribution_records_min: Some(4),
            ..QuerySettings::default()
        },
        column_file_settings: ColumnFileSettings {
            is_enabled: true,
            delay: Duration::from_millis(400),
            delete_delay: Duration::from_secs(2),
            offsets_min: 2,
            offsets_max: 32,
        },
        sql_listener: None,
        config: Arc::new([]),
        timing: TIMING,
        // The runs have too few nodes for the usual limit.
        small_cluster_pyramids: 4,
        mirror_sources_dir: Some(sources_folder(std::process::id())),
        mirror_memory_bytes: 1 << 20,
        share_memory_bytes: 1 << 20,
        kafka_listeners: Arc::new([kafka]),
        tier: start.bucket.clone().map(tier_options),
        kafka_settings: KafkaSettings {
            auto_create_logs: false,
            // Also the number of streams to each other node.
            threads_max: [1, 1, 2, 4][entropy.next_u64() as usize % 4],
            ..KafkaSettings::default()
        },
    }
}
