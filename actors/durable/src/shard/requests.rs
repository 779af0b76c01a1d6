//! Sends an HTTP request of the inbox until it has a result. One commit then marks the request as handled and
//! sends the result to its actor. A shard that restarts before that sends the request again.
//!
//! While its queue is full, a failed request is *postponed*: the commit sends it to the timers of the shard.

use super::attempt_limits::{AttemptPermit, QueueLimit};
use super::committer::Commit;
use super::dispatcher::TurnContext;
use super::mail::MessageId;
use super::pending_commit::output_for_shard;
use super::running_requests::RequestActions;
use crate::message::{MessageContent, StoredMessage, StoredRequest};
use crate::request_queues::service_queue;
use crate::waiting::request_id;
use crate::{HttpFailure, HttpResult};
use pyralog_outbound::{AfterAttempt, RETRY_PAUSE_MAX, RequestRetries};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

/// A postponed request is still sent this long after its deadline, because its last repeat is due at the deadline.
const DEADLINE_GRACE_MS: i64 = 5_000;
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

enum RequestEnd {
    Finished(HttpResult),
    Postponed { due_ms: i64 },
}

impl InboxRequest {
    pub(super) async fn run(
        mut self,
        context: &TurnContext,
        limit: &QueueLimit,
        actions: RequestActions,
    ) {
        // The permit lasts until the commit. That bounds the responses in memory while the disk is full.
        let ((end, _permit), receipt) = tokio::select! {
            sent = self.send(context, limit, &actions.retry) => (sent, None),
            Ok(receipt) = actions.drop => {
                let cause = "an operator has dropped the request; the service may have executed it";
                ((RequestEnd::Finished(Err(HttpFailure(cause.to_owned()))), None), Some(receipt))
            }
        };
        let receipt = receipt.map(|receipt| (receipt, request_id(&self.stored)));
        let (due_ms, content) = match end {
            RequestEnd::Finished(result) => {
                (None, MessageContent::Response { command: self.stored.command, result })
            }
            RequestEnd::Postponed { due_ms } => {
                (Some(due_ms), MessageContent::Request(self.stored))
            }
        };
        let output = output_for_shard(
            &context.log,
            context.shard.number,
            &StoredMessage { to: self.to, due_ms, content },
        );
        loop {
            let (outputs, handled) = (vec![output.clone()], vec![self.id.clone()]);
            match context.commits.commit(Commit { outputs, handled, ..Commit::default() }).await {
                Some(Err(_)) => sleep(COMMIT_PAUSE).await,
                Some(Ok(())) => break,
                None => return,
            }
        }
        // An error means that the action has timed out.
        receipt.into_iter().for_each(|(receipt, id)| drop(receipt.send(id)));
    }

    async fn send<'a>(
        &mut self,
        context: &TurnContext,
        limit: &'a QueueLimit,
        retry: &Notify,
    ) -> (RequestEnd, Option<AttemptPermit<'a>>) {
        let (node, stored, mut problem) = (&context.shard.node, &self.stored, None);
        let (first_queue, began_ms) = (service_queue(&stored.service), node.cluster_time_ms());
        let age_ms = (began_ms - stored.created_ms()).max(0);
        let mut retries = RequestRetries::new(&stored.service, stored.deadline_ms);
        if self.was_postponed && began_ms > stored.deadline_ms + DEADLINE_GRACE_MS {
            let cause = format!("the time for retries at {} is over", stored.service);
            return (RequestEnd::Finished(Err(HttpFailure(cause))), None);
        } else if self.was_postponed {
            // A pause that doubles is about as long as all earlier ones together.
            retries.resume(Duration::from_millis(age_ms as u64));
        } else if self.is_inherited {
            retries.resume(Duration::ZERO);
        }
        loop {
            let permit = limit.acquire().await;
            // A deposed leader would repeat a request that the next one has completed long ago.
            while context.log.partition.confirm().await.is_err() {
                sleep(COMMIT_PAUSE).await;
            }
            let attempt = node.outbound.send(&stored.request).await;
            let now_ms = node.cluster_time_ms();
            let next = retries.after(attempt, now_ms, node.entropy.next_u64());
            if !matches!(next, AfterAttempt::Finish(Ok(_))) {
                context.shard.counters().request_failures.add(1);
            }
            let (pause, cause) = match next {
                AfterAttempt::Finish(result) => {
                    return (RequestEnd::Finished(result), Some(permit));
                }
                AfterAttempt::Repeat { pause, cause } => (pause, cause),
            };
            drop(permit);
            problem = Some(node.problems.report(&first_queue, cause).continuing(problem));
            let kept = match *self.id.queue == first_queue {
                true => Duration::ZERO,
                // The other queues keep a request for its backoff, and for a tenth of its age. That bounds the
                // attempts and the writes of a long outage.
                false => Duration::from_millis((began_ms + age_ms / 10 - now_ms).max(0) as u64)
                    .max(pause.min(RETRY_PAUSE_MAX)),
            };
            let must_make_room = async {
                sleep(kept.min(pause)).await;
                let Some(rest) = pause.checked_sub(kept) else { return false };
                timeout(rest, self.is_queue_full.wait_for(|is_full| *is_full)).await.is_ok()
            };
            let is_postponed = tokio::select! {
                must = must_make_room => must,
                () = retry.notified() => false,
            };
            if is_postponed {
                return (
                    RequestEnd::Postponed { due_ms: now_ms + pause.as_millis() as i64 + 1 },
                    None,
                );
            }
        }
    }
}
