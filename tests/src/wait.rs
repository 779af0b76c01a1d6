//! Waits for conditions, and never for a fixed time.

use crate::launcher::is_simulated;
use std::thread;
use std::time::{Duration, Instant};

/// The interval between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
const SIMULATED_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// Simulated time is free and checks are not, so their interval grows to this.
const SIMULATED_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// The pause of a client between two requests. A simulated request takes no time, so a client without a longer
/// pause would compute for many seconds in each simulated one.
pub fn pause(interval: Duration) {
    thread::sleep(if is_simulated() { interval.max(SIMULATED_INTERVAL_MIN) } else { interval });
}

/// Calls `condition` until it returns a value or the timeout is over.
pub fn until<T>(timeout: Duration, mut condition: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        if let Some(value) = condition() {
            return Some(value);
        }
        if start.elapsed() >= timeout {
            return None;
        }
        thread::sleep(match is_simulated() {
            true => (start.elapsed() / 3).clamp(SIMULATED_INTERVAL_MIN, SIMULATED_INTERVAL_MAX),
            false => POLL_INTERVAL,
        });
    }
}

/// Calls `condition` until it is true. Returns false after the timeout.
pub fn holds(timeout: Duration, mut condition: impl FnMut() -> bool) -> bool {
    until(timeout, || condition().then_some(())).is_some()
}
