//! Limits what clients can use, so that one client cannot block all others.

use crate::error::HttpError;
use axum::body::{Body, Bytes, HttpBody};
use axum::response::Response;
use hyper::body::{Frame, SizeHint};
use pyralog_model::ErrorCode;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// The limits of the HTTP server. Its memory is at most about
/// `connections_max × head_bytes_max + requests_max × 4 × line_bytes_max`.
#[derive(Debug, Clone)]
pub struct HttpLimits {
    /// The most open connections. Further ones wait in the kernel's queue.
    pub connections_max: usize,
    /// The most requests that are served at the same time, besides health checks and metrics. Takes of share
    /// groups have as many again.
    pub requests_max: usize,
    /// How long a request may wait because of `requests_max`.
    pub request_wait_max: Duration,
    /// The most bytes of the head of a request.
    pub head_bytes_max: usize,
    /// The most bytes of a JSON document in a request.
    pub body_bytes_max: usize,
    /// The most bytes of a line in a stream of records.
    pub line_bytes_max: usize,
    /// How long the head of a request may take to arrive, and how long a connection may be idle.
    pub head_timeout: Duration,
    /// How long a client may receive nothing of a response.
    pub write_timeout: Duration,
    /// How long a JSON document may take to arrive.
    pub document_timeout: Duration,
    /// The longest pause in a stream of records.
    pub body_timeout: Duration,
    /// How long open requests may take when the server is stopped.
    pub drain_timeout: Duration,
}

impl Default for HttpLimits {
    fn default() -> HttpLimits {
        HttpLimits {
            connections_max: 1024,
            requests_max: 256,
            request_wait_max: Duration::from_secs(10),
            head_bytes_max: 64 * 1024,
            body_bytes_max: pyralog_api::BODY_BYTES_MAX,
            line_bytes_max: pyralog_api::LINE_BYTES_MAX,
            head_timeout: Duration::from_secs(30),
            write_timeout: Duration::from_secs(30),
            document_timeout: Duration::from_secs(30),
            body_timeout: Duration::from_secs(600),
            drain_timeout: Duration::from_secs(2),
        }
    }
}

/// Limits the requests that are served at the same time. Clones share the limit.
#[derive(Debug, Clone)]
pub struct RequestSlots {
    free: Arc<Semaphore>,
    count: usize,
    wait_max: Duration,
}

impl RequestSlots {
    pub fn new(limits: &HttpLimits) -> RequestSlots {
        let count = limits.requests_max;
        let free = Arc::new(Semaphore::new(count));
        RequestSlots { free, count, wait_max: limits.request_wait_max }
    }

    /// Waits for a free slot.
    ///
    /// # Errors
    /// `overloaded` if none is free in time.
    pub async fn acquire(&self) -> Result<OwnedSemaphorePermit, HttpError> {
        match timeout(self.wait_max, Arc::clone(&self.free).acquire_owned()).await {
            Ok(permit) => Ok(permit.expect("the semaphore is never closed")),
            Err(_) => {
                let message = format!(
                    "this node serves {} HTTP requests at the same time, and none has ended for \
                     {} s; stop readers that you do not need, or try again later",
                    self.count,
                    self.wait_max.as_secs()
                );
                tracing::warn!(
                    limit = self.count,
                    "an HTTP request was refused: all slots are in use"
                );
                Err(HttpError::new(ErrorCode::Overloaded, message))
            }
        }
    }
}

/// Keeps the slot of a request until its response is sent completely.
pub fn hold_slot(slot: OwnedSemaphorePermit, response: Response) -> Response {
    response.map(|body| Body::new(BodyWithSlot { body, _slot: slot }))
}

struct BodyWithSlot {
    body: Body,
    _slot: OwnedSemaphorePermit,
}

impl HttpBody for BodyWithSlot {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
