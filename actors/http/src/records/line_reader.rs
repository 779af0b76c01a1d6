//! Splits the body of a request into lines of bounded length.

use crate::error::HttpError;
use axum::body::BodyDataStream;
use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use pyralog_model::ErrorCode;
use std::time::Duration;
use tokio::time::timeout;

pub enum LineEvent {
    /// A line without its newline.
    Line(Bytes),
    /// No whole line arrived in time. More may follow.
    TimedOut,
    End,
}

pub struct LineReader {
    body: BodyDataStream,
    buffer: BytesMut,
    /// The first bytes of `buffer`, which contain no newline. They are not searched again when more
    /// of a long line arrives.
    searched: usize,
    line_bytes_max: usize,
    ended: bool,
}

impl LineReader {
    pub fn new(body: BodyDataStream, line_bytes_max: usize) -> LineReader {
        LineReader { body, buffer: BytesMut::new(), searched: 0, line_bytes_max, ended: false }
    }

    /// Returns the next line. Waits at most `wait_max` for each piece of the body.
    pub async fn next(&mut self, wait_max: Duration) -> Result<LineEvent, HttpError> {
        loop {
            if let Some(line) = self.buffered_line() {
                return Ok(LineEvent::Line(line));
            }
            if self.ended {
                let rest = self.buffer.split().freeze();
                self.searched = 0;
                return Ok(if rest.is_empty() { LineEvent::End } else { LineEvent::Line(rest) });
            }
            if self.buffer.len() > self.line_bytes_max {
                let message =
                    format!("longer than {} bytes; send a smaller record", self.line_bytes_max);
                return Err(HttpError::new(ErrorCode::RecordTooLarge, message));
            }
            match timeout(wait_max, self.body.next()).await {
                Err(_) => return Ok(LineEvent::TimedOut),
                Ok(None) => self.ended = true,
                Ok(Some(Ok(chunk))) => self.buffer.extend_from_slice(&chunk),
                Ok(Some(Err(_))) => {
                    return Err(HttpError::invalid("the body broke off before its end"));
                }
            }
        }
    }

    /// Returns the next line if it has arrived as a whole.
    pub fn buffered_line(&mut self) -> Option<Bytes> {
        let found = self.buffer[self.searched..].iter().position(|byte| *byte == b'\n');
        let Some(newline) = found.map(|index| index + self.searched) else {
            self.searched = self.buffer.len();
            return None;
        };
        self.searched = 0;
        let mut line = self.buffer.split_to(newline + 1);
        line.truncate(newline);
        Some(line.freeze())
    }

    /// Reads and drops the rest of the body for at most `time_max`. Returns true if the body has
    /// ended.
    pub async fn discard(&mut self, time_max: Duration) -> bool {
        let body = &mut self.body;
        let rest = async { while let Some(Ok(_)) = body.next().await {} };
        self.ended = self.ended || timeout(time_max, rest).await.is_ok();
        self.ended
    }
}
