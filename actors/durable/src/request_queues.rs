//! Chooses the queue of the inbox for an HTTP request, so that failing requests delay no other actors.
//!
//! ```text
//!  http/<service>          new requests
//!  http/<service>/retries  failed requests that have made room for others
//!  http/<service>/@<hash>  all requests of one actor that has many
//! ```
//!
//! Requests have no order, so every choice is correct, and earlier releases serve these queues too.

use crate::inbox::InboxIndex;
use crate::message::{MessageContent, StoredMessage};
use std::collections::VecDeque;
use twox_hash::XxHash3_64;

/// An actor gets its own queue once this many of its requests wait in the shared queues of a service.
const SHARED_REQUESTS_MAX: usize = 4;
/// Caps the queues of single actors in a shard, because each commit stores the index of all queues.
const OWN_QUEUES_MAX: usize = 32;
const OWN_QUEUE_MARK: &str = "/@";
/// Only this many of the newest requests are counted, which bounds the memory.
const COUNTED_MAX: usize = 256;

/// The newest requests that wait in the shared queues of a shard.
#[derive(Debug, Default)]
pub(crate) struct RequestQueues(VecDeque<SharedRequest>);

#[derive(Debug)]
struct SharedRequest {
    /// The hash of the service and the actor.
    owner: u64,
    queue: String,
    number: u64,
}

/// The queue for new requests to a service. `status` reports all its failures under this name.
pub(crate) fn service_queue(service: &str) -> String {
    format!("http/{service}")
}

/// The reverse of [`service_queue`].
pub(crate) fn service_of_queue(queue: &str) -> Option<&str> {
    queue.strip_prefix("http/")
}

pub(crate) fn is_request_queue(queue: &str) -> bool {
    service_of_queue(queue).is_some()
}

/// True if the queue has only the requests of one actor.
pub(crate) fn is_own_queue(queue: &str) -> bool {
    queue.contains(OWN_QUEUE_MARK)
}

impl RequestQueues {
    /// Adds a message to the index, and returns its queue and its number. Other messages than requests wait in
    /// the queue of their receiver's kind.
    pub(crate) fn push(
        &mut self,
        index: &mut InboxIndex,
        message: &StoredMessage,
    ) -> (String, u64) {
        let (queue, owner) = match &message.content {
            MessageContent::Request(request) => self.choose(index, &request.service, message),
            _ => (message.to.split('/').next().unwrap_or_default().to_owned(), None),
        };
        let number = index.push(&queue);
        self.0.extend(owner.map(|owner| SharedRequest { owner, queue: queue.clone(), number }));
        if self.0.len() > COUNTED_MAX {
            self.0.pop_front();
        }
        (queue, number)
    }

    /// Stops counting a message that was handled.
    pub(crate) fn remove(&mut self, queue: &str, number: u64) {
        self.0.retain(|it| it.number != number || it.queue != queue);
    }

    /// Also returns the owner of the request, if the queue is shared.
    fn choose(
        &self,
        index: &InboxIndex,
        service: &str,
        message: &StoredMessage,
    ) -> (String, Option<u64>) {
        let first = service_queue(service);
        let owner = XxHash3_64::oneshot(format!("{service}/{}", message.to).as_bytes());
        let own = format!("{first}{OWN_QUEUE_MARK}{owner:016x}");
        let has_many =
            || self.0.iter().filter(|it| it.owner == owner).count() >= SHARED_REQUESTS_MAX;
        let has_room = || index.ends().filter(|(it, _)| is_own_queue(it)).count() < OWN_QUEUES_MAX;
        if index.first_waiting(&own, 0).is_some() || has_many() && has_room() {
            return (own, None);
        }
        (if message.due_ms.is_some() { first + "/retries" } else { first }, Some(owner))
    }
}
