//! The two queues between the handle of a group and openraft: proposals and leadership checks.
//! Requests that arrive while earlier ones are in progress are handled together.

use crate::command_batch::CommandBatch;
use crate::leader_changes::LeaderChanges;
use crate::log_tail::LogTail;
use crate::mutation::{ActiveMutation, RaftMutation};
use crate::raft_types::{LogId, Raft, RaftMetrics, RaftTypes};
use crate::{ElectionTiming, RaftGroupError};
use openraft::ServerState;
use openraft::errors::{ClientWriteError, LinearizableReadError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::raft::ReadPolicy;
use openraft::raft::linearizable_read::LinearizerOption;
use openraft::rt::WatchReceiver;
use std::sync::Arc;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::time::timeout;

/// The length of each queue.
pub(crate) const QUEUE_MAX: usize = 16_384;
/// A log entry with this many bytes takes no more commands.
const ENTRY_BYTES: usize = 64 << 10;
/// Entries in progress: this replica writes one while the others write the one before.
const ENTRIES_IN_PROGRESS_MAX: usize = 2;

/// A command and the channel for its answer.
pub(crate) struct Proposal {
    pub(crate) command: Vec<u8>,
    pub(crate) reply: AnswerSender,
}

type AnswerSender = oneshot::Sender<Result<Vec<u8>, RaftGroupError>>;

/// Proposes the queued commands until the queue is closed.
pub(crate) async fn run_proposals(
    raft: Raft,
    timing: ElectionTiming,
    tail: LogTail,
    mut queue: mpsc::Receiver<Proposal>,
    changes: watch::Receiver<LeaderChanges>,
    mutation: ActiveMutation,
) {
    let permits = Arc::new(Semaphore::new(ENTRIES_IN_PROGRESS_MAX));
    while let Some(first) = queue.recv().await {
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else { return };
        if !tail.wait_for_room(&raft).await {
            return;
        }
        wait_for_first_commit(&raft, timing).await;
        let (batch, replies) = take_batch(first, &mut queue);
        let appended = batch.appended().clone();
        let (responder, written) = ProgressResponder::complete_only();
        if raft.client_write_ff(batch, Some(responder)).await.is_err() {
            return;
        }
        let changes = changes.clone();
        tokio::spawn(async move {
            let written = written.await;
            drop(permit);
            let answers = match written {
                Ok(Ok(response)) => Ok(response.data),
                Ok(Err(error)) => {
                    let entry = appended.get().copied();
                    Err(refusal_or_unknown(write_error(error), entry, changes, mutation).await)
                }
                Err(_) => Err(RaftGroupError::Unknown("the replica stopped".to_owned())),
            };
            send_answers(replies, answers);
        });
    }
}

/// Waits while this replica leads and has applied no entry of its term. openraft refuses the
/// proposals of a leader that no majority has answered yet.
pub(crate) async fn wait_for_first_commit(raft: &Raft, timing: ElectionTiming) {
    let is_over = |metrics: &RaftMetrics| {
        metrics.state != ServerState::Leader || has_applied_own_term(metrics)
    };
    let mut metrics = raft.metrics();
    if !is_over(&metrics.borrow_watched()) {
        // After the timeout openraft decides.
        let _ = timeout(timing.election_timeout * 2, metrics.wait_until(is_over)).await;
    }
}

pub(crate) fn has_applied_own_term(metrics: &RaftMetrics) -> bool {
    metrics.last_applied.is_some_and(|last| last.leader_id == metrics.vote.leader_id)
}

/// The error of a proposal that openraft has refused. If its entry was `appended`, waits until a later
/// leader has decided about it, or the replica has stopped. The proposers have their own time limits.
async fn refusal_or_unknown(
    refusal: RaftGroupError,
    appended: Option<LogId>,
    mut changes: watch::Receiver<LeaderChanges>,
    mutation: ActiveMutation,
) -> RaftGroupError {
    let Some(entry) = appended else { return refusal };
    let decided = changes.wait_for(|changes| changes.is_lost(entry, mutation).is_some()).await;
    match decided.is_ok_and(|changes| changes.is_lost(entry, mutation) == Some(true)) {
        true => refusal,
        false => RaftGroupError::Unknown("the leader lost its leadership".to_owned()),
    }
}

fn take_batch(
    first: Proposal,
    queue: &mut mpsc::Receiver<Proposal>,
) -> (CommandBatch, Vec<AnswerSender>) {
    let mut bytes = first.command.len();
    let mut proposals = vec![first];
    while bytes < ENTRY_BYTES
        && let Ok(next) = queue.try_recv()
    {
        bytes += next.command.len();
        proposals.push(next);
    }
    let batch = CommandBatch::new(proposals.iter().map(|proposal| proposal.command.as_slice()));
    (batch, proposals.into_iter().map(|proposal| proposal.reply).collect())
}

/// Errors of the channels are ignored: those callers have stopped waiting.
fn send_answers(replies: Vec<AnswerSender>, answers: Result<Vec<Vec<u8>>, RaftGroupError>) {
    match answers {
        Ok(answers) => {
            for (reply, answer) in replies.into_iter().zip(answers) {
                let _ = reply.send(Ok(answer));
            }
        }
        Err(error) => replies.into_iter().for_each(|reply| drop(reply.send(Err(error.clone())))),
    }
}

type WriteError = ClientWriteError<RaftTypes>;

fn write_error(error: WriteError) -> RaftGroupError {
    match error {
        ClientWriteError::ForwardToLeader(to) | ClientWriteError::LogEntryDiscarded(to) => {
            RaftGroupError::NotLeader { leader: to.leader_node }
        }
        ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_) => {
            RaftGroupError::NotDone(error.to_string())
        }
    }
}

