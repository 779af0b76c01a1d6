//! Waits for conditions, and never for a fixed time.

use std::thread;
use std::time::{Duration, Instant};

/// The interval between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Simulated time is free and checks are not, so their interval grows to this.
const SIMULATED_INTERVAL_MAX: Duration = Duration::from_millis(500);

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
        thread::sleep(match crate::launcher::is_simulated() {
            true => (start.elapsed() / 3).clamp(5 * POLL_INTERVAL, SIMULATED_INTERVAL_MAX),
            false => POLL_INTERVAL,
        });
    }
}

/// Calls `condition` until it is true. Returns false after the timeout.
pub fn holds(timeout: Duration, mut condition: impl FnMut() -> bool) -> bool {
    until(timeout, || condition().then_some(())).is_some()
}
