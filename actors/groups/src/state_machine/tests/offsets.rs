//! OffsetCommit and OffsetFetch: which members can commit, and the limits.

use super::*;

fn commit_result(fixture: &mut Fixture, commit: CommitOffsets) -> Result<(), GroupError> {
    match fixture.respond_now(GroupRequest::Commit(commit))? {
        GroupResponse::Results(responses) => responses.into_iter().collect(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn fetch_returns_offset_epoch_and_metadata() {
    let mut fixture = Fixture::new();
    let one = fixture.one_stable_member();
    assert_eq!(commit_result(&mut fixture, commit(&one, 42)), Ok(()));
    let all = FetchOffsets { group: "g".into(), partitions: None };
    let expected = CommittedOffset { offset: 42, leader_epoch: 3, metadata: "note".into() };
    let Ok(GroupResponse::Fetched(found)) = fixture.respond_now(GroupRequest::Fetch(all)) else {
        panic!()
    };
    let shown = |log| found[0].clone().into_offset(log).committed;
    assert_eq!((found.len(), &found[0].partition), (1, &partition("log", 0)));
    assert_eq!(shown(Some(LOG)), Some(expected));
    assert_eq!(
        (shown(Some(RECREATED_LOG)), shown(None)),
        (None, None),
        "an offset of a deleted log"
    );
    let other = FetchOffsets { group: "g".into(), partitions: Some(vec![partition("log", 1)]) };
    let none = OffsetLookup {
        partition: partition("log", 1),
        stored: None,
        expired: ExpiredOffsets::default(),
    };
    assert_eq!(
        fixture.respond_now(GroupRequest::Fetch(other)),
        Ok(GroupResponse::Fetched(vec![none]))
    );
    let nowhere = FetchOffsets { group: "h".into(), partitions: None };
    assert_eq!(
        fixture.respond_now(GroupRequest::Fetch(nowhere)),
        Ok(GroupResponse::Fetched(Vec::new()))
    );
}

#[test]
fn only_members_of_the_present_generation_can_commit() {
    let mut fixture = Fixture::new();
    let one = fixture.one_stable_member();
    let old = JoinGroupResult { generation: one.generation - 1, ..one.clone() };
    assert_eq!(commit_result(&mut fixture, commit(&old, 1)), Err(GroupError::IllegalGeneration));
    let unknown = JoinGroupResult { member: "who".into(), ..one.clone() };
    assert_eq!(commit_result(&mut fixture, commit(&unknown, 1)), Err(GroupError::UnknownMember));
    let no_generation = CommitOffsets { generation: -1, ..commit(&one, 1) };
    assert_eq!(commit_result(&mut fixture, no_generation), Err(GroupError::IllegalGeneration));
    assert_eq!(
        commit_result(&mut fixture, commit_without_member(1)),
        Err(GroupError::UnknownMember)
    );
    let nowhere = CommitOffsets { group: "h".into(), ..commit(&one, 1) };
    assert_eq!(commit_result(&mut fixture, nowhere), Err(GroupError::IllegalGeneration));
    assert_eq!(fixture.committed(), None);
}

#[test]
fn a_consumer_without_a_group_can_commit_while_the_group_has_no_members() {
    let mut fixture = Fixture::new();
    assert_eq!(commit_result(&mut fixture, commit_without_member(7)), Ok(()));
    assert_eq!(fixture.committed(), Some(7));
    assert_eq!(fixture.state("g"), GroupState::Empty);
    fixture.one_stable_member();
    assert_eq!(fixture.committed(), Some(7), "members continue from there");
    assert_eq!(
        commit_result(&mut fixture, commit_without_member(8)),
        Err(GroupError::UnknownMember)
    );
}

#[test]
fn members_can_commit_during_a_rebalance_until_the_next_generation() {
    let mut fixture = Fixture::new();
    let (one, two) = fixture.two_stable_members();
    let other = JoinGroup { protocols: protocols(&["range", "more"]), ..join(&two.member) };
    let two = fixture.call(GroupRequest::Join(other));
    assert_eq!(fixture.state("g"), GroupState::PreparingRebalance);
    assert_eq!(
        commit_result(&mut fixture, commit(&one, 9)),
        Ok(()),
        "it has not joined the rebalance yet"
    );
    let again = fixture.call(GroupRequest::Join(join(&one.member)));
    let again = fixture.joined(again);
    fixture.joined(two);
    assert_eq!(commit_result(&mut fixture, commit(&one, 10)), Err(GroupError::IllegalGeneration));
    assert_eq!(
        commit_result(&mut fixture, commit(&again, 10)),
        Err(GroupError::RebalanceInProgress)
    );
    assert_eq!(fixture.committed(), Some(9));
}

#[test]
fn a_commit_extends_the_session() {
    let mut fixture = Fixture::new();
    let one = fixture.one_stable_member();
    for offset in 0..6 {
        fixture.advance(SESSION * 3 / 4);
        assert_eq!(commit_result(&mut fixture, commit(&one, offset)), Ok(()));
    }
}

#[test]
fn offsets_beyond_the_limits_are_refused_and_others_committed() {
    let limits = GroupLimits { offsets_max: 2, groups_max: 1, ..GroupLimits::default() };
    let mut fixture = Fixture::with_limits(limits);
    let offset = |at, metadata: String| OffsetToCommit {
        partition: partition("log", at),
        log: LOG,
        committed: CommittedOffset { offset: 1, leader_epoch: -1, metadata },
    };
    let long = "x".repeat(4_097);
    let offsets = vec![
        offset(0, "x".repeat(4_096)),
        offset(1, long),
        offset(2, String::new()),
        offset(3, String::new()),
        offset(0, String::new()),
    ];
    let responses = fixture
        .respond_now(GroupRequest::Commit(CommitOffsets { offsets, ..commit_without_member(0) }));
    let (long, full) = (Err(GroupError::MetadataTooLarge), Err(GroupError::Full));
    assert_eq!(
        responses,
        Ok(GroupResponse::Results(vec![Ok(()), long, Ok(()), full.clone(), Ok(())]))
    );
    let other = CommitOffsets { group: "h".into(), ..commit_without_member(0) };
    assert_eq!(
        fixture.respond_now(GroupRequest::Commit(other)),
        Err(overloaded()),
        "groups_max is 1"
    );
    let offsets = vec![offset(4, String::new())];
    let responses = fixture
        .respond_now(GroupRequest::Commit(CommitOffsets { offsets, ..commit_without_member(0) }));
    assert_eq!(responses, Ok(GroupResponse::Results(vec![full])));
}

#[test]
fn pending_offsets_count_towards_the_limit() {
    let limits = GroupLimits { offsets_max: 2, ..GroupLimits::default() };
    let mut fixture = Fixture::with_limits(limits);
    fixture.completes_writes = false;
    let at = |at| CommitOffsets {
        offsets: vec![OffsetToCommit {
            partition: partition("log", at),
            ..commit_without_member(1).offsets[0].clone()
        }],
        ..commit_without_member(1)
    };
    fixture.call(GroupRequest::Commit(at(0)));
    fixture.call(GroupRequest::Commit(at(1)));
    let third = fixture.respond_now(GroupRequest::Commit(at(2)));
    assert_eq!(third, Ok(GroupResponse::Results(vec![Err(GroupError::Full)])));
    let again = fixture.call(GroupRequest::Commit(at(1)));
    assert!(fixture.is_waiting(again), "it replaces a pending offset");
}

#[test]
fn a_full_coordinator_accepts_replacements_only() {
    // Room for two offsets, each with a name of three bytes and metadata of four.
    let limits = GroupLimits { state_bytes_max: 2 * 55, ..GroupLimits::default() };
    let mut fixture = Fixture::with_limits(limits);
    assert_eq!(commit_result(&mut fixture, commit_without_member(1)), Ok(()));
    let mut second = commit_without_member(1);
    second.offsets[0].partition = partition("log", 1);
    assert_eq!(commit_result(&mut fixture, second.clone()), Ok(()));
    assert_eq!(commit_result(&mut fixture, commit_without_member(2)), Ok(()));
    second.offsets[0].partition = partition("log", 2);
    assert_eq!(commit_result(&mut fixture, second), Err(GroupError::Full));
    assert_eq!(fixture.respond_now(GroupRequest::Join(join(""))), Err(overloaded()));
    assert_eq!(fixture.committed(), Some(2));
}

#[test]
fn a_late_commit_for_a_deleted_log_does_not_replace_the_offset_of_the_new_log() {
    let mut fixture = Fixture::new();
    let mut recreated = commit_without_member(5);
    recreated.offsets[0].log = RECREATED_LOG;
    assert_eq!(commit_result(&mut fixture, recreated), Ok(()));
    assert_eq!(
        commit_result(&mut fixture, commit_without_member(9)),
        Ok(()),
        "the log existed when the client sent it"
    );
    assert_eq!(fixture.committed(), Some(5));
    fixture.restart();
    assert_eq!(fixture.committed(), Some(5));
}

#[test]
fn replacing_offsets_cannot_exceed_the_limit_of_the_state() {
    for mutation in [None, Some(crate::GroupMutation::OffsetGrowthUnbounded)] {
        let limits = GroupLimits { state_bytes_max: 10_000, ..GroupLimits::default() };
        let mut fixture = Fixture::with_limits(limits.clone());
        fixture.coordinator = fixture.coordinator.with_mutation(mutation);
        let commit_with_metadata = |at, bytes: usize| {
            let committed =
                CommittedOffset { offset: 1, leader_epoch: -1, metadata: "x".repeat(bytes) };
            let partition = partition("log", at);
            CommitOffsets {
                offsets: vec![OffsetToCommit { partition, log: LOG, committed }],
                ..commit_without_member(1)
            }
        };
        let mut refused = 0;
        for at in 0..100 {
            assert_eq!(commit_result(&mut fixture, commit_with_metadata(at, 0)), Ok(()), "{at}");
        }
        for at in 0..100 {
            refused +=
                usize::from(commit_result(&mut fixture, commit_with_metadata(at, 4_096)).is_err());
            assert_eq!(
                commit_result(&mut fixture, commit_with_metadata(at, 0)),
                Ok(()),
                "a smaller offset always fits"
            );
            refused +=
                usize::from(commit_result(&mut fixture, commit_with_metadata(at, 1_000)).is_err());
        }
        let bytes = fixture.coordinator.stored().bytes();
        let is_bounded = bytes <= limits.state_bytes_max;
        assert_eq!(is_bounded, mutation.is_none(), "{bytes} bytes with {mutation:?}");
        assert_eq!(refused > 0, mutation.is_none());
    }
}
