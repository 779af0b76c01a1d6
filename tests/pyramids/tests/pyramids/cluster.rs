//! The state of a run that faults, clients and checks share. They are tasks of one thread.

use crate::bucket::SimBucket;
use crate::mirror::{MirrorRun, MirrorShape};
use crate::model::{LogKind, PartitionModel, RETENTION};
use crate::random::Random;
use crate::report::{count, fail, note, require};
use crate::workload::kafka::TopicPartition;
use crate::workload::tickets::TicketModel;
use crate::workload::{
    self, AccessModel, ActorModel, GroupModel, QueueModel, SchemaModel, TransferModel,
};
use crate::world::{ClusterSetup, Network, Node, NodeProcess, ProcessPhase, start_network};
use pyralog_directory::Directory;
use pyralog_model::{ClusterId, LogNumber, NodeNumber, PartitionId};
use pyralog_scheduler::elapsed;
use pyralog_shen::{CreateLog, PartitionCopies};
use std::cell::{Cell, OnceCell, RefCell};
use std::fmt::Display;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_local;
use tokio::time::sleep;

/// The simulated time in which the cluster must do what it promises.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// What a run uses besides Kafka's records and lookups by key. Each run leaves something out, because
/// the rest then happens more often.
#[derive(Debug, Clone, Copy)]
pub struct RunShape {
    pub pyramids: usize,
    pub has_groups: bool,
    pub has_transactions: bool,
    pub has_actors: bool,
    pub has_logins: bool,
    pub has_sql: bool,
    pub has_schemas: bool,
    pub has_queues: bool,
    /// The cluster repairs and balances itself. Witnesses and drains do not depend on this.
    pub has_planner: bool,
    /// All logs are backed up, and some are tiered.
    pub has_bucket: bool,
    /// Workers process the log `events`. All disks are lost, and a new cluster is restored from the bucket.
    pub has_restore: bool,
    /// The cluster mirrors a simulated source.
    pub mirror: Option<MirrorShape>,
}

pub struct Cluster {
    pub shape: RunShape,
    pub setup: ClusterSetup,
    pub random: Random,
    pub network: Network,
    pub obelisk: Rc<Node>,
    pub group: GroupModel,
    pub transfers: TransferModel,
    pub tickets: TicketModel,
    pub actors: ActorModel,
    pub access: AccessModel,
    pub schemas: SchemaModel,
    pub queues: QueueModel,
    /// It is set when the mirror has created its log.
    pub mirror: OnceCell<Rc<MirrorRun>>,
    /// No fault is in effect, and the cluster was whole after the last one.
    pub is_calm: Cell<bool>,
    /// The data of a node was destroyed, and the cluster has not been whole since.
    pub has_damage: Cell<bool>,
    /// An operator has recovered a partition, so its backup may contradict it.
    pub has_recovered: Cell<bool>,
    /// Clients begin nothing new.
    pub is_ending: Cell<bool>,
    /// Clients wait until this ends.
    pub is_idle: Cell<bool>,
    bucket: Option<SimBucket>,
    /// Lost ones included.
    all_pyramids: RefCell<Vec<Rc<Node>>>,
    partitions: RefCell<Vec<Rc<PartitionModel>>>,
}

impl Cluster {
    /// No node runs yet.
    pub fn new(shape: RunShape, random: Random) -> Rc<Cluster> {
        let bucket = shape.has_bucket.then(|| SimBucket::new(&random));
        Cluster::with(shape, ClusterId(1), bucket, random)
    }

    /// A cluster on new machines that has the bucket of this one. No node runs yet.
    pub fn successor(&self, pyramids: usize) -> Rc<Cluster> {
        let (shape, id) = (RunShape { pyramids, ..self.shape }, ClusterId(self.setup.id.0 + 1));
        let bucket = self.bucket().for_new_cluster();
        Cluster::with(shape, id, Some(bucket), Random::new(self.random.seed()))
    }

