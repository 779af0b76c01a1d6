//! The byte stream of a connection, in both directions.

use std::io::{self, IoSlice, Write};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// A connection that was accepted. It belongs to no runtime yet, so any thread can serve it.
#[derive(Debug)]
pub struct IncomingConnection {
    stream: std::net::TcpStream,
    peer: SocketAddr,
    local: SocketAddr,
}

/// An open connection. Small writes are sent at once.
#[derive(Debug)]
pub struct Connection(TcpStream);

/// The reading half of a [`Connection`].
#[derive(Debug)]
pub struct ConnectionReader(OwnedReadHalf);

/// The writing half of a [`Connection`]. When it is dropped, the peer reads the end of the bytes.
#[derive(Debug)]
pub struct ConnectionWriter(OwnedWriteHalf);

impl IncomingConnection {
    pub(crate) fn new(stream: TcpStream, peer: SocketAddr) -> io::Result<IncomingConnection> {
        Ok(IncomingConnection { local: stream.local_addr()?, stream: stream.into_std()?, peer })
    }

    /// The address of the client.
    pub fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// The address of this node that the client has connected to.
    pub fn local(&self) -> SocketAddr {
        self.local
    }

    /// Opens the connection in the current runtime. Call this in the task that serves it, so that a slow
    /// client never delays the listener.
    ///
    /// # Errors
    /// The system refuses, for example because the client has gone.
    pub async fn open(self) -> io::Result<Connection> {
        Connection::new(TcpStream::from_std(self.stream)?)
    }

    /// Closes the connection. Sends `reason` first, if that is possible without waiting.
    pub fn refuse(mut self, reason: &[u8]) {
        let _ = self.stream.write(reason);
    }
}

impl Connection {
    /// Connects to a listener. The caller sets the time limit.
    ///
    /// # Errors
    /// The connection is refused, or the host cannot be reached.
    pub async fn connect(address: SocketAddr) -> io::Result<Connection> {
        Connection::new(TcpStream::connect(address).await?)
    }

    fn new(stream: TcpStream) -> io::Result<Connection> {
        stream.set_nodelay(true)?;
        Ok(Connection(stream))
    }

    /// Separates reading from writing.
    pub fn into_split(self) -> (ConnectionReader, ConnectionWriter) {
        let (reader, writer) = self.0.into_split();
        (ConnectionReader(reader), ConnectionWriter(writer))
    }

    /// Reads through a shared reference, while another task may write.
    pub fn poll_receive(
        &self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            ready!(self.0.poll_read_ready(context))?;
            match self.0.try_read_buf(buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => return Poll::Ready(read.map(drop)),
            }
        }
    }

    /// Writes through a shared reference, while another task may read.
    pub fn poll_send(
        &self,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.0.poll_write_ready(context))?;
            let written = match slices {
                [bytes] => self.0.try_write(bytes),
                _ => self.0.try_write_vectored(slices),
            };
            match written {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
        }
    }

    /// Ends one or both directions, and wakes a task that waits for them.
    ///
    /// # Errors
    /// The system refuses. It is no error if the connection has ended already.
    pub fn end(&self, how: Shutdown) -> io::Result<()> {
        let how = match how {
            Shutdown::Read => rustix::net::Shutdown::Read,
            Shutdown::Write => rustix::net::Shutdown::Write,
            Shutdown::Both => rustix::net::Shutdown::Both,
        };
        match rustix::net::shutdown(&self.0, how) {
            Ok(()) | Err(rustix::io::Errno::NOTCONN) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

/// For options of the socket.
impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl ConnectionWriter {
    /// Writes as many bytes as are possible without waiting.
    ///
    /// # Errors
    /// `WouldBlock` if the socket has no room.
    pub fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }
}

macro_rules! read_from_socket {
    ($type:ty) => {
        impl AsyncRead for $type {
            fn poll_read(
                mut self: Pin<&mut Self>,
                context: &mut Context<'_>,
                buffer: &mut ReadBuf<'_>,
            ) -> Poll<io::Result<()>> {
                Pin::new(&mut self.0).poll_read(context, buffer)
            }
        }
    };
}

macro_rules! write_to_socket {
    ($type:ty) => {
        impl AsyncWrite for $type {
            fn poll_write(
                mut self: Pin<&mut Self>,
                context: &mut Context<'_>,
                bytes: &[u8],
            ) -> Poll<io::Result<usize>> {
                Pin::new(&mut self.0).poll_write(context, bytes)
            }

            fn poll_write_vectored(
                mut self: Pin<&mut Self>,
                context: &mut Context<'_>,
                slices: &[IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                Pin::new(&mut self.0).poll_write_vectored(context, slices)
            }

            fn is_write_vectored(&self) -> bool {
                true
            }

            /// The kernel sends by itself.
            fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
                Poll::Ready(Ok(()))
            }

            fn poll_shutdown(
                mut self: Pin<&mut Self>,
                context: &mut Context<'_>,
            ) -> Poll<io::Result<()>> {
                Pin::new(&mut self.0).poll_shutdown(context)
            }
        }
    };
}

read_from_socket!(Connection);
read_from_socket!(ConnectionReader);
write_to_socket!(Connection);
write_to_socket!(ConnectionWriter);
