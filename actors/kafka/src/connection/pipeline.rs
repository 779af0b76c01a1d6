//! Reads requests from a connection and writes the responses, in order.
//!
//! ```text
//!   socket ─▶ read_requests ─▶ queue of ≤ 64 ─▶ write_responses ─▶ socket
//!                  │                                  │
//!       starts the appends of               waits for the appends;
//!       produce requests, in order          handles all other requests
//! ```
//!
//! Requests take effect in the order in which they were sent. The appends of successive
//! produce requests start without waiting for each other, and so share a disk sync. A produce
//! request that follows any other request waits until that one is answered. Both halves run in
//! one task, so that dropping the task ends everything.

use super::request_queue::{RequestCost, RequestQueue};
use super::response_writer::ResponseWriter;
use crate::context::{ConnectionAddresses, KafkaContext};
use crate::frame::{FrameError, FrameReader};
use crate::handlers::{api_versions, produce};
use crate::request::{CloseReason, KafkaRequest, ParsedRequest, api_of, parse_request};
use crate::request_timer::RequestTimer;
use crate::response::KafkaResponse;
use crate::supported_apis::{ApiHandler, HandleRequest};
use bytes::Bytes;
use futures::poll;
use kafka_protocol::messages::ApiKey;
use pyralog_behaviour::Vitals;
use pyralog_listener::{ConnectionReader, ConnectionWriter, IncomingConnection};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use thiserror::Error;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::Instant;

/// How long the requests in the queue may take after the client has closed its side.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Why a connection ended, other than that the client closed it.
#[derive(Debug, Error)]
pub(super) enum ConnectionError {
    /// No further request could be read.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// A request that cannot be answered.
    #[error(transparent)]
    Close(#[from] CloseReason),
    /// The client did not receive its responses.
    #[error("a response could not be delivered: {0}")]
    Write(io::Error),
    /// The client sent no request for this long.
    #[error("idle for {0:?}")]
    Idle(Duration),
}

impl ConnectionError {
    /// True if a request was larger than the operator allows.
    pub(super) fn is_size_limit(&self) -> bool {
        matches!(self, ConnectionError::Frame(FrameError::Close(CloseReason::TooLarge { .. })))
    }
}

/// The work that is left for a request in the queue.
enum QueuedWork {
    /// Wait for the appends.
    Produce(produce::PendingProduce),
    /// Handle the request.
    Other(HandleRequest, KafkaRequest),
    /// Tell the client which versions of ApiVersions there are.
    UnknownApiVersions { correlation_id: i32 },
}

/// A request in the queue.
struct QueuedRequest {
    work: QueuedWork,
    api: ApiKey,
    /// When its last byte was read.
    received: Instant,
    /// Its share of the memory of all connections.
    memory: OwnedSemaphorePermit,
}

/// The half that reads.
struct RequestReader<'a> {
    frames: FrameReader<ConnectionReader>,
    context: &'a KafkaContext,
    vitals: Vitals,
    idle_timer: RequestTimer,
    refused: produce::RefusedBatches,
    queue: &'a RequestQueue<QueuedRequest>,
}

/// Serves until the client closes the connection, an error occurs, or the sender of `stop` is
/// dropped.
pub(super) async fn serve(
    incoming: IncomingConnection,
    context: Arc<KafkaContext>,
    addresses: ConnectionAddresses,
    vitals: Vitals,
    stop: oneshot::Receiver<()>,
) -> Result<(), ConnectionError> {
    let (from, to) = incoming.open().await.map_err(FrameError::Io)?.into_split();
    let settings = &context.settings;
    let queue = RequestQueue::new(settings.connection_bytes_max);
    let reader = RequestReader {
        frames: FrameReader::new(from, settings.request_bytes_max, settings.transfer_timeout),
        context: &context,
        vitals,
        idle_timer: RequestTimer::new(),
        refused: produce::RefusedBatches::default(),
        queue: &queue,
    };
    let mut writing = pin!(write_responses(&queue, to, &context, addresses));
    let ended = tokio::select! {
        // The queue needs the writer to be polled after the reader.
        biased;
        _ = stop => Ok(()),
        ended = read_requests(reader) => ended,
        ended = &mut writing => return ended,
    };
    // The writer ends after it has answered everything in the queue.
    queue.close();
    match tokio::time::timeout(DRAIN_TIMEOUT, writing).await {
        Ok(written) => ended.and(written),
        Err(_) => ended,
    }
}

