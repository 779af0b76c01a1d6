//! Checks the ids of schemas in the keys and values of a source whose registry is not copied (invariant SCHEMA).
//!
//! That registry may be anywhere, such as in another topic or at a provider. An id that is free here is retired before
//! its value is appended. An id that may mean another schema here stops its partition.

use crate::committed::StoredBatch;
use crate::mirror::Mirror;
use crate::router::METADATA_INTERVAL;
use crate::schemas::{SourceSchemas, is_claimed, is_copied};
use crate::source::SourceMetadata;
use pyralog_model::{
    ApiError, BATCH_RECORDS_BYTES_MAX, Compression, ErrorCode, LogNumber, RecordsError,
    RegistryOwner, SCHEMAS_LOG, decode_records,
};
use pyralog_schemas::{FOREIGN_SCHEMA_IDS, RegistryState, SchemaPointer};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;

/// Binary values can look like any number of ids. Only this many of the lowest ones in an append count.
const IDS_MAX: usize = 10_000;
/// Such values must leave the registry some ids, so none from this one on is retired. The registry reaches
/// such an id only by a skip of random length, or by an import, which such a skip follows.
const RETIRED_MAX: i32 = 10 * FOREIGN_SCHEMA_IDS;
/// Larger or compressed batches are read on another thread.
const QUICK_BYTES_MAX: usize = 64 << 10;

/// An id that a record seems to name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct NamedId {
    id: i32,
    /// The log of a key with eight bytes. Numbers from 2²⁴ on look like framed keys, so only the subject of this
    /// log's keys can conflict with it.
    numeric_key_of: Option<LogNumber>,
}

/// The ids that need no further check on this node.
#[derive(Default)]
pub(crate) struct AdmittedIds {
    ids: BTreeSet<NamedId>,
    source: SourceSchemas,
}

impl Mirror {
    /// Comes before the append of these batches.
    ///
    /// # Errors
    /// `schemas-differ`; a registry or the Obelisks do not answer.
    pub(crate) async fn admit_schema_ids(
        &self,
        log: LogNumber,
        batches: &[StoredBatch],
    ) -> Result<(), ApiError> {
        let (shen, cluster) = (&self.node.shen, self.entry.source_cluster.as_str());
        if is_claimed(&self.node.directory(), cluster) {
            return Ok(());
        }
        let mut ids = ids_in(log, batches).await?;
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
            let subject = format!("{}-key", shen.view().log_by_number(log)?.name);
            let may_be_decoded = |named: &&NamedId| {
                named.numeric_key_of.is_none()
                    || own.is_in_subject(SchemaPointer::Id(named.id), &subject)
            };
            let decoded = ids.iter().filter(may_be_decoded).map(|named| named.id).collect();
            self.check_ids(decoded, Arc::clone(&own), &mut admitted.source).await?;
        }
        let retired = shen.view().known_retired_schema_id();
        let free = ids.iter().map(|named| named.id).filter(|id| !own.has_id(*id));
        // The first retired range tells the registry that there are foreign ids.
        let last = free.map(|id| if id < RETIRED_MAX { id } else { FOREIGN_SCHEMA_IDS - 1 }).max();
        if let Some(last) = last.filter(|last| *last > retired) {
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
        mut doubtful: BTreeSet<i32>,
        own: Arc<RegistryState>,
        source: &mut SourceSchemas,
    ) -> Result<(), ApiError> {
        // Another registry that writes this cluster's log `_schemas` ignores retired ids.
        let log = self.node.shen.view().log(SCHEMAS_LOG);
        let keeps_ids_free =
            log.is_none_or(|log| log.settings.registry_owner() == RegistryOwner::Pyralog);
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
                "a key or value names the schema {id}, which may be another one here than at the source, so it could be read wrongly. \
                 Mirror into a cluster without that id. If the schemas are equal or the records have none, run \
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
async fn ids_in(log: LogNumber, batches: &[StoredBatch]) -> Result<BTreeSet<NamedId>, ApiError> {
    let is_quick = batches.iter().all(|(header, _)| header.compression() == Ok(Compression::None))
        && batches.iter().map(|(_, batch)| batch.len()).sum::<usize>() <= QUICK_BYTES_MAX;
    let batches = batches.to_vec();
    let collect = move || -> Result<BTreeSet<NamedId>, RecordsError> {
        let mut ids = BTreeSet::new();
        for (header, batch) in batches.iter().filter(|(header, _)| header.records() > 0) {
            for record in decode_records(header, batch, BATCH_RECORDS_BYTES_MAX)? {
                let record = record?;
                let (key, value) = (record.key.unwrap_or_default(), record.value);
                let in_key = SchemaPointer::of_record(&key, &[]);
                let in_value =
                    value.and_then(|value| SchemaPointer::of_record(&value, &record.headers));
                for (pointer, is_numeric_key) in
                    [(in_key, key.len() == size_of::<i64>()), (in_value, false)]
                {
                    if let Some(SchemaPointer::Id(id)) = pointer
                        && ids.insert(NamedId { id, numeric_key_of: is_numeric_key.then_some(log) })
                        && ids.len() > IDS_MAX
                    {
                        ids.pop_last();
                    }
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
