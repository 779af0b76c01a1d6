//! The committer for logs with durability `page-cache` or `memory`.
//!
//! ```text
//!  requests ─▶ UnsyncedCommitter::step ─┬─ page-cache ─▶ written to the segment ────┬─▶ responses
//!                                       └─ memory ─▶ the tail, within a memory limit ┘
//!                     │
//!                     └─ tasks: sync segments, reserve offsets ─▶ SegmentWriter
//! ```
//!
//! These logs do not use the WAL, for two reasons. An unsynced frame could leave a gap in the
//! rounds, which recovery cannot distinguish from corruption: logs that need no durability would
//! endanger durable logs. And their appends would wait for the syncs of durable logs. So this
//! committer runs on a thread of its own and writes to files that no other thread appends to.
//!
//! After a failure, these records remain:
//!
//! - `page-cache`: A killed process loses nothing, because the kernel has the data. After a power
//!   failure the log is contiguous from its start and has at least everything that was synced. The
//!   number of unsynced bytes is limited for all logs together.
//! - `memory`: Nothing. After a restart the log is empty and continues above every offset that it
//!   had assigned.
//!
//! A consumer may have read records that are lost after a restart. It detects this by the leader
//! epoch. Each opening begins a new epoch, which is durable before its first record is accepted, so
//! no epoch is used twice (see `reservation_file`).

use crate::committer::{OpenPartitions, frames_of};
use crate::failure_latch::FailureLatch;
use crate::frame::{BATCH_BYTES_MAX, frames_bytes};
use crate::mutation::{ActiveMutation, LogMutation};
use crate::partition_log::PartitionLog;
use crate::segment_writer::WriterTask;
use crate::{
    AppendRequest, Appended, CommitterRequest, CommitterResponse, Frame, LogError, LogOptions,
};
use pyralog_model::{Durability, Lsn, Offset, PartitionId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::Arc;

/// Counters since the store was opened.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UnsyncedCommitterCounts {
    /// Batches accepted.
    pub batches: u64,
    /// Bytes of batches accepted.
    pub batch_bytes: u64,
    /// Bytes of memory that the records of logs in memory take.
    pub memory_bytes: u64,
}

/// The only writer of logs in a data directory that are not synced on each append.
#[derive(Debug)]
pub struct UnsyncedCommitter {
    partitions: OpenPartitions,
    tasks: Vec<WriterTask>,
    /// Bytes written for which no sync was requested yet.
    unsynced_bytes: usize,
    /// Bytes of logs in memory. Too high after records were deleted, until the next count.
    memory_bytes: usize,
    /// Orders the frames of all logs in memory by age.
    next_lsn: Lsn,
    failure: FailureLatch,
    counts: UnsyncedCommitterCounts,
    options: LogOptions,
    mutation: ActiveMutation,
}

/// The appends of one partition in a step, and the responses that wait for them.
#[derive(Debug, Default)]
struct PartitionAppends {
    appends: Vec<Vec<Frame>>,
    bytes: usize,
    responses: Vec<(usize, Appended)>,
}

type AppendsByPartition = BTreeMap<PartitionId, PartitionAppends>;

impl UnsyncedCommitter {
    pub(crate) fn new(options: LogOptions) -> UnsyncedCommitter {
        UnsyncedCommitter {
            partitions: OpenPartitions::default(),
            tasks: Vec::new(),
            unsynced_bytes: 0,
            memory_bytes: 0,
            next_lsn: Lsn(1),
            failure: FailureLatch::default(),
            counts: UnsyncedCommitterCounts::default(),
            mutation: options.active_mutation(),
            options,
        }
    }

