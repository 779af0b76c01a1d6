//! The steps of a node: it starts, joins its cluster, becomes ready, and shuts down. The seeded runs of whole
//! Pyramids take the same steps.

use pyralog_behaviour::TreeOutcome;
use pyralog_disk::DiskHealth;
use pyralog_model::{ErrorCode, StartToken};
use pyralog_partition::{groups_file, mark_restored};
use pyralog_pharaoh::{NodeMembership, NodeStart};
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_trees::{NodeArguments, NodeInternals, NodeTree, start_node_with};
use std::time::Duration;

/// After a restart, strict timestamps are up to this far ahead of the clock. Those that a restore has forgotten
/// must lie in the past.
const TIMESTAMP_LEAD: Duration = Duration::from_secs(3);
/// How long a start waits for the partitions of the node. Readiness waits longer.
const PARTITIONS_TIMEOUT: Duration = Duration::from_secs(11);
/// Timeout for the first response of an Obelisk.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for the decision about a start when Obelisks respond. They may have to elect a leader
/// first.
const DECISION_TIMEOUT: Duration = Duration::from_secs(8);
/// The first leader of Obelisks that start together can be replaced within this time, before it has joined.
const FIRST_ELECTIONS_TIME: Duration = Duration::from_secs(5);

/// How long a node that stops waits until its actors have handled their messages.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node that stops waits until other nodes lead its partitions.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(2);

/// Why a node has stopped without a signal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeExit {
    /// A write or sync failed.
    StorageFailed,
    /// The root supervisor exceeded its restart limit.
    TooManyRestarts,
    /// The root supervisor was killed or stopped.
    RootKilled,
}

/// A supervision tree that has started.
pub struct RunningNode {
    tree: NodeTree,
    start: NodeStart,
    restored: bool,
    /// The last process of this data directory has stopped cleanly.
    was_clean: bool,
    pharaoh_endpoints: Vec<String>,
}

impl RunningNode {
    /// Starts the supervision tree. Returns when all listeners accept connections.
    pub async fn start(
        arguments: NodeArguments,
        internals: NodeInternals,
        restored: bool,
        was_clean: bool,
    ) -> Result<RunningNode, Failure> {
        let data_dir = arguments.data_dir.clone();
        if restored && arguments.pyramid.is_some() {
            let file = groups_file(&data_dir.join("pyramid"));
            mark_restored(&*arguments.disk, &file).map_err(|error| {
                Failure::failed(format!("cannot record that the node was restored: {error}"))
                    .help("check the disk of the data directory, and start again with --restored")
            })?;
        }
        let start = arguments.registration.clone();
        let pharaoh_endpoints = arguments.pharaoh_endpoints.clone();
        let tree = start_node_with(arguments, internals).await.map_err(|error| {
            Failure::failed(format!("cannot start the node: {error}"))
                .help(format!("the data directory is {}", data_dir.display()))
        })?;
        Ok(RunningNode { tree, start, restored, was_clean, pharaoh_endpoints })
    }

    /// The tree and the handles that outlive its actors.
    pub fn parts(&self) -> &NodeTree {
        &self.tree
    }

    /// True for a start with `--restored`.
    pub fn is_restored(&self) -> bool {
        self.restored
    }

    /// Registers this start with the Obelisks. Waits until an Obelisk responds.
    ///
    /// # Errors
    /// Fails if the cluster rejects the start: because the data directory is a copy, or the name
    /// is in use.
    pub async fn join(&self) -> Result<NodeMembership, Failure> {
        let mut start = self.start.clone();
        loop {
            let refused = match self.tree.pharaoh.join(start.clone()).await {
                Ok(membership) if start.presented == self.start.presented => {
                    self.skip_counters_if_restored(membership).await;
                    return Ok(membership);
                }
                Ok(membership) => return Ok(membership),
                Err(refused) => refused,
            };
            if refused.code == ErrorCode::NodeCopied && self.restored {
                start.presented = vec![self.newer_token(&start.presented).await];
                continue;
            }
            let failure = Failure::failed(format!("the cluster rejected this node: {refused}"));
            return Err(match refused.code {
                ErrorCode::NodeCopied => failure.help(
                    "if this directory was restored from a backup and the newer one is lost, \
                     start it once with --restored",
                ),
                _ => failure,
            });
        }
    }

    /// Call this if the cluster knows no later start of this node. A restored Obelisk then shows that all Obelisks
    /// have gone back, unless it is a snapshot of one running node among several. The others then keep their leader.
    async fn skip_counters_if_restored(&self, membership: NodeMembership) {
        if !self.restored || !self.start.roles.obelisk {
            return;
        }
        let pharaoh = &self.tree.pharaoh;
        if !self.was_clean && !self.becomes_leader(membership).await {
            return;
        }
        loop {
            match pharaoh.skip_counters().await {
                Ok(()) => {
                    tracing::warn!("the Obelisks were restored, so all counters skip 2^32 values");
                    return tokio::time::sleep(TIMESTAMP_LEAD).await;
                }
                Err(error) if error.code == ErrorCode::NotSupported => {
                    tracing::warn!(%error, "counters can repeat values; use `pyralog counter raise`");
                    return;
                }
                Err(error) => tracing::warn!(%error, "counters have not skipped values yet"),
            }
            tokio::time::sleep(ANSWER_TIMEOUT).await;
        }
    }

    /// True if this node leads the Obelisks soon after it has joined.
    async fn becomes_leader(&self, membership: NodeMembership) -> bool {
        let settled_at = tokio::time::Instant::now() + FIRST_ELECTIONS_TIME;
        loop {
            match self.tree.pharaoh.leader_status().await {
                Ok(leader) if leader.node == membership.node => return true,
                Ok(_) if tokio::time::Instant::now() >= settled_at => return false,
                _ => tokio::time::sleep(FIRST_ELECTIONS_TIME / 20).await,
            }
        }
    }

