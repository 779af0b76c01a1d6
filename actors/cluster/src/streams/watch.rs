//! Notices that the host of a peer is gone.
//!
//! While bytes are not acknowledged, the kernel gives up a connection only after a quarter of an
//! hour. The option `TCP_USER_TIMEOUT` shortens this, but it also ends connections to a peer that
//! is there and has not read for a while. So the streams do not use it.
//!
//! Instead a node that opens streams to a process also opens one watch connection to it. Nothing
//! is sent there, and the kernels of both nodes probe it. When it ends, each node closes its ends
//! of the streams that were opened in this direction.

use super::{PeerStream, StreamRegistry, open_stream};
use crate::PeerIdentity;
use crate::links::LinkContext;
use crate::network::NodeSocket;
use ractor::ActorProcessingErr;
use rustix::net::sockopt;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// The service number of watch connections.
pub(super) const WATCH_SERVICE: u16 = crate::StreamServiceId::Watch as u16;

/// The first probe follows after this time, the next ones after the interval.
const PROBE_IDLE: Duration = Duration::from_secs(4);
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// The peer is gone when it has not answered for this time.
const PEER_TIMEOUT_MS: u32 = 10_000;

/// A busy peer may refuse the watch connection at first. After these attempts it is gone.
const ATTEMPTS_MAX: u32 = 3;
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Watches all processes to which this node opens streams. Never returns.
pub(super) async fn watch_dialled_peers(links: Arc<LinkContext>) -> Result<(), ActorProcessingErr> {
    let mut watches = JoinSet::new();
    loop {
        tokio::select! {
            peers = links.streams.unwatched_peers() => {
                for peer in peers {
                    watches.spawn(watch_dialled_peer(links.clone(), peer));
                }
            }
            Some(_) = watches.join_next() => (),
        }
    }
}

async fn watch_dialled_peer(links: Arc<LinkContext>, peer: PeerIdentity) {
    if let Some(stream) = connect(&links, &peer).await {
        wait_until_gone(stream).await;
    }
    tracing::debug!(store = %peer.store, address = %peer.address, "a peer for streams is gone");
    links.streams.close_outbound(&peer);
}

/// Returns None if the process cannot be reached any more.
async fn connect(links: &LinkContext, peer: &PeerIdentity) -> Option<PeerStream> {
    for _ in 0..ATTEMPTS_MAX {
        if let Ok(stream) = open_stream(links, &peer.address.to_string(), WATCH_SERVICE).await {
            let found = *stream.peer();
            return ((found.store, found.boot) == (peer.store, peer.boot)).then_some(stream);
        }
        sleep(RETRY_DELAY).await;
    }
    None
}

/// The other end of a watch connection.
pub(super) async fn watch_dialler(streams: &StreamRegistry, stream: PeerStream) {
    let peer = *stream.peer();
    wait_until_gone(stream).await;
    streams.close_inbound(&peer);
}

async fn wait_until_gone(mut stream: PeerStream) {
    if enable_probes(&stream).is_ok() {
        // It ends with an error or with the end of the bytes.
        let _ = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
    }
}

fn enable_probes(stream: &PeerStream) -> io::Result<()> {
    // A simulated connection fails by itself.
    let NodeSocket::Tcp(socket) = stream.socket() else { return Ok(()) };
    sockopt::set_tcp_keepidle(socket, PROBE_IDLE)?;
    sockopt::set_tcp_keepintvl(socket, PROBE_INTERVAL)?;
    sockopt::set_tcp_user_timeout(socket, PEER_TIMEOUT_MS)?;
    Ok(sockopt::set_socket_keepalive(socket, true)?)
}