    /// Processes requests and returns their responses in the same order. `Accepted` means that the
    /// batches are stored as the log's durability demands.
    pub fn step(&mut self, requests: Vec<CommitterRequest>) -> Vec<CommitterResponse> {
        let mut responses: Vec<Option<CommitterResponse>> = requests.iter().map(|_| None).collect();
        let mut appends = AppendsByPartition::new();
        for (slot, request) in requests.into_iter().enumerate() {
            match request {
                CommitterRequest::Append(append) => {
                    match self.add_to_group(slot, append, &mut appends) {
                        Ok(()) => {}
                        Err(error) => responses[slot] = Some(CommitterResponse::Refused(error)),
                    }
                }
                other => {
                    self.process(&mut appends, &mut responses);
                    responses[slot] = Some(self.handle_control(other));
                }
            }
        }
        self.process(&mut appends, &mut responses);
        self.enforce_memory_limit();
        responses
            .into_iter()
            .map(|response| response.expect("every request has a response"))
            .collect()
    }

    /// Tasks for the segment writer.
    pub fn take_tasks(&mut self) -> Vec<WriterTask> {
        std::mem::take(&mut self.tasks)
    }

    /// The reason why the store has stopped, if it has.
    pub fn failure(&self) -> Option<&str> {
        self.failure.cause()
    }

    /// Stops the store. Every later request is refused.
    pub fn fail(&mut self, cause: String) {
        self.failure.set(cause);
    }

    /// Counters since the store was opened.
    pub fn counts(&self) -> UnsyncedCommitterCounts {
        UnsyncedCommitterCounts { memory_bytes: self.memory_bytes as u64, ..self.counts }
    }

    /// The tasks of a clean shutdown. Every later request is refused.
    pub fn finish(&mut self) -> Vec<WriterTask> {
        self.fail("the store has closed".to_owned());
        let logs = || self.partitions.values().map(|partition| Arc::clone(&partition.log));
        let (in_memory, written): (Vec<_>, Vec<_>) =
            logs().partition(|log| log.durability() == Durability::Memory);
        let mut tasks = vec![sync_task(written)];
        tasks.extend(in_memory.into_iter().map(WriterTask::ReleaseOffsets));
        tasks
    }

    fn add_to_group(
        &mut self,
        slot: usize,
        append: AppendRequest,
        appends: &mut AppendsByPartition,
    ) -> Result<(), LogError> {
        self.failure.check()?;
        self.partitions.check(&append)?;
        let largest = append.batches.iter().map(|(_, batch)| batch.len()).max().unwrap_or(0);
        if largest > BATCH_BYTES_MAX {
            return Err(LogError::TooLarge { bytes: largest, limit: BATCH_BYTES_MAX });
        }
        // LSNs are assigned when the frames are written.
        let frames = frames_of(&append, Lsn::default());
        let end = frames.last().expect("an append has a batch").header.next_offset();
        let partition = self.partitions.get_mut(&append.partition).expect("check found it");
        partition.end = end;
        partition.epoch = append.epoch;
        let partition_appends = appends.entry(append.partition).or_default();
        partition_appends.bytes += frames_bytes(&frames);
        partition_appends.appends.push(frames);
        partition_appends.responses.push((slot, Appended { base: append.base, end }));
        Ok(())
    }

    /// Stores the appends of each partition and sets the responses.
    fn process(
        &mut self,
        appends: &mut AppendsByPartition,
        responses: &mut [Option<CommitterResponse>],
    ) {
        for (id, partition_appends) in std::mem::take(appends) {
            let log = Arc::clone(&self.partitions[&id].log);
            let (batches, bytes) = (
                partition_appends.appends.iter().map(Vec::len).sum::<usize>(),
                partition_appends.bytes,
            );
            let (stored, result) = match (log.durability(), self.reserve(&log, &partition_appends))
            {
                (_, Err(error)) => (0, Err(error)),
                (Durability::Memory, Ok(())) => {
                    self.keep_in_memory(&log, partition_appends.appends)
                }
                (_, Ok(())) => self.write_to_segment(&log, partition_appends.appends, bytes),
            };
            if stored == partition_appends.responses.len() {
                self.counts.batches += batches as u64;
                self.counts.batch_bytes += bytes as u64;
            }
            let refusal = result.map_err(|error| self.failure.classify(error)).err();
            if refusal.is_some() {
                self.partitions.fence(id);
            }
            for (index, (slot, appended)) in partition_appends.responses.into_iter().enumerate() {
                responses[slot] = Some(match &refusal {
                    Some(error) if index >= stored => CommitterResponse::Refused(error.clone()),
                    _ => CommitterResponse::Accepted(appended),
                });
            }
        }
    }

