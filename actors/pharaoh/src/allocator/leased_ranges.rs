//! The values of one leased counter that this node may issue: the range in use, and the next one,
//! which is leased when half of the first is used. The size of a lease follows the demand. Pure.

use pyralog_env::MonotonicTime;
use std::time::Duration;

/// The smallest and the largest lease, in values.
const LEASE_MIN: u32 = 1_000;
const LEASE_MAX: u32 = 1_000_000;
/// Leases grow if a range lasts less than the first duration, and shrink if it lasts longer than
/// the second.
const RANGE_LASTS_MIN: Duration = Duration::from_secs(1);
const RANGE_LASTS_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, Default)]
struct LeasedRange {
    next: u64,
    remaining: u64,
    size: u64,
}

#[derive(Debug)]
pub(crate) struct LeasedRanges {
    current: LeasedRange,
    spare: Option<LeasedRange>,
    lease_size: u32,
    current_since: MonotonicTime,
    is_leasing: bool,
}

impl LeasedRanges {
    pub(crate) fn new(now: MonotonicTime) -> LeasedRanges {
        LeasedRanges {
            current: LeasedRange::default(),
            spare: None,
            lease_size: LEASE_MIN,
            current_since: now,
            is_leasing: false,
        }
    }

    /// Takes `count` consecutive values and returns the first, or `None` if no range has so many.
    /// The rest of a range that is too short is never issued.
    pub(crate) fn take(&mut self, now: MonotonicTime, count: u32) -> Option<u64> {
        let count = u64::from(count);
        if self.current.remaining < count {
            let spare = self.spare.filter(|spare| spare.remaining >= count)?;
            self.spare = None;
            self.current = spare;
            self.adapt_lease_size(now);
        }
        let first = self.current.next;
        self.current.next += count;
        self.current.remaining -= count;
        Some(first)
    }

    /// Gives up all values up to `floor`.
    pub(crate) fn skip_to(&mut self, floor: u64) {
        for range in [&mut self.current].into_iter().chain(&mut self.spare) {
            let skipped = (floor + 1).saturating_sub(range.next).min(range.remaining);
            (range.next, range.remaining) = (range.next + skipped, range.remaining - skipped);
        }
        self.spare = self.spare.filter(|spare| spare.remaining > 0);
    }

    /// How many values to lease now, if any. `waiting` is the number of values that callers wait
    /// for. The result of the lease is reported by `leased` or `lease_failed`.
    pub(crate) fn next_lease(&mut self, waiting: u32) -> Option<u32> {
        let is_low = self.spare.is_none() && self.current.remaining <= self.current.size / 2;
        if self.is_leasing || !(is_low || waiting > 0) {
            return None;
        }
        self.is_leasing = true;
        Some(self.lease_size.max(waiting))
    }

    pub(crate) fn leased(&mut self, first: u64, count: u32) {
        self.is_leasing = false;
        let size = u64::from(count);
        self.spare = Some(LeasedRange { next: first, remaining: size, size });
    }

    pub(crate) fn lease_failed(&mut self) {
        self.is_leasing = false;
    }

    /// The size of the next lease.
    pub(crate) fn lease_size(&self) -> u32 {
        self.lease_size
    }

    pub(crate) fn remaining(&self) -> u64 {
        self.current.remaining + self.spare.map_or(0, |spare| spare.remaining)
    }

    fn adapt_lease_size(&mut self, now: MonotonicTime) {
        let lasted = now.since(self.current_since);
        self.current_since = now;
        if lasted < RANGE_LASTS_MIN {
            self.lease_size = self.lease_size.saturating_mul(4).min(LEASE_MAX);
        } else if lasted > RANGE_LASTS_MAX {
            self.lease_size = (self.lease_size / 2).max(LEASE_MIN);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> MonotonicTime {
        MonotonicTime(seconds * 1_000_000_000)
    }

    /// Grants the lease that `ranges` needs now. `owner` is the next free value.
    fn serve(ranges: &mut LeasedRanges, owner: &mut u64, waiting: u32) -> Option<u32> {
        let count = ranges.next_lease(waiting)?;
        ranges.leased(*owner, count);
        *owner += u64::from(count);
        Some(count)
    }

    /// Takes the rest of the current range, and the first value of the next one.
    fn use_up(ranges: &mut LeasedRanges, now: MonotonicTime) {
        ranges.take(now, ranges.current.remaining as u32).unwrap();
        ranges.take(now, 1).unwrap();
    }

    #[test]
    fn values_increase_and_the_next_range_is_leased_at_half() {
        let (mut ranges, mut owner) = (LeasedRanges::new(at(0)), 1);
        assert_eq!(serve(&mut ranges, &mut owner, 1), Some(1_000));
        let mut last = 0;
        for _ in 0..500 {
            let first = ranges.take(at(0), 1).unwrap();
            assert!(first > last);
            last = first;
        }
        assert!(serve(&mut ranges, &mut owner, 0).is_some(), "half of the range is used");
        assert_eq!(serve(&mut ranges, &mut owner, 0), None);
        for _ in 0..1_000 {
            let first = ranges.take(at(0), 1).unwrap();
            assert!(first > last);
            last = first;
        }
    }

    #[test]
    fn the_lease_size_follows_the_demand() {
        let (mut ranges, mut owner) = (LeasedRanges::new(at(0)), 1);
        for _ in 0..10 {
            serve(&mut ranges, &mut owner, 1);
            use_up(&mut ranges, at(0));
        }
        assert_eq!(ranges.lease_size(), LEASE_MAX);
        for hour in 1..30 {
            serve(&mut ranges, &mut owner, 1);
            use_up(&mut ranges, at(hour * 3_600));
        }
        assert_eq!(ranges.lease_size(), LEASE_MIN);
    }

    #[test]
    fn a_take_that_exceeds_the_lease_size_is_leased_as_a_whole() {
        let (mut ranges, mut owner) = (LeasedRanges::new(at(0)), 1);
        assert_eq!(ranges.take(at(0), 5_000_000), None);
        assert_eq!(serve(&mut ranges, &mut owner, 5_000_000), Some(5_000_000));
        assert_eq!(ranges.take(at(0), 5_000_000), Some(1));
        assert_eq!(ranges.remaining(), 0);
    }

    #[test]
    fn there_is_one_lease_at_a_time_and_a_failed_one_is_repeated() {
        let mut ranges = LeasedRanges::new(at(0));
        assert_eq!(ranges.next_lease(1), Some(1_000));
        assert_eq!(ranges.next_lease(1), None);
        ranges.lease_failed();
        assert_eq!(ranges.next_lease(1), Some(1_000));
    }
}
