//! TLS on a TCP stream. One task may read while another one writes.
//!
//! rustls keeps encrypted bytes while the socket has no room. A task then sends them in the background, as the
//! kernel does on a plain connection. So no writer must flush, and the end of a response is never held back.

use crate::connection::poll_read_shared;
use rustls::pki_types::CertificateDer;
use std::io::{self, BufRead, ErrorKind, IoSlice, Write};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::ReadBuf;
use tokio::net::TcpStream;
use tokio::runtime::Handle;

/// rustls would read 4 KiB with each system call.
const INPUT_BYTES: usize = 32 << 10;
/// How long the last bytes of a dropped connection wait for room in the socket.
const LINGER: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct TlsSession {
    pub(crate) socket: TcpStream,
    runtime: Handle,
    state: Mutex<SessionState>,
}

#[derive(Debug)]
struct SessionState {
    tls: rustls::Connection,
    input: Box<[u8]>,
    /// The part of `input` that rustls has not taken yet.
    unread: Range<usize>,
    /// True while a task sends the bytes that rustls keeps.
    is_flushing: bool,
    /// True if the socket is shut down for writing as soon as these bytes are sent.
    is_ended: bool,
}

struct SocketWriter<'a>(&'a TcpStream);

impl TlsSession {
    /// Runs the handshake. The caller sets the time limit.
    pub(crate) async fn start(
        socket: TcpStream,
        tls: rustls::Connection,
    ) -> io::Result<Arc<TlsSession>> {
        let input = vec![0; INPUT_BYTES].into_boxed_slice();
        let mut state =
            SessionState { tls, input, unread: 0..0, is_flushing: false, is_ended: false };
        let handshake = |context: &mut Context<'_>| loop {
            ready!(state.poll_flush(&socket, context))?;
            if !state.tls.is_handshaking() {
                return Poll::Ready(Ok(()));
            }
            if ready!(state.poll_input(&socket, context))? == 0 {
                return Poll::Ready(Err(io::Error::new(
                    ErrorKind::UnexpectedEof,
                    "the peer has closed the connection during the TLS handshake",
                )));
            }
        };
        std::future::poll_fn(handshake).await?;
        Ok(Arc::new(TlsSession { socket, runtime: Handle::current(), state: Mutex::new(state) }))
    }

    /// A session that is still sending in the background stays with its runtime.
    pub(crate) fn move_to_current_runtime(self: Arc<Self>) -> io::Result<Arc<TlsSession>> {
        match Arc::try_unwrap(self) {
            Ok(TlsSession { socket, state, .. }) => {
                let socket = TcpStream::from_std(socket.into_std()?)?;
                Ok(Arc::new(TlsSession { socket, runtime: Handle::current(), state }))
            }
            Err(shared) => Ok(shared),
        }
    }

    /// The certificate that the peer has proven, if it has sent one.
    pub(crate) fn peer_certificate(&self) -> Option<CertificateDer<'static>> {
        self.state().tls.peer_certificates()?.first().cloned()
    }

    pub(crate) fn channel_binding(&self) -> Option<[u8; 32]> {
        self.state().tls.export_keying_material([0; 32], b"EXPORTER-Channel-Binding", None).ok()
    }

    pub(crate) fn poll_receive(
        &self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (mut state, start) = (self.state(), buffer.filled().len());
        while buffer.remaining() > 0 {
            let has_unread = !state.unread.is_empty();
            match state.tls.reader().into_first_chunk() {
                Ok([]) => break,
                Ok(chunk) => {
                    let bytes = chunk.len().min(buffer.remaining());
                    buffer.put_slice(&chunk[..bytes]);
                    state.tls.reader().consume(bytes);
                }
                // Many clients close without an alert. All protocols here know the lengths of their messages.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => break,
                Err(error) if error.kind() != ErrorKind::WouldBlock => {
                    return Poll::Ready(Err(error));
                }
                Err(_) if buffer.filled().len() > start && !has_unread => break,
                Err(_) => _ = ready!(state.poll_input(&self.socket, context))?,
            }
        }
        Poll::Ready(Ok(()))
    }

    pub(crate) fn poll_send(
        self: &Arc<Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.state();
        if state.is_ended {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        ready!(self.socket.poll_write_ready(context))?;
        ready!(state.poll_flush(&self.socket, context))?;
        let written = state.tls.writer().write_vectored(slices)?;
        Poll::Ready(self.flush_soon(&mut state).map(|()| written))
    }

    pub(crate) fn poll_flush(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.state().poll_flush(&self.socket, context)
    }

    /// Ends the direction to the peer after all bytes that were written.
    pub(crate) fn end_writing(self: &Arc<Self>) {
        let mut state = self.state();
        if !std::mem::replace(&mut state.is_ended, true) {
            state.tls.send_close_notify();
            // An error means that the connection has ended already.
            let _ = self.flush_soon(&mut state);
        }
    }

    fn flush_soon(self: &Arc<Self>, state: &mut SessionState) -> io::Result<()> {
        if !state.try_flush(&self.socket)? && !std::mem::replace(&mut state.is_flushing, true) {
            self.runtime.spawn(Arc::clone(self).flush_in_background());
        }
        Ok(())
    }

    async fn flush_in_background(self: Arc<Self>) {
        loop {
            // Unlike `poll_write_ready`, this does not replace the waker of the task that writes.
            let is_late = tokio::time::timeout(LINGER, self.socket.writable()).await.is_err();
            let mut state = self.state();
            // The next write reports an error.
            state.is_flushing = state.try_flush(&self.socket).is_ok_and(|is_done| !is_done);
            if !state.is_flushing || (is_late && Arc::strong_count(&self) == 1) {
                return;
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, SessionState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SessionState {
    /// Gives received bytes to rustls. Returns 0 at the end of the connection.
    fn poll_input(
        &mut self,
        socket: &TcpStream,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        if self.unread.is_empty() {
            let mut input = ReadBuf::new(&mut self.input);
            ready!(poll_read_shared(socket, context, &mut input))?;
            self.unread = 0..input.filled().len();
        }
        let taken = self.tls.read_tls(&mut &self.input[self.unread.clone()])?;
        self.unread.start += taken;
        if let Err(error) = self.tls.process_new_packets() {
            // The alert tells the peer the cause.
            let _ = self.try_flush(socket);
            return Poll::Ready(Err(io::Error::new(ErrorKind::InvalidData, error)));
        }
        Poll::Ready(Ok(taken))
    }

    /// Returns true if rustls keeps no bytes any more.
    fn try_flush(&mut self, socket: &TcpStream) -> io::Result<bool> {
        while self.tls.wants_write() {
            match self.tls.write_tls(&mut SocketWriter(socket)) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                written => _ = written?,
            }
        }
        if self.is_ended {
            // An error means that the connection has ended already.
            let _ = rustix::net::shutdown(socket, rustix::net::Shutdown::Write);
        }
        Ok(true)
    }

    fn poll_flush(
        &mut self,
        socket: &TcpStream,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while !self.try_flush(socket)? {
            ready!(socket.poll_write_ready(context))?;
        }
        Poll::Ready(Ok(()))
    }
}

impl Write for SocketWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::{Connection, ConnectionLimits, Listener};
    use pyralog_trust::{Cookie, Trust, TrustSettings};
    use std::sync::Arc;
    use std::time::Duration;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::time::timeout;

    const LIMIT: Duration = Duration::from_secs(20);

    async fn connect(server_cookie: u8) -> std::io::Result<(Connection, Connection)> {
        let configs = |byte| {
            Trust::new(TrustSettings::default(), Cookie::from_bytes([byte; 32]), 0)
                .unwrap()
                .for_links()
                .unwrap()
        };
        let bound = std::net::TcpListener::bind("127.0.0.1:0")?;
        let listener = Listener::new(
            &bound,
            "test",
            Arc::new(ConnectionLimits::new(1, 1)),
            Default::default(),
        )?;
        let client = Connection::connect(listener.address()?).await?;
        let (server, own) = (listener.accept().await.0.open().await?, configs(1));
        let both = async {
            tokio::try_join!(
                client.connect_tls(own.client, own.name),
                server.accept_tls(configs(server_cookie).server)
            )
        };
        timeout(LIMIT, both).await.unwrap()
    }

    #[pyralog_scheduler::test]
    async fn a_slow_reader_gets_all_bytes_of_a_writer_that_never_flushes() {
        for is_dropped in [false, true] {
            let (mut client, server) = connect(1).await.unwrap();
            let ((_reader, mut writer), mut sent) = (server.into_split(), Vec::new());
            let chunk: Vec<u8> = (0..50_001).map(|at| at as u8).collect();
            while let Ok(written) = timeout(Duration::from_millis(100), writer.write(&chunk)).await
            {
                sent.extend(&chunk[..written.unwrap()]);
            }
            let kept = (!is_dropped).then_some(writer);
            let mut received = vec![0; sent.len()];
            timeout(LIMIT, client.read_exact(&mut received)).await.unwrap().unwrap();
            assert!(received == sent);
            drop(kept);
            assert_eq!(timeout(LIMIT, client.read(&mut [0])).await.unwrap().unwrap(), 0);
        }
    }

    #[pyralog_scheduler::test]
    async fn the_certificate_of_another_cluster_is_refused() {
        assert_eq!(connect(2).await.unwrap_err().kind(), std::io::ErrorKind::InvalidData);
    }
}
