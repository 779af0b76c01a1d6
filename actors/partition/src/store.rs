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
//! The rest of the node uses the threads through a [`StoreHandle`]. Every queue is bounded.
//!
//! The threads end before the actor's state is gone, and the supervisor starts the actor again
//! only after that. So two incarnations never write the same files. A clean stop writes all
//! records into segments; after a kill, recovery does that.

mod cleanup_thread;
mod commit_queue;
mod findings;
mod handle;
mod high_watermark;
mod key_index;
mod metrics;
mod reader_threads;
mod retention_time;
mod scrub_thread;
mod segment_writer_thread;
mod shared_committer;
mod start_requests;
mod stop_signal;
mod synced_committer;
mod turn_thread;
mod unsynced_committer;
mod write_watch;

pub use cleanup_thread::CleanupOptions;
pub use handle::{CommitSlot, StoreHandle};
pub(crate) use high_watermark::AppendObserver;
pub use high_watermark::HighWatermark;
pub use key_index::{
    ColdKeyRequest, ColdKeySource, FoundRecord, KeyIndexSettings, KeyLookup, KeyLookupError,
};
pub use metrics::{CleanupMetrics, KeyIndexMetrics, LatencyBucket, StoreGauges, StoreMetrics};
use pyralog_checkpoints::MetaCheckpointStore;
pub use reader_threads::ReaderPool;
pub use retention_time::ClusterTime;
pub use shared_committer::take_commit_turns;
pub use start_requests::StartRequest;
pub use turn_thread::TurnThread;

use crate::circles::groups_file;
use cleanup_thread::{CleanupJob, CleanupThread, RetryDelays};
use findings::DamageFindings;
use key_index::{KeyIndexJob, KeyIndexThread, KeyIndexes};
use pyralog_behaviour::{ActorSnapshot, Observe, Vitals};
use pyralog_disk::{DiskHealth, HealthLatch, OwnedThread};
use pyralog_env::{Clock, Disk, PooledDisk};
use pyralog_log::{LogError, LogOptions, RecoveryReport, Scrubber};
use pyralog_meta::MetaError;
use pyralog_model::StoreId;
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use ractor_cluster_derive::RactorMessage;
use retention_time::RetentionTimeSource;
use scrub_thread::{ScrubJob, ScrubThread};
use segment_writer_thread::{SegmentWriterJob, SegmentWriterThread};
use shared_committer::{GroupCommitter, SharedCommitter};
use start_requests::StartHandlers;
use std::cell::Cell;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::mpsc::{TrySendError, sync_channel};
use std::sync::{Arc, RwLock};
use stop_signal::StopSignal;
use synced_committer::SyncedGroupCommitter;
use tokio::sync::mpsc;
use unsynced_committer::UnsyncedGroupCommitter;
use write_watch::{WatchedDisk, WriteWatch};

/// Jobs that may wait for the segment writer, and reports that may wait for the committer.
const WRITER_QUEUE_MAX: usize = 1_024;
const SCRUB_QUEUE_MAX: usize = 8;
/// Requests for cleanup or for an update of the key indexes. One pass serves all of them.
const CLEANUP_QUEUE_MAX: usize = 4;

