//! Producer sessions, Scarab ids and epoch labels of a partition in a real store on a simulated
//! disk.

use super::{LeaderState, ServedPartition};
use crate::appender::AppendResponse;
use crate::partition::{Partition, PartitionArguments};
use crate::registry::PartitionRegistry;
use crate::services::{EpochLabelSource, PartitionServices, ScarabIdSource};
use crate::store::{
    CleanupOptions, HighWatermark, KeyIndexSettings, Store, StoreArguments, StoreGauges,
    StoreHandle, StoreMessage,
};
use bytes::Bytes;
use pyralog_behaviour::Vitals;
use pyralog_directory::{Directory, DirectoryCommand};
use pyralog_disk::HealthLatch;
use pyralog_env::RealClock;
use pyralog_env::sim::SimDisk;
use pyralog_log::{CommitterRequest, CommitterResponse, LogOptions};
use pyralog_model::{
    ApiError, BatchBuilder, BatchHeader, ClusterId, ErrorCode, LeaderEpoch, LogName, LogSettings,
    NodeName, Offset, PartitionId, ScarabId, StoreId, batch_crc, split_produced_batches,
};
use pyralog_pharaoh::DirectoryHub;
use ractor::{Actor, ActorCell, call_t};
use std::future::{Future, ready};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

const P: PartitionId =
    PartitionId { log: pyralog_model::LogNumber(1), partition: pyralog_model::PartitionNumber(0) };

/// A directory with one log. `scarab_ids` is the log's setting.
fn hub(scarab_ids: bool) -> DirectoryHub {
    let name = LogName::for_user("flights").unwrap();
    let (partitions, replication_factor, internal) = (1, 1, false);
    let settings = LogSettings { scarab_ids, ..LogSettings::default() };
    let store = StoreId(9);
    let commands = [
        DirectoryCommand::FoundCluster { cluster: ClusterId(3) },
        DirectoryCommand::RegisterNode {
            name: NodeName("n".into()),
            store,
            advertised: Default::default(),
        },
        DirectoryCommand::CreateLog { name, partitions, replication_factor, settings, internal },
    ];
    let mut directory = Directory::default();
    for (index, command) in (1..).zip(&commands) {
        directory.apply(index, command).unwrap();
    }
    let hub = DirectoryHub::default();
    hub.publish(Arc::new(directory));
    hub
}

/// A store and one partition in it.
struct TestPartition {
    disk: SimDisk,
    store: StoreHandle,
    registry: PartitionRegistry,
    actors: Vec<ActorCell>,
}

impl TestPartition {
    async fn start(services: PartitionServices, scarab_ids: bool) -> TestPartition {
        let disk = SimDisk::new(5);
        let arguments = StoreArguments {
            further_journals: Vec::new(),
            disk: Arc::new(disk.clone()),
            clock: Arc::new(RealClock::default()),
            pyramid: PathBuf::from("/data/pyramid"),
            store: StoreId(9),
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
        };
        let (actor, _) = Actor::spawn(None, Store, arguments).await.unwrap();
        let store = call_t!(actor, StoreMessage::GiveHandle, 5_000).unwrap();
        let registry = PartitionRegistry::default();
        let arguments = PartitionArguments {
            store_id: StoreId(1),
            replication: None,
            is_replicated: false,
            first_generation: 1,
            id: P,
            log_name: LogName::for_user("flights").unwrap(),
            hub: hub(scarab_ids),
            store: store.clone(),
            registry: registry.clone(),
            services,
            vitals: Vitals::default(),
        };
        let (partition, _) = Actor::spawn(None, Partition, arguments).await.unwrap();
        let actors = vec![partition.get_cell(), actor.get_cell()];
        TestPartition { disk, store, registry, actors }
    }

    fn partition(&self) -> Arc<ServedPartition> {
        self.registry.get(P).unwrap()
    }

    async fn send(&self, batch: Bytes) -> Result<Offset, ApiError> {
        send(&self.partition(), batch).await.map(|appended| appended.base_offset)
    }

    /// The partition under its next leader. A record is committed when it is durable here.
    async fn next_leader(&self, services: PartitionServices) -> ServedPartition {
        let log = self.store.partition(P).unwrap();
        let response = self.store.submit(CommitterRequest::Open(Arc::clone(&log))).await;
        let Ok(CommitterResponse::Opened(opened)) = response else { panic!("{response:?}") };
        let durable = Arc::new(HighWatermark::new(opened.end));
        let (epoch, committed) = (LeaderEpoch(opened.last_epoch.0 + 1), Some(Arc::clone(&durable)));
        let state = LeaderState { opened, epoch, durable, committed, in_sync: 1 };
        let name = LogName::for_user("flights").unwrap();
        ServedPartition::new(name, log, self.store.clone(), services, state)
    }

