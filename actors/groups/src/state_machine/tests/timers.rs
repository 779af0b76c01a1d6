//! Expiry of sessions and offsets, and timeouts of rebalances.

use super::*;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

#[test]
fn a_member_without_heartbeats_is_removed() {
    let mut fixture = Fixture::new();
    let (one, two) = fixture.two_stable_members();
    fixture.advance(SESSION - Duration::from_secs(1));
    assert_eq!(fixture.heartbeat(&one), Ok(()));
    fixture.advance(Duration::from_secs(1));
    assert_eq!(fixture.heartbeat(&two), Err(GroupError::UnknownMember));
    assert_eq!(fixture.heartbeat(&one), Err(GroupError::RebalanceInProgress));
}

#[test]
fn a_group_is_empty_when_all_sessions_have_expired() {
    let mut fixture = Fixture::new();
    fixture.two_stable_members();
    fixture.advance(SESSION);
    assert_eq!(fixture.state("g"), GroupState::Empty);
    fixture.restart();
    assert_eq!(fixture.state("g"), GroupState::Empty);
}

#[test]
fn a_member_that_waits_for_a_rebalance_does_not_expire() {
    let mut fixture = Fixture::new();
    let (one, two) = fixture.two_stable_members();
    let waiting = fixture.call(GroupRequest::Join(join(&one.member)));
    for _ in 0..11 {
        fixture.advance(SESSION / 2);
        assert_eq!(fixture.heartbeat(&two), Err(GroupError::RebalanceInProgress));
    }
    assert!(fixture.is_waiting(waiting), "50 s in a session of 10 s");
    fixture.advance(SESSION);
    assert_eq!(fixture.joined(waiting).members.len(), 1);
    assert_eq!(fixture.heartbeat(&two), Err(GroupError::UnknownMember));
}

#[test]
fn heartbeat_errors() {
    let mut fixture = Fixture::new();
    let one = fixture.one_stable_member();
    assert_eq!(fixture.heartbeat(&one), Ok(()));
    let old = JoinGroupResult { generation: 0, ..one.clone() };
    assert_eq!(fixture.heartbeat(&old), Err(GroupError::IllegalGeneration));
    let unknown = JoinGroupResult { member: "who".into(), ..one.clone() };
    assert_eq!(fixture.heartbeat(&unknown), Err(GroupError::UnknownMember));
    let beat =
        GroupHeartbeat { group: "h".into(), generation: 1, member: one.member, instance: None };
    assert_eq!(fixture.respond_now(GroupRequest::Heartbeat(beat)), Err(GroupError::UnknownMember));
}

/// Tells the coordinator that two partitions of the log begin at this offset.
fn remove_records(fixture: &mut Fixture, offset: u64) {
    let start = LogStart { offset, log: LOG, earlier_logs: Vec::new(), is_in_memory: false };
    let starts = [0, 1].map(|number| (partition("log", number), start.clone()));
    fixture.step(CoordinatorInput::LogStarts(starts.into()));
}

#[test]
fn an_offset_expires_a_week_after_its_log_has_removed_it() {
    let mut fixture = Fixture::new();
    fixture.respond_now(GroupRequest::Commit(commit_without_member(5))).unwrap();
    remove_records(&mut fixture, 5);
    fixture.advance(DAY * 30);
    remove_records(&mut fixture, 8);
    fixture.advance(DAY * 6);
    remove_records(&mut fixture, 9);
    assert_eq!(fixture.committed(), Some(5));
    let mut replayed = StoredState::default();
    fixture.coordinator.stored().checkpoint().for_each(|record| replayed.apply(&record));
    assert_eq!(replayed.group("g").unwrap().expired[&partition("log", 0)].count, 3);
    assert_eq!(fixture.coordinator.stored(), &replayed);
    fixture.advance(DAY * 2);
    assert_eq!(fixture.coordinator.stored(), &StoredState::default());
}

