//! Chooses the restore point of a cluster's restore, once for all its nodes.

use crate::backups::{Backups, overtaken, with_remedy};
use futures::{StreamExt, stream};
use pyralog_bugs::ClusterBug;
use pyralog_directory::LogEntry;
use pyralog_model::{ApiError, ClusterId, ErrorCode, RegistryOwner};
use pyralog_tier::{BackupCatalog, RestoreChoice, RestorePoint, RestoreTarget};
use std::time::Duration;
use tokio::time::sleep;

const CONCURRENT_READS: usize = 32;
/// A large backup needs longer for the count of its later offsets, which is then left out.
const COUNT_TIMEOUT: Duration = Duration::from_secs(3);
const OUTDATED_AFTER: Duration = Duration::from_secs(600);

/// The restore point that a cluster is restored to.
#[derive(Debug, Clone, Copy)]
pub struct ChosenPoint {
    /// Its time in milliseconds since 1970.
    pub time_ms: i64,
    /// The number of uploaded offsets that it leaves out. `None` if they could not be counted.
    pub later_offsets: Option<u64>,
    /// The number of logs that it lacks because they were being restored.
    pub omitted_logs: usize,
}

/// What the logs of users have in the bucket after a point.
struct LaterUploads {
    /// `None` if not all manifests were read.
    offsets: Option<u64>,
    /// The time of the last known upload, and at least that of the point.
    last_ms: i64,
}

impl Backups {
    /// The point that this cluster takes from `source`. `None` if it takes all uploaded records.
    pub(super) async fn chosen_point(
        &self,
        source: ClusterId,
    ) -> Result<Option<RestorePoint>, ApiError> {
        let choice = self.folder().restore_choice(source).newest().await?;
        self.check_bucket().await?;
        Ok(choice
            .and_then(|choice| choice.point)
            .filter(|_| !ClusterBug::RestoreIgnoresPoint.is_planted()))
    }

