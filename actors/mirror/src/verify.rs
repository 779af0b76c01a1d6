//! Compares the records of both sides, one fetch at a time.

use crate::committed::CommittedBatches;
use crate::mirror::Mirror;
use crate::mirrors::Mirrors;
use crate::partition::has_same_content;
use crate::source::{AskRecords, OffsetKind, PARTITION_BYTES_MAX, source_unavailable};
use crate::topic_settings::tombstone_ms;
use pyralog_api::{VerifyMirrorRequest, VerifyMirrorResponse};
use pyralog_directory::{LogEntry, MirroredLog};
use pyralog_model::{
    ApiError, BATCH_RECORDS_BYTES_MAX, ErrorCode, Offset, PartitionId, Record, decode_records,
};
use pyralog_shen::{RecordReader, Records, VisibleRecord};
use std::time::Duration;

const LOCAL_READ_BYTES: usize = 1 << 20;
const METADATA_AGE_MAX: Duration = Duration::from_secs(1);

/// The local records of a range, in order.
struct LocalRecords {
    records: Records,
    id: PartitionId,
    reader: RecordReader,
    end: Offset,
    peeked: Option<VisibleRecord>,
}

/// Counts the records, until two differ.
struct Comparison {
    response: VerifyMirrorResponse,
    is_topic_compacted: bool,
    is_log_compacted: bool,
}

impl Mirrors {
    /// Compares the next records of a partition that both sides can have.
    ///
    /// # Errors
    /// One side cannot be read.
    pub async fn verify(
        &self,
        name: &str,
        request: VerifyMirrorRequest,
    ) -> Result<VerifyMirrorResponse, ApiError> {
        let (mirror, directory) = (self.mirror(name)?, self.node.directory());
        let log = mirror.logs(&directory).find(|(log, _)| {
            log.name.as_str() == request.log && request.partition < log.partitions
        });
        let log = log.ok_or_else(|| {
            ApiError::new(
                ErrorCode::PartitionNotFound,
                format!(
                    "mirror '{name}' has no partition {} of {:?}",
                    request.partition, request.log
                ),
            )
        })?;
        mirror.verify(log, &request).await
    }
}

impl Mirror {
    async fn verify(
        &self,
        (log, mirrored): (&LogEntry, &MirroredLog),
        request: &VerifyMirrorRequest,
    ) -> Result<VerifyMirrorResponse, ApiError> {
        let (id, records) = (
            PartitionId::new(log.number.0, request.partition),
            self.node.shen.for_all_nodes().for_scans().records().clone(),
        );
        let local = records.offsets(&[id]).await.remove(0)?;
        let metadata = self.metadata(METADATA_AGE_MAX).await?;
        let (address, partition) = metadata.leader_of(&request.log, request.partition)?;
        let offset = async |kind| {
            Ok::<_, ApiError>(
                self.source.offsets(&metadata, [partition.id()], kind).await?[&partition.id()],
            )
        };
        let wanted = Offset(request.from).max(offset(OffsetKind::Start).await?);
        let from = wanted.max(local.log_start);
        let source_end = offset(OffsetKind::StableEnd).await?;
        let until = request.until.map_or(local.high, Offset).min(local.high).min(source_end);
        let mut comparison = Comparison {
            response: VerifyMirrorResponse {
                next: until.0,
                until: until.0,
                removed: from.min(source_end).0.saturating_sub(wanted.0),
                ..Default::default()
            },
            is_topic_compacted: tombstone_ms(&mirrored.settings).is_some(),
            is_log_compacted: log.settings.cleanup.policy.compacts(),
        };
        if !metadata.topic(&request.log)?.may_have_id(mirrored.topic_id) {
            comparison.response.difference =
                Some("the topic was deleted and created again".to_owned());
        } else if from < until {
            let _memory = self.node.reserve(2 * PARTITION_BYTES_MAX).await;
            let ask = AskRecords {
                partitions: &[(partition.clone(), from)],
                bytes_max: PARTITION_BYTES_MAX,
                wait: Duration::from_millis(500),
            };
            let mut fetched = self.source.call(address, &ask).await?;
            let read =
                CommittedBatches::read(&partition.take_answer(&mut fetched.partitions)?, from)?;
            if read.offsets.is_empty() {
                return Err(source_unavailable(format!(
                    "the source has returned nothing at offset {from}"
                )));
            }
            let (reader, end) =
                (records.reader(id, from, LOCAL_READ_BYTES).await?, read.offsets.end.min(until));
            comparison.response.next = end.0;
            comparison
                .compare(read, LocalRecords { records, id, reader, end, peeked: None })
                .await?;
        }
        let response = &mut comparison.response;
        if response.next >= response.until
            && mirrored.stage.is_read_only()
            && local.high > source_end
        {
            response.difference.get_or_insert(format!(
                "the source ends at offset {source_end}, and the log at {}",
                local.high
            ));
        }
        if response.next >= response.until && mirrored.stage.is_read_only() {
            response.not_copied = source_end.0.saturating_sub(local.high.0);
            if request.partition + 1 == log.partitions {
                let added = self.offsets_of_added_partitions(log).await?;
                response.not_copied = response.not_copied.saturating_add(added);
            }
        }
        Ok(comparison.response)
    }

