//! The lifecycle of a node: open the data directory, start, join the cluster, serve, and stop.

use super::{EmbeddedNode, NodeError, Pyralog};
use crate::Simulation;
use crate::config::NodeSettings;
use crate::credentials::NodeCredentials;
use crate::data_directory::{LostDisks, open_data_directory};
use crate::listeners::Listeners;
use crate::node::{NodeExit, NodeStartOptions, RunningNode, start_node};
use pyralog_datadir::{DataDirectory, DataDirectoryError};
use pyralog_directory::{Directory, FeatureLevel};
use pyralog_env::{Clock, Entropy, RealClock, RealDisk, RealEntropy};
use pyralog_http::Readiness;
use pyralog_model::{ClusterId, StartToken};
use pyralog_pharaoh::NodeMembership;
use pyralog_query::ConfigRow;
use pyralog_text::failure::{Failure, FailureStatus};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, SemaphorePermit, watch};

/// Maximum duration of a clean shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// ractor_cluster has one registry for the whole process, so a process runs one node at a time.
static NODE_OF_PROCESS: Semaphore = Semaphore::const_new(1);

/// How to start a node.
pub(crate) struct NodeLaunch<'a> {
    pub settings: &'a NodeSettings,
    /// The settings as rows, for `sys.config`.
    pub config: Arc<[ConfigRow]>,
    pub listeners: Listeners,
    pub debug_faults: bool,
    /// The data directory was restored from a backup, and the original is lost.
    pub restored: bool,
    pub lost_disks: LostDisks,
    pub simulation: Option<Arc<dyn Simulation>>,
}

/// How far a node has come.
#[derive(Debug, Clone, Default)]
pub(crate) struct NodeProgress {
    /// The node serves requests. Its replicas may still be catching up.
    pub serves: bool,
    /// The node's cluster, once the node has become ready.
    pub ready_in: Option<ClusterId>,
    /// How the node has ended. A failed node serves reads until it is stopped.
    pub outcome: Option<Result<(), NodeError>>,
    /// The node has stopped, and its sockets are free.
    pub is_closed: bool,
}

impl NodeLaunch<'_> {
    /// Starts the supervision tree, and a task that joins the cluster and later stops the node.
    /// Returns when the listeners accept connections, which is before the node is ready.
    pub(crate) async fn start(self) -> Result<Pyralog, Failure> {
        let NodeLaunch {
            settings,
            config,
            listeners,
            debug_faults,
            restored,
            lost_disks,
            simulation,
        } = self;
        // Simulated links do not use ractor_cluster.
        let permit = simulation.is_none().then(|| NODE_OF_PROCESS.try_acquire()).transpose();
        let permit = permit.map_err(|_| {
            Failure::failed("this process runs a node already, and can have only one")
                .help("stop the first node, or run the second one in another process")
        })?;
        let credentials = NodeCredentials::read(settings, &RealClock::new(), &RealEntropy)?;
        let disk = simulation
            .as_ref()
            .map_or_else(|| Arc::new(RealDisk) as _, |simulation| simulation.disk());
        let (mut data, disk) = open_data_directory(disk, settings, &lost_disks, restored)?;
        let earlier_tokens = data.node().start_tokens.clone();
        let token = data.add_start_token(StartToken(RealEntropy.next_u128()))?;
        let readiness = watch::Sender::new(Readiness::Starting);
        let clock: Arc<dyn Clock> = Arc::new(RealClock::new());
        let options = NodeStartOptions {
            settings,
            config,
            data_directory: &data,
            listeners: &listeners,
            credentials,
            earlier_tokens,
            token,
            restored,
            disk,
            clock: Arc::clone(&clock),
            entropy: Arc::new(RealEntropy),
            readiness: readiness.subscribe(),
            debug_faults,
            simulation,
        };
        let running = Arc::new(start_node(options).await?);
        let (progress, stop_request) = (watch::Sender::default(), Arc::new(Notify::new()));
        let node = EmbeddedNode {
            running: Arc::clone(&running),
            name: data.node().name.clone(),
            kafka_address: listeners.kafka_address(),
            sql_address: listeners.sql_address(),
            http_address: listeners.http_address(),
            link_address: listeners.link_address(),
            clock,
            progress: progress.subscribe(),
            stop_request: Arc::clone(&stop_request),
            names: Arc::default(),
        };
        let lifecycle =
            NodeLifecycle { running, data, listeners, token, readiness, progress, stop_request };
        tokio::spawn(lifecycle.run(permit));
        let reports = node.running.parts().reports.subscribe();
        tokio::spawn(Arc::clone(&node.names).follow_reports(reports));
        Ok(Pyralog(Arc::new(node)))
    }
}

