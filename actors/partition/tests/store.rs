//! The store on a simulated disk: after kills, after a failed sync, and on a full disk.

use bytes::Bytes;
use pyralog_behaviour::Vitals;
use pyralog_disk::{DiskHealth, HealthLatch};
use pyralog_env::sim::{SimClock, SimDisk};
use pyralog_env::{Clock, Disk, ReserveDisk, WallMillis};
use pyralog_log::{
    AppendRequest, CommitterRequest, CommitterResponse, JournalFolder, LogError, LogOptions,
    PartitionLog, ScarabIds, has_records,
};
use pyralog_model::{
    BatchBuilder, BatchHeader, Durability, LeaderEpoch, Offset, PartitionId, StoreId,
    split_produced_batches,
};
use pyralog_partition::{
    CleanupOptions, KeyIndexSettings, Store, StoreArguments, StoreGauges, StoreHandle, StoreMessage,
};
use ractor::{Actor, ActorRef, SpawnErr, call_t};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;

#[path = "store/cleanup.rs"]
mod cleanup;
#[path = "store/commit_turns.rs"]
mod commit_turns;
#[path = "store/journals.rs"]
mod journals;
#[path = "store/key_index.rs"]
mod key_index;
#[path = "store/partition_deletion.rs"]
mod partition_deletion;
#[path = "store/replicas.rs"]
mod replicas;
#[path = "store/unsynced.rs"]
mod unsynced;

struct StoreFixture {
    disk: SimDisk,
    clock: Arc<SimClock>,
    health: HealthLatch,
    options: LogOptions,
    cleanup: CleanupOptions,
    key_index: KeyIndexSettings,
    further_journals: Vec<JournalFolder>,
}

struct RunningStore {
    actor: ActorRef<StoreMessage>,
    join: JoinHandle<()>,
    store: StoreHandle,
    gauges: Arc<StoreGauges>,
}

/// The state of a partition's leader.
struct PartitionWriter {
    log: Arc<PartitionLog>,
    generation: u64,
    epoch: LeaderEpoch,
    end: Offset,
}

impl StoreFixture {
    fn new() -> StoreFixture {
        let disk = SimDisk::new(7);
        disk.create_dir_all(&PathBuf::from("/data")).unwrap();
        disk.sync_dir(&PathBuf::from("/")).unwrap();
        let options = LogOptions {
            wal_file_bytes: 256 << 10,
            wal_files_max: 2,
            wal_direct: false,
            direct_write_bytes_min: usize::MAX,
            sole_direct_write_bytes_min: usize::MAX,
            ..LogOptions::default()
        };
        let clock = Arc::new(SimClock::new(WallMillis(1_000)));
        // Cleanup runs only on request.
        let cleanup =
            CleanupOptions { interval: Duration::from_secs(3_600), ..CleanupOptions::default() };
        let (health, key_index) = (HealthLatch::default(), KeyIndexSettings::default());
        StoreFixture {
            disk,
            clock,
            health,
            options,
            cleanup,
            key_index,
            further_journals: Vec::new(),
        }
    }

    async fn start(&self) -> Result<RunningStore, SpawnErr> {
        self.start_on(Arc::new(self.disk.clone())).await
    }

    /// Like `start`, with the reserve of a node, which records cannot use.
    async fn start_with_reserve(&self) -> Result<RunningStore, SpawnErr> {
        let disk =
            ReserveDisk::new(Arc::new(self.disk.clone()), Path::new("/data"), &[], has_records);
        self.start_on(Arc::new(disk)).await
    }

    async fn start_on(&self, disk: Arc<dyn Disk>) -> Result<RunningStore, SpawnErr> {
        let gauges = Arc::new(StoreGauges::default());
        let arguments = StoreArguments {
            disk,
            clock: Arc::clone(&self.clock) as Arc<dyn Clock>,
            pyramid: PathBuf::from("/data/pyramid"),
            further_journals: self.further_journals.clone(),
            store: StoreId(9),
            options: self.options.clone(),
            cleanup: self.cleanup,
            key_index: self.key_index,
            health: self.health.clone(),
            gauges: Arc::clone(&gauges),
            vitals: Vitals::default(),
        };
        let (actor, join) = Actor::spawn(None, Store, arguments).await?;
        let store = call_t!(actor, StoreMessage::GiveHandle, 5_000).unwrap();
        Ok(RunningStore { actor, join, store, gauges })
    }
}

impl RunningStore {
    /// Opens a log with the durability `fsync` for writing.
    async fn writer(&self) -> PartitionWriter {
        self.open(PartitionId::new(1, 0), Durability::Fsync).await
    }

    async fn open(&self, id: PartitionId, durability: Durability) -> PartitionWriter {
        let log = self.store.create_partition(id, durability).await.unwrap();
        match self.store.submit(CommitterRequest::Open(Arc::clone(&log))).await.unwrap() {
            CommitterResponse::Opened(opened) => PartitionWriter {
                log,
                generation: opened.generation,
                epoch: LeaderEpoch(opened.last_epoch.0 + 1),
                end: opened.end,
            },
            other => panic!("{other:?}"),
        }
    }

