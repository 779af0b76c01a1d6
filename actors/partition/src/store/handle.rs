//! The handle through which the rest of the node uses the store.

use super::cleanup_thread::CleanupJob;
use super::commit_queue::QueuedRequest;
use super::disks::StoreLayout;
use super::epoch_floor::NodeEpochFloor;
use super::findings::DamageFindings;
use super::high_watermark::HighWatermark;
use super::job_queue::send_when_free;
use super::journal::Journal;
use super::key_index::{ColdKeySource, KeyIndexJob, KeyIndexes};
use super::metrics::{StoreGauges, StoreMetrics};
use super::placement::{FREE_SHARE_MIN, Placement};
use super::reader_threads::ReadJob;
use super::retention_time::{ClusterTime, RetentionTimeSource};
use super::scrub_thread::ScrubJob;
use super::segment_writer_thread::{CleanupTask, SegmentWriterJob};
use super::shared_committer::SharedCommitter;
use super::start_requests::StartHandlers;
use super::tombstone_checks::TombstoneChecks;
use super::write_watch::WriteWatch;
use super::{DamagedPartitions, Partitions};
use pyralog_disk::{DiskHealth, HealthLatch};
use pyralog_env::{Clock, Disk};
use pyralog_log::{
    AppendRequest, CommitterRequest, CommitterResponse, LogError, PartitionLog, RetentionAction,
    RetentionTime, ScrubReport,
};
use pyralog_model::{Durability, LeaderEpoch, LogNumber, Offset, PartitionId};
use std::collections::BTreeMap;
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot, watch};

/// After a full disk, a copy may take part again when so many bytes are free: room for the next WAL
/// file and segments.
pub(super) const ROOM_BYTES_MIN: u64 = 64 << 20;

/// A store as its users see it. Clones share it. The handle outlives the store's actor: then
/// everything fails with `Closed` or `Failed`, except reads of records in memory.
#[derive(Clone)]
pub struct StoreHandle {
    pub(super) journals: Arc<[Journal]>,
    pub(super) layout: Arc<StoreLayout>,
    pub(super) placement: Arc<Mutex<Placement>>,
    pub(super) epoch_floor: NodeEpochFloor,
    pub(super) reads: mpsc::Sender<Option<ReadJob>>,
    pub(super) background_reads: mpsc::Sender<Option<ReadJob>>,
    /// Lookups of keys have their own threads, because a scan can take long.
    pub(super) key_lookups: mpsc::Sender<Option<ReadJob>>,
    pub(super) scrubs: SyncSender<ScrubJob>,
    pub(super) key_index_jobs: SyncSender<KeyIndexJob>,
    pub(super) key_indexes: Arc<KeyIndexes>,
    pub(super) partitions: Arc<RwLock<Partitions>>,
    /// Where to ask for a new log start of a partition with several copies.
    pub(crate) start_handlers: StartHandlers,
    /// What compaction asks about other partitions.
    pub tombstone_checks: TombstoneChecks,
    pub(crate) wal_file_bytes: usize,
    /// Partitions that this start could not open.
    pub(super) damaged: Arc<RwLock<DamagedPartitions>>,
    pub(super) findings: DamageFindings,
    pub(super) write_watch: Arc<WriteWatch>,
    pub(super) health: HealthLatch,
    pub(crate) gauges: Arc<StoreGauges>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) time: Arc<RetentionTimeSource>,
    pub(super) disk: Arc<dyn Disk>,
}

/// A reserved place in the queue of a committer.
pub struct CommitSlot {
    committer: Arc<SharedCommitter>,
    slot: OwnedSemaphorePermit,
}

impl CommitSlot {
    /// Queues the request without waiting. Requests are committed in the order of the calls.
    pub fn submit(
        self,
        request: CommitterRequest,
        high_watermark: Option<Arc<HighWatermark>>,
    ) -> oneshot::Receiver<CommitterResponse> {
        let (reply, response) = oneshot::channel();
        let CommitSlot { committer, slot } = self;
        committer.submit(QueuedRequest {
            request,
            high_watermark,
            reply: Some(reply),
            _permit: Some(slot),
        });
        response
    }
}

