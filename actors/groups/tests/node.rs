//! A node with everything that groups need: a store on a simulated disk, partitions, the directory,
//! and the coordinators.

use pyralog_behaviour::{Supervisor, SupervisorMessage, SupervisorSpec, Vitals};
use pyralog_disk::HealthLatch;
use pyralog_env::sim::{SimDisk, SimEntropy};
use pyralog_env::{Clock, Disk, RealClock};
use pyralog_groups::{GroupSettings, Groups, groups_child};
use pyralog_log::LogOptions;
use pyralog_model::{ClusterId, LogName, LogNumber, LogSettings, NodeName, StoreId};
use pyralog_partition::{
    CleanupOptions, KeyIndexSettings, PartitionRegistry, PartitionServices, Reconciler,
    ReconcilerArguments, Store, StoreArguments, StoreGauges, StoreMessage,
};
use pyralog_pharaoh::simulated::SimObelisk;
use pyralog_shen::{CreateLog, NodeIdentity, Shen, ShenSettings};
use ractor::{Actor, ActorCell, ActorRef, call_t};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::task::JoinHandle;

/// The parts of a node that survive its restart.
#[derive(Clone)]
pub struct NodeStorage {
    pub disk: SimDisk,
    obelisk: SimObelisk,
    store: StoreId,
}

impl NodeStorage {
    pub fn new() -> NodeStorage {
        let obelisk = SimObelisk::new(ClusterId(3), Arc::new(RealClock::default()));
        NodeStorage::with(obelisk, StoreId(9))
    }

    /// The storage of another node in the same cluster.
    pub fn other_node(&self) -> NodeStorage {
        NodeStorage::with(self.obelisk.clone(), StoreId(self.store.0 + 1))
    }

    fn with(obelisk: SimObelisk, store: StoreId) -> NodeStorage {
        let disk = SimDisk::new(11);
        disk.create_dir_all(Path::new("/data")).unwrap();
        NodeStorage { disk, obelisk, store }
    }
}

pub struct Node {
    pub shen: Shen,
    pub groups: Groups,
    pub tree: ActorRef<SupervisorMessage>,
    actors: Vec<(ActorCell, JoinHandle<()>)>,
}

impl Node {
    pub async fn start(storage: &NodeStorage, settings: GroupSettings) -> Node {
        let clock: Arc<dyn Clock> = Arc::new(RealClock::default());
        let (store, store_join) = Actor::spawn(None, Store, store(storage, &clock)).await.unwrap();
        let handle = call_t!(store, StoreMessage::GiveHandle, 5_000).unwrap();
        let start = |name, spec| Supervisor::start(name, spec, Arc::clone(&clock), None);
        let (partitions, partitions_join) =
            start("partitions", SupervisorSpec::dynamic()).await.unwrap();
        let (pharaoh, directory) =
            storage.obelisk.member_client(Arc::new(storage.disk.clone()), storage.store);
        let spec = SupervisorSpec::one_for_one(vec![directory]);
        let (coordination, coordination_join) = start("coordination", spec).await.unwrap();
        let registry = PartitionRegistry::default();
        let reconciler = ReconcilerArguments {
            replication: None,
            hub: pharaoh.hub().clone(),
            store_id: storage.store,
            partitions: partitions.clone(),
            store: handle,
            registry: registry.clone(),
            services: PartitionServices::default(),
            vitals: Vitals::default(),
        };
        let (reconciler, reconciler_join) =
            Actor::spawn(None, Reconciler, reconciler).await.unwrap();
        let identity = NodeIdentity { name: NodeName("one".into()), store: storage.store };
        let shen = Shen::new(identity, shen_settings(), pharaoh, registry);
        shen.view().wait_until_joined().await;
        let entropy = Arc::new(SimEntropy::new(5));
        let groups = Groups::new(shen.clone(), Arc::clone(&clock), entropy, settings);
        let spec = SupervisorSpec::one_for_one(vec![groups_child(&groups)]);
        let (tree, tree_join) = start("node", spec).await.unwrap();
        let actors = vec![
            (tree.get_cell(), tree_join),
            (reconciler.get_cell(), reconciler_join),
            (coordination.get_cell(), coordination_join),
            (partitions.get_cell(), partitions_join),
            (store.get_cell(), store_join),
        ];
        Node { shen, groups, tree, actors }
    }

    pub async fn kill(self) {
        let _ = call_t!(self.tree, SupervisorMessage::Shutdown, 20_000);
        for (actor, join) in self.actors {
            actor.kill();
            join.await.unwrap();
        }
    }

    pub async fn create_log(&self, name: &str) -> LogNumber {
        let create = CreateLog {
            name: LogName::for_user(name).unwrap(),
            partitions: Some(1),
            replication_factor: None,
            settings: Vec::new(),
            schema: None,
            validate_only: false,
        };
        self.shen.admin().create_log(create).await.unwrap().number
    }
}

fn store(storage: &NodeStorage, clock: &Arc<dyn Clock>) -> StoreArguments {
    StoreArguments {
        disk: Arc::new(storage.disk.clone()),
        clock: Arc::clone(clock),
        pyramid: PathBuf::from("/data/pyramid"),
        store: storage.store,
        cleanup: CleanupOptions::default(),
        key_index: KeyIndexSettings::default(),
        options: LogOptions {
            wal_file_bytes: 256 << 10,
            wal_files_max: 2,
            wal_direct: false,
            ..LogOptions::default()
        },
        health: HealthLatch::default(),
        gauges: Arc::new(StoreGauges::default()),
        vitals: Vitals::default(),
    }
}

fn shen_settings() -> ShenSettings {
    ShenSettings {
        default_partitions: 2,
        partitions_per_log_max: 16,
        shards: pyralog_shen::SHARDS_DEFAULT,
        partitions_max: 40,
        replication_factor: 1,
        log_settings: LogSettings::default(),
    }
}
