//! The transport over the links between nodes.

use super::{MessageBody, PeerResponseBody, PeerSendError, PeerService, PeerTransport, Peers};
use futures::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::{Request, Response};
use pyralog_cluster::{Links, PeerHttpClient, PeerHttpError, StreamServiceId};
use std::convert::Infallible;
use std::fmt;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::task::{Context, Poll};
use tower_service::Service;

impl Peers {
    /// Reaches other nodes over `links`. Must be called in the runtime of the links.
    pub fn over_links(links: &Links) -> Peers {
        Peers::new(Arc::new(LinkTransport(links.http_client(StreamServiceId::Peers))))
    }
}

impl PeerService {
    /// Answers the requests that arrive over `links`.
    pub(crate) fn offer(self, links: &Links) {
        links.serve_http(StreamServiceId::Peers, self);
    }
}

struct LinkTransport(PeerHttpClient);

impl PeerTransport for LinkTransport {
    fn send(
        &self,
        endpoint: &str,
        request: Request<MessageBody>,
    ) -> BoxFuture<'static, Result<Response<PeerResponseBody>, PeerSendError>> {
        let (client, endpoint) = (self.0.clone(), endpoint.to_owned());
        Box::pin(async move {
            let response = client.send(&endpoint, request).await.map_err(|error| match error {
                PeerHttpError::NotSent(cause) => PeerSendError::NotSent(cause.to_string()),
                PeerHttpError::Unknown(cause) => PeerSendError::Unknown(cause),
            })?;
            Ok(response.map(|body| body.map_err(Into::into).boxed_unsync()))
        })
    }
}

impl fmt::Debug for LinkTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LinkTransport")
    }
}

/// For [`Links::serve_http`].
impl Service<Request<Incoming>> for PeerService {
    type Response = Response<MessageBody>;
    type Error = Infallible;
    type Future = Ready<Result<Response<MessageBody>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Incoming>) -> Self::Future {
        ready(Ok(self.respond(request)))
    }
}
