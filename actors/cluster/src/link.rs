//! One authenticated link to one peer: its identity, and calls over it.

use crate::connection::{LinkConnection, LinkState};
use crate::frames::FrameValidator;
use crate::link_stream::{LinkStream, StreamTimeouts};
use crate::peer::{CALL_BYTES_MAX, LinkCallError};
use crate::renewal::ConnectionId;
use crate::router::{
    AssignedIds, HEARTBEAT_SERVICE, Heartbeat, RouterMessage, decode_reply, router_group,
};
use crate::server::session_name;
use crate::simulated_session::SimulatedSession;
use crate::{LinkIdentity, PeerIdentity};
use pyralog_behaviour::Vitals;
use pyralog_env::MonotonicTime;
use pyralog_listener::{Connection, ConnectionReader, ConnectionWriter};
use ractor::rpc::CallResult;
use ractor::{ActorCell, ActorId, ActorRef, ActorStatus};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::sync::Semaphore;

/// Concurrent calls to one peer.
const CALLS_MAX: usize = 256;
/// Bytes of the requests of concurrent calls to one peer.
const CALLS_BYTES_MAX: usize = 16 << 20;
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(2);

/// A link exists from the end of its preamble to the end of its connection.
pub(crate) struct Link {
    /// Identifies the link in this process.
    pub number: u64,
    /// Is set in the preamble.
    pub id: OnceLock<ConnectionId>,
    /// Whether this node dialled.
    pub is_outbound: bool,
    /// Whether ractor_cluster has the stream. If so, the end of the session sets the state
    /// `Ended`.
    has_session: AtomicBool,
    pub connection: Arc<LinkConnection>,
    pub opened: MonotonicTime,
    identity: Mutex<PeerIdentity>,
    /// The session's id in ractor_cluster, once the session is ready.
    session: OnceLock<u64>,
    router: Mutex<Option<ActorCell>>,
    /// Replaces ractor_cluster on a simulated network.
    simulated_session: OnceLock<Arc<SimulatedSession>>,
    calls: Semaphore,
    call_bytes: Semaphore,
    rtt_nanos: AtomicU64,
}

impl Link {
    pub(crate) fn new(
        number: u64,
        is_outbound: bool,
        peer: PeerIdentity,
        connection: LinkConnection,
    ) -> Link {
        Link {
            number,
            id: OnceLock::new(),
            is_outbound,
            has_session: AtomicBool::new(false),
            opened: connection.now(),
            connection: Arc::new(connection),
            identity: Mutex::new(peer),
            session: OnceLock::new(),
            router: Mutex::new(None),
            simulated_session: OnceLock::new(),
            calls: Semaphore::new(CALLS_MAX),
            call_bytes: Semaphore::new(CALLS_BYTES_MAX),
            rtt_nanos: AtomicU64::new(0),
        }
    }

    /// The name of its stream in ractor_cluster.
    pub(crate) fn label(&self) -> String {
        format!("link-{}", self.number)
    }

    pub(crate) fn identity(&self) -> PeerIdentity {
        *self.lock_identity()
    }

    /// Stores ids that the peer was assigned after the handshake.
    pub(crate) fn update_identity(&self, ids: AssignedIds) {
        let mut peer = self.lock_identity();
        let before = *peer;
        peer.cluster = peer.cluster.or(ids.cluster);
        peer.node = peer.node.or(ids.node);
        let changed = *peer != before;
        drop(peer);
        if changed {
            self.connection.notify_watchers();
        }
    }

    /// Makes the stream for ractor_cluster.
    pub(crate) fn session_stream(
        &self,
        stream: Connection,
    ) -> LinkStream<ConnectionReader, ConnectionWriter> {
        self.has_session.store(true, Ordering::Release);
        let (reader, writer) = stream.into_split();
        let PeerIdentity { store, boot, .. } = self.identity();
        let frames = FrameValidator::new(session_name(store, boot), self.is_outbound);
        let connection = self.connection.clone();
        LinkStream::new(self.label(), reader, writer, connection, frames, StreamTimeouts::LINK)
    }

    pub(crate) fn use_simulated_session(&self, session: Arc<SimulatedSession>) {
        self.has_session.store(true, Ordering::Release);
        if self.simulated_session.set(session).is_ok() {
            self.connection.set_state(LinkState::Up);
        }
    }

    /// Closes the connection. Returns whether the link has ended already; a session takes a
    /// moment to end.
    pub(crate) fn close(&self) -> bool {
        self.connection.close();
        if !self.has_session.load(Ordering::Acquire) {
            self.connection.set_state(LinkState::Ended);
        }
        self.connection.state() == LinkState::Ended
    }

