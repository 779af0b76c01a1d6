//! Compares the schema registry in another cluster's backup with that of this cluster, before one of its logs is restored.

use crate::backups::Backups;
use futures::TryStreamExt;
use pyralog_model::{ApiError, ClusterId, PartitionId, SCHEMAS_LOG};
use pyralog_schemas::RegistryState;
use pyralog_tier::BackupCatalog;

impl Backups {
    /// Returns a warning if this cluster has no registry yet.
    ///
    /// # Errors
    /// `schemas-differ`; one of the logs cannot be read.
    pub(super) async fn compare_schemas(
        &self,
        cluster: ClusterId,
        catalog: &BackupCatalog,
    ) -> Result<Option<String>, ApiError> {
        let Some(log) = catalog.find_log(SCHEMAS_LOG, None, false) else { return Ok(None) };
        if self.shen.view().log(SCHEMAS_LOG).is_none() {
            return Ok(Some(format!(
                "that cluster has a schema registry; restore its log {SCHEMAS_LOG} too, before a schema is registered here"
            )));
        }
        let id = PartitionId::new(log.number.0, 0);
        let (folder, mut theirs) =
            (self.tier.bucket.cluster(cluster).partition(id), RegistryState::default());
        let manifest = self
            .load_manifest_in(&folder, catalog.manifests.get(&id).copied().unwrap_or(0))
            .await?;
        let mut scan =
            folder.scan(manifest.objects_in(&(manifest.start..manifest.end)), manifest.start);
        while let Some(batches) = scan.try_next().await? {
            batches
                .iter()
                .try_for_each(|batch| theirs.apply_batch(batch.header(), batch.bytes()))?;
        }
        self.shen.schemas().check_has_all_of(theirs).await.map(|()| None)
    }
}
