//! Validates settings that depend on each other, on the roles, or on the network.

use super::{NodeSettings, ObeliskSettings, PyramidSettings};
use crate::config::{ConfigError, ErrorLocation};
use pyralog_directory::FeatureLevel;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::ops::RangeInclusive;
use std::time::Duration;

/// Minimum size of the counter file: one memory-mapped window.
const COUNTER_FILE_BYTES_MIN: u64 = 16_000_000;
/// Maximum size of the counter file, beyond the limits of common file systems.
const COUNTER_FILE_BYTES_MAX: u64 = 8_000_000_000_000_000;

/// Leases are renewed after half of their term.
const LEASE_TERM_MIN: Duration = Duration::from_secs(2);
const LEASE_TERM_MAX: Duration = Duration::from_secs(3600);

/// A Kafka request must be able to contain the largest batch that a log can allow.
const KAFKA_REQUEST_BYTES_MIN: u64 = 17 << 20;
/// The size of a Kafka request is a signed 32-bit integer.
const KAFKA_REQUEST_BYTES_MAX: u64 = i32::MAX as u64;
const KAFKA_MEMORY_BYTES: RangeInclusive<u64> = 32 << 20..=1 << 40;

/// Minimum rate of compaction in bytes per second.
const COMPACTION_RATE_MIN: u64 = 1 << 20;
const KEY_INDEX_MEMORY_MIN: u64 = 1 << 20;
const QUERY_MEMORY_BYTES_MIN: u64 = 16 << 20;

/// The longest text that a node can advertise.
const RACK_BYTES_MAX: usize = 255;

/// Default rebalance timeout of Kafka clients.
const GROUP_REBALANCE_DELAY_MAX: Duration = Duration::from_secs(300);
const GROUP_HEARTBEAT_INTERVAL_MIN: Duration = Duration::from_millis(100);
const GROUP_SESSION_TIMEOUT_MAX: Duration = Duration::from_secs(1_800);

impl NodeSettings {
    /// Checks bounds and dependencies between keys.
    pub fn check(&self) -> Result<(), ConfigError> {
        self.security.check()?;
        if let Some(pyramid) = &self.pyramid {
            pyramid.check()?;
            pyramid.tier.check()?;
            require(
                self.feature_level >= FeatureLevel::JOURNALS
                    || pyramid.disks.is_empty() && pyramid.journals.is_none_or(|count| count == 1),
                format!("disks and journals need feature level {}", FeatureLevel::JOURNALS),
                "remove them or feature_level_max: earlier releases cannot open a node with several journals",
            )?;
            require(
                pyramid.mirror_memory_bytes >= 1 << 20,
                "mirror_memory is less than 1MiB".to_owned(),
                "the default is 128MiB",
            )?;
            require(
                pyramid.share_memory_bytes >= 1 << 20,
                "share_memory is less than 1MiB".to_owned(),
                "the default is 128MiB",
            )?;
            if let Some(path) = &pyramid.outbound_secrets_file {
                pyralog_durable::OutboundSecrets::read(path)
                    .map_err(|cause| ConfigError::new(cause, ErrorLocation::Whole))?;
            }
        }
        if let Some(obelisk) = &self.obelisk {
            let bytes = obelisk.counter_file_bytes;
            require(
                (COUNTER_FILE_BYTES_MIN..=COUNTER_FILE_BYTES_MAX).contains(&bytes),
                format!("counter_file_size is {bytes} bytes"),
                "choose from 16MB to 8PB; the file is sparse and occupies only the space that is used",
            )?;
            require(
                (LEASE_TERM_MIN..=LEASE_TERM_MAX).contains(&obelisk.lease_term),
                format!("lease_term is {:?}", obelisk.lease_term),
                "choose from 2s to 1h: short leases are renewed too often, long ones block the lanes of dead nodes",
            )?;
            obelisk.check_timing()?;
        }
        let listeners = self.listeners();
        for (at, (name, address)) in listeners.iter().enumerate() {
            // Only the key `host` can make an address invalid here.
            let host = address.rsplit_once(':').map_or("", |(host, _)| host);
            require(
                host.starts_with('[') || !host.contains([':', '/', ' ']),
                format!("host is \"{host}\""),
                "write a name or an IP address, without scheme and port",
            )?;
            let same = listeners[..at].iter().find(|(_, other)| other == address);
            if let (Some((other, _)), false) = (same, address.ends_with(":0")) {
                return refuse(
                    format!("{other} and {name} are both \"{address}\""),
                    "give each its own port",
                );
            }
        }
        Ok(())
    }

