//! The clock of an Obelisk, by which it grants lanes. It follows the wall clock and never goes
//! back, not even over a restart, because the directory contains the time of the last grant.

use pyralog_counter::MonotonicWallClock;
use pyralog_env::Clock;
use pyralog_model::LogicalTime;
use pyralog_pharaoh::DirectoryHub;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A Pyramid whose clock is slewed gains less than this between two comparisons, and slows down by itself.
const PYRAMID_AHEAD_MS_MAX: u64 = 250;

/// Clones are the same clock.
#[derive(Debug, Clone)]
pub(crate) struct ObeliskClock {
    clock: Arc<dyn Clock>,
    hub: DirectoryHub,
    monotonic_wall: Arc<Mutex<MonotonicWallClock>>,
}

impl ObeliskClock {
    /// `hub` publishes this Obelisk's directory.
    pub(crate) fn new(clock: Arc<dyn Clock>, hub: DirectoryHub) -> ObeliskClock {
        let monotonic_wall = MonotonicWallClock::new(0, clock.monotonic());
        ObeliskClock { clock, hub, monotonic_wall: Arc::new(Mutex::new(monotonic_wall)) }
    }

    /// The present time in whole milliseconds.
    pub(crate) fn now(&self) -> LogicalTime {
        let directory = self.hub.directory();
        // The clocks are read under the lock, so that their values are in order.
        let mut monotonic_wall = self.lock();
        let (wall, monotonic) = (self.clock.wall(), self.clock.monotonic());
        if directory.last_index() == 0 {
            // The time of the last grant is not known yet. The wall clock must not be used before,
            // because it would be followed however far ahead it is.
            return LogicalTime::from_unix_ms(monotonic_wall.elapsed(monotonic));
        }
        monotonic_wall.raise_to(directory.clock().unix_ms(), monotonic);
        LogicalTime::from_unix_ms(monotonic_wall.now(wall, monotonic))
    }

    /// From now on the clock shows at least `floor`.
    pub(crate) fn raise_to(&self, floor: LogicalTime) {
        self.lock().raise_to(floor.unix_ms(), self.clock.monotonic());
    }

    /// Returns the time, after following that of a Pyramid that is far ahead. Such a Pyramid has the time of an earlier leader.
    pub(crate) fn compare(&self, pyramid: LogicalTime) -> LogicalTime {
        if pyramid > self.now().plus_ms(PYRAMID_AHEAD_MS_MAX) {
            self.raise_to(pyramid);
        }
        self.now()
    }

    fn lock(&self) -> MutexGuard<'_, MonotonicWallClock> {
        self.monotonic_wall.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
