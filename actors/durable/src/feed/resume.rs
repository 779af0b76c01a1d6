//! Finds the offset at which a feed continues. That is its stored position, unless the partition has
//! lost records and has given their offsets to new ones.

use super::READ_BYTES;
use pyralog_model::{ApiError, ErrorCode, LeaderEpoch, Offset, PartitionId};
use pyralog_shen::{RecordReader, Records, is_epoch_gap, last_epoch_before_gap};

/// The reader for a feed that has processed all records before `from`. `epoch` is the epoch of the
/// partition at its last read, if it is known. After a loss the reader begins earlier: a loss begins a
/// new epoch, and the feed has seen no record of that epoch.
pub(super) async fn resume(
    records: &Records,
    partition: PartitionId,
    from: Offset,
    epoch: Option<LeaderEpoch>,
) -> Result<RecordReader, ApiError> {
    let error = match (records.reader_of_remaining(partition, from, READ_BYTES).await, epoch) {
        (Ok(reader), Some(epoch)) if epoch < reader.watermarks().epoch => {
            return Ok(after_loss(records, partition, from, epoch).await?.unwrap_or(reader));
        }
        (Err(error), _) if error.code == ErrorCode::OffsetOutOfRange => error,
        (opened, _) => return opened,
    };
    let offsets = records.offsets(&[partition]).await.remove(0)?;
    let previous = offsets.epoch.0.checked_sub(1).filter(|_| offsets.high < from);
    let Some(previous) = previous.map(LeaderEpoch) else { return Err(error) };
    let last_seen = epoch.map_or(previous, |epoch| epoch.min(previous));
    let Some((_, start)) = records.epoch_end(partition, last_seen).await? else {
        return Err(error);
    };
    records.reader_of_remaining(partition, start, READ_BYTES).await
}

/// A reader at the first record after `epoch`, if that lies before `from`.
async fn after_loss(
    records: &Records,
    partition: PartitionId,
    from: Offset,
    epoch: LeaderEpoch,
) -> Result<Option<RecordReader>, ApiError> {
    let end = records.epoch_end(partition, epoch).await?.filter(|(_, end)| *end < from);
    let Some((_, end)) = end else { return Ok(None) };
    // A new leader may report too early an end. Only a later record proves the loss.
    let reader = records.reader_of_remaining(partition, end, READ_BYTES).await?;
    match reader.next_header() {
        Some(first) if first.base_offset.unsigned_abs() >= from.0 => Ok(None),
        Some(first) if i64::from(first.leader_epoch) > i64::from(epoch.0) => Ok(Some(reader)),
        _ => Err(ApiError::unavailable("the partition")),
    }
}

/// Where a read lies among the losses of its partition.
pub(super) struct ReadHistory {
    /// It begins with the first record after a loss. The feed may have made calls for lost records at these offsets.
    pub(super) follows_loss: bool,
    /// The records from this offset on follow a further loss, so they need a read of their own.
    pub(super) end: Option<Offset>,
    /// No record before the end of the read has a later epoch.
    pub(super) epoch: Option<LeaderEpoch>,
}

/// `stored` is the epoch that the feed has stored with its position.
pub(super) async fn history_of(
    records: &Records,
    partition: PartitionId,
    reader: &RecordReader,
    stored: Option<LeaderEpoch>,
) -> Result<ReadHistory, ApiError> {
    let (seen, current) = (stored.unwrap_or_default(), reader.watermarks().epoch);
    let mut history = ReadHistory { follows_loss: false, end: None, epoch: Some(current) };
    if !is_epoch_gap(seen, current) {
        return Ok(history);
    }
    let Some(first) = reader.next_header() else {
        return Ok(ReadHistory { epoch: stored, ..history });
    };
    let first = u32::try_from(first.leader_epoch).map_or(seen, LeaderEpoch).max(seen);
    history.follows_loss = is_epoch_gap(seen, first);
    if is_epoch_gap(first, current) {
        let found = records.epoch_end(partition, last_epoch_before_gap(first)).await?;
        // A new leader may report too early an end.
        let found = found.filter(|(_, end)| *end > reader.position());
        let (last, end) = found.ok_or_else(|| ApiError::unavailable("the partition"))?;
        (history.end, history.epoch) = (Some(end), Some(last.max(first)));
    }
    Ok(history)
}
