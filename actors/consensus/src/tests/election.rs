//! The election timer with simulated time.

use crate::ElectionTiming;
use crate::election::{ElectionAction, ElectionRole, ElectionTimer, ElectionView, VoteRejection};
use pyralog_env::MonotonicTime;
use std::time::Duration;

const TIMING: ElectionTiming = ElectionTiming {
    election_timeout: Duration::from_millis(100),
    heartbeat_interval: Duration::from_millis(30),
};

fn at(millis: u64) -> MonotonicTime {
    MonotonicTime(millis * 1_000_000)
}

/// Runs a timer with a constant view. Returns the milliseconds of its elections and of its
/// heartbeats.
fn run(view: &ElectionView, from: u64, to: u64) -> (Vec<u64>, Vec<u64>) {
    let (mut timer, mut now) = (ElectionTimer::new(TIMING), at(from));
    let (mut elections, mut heartbeats) = (Vec::new(), Vec::new());
    while now < at(to) {
        let (mut actions, mut next) = (Vec::new(), at(to));
        timer.step(now, view, &mut actions);
        for action in actions {
            match action {
                ElectionAction::StartElection => elections.push(now.0 / 1_000_000),
                ElectionAction::SendHeartbeat => heartbeats.push(now.0 / 1_000_000),
                ElectionAction::ProbeQuorum => {}
                ElectionAction::WakeAt(due) => next = due,
            }
        }
        assert!(next > now, "a busy loop at {now:?}");
        now = next;
    }
    (elections, heartbeats)
}

fn view(role: ElectionRole) -> ElectionView {
    ElectionView { role, last_heard: at(1_000), rejection: None, extra_interval: Duration::ZERO }
}

/// The milliseconds from the last heartbeat to the first election.
fn first_election(role: ElectionRole) -> Option<u64> {
    run(&view(role), 1_000, 1_500).0.first().map(|at| at - 1_000)
}

#[test]
fn candidates_start_one_after_the_other_after_the_election_timeout() {
    let asked =
        [0, 1, 2].map(|rank| first_election(ElectionRole::Follower { leader_gone: None, rank }));
    assert_eq!(asked, [Some(100), Some(115), Some(130)]);
}

#[test]
fn an_election_starts_at_once_when_the_connection_to_the_leader_is_reset() {
    let leader_gone = Some(at(1_010));
    let asked = [0, 1].map(|rank| first_election(ElectionRole::Follower { leader_gone, rank }));
    assert_eq!(asked, [Some(13), Some(28)]);
}

/// The last message of the leader may still be handled, which counts as a heartbeat.
#[test]
fn a_late_message_of_a_stopped_leader_does_not_cause_many_elections() {
    let mut timer = ElectionTimer::new(TIMING);
    let (mut asked, leader_gone) = (0, Some(at(1_010)));
    for now in 1_013..1_033 {
        let role = ElectionRole::Follower { leader_gone, rank: 0 };
        let rejection = Some(VoteRejection { at: at(now), candidate_is_behind: false });
        let mut actions = Vec::new();
        timer.step(
            at(now),
            &ElectionView { last_heard: at(now), rejection, ..view(role) },
            &mut actions,
        );
        asked += actions.iter().filter(|action| **action == ElectionAction::StartElection).count();
    }
    assert!(asked <= 3, "{asked} times in 20 ms");
}

#[test]
fn the_only_voter_starts_at_once_and_a_learner_never() {
    assert_eq!(first_election(ElectionRole::OnlyVoter), Some(0));
    assert_eq!(first_election(ElectionRole::Inactive), None);
    assert_eq!(first_election(ElectionRole::Leader { quorum_answered: None }), None);
}

#[test]
fn a_leader_without_other_members_sends_no_heartbeats() {
    let leading = |answered| view(ElectionRole::Leader { quorum_answered: answered });
    let life = run(&leading(Some(at(1_000))), 1_000, 1_100).1;
    assert_eq!(life, [1_000, 1_030, 1_060, 1_090]);
    assert!(run(&leading(None), 1_000, 9_000).1.is_empty());
}

