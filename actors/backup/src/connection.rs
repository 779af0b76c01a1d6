//! Checks that the bucket works and is the one that the cluster uses. The first node gives it an id.

use crate::backoff::{AWAITED_PAUSE_MAX, next_pause};
use crate::backups::Backups;
use crate::catalog::CatalogConflicts;
use pyralog_behaviour::{JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_directory::{BackupCommand, BucketId};
use pyralog_model::{ApiError, ErrorCode};
use ractor::ActorProcessingErr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

pub(crate) struct ConnectionJob {
    backups: Arc<Backups>,
    /// The bucket that the directory named at the last check.
    known: Option<BucketId>,
    /// The bucket that has passed the probe.
    probed: Option<BucketId>,
    /// Whether the last check has succeeded. Only a change is logged.
    works: Option<bool>,
}

impl ConnectionJob {
    pub(crate) fn new(backups: Arc<Backups>) -> ConnectionJob {
        ConnectionJob { backups, known: None, probed: None, works: None }
    }
}

impl PeriodicJob for ConnectionJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let backups = &self.backups;
        self.known = backups.directory().bucket();
        let result = match self.known.filter(|_| self.known == self.probed) {
            Some(id) => backups.folder().check_id(id).await.map(|()| id),
            None => backups.connect().await,
        };
        match &result {
            _ if self.works.replace(result.is_ok()) == Some(result.is_ok()) => {}
            Ok(_) => tracing::info!(url = backups.tier.bucket.url(), "the bucket works"),
            Err(error) => tracing::warn!(%error, "the bucket cannot be used; retrying"),
        }
        backups.tier.set_connection(result.clone());
        self.probed = Some(result?);
        Ok(())
    }

    fn pause(&self) -> JobPause {
        JobPause::AtMost(self.backups.options.backoff_max())
    }

    fn pause_after_error(&self, _: &ActorProcessingErr, last: Duration) -> JobPause {
        JobPause::AtMost(next_pause(
            last,
            AWAITED_PAUSE_MAX.min(self.backups.options.backoff_max()),
        ))
    }

    async fn woken(&mut self) {
        let mut directories = self.backups.shen.view().watch_directory();
        let _ = directories.wait_for(|it| it.bucket() != self.known).await;
    }
}

impl Backups {
    /// Makes the bucket of this node that of the cluster, whatever it lacks. If it is another one, tiered logs
    /// lose the records that have left the disks.
    pub async fn reset(&self) -> Result<(), ApiError> {
        self.adopt_bucket(self.directory().bucket()).await?;
        self.tier.set_connection(self.connect().await);
        self.save_catalog_with(CatalogConflicts::Overwrite, &|_| false).await
    }

    async fn connect(&self) -> Result<BucketId, ApiError> {
        if self.directory().bucket().is_none() {
            self.adopt_bucket(None).await?;
        }
        let id = self.directory().bucket().ok_or_else(|| ApiError::unavailable("the directory"))?;
        let set_read_only = |value| self.is_read_only.store(value, Ordering::Relaxed);
        self.folder().check_id(id).await.inspect_err(|_| set_read_only(false))?;
        let probed = self.folder().probe(id).await;
        set_read_only(probed.is_err());
        probed.map(|()| id)
    }

    async fn adopt_bucket(&self, before: Option<BucketId>) -> Result<(), ApiError> {
        let after = self.folder().create_id(BucketId(self.entropy.next_u128())).await?;
        self.folder().probe(after).await?;
        let set = self.shen.admin().change_backup(BackupCommand::SetBucket { before, after }).await;
        // This passes when the last node is upgraded, or has started.
        set.map_err(|error| ApiError { code: ErrorCode::TierUnavailable, ..error })
    }
}
