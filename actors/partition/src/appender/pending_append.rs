//! An append that waits for its commit group to become durable, and for the other copies of the
//! partition.

use crate::store::HighWatermark;
use pyralog_log::{Appended, CommitterResponse, LogError};
use pyralog_model::{ApiError, Durability, ErrorCode, Offset};
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Sleep, Timeout, sleep, timeout};

/// How long an append waits for a copy that is missing.
const COPIES_TIMEOUT: Duration = Duration::from_secs(30);
/// How long an append sleeps until its commit, before it follows each step.
const SLEEP_MAX: Duration = Duration::from_millis(500);

/// The response to an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AppendResponse {
    /// The offset of the first record.
    pub base_offset: Offset,
    /// The first offset that the partition keeps.
    pub log_start: Offset,
    /// The durability that the acknowledgement promises.
    pub durability: Durability,
    /// The timestamp in milliseconds that the server gave the records, if it gave one.
    pub append_time: Option<i64>,
}

/// Resolves to the response when the records are as durable as the log promises. Dropping it does
/// not cancel the append.
#[derive(Debug)]
pub struct PendingAppend {
    state: PendingState,
    log_start: Offset,
    durability: Durability,
    append_time: Option<i64>,
    /// The end of the records that all copies have. `None` if there is only one copy.
    committed: Option<Arc<HighWatermark>>,
    waits_for_copies: bool,
    /// The response does not come before this timer ends.
    delay: Option<Pin<Box<Sleep>>>,
    /// Counts the bytes as in flight until the append is decided.
    _admitted: OwnedSemaphorePermit,
}

#[derive(Debug)]
enum PendingState {
    Queued(oneshot::Receiver<CommitterResponse>, CommitAlarm),
    /// The records are in the log of this node.
    Stored(Appended),
    /// Waits until all copies have the records, which begin at this offset. The result is false
    /// after a timeout, or if the partition was closed before.
    Replicating(Offset, DebugFuture<Result<(), ApiError>>),
    /// Another node has the partition.
    Remote(PeerAppend),
}

/// Lets an append that waits for all copies sleep through the sync of this node, and through the commits of
/// earlier records. It only saves wake-ups, and decides nothing.
#[derive(Debug)]
enum CommitAlarm {
    /// The records will end at this offset.
    Unset(Offset),
    Set(Pin<Box<Timeout<oneshot::Receiver<()>>>>),
    Over,
    /// This node's write is late. The future ends if the partition gets another leader meanwhile.
    Late(DebugFuture<bool>),
}

impl CommitAlarm {
    fn poll(
        &mut self,
        committed: &HighWatermark,
        response: &oneshot::Receiver<CommitterResponse>,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        if let CommitAlarm::Late(_) = self {
            return Poll::Ready(());
        }
        if let CommitAlarm::Unset(end) = *self
            && response.is_empty()
            && let Some(alarm) = committed.alarm_at(end)
        {
            *self = CommitAlarm::Set(Box::pin(timeout(SLEEP_MAX, alarm)));
        }
        if let CommitAlarm::Set(alarm) = self {
            let _ = ready!(alarm.as_mut().poll(context));
        }
        *self = CommitAlarm::Over;
        Poll::Ready(())
    }

    /// A disk that hangs gives no response, but its node loses the partition.
    fn poll_deposition(
        &mut self,
        committed: &Arc<HighWatermark>,
        context: &mut Context<'_>,
    ) -> Poll<ApiError> {
        loop {
            if let CommitAlarm::Late(deposition) = self {
                return deposition.0.as_mut().poll(context).map(|_| led_elsewhere());
            }
            let committed = Arc::clone(committed);
            *self = CommitAlarm::Late(DebugFuture(Box::pin(async move {
                // A disk that works gives a more exact answer, such as that it is full.
                sleep(SLEEP_MAX).await;
                committed.reaches(Offset(u64::MAX)).await
            })));
        }
    }
}

/// An append on another node.
type PeerAppend = JoinHandle<Result<AppendResponse, ApiError>>;

struct DebugFuture<T>(Pin<Box<dyn Future<Output = T> + Send>>);

impl<T> fmt::Debug for DebugFuture<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DebugFuture")
    }
}

impl PendingAppend {
    pub(super) fn queued(
        response: oneshot::Receiver<CommitterResponse>,
        end: Offset,
        log: (Offset, Durability),
        admitted: OwnedSemaphorePermit,
    ) -> PendingAppend {
        PendingAppend::new(PendingState::Queued(response, CommitAlarm::Unset(end)), log, admitted)
    }

    /// A retry of a batch that is stored.
    pub(super) fn stored(
        appended: Appended,
        log: (Offset, Durability),
        admitted: OwnedSemaphorePermit,
    ) -> PendingAppend {
        PendingAppend::new(PendingState::Stored(appended), log, admitted)
    }

    /// Also waits until all copies have the records.
    pub(super) fn with_copies(self, committed: Option<&Arc<HighWatermark>>) -> PendingAppend {
        PendingAppend { committed: committed.cloned(), ..self }
    }

    /// Holds the response back for this time.
    pub(super) fn delayed(self, delay: Option<Duration>) -> PendingAppend {
        PendingAppend { delay: delay.map(|it| Box::pin(sleep(it))), ..self }
    }

