//! Time limits grow while this node is overloaded.
//!
//! When thousands of partitions change their epoch, or the machine is busy, heartbeats are late. If the
//! nodes took each other for silent then, they would end all epochs again, which delays the next
//! heartbeats. So a node adds time to its limits after it has been late itself, and after many changes
//! of partitions, which the other nodes must handle too. A reset connection is still noticed at once.

use pyralog_env::MonotonicTime;
use std::time::Duration;

/// The extra time halves within this many election timeouts.
const HALF_LIFE_FACTOR: u32 = 6;
/// The extra time is at most this many election timeouts.
const PATIENCE_FACTOR_MAX: u32 = 32;
/// This many changed partitions add one election timeout.
const CHANGES_PER_TIMEOUT: f64 = 500.0;
/// A message and its answer each wait in two nodes.
const DELAYS_PER_CALL: u32 = 4;

/// The time that is added to the limits for other nodes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Patience {
    timeout: Duration,
    extra: Duration,
    /// When `extra` was current.
    at: MonotonicTime,
}

impl Patience {
    pub(super) fn new(election_timeout: Duration) -> Patience {
        Patience { timeout: election_timeout, extra: Duration::ZERO, at: MonotonicTime::default() }
    }

    pub(super) fn get(&self, now: MonotonicTime) -> Duration {
        let half_lives = now.since(self.at).div_duration_f64(self.timeout * HALF_LIFE_FACTOR);
        self.extra.mul_f64(0.5_f64.powf(half_lives))
    }

    /// Timers of this node were late by `delay`. One such event adds little, however long it is.
    pub(super) fn add_delay(&mut self, now: MonotonicTime, delay: Duration) {
        if delay >= self.timeout / 4 {
            let current = self.get(now);
            self.set(now, (delay * DELAYS_PER_CALL).clamp(current, (current + self.timeout) * 2));
        }
    }

    /// The roles of this many partitions have changed.
    pub(super) fn add_changes(&mut self, now: MonotonicTime, partitions: usize) {
        let added = self.timeout.mul_f64(partitions as f64 / CHANGES_PER_TIMEOUT);
        self.set(now, self.get(now) + added);
    }

    fn set(&mut self, now: MonotonicTime, extra: Duration) {
        (self.extra, self.at) = (extra.min(self.timeout * PATIENCE_FACTOR_MAX), now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(300);
    const START: MonotonicTime = MonotonicTime(1);

    #[test]
    fn repeated_delays_add_more_than_a_long_one() {
        let mut patience = Patience::new(TIMEOUT);
        patience.add_delay(START, TIMEOUT / 5);
        assert_eq!(patience.get(START), Duration::ZERO);
        patience.add_delay(START, Duration::from_secs(60));
        assert_eq!(patience.get(START), TIMEOUT * 2);
        (0..5).for_each(|_| patience.add_delay(START, Duration::from_secs(1)));
        assert_eq!(patience.get(START), Duration::from_secs(4));
    }

    #[test]
    fn the_extra_time_is_bounded_and_ends() {
        let mut patience = Patience::new(TIMEOUT);
        patience.add_changes(START, 1_000_000);
        assert_eq!(patience.get(START), TIMEOUT * PATIENCE_FACTOR_MAX);
        assert!(patience.get(START + Duration::from_secs(20)) < TIMEOUT / 10);
    }
}
