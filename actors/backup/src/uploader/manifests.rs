//! Loads, checks and commits manifests. Only this file lets local retention remove records (invariant TIER).

use super::Uploader;
use crate::backups::overtaken;
use pyralog_bugs::ClusterBug;
use pyralog_directory::FeatureLevel;
use pyralog_model::{ApiError, ErrorCode, Offset};
use pyralog_tier::{ObjectName, Paging, TierManifest};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::time::Instant;

/// A list of objects gets pages when it would fill this many.
const PAGES_MIN: u64 = 4;

impl Uploader {
    /// Loads the newest manifest, and checks that the log continues it.
    pub(super) async fn load(&mut self) -> Result<(), ApiError> {
        self.forget_check();
        let (backups, local_start) = (Arc::clone(&self.backups), self.served.log.bounds().0);
        let turn = backups.partition_turns.acquire().await;
        let manifest = backups.load_manifest(self.served.log.id()).await?;
        drop(turn);
        if manifest.number < self.manifest.number {
            return Err(self.folder.manifests().missing(self.manifest.number));
        }
        // The records before the log start are readable even if the later ones contradict the log.
        self.publish(manifest, local_start);
        let contradiction = self.contradiction().await?;
        if contradiction.is_some() || self.manifest.writer_epoch > self.served.watermarks().epoch {
            backups.shen.records().confirm_leadership(self.served.log.id()).await?;
        }
        if let Some(why) = contradiction {
            let log = &self.served.log_name;
            let save = match log.is_internal() {
                true => String::new(),
                false => {
                    format!("save its records with `pyralog log restore {log} --as NAME`, then ")
                }
            };
            let message = format!(
                "the backup of {} contradicts the log: {why}. If the bucket is an old copy, go back to the \
                 right one. Otherwise {save}run `pyralog log cut-backup {log}`",
                self.name()
            );
            return Err(ApiError::new(ErrorCode::TierDiverged, message));
        }
        self.set_checked(true);
        self.allow_removal();
        Ok(())
    }

    /// Cold reads need the manifest also while the bucket takes no writes.
    pub(super) async fn load_for_reads(&mut self) -> Result<(), ApiError> {
        let is_needed = self.settings.is_tiered() && !self.slot.state.borrow().knows_start;
        if is_needed && self.backups.is_read_only.load(Ordering::Relaxed) {
            let (backups, local_start) = (Arc::clone(&self.backups), self.served.log.bounds().0);
            let (_turn, directory) = (backups.partition_turns.acquire().await, backups.directory());
            let known = directory.known_manifest(self.served.log.id());
            let manifest = self.folder.manifest(known.map_or(0, |it| it.number)).await?;
            self.bucket = self.bucket.or(directory.bucket());
            self.publish(manifest, local_start);
        }
        Ok(())
    }

    async fn contradiction(&self) -> Result<Option<String>, ApiError> {
        let (log, TierManifest { end, last_epoch, is_tiered, .. }) =
            (&self.served.log, &*self.manifest);
        let (end, last_epoch) = (*end, *last_epoch);
        if !self.backups.follows_directory(&self.manifest.directory).await? {
            return Ok(Some("it was written after changes that the Obelisks have lost".to_owned()));
        }
        let epoch_end = self
            .served
            .store
            .read_log(log, move |log| log.epoch_end_for_replica(last_epoch))
            .await?;
        let has_epoch = epoch_end.is_some_and(|(epoch, after)| {
            after >= end && (epoch == last_epoch || self.manifest.objects.is_empty())
        });
        let start = log.bounds().0;
        Ok(if end > log.end() {
            Some(format!("it ends at offset {end}, and the log at {}", log.end()))
        } else if end > start && !has_epoch {
            Some(format!("they have different records before offset {end}"))
        } else if end < start && *is_tiered {
            Some(format!("neither has the offsets {end} to {start}"))
        } else {
            None
        })
    }

    /// Checks that the bucket is still the one that the manifest is from.
    async fn check_bucket(&self) -> Result<(), ApiError> {
        self.backups.folder().check_id(self.bucket.expect("each step sets it")).await
    }

    /// Checks that the bucket still has the manifest, and no later one.
    pub(super) async fn check_manifest(&mut self) -> Result<(), ApiError> {
        let (manifests, number) = (self.folder.manifests(), self.manifest.number);
        if !self.is_checked || number == 0 {
            return Ok(());
        }
        let checked = match manifests.highest_from(number).await {
            Ok(Some(highest)) => (highest == number).then_some(()).ok_or_else(overtaken),
            Ok(None) => self.check_bucket().await.and(Err(manifests.missing(number))),
            Err(error) => Err(error),
        };
        checked.inspect_err(|_| self.forget_check())
    }

    /// The next manifest, without any change yet.
    pub(super) fn successor(&self) -> TierManifest {
        TierManifest {
            number: self.manifest.number + 1,
            writer_epoch: self.served.watermarks().epoch,
            directory: self.backups.directory().version(),
            ..TierManifest::clone(&self.manifest)
        }
    }