    async fn append(&self, writer: &mut PartitionWriter, value: &[u8]) -> Result<Offset, LogError> {
        self.append_all(writer, batch(value)).await
    }

    async fn append_all(
        &self,
        writer: &mut PartitionWriter,
        batches: Vec<(BatchHeader, Bytes)>,
    ) -> Result<Offset, LogError> {
        let request = writer.request(batches);
        let is_synced = writer.log.durability() == Durability::Fsync;
        let appended = match self.store.submit(CommitterRequest::Append(request)).await? {
            CommitterResponse::Appended(appended) if is_synced => appended.into_inner(),
            CommitterResponse::Accepted(appended) if !is_synced => appended,
            CommitterResponse::Refused(error) => return Err(error),
            other => panic!("{other:?}"),
        };
        writer.end = appended.end;
        Ok(appended.base)
    }

    async fn kill(self) {
        self.actor.kill();
        self.join.await.unwrap();
    }
}

impl PartitionWriter {
    /// An append at the end of the partition.
    fn request(&self, batches: Vec<(BatchHeader, Bytes)>) -> AppendRequest {
        AppendRequest {
            partition: self.log.id(),
            generation: self.generation,
            epoch: self.epoch,
            base: self.end,
            batches,
            scarab_ids: ScarabIds::From(None),
            may_use_reserve: false,
        }
    }
}

fn batch(value: &[u8]) -> Vec<(BatchHeader, Bytes)> {
    let mut builder = BatchBuilder::new();
    builder.push(0, None, Some(value), &[]);
    split_produced_batches(builder.finish().unwrap()).unwrap()
}

