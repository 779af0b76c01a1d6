//! The table of all configuration keys: section, type, default, description and whether the key is
//! supported yet.

use pyralog_log::JOURNALS_MAX;
use pyralog_shen::{SHARDS_DEFAULT, SHARDS_MAX};
use std::fmt;

/// A section of the configuration file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConfigSection {
    /// `[pyramid]`: storage and client connections.
    Pyramid,
    /// `[obelisk]`: coordination.
    Obelisk,
}

impl ConfigSection {
    /// Both sections in the order of the documentation.
    pub const ALL: [ConfigSection; 2] = [ConfigSection::Pyramid, ConfigSection::Obelisk];

    /// Name of the section.
    pub fn as_str(self) -> &'static str {
        match self {
            ConfigSection::Pyramid => "pyramid",
            ConfigSection::Obelisk => "obelisk",
        }
    }
}

impl fmt::Display for ConfigSection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Type of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueKind {
    Text,
    /// `host:port`.
    Address,
    /// A list of `host:port`; comma-separated outside a file.
    Addresses,
    /// A host name or an IP address, without a port.
    Host,
    /// A list of host names without ports; comma-separated outside a file.
    Hosts,
    /// A list of `HOST` or `HOST:PORT`; comma-separated outside a file.
    Services,
    /// A list of `NAME=LISTEN/ADVERTISED`; comma-separated outside a file.
    Listeners,
    /// A path.
    Path,
    /// A list of paths; comma-separated outside a file.
    Paths,
    /// A size: `"1GB"` is 10⁹ bytes, `"1GiB"` 2³⁰, a bare number bytes.
    Bytes,
    /// A duration: `"24h"`, `"90s"`.
    Duration,
    /// `true` or `false`.
    Switch,
    /// A number between two inclusive bounds.
    Count(u64, u64),
    /// 32 hexadecimal digits.
    Identity,
}

impl ValueKind {
    /// Describes valid values for error messages.
    pub fn expects(self) -> String {
        match self {
            ValueKind::Text => "text".into(),
            ValueKind::Address => "an address like \"127.0.0.1:9092\"".into(),
            ValueKind::Addresses => "a list of addresses like [\"obelisk-1:7070\"]".into(),
            ValueKind::Host => "a host name like \"node-1.example.com\", or an IP address".into(),
            ValueKind::Hosts => "a list of host names like [\"logs.example.com\"]".into(),
            ValueKind::Services => {
                "a list of hosts like [\"api.example.com\", \"10.0.0.7:8000\"]".into()
            }
            ValueKind::Listeners => "a list like [\"host=0.0.0.0:19092/localhost:19092\"]".into(),
            ValueKind::Path => "a path".into(),
            ValueKind::Paths => "a list of paths like [\"/nvme1/pyralog\"]".into(),
            ValueKind::Bytes => "a size like \"1GB\" (10^9 bytes) or \"1GiB\" (2^30)".into(),
            ValueKind::Duration => "a duration like \"24h\" or \"90s\"".into(),
            ValueKind::Switch => "true or false".into(),
            ValueKind::Count(min, max) => format!("a whole number from {min} to {max}"),
            ValueKind::Identity => "32 hexadecimal digits".into(),
        }
    }
}

/// A configuration key.
#[derive(Debug)]
pub struct ConfigKey {
    /// Section of the key.
    pub section: ConfigSection,
    /// Name in snake_case.
    pub name: &'static str,
    /// Type of its value.
    pub kind: ValueKind,
    /// Default value, in the format of environment variables. Empty if the key has none.
    pub default: &'static str,
    /// Description for the documentation.
    pub meaning: &'static str,
}

impl ConfigKey {
    /// Finds a key by its name.
    pub fn find(section: ConfigSection, name: &str) -> Option<&'static ConfigKey> {
        KEYS.iter().find(|key| key.section == section && key.name == name)
    }

    /// Name of the environment variable, such as `PYRALOG_PYRAMID_LISTEN_ADDR`.
    pub fn variable(&self) -> String {
        format!("PYRALOG_{}_{}", self.section, self.name).to_uppercase()
    }

    /// Returns true if the key must not be empty.
    pub fn needs_value(&self) -> bool {
        !self.default.is_empty()
    }

    /// Name with its section, such as `pyramid.listen_addr`.
    pub fn path(&self) -> String {
        format!("{}.{}", self.section, self.name)
    }
}

const fn pyramid(
    name: &'static str,
    kind: ValueKind,
    default: &'static str,
    meaning: &'static str,
) -> ConfigKey {
    ConfigKey { section: ConfigSection::Pyramid, name, kind, default, meaning }
}

