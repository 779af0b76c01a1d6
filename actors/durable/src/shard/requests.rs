//! Sends an HTTP request of the inbox until it has a result. One commit then marks the request as handled and
//! sends the result to its actor. A shard that restarts before that sends the request again.
//!
//! While its queue is full, a failed request is *postponed*: the commit sends it to the timers of the shard.

use super::committer::Commit;
use super::dispatcher::TurnContext;
use super::mail::MessageId;
use super::pending_commit::output_for_shard;
use crate::actors::DELAY_MAX;
use crate::message::{MessageContent, StoredMessage, StoredRequest};
use crate::request_queues::service_queue;
use crate::{AttemptError, HttpRequest, HttpResponse, HttpResult};
use pyralog_outbound::{AfterAttempt, RETRY_PAUSE_MAX, RequestRetries};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};

/// The attempts in flight for the first queue of a service, and for all its other queues together.
const ATTEMPTS_MAX: usize = 16;
/// The attempts in flight for one of these other queues.
const QUEUE_ATTEMPTS_MAX: usize = 8;
const COMMIT_PAUSE: Duration = Duration::from_millis(100);

/// A request of the inbox that is in memory.
pub(super) struct InboxRequest {
    pub(super) id: MessageId,
    /// The actor that gets the result.
    pub(super) to: String,
    pub(super) stored: StoredRequest,
    /// True if an earlier run of the shard may have sent the request.
    pub(super) is_inherited: bool,
    pub(super) was_postponed: bool,
    pub(super) is_queue_full: watch::Receiver<bool>,
}

/// Limits the attempts of a shard, by the names of queues and services.
#[derive(Default)]
pub(super) struct AttemptLimits(HashMap<String, Arc<Semaphore>>);

enum RequestEnd {
    Finished(HttpResult),
    Postponed { due_ms: i64 },
}

impl AttemptLimits {
    /// An attempt needs a permit of each semaphore, in this order.
    pub(super) fn of(&mut self, request: &InboxRequest) -> Vec<Arc<Semaphore>> {
        self.0.retain(|_, semaphore| Arc::strong_count(semaphore) > 1);
        let mut named = |name: &str, permits| {
            Arc::clone(
                self.0.entry(name.to_owned()).or_insert_with(|| Arc::new(Semaphore::new(permits))),
            )
        };
        match request.is_in_first_queue() {
            true => vec![named(&request.id.queue, ATTEMPTS_MAX)],
            false => vec![
                named(&request.id.queue, QUEUE_ATTEMPTS_MAX),
                named(&request.stored.service, ATTEMPTS_MAX),
            ],
        }
    }
}

impl InboxRequest {
    pub(super) async fn run(mut self, context: &TurnContext, limits: &[Arc<Semaphore>]) {
        let (due_ms, content) = match self.send(context, limits).await {
            RequestEnd::Finished(result) => {
                (None, MessageContent::Response { command: self.stored.command, result })
            }
            RequestEnd::Postponed { due_ms } => {
                (Some(due_ms), MessageContent::Request(self.stored))
            }
        };
        let message = StoredMessage { to: self.to, due_ms, content };
        loop {
            let outputs = vec![output_for_shard(&context.log, context.shard.number, &message)];
            let commit = Commit { outputs, handled: vec![self.id.clone()], ..Commit::default() };
            match context.commits.commit(commit).await {
                Some(Err(_)) => sleep(COMMIT_PAUSE).await,
                Some(Ok(())) | None => return,
            }
        }
    }

    async fn send(&mut self, context: &TurnContext, limits: &[Arc<Semaphore>]) -> RequestEnd {
        let (node, stored, mut problem) = (&context.shard.node, &self.stored, None);
        let mut retries = RequestRetries {
            service: &stored.service,
            deadline_ms: stored.deadline_ms,
            may_be_executed: self.is_inherited || self.was_postponed,
            // A pause that doubles is about as long as all earlier ones together.
            backoff: if self.is_in_first_queue() {
                Duration::ZERO
            } else {
                self.age(node.cluster_time_ms())
            },
        };
        loop {
            let attempt = attempt(context, limits, &stored.request).await;
            let now_ms = node.cluster_time_ms();
            let next = retries.after(attempt, now_ms, node.entropy.next_u64());
            if !matches!(next, AfterAttempt::Finish(Ok(_))) {
                context.shard.counters().request_failures.add(1);
            }
            let (pause, cause) = match next {
                AfterAttempt::Finish(result) => return RequestEnd::Finished(result),
                AfterAttempt::Repeat { pause, cause } => (pause, cause),
            };
            problem = Some(
                node.problems.report(&service_queue(&stored.service), cause).continuing(problem),
            );
            // The other queues keep a request during its backoff. That bounds their rate of failures.
            let kept =
                if self.is_in_first_queue() { Duration::ZERO } else { pause.min(RETRY_PAUSE_MAX) };
            sleep(kept).await;
            if timeout(pause - kept, self.is_queue_full.wait_for(|is_full| *is_full)).await.is_ok()
            {
                return RequestEnd::Postponed { due_ms: now_ms + pause.as_millis() as i64 + 1 };
            }
        }
    }

    fn is_in_first_queue(&self) -> bool {
        *self.id.queue == service_queue(&self.stored.service)
    }

    /// The time since the command that has made the request.
    fn age(&self, now_ms: i64) -> Duration {
        let left_ms = self.stored.deadline_ms.saturating_sub(now_ms).try_into().unwrap_or(0);
        self.stored.request.retry_for.min(DELAY_MAX).saturating_sub(Duration::from_millis(left_ms))
    }
}

async fn attempt(
    context: &TurnContext,
    limits: &[Arc<Semaphore>],
    request: &HttpRequest,
) -> Result<HttpResponse, AttemptError> {
    let mut permits = Vec::new();
    for limit in limits {
        permits.push(limit.acquire().await);
    }
    // A deposed leader would repeat a request that the next one has completed long ago.
    while context.log.partition.confirm().await.is_err() {
        sleep(COMMIT_PAUSE).await;
    }
    context.shard.node.outbound.send(request).await
}
