//! The state of a running group.

use super::consumer::ConsumerGroup;
use super::context::CoordinatorContext;
use super::input::{CallerId, GroupResponse, WriteId};
use super::member::GroupMemberState;
use super::timers::Timer;
use crate::mutation::GroupMutation;
use crate::protocol::{GroupError, GroupHeartbeat, GroupState};
use crate::record::{GroupRecord, StoredGeneration};
use bytes::Bytes;
use pyralog_env::WallMillis;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Debug)]
pub(super) struct Group {
    pub(super) name: String,
    pub(super) state: GroupState,
    pub(super) generation: i32,
    /// The protocol type. Empty if the group never had members.
    pub(super) protocol_type: String,
    /// The assignor. Empty if there are no members.
    pub(super) protocol: String,
    pub(super) leader: Option<String>,
    pub(super) members: BTreeMap<String, GroupMemberState>,
    /// The member ids of static members by their instance ids.
    pub(super) instances: BTreeMap<String, String>,
    /// Ids of new members that have not joined with them yet.
    pub(super) pending_members: BTreeSet<String>,
    /// The time of the last state change.
    pub(super) since: WallMillis,
    /// Set during the first rebalance of an empty group.
    pub(super) initial_delay: Option<InitialDelay>,
    pub(super) awaited_write: Option<AwaitedWrite>,
    /// Set if the group has the type `consumer`. Then `members` is empty, and `state` is `Empty` or
    /// `Stable`.
    pub(super) consumers: Option<Box<ConsumerGroup>>,
}

/// The first rebalance of an empty group waits a short time for further members.
#[derive(Debug)]
pub(super) struct InitialDelay {
    /// How much longer the group may wait.
    pub(super) remaining: Duration,
    /// A member has joined since the wait began.
    pub(super) has_new_members: bool,
}

/// The write that a group in `CompletingRebalance` waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AwaitedWrite {
    Generation(WriteId),
    Assignment(WriteId),
}

impl Group {
    pub(super) fn new(name: &str, since: WallMillis) -> Group {
        Group {
            name: name.to_owned(),
            state: GroupState::Empty,
            generation: 0,
            protocol_type: String::new(),
            protocol: String::new(),
            leader: None,
            members: BTreeMap::new(),
            instances: BTreeMap::new(),
            pending_members: BTreeSet::new(),
            since,
            initial_delay: None,
            awaited_write: None,
            consumers: None,
        }
    }

    pub(super) fn member_count(&self) -> usize {
        self.consumers.as_ref().map_or(self.members.len(), |group| group.member_count())
    }

    pub(super) fn is_leader(&self, member: &str) -> bool {
        self.leader.as_deref() == Some(member)
    }

    /// True if the group has no members, and no new member is expected.
    pub(super) fn is_idle(&self) -> bool {
        self.state == GroupState::Empty && self.pending_members.is_empty()
    }

    pub(super) fn set_state(&mut self, context: &CoordinatorContext, state: GroupState) {
        self.state = state;
        self.since = context.now.wall.latest;
    }

    /// Finds the member that a request names.
    pub(super) fn check_member(
        &mut self,
        member: &str,
        instance: Option<&str>,
    ) -> Result<&mut GroupMemberState, GroupError> {
        if let Some(instance) = instance {
            let owner = self.instances.get(instance).ok_or(GroupError::UnknownMember)?;
            if owner != member {
                return Err(GroupError::FencedInstance);
            }
        }
        self.members.get_mut(member).ok_or(GroupError::UnknownMember)
    }

    pub(super) fn heartbeat(
        &mut self,
        context: &CoordinatorContext,
        heartbeat: &GroupHeartbeat,
    ) -> Result<(), GroupError> {
        let (state, generation) = (self.state, self.generation);
        let member = self.check_member(&heartbeat.member, heartbeat.instance.as_deref())?;
        if heartbeat.generation != generation {
            return Err(GroupError::IllegalGeneration);
        }
        member.extend_session(context.now.monotonic);
        match state {
            GroupState::Stable | GroupState::CompletingRebalance => Ok(()),
            GroupState::PreparingRebalance => Err(GroupError::RebalanceInProgress),
            GroupState::Empty | GroupState::Reconciling | GroupState::Dead => {
                Err(GroupError::UnknownMember)
            }
        }
    }