    /// Waits until this node's copy of the directory contains a start token that is not in
    /// `presented`, and returns it. The node may know its own tokens.
    async fn newer_token(&self, earlier_tokens: &[StartToken]) -> StartToken {
        let mut directory = self.tree.pharaoh.hub().watch();
        loop {
            let last = directory.borrow_and_update().nodes().find_map(|node| {
                let is_this = node.store == self.start.store;
                node.token.filter(|token| is_this && !earlier_tokens.contains(token))
            });
            if let Some(token) = last {
                return token;
            }
            // The sender exists as long as the node.
            let _ = directory.changed().await;
        }
    }

    /// Waits until it is clear that the cluster will not decide about this start soon: no Obelisk
    /// responds, or the Obelisks have no leader.
    pub async fn wait_until_unanswered(&self) {
        tokio::time::sleep(ANSWER_TIMEOUT).await;
        let pharaoh = &self.tree.pharaoh;
        let mut changes = pharaoh.watch();
        let no_endpoint_is_up = async {
            while pharaoh.state().endpoints.iter().any(|endpoint| endpoint.up) {
                // The sender exists as long as the node.
                let _ = changes.changed().await;
            }
        };
        let _ = tokio::time::timeout(DECISION_TIMEOUT, no_endpoint_is_up).await;
    }

    /// Serves the data of this node before the cluster has accepted its start.
    pub fn allow_serving(&self) {
        self.tree.pharaoh.hub().allow_serving();
    }

    /// Waits until the node serves all of its data, and its replicas are in sync.
    pub async fn wait_until_serving(&self) {
        match &self.tree.shen {
            Some(shen) => {
                shen.view().wait_until_joined().await;
                self.tree.pharaoh.hub().wait_until_caught_up().await;
                shen.view().wait_until_all_served().await;
            }
            None => {
                let mut membership = self.tree.pharaoh.watch_membership();
                // The sender exists as long as the node.
                let _ = membership.wait_for(Option::is_some).await;
            }
        }
    }

    /// Returns when a Pyramid has had the time to start its partitions. If it is not ready then, its
    /// replicas are catching up, which can take hours. Startup probes and programs must not wait for that.
    pub async fn wait_until_copying(&self) {
        let Some(shen) = &self.tree.shen else { return std::future::pending().await };
        shen.view().wait_until_joined().await;
        tokio::time::sleep(PARTITIONS_TIMEOUT).await;
    }

    /// Explains why this node has not joined the cluster.
    pub fn waiting_reason(&self) -> String {
        let place = match self.pharaoh_endpoints.as_slice() {
            [] => "of this node".to_owned(),
            endpoints => format!("at {}", endpoints.join(", ")),
        };
        match self.tree.pharaoh.hub().may_serve() {
            true => format!(
                "no Obelisk {place} responds yet; existing data is served, but ids, new producer \
                 ids and changes to logs have to wait"
            ),
            false => format!(
                "no Obelisk {place} responds yet; this data directory is new, or was copied, moved \
                 or restored from a backup, and is not served before an Obelisk accepts it"
            ),
        }
    }

    /// Waits until the node stops without a signal. May be called repeatedly.
    pub async fn wait_for_exit(&self) -> NodeExit {
        let mut health = self.tree.health.watch();
        tokio::select! {
            // The sender exists as long as the node.
            _ = health.wait_for(|health| *health != DiskHealth::Good) => NodeExit::StorageFailed,
            outcome = self.tree.tree.outcome() => match (self.tree.health.get(), outcome) {
                (DiskHealth::Failed { .. }, _) => NodeExit::StorageFailed,
                (DiskHealth::Good, TreeOutcome::GaveUp(_)) => NodeExit::TooManyRestarts,
                (DiskHealth::Good, TreeOutcome::Killed | TreeOutcome::Stopped) => NodeExit::RootKilled,
            },
        }
    }

    /// Returns true if the storage threads have written their last checkpoint. An Obelisk without
    /// the Pyramid role has no such threads.
    fn ended_clean(&self) -> bool {
        self.tree.gauges.as_ref().is_none_or(|gauges| gauges.has_ended_clean())
    }

    /// Lets the application's actors handle their messages, and other nodes lead the partitions of
    /// this one. Then stops listeners, partitions, store and coordination, in this order.
    ///
    /// # Errors
    /// Fails if the shutdown takes longer than `timeout` or is not clean.
    pub async fn shutdown(&self, timeout: Duration) -> Result<(), Failure> {
        self.tree.messaging.drain(DRAIN_TIMEOUT).await;
        if let Some(shen) = &self.tree.shen {
            shen.hand_over(HAND_OVER_TIMEOUT).await;
        }
        self.tree.access.flush_audit_log(self.tree.shen.as_ref()).await;
        let stopped = self.tree.tree.shutdown(timeout).await;
        self.tree.access.flush_audit_log(None).await;
        stopped.map_err(Failure::failed)?;
        match self.tree.health.get() {
            DiskHealth::Good if self.ended_clean() => Ok(()),
            DiskHealth::Good => Err(Failure::failed(
                "stopped, but the disk had no space for the last checkpoint; \
                 no data is lost, the next start recovers it",
            )),
            // The shutdown is not clean, so the next start has to recover.
            DiskHealth::Failed { cause } => Err(Failure::new(
                FailureStatus::StorageFailed,
                format!("the store failed while stopping: {cause}"),
            )),
        }
    }
}
