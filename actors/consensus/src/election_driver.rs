//! Runs the election timer of a replica: it collects the view and performs the actions.

use crate::election::{ElectionAction, ElectionRole, ElectionTimer, ElectionView};
use crate::log_storage::LOST_TERMS_MAX;
use crate::log_tail::LogTail;
use crate::messages::RaftRequestBody;
use crate::mutation::{ActiveMutation, RaftMutation};
use crate::network::PeerNetwork;
use crate::pre_vote::{PreVote, reached_by_majority, vote_without_lease};
use crate::raft_types::{LogId, Membership, Raft, RaftTypes, StoredMembership, Vote};
use openraft::ServerState;
use openraft::metrics::RaftServerMetrics;
use openraft::raft::VoteRequest;
use openraft::rt::WatchReceiver;
use pyralog_env::MonotonicTime;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;

/// A year, for a timer that never fires.
const NEVER: Duration = Duration::from_secs(365 * 24 * 3600);

pub(crate) struct ElectionDriver {
    replica: u64,
    raft: Raft,
    network: PeerNetwork,
    tail: LogTail,
    mutation: ActiveMutation,
    timer: ElectionTimer,
    leader_connection: Option<LeaderConnection>,
    /// The membership to whose members this replica has connected. It connects to all of them
    /// early: when the leader is gone, connecting would delay the election.
    connected_membership: Option<LogId>,
    /// The last pre-vote.
    pre_vote: JoinSet<()>,
    /// Held while a heartbeat or an election waits for openraft, which may be busy for long.
    raft_lock: Arc<Mutex<()>>,
    /// The disk may have been rolled back, and no leader has told this replica the current term yet.
    may_reuse_term: Arc<AtomicBool>,
}

struct LeaderConnection {
    leader: u64,
    is_up: watch::Receiver<bool>,
    /// Only a connection that was up can be reset.
    was_up: bool,
    reset_at: Option<MonotonicTime>,
}

impl ElectionDriver {
    pub(crate) fn new(
        replica: u64,
        raft: Raft,
        network: PeerNetwork,
        tail: LogTail,
        mutation: ActiveMutation,
    ) -> ElectionDriver {
        ElectionDriver {
            replica,
            raft,
            timer: ElectionTimer::new(network.timing),
            network,
            tail,
            mutation,
            leader_connection: None,
            connected_membership: None,
            pre_vote: JoinSet::new(),
            raft_lock: Arc::default(),
            may_reuse_term: Arc::default(),
        }
    }

    /// Lets the first election skip many terms, unless a leader is heard before. A replica that led
    /// in a term again would give other entries the ids of lost ones, and nobody could notice that.
    pub(crate) fn skip_terms_in_first_election(&self) {
        self.may_reuse_term.store(true, Ordering::Release);
    }

