//! The delivery of one partition to one group, as a state machine without I/O.
//!
//! ```text
//!              ┌──────────── release, expired lock ─────────────┐
//!              ▼                                                │
//!   unread ─▶ available ─────────────── take ───────────────▶ locked ── accept ──▶ done
//!      │       ▲ due                                          │   │ reject, last attempt
//!      └────▶ delayed ◀────────── backoff ────────────────────┘   ▼
//!              ▲                                                dying
//!              └──────────── retry ──────────── dead ◀── letter ──┘
//! ```
//!
//! Each offset has its own state, so the borders of batches do not matter. Available, locked and dying records are
//! *active*, and only these count against the limit of locks. Without a log for letters, a record is dying only while
//! there is no room for further dead ones.

mod acknowledgements;
mod delays;
mod failures;
mod persistence;
pub(crate) mod schedule;
pub(crate) mod stored;
#[cfg(test)]
mod tests;

pub use acknowledgements::{Acknowledgement, LockOutcome};

use crate::memory::PerBudget;
use crate::settings::ShareSettings;
use delays::Delays;
use failures::{AttemptFailure, Suspicion};
use pyralog_bugs::ClusterBug;
use pyralog_shen::RetentionTime;
use schedule::Schedule;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use stored::{DeathCause, EpochGap, Parked, QueueCounts};

/// The most delayed records, and the most dead ones that `retry` can offer again.
pub(crate) const PARKED_MAX: usize = 1_000_000;
/// A queue has room for this many delayed records and as many dead ones, however full the memory is.
const PARKED_MIN: usize = 256;
/// Expired locks are counted until none has expired for this long.
const EXPIRED_LOCKS_MS: i64 = 300_000;
/// Reading waits for the write of this many changes of parked records.
const UNSAVED_MAX: usize = 50_000;
/// The approximate memory of an entry in the maps of active or of changed records.
const ENTRY_BYTES: usize = 96;

#[derive(Debug, Clone, Copy)]
pub(crate) struct QueueTime {
    pub(crate) monotonic_ms: i64,
    pub(crate) wall: RetentionTime,
}

/// The owner of a lock, as a random number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct LockOwner(pub(crate) u64);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Available,
    Locked {
        owner: LockOwner,
        until_ms: i64,
    },
    Dying(DeathCause),
}

#[derive(Debug, Clone, Copy, Default)]
struct ActiveRecord {
    phase: Phase,
    /// The failed attempts.
    attempts: u16,
    /// It was delayed, and keeps its key until it is finished.
    has_key: bool,
    suspicion: Suspicion,
    /// It is a suspect, and its last lock has allowed other records in the same take.
    is_on_trial: bool,
}

#[derive(Debug, Clone, Copy, Default)]
struct ExpiredLocks {
    count: u64,
    forgotten_ms: i64,
}

/// Why a queue adds no further record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadObstacle {
    LockLimit,
    /// There is no room for further delayed records.
    Paused,
    /// It ends with the next write.
    UnsavedChanges,
}

/// The record that a take gets next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Offer {
    pub(crate) offset: u64,
    /// The number of this attempt, from 1.
    pub(crate) attempt: u16,
    /// The record may have killed its workers, so no other one must share its attempt.
    pub(crate) is_alone: bool,
    /// A retry may have brought the record back, so its time must be checked again.
    pub(crate) may_be_early: bool,
}

/// A record whose dead letter is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DyingRecord {
    pub(crate) offset: u64,
    pub(crate) attempts: u16,
    pub(crate) cause: DeathCause,
}

#[derive(Debug)]
pub(crate) struct Queue {
    pub(crate) settings: ShareSettings,
    /// True where the queue holds more than its fair share of a memory that is nearly full.
    pub(crate) is_memory_full: PerBudget<bool>,
    /// The age at which the log removes records.
    pub(crate) retention_ms: Option<u64>,
    /// A worker has accepted a suspect, and no record has become one since.
    trusts_suspects: bool,
    expired_locks: ExpiredLocks,
    next: u64,
    active: BTreeMap<u64, ActiveRecord>,
    available: BTreeSet<u64>,
    delays: Delays,
    dead: Vec<u64>,
    counts: QueueCounts,
    gaps: Vec<EpochGap>,
    /// No lock expires earlier.
    expiry_ms_min: i64,
    /// No delayed or dead record has a lower offset.
    parked_offset_min: u64,
    is_changed: bool,
    changed_keys: BTreeMap<u64, Option<Parked>>,
    /// Dying records pass these three: before a write, in the write, and ready for their letters.
    dying_unsaved: Vec<u64>,
    dying_in_write: Vec<u64>,
    dying_saved: BTreeSet<u64>,
}

