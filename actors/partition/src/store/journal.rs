//! A journal of the store: its committers, its segment writer and its cleanup, each on a thread.

use super::Partitions;
use super::cleanup_thread::{CleanupJob, CleanupOptions, CleanupThread, RetryDelays};
use super::epoch_floor::NodeEpochFloor;
use super::findings::DamageFindings;
use super::metrics::StoreGauges;
use super::retention_time::RetentionTimeSource;
use super::segment_writer_thread::{SegmentWriterJob, SegmentWriterThread};
use super::shared_committer::{GroupCommitter, SharedCommitter};
use super::start_requests::StartHandlers;
use super::stop_signal::StopSignal;
use super::synced_committer::SyncedGroupCommitter;
use super::tombstone_checks::TombstoneChecks;
use super::unsynced_committer::UnsyncedGroupCommitter;
use super::write_watch::WriteWatch;
use pyralog_disk::{HealthLatch, OwnedThread};
use pyralog_env::{Clock, Disk};
use pyralog_log::{Committer, JournalProgress, ReplicaList, SegmentWriter, UnsyncedCommitter};
use pyralog_model::Durability;
use std::cell::Cell;
use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, RwLock};

/// Jobs that may wait for the segment writer, and reports that may wait for the committer.
const WRITER_QUEUE_MAX: usize = 1_024;
/// Requests for cleanup. One pass serves all of them.
const CLEANUP_QUEUE_MAX: usize = 4;

/// Every append waits for the committer, which itself mostly waits for the disk.
const COMMITTER_NICE: i32 = -15;
const UNSYNCED_COMMITTER_NICE: i32 = -10;
/// Acknowledgements wait for the segment writer only when the WAL is full.
const SEGMENT_WRITER_NICE: i32 = 10;
const CLEANUP_NICE: i32 = 19;

/// The queues of a journal's threads.
pub(super) struct Journal {
    pub(super) committer: Arc<SharedCommitter>,
    /// The committer of logs with a durability below `fsync`.
    pub(super) unsynced_committer: Arc<SharedCommitter>,
    pub(super) writer_jobs: SyncSender<SegmentWriterJob>,
    pub(super) cleanup_jobs: SyncSender<CleanupJob>,
}

pub(super) struct JournalThreads {
    pub(super) committer: OwnedThread,
    pub(super) unsynced_committer: OwnedThread,
    pub(super) segment_writer: OwnedThread,
    pub(super) cleanup: OwnedThread,
}

/// A journal after its recovery.
pub(super) struct RecoveredJournal {
    pub(super) index: usize,
    pub(super) directory: PathBuf,
    pub(super) committer: Committer,
    pub(super) unsynced_committer: UnsyncedCommitter,
    pub(super) writer: SegmentWriter,
    /// The first journal needs none, because it is never lost alone.
    pub(super) list: Option<ReplicaList>,
    /// Only the first journal of a further disk has one.
    pub(super) progress: Option<JournalProgress>,
    pub(super) cleanup: CleanupOptions,
}

/// What all journals of a store share.
pub(super) struct JournalContext {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) time: Arc<RetentionTimeSource>,
    pub(super) health: HealthLatch,
    pub(super) gauges: Arc<StoreGauges>,
    pub(super) write_watch: Arc<WriteWatch>,
    pub(super) findings: DamageFindings,
    pub(super) partitions: Arc<RwLock<Partitions>>,
    pub(super) start_handlers: StartHandlers,
    pub(super) tombstone_checks: TombstoneChecks,
    pub(super) epoch_floor: NodeEpochFloor,
    pub(super) stop: Arc<StopSignal>,
    /// The store was in no circle when it was opened.
    pub(super) is_alone: bool,
}

