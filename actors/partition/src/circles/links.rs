//! Calls between the Pyramids of a circle, on the control links. A store is reached at the address
//! that the directory has for its node, so an address may change.

use super::calls::{CircleCall, CircleRequest, RaftMessage};
use futures::future::BoxFuture;
use pyralog_cluster::{LinkCallError, Links, NodeRequest, PeerHandle, PeerState};
use pyralog_consensus::{PeerUnreachable, RaftMember, RaftTransport};
use pyralog_directory::Directory;
use pyralog_model::StoreId;
use pyralog_ouroboros::CircleNumber;
use pyralog_pharaoh::DirectoryHub;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::watch;

/// Reaches the nodes by their stores. Clones share the connections.
#[derive(Clone)]
pub(super) struct StoreLinks {
    links: Links,
    hub: DirectoryHub,
    /// The runtime of the connections. A query has a runtime of its own, which ends with it.
    runtime: Handle,
    connections: Arc<Mutex<HashMap<StoreId, watch::Receiver<bool>>>>,
}

impl StoreLinks {
    /// Must be called in the runtime of the connections.
    pub(super) fn new(links: Links, hub: DirectoryHub) -> StoreLinks {
        StoreLinks { links, hub, runtime: Handle::current(), connections: Arc::default() }
    }

    /// Starts a task that runs as long as the node.
    pub(super) fn start(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(task);
    }

    /// Whether there is a connection to the store. Becomes false as soon as it is reset.
    pub(super) fn connection(&self, store: StoreId) -> watch::Receiver<bool> {
        let mut connections = self.connections.lock().unwrap_or_else(PoisonError::into_inner);
        let connect = || {
            let (sender, receiver) = watch::channel(self.is_connected(store));
            self.start(self.clone().follow_connection(store, sender));
            receiver
        };
        connections.entry(store).or_insert_with(connect).clone()
    }

    pub(super) fn call<R: CircleRequest>(
        &self,
        to: StoreId,
        circle: CircleNumber,
        request: R,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<R::Response, PeerUnreachable>> {
        let peer = self.peer(to).filter(|peer| is_up(peer, to));
        Box::pin(async move {
            let (peer, call) = (peer.ok_or(PeerUnreachable)?, CircleCall(circle, request));
            peer.request(call, timeout).await.map_err(|_| PeerUnreachable)
        })
    }

    /// Sends a request whose response may take long. Fails as soon as the link is down.
    pub(super) async fn poll<R: NodeRequest>(
        &self,
        to: StoreId,
        request: R,
        timeout: Duration,
    ) -> Result<R::Response, LinkCallError> {
        let peer = self.peer(to).filter(|peer| is_up(peer, to)).ok_or(LinkCallError::Down)?;
        tokio::select! {
            response = peer.request(request, timeout) => response,
            () = peer.wait_until_down() => Err(LinkCallError::Unknown),
        }
    }

    fn peer(&self, store: StoreId) -> Option<PeerHandle> {
        Some(self.links.dial(&link_endpoint(&self.hub.directory(), store)?))
    }

    fn is_connected(&self, store: StoreId) -> bool {
        self.peer(store).is_some_and(|peer| has_connection(&peer, store))
    }

    /// Runs as long as the node.
    async fn follow_connection(self, store: StoreId, sender: watch::Sender<bool>) {
        let mut directory = self.hub.watch();
        loop {
            directory.mark_unchanged();
            let peer = self.peer(store);
            let mut states = peer.as_ref().map(PeerHandle::watch);
            if let Some(states) = &mut states {
                states.mark_unchanged();
            }
            let is_connected = peer.is_some_and(|peer| has_connection(&peer, store));
            sender.send_if_modified(|sent| std::mem::replace(sent, is_connected) != is_connected);
            let state_changed = async {
                match &mut states {
                    Some(states) => states.changed().await.is_ok(),
                    None => std::future::pending().await,
                }
            };
            let goes_on = tokio::select! {
                goes_on = state_changed => goes_on,
                changed = directory.changed() => changed.is_ok(),
            };
            if !goes_on {
                return;
            }
        }
    }
}

fn is_up(peer: &PeerHandle, store: StoreId) -> bool {
    // Another node may have taken over the address.
    matches!(peer.state(), PeerState::Up { identity } if identity.store == store)
}

/// A silent link still counts. Circles have their own limits for silence, which grow under overload.
fn has_connection(peer: &PeerHandle, store: StoreId) -> bool {
    is_up(peer, store)
        || matches!(peer.state(), PeerState::Silent { identity } if identity.store == store)
}

/// The `link` address of the node with this data directory.
pub(crate) fn link_endpoint(directory: &Directory, store: StoreId) -> Option<String> {
    directory.node_of_store(store)?.link().map(str::to_owned)
}

/// Carries the Raft messages of one circle.
pub(super) struct CircleTransport {
    pub(super) links: StoreLinks,
    pub(super) circle: CircleNumber,
}

impl RaftTransport for CircleTransport {
    fn call(
        &self,
        to: &RaftMember,
        body: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, PeerUnreachable>> {
        let response = self.links.call(to.store, self.circle, RaftMessage(body), timeout);
        Box::pin(async move { Ok(response.await?.0) })
    }

    fn watch_connection(&self, to: &RaftMember) -> watch::Receiver<bool> {
        self.links.connection(to.store)
    }
}
