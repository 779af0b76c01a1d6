//! Compares the schema registry in another cluster's backup with that of this cluster, before one of its logs is restored.

use crate::backups::Backups;
use futures::TryStreamExt;
use pyralog_model::{ApiError, ClusterId, PartitionId, SCHEMAS_LOG};
use pyralog_schemas::RegistryState;
use pyralog_tier::BackupCatalog;

impl Backups {
    /// If this cluster has no registry yet, it retires their ids, and returns a warning.
    ///
    /// # Errors
    /// `schemas-differ`; one of the logs cannot be read.
    pub(super) async fn compare_schemas(
        &self,
        cluster: ClusterId,
        catalog: &BackupCatalog,
    ) -> Result<Option<String>, ApiError> {
        let Some(log) = catalog.find_log(SCHEMAS_LOG, None, false) else { return Ok(None) };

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
        if self.shen.view().log(SCHEMAS_LOG).is_none() {
            self.shen.view().retire_schema_ids(theirs.last_id()).await?;
            return Ok(Some(format!(
                "that cluster has a schema registry; to read its values, restore its log {SCHEMAS_LOG} too, with --accept-other-schemas, before a schema is registered here"
            )));
        }
        self.shen.schemas().check_has_all_of(theirs.into()).await.map(|()| None)
    }
}
