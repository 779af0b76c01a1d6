//! The pauses between failed attempts.

use pyralog_behaviour::Backoff;
use std::time::Duration;

const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The longest pause while readers or an operator wait for the result.
pub(crate) const AWAITED_PAUSE_MAX: Duration = Duration::from_secs(5);

/// The pause after another failure. `last` is zero after a success.
pub(crate) fn next_pause(last: Duration, max: Duration) -> Duration {
    Backoff { first: PAUSE_MIN, max }.after(last)
}
