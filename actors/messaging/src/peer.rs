//! The work for one other node: send it batches, and follow its list of names.

use crate::calls::CallOutcome;
use crate::envelope::Envelope;
use crate::lock;
use crate::messaging::Messaging;
use crate::protocol::{
    self, BatchOrigin, GroupOutcome, MessageBatch, MessagingRequest, QueuedMessage, QueuedReply,
};
use crate::registry::ListPage;
use crate::send_queue::SendQueue;
use crate::service::FOLLOW_TIMEOUT;
use futures::future::BoxFuture;
use pyralog_cluster::{CallServiceId, LinkCallError, PeerHandle};
use pyralog_model::{ApiError, NodeNumber};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

/// The names of a node are removed after it has not answered for this long.
pub(crate) const SILENCE_TIMEOUT: Duration = Duration::from_secs(3);
/// A link needs at least this long to detect a silent peer. The time counts towards [`SILENCE_TIMEOUT`].
const SILENT_LINK_ALLOWANCE: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// For a peer of a release without named actors.
const UNSUPPORTED_RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The way to another node.
pub(crate) trait MessagingLink: Send + Sync {
    fn call(&self, request: Vec<u8>) -> BoxFuture<'_, Result<Vec<u8>, LinkCallError>>;

    /// A call whose response may take `FOLLOW_TIMEOUT`. It fails when the peer is gone or silent.
    fn long_call(&self, request: Vec<u8>) -> BoxFuture<'_, Result<Vec<u8>, LinkCallError>> {
        self.call(request)
    }

    /// Returns when a call is worth another attempt.
    fn wait_until_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

impl MessagingLink for PeerHandle {
    fn call(&self, request: Vec<u8>) -> BoxFuture<'_, Result<Vec<u8>, LinkCallError>> {
        Box::pin(PeerHandle::call(self, CallServiceId::Actors, request, SILENCE_TIMEOUT))
    }

    fn long_call(&self, request: Vec<u8>) -> BoxFuture<'_, Result<Vec<u8>, LinkCallError>> {
        let time_max = FOLLOW_TIMEOUT + SILENCE_TIMEOUT;
        Box::pin(async move {
            tokio::select! {
                response = PeerHandle::call(self, CallServiceId::Actors, request, time_max) => response,
                () = self.wait_until_down() => Err(LinkCallError::Unknown),
            }
        })
    }

    fn wait_until_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(PeerHandle::wait_until_up(self))
    }
}

/// What this node has for another one. It outlives the task that sends.
pub(crate) struct PeerSender {
    pub node: NodeNumber,
    queue: Mutex<SendQueue>,
    queued: Notify,
    is_sending: AtomicBool,
    batches: AtomicU64,
    /// The last batch that the peer has sent to this node.
    last_received: Mutex<Option<BatchOrigin>>,
}

impl PeerSender {
    pub(crate) fn new(node: NodeNumber) -> PeerSender {
        PeerSender {
            node,
            queue: Mutex::default(),
            queued: Notify::new(),
            is_sending: AtomicBool::new(false),
            batches: AtomicU64::new(0),
            last_received: Mutex::new(None),
        }
    }

    /// Queues a message. Waits while the queue of the name is full.
    pub(crate) async fn queue(&self, name: &str, call: Option<u64>, envelope: Envelope) {
        loop {
            let counter = {
                let mut queue = lock(&self.queue);
                let counter = queue.counter(name);
                if let Some(permit) = counter.try_acquire(envelope.body.len()) {
                    queue.push(name, QueuedMessage { call, envelope, _permit: Some(permit) });
                    break;
                }
                counter
            };
            counter.wait_for_room().await;
        }
        self.queued.notify_one();
    }

    pub(crate) fn queue_reply(&self, call: u64, result: Result<Envelope, ApiError>) {
        if !lock(&self.queue).push_reply(QueuedReply { call, result }) {
            tracing::debug!(node = self.node.0, "dropping a reply: too many wait for the node");
        }
        self.queued.notify_one();
    }

    /// True if nothing is queued or in flight.
    pub(crate) fn is_idle(&self) -> bool {
        let queue = lock(&self.queue);
        queue.is_empty() && !self.is_sending.load(Ordering::Relaxed)
    }

    /// Runs `deliver` for a batch of the peer, unless a later batch has arrived. The peer has given
    /// up the earlier one then, and delivering it would break the order.
    pub(crate) fn receive_in_order<T>(
        &self,
        origin: BatchOrigin,
        deliver: impl FnOnce() -> T,
    ) -> Option<T> {
        let mut last = lock(&self.last_received);
        if last.is_some_and(|last| last.run == origin.run && last.number >= origin.number) {
            return None;
        }
        *last = Some(origin);
        Some(deliver())
    }

    /// Sends batches and follows the peer's list, for ever.
    pub(crate) async fn run(&self, messaging: &Messaging, link: &dyn MessagingLink) {
        tokio::join!(self.send_batches(messaging, link), self.follow_list(messaging, link));
    }

