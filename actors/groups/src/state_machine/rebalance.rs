//! Rebalances: how they start, how long they wait for members, and how a new generation starts.

use super::context::{AfterWrite, CoordinatorContext, not_written};
use super::group::{AwaitedWrite, Group, InitialDelay};
use super::input::{GroupResponse, WriteId};
use super::member::GroupMemberState;
use super::timers::Timer;
use crate::mutation::GroupMutation;
use crate::protocol::{GroupError, GroupState};
use bytes::Bytes;

impl Group {
    /// Starts a rebalance, unless one is in progress.
    pub(super) fn prepare_rebalance(&mut self, context: &mut CoordinatorContext) {
        if self.state == GroupState::PreparingRebalance {
            return;
        }
        self.answer_sync_callers(context, |_, _| Err(GroupError::RebalanceInProgress));
        let was_empty = self.state == GroupState::Empty;
        context.timers.cancel(&Timer::Sync(self.name.clone()));
        (self.awaited_write, self.initial_delay) = (None, None);
        self.set_state(context, GroupState::PreparingRebalance);
        let delay = context.settings.initial_rebalance_delay;
        let timeout = self.rebalance_timeout(context);
        if was_empty && !delay.is_zero() {
            let remaining = timeout.saturating_sub(delay);
            self.initial_delay = Some(InitialDelay { remaining, has_new_members: false });
            context.set_timer(Timer::Rebalance(self.name.clone()), delay);
        } else {
            context.set_timer(Timer::Rebalance(self.name.clone()), timeout);
        }
    }

    /// Ends the rebalance if all members have joined.
    pub(super) fn try_complete_rebalance(&mut self, context: &mut CoordinatorContext) {
        if self.state == GroupState::PreparingRebalance
            && self.initial_delay.is_none()
            && self.pending_members.is_empty()
            && self.members.values().all(|member| member.join_caller.is_some())
        {
            self.complete_rebalance(context);
        }
    }

    /// Ends the rebalance after its timeout, or extends the initial delay.
    pub(super) fn rebalance_timed_out(&mut self, context: &mut CoordinatorContext) {
        if self.state != GroupState::PreparingRebalance {
            return;
        }
        if let Some(initial) = &mut self.initial_delay
            && initial.has_new_members
            && !initial.remaining.is_zero()
        {
            let delay = context.settings.initial_rebalance_delay.min(initial.remaining);
            initial.remaining -= delay;
            initial.has_new_members = false;
            return context.set_timer(Timer::Rebalance(self.name.clone()), delay);
        }
        if context.has(GroupMutation::RebalanceNeverEnds) {
            self.initial_delay = None;
            return self.try_complete_rebalance(context);
        }
        self.complete_rebalance(context);
    }

    /// Removes dynamic members that have not joined, and starts the next generation. A static
    /// member stays until its session expires.
    fn complete_rebalance(&mut self, context: &mut CoordinatorContext) {
        self.initial_delay = None;
        self.remove_members(context, |m| m.join_caller.is_none() && !m.is_static());
        if !self.elect_joined_leader() && !self.members.is_empty() {
            // Only static members are left, and none of them has joined. Wait again.
            let timeout = self.rebalance_timeout(context);
            return context.set_timer(Timer::Rebalance(self.name.clone()), timeout);
        }
        context.timers.cancel(&Timer::Rebalance(self.name.clone()));
        self.generation += 1;
        match self.members.is_empty() {
            true => self.become_empty(context),
            false => self.start_generation(context),
        }
    }

    fn become_empty(&mut self, context: &mut CoordinatorContext) {
        self.protocol.clear();
        self.leader = None;
        self.set_state(context, GroupState::Empty);
        context.write(vec![self.record(false)], AfterWrite::Nothing);
    }

    fn start_generation(&mut self, context: &mut CoordinatorContext) {
        self.protocol = self.elect_protocol();
        self.set_state(context, GroupState::CompletingRebalance);
        for member in self.members.values_mut() {
            member.has_synced = false;
            if !context.has(GroupMutation::StaleAssignmentKept) {
                member.assignment = Bytes::new();
            }
        }
        if context.has(GroupMutation::GenerationNotStored) {
            return self.announce_generation(context, true);
        }
        let then = AfterWrite::AnnounceGeneration { group: self.name.clone() };
        let write = context.write(vec![self.record(false)], then);
        self.awaited_write = Some(AwaitedWrite::Generation(write));
    }

    pub(super) fn is_generation_durable(&self) -> bool {
        !matches!(self.awaited_write, Some(AwaitedWrite::Generation(_)))
    }

    /// The record of a generation is durable or refused.
    pub(super) fn generation_written(
        &mut self,
        context: &mut CoordinatorContext,
        write: WriteId,
        stored: bool,
    ) {
        if self.awaited_write == Some(AwaitedWrite::Generation(write)) {
            self.awaited_write = None;
            self.announce_generation(context, stored);
        }
    }

    fn announce_generation(&mut self, context: &mut CoordinatorContext, stored: bool) {
        let ids: Vec<String> = self.members.keys().cloned().collect();
        for id in &ids {
            let member = self.members.get_mut(id).expect("just listed");
            let Some(caller) = member.join_caller.take() else { continue };
            if stored {
                self.start_session(context, id);
                context.respond(caller, Ok(GroupResponse::Joined(self.join_result(id))));
            } else {
                context.respond_error(caller, not_written());
            }
        }
        if stored {
            let timeout = self.rebalance_timeout(context);
            return context.set_timer(Timer::Sync(self.name.clone()), timeout);
        }
        // A client that got an error before it knew its id will join as a new member.
        self.remove_members(context, |member| !member.knows_id && !member.is_static());
        self.prepare_rebalance(context);
        self.try_complete_rebalance(context);
    }

    fn remove_members(
        &mut self,
        context: &mut CoordinatorContext,
        is_removed: impl Fn(&GroupMemberState) -> bool,
    ) {
        let removed = self.members.iter().filter(|(_, member)| is_removed(member));
        let removed: Vec<String> = removed.map(|(id, _)| id.clone()).collect();
        for id in removed {
            self.remove_member(context, &id);
        }
    }

    /// Makes sure that the leader has joined this rebalance. Returns false if no member has.
    fn elect_joined_leader(&mut self) -> bool {
        let has_joined =
            |id: &String| self.members.get(id).is_some_and(|m| m.join_caller.is_some());
        if self.leader.as_ref().is_some_and(has_joined) {
            return true;
        }
        let joined = self.members.iter().find(|(_, member)| member.join_caller.is_some());
        let Some((id, _)) = joined else { return false };
        self.leader = Some(id.clone());
        true
    }

    /// Rebalances after members were removed.
    pub(super) fn rebalance_without_removed(&mut self, context: &mut CoordinatorContext) {
        if matches!(self.state, GroupState::Stable | GroupState::CompletingRebalance) {
            self.prepare_rebalance(context);
        }
        self.try_complete_rebalance(context);
    }

    /// Removes the members that have not sent SyncGroup in time.
    pub(super) fn sync_timed_out(&mut self, context: &mut CoordinatorContext) {
        let is_expected =
            matches!(self.state, GroupState::Stable | GroupState::CompletingRebalance);
        if !is_expected || self.members.values().all(|member| member.has_synced) {
            return;
        }
        self.remove_members(context, |member| !member.has_synced);
        self.rebalance_without_removed(context);
    }
}