    /// The stored batches, each with the Scarab id of its first record.
    fn stored(&self) -> Vec<(BatchHeader, u64)> {
        let log = self.store.partition(P).unwrap();
        let (mut from, end) = log.bounds();
        let mut stored = Vec::new();
        while from < end {
            let slice = log.read(from, 1 << 20).unwrap();
            for (bytes, scarab) in slice.batches.iter().zip(&slice.scarab_bases) {
                let header = BatchHeader::verify(bytes).unwrap();
                from = Offset(header.base_offset as u64).plus(header.records());
                stored.push((header, *scarab));
            }
        }
        stored
    }
}

impl Drop for TestPartition {
    fn drop(&mut self) {
        self.actors.iter().for_each(ActorCell::kill);
    }
}

async fn send(partition: &ServedPartition, batch: Bytes) -> Result<AppendResponse, ApiError> {
    partition.appender.append(split_produced_batches(batch).unwrap()).await?.await
}

fn batch(records: usize, value: &[u8]) -> Bytes {
    let mut builder = BatchBuilder::new();
    (0..records).for_each(|_| builder.push(0, None, Some(value), &[]));
    builder.finish().unwrap()
}

fn in_session(batch: &Bytes, session: i64, epoch: i16, sequence: i32) -> Bytes {
    let mut bytes = batch.to_vec();
    bytes[43..51].copy_from_slice(&session.to_be_bytes());
    bytes[51..53].copy_from_slice(&epoch.to_be_bytes());
    bytes[53..57].copy_from_slice(&sequence.to_be_bytes());
    let crc = batch_crc(&bytes);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes.into()
}

async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let waited = tokio::time::timeout(Duration::from_secs(20), async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    waited.await.unwrap_or_else(|_| panic!("not in time: {what}"));
}