/// Appends and other requests to the committers.
impl StoreHandle {
    /// Waits for a place in the queue of this log's committer.
    pub async fn reserve(&self, log: &PartitionLog) -> Result<CommitSlot, LogError> {
        self.reserve_at(self.journal_of(log).committer_for(log.durability())).await
    }

    async fn reserve_at(&self, committer: &Arc<SharedCommitter>) -> Result<CommitSlot, LogError> {
        let slot = committer.reserve().await.ok_or_else(|| self.closed())?;
        Ok(CommitSlot { committer: Arc::clone(committer), slot })
    }

    /// Keeps the threads of clients from committing, so that they go on if the disk hangs.
    pub fn delegate_commits(&self, is_delegated: bool) {
        for journal in self.journals.iter() {
            journal.committer.set_delegated(is_delegated);
            journal.unsynced_committer.set_delegated(is_delegated);
        }
    }

    /// Queues a request and waits for the response. A barrier passes all journals.
    pub async fn submit(&self, request: CommitterRequest) -> Result<CommitterResponse, LogError> {
        let committer = match &request {
            CommitterRequest::Open(log) => self.journal_of(log).committer_for(log.durability()),
            CommitterRequest::Append(AppendRequest { partition, .. })
            | CommitterRequest::Truncate { partition, .. }
            | CommitterRequest::Close(partition) => {
                let durability = self.partition(*partition).map(|log| log.durability());
                self.journal_of_id(*partition)
                    .committer_for(durability.unwrap_or(Durability::Fsync))
            }
            CommitterRequest::Barrier => {
                for journal in &self.journals[1..] {
                    self.submit_to(&journal.committer, CommitterRequest::Barrier).await?;
                }
                &self.journals[0].committer
            }
        };
        self.submit_to(committer, request).await
    }

    /// Waits until the earlier synced appends of this log's journal are decided.
    pub(crate) async fn pass_barrier(&self, log: &PartitionLog) -> Result<(), LogError> {
        self.pass_barrier_of(log.journal()).await
    }

    pub(super) async fn pass_barrier_of(&self, journal: usize) -> Result<(), LogError> {
        self.submit_to(&self.journals[journal].committer, CommitterRequest::Barrier).await.map(drop)
    }

    async fn submit_to(
        &self,
        committer: &Arc<SharedCommitter>,
        request: CommitterRequest,
    ) -> Result<CommitterResponse, LogError> {
        self.reserve_at(committer).await?.submit(request, None).await.map_err(|_| self.closed())
    }

    /// Queues the append of a follower. It may wait for `commit_received`, so that the records of many
    /// partitions share a commit group.
    pub(crate) fn queue_received(
        &self,
        log: &PartitionLog,
        append: AppendRequest,
        durable: &Arc<HighWatermark>,
        memory: Option<OwnedSemaphorePermit>,
    ) -> Result<(), LogError> {
        let (request, high_watermark) =
            (CommitterRequest::Append(append), Some(Arc::clone(durable)));
        let queued = QueuedRequest { request, high_watermark, reply: None, _permit: memory };
        let is_queued = self.journal_of(log).committer.queue_received(queued);
        is_queued.then_some(()).ok_or_else(|| self.closed())
    }

    /// Has the appends of `queue_received` committed.
    pub(crate) fn commit_received(&self) {
        self.journals.iter().for_each(|journal| journal.committer.commit_received());
    }

    /// For how long a thread has not read the messages of other replicas, because it commits.
    pub(crate) fn replica_turn_age(&self) -> Duration {
        let ages = self.journals.iter().map(|journal| journal.committer.replica_turn_age());
        ages.max().unwrap_or_default()
    }

