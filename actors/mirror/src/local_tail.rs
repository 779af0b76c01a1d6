//! Reads the end of a local partition, which is the only position of its mirror.

use crate::partition::LocalTail;
use pyralog_model::{
    ApiError, BATCH_RECORDS_BYTES_MAX, BatchHeader, ErrorCode, Offset, PartitionId, decode_records,
};
use pyralog_shen::Records;
use std::time::Duration;
use tokio::time::timeout;

/// The search for the last record passes at most this many empty batches.
const EMPTY_BATCHES_MAX: usize = 16;
/// The end of a tiered log may be in the bucket.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// False also if the end cannot be read now.
pub(crate) async fn ends_with_client_records(
    records: &Records,
    id: PartitionId,
    end: Offset,
) -> bool {
    read_tail(records, id, end).await.is_err_and(|error| error.code == ErrorCode::LogExists)
}

/// # Errors
/// `log-exists` if a client has written the last records.
pub(crate) async fn read_tail(
    records: &Records,
    id: PartitionId,
    end: Offset,
) -> Result<LocalTail, ApiError> {
    let tail = timeout(READ_TIMEOUT, search(records, id, end)).await;
    tail.map_err(|_| {
        ApiError::new(ErrorCode::Timeout, "the end of the log cannot be read in time")
    })?
}

async fn search(records: &Records, id: PartitionId, end: Offset) -> Result<LocalTail, ApiError> {
    let (mut tail, mut before) = (LocalTail { end, ..LocalTail::default() }, end);
    let start = records.watermarks(id)?.log_start;
    for _ in 0..EMPTY_BATCHES_MAX {
        let Some(last) = before.0.checked_sub(1).filter(|last| *last >= start.0) else { break };
        let Some(batch) = records.read(id, Offset(last), 1).await?.batches.into_iter().next()
        else {
            break;
        };
        let header = BatchHeader::parse(&batch).map_err(corrupt)?;
        let base = Offset(header.base_offset as u64);
        if base >= before {
            // Compaction has removed the batch.
            break;
        } else if before == end {
            tail.source_epoch = header.source_epoch();
        }
        if header.records() > 0 && !header.is_mirrored() {
            let message = "the log has records of clients, so it was promoted; if this lasts, run \
                           `pyralog mirror promote --accept-data-loss --log LOG`";
            return Err(ApiError::new(ErrorCode::LogExists, message));
        }
        let decoded = decode_records(&header, &batch, BATCH_RECORDS_BYTES_MAX).map_err(corrupt)?;
        if let Some(record) = decoded.last().transpose().map_err(corrupt)? {
            before = base.plus(record.offset_delta as u64);
            tail.last = Some((before, record));
            break;
        }
        before = base.max(start);
    }
    tail.known_offsets = end.0 - before.0;
    Ok(tail)
}

fn corrupt(error: impl ToString) -> ApiError {
    ApiError::new(ErrorCode::StorageCorrupt, error.to_string())
}
