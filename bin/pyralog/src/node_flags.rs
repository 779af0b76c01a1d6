//! Flags that start a node. Flags that set a configuration key override all other sources. They
//! set keys of `[obelisk]` if the node is only an Obelisk, otherwise of `[pyramid]`.

use crate::config::{ConfigLayers, process_environment};
use crate::data_directory::LostDisks;
use crate::telemetry::LogFormat;
use clap::{Args, ValueEnum};
use pyralog_directory::Roles;
use std::path::PathBuf;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum RoleFlag {
    /// Coordinates the cluster.
    Obelisk,
    /// Stores records and serves clients.
    Pyramid,
}

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Node")]
pub struct NodeFlags {
    /// Roles of the node, comma-separated [default: both]
    #[arg(long, value_delimiter = ',', value_name = "ROLES")]
    pub role: Vec<RoleFlag>,
    /// Configuration file (TOML with the sections [pyramid] and [obelisk])
    #[arg(long, env = "PYRALOG_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Data directory
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// A folder on each further disk for records, comma-separated
    #[arg(long, value_name = "DIRS")]
    pub disks: Option<String>,
    /// Name of the node
    #[arg(long, value_name = "NAME")]
    pub node_id: Option<String>,
    /// Host of all listen addresses that are not set [default: 127.0.0.1]
    #[arg(long, value_name = "HOST")]
    pub host: Option<String>,
    /// Listen address for Kafka clients; for an Obelisk without the Pyramid role, for other nodes
    #[arg(long, value_name = "HOST:PORT")]
    pub listen_addr: Option<String>,
    /// Listen address for HTTP
    #[arg(long, value_name = "HOST:PORT")]
    pub http_addr: Option<String>,
    /// Listen address for PostgreSQL clients
    #[arg(long, value_name = "HOST:PORT")]
    pub sql_addr: Option<String>,
    /// Listen address for other nodes
    #[arg(long, value_name = "HOST:PORT")]
    pub link_addr: Option<String>,
    /// Address that Kafka clients are told to connect to
    #[arg(long, value_name = "HOST:PORT")]
    pub advertised_addr: Option<String>,
    /// Further listeners for Kafka clients, comma-separated
    #[arg(long, value_name = "NAME=LISTEN/ADVERTISED")]
    pub kafka_listeners: Option<String>,
    /// Rack or zone of the node
    #[arg(long, value_name = "NAME")]
    pub rack: Option<String>,
    /// Host under which other nodes reach this node
    #[arg(long, value_name = "HOST")]
    pub advertised_host: Option<String>,
    /// Addresses of the Obelisks, comma-separated
    #[arg(long, value_name = "ADDRESSES")]
    pub pharaoh_endpoints: Option<String>,
    /// File with the shared secret of the cluster
    #[arg(long, value_name = "FILE")]
    pub cookie_file: Option<PathBuf>,
    /// Bucket for backups and tiered logs: s3://…, gs://…, az://… or a folder
    #[arg(long, visible_alias = "tier", value_name = "URL")]
    pub tier_url: Option<String>,
    /// Apparent size of the sparse file that holds the Obelisk's counters
    #[arg(long, value_name = "SIZE")]
    pub counter_file_size: Option<String>,
    /// Sync every counter increment to disk
    #[arg(long)]
    pub fsync_on_increment: bool,
    /// Demand logins, although the node listens only on loopback
    #[arg(long)]
    pub secure: bool,
    /// Accept clients without TLS and without a login, although other machines can reach the node
    #[arg(long)]
    pub insecure: bool,
    /// Accept a data directory that was restored from a backup; the newer original must be lost
    #[arg(long)]
    pub restored: bool,
    /// Give up a further disk; its replicas are copied again from other nodes
    #[arg(long, value_delimiter = ',', value_name = "DIRS")]
    pub lost_disk: Vec<PathBuf>,
    /// Also give up the partitions whose only copy was on that disk; they begin again without records
    #[arg(long, requires = "lost_disk")]
    pub accept_data_loss: bool,
    /// Format of the log on standard error [env: PYRALOG_LOG_FORMAT] [default: text]
    #[arg(long, value_name = "FORMAT")]
    pub log_format: Option<LogFormat>,
    /// Allow fault injection with `pyralog debug`
    #[arg(long)]
    pub debug_faults: bool,
    /// Shut down when the parent process with this id exits
    #[arg(long, hide = true, value_name = "PROCESS")]
    pub end_with: Option<u32>,
    /// Use the defaults of `pyralog dev`
    #[arg(long, hide = true)]
    pub dev_defaults: bool,
}

