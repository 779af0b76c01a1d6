//! A node with a store, partitions, the directory and the shards.

use super::{Account, eventually};
use crate::{
    DurableActors, DurableArguments, DurableMutation, DurableSettings, HttpClient, OutboundClient,
    durable_child,
};
use pyralog_behaviour::{
    ChildSpec, SupervisionTree, Supervisor, SupervisorMessage, SupervisorSpec, Vitals,
};
use pyralog_disk::HealthLatch;
use pyralog_env::sim::{SimClock, SimDisk, SimEntropy};
use pyralog_env::{Clock, Disk, RealClock};
use pyralog_log::LogOptions;
use pyralog_messaging::Messaging;
use pyralog_model::{
    BatchHeader, ClusterId, LogName, LogSettings, NodeName, Offset, PartitionId, Record, StoreId,
    decode_records,
};
use pyralog_partition::{
    CleanupOptions, KeyIndexSettings, PartitionRegistry, PartitionServices, Reconciler,
    ReconcilerArguments, Store, StoreArguments, StoreGauges, StoreHandle, StoreMessage,
};
use pyralog_pharaoh::simulated::SimObelisk;
use pyralog_shen::{CreateLog, NodeIdentity, Shen, ShenSettings};
use ractor::{Actor, ActorCell, call_t};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::task::JoinHandle;

const STORE: StoreId = StoreId(9);

/// The parts of a node that survive its restart.
pub(super) struct Machine {
    pub(super) disk: SimDisk,
    pub(super) settings: DurableSettings,
    pub(super) mutation: Option<DurableMutation>,
    pub(super) obelisk: SimObelisk,
    /// Replaces the real clock for the shards and their callers.
    pub(super) actor_clock: Option<Arc<SimClock>>,
    pub(super) outbound: Arc<dyn OutboundClient>,
    starts: AtomicU64,
}

pub(super) struct TestNode {
    pub(super) shen: Shen,
    pub(super) store: StoreHandle,
    pub(super) actors: DurableActors,
    tree: SupervisionTree,
    running: Vec<(ActorCell, JoinHandle<()>)>,
}

impl Machine {
    pub(super) fn new(seed: u64) -> Machine {
        let disk = SimDisk::new(seed);
        disk.create_dir_all(Path::new("/data")).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        Machine {
            disk,
            settings: DurableSettings { segment_bytes: 8 << 10, ..DurableSettings::default() },
            mutation: None,
            obelisk: SimObelisk::new(ClusterId(3), Arc::new(RealClock::default())),
            actor_clock: None,
            outbound: Arc::new(HttpClient::default()),
            starts: AtomicU64::new(0),
        }
    }

    /// Starts a node that hosts accounts and has the log `ledger`.
    pub(super) async fn start_bank(&self) -> TestNode {
        let node = self.start().await;
        if node.shen.view().log("ledger").is_none() {
            node.create_log("ledger", 2, &[]).await;
        }
        node.actors.host::<Account>().await.unwrap();
        node
    }

    pub(super) async fn start(&self) -> TestNode {
        let clock: Arc<dyn Clock> = Arc::new(RealClock::default());
        let (store, store_join) = Actor::spawn(None, Store, self.store(&clock)).await.unwrap();
        let handle = call_t!(store, StoreMessage::GiveHandle, 20_000).unwrap();
        let start = |name, spec| Supervisor::start(name, spec, Arc::clone(&clock), None);
        let with = |child: ChildSpec| SupervisorSpec::one_for_one(vec![child]);
        let (partitions, partitions_join) =
            start("partitions", SupervisorSpec::dynamic()).await.unwrap();
        let (pharaoh, directory) = self.obelisk.member_client(Arc::new(self.disk.clone()), STORE);
        let (coordination, coordination_join) =
            start("coordination", with(directory)).await.unwrap();
        let registry = PartitionRegistry::default();
        let reconciler = ReconcilerArguments {
            replication: None,
            hub: pharaoh.hub().clone(),
            store_id: STORE,
            partitions: partitions.clone(),
            store: handle.clone(),
            registry: registry.clone(),
            services: PartitionServices::default(),
            vitals: Vitals::default(),
        };
        let (reconciler, reconciler_join) =
            Actor::spawn(None, Reconciler, reconciler).await.unwrap();
        let identity = NodeIdentity { name: NodeName("one".into()), store: STORE };
        let shen = Shen::new(identity, shen_settings(), pharaoh.clone(), registry);
        shen.view().wait_until_joined().await;
        let version = self.obelisk.directory().last_index();
        pharaoh.hub().wait_for_index(version, super::TIMEOUT).await.unwrap();
        shen.view().wait_until_all_served().await;
        let entropy = SimEntropy::new(self.starts.fetch_add(1, Ordering::Relaxed));
        let messaging = Messaging::new(&entropy);
        let actor_clock = self.actor_clock.clone().map_or(Arc::clone(&clock), |it| it as _);
        let actors = DurableActors::new(DurableArguments {
            shen: shen.clone(),
            pharaoh,
            messaging,
            outbound: Arc::clone(&self.outbound),
            clock: actor_clock,
            entropy: Arc::new(entropy),
            settings: self.settings,
        });
        let actors = actors.with_mutation(self.mutation);
        let (root, root_join) = start("node", with(durable_child(&actors))).await.unwrap();
        let running = vec![
            (root.get_cell(), root_join),
            (reconciler.get_cell(), reconciler_join),
            (coordination.get_cell(), coordination_join),
            (partitions.get_cell(), partitions_join),
            (store.get_cell(), store_join),
        ];
        TestNode { shen, store: handle, actors, tree: SupervisionTree::new(root), running }
    }