    /// Appends to the segment. Returns how many appends were stored.
    fn write_to_segment(
        &mut self,
        log: &Arc<PartitionLog>,
        mut appends: Vec<Vec<Frame>>,
        bytes: usize,
    ) -> (usize, Result<(), LogError>) {
        let mut file_writer = log.lock_file_writer();
        if self.mutation.is(LogMutation::AckBeforeWrite) {
            let count = appends.len();
            let written = file_writer.write_tail(log);
            let mut lsn = file_writer.next_lsn();
            for frame in appends.iter_mut().flatten() {
                frame.header.lsn = lsn;
                lsn = lsn.next();
            }
            log.publish_tail(appends.into_iter().flatten());
            return (count, written);
        }
        let written = file_writer.append_unsynced(log, appends);
        drop(file_writer);
        self.unsynced_bytes += bytes;
        self.partitions.get_mut(&log.id()).expect("the partition is open").counted_bytes += bytes;
        if self.unsynced_bytes >= self.options.unsynced_bytes_max {
            self.request_sync();
        }
        written
    }

    /// Appends to the tail in memory.
    fn keep_in_memory(
        &mut self,
        log: &Arc<PartitionLog>,
        appends: Vec<Vec<Frame>>,
    ) -> (usize, Result<(), LogError>) {
        let count = appends.len();
        let mut frames: Vec<Frame> = appends.into_iter().flatten().collect();
        for frame in &mut frames {
            frame.header.lsn = self.next_lsn;
            self.next_lsn = self.next_lsn.next();
        }
        let limit = log.cleanup_settings().and_then(|settings| settings.retention_bytes);
        let limit = limit.map_or(self.options.memory_log_bytes, |bytes| {
            usize::try_from(bytes).unwrap_or(usize::MAX)
        });
        let bytes = log.append_to_memory(frames, limit);
        let partition = self.partitions.get_mut(&log.id()).expect("the partition is open");
        self.memory_bytes = self.memory_bytes + bytes - partition.counted_bytes;
        partition.counted_bytes = bytes;
        (count, Ok(()))
    }

    /// Makes sure that recovery will begin above the epoch and the offsets of these appends.
    fn reserve(
        &mut self,
        log: &Arc<PartitionLog>,
        partition_appends: &PartitionAppends,
    ) -> Result<(), LogError> {
        self.failure.check()?;
        let frame = partition_appends.appends.last().and_then(|append| append.last());
        let last = frame.expect("there is at least one append").header;
        if last.epoch > log.reserved_epoch() {
            log.reserve_epoch(last.epoch, last.next_offset(), &self.options)?;
        }
        match log.durability() {
            Durability::Memory => self.reserve_offsets(log, last.next_offset()),
            _ => Ok(()),
        }
    }

    /// Makes sure that offsets up to `end` are reserved, and requests more before they are used up.
    fn reserve_offsets(&mut self, log: &Arc<PartitionLog>, end: Offset) -> Result<(), LogError> {
        let reserved = log.reserved_end();
        if end > reserved {
            return log.reserve_offsets(end, &self.options);
        }
        if reserved.0 - end.0 < self.options.offset_block / 2 && log.try_request_reservation() {
            self.tasks.push(WriterTask::ReserveOffsets(Arc::clone(log)));
        }
        Ok(())
    }

