//! Chooses the point to which a single log is restored, if it could otherwise end within a transaction.
//!
//! The directory has only the time of the point. The nodes that fill the log find the point by that time.

use super::ChosenPoint;
use super::source::TIME_RESOLUTION_MS;
use crate::backups::{Backups, overtaken};
use futures::{StreamExt, stream};
use pyralog_directory::{LogEntry, RestoreSource};
use pyralog_model::{ApiError, ErrorCode, PartitionId};
use pyralog_shen::is_epoch_gap;
use pyralog_tier::{
    BackupCatalog, LogPoint, RestorePoint, TierManifest, UploadedRange, newest_until,
};

const CONCURRENT_READS: usize = 32;

impl Backups {
    /// The point of a restore that has begun. `None` if it takes the uploaded records up to its time.
    pub(super) async fn chosen_log_point(
        &self,
        source: RestoreSource,
    ) -> Result<Option<LogPoint>, ApiError> {
        let Some(time_ms) = source.until_ms else { return Ok(None) };
        let point = self.folder().log_choice(source.cluster, source.log, time_ms).newest().await?;
        self.check_bucket().await.map(|()| point)
    }

    /// Stores the point, if the log needs one. `is_served` says that the log exists here, and that its uploads work.
    ///
    /// # Errors
    /// `not-supported` if a node would ignore the point.
    pub(super) async fn choose_log_point(
        &self,
        source: RestoreSource,
        log: &LogEntry,
        catalog: &BackupCatalog,
        is_served: bool,
    ) -> Result<Option<ChosenPoint>, ApiError> {
        let mut point = None;
        if is_served && source.until_ms.is_none() && self.has_transactions(log).await == Ok(true) {
            let taken = self.take_log_point(log).await;
            point = taken
                .inspect_err(|error| tracing::warn!(%error, "a restore takes an earlier point"))
                .ok();
        }
        let uploads = self.uploaded_ranges(source, log, catalog).await?;
        if point.is_none() {
            point = self.stored_point(source, &uploads).await?;
        }
        let Some(point) = point else { return Ok(None) };
        self.check_all_know_points().await?;
        let stored = self.folder().log_choice(source.cluster, source.log, point.time_ms);
        let point = LogPoint { number: 1, ..point };
        if !stored.create(&point).await? && stored.load(1).await? != point {
            return Err(overtaken());
        }
        let later_offsets = Some(point.later_offsets(&uploads));
        Ok(Some(ChosenPoint { time_ms: point.time_ms, later_offsets, omitted_logs: 0 }))
    }

    /// The last point in the bucket up to the time of the restore. `None` if no transaction follows it.
    async fn stored_point(
        &self,
        source: RestoreSource,
        uploads: &[UploadedRange],
    ) -> Result<Option<LogPoint>, ApiError> {
        let (until_ms, is_cut) = (source.until_ms.unwrap_or(i64::MAX), source.until_ms.is_some());
        let own = self.tier.bucket.cluster(source.cluster).log_points(source.log).newest().await?;
        let own = own.filter(|point| point.time_ms <= until_ms);
        if own.is_none() && !LogPoint::default().may_tear_after(uploads, is_cut) {
            return Ok(None);
        }
        let own_ms = own.as_ref().map(|point| point.time_ms);
        let is_last = |point: &RestorePoint| {
            point.time_ms <= until_ms && point.of_log(source.log).is_some()
                || point.next_log <= source.log
                || Some(point.time_ms) <= own_ms
        };
        let of_cluster = self.last_point_where(source.cluster, is_last).await?;
        let of_cluster = of_cluster.filter(|point| Some(point.time_ms) > own_ms);
        let Some(point) = of_cluster.and_then(|point| point.of_log(source.log)).or(own) else {
            self.check_all_know_points().await?;
            let message = "the log has transactions, and no restore point has it up to that time; --newest takes \
                           the uploaded records, but can end within a transaction";
            return Err(ApiError::new(ErrorCode::RequestInvalid, message));
        };
        let may_tear = self.was_cut_after(&point, source, uploads).await?
            || point.may_tear_after(uploads, is_cut);
        Ok(match (may_tear, is_cut) {
            (true, _) => Some(point),
            // The restore reports the damage.
            (false, false) if uploads.is_empty() => Some(point),
            (false, true) => None,
            // The log may get further transactions before the restore reads its manifests.
            (false, false) => {
                let partitions = uploads.iter().map(|it| it.all.clone().into()).collect();
                Some(LogPoint { number: 1, time_ms: self.clock.wall().0, partitions })
            }
        })
    }