    /// Checks that the settings required by the roles exist.
    pub fn check_roles(&self) -> Result<(), ConfigError> {
        require(
            self.obelisk.is_some() || !self.pharaoh_endpoints.is_empty(),
            "a Pyramid needs an Obelisk, but pharaoh_endpoints is empty".into(),
            "use --pharaoh-endpoints HOST:7070, or run both roles in one process with --role obelisk,pyramid",
        )
    }

    /// True if every client needs a login, and TLS unless it is on loopback.
    pub fn is_secure(&self) -> bool {
        self.security.secure || (!self.security.insecure && self.reachable_listener().is_some())
    }

    /// The address for PostgreSQL clients, unless other machines could reach it without a login by mistake.
    /// Earlier releases ignored `sql_addr`, so it alone does not make a node secure.
    pub fn safe_sql_addr(&self) -> Option<&String> {
        let address = &self.pyramid.as_ref()?.sql_addr;
        (self.is_secure() || self.security.insecure || is_loopback(address)).then_some(address)
    }

    /// Checks that a node which connects to other machines can share their secret.
    pub fn check_reach(&self) -> Result<(), ConfigError> {
        match self.needs_cookie().filter(|_| self.cookie_file.is_none()) {
            Some((name, address)) => refuse(
                format!(
                    "{name} = \"{address}\" connects nodes on several machines, but cookie_file is not set: all of them need the same secret"
                ),
                "make one with `pyralog cookie create FILE`, copy it to all machines, and start with --cookie-file FILE",
            ),
            None => Ok(()),
        }
    }

    /// Warnings about valid but questionable settings.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if let (true, Some((name, address))) = (self.security.insecure, self.reachable_listener()) {
            // Links to other nodes are authenticated with the cookie.
            let is_link = std::ptr::eq(address, &self.link_addr);
            let consequence = match is_link {
                true => "use it only in a network that you trust",
                false => "everybody who can reach it can read, change and delete all data",
            };
            warnings.push(format!(
                "{name} = \"{address}\" can be reached from other machines without encryption \
                 (insecure); {consequence}"
            ));
        }
        if let (Some(pyramid), None) = (&self.pyramid, self.safe_sql_addr()) {
            warnings.push(format!("sql_addr = \"{}\" stays closed, because other machines could read all logs without a \
                 login; start the node with --secure or --insecure", pyramid.sql_addr));
        }
        if self.obelisk.is_some()
            && is_loopback(&self.link_addr)
            && self.pharaoh_endpoints.iter().any(|endpoint| !is_this_machine(endpoint))
        {
            warnings.push(format!(
                "{} = \"{}\" cannot be reached by the other Obelisks in pharaoh_endpoints; \
                 listen on a network address",
                self.link_key(),
                self.link_addr
            ));
        }
        warnings
    }

    /// The first listen address that other machines can reach.
    fn reachable_listener(&self) -> Option<(&'static str, &String)> {
        self.listeners().into_iter().find(|(_, address)| !is_loopback(address))
    }

    /// The address that shows that this node shares a secret with other machines.
    fn needs_cookie(&self) -> Option<(&'static str, &String)> {
        match self.pharaoh_endpoints.iter().find(|endpoint| !is_this_machine(endpoint)) {
            Some(endpoint) => Some(("pharaoh_endpoints", endpoint)),
            None => Some((self.link_key(), &self.link_addr)).filter(|(_, own)| !is_loopback(own)),
        }
    }

    /// All listen addresses with their keys.
    pub fn listeners(&self) -> Vec<(&'static str, &String)> {
        let kafka = self.pyramid.as_ref().map(|pyramid| ("listen_addr", &pyramid.listen_addr));
        let both = [("http_addr", &self.http_addr), (self.link_key(), &self.link_addr)];
        let named = self.pyramid.iter().flat_map(|pyramid| &pyramid.kafka_listeners);
        let named = named.map(|listener| ("kafka_listeners", &listener.listen_addr));
        let registry = self
            .pyramid
            .iter()
            .filter_map(|pyramid| Some(("registry_addr", pyramid.registry_addr.as_ref()?)));
        kafka.into_iter().chain(both).chain(named).chain(registry).collect()
    }
}

impl ObeliskSettings {
    /// Followers suspect a leader after two fifths of the election timeout. A heartbeat must
    /// arrive earlier.
    fn check_timing(&self) -> Result<(), ConfigError> {
        require(
            self.election_timeout * 2 / 5 > self.heartbeat_interval,
            format!(
                "raft_heartbeat_interval_ms is {} and raft_election_timeout_ms {}",
                self.heartbeat_interval.as_millis(),
                self.election_timeout.as_millis()
            ),
            "make the timeout more than 2.5 times the interval, such as 100 and 30",
        )
    }
}