impl Journal {
    pub(super) fn start(
        recovered: RecoveredJournal,
        context: &JournalContext,
    ) -> io::Result<(Journal, JournalThreads)> {
        let JournalContext { clock, health, gauges, partitions, .. } = context;
        let (writer_jobs, writer_queue) = sync_channel(WRITER_QUEUE_MAX);
        let (reports, writer_reports) = sync_channel(WRITER_QUEUE_MAX);
        let (cleanup_jobs, cleanup_queue) = sync_channel(CLEANUP_QUEUE_MAX);
        let journal = recovered.index;
        let committer = SyncedGroupCommitter {
            journal,
            committer: recovered.committer,
            writer_tasks: Vec::new(),
            writer_jobs: writer_jobs.clone(),
            writer_reports,
            health: health.clone(),
            gauges: Arc::clone(gauges),
            clock: Arc::clone(clock),
            write_watch: Arc::clone(&context.write_watch),
            disk: Arc::clone(&context.disk),
            directory: recovered.directory,
            writer_stalled: None,
            is_refusing: false,
            refused_at: None,
        };
        let unsynced_committer = UnsyncedGroupCommitter {
            committer: recovered.unsynced_committer,
            writer_tasks: Vec::new(),
            writer_jobs: writer_jobs.clone(),
            health: health.clone(),
            gauges: Arc::clone(gauges),
        };
        let segment_writer = SegmentWriterThread {
            journal,
            writer: recovered.writer,
            list: recovered.list,
            progress: recovered.progress,
            gauges: Arc::clone(gauges),
            counted_batches: 0,
            epoch_floor: context.epoch_floor.clone(),
            queue: writer_queue,
            reports,
            health: health.clone(),
            tasks: VecDeque::new(),
            is_stalled: false,
            partitions: Arc::clone(partitions),
            clock: Arc::clone(clock),
            marks_saved_at: clock.monotonic(),
            is_alone: context.is_alone,
        };
        let cleanup = CleanupThread {
            journal,
            queue: cleanup_queue,
            stop: Arc::clone(&context.stop),
            partitions: Arc::clone(partitions),
            start_handlers: context.start_handlers.clone(),
            tombstone_checks: context.tombstone_checks.clone(),
            writer_jobs: writer_jobs.clone(),
            clock: Arc::clone(clock),
            time: Arc::clone(&context.time),
            is_clock_in_doubt: false,
            health: health.clone(),
            gauges: Arc::clone(gauges),
            findings: context.findings.clone(),
            options: recovered.cleanup,
            retry_delays: RetryDelays::default(),
            expired_at: Cell::new(clock.monotonic()),
            unchecked_log: Cell::default(),
        };
        let share = |committer: Box<dyn GroupCommitter>, syncs| {
            Arc::new(SharedCommitter::new(committer, syncs, Arc::clone(clock), health.clone()))
        };
        let committer = share(Box::new(committer), true);
        let unsynced_committer = share(Box::new(unsynced_committer), false);
        let run = |name, nice, committer: &Arc<SharedCommitter>| {
            let committer = Arc::clone(committer);
            OwnedThread::start_critical(name, nice, health.clone(), move || committer.run_thread())
        };
        let threads = JournalThreads {
            committer: run("pyralog-commit", COMMITTER_NICE, &committer)?,
            unsynced_committer: run(
                "pyralog-nosync",
                UNSYNCED_COMMITTER_NICE,
                &unsynced_committer,
            )?,
            segment_writer: OwnedThread::start_critical(
                "pyralog-segment",
                SEGMENT_WRITER_NICE,
                health.clone(),
                || segment_writer.run(),
            )?,
            cleanup: OwnedThread::start_with_nice("pyralog-cleanup", CLEANUP_NICE, || {
                cleanup.run()
            })?,
        };
        Ok((Journal { committer, unsynced_committer, writer_jobs, cleanup_jobs }, threads))
    }

    pub(super) fn committer_for(&self, durability: Durability) -> &Arc<SharedCommitter> {
        match durability {
            Durability::Fsync => &self.committer,
            Durability::PageCache | Durability::Memory => &self.unsynced_committer,
        }
    }
}

/// Ends the threads of the journals. Their cleanup must have got the signal to stop. Each step runs in all journals at once.
pub(super) fn stop_journals(journals: &[Journal], threads: &mut [JournalThreads], clean: bool) {
    // Cleanup waits for the segment writer. If its queue is full, it wakes up anyway.
    journals.iter().for_each(|journal| _ = journal.cleanup_jobs.try_send(CleanupJob::Stop));
    threads.iter_mut().for_each(|threads| threads.cleanup.join());
    journals.iter().for_each(|journal| journal.unsynced_committer.stop(clean));
    threads.iter_mut().for_each(|threads| threads.unsynced_committer.join());
    // On a clean stop, this committer has the segment writer finish.
    journals.iter().for_each(|journal| journal.committer.stop(clean));
    threads.iter_mut().for_each(|threads| threads.committer.join());
    journals.iter().for_each(|journal| _ = journal.writer_jobs.send(SegmentWriterJob::Stop));
    threads.iter_mut().for_each(|threads| threads.segment_writer.join());
}
