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

use super::librdkafka::Librdkafka;
use super::login::ConnectionLogin;
use super::request_queue::{RequestCost, RequestQueue};
use super::response_writer::ResponseWriter;
use crate::authorization::ApiPermission;
use crate::client_library::ClientLibrary;
use crate::client_warnings::ClientLimit;
use crate::context::{ConnectionAddresses, KafkaContext};
use crate::frame::{FrameError, FrameReader};
use crate::handlers::{api_versions, fetch, produce, shares};
use crate::request::{CloseReason, KafkaRequest, ParsedRequest, api_of, parse_request};
use crate::request_timer::RequestTimer;
use crate::response::KafkaResponse;
use crate::supported_apis::{ApiHandler, HandleRequest};
use bytes::Bytes;
use futures::poll;
use kafka_protocol::messages::ApiKey;
use pyralog_access::{LOGIN_TIMEOUT, QuotaKind};
use pyralog_behaviour::Vitals;
use pyralog_listener::{ConnectionReader, ConnectionWriter, IncomingConnection, PendingLogin};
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

/// The largest request before a login.
const LOGIN_REQUEST_BYTES_MAX: usize = 64 << 10;
/// How often a connection that pauses looks whether its quota was raised.
const QUOTA_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Further above its quota, a user cannot avoid its pauses with new connections.
const QUOTA_DEBT_MAX: Duration = Duration::from_secs(60);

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
    /// The first produce request of the connection was not stored.
    #[error("the user is more than {QUOTA_DEBT_MAX:?} above its quota; see `pyralog quota`")]
    AboveQuota,
    /// The end of the connection wakes the client.
    #[error("librdkafka is silent, and may hang in send_offsets_to_transaction")]
    MayHang,
}

impl ConnectionError {
    /// The limit that an operator should hear of.
    pub(super) fn limit(&self) -> Option<ClientLimit> {
        match self {
            ConnectionError::Frame(FrameError::Close(CloseReason::TooLarge { .. })) => {
                Some(ClientLimit::RequestBytes)
            }
            ConnectionError::Close(CloseReason::Login(_)) => Some(ClientLimit::Login),
            ConnectionError::AboveQuota => Some(ClientLimit::Quota),
            _ => None,
        }
    }
}

/// The work that is left for a request in the queue.
enum QueuedWork {
    /// Wait for the appends.
    Produce(produce::PendingProduce),
    /// Handle the request.
    Other(HandleRequest, KafkaRequest),
    /// Handle the request with the state of earlier fetches.
    Fetch(KafkaRequest),
    /// Handle the request with the share session.
    Share(KafkaRequest),
    /// Send the answer to a SASL request.
    Answered(KafkaResponse),
    /// Tell the client which versions of ApiVersions there are.
    UnknownApiVersions { correlation_id: i32 },
}

/// A request in the queue.
struct QueuedRequest {
    work: QueuedWork,
    api: ApiKey,
    /// When its last byte was read.
    received: Instant,
    /// Its share of the memory of all connections. A client without a login gets none.
    memory: Option<OwnedSemaphorePermit>,
}

/// The half that reads.
struct RequestReader<'a> {
    frames: FrameReader<ConnectionReader>,
    context: &'a KafkaContext,
    login: ConnectionLogin,
    vitals: Vitals,
    idle_timer: RequestTimer,
    refused: produce::RefusedBatches,
    consent: produce::LastConsent,
    queue: &'a RequestQueue<QueuedRequest>,
    share: &'a shares::ShareConnection,
    /// What the quota demands after the last produce request.
    pause: Duration,
    has_produced: bool,
    librdkafka: Librdkafka,
    library: ClientLibrary,
}

/// Serves until the client closes the connection, an error occurs, or the sender of `stop` is
/// dropped.
pub(super) async fn serve(
    incoming: IncomingConnection,
    context: Arc<KafkaContext>,
    addresses: ConnectionAddresses,
    vitals: Vitals,
    pending: PendingLogin,
    mut stop: oneshot::Receiver<()>,
) -> Result<(), ConnectionError> {
    let (settings, login_deadline) = (&context.settings, Instant::now() + LOGIN_TIMEOUT);
    let wait_max = if context.access.is_secure() { LOGIN_TIMEOUT } else { settings.idle_timeout };
    let (connection, client) = tokio::select! {
        _ = &mut stop => return Ok(()),
        () = pending.displaced() => return Err(displaced()),
        opened = tokio::time::timeout(wait_max, context.access.open(incoming, "kafka")) => {
            opened.or(Err(ConnectionError::Idle(wait_max)))?.map_err(FrameError::Io)?
        }
    };
    let (from, to) = connection.into_split();
    let queue = RequestQueue::new(settings.connection_bytes_max);
    let share = shares::ShareConnection::default();
    let reader = RequestReader {
        frames: FrameReader::new(from, settings.request_bytes_max, settings.transfer_timeout),
        context: &context,
        login: Box::pin(ConnectionLogin::new(&context.access, client)).await?,
        vitals,
        idle_timer: RequestTimer::new(),
        refused: produce::RefusedBatches::default(),
        consent: produce::LastConsent::default(),
        queue: &queue,
        share: &share,
        pause: Duration::ZERO,
        has_produced: false,
        librdkafka: Librdkafka::Absent,
        library: ClientLibrary::default(),
    };
    let mut writing = pin!(write_responses(&queue, &share, to, &context, addresses));
    let ended = tokio::select! {
        // The queue needs the writer to be polled after the reader.
        biased;
        _ = stop => Ok(()),
        ended = read_requests(reader, login_deadline, pending) => ended,
        ended = &mut writing => return ended,
    };
    // The writer ends after it has answered everything in the queue.
    queue.close();
    share.close();
    match tokio::time::timeout(DRAIN_TIMEOUT, writing).await {
        Ok(written) => ended.and(written),
        Err(_) => ended,
    }
}

