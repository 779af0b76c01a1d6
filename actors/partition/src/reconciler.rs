//! Starts and stops partitions, so that the running ones are those that the directory places on
//! this node. It runs at its own start and after every change of the directory.
//!
//! It waits until the directory lists this node and the node may serve. A data directory that was
//! restored from a backup must not accept records that the cluster refuses later.
//!
//! It removes the replicas that have moved away or must be rebuilt, and the files of *deleted* logs: their numbers are below the directory's next number,
//! and the directory does not list them. If the store has a number that the directory never gave
//! out, the directory is older than the data, or another one. Then nothing is started or removed.

mod circles;
mod rebuilding;

use crate::circles::{
    Circles, earlier_stores_of, first_generation, is_replicated, partitions_on, stores_of,
};
use crate::partition::{Partition, PartitionArguments};
use crate::registry::PartitionRegistry;
use crate::replication::ReplicaLinks;
use crate::services::PartitionServices;
use crate::store::StoreHandle;
use futures::{StreamExt, stream};
use pyralog_behaviour::{
    ActorSnapshot, ChildSpec, Observe, StartChildError, SupervisorMessage, Vitals,
};
use pyralog_directory::Directory;
use pyralog_model::{BootNumber, LogName, LogNumber, NodeNumber, PartitionId, StoreId};
use pyralog_ouroboros::CircleNumber;
use pyralog_pharaoh::{DirectoryCopyState, DirectoryHub};
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort, call_t};
use ractor_cluster_derive::RactorMessage;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// The start of one partition may wait for a slow disk.
const START_TIMEOUT_MS: u64 = 30_000;
/// The wait before partitions that could not be started are tried again.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Partitions that start at the same time. They share the syncs of the store.
const CONCURRENT_STARTS: usize = 128;
/// After so many failures in a row a partition is not restarted any more.
const QUARANTINE_AFTER: u32 = 20;

/// The messages of the reconciler.
#[derive(RactorMessage)]
pub enum ReconcilerMessage {
    /// The directory has changed, or a replica must be rebuilt.
    Reconcile,
    /// Partitions that wait are to be tried again.
    Retry,
    /// Returns a snapshot for operators.
    Observe(RpcReplyPort<ActorSnapshot>),
}

impl From<Observe> for ReconcilerMessage {
    fn from(Observe(reply): Observe) -> ReconcilerMessage {
        ReconcilerMessage::Observe(reply)
    }
}

/// The arguments of [`Reconciler`].
#[derive(Clone)]
pub struct ReconcilerArguments {
    /// The node's copy of the directory.
    pub hub: DirectoryHub,
    /// The id of this node's data directory.
    pub store_id: StoreId,
    /// The supervisor of the partitions.
    pub partitions: ActorRef<SupervisorMessage>,
    /// The store of the partitions.
    pub store: StoreHandle,
    /// Where the partitions register.
    pub registry: PartitionRegistry,
    /// Services of the node, for the partitions.
    pub services: PartitionServices,
    /// What partitions with several copies need. `None` if the node has no links.
    pub replication: Option<ReplicationArguments>,
    /// The counters that the supervisor reads.
    pub vitals: Vitals,
}

/// What partitions with several copies need.
#[derive(Clone)]
pub struct ReplicationArguments {
    /// The streams to copies on other nodes.
    pub links: ReplicaLinks,
    /// The circles of this node.
    pub circles: Circles,
    /// The supervisor of the circles.
    pub supervisor: ActorRef<SupervisorMessage>,
}

/// The actor.
pub struct Reconciler;

/// The state of the actor.
pub struct ReconcilerState {
    arguments: ReconcilerArguments,
    running: BTreeMap<PartitionId, CopyKind>,
    running_circles: BTreeSet<CircleNumber>,
    /// Since when the directory does not name these circles.
    unused_circles: BTreeMap<CircleNumber, Instant>,
    /// The boot number with which the running replicas were started.
    boot: Option<BootNumber>,
    is_retry_due: bool,
    watcher: JoinHandle<()>,
}

impl Actor for Reconciler {
    type Msg = ReconcilerMessage;
    type State = ReconcilerState;
    type Arguments = ReconcilerArguments;

