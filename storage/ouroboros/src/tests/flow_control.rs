//! A member sends a slow follower at most a window of records.

use crate::{
    Assignment, Chunk, Configuration, FollowMode, LogEnd, Member, MemberEffect, MemberEvent,
    MemberIncarnation, MemberMessage, Session,
};
use pyralog_model::{LeaderEpoch, Offset, StoreId};

const WINDOW_BYTES: u32 = 1_000;
const RECORD_BYTES: u32 = 300;

fn step(member: &mut Member, event: MemberEvent<()>) -> Vec<MemberEffect<()>> {
    let mut effects = Vec::new();
    member.step(event, &mut effects);
    effects
}

/// Handles an event and answers all reads with one record each. Returns the end of the last record
/// that was sent.
fn last_sent(member: &mut Member, event: MemberEvent<()>) -> Option<Offset> {
    let (mut sent, mut effects) = (None, step(member, event));
    while let Some(effect) = effects.pop() {
        match effect {
            MemberEffect::Read { ticket, from, .. } => {
                let (epoch, next) = (LeaderEpoch(1), from.plus(1));
                let chunk = Chunk { epoch, first: from, next, bytes: RECORD_BYTES, payload: () };
                effects.extend(step(member, MemberEvent::Read { ticket, chunk: Some(chunk) }));
            }
            MemberEffect::Send { message: MemberMessage::Records { chunk, .. }, .. } => {
                sent = sent.max(Some(chunk.next));
            }
            _ => {}
        }
    }
    sent
}

#[test]
fn a_slow_follower_gets_a_window_of_records() {
    let (head, tail) = (StoreId(1), StoreId(2));
    let (incarnation, log) = (MemberIncarnation::default(), LogEnd::default());
    let mut member = Member::new(head, incarnation, log, Offset::ZERO, WINDOW_BYTES);
    let (start, chain) = (Offset::ZERO, vec![head, tail]);
    let configuration = Configuration { epoch: LeaderEpoch(1), start, chain, min_in_sync: 1 };
    step(&mut member, MemberEvent::Assigned(Assignment::Active(configuration)));
    let session = Session { incarnation, number: 1 };
    let (epoch, last_epoch) = (LeaderEpoch(1), LeaderEpoch(0));
    let message = MemberMessage::MatchRequest {
        session,
        epoch,
        mode: FollowMode::Chain,
        last_epoch,
        overlaps: true,
    };
    step(&mut member, MemberEvent::Received { from: tail, message });
    let progress = |end| MemberEvent::Received {
        from: tail,
        message: MemberMessage::Progress { session, end: Offset(end) },
    };
    assert_eq!(last_sent(&mut member, progress(0)), None);
    assert_eq!(member.lagging_member(), None);

    // 900 bytes leave room for a further record.
    assert_eq!(last_sent(&mut member, MemberEvent::Durable(Offset(100))), Some(Offset(4)));
    assert_eq!(last_sent(&mut member, MemberEvent::Durable(Offset(200))), None);
    assert_eq!(member.lagging_member(), Some((tail, Offset(0))));
    assert_eq!(last_sent(&mut member, progress(1)), Some(Offset(5)));
    assert_eq!(last_sent(&mut member, progress(5)), Some(Offset(9)));
    assert_eq!(member.lagging_member(), Some((tail, Offset(5))));
}