    /// The session is ready and has this id.
    pub(crate) fn on_session_ready(&self, session: u64) {
        if self.session.set(session).is_ok() {
            self.connection.set_state(LinkState::Up);
        }
    }

    /// The duration of the last heartbeat.
    pub(crate) fn rtt(&self) -> Option<Duration> {
        match self.rtt_nanos.load(Ordering::Relaxed) {
            0 => None,
            nanos => Some(Duration::from_nanos(nanos)),
        }
    }

    pub(crate) fn calls_in_flight(&self) -> usize {
        CALLS_MAX - self.calls.available_permits()
    }

    /// Sets the details of the link in the vitals of its child.
    pub(crate) fn describe(&self, vitals: &Vitals) {
        let identity = self.identity();
        let node = identity.node.map_or("not known".to_owned(), |node| node.0.to_string());
        let rtt = self.rtt().map_or("not known".to_owned(), |rtt| rtt.as_micros().to_string());
        vitals.set_detail("peer", identity.address.to_string());
        vitals.set_detail("store", identity.store.to_string());
        vitals.set_detail("node", node);
        vitals.set_detail("link", format!("{:?}", self.connection.state()).to_lowercase());
        vitals.set_detail("rtt_us", rtt);
        vitals.set_detail("calls in flight", self.calls_in_flight().to_string());
    }

    pub(crate) async fn call(
        &self,
        service: u16,
        body: Vec<u8>,
        timeout: Duration,
    ) -> Result<Vec<u8>, LinkCallError> {
        if body.len() > CALL_BYTES_MAX {
            return Err(LinkCallError::TooLarge { bytes: body.len(), bytes_max: CALL_BYTES_MAX });
        }
        if self.connection.state() != LinkState::Up {
            return Err(LinkCallError::Down);
        }
        let _call = self.calls.try_acquire().map_err(|_| LinkCallError::Overloaded)?;
        let bytes = u32::try_from(body.len()).unwrap_or(u32::MAX);
        let bytes = self.call_bytes.try_acquire_many(bytes);
        let _bytes = bytes.map_err(|_| LinkCallError::Overloaded)?;
        self.call_router(service, body, timeout).await
    }

    /// Asks the peer's router for a reply. The limits of other calls do not apply.
    pub(crate) async fn heartbeat(&self, local: &LinkIdentity) -> Result<(), LinkCallError> {
        let began = self.connection.now();
        let body = Heartbeat::of(local).encode();
        let reply = self.call_router(HEARTBEAT_SERVICE, body, HEARTBEAT_TIMEOUT).await?;
        let rtt = self.connection.now().since(began);
        self.rtt_nanos.store(u64::try_from(rtt.as_nanos()).unwrap_or(0).max(1), Ordering::Relaxed);
        if let Some(ids) = AssignedIds::decode(&reply) {
            self.update_identity(ids);
        }
        Ok(())
    }

    /// Like `call`, without its limits.
    pub(crate) async fn call_router(
        &self,
        service: u16,
        body: Vec<u8>,
        timeout: Duration,
    ) -> Result<Vec<u8>, LinkCallError> {
        if let Some(session) = self.simulated_session.get() {
            return session.call(service, &body, timeout).await;
        }
        let router = self.router().ok_or(LinkCallError::Down)?;
        let message = |reply| RouterMessage::Call { service, body, reply };
        match router.call(message, Some(timeout)).await {
            Ok(CallResult::Success(reply)) => decode_reply(reply),
            Ok(CallResult::Timeout | CallResult::SenderError) => Err(LinkCallError::Unknown),
            Err(_) => Err(LinkCallError::Down),
        }
    }

    /// The peer's router. Only actors of this link's session count, so no other peer can
    /// pretend to be this one.
    fn router(&self) -> Option<ActorRef<RouterMessage>> {
        let session = *self.session.get()?;
        let mut router = self.router.lock().unwrap_or_else(PoisonError::into_inner);
        let is_alive = |cell: &ActorCell| cell.get_status() < ActorStatus::Draining;
        if !router.as_ref().is_some_and(is_alive) {
            let PeerIdentity { store, boot, .. } = self.identity();
            let is_of_session = |cell: &ActorCell| matches!(cell.get_id(), ActorId::Remote { node_id, .. } if node_id == session);
            let members = ractor::pg::get_members(&router_group(store, boot));
            *router = members.into_iter().find(|cell| is_of_session(cell) && is_alive(cell));
        }
        router.clone().map(ActorRef::from)
    }

    fn lock_identity(&self) -> MutexGuard<'_, PeerIdentity> {
        self.identity.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
