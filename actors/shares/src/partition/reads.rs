//! Reads batches for a queue, and indexes their records. A node limits the reads and the memory of their results.

use crate::shares::Shares;
use pyralog_model::{
    ApiError, Compression, ErrorCode, IndexedBatch, Isolation, Offset, PartitionId,
};
use pyralog_shen::ReaderBatch;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// The bytes of a read of new records, and of one for a record that is offered again.
pub(super) const NEW_BYTES: usize = 256 << 10;
pub(super) const AGAIN_BYTES: usize = 16 << 10;
/// No further batch of a read is decompressed after this size.
const INDEXED_BYTES_MAX: usize = 2 << 20;
const READS_MAX: usize = 16;
/// How long a result is kept: with memory of its own, and while it holds the turn of its read instead.
const LIFETIME: Duration = Duration::from_secs(1);
const SHORT_LIFETIME: Duration = Duration::from_millis(20);

pub(crate) struct ReadLimits {
    from_disk: Arc<Semaphore>,
    /// A slow bucket must not delay the other reads.
    from_bucket: Arc<Semaphore>,
    memory: Arc<Semaphore>,
}

/// All records at a range of offsets.
pub(super) struct ReadBatches {
    pub(super) offsets: Range<u64>,
    batches: Vec<IndexedBatch>,
    pub(super) expires_at: Instant,
    _permit: OwnedSemaphorePermit,
}

/// What a read says about an offset.
pub(super) enum Lookup<'a> {
    /// The batch, and the position of the record in it.
    Record(&'a IndexedBatch, usize),
    /// No record has an offset from this one up to that end.
    AbsentUntil(u64),
}

impl ReadLimits {
    pub(crate) fn new(bytes_max: usize) -> ReadLimits {
        let permits = |count| Arc::new(Semaphore::new(count));
        ReadLimits {
            from_disk: permits(READS_MAX),
            from_bucket: permits(READS_MAX),
            memory: permits(bytes_max),
        }
    }
}

impl ReadBatches {
    /// The result covers `from`, also if the log has removed that offset.
    pub(super) async fn read(
        shares: Shares,
        id: PartitionId,
        from: u64,
        bytes_max: usize,
        isolation: Isolation,
    ) -> Result<ReadBatches, ApiError> {
        let (records, limits) =
            (shares.shen.records().with_isolation(isolation), &shares.read_limits);
        let turns =
            if records.is_cold(id, Offset(from)) { &limits.from_bucket } else { &limits.from_disk };
        let turn = Arc::clone(turns).acquire_owned().await.expect("it is never closed");
        let mut reader = records.reader_of_remaining(id, Offset(from), bytes_max).await?;
        let (start, mut stored) = (reader.position().0, Vec::new());
        while let Some(batch) = reader.next_batch()? {
            stored.push(batch);
        }
        if start > from {
            // The first batch can have records before the log start.
            stored.clear();
        }
        let batches = match stored.iter().all(|it| it.header.compression() == Ok(Compression::None))
        {
            true => index(stored)?,
            false => tokio::task::spawn_blocking(|| index(stored))
                .await
                .map_err(|_| ApiError::unavailable("the node"))??,
        };
        let end = batches.last().map_or(start, |it| it.offsets().end);
        if end <= from {
            return Err(ApiError::new(
                ErrorCode::Unavailable,
                format!("offset {from} is not committed yet"),
            ));
        }
        let bytes =
            batches.iter().map(IndexedBatch::bytes).sum::<usize>().try_into().unwrap_or(u32::MAX);
        let (permit, lifetime) = match Arc::clone(&limits.memory).try_acquire_many_owned(bytes) {
            Ok(memory) => (memory, LIFETIME),
            Err(_) => (turn, SHORT_LIFETIME),
        };
        let first = batches.first().map_or(from, |it| it.offsets().start.min(from));
        Ok(ReadBatches {
            offsets: first..end,
            batches,
            expires_at: Instant::now() + lifetime,
            _permit: permit,
        })
    }

    /// `None` if the read does not cover the offset.
    pub(super) fn look_up(&self, offset: u64) -> Option<Lookup<'_>> {
        self.offsets.contains(&offset).then(|| {
            let Some(batch) =
                self.batches.get(self.batches.partition_point(|it| it.offsets().end <= offset))
            else {
                return Lookup::AbsentUntil(self.offsets.end);
            };
            match batch.find(offset) {
                Some((position, found)) if found == offset => Lookup::Record(batch, position),
                next => Lookup::AbsentUntil(next.map_or(batch.offsets().end, |(_, found)| found)),
            }
        })
    }
}

fn index(stored: Vec<ReaderBatch>) -> Result<Vec<IndexedBatch>, ApiError> {
    let (mut batches, mut bytes) = (Vec::new(), 0);
    for ReaderBatch { header, bytes: batch, base, .. } in stored {
        match IndexedBatch::new(header, batch) {
            Ok(batch) => batches.push(batch),
            Err(error) if batches.is_empty() => return Err(undecodable(base.0, error)),
            Err(_) => break,
        }
        bytes += batches.last().map_or(0, IndexedBatch::bytes);
        if bytes >= INDEXED_BYTES_MAX {
            break;
        }
    }
    Ok(batches)
}

pub(super) fn undecodable(offset: u64, error: impl std::fmt::Display) -> ApiError {
    let message = format!(
        "the batch at offset {offset} cannot be decoded: {error}; `pyralog group reset` can pass it"
    );
    ApiError::new(ErrorCode::RecordCorrupt, message)
}
