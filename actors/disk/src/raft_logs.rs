//! The logs of all Raft groups of a node. One thread makes them durable.
//!
//! All writes that queue while a sync runs become the next commit group: one transaction and
//! one sync, then the answers. The writes of one Raft group stay in order.
//!
//! Each Raft group has one writer. Opening a group again fences the previous writer: its queued
//! and later writes are refused.

use crate::health::{DiskHealth, HealthLatch};
use crate::thread::OwnedThread;
use pyralog_env::Disk;
use pyralog_meta::{MetaError, RaftGroupData, RaftSnapshot, RaftStoreChange};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use thiserror::Error;
use tokio::sync::{mpsc, oneshot};

mod thread;

use thread::{RaftLogJob, RaftLogThread, RaftLogWrite};

/// The most jobs that may wait. A Raft group has a handful at most.
const QUEUE_MAX: usize = 4_096;
/// Snapshots are written in chunks of this size, so that other groups do not wait for long.
const SNAPSHOT_CHUNK_BYTES: usize = 256 << 10;
// A chunk leaves room for the writes of other groups in its commit group.
const _: () = assert!(SNAPSHOT_CHUNK_BYTES <= thread::COMMIT_GROUP_BYTES / 2);
/// Every Raft group waits for this thread, so it runs at a high priority.
const THREAD_NICE: i32 = -15;

/// Why a Raft log could not be read or written.
#[derive(Debug, Clone, Error)]
pub enum RaftLogError {
    /// A write or a sync failed in this process.
    #[error("the Raft log stopped ({0}); restart the node once the disk is sound")]
    Failed(String),
    /// The group was opened by another writer.
    #[error("the group was opened again")]
    Fenced,
    /// The thread is ending.
    #[error("the Raft log is closing")]
    Closed,
}

impl From<MetaError> for RaftLogError {
    fn from(error: MetaError) -> RaftLogError {
        RaftLogError::Failed(error.to_string())
    }
}

/// The logs of all Raft groups of a data directory. Clones share one thread, which ends when
/// the last clone is dropped.
#[derive(Clone)]
pub struct RaftLogs(Arc<SharedRaftLogs>);

struct SharedRaftLogs {
    /// `None` once the thread is told to end.
    jobs: Option<mpsc::Sender<RaftLogJob>>,
    /// The generation of the present writer of each group that was opened.
    generations: Mutex<BTreeMap<u64, Arc<AtomicU64>>>,
    is_disk_full: Arc<AtomicBool>,
    thread: OwnedThread,
}

impl RaftLogs {
    /// Opens the database at `path`, or creates it, and starts the thread. Blocks on the disk.
    ///
    /// # Errors
    /// `Failed` if `health` has failed before, if the file cannot be read, or if the system
    /// cannot start a thread.
    pub fn start(
        disk: Arc<dyn Disk>,
        path: &Path,
        health: HealthLatch,
    ) -> Result<RaftLogs, RaftLogError> {
        if let DiskHealth::Failed { cause } = health.get() {
            return Err(RaftLogError::Failed(cause));
        }
        let is_disk_full = Arc::new(AtomicBool::new(false));
        let mut logs = RaftLogThread::open(disk, path, health.clone(), Arc::clone(&is_disk_full))?;
        let (jobs, queue) = mpsc::channel(QUEUE_MAX);
        let thread = OwnedThread::start_critical("pyralog-raft", THREAD_NICE, health, move || {
            logs.run(queue);
        });
        let thread = thread.map_err(|error| RaftLogError::Failed(error.to_string()))?;
        let (jobs, generations) = (Some(jobs), Mutex::default());
        Ok(RaftLogs(Arc::new(SharedRaftLogs { jobs, generations, is_disk_full, thread })))
    }