    /// Runs until openraft has stopped.
    pub(crate) async fn run(mut self) {
        let signals = self.network.signals.clone();
        let mut metrics = self.raft.server_metrics();
        let mut actions = Vec::new();
        loop {
            let (state, vote, leader, stored_membership) = {
                let now = metrics.borrow_and_update();
                (now.state, now.vote, now.current_leader, Arc::clone(&now.membership_config))
            };
            let seen = (state, vote, leader);
            let membership = stored_membership.membership();
            self.connect_members(&stored_membership);
            if leader.is_some() {
                self.may_reuse_term.store(false, Ordering::Release);
            }
            let leader = leader.filter(|leader| *leader != self.replica);
            self.watch_leader_connection(leader, membership);
            let leader_gone =
                self.leader_gone(&vote).filter(|_| leader.is_some() && !signals.is_voting());
            signals.set_leader_gone(leader_gone.is_some());
            let role = match state {
                _ if signals.inactive_reason().is_some() => ElectionRole::Inactive,
                ServerState::Leader => {
                    ElectionRole::Leader { quorum_answered: self.quorum_answered(membership) }
                }
                _ => non_leader_role(self.replica, state, leader, leader_gone, membership),
            };
            let patience = match role {
                ElectionRole::Follower { leader_gone: None, .. } => self.network.patience(),
                _ => Duration::ZERO,
            };
            let (last_heard, rejection) = (signals.last_heard() + patience, signals.rejection());
            let now = signals.now();
            let view = ElectionView {
                role,
                last_heard,
                rejection,
                extra_interval: self.extra_interval(membership),
            };
            self.timer.step(now, &view, &mut actions);
            if self.timer.has_lost_quorum() && !signals.has_lost_quorum() {
                self.announce_lost_quorum(vote, membership);
            }
            signals.set_quorum_lost(self.timer.has_lost_quorum());
            let wait = self.perform(now, &stored_membership, &mut actions);
            // The metrics also change with each message of the leader.
            let has_changed = |now: &RaftServerMetrics<RaftTypes>| {
                (now.state, now.vote, now.current_leader) != seen
                    || now.membership_config.log_id() != stored_membership.log_id()
            };
            tokio::select! {
                changed = metrics.wait_until(has_changed) => if changed.is_err() { return },
                () = connection_changed(&mut self.leader_connection) => {}
                () = signals.changed() => {}
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    /// Returns the time until the next step.
    fn perform(
        &mut self,
        now: MonotonicTime,
        membership: &Arc<StoredMembership>,
        actions: &mut Vec<ElectionAction>,
    ) -> Duration {
        let mut wait = NEVER;
        for action in actions.drain(..) {
            match action {
                ElectionAction::SendHeartbeat => self.send_heartbeat(),
                // Only the responses matter, and the client records them.
                ElectionAction::ProbeQuorum => {
                    drop(tokio::spawn(self.new_pre_vote(membership).run()));
                }
                ElectionAction::StartElection => self.start_election(membership),
                ElectionAction::WakeAt(at) => wait = at - now,
            }
        }
        wait
    }

    fn new_pre_vote(&self, membership: &Arc<StoredMembership>) -> PreVote {
        PreVote {
            network: self.network.clone(),
            candidate: self.replica,
            last: self.tail.last(),
            membership: Arc::clone(membership),
        }
    }

    /// Tells the other replicas that this leader hears no majority. Those that can still hear it elect
    /// another one at once.
    fn announce_lost_quorum(&self, vote: Vote, membership: &Membership) {
        for (replica, member) in membership.nodes().filter(|(id, _)| **id != self.replica) {
            let client = self.network.client(*replica, member);
            let wait = self.network.timing.heartbeat_interval;
            tokio::spawn(async move { client.call(RaftRequestBody::Resigned(vote), wait).await });
        }
    }

    /// Does nothing while openraft is busy with the last heartbeat. With a full disk that may
    /// take hours.
    fn send_heartbeat(&self) {
        if let Ok(lock) = Arc::clone(&self.raft_lock).try_lock_owned() {
            let raft = self.raft.clone();
            tokio::spawn(async move {
                drop(raft.trigger().heartbeat().await);
                // Wait until openraft has handled it.
                drop(raft.with_raft_state(|_| ()).await);
                drop(lock);
            });
        }
    }

    /// Starts a pre-vote. Starts an election if a majority would vote for this replica and no
    /// leader or candidate was heard meanwhile. Cancels the last pre-vote, which may still wait
    /// for replicas that do not answer.
    fn start_election(&mut self, membership: &Arc<StoredMembership>) {
        if self.tail.lacks_required(None, self.network.signals.now()) {
            return;
        }
        let (pre_vote, raft) = (self.new_pre_vote(membership), self.raft.clone());
        let (signals, lease) = (self.network.signals.clone(), self.network.timing.lease());
        let (began, raft_lock) = (signals.now(), Arc::clone(&self.raft_lock));
        let is_forced = self.mutation.is(RaftMutation::PreVoteIgnored);
        let (may_reuse_term, tail) = (Arc::clone(&self.may_reuse_term), self.tail.clone());
        self.pre_vote = JoinSet::new();
        self.pre_vote.spawn(async move {
            if !pre_vote.run().await && !is_forced {
                return;
            }
            // One election at a time. It is not cancelled, because openraft may be busy.
            let Ok(lock) = raft_lock.try_lock_owned() else { return };
            tokio::spawn(async move {
                // Wait until openraft has handled earlier requests, perhaps a vote for another
                // candidate.
                drop(raft.with_raft_state(|_| ()).await);
                let is_recent =
                    signals.now().since(began) < lease && !signals.has_heard_since(began);
                if is_recent || is_forced {
                    if may_reuse_term.swap(false, Ordering::AcqRel) {
                        skip_terms(&raft, tail.last()).await;
                    }
                    drop(raft.trigger().elect(false).await);
                }
                drop(lock);
            });
        });
    }

    fn connect_members(&mut self, membership: &StoredMembership) {
        if self.connected_membership != *membership.log_id() {
            self.connected_membership = *membership.log_id();
            let members = membership.membership().nodes();
            let others = members.filter(|(replica, _)| **replica != self.replica);
            others.for_each(|(_, member)| drop(self.network.transport.watch_connection(member)));
        }
    }

    /// When a majority last answered. None if there is no other member.
    fn quorum_answered(&self, membership: &Membership) -> Option<MonotonicTime> {
        let (signals, now) = (&self.network.signals, self.network.signals.now());
        let patience = self.network.patience();
        let answered = |voter| match voter == self.replica {
            true => now,
            false => now.min(signals.last_response(voter) + patience),
        };
        reached_by_majority(membership, answered).filter(|_| membership.nodes().count() > 1)
    }

    fn extra_interval(&self, membership: &Membership) -> Duration {
        let others = membership.nodes().map(|(id, _)| *id).filter(|id| *id != self.replica);
        self.network.signals.slow_heartbeats().extra_interval(others, self.network.timing)
    }

    fn watch_leader_connection(&mut self, leader: Option<u64>, membership: &Membership) {
        if self.leader_connection.as_ref().map(|connection| connection.leader) == leader {
            return;
        }
        self.leader_connection = leader.and_then(|leader| {
            let is_up = self.network.transport.watch_connection(membership.get_node(&leader)?);
            let was_up = *is_up.borrow();
            Some(LeaderConnection { leader, is_up, was_up, reset_at: None })
        });
    }

    /// When the leader with this vote resigned or its connection was reset. A resignation expires
    /// when no other replica becomes the leader.
    fn leader_gone(&mut self, vote: &Vote) -> Option<MonotonicTime> {
        let (signals, expires) = (&self.network.signals, self.network.timing.election_timeout * 5);
        let resigned_at = signals.resigned_at(vote).filter(|at| *at + expires > signals.now());
        self.connection_reset_at().or(resigned_at)
    }

    /// When the connection to the leader was reset, unless it is up again.
    fn connection_reset_at(&mut self) -> Option<MonotonicTime> {
        let connection = self.leader_connection.as_mut()?;
        connection.reset_at = match connection.was_up && !*connection.is_up.borrow() {
            true => connection.reset_at.or_else(|| Some(self.network.signals.now())),
            false => None,
        };
        connection.reset_at
    }
}

/// Votes for this replica in a much later term.
async fn skip_terms(raft: &Raft, last_log_id: Option<LogId>) {
    let (replica, term) = {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        (metrics.id, metrics.current_term)
    };
    let vote = Vote::new(term + LOST_TERMS_MAX, replica);
    drop(vote_without_lease(raft, VoteRequest::new(vote, last_log_id)).await);
}

async fn connection_changed(connection: &mut Option<LeaderConnection>) {
    if let Some(LeaderConnection { is_up, was_up, .. }) = connection
        && is_up.changed().await.is_ok()
    {
        *was_up |= *is_up.borrow();
        return;
    }
    // There is no connection, or the transport has dropped the sender.
    std::future::pending().await
}

/// The role of a replica that does not lead. `leader` is another replica.
fn non_leader_role(
    replica: u64,
    state: ServerState,
    leader: Option<u64>,
    leader_gone: Option<MonotonicTime>,
    membership: &Membership,
) -> ElectionRole {
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    // Of two candidates in one term the greater id wins, so the greatest id starts first.
    let earlier = voters.iter().filter(|voter| **voter > replica && Some(**voter) != leader);
    let rank = earlier.count() as u32;
    match (state, leader) {
        (ServerState::Learner | ServerState::Shutdown, _) => ElectionRole::Inactive,
        _ if voters.len() == 1 => ElectionRole::OnlyVoter,
        (ServerState::Follower, Some(_)) => ElectionRole::Follower { leader_gone, rank },
        _ => ElectionRole::NoLeader { rank },
    }
}