/// Every append waits for the committer, which itself mostly waits for the disk.
const COMMITTER_NICE: i32 = -15;
const UNSYNCED_COMMITTER_NICE: i32 = -10;
/// Acknowledgements wait for the segment writer only when the WAL is full.
const SEGMENT_WRITER_NICE: i32 = 10;
const KEY_INDEX_NICE: i32 = 10;
const CLEANUP_NICE: i32 = 19;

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
    /// The directory of the store: `DIR/pyramid`.
    pub pyramid: PathBuf,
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
    committer: OwnedThread,
    unsynced_committer: OwnedThread,
    segment_writer: OwnedThread,
    readers: Vec<OwnedThread>,
    scrub: OwnedThread,
    cleanup: OwnedThread,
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

    /// Ends the threads. Cleanup ends first, because it waits for the segment writer. The
    /// committers end before the segment writer, because they send tasks to it.
    fn stop(&mut self, clean: bool) {
        // The scrub may be in the middle of a step. It is joined last.
        while let Err(TrySendError::Full(_)) = self.handle.scrubs.try_send(ScrubJob::Stop) {
            std::thread::yield_now();
        }
        self.stop.send();
        // If a queue is full, its thread wakes up anyway and sees the signal.
        let _ = self.handle.cleanup_jobs.try_send(CleanupJob::Stop);
        let _ = self.handle.key_index_jobs.try_send(KeyIndexJob::Stop);
        self.cleanup.join();
        self.key_index.join();
        // The committer is last: on a clean stop it has the segment writer finish.
        let committers = [
            (&self.handle.unsynced_committer, &mut self.unsynced_committer),
            (&self.handle.committer, &mut self.committer),
        ];
        for (committer, thread) in committers {
            committer.stop(clean);
            thread.join();
        }
        let _ = self.handle.writer_jobs.send(SegmentWriterJob::Stop);
        self.segment_writer.join();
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

/// Recovers the data directory and starts the threads.
fn open(arguments: StoreArguments) -> Result<StoreState, Box<dyn std::error::Error + Send + Sync>> {
    let StoreArguments {
        disk,
        clock,
        pyramid,
        store,
        options,
        cleanup,
        key_index,
        health,
        gauges,
        vitals,
    } = arguments;
    let write_watch = Arc::new(WriteWatch::new(Arc::clone(&clock)));
    let disk: Arc<dyn Disk> = Arc::new(WatchedDisk { disk, watch: Arc::clone(&write_watch) });
    let findings = DamageFindings::default();
    disk.create_dir_all(&pyramid)?;
    let checkpoints = MetaCheckpointStore::open(Arc::clone(&disk), &pyramid.join("meta.redb"))?;
    // The database above keeps its file open. There may be more segments than a process may have
    // open files.
    let disk: Arc<dyn Disk> = Arc::new(PooledDisk::new(disk, options.open_files_max));
    let began = clock.monotonic();
    let checkpoints = Box::new(checkpoints);
    let recovered =
        pyralog_log::recover(Arc::clone(&disk), &pyramid, store, checkpoints, options.clone())?;
    report_recovery(&vitals, &recovered.report, (clock.monotonic() - began).as_millis());
    for (partition, error) in &recovered.damaged {
        tracing::error!(%partition, %error, "a partition is damaged: the others are served");
        vitals.set_last_error(&format!("partition {partition}: {error}"));
    }
    gauges.set_partitions_damaged(recovered.damaged.len());
    // A store receives batches from other stores only as a member of a circle.
    let is_alone = !disk.exists(&groups_file(&pyramid))?;
    if is_alone {
        recovered.partitions.values().for_each(|log| log.set_original());
    }
    let has_records = !recovered.partitions.is_empty() || !recovered.damaged.is_empty();
    let time = RetentionTimeSource::open(&clock, &disk, &pyramid, store, has_records);
    let time = Arc::new(time);
    let key_indexes = Arc::new(KeyIndexes::new(
        Arc::clone(&disk),
        Arc::clone(&clock),
        store,
        key_index,
        Arc::clone(&gauges),
        findings.clone(),
    ));
    let scrubber = Scrubber::new(Arc::clone(&disk), &options).with_saved_position(&pyramid, store);
    let partitions = Arc::new(RwLock::new(recovered.partitions));
    let stop = Arc::new(StopSignal::default());
    let start_handlers = StartHandlers::default();

    let (writer_jobs, writer_queue) = sync_channel(WRITER_QUEUE_MAX);
    let (reports, writer_reports) = sync_channel(WRITER_QUEUE_MAX);
    let (scrubs, scrub_queue) = sync_channel(SCRUB_QUEUE_MAX);
    let (cleanup_jobs, cleanup_queue) = sync_channel(CLEANUP_QUEUE_MAX);
    let (key_index_jobs, key_index_queue) = sync_channel(CLEANUP_QUEUE_MAX);
    let mut readers = Vec::new();
    let mut start_readers = || {
        let (jobs, threads) = reader_threads::start(options.reader_threads)?;
        readers.extend(threads);
        std::io::Result::Ok(jobs)
    };
    let (reads, background_reads, key_lookups) =
        (start_readers()?, start_readers()?, start_readers()?);

    let committer = SyncedGroupCommitter {
        committer: recovered.committer,
        writer_tasks: Vec::new(),
        writer_jobs: writer_jobs.clone(),
        writer_reports,
        health: health.clone(),
        gauges: Arc::clone(&gauges),
        clock: Arc::clone(&clock),
        write_watch: Arc::clone(&write_watch),
        disk: Arc::clone(&disk),
        directory: pyramid.clone(),
        writer_stalled: None,
        is_refusing: false,
        refused_at: None,
    };
    let unsynced_committer = UnsyncedGroupCommitter {
        committer: recovered.unsynced_committer,
        writer_tasks: Vec::new(),
        writer_jobs: writer_jobs.clone(),
        health: health.clone(),
        gauges: Arc::clone(&gauges),
    };
    let share = |committer: Box<dyn GroupCommitter>, syncs| {
        Arc::new(SharedCommitter::new(committer, syncs, Arc::clone(&clock), health.clone()))
    };
    let committer = share(Box::new(committer), true);
    let unsynced_committer = share(Box::new(unsynced_committer), false);
    let segment_writer = SegmentWriterThread {
        writer: recovered.writer,
        queue: writer_queue,
        reports,
        health: health.clone(),
        tasks: VecDeque::new(),
        is_stalled: false,
        partitions: Arc::clone(&partitions),
        clock: Arc::clone(&clock),
        marks_saved_at: began,
        is_alone,
    };
    let scrub = ScrubThread {
        scrubber,
        partitions: Arc::clone(&partitions),
        queue: scrub_queue,
        gauges: Arc::clone(&gauges),
        clock: Arc::clone(&clock),
        findings: findings.clone(),
        interval: options.scrub_interval,
        bytes_per_second: options.scrub_bytes_per_second,
    };
    let cleanup = CleanupThread {
        queue: cleanup_queue,
        stop: Arc::clone(&stop),
        partitions: Arc::clone(&partitions),
        start_handlers: start_handlers.clone(),
        writer_jobs: writer_jobs.clone(),
        clock: Arc::clone(&clock),
        time: Arc::clone(&time),
        is_clock_in_doubt: false,
        health: health.clone(),
        gauges: Arc::clone(&gauges),
        findings: findings.clone(),
        options: cleanup,
        retry_delays: RetryDelays::default(),
        expired_at: Cell::new(began),
    };
    let key_index = KeyIndexThread {
        indexes: Arc::clone(&key_indexes),
        stop: Arc::clone(&stop),
        cache_releases: Default::default(),
    };
    Ok(StoreState {
        committer: OwnedThread::start_critical(
            "pyralog-commit",
            COMMITTER_NICE,
            health.clone(),
            {
                let committer = Arc::clone(&committer);
                move || committer.run_thread()
            },
        )?,
        unsynced_committer: OwnedThread::start_critical(
            "pyralog-nosync",
            UNSYNCED_COMMITTER_NICE,
            health.clone(),
            {
                let committer = Arc::clone(&unsynced_committer);
                move || committer.run_thread()
            },
        )?,
        segment_writer: OwnedThread::start_critical(
            "pyralog-segment",
            SEGMENT_WRITER_NICE,
            health.clone(),
            || segment_writer.run(),
        )?,
        readers,
        scrub: OwnedThread::start_idle("pyralog-scrub", || scrub.run())?,
        cleanup: OwnedThread::start_with_nice("pyralog-cleanup", CLEANUP_NICE, || cleanup.run())?,
        key_index: OwnedThread::start_with_nice("pyralog-keys", KEY_INDEX_NICE, || {
            key_index.run(key_index_queue)
        })?,
        stop,
        vitals,
        handle: StoreHandle {
            committer,
            unsynced_committer,
            writer_jobs,
            reads,
            background_reads,
            key_lookups,
            scrubs,
            cleanup_jobs,
            key_index_jobs,
            key_indexes,
            partitions,
            start_handlers,
            wal_file_bytes: options.wal_file_bytes,
            damaged: Arc::new(RwLock::new(recovered.damaged)),
            findings,
            write_watch,
            health,
            gauges,
            clock,
            time,
            disk,
            directory: pyramid.into(),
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
