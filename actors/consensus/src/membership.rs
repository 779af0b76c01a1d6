//! Bootstrapping a group, and adding and removing members, one change at a time.

use crate::active_replica::ActiveReplica;
use crate::client_requests::{membership_error, wait_for_first_commit};
use crate::election_signals::InactiveReason;
use crate::group_state::replica_of;
use crate::messages::RaftRequestBody;
use crate::raft_types::{Membership, RaftMetrics};
use crate::{RaftGroup, RaftGroupError, RaftGroupState, RaftMember};
use openraft::errors::InitializeError;
use openraft::rt::WatchReceiver;
use openraft::{ChangeMembers, LogIdOptionExt};
use pyralog_model::StoreId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

/// A learner that lacks at most this many entries becomes a voter. It gets the rest at once.
const CAUGHT_UP_ENTRIES: u64 = 64;
/// For the first replica to write the first entry.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(10);
/// For the published state to show a change that is committed.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);

impl RaftGroup {
    /// Creates the group. Must be called on one pristine replica; the others learn of the group
    /// from it.
    ///
    /// # Errors
    /// `NotDone` if the replica is not pristine, not admitted or not among the members.
    pub async fn bootstrap(&self, members: Vec<RaftMember>) -> Result<(), RaftGroupError> {
        let not_done = |reason: &str| RaftGroupError::NotDone(reason.to_owned());
        let replica =
            self.replica().ok_or_else(|| not_done("the replica does not take part yet"))?;
        let members: BTreeMap<u64, RaftMember> =
            members.into_iter().map(|member| (member.replica(), member)).collect();
        let created = timeout(BOOTSTRAP_TIMEOUT, replica.raft.initialize(members)).await;
        let created = created.map_err(|_| timed_out(BOOTSTRAP_TIMEOUT))?;
        created.map_err(|error| match error.into_api_error() {
            Some(InitializeError::NotAllowed(_)) => not_done("the group exists already"),
            Some(InitializeError::NotInMembers(_)) => {
                not_done("this replica must be among the members")
            }
            Some(InitializeError::InvalidMembership(error)) => not_done(&error.to_string()),
            None => RaftGroupError::Unknown("the replica stopped".to_owned()),
        })
    }

    /// Makes a store a voter after it has caught up. If it is a voter already, this updates its
    /// endpoint.
    ///
    /// # Errors
    /// `NotLeader`; `NotDone` during another change; `Unknown` if it does not catch up in time.
    /// It then stays a learner, and the next call continues from there.
    pub async fn add_member(
        &self,
        member: RaftMember,
        wait: Duration,
    ) -> Result<(), RaftGroupError> {
        let (leader, store) = (self.leader()?, member.store);
        let change = async {
            let _lock = lock_membership(&leader)?;
            let replica = member.replica();
            if leader.member(replica).as_ref() != Some(&member) {
                let learner = ChangeMembers::SetNodes(BTreeMap::from([(replica, member)]));
                leader.change_membership(learner, true).await?;
            }
            leader.wait_until_caught_up(replica).await?;
            let voter = ChangeMembers::AddVoterIds(BTreeSet::from([replica]));
            leader.change_membership(voter, true).await?;
            self.wait_until_published(store, |voter| voter == Some(true)).await;
            Ok(())
        };
        timeout(wait, change).await.unwrap_or_else(|_| Err(timed_out(wait)))
    }

    /// Removes a member. A leader that shall be removed first gives up its leadership and
    /// returns `NotLeader`. The caller must then ask the next leader.
    ///
    /// # Errors
    /// `NotLeader`; `NotDone` for the last voter; `Unknown`.
    pub async fn remove_member(
        &self,
        store: StoreId,
        wait: Duration,
    ) -> Result<(), RaftGroupError> {
        let leader = self.leader()?;
        let replica = replica_of(store);
        let change = async {
            let _lock = lock_membership(&leader)?;
            let membership = leader.membership();
            let voters: BTreeSet<u64> = membership.voter_ids().collect();
            if membership.get_node(&replica).is_none() {
                return Ok(());
            }
            if voters == BTreeSet::from([replica]) {
                return Err(RaftGroupError::NotDone("the last voter cannot be removed".to_owned()));
            }
            if replica == leader.id {
                return Err(RaftGroupError::NotLeader { leader: leader.resign().await });
            }
            let removed = BTreeSet::from([replica]);
            let change = match voters.contains(&replica) {
                true => ChangeMembers::RemoveVoters(removed),
                false => ChangeMembers::RemoveNodes(removed),
            };
            leader.change_membership(change, false).await?;
            self.wait_until_published(store, |voter| voter.is_none()).await;
            Ok(())
        };
        timeout(wait, change).await.unwrap_or_else(|_| Err(timed_out(wait)))
    }

