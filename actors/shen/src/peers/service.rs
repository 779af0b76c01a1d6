//! Answers the requests of other nodes.

use super::copies::encode_copies;
use super::forwarding::{ForwardedRequest, ForwardedResponse};
use super::message::{
    HEARTBEAT_INTERVAL, MESSAGE_BYTES_MAX, Message, MessageBody, MessageReader, PAYLOAD_BYTES_MAX,
};
use super::protocol::{PeerRequest, PeerResponse, RequestHead, decode, encode, encode_found};
use crate::records::{FindKey, ProducedBatches, Records, ValidatedAppend, after_queueing};
use crate::shen::Shen;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Body;
use hyper::{Request, Response};
use pyralog_cluster::CallServiceId;
use pyralog_model::{ApiError, ErrorCode, Isolation, Offset, PartitionId};
use pyralog_pharaoh::DirectoryCopyState;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// Requests that are answered at the same time, besides the two kinds below.
const REQUESTS_MAX: usize = 256;
/// Requests that wait for records at the same time.
const WAITING_MAX: usize = 4_096;
/// Takes and acknowledgements at the same time. They wait for requests to shards, so they must not use their slots.
const QUEUE_REQUESTS_MAX: usize = 256;
/// Bytes of requests that are in memory at the same time.
const RECEIVED_BYTES_MAX: usize = 64 << 20;
// Otherwise the longest request would wait for ever.
const _: () = assert!(MESSAGE_BYTES_MAX <= RECEIVED_BYTES_MAX);
/// How long a request waits because of these limits.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest pause in a request.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long this node's copy of the directory may be behind that of the caller.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest time limit for a lookup of a key.
const FIND_TIMEOUT_MAX: Duration = Duration::from_secs(60);
/// The most partitions in a request. A log has no more.
const PARTITIONS_MAX: usize = 10_000;
/// The most bytes of a read, unless its first batch is larger.
const READ_BYTES_MAX: usize = 1 << 20;

/// Answers the requests of other nodes for the partitions of this one. Clones share their limits.
#[derive(Debug, Clone)]
pub struct PeerService {
    shen: Shen,
    requests: Arc<Semaphore>,
    waiting: Arc<Semaphore>,
    queue_requests: Arc<Semaphore>,
    received_bytes: Arc<Semaphore>,
}

/// A response with its payload.
type Answer = Result<(PeerResponse, Vec<Bytes>), ApiError>;

impl PeerService {
    /// The service of this node.
    pub fn new(shen: &Shen) -> PeerService {
        PeerService {
            shen: shen.for_own_partitions().for_scans(),
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
            waiting: Arc::new(Semaphore::new(WAITING_MAX)),
            queue_requests: Arc::new(Semaphore::new(QUEUE_REQUESTS_MAX)),
            received_bytes: Arc::new(Semaphore::new(RECEIVED_BYTES_MAX)),
        }
    }

    /// Answers a request. The body of the response receives the request and does the work.
    pub fn respond<B>(&self, request: Request<B>) -> Response<MessageBody>
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Send,
    {
        let service = self.clone();
        let work = async move {
            let answer = match service.receive(request.into_body()).await {
                Ok((head, payload, _permit)) => service.answer(&head, payload).await,
                Err(error) => Err(error),
            };
            let (answer, payload) = match answer.and_then(check_length) {
                Ok((response, payload)) => (Ok(response), payload),
                Err(error) => (Err(error), Vec::new()),
            };
            Message { head: encode(&answer), payload }
        };
        Response::new(MessageBody::later(work, HEARTBEAT_INTERVAL))
    }

    /// Receives head and payload. The permit is for their memory.
    async fn receive<B>(
        &self,
        mut body: B,
    ) -> Result<(Bytes, Bytes, Option<OwnedSemaphorePermit>), ApiError>
    where
        B: Body<Data = Bytes> + Unpin,
    {
        let invalid = |message: String| ApiError::new(ErrorCode::RequestInvalid, message);
        let (mut reader, mut permit) = (MessageReader::default(), None);
        loop {
            let frame = timeout(RECEIVE_TIMEOUT, body.frame()).await;
            let Some(frame) = frame.map_err(|_| invalid("the request stopped".to_owned()))? else {
                break;
            };
            let frame = frame.map_err(|_| invalid("the request broke off".to_owned()))?;
            if let Ok(piece) = frame.into_data() {
                reader.push(piece).map_err(|error| invalid(error.to_string()))?;
            }
            if let (None, Some(bytes)) = (&permit, reader.message_bytes()) {
                permit = Some(acquire(&self.received_bytes, bytes).await?);
            }
        }
        let (head, payload) = reader.finish().map_err(|error| invalid(error.to_string()))?;
        Ok((head, payload, permit))
    }

