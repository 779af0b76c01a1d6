//! The formats of stored values and of messages: they must not change, and invalid bytes are
//! errors.

use super::node::member;
use crate::codec::{BinaryFormat, decode, encode};
use crate::command_batch::CommandBatch;
use crate::messages::{AppendResponse, RaftRequest, RaftRequestBody, RaftResponse, SnapshotChunk};
use crate::raft_types::LeaderId;
use crate::raft_types::{
    Entry, LogId, Membership, STORAGE_VERSION, SnapshotMeta, StoredMembership, Vote,
};
use openraft::EntryPayload;
use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};
use openraft::vote::RaftLeaderId;
use pyralog_env::Entropy;
use pyralog_env::sim::SimEntropy;
use std::collections::{BTreeMap, BTreeSet};

fn log_id() -> LogId {
    LogId::new(LeaderId::new(3, 2), 300)
}

fn entry(payload: EntryPayload<CommandBatch, Membership>) -> Entry {
    Entry { log_id: log_id(), payload }
}

fn membership() -> Membership {
    let members = BTreeMap::from([(1, member(1)), (2, member(2))]);
    Membership::new(vec![BTreeSet::from([1]), BTreeSet::from([1, 2])], members).unwrap()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// If this fails, old data cannot be read: the format needs a new version.
#[track_caller]
fn check<T: BinaryFormat>(value: &T, expect: &str) {
    let bytes = encode(STORAGE_VERSION, value);
    assert_eq!(hex(&bytes), expect.replace([' ', '\n'], ""));
    let again = decode::<T>(STORAGE_VERSION, &bytes).unwrap();
    assert_eq!(encode(STORAGE_VERSION, &again), bytes, "one value has one encoding");
}

const LOG_ID: &str = "0300000000000000 0200000000000000 2c01000000000000";
const MEMBERSHIP: &str = "
    02000000 01000000 0100000000000000
             02000000 0100000000000000 0200000000000000
    02000000
    0100000000000000 00000000000000000100000000000000
        09000000 6f62656c69736b2d31 0b000000 686f73742d313a39303933
    0200000000000000 00000000000000000200000000000000
        09000000 6f62656c69736b2d32 0b000000 686f73742d323a39303933";

#[test]
fn stored_values_have_the_documented_format() {
    let vote = Vote { leader_id: LeaderId::new(3, 2), committed: true };
    check(&vote, "01 0300000000000000 0200000000000000 01");
    check(&log_id(), &format!("01 {LOG_ID}"));
    check(&entry(EntryPayload::Blank), &format!("01 {LOG_ID} 00"));
    let batch = CommandBatch::new([&b"ab"[..], b""].into_iter());
    let batch = entry(EntryPayload::Normal(batch));
    check(&batch, &format!("01 {LOG_ID} 01 0a000000 02000000 6162 00000000"));
    let members = entry(EntryPayload::Membership(membership()));
    check(&members, &format!("01 {LOG_ID} 02 {MEMBERSHIP}"));
    let meta = SnapshotMeta {
        last_log_id: Some(log_id()),
        last_membership: StoredMembership::new(None, membership()),
    };
    check(&meta, &format!("01 01 {LOG_ID} 00 {MEMBERSHIP}"));
    check(&SnapshotMeta::default(), "01 00 00 00000000 00000000");
}

fn messages() -> Vec<Vec<u8>> {
    let vote = Vote::new(3, 2);
    let append = AppendEntriesRequest {
        vote,
        prev_log_id: Some(log_id()),
        entries: vec![
            entry(EntryPayload::Normal(CommandBatch::new([&b"ab"[..]].into_iter()))),
            entry(EntryPayload::Membership(membership())),
        ],
        leader_commit: None,
    };
    let meta = SnapshotMeta {
        last_log_id: Some(log_id()),
        last_membership: StoredMembership::new(None, membership()),
    };
    let chunk = SnapshotChunk { vote, meta, total: 900, offset: 7, bytes: vec![5; 20] };
    let bodies = [
        RaftRequestBody::Vote(VoteRequest::new(vote, Some(log_id()))),
        RaftRequestBody::Append(append.clone()),
        RaftRequestBody::SlowHeartbeat(append),
        RaftRequestBody::SnapshotChunk(chunk),
        RaftRequestBody::Resigned(vote),
        RaftRequestBody::PreVote { candidate: 7, last: Some(log_id()) },
    ];
    bodies.into_iter().map(|body| RaftRequest { group: 0, to: 2, body }.encode()).collect()
}

fn responses() -> Vec<Vec<u8>> {
    let vote = Vote::new(3, 2);
    let responses = [
        RaftResponse::NotServing,
        RaftResponse::Vote(VoteResponse::new(vote, Some(log_id()), true)),
        RaftResponse::Append(AppendResponse::Success),
        RaftResponse::Append(AppendResponse::PartialSuccess(Some(log_id()))),
        RaftResponse::Append(AppendResponse::Conflict),
        RaftResponse::Append(AppendResponse::HigherVote(vote)),
        RaftResponse::NextChunk,
        RaftResponse::Installed(vote),
        RaftResponse::Acknowledged,
        RaftResponse::CandidateRemoved(log_id()),
        RaftResponse::PreVoteGranted,
        RaftResponse::PreVoteRejected { candidate_is_behind: true },
        RaftResponse::SlowHeartbeatAccepted,
    ];
    responses.iter().map(RaftResponse::encode).collect()
}

#[test]
fn messages_are_decoded_and_other_lengths_are_errors() {
    for bytes in messages() {
        assert_eq!(RaftRequest::decode(&bytes).unwrap().encode(), bytes);
        for len in 0..bytes.len() {
            assert!(RaftRequest::decode(&bytes[..len]).is_err(), "cut at {len}");
        }
        assert!(RaftRequest::decode(&[bytes, vec![0]].concat()).is_err(), "a byte too many");
    }
    for bytes in responses() {
        assert_eq!(RaftResponse::decode(&bytes).unwrap().encode(), bytes);
        assert!(RaftResponse::decode(&[bytes, vec![0]].concat()).is_err(), "a byte too many");
    }
    assert!(RaftRequest::decode(&vec![1; crate::MESSAGE_BYTES_MAX + 1]).is_err());
}

/// A changed message is an error or another valid message. It never causes large allocations.
#[test]
fn changed_messages_cause_no_panic() {
    let entropy = SimEntropy::new(1);
    let good: Vec<_> = messages().into_iter().chain(responses()).collect();
    for _ in 0..60_000 {
        let mut bytes = good[entropy.next_u64() as usize % good.len()].clone();
        for _ in 0..1 + entropy.next_u64() % 4 {
            let at = entropy.next_u64() as usize % bytes.len();
            bytes[at] =
                if entropy.next_u64().is_multiple_of(2) { 0xff } else { entropy.next_u64() as u8 };
        }
        if let Ok(request) = RaftRequest::decode(&bytes) {
            assert!(request.encode().len() <= bytes.len());
        }
        let _ = RaftResponse::decode(&bytes);
    }
}
