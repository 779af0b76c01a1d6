//! The records that a partition had at a restore point.

use super::PartitionRestore;
use futures::TryStreamExt;
use pyralog_bucket::PartitionFolder;
use pyralog_model::{ApiError, ErrorCode};
use pyralog_tier::{
    BuiltObject, LogPointPartition, ObjectBuilder, ObjectEntry, PointPartition, TierManifest,
};

impl PartitionRestore<'_> {
    pub(super) async fn manifest_at(
        &self,
        source: &PartitionFolder,
        saved: &LogPointPartition,
    ) -> Result<TierManifest, ApiError> {
        let point = &saved.point;
        let named = match point.manifest {
            0 => TierManifest::default(),
            number => source.manifests().load(number).await?,
        };
        let named_end = named.end;
        let mut manifest = saved.limit(named).ok_or_else(|| {
            let message = format!(
                "its backup ends at offset {named_end}, but the restore point needs {}",
                point.end
            );
            ApiError::new(ErrorCode::StorageCorrupt, message)
        })?;
        if manifest.end < named_end {
            self.correct_last_epoch(source, &mut manifest).await?;
        }
        Ok(manifest)
    }

    /// Writes a copy of an object in which the transactions that had not committed have no records.
    pub(super) async fn copy_without_uncommitted(
        &self,
        source: &PartitionFolder,
        object: &ObjectEntry,
        point: &PointPartition,
    ) -> Result<ObjectEntry, ApiError> {
        let backups = self.backups;
        let _memory = backups.upload_memory.acquire_many(backups.options.object_bytes as u32).await;
        let mut builder = ObjectBuilder::new(backups.options.block_bytes);
        let mut scan = source.scan(std::slice::from_ref(object), object.offsets.start);
        while let Some(mut batches) = scan.try_next().await? {
            for batch in batches.iter_mut().filter(|batch| point.hides(batch.header())) {
                *batch = batch.emptied()?;
            }
            builder = backups.push_all(builder, batches).await;
        }
        let built = builder.finish(1, object.name.random, *object.uploaded_ms.end());
        let BuiltObject { entry, chunks, .. } = built.expect("the object has a batch");
        backups.folder().partition(self.id).put(entry.name, chunks).await?;
        Ok(ObjectEntry { offsets: object.offsets.clone(), ..entry })
    }
}
