//! The typed settings of a node.
//!
//! Both sections have keys for the name, data directory and addresses of a node. A node with both
//! roles reads them from `[pyramid]`, since it has only one name, directory, link listener and
//! HTTP port.

mod check;
mod security;
mod tier;

use super::kafka_listener::{KafkaListener, split_address};
use super::layers::SettingOrigin;
use super::{
    ConfigError, ConfigLayers, ConfigSection, ConfigSettingRow, ConfigValue, MachineShares,
    MergedConfig,
};
use pyralog_directory::{FeatureLevel, Roles};
use pyralog_durable::OutboundHosts;
use pyralog_model::ClusterId;
use pyralog_query::ConfigRow;
use security::SecuritySettings;
use std::net::Ipv6Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tier::TierSettings;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeSettings {
    /// Name of the node, if configured.
    pub name: Option<String>,
    /// Data directory.
    pub data_dir: PathBuf,
    /// Cluster that a new data directory belongs to.
    pub cluster: Option<ClusterId>,
    /// Listen address for other nodes: `pyramid.link_addr`, or `obelisk.listen_addr` without the
    /// Pyramid role.
    pub link_addr: String,
    pub http_addr: String,
    /// The host under which other nodes reach this one, if configured.
    pub advertised_host: Option<String>,
    /// Public host names under which HTTP clients may access the node.
    pub http_hosts: Vec<String>,
    /// Addresses of the Obelisks in order of preference. Empty if none are configured. The list
    /// may include this node.
    pub pharaoh_endpoints: Vec<String>,
    /// File with the cluster's secret, if configured.
    pub cookie_file: Option<PathBuf>,
    pub security: SecuritySettings,
    /// The highest feature level that the node advertises.
    pub feature_level: FeatureLevel,
    pub pyramid: Option<PyramidSettings>,
    pub obelisk: Option<ObeliskSettings>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PyramidSettings {
    pub shares: MachineShares,
    /// The folders of further disks.
    pub disks: Vec<PathBuf>,
    /// `None` if it follows from the machine.
    pub journals: Option<usize>,
    pub listen_addr: String,
    pub advertised: Option<(String, u16)>,
    pub kafka_listeners: Vec<KafkaListener>,
    pub rack: Option<String>,
    pub shards: u32,
    pub segment_bytes: u64,
    pub segment_cache_bytes: u64,
    pub segment_index_memory_bytes: u64,
    pub open_files_max: u64,
    pub message_bytes_max: u64,
    pub replication_factor: u64,
    /// 0 if it is not configured. The minimum of a log then depends on its number of replicas.
    pub min_in_sync_replicas: u64,
    pub election_timeout: Duration,
    pub heartbeat_interval: Duration,
    pub auto_create_logs: bool,
    pub partitions_default: u32,
    pub kafka_request_bytes_max: u64,
    pub kafka_memory_bytes: u64,
    pub kafka_connections_max: u64,
    pub kafka_connections_per_address_max: u64,
    pub producer_id_expiration: Duration,
    pub actor_idle_timeout: Duration,
    pub mirror_sources_dir: Option<PathBuf>,
    pub mirror_memory_bytes: u64,
    pub share_memory_bytes: u64,
    pub outbound_hosts: OutboundHosts,
    pub outbound_secrets_file: Option<PathBuf>,
    pub group_rebalance_delay: Duration,
    pub group_heartbeat_interval: Duration,
    pub group_session_timeout: Duration,
    pub group_offsets_retention: Duration,
    pub transaction_timeout_max: Duration,
    pub query_memory_bytes: u64,
    pub query_spill_bytes: u64,
    /// 0 keeps all queries on this node.
    pub query_distribution_records: u64,
    pub query_time_max: Duration,
    pub queries_max: u64,
    pub sql_addr: String,
    pub is_sql_addr_default: bool,
    pub registry_addr: Option<String>,
    pub column_files: bool,
    pub column_files_delay: Duration,
    pub idle_priority: bool,
    pub scrub_interval: Duration,
    /// `None` if it follows from the stored bytes.
    pub scrub_bytes_per_second: Option<u64>,
    pub compaction_bytes_per_second_max: u64,
    pub compaction_memory_bytes: u64,
    pub key_index_memory_bytes: u64,
    pub tier: TierSettings,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObeliskSettings {
    pub counter_file_bytes: u64,
    pub fsync_on_increment: bool,
    pub lease_term: Duration,
    pub election_timeout: Duration,
    pub heartbeat_interval: Duration,
}

impl NodeSettings {
    /// Reads and checks the settings of a node that is about to start, and logs warnings about them.
    /// Also returns the rows of `sys.config`.
    pub fn load(layers: &ConfigLayers) -> Result<(NodeSettings, Arc<[ConfigRow]>), ConfigError> {
        let configuration = layers.read()?;
        let settings = NodeSettings::of(&configuration, layers.roles);
        settings.check()?;
        settings.check_roles()?;
        settings.check_reach()?;
        for warning in settings.warnings() {
            tracing::warn!("{warning}");
        }
        for (row, reason) in configuration.ignored_settings(layers.roles) {
            let ConfigSettingRow { key, value, origin, .. } = row;
            let value = value.unwrap_or_default();
            tracing::warn!("{key} = {value} ({origin}) has no effect: {reason}");
        }
        let row =
            |ConfigSettingRow { key, value, origin, .. }| ConfigRow { key, value, source: origin };
        Ok((settings, configuration.check_rows().into_iter().map(row).collect()))
    }

    pub fn of(configuration: &MergedConfig, roles: Roles) -> NodeSettings {
        let own = SectionValues { configuration, section: ConfigSection::of(roles) };
        let link = ConfigSection::of(roles).link_key();
        NodeSettings {
            name: own.text("node_id"),
            data_dir: own.path("data_dir").expect("data_dir has a default"),
            cluster: own.text("cluster_id").and_then(|id| id.parse().ok()),
            link_addr: own.listen_address(link),
            http_addr: own.listen_address("http_addr"),
            advertised_host: own.text("advertised_host"),
            http_hosts: own.list("http_hosts"),
            pharaoh_endpoints: own.list("pharaoh_endpoints"),
            cookie_file: own.path("cookie_file"),
            security: SecuritySettings::of(&own, roles),
            feature_level: own
                .configured_number("feature_level_max")
                .and_then(|level| u16::try_from(level).ok())
                .map_or(FeatureLevel::LATEST, FeatureLevel)
                .min(FeatureLevel::LATEST),
            pyramid: roles.pyramid.then(|| PyramidSettings::of(&own.of(ConfigSection::Pyramid))),
            obelisk: roles.obelisk.then(|| ObeliskSettings::of(&own.of(ConfigSection::Obelisk))),
        }
    }

    pub fn roles(&self) -> Roles {
        Roles { obelisk: self.obelisk.is_some(), pyramid: self.pyramid.is_some() }
    }

    pub fn link_key(&self) -> &'static str {
        ConfigSection::of(self.roles()).link_key()
    }
}

impl PyramidSettings {
    fn of(keys: &SectionValues<'_>) -> PyramidSettings {
        let election_timeout = Duration::from_millis(keys.number("raft_election_timeout_ms"));
        let heartbeat_interval = Duration::from_millis(keys.number("raft_heartbeat_interval_ms"));
        PyramidSettings {
            shares: keys.configuration.machine().shares(),
            disks: keys.list("disks").into_iter().map(PathBuf::from).collect(),
            journals: keys.configured_number("journals").map(|count| count as usize),
            election_timeout,
            // The first releases accepted any interval and did not use it.
            heartbeat_interval: heartbeat_interval.min(election_timeout / 3),
            listen_addr: keys.listen_address("listen_addr"),
            advertised: keys.text("advertised_addr").as_deref().and_then(split_address),
            kafka_listeners: KafkaListener::parse_all(&keys.list("kafka_listeners"))
                .expect("the value was checked"),
            rack: keys.text("rack"),
            shards: u32::try_from(keys.number("shards")).expect("the table caps it"),
            segment_bytes: keys.number("segment_size"),
            segment_cache_bytes: keys.number("segment_cache_size"),
            segment_index_memory_bytes: keys.number("segment_index_memory"),
            open_files_max: keys.number("open_files"),
            message_bytes_max: keys.number("max_message_bytes"),
            replication_factor: keys.number("replication_factor"),
            min_in_sync_replicas: keys.configured_number("min_in_sync_replicas").unwrap_or(0),
            auto_create_logs: keys.switch("auto_create_logs"),
            partitions_default: u32::try_from(keys.number("default_partitions"))
                .expect("the table caps it"),
            kafka_request_bytes_max: keys.number("kafka_request_size_max"),
            kafka_memory_bytes: keys.number("kafka_memory"),
            kafka_connections_max: keys.number("kafka_connections_max"),
            kafka_connections_per_address_max: keys.number("kafka_connections_per_address_max"),
            producer_id_expiration: keys.duration("producer_id_expiration"),
            actor_idle_timeout: keys.duration("actor_idle_timeout"),
            mirror_sources_dir: keys.path("mirror_sources_dir"),
            mirror_memory_bytes: keys.number("mirror_memory"),
            share_memory_bytes: keys.number("share_memory"),
            outbound_hosts: OutboundHosts::parse(
                keys.list("outbound_hosts").iter().map(String::as_str),
            )
            .expect("the value was checked"),
            outbound_secrets_file: keys.path("outbound_secrets_file"),
            group_rebalance_delay: keys.duration("group_rebalance_delay"),
            group_heartbeat_interval: keys.duration("group_heartbeat_interval"),
            group_session_timeout: keys.duration("group_session_timeout"),
            group_offsets_retention: keys.duration("group_offsets_retention"),
            transaction_timeout_max: keys.duration("transaction_timeout_max"),
            query_memory_bytes: keys.number("query_memory"),
            query_spill_bytes: keys.number("query_spill_size"),
            query_distribution_records: keys.number("query_distribution_records"),
            query_time_max: keys.duration("query_time_max"),
            queries_max: keys.number("queries_max"),
            sql_addr: keys.listen_address("sql_addr"),
            is_sql_addr_default: keys.is_default("sql_addr"),
            registry_addr: keys.text("registry_addr"),
            column_files: keys.switch("column_files"),
            column_files_delay: keys.duration("column_files_delay"),
            idle_priority: keys.switch("idle_priority"),
            scrub_interval: keys.duration("scrub_interval"),
            scrub_bytes_per_second: keys.configured_number("scrub_rate"),
            compaction_bytes_per_second_max: keys.number("compaction_rate"),
            compaction_memory_bytes: keys.number("compaction_memory"),
            key_index_memory_bytes: keys.number("key_index_memory"),
            tier: TierSettings::of(keys),
        }
    }
}

impl ObeliskSettings {
    fn of(keys: &SectionValues<'_>) -> ObeliskSettings {
        ObeliskSettings {
            counter_file_bytes: keys.number("counter_file_size"),
            fsync_on_increment: keys.switch("fsync_on_increment"),
            lease_term: keys.duration("lease_term"),
            election_timeout: Duration::from_millis(keys.number("raft_election_timeout_ms")),
            heartbeat_interval: Duration::from_millis(keys.number("raft_heartbeat_interval_ms")),
        }
    }
}

impl ConfigSection {
    /// The section with name, data directory and addresses of a node with these roles.
    pub fn of(roles: Roles) -> ConfigSection {
        if roles.pyramid { ConfigSection::Pyramid } else { ConfigSection::Obelisk }
    }

    /// The key of the listen address for other nodes.
    pub fn link_key(self) -> &'static str {
        match self {
            ConfigSection::Pyramid => "link_addr",
            ConfigSection::Obelisk => "listen_addr",
        }
    }
}

