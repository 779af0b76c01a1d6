//! Adds, changes and removes the members of both protocols, within the limits.

use super::{Consumer, ConsumerGroup};
use crate::coordinator_slot::overloaded;
use crate::protocol::GroupError;
use crate::record::ConsumerProfile;
use crate::state_machine::GroupCoordinator;
use crate::state_machine::context::CoordinatorContext;
use crate::state_machine::timers::Timer;
use std::time::Duration;

impl GroupCoordinator {
    /// Checks the limits for a new or changed member. A member that does not grow always has room.
    pub(super) fn check_consumer_room(
        &self,
        name: &str,
        id: &str,
        profile: &ConsumerProfile,
    ) -> Result<(), GroupError> {
        let (limits, group) = (&self.context.settings.limits, self.groups.get(name));
        let consumers = self.consumer_group(name);
        let current = consumers.and_then(|group| {
            let replaced = || Some(group.static_member(profile.instance.as_deref()?)?.1);
            Some(group.members.get(id).or_else(replaced)?.stored.profile.bytes())
        });
        // The ids of removed members take memory until the log accepts a write.
        if consumers.is_some_and(|group| group.unsaved.members.len() > 2 * limits.members_max) {
            return Err(overloaded());
        }
        let growth = profile.bytes().saturating_sub(current.unwrap_or(0));
        if growth == 0 {
            return Ok(());
        }
        let places = group.map_or(0, |group| {
            group.member_count() + group.pending_members.iter().filter(|it| *it != id).count()
        });
        let members = consumers.iter().flat_map(|group| group.members.values());
        let group_bytes: usize = members.map(|member| member.stored.profile.bytes()).sum();
        if profile.bytes() > limits.member_bytes_max
            || group_bytes + growth > limits.group_bytes_max
            || (current.is_none() && places >= limits.members_max)
        {
            return Err(GroupError::Full);
        }
        if self.stored.bytes().max(self.context.consumer_bytes) + growth > limits.state_bytes_max
            || (group.is_none() && self.groups.len() >= limits.groups_max)
        {
            return Err(overloaded());
        }
        Ok(())
    }
}

impl ConsumerGroup {
    /// The member with this instance id, and its member id.
    pub(super) fn static_member(&self, instance: &str) -> Option<(&String, &Consumer)> {
        self.members.iter().find(|(_, it)| it.stored.profile.instance.as_deref() == Some(instance))
    }

    /// Adds or changes a member. A new static member takes over the partitions of its instance.
    pub(super) fn put_member(
        &mut self,
        context: &mut CoordinatorContext,
        id: &str,
        profile: ConsumerProfile,
    ) {
        let is_new = !self.members.contains_key(id);
        if is_new {
            let replaced = profile.instance.as_deref().and_then(|it| self.static_member(it));
            let replaced = replaced.map(|(id, _)| id.clone());
            let Consumer { stored, target, .. } =
                replaced.and_then(|id| self.take_member(context, &id)).unwrap_or_default();
            self.members.insert(id.to_owned(), Consumer { stored, target, ..Consumer::default() });
        }
        let stored = &mut self.members.get_mut(id).expect("the member was added").stored;
        if is_new || stored.is_away || stored.profile != profile {
            (stored.profile, stored.is_away) = (profile, false);
            self.has_current_targets = false;
            self.unsaved.members.insert(id.to_owned());
        }
        self.extend_session(context, id);
    }

    pub(super) fn extend_session(&self, context: &mut CoordinatorContext, id: &str) {
        let timeout = match &self.members[id].stored.profile.classic {
            Some(classic) => Duration::from_millis(classic.session_timeout_ms.into()),
            None => context.settings.consumer_session_timeout,
        };
        context.set_timer(Timer::ConsumerSession(self.name.clone(), id.to_owned()), timeout);
    }

    /// Removes a member and releases its partitions.
    pub(in crate::state_machine) fn remove_member(
        &mut self,
        context: &mut CoordinatorContext,
        id: &str,
    ) {
        if let Some(member) = self.take_member(context, id) {
            self.unsaved.released.extend(member.stored.held());
        }
    }

    /// Keeps the target of a static member that has left, until its session expires.
    pub(super) fn mark_away(&mut self, context: &mut CoordinatorContext, id: &str) {
        self.members.get_mut(id).expect("the caller has found the member").stored.is_away = true;
        self.unsaved.members.insert(id.to_owned());
        self.has_current_targets = false;
        self.update_targets(context);
        self.update_deadline(context, id);
        self.extend_session(context, id);
    }

    fn take_member(&mut self, context: &mut CoordinatorContext, id: &str) -> Option<Consumer> {
        let member = self.members.remove(id)?;
        context.timers.cancel(&Timer::ConsumerSession(self.name.clone(), id.to_owned()));
        context.timers.cancel(&Timer::Release(self.name.clone(), id.to_owned()));
        self.has_current_targets = false;
        self.unsaved.members.insert(id.to_owned());
        Some(member)
    }
}
