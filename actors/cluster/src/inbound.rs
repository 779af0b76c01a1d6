//! Inbound connections: the listener accepts them and runs the preamble. Then each link gets a
//! child of its own that monitors it, and each stream is served.
//!
//! A client that connects and sends nothing occupies one task for five seconds. It does not
//! delay other clients.

mod limits;

use self::limits::{HandshakeLimit, HandshakePermit, LogLimiter};
use crate::LinkRefusal;
use crate::children::PEERS;
use crate::connect::{AcceptedConnection, accept, refuse};
use crate::links::LinkContext;
use crate::monitor::LinkGuard;
use crate::network::{NodeSocket, SimulatedNetwork};
use crate::preamble::LinkAnswer;
use pyralog_behaviour::{ChildContext, ChildSpec, Restart, SupervisorMessage};
use ractor::{ActorProcessingErr, ActorRef, call_t};
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

/// How long the child of a link may take to start, in milliseconds.
const START_TIMEOUT_MS: u64 = 5_000;

/// After a failed accept, which usually means that there are no free file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A source of connections. `Socket` is bound at first, and registered with tokio by the child.
pub(crate) enum NodeListener<Socket = Arc<std::net::TcpListener>> {
    Tcp(Socket),
    Simulated(Arc<dyn SimulatedNetwork>),
}

impl NodeListener<TcpListener> {
    async fn accept(&self) -> io::Result<(NodeSocket, SocketAddr)> {
        match self {
            NodeListener::Tcp(listener) => {
                let (stream, address) = listener.accept().await?;
                // Without this option the link works, but small frames are delayed.
                let _ = stream.set_nodelay(true);
                Ok((NodeSocket::Tcp(stream), address))
            }
            NodeListener::Simulated(network) => {
                let (socket, address) = network.accept().await;
                Ok((NodeSocket::Simulated(socket), address))
            }
        }
    }
}

/// The child that accepts connections from other nodes.
pub(crate) fn listener_child(links: &Arc<LinkContext>, listener: NodeListener) -> ChildSpec {
    let (links, limit) = (links.clone(), Arc::new(HandshakeLimit::default()));
    ChildSpec::task("door", "link-door", move |context| {
        let vitals = context.vitals();
        let listener = match &listener {
            NodeListener::Tcp(listener) => {
                let listener = listener.try_clone()?;
                listener.set_nonblocking(true)?;
                vitals.set_detail("address", listener.local_addr()?.to_string());
                NodeListener::Tcp(TcpListener::from_std(listener)?)
            }
            NodeListener::Simulated(network) => NodeListener::Simulated(network.clone()),
        };
        let observed = limit.clone();
        vitals.refresh_with(move |vitals| {
            vitals.set_detail("in handshake", observed.in_use().to_string());
            vitals.set_detail("turned away", observed.rejected().to_string());
        });
        let log_limiter = LogLimiter::default();
        let handler = Arc::new(ConnectionHandler { links: links.clone(), context, log_limiter });
        Ok(accept_connections(listener, handler, limit.clone()))
    })
}

/// Never returns. Handshakes and streams end with this future; established links do not.
async fn accept_connections(
    listener: NodeListener<TcpListener>,
    handler: Arc<ConnectionHandler>,
    limit: Arc<HandshakeLimit>,
) -> Result<(), ActorProcessingErr> {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, address)) => {
                    handler.context.vitals().handled();
                    match limit.acquire(address.ip()) {
                        Some(permit) => {
                            let handler = handler.clone();
                            connections.spawn(async move {
                                handler.handle(stream, address, permit).await;
                            });
                        }
                        None => reject(&stream),
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "a connection of a node could not be accepted");
                    handler.context.vitals().set_last_error(&error.to_string());
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            },
            Some(_) = connections.join_next() => (),
        }
    }
}

/// Sends the reason if that is possible without waiting.
fn reject(stream: &NodeSocket) {
    let answer = LinkAnswer::Refused(LinkRefusal::TooManyConnections).encode();
    let _ = stream.try_send(&[IoSlice::new(&answer)]);
}

struct ConnectionHandler {
    links: Arc<LinkContext>,
    context: ChildContext,
    log_limiter: LogLimiter,
}

impl ConnectionHandler {
    async fn handle(&self, mut stream: NodeSocket, address: SocketAddr, permit: HandshakePermit) {
        let accepted = match accept(&self.links, &mut stream, address).await {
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

    async fn start_link(&self, guard: LinkGuard, mut stream: NodeSocket, permit: HandshakePermit) {
        let link = guard.link.clone();
        // The child must run before the session starts: it monitors the link.
        match self.start_link_child(guard, permit).await {
            Ok(()) => self.links.start_session(&link, stream),
            Err(reason) => {
                tracing::warn!(address = %link.identity().address, reason, "a link could not be started");
                refuse(&mut stream, LinkRefusal::TooManyConnections).await;
            }
        }
    }

    async fn start_link_child(
        &self,
        guard: LinkGuard,
        permit: HandshakePermit,
    ) -> Result<(), String> {
        let peers: Option<ActorRef<SupervisorMessage>> = self.context.sibling(PEERS);
        let peers = peers.ok_or("the supervisor of the links is not running")?;
        let spec = inbound_link_child(guard, permit);
        let started = call_t!(peers, SupervisorMessage::StartChild, START_TIMEOUT_MS, spec);
        let started = started.map_err(|error| error.to_string())?;
        started.map(drop).map_err(|error| error.to_string())
    }
}

/// A child that monitors this link. It is never restarted.
fn inbound_link_child(guard: LinkGuard, permit: HandshakePermit) -> ChildSpec {
    let id = format!("from-{}-{}", guard.link.identity().store, guard.link.number);
    let once = Mutex::new(Some((guard, permit)));
    let start = move |context: ChildContext| {
        let taken = once.lock().unwrap_or_else(PoisonError::into_inner).take();
        let (guard, permit) = taken.ok_or("a link is monitored only once")?;
        let link = guard.link.clone();
        context.vitals().refresh_with(move |vitals| link.describe(vitals));
        Ok(async move {
            if guard.wait_until_open().await {
                drop(permit);
                let identity = guard.link.identity();
                tracing::info!(store = %identity.store, address = %identity.address, "a node linked itself");
                guard.monitor().await;
                tracing::info!(store = %identity.store, address = %identity.address, "the link ended");
            }
            Ok(())
        })
    };
    ChildSpec::task(id, "link-guest", start).restart(Restart::Temporary)
}