    fn with(
        shape: RunShape,
        id: ClusterId,
        bucket: Option<SimBucket>,
        random: Random,
    ) -> Rc<Cluster> {
        let network = start_network(random.seed());
        let setup =
            ClusterSetup { id, awaits_restore: id != ClusterId(1), hosts_actors: shape.has_actors };
        let cluster = Rc::new(Cluster {
            shape,
            setup,
            obelisk: Rc::new(Node::new(0, &network, random.seed(), setup, None)),
            bucket,
            random,
            network,
            group: GroupModel::default(),
            transfers: TransferModel::default(),
            tickets: TicketModel::default(),
            actors: ActorModel::default(),
            access: AccessModel::default(),
            schemas: SchemaModel::default(),
            queues: QueueModel::default(),
            mirror: OnceCell::new(),
            is_calm: Cell::new(false),
            has_damage: Cell::new(false),
            has_recovered: Cell::new(false),
            is_ending: Cell::new(false),
            is_idle: Cell::new(false),
            all_pyramids: RefCell::default(),
            partitions: RefCell::default(),
        });
        (0..shape.pyramids).for_each(|_| drop(cluster.add_pyramid()));
        cluster
    }

    pub fn add_pyramid(self: &Rc<Self>) -> Rc<Node> {
        let host = self.all_pyramids.borrow().len() + 1;
        let (seed, bucket) = (self.random.seed(), self.bucket.as_ref().map(|it| it.client(host)));
        let node = Rc::new(Node::new(host, &self.network, seed, self.setup, bucket));
        self.all_pyramids.borrow_mut().push(node.clone());
        self.watch_deletions(&node);
        node
    }

    /// Requires that the node deletes a complete replica only if two other disks have its records.
    pub fn watch_deletions(self: &Rc<Self>, node: &Rc<Node>) {
        let (cluster, node, mut deletions) =
            (self.clone(), node.clone(), node.disk().watch_deletions());
        spawn_local(async move {
            while let Some((id, end)) = deletions.recv().await {
                count("deleted replicas");
                let Some(model) = cluster.partitions().into_iter().find(|model| model.id == id)
                else {
                    continue;
                };
                let needed = end.min(model.acknowledged.get());
                let mut disks = cluster.pyramids();
                disks.retain(|node| cluster.stored_end(node, id) >= needed);
                let is_safe =
                    disks.len() >= 2 || cluster.has_damage.get() || !model.kind.keeps_all();
                require!(
                    is_safe,
                    "{node} deleted its replica of {model} before two others had {needed} records"
                );
            }
        });
    }

    /// The pause of a client between two requests.
    pub async fn pause_client(&self, millis: Range<u64>) {
        self.random.sleep(millis.clone()).await;
        while self.is_idle.get() {
            self.random.sleep(millis.clone()).await;
        }
    }

    /// The Pyramids that are not lost.
    pub fn pyramids(&self) -> Vec<Rc<Node>> {
        self.all_pyramids.borrow().iter().filter(|node| !node.is_lost.get()).cloned().collect()
    }

    pub fn pyramid(&self, number: NodeNumber) -> Option<Rc<Node>> {
        self.pyramids().into_iter().find(|node| node.number() == Some(number))
    }

    pub fn partitions(&self) -> Vec<Rc<PartitionModel>> {
        self.partitions.borrow().clone()
    }

    /// Like `partitions`, with those of the mirror.
    pub fn movable_partitions(&self) -> Vec<Rc<PartitionModel>> {
        let mirrored = self.mirror.get().into_iter().flat_map(|run| run.movable_partitions());
        self.partitions().into_iter().chain(mirrored).collect()
    }

    pub fn add_partition(&self, model: Rc<PartitionModel>) {
        self.partitions.borrow_mut().push(model);
    }