    fn journal_of(&self, log: &PartitionLog) -> &Journal {
        &self.journals[log.journal()]
    }

    /// The first journal stands in for a partition that the store does not have.
    fn journal_of_id(&self, id: PartitionId) -> &Journal {
        &self.journals[self.placement().journal_of(id).unwrap_or(0)]
    }

    pub(super) fn placement(&self) -> MutexGuard<'_, Placement> {
        self.placement.lock().expect("no one panics holding this")
    }
}

/// Partitions.
impl StoreHandle {
    /// The log of a partition, if the store has it and could open it.
    pub fn partition(&self, id: PartitionId) -> Option<Arc<PartitionLog>> {
        self.read_partitions().get(&id).cloned()
    }

    /// Why a partition cannot be used: this start could not open it, or its deletion is not
    /// complete. Only the next start tries to open it again.
    pub fn damage(&self, id: PartitionId) -> Option<LogError> {
        self.read_damaged().get(&id).cloned()
    }

    /// All partitions that have a directory, also damaged ones.
    pub fn partition_ids(&self) -> Vec<PartitionId> {
        let (damaged, partitions) = (self.read_damaged(), self.read_partitions());
        let others = damaged.keys().filter(|id| !partitions.contains_key(id));
        partitions.keys().chain(others).copied().collect()
    }

    /// Creates a partition's directory if it does not exist.
    ///
    /// # Errors
    /// `WrongDurability` if the partition has records and another durability; the damage if it
    /// could not be opened.
    pub async fn create_partition(
        &self,
        id: PartitionId,
        durability: Durability,
    ) -> Result<Arc<PartitionLog>, LogError> {
        if let Some(error) = self.damage(id) {
            return Err(error);
        }
        match self.partition(id) {
            Some(log) if log.durability() == durability => return Ok(log),
            // The creation was interrupted before the durability was stored.
            Some(log) if log.durability() == Durability::Fsync && is_unused(&log) => {}
            Some(log) => {
                return Err(LogError::WrongDurability {
                    partition: id,
                    durability: log.durability(),
                });
            }
            None => {}
        }
        let journal = &self.journals[match durability {
            // The first journal has the budget of the logs in memory.
            Durability::Memory => self.placement().assign(id, 0),
            _ => self.place(id, FREE_SHARE_MIN).await?,
        }];
        let create = |reply| SegmentWriterJob::Create(id, durability, reply);
        let created = self.run_on_writer(journal, create).await?;
        let mut partitions = self.write_partitions();
        let log = partitions.entry(id).or_insert_with(|| Arc::clone(&created));
        if log.durability() != durability {
            *log = created;
        }
        Ok(Arc::clone(log))
    }

    /// Call this after a journal has raised the epoch floor. A full disk delays it until the next change or start.
    async fn save_epoch_floor(&self) -> Result<(), LogError> {
        if self.journals.len() == 1 {
            return Ok(());
        }
        match self.run_on_writer(&self.journals[0], SegmentWriterJob::AdoptEpochFloor).await {
            Err(LogError::DiskFull { .. }) => Ok(()),
            saved => saved,
        }
    }

    /// New partitions begin above this epoch.
    pub(crate) fn epoch_floor(&self) -> LeaderEpoch {
        self.epoch_floor.get()
    }

    /// Makes the next generations of a partition begin above this epoch, also after a restart.
    pub async fn raise_epoch(
        &self,
        log: &Arc<PartitionLog>,
        last: LeaderEpoch,
    ) -> Result<(), LogError> {
        if log.highest_epoch() >= last {
            return Ok(());
        }
        let raise = |reply| SegmentWriterJob::RaiseEpoch(Arc::clone(log), last, reply);
        self.run_on_writer(self.journal_of(log), raise).await?;
        self.save_epoch_floor().await
    }

