//! Chooses the records of a restore, and gives the new partition a backup with them.

use super::PartitionRestore;
use crate::backups::overtaken;
use futures::{StreamExt, TryStreamExt, stream};
use pyralog_bucket::PartitionFolder;
use pyralog_bugs::ClusterBug;
use pyralog_directory::LogEntry;
use pyralog_model::{ApiError, ErrorCode, LeaderEpoch, Offset, PartitionId};
use pyralog_shen::is_epoch_gap;
use pyralog_tier::{ObjectEntry, ObjectName, Paging, TierManifest, newest_until};

const CONCURRENT_COPIES: usize = 8;
/// Stores round the times of objects down to seconds.
pub(super) const TIME_RESOLUTION_MS: i64 = 1_000;

impl PartitionRestore<'_> {
    /// The first manifest of the new partition. Only reads the source.
    pub(super) async fn copy_backup(&self) -> Result<TierManifest, ApiError> {
        let (backups, target) = (self.backups, &self.backups.folder().partition(self.id));
        let copied = backups.load_manifest(self.id).await?;
        if copied.number > 0 {
            // Obelisks that have lost changes can give out the number of a log again.
            let is_own = copied.number == 1 && backups.follows_directory(&copied.directory).await?;
            let message = "the bucket has an older log with the number of this one; delete this log and restore it again";
            return is_own.then_some(copied).ok_or(ApiError::new(ErrorCode::TierDiverged, message));
        }
        let source_id = PartitionId { log: self.source.log, ..self.id };
        let source = &backups.tier.bucket.cluster(self.source.cluster).partition(source_id);
        let number_min = self.catalog.manifests.get(&source_id).copied().unwrap_or(0);
        let mut manifest = match self.point {
            Some(point) => match self.manifest_at(source, point).await {
                Err(error)
                    if error.code == ErrorCode::StorageCorrupt
                        && ClusterBug::RestoreIgnoresMissingUpload.is_planted() =>
                {
                    source.manifests().newest().await?.unwrap_or_default()
                }
                found => found?,
            },
            None if number_min == 0 && !self.log.settings.is_backed_up() => {
                self.manifest_without_uploads(source).await?
            }
            None => backups.load_manifest_in(source, number_min).await?,
        };
        if manifest.number == 0 && manifest.end == Offset::ZERO {
            return Ok(manifest);
        }
        let listed = source.objects().await?;
        if let Some(until_ms) = self.source.until_ms.filter(|_| self.point.is_none()) {
            manifest = TierManifest {
                writer_epoch: manifest.writer_epoch,
                transactions_end: manifest.transactions_end,
                ..self.manifest_until(source, until_ms).await?
            };
            // The manifest of that time may not have followed the last deletions yet.
            manifest
                .raise_start(PartitionFolder::deleted_before(&listed, until_ms).min(manifest.end));
        }
        let marks = listed.into_keys().filter(|name| manifest.needs_end_mark(name));
        let may_be_cut = self.source.until_ms.is_some() || self.point.is_some();
        let ends: Vec<_> =
            marks.map(|mark| mark.base).chain(may_be_cut.then_some(manifest.end)).collect();
        let (present, objects) = (&target.objects().await?, std::mem::take(&mut manifest.objects));
        let count = objects.len() as u64;
        let tails = &backups.tier.bucket.cluster(self.source.cluster).tails(source_id);
        let copy = |object: ObjectEntry| async move {
            let is_tail =
                self.point.is_some_and(|it| it.tail.iter().any(|it| it.name == object.name));
            let point = self.point.map(|it| &it.point).filter(|_| !is_tail);
            if let Some(point) = point.filter(|it| it.may_hide_before(object.offsets.end)) {
                return self.copy_without_uncommitted(source, &object, point).await;
            }
            let copy =
                ObjectEntry { name: ObjectName { manifest: 1, ..object.name }, ..object.clone() };
            if target.check_listed(&copy, present).is_err() {
                target.copy_from(if is_tail { tails } else { source }, &object, copy.name).await?;
            }
            Ok::<_, ApiError>(copy)
        };
        let mut copies = stream::iter(objects).map(copy).buffered(CONCURRENT_COPIES).boxed();
        while let Some(object) = copies.try_next().await? {
            let is_new = !present.contains_key(&object.name);
            manifest.objects.push(object);
            if is_new {
                self.show_progress(self.copy_percent() * manifest.objects.len() as u64 / count);
            }
        }
        // Azure may confirm a copy before it is complete.
        let listed = target.objects().await?;
        manifest.objects.iter().try_for_each(|object| target.check_listed(object, &listed))?;
        for end in ends {
            target.put_end_mark(1, end).await?;
        }
        if manifest.objects.first().is_some_and(|first| first.name.base < manifest.start) {
            // The restored log has no earlier state, so the mark holds for any time.
            target.put(ObjectName::start_mark(1, manifest.start, 0), Vec::new()).await?;
        }
        (manifest.number, manifest.directory) = (1, backups.directory().version());
        manifest.transactions_end = manifest.transactions_end.min(manifest.end);
        (manifest.restored_end, manifest.paging) = (manifest.end, Paging::default());
        manifest.is_tiered = self.log.settings.is_tiered();
        target.manifests().commit(&manifest).await?.then_some(manifest).ok_or_else(overtaken)
    }

    /// Only a restore gives such a log a manifest. Any other one is of an older log with the same number.
    async fn manifest_without_uploads(
        &self,
        source: &PartitionFolder,
    ) -> Result<TierManifest, ApiError> {
        let floor = self.catalog.epoch_floors.get(&self.source.log).copied().unwrap_or_default();
        if !is_epoch_gap(LeaderEpoch(0), floor) {
            return Ok(TierManifest::default());
        }
        let found = self.backups.load_manifest_in(source, 0).await?;
        Ok(if found.restored_end > Offset::ZERO { found } else { TierManifest::default() })
    }

    /// A partition without a manifest is empty, unless its log was removed meanwhile.
    pub(super) async fn check_source_exists(&self) -> Result<(), ApiError> {
        match self.backups.catalog_of(self.source.cluster).await?.is_removed(self.source.log) {
            true => Err(ApiError::new(
                ErrorCode::StorageCorrupt,
                "the deleted log was removed from the bucket during its restore",
            )),
            false => Ok(()),
        }
    }

    /// The records that the partition had at a time. The manifest of that time has those that were deleted
    /// afterwards, and the later ones have those that were uploaded afterwards.
    async fn manifest_until(
        &self,
        source: &PartitionFolder,
        until_ms: i64,
    ) -> Result<TierManifest, ApiError> {
        let manifests = source.manifests();
        let versions = manifests.versions().await?;
        // A paused leader can have left a manifest before the unbroken series.
        let series = versions
            .chunk_by(|one, next| one.number + 1 == next.number)
            .next_back()
            .unwrap_or_default();
        // The uploads were stopped at the point. The times of records do not count, because they can be ahead.
        let is_stopped =
            |log: &LogEntry| log.number == self.source.log && !log.settings.is_backed_up();
        let margin_ms =
            if self.catalog.logs.iter().any(is_stopped) { 0 } else { TIME_RESOLUTION_MS };
        if self.source.is_whole_cluster
            && let Some(last) = series.last().filter(|it| it.written_ms + margin_ms <= until_ms)
        {
            return manifests.load(last.number).await;
        }
        let first = newest_until(series, until_ms.saturating_sub(TIME_RESOLUTION_MS))
            .or(series.first().map(|it| it.number))
            .ok_or_else(overtaken)?;
        let mut chosen = manifests.load(first).await?;
        let mut is_cut = self.cut(source, &mut chosen, until_ms).await?;
        for number in first + 1..=series[series.len() - 1].number {
            if is_cut {
                break;
            }
            let mut later = manifests.load(number).await?;
            if later.end == chosen.end {
                // A rewrite without new records has nothing that is missing here.
                chosen.rewrites = later.rewrites;
            }
            if chosen.extend_from(&later) {
                is_cut = self.cut(source, &mut chosen, until_ms).await?;
                continue;
            }
            is_cut = self.cut(source, &mut later, until_ms).await?;
            // A rewrite that has later records can lack the keys that those have overwritten.
            let is_complete = !(is_cut && later.has_gaps()) || chosen.objects.is_empty();
            if is_complete && later.end > chosen.end && !later.objects.is_empty() {
                chosen = later;
            }
        }
        Ok(chosen)
    }

    /// Ends a manifest before the first batch that was appended later. Returns false if there is none.
    async fn cut(
        &self,
        source: &PartitionFolder,
        manifest: &mut TierManifest,
        until_ms: i64,
    ) -> Result<bool, ApiError> {
        let reader = self.backups.reader(source, manifest.clone());
        let Some(later) = reader.first_appended_after(until_ms).await? else { return Ok(false) };
        manifest.truncate(later.base());
        self.correct_last_epoch(source, manifest).await.map(|()| true)
    }

    /// The `last_epoch` of a truncated manifest is only an upper bound.
    pub(super) async fn correct_last_epoch(
        &self,
        source: &PartitionFolder,
        manifest: &mut TierManifest,
    ) -> Result<(), ApiError> {
        if !manifest.objects.is_empty() {
            let reader = self.backups.reader(source, manifest.clone());
            manifest.last_epoch =
                reader.batch_at(Offset(manifest.end.0 - 1)).await?.epoch().unwrap_or_default();
        }
        Ok(())
    }
}
