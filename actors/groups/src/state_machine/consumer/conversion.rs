//! Changes the type of a group. The offsets stay, and the epoch continues the generation.
//!
//! The first member of the consumer protocol converts a classic group that is empty or stable. The
//! first classic member converts a group of the type `consumer` only if that is empty.

use super::classic_format::{decode_assignment, decode_subscription};
use super::{ConsumerGroup, PROTOCOL_TYPE, Partitions, millis};
use crate::mutation::GroupMutation;
use crate::protocol::{ConsumerHeartbeat, GroupError, GroupState};
use crate::record::{ClassicProfile, ConsumerProfile, StoredConsumer};
use crate::state_machine::GroupCoordinator;
use crate::state_machine::context::CoordinatorContext;
use crate::state_machine::group::Group;
use crate::state_machine::member::GroupMemberState;
use crate::state_machine::timers::Timer;
use std::collections::BTreeMap;

impl GroupCoordinator {
    /// Creates or converts the group that a member joins.
    pub(super) fn convert_to_consumer_group(
        &mut self,
        ConsumerHeartbeat { group: name, member, .. }: &ConsumerHeartbeat,
    ) -> Result<(), GroupError> {
        let context = &mut self.context;
        let new_group = || Group::new(name, context.now.wall.latest);
        let group = self.groups.entry(name.clone()).or_insert_with(new_group);
        if group.members.contains_key(member) {
            return Err(GroupError::InvalidHeartbeat("another member has this member id"));
        }
        let members = group.converted_members(context)?;
        let ids: Vec<String> = members.keys().cloned().collect();
        for id in &ids {
            group.remove_member(context, id);
        }
        context.timers.cancel(&Timer::Sync(name.clone()));
        let mut consumers = ConsumerGroup::new(context, name, group.generation, members);
        // A crash during an earlier conversion may have left records of members.
        let left = self.stored.group(name).into_iter().flat_map(|it| it.consumers.keys().cloned());
        consumers.unsaved.members.extend(left.chain(ids));
        group.protocol.clear();
        group.protocol_type = PROTOCOL_TYPE.to_owned();
        group.consumers = Some(Box::new(consumers));
        Ok(())
    }
}

impl Group {
    /// The record of the next generation makes this change durable.
    pub(in crate::state_machine) fn convert_to_classic_if_empty(&mut self) {
        if let Some(consumers) = self.consumers.take_if(|consumers| consumers.is_empty()) {
            self.generation = consumers.epoch;
        }
    }

    fn converted_members(
        &self,
        context: &CoordinatorContext,
    ) -> Result<BTreeMap<String, StoredConsumer>, GroupError> {
        if !self.members.is_empty() && self.protocol_type != PROTOCOL_TYPE {
            return Err(GroupError::NotConvertible("its members are not consumers"));
        }
        // During a rebalance the coordinator does not know who reads what. The client retries.
        if !matches!(self.state, GroupState::Empty | GroupState::Stable)
            || self.members.values().any(GroupMemberState::is_waiting)
        {
            return Err(GroupError::ConversionDelayed);
        }
        let (mut members, mut taken) = (BTreeMap::new(), Partitions::new());
        for (id, member) in &self.members {
            let error = GroupError::NotConvertible("its assignor has user data or its own format");
            let member = self.converted_member(context, member).ok_or(error)?;
            if !member.assigned.keys().all(|partition| taken.insert(*partition)) {
                return Err(GroupError::NotConvertible("two members read the same partition"));
            }
            members.insert(id.clone(), member);
        }
        // A cooperative member may still read the partitions that this generation gives to nobody.
        for member in members.values_mut() {
            member.revoking.retain(|partition, _| taken.insert(*partition));
            if context.has(GroupMutation::ConversionDropsAssignments) {
                member.assigned.clear();
            }
        }
        Ok(members)
    }

    /// The result has all partitions that the member reported in `revoking`.
    fn converted_member(
        &self,
        CoordinatorContext { catalog, .. }: &CoordinatorContext,
        member: &GroupMemberState,
    ) -> Option<StoredConsumer> {
        let (protocol, epoch) = (self.protocol.clone(), self.generation);
        let subscription = decode_subscription(&member.metadata(&protocol), &protocol, catalog)?;
        let assigned = decode_assignment(&member.assignment, &protocol, catalog)?;
        let session_timeout_ms = millis(member.session_timeout);
        Some(StoredConsumer {
            epoch,
            previous_epoch: epoch,
            is_away: false,
            profile: ConsumerProfile {
                instance: member.instance.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                rebalance_timeout_ms: millis(member.rebalance_timeout),
                topics: subscription.topics,
                classic: Some(ClassicProfile { session_timeout_ms, protocol }),
                ..ConsumerProfile::default()
            },
            assigned: assigned.into_iter().map(|partition| (partition, epoch)).collect(),
            revoking: subscription.owned.into_iter().map(|partition| (partition, epoch)).collect(),
        })
    }
}
