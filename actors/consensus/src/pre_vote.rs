//! Pre-vote: before a replica starts an election, it asks the voters whether they would vote for
//! it.
//!
//! ```text
//!  candidate ──pre-vote──▶ voters ──granted──▶ a majority? ──▶ election, in a new term
//! ```
//!
//! An election raises the term, and every replica that hears of a new term leaves its leader. So
//! a replica that cannot hear the others would replace a good leader at each attempt. A pre-vote
//! changes nothing.
//!
//! A leader without answers to its heartbeats also sends pre-votes, to see which replicas answer.

use crate::active_replica::ActiveReplica;
use crate::election_signals::InactiveReason;
use crate::messages::{RaftRequestBody, RaftResponse};
use crate::network::PeerNetwork;
use crate::raft_types::{LogId, Membership, Raft, RaftTypes, StoredMembership};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::ServerState;
use openraft::errors::RaftError;
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::rt::WatchReceiver;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) struct PreVote {
    pub(crate) network: PeerNetwork,
    pub(crate) candidate: u64,
    /// The last entry of the candidate's log.
    pub(crate) last: Option<LogId>,
    pub(crate) membership: Arc<StoredMembership>,
}

impl PreVote {
    /// Returns whether a majority would vote for the candidate.
    pub(crate) async fn run(self) -> bool {
        let PreVote { network, candidate, last, membership } = self;
        let (membership, signals) = (membership.membership(), &network.signals);
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let others = membership.nodes().filter(|(replica, _)| voters.contains(replica));
        let others = others.filter(|(replica, _)| **replica != candidate);
        let mut responses: FuturesUnordered<_> = others
            .map(|(replica, member)| {
                let client = network.client(*replica, member);
                let request = RaftRequestBody::PreVote { candidate, last };
                let timeout = network.timing.election_timeout;
                async move { (*replica, client.call(request, timeout).await) }
            })
            .collect();
        let (mut granted, mut is_removed) = (BTreeSet::from([candidate]), false);
        loop {
            if reached_by_majority(membership, |voter| granted.contains(&voter)) == Some(true) {
                return true;
            }
            match responses.next().await {
                None => break,
                Some((voter, Ok(RaftResponse::PreVoteGranted))) => drop(granted.insert(voter)),
                Some((_, Ok(RaftResponse::PreVoteRejected { candidate_is_behind }))) => {
                    signals.record_rejection(candidate_is_behind);
                }
                Some((_, Ok(RaftResponse::CandidateRemoved(_)))) => is_removed = true,
                Some(_) => {}
            }
        }
        // With a majority for the candidate, its removal would not be committed.
        if is_removed {
            signals.set_inactive(Some(InactiveReason::Removed));
        }
        false
    }
}

impl ActiveReplica {
    /// Whether this replica would vote for a candidate whose log ends with `last`.
    pub(crate) fn pre_vote(&self, candidate: u64, last: Option<LogId>) -> RaftResponse {
        let (state, membership) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.state, Arc::clone(&metrics.membership_config))
        };
        // A removed member does not get the entry that removes it. Without this answer it would
        // start elections for ever.
        let is_member = membership.membership().get_node(&candidate).is_some();
        let removal = membership.log_id().filter(|removal| Some(*removal) > last && !is_member);
        if let Some(removal) = removal {
            return RaftResponse::CandidateRemoved(removal);
        }
        let signals = self.signals();
        let is_leader = state == ServerState::Leader
            && !signals.has_lost_quorum()
            && signals.inactive_reason().is_none();
        if self.tail.lacks_required(last, signals.now()) || self.tail.last() > last {
            RaftResponse::PreVoteRejected { candidate_is_behind: true }
        } else if is_leader
            || signals.has_leader(self.network.timing.lease() + self.network.extra_timeout())
        {
            RaftResponse::PreVoteRejected { candidate_is_behind: false }
        } else {
            RaftResponse::PreVoteGranted
        }
    }
}

/// Passes the request for a vote to openraft, and lets it ignore the lease of the leader.
///
/// That lease never expires here. The pre-vote has shown that the leader is gone, so the request counts
/// as a transfer of the leadership. No read relies on the lease.
pub(crate) async fn vote_without_lease(
    raft: &Raft,
    request: VoteRequest<RaftTypes>,
) -> Result<VoteResponse<RaftTypes>, RaftError<RaftTypes>> {
    // The metrics show a vote only after it is durable.
    let leader = raft.with_raft_state(|state| *state.vote_ref()).await?;
    raft.vote(VoteRequest { leadership_transfer_from: Some(leader), ..request }).await
}

/// The greatest value that a majority of the voters has reached. During a change of the voters,
/// a majority of both sets.
pub(crate) fn reached_by_majority<T: Ord>(
    membership: &Membership,
    value: impl Fn(u64) -> T,
) -> Option<T> {
    let reached = |set: &BTreeSet<u64>| {
        let mut values: Vec<T> = set.iter().map(|voter| value(*voter)).collect();
        values.sort_unstable();
        let minority = values.len().checked_sub(1)? / 2;
        values.into_iter().nth(minority)
    };
    membership.get_joint_config().iter().map(reached).min().flatten()
}