    pub fn forget_log(&self, log: LogNumber) {
        self.partitions.borrow_mut().retain(|model| model.id.log != log);
    }

    pub fn tiered_partitions(&self) -> Vec<Rc<PartitionModel>> {
        self.partitions.borrow().iter().filter(|model| model.kind.is_tiered()).cloned().collect()
    }

    pub fn bucket(&self) -> &SimBucket {
        self.bucket.as_ref().expect("the run has a bucket")
    }

    /// The records before this offset may leave the disks, because the bucket has them.
    pub fn tiered_end(&self, id: PartitionId) -> u64 {
        let manifest = self.bucket.as_ref().map(|bucket| bucket.contents.manifest(id));
        manifest.filter(|manifest| manifest.is_tiered).map_or(0, |manifest| manifest.end.0)
    }

    /// The end of the records that a node has on its disk, or need not have there.
    pub fn stored_end(&self, node: &Node, id: PartitionId) -> u64 {
        node.disk().stored_end(id).max(self.tiered_end(id))
    }

    /// The number of nodes that have ever synced the records of a partition up to `end`.
    pub fn nodes_that_synced(&self, id: PartitionId, end: u64) -> usize {
        let has_synced =
            |node: &&Rc<Node>| node.all_disks().iter().any(|disk| disk.synced_end(id) >= end);
        self.all_pyramids.borrow().iter().filter(has_synced).count()
    }

    /// The process of a random Pyramid that has joined. It may be paused or cut off.
    pub fn any_process(&self) -> Option<Arc<NodeProcess>> {
        let mut processes: Vec<_> =
            self.pyramids().iter().filter_map(|node| node.process()).collect();
        processes.retain(|process| {
            matches!(process.phase(), ProcessPhase::Joined | ProcessPhase::Ready)
        });
        self.random.pick(&processes)
    }

    /// Like `any_process`, among those that no fault controls, if there is one.
    pub fn free_process(&self) -> Option<Arc<NodeProcess>> {
        let mut nodes = self.pyramids();
        nodes.retain(|node| !node.is_claimed.get() && node.is_ready());
        self.random.pick(&nodes).and_then(|node| node.process()).or_else(|| self.any_process())
    }

    /// The directory, as a random node knows it.
    pub async fn directory(&self) -> Option<Arc<Directory>> {
        self.free_process()?.ask(|shen| async move { shen.view().directory() }).await
    }

    /// The replicas of a partition, as a random node knows them.
    pub async fn replicas(&self, id: PartitionId) -> Option<PartitionCopies> {
        self.free_process()?
            .ask(move |shen| async move { shen.view().partition_copies(id) })
            .await?
    }

    pub async fn leader(&self, id: PartitionId) -> Option<Rc<Node>> {
        self.pyramid(self.replicas(id).await?.leader?)
    }

    pub async fn leader_of(
        &self,
        TopicPartition(log, partition): TopicPartition<'_>,
    ) -> Option<Rc<Node>> {
        let log = self.directory().await?.log(&log.parse().ok()?)?.number;
        self.leader(PartitionId::new(log.0, partition)).await
    }

    /// Repeats an attempt until it succeeds. Fails the run with its last error if that takes too long.
    pub async fn eventually<T>(
        &self,
        goal: impl Display,
        mut attempt: impl AsyncFnMut() -> Result<T, String>,
    ) -> T {
        let (began, mut pause) = (elapsed(), Duration::from_millis(40));
        loop {
            match attempt().await {
                Ok(value) => return value,
                Err(error) if elapsed() > began + PATIENCE => {
                    self.note_partitions().await;
                    fail(format_args!("not within {PATIENCE:?}: {goal}: {error}"))
                }
                Err(_) => sleep(pause).await,
            }
            pause = (pause * 3 / 2).min(Duration::from_secs(1));
        }
    }