    async fn pre_start(
        &self,
        myself: ActorRef<ReconcilerMessage>,
        arguments: ReconcilerArguments,
    ) -> Result<ReconcilerState, ActorProcessingErr> {
        let this = myself.clone();
        arguments.registry.set_store(arguments.store.clone());
        if let Some(ids) = arguments.services.ids.clone() {
            arguments.store.follow_cluster_time(Box::new(move || ids.time()));
        }
        let watcher = tokio::spawn(watch_changes(arguments.clone(), myself));
        let mut state = ReconcilerState {
            arguments,
            running: BTreeMap::new(),
            running_circles: BTreeSet::new(),
            unused_circles: BTreeMap::new(),
            boot: None,
            is_retry_due: false,
            watcher,
        };
        state.reconcile(&this).await?;
        Ok(state)
    }

    async fn handle(
        &self,
        myself: ActorRef<ReconcilerMessage>,
        message: ReconcilerMessage,
        state: &mut ReconcilerState,
    ) -> Result<(), ActorProcessingErr> {
        state.arguments.vitals.handled();
        match message {
            ReconcilerMessage::Reconcile => state.reconcile(&myself).await?,
            ReconcilerMessage::Retry => {
                state.is_retry_due = false;
                state.reconcile(&myself).await?;
            }
            ReconcilerMessage::Observe(reply) => {
                let vitals = &state.arguments.vitals;
                vitals.set_detail("partitions", state.running.len().to_string());
                let _ = reply.send(vitals.snapshot());
            }
        }
        Ok(())
    }
}

/// Wakes the reconciler when the directory or the state of its copy changes, or a replica must be rebuilt.
fn watch_changes(
    arguments: ReconcilerArguments,
    reconciler: ActorRef<ReconcilerMessage>,
) -> impl Future<Output = ()> {
    let (mut directories, mut findings) = (arguments.hub.watch(), arguments.store.watch_findings());
    let mut states = arguments.hub.watch_state();
    async move {
        let rebuilds_changed = async || match &arguments.replication {
            Some(replication) => replication.circles.rebuilds_changed().await,
            None => std::future::pending().await,
        };
        loop {
            let goes_on = tokio::select! {
                changed = directories.changed() => changed.is_ok(),
                Ok(()) = findings.changed() => true,
                // Moved copies are deleted only while an Obelisk confirms the directory.
                Ok(()) = states.changed() => true,
                () = rebuilds_changed() => true,
            };
            if !goes_on || reconciler.cast(ReconcilerMessage::Reconcile).is_err() {
                return;
            }
        }
    }
}

impl ReconcilerState {
    /// A partition that cannot be started does not stop the others. It is tried again later.
    async fn reconcile(
        &mut self,
        myself: &ActorRef<ReconcilerMessage>,
    ) -> Result<(), ActorProcessingErr> {
        if !self.arguments.hub.may_serve() {
            return Ok(());
        }
        let directory = self.arguments.hub.directory();
        let Some(node) = self.node_number(&directory) else { return Ok(()) };
        self.arguments.store.delegate_commits(directory.pyramids().nth(1).is_some());
        // Before anything is started: a log with the name of a deleted one must begin above the
        // epochs of that one.
        let listed: BTreeSet<LogNumber> = directory.logs().map(|log| log.number).collect();
        let stored = self.arguments.store.partition_ids().into_iter().map(|id| id.log);
        let deleted: BTreeSet<LogNumber> = stored.filter(|log| !listed.contains(log)).collect();
        for log in deleted {
            self.remove(log).await?;
        }
        let is_restoring = match self.check_restore().await? {
            Ok(is_restoring) => is_restoring,
            Err(error) => {
                self.arguments.vitals.set_last_error(&error.to_string());
                tracing::warn!(%error, "partitions are not started; retrying");
                self.schedule_retry(myself);
                return Ok(());
            }
        };
        let (mut waiting, mut rebuilt, mut starting) = (0, BTreeSet::new(), Vec::new());
        let wanted = wanted_partitions(&directory, node);
        let is_wanted: BTreeSet<PartitionId> = wanted.iter().map(|wanted| wanted.id).collect();
        let running = self.running.keys().copied();
        for id in running.filter(|id| !is_wanted.contains(id)).collect::<Vec<_>>() {
            // Its new nodes have it.
            self.stop(id).await?;
        }
        let circles_wait = self.reconcile_circles(&directory).await?;
        // A restore writes its partitions without their actors.
        for wanted in wanted.into_iter().filter(|it| directory.log_restore(it.id.log).is_none()) {
            let stores =
                [stores_of(&directory, wanted.id), earlier_stores_of(&directory, wanted.id)];
            if !stores.iter().all(|stores| self.has_circle(stores)) {
                waiting += 1;
                continue;
            }
            let running = self.running.get(&wanted.id).copied();
            let is_single = running == Some(CopyKind::Single);
            if is_single && wanted.is_replicated && !self.is_ready_for(&stores[0]) {
                // Until its circle can choose a leader, the only copy goes on alone.
                waiting += 1;
                continue;
            }
            if running.is_some_and(|running| !wanted.can_continue(running)) {
                self.stop(wanted.id).await?;
            }
            let may_run = match self.rebuild_cause(&wanted) {
                Some(cause) => {
                    waiting += 1;
                    let is_removed = self.rebuild(wanted.id, &cause).await?;
                    rebuilt.extend(is_removed.then_some(wanted.id));
                    cause.may_run() && !is_removed
                }
                // Only the next start of the node can open a damaged partition without other copies.
                None => self.arguments.store.damage(wanted.id).is_none(),
            };
            if may_run && !self.running.contains_key(&wanted.id) {
                starting.push(wanted);
            }
        }
        self.forget_rebuilt(&rebuilt, myself).await;
        waiting += self.start_all(starting).await?;
        if self.arguments.hub.state() == DirectoryCopyState::Following {
            self.delete_moved(&is_wanted).await;
        }
        self.arguments.registry.apply_settings(&self.arguments.hub);
        self.arguments.vitals.set_detail("partitions_waiting", waiting.to_string());
        if waiting > 0 || is_restoring || circles_wait {
            self.schedule_retry(myself);
        }
        Ok(())
    }

