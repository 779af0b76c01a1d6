//! The store of a Pyramid: the actor that recovers the data directory, and the threads that write
//! and read it.
//!
//! ```text
//!  appends ──▶ committer ──tasks──▶ segment writer ◀──tasks── cleanup (retention, compaction)
//!     ▲           │    ▲                 │
//!     └─responses─┘    └─────reports─────┘
//!
//!  appends to logs below `fsync` ──▶ unsynced committer ──tasks──▶ segment writer
//!
//!  reads ──▶ readers, if the records are not in memory
//!  keys of new records ──▶ key index thread
//!  sealed segments ──▶ scrub thread
//! ```
//!
//! Each *journal* has its own committers, segment writer and cleanup. The other threads serve all journals.
//!
//! The rest of the node uses the threads through a [`StoreHandle`]. Every queue is bounded.
//!
//! The threads end before the actor's state is gone, and the supervisor starts the actor again
//! only after that. So two incarnations never write the same files. A clean stop writes all
//! records into segments; after a kill, recovery does that.

mod cleanup_thread;
mod commit_queue;
mod disks;
mod epoch_floor;
mod findings;
mod handle;
mod high_watermark;
mod job_queue;
mod journal;
mod key_index;
mod metrics;
mod placement;
mod reader_threads;
mod reads;
mod recovery;
mod retention_time;
mod scrub_thread;
mod segment_writer_thread;
mod shared_committer;
mod start_requests;
mod stop_signal;
mod synced_committer;
mod tombstone_checks;
mod turn_thread;
mod unsynced_committer;
mod write_watch;

pub use cleanup_thread::CleanupOptions;
pub use disks::DiskSpace;
pub use handle::{CommitSlot, StoreHandle};
pub(crate) use high_watermark::AppendObserver;
pub use high_watermark::HighWatermark;
pub use key_index::{
    ColdKeyRequest, ColdKeySource, FoundRecord, KeyIndexSettings, KeyLookup, KeyLookupError,
};
pub use metrics::{CleanupMetrics, KeyIndexMetrics, LatencyBucket, StoreGauges, StoreMetrics};
pub use reader_threads::ReaderPool;
pub use retention_time::ClusterTime;
pub use shared_committer::take_commit_turns;
pub use start_requests::StartRequest;
pub use tombstone_checks::{TombstoneCheck, TombstoneChecks};
pub use turn_thread::TurnThread;

use crate::circles::groups_file;
use disks::StoreLayout;
use findings::DamageFindings;
use journal::{Journal, JournalContext, JournalThreads, stop_journals};
use key_index::{KeyIndexJob, KeyIndexThread, KeyIndexes};
use pyralog_behaviour::{ActorSnapshot, Observe, Vitals};
use pyralog_disk::{DiskHealth, HealthLatch, OwnedThread};
use pyralog_env::{Clock, Disk, PooledDisk};
use pyralog_log::{JournalFolder, LogError, LogOptions, PartitionLog, RecoveryReport, Scrubber};
use pyralog_meta::MetaError;
use pyralog_model::{PartitionId, StoreId};
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use ractor_cluster_derive::RactorMessage;
use recovery::recover_journals;
use retention_time::RetentionTimeSource;
use scrub_thread::{ScrubJob, ScrubThread};
use start_requests::StartHandlers;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::mpsc::{TrySendError, sync_channel};
use std::sync::{Arc, Mutex, RwLock};
use stop_signal::StopSignal;
use tokio::sync::mpsc;
use write_watch::{WatchedDisk, WriteWatch};

const SCRUB_QUEUE_MAX: usize = 8;
/// Requests for an update of the key indexes. One pass serves all of them.
const KEY_INDEX_QUEUE_MAX: usize = 4;
const KEY_INDEX_NICE: i32 = 10;
/// Each pool has at least this many readers for each disk, if there are several.
const READERS_PER_DISK: usize = 2;

type Partitions = BTreeMap<PartitionId, Arc<PartitionLog>>;
type DamagedPartitions = BTreeMap<PartitionId, LogError>;
type OpenError = Box<dyn std::error::Error + Send + Sync>;

/// The messages of a store.
#[derive(RactorMessage)]
pub enum StoreMessage {
    /// Returns the handle through which the store is used.
    GiveHandle(RpcReplyPort<StoreHandle>),
    /// Returns a snapshot for operators.
    Observe(RpcReplyPort<ActorSnapshot>),
}

impl From<Observe> for StoreMessage {
    fn from(Observe(reply): Observe) -> StoreMessage {
        StoreMessage::Observe(reply)
    }
}