    /// Counts the offsets in the partitions that only the source has.
    async fn offsets_of_added_partitions(&self, log: &LogEntry) -> Result<u64, ApiError> {
        let metadata = self.metadata(Duration::ZERO).await?;
        let added = log.partitions..metadata.topic(log.name.as_str())?.partitions();
        let ids = Vec::from_iter(added.map(|number| (log.name.to_string(), number)));
        let starts = self.source.offsets(&metadata, ids.clone(), OffsetKind::Start).await?;
        let ends = self.source.offsets(&metadata, ids, OffsetKind::StableEnd).await?;
        let lengths =
            starts.values().zip(ends.values()).map(|(start, end)| end.0.saturating_sub(start.0));
        Ok(lengths.fold(0, u64::saturating_add))
    }
}

impl Comparison {
    async fn compare(
        &mut self,
        source: CommittedBatches,
        mut local: LocalRecords,
    ) -> Result<(), ApiError> {
        let corrupt = |error: pyralog_model::RecordsError| {
            ApiError::new(ErrorCode::RecordCorrupt, error.to_string())
        };
        for (header, batch) in &source.batches {
            for record in decode_records(header, batch, BATCH_RECORDS_BYTES_MAX).map_err(corrupt)? {
                let record = record.map_err(corrupt)?;
                let offset = Offset(header.base_offset as u64).plus(record.offset_delta as u64);
                if offset >= local.end {
                    break;
                }
                while let Some(earlier) = local.next_before(offset).await? {
                    self.count(earlier.offset, Some(&earlier.record), None);
                }
                let ours = local.next_before(offset.plus(1)).await?;
                self.count(offset, ours.as_ref().map(|it| &it.record), Some(&record));
            }
            tokio::task::consume_budget().await;
        }
        while let Some(later) = local.next_before(local.end).await? {
            self.count(later.offset, Some(&later.record), None);
        }
        Ok(())
    }

    fn count(&mut self, offset: Offset, ours: Option<&Record>, theirs: Option<&Record>) {
        let cause = match (ours, theirs) {
            (Some(ours), Some(theirs)) if has_same_content(ours, theirs) => {
                return self.response.equal += 1;
            }
            (Some(_), Some(_)) => "the two sides have different records",
            (Some(_), None) if self.is_topic_compacted => return self.response.compacted += 1,
            (Some(_), None) => "only the log has a record",
            (None, _) if self.is_log_compacted => return self.response.compacted += 1,
            (None, _) => "only the source has a record",
        };
        self.response.difference.get_or_insert_with(|| format!("{cause} at offset {offset}"));
    }
}

impl LocalRecords {
    /// The next record, if it lies before this offset.
    async fn next_before(&mut self, offset: Offset) -> Result<Option<VisibleRecord>, ApiError> {
        while self.peeked.is_none() {
            self.peeked = self.reader.next_record()?;
            let position = self.reader.position();
            if self.peeked.is_none() && position >= self.end {
                break;
            } else if self.peeked.is_none() {
                self.reader = self.records.reader(self.id, position, LOCAL_READ_BYTES).await?;
                if self.reader.next_header().is_none() && self.reader.position() <= position {
                    break;
                }
            }
        }
        Ok(self.peeked.take_if(|record| record.offset < offset))
    }
}
