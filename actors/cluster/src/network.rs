//! The connections under links and streams: TCP, or those of a simulated network.
//!
//! On a simulated network, many nodes run in one process. The preamble, the table of links, the
//! failure detector, the services and the streams are the same as on TCP. Only ractor_cluster is
//! replaced, by [`SimulatedSession`](crate::simulated_session::SimulatedSession).

use crate::ServiceFuture;
use pyralog_listener::Connection;
use std::io;
use std::net::{Shutdown, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A simulated network, as one node sees it. Endpoints are numeric addresses with ports.
pub trait SimulatedNetwork: Send + Sync + 'static {
    /// Connects to the node at `address`. The future stays pending while no answer arrives.
    fn connect(&self, address: SocketAddr) -> ServiceFuture<io::Result<Box<dyn SimulatedSocket>>>;

    /// Waits for a connection from another node. Dropping the future loses no connection.
    fn accept(&self) -> ServiceFuture<(Box<dyn SimulatedSocket>, SocketAddr)>;
}

/// One end of a simulated connection. Dropping it closes the connection.
///
/// Like TCP with keep-alive probes, the connection must fail when its peer has been unreachable for
/// about ten seconds.
pub trait SimulatedSocket: Send + Sync + 'static {
    /// Reads like [`AsyncRead::poll_read`].
    fn poll_read(
        &self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>>;

    /// Sends all bytes without waiting.
    fn send(&self, bytes: &[u8]) -> io::Result<()>;

    /// Ends one or both directions, and wakes a task that waits for them.
    fn shutdown(&self, how: Shutdown);
}

/// A connection to another node. Two tasks may read and write it at the same time.
pub(crate) enum NodeSocket {
    Tcp(Connection),
    Simulated(Box<dyn SimulatedSocket>),
}

impl NodeSocket {
    pub(crate) fn move_to_current_runtime(self) -> io::Result<NodeSocket> {
        match self {
            NodeSocket::Tcp(connection) => {
                connection.move_to_current_runtime().map(NodeSocket::Tcp)
            }
            NodeSocket::Simulated(_) => Ok(self),
        }
    }

    pub(crate) fn poll_receive(
        &self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self {
            NodeSocket::Tcp(connection) => connection.poll_receive(context, buffer),
            NodeSocket::Simulated(socket) => socket.poll_read(context, buffer),
        }
    }

    pub(crate) fn poll_send(
        &self,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self {
            NodeSocket::Tcp(connection) => connection.poll_send(context, slices),
            NodeSocket::Simulated(socket) => {
                Poll::Ready(slices.iter().map(|it| socket.send(it).map(|()| it.len())).sum())
            }
        }
    }

    /// Ends one or both directions. It is no error if the connection has ended already.
    pub(crate) fn end(&self, how: Shutdown) -> io::Result<()> {
        match self {
            NodeSocket::Tcp(connection) => connection.end(how),
            NodeSocket::Simulated(socket) => {
                socket.shutdown(how);
                Ok(())
            }
        }
    }
}

impl AsyncRead for NodeSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_receive(context, buffer)
    }
}

impl AsyncWrite for NodeSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_send(context, &[io::IoSlice::new(bytes)])
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.end(Shutdown::Write))
    }
}
