//! The messages that wait for the stream to one node.
//!
//! The thread that has queued a few messages writes them itself, if the socket has room. That saves the
//! wake-up of the stream's task, which writes everything else.

use super::frame::EncodedFrame;
use bytes::{Buf, Bytes, BytesMut};
use pyralog_cluster::{PeerStream, PeerStreamWriter};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWrite};
use tokio::sync::{Notify, OwnedSemaphorePermit};

/// A node that is this many messages behind must begin again.
const QUEUE_MAX: usize = 100_000;
/// The most bytes that a thread writes itself. The committer has its own disk to write.
const FLUSH_BYTES_MAX: usize = 256 << 10;
/// How long a message waits for others if it may.
const DELAY: Duration = Duration::from_millis(5);
/// Smaller batches are copied into one buffer, because each part of a write has its cost.
const SEPARATE_BYTES_MIN: usize = 4 << 10;
/// The most parts in one system call.
const IO_SLICES_MAX: usize = 64;

/// When a queued message is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Urgency {
    NextFlush,
    /// With the next other message, or after [`DELAY`].
    Delayed,
}

#[derive(Default)]
pub(super) struct Outbox {
    queue: Mutex<SendQueue>,
    /// `None` without a stream. It is locked before `queue`, and during system calls.
    writer: Mutex<Option<FrameWriter>>,
    /// Makes the task write.
    has_work: Notify,
    /// Makes the task write after [`DELAY`].
    has_delayed: Notify,
}

#[derive(Default)]
struct SendQueue {
    is_connected: bool,
    frames: VecDeque<EncodedFrame>,
    bytes: usize,
    /// The task will write within [`DELAY`].
    is_timer_set: bool,
    /// A frame was delayed since the timer last fired.
    has_new_delayed: bool,
}

struct FrameWriter {
    stream: PeerStreamWriter,
    /// Bytes that the socket has not taken yet.
    unwritten: VecDeque<Bytes>,
    /// The memory of their records.
    memory: Vec<OwnedSemaphorePermit>,
    buffer: BytesMut,
}

/// Empties the outbox when its stream ends, also by a panic or a stop of the task.
struct DisconnectOnDrop<'a>(&'a Outbox);

impl Drop for DisconnectOnDrop<'_> {
    fn drop(&mut self) {
        *lock(&self.0.writer) = None;
        *lock(&self.0.queue) = SendQueue::default();
    }
}

impl Outbox {
    pub(super) fn is_connected(&self) -> bool {
        lock(&self.queue).is_connected
    }

    /// Drops the frame if there is no stream.
    pub(super) fn queue(&self, frame: EncodedFrame, urgency: Urgency) {
        let mut queue = lock(&self.queue);
        queue.is_connected &= queue.frames.len() < QUEUE_MAX;
        if queue.is_connected {
            queue.bytes += frame.bytes();
            queue.frames.push_back(frame);
            queue.has_new_delayed |= urgency == Urgency::Delayed;
            if urgency == Urgency::Delayed && !std::mem::replace(&mut queue.is_timer_set, true) {
                drop(queue);
                self.has_delayed.notify_one();
            }
        }
    }

    /// Writes the queued frames on this thread if that is quick, and otherwise wakes the task.
    pub(super) fn flush(&self) {
        if !self.try_flush() {
            self.flush_soon();
        }
    }

    pub(super) fn flush_soon(&self) {
        self.has_work.notify_one();
    }

    fn try_flush(&self) -> bool {
        let Ok(mut writer) = self.writer.try_lock() else { return false };
        // With unwritten bytes the task waits for the socket, and its waker must stay there.
        let Some(writer) = writer.as_mut().filter(|writer| writer.unwritten.is_empty()) else {
            return false;
        };
        if lock(&self.queue).bytes > FLUSH_BYTES_MAX {
            return false;
        }
        // The task meets an error again, and ends the stream.
        let mut context = Context::from_waker(Waker::noop());
        writer.take_frames(&self.queue).is_ok()
            && matches!(writer.poll_write(&mut context), Poll::Ready(Ok(())))
            && lock(&self.queue).frames.is_empty()
    }

