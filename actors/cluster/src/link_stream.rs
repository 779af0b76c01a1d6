//! A connection as ractor_cluster takes it, with timeouts that ractor_cluster does not have.
//!
//! Reading fails when the peer is silent for too long, and writing fails when the peer reads
//! nothing. Both fail when the link is closed, or when the peer sends a frame that no node
//! sends.
//!
//! The writer drops the pings of ractor_cluster, which has no setting to turn them off. ractor_cluster
//! sends one every three seconds and does not wait for the answer. The link has its own heartbeats.

use crate::connection::{LinkConnection, LinkState};
use crate::frames::{FrameValidator, is_ping};
use ractor_cluster::{BoxRead, BoxWrite, ClusterBidiStream};
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

#[derive(Debug, Clone, Copy)]
pub(crate) struct StreamTimeouts {
    /// Without a byte from the peer for this long, reading fails.
    pub read: Duration,
    /// Without progress for this long, writing fails.
    write: Duration,
}

impl StreamTimeouts {
    /// Heartbeats come at least every six seconds.
    pub(crate) const LINK: StreamTimeouts =
        StreamTimeouts { read: Duration::from_secs(10), write: Duration::from_secs(10) };
}

pub(crate) struct LinkStream<R, W> {
    label: String,
    reader: LinkReader<R>,
    writer: LinkWriter<W>,
}

impl<R, W> LinkStream<R, W> {
    pub(crate) fn new(
        label: String,
        reader: R,
        writer: W,
        connection: Arc<LinkConnection>,
        frames: FrameValidator,
        timeouts: StreamTimeouts,
    ) -> LinkStream<R, W> {
        let reader = LinkReader {
            inner: reader,
            connection: connection.clone(),
            frames,
            timeout: timeouts.read,
            timer: None,
        };
        let writer = LinkWriter {
            inner: writer,
            connection,
            timeout: timeouts.write,
            timer: None,
            is_flushed: true,
        };
        LinkStream { label, reader, writer }
    }
}

impl<R, W> ClusterBidiStream for LinkStream<R, W>
where
    R: AsyncRead + Unpin + Send + 'static,
    W: AsyncWrite + Unpin + Send + 'static,
{
    fn split(self: Box<Self>) -> (BoxRead, BoxWrite) {
        (Box::new(self.reader), Box::new(self.writer))
    }

    fn peer_label(&self) -> Option<String> {
        Some(self.label.clone())
    }
}

struct LinkReader<R> {
    inner: R,
    connection: Arc<LinkConnection>,
    frames: FrameValidator,
    timeout: Duration,
    timer: Option<Pin<Box<Sleep>>>,
}

impl<R> Drop for LinkReader<R> {
    fn drop(&mut self) {
        // ractor_cluster drops the stream when the session ends.
        self.connection.set_state(LinkState::Ended);
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for LinkReader<R> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.connection.set_reader_waker(context.waker());
        if this.connection.is_closed() {
            return Poll::Ready(Err(closed()));
        }
        if this.connection.must_pause_reading() {
            // The writer wakes the reader when it has written, or fails at its own timeout.
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        if let Poll::Ready(read) = Pin::new(&mut this.inner).poll_read(context, buffer) {
            let bytes = &buffer.filled()[before..];
            this.connection.on_bytes_read(bytes.len());
            return Poll::Ready(read.and_then(|()| this.validate(bytes)));
        }
        ready!(this.poll_timeout(context));
        Poll::Ready(Err(timed_out("nothing was heard from the peer")))
    }
}

impl<R> LinkReader<R> {
    fn validate(&mut self, bytes: &[u8]) -> io::Result<()> {
        let frames = self.frames.check(bytes).map_err(|error| {
            self.connection.close();
            io::Error::new(io::ErrorKind::InvalidData, error)
        })?;
        self.connection.on_frames_read(frames);
        Ok(())
    }

    /// The timer is not reset at each read. When it fires too early, it is set again. The timers of
    /// all links fire together, up to a tenth of the timeout late.
    fn poll_timeout(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            let tick = self.timeout / 10;
            let deadline = (self.connection.last_heard() + self.timeout + tick).round_down(tick);
            let left = deadline.since(self.connection.now());
            let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(left)));
            ready!(timer.as_mut().poll(context));
            self.timer = None;
            if left.is_zero() {
                return Poll::Ready(());
            }
        }
    }
}

struct LinkWriter<W> {
    inner: W,
    connection: Arc<LinkConnection>,
    timeout: Duration,
    /// Set while a write is blocked.
    timer: Option<Pin<Box<Sleep>>>,
    /// ractor_cluster flushes only after whole frames, so the next byte begins one.
    is_flushed: bool,
}

