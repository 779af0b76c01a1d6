//! Partitions of other nodes.
//!
//! ```text
//!  HTTP, SQL ──▶ Shen::for_all_nodes ──▶ PeerNode ── PeerRequest ──▶ PeerService ──▶ Shen
//!                     this node                      over a link          another node
//! ```
//!
//! - [`Peers`]: the handle. It sends requests through a [`PeerTransport`].
//! - `message`: a request or a response as bytes, and as the body of an HTTP message.
//! - `protocol`: the requests and the responses.
//! - `node`: the calls to one node, and the errors that name it.
//! - `requests`: typed calls of other crates. `forwarding`: requests of HTTP clients.
//! - [`PeerService`]: answers the requests of other nodes. It serves only the partitions of its own
//!   node, so that no request is forwarded twice.
//!
//! While a node works on a request, it sends a byte every second. So a caller notices within a few
//! seconds that a node is dead, however long the request takes.

mod copies;
mod forwarding;
mod link_transport;
mod message;
mod node;
mod protocol;
mod requests;
mod service;

pub use forwarding::{ForwardedRequest, ForwardedResponse, HttpHandler};
pub use message::MessageBody;
pub use node::PeerTask;
pub(crate) use node::{PeerAppendMode, PeerNode};
pub use service::PeerService;

use futures::future::BoxFuture;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Bytes;
use hyper::{Request, Response};
use pyralog_cluster::LinkService;
use pyralog_model::{ApiError, ErrorCode};
use std::collections::HashMap;
use std::error::Error;
use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// Bytes of records that this node may send to others at the same time.
const SENT_BYTES_MAX: usize = 64 << 20;
/// How long an append waits until fewer bytes are on the way.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(10);

/// The body of a response from another node.
pub type PeerResponseBody = UnsyncBoxBody<Bytes, Box<dyn Error + Send + Sync>>;

/// Sends HTTP requests to the [`PeerService`] of other nodes.
pub trait PeerTransport: fmt::Debug + Send + Sync + 'static {
    /// Sends a request to the node with this address. Returns when the head of the response has
    /// arrived.
    fn send(
        &self,
        endpoint: &str,
        request: Request<MessageBody>,
    ) -> BoxFuture<'static, Result<Response<PeerResponseBody>, PeerSendError>>;
}

/// Why a request has no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerSendError {
    /// The node did not receive the request.
    #[error("{0}")]
    NotSent(String),
    /// The node may have executed the request.
    #[error("{0}")]
    Unknown(String),
}

/// Reaches the partitions of other nodes. Clones share everything.
#[derive(Clone)]
pub struct Peers {
    transport: Arc<dyn PeerTransport>,
    /// Connections belong to this runtime. Queries run on another one, without I/O.
    runtime: Handle,
    /// One permit for each byte of records that may be on the way.
    sent_bytes: Arc<Semaphore>,
    /// Answers forwarded requests of the HTTP API on this node.
    http_handler: Arc<RwLock<Option<HttpHandler>>>,
    /// Answer the typed calls of other nodes, by their `CallServiceId`.
    services: Arc<RwLock<HashMap<u16, Arc<dyn LinkService>>>>,
}

impl Peers {
    /// Must be called in the runtime that serves the connections.
    pub fn new(transport: Arc<dyn PeerTransport>) -> Peers {
        Peers {
            transport,
            runtime: Handle::current(),
            sent_bytes: Arc::new(Semaphore::new(SENT_BYTES_MAX)),
            http_handler: Arc::default(),
            services: Arc::default(),
        }
    }

    /// The runtime of the connections.
    pub(crate) fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Starts a task on the runtime of the connections.
    pub(crate) fn start<T: Send + 'static>(
        &self,
        task: impl Future<Output = Result<T, ApiError>> + Send + 'static,
    ) -> PeerTask<T> {
        PeerTask(self.runtime.spawn(task))
    }

    /// Waits until so many bytes of records may be on the way to other nodes.
    ///
    /// # Errors
    /// `overloaded` after a while.
    pub(crate) async fn admit(&self, bytes: usize) -> Result<OwnedSemaphorePermit, ApiError> {
        let permits = u32::try_from(bytes.min(SENT_BYTES_MAX)).expect("the limit fits");
        let admission = Arc::clone(&self.sent_bytes).acquire_many_owned(permits);
        match timeout(ADMISSION_TIMEOUT, admission).await {
            Ok(admitted) => Ok(admitted.expect("the semaphore is never closed")),
            Err(_) => {
                let message =
                    "too many bytes are on the way to other nodes; send again, more slowly";
                Err(ApiError::new(ErrorCode::Overloaded, message))
            }
        }
    }

    fn service(&self, id: u16) -> Option<Arc<dyn LinkService>> {
        self.services.read().unwrap_or_else(PoisonError::into_inner).get(&id).cloned()
    }

    fn set_service(&self, id: u16, service: Arc<dyn LinkService>) {
        self.services.write().unwrap_or_else(PoisonError::into_inner).insert(id, service);
    }

    fn http_handler(&self) -> Option<HttpHandler> {
        self.http_handler.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_http_handler(&self, handler: HttpHandler) {
        *self.http_handler.write().unwrap_or_else(PoisonError::into_inner) = Some(handler);
    }
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peers").field("transport", &self.transport).finish_non_exhaustive()
    }
}