    async fn answer(&self, head: &[u8], payload: Bytes) -> Answer {
        let RequestHead { directory_index, request } = decode(head)?;
        let slots = match request {
            PeerRequest::WaitForRecords(_) => &self.waiting,
            PeerRequest::Call(id) if id == u16::from(CallServiceId::ShareWaits) => &self.waiting,
            PeerRequest::Call(id) if id == u16::from(CallServiceId::ShareQueues) => {
                &self.queue_requests
            }
            _ => &self.requests,
        };
        let _slot = acquire(slots, 1).await?;
        self.wait_for_directory(directory_index, &request).await?;
        handle(&self.shen, request, payload).await
    }

    /// Waits until this node knows the changes that the caller knows. A node that gets no changes serves the
    /// records of the partitions that it knows, as it does for its own clients.
    async fn wait_for_directory(&self, index: u64, request: &PeerRequest) -> Result<(), ApiError> {
        let hub = &self.shen.view().hub;
        let directory = hub.directory();
        let is_known =
            |all: Vec<PartitionId>| all.into_iter().all(|id| directory.placement(id).is_some());
        if directory.last_index() >= index
            || matches!(hub.state(), DirectoryCopyState::Waiting(_))
                && request.partitions_of_records().is_some_and(is_known)
        {
            return Ok(());
        }
        match (hub.wait_for_index(index, DIRECTORY_TIMEOUT).await, hub.state()) {
            (Ok(_), _) => Ok(()),
            (Err(_), DirectoryCopyState::Waiting(cause)) => {
                let message = format!("this node lacks recent changes of the cluster: {cause}");
                Err(ApiError::new(ErrorCode::Unavailable, message))
            }
            (Err(_), _) => Err(ApiError::unavailable("this node's copy of the directory")),
        }
    }
}

fn check_length((response, payload): (PeerResponse, Vec<Bytes>)) -> Answer {
    if payload.iter().map(Bytes::len).sum::<usize>() <= PAYLOAD_BYTES_MAX {
        return Ok((response, payload));
    }
    let message = "the response of another node is too long; ask for fewer records";
    Err(ApiError::new(ErrorCode::RecordTooLarge, message))
}

async fn acquire(
    semaphore: &Arc<Semaphore>,
    permits: usize,
) -> Result<OwnedSemaphorePermit, ApiError> {
    let permits = u32::try_from(permits).unwrap_or(u32::MAX);
    match timeout(ADMISSION_TIMEOUT, Arc::clone(semaphore).acquire_many_owned(permits)).await {
        Ok(permit) => Ok(permit.expect("the semaphore is never closed")),
        Err(_) => {
            let message = "the node answers too many requests of other nodes; try again later";
            Err(ApiError::new(ErrorCode::Overloaded, message))
        }
    }
}

