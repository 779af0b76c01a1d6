//! ConsumerGroupHeartbeat: a member joins, changes its subscription, reports its partitions, gets
//! its assignment, or leaves.

use super::patterns::matching_logs;
use super::{Consumer, ConsumerGroup, Partitions, millis};
use crate::log_catalog::TopicIdPartition;
use crate::protocol::{ConsumerHeartbeat, ConsumerHeartbeatResult, GroupError};
use crate::record::ConsumerProfile;
use crate::state_machine::GroupCoordinator;
use crate::state_machine::context::CoordinatorContext;
use crate::state_machine::input::{CallerId, GroupResponse};
use std::time::Duration;

/// The heartbeat interval of a member that has not reached its target. A released partition has no
/// reader for about this time.
const RECONCILING_INTERVAL: Duration = Duration::from_millis(250);
/// A regular expression is matched again after this time, because access rules may have changed.
const MATCH_INTERVAL: Duration = Duration::from_secs(10);

/// The profile of a member after a heartbeat.
struct ProfileUpdate {
    profile: ConsumerProfile,
    /// True if the regular expression was matched anew.
    is_matched: bool,
}

impl GroupCoordinator {
    /// After an error, the caller has got no response.
    pub(in crate::state_machine) fn consumer_heartbeat(
        &mut self,
        caller: CallerId,
        mut heartbeat: ConsumerHeartbeat,
    ) -> Result<(), GroupError> {
        heartbeat.check()?;
        let group = self.consumer_group(&heartbeat.group);
        let member = if heartbeat.epoch == ConsumerHeartbeat::JOIN {
            if heartbeat.member.is_empty() {
                heartbeat.member = format!("{:032x}", self.context.entropy.next_u128());
            }
            heartbeat.owned = Some(Vec::new());
            group.map_or(Ok(()), |group| group.check_join(&heartbeat))?;
            None
        } else {
            Some(group.ok_or(GroupError::UnknownMember)?.check_heartbeat(&heartbeat)?)
        };
        if heartbeat.epoch < 0 {
            self.change_consumer_group(&heartbeat.group, |group, context| {
                group.leave(context, caller, &heartbeat);
            });
            return Ok(());
        }
        let update = update_profile(&self.context, member, &mut heartbeat)?;
        if member.is_none_or(|member| member.stored.profile != update.profile) {
            self.check_consumer_room(&heartbeat.group, &heartbeat.member, &update.profile)?;
        }
        if group.is_none() {
            self.convert_to_consumer_group(&heartbeat)?;
        }
        self.change_consumer_group(&heartbeat.group, |group, context| {
            group.heartbeat(context, caller, &heartbeat, update);
        });
        Ok(())
    }
}

/// Moves the subscription out of `heartbeat`. `member` is `None` for a member that joins.
fn update_profile(
    context: &CoordinatorContext,
    member: Option<&Consumer>,
    heartbeat: &mut ConsumerHeartbeat,
) -> Result<ProfileUpdate, GroupError> {
    let mut profile = member.map(|member| member.stored.profile.clone()).unwrap_or_default();
    profile.client_id.clone_from(&heartbeat.client_id);
    profile.client_host.clone_from(&heartbeat.client_host);
    profile.instance = heartbeat.instance.clone().or(profile.instance);
    profile.rack = heartbeat.rack.take().or(profile.rack);
    profile.assignor = heartbeat.assignor.or(profile.assignor);
    if let Some(timeout) = heartbeat.rebalance_timeout {
        profile.rebalance_timeout_ms = millis(timeout);
    }
    if let Some(topics) = heartbeat.topics.take() {
        if size_of_val(&topics[..]) > context.settings.limits.member_bytes_max {
            return Err(GroupError::Full);
        }
        profile.topics = topics.into_iter().collect();
    }
    profile.pattern = heartbeat.pattern.take().or(profile.pattern).filter(|it| !it.is_empty());
    let is_matched = member.is_none_or(|member| {
        member.stored.profile.pattern != profile.pattern
            || member.matched_at.is_none_or(|at| at + MATCH_INTERVAL <= context.now.monotonic)
    });
    match &profile.pattern {
        None => profile.matched_topics.clear(),
        Some(pattern) if is_matched => {
            profile.matched_topics =
                matching_logs(pattern, &context.catalog, &heartbeat.visible_logs)?;
        }
        Some(_) => {}
    }
    Ok(ProfileUpdate { profile, is_matched })
}

impl ConsumerGroup {
    fn heartbeat(
        &mut self,
        context: &mut CoordinatorContext,
        caller: CallerId,
        heartbeat: &ConsumerHeartbeat,
        update: ProfileUpdate,
    ) {
        let id = &heartbeat.member;
        self.put_member(context, id, update.profile);
        let owned = self.reported_partitions(heartbeat);
        self.reconcile(context, id, heartbeat.epoch, owned.as_ref());
        let member = self.members.get_mut(id).expect("the member was added");
        if update.is_matched {
            member.matched_at = Some(context.now.monotonic);
        }
        if let Some(owned) = &owned {
            member.knows_assignment = member.stored.assigned.keys().eq(owned);
        }
        // A client sends all fields when it joins and after an error. It then expects all fields.
        let needs_assignment = !member.knows_assignment || heartbeat.rebalance_timeout.is_some();
        let interval = context.settings.consumer_heartbeat_interval;
        let result = ConsumerHeartbeatResult {
            member: id.clone(),
            epoch: member.stored.epoch,
            interval: match member.has_reached_target() {
                true => interval,
                false => interval.min(RECONCILING_INTERVAL),
            },
            assignment: needs_assignment
                .then(|| context.catalog.topics(member.stored.assigned.keys())),
        };
        self.respond_when_durable(context, id, caller, GroupResponse::Reconciled(result));
    }

    /// The reported partitions that are in use. Others are left out, so that they take no memory.
    fn reported_partitions(&self, heartbeat: &ConsumerHeartbeat) -> Option<Partitions> {
        let reported = heartbeat.owned.as_ref()?.iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(|&partition| TopicIdPartition { topic: *topic, partition })
        });
        let mut owned = Partitions::new();
        owned.extend(reported.filter(|partition| self.taken.contains(partition)));
        Some(owned)
    }

    fn leave(
        &mut self,
        context: &mut CoordinatorContext,
        caller: CallerId,
        ConsumerHeartbeat { member: id, epoch, .. }: &ConsumerHeartbeat,
    ) {
        let is_static = self.members[id].stored.profile.instance.is_some();
        match is_static && *epoch == ConsumerHeartbeat::LEAVE_TEMPORARILY {
            true => self.mark_away(context, id),
            false => self.remove_member(context, id),
        }
        let (member, interval) = (id.clone(), Duration::ZERO);
        let result = ConsumerHeartbeatResult { member, epoch: *epoch, interval, assignment: None };
        self.respond_when_durable(context, id, caller, GroupResponse::Reconciled(result));
    }
}