    /// Makes these open and damaged partitions skip `count` epochs after the highest one of the node.
    pub(crate) async fn skip_epochs(
        &self,
        ids: &[PartitionId],
        count: u32,
    ) -> Result<(), LogError> {
        let (mut highest, mut by_journal) =
            (self.epoch_floor.get(), BTreeMap::<_, (Vec<_>, Vec<_>)>::new());
        for &id in ids {
            let journal = self.placement().journal_of(id).unwrap_or(0);
            let (logs, damaged) = by_journal.entry(journal).or_default();
            match self.partition(id) {
                Some(log) => {
                    highest = highest.max(log.highest_epoch());
                    logs.push(log);
                }
                None => damaged.push(id),
            }
        }
        let last = LeaderEpoch(highest.0.saturating_add(count));
        for (journal, (logs, damaged)) in by_journal {
            let skip = |reply| SegmentWriterJob::SkipEpochs(logs, damaged, last, reply);
            self.run_on_writer(&self.journals[journal], skip).await?;
            self.save_epoch_floor().await?;
        }
        Ok(())
    }

    /// Raises [`PartitionLog::tombstones_removed_below`] durably, because the source of this replica
    /// has removed tombstones.
    pub async fn raise_tombstones_removed_below(
        &self,
        log: &Arc<PartitionLog>,
        below: Offset,
    ) -> Result<(), LogError> {
        if log.tombstones_removed_below() >= below {
            return Ok(());
        }
        let raise = |reply| SegmentWriterJob::RaiseTombstonesRemoved(Arc::clone(log), below, reply);
        self.run_on_writer(self.journal_of(log), raise).await
    }

    /// Closes the partitions of a log for good and removes their files.
    pub async fn delete_log(&self, log: LogNumber) -> Result<(), LogError> {
        let ids: Vec<_> = self.partition_ids().into_iter().filter(|id| id.log == log).collect();
        let mut closed = Vec::new();
        for id in ids {
            self.submit(CommitterRequest::Close(id)).await?;
            closed.extend(self.write_partitions().remove(&id));
            self.damaged.write().expect("no one panics holding this").remove(&id);
            self.findings.remove(id);
        }
        self.start_handlers.remove_log(log);
        self.gauges.set_partitions_damaged(self.read_damaged().len());
        let indexes = Arc::clone(&self.key_indexes);
        let close = move || {
            indexes.close(|id| id.log == log);
            Ok(())
        };
        self.run_on_reader(&self.reads, close).await?;
        // A journal without partitions of the log may have the checkpoints of earlier ones.
        let mut deleted = Ok(());
        for (index, journal) in self.journals.iter().enumerate() {
            let own = closed.extract_if(.., |log| log.journal() == index).collect();
            let delete = |reply| SegmentWriterJob::Delete(log, own, reply);
            deleted = deleted.and(self.run_on_writer(journal, delete).await);
        }
        self.placement().remove_log(log);
        deleted.and(self.save_epoch_floor().await)
    }

    /// Deletes one partition of a log, also if it is damaged. Its users must have stopped.
    /// Afterwards `create_partition` can create it again, without records. Other partitions are not
    /// affected.
    ///
    /// # Errors
    /// Until a further call succeeds, the partition counts as damaged. The same holds if the caller
    /// does not wait for the result.
    pub async fn delete_partition(&self, id: PartitionId) -> Result<(), LogError> {
        let log = self.partition(id);
        if log.is_none() && self.damage(id).is_none() {
            return Ok(());
        }
        // Until its files are removed, the partition must not be created again.
        self.set_damage(id, Some(LogError::NotOpen(id)));
        self.submit(CommitterRequest::Close(id)).await?;
        let indexes = Arc::clone(&self.key_indexes);
        let close = move || {
            indexes.close(|other| other == id);
            Ok(())
        };
        self.run_on_reader(&self.reads, close).await?;
        let delete = |reply| SegmentWriterJob::DeletePartition(id, log, reply);
        let deleted = self.run_on_writer(self.journal_of_id(id), delete).await;
        let deleted = deleted.and(self.save_epoch_floor().await);
        if deleted.is_ok() {
            self.placement().remove(id);
            self.write_partitions().remove(&id);
            self.findings.remove(id);
        }
        self.set_damage(id, deleted.as_ref().err().cloned());
        self.gauges.set_partitions_damaged(self.read_damaged().len());
        deleted
    }

