//! The services for streams, and the open streams of both directions with their limits.

use super::connection::StreamConnection;
use super::{AcceptedStream, StreamService, WATCH_SERVICE};
use crate::renewal::ConnectionId;
use crate::{LinkRefusal, PeerIdentity};
use pyralog_model::{BootNumber, StoreId};
use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, Weak};
use tokio::sync::Notify;

/// Inbound streams of all peers.
const INBOUND_MAX: usize = 4_096;
/// Inbound streams of one peer.
const INBOUND_PER_PEER_MAX: usize = 1_024;
/// Inbound watch connections. They have a limit of their own, because all streams with a peer
/// end when it cannot be watched.
const INBOUND_WATCHES_MAX: usize = 1_024;

#[derive(Default)]
pub(crate) struct StreamRegistry {
    services: RwLock<HashMap<u16, Arc<dyn StreamService>>>,
    streams: Mutex<OpenStreams>,
    turned_away: AtomicU64,
    /// Wakes the task that watches peers.
    unwatched_added: Notify,
}

#[derive(Default)]
struct OpenStreams {
    /// Whether the child `streams` runs.
    is_running: bool,
    last_number: u64,
    by_number: HashMap<u64, OpenStream>,
    /// The processes to which this node has opened streams.
    dialled: HashSet<(StoreId, BootNumber)>,
    /// Those of them for which no watch was started yet.
    unwatched: Vec<PeerIdentity>,
}

/// The numbers of open streams.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct StreamCounts {
    pub inbound: usize,
    pub outbound: usize,
    /// Watch connections of both directions.
    pub watches: usize,
}

struct OpenStream {
    peer: PeerIdentity,
    service: u16,
    is_outbound: bool,
    /// Is set as soon as the stream has its slot.
    id: Option<ConnectionId>,
    /// Is set at the end of the preamble.
    connection: Weak<StreamConnection>,
}

impl StreamRegistry {
    pub(crate) fn register(&self, number: u16, service: Arc<dyn StreamService>) {
        self.services.write().unwrap_or_else(PoisonError::into_inner).insert(number, service);
    }

    /// Accepts a stream, unless there is no such service or there are too many streams.
    pub(crate) fn accept(
        self: &Arc<Self>,
        peer: PeerIdentity,
        number: u16,
    ) -> Result<AcceptedStream, LinkRefusal> {
        let services = self.services.read().unwrap_or_else(PoisonError::into_inner);
        let service = services.get(&number).cloned().filter(|_| number != WATCH_SERVICE);
        drop(services);
        if service.is_none() && number != WATCH_SERVICE {
            return Err(LinkRefusal::NoSuchService);
        }
        let mut streams = self.lock();
        if !streams.is_running || streams.is_full(&peer, number) {
            self.turned_away.fetch_add(1, Ordering::Relaxed);
            return Err(LinkRefusal::TooManyConnections);
        }
        let slot = self.add(&mut streams, peer, number, false);
        Ok(AcceptedStream { service, peer, slot })
    }

    /// Returns None if the registry was stopped.
    pub(super) fn add_outbound(
        self: &Arc<Self>,
        peer: PeerIdentity,
        service: u16,
    ) -> Option<StreamSlot> {
        let mut streams = self.lock();
        if !streams.is_running {
            return None;
        }
        if service != WATCH_SERVICE && streams.dialled.insert((peer.store, peer.boot)) {
            streams.unwatched.push(peer);
            self.unwatched_added.notify_one();
        }
        Some(self.add(&mut streams, peer, service, true))
    }

    fn add(
        self: &Arc<Self>,
        streams: &mut OpenStreams,
        peer: PeerIdentity,
        service: u16,
        is_outbound: bool,
    ) -> StreamSlot {
        streams.last_number += 1;
        let number = streams.last_number;
        let stream = OpenStream { peer, service, is_outbound, id: None, connection: Weak::new() };
        streams.by_number.insert(number, stream);
        StreamSlot { registry: self.clone(), number }
    }

    /// Waits for processes to which this node has opened streams and which nobody watches.
    pub(super) async fn unwatched_peers(&self) -> Vec<PeerIdentity> {
        loop {
            let peers = std::mem::take(&mut self.lock().unwatched);
            if !peers.is_empty() {
                return peers;
            }
            self.unwatched_added.notified().await;
        }
    }

    /// Closes the streams that this node has opened to the process of `peer`. The next one is
    /// watched again.
    pub(super) fn close_outbound(&self, peer: &PeerIdentity) {
        let mut streams = self.lock();
        streams.dialled.remove(&(peer.store, peer.boot));
        let closed = streams.take(|stream| stream.is_outbound && stream.is_of(peer));
        drop(streams);
        close(closed);
    }

    /// Closes the streams that the process of `peer` has opened to this node.
    pub(super) fn close_inbound(&self, peer: &PeerIdentity) {
        let closed = self.lock().take(|stream| !stream.is_outbound && stream.is_of(peer));
        close(closed);
    }

    /// The peers and ids of all streams.
    pub(crate) fn connections(&self) -> Vec<(PeerIdentity, ConnectionId)> {
        let streams = self.lock();
        streams
            .by_number
            .values()
            .filter_map(|stream| Some((stream.peer, stream.id.clone()?)))
            .collect()
    }

    pub(crate) fn has_connection(&self, id: &ConnectionId) -> bool {
        self.lock().by_number.values().any(|stream| stream.id.as_ref() == Some(id))
    }

    pub(crate) fn close_connection(&self, id: &ConnectionId) {
        let closed = self.lock().take(|stream| stream.id.as_ref() == Some(id));
        close(closed);
    }

