//! Compares the schema registry in another cluster's backup with that of this cluster, before one of its logs is restored.

use crate::backups::Backups;
use futures::TryStreamExt;
use pyralog_model::{ApiError, ClusterId, PartitionId, SCHEMAS_LOG};
use pyralog_schemas::RegistryState;
use pyralog_shen::last_retired_schema_id_in;
use pyralog_tier::BackupCatalog;

impl Backups {
    /// If this cluster has no registry yet, it retires their ids, and returns a warning.
    ///
    /// # Errors
    /// `schemas-differ`; one of the logs cannot be read. Neither is an error if the user accepts other schemas.
    pub(super) async fn compare_schemas(
        &self,
        cluster: ClusterId,
        catalog: &BackupCatalog,
        accepts_other_schemas: bool,
    ) -> Result<Option<String>, ApiError> {
        let (view, mut theirs) = (self.shen.view(), RegistryState::default());
        let has_own = view.log(SCHEMAS_LOG).is_some();
        if has_own && accepts_other_schemas {
            return Ok(None);
        }
        theirs.mark_skipped(last_retired_schema_id_in(&catalog.counters));
        let has_log = match self.read_schemas(cluster, catalog, &mut theirs).await {
            Err(_) if accepts_other_schemas => true,
            read => read?,
        };
        if has_own && theirs.last_id() > 0 {
            self.shen.schemas().check_has_all_of(theirs.into()).await?;
        } else if !has_own {
            view.retire_schema_ids(theirs.last_id().max(has_log.into())).await?;
        }
        Ok((has_log && !has_own).then(|| format!(
            "that cluster has a schema registry; to read its values, restore its log {SCHEMAS_LOG} too, with --accept-other-schemas, before a schema is registered here"
        )))
    }

    /// Returns false if the backup has no log `_schemas`.
    async fn read_schemas(
        &self,
        cluster: ClusterId,
        catalog: &BackupCatalog,
        state: &mut RegistryState,
    ) -> Result<bool, ApiError> {
        let Some(log) = catalog.find_log(SCHEMAS_LOG, None, false) else { return Ok(false) };
        let id = PartitionId::new(log.number.0, 0);
        let folder = self.tier.bucket.cluster(cluster).partition(id);
        let manifest = self
            .load_manifest_in(&folder, catalog.manifests.get(&id).copied().unwrap_or(0))
            .await?;
        let mut scan =
            folder.scan(manifest.objects_in(&(manifest.start..manifest.end)), manifest.start);
        while let Some(batches) = scan.try_next().await? {
            batches
                .iter()
                .try_for_each(|batch| state.apply_batch(batch.header(), batch.bytes()))?;
        }
        Ok(true)
    }
}