impl NodeFlags {
    /// Merges the flags before and after `dev`. Flags in `more` take precedence.
    pub fn merge(self, more: NodeFlags) -> NodeFlags {
        NodeFlags {
            role: if more.role.is_empty() { self.role } else { more.role },
            config: more.config.or(self.config),
            data_dir: more.data_dir.or(self.data_dir),
            disks: more.disks.or(self.disks),
            lost_disk: [self.lost_disk, more.lost_disk].concat(),
            accept_data_loss: more.accept_data_loss || self.accept_data_loss,
            node_id: more.node_id.or(self.node_id),
            host: more.host.or(self.host),
            listen_addr: more.listen_addr.or(self.listen_addr),
            http_addr: more.http_addr.or(self.http_addr),
            sql_addr: more.sql_addr.or(self.sql_addr),
            link_addr: more.link_addr.or(self.link_addr),
            advertised_addr: more.advertised_addr.or(self.advertised_addr),
            kafka_listeners: more.kafka_listeners.or(self.kafka_listeners),
            rack: more.rack.or(self.rack),
            advertised_host: more.advertised_host.or(self.advertised_host),
            pharaoh_endpoints: more.pharaoh_endpoints.or(self.pharaoh_endpoints),
            cookie_file: more.cookie_file.or(self.cookie_file),
            tier_url: more.tier_url.or(self.tier_url),
            counter_file_size: more.counter_file_size.or(self.counter_file_size),
            fsync_on_increment: more.fsync_on_increment || self.fsync_on_increment,
            secure: more.secure || self.secure,
            insecure: more.insecure || self.insecure,
            restored: more.restored || self.restored,
            log_format: more.log_format.or(self.log_format),
            debug_faults: more.debug_faults || self.debug_faults,
            end_with: more.end_with.or(self.end_with),
            dev_defaults: more.dev_defaults || self.dev_defaults,
        }
    }

    pub fn lost_disks(&self) -> LostDisks {
        LostDisks { paths: self.lost_disk.clone(), accepts_data_loss: self.accept_data_loss }
    }

    /// The roles of the node: both, unless `--role` is given.
    pub fn roles(&self) -> Roles {
        let has = |role| self.role.is_empty() || self.role.contains(&role);
        Roles { obelisk: has(RoleFlag::Obelisk), pyramid: has(RoleFlag::Pyramid) }
    }

    /// Returns true if the flags or the environment select a node: by a role, a configuration file
    /// or a data directory.
    pub fn selects_node(&self) -> bool {
        !self.role.is_empty()
            || self.config.is_some()
            || self.data_dir.is_some()
            || std::env::var_os("PYRALOG_PYRAMID_DATA_DIR").is_some()
    }

    /// The configuration sources: these flags, the environment and the configuration file.
    pub fn config_layers(&self, dev: bool) -> ConfigLayers {
        let path =
            |path: &Option<PathBuf>| path.as_ref().map(|path| path.to_string_lossy().into_owned());
        let flags = [
            ("data_dir", path(&self.data_dir)),
            ("disks", self.disks.clone()),
            ("node_id", self.node_id.clone()),
            ("host", self.host.clone()),
            ("listen_addr", self.listen_addr.clone()),
            ("http_addr", self.http_addr.clone()),
            ("sql_addr", self.sql_addr.clone()),
            ("link_addr", self.link_addr.clone()),
            ("advertised_addr", self.advertised_addr.clone()),
            ("kafka_listeners", self.kafka_listeners.clone()),
            ("rack", self.rack.clone()),
            ("advertised_host", self.advertised_host.clone()),
            ("pharaoh_endpoints", self.pharaoh_endpoints.clone()),
            ("cookie_file", path(&self.cookie_file)),
            ("tier_url", self.tier_url.clone()),
            ("counter_file_size", self.counter_file_size.clone()),
            ("fsync_on_increment", self.fsync_on_increment.then(|| "true".to_owned())),
            ("secure", self.secure.then(|| "true".to_owned())),
            ("insecure", self.insecure.then(|| "true".to_owned())),
        ];
        ConfigLayers {
            dev,
            file: self.config.clone(),
            environment: process_environment(),
            assignments: Vec::new(),
            flags: flags.into_iter().filter_map(|(name, value)| Some((name, value?))).collect(),
            roles: self.roles(),
        }
    }
}