/// The replicas that can hear the leader, although it cannot hear them, must elect another one.
#[test]
fn a_leader_that_lost_its_quorum_sends_probes_and_no_heartbeats() {
    let mut timer = ElectionTimer::new(TIMING);
    let mut step = |now, answered| {
        let mut actions = Vec::new();
        timer.step(
            at(now),
            &view(ElectionRole::Leader { quorum_answered: Some(at(answered)) }),
            &mut actions,
        );
        actions.pop();
        (actions, timer.has_lost_quorum())
    };
    assert_eq!(step(1_030, 1_000), (vec![ElectionAction::SendHeartbeat], false));
    assert_eq!(
        step(1_060, 1_000),
        (vec![ElectionAction::ProbeQuorum, ElectionAction::SendHeartbeat], false)
    );
    assert_eq!(
        step(1_090, 1_000),
        (vec![ElectionAction::ProbeQuorum, ElectionAction::SendHeartbeat], false)
    );
    assert_eq!(step(1_120, 1_000), (vec![ElectionAction::ProbeQuorum], true));
    // A majority answers again.
    assert_eq!(step(1_150, 1_145), (vec![ElectionAction::SendHeartbeat], false));
    // The process was paused, so answers may still be unread.
    assert_eq!(step(2_000, 1_180), (vec![ElectionAction::SendHeartbeat], false));
}

/// Otherwise no election would succeed on a disk on which a vote takes long.
#[test]
fn the_delay_between_elections_doubles() {
    let asked = run(&view(ElectionRole::NoLeader { rank: 0 }), 1_000, 20_000).0;
    let pauses: Vec<u64> = asked.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert_eq!(pauses[..6], [60, 120, 240, 480, 960, 960]);
}

#[test]
fn after_a_rejection_because_of_a_lease_the_next_election_is_soon() {
    let mut timer = ElectionTimer::new(TIMING);
    let mut view = view(ElectionRole::NoLeader { rank: 0 });
    let mut due = |now, view: &ElectionView| {
        let mut actions = Vec::new();
        timer.step(now, view, &mut actions);
        actions
    };
    assert_eq!(due(at(1_063), &view)[0], ElectionAction::StartElection);
    view.rejection = Some(VoteRejection { at: at(1_065), candidate_is_behind: false });
    assert_eq!(due(at(1_065), &view), [ElectionAction::WakeAt(at(1_071))]);
    assert_eq!(due(at(1_071), &view)[0], ElectionAction::StartElection);
    // A voter whose log is ahead shall win.
    view.rejection = Some(VoteRejection { at: at(1_073), candidate_is_behind: true });
    assert_eq!(due(at(1_073), &view), [ElectionAction::WakeAt(at(1_191))]);
}

#[test]
fn after_a_pause_of_the_process_a_replica_waits_for_heartbeats() {
    let mut timer = ElectionTimer::new(TIMING);
    let view = view(ElectionRole::Follower { leader_gone: None, rank: 0 });
    let mut step = |now| {
        let mut actions = Vec::new();
        timer.step(now, &view, &mut actions);
        actions
    };
    assert_eq!(step(at(1_000)), [ElectionAction::WakeAt(at(1_100))]);
    assert_eq!(step(at(3_000)), [ElectionAction::WakeAt(at(3_100))]);
    assert_eq!(step(at(3_101))[0], ElectionAction::StartElection);
}

/// A leader hears no other leader, so its last heartbeat is old when it is replaced.
#[test]
fn a_replaced_leader_gives_the_next_one_time() {
    let mut timer = ElectionTimer::new(TIMING);
    let mut step = |now, role| {
        let mut actions = Vec::new();
        timer.step(at(now), &view(role), &mut actions);
        actions
    };
    step(5_000, ElectionRole::Leader { quorum_answered: Some(at(5_000)) });
    assert_eq!(
        step(5_010, ElectionRole::NoLeader { rank: 0 }),
        [ElectionAction::WakeAt(at(5_063))]
    );
    let following = ElectionRole::Follower { leader_gone: None, rank: 0 };
    assert_eq!(step(5_020, following), [ElectionAction::WakeAt(at(5_100))]);
}
