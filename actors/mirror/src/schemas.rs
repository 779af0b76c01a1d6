//! Compares the schema registry of a source with that of this cluster, if the mirror cannot copy it.

use crate::committed::CommittedBatches;
use crate::source::{
    AskRecords, OffsetKind, PARTITION_BYTES_MAX, SourceClient, SourceMetadata, source_unavailable,
};
use pyralog_directory::MirrorEntry;
use pyralog_model::{ApiError, LogName, Offset, SCHEMAS_LOG};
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
    entry: &MirrorEntry,
    log: &LogName,
) -> Result<(), ApiError> {
    if log.as_str() != SCHEMAS_LOG || entry.accepts_other_schemas {
        return Ok(());
    }
    shen.view().check_no_retired_schema_ids().await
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
        entry: &MirrorEntry,
        source: &SourceClient,
        metadata: &SourceMetadata,
    ) -> Result<(), ApiError> {
        let directory = shen.view().directory();
        let is_copied = shen.view().log(SCHEMAS_LOG).is_none_or(|log| {
            directory.mirrors().logs.get(&log.name).is_some_and(|it| {
                directory
                    .mirrors()
                    .mirrors
                    .get(&it.mirror)
                    .is_some_and(|it| it.source_cluster == metadata.cluster)
            })
        });
        if entry.accepts_other_schemas || is_copied || !metadata.topics.contains_key(SCHEMAS_LOG) {
            *self = SourceSchemas::default();
            return Ok(());
        }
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
        let compared = Some((self.next, shen.schemas().known().state().bytes()));
        if self.agreed != compared {
            shen.schemas().check_has_all_of(Arc::clone(&self.state)).await?;
            self.agreed = compared;
        }
        Ok(())
    }
}