    /// Only waits until the records are durable on the node that takes the writes.
    pub fn without_copies(self) -> PendingAppend {
        PendingAppend { waits_for_copies: false, ..self }
    }

    /// An append on another node.
    pub fn remote(append: PeerAppend, admitted: OwnedSemaphorePermit) -> PendingAppend {
        // The response of the other node has the start and the durability of the log.
        let unknown = (Offset::ZERO, Durability::default());
        PendingAppend::new(PendingState::Remote(append), unknown, admitted)
    }

    /// True if another node has the partition. Then a later append may overtake this one. A caller
    /// that needs the order waits for this one first.
    pub fn is_remote(&self) -> bool {
        matches!(self.state, PendingState::Remote(_))
    }

    /// Before the first poll, true if the partition has a batch with these sequence numbers already.
    pub fn is_repeat(&self) -> bool {
        matches!(self.state, PendingState::Stored(_))
    }

    fn new(
        state: PendingState,
        (log_start, durability): (Offset, Durability),
        admitted: OwnedSemaphorePermit,
    ) -> PendingAppend {
        PendingAppend {
            state,
            log_start,
            durability,
            append_time: None,
            committed: None,
            waits_for_copies: true,
            delay: None,
            _admitted: admitted,
        }
    }

    /// Sets the timestamp that the server gave the records. A retry has none, because the records
    /// keep the timestamp of the first try.
    pub fn with_append_time(mut self, time: i64) -> PendingAppend {
        self.append_time = matches!(self.state, PendingState::Queued(..)).then_some(time);
        self
    }

    fn response(&self, base_offset: Offset) -> AppendResponse {
        let PendingAppend { log_start, durability, append_time, .. } = *self;
        AppendResponse { base_offset, log_start, durability, append_time }
    }
}

impl Future for PendingAppend {
    type Output = Result<AppendResponse, ApiError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Some(delay) = &mut self.delay {
            ready!(delay.as_mut().poll(context));
        }
        loop {
            let PendingAppend { state, committed, waits_for_copies, .. } = &mut *self;
            let appended = match state {
                PendingState::Stored(appended) => *appended,
                PendingState::Replicating(base_offset, all_copies) => {
                    let base_offset = *base_offset;
                    let replicated = ready!(all_copies.0.as_mut().poll(context));
                    return Poll::Ready(replicated.map(|()| self.response(base_offset)));
                }
                PendingState::Remote(append) => {
                    let appended = ready!(Pin::new(append).poll(context));
                    return Poll::Ready(appended.unwrap_or_else(|_| Err(unknown_outcome())));
                }
                PendingState::Queued(response, alarm) => {
                    if let Some(committed) = committed.as_ref().filter(|_| *waits_for_copies) {
                        ready!(alarm.poll(committed, response, context));
                    }
                    let Poll::Ready(response) = Pin::new(response).poll(context) else {
                        let Some(committed) = committed else { return Poll::Pending };
                        return alarm.poll_deposition(committed, context).map(Err);
                    };
                    match appended(response) {
                        Ok(appended) => appended,
                        Err(error) => return Poll::Ready(Err(error)),
                    }
                }
            };
            let committed = committed.take().filter(|_| *waits_for_copies);
            let Some(committed) = committed.filter(|it| it.get() < appended.end) else {
                return Poll::Ready(Ok(self.response(appended.base)));
            };
            let all_copies = wait_for_copies(committed, appended.end);
            self.state =
                PendingState::Replicating(appended.base, DebugFuture(Box::pin(all_copies)));
        }
    }
}

async fn wait_for_copies(committed: Arc<HighWatermark>, end: Offset) -> Result<(), ApiError> {
    match timeout(COPIES_TIMEOUT, committed.reaches(end)).await {
        Ok(true) => Ok(()),
        Ok(false) => Err(led_elsewhere()),
        Err(_) => Err(ApiError::new(
            ErrorCode::Timeout,
            "not all copies of the partition have the records in time; they may still become \
             durable",
        )),
    }
}

/// The offsets of the records, if they are as durable here as the log promises.
fn appended(
    response: Result<CommitterResponse, oneshot::error::RecvError>,
) -> Result<Appended, ApiError> {
    match response {
        Ok(CommitterResponse::Appended(appended)) => Ok(appended.into_inner()),
        Ok(CommitterResponse::Accepted(accepted)) => Ok(accepted),
        Ok(CommitterResponse::Refused(LogError::Fenced { .. })) => Err(ApiError::new(
            ErrorCode::Overloaded,
            "an earlier append was refused, and this one with it; send it again",
        )),
        Ok(CommitterResponse::Refused(error)) => Err(error.into()),
        Ok(other) => unreachable!("an Append was answered by {other:?}"),
        Err(_) => Err(unknown_outcome()),
    }
}

fn led_elsewhere() -> ApiError {
    let message = "another node takes the writes of this partition now; it may or may not have the \
                   records. Send them again";
    ApiError::new(ErrorCode::Elsewhere, message)
}

fn unknown_outcome() -> ApiError {
    let message = "the store closed before it answered; the append may or may not be stored";
    ApiError::new(ErrorCode::Timeout, message)
}