impl PyramidSettings {
    fn check(&self) -> Result<(), ConfigError> {
        let rack = self.rack.as_deref().unwrap_or_default();
        require(
            rack.len() <= RACK_BYTES_MAX && !rack.contains(char::is_control),
            format!("rack is {rack:?}"),
            "choose a name of at most 255 bytes, without control characters",
        )?;
        require(
            self.min_in_sync_replicas <= self.replication_factor,
            format!(
                "min_in_sync_replicas is {} but a log has only {} (replication_factor)",
                self.min_in_sync_replicas, self.replication_factor
            ),
            "lower min_in_sync_replicas or raise replication_factor",
        )?;
        require(
            (65_536..=4_000_000_000).contains(&self.segment_bytes),
            format!("segment_size is {} bytes", self.segment_bytes),
            "choose from 65536 bytes to 4GB: positions in a segment are 32 bits wide",
        )?;
        require(
            (1_024..=16_000_000).contains(&self.message_bytes_max),
            format!("max_message_bytes is {}", self.message_bytes_max),
            "choose from 1024 bytes to 16MB",
        )?;
        let request_bytes = KAFKA_REQUEST_BYTES_MIN..=KAFKA_REQUEST_BYTES_MAX;
        require(
            request_bytes.contains(&self.kafka_request_bytes_max),
            format!("kafka_request_size_max is {} bytes", self.kafka_request_bytes_max),
            "choose from 17MiB to 2147483647 bytes",
        )?;
        require(
            KAFKA_MEMORY_BYTES.contains(&self.kafka_memory_bytes),
            format!("kafka_memory is {} bytes", self.kafka_memory_bytes),
            "choose from 32MiB to 1TiB: a response can have 32 MiB",
        )?;
        require(
            self.query_memory_bytes >= QUERY_MEMORY_BYTES_MIN,
            format!("query_memory is {} bytes", self.query_memory_bytes),
            "choose 16MiB or more: sorting a few thousand rows needs that much",
        )?;
        require(
            self.compaction_bytes_per_second_max >= COMPACTION_RATE_MIN,
            format!("compaction_rate is {} bytes", self.compaction_bytes_per_second_max),
            "choose 1MiB or more: slower compaction would not finish",
        )?;
        require(
            self.key_index_memory_bytes >= KEY_INDEX_MEMORY_MIN,
            format!("key_index_memory is {} bytes", self.key_index_memory_bytes),
            "choose 1MiB or more; pyralog.keys=false disables the index of a log",
        )?;
        require(
            !self.query_time_max.is_zero(),
            "query_time_max is 0".into(),
            "choose a duration like \"5m\"",
        )?;
        require(
            self.scrub_bytes_per_second != Some(0),
            "scrub_rate is 0 bytes".into(),
            "to disable scans, set scrub_interval to 0s",
        )?;
        let (interval, timeout) = (self.group_heartbeat_interval, self.group_session_timeout);
        require(
            timeout <= GROUP_SESSION_TIMEOUT_MAX,
            format!("group_session_timeout is {timeout:?}"),
            "choose at most 30m: the partitions of a dead consumer have no reader for that long",
        )?;
        require(
            (GROUP_HEARTBEAT_INTERVAL_MIN..=timeout / 2).contains(&interval),
            format!("group_heartbeat_interval is {interval:?}"),
            "choose at least 100ms, and at most half of group_session_timeout",
        )?;
        require(
            self.group_rebalance_delay <= GROUP_REBALANCE_DELAY_MAX,
            format!("group_rebalance_delay is {:?}", self.group_rebalance_delay),
            "choose at most 5m: consumers wait that long before they read",
        )
    }
}

pub(super) fn require(is_valid: bool, message: String, help: &str) -> Result<(), ConfigError> {
    if is_valid { Ok(()) } else { refuse(message, help) }
}

fn refuse(message: String, help: &str) -> Result<(), ConfigError> {
    Err(ConfigError::new(message, ErrorLocation::Whole).help(help))
}

/// Returns true if the address only resolves to loopback addresses. A name that cannot be resolved
/// is accepted, since binding will report the error.
fn is_loopback(address: &str) -> bool {
    if let Ok(address) = address.parse::<SocketAddr>() {
        return address.ip().is_loopback();
    }
    match address.rsplit_once(':') {
        Some(("localhost", _)) => true,
        _ => match address.to_socket_addrs() {
            Ok(mut found) => found.all(|address| address.ip().is_loopback()),
            Err(_) => true,
        },
    }
}

/// Returns true if the text itself denotes this machine. Names are not resolved, since other
/// machines may not be resolvable yet.
fn is_this_machine(endpoint: &str) -> bool {
    let host = endpoint.rsplit_once(':').map_or(endpoint, |(host, _)| host);
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.is_loopback())
}
