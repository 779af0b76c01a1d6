//! The partition of a shard, under one leadership of this node.

use crate::record::{OUTBOX_KEY_PREFIX, OutputsRecord, ShardRecord, TIMESTAMPS_HEADER, malformed};
use bytes::Bytes;
use futures::stream::{BoxStream, StreamExt, TryStreamExt, iter, try_unfold};
use pyralog_model::{ApiError, ErrorCode, LeaderEpoch, Offset, Remedy};
use pyralog_shen::{LedPartition, VisibleRecord};
use std::time::Duration;

/// The records of one lookup of deltas.
const DELTAS_PER_LOOKUP: usize = 256;
/// The pause after a lookup has failed, for example while the key index is being built.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(super) struct ShardLog {
    pub(super) partition: LedPartition,
}

impl ShardLog {
    /// The values of the last records with this key, newest first.
    pub(super) async fn find(&self, key: &str, records_max: usize) -> Result<Vec<Bytes>, ApiError> {
        let found = self.partition.find(key, records_max).await?;
        Ok(found.into_iter().map(|found| found.record.value.unwrap_or_default()).collect())
    }

    /// The last record with this key. `None` after a tombstone.
    pub(super) async fn last(&self, key: &str) -> Result<Option<ShardRecord>, ApiError> {
        let found = self.find(key, 1).await?;
        found
            .first()
            .filter(|value| !value.is_empty())
            .map(|value| ShardRecord::decode(value))
            .transpose()
    }

    /// Some deltas of a key before an offset, back to its last tombstone. Also returns where to continue, if
    /// there may be earlier ones.
    pub(super) async fn deltas(
        &self,
        key: &str,
        before: Option<Offset>,
    ) -> Result<(Vec<ShardRecord>, Option<Offset>), ApiError> {
        let found = loop {
            match self.partition.find_before(key, before, DELTAS_PER_LOOKUP).await {
                Err(error)
                    if error.code.remedy() == Remedy::Retry || error.code == ErrorCode::Timeout =>
                {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                found => break found?,
            }
        };
        let values = found.iter().map_while(|found| found.record.value.as_deref());
        let deltas = values.map(ShardRecord::decode).collect::<Result<Vec<_>, _>>()?;
        let next = found.last().filter(|_| deltas.len() == found.len()).map(|last| last.offset);
        Ok((deltas, next))
    }

    /// All deltas of a key, back to its last tombstone. The newest comes first.
    pub(super) fn all_deltas(&self, key: String) -> BoxStream<'_, Result<ShardRecord, ApiError>> {
        let pages = try_unfold((key, None, false), move |(key, before, is_done)| async move {
            if is_done {
                return Ok::<_, ApiError>(None);
            }
            let (page, next) = self.deltas(&key, before).await?;
            Ok(Some((iter(page).map(Ok), (key, next, next.is_none()))))
        });
        pages.try_flatten().boxed()
    }

    pub(super) fn epoch(&self) -> Result<LeaderEpoch, ApiError> {
        Ok(self.partition.watermarks()?.epoch)
    }

    /// True if the log may have lost committed records after the last record with this key.
    pub(super) async fn may_have_lost_records_after(&self, key: &str) -> Result<bool, ApiError> {
        match self.partition.find(key, 1).await?.first() {
            Some(last) => self.partition.may_have_lost_records_after(last.offset).await,
            None => Ok(false),
        }
    }

    /// Calls `each` for the `Outputs` records from `from` to the high watermark, and returns that.
    /// The offset is the first one of the batch that has the record.
    pub(super) async fn read_outputs(
        &self,
        from: Offset,
        mut each: impl FnMut(Offset, OutputsRecord),
    ) -> Result<Offset, ApiError> {
        let decode = |VisibleRecord { offset, record, .. }| {
            if !record.key.is_some_and(|key| key.starts_with(OUTBOX_KEY_PREFIX.as_bytes())) {
                return Ok(());
            }
            let ShardRecord::Outputs(mut outputs) =
                ShardRecord::decode(&record.value.unwrap_or_default())?
            else {
                return Err(malformed("a record of the outbox has another type"));
            };
            let header = record.headers.iter().find(|it| it.key == TIMESTAMPS_HEADER);
            if let Some(timestamps) = header.and_then(|it| it.value.as_deref()) {
                outputs.decode_timestamps(timestamps)?;
            }
            each(Offset(offset.0 - u64::from(record.offset_delta.unsigned_abs())), outputs);
            Ok(())
        };
        let offsets = self.partition.replay(from, decode).await?;
        if offsets.start > from {
            let message =
                format!("the outputs of the shard before offset {} are lost", offsets.start);
            return Err(ApiError::new(ErrorCode::OffsetOutOfRange, message));
        }
        Ok(offsets.end)
    }
}