    /// Like `later_schemas`, for the stored choice.
    pub(super) async fn chosen_later_schemas<'a>(
        &self,
        source: ClusterId,
        catalog: &'a BackupCatalog,
    ) -> Result<Option<&'a LogEntry>, ApiError> {
        let choice = self.folder().restore_choice(source).newest().await?;
        Ok(choice.and_then(|it| later_schemas(catalog, it.target, it.point.as_ref()?)))
    }

    /// Stores the choice, or returns the stored one. A cluster that has had logs stores none.
    pub(super) async fn choose(
        &self,
        source: ClusterId,
        target: RestoreTarget,
    ) -> Result<Option<RestorePoint>, ApiError> {
        let stored = self.folder().restore_choice(source);
        match stored.newest().await? {
            Some(choice) if choice.target == target => return Ok(choice.point),
            Some(_) => {
                return Err(invalid(
                    "this restore was begun with another --until or --newest; repeat that command, or start the \
                     nodes with empty data directories",
                ));
            }
            None if self.directory().next_log_number().0 > 1 => return Ok(None),
            None => {}
        }
        let point = match target {
            RestoreTarget::LastPoint => {
                let remedy =
                    "take an earlier point with --until and a time from `pyralog backup list`";
                let newest = self.tier.bucket.cluster(source).points().newest().await;
                let newest = newest.map_err(|error| with_remedy(error, remedy))?;
                if newest.is_none() && !self.catalog_of(source).await?.logs.is_empty() {
                    return Err(invalid(
                        "the backup has no restore point; --newest takes all uploaded records, although \
                         transactions can then be incomplete",
                    ));
                }
                newest
            }
            RestoreTarget::Until(time_ms) => Some(self.point_until(source, time_ms).await?),
            RestoreTarget::Newest => None,
        };
        if let Some(point) = &point {
            if point.logs.is_empty() && !self.catalog_of(source).await?.logs.is_empty() {
                return Err(invalid(
                    "the restore point has no log; --newest takes all uploaded records",
                ));
            }
            if target == RestoreTarget::LastPoint {
                self.check_is_recent(source, point).await?;
            }
            self.check_all_know_points().await?;
        }
        let choice = RestoreChoice { target, point };
        stored.commit(&choice).await?.then_some(choice.point).ok_or_else(overtaken)
    }

    pub(super) async fn describe_point(
        &self,
        source: ClusterId,
        target: RestoreTarget,
        point: &RestorePoint,
    ) -> ChosenPoint {
        let later = self.later_uploads(source, target, point).await.ok();
        ChosenPoint {
            time_ms: point.time_ms,
            later_offsets: later.and_then(|it| it.offsets),
            omitted_logs: point.restoring.len(),
        }
    }

    /// Points may have failed for a long time. The operator must then choose between old and inconsistent data.
    async fn check_is_recent(
        &self,
        source: ClusterId,
        point: &RestorePoint,
    ) -> Result<(), ApiError> {
        let last_ms = self.later_uploads(source, RestoreTarget::LastPoint, point).await?.last_ms;
        let distance = Duration::from_millis(last_ms.abs_diff(point.time_ms));
        if distance <= OUTDATED_AFTER.max(self.options.interval * 3) {
            return Ok(());
        }
        Err(invalid(&format!(
            "the bucket has records from {} min after the last restore point; take them with --newest, or take that \
             point with --until and its time from `pyralog backup list`",
            distance.as_secs() / 60
        )))
    }

    async fn point_until(&self, source: ClusterId, time_ms: i64) -> Result<RestorePoint, ApiError> {
        let found = self.last_point_where(source, |point| point.time_ms <= time_ms).await?;
        found.ok_or_else(|| invalid("the backup has no restore point up to this time; `pyralog backup list` shows the first one"))
    }

    pub(super) async fn last_point_where(
        &self,
        source: ClusterId,
        is_wanted: impl Fn(&RestorePoint) -> bool,
    ) -> Result<Option<RestorePoint>, ApiError> {
        let points = self.tier.bucket.cluster(source).points();
        let versions = points.versions().await?;
        // A clock that was set can have left times that do not increase.
        let loads: Vec<_> = versions.iter().rev().map(|version| version.number).collect();
        let mut loads = stream::iter(loads)
            .map(|number| points.load(number))
            .buffered(CONCURRENT_READS)
            .boxed();
        while let Some(loaded) = loads.next().await {
            match loaded {
                Err(error) if error.code == ErrorCode::StorageCorrupt => {
                    tracing::warn!(%error, "a restore skips a damaged point")
                }
                Ok(point) if !is_wanted(&point) => {}
                found => return found.map(Some),
            }
        }
        Ok(None)
    }

    async fn later_uploads(
        &self,
        source: ClusterId,
        target: RestoreTarget,
        point: &RestorePoint,
    ) -> Result<LaterUploads, ApiError> {
        let catalog = self.catalog_of(source).await?;
        let taken = later_schemas(&catalog, target, point).map(|log| log.number);
        let mut logs = catalog.logs;
        logs.retain(|log| !log.name.is_internal() && Some(log.number) != taken);
        let ids: Vec<_> =
            RestorePoint { logs, ..RestorePoint::default() }.required_partitions().collect();
        let (mut unread, mut offsets, mut last_ms) = (ids.len(), 0_u64, point.time_ms);
        let load = |id| async move {
            (id, self.tier.bucket.cluster(source).partition(id).manifests().newest().await)
        };
        let mut loads = stream::iter(ids)
            .map(load)
            .buffer_unordered(CONCURRENT_READS)
            .take_until(sleep(COUNT_TIMEOUT))
            .boxed();
        while let Some((id, newest)) = loads.next().await {
            // The point does not need this manifest.
            let Ok(newest) = newest.map(Option::unwrap_or_default) else { continue };
            let end = point.partitions.get(&id).map_or(0, |partition| partition.end.0);
            (unread, offsets) =
                (unread - 1, offsets.saturating_add(newest.end.0.saturating_sub(end)));
            if let Some(last) = newest.objects.last().filter(|_| newest.end.0 > end) {
                last_ms = last_ms.max(*last.uploaded_ms.end());
            }
        }
        Ok(LaterUploads { offsets: (unread == 0).then_some(offsets), last_ms })
    }
}

/// The log `_schemas`, if the restore takes all its uploaded records. Running producers have the ids of later schemas.
/// A restore to an earlier time may be meant to undo a deletion.
fn later_schemas<'a>(
    catalog: &'a BackupCatalog,
    target: RestoreTarget,
    point: &RestorePoint,
) -> Option<&'a LogEntry> {
    let mut logs = catalog.logs.iter();
    let log = logs.find(|log| log.settings.registry_owner() == RegistryOwner::Pyralog)?;
    let is_replaced = point.logs.iter().any(|it| it.name == log.name && it.number != log.number);
    let was_mirrored = point.mirrors.logs.get(&log.name).is_some_and(|it| it.stage.is_read_only());
    (target == RestoreTarget::LastPoint && !is_replaced && !was_mirrored).then_some(log)
}

fn invalid(message: &str) -> ApiError {
    ApiError::new(ErrorCode::RequestInvalid, message)
}
