//! The partition of a shard, under one leadership of this node.

use crate::actors::DurableNode;
use crate::record::{OUTBOX_KEY_PREFIX, OutputsRecord, ShardRecord, TIMESTAMPS_HEADER, malformed};
use bytes::Bytes;
use pyralog_model::{
    ApiError, BATCH_RECORDS_BYTES_MAX, BatchHeader, ErrorCode, Offset, PartitionId, decode_records,
};
use pyralog_shen::{FindKey, FoundRecord, Leadership, LogMetadata, Shen};
use std::sync::Arc;
use std::time::Duration;

/// The bytes of one read.
pub(super) const READ_BYTES: usize = 1 << 20;
/// The time limit of a lookup while the key index is being built.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(super) struct ShardLog {
    shen: Shen,
    metadata: Arc<LogMetadata>,
    id: PartitionId,
    pub(super) leadership: Leadership,
}

#[derive(Debug)]
pub(super) enum ShardAppendError {
    /// Nothing was stored.
    Refused(ApiError),
    /// The batch may be stored.
    Unknown(ApiError),
}

impl ShardLog {
    pub(super) async fn wait_until_led(node: &DurableNode, shard: u32) -> ShardLog {
        let (metadata, leadership) = node.wait_until_led(shard).await;
        let id = PartitionId::new(metadata.number.0, shard);
        ShardLog { shen: node.shen.for_cluster(), metadata, id, leadership }
    }

    /// Appends a batch. Returns its offsets when it is committed and lookups find it.
    pub(super) async fn append(&self, batch: Bytes) -> Result<(Offset, Offset), ShardAppendError> {
        use ShardAppendError::{Refused, Unknown};
        let header = BatchHeader::parse(&batch).expect("the builder made the batch");
        let mut high_watermark = self.shen.records().watch(self.id).map_err(Refused)?;
        let pending =
            self.shen.records().append_under(&self.leadership, vec![(header, batch)]).await;
        let appended = pending.map_err(Refused)?.await.map_err(|error| match error.code {
            ErrorCode::Overloaded | ErrorCode::DiskFull | ErrorCode::RecordTooLarge => {
                Refused(error)
            }
            _ => Unknown(error),
        })?;
        let end = appended.base_offset.plus(header.records());
        let is_visible = high_watermark.wait_for(|high| *high >= end).await.is_ok();
        match is_visible {
            true => Ok((appended.base_offset, end)),
            false => Err(Unknown(ApiError::unavailable("the partition of the shard"))),
        }
    }

    /// Confirms that no other node has committed anything that this one lacks.
    pub(super) async fn confirm(&self) -> Result<(), ApiError> {
        self.shen.records().confirm(&self.leadership).await
    }

    /// The values of the last records with this key, newest first.
    pub(super) async fn find(&self, key: &str, records_max: usize) -> Result<Vec<Bytes>, ApiError> {
        let found = self.find_records(key, records_max).await?;
        Ok(found.into_iter().map(|found| found.record.value.unwrap_or_default()).collect())
    }

    /// True if the log may have lost committed records after the last record with this key.
    pub(super) async fn may_have_lost_records_after(&self, key: &str) -> Result<bool, ApiError> {
        match self.find_records(key, 1).await?.first() {
            Some(last) => {
                self.shen.records().may_have_lost_records_after(self.id, last.offset).await
            }
            None => Ok(false),
        }
    }

    async fn find_records(
        &self,
        key: &str,
        records_max: usize,
    ) -> Result<Vec<FoundRecord>, ApiError> {
        let find = FindKey {
            key: Bytes::copy_from_slice(key.as_bytes()),
            partition: Some(self.id.partition.0),
            before: None,
            records_max,
            timeout: LOOKUP_TIMEOUT,
        };
        self.shen.records().find_key(&self.metadata, &find).await
    }

    /// Calls `each` for the `Outputs` records from `from` to the high watermark, and returns that.
    pub(super) async fn read_outputs(
        &self,
        mut from: Offset,
        mut each: impl FnMut(Offset, OutputsRecord),
    ) -> Result<Offset, ApiError> {
        let end = self.shen.records().watermarks(self.id)?.high;
        while from < end {
            let batches = self.shen.records().read(self.id, from, READ_BYTES).await?.batches;
            if batches.is_empty() {
                return Err(ApiError::unavailable("the partition of the shard"));
            }
            for batch in batches {
                let header = BatchHeader::parse(&batch).map_err(malformed)?;
                let base = Offset(header.base_offset as u64);
                let records = decode_records(&header, &batch, BATCH_RECORDS_BYTES_MAX);
                for record in records.map_err(malformed)? {
                    let record = record.map_err(malformed)?;
                    if !record.key.is_some_and(|key| key.starts_with(OUTBOX_KEY_PREFIX.as_bytes()))
                    {
                        continue;
                    }
                    match ShardRecord::decode(&record.value.unwrap_or_default())? {
                        ShardRecord::Outputs(mut outputs) => {
                            let header =
                                record.headers.iter().find(|it| it.key == TIMESTAMPS_HEADER);
                            if let Some(timestamps) = header.and_then(|it| it.value.as_deref()) {
                                outputs.decode_timestamps(timestamps)?;
                            }
                            each(base, outputs);
                        }
                        _ => return Err(malformed("a record of the outbox has another type")),
                    }
                }
                from = base.plus(header.offset_count());
            }
        }
        Ok(from)
    }
}
