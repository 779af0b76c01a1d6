//! Uploads the objects for the next manifest, as `plan` decides.

use super::Uploader;
use super::plan::{RoundPlan, UploadFacts, plan_round};
use pyralog_bucket::STEP_ATTEMPTS;
use pyralog_bugs::ClusterBug;
use pyralog_directory::FeatureLevel;
use pyralog_model::{ApiError, ErrorCode, Offset};
use pyralog_tier::{OBJECTS_MAX, ObjectEntry, PAGED_OBJECTS_MAX, TierManifest};
use std::ops::Range;
use tokio::time::Instant;

/// The uploads for one manifest.
pub(super) struct UploadRound {
    pub(super) next: TierManifest,
    /// The round ends at this offset.
    pub(super) end: Offset,
    pub(super) plan: RoundPlan,
    /// The tombstones that compaction had removed when the round began.
    pub(super) tombstones_removed_below: Offset,
}

impl Uploader {
    pub(super) async fn upload_if_due(&mut self) -> Result<(), ApiError> {
        let tiering = self.may_begin_tiering().await;
        let start = self.served.log.bounds().0;
        if let Some(mut round) = self.begin_round(tiering == Ok(true)) {
            self.next_commit = Instant::now() + self.backups.options.commit_interval();
            let uploaded = self.upload_round(&mut round).await;
            let (mut next, is_complete) = (round.next, uploaded.is_ok());
            if next.is_tiered {
                next.raise_start(self.retained_start(&next));
            } else if tiering == Ok(true) && is_complete {
                next.raise_start(self.served.log.bounds().0);
                next.is_tiered = true;
            } else {
                next.raise_start(start);
            }
            let state = |it: &TierManifest| (it.start, it.end, it.is_tiered, it.rewrites);
            if (is_complete || !round.plan.is_atomic) && state(&next) != state(&self.manifest) {
                self.commit(next).await?;
                self.must_rewrite = false;
                self.set_checked(self.is_checked);
            }
            uploaded?;
        }
        tiering.map(drop)
    }

    /// A leader that lacked the setting would show its local start as the start of the log. So the manifest
    /// becomes tiered only when all replicas know it.
    async fn may_begin_tiering(&self) -> Result<bool, ApiError> {
        let Some(index) = self.tiered_since.filter(|_| !self.manifest.is_tiered) else {
            return Ok(false);
        };
        let (directory, id) = (self.backups.directory(), self.served.log.id());
        let mut nodes = directory.placement(id).map(|it| it.replicas.clone()).unwrap_or_default();
        nodes.extend(directory.partition_move(id).into_iter().flat_map(|it| it.earlier_nodes()));
        let lacking = self.backups.node_without_index(&nodes, index).await;
        let Some(node) = lacking.and_then(|node| directory.node(node)) else { return Ok(true) };
        let message = format!(
            "records stay on the disks until node {} knows that the log is tiered; start or replace it",
            node.name
        );
        Err(ApiError::new(ErrorCode::Unavailable, message))
    }

    fn begin_round(&mut self, begins_tiering: bool) -> Option<UploadRound> {
        let (log, manifest, options) = (&self.served.log, &self.manifest, &self.backups.options);
        let (tombstones_removed_below, start, end) =
            (log.tombstones_removed_below(), log.bounds().0, log.stable_end());
        let pending_since = self.slot.state.borrow().pending_since;
        if pending_since.is_some_and(|since| since.elapsed() + options.tick() >= options.interval)
            && !ClusterBug::UploadsWaitForPoint.is_planted()
        {
            self.urgent_end = end;
        }
        self.urgent_end = self.urgent_end.max(self.slot.state.borrow().requested_end.min(end));
        let facts = UploadFacts {
            local_start: start,
            next_start: if manifest.is_tiered { self.retained_start(manifest) } else { start },
            urgent_end: self.urgent_end,
            tombstones_removed_below,
            compacted_bytes: self
                .settings
                .cleanup
                .policy
                .compacts()
                .then(|| log.sizes().total_bytes()),
            is_internal: self.served.log_name.is_internal(),
            has_gaps: log.has_gaps(),
            fills_object: self.fills_object(manifest.end),
            may_commit: Instant::now() >= self.next_commit,
            begins_tiering,
            must_rewrite: self.must_rewrite,
        };
        let (plan, mut next) = (plan_round(manifest, facts)?, self.successor());
        if plan.restarts {
            next.restart_at(start);
        }
        Some(UploadRound { next, end, plan, tombstones_removed_below })
    }

    async fn upload_round(&self, round: &mut UploadRound) -> Result<(), ApiError> {
        if round.next.end < round.end {
            self.backups.save_losses_of(self.served.log.id()).await?;
            self.backups.save_registry_owner(self.served.log.id().log).await?;
        }
        let began = Instant::now();
        while round.next.end < round.end {
            self.check_object_limit(round.next.objects.len())?;
            self.extend_round(round).await?;
            let should_commit = self.slot.has_order()
                || began.elapsed() >= self.backups.options.commit_interval()
                || round.plan.only_full_objects && !self.fills_object(round.next.end);
            if should_commit && !round.plan.is_atomic {
                break;
            }
        }
        Ok(())
    }

    /// A failure would discard all objects of an atomic round. Each attempt builds its object again, because a slow line
    /// needs a smaller one.
    async fn extend_round(&self, round: &mut UploadRound) -> Result<(), ApiError> {
        let mut attempts = if round.plan.is_atomic { STEP_ATTEMPTS } else { 1 };
        loop {
            attempts -= 1;
            match self.upload_object(round).await {
                Err(error)
                    if attempts > 0
                        && !self.slot.has_order()
                        && error.code == ErrorCode::TierUnavailable => {}
                result => return result,
            }
        }
    }

    /// New objects with these local records, for the next manifest of a tiered log.
    pub(super) async fn upload_again(
        &self,
        offsets: Range<Offset>,
    ) -> Result<Vec<ObjectEntry>, ApiError> {
        let plan = RoundPlan { restarts: true, is_atomic: false, only_full_objects: false };
        let tombstones_removed_below = self.served.log.tombstones_removed_below();
        let mut round = UploadRound {
            next: self.successor(),
            end: offsets.end,
            plan,
            tombstones_removed_below,
        };
        round.next.restart_at(offsets.start);
        while round.next.end < round.end {
            self.upload_object(&mut round).await?;
        }
        round.next.truncate(offsets.end);
        Ok(round.next.objects)
    }

    fn check_object_limit(&self, objects: usize) -> Result<(), ApiError> {
        let has_pages = || self.backups.directory().level() >= FeatureLevel::MANIFEST_PAGES;
        let remedy = match objects {
            PAGED_OBJECTS_MAX.. => "",
            OBJECTS_MAX.. if !has_pages() => ", or raise the feature level to 7",
            _ => return Ok(()),
        };
        let message = format!(
            "{} has {objects} objects; set retention.ms or retention.bytes{remedy}",
            self.name()
        );
        Err(ApiError::new(ErrorCode::TierFull, message))
    }

    fn fills_object(&self, from: Offset) -> bool {
        from < self.served.log.stable_end()
            && self.served.log.estimated_bytes_from(from) >= self.object_bytes()
    }

    fn retained_start(&self, manifest: &TierManifest) -> Offset {
        let now_ms = self.served.store.retention_time().earliest.0;
        let kept = self.served.log.kept_for_source().max(manifest.start);
        manifest.retained_start(&self.settings.cleanup, now_ms).min(kept)
    }
}
