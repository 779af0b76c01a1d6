//! The byte stream of a connection, in both directions, with or without TLS.

use crate::tls_session::TlsSession;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};
use std::io::{self, IoSlice, Write};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// The first byte of a TLS handshake. No request of Kafka, HTTP or a link begins with it.
const TLS_FIRST_BYTE: u8 = 0x16;

#[derive(Debug)]
enum Transport<Plain> {
    Plain(Plain),
    Tls(Arc<TlsSession>),
}

/// A connection that was accepted. It belongs to no runtime yet, so any thread can serve it.
#[derive(Debug)]
pub struct IncomingConnection {
    stream: std::net::TcpStream,
    peer: SocketAddr,
    local: SocketAddr,
}

/// An open connection. Small writes are sent at once.
#[derive(Debug)]
pub struct Connection(Transport<TcpStream>);

/// The reading half of a [`Connection`].
#[derive(Debug)]
pub struct ConnectionReader(Transport<OwnedReadHalf>);

/// The writing half of a [`Connection`]. When it is dropped, the peer reads the end of the bytes.
#[derive(Debug)]
pub struct ConnectionWriter(Transport<OwnedWriteHalf>);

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
        Ok(Connection(Transport::Plain(stream)))
    }

    fn socket(&self) -> &TcpStream {
        match &self.0 {
            Transport::Plain(socket) => socket,
            Transport::Tls(session) => &session.socket,
        }
    }

    /// Waits for the first byte of a client, and returns true if it begins a TLS handshake.
    ///
    /// # Errors
    /// The connection has failed.
    pub async fn begins_with_tls(&self) -> io::Result<bool> {
        let mut first = [0];
        self.socket().peek(&mut first).await.map(|_| first == [TLS_FIRST_BYTE])
    }

    /// Runs the server's side of the TLS handshake. The caller sets the time limit.
    ///
    /// # Errors
    /// `InvalidData` with the error of rustls, or the connection has failed.
    pub async fn accept_tls(self, config: Arc<ServerConfig>) -> io::Result<Connection> {
        self.with_tls(ServerConnection::new(config).map_err(io::Error::other)?.into()).await
    }

    /// Runs the client's side of the TLS handshake.
    ///
    /// # Errors
    /// As `accept_tls`.
    pub async fn connect_tls(
        self,
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
    ) -> io::Result<Connection> {
        self.with_tls(ClientConnection::new(config, name).map_err(io::Error::other)?.into()).await
    }

    async fn with_tls(self, tls: rustls::Connection) -> io::Result<Connection> {
        match self.0 {
            Transport::Plain(socket) => {
                Ok(Connection(Transport::Tls(TlsSession::start(socket, tls).await?)))
            }
            Transport::Tls(_) => Err(io::Error::other("the connection has TLS already")),
        }
    }

    /// Makes the current runtime watch the socket, so that its events wake no other thread.
    ///
    /// # Errors
    /// The system refuses. The connection is closed then.
    pub fn move_to_current_runtime(self) -> io::Result<Connection> {
        Ok(Connection(match self.0 {
            Transport::Plain(socket) => Transport::Plain(TcpStream::from_std(socket.into_std()?)?),
            Transport::Tls(session) => Transport::Tls(session.move_to_current_runtime()?),
        }))
    }

    /// True after a TLS handshake.
    pub fn has_tls(&self) -> bool {
        matches!(self.0, Transport::Tls(_))
    }

    /// The certificate that the peer has proven in the handshake.
    pub fn peer_certificate(&self) -> Option<CertificateDer<'static>> {
        if let Transport::Tls(session) = &self.0 { session.peer_certificate() } else { None }
    }

    /// A value that only the two ends of this TLS session share (RFC 9266).
    pub fn channel_binding(&self) -> Option<[u8; 32]> {
        if let Transport::Tls(session) = &self.0 { session.channel_binding() } else { None }
    }

    /// Separates reading from writing.
    pub fn into_split(self) -> (ConnectionReader, ConnectionWriter) {
        let (reader, writer) = match self.0 {
            Transport::Plain(socket) => {
                let (reader, writer) = socket.into_split();
                (Transport::Plain(reader), Transport::Plain(writer))
            }
            Transport::Tls(session) => {
                (Transport::Tls(Arc::clone(&session)), Transport::Tls(session))
            }
        };
        (ConnectionReader(reader), ConnectionWriter(writer))
    }

    /// Reads through a shared reference, while another task may write.
    pub fn poll_receive(
        &self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let socket = match &self.0 {
            Transport::Plain(socket) => socket,
            Transport::Tls(session) => return session.poll_receive(context, buffer),
        };
        poll_read_shared(socket, context, buffer)
    }

    /// Writes through a shared reference, while another task may read.
    pub fn poll_send(
        &self,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let socket = match &self.0 {
            Transport::Plain(socket) => socket,
            Transport::Tls(session) => return session.poll_send(context, slices),
        };
        loop {
            ready!(socket.poll_write_ready(context))?;
            let written = match slices {
                [bytes] => socket.try_write(bytes),
                _ => socket.try_write_vectored(slices),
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
        if let (Transport::Tls(session), Shutdown::Write) = (&self.0, how) {
            session.end_writing();
            return Ok(());
        }
        let how = match how {
            Shutdown::Read => rustix::net::Shutdown::Read,
            Shutdown::Write => rustix::net::Shutdown::Write,
            Shutdown::Both => rustix::net::Shutdown::Both,
        };
        match rustix::net::shutdown(self.socket(), how) {
            Ok(()) | Err(rustix::io::Errno::NOTCONN) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

/// Reads like `AsyncRead`, through a shared reference.
pub(crate) fn poll_read_shared(
    socket: &TcpStream,
    context: &mut Context<'_>,
    buffer: &mut ReadBuf<'_>,
) -> Poll<io::Result<()>> {
    let room = buffer.remaining();
    loop {
        ready!(socket.poll_read_ready(context))?;
        // A short read has emptied the socket. `WouldBlock` tells the runtime, which saves the next system call.
        let read = socket.try_io(Interest::READABLE, || match socket.try_read_buf(buffer)? {
            bytes if (1..room).contains(&bytes) => Err(io::ErrorKind::WouldBlock.into()),
            _ => Ok(()),
        });
        match read {
            _ if buffer.remaining() < room => return Poll::Ready(Ok(())),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            read => return Poll::Ready(read),
        }
    }
}

/// For options of the socket.
impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket().as_fd()
    }
}

impl ConnectionWriter {
    /// Writes as many bytes as are possible without waiting.
    ///
    /// # Errors
    /// `WouldBlock` if the socket has no room, and always with TLS.
    pub fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &self.0 {
            Transport::Plain(socket) => socket.try_write(bytes),
            Transport::Tls(_) => Err(io::ErrorKind::WouldBlock.into()),
        }
    }
}

impl Drop for ConnectionWriter {
    fn drop(&mut self) {
        if let Transport::Tls(session) = &self.0 {
            session.end_writing();
        }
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
                match &mut self.0 {
                    Transport::Plain(socket) => Pin::new(socket).poll_read(context, buffer),
                    Transport::Tls(session) => session.poll_receive(context, buffer),
                }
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
                match &mut self.0 {
                    Transport::Plain(socket) => Pin::new(socket).poll_write(context, bytes),
                    Transport::Tls(session) => session.poll_send(context, &[IoSlice::new(bytes)]),
                }
            }

            fn poll_write_vectored(
                mut self: Pin<&mut Self>,
                context: &mut Context<'_>,
                slices: &[IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                match &mut self.0 {
                    Transport::Plain(socket) => {
                        Pin::new(socket).poll_write_vectored(context, slices)
                    }
                    Transport::Tls(session) => session.poll_send(context, slices),
                }
            }

            fn is_write_vectored(&self) -> bool {
                true
            }

            fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
                match &self.0 {
                    Transport::Plain(_) => Poll::Ready(Ok(())),
                    Transport::Tls(session) => session.poll_flush(context),
                }
            }

            fn poll_shutdown(
                mut self: Pin<&mut Self>,
                context: &mut Context<'_>,
            ) -> Poll<io::Result<()>> {
                match &mut self.0 {
                    Transport::Plain(socket) => Pin::new(socket).poll_shutdown(context),
                    Transport::Tls(session) => {
                        session.end_writing();
                        Poll::Ready(Ok(()))
                    }
                }
            }
        }
    };
}

read_from_socket!(Connection);
read_from_socket!(ConnectionReader);
write_to_socket!(Connection);
write_to_socket!(ConnectionWriter);