    /// Makes the caller the writer of a group, and reads the stored state of the group.
    ///
    /// # Errors
    /// `Failed`, also if entries of the group are missing; `Closed`.
    pub async fn open(&self, group: u64) -> Result<(RaftLog, RaftGroupData), RaftLogError> {
        let current = {
            let mut all = self.0.generations.lock().unwrap_or_else(PoisonError::into_inner);
            Arc::clone(all.entry(group).or_default())
        };
        let generation = current.fetch_add(1, Ordering::AcqRel) + 1;
        let fence = WriterFence { generation, current };
        let log = RaftLog { logs: self.clone(), group, fence };
        let (reply, loaded) = oneshot::channel();
        self.send(RaftLogJob::Load { group, reply }).await?;
        Ok((log, loaded.await.map_err(|_| RaftLogError::Closed)??))
    }

    /// True while the disk has no room for the queued writes. They are retried until it has.
    pub fn is_disk_full(&self) -> bool {
        self.0.is_disk_full.load(Ordering::Acquire)
    }

    async fn send(&self, job: RaftLogJob) -> Result<(), RaftLogError> {
        let jobs = self.0.jobs.as_ref().ok_or(RaftLogError::Closed)?;
        jobs.send(job).await.map_err(|_| RaftLogError::Closed)
    }
}

impl std::fmt::Debug for RaftLogs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let is_disk_full = self.is_disk_full();
        f.debug_struct("RaftLogs").field("is_disk_full", &is_disk_full).finish_non_exhaustive()
    }
}

impl Drop for SharedRaftLogs {
    fn drop(&mut self) {
        // The thread ends when its queue has no sender.
        self.jobs = None;
        self.thread.join();
    }
}

/// The right to write a group's log. It is lost when the group is opened again.
#[derive(Debug, Clone)]
struct WriterFence {
    generation: u64,
    current: Arc<AtomicU64>,
}

impl WriterFence {
    fn is_current(&self) -> bool {
        self.current.load(Ordering::Acquire) == self.generation
    }
}

/// The log of one Raft group. Clones share the right to write it.
#[derive(Clone)]
pub struct RaftLog {
    logs: RaftLogs,
    group: u64,
    fence: WriterFence,
}

impl RaftLog {
    /// The group's number.
    pub fn group(&self) -> u64 {
        self.group
    }

    /// Queues changes of this group, which become durable together and in order. The returned
    /// future resolves when they are durable. Dropping it does not cancel them.
    ///
    /// # Errors
    /// `Fenced`: the changes were not made. `Failed` and `Closed`: they may have been made.
    pub async fn write(
        &self,
        changes: Vec<RaftStoreChange>,
    ) -> Result<impl Future<Output = Result<(), RaftLogError>> + Send + use<>, RaftLogError> {
        let (reply, result) = oneshot::channel();
        let write = RaftLogWrite { fence: self.fence.clone(), changes, reply };
        self.logs.send(RaftLogJob::Write(write)).await?;
        Ok(async move { result.await.map_err(|_| RaftLogError::Closed)? })
    }

    /// Replaces the stored snapshot, unless that one has a greater index. The snapshot is
    /// durable when this returns.
    ///
    /// # Errors
    /// As `write`. The previous snapshot then stays.
    pub async fn save_snapshot(&self, snapshot: &RaftSnapshot) -> Result<(), RaftLogError> {
        let RaftSnapshot { index, metadata, machine } = snapshot;
        let (group, mut chunks) = (self.group, 0);
        for chunk in machine.chunks(SNAPSHOT_CHUNK_BYTES) {
            let (number, bytes) = (chunks, chunk.to_vec());
            let piece = RaftStoreChange::SnapshotChunk { group, snapshot: *index, number, bytes };
            self.write(vec![piece]).await?.await?;
            chunks += 1;
        }
        let metadata = metadata.clone();
        self.write(vec![RaftStoreChange::Snapshot { group, index: *index, chunks, metadata }])
            .await?
            .await
    }

    /// Reads the stored snapshot.
    ///
    /// # Errors
    /// `Failed`, `Closed`.
    pub async fn snapshot(&self) -> Result<Option<RaftSnapshot>, RaftLogError> {
        let (reply, snapshot) = oneshot::channel();
        self.logs.send(RaftLogJob::ReadSnapshot { group: self.group, reply }).await?;
        snapshot.await.map_err(|_| RaftLogError::Closed)?
    }

    /// As [`RaftLogs::is_disk_full`].
    pub fn is_disk_full(&self) -> bool {
        self.logs.is_disk_full()
    }
}
