//! A store with many partitions, each with one record in flight.

use crate::design_choice::DesignChoice;
use pyralog_behaviour::Vitals;
use pyralog_disk::HealthLatch;
use pyralog_env::RealClock;
use pyralog_log::{
    AppendRequest, CommitterRequest, CommitterResponse, PartitionGeneration, ScarabIds,
};
use pyralog_model::{
    BatchBuilder, Durability, LeaderEpoch, PartitionId, StoreId, split_produced_batches,
};
use pyralog_partition::{
    CleanupOptions, KeyIndexSettings, Store, StoreArguments, StoreGauges, StoreHandle, StoreMessage,
};
use ractor::{Actor, ActorRef, call_t};
use rustix::fs::{major, minor};
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::task::{JoinHandle, JoinSet};

/// The results of a run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Figures {
    pub(crate) per_second: f64,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    /// Bytes written to the disk for each byte of the records.
    pub(crate) written: f64,
    pub(crate) records_per_group: f64,
}

impl Figures {
    /// `written` is the number of bytes written to the disk, and the size of a record.
    pub(crate) fn new(
        mut latencies: Vec<Duration>,
        seconds: f64,
        (written, record_bytes): (u64, usize),
        commit_groups: u64,
    ) -> Figures {
        latencies.sort_unstable();
        let records = latencies.len() as f64;
        let at = |part: f64| latencies[(records * part) as usize].as_secs_f64() * 1_000.0;
        Figures {
            per_second: records / seconds,
            p50_ms: at(0.5),
            p99_ms: at(0.99),
            written: written as f64 / (records * record_bytes as f64),
            records_per_group: records / commit_groups.max(1) as f64,
        }
    }
}

/// A data directory, on which each run starts a store.
pub(crate) struct LoadedStore {
    dir: TempDir,
    partitions: u32,
    record_bytes: usize,
    /// The duration of a run.
    time: Duration,
}

struct RunningStore {
    actor: ActorRef<StoreMessage>,
    join: JoinHandle<()>,
    store: StoreHandle,
    gauges: Arc<StoreGauges>,
}

impl LoadedStore {
    /// Creates the partitions with one record each. When the store stops, it writes the record into
    /// the first segment.
    pub(crate) fn prepare(partitions: u32, record_bytes: usize, time: Duration) -> LoadedStore {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let loaded = LoadedStore { dir, partitions, record_bytes, time };
        runtime().block_on(async {
            let running = loaded.start(None).await;
            for partition in loaded.ids() {
                running.store.create_partition(partition, Durability::Fsync).await.expect("one");
            }
            loaded.append(&running.store, |records| records < 1).await;
            running.stop().await;
        });
        loaded
    }

    /// Appends for a while, with one design choice disabled.
    pub(crate) fn run(&self, without: Option<DesignChoice>) -> Figures {
        DesignChoice::set_capabilities(without);
        let runtime = runtime();
        let figures = runtime.block_on(async {
            let running = self.start(without).await;
            let (clock, time) = (Arc::clone(running.store.clock()), self.time);
            let (began, written) = (clock.monotonic(), written_bytes());
            let elapsed = move || clock.monotonic().since(began);
            let may_continue = elapsed.clone();
            let latencies = self.append(&running.store, move |_| may_continue() < time).await;
            let (seconds, groups) = (elapsed().as_secs_f64(), running.gauges.snapshot().rounds);
            running.stop().await;
            Figures::new(latencies, seconds, (written_bytes() - written, self.record_bytes), groups)
        });
        DesignChoice::set_capabilities(None);
        figures
    }

    fn ids(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (0..self.partitions).map(|partition| PartitionId::new(1, partition))
    }

    async fn start(&self, without: Option<DesignChoice>) -> RunningStore {
        let gauges = Arc::new(StoreGauges::default());
        let arguments = StoreArguments {
            further_journals: Vec::new(),
            disk: DesignChoice::disk(without),
            clock: Arc::new(RealClock::new()),
            pyramid: self.dir.path().join("pyramid"),
            store: StoreId(1),
            options: DesignChoice::options(without),
            cleanup: CleanupOptions::default(),
            key_index: KeyIndexSettings::default(),
            health: HealthLatch::default(),
            gauges: Arc::clone(&gauges),
            vitals: Vitals::default(),
        };
        let (actor, join) = Actor::spawn(None, Store, arguments).await.expect("a store");
        let store = call_t!(actor, StoreMessage::GiveHandle, 60_000).expect("its handle");
        RunningStore { actor, join, store, gauges }
    }

    /// Appends one record after the other to each partition. Returns the latency of each append.
    async fn append(
        &self,
        store: &StoreHandle,
        may_continue: impl Fn(usize) -> bool + Clone + Send + 'static,
    ) -> Vec<Duration> {
        let mut opened = Vec::new();
        for partition in self.ids() {
            let log = store.partition(partition).expect("it was created");
            match store.submit(CommitterRequest::Open(log)).await {
                Ok(CommitterResponse::Opened(at)) => opened.push((partition, at)),
                other => panic!("{other:?}"),
            }
        }
        let mut appending = JoinSet::new();
        for (partition, at) in opened {
            let (store, bytes, may_continue) =
                (store.clone(), self.record_bytes, may_continue.clone());
            appending
                .spawn(async move { append_to(&store, partition, at, bytes, may_continue).await });
        }
        appending.join_all().await.concat()
    }
}

impl RunningStore {
    /// A clean stop writes all records into segments.
    async fn stop(self) {
        self.actor.stop(None);
        self.join.await.expect("the store ends");
    }
}

async fn append_to(
    store: &StoreHandle,
    partition: PartitionId,
    opened: PartitionGeneration,
    bytes: usize,
    may_continue: impl Fn(usize) -> bool,
) -> Vec<Duration> {
    let mut builder = BatchBuilder::new();
    builder.push(0, None, Some(&vec![7; bytes]), &[]);
    let batches = split_produced_batches(builder.finish().expect("one record")).expect("a batch");
    let (mut latencies, mut base) = (Vec::new(), opened.end);
    while may_continue(latencies.len()) {
        let request = AppendRequest {
            partition,
            generation: opened.generation,
            epoch: LeaderEpoch(1),
            base,
            batches: batches.clone(),
            scarab_ids: ScarabIds::From(None),
            may_use_reserve: false,
        };
        let before = store.clock().monotonic();
        let response = store.submit(CommitterRequest::Append(request)).await;
        latencies.push(store.clock().monotonic().since(before));
        assert!(matches!(response, Ok(CommitterResponse::Appended(_))), "{response:?}");
        base = base.plus(1);
    }
    latencies
}

fn runtime() -> Runtime {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime")
}

/// Bytes written to the disk of the temporary directory since the system started, by all processes.
/// The counters of a process include pages that never reach the disk.
pub(crate) fn written_bytes() -> u64 {
    let device = std::fs::metadata(std::env::temp_dir()).expect("a temporary directory").dev();
    let path = format!("/sys/dev/block/{}:{}/stat", major(device), minor(device));
    let counts = std::fs::read_to_string(&path).unwrap_or_else(|why| panic!("{path}: {why}"));
    let sectors = counts.split_whitespace().nth(6).and_then(|count| count.parse::<u64>().ok());
    sectors.expect("its seventh count") * 512
}
