//! The handle on all links of this node, and the state that the actors of the links share.

use crate::Cookie;
use crate::connection::LinkState;
use crate::http::HttpStreamService;
use crate::link::Link;
use crate::link_table::LinkTable;
use crate::link_tls::LinkTls;
use crate::network::{NodeSocket, SimulatedNetwork};
use crate::router::{LinkService, ServiceRegistry};
use crate::simulated_session::SimulatedSession;
use crate::streams::{self, DialLimit, StreamRegistry};
use crate::{
    LinkIdentity, LocalIdentity, PeerHandle, PeerHttpClient, PeerIdentity, PeerStream, StreamError,
    StreamService,
};
use hyper::body::{Body, Incoming};
use hyper::{Request, Response};
use pyralog_env::{Clock, Entropy};
use pyralog_trust::Trust;
use ractor::ActorRef;
use ractor_cluster::NodeServerMessage;
use std::collections::{BTreeMap, HashSet};
use std::error::Error;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tower_service::Service;

/// What links need from the node.
pub struct LinkSettings {
    /// This node's identity, as far as it is known at the start.
    pub identity: LinkIdentity,
    /// The secret of the cluster.
    pub cookie: Cookie,
    /// The node's clock.
    pub clock: Arc<dyn Clock>,
    /// The node's source of randomness.
    pub entropy: Arc<dyn Entropy>,
}

/// A link that is up, for listings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkInfo {
    /// The other node.
    pub identity: PeerIdentity,
    /// Whether this node dialled.
    pub is_outbound: bool,
    /// Whether nothing was heard from the peer for a while.
    pub is_silent: bool,
    /// The duration of the last heartbeat, if this node has sent one.
    pub rtt: Option<Duration>,
    /// Calls from this node that wait for their reply.
    pub calls_in_flight: usize,
    /// The time since the link was opened.
    pub age: Duration,
    /// Bytes received.
    pub read_bytes: u64,
    /// Bytes sent.
    pub written_bytes: u64,
}

/// The handle on all links. Clones are the same handle. It outlives the actors of the links.
///
/// A process can have only one on TCP: ractor_cluster has one global registry of groups.
#[derive(Clone)]
pub struct Links {
    pub(crate) context: Arc<LinkContext>,
}

impl Links {
    /// A handle without actors. Links are dialled when [`link_child`](crate::link_child) runs.
    pub fn new(settings: LinkSettings) -> Links {
        Links { context: Arc::new(LinkContext::new(settings, None)) }
    }

    /// Like `new`, on a simulated network. The node then uses no listener.
    pub fn simulated(settings: LinkSettings, network: Arc<dyn SimulatedNetwork>) -> Links {
        Links { context: Arc::new(LinkContext::new(settings, Some(network))) }
    }

    /// Accepts TLS, and follows the cookie of `trust`. If TLS is not required, the node dials without it unless
    /// the peer asks for it. Call this before the links start.
    pub fn with_tls(self, trust: Trust, is_required: bool) -> Links {
        self.context.tls.get_or_init(|| LinkTls { trust, is_required });
        self
    }

    /// This node's identity. The caller sets its ids when they are assigned.
    pub fn identity(&self) -> &LocalIdentity {
        &self.context.identity
    }

    /// Offers a service to all peers. Replaces the service with the same
    /// [`CallServiceId`](crate::CallServiceId). [`answer`](Links::answer) also decodes the requests.
    pub fn serve(&self, number: impl Into<u16>, service: Arc<dyn LinkService>) {
        self.context.services.register(number.into(), service);
    }

    /// Keeps a link to the node at `host:port` from now on. The same endpoint has one handle.
    pub fn dial(&self, endpoint: &str) -> PeerHandle {
        self.context.dial(endpoint)
    }

    /// The handles of all endpoints that were dialled.
    pub fn peers(&self) -> Vec<PeerHandle> {
        lock(&self.context.peers).values().cloned().collect()
    }

    /// Stops dialling an endpoint, until the next [`dial`](Links::dial). Its handle stays valid.
    pub fn hang_up(&self, endpoint: &str) {
        if lock(&self.context.peers).get(endpoint).is_some_and(|peer| peer.set_dialled(false)) {
            self.context.peers_changed.notify_one();
        }
    }

    /// Offers a service for streams to all peers. Replaces the service with the same
    /// [`StreamServiceId`](crate::StreamServiceId).
    pub fn serve_streams(&self, number: impl Into<u16>, service: Arc<dyn StreamService>) {
        self.context.streams.register(number.into(), service);
    }

    /// Connects to a service of the node at `host:port`, the `link` address that it advertises.
    /// This takes seconds if the node does not answer.
    pub async fn open_stream(
        &self,
        endpoint: &str,
        service: impl Into<u16>,
    ) -> Result<PeerStream, StreamError> {
        streams::open_stream(&self.context, endpoint, service.into()).await
    }

    /// Offers an HTTP service to all peers, for example an axum `Router`. It has a number of
    /// [`serve_streams`](Links::serve_streams). The extensions of each request contain the
    /// [`PeerIdentity`] of the peer. When the peer disconnects, the future of the request is
    /// dropped.
    pub fn serve_http<S, B>(&self, number: impl Into<u16>, router: S)
    where
        S: Service<Request<Incoming>, Response = Response<B>> + Clone + Send + Sync + 'static,
        S::Error: Into<Box<dyn Error + Send + Sync>>,
        S::Future: Send,
        B: Body + Send + 'static,
        B::Data: Send,
        B::Error: Into<Box<dyn Error + Send + Sync>>,
    {
        self.serve_streams(number, Arc::new(HttpStreamService(router)));
    }