    /// Another task publishes the state of the group, so it can lack a change that is committed. `is_done` gets
    /// whether the store votes, or `None` if it is no member.
    async fn wait_until_published(&self, store: StoreId, is_done: fn(Option<bool>) -> bool) {
        let mut state = self.watch();
        let is_published = |state: &RaftGroupState| {
            is_done(state.members.iter().find(|it| it.member.store == store).map(|it| it.voter))
        };
        // Another leader may have made a further change.
        let _ = timeout(PUBLISH_TIMEOUT, state.wait_for(is_published)).await;
    }

    /// Lets another replica lead, if this one does. It leads on if no other one is elected soon.
    pub async fn resign(&self) {
        if let Ok(leader) = self.leader() {
            leader.resign().await;
        }
    }
}

fn timed_out(wait: Duration) -> RaftGroupError {
    RaftGroupError::Unknown(format!("the change took over {wait:?}"))
}

fn lock_membership(
    replica: &ActiveReplica,
) -> Result<tokio::sync::MutexGuard<'_, ()>, RaftGroupError> {
    let busy = || RaftGroupError::NotDone("another change of members is under way".to_owned());
    replica.membership_lock.try_lock().map_err(|_| busy())
}

impl ActiveReplica {
    fn membership(&self) -> Membership {
        self.raft.metrics().borrow_watched().membership_config.membership().clone()
    }

    fn member(&self, replica: u64) -> Option<RaftMember> {
        self.membership().get_node(&replica).cloned()
    }

    async fn change_membership(
        &self,
        change: ChangeMembers<u64, RaftMember>,
        retain: bool,
    ) -> Result<(), RaftGroupError> {
        wait_for_first_commit(&self.raft, self.network.timing).await;
        self.raft.change_membership(change, retain).await.map(drop).map_err(membership_error)
    }

    /// Completes a change of the voters that an earlier leader began.
    pub(crate) async fn complete_membership_change(&self) -> Result<(), RaftGroupError> {
        let _lock = lock_membership(self)?;
        self.change_membership(ChangeMembers::AddVoterIds(BTreeSet::new()), false).await
    }

    async fn wait_until_caught_up(&self, replica: u64) -> Result<(), RaftGroupError> {
        if replica == self.id {
            return Ok(());
        }
        // A group of one with a new voter that does not answer could commit nothing more.
        let is_reachable = || {
            let signals = self.signals();
            let silence = signals.now().since(signals.last_response(replica));
            silence < self.network.timing.election_timeout
        };
        let has_caught_up = |metrics: &RaftMetrics| {
            let replication = metrics.replication.as_ref();
            let matched = replication.and_then(|all| all.get(&replica).copied().flatten());
            let end = metrics.last_log_index.unwrap_or(0);
            matched.is_some() && matched.next_index() + CAUGHT_UP_ENTRIES > end && is_reachable()
        };
        let mut changes = self.raft.metrics();
        let metrics = changes.wait_until(|metrics| {
            has_caught_up(metrics) || metrics.current_leader != Some(self.id)
        });
        match metrics.await.map(|metrics| metrics.current_leader == Some(self.id)) {
            Ok(true) => Ok(()),
            _ => Err(RaftGroupError::NotLeader { leader: None }),
        }
    }

    /// Gives up the leadership. Returns the next leader, or None if this replica leads on.
    async fn resign(&self) -> Option<RaftMember> {
        self.signals().set_inactive(Some(InactiveReason::Resigned));
        self.announce_resignation().await;
        let mut changes = self.raft.metrics();
        let has_other_leader =
            |metrics: &RaftMetrics| metrics.current_leader.is_some_and(|leader| leader != self.id);
        let wait = self.network.timing.election_timeout * 5;
        let leader = match timeout(wait, changes.wait_until(has_other_leader)).await {
            Ok(Ok(metrics)) => metrics.current_leader,
            _ => None,
        };
        self.signals().set_inactive(None);
        self.member(leader?)
    }

    /// Tells the other replicas that they can elect another leader at once.
    pub(crate) async fn announce_resignation(&self) {
        let (vote, membership) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.vote, metrics.membership_config.membership().clone())
        };
        let wait = self.network.timing.heartbeat_interval;
        let others = membership.nodes().filter(|(replica, _)| **replica != self.id);
        let calls = others.map(|(replica, member)| {
            let client = self.network.client(*replica, member);
            async move { client.call(RaftRequestBody::Resigned(vote), wait).await }
        });
        futures::future::join_all(calls).await;
    }
}
