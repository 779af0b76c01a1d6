//! Checks that the bucket works and is the one that the cluster uses. The first node gives it an id.

use crate::backoff::{AWAITED_PAUSE_MAX, Backoff};
use crate::backups::Backups;
use crate::catalog::CatalogConflicts;
use pyralog_behaviour::Vitals;
use pyralog_directory::{BackupCommand, BucketId};
use pyralog_model::{ApiError, ErrorCode};
use ractor::ActorProcessingErr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::time::timeout;

impl Backups {
    /// Makes the bucket of this node that of the cluster, whatever it lacks. If it is another one, tiered logs
    /// lose the records that have left the disks.
    pub async fn reset(&self) -> Result<(), ApiError> {
        self.adopt_bucket(self.directory().bucket()).await?;
        self.tier.set_connection(self.connect().await);
        self.save_catalog_with(CatalogConflicts::Overwrite, &|_| false).await
    }

    pub(crate) async fn run_connection(
        self: Arc<Self>,
        vitals: Vitals,
    ) -> Result<(), ActorProcessingErr> {
        let (mut directories, mut backoff) =
            (self.shen.view().watch_directory(), Backoff::default());
        let mut probed = None;
        loop {
            let known = self.directory().bucket();
            let result = match known.filter(|_| known == probed) {
                Some(id) => self.folder().check_id(id).await.map(|()| id),
                None => self.connect().await,
            };
            let pause = match &result {
                Ok(id) => {
                    if probed.replace(*id).is_none() || backoff.has_failed() {
                        tracing::info!(url = self.tier.bucket.url(), "the bucket works");
                    }
                    backoff = Backoff::default();
                    self.options.backoff_max()
                }
                Err(error) => {
                    vitals.set_last_error(&error.message);
                    if !backoff.has_failed() {
                        tracing::warn!(%error, "the bucket cannot be used; retrying");
                    }
                    backoff.next_pause(AWAITED_PAUSE_MAX.min(self.options.backoff_max()))
                }
            };
            self.tier.set_connection(result);
            let _ = timeout(pause, directories.wait_for(|it| it.bucket() != known)).await;
        }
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
