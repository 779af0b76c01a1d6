//! Saves the catalog, and removes the objects of deleted logs.
//!
//! The Pyramid with the lowest number among those that are up does this. It needs no lease: if two nodes do
//! it, only one of them can commit the next catalog.

use crate::backoff::{AWAITED_PAUSE_MAX, next_pause};
use crate::backups::{Backups, overtaken, with_remedy};
use pyralog_behaviour::{JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_directory::{Directory, LogEntry, LostCommits};
use pyralog_model::{
    ApiError, ClusterId, CounterNumber, ErrorCode, LogNumber, PartitionId, RegistryOwner,
};
use pyralog_tier::{BackupCatalog, newest_until};
use ractor::ActorProcessingErr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// The shortest time between two catalogs while logs are being created.
const SAVE_PAUSE: Duration = Duration::from_secs(1);
const COMMIT_ATTEMPTS: usize = 3;

/// What happens if the newest catalog is damaged, or is of another history of the directory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CatalogConflicts {
    Refuse,
    Overwrite,
}

/// The directory that was saved last, and when.
type LastSave = Option<(Arc<Directory>, Instant)>;

pub(crate) struct CatalogJob {
    backups: Arc<Backups>,
    directories: watch::Receiver<Arc<Directory>>,
    saved: LastSave,
    swept_at: Option<Instant>,
}

impl CatalogJob {
    pub(crate) fn new(backups: Arc<Backups>) -> CatalogJob {
        let directories = backups.shen.view().watch_directory();
        CatalogJob { backups, directories, saved: None, swept_at: None }
    }
}

impl PeriodicJob for CatalogJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let backups = &self.backups;
        backups.tier.wait_until_connected().await;
        let result = match backups.maintainer() == backups.shen.view().node() {
            true => backups.maintain(&mut self.saved, &mut self.swept_at).await,
            false => Ok(()),
        };
        backups.tier.set_task_result("catalog", &result);
        Ok(result?)
    }

    fn pause(&self) -> JobPause {
        JobPause::AtMost(self.backups.options.tick())
    }

    fn pause_after_error(&self, error: &ActorProcessingErr, last: Duration) -> JobPause {
        if last.is_zero() {
            tracing::warn!(%error, "the list of logs and counters is not backed up; retrying");
        }
        JobPause::Exactly(next_pause(last, AWAITED_PAUSE_MAX))
    }

    async fn woken(&mut self) {
        let _ = self.directories.changed().await;
        if let Some((_, at)) = &self.saved {
            sleep(SAVE_PAUSE.saturating_sub(at.elapsed())).await;
        }
    }
}

impl Backups {
    /// Saves the logs and counters of the cluster, if they have changed.
    pub async fn save_catalog(&self) -> Result<(), ApiError> {
        self.save_catalog_with(CatalogConflicts::Refuse, &|_| false).await
    }

    /// Must succeed before a manifest names new records. Otherwise a restore of the newest uploads could have those
    /// beside the offsets that groups had committed for lost ones.
    pub(crate) async fn save_losses_of(&self, id: PartitionId) -> Result<(), ApiError> {
        let directory = self.directory();
        let losses = Vec::from_iter(directory.lost_commits().iter().filter(|(it, _)| it.id == id));
        if losses.is_empty() {
            return Ok(());
        }
        let lacks_one = |saved: &LostCommits| {
            losses.iter().any(|(offsets, last_ms)| saved.get(*offsets) < Some(*last_ms))
        };
        let mut saved = self.saved_losses.lock().await;
        if lacks_one(&saved) {
            // Unlike a save, this needs no Obelisk.
            *saved = self
                .folder()
                .catalogs()
                .newest_readable()
                .await?
                .0
                .unwrap_or_default()
                .lost_commits;
        }
        if lacks_one(&saved) { self.save_catalog().await } else { Ok(()) }
    }

    /// Must succeed before a manifest names new schemas. A restore takes them only if the catalog says that they are
    /// those of Pyralog's registry.
    pub(crate) async fn save_registry_owner(&self, log: LogNumber) -> Result<(), ApiError> {
        let is_owned = |entry: &LogEntry| {
            entry.number == log && entry.settings.registry_owner() == RegistryOwner::Pyralog
        };
        if !self.directory().log_by_number(log).is_some_and(is_owned) {
            return Ok(());
        }
        let saved = self.folder().catalogs().newest_readable().await?.0.unwrap_or_default();
        if saved.logs.iter().any(is_owned) { Ok(()) } else { self.save_catalog().await }
    }

    /// The newest catalog of a cluster in the bucket.
    ///
    /// # Errors
    /// `request-invalid` if the cluster has none.
    pub async fn catalog_of(&self, cluster: ClusterId) -> Result<BackupCatalog, ApiError> {
        let remedy = "run `pyralog backup reset` if that cluster still runs. Otherwise put this catalog back, or \
                      delete it to use the previous one";
        let newest = self.tier.bucket.cluster(cluster).catalogs().newest().await;
        newest.map_err(|error| with_remedy(error, remedy))?.ok_or_else(|| {
            let url = self.tier.bucket.url();
            let message = format!(
                "{url} has no backup of cluster {cluster}; `pyralog backup list` shows its clusters"
            );
            ApiError::new(ErrorCode::RequestInvalid, message)
        })
    }

