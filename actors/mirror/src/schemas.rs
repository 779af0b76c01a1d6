//! Compares the schema registry of a source with that of this cluster, if the mirror cannot copy it.

use crate::committed::CommittedBatches;
use crate::source::{
    AskRecords, OffsetKind, PARTITION_BYTES_MAX, SourceClient, SourceMetadata, source_unavailable,
};
use pyralog_directory::{Directory, MirrorEntry, MirrorState};
use pyralog_model::{ApiError, ErrorCode, LogName, Offset, SCHEMAS_LOG};
use pyralog_schemas::RegistryState;
use pyralog_shen::Shen;
use std::sync::Arc;
use std::time::Duration;

/// Comes before a mirror takes the name of a log.
///
/// # Errors
/// `schemas-differ`, `obelisk-away`.
pub(crate) async fn check_may_copy(
    shen: &Shen,
    accepts_other_schemas: bool,
    log: &LogName,
) -> Result<(), ApiError> {
    if log.as_str() != SCHEMAS_LOG || accepts_other_schemas {
        return Ok(());
    }
    shen.view().check_no_retired_schema_ids().await
}

/// Comes before the log `_schemas` is copied again. The values of other logs keep their ids.
///
/// # Errors
/// `schemas-differ`; one of the logs cannot be read.
pub(crate) async fn check_may_replace(
    shen: &Shen,
    source: &SourceClient,
    metadata: &SourceMetadata,
) -> Result<(), ApiError> {
    let cause = if shen.view().log(SCHEMAS_LOG).is_some() {
        let own = shen.schemas().current().await?;
        let theirs = SourceSchemas::default().read(source, metadata).await?;
        let conflict = pyralog_shen::schema_conflict(theirs, own).await?;
        conflict.map(|what| format!("{what} is missing or different at the source"))
    } else {
        let has_retired = shen.view().last_retired_schema_id().await? > 0;
        has_retired.then(|| "values may have the ids of the deleted log _schemas".to_owned())
    };
    cause.map_or(Ok(()), |cause| {
        let message = format!(
            "{cause}, so the values in this cluster could be read with wrong schemas. \
             Add --accept-data-loss to replace the log {SCHEMAS_LOG} anyway"
        );
        Err(ApiError::new(ErrorCode::SchemasDiffer, message))
    })
}

/// The source's log `_schemas`, as far as it is read.
#[derive(Default)]
pub(crate) struct SourceSchemas {
    topic_id: [u8; 16],
    next: Offset,
    state: Arc<RegistryState>,
    /// The end of the source's log and the size of the own registry when they last agreed.
    agreed: Option<(Offset, usize)>,
}

impl SourceSchemas {
    /// # Errors
    /// `schemas-differ`; one of the logs cannot be read.
    pub(crate) async fn compare(
        &mut self,
        shen: &Shen,
        accepts_other_schemas: bool,
        source: &SourceClient,
        metadata: &SourceMetadata,
    ) -> Result<(), ApiError> {
        let is_copied = is_copied(&shen.view().directory(), &metadata.cluster);
        if accepts_other_schemas || is_copied || !metadata.topics.contains_key(SCHEMAS_LOG) {
            *self = SourceSchemas::default();
            return Ok(());
        }
        self.read(source, metadata).await?;
        let compared = Some((self.next, shen.schemas().known().state().bytes()));
        if self.agreed != compared {
            shen.schemas().check_has_all_of(Arc::clone(&self.state)).await?;
            self.agreed = compared;
        }
        Ok(())
    }

    /// Reads to the end of the log, and returns its schemas.
    pub(crate) async fn read(
        &mut self,
        source: &SourceClient,
        metadata: &SourceMetadata,
    ) -> Result<Arc<RegistryState>, ApiError> {
        let (address, partition) = metadata.leader_of(SCHEMAS_LOG, 0)?;
        let offset = async |kind| {
            Ok::<_, ApiError>(
                source.offsets(metadata, [partition.id()], kind).await?[&partition.id()],
            )
        };
        let (start, end) = (offset(OffsetKind::Start).await?, offset(OffsetKind::StableEnd).await?);
        if end < self.next || partition.topic_id != self.topic_id {
            *self = SourceSchemas { topic_id: partition.topic_id, ..SourceSchemas::default() };
        }
        self.next = self.next.max(start);
        while self.next < end {
            let from = self.next;
            let partitions = [(partition.clone(), from)];
            let request = AskRecords {
                partitions: &partitions,
                bytes_max: PARTITION_BYTES_MAX,
                wait: Duration::from_millis(500),
            };
            let read = CommittedBatches::read(
                &partition.take_answer(&mut source.call(address, &request).await?.partitions)?,
                from,
            )?;
            if read.offsets.is_empty() {
                return Err(source_unavailable(format!(
                    "the source has returned nothing at offset {from} of {SCHEMAS_LOG}"
                )));
            }
            let theirs = Arc::make_mut(&mut self.state);
            read.batches
                .iter()
                .try_for_each(|(header, batch)| theirs.apply_batch(header, batch))?;
            self.next = read.offsets.end;
        }
        Ok(Arc::clone(&self.state))
    }
}

/// True if a mirror copies the log `_schemas` of this cluster, or can create it.
pub(crate) fn is_copied(directory: &Directory, cluster: &str) -> bool {
    let name: LogName = SCHEMAS_LOG.parse().expect("it is a valid name");
    is_claimed(directory, cluster)
        || !directory.mirrors().logs.contains_key(&name) && directory.log(&name).is_none()
}

/// True if the name `_schemas` belongs to a mirror of this cluster.
pub(crate) fn is_claimed(directory: &Directory, cluster: &str) -> bool {
    let table = directory.mirrors();
    let is_its_mirror = |entry: &MirrorEntry| {
        entry.source_cluster == cluster && entry.state != MirrorState::Deleted
    };
    table.logs.get(SCHEMAS_LOG).is_some_and(|log| {
        log.stage.is_read_only() && table.mirrors.get(&log.mirror).is_some_and(is_its_mirror)
    })
}
