//! Limits the attempts of HTTP requests that a shard has in flight.
//!
//! Each queue has reserved permits, so hanging requests stop no other queue. It borrows further ones from its service.

use crate::request_queues::service_queue;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The reserved permits of the queue for new requests. Every other queue has one.
const FIRST_QUEUE_PERMITS: usize = 16;
/// The permits that one queue can borrow, and that all queues of a service can.
const BORROWED_MAX: usize = 7;
const SERVICE_PERMITS: usize = 16;

/// The limits of the queues that have requests in memory.
#[derive(Default)]
pub(super) struct AttemptLimits {
    queues: HashMap<Arc<str>, Arc<QueueLimit>>,
    services: HashMap<String, Arc<Semaphore>>,
}

pub(super) struct QueueLimit {
    reserved: Semaphore,
    borrowed: Semaphore,
    service: Arc<Semaphore>,
}

pub(super) type AttemptPermit<'a> = [Option<SemaphorePermit<'a>>; 2];

impl AttemptLimits {
    pub(super) fn of(&mut self, queue: &Arc<str>, service: &str) -> Arc<QueueLimit> {
        self.queues.retain(|_, limit| Arc::strong_count(limit) > 1);
        let limit = self.queues.entry(Arc::clone(queue)).or_insert_with(|| {
            let is_first = **queue == service_queue(service);
            let (reserved, borrowed) =
                if is_first { (FIRST_QUEUE_PERMITS, 0) } else { (1, BORROWED_MAX) };
            let new = || Arc::new(Semaphore::new(SERVICE_PERMITS));
            Arc::new(QueueLimit {
                reserved: Semaphore::new(reserved),
                borrowed: Semaphore::new(borrowed),
                service: Arc::clone(self.services.entry(service.to_owned()).or_insert_with(new)),
            })
        });
        Arc::clone(limit)
    }
}

impl QueueLimit {
    pub(super) async fn acquire(&self) -> AttemptPermit<'_> {
        let borrow =
            async { [self.borrowed.acquire().await.ok(), self.service.acquire().await.ok()] };
        tokio::select! {
            biased;
            reserved = self.reserved.acquire() => [reserved.ok(), None],
            borrowed = borrow => borrowed,
        }
    }
}