/// The arguments of [`Store`].
#[derive(Clone)]
pub struct StoreArguments {
    /// The disk.
    pub disk: Arc<dyn Disk>,
    /// The clock, also for commit latency.
    pub clock: Arc<dyn Clock>,
    /// The directory of the store and of its first journal: `DIR/pyramid`.
    pub pyramid: PathBuf,
    /// The other journals.
    pub further_journals: Vec<JournalFolder>,
    /// The id of the data directory.
    pub store: StoreId,
    /// Sizes and thresholds.
    pub options: LogOptions,
    /// Limits of retention and compaction.
    pub cleanup: CleanupOptions,
    /// Settings of the key indexes.
    pub key_index: KeyIndexSettings,
    /// Remembers a failure when the actor is restarted.
    pub health: HealthLatch,
    /// Where the threads count.
    pub gauges: Arc<StoreGauges>,
    /// The counters that the supervisor reads.
    pub vitals: Vitals,
}

/// The actor.
pub struct Store;

/// The handle and the threads behind it.
pub struct StoreState {
    handle: StoreHandle,
    vitals: Vitals,
    journals: Vec<JournalThreads>,
    readers: Vec<OwnedThread>,
    scrub: OwnedThread,
    key_index: OwnedThread,
    /// Ends the cleanup and key index threads, also during long work.
    stop: Arc<StopSignal>,
}

impl Actor for Store {
    type Msg = StoreMessage;
    type State = StoreState;
    type Arguments = StoreArguments;

    async fn pre_start(
        &self,
        _: ActorRef<StoreMessage>,
        arguments: StoreArguments,
    ) -> Result<StoreState, ActorProcessingErr> {
        if let DiskHealth::Failed { cause } = arguments.health.get() {
            return Err(format!("the store failed in this process ({cause})").into());
        }
        let health = arguments.health.clone();
        let opened = tokio::task::block_in_place(|| open(arguments));
        // The error may be a failed sync, after which this process must not try again.
        opened.inspect_err(|error| {
            if !is_disk_full(&**error) {
                health.fail(&error.to_string());
            }
        })
    }

    async fn handle(
        &self,
        _: ActorRef<StoreMessage>,
        message: StoreMessage,
        state: &mut StoreState,
    ) -> Result<(), ActorProcessingErr> {
        state.vitals.handled();
        match message {
            StoreMessage::GiveHandle(reply) => {
                let _ = reply.send(state.handle.clone());
            }
            StoreMessage::Observe(reply) => {
                let _ = reply.send(state.observe());
            }
        }
        Ok(())
    }

    async fn post_stop(
        &self,
        _: ActorRef<StoreMessage>,
        state: &mut StoreState,
    ) -> Result<(), ActorProcessingErr> {
        tokio::task::block_in_place(|| state.stop(true));
        Ok(())
    }
}

impl StoreState {
    fn observe(&self) -> ActorSnapshot {
        let metrics = self.handle.metrics();
        if let DiskHealth::Failed { cause } = self.handle.health.get() {
            self.vitals.set_state("failstop");
            self.vitals.set_last_error(&cause);
        }
        self.vitals.set_detail("rounds", metrics.rounds.to_string());
        self.vitals.set_detail("direct_writes", metrics.direct_writes.to_string());
        self.vitals.set_detail("batches", metrics.batches.to_string());
        self.vitals.snapshot()
    }

    fn stop(&mut self, clean: bool) {
        // The scrub may be in the middle of a step. It is joined last.
        while let Err(TrySendError::Full(_)) = self.handle.scrubs.try_send(ScrubJob::Stop) {
            std::thread::yield_now();
        }
        self.stop.send();
        // If its queue is full, the thread wakes up anyway and sees the signal.
        let _ = self.handle.key_index_jobs.try_send(KeyIndexJob::Stop);
        self.key_index.join();
        stop_journals(&self.handle.journals, &mut self.journals, clean);
        self.handle.key_indexes.stop();
        for queue in [&self.handle.reads, &self.handle.background_reads, &self.handle.key_lookups] {
            while let Err(mpsc::error::TrySendError::Full(_)) = queue.try_send(None) {
                std::thread::yield_now();
            }
        }
        self.readers.iter_mut().for_each(OwnedThread::join);
        self.scrub.join();
    }
}

impl Drop for StoreState {
    /// A killed actor runs no `post_stop`, but its state is dropped.
    fn drop(&mut self) {
        self.stop(false);
    }
}

