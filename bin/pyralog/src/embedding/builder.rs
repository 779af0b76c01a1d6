//! The settings of an embedded node, and its start.

use super::{NodeError, NodeLaunch, Pyralog};
use crate::config::{ConfigLayers, NodeSettings, process_environment};
use crate::data_directory::LostDisks;
use crate::listeners::{AddressHelp, Listeners};
use pyralog_datadir::{NodeFile, host_name};
use pyralog_directory::Roles;
use pyralog_env::{Entropy, RealDisk, RealEntropy};
use pyralog_text::failure::Failure;
use std::path::PathBuf;
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};

const START_TIMEOUT: Duration = Duration::from_secs(30);

/// What a node does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeRole {
    /// Keeps logs, and runs SQL and actors.
    Pyramid,
    /// Coordinates the cluster.
    Obelisk,
}

/// The settings of a node that has not started yet. [`Pyralog::at`] makes it.
///
/// A setting comes from the defaults, the file of [`config`](PyralogBuilder::config), the
/// environment (`PYRALOG_PYRAMID_…`) or this builder. Later sources override earlier ones.
#[derive(Debug, Clone)]
#[must_use = "call `start`"]
pub struct PyralogBuilder {
    data_dir: PathBuf,
    roles: Option<Roles>,
    config: Option<PathBuf>,
    assignments: Vec<(String, String)>,
    random_ports: bool,
    debug_faults: bool,
    restored: bool,
    lost_disks: LostDisks,
    start_timeout: Duration,
}

impl PyralogBuilder {
    pub(super) fn new(data_dir: PathBuf) -> PyralogBuilder {
        PyralogBuilder {
            data_dir,
            roles: None,
            config: None,
            assignments: Vec::new(),
            random_ports: false,
            debug_faults: false,
            restored: false,
            lost_disks: LostDisks::default(),
            start_timeout: START_TIMEOUT,
        }
    }

    /// Makes the node a Pyramid of the cluster whose Obelisks have these link addresses, as
    /// `host:port`, separated by commas. Without it the node is a cluster of its own.
    ///
    /// The node is a full member: new logs may get partitions on it.
    pub fn joining(self, obelisks: impl ToString) -> PyralogBuilder {
        self.set("pharaoh_endpoints", obelisks)
    }

    /// Sets the roles. The default is a Pyramid if Obelisks are configured, and both roles
    /// otherwise.
    pub fn roles(self, roles: &[NodeRole]) -> PyralogBuilder {
        let (pyramid, obelisk) =
            (roles.contains(&NodeRole::Pyramid), roles.contains(&NodeRole::Obelisk));
        PyralogBuilder { roles: Some(Roles { pyramid, obelisk }), ..self }
    }

    /// Sets the name of the node. The data directory keeps it. The default is the name of the host,
    /// with a random suffix if the node joins a cluster.
    pub fn name(self, name: impl ToString) -> PyralogBuilder {
        self.set("node_id", name)
    }

    /// Sets a key of `docs/configuration.md`, such as `set("segment_size", "64MB")`. A key may
    /// begin with its section, as in `obelisk.lease_term`.
    pub fn set(mut self, key: &str, value: impl ToString) -> PyralogBuilder {
        self.assignments.push((key.to_owned(), value.to_string()));
        self
    }

    /// Reads settings from a TOML file.
    pub fn config(self, file: impl Into<PathBuf>) -> PyralogBuilder {
        PyralogBuilder { config: Some(file.into()), ..self }
    }

    /// Listens on free ports instead of the configured ones.
    pub fn random_ports(self) -> PyralogBuilder {
        PyralogBuilder { random_ports: true, ..self }
    }

    /// Lets `pyralog debug kill` kill actors of the node.
    pub fn debug_faults(self, debug_faults: bool) -> PyralogBuilder {
        PyralogBuilder { debug_faults, ..self }
    }

    /// Accepts a data directory that was restored from a backup. The newer original must be lost.
    pub fn restored(self, restored: bool) -> PyralogBuilder {
        PyralogBuilder { restored, ..self }
    }

    /// Gives up a disk of the setting `disks`. Its replicas are copied again from other nodes.
    pub fn lost_disk(mut self, folder: impl Into<PathBuf>) -> PyralogBuilder {
        self.lost_disks.paths.push(folder.into());
        self
    }

    /// Also gives up the partitions whose only copy was on a lost disk. They begin again without records.
    pub fn accept_data_loss(mut self, accepts: bool) -> PyralogBuilder {
        self.lost_disks.accepts_data_loss = accepts;
        self
    }