/// The feature level that a release must support to use the data directory.
fn level_of_data(directory: &Directory, data: &DataDirectory, is_restored: bool) -> FeatureLevel {
    let is_one_of_several = || {
        directory.node_of_store(data.store()).is_some_and(|node| node.roles.pyramid)
            && directory.nodes().filter(|node| node.roles.pyramid).count() > 1
    };
    match is_restored && is_one_of_several() {
        true => directory.level().max(FeatureLevel::SKIPPED_BOOTS),
        false => directory.level(),
    }
}

/// A node between startup and shutdown.
struct NodeLifecycle {
    running: Arc<RunningNode>,
    data: DataDirectory,
    listeners: Listeners,
    token: StartToken,
    readiness: watch::Sender<Readiness>,
    progress: watch::Sender<NodeProgress>,
    stop_request: Arc<Notify>,
}

impl NodeLifecycle {
    async fn run(mut self, permit: Option<SemaphorePermit<'static>>) {
        let served = self.serve().await;
        self.record_level();
        let outcome = match served {
            Ok(None) => self.stop().await,
            Ok(Some(exit)) => Err(self.fail(exit).await),
            Err(rejection) => {
                if let Err(error) = self.data.record_refusal() {
                    tracing::warn!(%error, "cannot record the rejected start in node.toml");
                }
                // Shut down cleanly, so that the next start needs no recovery.
                let _ = self.stop().await;
                Err(rejection)
            }
        };
        self.running.parts().users.clear();
        self.listeners.close();
        // After an unclean end a thread of the store may still write. So the directory stays locked.
        match self.data.node().clean {
            true => drop(self.data),
            false => std::mem::forget(self.data),
        }
        drop(permit);
        self.progress.send_modify(|progress| {
            (progress.outcome, progress.is_closed) = (Some(outcome.map_err(NodeError)), true);
        });
    }

    /// Each change of the directory repeats this, and so does the end of the node.
    fn record_level(&mut self) {
        let parts = self.running.parts();
        let is_restored = self.running.is_restored()
            || parts.shen.as_ref().is_some_and(|shen| shen.view().has_skipped_boots());
        let level = level_of_data(&parts.pharaoh.hub().directory(), &self.data, is_restored);
        if let Err(error) = self.data.record_level(level) {
            tracing::warn!(%error, "cannot record the feature level in node.toml");
        }
    }

