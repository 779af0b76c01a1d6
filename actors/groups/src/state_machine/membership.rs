//! JoinGroup, Heartbeat and LeaveGroup: members join, stay and leave.

use super::GroupCoordinator;
use super::context::CoordinatorContext;
use super::group::Group;
use super::input::{CallerId, GroupResponse};
use super::member::{GroupMemberState, protocol_bytes};
use super::timers::Timer;
use crate::coordinator_slot::overloaded;
use crate::protocol::{
    GroupError, GroupHeartbeat, GroupState, JoinGroup, JoinGroupResult, LeaveGroup, LeavingMember,
};
use std::time::Duration;

/// The most bytes of the `client.id` in a member id.
const CLIENT_ID_BYTES_MAX: usize = 200;

impl GroupCoordinator {
    pub(super) fn join(&mut self, caller: CallerId, join: JoinGroup) {
        if let Err(error) = self.check_join(&join) {
            return self.context.respond_error(caller, error);
        }
        let since = self.context.now.wall.latest;
        let new_group = || Group::new(&join.group, since);
        let group = self.groups.entry(join.group.clone()).or_insert_with(new_group);
        group.convert_to_classic_if_empty();
        if group.consumers.is_none() {
            group.join(&mut self.context, caller, join);
        } else if let Err(error) = self.join_consumer_group(caller, join) {
            self.context.respond_error(caller, error);
        }
    }

    /// The checks that must come before a group is created.
    fn check_join(&self, join: &JoinGroup) -> Result<(), GroupError> {
        let settings = &self.context.settings;
        let timeouts = settings.session_timeout_min..=settings.session_timeout_max;
        if !timeouts.contains(&join.session_timeout) {
            return Err(GroupError::InvalidSessionTimeout);
        }
        // `join_consumer_group` has its own limits.
        let has_consumers =
            self.consumer_group(&join.group).is_some_and(|it| it.member_count() > 0);
        if !has_consumers && !self.has_room(join) {
            return Err(overloaded());
        }
        if self.groups.contains_key(&join.group) {
            return Ok(());
        }
        if !join.member.is_empty() {
            return Err(GroupError::UnknownMember);
        }
        if join.protocol_type.is_empty() || join.protocols.is_empty() {
            return Err(GroupError::InconsistentProtocol);
        }
        if self.groups.len() >= settings.limits.groups_max {
            return Err(overloaded());
        }
        Ok(())
    }

    /// True if there is room for the member's metadata, both in the stored state and in memory. A
    /// member whose metadata does not grow always has room.
    fn has_room(&self, join: &JoinGroup) -> bool {
        let group = self.groups.get(&join.group);
        let member = group.and_then(|group| group.members.get(&join.member));
        let present = member.map_or(0, |member| protocol_bytes(&member.protocols));
        let new = protocol_bytes(&join.protocols);
        let bytes_max = self.context.settings.limits.state_bytes_max;
        let grows = join.member.is_empty() || new > present;
        let total = self.context.protocol_bytes.get() - present + new;
        !grows || self.stored.bytes() < bytes_max && total <= bytes_max
    }

    pub(super) fn heartbeat(&mut self, heartbeat: &GroupHeartbeat) -> Result<(), GroupError> {
        let result = self.change_consumer_group(&heartbeat.group, |group, context| {
            group.classic_heartbeat(context, heartbeat)
        });
        result.unwrap_or_else(|| {
            let group = self.groups.get_mut(&heartbeat.group).ok_or(GroupError::UnknownMember)?;
            group.heartbeat(&self.context, heartbeat)
        })
    }

    pub(super) fn leave(&mut self, caller: CallerId, leave: LeaveGroup) {
        let left = self.change_consumer_group(&leave.group, |group, context| {
            group.classic_leave(context, caller, &leave.members);
        });
        if left.is_some() {
            return;
        }
        let results = match self.groups.get_mut(&leave.group) {
            Some(group) => group.leave(&mut self.context, &leave.members),
            None => leave.members.iter().map(|_| Err(GroupError::UnknownMember)).collect(),
        };
        self.context.respond(caller, Ok(GroupResponse::Results(results)));
    }
}

