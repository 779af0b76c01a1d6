//! The parts of a node that the listener uses: a store on a simulated disk, the directory, partitions
//! and groups.

use pyralog_behaviour::{ChildContext, ChildSpec, SupervisorMessage, SupervisorSpec};
use pyralog_disk::HealthLatch;
use pyralog_env::sim::SimDisk;
use pyralog_env::{Disk, RealClock, RealEntropy};
use pyralog_groups::{GroupSettings, Groups, TransactionSettings, Transactions, groups_child};
use pyralog_log::LogOptions;
use pyralog_model::{ClusterId, LogSettings, NodeName, StoreId};
use pyralog_partition::{
    CleanupOptions, KeyIndexSettings, PartitionRegistry, PartitionServices, Reconciler,
    ReconcilerArguments, ReconcilerMessage, Store, StoreArguments, StoreGauges, StoreMessage,
};
use pyralog_pharaoh::DirectoryHub;
use pyralog_pharaoh::simulated::SimObelisk;
use pyralog_shen::{NodeIdentity, Shen, ShenSettings};
use ractor::concurrency::JoinHandle;
use ractor::{Actor, ActorRef, SpawnErr, call_t};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const STORE_TIMEOUT_MS: u64 = 10_000;
pub const ORPHAN_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// An Obelisk for a new cluster.
pub fn cluster() -> SimObelisk {
    SimObelisk::new(ClusterId(7), Arc::new(RealClock::default()))
}

/// The children that must start before the listener, and the handles for it.
pub fn children(obelisk: &SimObelisk, id: StoreId) -> (Vec<ChildSpec>, Shen, Groups) {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(7));
    let (pharaoh, directory) = obelisk.member_client(disk.clone(), id);
    let (hub, registry) = (pharaoh.hub().clone(), PartitionRegistry::default());
    let identity = NodeIdentity { name: NodeName("test".to_owned()), store: id };
    let settings = ShenSettings {
        default_partitions: 5,
        partitions_per_log_max: 1024,
        shards: pyralog_shen::SHARDS_DEFAULT,
        partitions_max: 4096,
        replication_factor: 1,
        log_settings: LogSettings::default(),
    };
    let shen = Shen::new(identity, settings, pharaoh, registry.clone());
    // Without the delay for further members the tests are faster.
    let settings = GroupSettings {
        initial_rebalance_delay: Duration::ZERO,
        transactions: TransactionSettings {
            check_interval: ORPHAN_CHECK_INTERVAL,
            ..Default::default()
        },
        ..GroupSettings::default()
    };
    let clock = Arc::new(RealClock::default());
    let groups = Groups::new(shen.clone(), clock, Arc::new(RealEntropy), settings);
    let children = vec![
        store(disk, id),
        ChildSpec::supervisor("partitions", |_| SupervisorSpec::dynamic()),
        directory,
        reconciler(hub, registry, id),
        groups_child(&groups),
        Transactions::new(&groups, &shen).child(),
        Transactions::new(&groups, &shen).recoveries_child(),
    ];
    (children, shen, groups)
}

fn store(disk: Arc<dyn Disk>, id: StoreId) -> ChildSpec {
    let start = move |context: ChildContext| {
        let arguments = StoreArguments {
            disk: disk.clone(),
            clock: Arc::new(RealClock::default()),
            pyramid: Path::new("/data/pyramid").to_owned(),
            store: id,
            options: LogOptions { wal_file_bytes: 1 << 20, ..LogOptions::default() },
            cleanup: CleanupOptions::default(),
            key_index: KeyIndexSettings::default(),
            health: HealthLatch::default(),
            gauges: Arc::new(StoreGauges::default()),
            vitals: context.vitals(),
        };
        Actor::spawn_linked(None, Store, arguments, context.supervisor())
    };
    ChildSpec::new::<StoreMessage, _, _>("store", "store", start)
}

fn reconciler(hub: DirectoryHub, registry: PartitionRegistry, store_id: StoreId) -> ChildSpec {
    let start = move |context| start_reconciler(context, hub.clone(), registry.clone(), store_id);
    ChildSpec::new::<ReconcilerMessage, _, _>("reconciler", "reconciler", start)
}

async fn start_reconciler(
    context: ChildContext,
    hub: DirectoryHub,
    registry: PartitionRegistry,
    store_id: StoreId,
) -> Result<(ActorRef<ReconcilerMessage>, JoinHandle<()>), SpawnErr> {
    let missing = || SpawnErr::StartupFailed("an earlier sibling is not up".into());
    let store: ActorRef<StoreMessage> = context.sibling("store").ok_or_else(missing)?;
    let partitions: ActorRef<SupervisorMessage> =
        context.sibling("partitions").ok_or_else(missing)?;
    let store = call_t!(store, StoreMessage::GiveHandle, STORE_TIMEOUT_MS)
        .map_err(|error| SpawnErr::StartupFailed(error.into()))?;
    let vitals = context.vitals();
    let services = PartitionServices::default();
    let arguments = ReconcilerArguments {
        hub,
        store_id,
        partitions,
        store,
        registry,
        services,
        replication: None,
        vitals,
    };
    Actor::spawn_linked(None, Reconciler, arguments, context.supervisor()).await
}

/// Accepts every client.
pub fn open_access() -> pyralog_access::Access {
    let (clock, entropy) = (pyralog_env::RealClock::default(), pyralog_env::RealEntropy);
    pyralog_access::Access::new(
        Default::default(),
        Default::default(),
        Arc::new(clock),
        Arc::new(entropy),
    )
}