pub(crate) fn membership_error(error: RaftError<RaftTypes, WriteError>) -> RaftGroupError {
    match error {
        RaftError::APIError(error) => write_error(error),
        RaftError::Fatal(error) => RaftGroupError::Unknown(error.to_string()),
    }
}

/// Gets the term in which this replica leads.
pub(crate) type LeadershipCheck = oneshot::Sender<Result<u64, RaftGroupError>>;

/// Answers the queued leadership checks until the queue is closed.
///
/// A leader is certain that it leads only when a majority has answered a message that it sent
/// after the request. One such round answers all checks that were queued before it.
pub(crate) async fn run_leadership_checks(
    raft: Raft,
    timing: ElectionTiming,
    mut queue: mpsc::Receiver<LeadershipCheck>,
    mutation: ActiveMutation,
) {
    let mut checks = Vec::new();
    while queue.recv_many(&mut checks, QUEUE_MAX).await > 0 {
        // This also waits until all committed entries are applied here. Without the timeout, a
        // leader that is cut off would wait for ever.
        let wait = timing.election_timeout * 2;
        let round = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(wait);
        let confirmed = timeout(wait, raft.ensure_linearizable(round)).await;
        let term = match confirmed {
            _ if mutation.is(RaftMutation::LeadershipNotConfirmed) => {
                Ok(raft.metrics().borrow_watched().current_term)
            }
            // The entry is of the current term: a leader waits for the first entry of its term.
            Ok(confirmed) => {
                confirmed.map(|entry| entry.committed_leader_id().term).map_err(leadership_error)
            }
            Err(_) => Err(no_majority()),
        };
        for check in checks.drain(..) {
            let _ = check.send(term.clone());
        }
    }
}

fn leadership_error(
    error: RaftError<RaftTypes, LinearizableReadError<RaftTypes>>,
) -> RaftGroupError {
    match error {
        RaftError::APIError(LinearizableReadError::ForwardToLeader(to)) => {
            RaftGroupError::NotLeader { leader: to.leader_node }
        }
        RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => no_majority(),
        RaftError::Fatal(error) => RaftGroupError::NotDone(error.to_string()),
    }
}

fn no_majority() -> RaftGroupError {
    RaftGroupError::NotDone("a majority of the group does not answer".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft_types::LeaderId;
    use openraft::vote::RaftLeaderId;

    /// Whether entry 5 of term 2 is refused by a replica that stops after it has applied this entry.
    async fn is_refused(term: u64, index: u64, mutation: Option<RaftMutation>) -> bool {
        let entry = |term, index| LogId::new(LeaderId::new(term, 1), index);
        let mut changes = LeaderChanges::default();
        changes.record(entry(term, index));
        let (_, changes) = watch::channel(changes);
        let refusal = RaftGroupError::NotLeader { leader: None };
        let mutation = ActiveMutation::new(mutation);
        refusal_or_unknown(refusal.clone(), Some(entry(2, 5)), changes, mutation).await == refusal
    }

    #[tokio::test]
    async fn an_entry_that_may_be_committed_is_not_refused() {
        assert!(is_refused(3, 5, None).await);
        assert!(!is_refused(4, 6, None).await);
        assert!(!is_refused(2, 4, None).await);
        assert!(is_refused(4, 6, Some(RaftMutation::TruncatedIsRefused)).await, "not detected");
    }
}