    fn schedule_retry(&mut self, myself: &ActorRef<ReconcilerMessage>) {
        if !std::mem::replace(&mut self.is_retry_due, true) {
            myself.send_after(RETRY_INTERVAL, || ReconcilerMessage::Retry);
        }
    }

    fn circles(&self) -> Option<Circles> {
        self.arguments.replication.as_ref().map(|replication| replication.circles.clone())
    }

    /// This node's number. `None` if the directory does not list the node, or is not the one that
    /// the data belongs to.
    fn node_number(&self, directory: &Directory) -> Option<NodeNumber> {
        let node = directory.node_of_store(self.arguments.store_id)?.number;
        let next = directory.next_log_number();
        let stored = self.arguments.store.partition_ids();
        let Some(unknown) = stored.iter().find(|id| id.log >= next) else { return Some(node) };
        let what = format!(
            "the store has log {} but the directory has only given out numbers below {}: it is \
             missing or older than the data; if it stays so, put directory.redb back",
            unknown.log.0, next.0
        );
        tracing::error!("{what}");
        self.arguments.vitals.set_last_error(&what);
        None
    }

    /// True if the circle of these stores can choose a leader.
    fn is_ready_for(&self, stores: &[StoreId]) -> bool {
        let replication = self.arguments.replication.as_ref();
        replication.is_none_or(|replication| replication.circles.is_ready_for(stores))
    }

    /// Returns the number of partitions that do not run afterwards.
    async fn start_all(&mut self, wanted: Vec<WantedPartition>) -> Result<u32, ActorProcessingErr> {
        let starts = wanted.into_iter().map(|wanted| async { (self.start(&wanted).await, wanted) });
        let started: Vec<_> = stream::iter(starts).buffered(CONCURRENT_STARTS).collect().await;
        let mut waiting = 0;
        for (running, wanted) in started {
            let running = running?;
            self.running.extend(running.map(|running| (wanted.id, running)));
            waiting += u32::from(!running.is_some_and(|running| wanted.can_continue(running)));
        }
        Ok(waiting)
    }