    pub(super) fn start(&self) {
        self.lock().is_running = true;
    }

    pub(super) fn is_running(&self) -> bool {
        self.lock().is_running
    }

    /// Closes all streams.
    pub(super) fn stop(&self) {
        let mut streams = self.lock();
        streams.is_running = false;
        streams.dialled.clear();
        streams.unwatched.clear();
        let closed = streams.take(|_| true);
        drop(streams);
        close(closed);
    }

    pub(super) fn counts(&self) -> StreamCounts {
        let mut counts = StreamCounts::default();
        for stream in self.lock().by_number.values() {
            match (stream.service, stream.is_outbound) {
                (WATCH_SERVICE, _) => counts.watches += 1,
                (_, false) => counts.inbound += 1,
                (_, true) => counts.outbound += 1,
            }
        }
        counts
    }

    pub(super) fn turned_away(&self) -> u64 {
        self.turned_away.load(Ordering::Relaxed)
    }

    fn lock(&self) -> MutexGuard<'_, OpenStreams> {
        self.streams.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl OpenStreams {
    /// Whether one more inbound stream to `service` is too much.
    fn is_full(&self, peer: &PeerIdentity, service: u16) -> bool {
        let is_watch = service == WATCH_SERVICE;
        let is_counted = |stream: &&OpenStream| {
            !stream.is_outbound && (stream.service == WATCH_SERVICE) == is_watch
        };
        let (mut all, mut of_peer) = (0, 0);
        for stream in self.by_number.values().filter(is_counted) {
            all += 1;
            of_peer += usize::from(stream.peer.store == peer.store);
        }
        match is_watch {
            true => all >= INBOUND_WATCHES_MAX,
            false => all >= INBOUND_MAX || of_peer >= INBOUND_PER_PEER_MAX,
        }
    }

    /// Removes streams. They must be closed when the lock is released, because the drop of a
    /// connection needs it.
    fn take(&mut self, is_taken: impl Fn(&OpenStream) -> bool) -> Vec<OpenStream> {
        let taken = self.by_number.extract_if(|_, stream| is_taken(stream));
        taken.map(|(_, stream)| stream).collect()
    }
}

impl OpenStream {
    /// Whether the stream belongs to a service, and its other end to the process of `peer`.
    fn is_of(&self, peer: &PeerIdentity) -> bool {
        let process = (self.peer.store, self.peer.boot);
        self.service != WATCH_SERVICE && process == (peer.store, peer.boot)
    }
}

fn close(streams: Vec<OpenStream>) {
    for connection in streams.iter().filter_map(|stream| stream.connection.upgrade()) {
        connection.close();
    }
}

/// Counts as an open stream until it is dropped.
pub(crate) struct StreamSlot {
    registry: Arc<StreamRegistry>,
    number: u64,
}

impl StreamSlot {
    pub(crate) fn set_id(&self, id: ConnectionId) {
        if let Some(stream) = self.registry.lock().by_number.get_mut(&self.number) {
            stream.id = Some(id);
        }
    }

    /// Lets the registry close the connection. Closes it at once if the registry has removed the
    /// stream already.
    pub(super) fn attach(&self, connection: &Arc<StreamConnection>) {
        let mut streams = self.registry.lock();
        let stream = streams.by_number.get_mut(&self.number);
        let is_open = stream.is_some();
        if let Some(stream) = stream {
            stream.connection = Arc::downgrade(connection);
        }
        drop(streams);
        if !is_open {
            connection.close();
        }
    }
}

impl Drop for StreamSlot {
    fn drop(&mut self) {
        self.registry.lock().by_number.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ServiceFuture;
    use crate::streams::PeerStream;
    use pyralog_directory::Roles;

    struct Nothing;

    impl StreamService for Nothing {
        fn serve(&self, _: PeerStream) -> ServiceFuture<()> {
            Box::pin(std::future::ready(()))
        }
    }

    fn peer(store: u128) -> PeerIdentity {
        PeerIdentity {
            cluster: None,
            node: None,
            store: StoreId(store),
            boot: BootNumber(1),
            roles: Roles { obelisk: false, pyramid: true },
            address: "127.0.0.1:1".parse().unwrap(),
        }
    }

    #[test]
    fn inbound_streams_are_limited_in_all_and_per_peer() {
        let registry = Arc::new(StreamRegistry::default());
        registry.register(1, Arc::new(Nothing));
        let refused = |peer, service| registry.accept(peer, service).err();
        assert_eq!(refused(peer(1), 1), Some(LinkRefusal::TooManyConnections), "not started");
        registry.start();
        let mut open = Vec::new();
        for store in 1..=5 {
            open.extend((0..1_100).filter_map(|_| registry.accept(peer(store), 1).ok()));
            assert_eq!(open.len(), (store as usize * INBOUND_PER_PEER_MAX).min(INBOUND_MAX));
        }
        assert_eq!(refused(peer(9), 2), Some(LinkRefusal::NoSuchService));
        assert_eq!(refused(peer(1), WATCH_SERVICE), None, "watches have their own limit");
        assert!(registry.add_outbound(peer(1), 1).is_some(), "only inbound streams are limited");
        assert_eq!(registry.counts().inbound, INBOUND_MAX);
        assert_eq!(registry.turned_away(), 1 + 5 * 1_100 - INBOUND_MAX as u64);
        open.clear();
        assert_eq!(registry.counts(), StreamCounts::default());
        assert_eq!(refused(peer(9), 1), None);
    }
}
