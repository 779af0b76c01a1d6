//! Sends an HTTP request of the inbox until it has a result. One commit then marks the request as handled and
//! sends the result to its actor. A shard that restarts before that sends the request again.

use super::committer::Commit;
use super::dispatcher::TurnContext;
use super::mail::MessageId;
use super::pending_commit::output_for_shard;
use crate::message::{MessageContent, StoredMessage, StoredRequest};
use crate::{AttemptError, HttpFailure, HttpResult};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::sleep;

/// The attempts of a shard that are in flight for one service.
pub(super) const ATTEMPTS_MAX: usize = 8;
/// The pause between attempts doubles from the first value to the second. A random part of up to half of it
/// keeps the requests of an outage from returning together.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(30));
const COMMIT_PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn run(
    context: &TurnContext,
    attempts: &Semaphore,
    id: MessageId,
    to: String,
    request: StoredRequest,
) {
    let result = send(context, attempts, &id, &request).await;
    let content = MessageContent::Response { command: request.command, result };
    let response = StoredMessage { to, due_ms: None, content };
    loop {
        let outputs = vec![output_for_shard(&context.log, context.shard.number, &response)];
        let commit = Commit { outputs, handled: vec![id.clone()], ..Commit::default() };
        match context.commits.commit(commit).await {
            Some(Err(_)) => sleep(COMMIT_PAUSE).await,
            Some(Ok(())) | None => return,
        }
    }
}

async fn send(
    context: &TurnContext,
    attempts: &Semaphore,
    id: &MessageId,
    stored: &StoredRequest,
) -> HttpResult {
    let (node, mut pause, mut problem) = (&context.shard.node, PAUSES.0, None);
    loop {
        let permit = attempts.acquire().await;
        // A deposed leader would repeat a request that the next one has completed long ago.
        let attempt = match context.log.partition.confirm().await {
            Ok(()) => node.outbound.send(&stored.request).await,
            Err(_) => {
                drop(permit);
                sleep(COMMIT_PAUSE).await;
                continue;
            }
        };
        drop(permit);
        let cause = match attempt {
            Ok(response) => return Ok(response),
            Err(AttemptError::Final(cause)) => return Err(HttpFailure(cause)),
            Err(AttemptError::Transient(cause)) => cause,
        };
        context.shard.counters().request_failures.add(1);
        let left_ms = stored.deadline_ms.saturating_sub(node.cluster_time_ms());
        if left_ms <= 0 {
            return Err(HttpFailure(format!(
                "the time for retries is over; the last attempt at {} has failed: {cause}",
                stored.service
            )));
        }
        problem = Some(node.problems.report(&id.queue, cause).continuing(problem));
        let random = pause.mul_f64((node.entropy.next_u64() % 1_000) as f64 / 2_000.0);
        sleep((pause - random).min(Duration::from_millis(left_ms as u64))).await;
        pause = (pause * 2).min(PAUSES.1);
    }
}
