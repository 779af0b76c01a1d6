//! How partitions move: releases, timeouts, lost responses, restarts, and static members.

use super::*;

#[test]
fn a_partition_moves_only_after_its_release_also_across_a_restart() {
    let (mut fixture, mut a, mut b) = second_member_joins();
    a.expect(&mut fixture, &[0, 1]);
    let mut fixture = fixture.restarted();
    b.expect(&mut fixture, &[]);
    assert_eq!((fixture.state("g"), a.next.epoch), (GroupState::Reconciling, 1));
    a.expect(&mut fixture, &[0, 1]);
    b.expect(&mut fixture, &[2, 3]);
    assert_eq!((fixture.state("g"), a.next.epoch), (GroupState::Stable, b.next.epoch));

    let (records, mut fixture) = (fixture.log.len(), fixture.restarted());
    a.expect(&mut fixture, &[0, 1]);
    b.expect(&mut fixture, &[2, 3]);
    assert_eq!(fixture.log.len(), records, "a stable group writes nothing");
}

#[test]
fn a_refused_release_frees_nothing_until_it_is_written_again() {
    let (mut fixture, mut a, mut b) = second_member_joins();
    a.expect(&mut fixture, &[0, 1]);
    fixture.completes_writes = false;
    let release = fixture.call(a.request());
    assert!(fixture.is_waiting(release));
    b.expect(&mut fixture, &[]);
    fixture.complete_writes(false);
    assert!(matches!(fixture.take_response(release), Some(Err(GroupError::Unavailable(_)))));
    b.expect(&mut fixture, &[]);
    fixture.completes_writes = true;
    fixture.advance(Duration::from_secs(1));
    b.expect(&mut fixture, &[2, 3]);
}

#[test]
fn a_silent_member_and_a_member_that_does_not_release_are_removed() {
    for (is_silent, timeout) in [(true, CONSUMER_SESSION), (false, REBALANCE)] {
        let (mut fixture, mut a, mut b) = second_member_joins();
        for _ in 0..timeout.as_secs() {
            if !is_silent {
                a.clone().expect(&mut fixture, &[0, 1]);
            }
            b.expect(&mut fixture, &[]);
            fixture.advance(Duration::from_secs(1));
        }
        b.expect(&mut fixture, &[0, 1, 2, 3]);
        assert_eq!(a.beat(&mut fixture), Err(GroupError::UnknownMember));
        assert_eq!(a.commit(&mut fixture, 0), Err(GroupError::UnknownMember));
    }
}

#[test]
fn lost_responses_do_not_fence_a_member_but_other_epochs_do() {
    let (mut fixture, _, mut b) = second_member_joins();
    for id in ["c", "d"] {
        Client::new(id).expect(&mut fixture, &[]);
        b.clone().expect(&mut fixture, &[]);
    }
    b.expect(&mut fixture, &[]);
    assert_eq!(b.next.epoch, 4);
    for epoch in [1, 5] {
        let fenced = b.clone().with(|it| it.epoch = epoch).beat(&mut fixture);
        assert_eq!(fenced, Err(GroupError::FencedMemberEpoch));
    }
}

#[test]
fn an_earlier_epoch_commits_only_partitions_that_never_moved() {
    let (mut fixture, mut a, b) = second_member_joins();
    let earlier = a.clone();
    a.expect(&mut fixture, &[0, 1]);
    assert_eq!(a.commit(&mut fixture, 3), Ok(()));
    a.expect(&mut fixture, &[0, 1]);
    assert_eq!(earlier.commit(&mut fixture, 3), Err(GroupError::StaleMemberEpoch));
    b.leave(&mut fixture, ConsumerHeartbeat::LEAVE);
    a.expect(&mut fixture, &[0, 1, 2, 3]);
    assert_eq!(earlier.commit(&mut fixture, 3), Err(GroupError::StaleMemberEpoch));
    assert_eq!(earlier.commit(&mut fixture, 0), Ok(()));
    let later = a.with(|it| it.epoch += 1);
    assert_eq!(later.commit(&mut fixture, 0), Err(GroupError::StaleMemberEpoch));
    let outsider = GroupRequest::Commit(commit_without_member(1));
    assert_eq!(fixture.respond_now(outsider), Err(GroupError::UnknownMember));
}

#[test]
fn a_static_member_keeps_its_target_while_it_restarts() {
    let instance = |id| Client::new(id).with(|it| it.instance = Some("i".into()));
    let (mut fixture, mut old, mut b) =
        (Fixture::new().with_log(), instance("old"), Client::new("b"));
    old.expect(&mut fixture, &[0, 1, 2, 3]);
    assert_eq!(instance("new").beat(&mut fixture), Err(GroupError::UnreleasedInstance));
    old.clone().leave(&mut fixture, ConsumerHeartbeat::LEAVE_TEMPORARILY);
    assert_eq!(old.commit(&mut fixture, 0), Err(GroupError::StaleMemberEpoch));
    let mut fixture = fixture.restarted();
    b.expect(&mut fixture, &[]);
    b.expect(&mut fixture, &[2, 3]);
    instance("new").expect(&mut fixture, &[0, 1]);
    assert_eq!(fixture.description("g").generation, b.next.epoch);
    assert_eq!(old.beat(&mut fixture), Err(GroupError::FencedInstance));

    let members = vec![LeavingMember { member: String::new(), instance: Some("i".into()) }];
    fixture.respond_now(GroupRequest::Leave(LeaveGroup { group: "g".into(), members })).unwrap();
    b.expect(&mut fixture, &[0, 1, 2, 3]);
}

#[test]
fn only_an_empty_group_is_deleted_and_nothing_of_it_remains() {
    let (mut fixture, a, _) = second_member_joins();
    a.commit(&mut fixture, 0).unwrap();
    let offsets = GroupRequest::DeleteOffsets("g".into(), vec![partition("log", 0)]);
    let subscribed = GroupResponse::Results(vec![Err(GroupError::Subscribed)]);
    assert_eq!(fixture.respond_now(offsets), Ok(subscribed));
    assert_eq!(fixture.respond_now(GroupRequest::Delete("g".into())), Err(GroupError::NotEmpty));
    fixture.advance(CONSUMER_SESSION);
    assert_eq!(fixture.respond_now(GroupRequest::Delete("g".into())), Ok(GroupResponse::Done));
    let coordinator = &fixture.coordinator;
    assert_eq!(*coordinator.stored(), StoredState::default());
    assert_eq!((coordinator.groups(), coordinator.context.consumer_bytes), (0, 0));
}
