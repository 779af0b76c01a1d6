//! Decoding the stored state of a replica, damaged or not.

use super::node::member;
use crate::codec::encode;
use crate::command_batch::CommandBatch;
use crate::inspection::{RaftEntryContent, RaftGroupView};
use crate::raft_types::LeaderId;
use crate::raft_types::{
    Entry, LogId, Membership, STORAGE_VERSION, SnapshotMeta, StoredMembership, Vote,
};
use openraft::EntryPayload;
use openraft::vote::RaftLeaderId;
use pyralog_meta::{RaftGroupData, RaftSnapshot};
use std::collections::{BTreeMap, BTreeSet};

fn log_id(index: u64) -> LogId {
    LogId::new(LeaderId::new(3, 2), index)
}

fn membership(voters: &[u64]) -> Membership {
    let members = BTreeMap::from([(1, member(1)), (2, member(2))]);
    Membership::new(vec![voters.iter().copied().collect::<BTreeSet<_>>()], members).unwrap()
}

fn entry(index: u64, payload: EntryPayload<CommandBatch, Membership>) -> Vec<u8> {
    encode(STORAGE_VERSION, &Entry { log_id: log_id(index), payload })
}

/// A snapshot up to 4, the entries 3 to 6, and 5 as the committed index.
fn stored(voters: &[u64]) -> RaftGroupData {
    let metadata = SnapshotMeta {
        last_log_id: Some(log_id(4)),
        last_membership: StoredMembership::new(None, membership(&[1])),
    };
    let batch = CommandBatch::new([&b"ab"[..], b"c"].into_iter());
    RaftGroupData {
        vote: Some(encode(
            STORAGE_VERSION,
            &Vote { leader_id: LeaderId::new(4, 2), committed: true },
        )),
        committed: Some(encode(STORAGE_VERSION, &log_id(5))),
        purged: Some(encode(STORAGE_VERSION, &log_id(2))),
        required: None,
        entries: (
            3,
            vec![
                entry(3, EntryPayload::Blank),
                entry(4, EntryPayload::Blank),
                entry(5, EntryPayload::Normal(batch)),
                entry(6, EntryPayload::Membership(membership(voters))),
            ],
        ),
        snapshot: Some(RaftSnapshot {
            index: 4,
            metadata: encode(STORAGE_VERSION, &metadata),
            machine: vec![9],
        }),
    }
}

#[test]
fn the_stored_state_is_decoded() {
    let view = RaftGroupView::read(&stored(&[1, 2]));
    assert!(view.damage.is_empty(), "{:?}", view.damage);
    let vote = view.vote.as_ref().unwrap();
    assert_eq!((vote.term, vote.member.clone(), vote.is_elected), (4, Some(member(2)), true));
    let commands = match &view.entries[2].content {
        RaftEntryContent::Commands(commands) => commands.as_slice(),
        other => panic!("{other:?}"),
    };
    assert_eq!(commands, [b"ab".to_vec(), b"c".to_vec()]);
    assert_eq!(view.members.iter().filter(|member| member.voter).count(), 2);
    // Entry 6 may be replaced by another leader, unless there is no other voter.
    assert_eq!(view.agreed_index(Some(member(1).store)), Some(5));
    let alone = RaftGroupView::read(&stored(&[1]));
    assert_eq!(alone.agreed_index(Some(member(1).store)), Some(6));
    assert_eq!(alone.agreed_index(Some(member(2).store)), Some(5), "it was removed");
    assert_eq!(RaftGroupView::read(&RaftGroupData::default()).agreed_index(None), None);
}

#[test]
fn damage_is_reported_and_the_rest_is_decoded() {
    let expected = |damage: &dyn Fn(&mut RaftGroupData)| {
        let mut stored = stored(&[1, 2]);
        damage(&mut stored);
        let view = RaftGroupView::read(&stored);
        assert!(view.entries.len() + 1 >= stored.entries.1.len());
        view.damage.into_iter().map(|damage| damage.expected).collect::<Vec<_>>()
    };
    assert_eq!(expected(&|data| data.vote = Some(vec![1, 2])), ["the vote"]);
    assert_eq!(expected(&|data| data.entries.1[1][0] = 7), ["entry 4"]);
    let exchanged = expected(&|data| data.entries.1[1] = data.entries.1[0].clone());
    assert_eq!(exchanged, ["entry 4"]);
    assert_eq!(expected(&|data| data.snapshot = None), ["a snapshot to entry 2"]);
    let emptied = |data: &mut RaftGroupData| (data.snapshot, data.entries) = (None, (0, vec![]));
    assert_eq!(expected(&emptied), ["a snapshot to entry 2"]);
    let late = |data: &mut RaftGroupData| data.snapshot.as_mut().unwrap().index = 1;
    assert_eq!(expected(&late), ["a snapshot to entry 2"]);
}