    fn handle_control(&mut self, request: CommitterRequest) -> CommitterResponse {
        if let Err(error) = self.failure.check() {
            return CommitterResponse::Refused(error);
        }
        match request {
            CommitterRequest::Append(_) => unreachable!("appends are handled by add_to_group"),
            CommitterRequest::Barrier => CommitterResponse::BarrierPassed,
            CommitterRequest::Open(log) => match self.open(log) {
                Ok(opened) => opened,
                Err(error) => CommitterResponse::Refused(self.failure.classify(error)),
            },
            CommitterRequest::Close(partition) => {
                self.close(partition);
                CommitterResponse::Closed
            }
            // Only replication needs truncation, and these logs are not replicated.
            CommitterRequest::Truncate { partition, generation, .. } => {
                let durability = self
                    .partitions
                    .in_generation(partition, generation)
                    .map(|m| m.log.durability());
                CommitterResponse::Refused(match durability {
                    Ok(durability) => LogError::WrongDurability { partition, durability },
                    Err(error) => error,
                })
            }
        }
    }

    /// Begins a new generation.
    fn open(&mut self, log: Arc<PartitionLog>) -> Result<CommitterResponse, LogError> {
        if log.durability() == Durability::Fsync {
            return Err(LogError::WrongDurability {
                partition: log.id(),
                durability: log.durability(),
            });
        }
        let id = log.id();
        let counted = self.partitions.get(&id).map_or(0, |partition| partition.counted_bytes);
        let opened = self.partitions.open(log);
        self.partitions.get_mut(&id).expect("the partition is open").counted_bytes = counted;
        Ok(CommitterResponse::Opened(opened))
    }

    fn close(&mut self, partition: PartitionId) {
        let Some(partition) = self.partitions.remove(&partition) else { return };
        partition.log.mark_deleted();
        match partition.log.durability() {
            Durability::Memory => {
                partition.log.clear_tail();
                self.memory_bytes -= partition.counted_bytes;
            }
            _ => self.unsynced_bytes -= partition.counted_bytes,
        }
    }

    /// Requests a sync of everything that was written.
    fn request_sync(&mut self) {
        let mut logs = Vec::new();
        for partition in self.partitions.values_mut() {
            if partition.log.durability() == Durability::PageCache && partition.counted_bytes > 0 {
                partition.counted_bytes = 0;
                logs.push(Arc::clone(&partition.log));
            }
        }
        self.unsynced_bytes = 0;
        self.tasks.push(sync_task(logs));
    }

    /// Drops the oldest records of all logs in memory once they exceed the limit. Frees a sixteenth
    /// more than needed, so that this does not happen again at once.
    fn enforce_memory_limit(&mut self) {
        let limit = self.options.memory_bytes_max;
        if self.memory_bytes <= limit {
            return;
        }
        let logs = self.count_memory();
        if self.memory_bytes > limit {
            drop_oldest(&logs, self.memory_bytes - (limit - limit / 16));
            self.count_memory();
        }
    }

    /// Recounts the memory. Retention and `DeleteRecords` free records, too.
    fn count_memory(&mut self) -> Vec<Arc<PartitionLog>> {
        let mut logs = Vec::new();
        self.memory_bytes = 0;
        for partition in self.partitions.values_mut() {
            if partition.log.durability() == Durability::Memory {
                partition.counted_bytes = partition.log.memory_bytes();
                self.memory_bytes += partition.counted_bytes;
                logs.push(Arc::clone(&partition.log));
            }
        }
        logs
    }
}

/// These logs are not in the WAL, so only their own checkpoints change.
fn sync_task(partitions: Vec<Arc<PartitionLog>>) -> WriterTask {
    WriterTask::Checkpoint { partitions, next_lsn: Lsn::default(), rounds_end: None, release: None }
}

/// Frees `bytes`, always from the log that has the oldest frame.
fn drop_oldest(logs: &[Arc<PartitionLog>], mut bytes: usize) {
    let oldest = |index: usize| logs[index].oldest_lsn().map(|lsn| Reverse((lsn, index)));
    let mut heap: BinaryHeap<Reverse<(Lsn, usize)>> = (0..logs.len()).filter_map(oldest).collect();
    while bytes > 0
        && let Some(Reverse((_, index))) = heap.pop()
    {
        let next = heap.peek().map_or(Lsn(u64::MAX), |Reverse((lsn, _))| *lsn);
        bytes = bytes.saturating_sub(logs[index].drop_oldest(next, bytes));
        heap.extend(oldest(index));
    }
}