#[test]
fn a_nearly_full_coordinator_deletes_the_groups_that_are_idle_longest() {
    let mut fixture = Fixture::with_limits(GroupLimits { groups_max: 4, ..GroupLimits::default() });
    for group in ["d", "c", "b", "a"] {
        let commit = CommitOffsets { group: group.into(), ..commit_without_member(1) };
        fixture.respond_now(GroupRequest::Commit(commit)).unwrap();
        fixture.advance(DAY);
    }
    assert_eq!(fixture.coordinator.groups(), 4);
    fixture.advance(DAY * 30);
    assert_eq!(fixture.tasks, [CoordinatorEffect::ReportEviction("d".into())]);
    assert_eq!(fixture.coordinator.groups(), 3);
}

#[test]
fn offsets_expire_a_week_after_the_last_member_left() {
    let mut fixture = Fixture::new();
    let one = fixture.one_stable_member();
    fixture.respond_now(GroupRequest::Commit(commit(&one, 5))).unwrap();
    for _ in 0..8 * 24 * 60 * 12 {
        fixture.advance(Duration::from_secs(5));
        assert_eq!(fixture.heartbeat(&one), Ok(()));
    }
    assert_eq!(fixture.committed(), Some(5), "the group has a member");
    fixture.advance(SESSION);
    remove_records(&mut fixture, 6);
    fixture.advance(DAY * 7 - SESSION);
    assert_eq!(fixture.committed(), Some(5));
    fixture.advance(Duration::from_secs(1_300));
    assert_eq!(fixture.committed(), None);
    assert_eq!(fixture.coordinator.groups(), 0);
    assert_eq!(fixture.coordinator.stored(), &StoredState::default());
}

#[test]
fn offsets_without_members_expire_a_week_after_their_commit() {
    let mut fixture = Fixture::new();
    fixture.respond_now(GroupRequest::Commit(commit_without_member(1))).unwrap();
    remove_records(&mut fixture, 3);
    fixture.advance(DAY * 4);
    let mut other = commit_without_member(2);
    other.offsets[0].partition = partition("log", 1);
    fixture.respond_now(GroupRequest::Commit(other)).unwrap();
    remove_records(&mut fixture, 3);
    fixture.restart();
    fixture.advance(DAY * 4);
    assert_eq!(fixture.committed(), None);
    assert_eq!(fixture.coordinator.stored().group("g").unwrap().offsets.len(), 1);
    fixture.advance(DAY * 4);
    assert_eq!(fixture.coordinator.groups(), 0);
}

/// Searches for expired offsets while the wall clock shows a wrong time.
fn expire_with_wrong_clock(fixture: &mut Fixture, wall: WallMillis) {
    let right = fixture.now;
    fixture.now.monotonic = right.monotonic + fixture.settings.retention_check_interval;
    fixture.now.wall = right.wall.including(wall);
    fixture.step(CoordinatorInput::Tick);
    fixture.now = CoordinatorTime { monotonic: fixture.now.monotonic, ..right };
}

#[test]
fn a_temporarily_wrong_clock_expires_no_offset() {
    let ten_years = DAY.as_millis() as i64 * 3_650;
    let mut fixture = Fixture::new();
    fixture.respond_now(GroupRequest::Commit(commit_without_member(1))).unwrap();
    remove_records(&mut fixture, 3);
    let right = fixture.now.wall;
    expire_with_wrong_clock(&mut fixture, WallMillis(right.latest.0 + ten_years));
    assert_eq!(fixture.committed(), Some(1), "years ahead");
    // A commit while the clock shows 1970 must not be expired when the clock is right again.
    fixture.now.wall = right.including(WallMillis(0));
    fixture.respond_now(GroupRequest::Commit(commit_without_member(2))).unwrap();
    fixture.now.wall = right;
    fixture.advance(DAY);
    assert_eq!(fixture.committed(), Some(2));
    fixture.advance(DAY * 7);
    assert_eq!(fixture.committed(), None, "a week later");
}

#[test]
fn a_group_without_any_member_is_removed_without_a_record() {
    let mut fixture = Fixture::new();
    let with_required_id = JoinGroup { requires_known_member: true, ..join("") };
    fixture.respond_now(GroupRequest::Join(with_required_id)).unwrap_err();
    assert_eq!(fixture.coordinator.groups(), 1);
    fixture.advance(Duration::from_secs(601));
    assert_eq!(fixture.coordinator.groups(), 0);
    assert_eq!(fixture.log, []);
}