    pub(super) async fn commit(&mut self, mut next: TierManifest) -> Result<(), ApiError> {
        // A deleted replica reports its end as its start.
        if self.served.log.is_deleted() {
            return Err(ApiError::unavailable("the partition"));
        }
        let local_start = self.served.log.bounds().0;
        if ClusterBug::RemovalBeforeCommit.is_planted() && next.is_tiered {
            self.served.log.set_uploaded(next.end);
        }
        let backups = Arc::clone(&self.backups);
        let transactions_end = next.transactions_end.max(self.served.log.transactions_end());
        next.transactions_end = transactions_end.min(next.end);
        next.restored_end = next.restored_end.min(next.end);
        let committed = async {
            let _turn = backups.partition_turns.acquire().await;
            self.store_pages(&mut next).await?;
            self.store(&next).await?.then_some(()).ok_or_else(overtaken)
        };
        if let Err(error) = committed.await
            && !ClusterBug::FailedCommitCounts.is_planted()
        {
            self.forget_check();
            return Err(error);
        }
        self.publish(next, local_start);
        self.allow_removal();
        Ok(())
    }

    /// Stores when clients have deleted records. After a failure, the next step tries again.
    pub(super) async fn mark_deletions(&mut self) {
        while let Some((start, time_ms)) = self.served.deletion_after(self.marked_start)
            && !self.served.log_name.is_internal()
        {
            // A sweep keeps the mark until a manifest with this start is old enough.
            let number = self.manifest.number + u64::from(start > self.manifest.start);
            if self
                .folder
                .put(ObjectName::start_mark(number, start, time_ms), Vec::new())
                .await
                .is_err()
            {
                return;
            }
            self.marked_start = start;
        }
    }

    /// Pages do not raise the feature level, so that an upgraded cluster can still return to its earlier release.
    async fn store_pages(&self, next: &mut TierManifest) -> Result<(), ApiError> {
        let page_objects = self.backups.options.page_objects;
        let has_pages = next.objects.len() as u64 > PAGES_MIN * page_objects
            && self.backups.directory().level() >= FeatureLevel::MANIFEST_PAGES;
        // Only the pages of the newest manifest are certain to exist.
        if !has_pages || !self.is_checked {
            next.paging = Paging::default();
        }
        match has_pages {
            true => self.folder.manifests().pages().put(next.divide(page_objects)).await,
            false => Ok(()),
        }
    }

    /// Returns true if the manifest counts. That usually takes one listing and one write.
    async fn store(&mut self, next: &TierManifest) -> Result<bool, ApiError> {
        let (manifests, began) = (self.folder.manifests(), Instant::now());
        if !self.is_checked || self.manifest.number == 0 {
            self.check_bucket().await?;
            return manifests.commit(next).await;
        }
        self.check_manifest().await?;
        // The listing had no later number. A sweep deletes this number only when a later one is older than the delay.
        let may_be_swept = || began.elapsed() >= self.backups.options.delete_delay / 2;
        Ok(manifests.create(next).await?
            && (!may_be_swept() || manifests.is_last(next.number).await?))
    }

    /// Removes the local records before the start of a tiered manifest.
    pub(super) async fn follow_manifest(&self) -> Result<(), ApiError> {
        // The task of an earlier leadership may have ended after the last call.
        self.allow_removal();
        if self.manifest.is_tiered {
            self.remove_before(self.manifest.start).await?;
        }
        Ok(())
    }

    pub(super) async fn delete_before(&mut self, offset: Offset) -> Result<(), ApiError> {
        if self.manifest.is_tiered && offset > self.manifest.start {
            let mut next = self.successor();
            next.raise_start(offset);
            self.commit(next).await?;
        }
        self.remove_before(offset).await
    }

    /// The next step loads the manifest again. Until then, no record leaves the disks.
    pub(super) fn forget_check(&mut self) {
        self.set_checked(false);
        self.served.log.set_uploaded(Offset::ZERO);
    }

    pub(super) fn set_checked(&mut self, is_checked: bool) {
        self.is_checked = is_checked;
        self.slot.state.send_modify(|state| state.is_checked = is_checked && !self.must_rewrite);
    }

    /// Waits for the directory, so that no later leader can take a missing manifest for an empty backup.
    /// While the bucket lacks an object, the disks may have the only copy of its records.
    pub(super) fn allow_removal(&self) {
        let (log, bucket) = (&self.served.log, self.bucket.expect("each step sets it"));
        let is_damaged =
            self.sweep_error.as_ref().is_some_and(|it| it.code == ErrorCode::StorageCorrupt);
        if self.backups.make_known(bucket, log.id(), &self.manifest) && self.manifest.is_tiered {
            log.set_uploaded(if is_damaged { Offset::ZERO } else { self.manifest.end });
        }
    }

    async fn remove_before(&self, start: Offset) -> Result<(), ApiError> {
        if start > self.served.log.bounds().0 {
            self.served.remove_before(start).await?;
        }
        self.served.log.raise_visible_start(start);
        Ok(())
    }

    /// `local_start` is the log start from before the manifest was loaded or committed.
    fn publish(&mut self, manifest: TierManifest, local_start: Offset) {
        self.served.log.raise_visible_start(manifest.visible_start(local_start));
        let is_gapless = manifest.is_tiered && !manifest.has_gaps();
        self.served.log.set_gapless_end(if is_gapless { manifest.end } else { Offset::ZERO });
        self.manifest = Arc::new(manifest);
        self.slot.state.send_modify(|state| {
            (state.manifest, state.knows_start) =
                (Some(Arc::clone(&self.manifest)), self.settings.is_tiered());
        });
    }
}
