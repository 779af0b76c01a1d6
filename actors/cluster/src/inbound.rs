//! Inbound connections: the listener accepts them and runs the preamble. Then each link gets a
//! child of its own that monitors it, and each stream is served.
//!
//! A client that connects and sends nothing occupies one task for five seconds. It does not
//! delay other clients.

mod log_limiter;

use self::log_limiter::LogLimiter;
use crate::LinkRefusal;
use crate::children::PEERS;
use crate::connect::{AcceptedConnection, ConnectError, accept, refuse};
use crate::links::LinkContext;
use crate::monitor::LinkGuard;
use crate::network::{NodeSocket, SimulatedNetwork, SimulatedSocket};
use crate::preamble::LinkAnswer;
use pyralog_behaviour::{ChildContext, ChildSpec};
use pyralog_listener::{
    ConnectionLimits, ConnectionPermit, IncomingConnection, LimitReached, Listener,
};
use ractor::ActorProcessingErr;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::task::JoinSet;

/// Connections whose handshake is not done. A connection that has proven the cookie does not count.
const HANDSHAKES_MAX: usize = 256;
const HANDSHAKES_PER_ADDRESS_MAX: usize = 64;

/// A source of connections. `Socket` is the bound socket, until the child has made a listener of it.
pub(crate) enum NodeListener<Socket = Arc<std::net::TcpListener>> {
    Tcp(Socket),
    Simulated(Arc<dyn SimulatedNetwork>),
}

/// A connection before its handshake.
enum IncomingSocket {
    Tcp(IncomingConnection),
    Simulated(Box<dyn SimulatedSocket>, SocketAddr),
}

impl NodeListener<Listener> {
    async fn accept(
        &self,
        handshakes: &Arc<ConnectionLimits>,
    ) -> (IncomingSocket, Result<ConnectionPermit, LimitReached>) {
        match self {
            NodeListener::Tcp(listener) => {
                let (incoming, permit) = listener.accept().await;
                (IncomingSocket::Tcp(incoming), permit)
            }
            NodeListener::Simulated(network) => {
                let (socket, address) = network.accept().await;
                (IncomingSocket::Simulated(socket, address), handshakes.try_acquire(address.ip()))
            }
        }
    }
}

impl IncomingSocket {
    fn peer(&self) -> SocketAddr {
        match self {
            IncomingSocket::Tcp(incoming) => incoming.peer(),
            IncomingSocket::Simulated(_, address) => *address,
        }
    }

    /// Runs the handshakes of TLS and of the preamble.
    async fn open(
        self,
        links: &Arc<LinkContext>,
    ) -> Result<(AcceptedConnection, NodeSocket), ConnectError> {
        let address = self.peer();
        let mut stream = match (self, links.tls.get()) {
            (IncomingSocket::Tcp(incoming), Some(tls)) => {
                NodeSocket::Tcp(tls.accept(incoming.open().await?).await?)
            }
            (IncomingSocket::Tcp(incoming), None) => NodeSocket::Tcp(incoming.open().await?),
            (IncomingSocket::Simulated(socket, _), _) => NodeSocket::Simulated(socket),
        };
        Ok((accept(links, &mut stream, address).await?, stream))
    }

    fn refuse(self) {
        let answer = LinkAnswer::Refused(LinkRefusal::TooManyConnections).encode();
        match self {
            IncomingSocket::Tcp(incoming) => incoming.refuse(&answer),
            IncomingSocket::Simulated(socket, _) => drop(socket.send(&answer)),
        }
    }
}

/// The child that accepts connections from other nodes.
pub(crate) fn listener_child(links: &Arc<LinkContext>, listener: NodeListener) -> ChildSpec {
    let handshakes = Arc::new(ConnectionLimits::new(HANDSHAKES_MAX, HANDSHAKES_PER_ADDRESS_MAX));
    let links = links.clone();
    ChildSpec::task("door", "link-door", move |context| {
        let vitals = context.vitals();
        let listener = match &listener {
            NodeListener::Tcp(bound) => {
                let listener = Listener::new(bound, "links", handshakes.clone(), vitals.clone())?;
                vitals.set_detail("address", listener.address()?.to_string());
                NodeListener::Tcp(listener)
            }
            NodeListener::Simulated(network) => NodeListener::Simulated(network.clone()),
        };
        let observed = handshakes.clone();
        vitals.refresh_with(move |vitals| {
            vitals.set_detail("in handshake", observed.open_connections().to_string());
            vitals.set_detail("turned away", observed.refused_connections().to_string());
        });
        let log_limiter = LogLimiter::default();
        let handler = Arc::new(ConnectionHandler { links: links.clone(), context, log_limiter });
        Ok(accept_connections(listener, handler, handshakes.clone()))
    })
}

/// Never returns. Handshakes and streams end with this future; established links do not.
async fn accept_connections(
    listener: NodeListener<Listener>,
    handler: Arc<ConnectionHandler>,
    handshakes: Arc<ConnectionLimits>,
) -> Result<(), ActorProcessingErr> {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            (incoming, permit) = listener.accept(&handshakes) => {
                handler.context.vitals().handled();
                match permit {
                    Ok(permit) => drop(connections.spawn(handler.clone().handle(incoming, permit))),
                    Err(_) => incoming.refuse(),
                }
            }
            Some(_) = connections.join_next() => (),
        }
    }
}

struct ConnectionHandler {
    links: Arc<LinkContext>,
    context: ChildContext,
    log_limiter: LogLimiter,
}

impl ConnectionHandler {
    async fn handle(self: Arc<Self>, incoming: IncomingSocket, permit: ConnectionPermit) {
        let address = incoming.peer();
        let (accepted, stream) = match incoming.open(&self.links).await {
            Ok(accepted) => accepted,
            Err(error) => {
                self.log_limiter.log(address.ip(), &error);
                return;
            }
        };
        self.log_limiter.reset(address.ip());
        match accepted {
            AcceptedConnection::Link(guard) => self.start_link(guard, stream, permit).await,
            AcceptedConnection::Stream(accepted) => {
                drop(permit);
                accepted.serve(&self.links, stream).await;
            }
        }
    }

    async fn start_link(&self, guard: LinkGuard, mut stream: NodeSocket, permit: ConnectionPermit) {
        let link = guard.link.clone();
        // The child must run before the session starts: it monitors the link.
        match self.context.start_under(PEERS, inbound_link_child(guard, permit)).await {
            Ok(()) => self.links.start_session(&link, stream),
            Err(reason) => {
                tracing::warn!(address = %link.identity().address, reason, "a link could not be started");
                refuse(&mut stream, LinkRefusal::TooManyConnections).await;
            }
        }
    }
}

/// A child that monitors this link. It is never restarted.
fn inbound_link_child(guard: LinkGuard, permit: ConnectionPermit) -> ChildSpec {
    let id = format!("from-{}-{}", guard.link.identity().store, guard.link.number);
    ChildSpec::temporary(id, "link-guest", move |context| {
        let link = guard.link.clone();
        context.vitals().refresh_with(move |vitals| link.describe(vitals));
        async move {
            if guard.wait_until_open().await {
                drop(permit);
                let identity = guard.link.identity();
                tracing::info!(store = %identity.store, address = %identity.address, "a node linked itself");
                guard.monitor().await;
                tracing::info!(store = %identity.store, address = %identity.address, "the link ended");
            }
        }
    })
}
