//! The Pyramid for the tests of all crates that use [`Shen`]. Its store, directory and partitions are the real
//! ones. The disk and the Obelisk are simulated. Its functions panic on errors that no test expects.

use crate::{CreateLog, LogMetadata, NodeIdentity, SHARDS_DEFAULT, Shen, ShenSettings};
use pyralog_behaviour::{
    ChildSpec, SupervisionTree, Supervisor, SupervisorMessage, SupervisorSpec, Vitals,
};
use pyralog_disk::HealthLatch;
use pyralog_env::sim::SimDisk;
use pyralog_env::{Disk, RealClock, RealDisk, RealEntropy};
use pyralog_log::LogOptions;
use pyralog_model::{ApiError, ClusterId, LogName, LogSettings, NodeName, StoreId};
use pyralog_partition::{
    PartitionRegistry, PartitionServices, Reconciler, ReconcilerArguments, Store, StoreArguments,
    StoreHandle, StoreMessage,
};
use pyralog_pharaoh::simulated::SimObelisk;
use pyralog_pharaoh::{DirectoryHub, Pharaoh, PharaohOptions};
use ractor::{Actor, ActorCell, ActorRef, call_t};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::task::JoinHandle;

const TIMEOUT_MS: u64 = 20_000;

/// What survives a restart of a [`TestPyramid`].
#[derive(Clone)]
pub struct TestMachine {
    /// The disk.
    pub disk: SimDisk,
    /// If this is set, the store uses this folder of the real disk.
    pub real_folder: Option<PathBuf>,
    /// The Obelisk of the cluster.
    pub obelisk: SimObelisk,
    /// The identity of the node.
    pub store: StoreId,
    /// Defaults and limits of logs.
    pub settings: ShenSettings,
    /// The sizes of the store's files.
    pub log_options: LogOptions,
    /// The sources of ids.
    pub services: PartitionServices,
}

impl TestMachine {
    /// The first node of a new cluster. `seed` decides what a power failure leaves on the disk.
    pub fn new(seed: u64) -> TestMachine {
        TestMachine {
            disk: empty_disk(seed),
            real_folder: None,
            obelisk: SimObelisk::new(ClusterId(3), Arc::new(RealClock::default())),
            store: StoreId(1),
            settings: ShenSettings {
                default_partitions: 1,
                partitions_per_log_max: 1_024,
                shards: SHARDS_DEFAULT,
                partitions_max: 4_096,
                replication_factor: 1,
                log_settings: LogSettings::default(),
            },
            log_options: LogOptions {
                wal_file_bytes: 256 << 10,
                wal_files_max: 2,
                wal_direct: false,
                ..LogOptions::default()
            },
            services: PartitionServices::default(),
        }
    }

    /// The next node of the same cluster, with an empty disk.
    pub fn next(&self) -> TestMachine {
        let store = StoreId(self.store.0 + 1);
        TestMachine { disk: empty_disk(store.0 as u64), real_folder: None, store, ..self.clone() }
    }

    /// Starts the node, and waits until it has joined its cluster.
    pub async fn start(&self) -> TestPyramid {
        let (store_actor, store) = self.start_store().await;
        let (partitions, partitions_join) =
            supervise("partitions", SupervisorSpec::dynamic()).await;
        let (pharaoh, directory) =
            self.obelisk.member_client(Arc::new(self.disk.clone()), self.store);
        let (coordination, coordination_join) =
            supervise("coordination", SupervisorSpec::one_for_one(vec![directory])).await;
        let registry = PartitionRegistry::default();
        let arguments = ReconcilerArguments {
            replication: None,
            hub: pharaoh.hub().clone(),
            store_id: self.store,
            partitions: partitions.clone(),
            store: store.clone(),
            registry: registry.clone(),
            services: self.services.clone(),
            vitals: Vitals::default(),
        };
        let (reconciler, reconciler_join) =
            Actor::spawn(None, Reconciler, arguments).await.expect("the reconciler starts");
        let actors = vec![
            (reconciler.get_cell(), reconciler_join),
            (coordination.get_cell(), coordination_join),
            (partitions.get_cell(), partitions_join),
            store_actor,
        ];
        let shen = self.facade(pharaoh, registry);
        shen.view().wait_until_joined().await;
        TestPyramid { shen, store, partitions, coordination, trees: Vec::new(), actors }
    }

