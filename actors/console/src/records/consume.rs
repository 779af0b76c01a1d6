//! `GET /v1/logs/{name}/records`: streams records, one JSON document per line.
//!
//! The partitions take turns. Only one slice of a partition is in memory at a time: the next one is
//! read after the client has received it.

use super::read_query::{PartitionCursor, ReadEnd, ReadQuery, open_cursors};
use super::{NDJSON, json_line};
use crate::api::{ConsumedRecord, Decimal, JsonBytes, JsonHeader};
use crate::error::HttpError;
use crate::logs;
use crate::request::{PathName, QueryParameters};
use crate::routes::{LogContext, WithLogs};
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use futures::future::select_all;
use futures::stream::{self, StreamExt};
use pyralog_model::{
    BATCH_RECORDS_BYTES_MAX, BatchHeader, ErrorCode, Offset, Record, ScarabId, decode_records,
};
use pyralog_shen::LogMetadata;
use std::convert::Infallible;
use std::error::Error;
use std::sync::Arc;

/// The most bytes that one read of a partition returns, unless its first batch is larger.
const SLICE_BYTES: usize = 512 * 1024;

pub async fn consume(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
    QueryParameters(query): QueryParameters<ReadQuery>,
) -> Result<Response, HttpError> {
    let log = logs::find_log(&context.shen, &name)?;
    let partitions = open_cursors(&context, &log, &query).await?;
    let consuming = ConsumeStream {
        context,
        log,
        partitions,
        next_partition: 0,
        records_left: query.limit.unwrap_or(u64::MAX),
        failed: false,
    };
    let chunks = stream::unfold(consuming, |mut consuming| async {
        let chunk = consuming.next_chunk().await?;
        Some((chunk, consuming))
    });
    Ok(([(CONTENT_TYPE, NDJSON)], Body::from_stream(chunks.map(Ok::<_, Infallible>)))
        .into_response())
}

struct ConsumeStream {
    context: LogContext,
    log: Arc<LogMetadata>,
    partitions: Vec<PartitionCursor>,
    /// Index in `partitions`. It may be one past the last.
    next_partition: usize,
    records_left: u64,
    failed: bool,
}

impl ConsumeStream {
    /// Returns the next lines, or `None` at the end. An error is the last line.
    async fn next_chunk(&mut self) -> Option<Bytes> {
        if self.failed {
            return None;
        }
        let context = self.context.clone();
        let outcome = tokio::select! {
            biased;
            stopped = context.stopped() => Err(stopped),
            outcome = self.next_records() => outcome,
        };
        outcome.unwrap_or_else(|error| {
            self.failed = true;
            Some(json_line(&logs::or_deleted(&self.context, &self.log, error).body()))
        })
    }

    async fn next_records(&mut self) -> Result<Option<Bytes>, HttpError> {
        loop {
            if self.records_left == 0 || self.partitions.iter().all(PartitionCursor::is_done) {
                return Ok(None);
            }
            let Some(index) = self.choose_partition() else {
                self.wait_for_records().await?;
                continue;
            };
            let lines = self.read_slice(index).await?;
            if !lines.is_empty() {
                return Ok(Some(lines));
            }
        }
    }

    /// Returns the next partition with records, in turn.
    fn choose_partition(&mut self) -> Option<usize> {
        let count = self.partitions.len();
        let found = (0..count)
            .map(|step| (self.next_partition + step) % count)
            .find(|index| self.partitions[*index].has_records())?;
        self.next_partition = found + 1;
        Some(found)
    }

