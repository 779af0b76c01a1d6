//! A thread that stores commands durably, one after the other, in a small database. The copy
//! of the directory on each Pyramid is kept this way.
//!
//! A full disk refuses the command and leaves the log usable. Any other failure fails the
//! data directory's [`HealthLatch`].

use crate::health::{DiskHealth, HealthLatch};
use crate::thread::OwnedThread;
use pyralog_env::Disk;
use pyralog_meta::{CommandLog, LoadedCommands, MetaError};
use std::path::Path;
use std::sync::Arc;
use thiserror::Error;
use tokio::sync::{mpsc, oneshot};

mod reopening;

use reopening::ReopeningCommandLog;

/// Why a command was not stored.
#[derive(Debug, Error)]
pub enum CommandLogError {
    /// The database failed.
    #[error("the directory's database: {0}")]
    Meta(#[from] MetaError),
    /// The disk is full. The command was not stored.
    #[error("the disk has no room for the directory; free some space and try again")]
    DiskFull,
    /// The disk is so full that the database cannot be read. The command may be stored.
    #[error("the disk has no room for the directory; free some space")]
    OutcomeUnknown,
    /// A command that was reported as `OutcomeUnknown` is stored after all. The next start
    /// reads it.
    #[error("the directory's database holds a command whose outcome was unknown")]
    UnexpectedCommand,
    /// A write or a sync failed earlier in this process.
    #[error("the directory stopped ({0}); restart the node once the disk is sound")]
    Failed(String),
    /// The system could not start the thread.
    #[error("cannot start the directory's thread: {0}")]
    Thread(#[from] std::io::Error),
    /// The writer has been dropped.
    #[error("the directory's command log is closing")]
    Closed,
}

/// The most jobs that may wait.
const QUEUE_MAX: usize = 64;

type Reply = oneshot::Sender<Result<(), CommandLogError>>;

enum CommandLogJob {
    Append { first: u64, commands: Vec<Vec<u8>>, reply: Reply },
    SaveSnapshot { index: u64, snapshot: Vec<u8> },
    InstallSnapshot { index: u64, snapshot: Vec<u8>, reply: Reply },
    Stop,
}

/// Appends to a command log. The thread ends when this is dropped.
#[derive(Debug)]
pub struct CommandLogWriter {
    jobs: mpsc::Sender<CommandLogJob>,
    thread: OwnedThread,
}

impl CommandLogWriter {
    /// Opens the database at `path`, or creates it, reads its content, and starts the thread.
    /// Blocks on the disk.
    ///
    /// # Errors
    /// `Failed` if `health` has failed before; `Meta`; `Thread`.
    pub fn start(
        disk: Arc<dyn Disk>,
        path: &Path,
        health: HealthLatch,
    ) -> Result<(CommandLogWriter, LoadedCommands), CommandLogError> {
        if let DiskHealth::Failed { cause } = health.get() {
            return Err(CommandLogError::Failed(cause));
        }
        let (log, loaded) = ReopeningCommandLog::open(disk, path, health.clone())?;
        let (jobs, queue) = mpsc::channel(QUEUE_MAX);
        let latch = health.clone();
        let thread = OwnedThread::start_critical("pyralog-directory", 0, health, move || {
            run(log, queue, &latch);
        })?;
        Ok((CommandLogWriter { jobs, thread }, loaded))
    }

    /// Reads the database at `path` without changing it.
    ///
    /// # Errors
    /// If the database does not exist or cannot be read.
    pub fn read(disk: &dyn Disk, path: &Path) -> Result<LoadedCommands, CommandLogError> {
        Ok(CommandLog::open_read_only(disk, path)?.load()?)
    }

    /// Stores one command. It is durable when this returns.
    ///
    /// # Errors
    /// The log stays usable after `DiskFull` and `OutcomeUnknown`.
    pub async fn append(&self, index: u64, command: Vec<u8>) -> Result<(), CommandLogError> {
        self.append_all(index, vec![command]).await
    }

    /// Stores consecutive commands, the first of which has the index `first`. Either all or
    /// none are stored. They are durable when this returns.
    ///
    /// # Errors
    /// As `append`.
    pub async fn append_all(
        &self,
        first: u64,
        commands: Vec<Vec<u8>>,
    ) -> Result<(), CommandLogError> {
        self.call(|reply| CommandLogJob::Append { first, commands, reply }).await
    }

    /// Queues a snapshot that replaces the commands up to `index`. The commands stay if it
    /// cannot be written.
    ///
    /// # Errors
    /// `Closed`.
    pub async fn save_snapshot(
        &self,
        index: u64,
        snapshot: Vec<u8>,
    ) -> Result<(), CommandLogError> {
        let job = CommandLogJob::SaveSnapshot { index, snapshot };
        self.jobs.send(job).await.map_err(|_| CommandLogError::Closed)
    }

    /// Stores a snapshot that another node made, in place of all commands up to `index`. The
    /// index may lie beyond the last command. The snapshot is durable when this returns.
    ///
    /// # Errors
    /// After `DiskFull` the log is unchanged and stays usable.
    pub async fn install_snapshot(
        &self,
        index: u64,
        snapshot: Vec<u8>,
    ) -> Result<(), CommandLogError> {
        self.call(|reply| CommandLogJob::InstallSnapshot { index, snapshot, reply }).await
    }

    async fn call(&self, job: impl FnOnce(Reply) -> CommandLogJob) -> Result<(), CommandLogError> {
        let (reply, result) = oneshot::channel();
        self.jobs.send(job(reply)).await.map_err(|_| CommandLogError::Closed)?;
        result.await.map_err(|_| CommandLogError::Closed)?
    }
}

impl Drop for CommandLogWriter {
    fn drop(&mut self) {
        while let Err(mpsc::error::TrySendError::Full(_)) = self.jobs.try_send(CommandLogJob::Stop)
        {
            std::thread::yield_now();
        }
        self.thread.join();
    }
}

fn run(
    mut log: ReopeningCommandLog,
    mut queue: mpsc::Receiver<CommandLogJob>,
    health: &HealthLatch,
) {
    while let Some(job) = queue.blocking_recv() {
        // A failure in any part of the data directory stops this log, too.
        let healthy = health.failure().map_or(Ok(()), |cause| Err(CommandLogError::Failed(cause)));
        match job {
            CommandLogJob::Append { first, commands, reply } => {
                let _ = reply.send(healthy.and_then(|()| log.append(first, &commands)));
            }
            CommandLogJob::SaveSnapshot { index, snapshot } => {
                if healthy.is_ok() {
                    log.save_snapshot(index, &snapshot);
                }
            }
            CommandLogJob::InstallSnapshot { index, snapshot, reply } => {
                let _ = reply.send(healthy.and_then(|()| log.install_snapshot(index, &snapshot)));
            }
            CommandLogJob::Stop => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_env::sim::SimDisk;

    #[pyralog_scheduler::test]
    async fn nothing_is_stored_after_a_failure_elsewhere_in_the_data_directory() {
        let disk = SimDisk::new(7);
        disk.create_dir_all(Path::new("/data")).unwrap();
        let (disk, health): (Arc<dyn Disk>, _) = (Arc::new(disk), HealthLatch::default());
        let path = Path::new("/data/directory.redb");
        let start = |health| CommandLogWriter::start(Arc::clone(&disk), path, health);
        let (log, _) = start(health.clone()).unwrap();
        log.append(1, vec![1]).await.unwrap();
        health.fail("the WAL");
        let refused = log.append(2, vec![2]).await;
        assert!(matches!(refused, Err(CommandLogError::Failed(_))), "{refused:?}");
        log.save_snapshot(1, vec![3]).await.unwrap();
        let refused = log.install_snapshot(9, vec![9]).await;
        assert!(matches!(refused, Err(CommandLogError::Failed(_))), "{refused:?}");
        drop(log);
        assert!(matches!(start(health), Err(CommandLogError::Failed(_))));
        // A new process has a new latch.
        assert_eq!(start(HealthLatch::default()).unwrap().1, (None, vec![(1, vec![1])]));
    }
}