    /// Sets how long `start` waits for the cluster after the data is recovered. The default is 30 s.
    pub fn start_timeout(self, start_timeout: Duration) -> PyralogBuilder {
        PyralogBuilder { start_timeout, ..self }
    }

    /// Starts the node, and returns when it is ready. It installs no signal handler, no allocator
    /// and no subscriber of `tracing`.
    ///
    /// # Errors
    /// A setting is invalid, a port or the data directory is in use, the cluster does not answer or
    /// rejects the node, the runtime has only one thread, or the process runs a node already.
    pub async fn start(self) -> Result<Pyralog, NodeError> {
        check_runtime()?;
        let started = tokio::spawn(self.start_in_task()).await.map_err(Failure::failed)?;
        started.map(StartedNode::keep)
    }

    /// Runs in a task, so that a caller that stops waiting leaves no half-started node behind.
    async fn start_in_task(self) -> Result<StartedNode, NodeError> {
        let (mut settings, config) = NodeSettings::load(&self.layers()?).map_err(Failure::from)?;
        let is_new = matches!(NodeFile::read(&RealDisk, &self.data_dir), Ok(None));
        if is_new && !settings.pharaoh_endpoints.is_empty() {
            // Several programs of one host may join the same cluster.
            let suffix = RealEntropy.next_u64() >> 40;
            settings.name.get_or_insert_with(|| format!("{}-{suffix:06x}", host_name()));
        }
        let listeners = Listeners::bind(&settings, self.random_ports, AddressHelp::Builder)?;
        let (debug_faults, restored, lost_disks) =
            (self.debug_faults, self.restored, self.lost_disks.clone());
        let launch = NodeLaunch {
            settings: &settings,
            config,
            listeners,
            debug_faults,
            restored,
            lost_disks,
            simulation: None,
        };
        let node = launch.start().await?;
        let ready = node.wait_for(|progress| match &progress.outcome {
            Some(outcome) => Some(outcome.clone()),
            None => progress.serves.then_some(Ok(())),
        });
        let error = match tokio::time::timeout(self.start_timeout, ready).await {
            Ok(Ok(Ok(()))) => return Ok(StartedNode(Some(node))),
            Ok(Ok(Err(error)) | Err(error)) => error,
            Err(_) => Failure::failed(format!(
                "the node was not ready after {:?}: {}",
                self.start_timeout,
                node.0.running.waiting_reason()
            ))
            .help(
                "`joining` takes the link address of an Obelisk, by default port 7070 or 9093, and \
                 not its HTTP or Kafka address; all nodes need the same cookie file",
            )
            .into(),
        };
        // The first error says more.
        let _ = node.stop().await;
        Err(error)
    }

    fn layers(&self) -> Result<ConfigLayers, Failure> {
        let data_dir = self.data_dir.to_str().ok_or_else(|| {
            Failure::failed(format!("the path {} is not UTF-8", self.data_dir.display()))
        })?;
        let mut layers = ConfigLayers {
            file: self.config.clone(),
            environment: process_environment(),
            assignments: self.assignments.clone(),
            roles: self.roles.unwrap_or(Roles { pyramid: true, obelisk: true }),
            ..ConfigLayers::default()
        };
        layers.assignments.push(("data_dir".to_owned(), data_dir.to_owned()));
        if !layers.roles.pyramid && !layers.roles.obelisk {
            return Err(Failure::failed("a node needs at least one role"));
        }
        if self.roles.is_none() {
            let settings = NodeSettings::of(&layers.read()?, layers.roles);
            layers.roles.obelisk = settings.pharaoh_endpoints.is_empty();
        }
        Ok(layers)
    }
}

/// Stops the node if nobody takes it.
struct StartedNode(Option<Pyralog>);

impl StartedNode {
    fn keep(mut self) -> Pyralog {
        self.0.take().expect("the node is taken once")
    }
}

impl Drop for StartedNode {
    fn drop(&mut self) {
        if let Some(node) = &self.0 {
            node.0.stop_request.notify_one();
        }
    }
}

fn check_runtime() -> Result<(), Failure> {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => Ok(()),
        _ => Err(Failure::failed(
            "a node needs tokio's multi-thread runtime, because it waits for the disk in its tasks",
        )
        .help("use #[tokio::main] or #[tokio::test(flavor = \"multi_thread\")]")),
    }
}
