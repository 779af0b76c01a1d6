//! Checks the ids of schemas in the values of a source whose registry is not copied (invariant SCHEMA).
//!
//! That registry may be anywhere, such as in another topic or at a provider. An id that is free here is retired before
//! its value is appended. An id that may mean another schema here stops its partition.

use crate::committed::StoredBatch;
use crate::mirror::Mirror;
use crate::router::METADATA_INTERVAL;
use crate::schemas::{SourceSchemas, is_claimed, is_copied};
use crate::source::SourceMetadata;
use pyralog_model::{
    ApiError, BatchValues, Compression, ErrorCode, RecordsError, RegistryOwner, SCHEMAS_LOG,
};
use pyralog_schemas::{FOREIGN_SCHEMA_IDS, RegistryState, SchemaPointer};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;

/// Binary values can look like any number of ids. Only this many of the lowest ones in an append count.
const IDS_MAX: usize = 10_000;
/// Such values must leave the registry some ids, so none from this one on is retired.
const RETIRED_MAX: i32 = 10 * FOREIGN_SCHEMA_IDS;
/// Larger or compressed batches are read on another thread.
const QUICK_BYTES_MAX: usize = 64 << 10;

/// The ids that need no further check on this node.
#[derive(Default)]
pub(crate) struct AdmittedIds {
    ids: BTreeSet<i32>,
    source: SourceSchemas,
}

impl Mirror {
    /// Comes before the append of these batches.
    ///
    /// # Errors
    /// `schemas-differ`; a registry or the Obelisks do not answer.
    pub(crate) async fn admit_schema_ids(&self, batches: &[StoredBatch]) -> Result<(), ApiError> {
        let (shen, cluster) = (&self.node.shen, self.entry.source_cluster.as_str());
        if is_claimed(&self.node.directory(), cluster) {
            return Ok(());
        }
        let mut ids = ids_in(batches).await?;
        if ids.is_empty() {
            return Ok(());
        }
        let admitted = &mut *self.admitted_ids.lock().await;
        ids.retain(|id| !admitted.ids.contains(id));
        if ids.is_empty() {
            return Ok(());
        }
        shen.schemas().catch_up().await?;
        let own = shen.schemas().known().state();
        if is_claimed(&self.node.directory(), cluster) {
            return Ok(());
        } else if !self.accepts_other_schemas() {
            self.check_ids(&ids, Arc::clone(&own), &mut admitted.source).await?;
        }
        let retired = shen.view().known_retired_schema_id();
        if let Some(&last) =
            ids.range(..RETIRED_MAX).rfind(|id| **id > retired && !own.has_id(**id))
        {
            // Retired ids would prevent the copy of a registry that the source has just created.
            if retired == 0
                && is_copied(&self.node.directory(), cluster)
                && self.metadata_with_registry().await?.is_some()
            {
                return Ok(());
            }
            let range_end = (last / FOREIGN_SCHEMA_IDS + 1) * FOREIGN_SCHEMA_IDS;
            shen.view().retire_schema_ids(range_end).await?;
        }
        if admitted.ids.len() > IDS_MAX {
            admitted.ids.clear();
        }
        admitted.ids.extend(ids);
        Ok(())
    }

    async fn check_ids(
        &self,
        ids: &BTreeSet<i32>,
        own: Arc<RegistryState>,
        source: &mut SourceSchemas,
    ) -> Result<(), ApiError> {
        // Another registry that writes this cluster's log `_schemas` ignores retired ids.
        let log = self.node.shen.view().log(SCHEMAS_LOG);
        let keeps_ids_free =
            log.is_none_or(|log| log.settings.registry_owner() == RegistryOwner::Pyralog);
        let mut doubtful = ids.clone();
        doubtful.retain(|id| own.has_id(*id) || !keeps_ids_free);
        if doubtful.is_empty() {
            return Ok(());
        }
        let theirs = match self.metadata_with_registry().await? {
            Some(metadata) => Some(source.read(&self.source, &metadata).await?),
            None => None,
        };
        let is_safe = move |id: i32| match &theirs {
            Some(theirs) if theirs.has_id(id) => own.agrees_with(theirs, id),
            // Neither registry has the id, so the value only looks like one with a schema.
            Some(_) if !own.has_id(id) => true,
            _ => own.is_imported(id),
        };
        let conflict = spawn_blocking(move || doubtful.into_iter().find(|id| !is_safe(*id))).await;
        conflict.map_err(|_| ApiError::unavailable("the node"))?.map_or(Ok(()), |id| {
            let message = format!(
                "a value names the schema {id}, which may be another one here than at the source, so it could be read wrongly. \
                 Mirror into a cluster without that id. If the schemas are equal or the values have none, run \
                 `pyralog mirror resume --accept-other-schemas`"
            );
            Err(ApiError::new(ErrorCode::SchemasDiffer, message))
        })
    }

    /// `None` if the source has no topic `_schemas` now.
    async fn metadata_with_registry(&self) -> Result<Option<Arc<SourceMetadata>>, ApiError> {
        for age_max in [METADATA_INTERVAL, Duration::ZERO] {
            let metadata = self.metadata(age_max).await?;
            if metadata.topics.contains_key(SCHEMAS_LOG) {
                return Ok(Some(metadata));
            }
        }
        Ok(None)
    }
}

/// A GUID names its schema by its content, so it needs no check.
async fn ids_in(batches: &[StoredBatch]) -> Result<BTreeSet<i32>, ApiError> {
    let is_quick = batches.iter().all(|(header, _)| header.compression() == Ok(Compression::None))
        && batches.iter().map(|(_, batch)| batch.len()).sum::<usize>() <= QUICK_BYTES_MAX;
    let batches = batches.to_vec();
    let collect = move || -> Result<BTreeSet<i32>, RecordsError> {
        let mut ids = BTreeSet::new();
        for (header, batch) in batches.iter().filter(|(header, _)| header.records() > 0) {
            let values = BatchValues::of(header, batch)?;
            for record in values.with_header(SchemaPointer::HEADER) {
                if let (Some(value), in_header) = record?
                    && let Some(SchemaPointer::Id(id)) =
                        SchemaPointer::of_value_in_log(value, in_header, None)
                    && ids.insert(id)
                    && ids.len() > IDS_MAX
                {
                    ids.pop_last();
                }
            }
        }
        Ok(ids)
    };
    let ids = match is_quick {
        true => collect(),
        false => spawn_blocking(collect).await.map_err(|_| ApiError::unavailable("the node"))?,
    };
    ids.map_err(|error| ApiError::new(ErrorCode::RecordCorrupt, error.to_string()))
}
