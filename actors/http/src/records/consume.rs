//! `GET /v1/logs/{name}/records`: streams records, one JSON document per line.
//!
//! The partitions take turns. Only one slice of a partition is in memory at a time: the next one is
//! read after the client has received it.

use super::decoder::{RecordDecoder, document_of};
use super::read_query::{PartitionCursor, ReadEnd, ReadQuery, open_added_cursors, open_cursors};
use super::{NDJSON, json_line};
use crate::context::{LogContext, WithLogs};
use crate::error::HttpError;
use crate::logs;
use crate::request::{PathName, QueryParameters};
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use futures::future::select_all;
use futures::stream::{self, StreamExt};
use pyralog_access::QuotaKind;
use pyralog_api::{ConsumedRecord, Decimal, JsonBytes, JsonHeader};
use pyralog_model::{ErrorCode, Offset, Record};
use pyralog_shen::LogMetadata;
use std::convert::Infallible;
use std::sync::Arc;

/// The most bytes that one read of a partition returns, unless its first batch is larger.
const SLICE_BYTES: usize = 512 * 1024;
/// Decoded values can be much longer than their slice.
const LINES_BYTES_MAX: usize = 16 << 20;

pub async fn consume(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
    QueryParameters(query): QueryParameters<ReadQuery>,
) -> Result<Response, HttpError> {
    let log = logs::find_whole_log(&context.shen, &name, query.partition.is_some()).await?;
    let partitions = open_cursors(&context, &log, &query).await?;
    let consuming = ConsumeStream {
        context,
        log,
        partitions,
        next_partition: 0,
        records_left: query.limit.unwrap_or(u64::MAX),
        follows_log: query.partition.is_none() && !query.until_end,
        failed: false,
        decodes: query.decode,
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
    /// True if partitions that are added to the log are read too.
    follows_log: bool,
    failed: bool,
    decodes: bool,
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
            stopped = context.interrupted() => Err(stopped),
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
            let mut directory = self.context.shen.view().watch_directory();
            if self.follows_log {
                self.add_cursors().await?;
            }
            let Some(index) = self.choose_partition() else {
                tokio::select! {
                    waited = self.wait_for_records() => waited?,
                    Ok(()) = directory.changed() => {}
                }
                continue;
            };
            let lines = self.read_slice(index).await?;
            if !lines.is_empty() {
                self.context.throttle(QuotaKind::Consume, lines.len()).await?;
                return Ok(Some(lines));
            }
        }
    }

    async fn add_cursors(&mut self) -> Result<(), HttpError> {
        let log = self.context.shen.view().log_by_number(self.log.number)?;
        let added = self.partitions.len() as u32..log.partitions;
        if !added.is_empty() {
            self.partitions.extend(open_added_cursors(&self.context, &log, added).await?);
        }
        Ok(())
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
            ReadEnd::Never(stable_end) => Some((partition.id, stable_end)),
            ReadEnd::Before(_) => None,
        });
        let changes = waiting.map(|(id, stable_end)| {
            async move { stable_end.changed().await.map_err(|_| id) }.boxed()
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
        let (cursor, records) = (&mut self.partitions[index], self.context.shen.records());
        let mut reader = records.reader_of_committed(cursor.id, cursor.next, SLICE_BYTES).await?;
        if let ReadEnd::Before(end) = cursor.end {
            reader = reader.until(end);
        }
        let mut lines = BytesMut::new();
        let mut decoder = RecordDecoder::new(&self.context, cursor.id, self.decodes).await?;
        while self.records_left > 0
            && lines.len() < LINES_BYTES_MAX
            && let Some(visible) = reader.next_record()?
        {
            let record = document_of(decoder.as_mut(), cursor.id, visible, |_| {});
            lines.extend_from_slice(&json_line(&record));
            self.records_left -= 1;
        }
        cursor.next = reader.position();
        Ok(lines.freeze())
    }
}

pub fn consumed_record(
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
        decoded: false,
        decode_error: None,
    }
}