    fn store(&self, clock: &Arc<dyn Clock>) -> StoreArguments {
        StoreArguments {
            disk: Arc::new(self.disk.clone()),
            clock: Arc::clone(clock),
            pyramid: PathBuf::from("/data/pyramid"),
            store: STORE,
            cleanup: CleanupOptions::default(),
            key_index: KeyIndexSettings::default(),
            options: LogOptions {
                wal_file_bytes: 2 << 20,
                wal_files_max: 2,
                wal_direct: false,
                ..LogOptions::default()
            },
            health: HealthLatch::default(),
            gauges: Arc::new(StoreGauges::default()),
            vitals: Vitals::default(),
        }
    }
}

impl TestNode {
    pub(super) async fn kill(self) {
        let _ = call_t!(self.tree.root(), SupervisorMessage::Shutdown, 20_000);
        for (actor, join) in self.running {
            actor.kill();
            join.await.unwrap();
        }
    }

    /// Kills all shards that run. Their supervisor starts them again.
    pub(super) async fn kill_shards(&self) {
        for shard in 0..pyralog_shen::SHARDS_DEFAULT {
            let _ = self.tree.kill(&format!("node/actors/{shard}")).await;
        }
    }

    pub(super) async fn create_log(&self, name: &str, partitions: u32, settings: &[(&str, &str)]) {
        let create = CreateLog {
            name: LogName::for_user(name).unwrap(),
            partitions: Some(partitions),
            replication_factor: None,
            settings: settings
                .iter()
                .map(|(key, value)| ((*key).into(), (*value).into()))
                .collect(),
            schema: None,
            validate_only: false,
        };
        self.shen.admin().create_log(create).await.unwrap();
    }

    /// The records of a log, partition after partition.
    pub(super) async fn records(&self, name: &str) -> Vec<Record> {
        let (log, mut records) = (self.shen.view().log(name).unwrap(), Vec::new());
        for id in (0..log.partitions).map(|number| PartitionId::new(log.number.0, number)) {
            let mut from = Offset::ZERO;
            while from < self.shen.records().watermarks(id).unwrap().high {
                for batch in self.shen.records().read(id, from, 1 << 20).await.unwrap().batches {
                    let header = BatchHeader::parse(&batch).unwrap();
                    records.extend(decode_records(&header, &batch, 1 << 24).unwrap().flatten());
                    from = Offset(header.base_offset as u64 + header.offset_count());
                }
            }
        }
        records
    }

    /// The values of a log as text, once no output waits.
    pub(super) async fn delivered(&self, name: &str) -> Vec<String> {
        eventually("outputs", async || self.actors.metrics().outputs_waiting == 0).await;
        let text = |record: Record| String::from_utf8(record.value.unwrap().into()).unwrap();
        self.records(name).await.into_iter().map(text).collect()
    }
}

fn shen_settings() -> ShenSettings {
    ShenSettings {
        default_partitions: 1,
        partitions_per_log_max: 16,
        shards: pyralog_shen::SHARDS_DEFAULT,
        partitions_max: 40,
        replication_factor: 1,
        log_settings: LogSettings::default(),
    }
}