/// Reading and taking.
impl Queue {
    /// The first offset that was never read.
    pub(crate) fn next(&self) -> u64 {
        self.next
    }

    /// `None` if the record at `next` can be added.
    pub(crate) fn read_obstacle(&self) -> Option<ReadObstacle> {
        if self.active.len() >= self.settings.locks_max {
            Some(ReadObstacle::LockLimit)
        } else if self.is_paused() {
            Some(ReadObstacle::Paused)
        } else {
            (self.changed_keys.len() >= UNSAVED_MAX).then_some(ReadObstacle::UnsavedChanges)
        }
    }

    /// True while there is no room for further delayed records.
    pub(crate) fn is_paused(&self) -> bool {
        !has_room(self.delays.len(), self.is_memory_full.unfinished)
    }

    /// True if a record that was read is due, and has no lock.
    pub(crate) fn has_due(&self, now: QueueTime) -> bool {
        !self.available.is_empty() || self.delays.time_to_next(now) == Some(Duration::ZERO)
    }

    pub(crate) fn available_in(&self, offsets: Range<u64>) -> usize {
        self.available.range(offsets).count()
    }

    /// Adds a record. The offsets from `next` up to it have none.
    pub(crate) fn add(&mut self, offset: u64, schedule: Schedule) {
        assert!(offset >= self.next, "an offset is read once");
        self.next = offset + 1;
        self.place(offset, ActiveRecord::default(), schedule);
    }

    /// Gives the record of an offer its time again.
    pub(crate) fn reschedule(&mut self, offset: u64, schedule: Schedule) {
        assert!(self.available.remove(&offset), "the record was offered");
        let record = self.active.remove(&offset).expect("an available record is active");
        self.place(offset, record, schedule);
    }

    fn place(&mut self, offset: u64, record: ActiveRecord, schedule: Schedule) {
        match schedule {
            Schedule::Now => self.make_available(offset, record),
            Schedule::At(due_ms) => self.delay_until(offset, due_ms),
            Schedule::Never(cause) => self.kill(offset, record, cause),
        }
    }

    fn delay_until(&mut self, offset: u64, due_ms: i64) {
        self.delays.add_until(offset, Parked::delayed(due_ms, 0));
        self.set_key(offset, Some(Parked::delayed(due_ms, 0)));
    }

    /// Passes unread offsets without records, such as those of aborted transactions.
    pub(crate) fn skip_to(&mut self, end: u64) {
        self.is_changed |= end > self.next;
        self.next = self.next.max(end);
    }

    /// The available record with the lowest offset, if there is room for its lock.
    pub(crate) fn offer(&self) -> Option<Offer> {
        let has_room = self.active.len() - self.available.len() < self.settings.locks_max;
        let offset = *self.available.first().filter(|_| has_room)?;
        let record = &self.active[&offset];
        Some(Offer {
            offset,
            attempt: record.attempts.saturating_add(1),
            is_alone: self.comes_alone(record),
            may_be_early: self.settings.is_scheduled && record.has_key && record.attempts == 0,
        })
    }

    /// Locks the record of an offer. Returns the number of this attempt.
    pub(crate) fn lock(&mut self, now: QueueTime, offset: u64, owner: LockOwner) -> u16 {
        assert!(self.available.remove(&offset), "a record has at most one lock");
        let record = self.active[&offset];
        let is_on_trial = self.is_suspect(&record) && !self.comes_alone(&record);
        self.active.insert(offset, ActiveRecord { is_on_trial, ..record });
        self.extend_lock(now, offset, owner);
        record.attempts.saturating_add(1)
    }

    /// Undoes a lock whose record was never sent. That is no attempt.
    pub(crate) fn unlock(&mut self, offset: u64, owner: LockOwner) {
        if let Some(record) = self.active.get(&offset).filter(|it| it.is_locked_by(owner)) {
            self.make_available(offset, *record);
        }
    }

    pub(crate) fn locked(&self) -> usize {
        self.active.len() - self.available.len() - self.dying()
    }

    pub(crate) fn dying(&self) -> usize {
        self.dying_unsaved.len() + self.dying_in_write.len() + self.dying_saved.len()
    }

    pub(crate) fn delayed(&self) -> usize {
        self.delays.len()
    }

