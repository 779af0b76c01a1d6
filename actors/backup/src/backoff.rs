//! The pauses between failed attempts.

use std::time::Duration;

const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The longest pause while readers or an operator wait for the result.
pub(crate) const AWAITED_PAUSE_MAX: Duration = Duration::from_secs(5);

/// Doubles the pause with each failure. `default()` is the state after a success.
#[derive(Debug, Default)]
pub(crate) struct Backoff(Duration);

impl Backoff {
    /// True if the last attempt has failed.
    pub(crate) fn has_failed(&self) -> bool {
        !self.0.is_zero()
    }

    /// The pause after another failure.
    pub(crate) fn next_pause(&mut self, pause_max: Duration) -> Duration {
        self.0 = (self.0 * 2).clamp(PAUSE_MIN, pause_max);
        self.0
    }
}