impl Group {
    fn join(&mut self, context: &mut CoordinatorContext, caller: CallerId, join: JoinGroup) {
        if let Err(error) = self.check_join(context, &join) {
            return context.respond_error(caller, error);
        }
        if join.member.is_empty() {
            self.join_new(context, caller, join);
        } else if self.remove_pending_member(context, &join.member) {
            let id = join.member.clone();
            self.add_member(context, caller, id, join, true);
        } else {
            self.join_again(context, caller, join);
        }
        self.try_complete_rebalance(context);
    }

    fn check_join(
        &mut self,
        context: &mut CoordinatorContext,
        join: &JoinGroup,
    ) -> Result<(), GroupError> {
        let is_empty = self.members.is_empty();
        if join.protocols.is_empty()
            || join.protocol_type.is_empty()
            || (!is_empty && join.protocol_type != self.protocol_type)
            || !self.supports_any(&join.protocols)
        {
            return Err(GroupError::InconsistentProtocol);
        }
        let limits = &context.settings.limits;
        let bytes = protocol_bytes(&join.protocols);
        let others = self.members.iter().filter(|(id, _)| **id != join.member);
        let other_bytes: usize = others.map(|(_, member)| protocol_bytes(&member.protocols)).sum();
        // A new member takes a place, unless it has one as a pending or static member.
        let is_pending = self.pending_members.contains(&join.member);
        let taken = self.members.len() + self.pending_members.len() - usize::from(is_pending);
        let is_new =
            !self.members.contains_key(&join.member) && self.replaced_member(join).is_none();
        if bytes > limits.member_bytes_max
            || other_bytes + bytes > limits.group_bytes_max
            || (is_new && taken >= limits.members_max)
        {
            self.remove_pending_member(context, &join.member);
            return Err(GroupError::Full);
        }
        Ok(())
    }

    /// The member whose instance id a new static member takes over.
    fn replaced_member(&self, join: &JoinGroup) -> Option<&String> {
        let instance = join.instance.as_ref().filter(|_| join.member.is_empty())?;
        self.instances.get(instance)
    }

    fn join_new(&mut self, context: &mut CoordinatorContext, caller: CallerId, join: JoinGroup) {
        let id = new_member_id(context, &join);
        if let Some(replaced) = self.replaced_member(&join).cloned() {
            self.replace_static_member(context, caller, &replaced, id, join);
        } else if join.instance.is_none() && join.requires_known_member {
            self.add_pending_member(context, &id, join.session_timeout);
            context.respond_error(caller, GroupError::MemberIdRequired(id));
        } else {
            self.add_member(context, caller, id, join, false);
        }
    }

    fn join_again(&mut self, context: &mut CoordinatorContext, caller: CallerId, join: JoinGroup) {
        let is_leader = self.is_leader(&join.member);
        let (state, now) = (self.state, context.now.monotonic);
        let member = match self.check_member(&join.member, join.instance.as_deref()) {
            Ok(member) => member,
            Err(error) => return context.respond_error(caller, error),
        };
        member.extend_session(now);
        let is_unchanged = *member.protocols == *join.protocols;
        match state {
            // The client has probably not received the response to its last JoinGroup.
            GroupState::CompletingRebalance if is_unchanged => {
                self.repeat_join_result(context, caller, &join.member);
            }
            GroupState::Stable if is_unchanged && !is_leader => {
                self.repeat_join_result(context, caller, &join.member);
            }
            GroupState::Empty | GroupState::Reconciling | GroupState::Dead => {
                context.respond_error(caller, GroupError::UnknownMember);
            }
            GroupState::PreparingRebalance
            | GroupState::CompletingRebalance
            | GroupState::Stable => {
                let id = join.member.clone();
                member.update(join);
                self.wait_for_rebalance(context, caller, &id);
                self.prepare_rebalance(context);
            }
        }
    }

    /// Answers with the present generation, when it is durable.
    fn repeat_join_result(&mut self, context: &mut CoordinatorContext, caller: CallerId, id: &str) {
        if self.is_generation_durable() {
            let result = self.join_result(id);
            context.respond(caller, Ok(GroupResponse::Joined(result)));
        } else {
            self.wait_for_rebalance(context, caller, id);
        }
    }

