//! The clock trait. It has a monotonic time and a wall-clock time.

use std::fmt::Debug;
use std::ops::{Add, Sub};
use std::time::Duration;

/// Nanoseconds since a fixed moment of this process. Never decreases.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MonotonicTime(pub u64);

impl MonotonicTime {
    /// The duration since `earlier`, or zero if `earlier` is later.
    pub fn since(self, earlier: MonotonicTime) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// The last multiple of `tick`. Timers that are set to such times fire together, so the process
    /// wakes only once for them. A tick of zero changes nothing.
    pub fn round_down(self, tick: Duration) -> MonotonicTime {
        let nanos = u64::try_from(tick.as_nanos()).unwrap_or(u64::MAX).max(1);
        MonotonicTime(self.0 - self.0 % nanos)
    }
}

impl Add<Duration> for MonotonicTime {
    type Output = MonotonicTime;
    fn add(self, duration: Duration) -> MonotonicTime {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        MonotonicTime(self.0.saturating_add(nanos))
    }
}

impl Sub for MonotonicTime {
    type Output = Duration;
    fn sub(self, earlier: MonotonicTime) -> Duration {
        self.since(earlier)
    }
}

/// Milliseconds since 1970-01-01T00:00:00Z. Can jump in both directions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WallMillis(pub i64);

/// A source of monotonic and wall-clock time.
pub trait Clock: Debug + Send + Sync + 'static {
    /// Monotonic time, for durations.
    fn monotonic(&self) -> MonotonicTime;
    /// Wall-clock time, for timestamps.
    fn wall(&self) -> WallMillis;
}
