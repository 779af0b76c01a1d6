//! Reads and writes the messages of one connection: a tag, a length that counts itself, and a body.

use crate::error::{LIMIT_EXCEEDED, SqlError, SqlResult};
use crate::responses::Responses;
use bytes::{Buf, Bytes, BytesMut};
use pyralog_listener::{Connection, WriteTimeout};
use rustix::net::sockopt;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

const HEADER_BYTES: usize = 5;
const READ_BYTES: usize = 8 << 10;
/// Responses are sent when they have this size, or when the client waits for them.
const WRITE_BYTES: usize = 64 << 10;
/// How long a client may receive nothing of a response.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Sessions may be idle for days. Probes find the clients whose machines have gone.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(120);

pub(crate) struct Wire {
    stream: WriteTimeout,
    input: BytesMut,
    pub(crate) out: Responses,
}

impl Wire {
    pub(crate) fn new(connection: Connection) -> Wire {
        // The connection also works without probes.
        let _ = sockopt::set_socket_keepalive(&connection, true)
            .and(sockopt::set_tcp_keepidle(&connection, KEEPALIVE_IDLE));
        Wire {
            stream: WriteTimeout::new(connection, WRITE_TIMEOUT),
            input: BytesMut::new(),
            out: Responses::default(),
        }
    }

    /// The tag and the body of the next message. Sends all responses before it waits.
    pub(crate) async fn receive(&mut self, bytes_max: usize) -> SqlResult<(u8, Bytes)> {
        loop {
            if let [tag, a, b, c, d, ..] = self.input[..] {
                let length = (u32::from_be_bytes([a, b, c, d]) as usize).checked_sub(4);
                let length =
                    length.ok_or_else(|| SqlError::protocol("a message has an invalid length"))?;
                if length > bytes_max {
                    let message = format!("a message has {length} bytes; the limit is {bytes_max}");
                    return Err(SqlError::new(LIMIT_EXCEEDED, message).fatal());
                } else if self.input.len() >= HEADER_BYTES + length {
                    self.input.advance(HEADER_BYTES);
                    return Ok((tag, self.input.split_to(length).freeze()));
                }
            }
            self.flush().await?;
            self.read().await?;
        }
    }

    /// Returns when the client has closed the connection, unless it has sent many further requests.
    pub(crate) async fn closed(&mut self) -> SqlError {
        while self.input.len() < READ_BYTES {
            if let Err(error) = self.read().await {
                return error.into();
            }
        }
        std::future::pending().await
    }

    pub(crate) fn needs_flush(&self) -> bool {
        self.out.bytes.len() >= WRITE_BYTES
    }

    pub(crate) async fn flush(&mut self) -> io::Result<()> {
        let written = self.stream.write_all(&self.out.bytes).await;
        self.out.bytes.clear();
        self.out.bytes.shrink_to(2 * WRITE_BYTES);
        written?;
        self.stream.flush().await
    }

    /// Sends a last error. Reads on for a moment, because unread bytes would reset the connection.
    pub(crate) async fn close_with(&mut self, error: SqlError) {
        self.out.error(&error.fatal());
        let close = async {
            self.flush().await?;
            self.stream.shutdown().await?;
            tokio::io::copy(&mut self.stream, &mut tokio::io::sink()).await
        };
        // The client may have gone.
        let _ = timeout(CLOSE_TIMEOUT, close).await;
    }

    async fn read(&mut self) -> io::Result<()> {
        self.input.reserve(READ_BYTES);
        match self.stream.read_buf(&mut self.input).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        }
    }
}