    fn add_member(
        &mut self,
        context: &mut CoordinatorContext,
        caller: CallerId,
        id: String,
        join: JoinGroup,
        knows_id: bool,
    ) {
        if self.members.is_empty() {
            self.protocol_type = join.protocol_type.clone();
        }
        if let Some(instance) = &join.instance {
            self.instances.insert(instance.clone(), id.clone());
        }
        if let Some(delay) = &mut self.initial_delay {
            delay.has_new_members = true;
        }
        self.leader.get_or_insert_with(|| id.clone());
        let timeout = context.settings.new_member_timeout;
        let mut member = GroupMemberState::new(join, knows_id, &context.protocol_bytes);
        member.session_expires = context.now.monotonic + timeout;
        context.set_timer(Timer::Session(self.name.clone(), id.clone()), timeout);
        self.members.insert(id.clone(), member);
        self.wait_for_rebalance(context, caller, &id);
        self.prepare_rebalance(context);
    }

    /// Lets a member wait for the end of the rebalance. An earlier request of the member that still
    /// waits gets an error, because its client has given it up.
    pub(super) fn wait_for_rebalance(
        &mut self,
        context: &mut CoordinatorContext,
        caller: CallerId,
        id: &str,
    ) {
        let member = self.members.get_mut(id).expect("the member was found or added before");
        if let Some(earlier) = member.join_caller.replace(caller) {
            context.respond_error(earlier, GroupError::RebalanceInProgress);
        }
    }

    /// The JoinGroup result of a member for the present generation.
    pub(super) fn join_result(&self, id: &str) -> JoinGroupResult {
        let members = || self.members.iter().map(|(id, m)| m.joined(id, &self.protocol));
        JoinGroupResult {
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            member: id.to_owned(),
            members: if self.is_leader(id) { members().collect() } else { Vec::new() },
            skip_assignment: false,
        }
    }

    pub(super) fn add_pending_member(
        &mut self,
        context: &mut CoordinatorContext,
        id: &str,
        timeout: Duration,
    ) {
        self.pending_members.insert(id.to_owned());
        context.set_timer(Timer::PendingMember(self.name.clone(), id.to_owned()), timeout);
    }

    pub(super) fn remove_pending_member(
        &mut self,
        context: &mut CoordinatorContext,
        id: &str,
    ) -> bool {
        context.timers.cancel(&Timer::PendingMember(self.name.clone(), id.to_owned()));
        self.pending_members.remove(id)
    }

    /// Starts the session of a member that knows its id.
    pub(super) fn start_session(&mut self, context: &mut CoordinatorContext, id: &str) {
        let Some(member) = self.members.get_mut(id) else { return };
        let timeout = member.session_timeout;
        member.knows_id = true;
        member.session_expires = context.now.monotonic + timeout;
        context.set_timer(Timer::Session(self.name.clone(), id.to_owned()), timeout);
    }

    fn leave(
        &mut self,
        context: &mut CoordinatorContext,
        leaving: &[LeavingMember],
    ) -> Vec<Result<(), GroupError>> {
        let results: Vec<_> = leaving.iter().map(|m| self.leave_one(context, m)).collect();
        if results.iter().any(Result::is_ok) {
            self.rebalance_without_removed(context);
        }
        results
    }

    fn leave_one(
        &mut self,
        context: &mut CoordinatorContext,
        LeavingMember { member, instance }: &LeavingMember,
    ) -> Result<(), GroupError> {
        if instance.is_none() && self.remove_pending_member(context, member) {
            return Ok(());
        }
        let id = match instance {
            // Tools remove a static member by its instance id alone.
            Some(instance) if member.is_empty() => {
                self.instances.get(instance).cloned().ok_or(GroupError::UnknownMember)?
            }
            instance => {
                self.check_member(member, instance.as_deref())?;
                member.clone()
            }
        };
        self.remove_member(context, &id);
        Ok(())
    }
}

/// A new member id: the instance id or the `client.id`, and a random number.
pub(super) fn new_member_id(context: &CoordinatorContext, join: &JoinGroup) -> String {
    let name = join.instance.as_ref().unwrap_or(&join.client_id);
    let end = name.floor_char_boundary(CLIENT_ID_BYTES_MAX);
    format!("{}-{:032x}", &name[..end], context.entropy.next_u128())
}
