//! After a rotation has removed a cookie, each open link and stream proves the current one or ends.
//!
//! A node asks over its link to the peer, so no connection between two nodes with the new cookie is interrupted. The
//! request is the peer's [`ConnectionId`], and the reply is an HMAC of it. A node answers only for its own ends of
//! connections, so it never gives a third party the proof for another one.

use crate::links::LinkContext;
use crate::network::NodeSocket;
use crate::preamble::PROOF_BYTES;
use crate::{CallServiceId, PeerIdentity};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;

pub(crate) const RENEWAL_SERVICE: u16 = CallServiceId::Renewal as u16;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The handshakes of TLS and of the preamble that have begun with the old cookie end within this time.
const HANDSHAKES_TIME_MAX: Duration = crate::connect::HANDSHAKE_TIMEOUT.saturating_mul(2);
const PROOF_TIMEOUT: Duration = Duration::from_secs(3);

/// One end of a connection: 1 at the dialler or 0, the dialler's proof, and the channel binding of TLS if there is one.
/// The binding makes the ids differ if a third party relays the connection.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ConnectionId(Vec<u8>);

impl ConnectionId {
    pub(crate) fn new(is_outbound: bool, proof: &[u8; PROOF_BYTES], socket: &NodeSocket) -> Self {
        let mut bytes = [&[u8::from(is_outbound)][..], proof].concat();
        if let NodeSocket::Tcp(connection) = socket {
            bytes.extend(connection.channel_binding().into_iter().flatten());
        }
        ConnectionId(bytes)
    }

    fn other_end(&self) -> ConnectionId {
        ConnectionId([&[self.0[0] ^ 1], &self.0[1..]].concat())
    }

    fn message(&self) -> Vec<u8> {
        [&b"pyralog link renewal"[..], &self.0].concat()
    }
}

/// The reply to a request. It is empty unless this node has that end of a connection.
pub(crate) fn prove(links: &LinkContext, request: Vec<u8>) -> Vec<u8> {
    let id = ConnectionId(request);
    let is_own = links.table.all().iter().any(|link| link.id.get() == Some(&id))
        || links.streams.has_connection(&id);
    if is_own { links.cookie().prove(&id.message()).to_vec() } else { Vec::new() }
}

/// Asks for all proofs whenever a cookie is removed. Never returns.
pub(crate) async fn renew_connections(links: Arc<LinkContext>) {
    // An earlier run of this task may have been stopped before it had all proofs.
    let mut known = links.first_cookie.clone();
    loop {
        let current = links.cookie();
        if !current.accepts_all_of(&known) {
            sleep(HANDSHAKES_TIME_MAX).await;
            let of_links = links.table.all().into_iter();
            let of_links =
                of_links.filter_map(|link| Some((link.identity(), link.id.get()?.clone())));
            let all = of_links.chain(links.streams.connections());
            JoinSet::from_iter(all.map(|(peer, id)| renew(links.clone(), peer, id)))
                .join_all()
                .await;
        }
        known = current;
        sleep(CHECK_INTERVAL).await;
    }
}

async fn renew(links: Arc<LinkContext>, peer: PeerIdentity, id: ConnectionId) {
    let other_end = id.other_end();
    if let Some(link) = links.table.find(peer.store, peer.boot) {
        let proof = link.call_router(RENEWAL_SERVICE, other_end.0.clone(), PROOF_TIMEOUT).await;
        if proof.is_ok_and(|proof| links.cookie().accepts(&other_end.message(), &proof)) {
            return;
        }
        if link.id.get() == Some(&id) {
            let (store, address) = (peer.store, peer.address);
            tracing::warn!(%store, %address, "a node has not proven the new cookie; its link ends");
            link.close();
        }
    }
    links.streams.close_connection(&id);
}
