//! Carries the calls of a link on a simulated network. ractor_cluster does this on TCP, but it allows
//! only one node in a process.
//!
//! ```text
//!   frame   length of the body u32 · number of the call u64 · is a reply u8 · service u16 · body
//! ```

use crate::connection::LinkState;
use crate::link::Link;
use crate::link_stream::StreamTimeouts;
use crate::links::LinkContext;
use crate::network::SimulatedSocket;
use crate::peer::LinkCallError;
use crate::router::{answer_call, decode_reply};
use std::collections::HashMap;
use std::future::poll_fn;
use std::mem::MaybeUninit;
use std::net::Shutdown;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::ReadBuf;
use tokio::sync::oneshot;

const HEADER_BYTES: usize = 15;

pub(crate) struct SimulatedSession {
    socket: Box<dyn SimulatedSocket>,
    last_call: AtomicU64,
    /// The calls that wait for their replies, by number.
    calls: Mutex<HashMap<u64, oneshot::Sender<Vec<u8>>>>,
}

impl SimulatedSession {
    /// Serves the link until its connection ends.
    pub(crate) fn start(
        links: Arc<LinkContext>,
        link: Arc<Link>,
        socket: Box<dyn SimulatedSocket>,
    ) {
        let (last_call, calls) = (AtomicU64::new(0), Mutex::default());
        let session = Arc::new(SimulatedSession { socket, last_call, calls });
        link.use_simulated_session(session.clone());
        tokio::spawn(async move {
            let mut received = Vec::new();
            tokio::select! {
                biased;
                () = poll_fn(|context| session.poll_frames(context, &links, &link, &mut received)) => (),
                () = wait_for_silence(&link) => (),
            }
            session.socket.shutdown(Shutdown::Both);
            link.connection.set_state(LinkState::Ended);
            session.calls().clear();
        });
    }

    pub(crate) async fn call(
        &self,
        service: u16,
        body: &[u8],
        timeout: Duration,
    ) -> Result<Vec<u8>, LinkCallError> {
        let number = self.last_call.fetch_add(1, Ordering::Relaxed);
        let (sender, reply) = oneshot::channel();
        self.calls().insert(number, sender);
        self.send(number, Some(service), body).map_err(|_| LinkCallError::Down)?;
        match tokio::time::timeout(timeout, reply).await {
            Ok(Ok(reply)) => decode_reply(reply),
            _ => Err(LinkCallError::Unknown),
        }
    }

    /// Sends a call to `service`, or a reply.
    fn send(&self, number: u64, service: Option<u16>, body: &[u8]) -> std::io::Result<()> {
        let mut frame = Vec::with_capacity(HEADER_BYTES + body.len());
        frame.extend_from_slice(&(body.len() as u32).to_le_bytes());
        frame.extend_from_slice(&number.to_le_bytes());
        frame.push(u8::from(service.is_none()));
        frame.extend_from_slice(&service.unwrap_or(0).to_le_bytes());
        frame.extend_from_slice(body);
        self.socket.send(&frame)
    }

    /// Handles the frames that have arrived. Is ready when the connection has ended.
    fn poll_frames(
        self: &Arc<Self>,
        context: &mut Context<'_>,
        links: &LinkContext,
        link: &Link,
        received: &mut Vec<u8>,
    ) -> Poll<()> {
        link.connection.set_reader_waker(context.waker());
        while !link.connection.is_closed() {
            let mut bytes = [MaybeUninit::uninit(); 4_096];
            let mut buffer = ReadBuf::uninit(&mut bytes);
            let read = ready!(self.socket.poll_read(context, &mut buffer));
            if read.is_err() || buffer.filled().is_empty() {
                break;
            }
            link.connection.on_bytes_read(buffer.filled().len());
            received.extend_from_slice(buffer.filled());
            while let Some(bytes) = self.handle_frame(links, received) {
                received.drain(..bytes);
            }
        }
        Poll::Ready(())
    }

    /// Returns the length of the first frame, or `None` if it is incomplete.
    fn handle_frame(self: &Arc<Self>, links: &LinkContext, received: &[u8]) -> Option<usize> {
        let (length, rest) = received.split_first_chunk()?;
        let (number, rest) = rest.split_first_chunk()?;
        let (is_reply, rest) = rest.split_first()?;
        let (service, rest) = rest.split_first_chunk()?;
        let body = rest.get(..u32::from_le_bytes(*length) as usize)?.to_vec();
        let (number, bytes) = (u64::from_le_bytes(*number), HEADER_BYTES + body.len());
        if *is_reply == 0 {
            let (session, (sender, reply)) = (self.clone(), oneshot::channel());
            answer_call(links, u16::from_le_bytes(*service), body, sender.into());
            tokio::spawn(async move { session.send(number, None, &reply.await.ok()?).ok() });
        } else if let Some(caller) = self.calls().remove(&number) {
            // The caller may have stopped waiting.
            let _ = caller.send(body);
        }
        Some(bytes)
    }

    fn calls(&self) -> MutexGuard<'_, HashMap<u64, oneshot::Sender<Vec<u8>>>> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn wait_for_silence(link: &Link) {
    let silence = || link.connection.now().since(link.connection.last_heard());
    while let Some(left) = StreamTimeouts::LINK.read.checked_sub(silence()) {
        tokio::time::sleep(left).await;
    }
}