/// Executes a request on the partitions of this node.
pub(super) async fn handle(shen: &Shen, request: PeerRequest, payload: Bytes) -> Answer {
    match request {
        PeerRequest::Append(partition) => append(shen.records(), partition, payload).await,
        PeerRequest::AppendInternal(partition) => {
            append(shen.for_cluster().records(), partition, payload).await
        }
        PeerRequest::AppendTentative(partition) => {
            append(&shen.records().for_tentative_appends(), partition, payload).await
        }
        PeerRequest::Read { partition, from, bytes_max } => {
            read(shen, partition, from, bytes_max).await
        }
        PeerRequest::ReadUncommitted { partition, from, bytes_max } => {
            read(&shen.with_isolation(Isolation::ReadUncommitted), partition, from, bytes_max).await
        }
        PeerRequest::Describe(partitions) => {
            check_count(partitions.len())?;
            let views = shen.records().partitions(&partitions).await;
            let inexact = views.iter().map(|view| view.as_ref().is_ok_and(|it| !it.is_start_exact));
            let payload = inexact.map(u8::from).collect();
            Ok((PeerResponse::described(views), vec![payload]))
        }
        PeerRequest::WaitForRecords(ends) => {
            check_count(ends.len())?;
            let stable_ends = shen.records().wait_for_records(ends).await?;
            Ok((PeerResponse::StableEnds(stable_ends), Vec::new()))
        }
        PeerRequest::FindKey { log, partitions, key, before, records_max, timeout_ms } => {
            check_count(partitions.len())?;
            let log = shen.view().log_by_number(log)?;
            let find = FindKey {
                key: key.into(),
                partition: None,
                before,
                records_max: records_max as usize,
                timeout: Duration::from_millis(timeout_ms).min(FIND_TIMEOUT_MAX),
            };
            let found = shen.records().find_key_here(&log, &find, &partitions).await?;
            let (records, payload) = encode_found(found);
            Ok((PeerResponse::Found(records), payload))
        }
        PeerRequest::BatchAtTime { partition, timestamp_ms, from } => {
            let batch = shen.records().batch_at_time_from(partition, timestamp_ms, from).await?;
            Ok((PeerResponse::Batch, batch.into_iter().collect()))
        }
        PeerRequest::NewestBatch(partition) => {
            let batch = shen.records().newest_batch(partition).await?;
            Ok((PeerResponse::Batch, batch.into_iter().collect()))
        }
        PeerRequest::EpochEnd(partition, epoch) => {
            let end = shen.records().epoch_end(partition, epoch).await?;
            Ok((PeerResponse::EpochEnd(end), Vec::new()))
        }
        PeerRequest::DeleteRecords { partition, before } => {
            let log_start = shen.records().delete_records(partition, before).await?;
            Ok((PeerResponse::Deleted { log_start }, Vec::new()))
        }
        PeerRequest::Http { method, path } => {
            let handler = shen.view().peers().and_then(|peers| peers.http_handler());
            let handler = handler.ok_or_else(|| ApiError::unavailable("the HTTP API"))?;
            let request = ForwardedRequest { method, path, body: payload };
            let ForwardedResponse { status, body } = handler(request).await;
            Ok((PeerResponse::Http { status }, vec![body]))
        }
        PeerRequest::Call(service) => {
            let unknown = || {
                let message =
                    "the request is of a later version of Pyralog; upgrade the older node";
                ApiError::new(ErrorCode::NotSupported, message)
            };
            let service = shen.view().peers().and_then(|peers| peers.service(service));
            let response = service.ok_or_else(unknown)?.call(payload.into()).await;
            Ok((PeerResponse::Called, vec![response.into()]))
        }
        PeerRequest::DescribeCopies(log) => Ok(encode_copies(shen.view().own_copies(log))),
    }
}

async fn read(shen: &Shen, partition: PartitionId, from: Offset, bytes_max: u32) -> Answer {
    let read =
        shen.records().read(partition, from, (bytes_max as usize).min(READ_BYTES_MAX)).await?;
    Ok((PeerResponse::read(read.scarab_bases, read.watermarks), read.batches))
}

async fn append(records: &Records, partition: PartitionId, payload: Bytes) -> Answer {
    let log = records.view.log_by_number(partition.log)?;
    // Checksums and decompression would block other requests.
    let validate = move || ProducedBatches::split(payload, &log.settings)?.validate();
    let batches = tokio::task::spawn_blocking(validate).await;
    let batches = batches.map_err(|_| ApiError::unavailable("the validation of batches"))??;
    let append = ValidatedAppend { batches, waits_for_copies: true, refused: None, consent: None };
    let append = records.append_validated(partition, append).await?;
    Ok((append.await.map_err(after_queueing)?.into(), Vec::new()))
}

fn check_count(partitions: usize) -> Result<(), ApiError> {
    if (1..=PARTITIONS_MAX).contains(&partitions) {
        return Ok(());
    }
    let message = format!("a request is for 1 to {PARTITIONS_MAX} partitions, not {partitions}");
    Err(ApiError::new(ErrorCode::RequestInvalid, message))
}
