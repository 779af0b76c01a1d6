//! Requests of the HTTP API that another node has to answer, such as those for a consumer group.

use super::protocol::{PeerRequest, PeerResponse};
use crate::shen::Shen;
use bytes::Bytes;
use futures::future::BoxFuture;
use pyralog_model::{ApiError, NodeNumber};
use std::sync::Arc;

/// A request with a JSON document or without a body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForwardedRequest {
    /// Such as `GET`.
    pub method: String,
    /// The path and the query string.
    pub path: String,
    /// The JSON document.
    pub body: Bytes,
}

/// The response, which is a JSON document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForwardedResponse {
    /// The HTTP status.
    pub status: u16,
    /// The JSON document.
    pub body: Bytes,
}

/// Answers the requests that other nodes forward to this one. It must not forward them again.
pub type HttpHandler =
    Arc<dyn Fn(ForwardedRequest) -> BoxFuture<'static, ForwardedResponse> + Send + Sync>;

impl Shen {
    /// Lets `handler` answer the requests that other nodes forward to this one.
    pub fn answer_forwarded_requests(&self, handler: HttpHandler) {
        if let Some(peers) = self.view().peers() {
            peers.set_http_handler(handler);
        }
    }

    /// Sends a request of the HTTP API to another node.
    ///
    /// # Errors
    /// The node does not respond. The error names it. `timeout` if the node may have executed the
    /// request.
    pub async fn forward(
        &self,
        node: NodeNumber,
        request: ForwardedRequest,
    ) -> Result<ForwardedResponse, ApiError> {
        let peer = self.view().peer(node)?;
        let ForwardedRequest { method, path, body } = request;
        let reads_only = method == "GET";
        let request = PeerRequest::Http { method, path };
        let called = match reads_only {
            true => peer.call(request, vec![body]).await,
            false => peer.call_once(request, vec![body]).await,
        };
        match called? {
            (PeerResponse::Http { status }, body) => Ok(ForwardedResponse { status, body }),
            _ => Err(peer.unexpected()),
        }
    }
}
