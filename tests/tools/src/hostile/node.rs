//! Starts the node that is fuzzed.

use crate::hostile::{CLUSTER, COOKIE};
use anyhow::{Context, Result};
use pyralog_cluster::{Cookie, LinkIdentity, LinkSettings, Links};
use pyralog_consensus::ElectionTiming;
use pyralog_counter::ArenaOptions;
use pyralog_directory::Roles;
use pyralog_env::{Clock, RealClock, RealDisk, RealEntropy};
use pyralog_groups::{GROUPS_LOG, GroupSettings};
use pyralog_http::{NodeInfo, Readiness};
use pyralog_kafka::KafkaSettings;
use pyralog_log::LogOptions;
use pyralog_model::{ApiError, BootNumber, ClusterId, LogSettings, NodeName, StartToken, StoreId};
use pyralog_pharaoh::NodeStart;
use pyralog_query::QuerySettings;
use pyralog_shen::{Shen, ShenSettings};
use pyralog_trees::{LocalObeliskSettings, NodeArguments, NodeTree, PyramidArguments, start_node};
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Starts a node in this process. Returns after it has joined its own cluster.
pub async fn start(folder: &Path, sockets: &Sockets) -> Result<NodeTree> {
    let clock = Arc::new(RealClock::new());
    let (_, readiness) = tokio::sync::watch::channel(Readiness::Ready);
    let entropy = Arc::new(RealEntropy);
    let (store, boot, name) = (StoreId(1 << 64), BootNumber(1), NodeName("hostile".into()));
    let identity = LinkIdentity {
        cluster: Some(ClusterId(CLUSTER)),
        node: None,
        store,
        boot,
        roles: Roles::BOTH,
    };
    let arguments = NodeArguments {
        access: Default::default(),
        node_info: NodeInfo {
            version: "hostile".into(),
            name: name.0.clone(),
            role: "obelisk,pyramid".into(),
            store,
            boot,
            data_dir: folder.to_owned(),
            kafka_address: Some(sockets.kafka.local_addr()?),
            link_address: Some(sockets.link.local_addr()?),
            sql_address: None,
            http_address: sockets.http.local_addr()?,
            http_hosts: Vec::new(),
            started: clock.monotonic(),
        },
        links: Links::new(LinkSettings {
            identity,
            cookie: Cookie::from_bytes(COOKIE),
            clock: clock.clone(),
            entropy: entropy.clone(),
        }),
        link_listener: sockets.link.clone(),
        pharaoh_endpoints: Vec::new(),
        disk: Arc::new(RealDisk),
        clock,
        entropy,
        data_dir: folder.to_owned(),
        store,
        cluster: Some(ClusterId(CLUSTER)),
        registration: NodeStart {
            name: name.clone(),
            store,
            roles: Roles::BOTH,
            presented: Vec::new(),
            next: StartToken(1),
            advertised: BTreeMap::new(),
        },
        name,
        obelisk: Some(LocalObeliskSettings {
            arena: ArenaOptions::default(),
            lease_term: Duration::from_secs(600),
            endpoint: sockets.link.local_addr()?.to_string(),
            timing: ElectionTiming {
                election_timeout: Duration::from_millis(100),
                heartbeat_interval: Duration::from_millis(30),
            },
        }),
        pyramid: Some(PyramidArguments {
            further_journals: Vec::new(),
            intact_since: Default::default(),
            small_cluster_pyramids: 1,
            tier: None,
            mirror_sources_dir: None,
            mirror_memory_bytes: 1 << 20,
            share_memory_bytes: 1 << 20,
            timing: ElectionTiming {
                election_timeout: Duration::from_millis(300),
                heartbeat_interval: Duration::from_millis(100),
            },
            log_options: LogOptions::default(),
            cleanup_options: Default::default(),
            key_index_settings: Default::default(),
            shen_settings: ShenSettings {
                default_partitions: 1,
                partitions_per_log_max: 8,
                shards: pyralog_shen::SHARDS_DEFAULT,
                partitions_max: 64,
                replication_factor: 1,
                log_settings: LogSettings::default(),
            },
            producer_id_expiration: Duration::from_secs(3600),
            program_threads: 1,
            actor_idle_timeout: Duration::from_secs(60),
            outbound: Arc::new(pyralog_durable::HttpClient::default()),
            // Mutated requests can make a group wait for members, so these times are short.
            group_settings: GroupSettings {
                initial_rebalance_delay: Duration::ZERO,
                session_timeout_min: Duration::from_millis(1),
                session_timeout_max: Duration::from_millis(100),
                new_member_timeout: Duration::from_millis(100),
                ..GroupSettings::default()
            },
            query_settings: QuerySettings::default(),
            column_file_settings: Default::default(),
            sql_listener: None,
            config: Arc::default(),
            kafka_listeners: Arc::from([sockets.kafka.try_clone()?]),
            // Logs that mutations create by accident would use memory.
            kafka_settings: KafkaSettings { auto_create_logs: false, ..KafkaSettings::default() },
        }),
        http_listener: sockets.http.clone(),
        registry_listener: None,
        readiness,
        debug_faults: false,
    };
    let start = arguments.registration.clone();
    let node = start_node(arguments)
        .await
        .map_err(|error| anyhow::anyhow!("the node cannot start: {error}"))?;
    node.pharaoh.join(start).await?;
    let shen = node.shen.as_ref().context("a Pyramid")?;
    shen.view().wait_until_joined().await;
    // The first request for a coordinator creates this log, which would count as memory of that
    // connection. The partitions can take longer than the call waits on a busy machine.
    let mut made = create_groups(shen).await;
    for _ in 0..10 {
        if made.is_ok() {
            break;
        }
        made = create_groups(shen).await;
    }
    made?;
    Ok(node)
}

async fn create_groups(shen: &Shen) -> Result<(), ApiError> {
    let groups = GROUPS_LOG.parse().expect("a valid name");
    let shen = shen.for_cluster();
    shen.admin()
        .create_internal_log(groups, pyralog_shen::SHARDS_DEFAULT, LogSettings::default())
        .await
        .map(|_| ())
}

/// The listeners of the node.
pub struct Sockets {
    pub kafka: Arc<TcpListener>,
    pub http: Arc<TcpListener>,
    pub link: Arc<TcpListener>,
}

impl Sockets {
    /// Binds loopback sockets on free ports.
    pub fn bind() -> Result<Sockets> {
        let bind = || -> Result<Arc<TcpListener>> {
            let listener = TcpListener::bind("127.0.0.1:0")?;
            listener.set_nonblocking(true)?;
            Ok(Arc::new(listener))
        };
        Ok(Sockets { kafka: bind()?, http: bind()?, link: bind()? })
    }
}