const fn obelisk(
    name: &'static str,
    kind: ValueKind,
    default: &'static str,
    meaning: &'static str,
) -> ConfigKey {
    ConfigKey { section: ConfigSection::Obelisk, name, kind, default, meaning }
}

/// All keys.
#[rustfmt::skip]
pub static KEYS: &[ConfigKey] = &[
    pyramid("node_id", ValueKind::Text, "", "Name of the node. `{host}` stands for the host name, and `{store}` for the id of the data directory. Not set: the name stored in the data directory, otherwise the host name. A Pyramid without the Obelisk role adds `-pyramid` to the host name."),
    pyramid("listen_addr", ValueKind::Address, "127.0.0.1:9092", "Listen address for Kafka clients. With 127.0.0.1 the node also listens on [::1], since `localhost` may mean either."),
    pyramid("data_dir", ValueKind::Path, "pyralog-data", "Data directory. It is created if necessary, and only one process can use it at a time."),
    pyramid("disks", ValueKind::Paths, "", "A folder on each further disk for records, up to 31. New replicas are spread over them and the data directory."),
    pyramid("journals", ValueKind::Count(1, JOURNALS_MAX as u64), "", "Number of journals, each with its own write-ahead log and threads. It never decreases, and each disk has at least one. Not set: one for eight cores, but an upgraded node with one disk keeps its single journal."),
    pyramid("cores", ValueKind::Count(1, 1_024), "", "Number of cores for which the node plans its threads and budgets. Not set: those of the machine or container."),
    pyramid("memory", ValueKind::Bytes, "", "Memory for which the node plans its budgets. It is no limit. Not set: that of the machine or container."),
    pyramid("segment_size", ValueKind::Bytes, "1GB", "Maximum size of a segment of a new log. A full segment is sealed and a new one is started."),
    pyramid("segment_cache_size", ValueKind::Bytes, "16GB", "Maximum size of all segments that are mapped into memory at the same time, for reads of single records."),
    pyramid("segment_index_memory", ValueKind::Bytes, "256MiB", "Memory for the indexes of sealed segments, which are loaded on first use. A gigabyte of records needs up to 730 KB."),
    pyramid("pharaoh_endpoints", ValueKind::Addresses, "", "Addresses of the Obelisks, in order of preference. Required for a Pyramid without the Obelisk role."),
    pyramid("raft_election_timeout_ms", ValueKind::Count(10, 60_000), "300", "Time after which the copies of a partition go on without a silent node, in milliseconds. Give all Pyramids the same value, because read leases depend on it."),
    pyramid("raft_heartbeat_interval_ms", ValueKind::Count(1, 30_000), "100", "Interval between heartbeats of nodes with the same partitions, in milliseconds. At most a third of the timeout."),
    pyramid("replication_factor", ValueKind::Count(1, 32), "3", "Number of copies of a new log. One if there are fewer than three Pyramids."),
    pyramid("min_in_sync_replicas", ValueKind::Count(1, 32), "2", "Copies of a partition that must be in sync for writes with acks=all. New logs get this value. Not set: 2 for logs with three or more copies, otherwise 1."),
    pyramid("http_addr", ValueKind::Address, "127.0.0.1:8080", "Listen address for HTTP: health checks, metrics and the /v1 API."),
    pyramid("http_hosts", ValueKind::Hosts, "", "Public host names under which HTTP clients and web pages may use the /v1 API. Addresses and private names are always allowed."),
    pyramid("sql_addr", ValueKind::Address, "127.0.0.1:5433", "Listen address for PostgreSQL clients. If the default port is taken, the node logs a warning and runs without it."),
    pyramid("registry_addr", ValueKind::Address, "", "Further listen address for the schema registry, without the prefix `/registry`. Not set: only `http_addr` has the registry."),
    pyramid("link_addr", ValueKind::Address, "127.0.0.1:9093", "Listen address for other nodes."),
    pyramid("advertised_host", ValueKind::Host, "", "Host under which other nodes reach this node. They also give it to clients, unless `advertised_addr` is set. Not set: the host of each listen address, or the name of this machine for 0.0.0.0."),
    pyramid("advertised_addr", ValueKind::Address, "", "Address that Kafka clients are told to connect to. Not set: the address they used for their first connection."),
    pyramid("kafka_listeners", ValueKind::Listeners, "", "Up to 8 further listeners for Kafka clients, each as `NAME=LISTEN/ADVERTISED`. A client is told the addresses that the nodes advertise under the name of its listener."),
    pyramid("rack", ValueKind::Text, "", "Rack or zone of the node. If all Pyramids have one, the copies of a partition are in different racks, and consumers with `client.rack` read from their own."),
    pyramid("shards", ValueKind::Count(SHARDS_DEFAULT as u64, SHARDS_MAX as u64), "16", "Number of shards for consumer groups, and for durable actors and triggers. Give all Pyramids the same value before their first use. Afterwards only those of actors can grow, by `pyralog actors split`."),
    pyramid("cookie_file", ValueKind::Path, "", "File with the shared secret of the cluster. Not set: a file in the user's state directory, which is only suitable for nodes on one machine."),
    pyramid("insecure", ValueKind::Switch, "false", "Accepts clients without TLS and without a login, although other machines can reach the node."),
    pyramid("secure", ValueKind::Switch, "false", "Demands logins although the node listens only on loopback. With other listen addresses, this is the default."),
    pyramid("host", ValueKind::Text, "", "Host of each listen address that is not set, such as `10.0.0.1` or `0.0.0.0`. Not set: 127.0.0.1."),
    pyramid("tls_names", ValueKind::Hosts, "", "Further host names and addresses for the node's certificate, such as that of a load balancer."),
    pyramid("tls_cert_file", ValueKind::Path, "", "Your own certificate for clients, with its chain, in PEM. Not set: the node makes one from the cookie."),
    pyramid("tls_key_file", ValueKind::Path, "", "Key of `tls_cert_file`, in PEM and without a password."),
    pyramid("tls_client_ca_file", ValueKind::Path, "", "Authorities in PEM whose certificates log a client in, as the user in their common name."),
    pyramid("oidc_jwks_file", ValueKind::Path, "", "Public keys of an OpenID provider, as JWKS. Its tokens can log in."),
    pyramid("oidc_issuer", ValueKind::Text, "", "Value that these tokens must have in `iss`."),
    pyramid("oidc_audience", ValueKind::Text, "", "Value that these tokens must have in `aud`."),
    pyramid("oidc_jwks_url", ValueKind::Text, "", "HTTPS URL of the provider's keys, instead of `oidc_jwks_file`."),
    pyramid("oidc_claim", ValueKind::Text, "sub", "Claim with the name of the user, who logs in as `oidc:NAME`."),
    pyramid("oidc_other_issuers", ValueKind::Text, "", "Further values of `iss` with the same keys and users, comma-separated."),
    pyramid("cluster_id", ValueKind::Identity, "", "Cluster that a new data directory belongs to. Not set: a new cluster, or for a Pyramid without the Obelisk role the cluster of its Obelisks."),
    pyramid("feature_level_max", ValueKind::Count(1, 1_000), "", "Highest feature level that this node supports. With the level of an earlier release, the cluster stays able to return to it. Not set: the latest."),
    pyramid("auto_create_logs", ValueKind::Switch, "false", "Creates a log when a Kafka client uses a topic that does not exist. Enabled in `dev`."),
    pyramid("default_partitions", ValueKind::Count(1, 10_000), "1", "Number of partitions of a new log, unless specified."),
    pyramid("max_message_bytes", ValueKind::Bytes, "1048588", "Maximum size of a record batch in a new log."),
    pyramid("kafka_request_size_max", ValueKind::Bytes, "100MiB", "Maximum size of a Kafka request. A larger request closes its connection and is logged."),
    pyramid("kafka_memory", ValueKind::Bytes, "256MiB", "Memory for Kafka requests in flight. Responses have as much, and fetch sessions a quarter of it. Beyond it, connections wait."),
    pyramid("kafka_connections_max", ValueKind::Count(1, 1_000_000), "10000", "Maximum number of connections from Kafka clients. It is also limited to half of the process's open file limit."),
    pyramid("kafka_connections_per_address_max", ValueKind::Count(1, 1_000_000), "5000", "Maximum number of connections from Kafka clients with the same IP address. All clients behind a NAT gateway share one address."),
    pyramid("producer_id_expiration", ValueKind::Duration, "24h", "Time after which an idle producer id expires."),
    pyramid("actor_idle_timeout", ValueKind::Duration, "60s", "How long a keyed or durable actor stays in memory without a message."),
    pyramid("mirror_sources_dir", ValueKind::Path, "", "Folder with a file `NAME.properties` for the source of each mirror. Each new connection reads the file."),
    pyramid("mirror_memory", ValueKind::Bytes, "128MiB", "Maximum memory for the records that mirrors have fetched and not stored yet."),
    pyramid("share_memory", ValueKind::Bytes, "128MiB", "Maximum memory for the locked, delayed and dead records of share groups, and for the records that they have read. A delayed record takes about 40 bytes. The running partitions of groups, at 26 KiB each, may take as much again, and so may the responses to workers over HTTP."),
    pyramid("outbound_hosts", ValueKind::Services, "", "Hosts to which durable actors may send HTTP requests, each as `HOST` or `HOST:PORT`. Without a port, 80 and 443 are allowed."),
    pyramid("outbound_secrets_file", ValueKind::Path, "", "TOML file with secrets for the headers of those requests, by host. It is read for each attempt."),
    pyramid("group_rebalance_delay", ValueKind::Duration, "500ms", "How long the first member of an empty consumer group waits for more members before the first rebalance."),
    pyramid("group_heartbeat_interval", ValueKind::Duration, "3s", "How often a consumer with group.protocol=consumer sends heartbeats. It learns of a new assignment within this time."),
    pyramid("group_session_timeout", ValueKind::Duration, "45s", "A consumer with group.protocol=consumer loses its partitions after this time without a heartbeat."),
    pyramid("group_offsets_retention", ValueKind::Duration, "168h", "How long a consumer group without members keeps an offset after its log has removed that position."),
    pyramid("transaction_timeout_max", ValueKind::Duration, "1h", "The longest `transaction.timeout.ms` that a producer may set. An open transaction can delay readers for that long."),
    pyramid("query_memory", ValueKind::Bytes, "512MiB", "Maximum memory of all SQL queries together. A single query may use half of it."),
    pyramid("query_spill_size", ValueKind::Bytes, "10GiB", "Maximum size of the temporary files of all SQL queries together. With 0, a query fails when it exceeds its memory."),
    pyramid("query_distribution_records", ValueKind::Count(0, 1_000_000_000), "1000000", "A SQL query runs on the leaders of its partitions if other nodes lead this many of its records. With 0, it never does."),
    pyramid("query_time_max", ValueKind::Duration, "5m", "Maximum duration of a SQL query."),
    pyramid("queries_max", ValueKind::Count(1, 1_000), "8", "Maximum number of SQL queries that run at the same time. Up to eight times as many wait in a queue; further queries are rejected."),
    pyramid("column_files", ValueKind::Switch, "true", "Whether this node builds and reads column files, the Parquet copies that make SQL fast."),
    pyramid("column_files_delay", ValueKind::Duration, "1m", "How long new records wait for a column file, and the time between two versions of an Iceberg table."),
    pyramid("idle_priority", ValueKind::Switch, "false", "Gives queries and programs only the processor time that nothing else on the machine wants. They then starve beside a busy process."),
    pyramid("scrub_interval", ValueKind::Duration, "168h", "Interval between checksum scans of all sealed segments, which find damage while a backup still exists. `0s` disables them."),
    pyramid("scrub_rate", ValueKind::Bytes, "", "Maximum read rate of checksum scans, per second. Not set: what a scan needs to end within `scrub_interval`, from 10MB to 200MB."),
    pyramid("compaction_rate", ValueKind::Bytes, "64MiB", "Maximum read and write rate of compaction, per second and disk."),
    pyramid("key_index_memory", ValueKind::Bytes, "256MiB", "Memory for the key index: three quarters cache index files, one quarter holds the newest keys. Durable actors get an eighth of the cache."),
    pyramid("compaction_memory", ValueKind::Bytes, "64MiB", "Memory for the keys of partitions during compaction, divided among the journals. With more keys, compaction needs several passes."),
    pyramid("open_files", ValueKind::Count(64, 1_000_000), "4096", "Maximum number of open segment files. It is also limited to half of the process's open file limit."),
    pyramid("tier_url", ValueKind::Text, "", "Bucket for backups and tiered logs: `s3://BUCKET/PREFIX`, `gs://…`, `az://…` or a folder. Give all Pyramids the same one."),
    pyramid("tier_endpoint", ValueKind::Text, "", "URL of the server of the bucket. Not set: that of the cloud."),
    pyramid("tier_region", ValueKind::Text, "", "Region of an S3 bucket. Not set: us-east-1."),
    pyramid("tier_ca_file", ValueKind::Path, "", "PEM file with the authorities of the store's certificate, besides those of the machine."),
    pyramid("tier_key_file", ValueKind::Path, "", "File with the key for the bucket. A changed key is used within 10 s."),
    pyramid("tier_credentials", ValueKind::Text, "", "With `platform`, the node takes its credentials for the bucket from the cloud's environment variables or metadata service."),
    pyramid("tier_interval", ValueKind::Duration, "5m", "Longest time for which a record waits for its upload."),
    pyramid("tier_delete_delay", ValueKind::Duration, "24h", "How long deleted records and logs stay in the bucket, and can be restored."),
    pyramid("tier_memory", ValueKind::Bytes, "256MiB", "Memory for uploads, downloads and the cache of the bucket."),
    obelisk("node_id", ValueKind::Text, "", "Name of the node. `{host}` stands for the host name, and `{store}` for the id of the data directory. Not set: the name stored in the data directory, otherwise the host name."),
    obelisk("listen_addr", ValueKind::Address, "127.0.0.1:7070", "Listen address for other nodes."),
    obelisk("advertised_host", ValueKind::Host, "", "Host under which other nodes reach this node. Not set: the host of each listen address, or the name of this machine for 0.0.0.0."),
    obelisk("data_dir", ValueKind::Path, "pyralog-data", "Data directory. It is created if necessary, and only one process can use it at a time."),
    obelisk("counter_file_size", ValueKind::Bytes, "1TB", "Apparent size of the sparse file that holds the counters. It only occupies the space that is used."),
    obelisk("lease_term", ValueKind::Duration, "10m", "How long a node may issue Scarab ids without contact to an Obelisk. Afterwards its records are written without ids."),
    obelisk("fsync_on_increment", ValueKind::Switch, "false", "Syncs every increment to disk, so that a crash skips no values of an exact counter."),
    obelisk("raft_election_timeout_ms", ValueKind::Count(10, 60_000), "100", "Time without a leader after which the Obelisks elect a new one, in milliseconds."),
    obelisk("raft_heartbeat_interval_ms", ValueKind::Count(1, 30_000), "30", "Interval between heartbeats of the leader, in milliseconds."),
    obelisk("http_addr", ValueKind::Address, "127.0.0.1:7071", "Listen address for HTTP: health checks, metrics and the /v1 API except for logs."),
    obelisk("http_hosts", ValueKind::Hosts, "", "Public host names under which HTTP clients and web pages may use the /v1 API. Addresses and private names are always allowed."),
    obelisk("insecure", ValueKind::Switch, "false", "Accepts clients without TLS and without a login, although other machines can reach the node."),
    obelisk("secure", ValueKind::Switch, "false", "Demands logins although the node listens only on loopback. With other listen addresses, this is the default."),
    obelisk("host", ValueKind::Text, "", "Host of each listen address that is not set, such as `10.0.0.1` or `0.0.0.0`. Not set: 127.0.0.1."),
    obelisk("tls_names", ValueKind::Hosts, "", "Further host names and addresses for the node's certificate, such as that of a load balancer."),
    obelisk("tls_cert_file", ValueKind::Path, "", "Your own certificate for clients, with its chain, in PEM. Not set: the node makes one from the cookie."),
    obelisk("tls_key_file", ValueKind::Path, "", "Key of `tls_cert_file`, in PEM and without a password."),
    obelisk("tls_client_ca_file", ValueKind::Path, "", "Authorities in PEM whose certificates log a client in, as the user in their common name."),
    obelisk("oidc_jwks_file", ValueKind::Path, "", "Public keys of an OpenID provider, as JWKS. Its tokens can log in."),
    obelisk("oidc_issuer", ValueKind::Text, "", "Value that these tokens must have in `iss`."),
    obelisk("oidc_audience", ValueKind::Text, "", "Value that these tokens must have in `aud`."),
    obelisk("oidc_jwks_url", ValueKind::Text, "", "HTTPS URL of the provider's keys, instead of `oidc_jwks_file`."),
    obelisk("oidc_claim", ValueKind::Text, "sub", "Claim with the name of the user, who logs in as `oidc:NAME`."),
    obelisk("oidc_other_issuers", ValueKind::Text, "", "Further values of `iss` with the same keys and users, comma-separated."),
    obelisk("cookie_file", ValueKind::Path, "", "File with the shared secret of the cluster. Not set: a file in the user's state directory, which is only suitable for nodes on one machine."),
    obelisk("cluster_id", ValueKind::Identity, "", "Cluster that a new data directory belongs to. Not set: a new cluster."),
    obelisk("feature_level_max", ValueKind::Count(1, 1_000), "", "Highest feature level that this node supports. With the level of an earlier release, the cluster stays able to return to it. Not set: the latest."),
    obelisk("pharaoh_endpoints", ValueKind::Addresses, "", "Addresses of all Obelisks; all Obelisks must have the same list. It may include this node. Not set: this is the only Obelisk."),
];
