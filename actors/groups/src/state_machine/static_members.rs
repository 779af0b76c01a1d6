//! Static members. A client that joins with the `group.instance.id` of a present member replaces
//! it. The previous client is fenced. A stable group does not rebalance.

use super::context::{AfterWrite, CoordinatorContext, not_written};
use super::group::Group;
use super::input::{CallerId, GroupResponse};
use super::timers::Timer;
use crate::protocol::{GroupError, GroupState, JoinGroup, JoinGroupResult};

/// A static member that has joined a stable group again.
#[derive(Debug)]
pub(super) struct StaticRejoin {
    pub(super) member: String,
    pub(super) caller: CallerId,
    /// The previous leader. It is returned to a client that cannot skip the assignment, so that the
    /// client does not act as the leader.
    pub(super) previous_leader: String,
    pub(super) supports_skipping_assignment: bool,
}

impl Group {
    pub(super) fn replace_static_member(
        &mut self,
        context: &mut CoordinatorContext,
        caller: CallerId,
        old: &str,
        new: String,
        join: JoinGroup,
    ) {
        let previous_leader = self.leader.clone().unwrap_or_default();
        let supports_skipping_assignment = join.supports_skipping_assignment;
        self.change_member_id(context, old, &new, join);
        self.wait_for_rebalance(context, caller, &new);
        match self.state {
            GroupState::Stable if self.elect_protocol() == self.protocol => {
                let rejoin = StaticRejoin {
                    member: new,
                    caller,
                    previous_leader,
                    supports_skipping_assignment,
                };
                let group = self.name.clone();
                let then = AfterWrite::CompleteStaticRejoin { group, rejoin };
                context.write(vec![self.record(true)], then);
            }
            // In `CompletingRebalance` the leader may know the old id, and must learn the new one.
            GroupState::Stable | GroupState::CompletingRebalance => self.prepare_rebalance(context),
            GroupState::PreparingRebalance
            | GroupState::Empty
            | GroupState::Reconciling
            | GroupState::Dead => {}
        }
    }

    /// Changes the id of a member. Callers that wait under the old id get an error.
    fn change_member_id(
        &mut self,
        context: &mut CoordinatorContext,
        old: &str,
        new: &str,
        join: JoinGroup,
    ) {
        let mut member = self.members.remove(old).expect("every instance has a member");
        for caller in member.take_callers() {
            context.respond_error(caller, GroupError::FencedInstance);
        }
        context.timers.cancel(&Timer::Session(self.name.clone(), old.to_owned()));
        if let Some(instance) = join.instance.clone() {
            self.instances.insert(instance, new.to_owned());
        }
        if self.is_leader(old) {
            self.leader = Some(new.to_owned());
        }
        member.update(join);
        self.members.insert(new.to_owned(), member);
        self.start_session(context, new);
    }

    /// Answers a static member when its new id is durable. If a rebalance has started meanwhile, the
    /// member waits for its end instead.
    pub(super) fn complete_static_rejoin(
        &mut self,
        context: &mut CoordinatorContext,
        rejoin: StaticRejoin,
        stored: bool,
    ) {
        let StaticRejoin { member: id, caller, previous_leader, supports_skipping_assignment } =
            rejoin;
        let is_stable = self.state == GroupState::Stable;
        let Some(member) = self.members.get_mut(&id) else { return };
        if !is_stable || member.join_caller != Some(caller) {
            return;
        }
        member.join_caller = None;
        self.start_session(context, &id);
        if !stored {
            return context.respond_error(caller, not_written());
        }
        let result = self.join_result(&id);
        let result = match supports_skipping_assignment {
            true => JoinGroupResult { skip_assignment: self.is_leader(&id), ..result },
            false => JoinGroupResult { members: Vec::new(), leader: previous_leader, ..result },
        };
        context.respond(caller, Ok(GroupResponse::Joined(result)));
    }
}
