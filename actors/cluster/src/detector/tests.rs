//! The detector with simulated time.

use super::*;
use proptest::prelude::*;

const SETTINGS: DetectorSettings = DetectorSettings::OUTBOUND;

fn at(ms: u64) -> MonotonicTime {
    MonotonicTime(ms * 1_000_000)
}

/// Runs a detector whose peer is heard at the given times. Ticks are punctual. Returns the
/// actions with their times.
fn run(heard_ms: &[u64], until_ms: u64) -> Vec<(u64, DetectorAction)> {
    let mut actions = Vec::new();
    let mut detector = FailureDetector::new(SETTINGS, at(0), &mut actions);
    let mut wake = SETTINGS.heartbeat_after.as_millis() as u64;
    let mut log = Vec::new();
    let mut heard = heard_ms.iter().copied().peekable();
    actions.clear();
    loop {
        let (now, input) = match heard.peek() {
            Some(&ms) if ms <= wake => (ms, DetectorEvent::Heard(at(ms))),
            _ => (wake, DetectorEvent::Tick),
        };
        if now > until_ms {
            return log;
        }
        if input != DetectorEvent::Tick {
            heard.next();
        }
        detector.step(at(now), input, &mut actions);
        for action in actions.drain(..) {
            match action {
                DetectorAction::WakeAt(moment) => {
                    assert!(moment > at(now), "no busy loop");
                    wake = moment.0 / 1_000_000;
                }
                action => log.push((now, action)),
            }
        }
    }
}

#[test]
fn a_silent_peer_is_suspected_after_two_seconds_and_trusted_when_heard() {
    let log = run(&[100, 3_000], 3_400);
    let heartbeats = |ms| (ms, DetectorAction::SendHeartbeat);
    assert_eq!(
        log,
        [
            // The first tick was due at 500. The byte at 100 postpones the heartbeat.
            heartbeats(600),
            heartbeats(1_100),
            heartbeats(1_600),
            (2_100, DetectorAction::Suspect),
            heartbeats(2_100),
            heartbeats(2_600),
            (3_000, DetectorAction::Trust),
        ]
    );
}

#[test]
fn a_busy_link_needs_no_heartbeats() {
    let heard: Vec<u64> = (1..1_000).map(|n| n * 300).collect();
    assert_eq!(run(&heard, 299_000), []);
}

#[test]
fn a_pause_of_this_process_does_not_make_the_peer_suspected() {
    let mut actions = Vec::new();
    let mut detector = FailureDetector::new(SETTINGS, at(0), &mut actions);
    actions.clear();
    detector.step(at(60_000), DetectorEvent::Tick, &mut actions);
    assert!(!actions.contains(&DetectorAction::Suspect), "{actions:?}");
    assert!(actions.contains(&DetectorAction::SendHeartbeat));
    // When it stays silent after that, it is suspected.
    for ms in [60_500, 61_000, 61_500] {
        detector.step(at(ms), DetectorEvent::Tick, &mut actions);
    }
    assert!(detector.is_suspected());
}

#[test]
fn only_newer_bytes_end_the_suspicion() {
    let mut actions = Vec::new();
    let mut detector = FailureDetector::new(SETTINGS, at(1_000), &mut actions);
    for ms in [1_500, 2_000, 2_500, 3_000] {
        detector.step(at(ms), DetectorEvent::Tick, &mut actions);
    }
    assert!(detector.is_suspected());
    detector.step(at(3_100), DetectorEvent::Heard(at(900)), &mut actions);
    assert!(detector.is_suspected());
    detector.step(at(3_200), DetectorEvent::Heard(at(9_000)), &mut actions);
    assert!(!detector.is_suspected(), "a time ahead counts as now");
}

#[test]
fn a_node_with_many_links_sends_their_heartbeats_together() {
    let settings = SETTINGS.for_link_count(100);
    let first_heartbeat = |heard_ms| {
        let mut actions = Vec::new();
        let mut detector = FailureDetector::new(settings, at(heard_ms), &mut actions);
        let sends = |ms: &u64| {
            detector.step(at(*ms), DetectorEvent::Tick, &mut actions);
            actions.contains(&DetectorAction::SendHeartbeat)
        };
        (heard_ms..10_000).find(sends)
    };
    assert_eq!([0, 130, 499, 500].map(first_heartbeat), [5_000, 5_000, 5_000, 6_000].map(Some));
}

proptest! {
    #[test]
    fn a_peer_is_suspected_after_exactly_two_seconds_of_silence(gaps in prop::collection::vec(1u64..5_000, 1..60)) {
        let mut heard = Vec::new();
        let mut moment = 0;
        for gap in &gaps {
            moment += gap;
            heard.push(moment);
        }
        let log = run(&heard, moment);
        let mut expected = Vec::new();
        let mut last = 0;
        for &ms in &heard {
            // At equal times the detector gets the byte before the tick.
            if ms - last > 2_000 {
                expected.push((last + 2_000, DetectorAction::Suspect));
                expected.push((ms, DetectorAction::Trust));
            }
            last = ms;
        }
        let changes: Vec<_> =
            log.iter().copied().filter(|(_, e)| *e != DetectorAction::SendHeartbeat).collect();
        prop_assert_eq!(changes, expected);
        let heartbeats = log.len() as u64 - log.iter().filter(|(_, e)| *e != DetectorAction::SendHeartbeat).count() as u64;
        prop_assert!(heartbeats <= moment / 500, "at most one heartbeat in half a second");
    }
}
