//! A message between nodes: a head in postcard, and a payload of raw bytes, such as batches.
//!
//! ```text
//!   ├────────────┼───┼─────────────┼────────────────┼──────┼─────────┤
//!   │ 0, any     │ 1 │ length of   │ length of      │ head │ payload │
//!   │ number     │   │ head, u32   │ payload, u32   │      │         │
//!   └────────────┴───┴─────────────┴────────────────┴──────┴─────────┘
//! ```
//!
//! The lengths are big-endian. A node sends a zero for every second that it works on a response.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::future::BoxFuture;
use hyper::body::{Body, Frame, SizeHint};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use thiserror::Error;
use tokio::time::{Instant, Interval, interval_at};

/// The marker and both lengths.
const PREFIX_BYTES: usize = 9;
const MARKER: u8 = 1;
const HEAD_BYTES_MAX: usize = 4 << 20;
/// A batch has at most 32 MB, and a lookup by key returns at most 16 MiB and one value.
pub(super) const PAYLOAD_BYTES_MAX: usize = 48 << 20;
pub(super) const MESSAGE_BYTES_MAX: usize = PREFIX_BYTES + HEAD_BYTES_MAX + PAYLOAD_BYTES_MAX;
/// The time between two zeros.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// A message that is to be sent.
#[derive(Debug, Default)]
pub(super) struct Message {
    pub(super) head: Vec<u8>,
    pub(super) payload: Vec<Bytes>,
}

/// Why received bytes are not a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(super) enum MessageError {
    #[error("the bytes do not begin with a message")]
    Marker,
    #[error("the message has {0} bytes, which is too long")]
    TooLong(usize),
    #[error("bytes follow the end of the message")]
    Trailing,
    #[error("the message broke off before its end")]
    Incomplete,
}

impl Message {
    /// The pieces of the message. The payload is not copied.
    fn into_chunks(self) -> VecDeque<Bytes> {
        let payload_bytes: usize = self.payload.iter().map(Bytes::len).sum();
        let mut first = Vec::with_capacity(PREFIX_BYTES + self.head.len());
        first.put_u8(MARKER);
        first.put_u32(u32::try_from(self.head.len()).unwrap_or(u32::MAX));
        first.put_u32(u32::try_from(payload_bytes).unwrap_or(u32::MAX));
        first.extend_from_slice(&self.head);
        let payload = self.payload.into_iter().filter(|piece| !piece.is_empty());
        [Bytes::from(first)].into_iter().chain(payload).collect()
    }
}

/// Puts a message together from untrusted pieces.
#[derive(Debug, Default)]
pub(super) struct MessageReader {
    received: BytesMut,
    /// Of head and payload, once they are known.
    lengths: Option<(usize, usize)>,
}

impl MessageReader {
    pub(super) fn push(&mut self, mut piece: Bytes) -> Result<(), MessageError> {
        if self.received.is_empty() {
            let zeros = piece.iter().take_while(|byte| **byte == 0).count();
            piece.advance(zeros);
            match piece.first() {
                None => return Ok(()),
                Some(&MARKER) => {}
                Some(_) => return Err(MessageError::Marker),
            }
        }
        self.received.extend_from_slice(&piece);
        if self.lengths.is_none() && self.received.len() >= PREFIX_BYTES {
            self.read_lengths()?;
        }
        match self.message_bytes() {
            Some(length) if self.received.len() > length => Err(MessageError::Trailing),
            _ => Ok(()),
        }
    }

    fn read_lengths(&mut self) -> Result<(), MessageError> {
        let mut prefix = &self.received[1..PREFIX_BYTES];
        let (head, payload) = (prefix.get_u32() as usize, prefix.get_u32() as usize);
        if head > HEAD_BYTES_MAX || payload > PAYLOAD_BYTES_MAX {
            return Err(MessageError::TooLong(head + payload));
        }
        self.lengths = Some((head, payload));
        Ok(())
    }

    /// The length of the whole message, once it is known.
    pub(super) fn message_bytes(&self) -> Option<usize> {
        self.lengths.map(|(head, payload)| PREFIX_BYTES + head + payload)
    }

    /// Returns head and payload.
    pub(super) fn finish(self) -> Result<(Bytes, Bytes), MessageError> {
        let is_complete = self.message_bytes() == Some(self.received.len());
        let Some((head, _)) = self.lengths.filter(|_| is_complete) else {
            return Err(MessageError::Incomplete);
        };
        let mut message = self.received.freeze();
        message.advance(PREFIX_BYTES);
        let head = message.split_to(head);
        Ok((head, message))
    }
}

