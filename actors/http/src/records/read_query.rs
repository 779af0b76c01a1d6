//! The query string of a read, and the offsets that it selects in each partition.

use crate::context::LogContext;
use crate::error::HttpError;
use crate::logs::check_partition;
use bytes::Bytes;
use futures::FutureExt;
use futures::stream::{self, StreamExt, TryStreamExt};
use pyralog_model::{
    BATCH_RECORDS_BYTES_MAX, BatchHeader, ErrorCode, Offset, PartitionId, decode_records,
};
use pyralog_shen::{LogMetadata, Shen, Watermarks};
use serde::Deserialize;
use std::ops::Range;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReadQuery {
    /// `None` reads all partitions.
    pub partition: Option<u32>,
    /// `start` (the default), `end` or an offset.
    from: Option<String>,
    /// Replaces `from`. The read starts at the first record with this timestamp or a later one, in
    /// milliseconds since 1970.
    from_time: Option<i64>,
    /// Ends the read at the last stable offset of the moment when the request arrives.
    #[serde(default)]
    pub until_end: bool,
    /// The most records to send.
    pub limit: Option<u64>,
    /// Gives the values that name a schema as JSON.
    #[serde(default)]
    pub decode: bool,
}

/// Partitions whose first offsets are looked up at the same time.
const LOOKUPS_AT_ONCE: usize = 16;
/// How long the nodes may take to serve added partitions, and how often a reader looks.
const CREATION_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub struct PartitionCursor {
    pub id: PartitionId,
    pub next: Offset,
    pub end: ReadEnd,
}

/// Where the read of a partition ends.
pub enum ReadEnd {
    /// Before this offset.
    Before(Offset),
    /// Never. The receiver has the last stable offset.
    Never(watch::Receiver<Offset>),
}

impl PartitionCursor {
    pub fn has_records(&self) -> bool {
        match &self.end {
            ReadEnd::Before(end) => self.next < *end,
            ReadEnd::Never(stable_end) => self.next < *stable_end.borrow(),
        }
    }

    pub fn is_done(&self) -> bool {
        matches!(self.end, ReadEnd::Before(end) if self.next >= end)
    }
}

/// Returns a cursor for each partition that `query` selects.
pub async fn open_cursors(
    context: &LogContext,
    log: &LogMetadata,
    query: &ReadQuery,
) -> Result<Vec<PartitionCursor>, HttpError> {
    let partitions = match query.partition {
        None => 0..log.partitions,
        Some(partition) => {
            check_partition(partition, log.partitions)?;
            partition..partition + 1
        }
    };
    cursors_of(context, log, partitions, query).await
}

/// Returns cursors at the start of partitions that were added during a read. Waits until they are served.
pub async fn open_added_cursors(
    context: &LogContext,
    log: &LogMetadata,
    partitions: Range<u32>,
) -> Result<Vec<PartitionCursor>, HttpError> {
    let (began, from_start) = (Instant::now(), ReadQuery::default());
    loop {
        match cursors_of(context, log, partitions.clone(), &from_start).await {
            Err(_) if began.elapsed() < CREATION_TIMEOUT => {
                context.shen.view().log_by_number(log.number)?;
                sleep(RETRY_INTERVAL).await;
            }
            opened => return opened,
        }
    }
}

async fn cursors_of(
    context: &LogContext,
    log: &LogMetadata,
    partitions: Range<u32>,
    query: &ReadQuery,
) -> Result<Vec<PartitionCursor>, HttpError> {
    if query.from.is_some() && query.from_time.is_some() {
        return Err(HttpError::invalid("from and from_time exclude each other; give one of them"));
    }
    let ids: Vec<_> = partitions.map(|number| PartitionId::new(log.number.0, number)).collect();
    let offsets = context.shen.records().offsets(&ids).await;
    let offsets = offsets.into_iter().collect::<Result<Vec<_>, _>>()?;
    let starts: Vec<_> = ids
        .iter()
        .zip(&offsets)
        .map(|(id, offsets)| first_offset(&context.shen, *id, offsets, query).boxed())
        .collect();
    let starts: Vec<_> = stream::iter(starts).buffered(LOOKUPS_AT_ONCE).try_collect().await?;
    let stable_ends = ids.iter().zip(&offsets).map(|(id, offsets)| (*id, offsets.stable));
    let ends: Vec<_> = match query.until_end {
        true => stable_ends.map(|(_, stable)| ReadEnd::Before(stable)).collect(),
        false => {
            let stable_ends: Vec<_> = stable_ends.collect();
            let receivers = context.shen.records().watch_all(&stable_ends)?;
            receivers.into_iter().map(ReadEnd::Never).collect()
        }
    };
    let cursors = ids.into_iter().zip(starts).zip(ends);
    Ok(cursors.map(|((id, next), end)| PartitionCursor { id, next, end }).collect())
}

/// Returns the offset at which the read of a partition starts.
async fn first_offset(
    shen: &Shen,
    id: PartitionId,
    offsets: &Watermarks,
    query: &ReadQuery,
) -> Result<Offset, HttpError> {
    let (start, high) = (offsets.log_start, offsets.high);
    match (query.from.as_deref(), query.from_time) {
        (None, Some(time)) => {
            let found = offset_at_time(shen, id, time).await?;
            Ok(found.map_or(offsets.stable, |found| Offset(found.clamp(start.0, high.0))))
        }
        (None | Some("start"), _) => Ok(start),
        (Some("end"), _) => Ok(offsets.stable),
        (Some(text), _) => {
            let invalid =
                || HttpError::invalid(format!("from={text}: expected 'start', 'end' or an offset"));
            let offset = Offset(text.parse().map_err(|_| invalid())?);
            if offset < start || offset > high {
                let partition = id.partition.0;
                let message = format!(
                    "offset {offset} is not in partition {partition}: it has {start} to {high}"
                );
                return Err(HttpError::new(ErrorCode::OffsetOutOfRange, message));
            }
            Ok(offset)
        }
    }
}

/// Returns the offset of the first record of a partition with the timestamp `time` or a later one,
/// in milliseconds since 1970. Returns `None` if all records are older.
pub async fn offset_at_time(
    shen: &Shen,
    partition: PartitionId,
    time: i64,
) -> Result<Option<u64>, HttpError> {
    match shen.records().batch_at_time(partition, time).await? {
        Some(batch) => first_at_time(batch, time).await.map(Some),
        None => Ok(None),
    }
}

async fn first_at_time(batch: Bytes, time: i64) -> Result<u64, HttpError> {
    let corrupt = || HttpError::new(ErrorCode::StorageCorrupt, "a stored batch cannot be read");
    let header = BatchHeader::parse(&batch).map_err(|_| corrupt())?;
    let base = header.base_offset;
    let search = move || {
        let records =
            decode_records(&header, &batch, BATCH_RECORDS_BYTES_MAX).into_iter().flatten();
        let mut records = records.map_while(Result::ok);
        // If the batch cannot be decoded, its first offset is the best answer.
        records.find(|record| record.timestamp >= time).map_or(0, |record| record.offset_delta)
    };
    // Decompression can take long, and must not block other requests.
    let delta = tokio::task::spawn_blocking(search).await.map_err(|_| corrupt())?;
    Ok((base + i64::from(delta)).max(0) as u64)
}