    fn set_damage(&self, id: PartitionId, damage: Option<LogError>) {
        let mut damaged = self.damaged.write().expect("no one panics holding this");
        match damage {
            Some(error) => damaged.insert(id, error),
            None => damaged.remove(&id),
        };
    }

    /// Moves the log start of a partition to `start`, durably. Returns the log start, which never
    /// moves back.
    pub async fn move_start(
        &self,
        log: &Arc<PartitionLog>,
        start: Offset,
    ) -> Result<Offset, LogError> {
        let move_start = |reply| SegmentWriterJob::MoveStart(Arc::clone(log), start, reply);
        self.run_on_writer(self.journal_of(log), move_start).await
    }

    /// Like [`StoreHandle::move_start`]. If no record remains, their segment is removed, too. Returns
    /// the new log start.
    pub async fn remove_before(
        &self,
        log: &Arc<PartitionLog>,
        start: Offset,
    ) -> Result<Offset, LogError> {
        let action = RetentionAction { start, seal: start >= log.end() };
        let (task, of_log) = (CleanupTask::Expire(action), Arc::clone(log));
        let (earlier_start, earlier_bytes) = (log.bounds().0, log.sizes().segment_bytes);
        let expire = |reply| SegmentWriterJob::Cleanup(of_log, task, reply);
        self.run_on_writer(self.journal_of(log), expire).await?;
        let (start, bytes) = (log.bounds().0, log.sizes().segment_bytes);
        let offsets = start.0.saturating_sub(earlier_start.0);
        self.gauges.cleanup.expired(offsets, earlier_bytes.saturating_sub(bytes));
        Ok(start)
    }

    async fn run_on_writer<T>(
        &self,
        journal: &Journal,
        job: impl FnOnce(oneshot::Sender<Result<T, LogError>>) -> SegmentWriterJob,
    ) -> Result<T, LogError> {
        let (reply, result) = oneshot::channel();
        self.send(&journal.writer_jobs, job(reply)).await?;
        result.await.map_err(|_| self.closed())?
    }

    fn read_partitions(&self) -> RwLockReadGuard<'_, Partitions> {
        self.partitions.read().expect("no one panics holding this")
    }

    fn write_partitions(&self) -> RwLockWriteGuard<'_, Partitions> {
        self.partitions.write().expect("no one panics holding this")
    }

    fn read_damaged(&self) -> RwLockReadGuard<'_, DamagedPartitions> {
        self.damaged.read().expect("no one panics holding this")
    }
}

/// Cleanup: retention, compaction, key indexes and scrubs.
impl StoreHandle {
    /// Starts a cleanup pass soon, because the settings of a log have changed. If the queue is
    /// full, a pass follows anyway.
    pub fn wake_cleanup(&self) {
        for journal in self.journals.iter() {
            let _ = journal.cleanup_jobs.try_send(CleanupJob::SettingsChanged);
        }
    }

    /// Runs a cleanup pass over all partitions, and returns when it is done.
    ///
    /// # Errors
    /// `Closed` if the store stops before.
    pub async fn run_cleanup(&self) -> Result<(), LogError> {
        for journal in self.journals.iter() {
            let (reply, done) = oneshot::channel();
            self.send(&journal.cleanup_jobs, CleanupJob::RunPass(reply)).await?;
            done.await.map_err(|_| self.closed())?;
        }
        Ok(())
    }