fn is_disk_full(error: &(dyn std::error::Error + Send + Sync + 'static)) -> bool {
    let log = error.downcast_ref::<LogError>();
    let meta = error.downcast_ref::<MetaError>();
    matches!(log, Some(LogError::DiskFull { .. })) || meta.is_some_and(MetaError::is_disk_full)
}

/// The threads in each pool of readers, if the cores call for `threads`.
pub fn readers_for(threads: usize, disks: usize) -> usize {
    if disks == 1 { threads } else { threads.max(disks * READERS_PER_DISK) }
}

/// Recovers the data directory and starts the threads.
fn open(arguments: StoreArguments) -> Result<StoreState, OpenError> {
    let layout = Arc::new(StoreLayout::new(&arguments.pyramid, &arguments.further_journals));
    let StoreArguments { clock, pyramid, store, options, health, gauges, vitals, .. } =
        arguments.clone();
    let write_watch = Arc::new(WriteWatch::new(Arc::clone(&clock), layout.journals.len()));
    let (disk, watch) = (Arc::clone(&arguments.disk), Arc::clone(&write_watch));
    let watched: Arc<dyn Disk> = Arc::new(WatchedDisk { disk, watch, layout: Arc::clone(&layout) });
    // There may be more segments than a process may have open files.
    let disk: Arc<dyn Disk> =
        Arc::new(PooledDisk::new(Arc::clone(&watched), options.open_files_max));
    let began = clock.monotonic();
    let recovered = recover_journals(&arguments, &layout, (&watched, &disk))?;
    report_recovery(&vitals, &recovered.report, (clock.monotonic() - began).as_millis());
    for (partition, error) in &recovered.damaged {
        tracing::error!(%partition, %error, "a partition is damaged: the others are served");
        vitals.set_last_error(&format!("partition {partition}: {error}"));
    }
    gauges.opened(layout.journals.len());
    gauges.set_partitions_damaged(recovered.damaged.len());
    // A store receives batches from other stores only as a member of a circle.
    let is_alone = !disk.exists(&groups_file(&pyramid))?;
    if is_alone {
        recovered.partitions.values().for_each(|log| log.set_original());
    }
    let has_records = !recovered.partitions.is_empty() || !recovered.damaged.is_empty();
    let context = JournalContext {
        time: Arc::new(RetentionTimeSource::open(&clock, &disk, &pyramid, store, has_records)),
        disk,
        clock,
        health,
        gauges,
        write_watch,
        findings: DamageFindings::default(),
        partitions: Arc::new(RwLock::new(recovered.partitions)),
        start_handlers: StartHandlers::default(),
        tombstone_checks: TombstoneChecks::new(),
        epoch_floor: recovered.epoch_floor,
        stop: Arc::default(),
        is_alone,
    };
    let key_indexes = Arc::new(KeyIndexes::new(
        Arc::clone(&context.disk),
        Arc::clone(&context.clock),
        store,
        arguments.key_index,
        Arc::clone(&context.gauges),
        context.findings.clone(),
    ));
    let (scrubs, scrub_queue) = sync_channel(SCRUB_QUEUE_MAX);
    let (key_index_jobs, key_index_queue) = sync_channel(KEY_INDEX_QUEUE_MAX);
    let reader_threads = readers_for(options.reader_threads, layout.disk_count());
    let mut readers = Vec::new();
    let mut start_readers = || {
        let (jobs, threads) = reader_threads::start(reader_threads)?;
        readers.extend(threads);
        std::io::Result::Ok(jobs)
    };
    let (reads, background_reads, key_lookups) =
        (start_readers()?, start_readers()?, start_readers()?);
    let scrubber = Scrubber::new(Arc::clone(&context.disk), &options);
    let scrub = ScrubThread {
        scrubber: scrubber.with_saved_position(&pyramid, store),
        partitions: Arc::clone(&context.partitions),
        queue: scrub_queue,
        gauges: Arc::clone(&context.gauges),
        clock: Arc::clone(&context.clock),
        findings: context.findings.clone(),
        interval: options.scrub_interval,
        bytes_per_second: options.scrub_bytes_per_second,
    };
    let key_index = KeyIndexThread {
        indexes: Arc::clone(&key_indexes),
        stop: Arc::clone(&context.stop),
        cache_releases: Default::default(),
    };
    let journals = recovered.journals.into_iter().map(|journal| Journal::start(journal, &context));
    let (journals, journal_threads): (Vec<_>, _) = journals.collect::<Result<_, _>>()?;
    Ok(StoreState {
        journals: journal_threads,
        readers,
        scrub: OwnedThread::start_idle("pyralog-scrub", || scrub.run())?,
        key_index: OwnedThread::start_with_nice("pyralog-keys", KEY_INDEX_NICE, || {
            key_index.run(key_index_queue)
        })?,
        stop: context.stop,
        vitals,
        handle: StoreHandle {
            journals: journals.into(),
            layout,
            placement: Arc::new(Mutex::new(recovered.placement)),
            epoch_floor: context.epoch_floor,
            reads,
            background_reads,
            key_lookups,
            scrubs,
            key_index_jobs,
            key_indexes,
            partitions: context.partitions,
            start_handlers: context.start_handlers,
            tombstone_checks: context.tombstone_checks,
            wal_file_bytes: options.wal_file_bytes,
            damaged: Arc::new(RwLock::new(recovered.damaged)),
            findings: context.findings,
            write_watch: context.write_watch,
            health: context.health,
            gauges: context.gauges,
            clock: context.clock,
            time: context.time,
            disk: context.disk,
        },
    })
}

fn report_recovery(vitals: &Vitals, report: &RecoveryReport, took_ms: u128) {
    let RecoveryReport { rounds, frames_replayed, torn_tails } = report;
    tracing::info!(rounds, frames_replayed, torn_tails, took_ms, "the store is open");
    vitals.set_detail("recovered_rounds", rounds.to_string());
    vitals.set_detail("recovered_frames", frames_replayed.to_string());
    vitals.set_detail("recovery_ms", took_ms.to_string());
}
