//! `POST /v1/logs/{name}/records`: appends a stream of records, and reports counts and offsets.
//!
//! The body is read only as fast as records are appended. So memory is bounded by the batches of the
//! collector and by [`IN_FLIGHT_MAX`] appends.
//!
//! The response starts with its first line. If the request fails before any record is durable, the
//! response has the HTTP status of the error. If it fails later, the last line of the response is the
//! error, with the number of durable records.

use super::batch_collector::{BATCH_BYTES, BatchCollector, FullBatch};
use super::idempotency::{
    CONFLICTS, KeyedAppend, RequestHash, find_mirrored, more_partitions, other_body, session_of,
};
use super::line_reader::{LineEvent, LineReader};
use super::{NDJSON, json_line};
use crate::actors::messages::idempotency_key;
use crate::context::{LogContext, WithLogs};
use crate::error::HttpError;
use crate::logs;
use crate::request::{PathName, QueryParameters};
use axum::body::{Body, BodyDataStream};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::stream::{self, StreamExt};
use pyralog_access::QuotaKind;
use pyralog_api::{AppendedPartition, ProduceProgress, ProduceSummary};
use pyralog_directory::FeatureLevel;
use pyralog_env::MonotonicTime;
use pyralog_model::{ApiError, Durability, ErrorCode, Offset, PartitionId};
use pyralog_shen::{LogMetadata, PendingAppend};
use serde::Deserialize;
use serde_json::json;
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::mem;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The most appends that are submitted and not yet acknowledged.
const IN_FLIGHT_MAX: usize = 16;
/// A partition remembers a limited number of batches, so they must not be tiny.
const BATCH_BYTES_MIN: usize = 1_000;
/// How long a batch waits for more records. Kafka's producers call this `linger.ms`.
const LINGER: Duration = Duration::from_millis(5);
/// The time between two progress lines. There are few of them, because some clients read the
/// response only after they have sent everything: full buffers would block them.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// How long the rest of the body is read and dropped after an error. If the connection was closed
/// while the client is still sending, it would be reset, and the client would not see the error.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);
/// How long an error waits for the end of the body. If the body ends in time, the response is sent
/// as a whole, not as a stream.
const BODY_END_TIMEOUT: Duration = Duration::from_millis(20);
/// The UTF-8 byte order mark. Many Windows programs write it at the start of a file.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProduceQuery {
    partition: Option<u32>,
    /// The records are placed as if the log had this many partitions.
    partitions: Option<NonZeroU32>,
    /// The size of the batches of a request with an idempotency key.
    batch_bytes: Option<usize>,
}

impl ProduceQuery {
    fn batch_bytes(&self) -> usize {
        self.batch_bytes.unwrap_or(BATCH_BYTES)
    }

    /// True if the request fixes its batches, so that it need not look for an earlier attempt.
    fn fixes_batches(&self) -> bool {
        self.partitions.is_some() && self.batch_bytes.is_some()
    }
}

