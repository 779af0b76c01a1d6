//! Runs the real storage engine on a simulated disk in one thread: both committers, the segment
//! writer, and the queue between them. The simulation decides when the queue is processed.

use pyralog_checkpoints::MetaCheckpointStore;
use pyralog_env::sim::SimDisk;
use pyralog_env::{Disk, WallMillis};
use pyralog_log::{
    Committer, CommitterRequest, CommitterResponse, CompactionHost, CompactionOptions, LogError,
    LogMutation, LogOptions, PartitionLog, RecoveryReport, ReplacementOutcome, SegmentReplacement,
    SegmentWriter, UnsyncedCommitter, WriterReport, WriterTask, compact, recover,
};
use pyralog_model::{Durability, LogNumber, Offset, PartitionId, StoreId};
use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;

pub(crate) const DIRECTORY: &str = "/data";
const PYRAMID: &str = "/data/pyramid";
const META: &str = "/data/pyramid/meta.redb";
/// The id of the store in simulations of one store.
pub(crate) const STORE: StoreId = StoreId(0x0bad_cafe_0bad_cafe);

/// A running store.
pub(crate) struct Engine {
    options: LogOptions,
    committer: Committer,
    unsynced: UnsyncedCommitter,
    writer: SegmentWriter,
    tasks: VecDeque<WriterTask>,
    pub(crate) partitions: BTreeMap<PartitionId, Arc<PartitionLog>>,
    pub(crate) report: RecoveryReport,
}

impl Engine {
    /// Starts on the current content of the disk. An error contains the store's own message.
    pub(crate) fn start(
        disk: &SimDisk,
        store: StoreId,
        options: &LogOptions,
    ) -> Result<Engine, String> {
        let simulation: Arc<dyn Disk> = Arc::new(disk.clone());
        let path = Path::new(META);
        simulation.create_dir_all(Path::new(PYRAMID)).map_err(|error| error.to_string())?;
        let checkpoints = MetaCheckpointStore::open(Arc::clone(&simulation), path);
        let checkpoints = Box::new(checkpoints.map_err(|error| error.to_string())?);
        let recovered =
            recover(simulation, Path::new(PYRAMID), store, checkpoints, options.clone())
                .map_err(|error| error.to_string())?;
        if let Some(error) = recovered.damaged.values().next() {
            return Err(error.to_string());
        }
        Ok(Engine {
            options: options.clone(),
            committer: recovered.committer,
            unsynced: recovered.unsynced_committer,
            writer: recovered.writer,
            tasks: VecDeque::new(),
            partitions: recovered.partitions,
            report: recovered.report,
        })
    }

    /// Passes each request to the committer of its log. Returns the responses in order.
    pub(crate) fn step(&mut self, submissions: Vec<CommitterRequest>) -> Vec<CommitterResponse> {
        let unsynced: Vec<bool> = submissions.iter().map(|one| self.is_unsynced(one)).collect();
        let (mut weak, mut strong) = (Vec::new(), Vec::new());
        for (submission, unsynced) in submissions.into_iter().zip(&unsynced) {
            if *unsynced { &mut weak } else { &mut strong }.push(submission);
        }
        let mut weak = self.unsynced.step(weak).into_iter();
        self.share_failure();
        let mut strong = self.committer.step(strong).into_iter();
        self.share_failure();
        self.tasks.extend(self.unsynced.take_tasks());
        self.tasks.extend(self.committer.take_tasks());
        let answers = unsynced.iter().map(|unsynced| match unsynced {
            true => weak.next(),
            false => strong.next(),
        });
        answers.map(|answer| answer.expect("each request has a response")).collect()
    }

    fn is_unsynced(&self, submission: &CommitterRequest) -> bool {
        let log = match submission {
            CommitterRequest::Open(log) => Some(log),
            CommitterRequest::Append(append) => self.partitions.get(&append.partition),
            CommitterRequest::Truncate { partition, .. } | CommitterRequest::Close(partition) => {
                self.partitions.get(partition)
            }
            CommitterRequest::Barrier => None,
        };
        // A planted bug passes some requests to the wrong committer.
        let strayed = self.options.mutation == Some(LogMutation::UnsyncedRoundsSkipped);
        match log.map_or(Durability::Fsync, |log| log.durability()) {
            Durability::Fsync => false,
            Durability::PageCache => !strayed,
            Durability::Memory => true,
        }
    }

    /// A failure in one part stops the whole store.
    fn share_failure(&mut self) {
        if let Some(cause) = self.unsynced.failure().map(str::to_owned) {
            self.committer.fail(cause);
        }
        if let Some(cause) = self.committer.failure().map(str::to_owned) {
            self.unsynced.fail(cause);
        }
    }

    /// True if a commit group with `bytes` fits without running a task.
    pub(crate) fn has_room(&mut self, bytes: usize) -> bool {
        let room = self.committer.has_room(bytes);
        self.tasks.extend(self.committer.take_tasks());
        room
    }

