//! Calls between Obelisks. On a real node they use the control links; tests have a transport of
//! their own, with faults.

use futures::future::BoxFuture;
use pyralog_cluster::{CallServiceId, LinkRefusal, Links, PeerState};
use pyralog_consensus::{PeerUnreachable, RaftMember, RaftTransport};
use pyralog_model::StoreId;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// The first byte of a call that contains a Raft message.
pub(crate) const RAFT_MESSAGE: u8 = 0;
/// The first byte of a call that contains an `ObeliskHello`.
pub(crate) const HELLO: u8 = 1;

/// Calls other Obelisks by their addresses.
pub trait ObeliskPeerTransport: Send + Sync + 'static {
    /// Calls `CallServiceId::ObeliskPeers` at `endpoint`, without retries.
    fn call(
        &self,
        endpoint: &str,
        body: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, PeerUnreachable>>;

    /// The store that is connected at `endpoint`, or `None` without a connection. It is this node's
    /// own store if the endpoint is its own address.
    fn linked_store(&self, endpoint: &str) -> watch::Receiver<Option<StoreId>>;
}

/// Calls other Obelisks over the control links.
pub struct LinkTransport {
    links: Links,
    stores: Mutex<HashMap<String, watch::Receiver<Option<StoreId>>>>,
}

impl LinkTransport {
    /// A transport over `links`.
    pub fn new(links: Links) -> LinkTransport {
        LinkTransport { links, stores: Mutex::default() }
    }
}

impl ObeliskPeerTransport for LinkTransport {
    fn call(
        &self,
        endpoint: &str,
        body: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, PeerUnreachable>> {
        let peer = self.links.dial(endpoint);
        Box::pin(async move {
            peer.call(CallServiceId::ObeliskPeers, body, timeout).await.map_err(|_| PeerUnreachable)
        })
    }

    fn linked_store(&self, endpoint: &str) -> watch::Receiver<Option<StoreId>> {
        let mut stores = self.stores.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(store) = stores.get(endpoint) {
            return store.clone();
        }
        let own = self.links.identity().get().store;
        let store_of = move |state: &PeerState| match state {
            PeerState::Up { identity } => Some(identity.store),
            PeerState::Refused { code: LinkRefusal::OwnAddress, .. } => Some(own),
            _ => None,
        };
        // A link is never dropped, so there is one such task for each endpoint.
        let mut states = self.links.dial(endpoint).watch();
        let (sender, receiver) = watch::channel(store_of(&states.borrow_and_update()));
        tokio::spawn(async move {
            while states.changed().await.is_ok() {
                let store = store_of(&states.borrow_and_update());
                sender.send_if_modified(|sent| std::mem::replace(sent, store) != store);
            }
        });
        stores.insert(endpoint.to_owned(), receiver.clone());
        receiver
    }
}

/// Carries Raft messages. A member is reached only if its own store answers at its address.
pub(crate) struct GroupTransport(pub(crate) Arc<dyn ObeliskPeerTransport>);

impl RaftTransport for GroupTransport {
    fn call(
        &self,
        to: &RaftMember,
        body: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, PeerUnreachable>> {
        if *self.0.linked_store(&to.endpoint).borrow() != Some(to.store) {
            return Box::pin(std::future::ready(Err(PeerUnreachable)));
        }
        let mut call = Vec::with_capacity(1 + body.len());
        call.push(RAFT_MESSAGE);
        call.extend(body);
        self.0.call(&to.endpoint, call, timeout)
    }

    fn watch_connection(&self, to: &RaftMember) -> watch::Receiver<bool> {
        let (mut stores, store) = (self.0.linked_store(&to.endpoint), to.store);
        let (sender, receiver) = watch::channel(*stores.borrow_and_update() == Some(store));
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    () = sender.closed() => return,
                    changed = stores.changed() => if changed.is_err() { return },
                }
                sender.send_replace(*stores.borrow_and_update() == Some(store));
            }
        });
        receiver
    }
}
