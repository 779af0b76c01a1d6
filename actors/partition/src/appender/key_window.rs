//! Makes a partition remember each batch with an idempotency key for a fixed time.
//!
//! The table of sessions is bounded, and drops the oldest of these batches. So the leader admits only as many of
//! them in that time as the table keeps.

use pyralog_env::MonotonicTime;
use pyralog_model::{ApiError, ErrorCode};
use std::collections::VecDeque;
use std::time::Duration;

/// The manual promises this time.
const KEY_LIFETIME_MIN: Duration = Duration::from_secs(120);

/// The times at which the recent batches with a key were admitted, the oldest first.
#[derive(Debug, Default)]
pub(super) struct KeyWindow(VecDeque<MonotonicTime>);

impl KeyWindow {
    /// Counts a new batch. `capacity` is the number of such batches that the table keeps.
    ///
    /// # Errors
    /// `overloaded` if the table might then drop a batch too early.
    pub(super) fn admit(&mut self, now: MonotonicTime, capacity: usize) -> Result<(), ApiError> {
        while self.0.pop_front_if(|time| now.since(*time) >= KEY_LIFETIME_MIN).is_some() {}
        if self.0.len() >= capacity {
            let message = format!(
                "the partition has got {capacity} batches with an idempotency key in {} s, and \
                 cannot remember more; send larger appends, or use more partitions",
                KEY_LIFETIME_MIN.as_secs()
            );
            return Err(ApiError::new(ErrorCode::Overloaded, message));
        }
        self.0.push_back(now);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_refused_until_the_oldest_one_may_be_forgotten() {
        let mut window = KeyWindow::default();
        let admitted = [0, 10, 20, 119, 120, 129, 130].map(|seconds| {
            window.admit(MonotonicTime::default() + Duration::from_secs(seconds), 2).is_ok()
        });
        assert_eq!(admitted, [true, true, false, false, true, false, true]);
    }
}
