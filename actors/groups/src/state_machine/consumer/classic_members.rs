//! Serves members of the classic protocol in a group of the type `consumer`.
//!
//! A heartbeat tells such a member to join again when its own assignment must change. It reports
//! its partitions in JoinGroup, and gets its assignment in SyncGroup. Its generation is its member
//! epoch. No member is the leader.

use super::classic_format::{decode_subscription, encode_assignment};
use super::{Consumer, ConsumerGroup, PROTOCOL_TYPE, millis};
use crate::protocol::*;
use crate::record::{ClassicProfile, ConsumerProfile};
use crate::state_machine::GroupCoordinator;
use crate::state_machine::context::CoordinatorContext;
use crate::state_machine::input::{CallerId, GroupResponse};
use crate::state_machine::membership::new_member_id;

impl GroupCoordinator {
    /// After an error, the caller has got no response.
    pub(in crate::state_machine) fn join_consumer_group(
        &mut self,
        caller: CallerId,
        join: JoinGroup,
    ) -> Result<(), GroupError> {
        let preferred = join.protocols.first().filter(|_| join.protocol_type == PROTOCOL_TYPE);
        let (protocol, metadata) = preferred.ok_or(GroupError::InconsistentProtocol)?;
        if metadata.len() > self.context.settings.limits.member_bytes_max {
            return Err(GroupError::Full);
        }
        let subscription = decode_subscription(metadata, protocol, &self.context.catalog)
            .ok_or(GroupError::InconsistentProtocol)?;
        let session_timeout_ms = millis(join.session_timeout);
        let profile = ConsumerProfile {
            instance: join.instance.clone(),
            client_id: join.client_id.clone(),
            client_host: join.client_host.clone(),
            rebalance_timeout_ms: millis(join.rebalance_timeout),
            topics: subscription.topics,
            classic: Some(ClassicProfile { session_timeout_ms, protocol: protocol.clone() }),
            ..ConsumerProfile::default()
        };
        self.check_consumer_room(&join.group, &join.member, &profile)?;
        let id = self.id_of_joining_member(&join)?;
        self.change_consumer_group(&join.group, |group, context| {
            group.put_member(context, &id, profile);
            group.reconcile(context, &id, ConsumerHeartbeat::JOIN, Some(&subscription.owned));
            let result = JoinGroupResult {
                generation: group.members[&id].stored.epoch,
                protocol_type: PROTOCOL_TYPE.to_owned(),
                protocol: protocol.clone(),
                leader: String::new(),
                member: id.clone(),
                members: Vec::new(),
                skip_assignment: false,
            };
            group.respond_when_durable(context, &id, caller, GroupResponse::Joined(result));
        });
        Ok(())
    }

    fn id_of_joining_member(&mut self, join: &JoinGroup) -> Result<String, GroupError> {
        let group = self.groups.get_mut(&join.group).ok_or(GroupError::UnknownMember)?;
        if join.member.is_empty() {
            let id = new_member_id(&self.context, join);
            if join.instance.is_some() || !join.requires_known_member {
                return Ok(id);
            }
            group.add_pending_member(&mut self.context, &id, join.session_timeout);
            return Err(GroupError::MemberIdRequired(id));
        }
        if !group.remove_pending_member(&mut self.context, &join.member) {
            let consumers = group.consumers.as_ref().ok_or(GroupError::UnknownMember)?;
            consumers.find_classic_member(&join.member, join.instance.as_deref())?;
        }
        Ok(join.member.clone())
    }
}

impl ConsumerGroup {
    fn find_classic_member(
        &self,
        id: &str,
        instance: Option<&str>,
    ) -> Result<(&Consumer, &ClassicProfile), GroupError> {
        let member = self.find_member(id, instance)?;
        Ok((member, member.stored.profile.classic.as_ref().ok_or(GroupError::UnknownMember)?))
    }

    pub(in crate::state_machine) fn classic_sync(
        &mut self,
        context: &mut CoordinatorContext,
        caller: CallerId,
        sync: &SyncGroup,
    ) {
        match self.sync_result(context, sync) {
            Ok(result) => {
                self.extend_session(context, &sync.member);
                let response = GroupResponse::Synced(result);
                self.respond_when_durable(context, &sync.member, caller, response);
            }
            Err(error) => context.respond_error(caller, error),
        }
    }

    fn sync_result(
        &self,
        context: &CoordinatorContext,
        sync: &SyncGroup,
    ) -> Result<SyncGroupResult, GroupError> {
        let (member, classic) = self.find_classic_member(&sync.member, sync.instance.as_deref())?;
        if sync.generation != member.stored.epoch {
            return Err(GroupError::IllegalGeneration);
        }
        if sync.protocol_type.as_ref().is_some_and(|it| it != PROTOCOL_TYPE)
            || sync.protocol.as_ref().is_some_and(|it| *it != classic.protocol)
        {
            return Err(GroupError::InconsistentProtocol);
        }
        Ok(SyncGroupResult {
            protocol_type: PROTOCOL_TYPE.to_owned(),
            protocol: classic.protocol.clone(),
            assignment: encode_assignment(&context.catalog.topics(member.stored.assigned.keys())),
        })
    }

    pub(in crate::state_machine) fn classic_heartbeat(
        &mut self,
        context: &mut CoordinatorContext,
        GroupHeartbeat { member: id, instance, generation, .. }: &GroupHeartbeat,
    ) -> Result<(), GroupError> {
        self.update_targets(context);
        let (member, _) = self.find_classic_member(id, instance.as_deref())?;
        if *generation != member.stored.epoch {
            return Err(GroupError::IllegalGeneration);
        }
        // An eager member stops reading for each join. So it waits until all new partitions are free.
        let mut missing =
            member.target.iter().filter(|it| !member.stored.assigned.contains_key(it));
        let must_join = member.must_release()
            || (!member.has_reached_target() && missing.all(|it| !self.taken.contains(it)));
        self.extend_session(context, id);
        self.update_deadline(context, id);
        if must_join { Err(GroupError::RebalanceInProgress) } else { Ok(()) }
    }

    /// Tools also remove members of the consumer protocol with LeaveGroup.
    pub(in crate::state_machine) fn classic_leave(
        &mut self,
        context: &mut CoordinatorContext,
        caller: CallerId,
        leaving: &[LeavingMember],
    ) {
        let mut remove = |LeavingMember { member, instance }: &LeavingMember| {
            let id = match instance.as_deref() {
                Some(instance) if member.is_empty() => {
                    self.static_member(instance).ok_or(GroupError::UnknownMember)?.0.clone()
                }
                instance => self.find_member(member, instance).map(|_| member.clone())?,
            };
            self.remove_member(context, &id);
            Ok(())
        };
        let results: Vec<_> = leaving.iter().map(&mut remove).collect();
        match results.iter().any(Result::is_ok) {
            true => self.unsaved.responses.push((caller, GroupResponse::Results(results))),
            false => context.respond(caller, Ok(GroupResponse::Results(results))),
        }
    }
}