    /// The longest rebalance timeout of all members.
    pub(super) fn rebalance_timeout(&self, context: &CoordinatorContext) -> Duration {
        let has_no_minimum = context.has(GroupMutation::ZeroRebalanceTimeout)
            || context.has(GroupMutation::TickTakesNewTimers);
        let timeout = |member: &GroupMemberState| match has_no_minimum {
            true => member.rebalance_timeout,
            false => member.effective_rebalance_timeout(),
        };
        self.members.values().map(timeout).max().unwrap_or_default()
    }

    /// True if all members support one of `protocols`.
    pub(super) fn supports_any(&self, protocols: &[(String, Bytes)]) -> bool {
        protocols.iter().any(|(name, _)| self.is_supported_by_all(name))
    }

    fn is_supported_by_all(&self, protocol: &str) -> bool {
        self.members.values().all(|member| member.supports(protocol))
    }

    /// Elects the assignor. Each member votes for its first one that all members support. The order
    /// of the leader decides a tie.
    pub(super) fn elect_protocol(&self) -> String {
        let leader = self.leader.as_ref().and_then(|leader| self.members.get(leader));
        let Some(leader) = leader else { return String::new() };
        let protocols = leader.protocols.iter().map(|(name, _)| name.as_str());
        let candidates: Vec<&str> =
            protocols.filter(|name| self.is_supported_by_all(name)).collect();
        let vote = |member: &GroupMemberState| {
            let is_candidate = |(name, _): &&(String, Bytes)| candidates.contains(&name.as_str());
            member.protocols.iter().find(is_candidate).map(|(name, _)| name.clone())
        };
        let votes: Vec<String> = self.members.values().filter_map(vote).collect();
        let count = |name: &str| votes.iter().filter(|vote| *vote == name).count();
        // Reversed, because `max_by_key` returns the last of several maxima.
        let elected = candidates.iter().rev().max_by_key(|name| count(name));
        elected.map(|name| (*name).to_owned()).unwrap_or_default()
    }

    /// Removes a member. Its waiting callers get an error.
    pub(super) fn remove_member(
        &mut self,
        context: &mut CoordinatorContext,
        id: &str,
    ) -> Option<GroupMemberState> {
        let mut member = self.members.remove(id)?;
        context.timers.cancel(&Timer::Session(self.name.clone(), id.to_owned()));
        for caller in member.take_callers() {
            context.respond_error(caller, GroupError::UnknownMember);
        }
        if let Some(instance) = &member.instance
            && self.instances.get(instance).is_some_and(|owner| owner == id)
        {
            self.instances.remove(instance);
        }
        if self.is_leader(id) {
            self.leader = self.members.keys().next().cloned();
        }
        Some(member)
    }

    /// Answers all members that wait for an assignment.
    pub(super) fn answer_sync_callers(
        &mut self,
        context: &mut CoordinatorContext,
        response: impl Fn(&Group, &str) -> Result<GroupResponse, GroupError>,
    ) {
        let now = context.now.monotonic;
        let mut callers: Vec<(CallerId, String)> = Vec::new();
        for (id, member) in &mut self.members {
            if let Some(caller) = member.sync_caller.take() {
                member.extend_session(now);
                callers.push((caller, id.clone()));
            }
        }
        for (caller, id) in callers {
            context.respond(caller, response(self, &id));
        }
    }

    /// The record of the present generation. `assigned` is true if the members have assignments.
    pub(super) fn record(&self, assigned: bool) -> GroupRecord {
        GroupRecord::Group {
            group: self.name.clone(),
            value: Some(self.stored_generation(assigned)),
        }
    }

    pub(super) fn stored_generation(&self, assigned: bool) -> StoredGeneration {
        StoredGeneration {
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            since_ms: self.since.0,
            assigned,
            members: self.members.iter().map(|(id, member)| member.to_stored(id)).collect(),
        }
    }
}