/// A group with two static members and a rebalance timeout of zero. The first member leaves; the
/// second does not join the rebalance.
fn group_with_absent_member(fixture: &mut Fixture, instances: [&str; 2]) -> JoinGroupResult {
    let without_timeout = |member: &str, instance: &str| JoinGroup {
        instance: Some(instance.into()),
        rebalance_timeout: Duration::ZERO,
        ..join(member)
    };
    let [first, second] = instances;
    let one = fixture.call(GroupRequest::Join(without_timeout("", first)));
    let one = fixture.joined(one);
    let two = fixture.call(GroupRequest::Join(without_timeout("", second)));
    let one = fixture.call(GroupRequest::Join(without_timeout(&one.member, first)));
    let (one, two) = (fixture.joined(one), fixture.joined(two));
    fixture.sync(&one, &[]).unwrap();
    fixture.sync(&two, &[]).unwrap();
    let leaving = LeavingMember { member: one.member, instance: Some(first.into()) };
    let leave = LeaveGroup { group: "g".into(), members: vec![leaving] };
    assert_eq!(
        fixture.respond_now(GroupRequest::Leave(leave)),
        Ok(GroupResponse::Results(vec![Ok(())]))
    );
    two
}

/// Advances the clock and returns how many timers have fired.
fn timers_fired_within(fixture: &mut Fixture, duration: Duration) -> u64 {
    let before = fixture.coordinator.timers_fired();
    fixture.advance(duration);
    fixture.coordinator.timers_fired() - before
}

#[test]
fn a_rebalance_timeout_of_zero_is_raised_to_a_second() {
    let mut fixture = Fixture::new();
    group_with_absent_member(&mut fixture, ["a", "b"]);
    assert_eq!(fixture.state("g"), GroupState::PreparingRebalance);
    // A timeout each second until the session of the absent member expires.
    let fired = timers_fired_within(&mut fixture, SESSION);
    assert!((8..=13).contains(&fired), "{fired} timers in {SESSION:?}");
    assert_eq!(fixture.state("g"), GroupState::Empty);
}

#[test]
fn a_stored_rebalance_timeout_of_zero_is_raised_after_a_restart() {
    let mut fixture = Fixture::new();
    group_with_absent_member(&mut fixture, ["a", "b"]);
    fixture.restart();
    let Some(GroupRecord::Group { value: Some(generation), .. }) =
        fixture.log.iter().rfind(|record| matches!(record, GroupRecord::Group { .. }))
    else {
        panic!("the group is stored")
    };
    assert!(generation.members.iter().all(|member| member.rebalance_timeout_ms == 0));
    let fired = timers_fired_within(&mut fixture, SESSION * 2);
    assert!(fired < 30, "{fired} timers in {:?}", SESSION * 2);
    assert_eq!(fixture.state("g"), GroupState::Empty);
}

#[test]
fn a_rebalance_timeout_of_zero_leaves_time_for_assignments() {
    let mut fixture = Fixture::new();
    let without_timeout = JoinGroup { rebalance_timeout: Duration::ZERO, ..join("") };
    let one = fixture.call(GroupRequest::Join(without_timeout));
    let one = fixture.joined(one);
    fixture.advance(Duration::from_millis(900));
    assert_eq!(fixture.sync(&one, &[]), Ok(String::new()));
}

#[test]
fn a_tick_does_not_fire_timers_that_it_has_set() {
    let mut fixture = Fixture::new();
    fixture.settings = Arc::new(settings());
    for mutation in [None, Some(crate::GroupMutation::TickTakesNewTimers)] {
        let entropy = Arc::new(SimEntropy::new(7));
        let settings = Arc::clone(&fixture.settings);
        let coordinator =
            GroupCoordinator::new(settings, entropy, StoredState::default(), fixture.now);
        fixture.coordinator = coordinator.with_mutation(mutation);
        group_with_absent_member(&mut fixture, ["a", "b"]);
        let (set, before) =
            (fixture.coordinator.timers() as u64, fixture.coordinator.timers_fired());
        fixture.now =
            CoordinatorTime { monotonic: fixture.now.monotonic + SESSION / 2, ..fixture.now };
        fixture.step(CoordinatorInput::Tick);
        let fired = fixture.coordinator.timers_fired() - before;
        assert_eq!(fired <= set, mutation.is_none(), "{fired} of {set} with {mutation:?}");
    }
}
