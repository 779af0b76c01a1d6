//! Connects to nodes, runs the preamble over the connection, and registers the link or stream.

use crate::links::LinkContext;
use crate::monitor::LinkGuard;
use crate::network::NodeSocket;
use crate::preamble::{
    ANSWER_BYTES, AcceptorHandshake, DiallerHandshake, HELLO_BYTES, HandshakeError, LinkAnswer,
    LinkHello, LinkKind, PROOF_BYTES, REQUEST_BYTES, StreamRequest, WELCOME_BYTES,
};
use crate::renewal::ConnectionId;
use crate::streams::AcceptedStream;
use crate::{LinkIdentity, LinkRefusal, PeerIdentity};
use pyralog_listener::Connection;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::lookup_host;
use tokio::time::timeout;

/// For the name lookup, and for each address to accept the connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Addresses of one name that are tried.
const ADDRESSES_MAX: usize = 8;
/// For the whole preamble.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a connection did not become a link or a stream.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    #[error("the handshake took longer than {} s", HANDSHAKE_TIMEOUT.as_secs())]
    TimedOut,
    /// With the identity of the peer.
    #[error("the two nodes have a link already")]
    AlreadyLinked(Box<PeerIdentity>),
}

impl ConnectError {
    pub(crate) fn refusal(&self) -> Option<LinkRefusal> {
        match self {
            ConnectError::Handshake(error) => error.refusal(),
            ConnectError::AlreadyLinked(_) => Some(LinkRefusal::AlreadyLinked),
            ConnectError::Io(_) | ConnectError::TimedOut => None,
        }
    }
}

impl From<LinkRefusal> for ConnectError {
    /// This node refuses.
    fn from(refusal: LinkRefusal) -> ConnectError {
        HandshakeError::RefusedHere(refusal).into()
    }
}

/// Connects to the first address of `endpoint` that accepts.
pub(crate) async fn connect_socket(
    links: &LinkContext,
    endpoint: &str,
) -> Result<(NodeSocket, SocketAddr), ConnectError> {
    let late = || io::Error::new(io::ErrorKind::TimedOut, "no answer");
    if let Some(network) = &links.network {
        let address = endpoint.parse().map_err(io::Error::other)?;
        let socket =
            timeout(CONNECT_TIMEOUT, network.connect(address)).await.map_err(|_| late())??;
        return Ok((NodeSocket::Simulated(socket), address));
    }
    let found = timeout(CONNECT_TIMEOUT, lookup_host(endpoint)).await.map_err(|_| late())??;
    let mut last_error = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    for address in found.take(ADDRESSES_MAX) {
        match timeout(CONNECT_TIMEOUT, Connection::connect(address)).await {
            Ok(Ok(stream)) => {
                let stream = match links.tls.get().filter(|tls| tls.is_required) {
                    Some(tls) => tls.connect(stream).await?,
                    None => stream,
                };
                return Ok((NodeSocket::Tcp(stream), address));
            }
            Ok(Err(error)) => last_error = error,
            Err(_) => last_error = late(),
        }
    }
    Err(last_error.into())
}

/// The handshake of the node that dialled, for a control link. The link enters the table before the peer gets
/// the proof, so the peer accepts no connection that this node will refuse.
pub(crate) async fn dial_link(
    links: &Arc<LinkContext>,
    stream: &mut NodeSocket,
    address: SocketAddr,
) -> Result<LinkGuard, ConnectError> {
    let admit = |peer, id| register(links, with_address(peer, address), id, true);
    let (guard, answer) =
        authenticate(links, stream, address, LinkKind::Control, &[], admit).await?;
    if answer == Err(HandshakeError::RefusedByPeer(LinkRefusal::AlreadyLinked)) {
        return Err(ConnectError::AlreadyLinked(Box::new(guard.link.identity())));
    }
    answer?;
    Ok(guard)
}

/// The handshake of the node that dialled, for a stream to `service`.
pub(crate) async fn dial_stream(
    links: &LinkContext,
    stream: &mut NodeSocket,
    address: SocketAddr,
    service: u16,
) -> Result<(PeerIdentity, ConnectionId), ConnectError> {
    let request = StreamRequest { service }.encode();
    let admit = |peer, id| Ok((with_address(peer, address), id));
    let (admitted, answer) =
        authenticate(links, stream, address, LinkKind::Bulk, &request, admit).await?;
    answer?;
    Ok(admitted)
}

/// Like `exchange_proofs`. Replaces the connection by one with TLS if the peer requires that.
async fn authenticate<T>(
    links: &LinkContext,
    stream: &mut NodeSocket,
    address: SocketAddr,
    kind: LinkKind,
    request: &[u8],
    admit: impl Fn(LinkIdentity, ConnectionId) -> Result<T, ConnectError> + Copy,
) -> Result<(T, Result<(), HandshakeError>), ConnectError> {
    match (exchange_proofs(links, stream, kind, request, admit).await, links.tls.get()) {
        (Err(error), Some(tls)) if error.refusal() == Some(LinkRefusal::TlsRequired) => {
            let plain = timeout(CONNECT_TIMEOUT, Connection::connect(address))
                .await
                .map_err(|_| ConnectError::TimedOut)??;
            *stream = NodeSocket::Tcp(tls.connect(plain).await?);
            exchange_proofs(links, stream, kind, request, admit).await
        }
        (result, _) => result,
    }
}