impl<W> LinkWriter<W> {
    /// Must get the result of every write. A pending write starts the timer, progress stops it.
    fn apply_timeout<T>(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.timer = None;
            return written;
        }
        self.connection.on_write_blocked();
        let timeout = self.timeout;
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(timeout)));
        ready!(timer.as_mut().poll(context));
        Poll::Ready(Err(timed_out("the peer reads nothing")))
    }
}

impl<W: AsyncWrite + Unpin> AsyncWrite for LinkWriter<W> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if this.connection.is_closed() {
            return Poll::Ready(Err(closed()));
        }
        if std::mem::take(&mut this.is_flushed) && is_ping(bytes) {
            return Poll::Ready(Ok(bytes.len()));
        }
        let written = Pin::new(&mut this.inner).poll_write(context, bytes);
        if let Poll::Ready(Ok(count)) = written {
            this.connection.on_bytes_written(count);
        }
        this.apply_timeout(context, written)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let flushed = Pin::new(&mut this.inner).poll_flush(context);
        this.is_flushed = true;
        this.apply_timeout(context, flushed)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let shut_down = Pin::new(&mut this.inner).poll_shutdown(context);
        this.apply_timeout(context, shut_down)
    }
}

fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "the link was closed")
}

fn timed_out(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, what)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_env::RealClock;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, split};

    const SHORT: StreamTimeouts =
        StreamTimeouts { read: Duration::from_millis(150), write: Duration::from_millis(150) };

    fn link() -> (BoxRead, BoxWrite, DuplexStream, Arc<LinkConnection>) {
        let connection = Arc::new(LinkConnection::new(Arc::new(RealClock::new())));
        let (local, remote) = tokio::io::duplex(1_024);
        let (reader, writer) = split(local);
        let frames = FrameValidator::new("peer".to_owned(), false);
        let label = "link-1".to_owned();
        let stream = LinkStream::new(label, reader, writer, connection.clone(), frames, SHORT);
        let (reader, writer) = Box::new(stream).split();
        (reader, writer, remote, connection)
    }

    #[pyralog_scheduler::test]
    async fn bytes_are_passed_on_and_counted() {
        let (mut reader, mut writer, mut remote, connection) = link();
        remote.write_all(b"abc").await.unwrap();
        let mut bytes = [0; 3];
        reader.read_exact(&mut bytes).await.unwrap();
        writer.write_all(b"defg").await.unwrap();
        assert_eq!((&bytes, connection.byte_counts()), (b"abc", (3, 4)));
    }

    #[pyralog_scheduler::test]
    async fn reading_fails_after_silence_but_not_while_bytes_arrive() {
        let (mut reader, _writer, mut remote, connection) = link();
        let sending = tokio::spawn(async move {
            for _ in 0..6 {
                remote.write_all(&[1]).await.unwrap();
                tokio::time::sleep(Duration::from_millis(60)).await;
            }
            remote
        });
        let mut bytes = Vec::new();
        let error = reader.read_to_end(&mut bytes).await.unwrap_err();
        assert_eq!((error.kind(), bytes.len()), (io::ErrorKind::TimedOut, 6));
        drop(reader);
        connection.wait_until_ended().await;
        drop(sending.await);
    }

    #[pyralog_scheduler::test]
    async fn writing_fails_when_the_peer_reads_nothing() {
        let (_reader, mut writer, _remote, _) = link();
        let error = writer.write_all(&[0; 4_096]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }

    #[pyralog_scheduler::test]
    async fn closing_the_link_ends_a_pending_read() {
        let (mut reader, mut writer, _remote, connection) = link();
        let reading = tokio::spawn(async move { reader.read_u8().await });
        tokio::task::yield_now().await;
        connection.close();
        assert_eq!(reading.await.unwrap().unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
        assert!(writer.write_all(&[0]).await.is_err());
        assert_eq!(connection.state(), LinkState::Ended);
    }

    #[pyralog_scheduler::test]
    async fn a_ping_is_dropped_only_at_the_start_of_a_frame() {
        let (_reader, mut writer, mut peer, _) = link();
        let ping = [0, 0, 0, 0, 0, 0, 0, 4, 0x1a, 2, 0x1a, 0];
        writer.write_all(&ping).await.unwrap();
        writer.flush().await.unwrap();
        writer.write_all(b"x").await.unwrap();
        writer.write_all(&ping).await.unwrap();
        let mut arrived = [0; 13];
        peer.read_exact(&mut arrived).await.unwrap();
        assert_eq!(arrived[..], [&b"x"[..], &ping].concat());
    }
}
