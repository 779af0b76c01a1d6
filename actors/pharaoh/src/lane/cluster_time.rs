//! The time of the cluster at a Pyramid. The ids of different Pyramids sort by it, so all must agree on it.
//!
//! A Pyramid asks the leader of the Obelisks every second. It follows a later time at once, and also the time in the
//! directory, from the last grant of a lane or from a restore. If it is slightly ahead, it slows down. If it is far
//! ahead, the leader follows it.

use crate::pharaoh::Pharaoh;
use crate::protocol::{ObeliskRequest, ObeliskResponse};
use pyralog_behaviour::ChildSpec;
use pyralog_directory::FeatureLevel;
use pyralog_env::MonotonicTime;
use pyralog_model::{LogicalTime, SIMULTANEOUS_MS};
use std::time::Duration;
use tokio::time::sleep;

/// Delays of messages explain a difference of up to this. A larger one is a step.
pub(super) const USUAL_DIFFERENCE: Duration = Duration::from_millis(10);
// The rest is for rounding, and for ids that are slightly ahead of the time.
const _: () = assert!(USUAL_DIFFERENCE.as_millis() + 5 <= SIMULTANEOUS_MS as u128);
/// Within this time, the time of one Pyramid reaches a new leader of the Obelisks, and from there all other Pyramids.
const SETTLING_TIME: Duration = Duration::from_secs(3);
/// The pause between two comparisons.
const COMPARISON_PAUSE: Duration = Duration::from_secs(1);
/// A request that waits for longer tells an outdated time.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(1);

/// A clock that never goes back. Pure.
#[derive(Debug)]
pub(super) struct ClusterTime {
    /// The time at `since`.
    base: LogicalTime,
    since: MonotonicTime,
    /// The clock runs at half speed until it has lost this much.
    excess: Duration,
    /// Until then, other Pyramids may have another time.
    settled_at: MonotonicTime,
}

impl ClusterTime {
    /// `time` may be behind that of the other Pyramids, if it comes from a new leader.
    pub(super) fn new(time: LogicalTime, at: MonotonicTime) -> ClusterTime {
        ClusterTime {
            base: time,
            since: at,
            excess: Duration::ZERO,
            settled_at: at + SETTLING_TIME,
        }
    }

    pub(super) fn at(&self, now: MonotonicTime) -> LogicalTime {
        let passed = now.since(self.since);
        let passed_ms = (passed - self.excess.min(passed / 2)).as_millis();
        self.base.plus_ms(u64::try_from(passed_ms).unwrap_or(u64::MAX))
    }

    /// Learns that `time` is reached. True if that is a step.
    pub(super) fn follow(&mut self, time: LogicalTime, now: MonotonicTime) -> bool {
        let behind = difference(time, self.at(now));
        if !behind.is_zero() {
            (self.base, self.since, self.excess) = (time, now, Duration::ZERO);
        }
        self.note_difference(behind, now)
    }

    /// Learns that this clock has shown `own` before the leader's has shown `leader`.
    pub(super) fn slow_down(&mut self, own: LogicalTime, leader: LogicalTime, now: MonotonicTime) {
        let ahead = difference(own, leader);
        if !ahead.is_zero() {
            (self.base, self.since, self.excess) = (self.at(now), now, ahead);
        }
        self.note_difference(ahead * 2, now);
    }

    /// How long other Pyramids may still have another time.
    pub(super) fn until_settled(&self, now: MonotonicTime) -> Duration {
        self.settled_at.since(now)
    }

    /// True if the difference is a step.
    fn note_difference(&mut self, difference: Duration, now: MonotonicTime) -> bool {
        let is_step = difference > USUAL_DIFFERENCE;
        if is_step {
            self.settled_at = self.settled_at.max(now + difference.min(SETTLING_TIME));
        }
        is_step
    }
}

/// Zero if `later` is earlier.
fn difference(later: LogicalTime, earlier: LogicalTime) -> Duration {
    Duration::from_millis(later.unix_ms().saturating_sub(earlier.unix_ms()))
}

/// The task that keeps the time of the lane close to that of the Obelisks.
pub(crate) fn cluster_time_child(pharaoh: Pharaoh) -> ChildSpec {
    ChildSpec::task("time", "cluster-time", move |_| {
        let pharaoh = pharaoh.clone();
        Ok(async move {
            tokio::join!(follow_directory(&pharaoh), compare_with_obelisks(&pharaoh));
            Ok(())
        })
    })
}

/// Follows the grants of all nodes, and the time that a restore sets.
async fn follow_directory(pharaoh: &Pharaoh) {
    let (mut directories, lane) = (pharaoh.hub().watch(), pharaoh.lane());
    while directories.changed().await.is_ok() {
        let time = directories.borrow_and_update().clock();
        lane.follow(time);
    }
}

/// Compares the time with the leader of the Obelisks. A single Pyramid has nobody to agree with.
async fn compare_with_obelisks(pharaoh: &Pharaoh) {
    let lane = pharaoh.lane();
    loop {
        sleep(COMPARISON_PAUSE).await;
        let directory = pharaoh.hub().directory();
        let is_needed = directory.supported_level() >= FeatureLevel::COMPARED_TIMES
            && directory.pyramids().nth(1).is_some();
        if let Some(own) = lane.time().filter(|_| is_needed)
            && let Ok(ObeliskResponse::Time(leader)) =
                pharaoh.call_or_relay(ObeliskRequest::CompareTime(own), COMPARISON_TIMEOUT).await
        {
            lane.slow_down(own, leader);
            lane.follow(leader);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: MonotonicTime = MonotonicTime(0);

    fn time(passed_ms: u64) -> LogicalTime {
        LogicalTime::from_unix_ms(1_800_000_000_000 + passed_ms)
    }

    #[test]
    fn a_fast_clock_returns_to_the_time_of_the_leader_and_never_goes_back() {
        let (mut clock, mut last) = (ClusterTime::new(time(0), START), time(0));
        for passed_ms in 0..60_000 {
            // NTP slews the monotonic clock by a twelfth, for half a minute.
            let now = START + Duration::from_millis(passed_ms + passed_ms.min(30_000) / 12);
            if passed_ms % 1_000 == 0 {
                clock.slow_down(clock.at(now), time(passed_ms), now);
                clock.follow(time(passed_ms), now);
            }
            assert!((last..time(passed_ms + 100)).contains(&clock.at(now)), "{passed_ms}");
            last = clock.at(now);
        }
        assert_eq!(last, time(59_999));
    }

    #[test]
    fn a_step_takes_time_to_settle() {
        let (now, own) = (START + Duration::from_secs(10), time(10_000));
        for (leader_ms, settling_ms) in [(10_010, 0), (10_300, 300), (70_000, 3_000), (9_900, 200)]
        {
            let mut clock = ClusterTime::new(time(0), START);
            clock.slow_down(own, time(leader_ms), now);
            clock.follow(time(leader_ms), now);
            assert_eq!(clock.at(now), time(leader_ms).max(own));
            let settling = Duration::from_millis(settling_ms);
            assert_eq!(clock.until_settled(now), settling);
            assert_eq!(clock.at(now + settling), time(leader_ms + settling_ms));
        }
    }
}