/// The dialler's side of the preamble. `request` is sent with the proof. `admit` gets the proven identity
/// of the peer before that. Returns the result of `admit`, and the peer's last answer.
async fn exchange_proofs<T>(
    links: &LinkContext,
    stream: &mut NodeSocket,
    kind: LinkKind,
    request: &[u8],
    admit: impl Fn(LinkIdentity, ConnectionId) -> Result<T, ConnectError> + Copy,
) -> Result<(T, Result<(), HandshakeError>), ConnectError> {
    let authenticated = async {
        let nonce = links.new_nonce();
        let _pending = links.pending_nonces.insert(nonce);
        let mut handshake = DiallerHandshake::new(kind, links.identity.get(), nonce);
        stream.write_all(&handshake.hello()).await?;
        handshake.on_answer(read::<ANSWER_BYTES>(stream).await?)?;
        let welcome = read::<WELCOME_BYTES>(stream).await?;
        let (peer, proof) = match handshake.on_welcome(&welcome, &links.cookie()) {
            Ok(proven) => proven,
            Err(error) => {
                // An invalid proof tells the peer that the handshake failed, and nothing else.
                let _ = stream.write_all(&[0; PROOF_BYTES]).await;
                return Err(error.into());
            }
        };
        let admitted = admit(peer, ConnectionId::new(true, &proof, stream))?;
        stream.write_all(&[&proof, request].concat()).await?;
        let answer = read::<ANSWER_BYTES>(stream).await?;
        Ok((admitted, handshake.on_final_answer(&answer)))
    };
    timeout(HANDSHAKE_TIMEOUT, authenticated).await.unwrap_or(Err(ConnectError::TimedOut))
}

/// A connection that another node has dialled.
pub(crate) enum AcceptedConnection {
    Link(LinkGuard),
    Stream(AcceptedStream),
}

/// The handshake of the node that accepted. Tells the peer why a connection is refused.
pub(crate) async fn accept(
    links: &Arc<LinkContext>,
    stream: &mut NodeSocket,
    address: SocketAddr,
) -> Result<AcceptedConnection, ConnectError> {
    let accepted = accept_without_timeout(links, stream, address);
    let accepted = timeout(HANDSHAKE_TIMEOUT, accepted).await;
    let accepted = accepted.unwrap_or(Err(ConnectError::TimedOut));
    if let Err(ConnectError::Handshake(HandshakeError::RefusedHere(refusal))) = &accepted {
        refuse(stream, *refusal).await;
    }
    accepted
}

async fn accept_without_timeout(
    links: &Arc<LinkContext>,
    stream: &mut NodeSocket,
    address: SocketAddr,
) -> Result<AcceptedConnection, ConnectError> {
    let hello = read::<HELLO_BYTES>(stream).await?;
    if links.tls.get().is_some_and(|tls| tls.is_required)
        && !matches!(stream, NodeSocket::Tcp(it) if it.has_tls())
    {
        LinkHello::decode(&hello)?;
        return Err(LinkRefusal::TlsRequired.into());
    }
    let (local, nonce) = (links.identity.get(), links.new_nonce());
    let is_own_nonce = |nonce: &[u8; 16]| links.pending_nonces.contains(nonce);
    let accepted = AcceptorHandshake::on_hello(local, hello, nonce, &links.cookie(), is_own_nonce)?;
    stream.write_all(&accepted.reply).await?;
    let proof = read::<PROOF_BYTES>(stream).await?;
    let (peer, answer) = accepted.handshake.on_proof(&proof, &links.cookie())?;
    let (peer, id) = (with_address(peer, address), ConnectionId::new(false, &proof, stream));
    let connection = match accepted.kind {
        LinkKind::Control => {
            let link = register(links, peer, id, false);
            let link = link.map_err(|error| error.refusal().map_or(error, ConnectError::from))?;
            AcceptedConnection::Link(link)
        }
        LinkKind::Bulk => {
            let request = StreamRequest::decode(&read::<REQUEST_BYTES>(stream).await?)?;
            let accepted = links.streams.accept(peer, request.service)?;
            accepted.slot.set_id(id);
            AcceptedConnection::Stream(accepted)
        }
    };
    stream.write_all(&answer).await?;
    Ok(connection)
}

fn register(
    links: &Arc<LinkContext>,
    peer: PeerIdentity,
    id: ConnectionId,
    is_outbound: bool,
) -> Result<LinkGuard, ConnectError> {
    let link = links.table.insert(peer, is_outbound).map_err(|refusal| match refusal {
        LinkRefusal::AlreadyLinked => ConnectError::AlreadyLinked(Box::new(peer)),
        refusal => ConnectError::from(refusal),
    })?;
    link.id.get_or_init(|| id);
    Ok(LinkGuard::new(links.clone(), link))
}

/// Sends the reason and closes the stream. Errors are ignored: the peer may be gone.
pub(crate) async fn refuse(stream: &mut NodeSocket, refusal: LinkRefusal) {
    let answer = LinkAnswer::Refused(refusal).encode();
    let _ = timeout(Duration::from_secs(1), stream.write_all(&answer)).await;
    let _ = stream.shutdown().await;
}

fn with_address(peer: LinkIdentity, address: SocketAddr) -> PeerIdentity {
    let LinkIdentity { cluster, node, store, boot, roles } = peer;
    PeerIdentity { cluster, node, store, boot, roles, address }
}

async fn read<const N: usize>(stream: &mut NodeSocket) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes).await?;
    Ok(bytes)
}
