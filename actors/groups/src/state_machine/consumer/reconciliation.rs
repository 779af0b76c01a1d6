//! Computes the targets of a group, and moves each member towards its target.

use super::assignors::{Subscriber, assign};
use super::{Consumer, ConsumerGroup, Partitions};
use crate::mutation::GroupMutation;
use crate::protocol::ServerAssignor;
use crate::state_machine::context::CoordinatorContext;
use crate::state_machine::member::REBALANCE_TIMEOUT_MIN;
use crate::state_machine::timers::Timer;
use std::time::Duration;

/// The approximate memory of a partition: in a target, in an assignment, and as taken.
const PARTITION_BYTES: usize = 96;

impl ConsumerGroup {
    /// The assignor that most members prefer. A tie gives `uniform`.
    pub(super) fn assignor(&self) -> ServerAssignor {
        let preferred = self.members.values().filter_map(|member| member.stored.profile.assignor);
        let votes = |assignor| preferred.clone().filter(|it| *it == assignor).count();
        match votes(ServerAssignor::Range) > votes(ServerAssignor::Uniform) {
            true => ServerAssignor::Range,
            false => ServerAssignor::Uniform,
        }
    }

    /// Runs the assignor if its input has changed.
    pub(super) fn update_targets(&mut self, context: &mut CoordinatorContext) {
        if std::mem::replace(&mut self.has_current_targets, true) {
            return;
        }
        let (assignor, catalog) = (self.assignor(), &context.catalog);
        // A static member keeps its position, and so its ranges, when its member id changes.
        let mut members = Vec::from_iter(&mut self.members);
        members.sort_by(|(_, a), (_, b)| a.stored.profile.instance.cmp(&b.stored.profile.instance));
        let subscribers = members.iter().map(|(_, member)| Subscriber {
            logs: member.stored.profile.subscribed().filter_map(|it| catalog.log(it)).collect(),
            previous: &member.target,
        });
        let targets = assign(assignor, &subscribers.collect::<Vec<_>>());
        let (mut is_changed, mut bytes) = (self.epoch == 0, 0);
        for ((id, member), target) in members.into_iter().zip(targets) {
            is_changed |= member.target != target;
            bytes += member.stored.profile.bytes() + target.len() * PARTITION_BYTES;
            member.target = target;
            // A member that is away reads nothing, so no other member needs to wait for it.
            if member.stored.is_away && member.must_release() {
                member.revoke();
                self.unsaved.released.extend(std::mem::take(&mut member.stored.revoking).keys());
                self.unsaved.members.insert(id.clone());
            }
        }
        self.epoch = self.epoch.saturating_add(is_changed.into());
        context.consumer_bytes = context.consumer_bytes + bytes - self.bytes;
        self.bytes = bytes;
    }

    /// Takes the next steps for a member whose client has `known_epoch` and reads `owned`.
    pub(super) fn reconcile(
        &mut self,
        context: &mut CoordinatorContext,
        id: &str,
        known_epoch: i32,
        owned: Option<&Partitions>,
    ) {
        self.update_targets(context);
        let member = self.members.get_mut(id).expect("the caller has found the member");
        let has_revoked = member.revoke();
        let stored = &mut member.stored;
        let before = (stored.epoch, stored.assigned.len(), stored.revoking.len());
        let released = stored.revoking.extract_if(.., |partition, _| {
            owned.is_some_and(|owned| !owned.contains(partition))
                || context.has(GroupMutation::ReleaseNotAwaited)
        });
        for (partition, _) in released {
            self.unsaved.released.push(partition);
            // A member that makes progress gets the full time for its remaining partitions.
            member.has_deadline = false;
        }
        if stored.revoking.is_empty() {
            if stored.epoch != self.epoch {
                (stored.previous_epoch, stored.epoch) = (known_epoch, self.epoch);
            }
            for partition in &member.target {
                if self.taken.insert(*partition) {
                    stored.assigned.insert(*partition, self.epoch);
                    member.knows_assignment = false;
                }
            }
        }
        if has_revoked || before != (stored.epoch, stored.assigned.len(), stored.revoking.len()) {
            self.unsaved.members.insert(id.to_owned());
        }
        self.update_deadline(context, id);
    }

    /// Limits the time in which a member must release the partitions outside of its target.
    pub(super) fn update_deadline(&mut self, context: &mut CoordinatorContext, id: &str) {
        let member = self.members.get_mut(id).expect("the caller has found the member");
        let timer = Timer::Release(self.name.clone(), id.to_owned());
        let must_release = member.must_release();
        if !must_release {
            context.timers.cancel(&timer);
        } else if !member.has_deadline && !context.has(GroupMutation::ReleaseNeverTimesOut) {
            let timeout = Duration::from_millis(member.stored.profile.rebalance_timeout_ms.into());
            context.set_timer(timer, timeout.max(REBALANCE_TIMEOUT_MIN));
        }
        member.has_deadline = must_release;
    }
}

impl Consumer {
    pub(super) fn must_release(&self) -> bool {
        !self.stored.revoking.is_empty()
            || self.stored.assigned.keys().any(|partition| !self.target.contains(partition))
    }

    pub(super) fn has_reached_target(&self) -> bool {
        self.stored.revoking.is_empty() && self.stored.assigned.keys().eq(&self.target)
    }

    /// Revokes the partitions outside of the target. Returns false if there are none.
    fn revoke(&mut self) -> bool {
        let before = self.stored.assigned.len();
        let revoked = self.stored.assigned.extract_if(.., |it, _| !self.target.contains(it));
        self.stored.revoking.extend(revoked);
        let is_changed = self.stored.assigned.len() < before;
        self.knows_assignment &= !is_changed;
        is_changed
    }
}