    /// The locks that have expired lately.
    pub(crate) fn expired_locks(&self, now: QueueTime) -> u64 {
        let ExpiredLocks { count, forgotten_ms } = self.expired_locks;
        if now.monotonic_ms < forgotten_ms { count } else { 0 }
    }

    pub(crate) fn bytes(&self) -> PerBudget<usize> {
        let (parked, entries) = (self.parked_bytes(), self.active.len() + self.changed_keys.len());
        PerBudget { unfinished: parked.unfinished + entries * ENTRY_BYTES, ..parked }
    }

    pub(crate) fn parked_bytes(&self) -> PerBudget<usize> {
        PerBudget { unfinished: self.delays.bytes(), dead: self.dead.capacity() * 8 }
    }

    fn extend_lock(&mut self, now: QueueTime, offset: u64, owner: LockOwner) {
        let until_ms = now.monotonic_ms + self.settings.lock.as_millis() as i64 + 1;
        self.active.get_mut(&offset).expect("it is active").phase =
            Phase::Locked { owner, until_ms };
        self.expiry_ms_min = self.expiry_ms_min.min(until_ms);
    }

    fn make_available(&mut self, offset: u64, record: ActiveRecord) {
        self.active.insert(offset, ActiveRecord { phase: Phase::Available, ..record });
        self.available.insert(offset);
    }

    fn set_key(&mut self, offset: u64, parked: Option<Parked>) {
        self.changed_keys.insert(offset, parked);
        self.parked_offset_min = self.parked_offset_min.min(offset);
        self.is_changed = true;
    }

    /// Removes an active record.
    fn finish(&mut self, offset: u64) {
        self.available.remove(&offset);
        if self.active.remove(&offset).expect("it is active").has_key {
            self.changed_keys.insert(offset, None);
        }
        self.is_changed = true;
    }
}

/// Time, and records that the log removes.
impl Queue {
    /// Ends expired locks, and makes due records available.
    pub(crate) fn advance(&mut self, now: QueueTime) {
        if self.expiry_ms_min <= now.monotonic_ms {
            let (mut expired, mut expiry_ms_min) = (Vec::new(), i64::MAX);
            for (offset, record) in &self.active {
                match record.phase {
                    Phase::Locked { until_ms, .. } if until_ms <= now.monotonic_ms => {
                        expired.push(*offset)
                    }
                    Phase::Locked { until_ms, .. } => expiry_ms_min = expiry_ms_min.min(until_ms),
                    _ => {}
                }
            }
            self.expiry_ms_min = expiry_ms_min;
            for offset in expired {
                let forgotten_ms = now.monotonic_ms + EXPIRED_LOCKS_MS;
                self.expired_locks =
                    ExpiredLocks { count: self.expired_locks(now) + 1, forgotten_ms };
                self.fail(now, offset, AttemptFailure::Abandoned);
            }
        }
        while self.active.len() < self.settings.locks_max
            && let Some((offset, record)) = self.delays.pop_due(now)
        {
            self.make_available(offset, record);
        }
    }

    /// The time after which `advance` may have work.
    pub(crate) fn time_to_next(&self, now: QueueTime) -> Option<Duration> {
        let expiry = Some(self.expiry_ms_min).filter(|it| *it < i64::MAX);
        let expiry = expiry.map(|it| Duration::from_millis((it - now.monotonic_ms).max(0) as u64));
        let due =
            self.delays.time_to_next(now).filter(|_| self.active.len() < self.settings.locks_max);
        expiry.into_iter().chain(due).min()
    }

    /// The log has no record at these offsets any more. A locked record stays, because its worker has it.
    pub(crate) fn remove_absent(&mut self, now: QueueTime, offsets: Range<u64>) {
        let absent = Vec::from_iter(self.available.range(offsets).copied());
        self.count_expired(now, absent.len() as u64);
        absent.into_iter().for_each(|offset| self.finish(offset));
    }

    /// Gives up the records before the log start.
    pub(crate) fn remove_before(&mut self, now: QueueTime, log_start: u64) {
        self.remove_absent(now, 0..log_start);
        self.count_expired(now, log_start.saturating_sub(self.next));
        self.skip_to(log_start);
        if self.parked_offset_min < log_start {
            let (delayed, dead) = (self.delays.len(), self.dead.len());
            let (changed_keys, mut offset_min) = (&mut self.changed_keys, u64::MAX);
            let mut keeps = |offset: u64| {
                match offset < log_start {
                    true => _ = changed_keys.insert(offset, None),
                    false => offset_min = offset_min.min(offset),
                }
                offset >= log_start
            };
            self.delays.retain(&mut keeps);
            self.dead.retain(|offset| keeps(*offset));
            self.parked_offset_min = offset_min;
            self.is_changed |= !self.changed_keys.is_empty();
            self.count_expired(now, (delayed - self.delays.len()) as u64);
            if self.settings.dead_log.is_none() && self.dead.len() < dead {
                self.counts.dropped += (dead - self.dead.len()) as u64;
                self.counts.last_loss_ms = now.wall.latest.0;
            }
            // The unused capacity would count against the memory.
            self.dead.shrink_to(2 * self.dead.len());
        }
    }

