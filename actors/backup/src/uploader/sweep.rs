//! The only place that deletes manifests and objects of a log that exists. It keeps the newest manifest that is
//! older than `tier_delete_delay`, those that restore points name, all later ones, and their objects and pages.

use super::Uploader;
use pyralog_bugs::ClusterBug;
use pyralog_directory::FeatureLevel;
use pyralog_model::{ApiError, ErrorCode};
use pyralog_tier::{TierManifest, newest_until};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

impl Uploader {
    /// A failure does not stop the uploads.
    pub(super) async fn sweep_if_due(&mut self) {
        if !self.is_checked || Instant::now() < self.next_sweep {
            return;
        }
        let error = self.sweep().await.err();
        let options = &self.backups.options;
        let is_damage = |error: &ApiError| error.code == ErrorCode::StorageCorrupt;
        // The status shows an error until the next sweep.
        let pause = match &error {
            None => Duration::MAX,
            Some(error) if is_damage(error) => options.interval,
            Some(_) => options.backoff_max().min(options.interval),
        };
        self.next_sweep = Instant::now() + pause.min(options.sweep_interval());
        if let Some(error) = error
            .as_ref()
            .filter(|it| it.code == ErrorCode::StorageCorrupt && self.sweep_error.is_none())
        {
            tracing::error!(partition = self.name(), %error, "the backup is damaged");
        }
        // A failed request does not show that the damage has ended.
        if error.as_ref().is_none_or(is_damage) || !self.sweep_error.as_ref().is_some_and(is_damage)
        {
            self.sweep_error = error;
        }
        if self.is_checked {
            self.allow_removal();
        }
    }

    async fn sweep(&mut self) -> Result<(), ApiError> {
        let (backups, manifests) = (Arc::clone(&self.backups), self.folder.manifests());
        let turn = backups.partition_turns.acquire().await;
        let (horizon_ms, versions) =
            (backups.deletion_horizon_ms().await?, manifests.versions().await?);
        if versions.last().map_or(0, |newest| newest.number) != self.manifest.number {
            self.forget_check();
            return Ok(());
        }
        let listed = self.folder.objects().await?;
        let may_have_pages = backups.directory().level() >= FeatureLevel::MANIFEST_PAGES;
        let pages = if may_have_pages { manifests.pages().list().await? } else { BTreeSet::new() };
        let needed = backups.oldest_point().await.first_needed_manifest(self.served.log.id());
        let candidates = versions.partition_point(|it| {
            it.number <= needed || ClusterBug::SweepIgnoresPoints.is_planted()
        });
        if let Some(kept) = newest_until(&versions[..candidates], horizon_ms)
            && let Some(kept) = self.load_kept(kept).await?
        {
            // The manifests go first, so that none of them names a deleted object.
            manifests.delete_before(&versions, kept.number).await?;
            self.folder.delete_garbage(&kept, &listed).await?;
            manifests.pages().delete_unused(&kept, &pages).await?;
        }
        drop(turn);
        self.manifest
            .objects
            .iter()
            .try_for_each(|object| self.folder.check_listed(object, &listed))?;
        self.recheck_damaged().await?.map_or(Ok(()), Err)?;
        // The objects of an interrupted round become garbage only with the next manifest.
        let has_orphans = listed.iter().any(|(name, object)| {
            name.manifest > self.manifest.number && object.written_ms <= horizon_ms
        });
        if self.manifest.paging.pages.iter().any(|name| !pages.contains(name)) {
            self.repair_pages().await?;
        }
        if has_orphans {
            self.commit(self.successor()).await?;
        }
        Ok(())
    }

    /// `None` if an earlier manifest is damaged. An error would stop the restore points, which must move past it.
    async fn load_kept(&self, number: u64) -> Result<Option<Arc<TierManifest>>, ApiError> {
        if number == self.manifest.number {
            return Ok(Some(Arc::clone(&self.manifest)));
        }
        match self.folder.manifests().load(number).await {
            Err(error) if error.code == ErrorCode::StorageCorrupt => {
                tracing::warn!(partition = self.name(), %error, "an earlier manifest is damaged; the sweep waits for a later one");
                Ok(None)
            }
            loaded => loaded.map(|kept| Some(Arc::new(kept))),
        }
    }
}
