//! When a child is restarted, with which siblings, how soon, and how often.

use std::collections::VecDeque;
use std::time::Duration;

use pyralog_env::MonotonicTime;

/// When a child that ended is started again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Restart {
    /// Always, however it ended.
    Permanent,
    /// Only when it failed or was killed.
    Transient,
    /// Never.
    Temporary,
}

impl Restart {
    /// The name that listings show.
    pub fn name(self) -> &'static str {
        match self {
            Restart::Permanent => "permanent",
            Restart::Transient => "transient",
            Restart::Temporary => "temporary",
        }
    }
}

/// Which siblings are stopped and started again when one child is restarted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestartStrategy {
    /// The failed child alone: siblings do not depend on each other.
    OneForOne,
    /// Every child: they are useless without each other.
    OneForAll,
    /// The failed child and all that start after it: they hold references to it.
    RestForOne,
}

impl RestartStrategy {
    /// Whether `sibling` is restarted when `failed` is. Both are positions in start order.
    pub(crate) fn restarts(self, failed: u64, sibling: u64) -> bool {
        match self {
            RestartStrategy::OneForOne => sibling == failed,
            RestartStrategy::OneForAll => true,
            RestartStrategy::RestForOne => sibling >= failed,
        }
    }

    /// The name that listings show.
    pub fn name(self) -> &'static str {
        match self {
            RestartStrategy::OneForOne => "one_for_one",
            RestartStrategy::OneForAll => "one_for_all",
            RestartStrategy::RestForOne => "rest_for_one",
        }
    }
}

/// The delay before a restart or a retry: `first`, doubled with each consecutive failure, at most `max`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    /// The delay after the first failure.
    pub first: Duration,
    /// The longest delay. A child that has run for this long is healthy: its earlier
    /// failures no longer count.
    pub max: Duration,
}

impl Default for Backoff {
    /// From 10 ms to 5 s.
    fn default() -> Backoff {
        Backoff { first: Duration::from_millis(10), max: Duration::from_secs(5) }
    }
}

impl Backoff {
    /// The delay after `failures` consecutive failures; `failures` counts from 1.
    pub fn delay(&self, failures: u32) -> Duration {
        let doublings = failures.saturating_sub(1).min(31);
        self.first.saturating_mul(1 << doublings).min(self.max)
    }

    /// The delay after one more failure. `last` is the delay before it, or zero after a success.
    pub fn after(&self, last: Duration) -> Duration {
        last.saturating_mul(2).max(self.first).min(self.max)
    }

    /// Whether a child that ran for `uptime` is healthy.
    pub(crate) fn is_healthy_after(&self, uptime: Duration) -> bool {
        uptime >= self.max
    }
}

/// How many restarts a supervisor allows: at most `restarts_max` within `period`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestartIntensity {
    /// Restarts allowed within the period. With one more the supervisor gives up.
    pub restarts_max: u32,
    /// The length of the sliding window.
    pub period: Duration,
}

impl RestartIntensity {
    /// No limit: the supervisor never gives up.
    pub const fn unlimited() -> RestartIntensity {
        RestartIntensity { restarts_max: u32::MAX, period: Duration::ZERO }
    }

    fn is_unlimited(&self) -> bool {
        self.restarts_max == u32::MAX
    }
}

impl Default for RestartIntensity {
    /// Five restarts in ten seconds.
    fn default() -> RestartIntensity {
        RestartIntensity { restarts_max: 5, period: Duration::from_secs(10) }
    }
}

/// The sliding window of one supervisor's restarts.
#[derive(Debug)]
pub(crate) struct RestartWindow {
    intensity: RestartIntensity,
    restarts: VecDeque<MonotonicTime>,
}

impl RestartWindow {
    pub(crate) fn new(intensity: RestartIntensity) -> RestartWindow {
        RestartWindow { intensity, restarts: VecDeque::new() }
    }

    /// Counts a restart at `now`. Returns false when it exceeds the intensity.
    pub(crate) fn allows(&mut self, now: MonotonicTime) -> bool {
        if self.intensity.is_unlimited() {
            return true;
        }
        while self.restarts.front().is_some_and(|then| now.since(*then) > self.intensity.period) {
            self.restarts.pop_front();
        }
        self.restarts.push_back(now);
        self.restarts.len() <= self.intensity.restarts_max as usize
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn each_strategy_restarts_its_own_set() {
        let check = |strategy: RestartStrategy, failed: u64, expect: &[u64]| {
            let set: Vec<u64> = (0..4).filter(|child| strategy.restarts(failed, *child)).collect();
            assert_eq!(set, expect, "{} with child {failed} failed", strategy.name());
        };
        check(RestartStrategy::OneForOne, 1, &[1]);
        check(RestartStrategy::OneForAll, 1, &[0, 1, 2, 3]);
        check(RestartStrategy::RestForOne, 1, &[1, 2, 3]);
        check(RestartStrategy::RestForOne, 0, &[0, 1, 2, 3]);
        check(RestartStrategy::RestForOne, 3, &[3]);
    }

    #[test]
    fn the_default_delay_doubles_from_ten_milliseconds_to_five_seconds() {
        let delays: Vec<u128> =
            (1..=11).map(|failures| Backoff::default().delay(failures).as_millis()).collect();
        assert_eq!(delays, [10, 20, 40, 80, 160, 320, 640, 1280, 2560, 5000, 5000]);
    }

    fn at(seconds: u64) -> MonotonicTime {
        MonotonicTime(seconds * 1_000_000_000)
    }

    #[test]
    fn an_intensity_of_zero_allows_no_restart() {
        let intensity = RestartIntensity { restarts_max: 0, period: Duration::from_secs(5) };
        assert!(!RestartWindow::new(intensity).allows(at(0)));
    }

    #[test]
    fn an_unlimited_intensity_allows_everything_and_stores_nothing() {
        let mut window = RestartWindow::new(RestartIntensity::unlimited());
        assert!((0..10_000).all(|_| window.allows(at(0))));
        assert!(window.restarts.is_empty());
    }

    proptest! {
        #[test]
        fn delays_never_shrink_and_stay_within_their_bounds(
            first in 0u64..10_000, more in 0u64..100_000, failures in 1u32..u32::MAX,
        ) {
            let backoff = Backoff {
                first: Duration::from_millis(first),
                max: Duration::from_millis(first + more),
            };
            let delay = backoff.delay(failures);
            prop_assert!(backoff.first <= delay && delay <= backoff.max);
            prop_assert!(delay <= backoff.delay(failures.saturating_add(1)));
        }

        /// The model stores every restart and counts the recent ones.
        #[test]
        fn the_window_agrees_with_a_count_of_all_restarts(
            restarts_max in 0u32..6,
            period in 1u64..20,
            gaps in prop::collection::vec(0u64..10, 1..60),
        ) {
            let intensity = RestartIntensity { restarts_max, period: Duration::from_secs(period) };
            let mut window = RestartWindow::new(intensity);
            let (mut now, mut history) = (0, Vec::new());
            for gap in gaps {
                now += gap;
                history.push(now);
                let recent = history.iter().filter(|then| now - **then <= period).count();
                prop_assert_eq!(window.allows(at(now)), recent <= restarts_max as usize);
            }
        }
    }
}
