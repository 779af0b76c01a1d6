//! Limits the takes of a worker to the records that it can finish within their locks.
//!
//! Kafka's clients ask for 500 records by default, however long a job takes. Their locks would expire together, and
//! other workers would repeat the jobs.

use std::time::Duration;
use tokio::time::Instant;

/// The limit of a worker whose speed is unknown.
const FIRST_RECORDS_MAX: usize = 8;

#[derive(Debug)]
pub(crate) struct FlowControl {
    records_max: usize,
    last_take: Option<TimedTake>,
}

#[derive(Debug, Clone, Copy)]
struct TimedTake {
    at: Instant,
    records: usize,
    records_max: usize,
    lock: Duration,
}

impl FlowControl {
    pub(crate) fn new() -> FlowControl {
        FlowControl { records_max: FIRST_RECORDS_MAX, last_take: None }
    }

    pub(crate) fn records_max(&self) -> usize {
        self.records_max
    }

    pub(crate) fn took(&mut self, now: Instant, records: usize, lock: Duration) {
        self.last_take = Some(TimedTake { at: now, records, records_max: self.records_max, lock });
    }

    /// A take can have several acknowledgements, and the last one decides.
    pub(crate) fn acknowledged(&mut self, now: Instant) {
        let Some(take) = self.last_take else { return };
        let time = now - take.at;
        // A third of the lock is the reserve for slower jobs.
        let budget = take.lock * 2 / 3;
        let fitting = take.records as u128 * budget.as_micros() / time.as_micros().max(1);
        // A worker that runs its jobs in parallel would not be quicker with fewer of them.
        let records_min = if time < take.lock { take.records_max } else { 1 };
        self.records_max = usize::try_from(fitting).unwrap_or(usize::MAX).max(records_min);
    }

    /// A worker that renews its locks needs no limit.
    pub(crate) fn renewed(&mut self) {
        *self = FlowControl { records_max: usize::MAX, last_take: None };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_grows_with_the_speed_and_falls_only_after_an_expired_lock() {
        let (mut flow, start) = (FlowControl::new(), Instant::now());
        let limits = [1, 29, 40, 9_000].map(|seconds| {
            flow.took(start, flow.records_max(), Duration::from_secs(30));
            flow.acknowledged(start + Duration::from_millis(1));
            flow.acknowledged(start + Duration::from_secs(seconds));
            flow.records_max()
        });
        assert_eq!(limits, [160, 160, 80, 1]);
    }
}