    /// Joins the cluster, reports when the node is ready, and waits for a request to stop (`None`)
    /// or until the node stops by itself. Nothing is served before the cluster has accepted this
    /// start. While no Obelisk responds, only the data directory that served last is served: for a
    /// copy or a restored backup, the cluster may have newer data.
    async fn serve(&mut self) -> Result<Option<NodeExit>, Failure> {
        let node = Arc::clone(&self.running);
        let (joining, serving, unanswered) =
            (node.join(), node.wait_until_serving(), node.wait_until_unanswered());
        let copying = node.wait_until_copying();
        tokio::pin!(joining, serving, copying, unanswered);
        let (mut joined, mut is_serving, mut is_copying, mut warned) = (false, false, false, false);
        let mut directories = node.parts().pharaoh.hub().watch();
        directories.mark_changed();
        loop {
            tokio::select! {
                Ok(()) = directories.changed() => {
                    self.record_level();
                    continue;
                }
                membership = &mut joining, if !joined => {
                    self.record(&membership?)?;
                    joined = true;
                }
                () = &mut serving, if !is_serving => is_serving = true,
                () = &mut copying, if !is_copying && !is_serving => {
                    tracing::info!("the copies of this node are not in sync yet; see `pyralog status`");
                    is_copying = true;
                }
                () = &mut unanswered, if !warned && !joined => {
                    if self.data.was_accepted_here() {
                        node.allow_serving();
                    }
                    // Log this once. `pyralog status` shows the current state.
                    tracing::warn!("{}", node.waiting_reason());
                    warned = true;
                }
                () = self.stop_request.notified() => return Ok(None),
                ended = node.wait_for_exit() => return Ok(Some(ended)),
            }
            let cluster = self.data.node().cluster;
            if (is_serving || is_copying) && (joined || cluster.is_some() && !node.is_restored()) {
                let readiness = if is_serving { Readiness::Ready } else { Readiness::Copying };
                self.readiness.send_replace(readiness);
                let ready_in = is_serving.then(|| cluster.unwrap_or(ClusterId(0)));
                self.progress.send_modify(|progress| {
                    (progress.serves, progress.ready_in) = (true, ready_in)
                });
            }
        }
    }

    /// Stores the membership. An I/O error, such as a full disk, is only logged, since the start
    /// token is already stored.
    fn record(&mut self, membership: &NodeMembership) -> Result<(), Failure> {
        match self.data.record_membership(membership.cluster, membership.node, self.token) {
            Err(error @ DataDirectoryError::Io { .. }) => {
                tracing::warn!(%error, "joined the cluster, but cannot write node.toml; the next start joins again");
                Ok(())
            }
            other => Ok(other?),
        }
    }

    /// Shuts down cleanly.
    async fn stop(&mut self) -> Result<(), Failure> {
        self.readiness.send_replace(Readiness::Stopping);
        let stopped =
            tokio::time::timeout(SHUTDOWN_TIMEOUT, self.running.shutdown(SHUTDOWN_TIMEOUT));
        stopped.await.unwrap_or_else(|_| {
            self.running.parts().tree.root().kill();
            Err(Failure::failed(
                "the shutdown took longer than 10 s; the next start has to recover",
            ))
        })?;
        Ok(self.data.mark_clean()?)
    }

    /// Reports the failure, and stops what is left of the node when that is requested. Until then,
    /// a node with a failed store serves reads, so that operators can see the cause.
    async fn fail(&self, exit: NodeExit) -> Failure {
        let failure = match exit {
            NodeExit::StorageFailed => {
                Failure::new(FailureStatus::StorageFailed, "the store failed (storage-failed)")
                    .help(match self.data.node().storage.iter().all(|it| it.disk_paths().is_empty()) {
                        true => "check the disk; the next start recovers all acknowledged records",
                        false => "check the disk that the log above names; the next start recovers all acknowledged records, \
                                  or gives up that disk with --lost-disk",
                    })
            }
            NodeExit::TooManyRestarts => Failure::failed(
                "the root supervisor gave up after too many restarts; see the log above",
            ),
            NodeExit::RootKilled => {
                Failure::failed("the root supervisor was killed, which stopped the node")
                    .help("start the node again; all acknowledged records will be recovered")
            }
        };
        self.readiness.send_replace(Readiness::Failed);
        self.progress.send_modify(|progress| progress.outcome = Some(Err(failure.clone().into())));
        self.stop_request.notified().await;
        // The failure says more than an error of the shutdown.
        let _ = self.running.parts().tree.shutdown(SHUTDOWN_TIMEOUT).await;
        failure
    }
}