    async fn send_batches(&self, messaging: &Messaging, link: &dyn MessagingLink) {
        let mut down_since = None;
        loop {
            let mut batch = self.next_batch(messaging).await;
            let number = self.batches.fetch_add(1, Ordering::Relaxed);
            let origin = BatchOrigin { node: messaging.node(), run: messaging.run(), number };
            let request = protocol::encode(&MessagingRequest::Deliver(origin, &batch));
            match link.call(request).await {
                Ok(response) => {
                    down_since = None;
                    self.complete(messaging, batch, protocol::decode(&response));
                }
                Err(LinkCallError::Unknown) => {
                    // A caller ignores a second reply, so replies can be repeated.
                    let replies = std::mem::take(&mut batch.replies);
                    let replies = MessageBatch { replies, groups: Vec::new() };
                    lock(&self.queue).put_back(Instant::now(), replies);
                    self.complete(messaging, batch, None);
                    sleep(RETRY_INTERVAL).await;
                }
                Err(_) => {
                    let since = *down_since.get_or_insert_with(Instant::now);
                    let gives_up = since.elapsed() >= SILENCE_TIMEOUT;
                    self.take_back(messaging, batch, gives_up);
                    if lock(&self.queue).is_empty() {
                        down_since = None;
                    }
                    sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }

    async fn next_batch(&self, messaging: &Messaging) -> MessageBatch {
        loop {
            let retry = {
                let mut queue = lock(&self.queue);
                let is_awaited = |call| messaging.calls().is_awaited(call);
                let batch = queue.take_batch(Instant::now(), is_awaited);
                self.is_sending.store(batch.is_some(), Ordering::Relaxed);
                match batch {
                    Some(batch) => return batch,
                    None => queue.next_retry(),
                }
            };
            match retry {
                Some(retry) => drop(timeout_at(retry, self.queued.notified()).await),
                None => self.queued.notified().await,
            }
        }
    }

    /// `outcomes` is `None` if it is not known what the peer has done. The batch is not repeated
    /// then, because delivery is at most once.
    fn complete(
        &self,
        messaging: &Messaging,
        batch: MessageBatch,
        outcomes: Option<Vec<GroupOutcome>>,
    ) {
        let Some(outcomes) = outcomes.filter(|outcomes| outcomes.len() == batch.groups.len())
        else {
            let messages = batch.groups.into_iter().flat_map(|group| group.messages).collect();
            return messaging.give_up(messages, || CallOutcome::node_lost(self.node));
        };
        for (group, outcome) in batch.groups.into_iter().zip(outcomes) {
            let not_found = lock(&self.queue).complete(Instant::now(), group, outcome);
            messaging.give_up(not_found, || CallOutcome::NotDelivered);
        }
    }

    /// Handles a batch that was not sent. Callers may choose another node, so calls do not wait here.
    fn take_back(&self, messaging: &Messaging, batch: MessageBatch, gives_up: bool) {
        let mut queue = lock(&self.queue);
        queue.put_back(Instant::now(), batch);
        for call in queue.take_calls() {
            messaging.calls().finish(call, CallOutcome::NotDelivered);
        }
        if gives_up {
            messaging.give_up(queue.clear(), || CallOutcome::NotDelivered);
        }
    }

    async fn follow_list(&self, messaging: &Messaging, link: &dyn MessagingLink) {
        // `None` while the names of the peer are removed.
        let mut silent_at = Some(Instant::now() + SILENCE_TIMEOUT);
        let (mut has_answered, mut knows_follow) = (false, true);
        loop {
            let position = messaging.position_of(self.node);
            let response = if has_answered && knows_follow {
                let request = protocol::encode(&MessagingRequest::<()>::Follow(position));
                let response = link.long_call(request).await;
                knows_follow = !response.as_ref().is_ok_and(Vec::is_empty);
                silent_at = Some(Instant::now() + SILENCE_TIMEOUT - SILENT_LINK_ALLOWANCE);
                if !knows_follow {
                    continue;
                }
                response
            } else {
                let request = protocol::encode(&MessagingRequest::<()>::List(position));
                let deadline = silent_at.unwrap_or_else(|| Instant::now() + SILENCE_TIMEOUT);
                let response = timeout_at(deadline, link.call(request)).await;
                response.unwrap_or(Err(LinkCallError::Unknown))
            };
            if let Some(page) = response.as_deref().ok().and_then(protocol::decode::<ListPage>) {
                if position.run != 0 && position.run != page.position.run {
                    messaging.calls().fail_all(self.node);
                }
                if !has_answered || page.position != position {
                    messaging.apply_page(self.node, page);
                }
                (has_answered, silent_at) = (true, Some(Instant::now() + SILENCE_TIMEOUT));
                continue;
            }
            // The next process of the peer may run another release.
            (has_answered, knows_follow) = (false, true);
            let is_unsupported = response == Err(LinkCallError::NoSuchService);
            if silent_at.take_if(|at| is_unsupported || Instant::now() >= *at).is_some() {
                messaging.forget(self.node);
            }
            messaging.set_unreachable(self.node);
            sleep(if is_unsupported { UNSUPPORTED_RETRY_INTERVAL } else { RETRY_INTERVAL }).await;
            if silent_at.is_none() {
                link.wait_until_up().await;
            }
        }
    }
}