/// Sends batches with the sequences 0, 1, …, each until it is stored. Returns their offsets.
async fn producer(partition: Arc<ServedPartition>, value: Bytes, sequences: i32) -> Vec<Offset> {
    let mut offsets = Vec::new();
    for sequence in 0..sequences {
        let sent = in_session(&value, 3, 0, sequence);
        loop {
            match send(&partition, sent.clone()).await {
                Ok(appended) => {
                    let (_, durable) = partition.log.bounds();
                    assert!(appended.base_offset < durable, "answered before it is durable");
                    offsets.push(appended.base_offset);
                    break;
                }
                Err(error) if error.code == ErrorCode::SequenceDuplicate => {
                    // The batch is stored, at an offset that is not known any more.
                    offsets.push(Offset(u64::MAX));
                    break;
                }
                Err(error) => {
                    let retryable =
                        [ErrorCode::DiskFull, ErrorCode::Overloaded, ErrorCode::SequenceGap];
                    assert!(retryable.contains(&error.code), "{error:?}");
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            }
        }
    }
    offsets
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 4)]
async fn retries_over_four_connections_are_stored_once_on_a_disk_that_fills_up() {
    const SEQUENCES: i32 = 300;
    let test = TestPartition::start(PartitionServices::default(), true).await;
    let value = batch(1, &[7; 4 << 10]);
    // Appends must take time, so that the disk fills up between them.
    test.disk.set_sync_time(Duration::from_millis(1));
    let done = Arc::new(AtomicBool::new(false));
    let (disk, over) = (test.disk.clone(), Arc::clone(&done));
    let filling = tokio::spawn(async move {
        while !over.load(Ordering::Relaxed) {
            disk.set_capacity(disk.used_bytes());
            tokio::time::sleep(Duration::from_millis(7)).await;
            disk.set_capacity(u64::MAX);
            tokio::time::sleep(Duration::from_millis(4)).await;
        }
        disk.set_capacity(u64::MAX);
    });
    let mut producers = tokio::task::JoinSet::new();
    for _ in 0..4 {
        producers.spawn(producer(test.partition(), value.clone(), SEQUENCES));
    }
    let answers = producers.join_all().await;
    done.store(true, Ordering::Relaxed);
    filling.await.unwrap();
    let sequences: Vec<i32> = test.stored().iter().map(|(h, _)| h.base_sequence).collect();
    assert_eq!(sequences, (0..SEQUENCES).collect::<Vec<_>>());
    for offsets in answers {
        for (sequence, offset) in offsets.into_iter().enumerate() {
            assert!([sequence as u64, u64::MAX].contains(&offset.0), "{sequence} at {offset}");
        }
    }
    let metrics = test.store.metrics();
    assert!(metrics.duplicates > 0 && metrics.refused > 0, "{metrics:?}");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_session_begins_with_its_first_batch_after_a_refusal() {
    let test = TestPartition::start(PartitionServices::default(), true).await;
    let value = batch(1, &[7; 4 << 10]);
    let send = |sequence| test.send(in_session(&value, 3, 0, sequence));
    test.disk.set_capacity(test.disk.used_bytes());
    while test.send(value.clone()).await.is_ok() {}
    let refused = send(0).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::DiskFull, "{refused}");
    test.disk.set_capacity(u64::MAX);
    // The producer had sent the next batch before it got the refusal.
    let refused = send(1).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::SequenceGap, "{refused}");
    let first = loop {
        match send(0).await {
            Ok(offset) => break offset,
            Err(error) => assert_eq!(error.code, ErrorCode::DiskFull, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    };
    assert_eq!(send(1).await.unwrap(), first.plus(1));
}

/// Ids from a counter. The fourth claim gets none, and the sixth gets an id that is too small.
#[derive(Default)]
struct OddIds {
    claims: AtomicU64,
    waits: AtomicU64,
}

impl ScarabIdSource for OddIds {
    fn claim(&self, records: u32) -> Option<ScarabId> {
        let claim = self.claims.fetch_add(1, Ordering::Relaxed) + 1;
        assert_eq!(records, 3);
        match claim {
            4 => None,
            6 => Some(ScarabId(1)),
            _ => Some(ScarabId(claim * 1_000)),
        }
    }

    fn prepare(&self) -> Option<Pin<Box<dyn Future<Output = ()> + Send>>> {
        match self.waits.fetch_add(1, Ordering::Relaxed) % 2 {
            0 => None,
            _ => Some(Box::pin(tokio::task::yield_now())),
        }
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn batches_have_increasing_ids_and_a_retry_claims_none() {
    let ids = Arc::new(OddIds::default());
    let with_ids = || PartitionServices { ids: Some(ids.clone()), ..PartitionServices::default() };
    let test = TestPartition::start(with_ids(), true).await;
    let value = batch(3, b"x");
    for n in 0..7 {
        let sent = in_session(&value, 3, 0, n * 3);
        assert_eq!(test.send(sent.clone()).await.unwrap(), Offset(n as u64 * 3));
        assert_eq!(test.send(sent).await.unwrap(), Offset(n as u64 * 3));
    }
    let bases: Vec<u64> = test.stored().iter().map(|(_, scarab)| *scarab).collect();
    assert_eq!(bases, [1_000, 2_000, 3_000, 0, 5_000, 0, 7_000]);
    assert_eq!(ids.claims.load(Ordering::Relaxed), 7);
    // The log's settings turn the ids off.
    let test = TestPartition::start(with_ids(), false).await;
    test.send(value).await.unwrap();
    assert_eq!(test.stored()[0].1, 0);
    assert_eq!(ids.claims.load(Ordering::Relaxed), 7);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn batches_of_one_append_have_consecutive_ids() {
    struct Fixed;
    impl ScarabIdSource for Fixed {
        fn claim(&self, records: u32) -> Option<ScarabId> {
            (records == 5).then_some(ScarabId(8_190))
        }
        fn prepare(&self) -> Option<Pin<Box<dyn Future<Output = ()> + Send>>> {
            None
        }
    }
    let services = PartitionServices { ids: Some(Arc::new(Fixed)), ..PartitionServices::default() };
    let test = TestPartition::start(services, true).await;
    test.send([batch(3, b"x"), batch(2, b"y")].concat().into()).await.unwrap();
    let bases: Vec<u64> = test.stored().iter().map(|(_, scarab)| *scarab).collect();
    assert_eq!(bases, [8_190, ScarabId(8_190).nth(3).0]);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_forgotten_session_may_continue_at_any_sequence() {
    let services = PartitionServices {
        producer_id_expiration: Duration::from_millis(100),
        ..PartitionServices::default()
    };
    let test = TestPartition::start(services, true).await;
    let value = batch(1, b"x");
    let send = |epoch, sequence| test.send(in_session(&value, 3, epoch, sequence));
    send(0, 0).await.unwrap();
    eventually("it is forgotten", || test.partition().log.session_count() == 0).await;
    assert_eq!(send(0, 1).await.unwrap(), Offset(1));
    eventually("it is forgotten again", || test.partition().log.session_count() == 0).await;
    assert_eq!(send(0, 7).await.unwrap(), Offset(2), "at any sequence");
    assert_eq!(test.store.metrics().sequences_refused, 0);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_new_leader_stores_the_first_batches_of_a_producer_in_order() {
    let test = TestPartition::start(PartitionServices::default(), true).await;
    let (leader, value) = (test.next_leader(PartitionServices::default()).await, batch(1, b"x"));
    let send = async |session, sequence| {
        let sent = send(&leader, in_session(&value, session, 0, sequence)).await;
        sent.map(|appended| appended.base_offset.0).map_err(|error| error.code)
    };
    // The first batch went to the previous leader.
    let again = Err(ErrorCode::Unavailable);
    assert_eq!([send(3, 1).await, send(3, 2).await, send(3, 2).await], [again; 3]);
    assert_eq!([send(3, 0).await, send(3, 1).await, send(3, 2).await], [Ok(0), Ok(1), Ok(2)]);
    // This producer wrote its earlier batches to a log that was deleted.
    assert_eq!([send(4, 7).await, send(4, 8).await], [again; 2]);
    assert_eq!([send(4, 7).await, send(4, 8).await], [Ok(3), Ok(4)]);
}

/// Ids of a node whose clock is ahead by some milliseconds.
struct ClockIds(RealClock, i64);

impl ScarabIdSource for ClockIds {
    fn claim(&self, _: u32) -> Option<ScarabId> {
        let time = pyralog_model::LogicalTime::from_unix_ms(self.time()?.0 as u64);
        Some(ScarabId::compose(time, pyralog_model::Lane::new(1)?))
    }

    fn prepare(&self) -> Option<Pin<Box<dyn Future<Output = ()> + Send>>> {
        None
    }

    fn time(&self) -> Option<pyralog_env::WallMillis> {
        Some(pyralog_env::WallMillis(pyralog_env::Clock::wall(&self.0).0 + self.1))
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn ids_increase_under_a_leader_whose_clock_is_behind() {
    let with_clock = |ahead_ms| PartitionServices {
        ids: Some(Arc::new(ClockIds(RealClock::default(), ahead_ms))),
        ..PartitionServices::default()
    };
    let test = TestPartition::start(with_clock(300), true).await;
    test.send(batch(1, b"x")).await.unwrap();
    for ahead_ms in [0, -3_600_000] {
        send(&test.next_leader(with_clock(ahead_ms)).await, batch(1, b"x")).await.unwrap();
    }
    let ids: Vec<u64> = test.stored().iter().map(|(_, scarab)| *scarab).collect();
    assert!(ids[0] > 0 && ids[1] > ids[0], "the leader waits for a short time: {ids:?}");
    assert_eq!(ids[2], 0, "no id is better than a lower one");
}

/// The first call returns no label.
#[derive(Default)]
struct Labels(AtomicBool);

impl EpochLabelSource for Labels {
    fn label(
        &self,
        partition: PartitionId,
        epoch: LeaderEpoch,
    ) -> Pin<Box<dyn Future<Output = Option<u64>> + Send>> {
        assert_eq!((partition, epoch), (P, LeaderEpoch(1)));
        Box::pin(ready(self.0.swap(true, Ordering::Relaxed).then_some(42)))
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_leader_epoch_gets_a_label_once_there_is_one() {
    let test = TestPartition::start(PartitionServices::default(), true).await;
    assert_eq!(test.partition().epoch_label(), None);
    let services = PartitionServices {
        labels: Some(Arc::new(Labels::default())),
        ..PartitionServices::default()
    };
    let test = TestPartition::start(services, true).await;
    eventually("the label is there", || test.partition().epoch_label() == Some(42)).await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn invalid_session_data_is_refused() {
    let test = TestPartition::start(PartitionServices::default(), true).await;
    let value = batch(1, b"x");
    let two = [in_session(&value, 3, 0, 0), in_session(&value, 3, 0, 1)].concat();
    for odd in [two.into(), in_session(&value, 3, -1, 0), in_session(&value, 3, 0, -1)] {
        let refused = test.send(odd).await.unwrap_err();
        assert_eq!(refused.code, ErrorCode::RequestInvalid, "{refused}");
    }
    assert!(test.stored().is_empty());
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_hold_ends_after_the_queued_appends_and_delays_later_ones() {
    let test = TestPartition::start(PartitionServices::default(), false).await;
    let (partition, hold) = (test.partition(), crate::AppendHold::default());
    test.disk.set_sync_time(Duration::from_millis(20));
    let append = || partition.appender.append(split_produced_batches(batch(3, b"v")).unwrap());
    let queued = append().await.unwrap();
    let held = partition.appender.hold(&hold).unwrap();
    assert_eq!(held.end, Offset(3));
    let mut later = Box::pin(append());
    queued.await.unwrap();
    assert!(tokio::time::timeout(Duration::from_millis(50), &mut later).await.is_err());
    drop(hold);
    assert_eq!(later.await.unwrap().await.unwrap().base_offset, Offset(3));
    partition.appender.confirm(&held).await.unwrap();
}
