//! Timers, and what happens when they fire: sessions expire, rebalances time out, and old offsets
//! are deleted.

use super::GroupCoordinator;
use super::context::CoordinatorContext;
use super::group::Group;
use crate::mutation::GroupMutation;
use pyralog_env::MonotonicTime;
use std::collections::{BTreeMap, BTreeSet};

/// The purpose of a timer, with the names of its group and member.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// The session of a member may have expired.
    Session(String, String),
    /// A new member has not joined with the id that it got.
    PendingMember(String, String),
    /// A rebalance has waited long enough.
    Rebalance(String),
    /// All members must have sent SyncGroup.
    Sync(String),
    /// The session of a member of a group of the type `consumer` has expired.
    ConsumerSession(String, String),
    /// A member has not released its revoked partitions in time.
    Release(String, String),
    /// A group of the type `consumer` repeats a refused write.
    RepeatWrite(String),
    /// The next search for expired offsets and transactional ids.
    Retention,
    /// The coordinator has loaded transactions.
    ResumeTransactions,
    /// A transactional id has a timeout or a delayed write.
    Transaction(String),
}

/// The timers that are set, each at most once.
#[derive(Debug, Default)]
pub(super) struct Timers {
    by_time: BTreeSet<(MonotonicTime, Timer)>,
    times: BTreeMap<Timer, MonotonicTime>,
}

impl Timers {
    /// Sets a timer. If it is set already, its time changes.
    pub(super) fn set(&mut self, timer: Timer, at: MonotonicTime) {
        if let Some(previous) = self.times.insert(timer.clone(), at) {
            self.by_time.remove(&(previous, timer.clone()));
        }
        self.by_time.insert((at, timer));
    }

    pub(super) fn cancel(&mut self, timer: &Timer) {
        if let Some((timer, at)) = self.times.remove_entry(timer) {
            self.by_time.remove(&(at, timer));
        }
    }

    pub(super) fn next(&self) -> Option<MonotonicTime> {
        self.by_time.first().map(|(at, _)| *at)
    }

    pub(super) fn len(&self) -> usize {
        self.by_time.len()
    }

    /// The timers that are due now, in order.
    fn due(&self, now: MonotonicTime) -> Vec<(MonotonicTime, Timer)> {
        self.by_time.iter().take_while(|(at, _)| *at <= now).cloned().collect()
    }

    /// Removes a timer if it is still set to this time.
    fn take(&mut self, at: MonotonicTime, timer: &Timer) -> bool {
        let is_set = self.times.get(timer) == Some(&at);
        if is_set {
            self.cancel(timer);
        }
        is_set
    }
}

impl GroupCoordinator {
    /// Fires the timers that are due now. A timer that is set meanwhile waits for the next tick, so
    /// that every tick ends.
    pub(super) fn tick(&mut self) {
        self.fire_due_timers();
        if self.context.has(GroupMutation::TickTakesNewTimers) {
            // The real bug would loop for ever.
            (0..1_000).for_each(|_| self.fire_due_timers());
        }
    }

    fn fire_due_timers(&mut self) {
        for (at, timer) in self.context.timers.due(self.context.now.monotonic) {
            // An earlier timer of this tick may have cancelled or changed it.
            if self.context.timers.take(at, &timer) {
                self.timers_fired += 1;
                self.timer_fired(timer);
            }
        }
    }

    fn timer_fired(&mut self, timer: Timer) {
        let context = &mut self.context;
        match timer {
            Timer::Session(group, member) => {
                if let Some(group) = self.groups.get_mut(&group) {
                    group.check_session(context, &member);
                }
            }
            Timer::PendingMember(group, member) => {
                if let Some(group) = self.groups.get_mut(&group)
                    && group.pending_members.remove(&member)
                {
                    group.try_complete_rebalance(context);
                }
            }
            Timer::Rebalance(group) => {
                if let Some(group) = self.groups.get_mut(&group) {
                    group.rebalance_timed_out(context);
                }
            }
            Timer::Sync(group) => {
                if let Some(group) = self.groups.get_mut(&group) {
                    group.sync_timed_out(context);
                }
            }
            Timer::ConsumerSession(group, member) | Timer::Release(group, member) => {
                self.change_consumer_group(&group, |it, context| {
                    it.remove_member(context, &member)
                });
            }
            Timer::RepeatWrite(group) => {
                self.change_consumer_group(&group, |group, _| group.end_write_delay());
            }
            Timer::Retention => {
                self.delete_expired_offsets();
                self.expire_transactions();
            }
            Timer::ResumeTransactions => self.resume_transactions(),
            Timer::Transaction(name) => self.advance_transaction(&name),
        }
    }
}

impl Group {
    /// Removes a member whose session has expired. A member that waits for a response cannot send
    /// heartbeats, so its session does not expire. This does not hold for a member that does not
    /// know its id yet, because its client may be gone.
    fn check_session(&mut self, context: &mut CoordinatorContext, id: &str) {
        let Some(member) = self.members.get(id) else { return };
        let timer = || Timer::Session(self.name.clone(), id.to_owned());
        if member.session_expires > context.now.monotonic {
            return context.timers.set(timer(), member.session_expires);
        }
        let is_exempt = member.is_waiting() && member.knows_id;
        if is_exempt || context.has(GroupMutation::SessionNeverExpires) {
            return context.set_timer(timer(), member.session_timeout);
        }
        self.remove_member(context, id);
        self.rebalance_without_removed(context);
    }
}
