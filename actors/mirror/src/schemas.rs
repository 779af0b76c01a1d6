//! Compares the schema registry of a source with that of this cluster, if the mirror cannot copy it.

use crate::committed::CommittedBatches;
use crate::mirrors::Mirrors;
use crate::source::{
    AskRecords, OffsetKind, PARTITION_BYTES_MAX, SourceClient, SourceMetadata, source_unavailable,
};
use pyralog_model::{ApiError, SCHEMAS_LOG};
use pyralog_schemas::RegistryState;
use std::time::Duration;

impl Mirrors {
    /// # Errors
    /// `schemas-differ`; one of the logs cannot be read.
    pub(crate) async fn check_same_schemas(
        &self,
        source: &SourceClient,
        metadata: &SourceMetadata,
    ) -> Result<(), ApiError> {
        let (address, partition) = metadata.leader_of(SCHEMAS_LOG, 0)?;
        let offset = async |kind| {
            Ok::<_, ApiError>(
                source.offsets(metadata, [partition.id()], kind).await?[&partition.id()],
            )
        };
        let (mut from, end, mut theirs) = (
            offset(OffsetKind::Start).await?,
            offset(OffsetKind::StableEnd).await?,
            RegistryState::default(),
        );
        while from < end {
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
            read.batches
                .iter()
                .try_for_each(|(header, batch)| theirs.apply_batch(header, batch))?;
            from = read.offsets.end;
        }
        self.node.shen.schemas().check_has_all_of(theirs).await
    }
}
