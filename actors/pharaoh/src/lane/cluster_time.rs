//! The time of the cluster at a Pyramid. The ids of different Pyramids sort by it, so all must agree on it.
//!
//! A Pyramid knows only lower limits of the time of the Obelisks, and follows the latest one. It asks their leader every
//! second. The directory has a limit too, from the last grant of a lane or from a restore.
//!
//! A new leader can be behind the last one, and a Pyramid that starts can have issued later ids. So the leader follows
//! the first requests of each Pyramid. It ignores the later ones, so that a fast clock does not move the time of all.

use crate::pharaoh::Pharaoh;
use crate::protocol::{ObeliskRequest, ObeliskResponse};
use pyralog_behaviour::ChildSpec;
use pyralog_directory::FeatureLevel;
use pyralog_env::MonotonicTime;
use pyralog_model::LogicalTime;
use std::time::Duration;
use tokio::time::sleep;

/// Delays of messages explain a difference of up to this many milliseconds. A larger one is a step.
const STEP_MS_MIN: u64 = 10;
/// Within this time, the time of one Pyramid reaches a new leader of the Obelisks, and from there all other Pyramids.
const SETTLING_TIME: Duration = Duration::from_secs(3);
/// The time runs slower than the monotonic clock by one part in this many. A fast clock would otherwise get further
/// and further ahead, because the time never goes back.
const SLOWER_BY: u32 = 10_000;
/// The pause between two comparisons.
const COMPARISON_PAUSE: Duration = Duration::from_secs(1);
/// A request that waits for longer tells an outdated time.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(1);
/// A leader follows this many requests of a Pyramid, because some may be late.
const FOLLOWED_REQUESTS: u32 = 10;

/// Counts the answers of the present leader of the Obelisks. Pure.
#[derive(Debug, Default)]
struct LeaderAnswers {
    term: u64,
    count: u32,
}

impl LeaderAnswers {
    fn add(&mut self, term: u64) {
        let earlier = if term == self.term { self.count } else { 0 };
        *self = LeaderAnswers { term, count: earlier.saturating_add(1) };
    }

    fn agreed_term(&self) -> Option<u64> {
        (self.count >= FOLLOWED_REQUESTS).then_some(self.term)
    }
}

/// A clock that never goes back. Pure.
#[derive(Debug)]
pub(super) struct ClusterTime {
    /// The best lower limit, and when it was learned.
    known: (LogicalTime, MonotonicTime),
    /// Until then, other Pyramids may have another time.
    settled_at: MonotonicTime,
}

impl ClusterTime {
    /// `time` may be behind that of the other Pyramids, if it comes from a new leader.
    pub(super) fn new(time: LogicalTime, at: MonotonicTime) -> ClusterTime {
        ClusterTime { known: (time, at), settled_at: at + SETTLING_TIME }
    }

    pub(super) fn at(&self, now: MonotonicTime) -> LogicalTime {
        let passed = now.since(self.known.1);
        let passed_ms = (passed - passed / SLOWER_BY).as_millis();
        self.known.0.plus_ms(u64::try_from(passed_ms).unwrap_or(u64::MAX))
    }

    /// Learns that `time` is reached. True if that is a step.
    pub(super) fn follow(&mut self, time: LogicalTime, now: MonotonicTime) -> bool {
        let step_ms = time.unix_ms().saturating_sub(self.at(now).unix_ms());
        if step_ms > 0 {
            self.known = (time, now);
        }
        let is_step = step_ms > STEP_MS_MIN;
        if is_step {
            let settling = Duration::from_millis(step_ms).min(SETTLING_TIME);
            self.settled_at = self.settled_at.max(now + settling);
        }
        is_step
    }

    /// How long other Pyramids may still have another time.
    pub(super) fn until_settled(&self, now: MonotonicTime) -> Duration {
        self.settled_at.since(now)
    }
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
    let (lane, mut answers) = (pharaoh.lane(), LeaderAnswers::default());
    loop {
        sleep(COMPARISON_PAUSE).await;
        let directory = pharaoh.hub().directory();
        let is_needed = directory.supported_level() >= FeatureLevel::COMPARED_TIMES
            && directory.pyramids().nth(1).is_some();
        let Some(time) = lane.time().filter(|_| is_needed) else { continue };
        let request = ObeliskRequest::CompareTime { time, agreed_term: answers.agreed_term() };
        if let Ok(ObeliskResponse::Time { time, term }) =
            pharaoh.call_or_relay(request, COMPARISON_TIMEOUT).await
        {
            lane.follow(time);
            answers.add(term);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: MonotonicTime = MonotonicTime(0);
    const START_MS: u64 = 1_800_000_000_000;

    fn time(passed_ms: u64) -> LogicalTime {
        LogicalTime::from_unix_ms(START_MS + passed_ms)
    }

    #[test]
    fn a_fast_clock_does_not_get_ahead_of_the_obelisks() {
        let mut clock = ClusterTime::new(time(0), START);
        for passed_ms in (0..86_400_000).step_by(5_000) {
            // The monotonic clock gains 80 parts in a million.
            let now = START + Duration::from_micros(passed_ms * 1_000_080 / 1_000);
            assert!(!clock.follow(time(passed_ms), now));
            assert_eq!(clock.at(now), time(passed_ms));
        }
    }

    #[test]
    fn each_leader_follows_only_the_first_requests() {
        let mut answers = LeaderAnswers::default();
        for term in [1, 2] {
            for count in 1..20 {
                answers.add(term);
                assert_eq!(answers.agreed_term(), (count >= 10).then_some(term));
            }
        }
    }

    #[test]
    fn the_others_get_time_to_learn_of_a_step() {
        let now = START + Duration::from_secs(10);
        for (step_ms, settling_ms) in [(10, 0), (300, 300), (60_000, 3_000)] {
            let mut clock = ClusterTime::new(time(0), START);
            let later = clock.at(now).plus_ms(step_ms);
            assert_eq!(clock.follow(later, now), settling_ms > 0);
            assert!(!clock.follow(time(0), now));
            assert_eq!(clock.at(now), later);
            assert_eq!(clock.until_settled(now), Duration::from_millis(settling_ms));
        }
    }
}
