//! Produce: appends record batches and returns their offsets.
//!
//! A request is handled in two steps. [`start`] validates every batch and submits it to its
//! partition, in the order of the connection. [`PendingProduce::wait`] waits until all batches are
//! as durable as their logs promise. Between the two steps the connection reads the next request,
//! so that a producer with five requests in flight shares one disk sync.
//!
//! With acks=1 the batch is then as durable on the leader as the log promises, with acks=all on all
//! copies that are in sync. With acks=0 there is no response, and an error closes the connection.

mod consent;
mod refused_batches;
mod repeats;
mod response;

pub(crate) use consent::LastConsent;
pub(crate) use refused_batches::RefusedBatches;

use crate::authorization::NamedLog;
use crate::client_warnings::ClientLimit;
use crate::context::{ConnectionAddresses, KafkaContext};
use crate::kafka_errors::{
    INVALID_RECORD, INVALID_REQUIRED_ACKS, INVALID_TIMESTAMP, MESSAGE_TOO_LARGE,
    NOT_LEADER_OR_FOLLOWER, OUT_OF_ORDER_SEQUENCE_NUMBER, REQUEST_TIMED_OUT, UNKNOWN_PRODUCER_ID,
    UNKNOWN_SERVER_ERROR, batch_error, kafka_error, records_error,
};
use crate::request::{CloseReason, KafkaRequest};
use crate::request_timer::RequestTimer;
use crate::response::KafkaResponse;
use bytes::Bytes;
use consent::RequestConsent;
use pyralog_model::{ApiError, BatchError, BatchHeader, ErrorCode};
use pyralog_shen::{
    AppendResponse, BatchRefusal, PendingAppend, ProducedBatches, ValidatedAppend, ValidatedBatches,
};
use refused_batches::SentBatch;
use repeats::check_repeat;
use response::ProduceResponse;
use std::time::Duration;
use thiserror::Error;
use tokio::time::Instant;

/// The bounds of a client's timeout. Some clients send 0 and mean "no limit".
const TIMEOUT_MIN: Duration = Duration::from_secs(1);
const TIMEOUT_MAX: Duration = Duration::from_secs(300);

/// A produce request whose batches are submitted.
pub(crate) struct PendingProduce {
    request: KafkaRequest,
    acks: i16,
    deadline: Instant,
    /// How long the quota of the user wants the client to wait.
    throttle: Duration,
    topics: Vec<ProduceTopic>,
}

pub(crate) struct ProduceTopic {
    /// Valid UTF-8. It shares the memory of the request.
    name: Bytes,
    partitions: Vec<ProducePartition>,
}

pub(crate) struct ProducePartition {
    index: i32,
    /// The position of its records in the body of the request.
    records_at: u32,
    append: Result<PendingAppend, ProduceError>,
}

/// The error of one partition.
struct ProduceError {
    code: i16,
    cause: ProduceErrorCause,
    /// The index of the record that caused the error, if it was a single one.
    record: Option<i32>,
}

/// Formatted only when the response contains the message.
#[derive(Debug, Error)]
enum ProduceErrorCause {
    #[error("{0}")]
    Message(&'static str),
    #[error(transparent)]
    Refused(BatchRefusal),
    #[error("{0}")]
    Api(Box<ApiError>),
}

impl ProduceError {
    fn new(code: i16, cause: ProduceErrorCause) -> ProduceError {
        ProduceError { code, cause, record: None }
    }

