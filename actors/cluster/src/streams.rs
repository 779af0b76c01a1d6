//! Streams: TCP connections for bulk data, each for one numbered service of a node.
//!
//! ```text
//!   open_stream ── preamble with kind bulk ──▶ listener ──▶ StreamService::serve
//!        │                                                        │
//!    PeerStream ◀────────── bytes of the service ──────────▶ PeerStream
//! ```
//!
//! The child `streams` closes all streams in both directions when it stops, and those to hosts
//! that are gone ([`watch`]). No stream can be opened while it does not run. Inbound streams are
//! served by tasks of the listener's child.

mod connection;
mod dials;
mod registry;
mod watch;

pub use self::connection::{PeerStream, PeerStreamReader, PeerStreamWriter};
pub(crate) use self::dials::DialLimit;
pub(crate) use self::registry::StreamRegistry;
use self::registry::{StreamCounts, StreamSlot};
use self::watch::{WATCH_SERVICE, watch_dialled_peers, watch_dialler};
use crate::connect::{ConnectError, connect_socket, dial_stream};
use crate::links::LinkContext;
use crate::network::NodeSocket;
use crate::renewal::renew_connections;
use crate::router::ServiceFuture;
use crate::{LinkRefusal, PeerIdentity};
use pyralog_behaviour::ChildSpec;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinSet};

/// A service that accepts streams from other nodes.
pub trait StreamService: Send + Sync + 'static {
    /// Serves one stream. The peer has proven that it has the cookie.
    ///
    /// The future runs in a task of its own and owns the stream. It is dropped when the links
    /// of this node stop.
    fn serve(&self, stream: PeerStream) -> ServiceFuture<()>;

    /// The runtime that serves the next stream, if it is not that of the links. It is kept until the stream ends.
    fn runtime(&self) -> Option<Arc<dyn AsRef<Handle> + Send + Sync>> {
        None
    }
}

/// Why there is no stream. Nothing was sent to a service.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StreamError {
    /// The links of this node do not run.
    #[error("this node is starting or stopping")]
    Stopped,
    /// The node cannot be reached, or something else listens at its address.
    #[error("the node cannot be reached: {0}")]
    Unreachable(String),
    /// One of the two nodes refuses. [`LinkRefusal::NoSuchService`] means that the peer does not
    /// offer the service, [`LinkRefusal::BulkNotServed`] that its version has no streams.
    #[error("the stream was refused: {0}")]
    Refused(LinkRefusal),
}

impl From<ConnectError> for StreamError {
    fn from(error: ConnectError) -> StreamError {
        match error.refusal() {
            Some(refusal) => StreamError::Refused(refusal),
            None => StreamError::Unreachable(error.to_string()),
        }
    }
}

/// Connects to a service of the node at `endpoint`.
pub(crate) async fn open_stream(
    links: &LinkContext,
    endpoint: &str,
    service: u16,
) -> Result<PeerStream, StreamError> {
    if !links.streams.is_running() {
        return Err(StreamError::Stopped);
    }
    let _permit = links.dials.acquire(endpoint).await?;
    let (mut stream, address) = connect_socket(links, endpoint).await?;
    let (peer, id) = dial_stream(links, &mut stream, address, service).await?;
    let slot = links.streams.add_outbound(peer, service).ok_or(StreamError::Stopped)?;
    slot.set_id(id);
    Ok(PeerStream::new(stream, peer, slot))
}

/// A stream from a peer that this node has agreed to serve.
pub(crate) struct AcceptedStream {
    /// None if the peer wants to watch this node.
    service: Option<Arc<dyn StreamService>>,
    peer: PeerIdentity,
    pub slot: StreamSlot,
}

impl AcceptedStream {
    /// Ends when the service has ended.
    pub(crate) async fn serve(self, links: &LinkContext, stream: NodeSocket) {
        let AcceptedStream { service, peer, slot } = self;
        let Some(service) = service else {
            return watch_dialler(&links.streams, PeerStream::new(stream, peer, slot)).await;
        };
        let Some(runtime) = service.runtime() else {
            return service.serve(PeerStream::new(stream, peer, slot)).await;
        };
        let serve = async move {
            match stream.move_to_current_runtime() {
                Ok(stream) => service.serve(PeerStream::new(stream, peer, slot)).await,
                Err(error) => tracing::warn!(%error, "cannot serve a stream; its node dials again"),
            }
        };
        // The set ends the task when this future is dropped.
        let mut task = JoinSet::new();
        task.spawn_on(serve, (*runtime).as_ref());
        let ended = task.join_next().await.and_then(Result::err);
        if let Some(Ok(panic)) = ended.map(JoinError::try_into_panic) {
            std::panic::resume_unwind(panic);
        }
    }
}

/// The child that closes all streams when it stops. It also renews the proofs of all connections.
pub(crate) fn streams_child(links: Arc<LinkContext>) -> ChildSpec {
    ChildSpec::task("streams", "link-streams", move |context| {
        links.streams.start();
        let running = RunningStreams(links.streams.clone());
        let registry = links.streams.clone();
        context.vitals().refresh_with(move |vitals| {
            let StreamCounts { inbound, outbound, watches } = registry.counts();
            vitals.set_detail("inbound", inbound.to_string());
            vitals.set_detail("outbound", outbound.to_string());
            vitals.set_detail("watches", watches.to_string());
            vitals.set_detail("turned away", registry.turned_away().to_string());
        });
        let links = links.clone();
        Ok(async move {
            let _running = running;
            tokio::select! {
                ended = watch_dialled_peers(links.clone()) => ended,
                () = renew_connections(links) => Ok(()),
            }
        })
    })
}

/// Closes all streams when dropped.
struct RunningStreams(Arc<StreamRegistry>);

impl Drop for RunningStreams {
    fn drop(&mut self) {
        self.0.stop();
    }
}
