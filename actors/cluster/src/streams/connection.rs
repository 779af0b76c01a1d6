//! The two ends of a stream.

use super::registry::StreamSlot;
use crate::PeerIdentity;
use crate::network::NodeSocket;
use std::io;
use std::net::Shutdown;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A connection to a service of another node, or from another node to a service.
///
/// Both nodes have proven that they have the cookie. Writing waits as long as the peer does not
/// read. Reading and writing fail when the peer is gone, about ten seconds after its host has
/// disappeared, and when the links of this node stop. The end of the bytes can also mean that the
/// peer has stopped, so a service must know the length of its messages.
#[derive(Debug)]
pub struct PeerStream {
    reader: PeerStreamReader,
    writer: PeerStreamWriter,
}

/// The reading half of a [`PeerStream`].
#[derive(Debug)]
pub struct PeerStreamReader(Arc<StreamConnection>);

/// The writing half of a [`PeerStream`]. When it is dropped, the peer reads the end of the bytes.
#[derive(Debug)]
pub struct PeerStreamWriter(Arc<StreamConnection>);

/// The connection that both halves share.
pub(super) struct StreamConnection {
    stream: NodeSocket,
    peer: PeerIdentity,
    /// Whether this node has closed it.
    is_closed: AtomicBool,
    slot: StreamSlot,
}

impl PeerStream {
    pub(super) fn new(stream: NodeSocket, peer: PeerIdentity, slot: StreamSlot) -> PeerStream {
        let is_closed = AtomicBool::new(false);
        let connection = Arc::new(StreamConnection { stream, peer, is_closed, slot });
        connection.slot.attach(&connection);
        PeerStream {
            reader: PeerStreamReader(connection.clone()),
            writer: PeerStreamWriter(connection),
        }
    }

    /// The node at the other end.
    pub fn peer(&self) -> &PeerIdentity {
        &self.reader.0.peer
    }

    /// Separates reading from writing, for two tasks.
    pub fn into_split(self) -> (PeerStreamReader, PeerStreamWriter) {
        (self.reader, self.writer)
    }

    pub(super) fn socket(&self) -> &NodeSocket {
        &self.reader.0.stream
    }
}

impl StreamConnection {
    /// Makes both halves fail, also while they wait.
    pub(super) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        // An error means that the connection has ended already.
        let _ = self.stream.end(Shutdown::Both);
    }

    fn check_open(&self) -> io::Result<()> {
        match self.is_closed.load(Ordering::Acquire) {
            true => Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "the peer is gone, or this node is stopping",
            )),
            false => Ok(()),
        }
    }

    fn poll_send(
        &self,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_open()?;
        self.stream.poll_send(context, slices)
    }
}

impl std::fmt::Debug for StreamConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StreamConnection").field("peer", &self.peer).finish_non_exhaustive()
    }
}

impl AsyncRead for PeerStreamReader {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (connection, filled) = (&self.0, buffer.filled().len());
        connection.check_open()?;
        ready!(connection.stream.poll_receive(context, buffer))?;
        // After `close` the socket reads the end of the bytes, which must be an error.
        Poll::Ready(if buffer.filled().len() == filled { connection.check_open() } else { Ok(()) })
    }
}

impl AsyncWrite for PeerStreamWriter {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.0.poll_send(context, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.0.poll_send(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// The kernel sends by itself.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.0.stream.end(Shutdown::Write))
    }
}

impl Drop for PeerStreamWriter {
    fn drop(&mut self) {
        let _ = self.0.stream.end(Shutdown::Write);
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.reader).poll_read(context, buffer)
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.writer).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.writer).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_shutdown(context)
    }
}