    fn with_message(code: i16, message: &'static str) -> ProduceError {
        ProduceError::new(code, ProduceErrorCause::Message(message))
    }
}

impl From<ApiError> for ProduceError {
    fn from(error: ApiError) -> ProduceError {
        ProduceError::new(kafka_error(error.code), ProduceErrorCause::Api(Box::new(error)))
    }
}

impl From<BatchRefusal> for ProduceError {
    fn from(refusal: BatchRefusal) -> ProduceError {
        let (code, record) = match &refusal {
            BatchRefusal::Batch(error) => (batch_error(error), None),
            BatchRefusal::Records(error) => (records_error(error), error.record()),
            BatchRefusal::TooLarge { .. } => (MESSAGE_TOO_LARGE, None),
            BatchRefusal::AppendTime => (INVALID_TIMESTAMP, None),
            BatchRefusal::Transactional
            | BatchRefusal::Control
            | BatchRefusal::NotDurable
            | BatchRefusal::NoSequence
            | BatchRefusal::SeveralIdempotent => (INVALID_RECORD, None),
        };
        ProduceError { code, cause: ProduceErrorCause::Refused(refusal), record }
    }
}

/// The value of acks with which a client waits for all copies.
const ALL: i16 = -1;
/// All formats of records have their version in this byte.
const MAGIC_POSITION: usize = 16;

/// Validates the batches and submits them in order.
pub(crate) async fn start(
    context: &KafkaContext,
    request: KafkaRequest,
    refused: &mut RefusedBatches,
    last_consent: &mut LastConsent,
) -> Result<PendingProduce, CloseReason> {
    let mut reader = request.reader();
    let transactional_id = if request.version >= 3 { reader.nullable_string()? } else { None };
    let acks = reader.i16()?;
    let timeout = Duration::from_millis(reader.i32()?.max(0) as u64);
    let deadline = Instant::now() + timeout.clamp(TIMEOUT_MIN, TIMEOUT_MAX);
    let request_error = request_error(transactional_id.is_some(), acks);
    let consent = match transactional_id.filter(|_| request_error.is_none()) {
        Some(name) => {
            let ask = RequestConsent::ask(context, &request, name, reader.clone(), last_consent);
            Some(Box::pin(ask).await?)
        }
        None => None,
    };
    let count = reader.count()?;
    let mut topics = Vec::with_capacity(count.min(reader.remaining()));
    for _ in 0..count {
        let name = reader.string()?;
        let log = request.find_log(context, name);
        let count = reader.count()?;
        let mut partitions = Vec::with_capacity(count.min(reader.remaining()));
        for _ in 0..count {
            let index = reader.i32()?;
            // Null gets the same error as no bytes.
            let records = reader.nullable_bytes()?.unwrap_or_default();
            let records_at = request.body.len() - reader.remaining() - records.len();
            let records_at = u32::try_from(records_at).unwrap_or(u32::MAX);
            reader.skip_tagged_fields()?;
            let append = match request_error {
                Some((code, message)) => Err(ProduceError::with_message(code, message)),
                None => {
                    let sent = || SentBatch::parse(name, index, records);
                    let earlier = refused.find(sent);
                    let batches = request.body.slice_ref(records);
                    let append =
                        append(context, &log, index, batches, acks, earlier, consent.as_ref())
                            .await;
                    match &append {
                        Ok(_) if earlier.is_none() => {}
                        Ok(_) => refused.remove(sent()),
                        Err(error) => refused.add(sent(), error.code),
                    }
                    append
                }
            };
            partitions.push(ProducePartition { index, records_at, append });
        }
        reader.skip_tagged_fields()?;
        topics.push(ProduceTopic { name: request.body.slice_ref(name.as_bytes()), partitions });
    }
    let throttle = request.caller.charge_on_credit(request.body.len());
    Ok(PendingProduce { request, acks, deadline, throttle, topics })
}

/// The error that all partitions of an invalid request get.
fn request_error(is_transactional: bool, acks: i16) -> Option<(i16, &'static str)> {
    match acks {
        ALL => None,
        _ if is_transactional => Some((INVALID_REQUIRED_ACKS, "a transaction needs acks=all")),
        0 | 1 => None,
        _ => Some((INVALID_REQUIRED_ACKS, "acks must be 0, 1 or -1 (all)")),
    }
}

/// `refused` is an earlier batch of the same producer that has not reached the partition.
async fn append(
    context: &KafkaContext,
    named: &NamedLog<'_>,
    index: i32,
    records: Bytes,
    acks: i16,
    refused: Option<BatchHeader>,
    consent: Option<&RequestConsent>,
) -> Result<PendingAppend, ProduceError> {
    consent.map_or(Ok(()), RequestConsent::check_allowed)?;
    let unknown =
        |message| ProduceError::with_message(context.unknown_log(NOT_LEADER_OR_FOLLOWER), message);
    if let Some(error) = named.denial() {
        return Err(error.clone().into());
    }
    let log = named.get().ok_or_else(|| unknown("no log has this name"))?;
    let partition = named.partition(index, NOT_LEADER_OR_FOLLOWER);
    let (id, stored) =
        partition.map_err(|_| unknown("the log has no partition with this number"))?;
    // A message of the old formats can be shorter than the header of a batch, and would count as corrupt.
    if let Some(&magic @ (0 | 1)) = records.get(MAGIC_POSITION) {
        return Err(BatchRefusal::Batch(BatchError::Magic(magic as i8)).into());
    }
    let batches = ProducedBatches::split(records, &log.settings)?;
    let consent = match (batches.transactional_producer(), consent) {
        (None, None) => None,
        (Some(producer), Some(consent)) => consent.of_batch(id, producer)?,
        _ => return Err(BatchRefusal::Transactional.into()),
    };
    let batches = validate(context, batches).await?;
    let (first_without_key, timestamps) = (batches.first_without_key, batches.timestamps);
    let limits = log.settings.timestamp_limits();
    if let Some((min, max)) = timestamps.filter(|_| limits.is_set()) {
        let now = stored.wall_time(id)?.0;
        limits.check(min, now).and(limits.check(max, now))?;
    }
    let append = ValidatedAppend { batches, waits_for_copies: acks == ALL, refused, consent };
    let append = stored.append_validated(id, append).await;
    append.map_err(|error| {
        let is_key_missing = error.code == ErrorCode::KeyMissing;
        let mut error = ProduceError::from(error);
        error.record = first_without_key.filter(|_| is_key_missing);
        error
    })
}

async fn validate(
    context: &KafkaContext,
    batches: ProducedBatches,
) -> Result<ValidatedBatches, ProduceError> {
    if batches.is_quick() {
        return Ok(batches.validate()?);
    }
    // This would block other connections on this thread.
    let _permit = context.acquire_decompression().await;
    match tokio::task::spawn_blocking(move || batches.validate()).await {
        Ok(validated) => Ok(validated?),
        Err(_) => Err(ProduceError::with_message(
            UNKNOWN_SERVER_ERROR,
            "the validation of the batch failed",
        )),
    }
}

impl PendingProduce {
    /// How long the connection must wait before it reads on.
    pub(crate) fn pause(&self) -> Duration {
        self.throttle
    }

