//! Fills the partitions that the directory lists as being restored on this node.
//!
//! 1. `requests` adds the logs to the directory, for a cluster as `listing` decides. Before that, `choice` or `log_choice` fixes the restore point.
//!    `later_ids` checks the time of another cluster.
//! 2. `source` chooses the records. The store copies their objects, and the new partition gets its first
//!    manifest. From then on the source is not needed, and a restart finds the same records.
//! 3. `fill` appends the records from the end of the replica on. A tiered log gets only empty batches.
//! 4. The directory learns that the partition is filled, and later gives it its other replicas.
//!
//! `take_over` gives the partitions of a node that is down to other nodes.

mod at_point;
mod choice;
mod fill;
mod group_offsets;
mod later_ids;
mod listing;
mod log_choice;
mod queues;
mod requests;
mod schemas;
mod source;
mod take_over;

pub use choice::ChosenPoint;
pub use queues::QueueStates;
pub use requests::{BegunLogRestore, RestoreLog};
pub(crate) use take_over::TakeOverJob;

use crate::backoff::{AWAITED_PAUSE_MAX, next_pause};
use crate::backups::Backups;
use futures::FutureExt;
use futures::future::join_all;
use pyralog_behaviour::{ChildSpec, DynamicChildren, Vitals};
use pyralog_directory::{
    BackupCommand, Directory, FeatureLevel, FilledPartition, LogEntry, RestoreSource, RestoreStage,
};
use pyralog_groups::GROUPS_LOG;
use pyralog_model::{ApiError, ErrorCode, LogNumber, NodeNumber, PartitionId, RegistryOwner};
use pyralog_shen::RestoreProgress;
use pyralog_tier::{BackupCatalog, LogPointPartition};
use ractor::ActorProcessingErr;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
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
    /// The directory in which this node has the partition.
    directory: &'a Directory,
    /// The catalog of the source.
    catalog: &'a BackupCatalog,
    /// `None` if the restore takes no restore point.
    point: Option<&'a LogPointPartition>,
}

impl Backups {
    pub(crate) async fn run_restores(
        self: Arc<Self>,
        workers: DynamicChildren,
    ) -> Result<(), ActorProcessingErr> {
        let (mut directories, mut running) = (self.shen.view().watch_directory(), BTreeSet::new());
        let turns = Arc::new(Semaphore::new(CONCURRENT_PARTITIONS));
        loop {
            let wanted: BTreeSet<LogNumber> =
                directories.borrow_and_update().log_restores().map(|(log, _)| log).collect();
            let ended = running.difference(&wanted).map(|log| log.0.to_string()).collect();
            let new =
                wanted.difference(&running).map(|log| self.restore_child(*log, &turns)).collect();
            workers.replace(ended, new).await?;
            running = wanted;
            self.tier.change_restores(|all| all.retain(|id, _| running.contains(&id.log)));
            directories.changed().await?;
        }
    }

    fn restore_child(self: &Arc<Self>, log: LogNumber, turns: &Arc<Semaphore>) -> ChildSpec {
        let (backups, turns) = (Arc::clone(self), Arc::clone(turns));
        ChildSpec::task(log.0.to_string(), "restore", move |context| {
            Ok(Arc::clone(&backups)
                .run_log_restore(log, Arc::clone(&turns), context.vitals())
                .map(Ok))
        })
    }

    /// Runs until it is cancelled, because this node may take over partitions at any time.
    async fn run_log_restore(
        self: Arc<Self>,
        number: LogNumber,
        turns: Arc<Semaphore>,
        vitals: Vitals,
    ) {
        let (here, mut backoff) = (self.shen.view().node(), Duration::ZERO);
        let mut directories = self.shen.view().watch_directory();
        loop {
            let has_work = |it: &Arc<Directory>| {
                open_partitions(it, number, here, self.queues.log).next().is_some()
            };
            let Ok(directory) = directories.wait_for(has_work).await.map(|it| Arc::clone(&it))
            else {
                return;
            };
            let log = directory.log_by_number(number).expect("the log has partitions");
            let ids: Vec<_> = open_partitions(&directory, number, here, self.queues.log)
                .take(PARTITIONS_PER_COMMAND)
                .collect();
            vitals.set_detail("log", log.name.to_string());
            let result = self.restore_partitions(&directory, log, &ids, &turns).await;
            vitals.handled();
            vitals.set_state(if result.is_ok() { "running" } else { "retrying" });
            if let Err(error) = result {
                vitals.set_last_error(&error.message);
                if backoff.is_zero() {
                    tracing::warn!(log = %log.name, %error, "a restore has failed; retrying");
                }
                // Each attempt continues the previous one, so a single failed request should cost little.
                let pause_max = if error.code == ErrorCode::TierUnavailable {
                    RETRY_PAUSE
                } else {
                    AWAITED_PAUSE_MAX
                };
                backoff = next_pause(backoff, pause_max);
                sleep(backoff).await;
            }
        }
    }

