//! A chain that is shorter than `min_in_sync`, and its learners.

use crate::{
    Assignment, Configuration, FollowMode, LogEnd, Member, MemberEffect, MemberEvent,
    MemberIncarnation, MemberMessage, Session,
};
use pyralog_model::{LeaderEpoch, Offset, StoreId};

/// Store 1, whose log ends at 10.
fn member() -> Member {
    let log = LogEnd { epoch: LeaderEpoch(1), end: Offset(10) };
    Member::new(StoreId(1), MemberIncarnation::default(), log, Offset::ZERO, 1_000)
}

fn step(member: &mut Member, event: MemberEvent<()>) -> Vec<MemberEffect<()>> {
    let mut effects = Vec::new();
    member.step(event, &mut effects);
    effects
}

/// Begins an epoch that needs two members, at the end of the log.
fn assign(member: &mut Member, epoch: u32, start: u64, chain: &[u128]) -> Vec<MemberEffect<()>> {
    let (start, chain) = (Offset(start), chain.iter().copied().map(StoreId).collect());
    let active = Configuration { epoch: LeaderEpoch(epoch), start, chain, min_in_sync: 2 };
    let effects = step(member, MemberEvent::Assigned(Assignment::Active(active)));
    match effects[..] {
        [MemberEffect::Stop] => {
            step(member, MemberEvent::Stopped(LogEnd { epoch: LeaderEpoch(epoch - 1), end: start }))
        }
        _ => effects,
    }
}

fn receive(member: &mut Member, from: u128, message: MemberMessage<()>) -> Vec<MemberEffect<()>> {
    step(member, MemberEvent::Received { from: StoreId(from), message })
}

#[test]
fn a_restarted_head_serves_all_records_that_may_be_acknowledged() {
    let mut head = member();
    let effects = assign(&mut head, 2, 10, &[1]);
    assert_eq!(effects[0], MemberEffect::Follow { head: StoreId(1) }, "no producer is answered");
    assert!(head.serves_reads());
    step(&mut head, MemberEvent::Durable(Offset(12)));
    assert_eq!(head.committed(), Offset(10));
}

#[test]
fn a_head_that_goes_on_shows_no_further_record() {
    let mut head = member();
    assign(&mut head, 2, 10, &[1, 2]);
    receive(&mut head, 2, MemberMessage::Committed { epoch: LeaderEpoch(2), end: Offset(10) });
    step(&mut head, MemberEvent::Durable(Offset(15)));
    for epoch in [3, 4] {
        assign(&mut head, epoch, 15, &[1]);
        assert!(head.serves_reads());
        assert_eq!(head.committed(), Offset(10));
    }
}

#[test]
fn a_learner_receives_records_that_wait_for_it() {
    let mut head = member();
    assign(&mut head, 2, 10, &[1]);
    step(&mut head, MemberEvent::Durable(Offset(12)));
    let (session, epoch, mode) = (Session::default(), LeaderEpoch(2), FollowMode::Learn);
    receive(
        &mut head,
        3,
        MemberMessage::MatchRequest { session, epoch, mode, last_epoch: epoch, overlaps: true },
    );
    let effects = receive(&mut head, 3, MemberMessage::Progress { session, end: Offset(10) });
    assert!(matches!(effects[..], [MemberEffect::Read { below: Offset(12), .. }]), "{effects:?}");
}

#[test]
fn a_learner_tries_each_member_as_its_source() {
    let mut learner = member();
    assign(&mut learner, 2, 10, &[2, 3]);
    for source in [3, 2, 3] {
        assert_eq!(learner.source_store(), Some(StoreId(source)));
        step(&mut learner, MemberEvent::ChangeSource);
    }
}