/// A message as the body of an HTTP request or response.
pub struct MessageBody {
    /// Makes the message. Zeros are sent until it is ready.
    work: Option<(BoxFuture<'static, Message>, Interval)>,
    chunks: VecDeque<Bytes>,
}

impl MessageBody {
    /// A message that is ready.
    pub(super) fn new(message: Message) -> MessageBody {
        MessageBody { work: None, chunks: message.into_chunks() }
    }

    /// A message that `work` returns later. Until then a zero is sent in each `interval`.
    pub(super) fn later(
        work: impl Future<Output = Message> + Send + 'static,
        interval: Duration,
    ) -> MessageBody {
        let work: BoxFuture<'static, Message> = Box::pin(work);
        let heartbeats = interval_at(Instant::now() + interval, interval);
        MessageBody { work: Some((work, heartbeats)), chunks: VecDeque::new() }
    }
}

impl Body for MessageBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let this = self.get_mut();
        if let Some((work, heartbeats)) = &mut this.work {
            let Poll::Ready(message) = work.as_mut().poll(context) else {
                let zero = heartbeats.poll_tick(context);
                return zero.map(|_| Some(Ok(Frame::data(Bytes::from_static(&[0])))));
            };
            this.chunks = message.into_chunks();
            this.work = None;
        }
        Poll::Ready(this.chunks.pop_front().map(|chunk| Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        self.work.is_none() && self.chunks.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        match self.work {
            None => SizeHint::with_exact(self.chunks.iter().map(|chunk| chunk.len() as u64).sum()),
            Some(_) => SizeHint::default(),
        }
    }
}

impl std::fmt::Debug for MessageBody {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MessageBody").field("is_ready", &self.work.is_none()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt;

    fn message() -> Message {
        let payload = vec![Bytes::from_static(b"ab"), Bytes::new(), Bytes::from_static(b"c")];
        Message { head: vec![7, 0, 8], payload }
    }

    fn read(bytes: &[u8], piece_bytes: usize) -> Result<(Bytes, Bytes), MessageError> {
        let mut reader = MessageReader::default();
        for piece in bytes.chunks(piece_bytes) {
            reader.push(Bytes::copy_from_slice(piece))?;
        }
        reader.finish()
    }

    #[test]
    fn a_message_is_read_from_any_pieces() {
        let bytes = message().into_chunks().into_iter().collect::<Vec<_>>().concat();
        let delayed = [&[0, 0, 0], &bytes[..]].concat();
        for piece_bytes in 1..=delayed.len() {
            for bytes in [&bytes, &delayed] {
                let (head, payload) = read(bytes, piece_bytes).unwrap();
                assert_eq!((&head[..], &payload[..]), (&[7, 0, 8][..], &b"abc"[..]));
            }
        }
        for length in 0..bytes.len() {
            assert_eq!(read(&bytes[..length], 4), Err(MessageError::Incomplete), "{length}");
        }
        assert_eq!(read(&[&bytes[..], &[0]].concat(), 5), Err(MessageError::Trailing));
    }

    #[test]
    fn lengths_are_checked_before_more_is_received() {
        for bytes in [[1, 0xff, 0, 0, 0, 0, 0, 0, 1], [1, 0, 0, 0, 1, 0x7f, 0, 0, 0]] {
            let mut reader = MessageReader::default();
            let refused = reader.push(Bytes::copy_from_slice(&bytes));
            assert!(matches!(refused, Err(MessageError::TooLong(_))), "{refused:?}");
            assert!(reader.received.capacity() < 1024);
        }
        assert_eq!(read(&[2; 12], 12), Err(MessageError::Marker));
    }

    #[pyralog_scheduler::test]
    async fn zeros_are_sent_while_the_message_is_not_ready() {
        let (finish, finished) = tokio::sync::oneshot::channel();
        let work = async {
            finished.await.unwrap();
            message()
        };
        let mut body = MessageBody::later(work, Duration::from_millis(1));
        let mut pieces = Vec::new();
        for _ in 0..3 {
            pieces.push(body.frame().await.unwrap().unwrap().into_data().unwrap());
        }
        assert_eq!(pieces.concat(), [0; 3]);
        finish.send(()).unwrap();
        while let Some(frame) = body.frame().await {
            pieces.push(frame.unwrap().into_data().unwrap());
        }
        let (_, payload) = read(&pieces.concat(), 100).unwrap();
        assert_eq!(&payload[..], b"abc");
    }
}