    /// Restores partitions of one log, and reports those that are filled.
    async fn restore_partitions(
        &self,
        directory: &Directory,
        log: &LogEntry,
        ids: &[PartitionId],
        turns: &Semaphore,
    ) -> Result<(), ApiError> {
        let mut source =
            directory.log_restore(log.number).expect("the log is being restored").source;
        let catalog = self.catalog_of(source.cluster).await;
        let catalog = &catalog.inspect_err(|error| self.show_restore_error(ids[0], error))?;
        let takes_all = source.is_whole_cluster
            && log.settings.registry_owner() == RegistryOwner::Pyralog
            && self.chosen_later_schemas(source.cluster, catalog).await?.is_some();
        let point = if takes_all {
            Ok(None)
        } else if source.is_whole_cluster {
            self.chosen_point(source.cluster).await.map(|point| {
                // The point has no ends of a log whose uploads were stopped then.
                source.until_ms = point.as_ref().map(|it| it.time_ms);
                point?.of_log(source.log)
            })
        } else {
            self.chosen_log_point(source).await
        };
        let point = point.inspect_err(|error| self.show_restore_error(ids[0], error))?;
        let added_later = LogPointPartition::default();
        let job = |&id: &PartitionId| {
            let at = id.partition.0 as usize;
            let point = point.as_ref().map(|it| it.partitions.get(at).unwrap_or(&added_later));
            PartitionRestore { backups: self, id, log, source, directory, catalog, point }
        };
        let jobs: Vec<_> = ids.iter().map(job).collect();
        let runs: Vec<_> = jobs.iter().map(|job| job.run(turns)).collect();
        let results = join_all(runs).await;
        let filled = ids.iter().zip(&results).filter_map(|(id, it)| Some((*id, it.clone().ok()?)));
        let filled: Vec<_> = filled.collect();
        if !filled.is_empty() {
            let reported = async {
                if point.is_none() && filled.iter().any(|(_, filled)| filled.end.0 == 0) {
                    jobs[0].check_source_exists().await?;
                }
                self.shen
                    .admin()
                    .change_backup(filled_command(directory, log.number, &filled))
                    .await
            };
            reported.await.inspect_err(|error| self.show_restore_error(ids[0], error))?;
        }
        results.into_iter().try_for_each(|result| result.map(drop))
    }

    fn show_restore_error(&self, id: PartitionId, error: &ApiError) {
        self.tier.change_restores(|all| all.entry(id).or_default().error = Some(error.clone()));
    }
}

/// The partitions of a log that this node can fill now.
fn open_partitions(
    directory: &Directory,
    log: LogNumber,
    here: NodeNumber,
    queues_log: &str,
) -> impl Iterator<Item = PartitionId> {
    let restore = directory.log_restore(log).filter(|_| may_begin(directory, log, queues_log));
    let count = restore.and(directory.log_by_number(log)).map_or(0, |log| log.partitions);
    (0..count).map(move |partition| PartitionId::new(log.0, partition)).filter(move |id| {
        restore.is_some_and(|it| !it.filled.contains_key(&id.partition))
            && directory.placement(*id).is_some_and(|it| it.replicas == [here])
    })
}

fn filled_command(
    directory: &Directory,
    number: LogNumber,
    filled: &[(PartitionId, FilledPartition)],
) -> BackupCommand {
    if directory.supported_level() < FeatureLevel::KNOWN_MANIFESTS {
        let partitions = filled.iter().map(|(id, filled)| (id.partition, *filled)).collect();
        return BackupCommand::PartitionsFilled { number, partitions };
    }
    let generation = |id| directory.placement(id).map_or(0, |it| it.generation);
    let partitions = filled.iter().map(|&(id, it)| (id.partition, generation(id), it)).collect();
    BackupCommand::ReplicasFilled { number, partitions }
}

/// The states of share groups and then `__groups` come last, because they are compared with the other logs.
fn may_begin(directory: &Directory, number: LogNumber, queues_log: &str) -> bool {
    let turn = |number| {
        let name = directory.log_by_number(number).map(|log| log.name.as_str());
        [queues_log, GROUPS_LOG].iter().position(|last| name == Some(*last))
    };
    turn(number).is_none()
        || matches!(directory.cluster_restore(), Some((_, RestoreStage::Filling)))
            && directory
                .log_restores()
                .all(|(other, restore)| turn(other) >= turn(number) || restore.is_filled())
}

impl PartitionRestore<'_> {
    async fn run(&self, turns: &Semaphore) -> Result<FilledPartition, ApiError> {
        let _turn = turns.acquire().await;
        let filled = async { self.fill(&self.copy_backup().await?).await };
        Box::pin(filled)
            .await
            .inspect(|_| self.show_progress(100))
            .inspect_err(|error| self.backups.show_restore_error(self.id, error))
    }

    /// The share of the copy within the bucket in the whole work, in per cent.
    fn copy_percent(&self) -> u64 {
        if self.log.settings.is_tiered() { 99 } else { 20 }
    }

    fn show_progress(&self, percent: u64) {
        let progress = RestoreProgress { percent: percent as u8, error: None };
        self.backups.tier.change_restores(|all| _ = all.insert(self.id, progress));
    }
}