    async fn maintain(
        &self,
        saved: &mut LastSave,
        swept_at: &mut Option<Instant>,
    ) -> Result<(), ApiError> {
        self.continue_listing().await?;
        let directory = self.directory();
        if directory.restoring_from().is_some() {
            return Ok(());
        }
        let is_saved = saved.as_ref().is_some_and(|(earlier, at)| {
            at.elapsed() + self.options.tick() < self.options.interval
                && (Arc::ptr_eq(earlier, &directory) || has_same_entries(earlier, &directory))
        });
        if !is_saved {
            self.save_catalog().await?;
            *saved = Some((directory, Instant::now()));
        }
        if swept_at.is_none_or(|at| at.elapsed() >= self.options.sweep_interval()) {
            self.sweep_points().await?;
            self.sweep_catalogs().await?;
            *swept_at = Some(Instant::now());
        }
        Ok(())
    }

    /// Also drops the deleted logs that have expired.
    pub(crate) async fn save_catalog_with(
        &self,
        conflicts: CatalogConflicts,
        is_expired: &(dyn Fn(LogNumber) -> bool + Sync),
    ) -> Result<(), ApiError> {
        self.tier.connection().await?;
        let mut searched = self.catalog_turn.lock().await;
        self.find_manifests_without_uploader(&mut searched).await?;
        for _ in 0..COMMIT_ATTEMPTS {
            let newest = self.catalog_to_continue(conflicts).await?;
            let (directory, now_ms) = (self.directory(), self.clock.wall().0);
            if directory.restoring_from().is_some() {
                return Ok(());
            }
            let counters_end = CounterNumber(
                CounterNumber::FIRST_USER_COUNTER.0 + directory.counter_count() as u64,
            );
            let mut next = newest.updated(
                &directory,
                &self.pharaoh.counter_bounds(counters_end).await?,
                now_ms,
            );
            self.add_high_epochs(&directory, &mut next).await;
            self.set_deletion_times(&mut next, now_ms).await;
            next.remove_deleted(|log| is_expired(log) && !is_restore_source(&directory, log));
            if next == newest && conflicts == CatalogConflicts::Refuse {
                return Ok(());
            }
            (next.number, next.written_ms, next.directory) =
                (newest.number + 1, now_ms, directory.version());
            next.cluster_time_ms = self.pharaoh.lane().time().map_or(0, |it| it.unix_ms() as i64);
            self.check_bucket().await?;
            if self.folder().catalogs().commit(&next).await? {
                return Ok(());
            }
        }
        Err(overtaken())
    }

    async fn catalog_to_continue(
        &self,
        conflicts: CatalogConflicts,
    ) -> Result<BackupCatalog, ApiError> {
        let catalogs = self.folder().catalogs();
        if conflicts == CatalogConflicts::Overwrite {
            let (readable, number) = catalogs.newest_readable().await?;
            return Ok(BackupCatalog { number, ..readable.unwrap_or_default() });
        }
        let remedy = "put this catalog back, or run `pyralog backup reset`";
        let newest =
            catalogs.newest().await.map_err(|it| with_remedy(it, remedy))?.unwrap_or_default();
        if self.follows_directory(&newest.directory).await? {
            return Ok(newest);
        }
        let message = "the backup has changes of logs that the Obelisks have lost; restore the logs that you \
                       need under other names, then run `pyralog backup reset`";
        Err(ApiError::new(ErrorCode::TierDiverged, message))
    }

    /// A log leaves the catalog before its objects are deleted, so no restore finds a part of them.
    async fn sweep_catalogs(&self) -> Result<(), ApiError> {
        let (folder, catalogs) = (self.folder(), self.folder().catalogs());
        let versions = catalogs.versions().await?;
        let Some(kept) = newest_until(&versions, self.deletion_horizon_ms().await?) else {
            return Ok(());
        };
        let expired = catalogs.load(kept).await?;
        let mut logs = folder.logs().await?;
        let point = self.oldest_point().await;
        let is_expired = |log| expired.is_deleted(log) && !point.may_need(log);
        logs.retain(|log| is_expired(*log));
        if !logs.is_empty() || !expired.deleted.is_empty() {
            self.save_catalog_with(CatalogConflicts::Refuse, &is_expired).await?;
            let newest = catalogs.newest().await?.unwrap_or_default();
            logs.retain(|log| {
                newest.is_removed(*log) && self.directory().log_by_number(*log).is_none()
            });
        }
        for log in logs {
            folder.remove_log(log).await?;
            tracing::info!(log = log.0, "removed a deleted log from the bucket");
        }
        catalogs.delete_before(&versions, kept).await
    }
}

fn has_same_entries(one: &Directory, other: &Directory) -> bool {
    one.logs().eq(other.logs())
        && one.known_manifests() == other.known_manifests()
        && one.mirrors() == other.mirrors()
        && one.lost_commits() == other.lost_commits()
        && one.log_restores().count() == other.log_restores().count()
        && counter_floors(one).eq(counter_floors(other))
        && one.access().revision() == other.access().revision()
}

fn counter_floors(directory: &Directory) -> impl Iterator<Item = u64> {
    let first = CounterNumber::FIRST_USER_COUNTER.0;
    (first..first + directory.counter_count() as u64)
        .map(|it| directory.counter_floor(CounterNumber(it)))
}

fn is_restore_source(directory: &Directory, log: LogNumber) -> bool {
    directory
        .log_restores()
        .any(|(_, it)| (Some(it.source.cluster), it.source.log) == (directory.cluster(), log))
}