    /// Turns the key index of a partition on or off.
    pub fn set_key_index(&self, log: &Arc<PartitionLog>, enabled: bool) {
        self.key_indexes.set_enabled(log, enabled);
    }

    /// Lets the key indexes read the keys of records that are only in the bucket.
    pub fn set_cold_keys(&self, source: ColdKeySource) {
        self.key_indexes.set_cold_keys(source);
    }

    /// Updates all key indexes, and returns when it is done. Indexes with errors are left for a
    /// later attempt.
    ///
    /// # Errors
    /// `Closed` if the store stops before.
    pub async fn update_key_indexes(&self) -> Result<(), LogError> {
        let (reply, done) = oneshot::channel();
        self.send(&self.key_index_jobs, KeyIndexJob::Update(reply)).await?;
        done.await.map_err(|_| self.closed())
    }

    /// Verifies all sealed segments at the configured rate, and reports what was found.
    ///
    /// # Errors
    /// `Closed` if the store stops before, or if too many callers wait.
    pub async fn scrub(&self) -> Result<ScrubReport, LogError> {
        let (reply, report) = oneshot::channel();
        self.scrubs.try_send(ScrubJob::RunPass(reply)).map_err(|_| self.closed())?;
        report.await.map_err(|_| self.closed())
    }

    /// Sends a job to a thread.
    async fn send<T>(&self, queue: &SyncSender<T>, job: T) -> Result<(), LogError> {
        send_when_free(queue, job).await.map_err(|_| self.closed())
    }
}

/// The state of the disk.
impl StoreHandle {
    /// How long the oldest unfinished write or sync has been running. Zero if there is none. Writes
    /// of compaction and of the key indexes do not count. This takes no lock.
    pub fn oldest_write_age(&self) -> Duration {
        self.write_watch.oldest_write_age()
    }

    /// The time since the last commit that has synced. `None` before the first one.
    pub fn time_since_sync(&self) -> Option<Duration> {
        self.write_watch.time_since_sync()
    }

    /// The median time of a sync in the last commits of the slowest journal. Zero before the first few commits.
    pub fn recent_sync_time(&self) -> Duration {
        self.write_watch.recent_sync_time()
    }

    /// The open partitions in which the scrub or a read has met corrupt or unreadable records, with
    /// the cause. An entry stays until its partition is deleted.
    pub fn watch_findings(&self) -> watch::Receiver<BTreeMap<PartitionId, String>> {
        self.findings.watch()
    }

    /// Adds a finding if the error of a read means that records of the partition are damaged.
    pub fn report_finding(&self, id: PartitionId, error: &LogError) {
        if let Some(log) = self.partition(id) {
            self.findings.add_error(&log, error);
        }
    }
}

impl StoreHandle {
    /// Whether this store may still acknowledge writes.
    pub fn health(&self) -> &HealthLatch {
        &self.health
    }

    /// The present metrics.
    pub fn metrics(&self) -> StoreMetrics {
        self.gauges.snapshot()
    }

    /// The clock that the store was given.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    /// The present time, by which the age of records is measured.
    pub fn retention_time(&self) -> RetentionTime {
        self.time.now()
    }

    /// From now on, records are old only if they are old by the cluster's time, too. Only the
    /// first call has an effect.
    pub fn follow_cluster_time(&self, time: ClusterTime) {
        self.time.follow(time);
    }

    /// The error for a thread that has ended.
    pub(super) fn closed(&self) -> LogError {
        match self.health.get() {
            DiskHealth::Failed { cause } => LogError::Failed { cause },
            DiskHealth::Good => LogError::Closed,
        }
    }
}

impl std::fmt::Debug for StoreHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreHandle").field("health", &self.health).finish_non_exhaustive()
    }
}

/// True if no record was ever stored in the partition.
fn is_unused(log: &PartitionLog) -> bool {
    log.bounds() == (Offset::ZERO, Offset::ZERO) && log.sizes().segments == 0
}