    /// True if a partition with transactions has lost records since the point. Its new records have their offsets.
    ///
    /// # Errors
    /// `request-invalid` if that happened before the time of the restore. The point would bring the lost records back.
    async fn was_cut_after(
        &self,
        point: &LogPoint,
        source: RestoreSource,
        uploads: &[UploadedRange],
    ) -> Result<bool, ApiError> {
        let folder = self.tier.bucket.cluster(source.cluster);
        let until_ms = source.until_ms.unwrap_or(i64::MAX).saturating_sub(TIME_RESOLUTION_MS);
        let mut was_cut = false;
        for (at, (saved, uploaded)) in (0..).zip(point.partitions.iter().zip(uploads)) {
            let (earlier, newest) = (saved.point.manifest, uploaded.all.manifest);
            if uploaded.transactions_end.0 == 0 || !(1..newest).contains(&earlier) {
                continue;
            }
            let manifests = folder.partition(PartitionId::new(source.log.0, at)).manifests();
            let earlier = manifests.load(earlier).await?;
            let follows_cut = |later: TierManifest| {
                later.rewrites > earlier.rewrites
                    && is_epoch_gap(earlier.writer_epoch, later.writer_epoch)
            };
            if !follows_cut(manifests.load(newest).await?) {
                continue;
            }
            was_cut = true;
            // The first manifest of a restored log has the epoch of its source, so a gap follows it in any case.
            let is_copy = earlier.number == 1 && earlier.restored_end.0 > 0;
            if !is_copy
                && let Some(number) = newest_until(&manifests.versions().await?, until_ms)
                && follows_cut(manifests.load(number).await?)
            {
                let message = format!(
                    "the log has transactions, and its backup was cut after the last restore point up to that time; \
                     --until {} takes that point, with the records that were lost; --newest takes the uploaded \
                     records, but can end within a transaction",
                    point.time_ms
                );
                return Err(ApiError::new(ErrorCode::RequestInvalid, message));
            }
        }
        Ok(was_cut)
    }

    /// A damaged backup without transactions gives no range. Its restore begins, and waits for the repair.
    async fn uploaded_ranges(
        &self,
        source: RestoreSource,
        log: &LogEntry,
        catalog: &BackupCatalog,
    ) -> Result<Vec<UploadedRange>, ApiError> {
        let ranges = self.read_manifests(source, log, catalog, |it| UploadedRange::from(it)).await;
        let has_transactions = ranges.iter().flatten().any(|it| it.transactions_end.0 > 0);
        match ranges.into_iter().collect::<Result<_, _>>() {
            Err(error) if error.code == ErrorCode::StorageCorrupt && !has_transactions => {
                Ok(Vec::new())
            }
            ranges => ranges,
        }
    }

    /// What `read` takes from the manifest of each partition.
    pub(super) async fn read_manifests<T: Send>(
        &self,
        source: RestoreSource,
        log: &LogEntry,
        catalog: &BackupCatalog,
        read: fn(&TierManifest) -> T,
    ) -> Vec<Result<T, ApiError>> {
        let folder = &self.tier.bucket.cluster(source.cluster);
        let load = |id| async move {
            let number_min = catalog.manifests.get(&id).copied().unwrap_or(0);
            folder.partition(id).manifest(number_min).await.map(|it| read(&it))
        };
        stream::iter(log.partition_ids())
            .map(load)
            .buffered(CONCURRENT_READS)
            .boxed()
            .collect()
            .await
    }
}
