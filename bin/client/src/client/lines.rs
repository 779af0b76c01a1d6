//! A response that is a stream of lines.

use super::ApiClient;
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use pyralog_text::failure::{Failure, FailureStatus};

/// Reads a response line by line.
#[derive(Debug)]
pub struct ResponseLines {
    /// A client of the server that sends the response.
    server: ApiClient,
    body: Incoming,
    buffer: BytesMut,
    ended: bool,
}

impl ResponseLines {
    pub(super) fn new(server: ApiClient, body: Incoming) -> ResponseLines {
        ResponseLines { server, body, buffer: BytesMut::new(), ended: false }
    }

    /// Waits for the next line, without its newline. Returns `None` at the end, and fails if the server freezes.
    pub async fn next_line(&mut self) -> Result<Option<Bytes>, Failure> {
        loop {
            if let Some(line) = self.buffered_line() {
                return Ok(Some(line));
            }
            if self.ended {
                return Ok(None);
            }
            match self.server.while_alive(async { Ok(self.body.frame().await) }).await? {
                None => self.ended = true,
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        self.buffer.extend_from_slice(&data);
                    }
                }
                Some(Err(error)) => {
                    return Err(Failure::new(
                        FailureStatus::Retryable,
                        format!("the response was interrupted: {error}"),
                    ));
                }
            }
        }
    }

    /// Returns the next line if it was already received.
    pub fn buffered_line(&mut self) -> Option<Bytes> {
        let newline = self.buffer.iter().position(|byte| *byte == b'\n')?;
        let mut line = self.buffer.split_to(newline + 1);
        line.truncate(newline);
        Some(line.freeze())
    }
}