async fn read_all(store: &StoreHandle, log: &Arc<PartitionLog>) -> u64 {
    let (mut from, end) = log.bounds();
    let mut records = 0;
    while from < end {
        let slice = store.read(log, from, 1 << 20).await.unwrap();
        for (header, _) in split_produced_batches(slice.batches.concat().into()).unwrap() {
            records += header.records();
            from = Offset(header.base_offset as u64).plus(header.records());
        }
    }
    records
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_killed_store_recovers_everything_it_acknowledged() {
    let fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    let mut writer = running.writer().await;
    for number in 0..50u32 {
        running.append(&mut writer, &number.to_le_bytes()).await.unwrap();
    }
    let old_handle = running.store.clone();
    running.kill().await;
    let gone = old_handle.submit(CommitterRequest::Close(PartitionId::new(1, 0))).await;
    assert!(matches!(gone, Err(LogError::Closed)), "{gone:?}");

    let running = fixture.start().await.unwrap();
    let mut writer = running.writer().await;
    assert_eq!(writer.end, Offset(50));
    assert_eq!(read_all(&running.store, &writer.log).await, 50);
    assert_eq!(running.append(&mut writer, b"more").await.unwrap(), Offset(50));
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_failed_sync_is_final_for_the_process_but_reads_go_on() {
    let fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    let mut writer = running.writer().await;
    running.append(&mut writer, b"kept").await.unwrap();

    fixture.disk.fail_next_sync(".wal");
    let refused = running.append(&mut writer, b"lost").await.unwrap_err();
    assert!(matches!(refused, LogError::Failed { .. }), "{refused}");
    // The disk works again, but nobody knows what it has lost.
    let refused = running.append(&mut writer, b"still refused").await.unwrap_err();
    assert!(matches!(refused, LogError::Failed { .. }), "{refused}");
    assert!(matches!(fixture.health.get(), DiskHealth::Failed { .. }));
    assert_eq!(read_all(&running.store, &writer.log).await, 1);

    running.kill().await;
    assert!(fixture.start().await.is_err(), "a restart must not forget the failure");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_full_disk_refuses_and_resumes() {
    let fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    let mut writer = running.writer().await;
    fixture.disk.set_capacity(fixture.disk.used_bytes());

    let value = vec![1; 8 << 10];
    let mut stored = 0;
    let refused = loop {
        match running.append(&mut writer, &value).await {
            Ok(_) => stored += 1,
            Err(error) => break error,
        }
        assert!(stored < 1_000, "the WAL is bounded: a full disk must be felt");
    };
    assert!(matches!(refused, LogError::DiskFull { .. }), "{refused}");
    assert_eq!(read_all(&running.store, &writer.log).await, stored);
    assert_eq!(fixture.health.get(), DiskHealth::Good);

    fixture.disk.set_capacity(u64::MAX);
    // Appends are refused until the segment writer has noticed that there is room.
    let resumed = async {
        loop {
            let mut again = running.writer().await;
            match running.append(&mut again, &value).await {
                Ok(base) => return base,
                Err(LogError::DiskFull { .. }) => {
                    tokio::time::sleep(Duration::from_millis(1)).await
                }
                Err(other) => panic!("{other}"),
            }
        }
    };
    let base = tokio::time::timeout(std::time::Duration::from_secs(10), resumed).await.unwrap();
    assert_eq!(base, Offset(stored));
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_failed_sync_of_a_directory_is_final() {
    let fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    let mut writer = running.writer().await;
    running.append(&mut writer, b"kept").await.unwrap();
    fixture.disk.fail_next_sync("/data/pyramid/logs");
    let refused = running
        .store
        .create_partition(PartitionId::new(2, 0), Durability::Fsync)
        .await
        .unwrap_err();
    assert!(matches!(refused, LogError::Failed { .. }), "{refused}");
    assert!(matches!(fixture.health.get(), DiskHealth::Failed { .. }));
    let again =
        running.store.create_partition(PartitionId::new(2, 0), Durability::Fsync).await.map(|_| ());
    // Whatever the second attempt returns, nothing is acknowledged any more.
    let refused = running.append(&mut writer, b"lost").await.unwrap_err();
    assert!(matches!(refused, LogError::Failed { .. }), "{refused}, {again:?}");
    running.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_failure_elsewhere_in_the_data_directory_stops_the_store() {
    let fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    let mut writer = running.writer().await;
    running.append(&mut writer, b"kept").await.unwrap();
    fixture.health.fail("the bound of ids: an error");
    let refused = running.append(&mut writer, b"lost").await.unwrap_err();
    assert!(matches!(&refused, LogError::Failed { cause } if cause.contains("ids")), "{refused}");
    let made = running.store.create_partition(PartitionId::new(2, 0), Durability::Fsync).await;
    assert!(matches!(made, Err(LogError::Failed { .. })));
    let deleted = running.store.delete_log(pyralog_model::LogNumber(7)).await;
    assert!(matches!(deleted, Err(LogError::Failed { .. })));
    assert_eq!(read_all(&running.store, &writer.log).await, 1);
    let gauges = running.gauges.clone();
    running.actor.stop(None);
    running.join.await.unwrap();
    assert!(!gauges.has_ended_clean());
    assert!(fixture.start().await.is_err());
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_scrub_finds_damage_and_changes_nothing_else() {
    let mut fixture = StoreFixture::new();
    (fixture.options.segment_bytes, fixture.options.scrub_interval) = (1_000, Duration::ZERO);
    let running = fixture.start().await.unwrap();
    let mut writer = running.writer().await;
    for _ in 0..10 {
        running.append(&mut writer, &[7; 400]).await.unwrap();
    }
    running.kill().await;
    // Recovery writes the records into segments.
    let running = fixture.start().await.unwrap();
    let mut writer = running.writer().await;
    let sound = running.store.scrub().await.unwrap();
    assert!(
        sound.is_pass_complete && sound.segments >= 4 && sound.findings.is_empty(),
        "{sound:?}"
    );
    let segment = PathBuf::from("/data/pyramid/logs/1/0/00000000000000000000.segment");
    fixture.disk.flip_bit(&segment, 400, 1).unwrap();
    let found = running.store.scrub().await.unwrap();
    assert_eq!((found.findings.len(), &found.findings[0].path), (1, &segment));
    let metrics = running.gauges.snapshot();
    assert_eq!((metrics.scrub_passes, metrics.scrub_damages), (2, 1));
    assert_eq!(metrics.scrub_bytes, sound.bytes + found.bytes);
    assert_eq!(running.store.health().get(), DiskHealth::Good);
    let refused = running.store.read(&writer.log, Offset(0), 10).await.unwrap_err();
    assert!(matches!(refused, LogError::Corrupt { .. }), "{refused}");
    running.append(&mut writer, b"more").await.unwrap();
    // The handle outlives the store.
    let store = running.store.clone();
    running.kill().await;
    assert!(matches!(store.scrub().await, Err(LogError::Closed)));
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn partitions_that_are_created_together_share_their_syncs() {
    let fixture = StoreFixture::new();
    let running = fixture.start().await.unwrap();
    let (store, disk) = (&running.store, &fixture.disk);
    let first = store.create_partition(PartitionId::new(1, 0), Durability::Fsync).await.unwrap();
    let before = disk.operations();
    store.create_partition(PartitionId::new(1, 1), Durability::Fsync).await.unwrap();
    let (alone, before) = (disk.operations() - before, disk.operations());
    // The segment writer waits for a sync while the other jobs arrive.
    disk.set_sync_time(Duration::from_millis(200));
    let create = |number| store.create_partition(PartitionId::new(1, number), Durability::Fsync);
    let raise = store.raise_epoch(&first, LeaderEpoch(5));
    let all = futures::future::join(raise, futures::future::try_join_all((2..200).map(create)));
    let (raised, created) = tokio::time::timeout(Duration::from_secs(20), all).await.unwrap();
    assert_eq!((raised.unwrap(), created.unwrap().len()), ((), 198));
    let together = disk.operations() - before;
    assert!(together < 198 * alone - 100, "{together} operations, and {alone} for one partition");
    fixture.disk.set_sync_time(Duration::ZERO);
    fixture.disk.cut_power();
    running.kill().await;
    fixture.disk.crash(1);
    let fixture = StoreFixture { health: HealthLatch::default(), ..fixture };
    assert_eq!(fixture.start().await.unwrap().store.partition_ids().len(), 200);
}