    /// Runs the oldest task of the segment writer, if there is one.
    pub(crate) fn run_task(&mut self) -> Option<WriterReport> {
        let report = self.writer.step(self.tasks.front()?);
        if !matches!(report, WriterReport::Stalled(_)) {
            self.tasks.pop_front();
        }
        self.committer.on_writer_report(report.clone());
        self.share_failure();
        Some(report)
    }

    /// The next task.
    pub(crate) fn next_task(&self) -> Option<&WriterTask> {
        self.tasks.front()
    }

    /// Moves the start of a partition forward.
    pub(crate) fn move_start(&mut self, id: PartitionId, to: Offset) -> Result<Offset, LogError> {
        let moved = self.writer.move_start(&self.partitions[&id], to);
        self.handle_writer_reports();
        moved
    }

    /// Seals all records of a partition and compacts those that are committed. Returns the number
    /// of removed records.
    pub(crate) fn compact(&mut self, id: PartitionId, now: WallMillis) -> Result<u64, LogError> {
        self.seal(id)?;
        let log = Arc::clone(&self.partitions[&id]);
        let options = CompactionOptions { key_bytes_max: 1 << 20 };
        let mut host = EngineCompactionHost(&mut self.writer);
        let compacted = compact(&log, &options, now.into(), Offset(u64::MAX), &mut host);
        self.handle_writer_reports();
        let removed = compacted?.map_or(0, |report| report.records_removed);
        log.delete_retired_segments()?;
        Ok(removed)
    }

    /// Seals the active segment.
    pub(crate) fn seal(&mut self, id: PartitionId) -> Result<(), LogError> {
        let sealed = self.writer.seal(&self.partitions[&id]);
        self.handle_writer_reports();
        sealed
    }

    fn handle_writer_reports(&mut self) {
        if let Some(cause) = self.writer.failure() {
            self.committer.fail(cause.to_owned());
            self.share_failure();
        }
    }

    /// Queues a task that writes everything.
    pub(crate) fn ask_to_finish(&mut self) {
        let task = self.committer.finish();
        self.tasks.extend(self.committer.take_tasks());
        self.tasks.push_back(task);
    }

    /// Closes the logs that are not synced. They accept no more records.
    pub(crate) fn finish_unsynced(&mut self) {
        let tasks = self.unsynced.finish();
        self.tasks.extend(tasks);
    }

    /// The bytes of records in memory, as the committer counts them.
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.unsynced.counts().memory_bytes
    }

    pub(crate) fn has_tasks(&self) -> bool {
        !self.tasks.is_empty()
    }

    pub(crate) fn failure(&self) -> Option<&str> {
        self.committer.failure()
    }

    pub(crate) fn fail(&mut self, cause: String) {
        self.committer.fail(cause);
        self.share_failure();
    }

    pub(crate) fn counts(&self) -> (u64, u64) {
        let counts = self.committer.counts();
        (counts.rounds, counts.direct_writes)
    }

    pub(crate) fn create(
        &mut self,
        id: PartitionId,
        durability: Durability,
    ) -> Result<(), LogError> {
        let log = self.writer.create_partition(id, durability)?;
        self.partitions.insert(id, log);
        Ok(())
    }

    /// Removes the files of one partition, which must be closed.
    pub(crate) fn delete_partition(&mut self, id: PartitionId) -> Result<(), LogError> {
        let log = self.partitions.get(&id).map(|log| &**log);
        self.writer.delete_partition(id, log)?;
        self.partitions.remove(&id);
        Ok(())
    }

    /// Removes the files of a log. Its partitions must be closed.
    pub(crate) fn delete(&mut self, log: LogNumber) -> Result<(), LogError> {
        let deleted: Vec<_> =
            self.partitions.extract_if(.., |id, _| id.log == log).map(|(_, log)| log).collect();
        match self.writer.delete_log(log, &deleted) {
            // The next start continues the deletion.
            Err(LogError::DiskFull { .. }) => Ok(()),
            Err(error) => {
                self.committer.fail(error.to_string());
                Err(error)
            }
            Ok(()) => Ok(()),
        }
    }
}

/// Runs compaction in the thread of the simulation.
struct EngineCompactionHost<'a>(&'a mut SegmentWriter);

impl CompactionHost for EngineCompactionHost<'_> {
    fn may_continue(&mut self, _: u64) -> bool {
        true
    }

    fn replace(
        &mut self,
        log: &Arc<PartitionLog>,
        replacement: SegmentReplacement,
    ) -> Result<ReplacementOutcome, LogError> {
        self.0.replace(log, replacement)
    }

    fn save_first_dirty_offset(
        &mut self,
        log: &Arc<PartitionLog>,
        first_dirty_offset: Offset,
    ) -> Result<(), LogError> {
        self.0.save_first_dirty_offset(log, first_dirty_offset)
    }
}