    /// A client for the HTTP service with this number.
    pub fn http_client(&self, number: impl Into<u16>) -> PeerHttpClient {
        PeerHttpClient::new(self.clone(), number.into())
    }

    /// The control links that are up, in both directions.
    pub fn list(&self) -> Vec<LinkInfo> {
        let now = self.context.clock.monotonic();
        let info = |link: Arc<Link>| {
            let state = link.connection.state();
            let (read_bytes, written_bytes) = link.connection.byte_counts();
            matches!(state, LinkState::Up | LinkState::Silent).then(|| LinkInfo {
                identity: link.identity(),
                is_outbound: link.is_outbound,
                is_silent: state == LinkState::Silent,
                rtt: link.rtt(),
                calls_in_flight: link.calls_in_flight(),
                age: now.since(link.opened),
                read_bytes,
                written_bytes,
            })
        };
        self.context.table.all().into_iter().filter_map(info).collect()
    }
}

/// What the handle and the actors of the links share.
pub(crate) struct LinkContext {
    pub identity: LocalIdentity,
    /// The cookie at the start. `tls` has the current one.
    pub first_cookie: Cookie,
    pub tls: OnceLock<LinkTls>,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    /// `None` for TCP.
    pub network: Option<Arc<dyn SimulatedNetwork>>,
    pub services: ServiceRegistry,
    pub table: LinkTable,
    pub streams: Arc<StreamRegistry>,
    pub dials: DialLimit,
    pub pending_nonces: PendingNonces,
    peers: Mutex<BTreeMap<String, PeerHandle>>,
    server: Mutex<Option<ActorRef<NodeServerMessage>>>,
    /// Wakes the child that starts and stops outbound links.
    pub peers_changed: Notify,
}

impl LinkContext {
    fn new(settings: LinkSettings, network: Option<Arc<dyn SimulatedNetwork>>) -> LinkContext {
        let LinkSettings { identity, cookie, clock, entropy } = settings;
        LinkContext {
            table: LinkTable::new(identity.store, clock.clone()),
            identity: LocalIdentity::new(identity),
            first_cookie: cookie,
            tls: OnceLock::new(),
            clock,
            entropy,
            network,
            services: ServiceRegistry::new(),
            streams: Arc::default(),
            dials: DialLimit::default(),
            pending_nonces: PendingNonces::default(),
            peers: Mutex::default(),
            server: Mutex::default(),
            peers_changed: Notify::new(),
        }
    }

    pub(crate) fn cookie(&self) -> Cookie {
        self.tls.get().map_or_else(|| self.first_cookie.clone(), |tls| tls.trust.cookie())
    }

    fn dial(&self, endpoint: &str) -> PeerHandle {
        let mut peers = lock(&self.peers);
        // `entry` needs an owned key. Most calls find the peer, and then allocate nothing.
        let peer = match peers.get(endpoint) {
            Some(peer) => peer.clone(),
            None => peers.entry(endpoint.to_owned()).or_insert(PeerHandle::new(endpoint)).clone(),
        };
        if peer.set_dialled(true) {
            self.peers_changed.notify_one();
        }
        peer
    }

    /// The peers that are dialled.
    pub(crate) fn peers(&self) -> Vec<PeerHandle> {
        lock(&self.peers).values().filter(|peer| peer.is_dialled()).cloned().collect()
    }

    pub(crate) fn set_server(&self, server: ActorRef<NodeServerMessage>) {
        *lock(&self.server) = Some(server);
    }

    pub(crate) fn new_nonce(&self) -> [u8; 16] {
        let mut nonce = [0; 16];
        self.entropy.fill(&mut nonce);
        nonce
    }

    /// Gives the connection of `link` to ractor_cluster. If its server does not run, the stream
    /// is dropped, which ends the link.
    pub(crate) fn start_session(self: &Arc<Self>, link: &Arc<Link>, stream: NodeSocket) {
        let stream = match stream {
            NodeSocket::Tcp(stream) => link.session_stream(stream),
            NodeSocket::Simulated(socket) => {
                return SimulatedSession::start(self.clone(), link.clone(), socket);
            }
        };
        let server = lock(&self.server).clone();
        if let Some(server) = server {
            let opened = NodeServerMessage::ConnectionOpenedExternal {
                stream: Box::new(stream),
                is_server: !link.is_outbound,
            };
            let _ = server.send_message(opened);
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The nonces of hellos that this process has sent and that are not answered yet. When one of
/// them arrives at this node's own listener, the node has dialled itself.
#[derive(Clone, Default)]
pub(crate) struct PendingNonces(Arc<Mutex<HashSet<[u8; 16]>>>);

/// Removes the nonce when dropped.
pub(crate) struct PendingNonce {
    nonces: PendingNonces,
    nonce: [u8; 16],
}

impl PendingNonces {
    pub(crate) fn insert(&self, nonce: [u8; 16]) -> PendingNonce {
        lock(&self.0).insert(nonce);
        PendingNonce { nonces: self.clone(), nonce }
    }

    pub(crate) fn contains(&self, nonce: &[u8; 16]) -> bool {
        lock(&self.0).contains(nonce)
    }
}

impl Drop for PendingNonce {
    fn drop(&mut self) {
        lock(&self.nonces.0).remove(&self.nonce);
    }
}