    /// The façade of a node that runs no actors, and has not joined its cluster.
    pub fn idle_facade(&self) -> Shen {
        let pharaoh = Pharaoh::new(PharaohOptions {
            endpoints: vec![self.obelisk.endpoint()],
            hub: DirectoryHub::default(),
            clock: Arc::new(RealClock::default()),
            entropy: Arc::new(RealEntropy),
        });
        self.facade(pharaoh, PartitionRegistry::default())
    }

    pub(crate) fn facade(&self, pharaoh: Pharaoh, registry: PartitionRegistry) -> Shen {
        let name = NodeName(format!("node-{:x}", self.store.0));
        Shen::new(
            NodeIdentity { name, store: self.store },
            self.settings.clone(),
            pharaoh,
            registry,
        )
    }

    pub(crate) async fn start_store(&self) -> ((ActorCell, JoinHandle<()>), StoreHandle) {
        let (disk, folder): (Arc<dyn Disk>, &Path) = match &self.real_folder {
            Some(folder) => (Arc::new(RealDisk), folder),
            None => (Arc::new(self.disk.clone()), Path::new("/data")),
        };
        let arguments = StoreArguments {
            further_journals: Vec::new(),
            disk,
            clock: Arc::new(RealClock::default()),
            pyramid: folder.join("pyramid"),
            store: self.store,
            cleanup: Default::default(),
            key_index: Default::default(),
            options: self.log_options.clone(),
            health: HealthLatch::default(),
            gauges: Arc::default(),
            vitals: Vitals::default(),
        };
        let (store, join) = Actor::spawn(None, Store, arguments).await.expect("the store starts");
        let handle = call_t!(store, StoreMessage::GiveHandle, TIMEOUT_MS).expect("the store runs");
        ((store.get_cell(), join), handle)
    }
}

/// A running node.
pub struct TestPyramid {
    /// The façade.
    pub shen: Shen,
    /// The store.
    pub store: StoreHandle,
    /// The supervisor of the partitions.
    pub partitions: ActorRef<SupervisorMessage>,
    /// The supervisor of the node's copy of the directory.
    pub coordination: ActorRef<SupervisorMessage>,
    trees: Vec<ActorRef<SupervisorMessage>>,
    /// In the order in which they are killed.
    actors: Vec<(ActorCell, JoinHandle<()>)>,
}

impl TestPyramid {
    /// Starts the actors under test, below the supervisor `root`. Each may depend on earlier ones.
    pub async fn supervise(&mut self, children: Vec<ChildSpec>) -> SupervisionTree {
        let (root, join) = supervise("root", SupervisorSpec::rest_for_one(children)).await;
        self.trees.push(root.clone());
        self.actors.insert(0, (root.get_cell(), join));
        SupervisionTree::new(root)
    }

    /// Creates a log. An empty `schema` means none.
    pub async fn create_log(
        &self,
        name: &str,
        partitions: u32,
        schema: &str,
        settings: &[(&str, &str)],
    ) -> Result<Arc<LogMetadata>, ApiError> {
        let create = CreateLog {
            name: LogName::for_user(name).expect("the name is valid"),
            partitions: Some(partitions),
            replication_factor: None,
            settings: settings.iter().map(|&(key, value)| (key.into(), value.into())).collect(),
            schema: (!schema.is_empty()).then(|| schema.parse().expect("the schema is valid")),
            validate_only: false,
        };
        self.shen.admin().create_log(create).await
    }

    /// Stops the actors under test. Then it kills the others, so that the store writes no checkpoint.
    pub async fn kill(self) {
        for tree in self.trees {
            // A test may have made the tree fail.
            let _ = call_t!(tree, SupervisorMessage::Shutdown, TIMEOUT_MS);
        }
        for (actor, join) in self.actors {
            actor.kill();
            join.await.expect("the runtime is running");
        }
    }
}

fn empty_disk(seed: u64) -> SimDisk {
    let disk = SimDisk::new(seed);
    let created = disk.create_dir_all(Path::new("/data"));
    created.and_then(|()| disk.sync_dir(Path::new("/"))).expect("the disk has no faults yet");
    disk
}

async fn supervise(
    name: &str,
    spec: SupervisorSpec,
) -> (ActorRef<SupervisorMessage>, JoinHandle<()>) {
    let started = Supervisor::start(name, spec, Arc::new(RealClock::default()), None).await;
    started.expect("the children start")
}