    /// Writes queued frames until the stream fails. Frames are accepted from the call of `on_connected` on.
    pub(super) async fn serve(&self, stream: PeerStream, on_connected: impl FnOnce()) -> io::Error {
        let (mut reader, stream) = stream.into_split();
        let _disconnect = DisconnectOnDrop(self);
        let (unwritten, memory, buffer) = Default::default();
        *lock(&self.writer) = Some(FrameWriter { stream, unwritten, memory, buffer });
        *lock(&self.queue) = SendQueue { is_connected: true, ..SendQueue::default() };
        on_connected();
        tokio::select! {
            biased;
            error = self.write_when_woken() => error,
            never = self.end_delays() => match never {},
            // The peer sends nothing on this stream. Reading ends when the stream does.
            _ = reader.read_u8() => io::ErrorKind::ConnectionReset.into(),
        }
    }

    async fn write_when_woken(&self) -> io::Error {
        loop {
            self.has_work.notified().await;
            if let Err(error) = poll_fn(|context| self.poll_write_all(context)).await {
                return error;
            }
        }
    }

    async fn end_delays(&self) -> std::convert::Infallible {
        loop {
            self.has_delayed.notified().await;
            // The timer runs on while frames are delayed, because each start wakes this task once more.
            loop {
                tokio::time::sleep(DELAY).await;
                if !self.keep_timer() {
                    break;
                }
                self.flush();
            }
        }
    }

    fn keep_timer(&self) -> bool {
        let mut queue = lock(&self.queue);
        queue.is_timer_set = std::mem::take(&mut queue.has_new_delayed);
        queue.is_timer_set
    }

    fn poll_write_all(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut writer = lock(&self.writer);
        let writer = writer.as_mut().expect("serve has set the writer");
        loop {
            ready!(writer.poll_write(context))?;
            writer.take_frames(&self.queue)?;
            if writer.unwritten.is_empty() {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl FrameWriter {
    /// Takes frames until they exceed [`FLUSH_BYTES_MAX`].
    fn take_frames(&mut self, queue: &Mutex<SendQueue>) -> io::Result<()> {
        let (mut queue, mut taken) = (lock(queue), 0);
        if !queue.is_connected {
            return Err(io::Error::other("the node is too far behind"));
        }
        while taken <= FLUSH_BYTES_MAX
            && let Some(frame) = queue.frames.pop_front()
        {
            taken += frame.bytes();
            self.buffer.extend_from_slice(&frame.head);
            let Some(records) = frame.records else { continue };
            self.memory.extend(records.memory);
            for bytes in records.batches.iter().map(|batch| batch.bytes()) {
                if bytes.len() < SEPARATE_BYTES_MIN {
                    self.buffer.extend_from_slice(bytes);
                } else {
                    self.end_buffer();
                    self.unwritten.push_back(bytes.clone());
                }
            }
        }
        queue.bytes -= taken;
        self.end_buffer();
        Ok(())
    }

    fn end_buffer(&mut self) {
        if !self.buffer.is_empty() {
            self.unwritten.push_back(self.buffer.split().freeze());
        }
    }

    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unwritten.is_empty() {
            let parts = self.unwritten.iter().take(IO_SLICES_MAX);
            let slices: Vec<IoSlice<'_>> = parts.map(|part| IoSlice::new(part)).collect();
            let mut written =
                ready!(Pin::new(&mut self.stream).poll_write_vectored(context, &slices))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            while let Some(part) = self.unwritten.pop_front_if(|part| part.len() <= written) {
                written -= part.len();
            }
            if let Some(part) = self.unwritten.front_mut() {
                part.advance(written);
            }
        }
        self.memory.clear();
        Poll::Ready(Ok(()))
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
