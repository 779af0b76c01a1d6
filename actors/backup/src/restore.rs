//! Fills the partitions that the directory lists as being restored on this node.
//!
//! 1. `requests` adds the logs to the directory.
//! 2. `source` chooses the records. The store copies their objects, and the new partition gets its first
//!    manifest. From then on the source is not needed, and a restart finds the same records.
//! 3. `fill` appends the records from the end of the replica on. A tiered log gets only empty batches.
//! 4. The directory learns that the partition is filled, and later gives it its other replicas.

mod fill;
mod group_offsets;
mod requests;
mod source;

pub use requests::RestoreLog;

use crate::backoff::{AWAITED_PAUSE_MAX, Backoff};
use crate::backups::Backups;
use crate::uploads::first_panic;
use futures::future::join_all;
use pyralog_directory::{
    BackupCommand, Directory, FilledPartition, LogEntry, RestoreSource, RestoreStage,
};
use pyralog_groups::GROUPS_LOG;
use pyralog_model::{ApiError, ErrorCode, LogNumber, PartitionId};
use pyralog_shen::RestoreProgress;
use ractor::ActorProcessingErr;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

/// The partitions that a node restores at the same time.
const CONCURRENT_PARTITIONS: usize = 4;
/// The partitions in one command of the directory.
const PARTITIONS_PER_COMMAND: usize = 256;
/// The pause after the bucket has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// A partition that this node restores.
struct PartitionRestore<'a> {
    backups: &'a Backups,
    id: PartitionId,
    log: &'a LogEntry,
    source: RestoreSource,
}

impl Backups {
    pub(crate) async fn run_restores(self: Arc<Self>) -> Result<(), ActorProcessingErr> {
        let (mut directories, mut tasks) = (self.shen.view().watch_directory(), JoinSet::new());
        let mut running: BTreeMap<LogNumber, AbortHandle> = BTreeMap::new();
        let turns = Arc::new(Semaphore::new(CONCURRENT_PARTITIONS));
        loop {
            let directory = directories.borrow_and_update().clone();
            running
                .extract_if(.., |log, _| directory.log_restore(*log).is_none())
                .for_each(|(_, task)| task.abort());
            self.tier.change_restores(|all| all.retain(|id, _| running.contains_key(&id.log)));
            for (log, _) in directory.log_restores().filter(|(log, _)| may_begin(&directory, *log))
            {
                running.entry(log).or_insert_with(|| {
                    tasks.spawn(Arc::clone(&self).run_log_restore(log, Arc::clone(&turns)))
                });
            }
            tokio::select! {
                changed = directories.changed() => changed?,
                panic = first_panic(&mut tasks) => return Err(panic),
            }
        }
    }

    async fn run_log_restore(self: Arc<Self>, number: LogNumber, turns: Arc<Semaphore>) {
        let (here, mut backoff) = (self.shen.view().node(), Backoff::default());
        loop {
            let directory = self.directory();
            let (Some(log), Some(restore)) =
                (directory.log_by_number(number), directory.log_restore(number))
            else {
                return;
            };
            let ids = (0..log.partitions).map(|partition| PartitionId::new(number.0, partition));
            let is_open = |id: &PartitionId| {
                !restore.filled.contains_key(&id.partition)
                    && directory.placement(*id).is_some_and(|it| it.replicas == [here])
            };
            let job = |id| PartitionRestore { backups: &self, id, log, source: restore.source };
            let jobs: Vec<_> = ids.filter(is_open).take(PARTITIONS_PER_COMMAND).map(job).collect();
            if jobs.is_empty() {
                return;
            }
            if let Err(error) = self.restore_partitions(&jobs, &turns).await {
                if !backoff.has_failed() {
                    tracing::warn!(log = %log.name, %error, "a restore has failed; retrying");
                }
                // Each attempt continues the previous one, so a single failed request should cost little.
                let pause_max = if error.code == ErrorCode::TierUnavailable {
                    RETRY_PAUSE
                } else {
                    AWAITED_PAUSE_MAX
                };
                sleep(backoff.next_pause(pause_max)).await;
            }
        }
    }

    /// Restores partitions of one log, and reports those that are filled.
    async fn restore_partitions(
        &self,
        jobs: &[PartitionRestore<'_>],
        turns: &Semaphore,
    ) -> Result<(), ApiError> {
        let runs: Vec<_> = jobs.iter().map(|job| job.run(turns)).collect();
        let results = join_all(runs).await;
        let filled = jobs
            .iter()
            .zip(&results)
            .filter_map(|(job, result)| Some((job.id.partition, result.clone().ok()?)));
        let partitions: Vec<_> = filled.collect();
        if !partitions.is_empty() {
            let reported = async {
                if partitions.iter().any(|(_, filled)| filled.end.0 == 0) {
                    jobs[0].check_source_exists().await?;
                }
                self.shen
                    .admin()
                    .change_backup(BackupCommand::PartitionsFilled {
                        number: jobs[0].id.log,
                        partitions,
                    })
                    .await
            };
            reported.await.inspect_err(|error| jobs[0].show_error(error))?;
        }
        results.into_iter().try_for_each(|result| result.map(drop))
    }
}

/// `__groups` comes last, because its offsets are compared with the ends of the other logs.
fn may_begin(directory: &Directory, number: LogNumber) -> bool {
    directory.log_by_number(number).is_some_and(|log| log.name.as_str() != GROUPS_LOG)
        || matches!(directory.cluster_restore(), Some((_, RestoreStage::Filling)))
            && directory
                .log_restores()
                .all(|(other, restore)| other == number || restore.is_filled())
}

impl PartitionRestore<'_> {
    async fn run(&self, turns: &Semaphore) -> Result<FilledPartition, ApiError> {
        let _turn = turns.acquire().await;
        let filled = async { self.fill(&self.copy_backup().await?).await };
        Box::pin(filled)
            .await
            .inspect(|_| self.show_progress(100))
            .inspect_err(|error| self.show_error(error))
    }

    /// The share of the copy within the bucket in the whole work, in per cent.
    fn copy_percent(&self) -> u64 {
        if self.log.settings.is_tiered() { 99 } else { 20 }
    }

    fn show_progress(&self, percent: u64) {
        let progress = RestoreProgress { percent: percent as u8, error: None };
        self.backups.tier.change_restores(|all| _ = all.insert(self.id, progress));
    }

    fn show_error(&self, error: &ApiError) {
        self.backups
            .tier
            .change_restores(|all| all.entry(self.id).or_default().error = Some(error.clone()));
    }
}