    /// Returns how the partition runs, if it does.
    async fn start(
        &self,
        wanted: &WantedPartition,
    ) -> Result<Option<CopyKind>, ActorProcessingErr> {
        let WantedPartition { id, is_replicated, first_generation, .. } = *wanted;
        let log_name = wanted.log_name.clone();
        let ReconcilerArguments { hub, store_id, store, registry, services, replication, .. } =
            self.arguments.clone();
        let replication = replication.map(|replication| (replication.links, replication.circles));
        let spec = ChildSpec::new(child_id(id), "partition", move |context| {
            let arguments = PartitionArguments {
                id,
                log_name: log_name.clone(),
                hub: hub.clone(),
                store: store.clone(),
                registry: registry.clone(),
                services: services.clone(),
                store_id,
                is_replicated,
                first_generation,
                replication: replication.clone(),
                vitals: context.vitals(),
            };
            Actor::spawn_linked(None, Partition, arguments, context.supervisor())
        })
        .quarantine_after(QUARANTINE_AFTER);
        let partitions = &self.arguments.partitions;
        match call_t!(partitions, SupervisorMessage::StartChild, START_TIMEOUT_MS, spec)? {
            Ok(_) => Ok(Some(wanted.kind())),
            Err(StartChildError::AlreadyExists(_)) => {
                // It was started by a previous run of the reconciler, maybe in another role.
                let replication = self.arguments.replication.as_ref();
                let joined = replication.and_then(|some| some.circles.joined_generation(id));
                Ok(Some(joined.map_or(CopyKind::Single, CopyKind::Replica)))
            }
            Err(error) => {
                self.arguments.vitals.set_last_error(&error.to_string());
                tracing::warn!(partition = %id, %error, "the partition is not started; retrying");
                Ok(None)
            }
        }
    }

    /// Deletes the copies of partitions that have moved to other nodes.
    async fn delete_moved(&self, wanted: &BTreeSet<PartitionId>) {
        let stored = self.arguments.store.partition_ids().into_iter();
        for id in stored.filter(|id| !wanted.contains(id)) {
            match self.arguments.store.delete_partition(id).await {
                Ok(()) => {
                    tracing::info!(partition = %id, "deleted a copy that has moved to another node")
                }
                Err(error) => {
                    tracing::warn!(partition = %id, %error, "a copy that has moved away stays for now")
                }
            }
        }
    }

    async fn stop(&mut self, id: PartitionId) -> Result<(), ActorProcessingErr> {
        let partitions = &self.arguments.partitions;
        call_t!(partitions, SupervisorMessage::StopChild, START_TIMEOUT_MS, child_id(id))?;
        self.running.remove(&id);
        Ok(())
    }

    /// Stops the partitions of a deleted log and removes its files.
    async fn remove(&mut self, log: LogNumber) -> Result<(), ActorProcessingErr> {
        let ids = self.arguments.store.partition_ids();
        for id in ids.into_iter().filter(|id| id.log == log) {
            self.stop(id).await?;
        }
        // The files may stay until the next start of the node.
        if let Err(error) = self.arguments.store.delete_log(log).await {
            self.arguments.vitals.set_last_error(&error.to_string());
            tracing::warn!(log = log.0, %error, "the files of a deleted log stay for now");
        }
        Ok(())
    }
}

impl Drop for ReconcilerState {
    fn drop(&mut self) {
        self.watcher.abort();
    }
}

/// The id of a partition's actor below its supervisor.
fn child_id(id: PartitionId) -> String {
    id.to_string().replace('/', "-")
}

/// How the actor of a partition runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CopyKind {
    /// It has the only copy, and numbers the epochs itself.
    Single,
    /// Circles decide about it, from this placement generation on.
    Replica(u64),
}

struct WantedPartition {
    id: PartitionId,
    log_name: LogName,
    is_replicated: bool,
    first_generation: u64,
    /// This node had the only copy, and brings it into a circle.
    is_only_source: bool,
}

impl WantedPartition {
    fn kind(&self) -> CopyKind {
        match self.is_replicated {
            true => CopyKind::Replica(self.first_generation),
            false => CopyKind::Single,
        }
    }

    /// False if the actor must be started again. The reconciler does not see every version of the
    /// directory: a replica may have become the only copy and a replica again since the last one.
    fn can_continue(&self, running: CopyKind) -> bool {
        match running {
            CopyKind::Replica(_) if !self.is_only_source => self.is_replicated,
            _ => running == self.kind(),
        }
    }
}

fn wanted_partitions(directory: &Directory, node: NodeNumber) -> Vec<WantedPartition> {
    let wanted = |id: PartitionId| {
        let log_name = directory.log_by_number(id.log)?.name.clone();
        let change = directory.partition_move(id);
        Some(WantedPartition {
            id,
            log_name,
            is_replicated: is_replicated(directory, id),
            first_generation: first_generation(directory, id),
            is_only_source: change.is_some_and(|change| change.earlier_nodes() == [node]),
        })
    };
    partitions_on(directory, node).into_iter().filter_map(wanted).collect()
}