    /// Adds to the history what each node knows about the partitions that lack something.
    async fn note_partitions(&self) {
        for (node, process) in
            self.pyramids().iter().filter_map(|node| Some((node, node.process()?)))
        {
            let lines = process.ask(|shen| async move {
                let directory = shen.view().directory();
                let describe = |id| {
                    let (replicas, change) =
                        (shen.view().partition_copies(id)?, directory.partition_move(id));
                    let is_whole =
                        change.is_none() && replicas.in_sync.len() == replicas.nodes.len();
                    (!is_whole).then(|| {
                        format!("{id} {replicas:?} {change:?} {:?}", shen.view().obstacle(id))
                    })
                };
                let ids = directory.logs().flat_map(|log| {
                    (0..log.partitions).map(|number| PartitionId::new(log.number.0, number))
                });
                ids.filter_map(describe).take(4).collect::<Vec<_>>()
            });
            lines
                .await
                .into_iter()
                .flatten()
                .for_each(|line| note(format_args!("{node} knows: {line}")));
        }
    }

    /// Creates a log, and starts the clients of its partitions.
    pub async fn create_log(self: &Rc<Self>, name: &str, kind: LogKind, partitions: u32) {
        let first = self.create_unused_log(name, kind, partitions).await;
        for partition in 0..partitions {
            let model =
                Rc::new(PartitionModel::new(name, PartitionId::new(first.log.0, partition), kind));
            self.add_partition(model.clone());
            spawn_local(workload::produce(self.clone(), model));
        }
    }

    /// Creates a log without clients. Returns its first partition.
    pub async fn create_unused_log(
        &self,
        name: &str,
        kind: LogKind,
        partitions: u32,
    ) -> PartitionId {
        note(format_args!("log {name} is created"));
        let create = CreateLog {
            name: name.parse().expect("a valid name"),
            partitions: Some(partitions),
            replication_factor: self.random.chance(30).then_some(3),
            settings: log_settings(kind),
            // Only a log with a schema gets column files.
            schema: (name == "ledger").then(|| "transfer BIGINT".parse().expect("a valid schema")),
            validate_only: false,
        };
        let attempt = async || {
            let (process, create) = (self.free_process().ok_or("no node runs")?, create.clone());
            let created = process.ask(|shen| async move {
                // The call also waits until the partitions are served.
                let (name, mut changes) = (create.name.clone(), shen.view().watch_directory());
                tokio::select! {
                    Err(error) = shen.admin().create_log(create) => Err(error.to_string()),
                    directory = changes.wait_for(|directory| directory.log(&name).is_some()) => {
                        let directory = directory.expect("the node runs");
                        let id = PartitionId::new(directory.log(&name).expect("it exists").number.0, 0);
                        Ok((id, directory.placement(id).map(|placement| placement.replicas.len())))
                    }
                }
            });
            created.await.ok_or("no answer")?
        };
        let (id, replicas) = self.eventually(format_args!("log {name} is created"), attempt).await;
        require!(replicas == Some(3), "log {name} has {replicas:?} replicas instead of three");
        id
    }
}

fn log_settings(kind: LogKind) -> Vec<(String, String)> {
    let retention_ms = RETENTION.as_millis().to_string();
    let (tiered, local) = (("remote.storage.enable", "true"), ("local.retention.ms", "300"));
    let settings: &[(&str, &str)] = match kind {
        LogKind::Plain => &[],
        LogKind::Strict => &[("min.insync.replicas", "3")],
        LogKind::Expiring => &[("retention.ms", &retention_ms)],
        LogKind::Tiered => &[tiered, local],
        LogKind::TieredLater => &[("local.retention.bytes", "1024")],
        LogKind::TieredExpiring => &[tiered, local, ("retention.ms", &retention_ms)],
        LogKind::Compacted => &[
            ("cleanup.policy", "compact"),
            ("delete.retention.ms", "300"),
            ("min.cleanable.dirty.ratio", "0.01"),
        ],
    };
    settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}