    /// Waits until all batches are as durable as their logs promise. Returns no response with
    /// acks=0. `answered` has the refusals in the earlier responses of the connection.
    pub(crate) async fn wait(
        self,
        context: &KafkaContext,
        addresses: ConnectionAddresses,
        timer: &mut RequestTimer,
        answered: &mut RefusedBatches,
    ) -> Result<Option<KafkaResponse>, CloseReason> {
        if !self.throttle.is_zero() && Instant::now() + self.throttle > self.deadline {
            let message = "a producer's pause for its quota exceeds its timeout, so it may repeat \
                           records unless it is idempotent; use smaller requests, or raise the quota";
            context.warnings.warn(addresses.client.ip(), ClientLimit::QuotaPause, message);
        }
        if self.request.may_be_from_kafkajs() {
            let message = "if this client is kafkajs, it can repeat or omit records after a failure or a change \
                           of leaders; give each `send` one fixed partition, or use another client";
            context.warnings.warn(addresses.client.ip(), ClientLimit::UnsafeRepeats, message);
        }
        let mut response = ProduceResponse::start(context, addresses, &self.request, &self.topics);
        let mut first_error = None;
        for topic in self.topics {
            response.start_topic(&topic);
            for ProducePartition { index, records_at, append } in topic.partitions {
                let find = || {
                    let log = self.request.find_log(context, str::from_utf8(&topic.name).ok()?);
                    log.partition(index, NOT_LEADER_OR_FOLLOWER).ok()
                };
                let is_repeat = append.as_ref().is_ok_and(PendingAppend::is_repeat);
                let appended = wait_for_append(append, self.deadline, timer).await;
                let mut appended = follow_refusal(appended, answered, || {
                    let records = self.request.body.get(records_at as usize..)?;
                    SentBatch::parse(str::from_utf8(&topic.name).ok()?, index, records)
                });
                if is_repeat
                    && self.request.may_be_from_kafkajs()
                    && let (Ok(stored), Some((id, records))) = (&appended, find())
                {
                    let sent = self.request.body.slice(records_at as usize..);
                    let check =
                        check_repeat(context, addresses, records, id, stored.base_offset, sent);
                    appended = Box::pin(check).await.and(appended);
                }
                if let (0, Err(error)) = (self.acks, &appended) {
                    first_error.get_or_insert_with(|| error.cause.to_string());
                }
                response.write_partition(index, appended, || find().map(|(id, _)| id));
            }
            response.end_topic();
        }
        match (self.acks, first_error) {
            (0, None) => Ok(None),
            (0, Some(error)) => Err(CloseReason::ProduceFailed(error)),
            _ => Ok(Some(response.finish(&self.request, self.throttle))),
        }
    }
}

/// Gives a batch that is out of order the error of the refused batch before it. After
/// OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka would raise its epoch and send the undecided batches of all
/// its partitions again, which would then be stored twice.
fn follow_refusal<'a>(
    appended: Result<AppendResponse, ProduceError>,
    answered: &mut RefusedBatches,
    sent: impl FnOnce() -> Option<SentBatch<'a>>,
) -> Result<AppendResponse, ProduceError> {
    match &appended {
        Ok(_) if answered.is_empty() => {}
        Ok(_) => answered.remove(sent()),
        Err(ProduceError { code: OUT_OF_ORDER_SEQUENCE_NUMBER | UNKNOWN_PRODUCER_ID, .. }) => {
            if let Some(code) = answered.error_before(sent()) {
                let message = "an earlier batch of this producer was refused; send that one first";
                return Err(ProduceError::with_message(code, message));
            }
        }
        Err(error) => answered.add(sent(), error.code),
    }
    appended
}

async fn wait_for_append(
    append: Result<PendingAppend, ProduceError>,
    deadline: Instant,
    timer: &mut RequestTimer,
) -> Result<AppendResponse, ProduceError> {
    match timer.until(deadline, append?).await {
        Some(appended) => Ok(appended?),
        None => {
            let message = "the batch is not durable within the request's timeout; it may still \
                           become durable";
            Err(ProduceError::with_message(REQUEST_TIMED_OUT, message))
        }
    }
}