pub async fn produce(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
    QueryParameters(query): QueryParameters<ProduceQuery>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, HttpError> {
    let log = logs::find_log(&context.shen, &name)?;
    if log.internal {
        let message = format!("'{name}' belongs to the system; clients cannot append to it");
        return Err(HttpError::new(ErrorCode::LogNameInvalid, message));
    }
    // Earlier releases have ignored the header, so an empty one counts as none.
    let key = idempotency_key(&headers)?.filter(|key| !key.is_empty());
    let partitions = query.partitions.map_or(log.partitions, NonZeroU32::get);
    logs::check_partition(partitions - 1, log.partitions)?;
    if key.is_none() && query.batch_bytes.is_some() {
        return Err(HttpError::invalid("batch_bytes needs the header Idempotency-Key"));
    }
    if !(BATCH_BYTES_MIN..=BATCH_BYTES).contains(&query.batch_bytes()) {
        let message = format!("batch_bytes must be from {BATCH_BYTES_MIN} to {BATCH_BYTES}");
        return Err(HttpError::invalid(message));
    }
    let key = key.map(|key| RequestHash::new(context.caller.principal(), &key));
    let (mut keyed, mut warning) = (None, None);
    if let Some(key) = key {
        if context.shen.view().directory().supported_level() >= FeatureLevel::KEY_SESSIONS {
            let mut earlier = Vec::new();
            if (log.partitions > 1 || log.is_from_mirror) && !query.fixes_batches() {
                let ids = Vec::from_iter(log.partition_ids());
                let (records, session) = (context.shen.records(), session_of(key, 0));
                earlier = records.find_session(&ids, session, log.partitions).await?;
            }
            let given = query.partitions.map(NonZeroU32::get);
            let append = keyed.insert(KeyedAppend::new(&log, key, given, &earlier));
            append.check_partitions(&context.shen, &log).await?;
        } else if query.partitions.is_none() {
            warning = Some(format!(
                "until all nodes are upgraded, a repeat after a change of the log's partitions \
                 stores records twice; send new appends with ?partitions={partitions}"
            ));
        }
    }
    let partitions = keyed.as_ref().map_or(partitions, |keyed| keyed.partitions);
    let next_partition = next_partition(&context, &log, partitions);
    let batch_bytes_max = log.settings.batch_bytes_max() as usize;
    let mut collector =
        BatchCollector::new(partitions, batch_bytes_max, query.partition, next_partition)?
            .with_timestamp_limits(log.settings.timestamp_limits());
    if let Some(key) = key {
        collector = collector.with_key(key, query.batch_bytes());
    }
    let mut producing =
        ProduceStream::new(context, log, collector, keyed, warning, body.into_data_stream());
    let first = match producing.next_response_line().await {
        Some(Ok(first)) => first,
        Some(Err(error)) => return Ok(producing.error_response(error).await),
        None => return Err(HttpError::new(ErrorCode::Internal, "the response has no line")),
    };
    let rest = stream::unfold(producing, |mut producing| async {
        let next = producing.next_response_line().await?;
        Some((next.unwrap_or_else(|error| producing.error_line(&error)), producing))
    });
    let lines = stream::once(async { first }).chain(rest).map(Ok::<_, Infallible>);
    Ok(([(CONTENT_TYPE, NDJSON)], Body::from_stream(lines)).into_response())
}

/// The partition for the first records without a key: in turn, but none whose node is down.
fn next_partition(context: &LogContext, log: &LogMetadata, partitions: u32) -> u32 {
    let down = context.shen.view().pyramids_down();
    let first = context.next_partition.fetch_add(1, Ordering::Relaxed) as u32 % partitions;
    if down.is_empty() {
        return first;
    }
    let is_up = |partition: &u32| {
        let node = context.shen.view().served_elsewhere(PartitionId::new(log.number.0, *partition));
        node.is_none_or(|node| !down.contains(&node))
    };
    let mut in_turn = (0..partitions).map(|step| (first + step) % partitions);
    in_turn.find(is_up).unwrap_or(first)
}

/// A batch that was submitted and not yet acknowledged.
struct PendingBatch {
    full: FullBatch,
    append: PendingAppend,
}

struct ProduceStream {
    context: LogContext,
    log: Arc<LogMetadata>,
    lines: LineReader,
    collector: BatchCollector,
    keyed: Option<KeyedAppend>,
    /// Full batches that are not submitted yet. With a key, their sessions depend on whether the body ends after them.
    full: Vec<FullBatch>,
    warning: Option<String>,
    pending: VecDeque<PendingBatch>,
    appended: BTreeMap<u32, AppendedPartition>,
    acknowledged: u64,
    /// The index of the first record that was not appended because of an error.
    first_failed: Option<u64>,
    last_progress: MonotonicTime,
    line_number: u64,
    body_ended: bool,
    finished: bool,
}

impl ProduceStream {
    fn new(
        context: LogContext,
        log: Arc<LogMetadata>,
        collector: BatchCollector,
        keyed: Option<KeyedAppend>,
        warning: Option<String>,
        body: BodyDataStream,
    ) -> ProduceStream {
        let last_progress = context.clock.monotonic();
        let lines = LineReader::new(body, context.limits.line_bytes_max);
        ProduceStream {
            context,
            log,
            lines,
            collector,
            keyed,
            full: Vec::new(),
            warning,
            pending: VecDeque::new(),
            appended: BTreeMap::new(),
            acknowledged: 0,
            first_failed: None,
            last_progress,
            line_number: 0,
            body_ended: false,
            finished: false,
        }
    }

    /// Returns the next line of the response, or `None` at its end. Returns an error only if no
    /// record is durable.
    async fn next_response_line(&mut self) -> Option<Result<Bytes, HttpError>> {
        if self.finished {
            if !self.body_ended {
                self.lines.discard(DISCARD_TIMEOUT).await;
            }
            return None;
        }
        let outcome = self.append_body().await;
        let Err(error) = outcome else { return Some(outcome) };
        let error = logs::or_deleted(&self.context, &self.log, error);
        // Pending appends can still succeed. The error must count them.
        while !self.pending.is_empty() {
            let _ = self.acknowledge_oldest().await;
        }
        self.finished = true;
        Some(if self.acknowledged > 0 { Ok(self.error_line(&error)) } else { Err(error) })
    }

    /// Appends records until there is a line to send: progress, or the summary at the end.
    async fn append_body(&mut self) -> Result<Bytes, HttpError> {
        while !self.body_ended {
            self.process_next_line().await?;
            let now = self.context.clock.monotonic();
            if self.acknowledged > 0 && now.since(self.last_progress) >= PROGRESS_INTERVAL {
                self.last_progress = now;
                let (acknowledged, without_gap) = (self.acknowledged, self.without_gap());
                return Ok(json_line(&ProduceProgress { acknowledged, without_gap }));
            }
        }
        self.full.extend(self.collector.finish_all());
        self.append_full().await?;
        while !self.pending.is_empty() {
            self.acknowledge_oldest().await?;
        }
        self.finished = true;
        let partitions = mem::take(&mut self.appended).into_values().collect();
        Ok(json_line(&ProduceSummary {
            records: self.acknowledged,
            partitions,
            warning: self.warning.take(),
        }))
    }

    async fn process_next_line(&mut self) -> Result<(), HttpError> {
        // With a key, a pause must not end a batch.
        let lingers = !self.collector.is_empty() && !self.collector.has_key();
        let idle = !lingers && self.pending.is_empty();
        let wait_max = if idle { self.context.limits.body_timeout } else { LINGER };
        match self.next_line(wait_max).await? {
            LineEvent::End => self.body_ended = true,
            LineEvent::TimedOut if idle => {
                return Err(HttpError::new(ErrorCode::Timeout, "no more records came in time"));
            }
            LineEvent::TimedOut => {
                if lingers {
                    self.full = self.collector.finish_all();
                    self.append_full().await?;
                }
                self.acknowledge_oldest().await?;
            }
            LineEvent::Line(line) if line.trim_ascii().is_empty() => self.line_number += 1,
            LineEvent::Line(mut line) => {
                if self.line_number == 0 && line.starts_with(BYTE_ORDER_MARK) {
                    line = line.slice(BYTE_ORDER_MARK.len()..);
                }
                self.line_number += 1;
                self.append_full().await?;
                let now = self.context.clock.wall().0;
                let full = self.collector.add(&line, now);
                self.full = full.map_err(|error| with_line_number(error, self.line_number))?;
                if self.keyed.is_none() {
                    self.append_full().await?;
                }
            }
        }
        Ok(())
    }

    /// Returns the next line of the body. Fails if the stream must end meanwhile.
    async fn next_line(&mut self, wait_max: Duration) -> Result<LineEvent, HttpError> {
        if let Some(line) = self.lines.buffered_line() {
            return Ok(LineEvent::Line(line));
        }
        let next = tokio::select! {
            biased;
            stopped = self.context.interrupted() => return Err(stopped),
            next = self.lines.next(wait_max) => next,
        };
        next.map_err(|error| with_line_number(error, self.line_number + 1))
    }

    /// The number of records at the start of the body that are all durable. A client that sends the
    /// records after them again loses no record.
    fn without_gap(&self) -> u64 {
        let pending = self.pending.iter().map(|pending| pending.full.first_record);
        let full = self.full.iter().map(|full| full.first_record);
        pending
            .chain(full)
            .chain(self.first_failed)
            .fold(self.collector.first_growing_record(), u64::min)
    }

    async fn append_full(&mut self) -> Result<(), HttpError> {
        if self.full.is_empty() && !self.body_ended {
            return Ok(());
        }
        if let Some(keyed) = &mut self.keyed {
            keyed.identify(&self.context.shen, &mut self.full, self.body_ended).await?;
        }
        let mut batches = mem::take(&mut self.full).into_iter();
        while let Some(batch) = batches.next() {
            let first_record = batch.first_record;
            if let Err(error) = self.append(batch).await {
                // The batches after it are not appended either.
                self.mark_failed(first_record);
                batches.for_each(|batch| self.mark_failed(batch.first_record));
                return Err(error);
            }
        }
        Ok(())
    }

    async fn append(&mut self, full: FullBatch) -> Result<(), HttpError> {
        self.context.throttle(QuotaKind::Produce, full.batch.len()).await?;
        // An append to another node can overtake the one before it. So could a batch whose predecessor is repeated.
        let has_key = self.collector.has_key();
        let must_wait = |pending: &PendingBatch| {
            pending.full.partition == full.partition && (has_key || pending.append.is_remote())
        };
        while self.pending.len() >= IN_FLIGHT_MAX || self.pending.iter().any(must_wait) {
            self.acknowledge_oldest().await?;
        }
        let handle = self.context.shen.records();
        let is_tentative = self.has_begun_tentative() && self.acknowledged == 0;
        let tentative = is_tentative.then(|| handle.for_tentative_appends());
        let id = PartitionId::new(self.log.number.0, full.partition);
        let batches = vec![(full.header, full.batch.clone())];
        match tentative.as_ref().unwrap_or(handle).append(id, batches).await {
            Ok(append) => self.pending.push_back(PendingBatch { full, append }),
            Err(refusal) => self.handle_refusal(&full, refusal).await?,
        }
        Ok(())
    }

    fn has_begun_tentative(&self) -> bool {
        self.keyed.as_ref().is_some_and(|keyed| keyed.is_tentative)
    }

    /// Waits until the oldest pending batch is durable.
    async fn acknowledge_oldest(&mut self) -> Result<(), HttpError> {
        let Some(PendingBatch { full, append }) = self.pending.pop_front() else { return Ok(()) };
        match append.await {
            Ok(appended) => self.acknowledge(&full, appended.base_offset, appended.durability),
            Err(refusal) => {
                let handled = self.handle_refusal(&full, refusal).await;
                handled.inspect_err(|_| self.mark_failed(full.first_record))?;
            }
        }
        Ok(())
    }

    /// Acknowledges the batch if its partition has refused it because a mirror has stored it. Otherwise returns the cause.
    async fn handle_refusal(
        &mut self,
        full: &FullBatch,
        refusal: ApiError,
    ) -> Result<(), HttpError> {
        let is_fenced = refusal.code == ErrorCode::ProducerFenced && self.keyed.is_some();
        if is_fenced
            && let Some(offset) = find_mirrored(&self.context.shen, self.log.number, full).await?
        {
            self.acknowledge(full, offset, self.log.settings.durability);
            return Ok(());
        }
        Err(match refusal.code {
            _ if is_fenced && self.has_begun_tentative() => more_partitions(),
            code if CONFLICTS.contains(&code) => other_body(),
            _ => refusal.into(),
        })
    }

    fn acknowledge(&mut self, full: &FullBatch, offset: Offset, durability: Durability) {
        let (partition, records, first_offset) = (full.partition, full.header.records(), offset.0);
        self.acknowledged += records;
        let entry = self.appended.entry(partition).or_insert_with(|| AppendedPartition {
            partition,
            first_offset,
            last_offset: first_offset,
            records: 0,
            durability: durability.to_string(),
        });
        entry.last_offset = first_offset + records - 1;
        entry.records += records;
    }

    fn mark_failed(&mut self, record: u64) {
        self.first_failed = Some(self.first_failed.map_or(record, |first| first.min(record)));
    }

    /// The response to a request that failed before any record was durable.
    async fn error_response(mut self, error: HttpError) -> Response {
        if self.body_ended || self.lines.discard(BODY_END_TIMEOUT).await {
            return error.into_response();
        }
        let (status, document) = (error.status(), json_line(&error.body()));
        let discard = stream::once(async move {
            self.lines.discard(DISCARD_TIMEOUT).await;
            Bytes::new()
        });
        let body = stream::once(async { document }).chain(discard).map(Ok::<_, Infallible>);
        (status, [(CONTENT_TYPE, "application/json")], Body::from_stream(body)).into_response()
    }

    /// The last line of a response that fails after records are durable.
    fn error_line(&self, error: &HttpError) -> Bytes {
        let mut line = json!({
            "error": error.body().error,
            "acknowledged": self.acknowledged,
            "without_gap": self.without_gap(),
        });
        if let Some(warning) = &self.warning {
            line["warning"] = json!(warning);
        }
        json_line(&line)
    }
}

fn with_line_number(error: HttpError, line: u64) -> HttpError {
    error.prefixed(&format!("line {line}"))
}
