//! Typed calls between nodes. A request names its service and the type of its response, so a wrong pair
//! does not compile.
//!
//! To add a call, add a [`CallServiceId`] and implement [`NodeRequest`]. The receiver offers it with
//! [`Links::answer`], and the caller sends it with [`PeerHandle::request`].

use crate::{CallServiceId, LinkCallError, LinkService, Links, PeerHandle, ServiceFuture};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

/// The body of a request or a response.
///
/// A type that derives `Serialize` and `Deserialize` is encoded with postcard. Bytes after its end are
/// ignored, so a later release may append fields. Other types define their own bytes.
pub trait NodeMessage: Sized + Send + 'static {
    /// The bytes of the message.
    fn encode(&self) -> Vec<u8>;

    /// Decodes untrusted bytes. `None` if they are invalid.
    fn decode(bytes: &[u8]) -> Option<Self>;
}

/// A request to another node.
pub trait NodeRequest: NodeMessage {
    /// The service that answers it.
    const SERVICE: CallServiceId;
    /// The answer. A service sends no bytes if it cannot decode the request.
    type Response: NodeMessage;
}

impl<T: Serialize + DeserializeOwned + Send + 'static> NodeMessage for T {
    fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("plain data can always be encoded")
    }

    fn decode(bytes: &[u8]) -> Option<T> {
        postcard::from_bytes(bytes).ok()
    }
}

impl PeerHandle {
    /// Sends a request and waits for its response. Dropping the future does not undo the request.
    ///
    /// # Errors
    /// [`LinkCallError::Unknown`] also if the response cannot be decoded.
    pub async fn request<R: NodeRequest>(
        &self,
        request: R,
        timeout: Duration,
    ) -> Result<R::Response, LinkCallError> {
        let response = self.call(R::SERVICE, request.encode(), timeout).await?;
        R::Response::decode(&response).ok_or(LinkCallError::Unknown)
    }
}

impl Links {
    /// Lets `handler` answer all requests of this type.
    pub fn answer<R, F>(&self, handler: impl Fn(R) -> F + Send + Sync + 'static)
    where
        R: NodeRequest,
        F: Future<Output = R::Response> + Send + 'static,
    {
        self.serve(R::SERVICE, request_service(handler));
    }
}

/// The service that decodes requests of one type for `handler`, and encodes its responses.
pub fn request_service<R, F>(
    handler: impl Fn(R) -> F + Send + Sync + 'static,
) -> Arc<dyn LinkService>
where
    R: NodeRequest,
    F: Future<Output = R::Response> + Send + 'static,
{
    Arc::new(RequestService(handler, PhantomData))
}

struct RequestService<H, R>(H, PhantomData<fn(R)>);

impl<H, R, F> LinkService for RequestService<H, R>
where
    H: Fn(R) -> F + Send + Sync + 'static,
    R: NodeRequest,
    F: Future<Output = R::Response> + Send + 'static,
{
    fn call(&self, body: Vec<u8>) -> ServiceFuture {
        match R::decode(&body).map(&self.0) {
            Some(response) => Box::pin(async move { response.await.encode() }),
            None => Box::pin(std::future::ready(Vec::new())),
        }
    }
}