fn displaced() -> ConnectionError {
    CloseReason::Login(
        "the client has not logged in, and kafka_connections_max is almost reached".to_owned(),
    )
    .into()
}

async fn read_requests(
    mut reader: RequestReader<'_>,
    login_deadline: Instant,
    pending: PendingLogin,
) -> Result<(), ConnectionError> {
    if !reader.login.has_caller() {
        let late =
            || CloseReason::Login(format!("the client has not logged in within {LOGIN_TIMEOUT:?}"));
        let login = tokio::time::timeout_at(login_deadline, Box::pin(reader.read_until_login()));
        tokio::select! {
            login = login => login.map_err(|_| late())??,
            () = pending.displaced() => return Err(displaced()),
        }
    }
    pending.end();
    while reader.login.has_caller() && reader.wait_for_request().await? {
        reader.read_request().await?;
    }
    Ok(())
}

impl RequestReader<'_> {
    /// Also returns when the client has closed its side.
    async fn read_until_login(&mut self) -> Result<(), ConnectionError> {
        self.frames.set_bytes_max(LOGIN_REQUEST_BYTES_MAX);
        while !self.login.has_caller() && self.wait_for_request().await? {
            // One request at a time bounds the memory of a client that reads no response.
            self.queue.wait_for_other_requests().await;
            self.read_request().await.map_err(|error| match error {
                ConnectionError::Frame(FrameError::Close(CloseReason::TooLarge { .. })) => {
                    CloseReason::Login("a request before the login has more than 64 KiB".to_owned())
                        .into()
                }
                other => other,
            })?;
        }
        self.frames.set_bytes_max(self.context.settings.request_bytes_max);
        Ok(())
    }

    async fn read_request(&mut self) -> Result<(), ConnectionError> {
        let (context, queue, has_caller) = (self.context, self.queue, self.login.has_caller());
        let acquire_memory = async |bytes| {
            queue.wait_for_room(bytes).await;
            if has_caller { Some(context.acquire_request_memory(bytes).await) } else { None }
        };
        let (frame, memory) = self.frames.read_frame(acquire_memory).await?;
        if self.login.expects_raw_message() {
            return Box::pin(self.enqueue_raw_login(frame, memory)).await;
        }
        let (api, received) = (api_of(&frame), Instant::now());
        let failed_login = self.enqueue(frame, received, memory).await.inspect_err(|_| {
            api.into_iter()
                .for_each(|api| context.metrics.record_closed(api.key, received.elapsed()));
        })?;
        match failed_login {
            Some(reason) => Err(reason.into()),
            None => {
                // The pause comes after the request is queued, so that it holds no memory of other clients.
                while !self.pause.is_zero() {
                    let step = self.pause.min(QUOTA_CHECK_INTERVAL);
                    tokio::time::sleep(step).await;
                    self.pause = self.login.wait_time(QuotaKind::Produce).min(self.pause - step);
                }
                Ok(())
            }
        }
    }

    async fn enqueue_raw_login(
        &mut self,
        frame: Bytes,
        memory: Option<OwnedSemaphorePermit>,
    ) -> Result<(), ConnectionError> {
        let (api, received) = (ApiKey::SaslAuthenticate, Instant::now());
        let answer = self.login.answer_raw(&self.context.access, &frame).await;
        let answer =
            answer.inspect_err(|_| self.context.metrics.record_closed(api, received.elapsed()))?;
        let request = QueuedRequest { work: QueuedWork::Answered(answer), api, received, memory };
        self.queue.push(request, RequestCost { bytes: frame.len(), is_produce: false });
        Ok(())
    }

    /// Waits for a request; false if the client closed its side.
    async fn wait_for_request(&mut self) -> Result<bool, ConnectionError> {
        loop {
            let usual = self.context.settings.idle_timeout + self.share.lock_time();
            let idle_timeout = self.librdkafka.idle_timeout(usual);
            let deadline = Instant::now() + idle_timeout;
            match self.idle_timer.until(deadline, self.frames.wait_for_data()).await {
                Some(has_data) => return Ok(has_data.map_err(FrameError::Io)?),
                // A client that waits for a response is not idle.
                None if !self.queue.is_idle() => continue,
                None if usual < self.context.settings.idle_timeout + self.share.lock_time() => {
                    continue;
                }
                None if idle_timeout == usual => return Err(ConnectionError::Idle(usual)),
                None => {}
            }
            let may_hang = tokio::select! {
                biased;
                has_data = self.frames.wait_for_data() => return Ok(has_data.map_err(FrameError::Io)?),
                may_hang = Box::pin(self.librdkafka.may_hang(self.context)) => may_hang,
            };
            if may_hang {
                return Err(ConnectionError::MayHang);
            }
        }
    }

    /// Returns why the connection must end after the response, if a login has failed.
    async fn enqueue(
        &mut self,
        frame: Bytes,
        received: Instant,
        memory: Option<OwnedSemaphorePermit>,
    ) -> Result<Option<CloseReason>, ConnectionError> {
        let (bytes, mut failed_login) = (frame.len(), None);
        let mut parsed = parse_request(frame)?;
        if let ParsedRequest::Known(request) = &mut parsed {
            self.library = self.library.after(request);
            request.library = self.library;
            self.librdkafka = self.librdkafka.after(request);
            if request.api.permission != ApiPermission::Nothing {
                request.caller = self.login.caller()?;
            }
        }
        let api = match &parsed {
            ParsedRequest::Known(request) => request.api.key,
            ParsedRequest::UnknownApiVersions { .. } => ApiKey::ApiVersions,
        };
        if api == ApiKey::ApiVersions {
            self.login.check_has_not_ended()?;
        }
        let work = match parsed {
            ParsedRequest::Known(request) => match request.api.handler {
                ApiHandler::Produce => {
                    // After an error, the requests behind this one could overtake its repetition.
                    if !self.has_produced && !request.caller.has_credit(QUOTA_DEBT_MAX) {
                        return Err(ConnectionError::AboveQuota);
                    }
                    self.has_produced = true;
                    self.queue.wait_for_other_requests().await;
                    let started =
                        produce::start(self.context, request, &mut self.refused, &mut self.consent)
                            .await?;
                    self.pause = started.pause();
                    QueuedWork::Produce(started)
                }
                ApiHandler::Sasl => {
                    let response;
                    (response, failed_login) =
                        Box::pin(self.login.answer(&self.context.access, &request)).await?;
                    QueuedWork::Answered(response)
                }
                ApiHandler::Fetch => QueuedWork::Fetch(request),
                ApiHandler::Share => QueuedWork::Share(request),
                ApiHandler::Other(handle) => QueuedWork::Other(handle, request),
            },
            ParsedRequest::UnknownApiVersions { correlation_id } => {
                QueuedWork::UnknownApiVersions { correlation_id }
            }
        };
        self.vitals.handled();
        let cost = RequestCost { bytes, is_produce: matches!(work, QueuedWork::Produce(_)) };
        self.queue.push(QueuedRequest { work, api, received, memory }, cost);
        Ok(failed_login)
    }
}

