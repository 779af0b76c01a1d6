//! Makes a partition remember each batch with an idempotency key for a fixed time.
//!
//! The table of sessions is bounded, and drops the oldest of these batches. So the leader admits them at a limited rate,
//! with a token bucket. A new leader does not know when the batches in the table have arrived, and takes them for recent.

use pyralog_env::MonotonicTime;
use pyralog_model::{ApiError, ErrorCode};
use std::time::Duration;

/// The manual promises this time.
const KEY_LIFETIME_MIN: Duration = Duration::from_secs(120);
/// The bucket holds the tokens of this time.
const BURST: Duration = Duration::from_secs(20);
/// A new leader has at least the tokens of this time, for the appends that have waited for it.
const FIRST_BURST: Duration = Duration::from_secs(1);
/// The rate fills the table in this time. That leaves room for ten changes of the leader within the lifetime of a key.
const FILL_TIME: Duration =
    KEY_LIFETIME_MIN.saturating_add(BURST).saturating_add(FIRST_BURST.saturating_mul(10));

/// The token bucket of one leader.
#[derive(Debug)]
pub(super) struct KeyWindow {
    full_at: MonotonicTime,
}

impl KeyWindow {
    /// `inherited` is the number of sessions in the table. `capacity` is the number of batches with a key that it keeps.
    pub(super) fn new(now: MonotonicTime, inherited: usize, capacity: usize) -> KeyWindow {
        let used = interval(capacity) * inherited as u32;
        KeyWindow { full_at: now + used.min(BURST - FIRST_BURST) }
    }

    /// Counts a new batch.
    ///
    /// # Errors
    /// `overloaded` if the table might then drop a batch too early.
    pub(super) fn admit(&mut self, now: MonotonicTime, capacity: usize) -> Result<(), ApiError> {
        let full_at = self.full_at.max(now) + interval(capacity);
        if full_at.since(now) > BURST {
            let message = format!(
                "the partition gets more than {} batches with an idempotency key in a second, and \
                 cannot remember them; send larger appends, or use more partitions",
                capacity as u64 / FILL_TIME.as_secs()
            );
            return Err(ApiError::new(ErrorCode::Overloaded, message));
        }
        self.full_at = full_at;
        Ok(())
    }
}

/// The time in which the bucket gets one token.
fn interval(capacity: usize) -> Duration {
    FILL_TIME / capacity as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_leaders_together_admit_no_more_than_the_table_keeps() {
        const CAPACITY: usize = 1_500;
        for tenure_seconds in [12, 60, 121] {
            let start = MonotonicTime::default();
            let (mut window, mut admitted) = (KeyWindow::new(start, 0, CAPACITY), 0);
            for second in 0..=KEY_LIFETIME_MIN.as_secs() {
                let now = start + Duration::from_secs(second);
                admitted += (0..).take_while(|_| window.admit(now, CAPACITY).is_ok()).count();
                if second % tenure_seconds == 0 && second < KEY_LIFETIME_MIN.as_secs() {
                    window = KeyWindow::new(now, admitted, CAPACITY);
                }
            }
            assert!((1_400..=CAPACITY).contains(&admitted), "{tenure_seconds}: {admitted}");
        }
    }
}
