//! Reads requests from the socket.
//!
//! ```text
//!   socket ─▶ buffer of 8 KiB ─▶ small request: copied out of the buffer
//!                      └───────▶ large request: read into memory that grows with the
//!                                bytes that arrive
//! ```
//!
//! A client may claim any length up to the limit. It is given as much memory at once as it has
//! sent on this connection before. So a producer of large batches gets its memory in one piece,
//! and a client that only claims a length gets 8 KiB.

use crate::request::CloseReason;
use bytes::{BufMut, Bytes};
use std::io;
use std::time::Duration;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::{Instant, timeout, timeout_at};

/// The buffer of each connection.
const BUFFER_BYTES: usize = 8 * 1024;

/// The memory for a large request of a client that has sent nothing before.
const INITIAL_BODY_BYTES: usize = 8 * 1024;

/// The smallest request: API key, version, correlation id.
const REQUEST_BYTES_MIN: usize = 8;

/// The part of a large request that has to arrive within the transfer timeout.
const TIMED_TRANSFER_BYTES: usize = 16 << 20;

/// Why no request could be read.
#[derive(Debug, Error)]
pub(crate) enum FrameError {
    /// The client violated the protocol.
    #[error(transparent)]
    Close(#[from] CloseReason),
    /// The connection failed, or ended inside a request.
    #[error("the connection broke: {0}")]
    Io(#[from] io::Error),
    /// A request began and did not end in time.
    #[error("a request did not arrive in time")]
    Timeout,
}

pub(crate) struct FrameReader<R> {
    socket: R,
    buffer: Box<[u8]>,
    /// The part of `buffer` that holds received bytes.
    start: usize,
    end: usize,
    /// All bytes received on this connection.
    received: usize,
    bytes_max: usize,
    transfer_timeout: Duration,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(crate) fn new(socket: R, bytes_max: usize, transfer_timeout: Duration) -> FrameReader<R> {
        let buffer = vec![0; BUFFER_BYTES].into_boxed_slice();
        FrameReader { socket, buffer, start: 0, end: 0, received: 0, bytes_max, transfer_timeout }
    }

    /// Changes the limit for the size of a request.
    pub(crate) fn set_bytes_max(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
    }

    /// Waits for the first byte of a request; false at the end of the stream. It is safe to drop
    /// this future while it waits.
    pub(crate) async fn wait_for_data(&mut self) -> io::Result<bool> {
        if self.start < self.end {
            return Ok(true);
        }
        self.fill().await
    }

    /// Reads a request that has begun, without its length. `acquire_memory` waits for a permit for its
    /// bytes.
    pub(crate) async fn read_frame<P>(
        &mut self,
        acquire_memory: impl AsyncFnOnce(usize) -> P,
    ) -> Result<(Bytes, P), FrameError> {
        let mut deadline = None;
        while self.end - self.start < 4 {
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + self.transfer_timeout);
            let has_more =
                timeout_at(deadline, self.fill()).await.map_err(|_| FrameError::Timeout)??;
            if !has_more {
                return Err(unexpected_end().into());
            }
        }
        let prefix = self.buffer[self.start..self.start + 4].try_into().expect("four bytes");
        let length = self.parse_length(prefix)?;
        self.start += 4;
        let permit = acquire_memory(length).await;
        Ok((self.read_body(length).await?, permit))
    }

    fn parse_length(&self, prefix: [u8; 4]) -> Result<usize, CloseReason> {
        let claimed = i32::from_be_bytes(prefix);
        match usize::try_from(claimed) {
            Ok(bytes) if bytes > self.bytes_max => Err(match other_protocol(prefix) {
                Some(protocol) => CloseReason::OtherProtocol(protocol),
                None => CloseReason::TooLarge { bytes, bytes_max: self.bytes_max },
            }),
            Ok(bytes) if bytes >= REQUEST_BYTES_MIN => Ok(bytes),
            _ => Err(CloseReason::FrameLength(claimed)),
        }
    }

    async fn read_body(&mut self, length: usize) -> Result<Bytes, FrameError> {
        let buffered_bytes = (self.end - self.start).min(length);
        let buffered = &self.buffer[self.start..self.start + buffered_bytes];
        self.start += buffered_bytes;
        if buffered_bytes == length {
            return Ok(Bytes::copy_from_slice(buffered));
        }
        let mut body = Vec::with_capacity(length.min(INITIAL_BODY_BYTES.max(self.received)));
        body.extend_from_slice(buffered);
        while body.len() < length {
            let part = length.min(body.len() + TIMED_TRANSFER_BYTES);
            let receiving = timeout(self.transfer_timeout, self.receive(&mut body, part, length));
            receiving.await.map_err(|_| FrameError::Timeout)??;
        }
        Ok(Bytes::from(body))
    }

    /// Receives at least the first `part` bytes of a body of `length` bytes.
    async fn receive(&mut self, body: &mut Vec<u8>, part: usize, length: usize) -> io::Result<()> {
        while body.len() < part {
            if body.len() == body.capacity() {
                // Doubling keeps the old and the new allocation together within three times the
                // bytes received. The last allocation has the exact size.
                body.reserve_exact(body.len().min(length - body.len()));
            }
            let room = body.capacity().min(length) - body.len();
            let read = self.socket.read_buf(&mut (&mut *body).limit(room)).await?;
            if read == 0 {
                return Err(unexpected_end());
            }
            self.received += read;
        }
        Ok(())
    }

    /// Reads available bytes into the buffer; false at the end of the stream.
    async fn fill(&mut self) -> io::Result<bool> {
        self.buffer.copy_within(self.start..self.end, 0);
        (self.start, self.end) = (0, self.end - self.start);
        let read = self.socket.read(&mut self.buffer[self.end..]).await?;
        self.end += read;
        self.received += read;
        Ok(read > 0)
    }
}

/// Recognises protocols by their first bytes, which would be a length of at least 350 MB.
fn other_protocol(prefix: [u8; 4]) -> Option<&'static str> {
    match &prefix {
        [0x16, 3, ..] => Some("TLS"),
        b"GET " | b"POST" | b"PUT " | b"HEAD" | b"OPTI" => Some("HTTP"),
        _ => None,
    }
}

fn unexpected_end() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the stream ended inside a request")
}

#[cfg(test)]
mod tests;
