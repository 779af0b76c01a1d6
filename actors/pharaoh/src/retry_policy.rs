//! How each request may be repeated, and the meaning of the results.

use crate::protocol::{ObeliskRequest, ObeliskResponse, ObeliskResult};
use pyralog_directory::Directory;
use pyralog_model::{CounterMode, ErrorCode};
use std::time::Duration;

/// How long one endpoint has for a request whose answer takes time.
const SEQUENTIAL_TIMEOUT: Duration = Duration::from_secs(1);
/// A busy machine is enough to cause an election. A change of the directory waits this long for its
/// outcome. Exact counters do not wait, so that they continue as soon as another Obelisk leads.
const REPLACED_LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// How a request may be sent and repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetryPolicy {
    /// Any Obelisk may answer, and the request may run twice: several are asked at once.
    Hedged,
    /// Any Obelisk may answer, and an answer takes time: the next one is asked after this
    /// long without an answer.
    Sequential(Duration),
    /// Only the leader answers, and the request may run twice.
    Leader,
    /// Only the leader answers, and the request must not run twice: it is repeated only if
    /// the first attempt was certainly not executed. If the leader is replaced, the call waits this
    /// long for it to report the outcome.
    LeaderOnce(Duration),
}

impl RetryPolicy {
    /// `directory` is the client's copy of the directory; it knows the mode of each counter.
    pub(crate) fn of(request: &ObeliskRequest, directory: &Directory) -> RetryPolicy {
        match request {
            ObeliskRequest::Propose(_) => RetryPolicy::LeaderOnce(REPLACED_LEADER_TIMEOUT),
            // The values of a leased counter may have gaps. The values of an exact one may not.
            ObeliskRequest::ClaimValues { counter, .. } => match directory.counter_mode(*counter) {
                Some(CounterMode::Leased) => RetryPolicy::Hedged,
                Some(CounterMode::Exact) | None => RetryPolicy::LeaderOnce(Duration::ZERO),
            },
            ObeliskRequest::FetchChanges { wait_ms, .. } => {
                let wait = Duration::from_millis(u64::from(*wait_ms));
                RetryPolicy::Sequential(SEQUENTIAL_TIMEOUT + wait)
            }
            ObeliskRequest::FetchSnapshot { .. } => RetryPolicy::Sequential(SEQUENTIAL_TIMEOUT),
            ObeliskRequest::StartNode(_)
            | ObeliskRequest::LeaseLane { .. }
            | ObeliskRequest::ReleaseLane { .. }
            | ObeliskRequest::CreateCounter { .. }
            | ObeliskRequest::AllocateRanges { .. }
            | ObeliskRequest::RenewToken { .. }
            | ObeliskRequest::AllocateTimestamps(_)
            | ObeliskRequest::AcquireLease { .. }
            | ObeliskRequest::RenewLease { .. }
            | ObeliskRequest::ReleaseLease { .. }
            | ObeliskRequest::GetLease(_)
            | ObeliskRequest::ListLeases { .. }
            | ObeliskRequest::GetCounterBounds { .. }
            | ObeliskRequest::ConfirmIndex
            | ObeliskRequest::CompareTime(_)
            | ObeliskRequest::ListObelisks
            | ObeliskRequest::AddObelisk { .. }
            | ObeliskRequest::RemoveObelisk { .. } => RetryPolicy::Leader,
            ObeliskRequest::Echo(_)
            | ObeliskRequest::NewProducerId
            | ObeliskRequest::NewEpochLabels(_)
            | ObeliskRequest::NewIds(_)
            | ObeliskRequest::CausalId { .. }
            | ObeliskRequest::GetCounter(_)
            | ObeliskRequest::NewTransactionId
            | ObeliskRequest::NewProducerIds { .. }
            | ObeliskRequest::NewTransactionIds { .. }
            | ObeliskRequest::Status => RetryPolicy::Hedged,
            ObeliskRequest::WithDirectoryVersion { request, .. } => {
                RetryPolicy::of(request, directory)
            }
        }
    }

    /// Whether only a leader's answer counts.
    pub(crate) fn needs_leader(self) -> bool {
        matches!(self, RetryPolicy::Leader | RetryPolicy::LeaderOnce(_))
    }

    /// Whether the request must not run twice.
    pub(crate) fn runs_once(self) -> bool {
        matches!(self, RetryPolicy::LeaderOnce(_))
    }
}

/// The meaning of the result of one attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AttemptResult {
    /// A final answer: a result or an error.
    Answered,
    /// The Obelisk is up, but does not lead or knows an older directory than this node.
    Redirected,
    /// The Obelisk is up and refuses because of its load.
    Overloaded,
    /// The request was certainly not executed.
    NotExecuted,
    /// No answer arrived; the request may have been executed.
    Unknown,
}

/// Whether the caller must know that the request may have been executed. That does not matter
/// for lanes: a lane is leased again, and the unused lease runs out. `ConfirmIndex` and `CompareTime` store nothing.
pub(crate) fn may_leave_doubt(request: &ObeliskRequest) -> bool {
    match request {
        ObeliskRequest::LeaseLane { .. }
        | ObeliskRequest::ReleaseLane { .. }
        | ObeliskRequest::ConfirmIndex
        | ObeliskRequest::CompareTime(_) => false,
        ObeliskRequest::WithDirectoryVersion { request, .. } => may_leave_doubt(request),
        _ => true,
    }
}

/// Classifies the result of an attempt. A `Status` from a follower counts as `Redirected` if the
/// leader is wanted.
pub(crate) fn classify(policy: RetryPolicy, result: &ObeliskResult) -> AttemptResult {
    match result {
        Ok(ObeliskResponse::Status(status)) if !status.is_leader && policy.needs_leader() => {
            AttemptResult::Redirected
        }
        Ok(_) => AttemptResult::Answered,
        Err(error) => match error.code {
            ErrorCode::Elsewhere => AttemptResult::Redirected,
            ErrorCode::Overloaded => AttemptResult::Overloaded,
            ErrorCode::Unavailable | ErrorCode::ObeliskAway | ErrorCode::PeerRefused => {
                AttemptResult::NotExecuted
            }
            ErrorCode::Timeout => AttemptResult::Unknown,
            _ => AttemptResult::Answered,
        },
    }
}
