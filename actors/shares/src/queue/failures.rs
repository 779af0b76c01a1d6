//! Ends failed attempts, and decides which records come alone.
//!
//! One record can kill its worker, or make it release a whole take. The other records must not die of that. So a
//! record is *suspect* after its worker has abandoned it, and in a repeated last attempt. Suspects come alone until a
//! worker accepts one. That shows that an outage has ended, and the others come together, *on trial*. A record that
//! is abandoned on trial, or fails its last attempt there, gets an attempt alone.

use super::stored::{DeathCause, Parked};
use super::{ActiveRecord, Queue, QueueTime};
use std::time::Duration;

/// What the last attempt says about a record. It is not stored, so a new leader only suspects last attempts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Suspicion {
    #[default]
    None,
    Abandoned,
    FailedOnTrial,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AttemptFailure {
    /// The next attempt follows after this delay, or else after the backoff.
    Released(Option<Duration>),
    /// The lock has expired, or the connection has ended.
    Abandoned,
}

impl Queue {
    pub(super) fn is_suspect(&self, record: &ActiveRecord) -> bool {
        record.suspicion != Suspicion::None
            || record.attempts > 0 && record.attempts >= self.settings.attempts_max - 1
    }

    pub(super) fn comes_alone(&self, record: &ActiveRecord) -> bool {
        record.suspicion == Suspicion::FailedOnTrial
            || self.is_suspect(record) && !self.trusts_suspects
    }

    pub(super) fn accept(&mut self, offset: u64) {
        self.trusts_suspects |= self.is_suspect(&self.active[&offset]);
        self.finish(offset);
    }

    pub(super) fn reject(&mut self, offset: u64) {
        self.kill(offset, self.after_attempt(offset), DeathCause::Rejected);
    }

    /// Ends a lock whose attempt has failed.
    pub(super) fn fail(&mut self, now: QueueTime, offset: u64, failure: AttemptFailure) {
        let mut record = self.after_attempt(offset);
        let is_last = record.attempts >= self.settings.attempts_max;
        record.suspicion = match failure {
            _ if is_last && record.is_on_trial => Suspicion::FailedOnTrial,
            AttemptFailure::Released(_) => Suspicion::None,
            AttemptFailure::Abandoned
                if record.is_on_trial || record.suspicion == Suspicion::FailedOnTrial =>
            {
                Suspicion::FailedOnTrial
            }
            AttemptFailure::Abandoned => Suspicion::Abandoned,
        };
        self.trusts_suspects &= !self.is_suspect(&record);
        if is_last && !record.is_on_trial {
            return self.kill(offset, record, DeathCause::AttemptsUsed);
        }
        let delay = match failure {
            AttemptFailure::Released(Some(delay)) => delay,
            _ => self.backoff_after(record.attempts),
        };
        record.attempts -= u16::from(is_last);
        if delay.is_zero() {
            self.make_available(offset, record);
            self.is_changed = true;
            if record.has_key {
                self.set_key(offset, Some(Parked::delayed(0, record.attempts)));
            }
        } else {
            self.active.remove(&offset);
            let parked = self.delays.add_for(now, offset, record, delay);
            self.set_key(offset, Some(parked));
        }
    }

    /// A longer backoff would let the log remove the record before its next attempt.
    fn backoff_after(&self, attempts: u16) -> Duration {
        let limit = self.retention_ms.map(|ms| Duration::from_millis(ms / 2));
        self.settings.backoff_after(attempts).min(limit.unwrap_or(Duration::MAX))
    }

    fn after_attempt(&self, offset: u64) -> ActiveRecord {
        let record = self.active[&offset];
        ActiveRecord { attempts: record.attempts.saturating_add(1), ..record }
    }
}
