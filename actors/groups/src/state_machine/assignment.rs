//! SyncGroup: the leader sends the assignments, and the other members wait for them.

use super::GroupCoordinator;
use super::context::{AfterWrite, CoordinatorContext, not_written};
use super::group::{AwaitedWrite, Group};
use super::input::{CallerId, GroupResponse, WriteId};
use crate::mutation::GroupMutation;
use crate::protocol::{GroupError, GroupState, SyncGroup, SyncGroupResult};
use crate::record::{ByteString, GroupRecord};
use bytes::Bytes;
use std::collections::BTreeMap;

impl GroupCoordinator {
    pub(super) fn sync(&mut self, caller: CallerId, sync: SyncGroup) {
        match self.groups.get_mut(&sync.group) {
            Some(group) if group.consumers.is_none() => group.sync(&mut self.context, caller, sync),
            Some(_) => {
                self.change_consumer_group(&sync.group, |group, context| {
                    group.classic_sync(context, caller, &sync);
                });
            }
            None => self.context.respond_error(caller, GroupError::UnknownMember),
        }
    }
}

impl Group {
    fn sync(&mut self, context: &mut CoordinatorContext, caller: CallerId, sync: SyncGroup) {
        if let Err(error) = self.check_sync(&sync) {
            return context.respond_error(caller, error);
        }
        match self.state {
            GroupState::Empty | GroupState::Reconciling | GroupState::Dead => {
                context.respond_error(caller, GroupError::UnknownMember);
            }
            GroupState::PreparingRebalance => {
                context.respond_error(caller, GroupError::RebalanceInProgress);
            }
            GroupState::CompletingRebalance if !self.is_generation_durable() => {
                context.respond_error(caller, GroupError::RebalanceInProgress);
            }
            GroupState::CompletingRebalance => self.sync_generation(context, caller, sync),
            GroupState::Stable => {
                let member = self.members.get_mut(&sync.member).expect("check_sync found it");
                member.has_synced = true;
                member.extend_session(context.now.monotonic);
                let result = self.sync_result(&sync.member);
                context.respond(caller, Ok(GroupResponse::Synced(result)));
            }
        }
    }

    fn check_sync(&mut self, sync: &SyncGroup) -> Result<(), GroupError> {
        self.check_member(&sync.member, sync.instance.as_deref())?;
        if sync.generation != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        let differs = |expected: &Option<String>, actual: &str| {
            expected.as_ref().is_some_and(|e| e != actual)
        };
        if differs(&sync.protocol_type, &self.protocol_type)
            || differs(&sync.protocol, &self.protocol)
        {
            return Err(GroupError::InconsistentProtocol);
        }
        Ok(())
    }

    /// Registers a member of a generation without assignments as waiting. The first request of the
    /// leader writes the assignments.
    fn sync_generation(
        &mut self,
        context: &mut CoordinatorContext,
        caller: CallerId,
        sync: SyncGroup,
    ) {
        let bytes: usize = sync.assignments.iter().map(|(_, assignment)| assignment.len()).sum();
        let is_leader = self.is_leader(&sync.member);
        if is_leader && bytes > context.settings.limits.group_bytes_max {
            return context.respond_error(caller, GroupError::Full);
        }
        let member = self.members.get_mut(&sync.member).expect("check_sync found it");
        member.has_synced = true;
        if let Some(earlier) = member.sync_caller.replace(caller) {
            context.respond_error(earlier, GroupError::RebalanceInProgress);
        }
        if is_leader && self.awaited_write.is_none() {
            let assignments: BTreeMap<String, Bytes> = sync.assignments.into_iter().collect();
            let record = self.record_with_assignments(context, &assignments);
            let then = AfterWrite::AnnounceAssignment { group: self.name.clone(), assignments };
            let write = context.write(vec![record], then);
            self.awaited_write = Some(AwaitedWrite::Assignment(write));
        }
    }

    /// The record of the group with these assignments. A member without one gets an empty one.
    fn record_with_assignments(
        &self,
        context: &CoordinatorContext,
        assignments: &BTreeMap<String, Bytes>,
    ) -> GroupRecord {
        let mut generation = self.stored_generation(true);
        for member in &mut generation.members {
            match assignments.get(&member.member) {
                Some(assignment) => member.assignment = ByteString(assignment.clone()),
                None if context.has(GroupMutation::StaleAssignmentKept) => {}
                None => member.assignment = ByteString::default(),
            }
        }
        GroupRecord::Group { group: self.name.clone(), value: Some(generation) }
    }

    /// The record with the assignments is durable or refused.
    pub(super) fn assignment_written(
        &mut self,
        context: &mut CoordinatorContext,
        write: WriteId,
        assignments: &BTreeMap<String, Bytes>,
        stored: bool,
    ) {
        if self.awaited_write != Some(AwaitedWrite::Assignment(write)) {
            return;
        }
        self.awaited_write = None;
        if !stored {
            self.answer_sync_callers(context, |_, _| Err(not_written()));
            self.prepare_rebalance(context);
            return self.try_complete_rebalance(context);
        }
        for (id, member) in &mut self.members {
            match assignments.get(id) {
                Some(assignment) => member.assignment = assignment.clone(),
                None if context.has(GroupMutation::StaleAssignmentKept) => {}
                None => member.assignment = Bytes::new(),
            }
        }
        self.set_state(context, GroupState::Stable);
        self.answer_sync_callers(context, |group, id| {
            Ok(GroupResponse::Synced(group.sync_result(id)))
        });
    }

    fn sync_result(&self, id: &str) -> SyncGroupResult {
        let member = self.members.get(id);
        SyncGroupResult {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            assignment: member.map(|member| member.assignment.clone()).unwrap_or_default(),
        }
    }
}