    /// Gives up the unread offsets before the log start. Some may never have had records, so they are not counted.
    pub(crate) fn skip_uncounted(&mut self, now_ms: i64, log_start: u64) {
        (self.counts.last_unknown_loss_ms, self.is_changed) = (now_ms, true);
        self.skip_to(log_start);
    }

    fn count_expired(&mut self, now: QueueTime, count: u64) {
        if count > 0 {
            self.counts.expired += count;
            (self.counts.last_loss_ms, self.is_changed) = (now.wall.latest.0, true);
        }
    }
}

/// Dead letters.
impl Queue {
    /// The first dying records whose state is stored.
    pub(crate) fn letters_due(&mut self, now: QueueTime, count_max: usize) -> Vec<DyingRecord> {
        let record = |offset: &u64| match self.active[offset] {
            ActiveRecord { phase: Phase::Dying(cause), attempts, .. } => {
                DyingRecord { offset: *offset, attempts, cause }
            }
            _ => unreachable!("only a letter ends a dying record"),
        };
        let due = Vec::from_iter(self.dying_saved.iter().take(count_max).map(record));
        if ClusterBug::DoneBeforeDeadLetter.is_planted() {
            due.iter().for_each(|it| self.mark_dead(now, it.offset));
        }
        due
    }

    /// The dead letter of a record is durable.
    pub(crate) fn mark_dead(&mut self, now: QueueTime, offset: u64) {
        if !self.dying_saved.remove(&offset) {
            return;
        }
        self.counts.dead_letters += 1;
        if self.has_room_for_dead() {
            self.keep_dead(offset);
        } else {
            self.finish(offset);
            self.counts.forgotten += 1;
            self.counts.last_forgotten_ms = now.wall.latest.0;
        }
    }

    /// The log has removed a dying record before its letter was written.
    pub(crate) fn expire_dying(&mut self, now: QueueTime, offset: u64) {
        if self.dying_saved.remove(&offset) {
            self.finish(offset);
            self.count_expired(now, 1);
        }
    }

    /// Ends the dying of records in a group without a log for letters, as far as there is room.
    pub(crate) fn mark_dead_without_letters(&mut self) {
        while self.has_room_for_dead()
            && let Some(offset) = self.dying_saved.pop_first()
        {
            self.keep_dead(offset);
        }
    }

    pub(crate) fn has_room_for_dead(&self) -> bool {
        has_room(self.dead.len(), self.is_memory_full.dead)
    }

    /// Offers the dead records again, with all their attempts. Returns their number.
    pub(crate) fn retry(&mut self) -> u64 {
        if self.settings.dead_log.is_none() {
            std::mem::take(&mut self.dying_saved).into_iter().for_each(|it| self.keep_dead(it));
        }
        let dead = std::mem::take(&mut self.dead);
        dead.iter().for_each(|offset| self.delay_until(*offset, 0));
        dead.len() as u64
    }

    fn kill(&mut self, offset: u64, record: ActiveRecord, cause: DeathCause) {
        self.active.insert(offset, ActiveRecord { phase: Phase::Dying(cause), ..record });
        self.is_changed = true;
        match self.settings.dead_log {
            None if self.has_room_for_dead() => self.keep_dead(offset),
            _ => self.dying_unsaved.push(offset),
        }
    }

    fn keep_dead(&mut self, offset: u64) {
        self.finish(offset);
        self.dead.push(offset);
        self.set_key(offset, Some(Parked::DEAD));
    }
}

/// True if a queue with this many delayed records, or dead ones, may get another.
fn has_room(count: usize, is_memory_full: bool) -> bool {
    count < if is_memory_full { PARKED_MIN } else { PARKED_MAX }
}

impl ActiveRecord {
    fn is_locked_by(&self, by: LockOwner) -> bool {
        matches!(self.phase, Phase::Locked { owner, .. } if owner == by)
    }
}
