//! Counts the requests of one kind, their errors and their durations.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The upper bounds of the histogram's buckets, in microseconds. They reach from an answer from memory
/// to a rebalance of a consumer group.
const BOUNDS_MICROS: [u64; 17] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 5_000_000, 10_000_000, 30_000_000,
];

/// The counters of one kind of request. A request without an error takes no lock.
#[derive(Debug, Default)]
pub struct RequestMetrics {
    /// The last bucket has no upper bound.
    buckets: [AtomicU64; BOUNDS_MICROS.len() + 1],
    total_micros: AtomicU64,
    errors: Mutex<BTreeMap<String, u64>>,
}

/// The values of [`RequestMetrics`] at one time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestCounts {
    /// All requests, with and without an error.
    pub requests: u64,
    /// The sum of their durations.
    pub total_time: Duration,
    /// Each bound, and the requests that took at most that long.
    pub within: Vec<(Duration, u64)>,
    /// The requests that have failed, by their error.
    pub errors: BTreeMap<String, u64>,
}

impl RequestMetrics {
    /// Counts a request. Each different `error` becomes a series, so it must not be a client's text.
    pub fn record(&self, duration: Duration, error: Option<impl Display>) {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let bucket = BOUNDS_MICROS.partition_point(|bound| *bound < micros);
        self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        self.total_micros.fetch_add(micros, Ordering::Relaxed);
        if let Some(error) = error {
            let mut errors = self.errors.lock().unwrap_or_else(PoisonError::into_inner);
            *errors.entry(error.to_string()).or_default() += 1;
        }
    }

    /// The current values.
    pub fn counts(&self) -> RequestCounts {
        // The errors are read first, so that they never exceed the requests.
        let errors = self.errors.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let (mut requests, mut within) = (0, Vec::new());
        for (index, bucket) in self.buckets.iter().enumerate() {
            requests += bucket.load(Ordering::Relaxed);
            within
                .extend(BOUNDS_MICROS.get(index).map(|it| (Duration::from_micros(*it), requests)));
        }
        let total_time = Duration::from_micros(self.total_micros.load(Ordering::Relaxed));
        RequestCounts { requests, total_time, within, errors }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_has_all_requests_up_to_its_bound() {
        let metrics = RequestMetrics::default();
        for (micros, error) in [(100, None), (101, Some(3)), (250, Some(3)), (60_000_000, Some(7))]
        {
            metrics.record(Duration::from_micros(micros), error);
        }
        let counts = metrics.counts();
        assert_eq!((counts.requests, counts.total_time.as_micros()), (4, 60_000_451));
        assert_eq!(counts.within[0], (Duration::from_micros(100), 1));
        assert_eq!(counts.within[1], (Duration::from_micros(250), 3));
        assert_eq!(counts.within.last(), Some(&(Duration::from_secs(30), 3)));
        assert_eq!(counts.errors, BTreeMap::from([("3".to_owned(), 2), ("7".to_owned(), 1)]));
    }
}