/// The values of a section. The type of each key is fixed by the table, so a value of another type
/// is a programming error.
struct SectionValues<'a> {
    configuration: &'a MergedConfig,
    section: ConfigSection,
}

impl SectionValues<'_> {
    fn of(&self, section: ConfigSection) -> SectionValues<'_> {
        SectionValues { configuration: self.configuration, section }
    }

    fn value(&self, name: &str) -> &ConfigValue {
        &self.configuration.get(self.section, name).value
    }

    fn text(&self, name: &str) -> Option<String> {
        match self.value(name) {
            ConfigValue::Text(text) => Some(text.clone()),
            _ => None,
        }
    }

    fn is_default(&self, name: &str) -> bool {
        self.configuration.get(self.section, name).origin == SettingOrigin::Default
    }

    /// The key `host` replaces the host of a default.
    fn listen_address(&self, name: &str) -> String {
        let address = self.text(name).unwrap_or_default();
        match (self.text("host").filter(|_| self.is_default(name)), address.rsplit_once(':')) {
            (Some(host), Some((_, port))) if host.parse::<Ipv6Addr>().is_ok() => {
                format!("[{host}]:{port}")
            }
            (Some(host), Some((_, port))) => format!("{host}:{port}"),
            _ => address,
        }
    }

    fn path(&self, name: &str) -> Option<PathBuf> {
        match self.value(name) {
            ConfigValue::Path(path) => Some(path.clone()),
            _ => None,
        }
    }

    fn list(&self, name: &str) -> Vec<String> {
        match self.value(name) {
            ConfigValue::List(items) => items.clone(),
            _ => Vec::new(),
        }
    }

    fn switch(&self, name: &str) -> bool {
        matches!(self.value(name), ConfigValue::Switch(true))
    }

    fn number(&self, name: &str) -> u64 {
        match self.value(name) {
            ConfigValue::Count(number) | ConfigValue::Bytes(number) => *number,
            other => unreachable!("{name} is a number with a default, not {other:?}"),
        }
    }

    /// `None` if the key has its default, or no value.
    fn configured_number(&self, name: &str) -> Option<u64> {
        let setting = self.configuration.get(self.section, name);
        match setting.value {
            ConfigValue::Count(number) | ConfigValue::Bytes(number)
                if setting.origin != SettingOrigin::Default =>
            {
                Some(number)
            }
            _ => None,
        }
    }

    fn duration(&self, name: &str) -> Duration {
        match self.value(name) {
            ConfigValue::Duration(time) => *time,
            other => unreachable!("{name} is a time with a default, not {other:?}"),
        }
    }
}

#[cfg(test)]
#[path = "settings/tests.rs"]
mod tests;