    async fn wait_for_records(&mut self) -> Result<(), HttpError> {
        let waiting = self.partitions.iter_mut().filter_map(|partition| match &mut partition.end {
            ReadEnd::Never(high_watermark) => Some((partition.id, high_watermark)),
            ReadEnd::Before(_) => None,
        });
        let changes = waiting.map(|(id, high_watermark)| {
            async move { high_watermark.changed().await.map_err(|_| id) }.boxed()
        });
        let (outcome, ..) = select_all(changes).await;
        let Err(stopped) = outcome else { return Ok(()) };
        // The partition knows the cause, or its node does not respond.
        self.context
            .shen
            .records()
            .offsets(&[stopped])
            .await
            .into_iter()
            .try_for_each(|o| o.map(|_| ()))?;
        let message = "the partition has stopped; try again in a moment";
        Err(HttpError::new(ErrorCode::Unavailable, message))
    }

    async fn read_slice(&mut self, index: usize) -> Result<Bytes, HttpError> {
        let cursor = &mut self.partitions[index];
        let slice = self.context.shen.records().read(cursor.id, cursor.next, SLICE_BYTES).await?;
        let mut batches = slice.batches.into_iter().zip(slice.scarab_bases);
        let mut lines = BytesMut::new();
        let start = cursor.next;
        while self.records_left > 0 && !cursor.is_done() {
            let Some((batch, scarab_base)) = batches.next() else { break };
            let header = BatchHeader::parse(&batch)
                .map_err(|error| HttpError::new(ErrorCode::StorageCorrupt, error.to_string()))?;
            let base = Offset(u64::try_from(header.base_offset).unwrap_or(0));
            if header.is_control() {
                cursor.next = base.plus(header.offset_count());
                continue;
            }
            let records = decode_records(&header, &batch, BATCH_RECORDS_BYTES_MAX)
                .map_err(|error| undecodable_batch(base, &error))?;
            for record in records {
                let record = record.map_err(|error| undecodable_batch(base, &error))?;
                let offset = base.plus(u64::try_from(record.offset_delta).unwrap_or(0));
                if offset < cursor.next || cursor.excludes(offset) || self.records_left == 0 {
                    continue;
                }
                let id = scarab_id(scarab_base, record.offset_delta);
                let partition = cursor.id.partition.0;
                lines.extend_from_slice(&json_line(&consumed_record(
                    partition, offset, id, &record,
                )));
                cursor.next = offset.plus(1);
                self.records_left -= 1;
            }
            if self.records_left > 0 {
                cursor.next = cursor.next.max(base.plus(header.offset_count()));
            }
        }
        if cursor.next == start && self.records_left > 0 {
            // A new leader may not know yet that these records are committed.
            let message =
                format!("the records from offset {start} on cannot be read yet; try again");
            return Err(HttpError::new(ErrorCode::Unavailable, message));
        }
        Ok(lines.freeze())
    }
}

/// The error for a batch that a producer compressed wrongly. Kafka clients can still fetch it,
/// because they get it unchanged.
fn undecodable_batch(base: Offset, error: &dyn Error) -> HttpError {
    let message =
        format!("the batch at offset {base} cannot be decoded: {error}; fetch it over Kafka");
    HttpError::new(ErrorCode::RecordCorrupt, message)
}

/// Returns the id of a record. `base` is the id of the first record of its batch, or 0 if the batch
/// has no ids.
fn scarab_id(base: u64, offset_delta: i32) -> Option<Decimal> {
    let index = u64::try_from(offset_delta).ok()?;
    (base != 0).then(|| Decimal(ScarabId(base).nth(index).0))
}

pub(super) fn consumed_record(
    partition: u32,
    offset: Offset,
    scarab_id: Option<Decimal>,
    record: &Record,
) -> ConsumedRecord {
    let json_bytes = |bytes: &Option<Bytes>| bytes.as_deref().map(JsonBytes::from_bytes);
    let headers = record
        .headers
        .iter()
        .map(|header| JsonHeader { key: header.key.clone(), value: json_bytes(&header.value) });
    ConsumedRecord {
        partition,
        offset: offset.0,
        scarab_id,
        timestamp: record.timestamp,
        key: json_bytes(&record.key),
        value: json_bytes(&record.value),
        headers: headers.collect(),
    }
}
