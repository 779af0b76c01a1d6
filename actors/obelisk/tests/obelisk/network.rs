//! A network between Obelisks in one process, with partitions.

use futures::future::BoxFuture;
use pyralog_cluster::LinkService;
use pyralog_consensus::{PeerUnreachable, RaftMember};
use pyralog_model::{ApiError, StoreId};
use pyralog_obelisk::{ObeliskHandle, ObeliskPeerService, ObeliskPeerTransport};
use pyralog_pharaoh::{ObeliskEndpoint, ObeliskFuture, ObeliskRequest, ObeliskService};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::watch;

/// Clones share the network.
#[derive(Clone, Default)]
pub struct TestNetwork(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    obelisks: BTreeMap<String, ConnectedObelisk>,
    /// Obelisks that are cut off from all others.
    cut_off: BTreeSet<StoreId>,
    watches: Vec<Watch>,
}

struct ConnectedObelisk {
    store: StoreId,
    peer_service: Arc<ObeliskPeerService>,
    handle: Arc<ObeliskHandle>,
}

struct Watch {
    from: StoreId,
    to: String,
    sender: watch::Sender<Option<StoreId>>,
}

impl State {
    fn linked(&self, from: StoreId, to: &str) -> Option<&ConnectedObelisk> {
        let obelisk = self.obelisks.get(to)?;
        let cut = obelisk.store != from
            && (self.cut_off.contains(&from) || self.cut_off.contains(&obelisk.store));
        (!cut).then_some(obelisk)
    }

    fn notify(&self) {
        for Watch { from, to, sender } in &self.watches {
            sender.send_replace(self.linked(*from, to).map(|obelisk| obelisk.store));
        }
    }
}

impl TestNetwork {
    pub fn connect(
        &self,
        me: &RaftMember,
        peer_service: Arc<ObeliskPeerService>,
        handle: Arc<ObeliskHandle>,
    ) {
        let mut state = self.state();
        state.obelisks.insert(
            me.endpoint.clone(),
            ConnectedObelisk { store: me.store, peer_service, handle },
        );
        state.notify();
    }

    /// Removes an Obelisk whose process has ended.
    pub fn disconnect(&self, endpoint: &str) {
        let mut state = self.state();
        state.obelisks.remove(endpoint);
        state.notify();
    }

    /// Cuts an Obelisk off from all others, or reconnects it.
    pub fn set_cut_off(&self, store: StoreId, is_cut: bool) {
        let mut state = self.state();
        match is_cut {
            true => state.cut_off.insert(store),
            false => state.cut_off.remove(&store),
        };
        state.notify();
    }

    /// Endpoints of the other Obelisks for a client beside `me`, also of later ones.
    pub fn endpoints_of_others(&self, me: &RaftMember) -> Vec<ObeliskEndpoint> {
        let names = (1..=5).map(|number| format!("o{number}:7070")).filter(|to| *to != me.endpoint);
        let endpoint = |name: String| {
            let remote = Remote { network: self.clone(), from: me.store, to: name.clone() };
            ObeliskEndpoint { name, service: Arc::new(remote) }
        };
        names.map(endpoint).collect()
    }

    pub fn transport_of(&self, me: &RaftMember) -> TestTransport {
        TestTransport { network: self.clone(), from: me.store }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }
}

/// The transport of one Obelisk.
pub struct TestTransport {
    network: TestNetwork,
    from: StoreId,
}

impl ObeliskPeerTransport for TestTransport {
    fn call(
        &self,
        endpoint: &str,
        body: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, PeerUnreachable>> {
        let peer_service = self
            .network
            .state()
            .linked(self.from, endpoint)
            .map(|obelisk| obelisk.peer_service.clone());
        Box::pin(async move {
            let called = peer_service.ok_or(PeerUnreachable)?.call(body);
            tokio::time::timeout(timeout, called).await.map_err(|_| PeerUnreachable)
        })
    }

    fn linked_store(&self, endpoint: &str) -> watch::Receiver<Option<StoreId>> {
        let mut state = self.network.state();
        let now = state.linked(self.from, endpoint).map(|obelisk| obelisk.store);
        let (sender, linked) = watch::channel(now);
        state.watches.push(Watch { from: self.from, to: endpoint.to_owned(), sender });
        linked
    }
}

struct Remote {
    network: TestNetwork,
    from: StoreId,
    to: String,
}

impl ObeliskService for Remote {
    fn call(&self, request: ObeliskRequest) -> ObeliskFuture {
        let obelisk =
            self.network.state().linked(self.from, &self.to).map(|obelisk| obelisk.handle.clone());
        Box::pin(async move {
            match obelisk {
                Some(obelisk) => obelisk.call(request).await,
                None => Err(ApiError::unavailable("the link")),
            }
        })
    }
}