async fn read_requests(mut reader: RequestReader<'_>) -> Result<(), ConnectionError> {
    let (context, queue) = (reader.context, reader.queue);
    while reader.wait_for_request().await? {
        let acquire_memory = async |bytes| {
            queue.wait_for_room(bytes).await;
            context.acquire_request_memory(bytes).await
        };
        let (frame, memory) = reader.frames.read_frame(acquire_memory).await?;
        let (api, received) = (api_of(&frame), Instant::now());
        let queued = reader.enqueue(frame, received, memory).await;
        if let (Err(_), Some(api)) = (&queued, api) {
            context.metrics.record_closed(api.key, received.elapsed());
        }
        queued?;
    }
    Ok(())
}

impl RequestReader<'_> {
    /// Waits for a request; false if the client closed its side.
    async fn wait_for_request(&mut self) -> Result<bool, ConnectionError> {
        let idle_timeout = self.context.settings.idle_timeout;
        loop {
            let deadline = Instant::now() + idle_timeout;
            match self.idle_timer.until(deadline, self.frames.wait_for_data()).await {
                Some(has_data) => return Ok(has_data.map_err(FrameError::Io)?),
                // A client that waits for a response is not idle.
                None if !self.queue.is_idle() => {}
                None => return Err(ConnectionError::Idle(idle_timeout)),
            }
        }
    }

    async fn enqueue(
        &mut self,
        frame: Bytes,
        received: Instant,
        memory: OwnedSemaphorePermit,
    ) -> Result<(), ConnectionError> {
        let bytes = frame.len();
        let parsed = parse_request(frame)?;
        let api = match &parsed {
            ParsedRequest::Known(request) => request.api.key,
            ParsedRequest::UnknownApiVersions { .. } => ApiKey::ApiVersions,
        };
        let work = match parsed {
            ParsedRequest::Known(request) => match request.api.handler {
                ApiHandler::Produce => {
                    self.queue.wait_for_other_requests().await;
                    let started = produce::start(self.context, request, &mut self.refused);
                    QueuedWork::Produce(started.await?)
                }
                ApiHandler::Other(handle) => QueuedWork::Other(handle, request),
            },
            ParsedRequest::UnknownApiVersions { correlation_id } => {
                QueuedWork::UnknownApiVersions { correlation_id }
            }
        };
        self.vitals.handled();
        let cost = RequestCost { bytes, is_produce: matches!(work, QueuedWork::Produce(_)) };
        self.queue.push(QueuedRequest { work, api, received, memory }, cost);
        Ok(())
    }
}

async fn write_responses(
    queue: &RequestQueue<QueuedRequest>,
    to: ConnectionWriter,
    context: &KafkaContext,
    addresses: ConnectionAddresses,
) -> Result<(), ConnectionError> {
    let mut writer = ResponseWriter::new(to, context.settings.transfer_timeout);
    let mut timer = RequestTimer::new();
    let mut refused = produce::RefusedBatches::default();
    loop {
        let (QueuedRequest { work, api, received, memory }, in_flight) = match queue.try_pop() {
            Some(next) => next,
            None => {
                writer.flush().await.map_err(ConnectionError::Write)?;
                match queue.pop().await {
                    Some(next) => next,
                    None => return Ok(()),
                }
            }
        };
        let mut response = pin!(respond(context, addresses, work, &mut timer, &mut refused));
        let response = match poll!(&mut response) {
            Poll::Ready(response) => response,
            Poll::Pending => {
                writer.flush().await.map_err(ConnectionError::Write)?;
                response.await
            }
        };
        context.metrics.record(api, received.elapsed(), &response);
        writer.write(response?, (memory, in_flight)).await.map_err(ConnectionError::Write)?;
    }
}

/// The response to a request; `None` for a produce request with acks=0.
async fn respond(
    context: &KafkaContext,
    addresses: ConnectionAddresses,
    work: QueuedWork,
    timer: &mut RequestTimer,
    refused: &mut produce::RefusedBatches,
) -> Result<Option<KafkaResponse>, CloseReason> {
    match work {
        QueuedWork::Produce(pending) => pending.wait(timer, refused).await,
        QueuedWork::Other(handle, request) => handle(context, addresses, &request).await.map(Some),
        QueuedWork::UnknownApiVersions { correlation_id } => {
            api_versions::unknown_version(correlation_id).map(Some)
        }
    }
}
