//! Writes responses to the socket.
//!
//! Small responses that are ready together leave in one write: this saves system calls when a
//! producer has many requests in flight. Nothing is delayed for it: the caller flushes before
//! it waits for anything.

use crate::response::KafkaResponse;
use bytes::{BufMut, Bytes};
use pyralog_listener::ConnectionWriter;
use std::io::{self, IoSlice};
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::OwnedSemaphorePermit;

/// The most chunks in one system call.
const IO_SLICES_MAX: usize = 64;

/// Responses are written once they have this many bytes.
const FLUSH_BYTES: usize = 64 << 10;

/// Responses of up to this many bytes together are copied into one buffer, because `send` costs the
/// kernel less than `writev`.
const SMALL_BYTES_MAX: usize = 512;

/// Buffers responses. Permits of their requests are held until they are written.
pub(super) struct ResponseWriter<P> {
    socket: ConnectionWriter,
    write_timeout: Duration,
    chunks: Vec<Bytes>,
    bytes: usize,
    permits: Vec<(P, Option<OwnedSemaphorePermit>)>,
}

impl<P> ResponseWriter<P> {
    /// Writes fail if the client receives nothing for `write_timeout`.
    pub(super) fn new(socket: ConnectionWriter, write_timeout: Duration) -> ResponseWriter<P> {
        ResponseWriter { socket, write_timeout, chunks: Vec::new(), bytes: 0, permits: Vec::new() }
    }

    /// Adds the response to a request, or none, and the permits of the request.
    pub(super) async fn write(
        &mut self,
        response: Option<KafkaResponse>,
        permits: P,
    ) -> io::Result<()> {
        let (chunks, memory) = response.map_or((Vec::new(), None), |r| (r.chunks, r.permit));
        self.bytes += chunks.iter().map(Bytes::len).sum::<usize>();
        self.chunks.extend(chunks);
        self.permits.push((permits, memory));
        if self.bytes >= FLUSH_BYTES { self.flush().await } else { Ok(()) }
    }

    /// Writes everything that is buffered, and releases the permits.
    pub(super) async fn flush(&mut self) -> io::Result<()> {
        self.try_send_small();
        // The first chunk that is not written completely, and its bytes that are written.
        let (mut first, mut written) = (0, 0);
        while first < self.chunks.len() {
            let mut slices = [IoSlice::new(&[]); IO_SLICES_MAX];
            let rest = self.chunks[first..].iter().take(IO_SLICES_MAX);
            let count = rest.len();
            for (index, (slice, chunk)) in slices.iter_mut().zip(rest).enumerate() {
                *slice = IoSlice::new(if index == 0 { &chunk[written..] } else { chunk });
            }
            let write = self.socket.write_vectored(&slices[..count]);
            let bytes = tokio::time::timeout(self.write_timeout, write)
                .await
                .map_err(io::Error::from)??;
            if bytes == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            written += bytes;
            while first < self.chunks.len() && written >= self.chunks[first].len() {
                written -= self.chunks[first].len();
                first += 1;
            }
        }
        if first > 0 {
            // TLS may keep the last bytes, and the thread of this connection may end before they are sent.
            tokio::time::timeout(self.write_timeout, self.socket.flush())
                .await
                .map_err(io::Error::from)??;
        }
        self.chunks.clear();
        self.permits.clear();
        self.bytes = 0;
        Ok(())
    }

    /// Sends small responses at once if the socket has room. The next write reports any error.
    fn try_send_small(&mut self) {
        if !(1..=SMALL_BYTES_MAX).contains(&self.bytes) {
            return;
        }
        let mut buffer = [0; SMALL_BYTES_MAX];
        let mut free = &mut buffer[..];
        self.chunks.drain(..).for_each(|chunk| free.put_slice(&chunk));
        let sent = self.socket.try_write(&buffer[..self.bytes]).unwrap_or(0);
        if sent < self.bytes {
            self.chunks.push(Bytes::copy_from_slice(&buffer[sent..self.bytes]));
        }
    }
}