async fn write_responses(
    queue: &RequestQueue<QueuedRequest>,
    share: &shares::ShareConnection,
    to: ConnectionWriter,
    context: &KafkaContext,
    addresses: ConnectionAddresses,
) -> Result<(), ConnectionError> {
    let mut writer = ResponseWriter::new(to, context.settings.transfer_timeout);
    let mut timer = RequestTimer::new();
    let mut refused = produce::RefusedBatches::default();
    let mut fetches = fetch::FetchState::default();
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
        let mut response =
            pin!(respond(context, addresses, work, &mut timer, &mut refused, &mut fetches, share));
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
    fetches: &mut fetch::FetchState,
    share: &shares::ShareConnection,
) -> Result<Option<KafkaResponse>, CloseReason> {
    match work {
        QueuedWork::Produce(pending) => pending.wait(context, addresses, timer, refused).await,
        QueuedWork::Fetch(request) => {
            Box::pin(fetch::handle(context, addresses, &request, fetches)).await.map(Some)
        }
        QueuedWork::Share(request) => {
            let fetch::FetchState { share_session, turn, .. } = fetches;
            Box::pin(shares::fetch::handle(context, &request, share_session, turn, share))
                .await
                .map(Some)
        }
        QueuedWork::Other(handle, request) => handle(context, addresses, &request).await.map(Some),
        QueuedWork::Answered(response) => Ok(Some(response)),
        QueuedWork::UnknownApiVersions { correlation_id } => {
            api_versions::unknown_version(correlation_id).map(Some)
        }
    }
}
