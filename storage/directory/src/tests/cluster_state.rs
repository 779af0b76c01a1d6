//! Tests of the replicated state: encodings, snapshots, and that clones are cheap.

use super::golden::{bytes, hex};
use super::leases::any_lease_command;
use super::replay::any_command;
use super::*;
use crate::{
    ClusterCommand, ClusterOutcome, ClusterState, LedgerCommand, RangeRequest, UnusedRange,
};
use proptest::prelude::*;
use pyralog_model::{CounterNumber, FencingToken, LeaseHolderId};
use std::sync::Arc;

fn ranges(requests: Vec<RangeRequest>) -> LedgerCommand {
    LedgerCommand::AllocateRanges { node: NodeNumber(1), incarnation: Incarnation(1), requests }
}

fn range_request(counter: u64, count: u64, unused: Option<UnusedRange>) -> RangeRequest {
    RangeRequest { counter: CounterNumber(counter), count, unused }
}

fn renew() -> LedgerCommand {
    let (presented, next) = (StartToken(1), StartToken(4));
    LedgerCommand::RenewToken { node: NodeNumber(1), incarnation: Incarnation(1), presented, next }
}

fn acquire() -> LedgerCommand {
    let (name, holder) = ("a".parse().unwrap(), LeaseHolderId(7));
    LedgerCommand::AcquireLease { name, holder, term_ms: 300, now_ms: 1_000 }
}

fn timestamps() -> LedgerCommand {
    LedgerCommand::AllocateTimestamps { now: LogicalTime(400), window_ms: 1 }
}

/// Checks the first byte, version, variant and fields. If this fails, Obelisks of different
/// versions cannot communicate: add a variant or a version instead.
#[test]
fn encoding_of_commands_is_stable() {
    let requests = vec![
        range_request(16, 300, Some(UnusedRange { after: 5, to: 9 })),
        range_request(7, 1, None),
    ];
    let (name, fence) = ("a".parse().unwrap(), FencingToken(5));
    let renew_lease = LedgerCommand::RenewLease { name, fence, term_ms: 300, now_ms: 1_000 };
    let name = "a".parse().unwrap();
    for (command, expect) in [
        (ranges(requests), "01010001010210ac02010509070100"),
        (renew(), "01010101010104"),
        (timestamps(), "010102900301"),
        (acquire(), "010103016107ac02e807"),
        (renew_lease, "010104016105ac02e807"),
        (LedgerCommand::ReleaseLease { name, fence }, "010105016105"),
    ] {
        let proposal = ClusterCommand::Ledger(command);
        assert_eq!(hex(&proposal.encode()), expect, "{proposal:?}");
        assert_eq!(ClusterCommand::decode(&bytes(expect)), Ok(proposal));
    }
    let proposal = ClusterCommand::Directory(delete(300));
    assert_eq!(hex(&proposal.encode()), "000203ac02");
    assert_eq!(ClusterCommand::decode(&proposal.encode()), Ok(proposal));
}

/// A state that contains an entry of each kind.
fn coordination() -> ClusterState {
    let mut state = ClusterState { directory: starting(1), ..ClusterState::default() };
    let requests = vec![range_request(16, 300, None), range_request(7, 100, None)];
    let counter = ClusterCommand::Directory(counter("c", CounterMode::Leased));
    let ledger = [ranges(requests), renew(), timestamps(), acquire()].map(ClusterCommand::Ledger);
    for proposal in [counter].into_iter().chain(ledger) {
        state.apply(&proposal).unwrap();
    }
    state
}

#[test]
fn encoding_of_snapshots_is_stable() {
    let state = coordination();
    let expect = [
        "01",             // version
        "02076410ac02",   // ends of two counters
        "01010104",       // one renewal: node, start, token
        "9043",           // the end of the window of timestamps
        "e80701",         // the clock of leases, the last token
        "0101610701940a", // one lease: name, holder, token, end
        &hex(&state.directory.snapshot()),
    ];
    assert_eq!(hex(&state.snapshot()), expect.concat());
    assert_eq!(ClusterState::restore(&state.snapshot()), Ok(state));
}

#[test]
fn inconsistent_snapshots_are_rejected() {
    type Corrupt = fn(&mut ClusterState);
    let damages: [(Corrupt, &str); 8] = [
        (|state| state.ledger.ends.set(CounterNumber(17), 1), "ranges of unknown counters"),
        (|state| state.directory = starting(1), "ranges of unknown counters"),
        (
            |state| {
                state.ledger.renewals.insert(NodeNumber(2), (Incarnation(1), StartToken(1)));
            },
            "renewals of unknown nodes",
        ),
        (|state| state.ledger.timestamps.0 = u64::MAX, "a time after the end of the clock"),
        (|state| state.ledger.leases.last_fence.0 = 0, "fencing tokens that were never assigned"),
        (
            |state| state.ledger.leases.last_fence.0 = u64::MAX,
            "fencing tokens that were never assigned",
        ),
        (
            |state| {
                let held = Arc::make_mut(&mut state.ledger.leases.held);
                let lease = held.values().next().unwrap().clone();
                held.insert("b".parse().unwrap(), lease);
            },
            "leases out of order",
        ),
        (|state| state.directory.cluster = None, "nodes without a cluster"),
    ];
    for (damage, expect) in damages {
        let mut damaged = coordination();
        damage(&mut damaged);
        let refused = ClusterState::restore(&damaged.snapshot()).unwrap_err();
        assert_eq!(refused, DecodeError::Inconsistent(expect));
    }
}

#[test]
fn invalid_encodings_are_rejected() {
    for (bytes, what) in [(&[][..], "nothing"), (&[2, 1], "a kind"), (&[1, 1, 6], "a variant")] {
        let refused = ClusterCommand::decode(bytes);
        assert!(matches!(refused, Err(DecodeError::Malformed(_))), "{what}: {refused:?}");
    }
    let newer = DecodeError::Version { found: 2, known: 1 };
    assert_eq!(ClusterCommand::decode(&[1, 2, 1]), Err(newer.clone()));
    assert_eq!(ClusterState::restore(&[2]), Err(newer));
    assert_eq!(ClusterCommand::decode(&[1, 1, 2, 0x80, 0, 1]), Err(DecodeError::NotCanonical));
    assert_eq!(ClusterCommand::decode(&[1, 1, 2, 0, 1, 0]), Err(DecodeError::NotCanonical));
    let (have, most) = (393_218, 393_217);
    assert_eq!(ClusterCommand::decode(&vec![1; have]), Err(DecodeError::TooLong { have, most }));
}

#[test]
fn commands_without_effect_do_not_advance_the_index() {
    let mut state = coordination();
    apply(&mut state.directory, &create_typed("t", 1, "a TEXT")).unwrap();
    let before = state.clone();
    let settings = LogSettings::default();
    for command in [
        found(),
        counter("c", CounterMode::Leased),
        start("n1", 1, &[], 1),
        DirectoryCommand::AlterLog { number: LogNumber(1), settings },
        alter_schema(1, "a TEXT"),
    ] {
        let settled = state.apply(&ClusterCommand::Directory(command.clone())).unwrap();
        let outcome = apply(&mut before.directory.clone(), &command).unwrap();
        let index = before.directory.last_index();
        assert_eq!(settled, ClusterOutcome::Directory { index, outcome }, "{command:?}");
    }
    for command in [counter("c", CounterMode::Exact), start("n1", 1, &[], 9), delete(9)] {
        state.apply(&ClusterCommand::Directory(command)).unwrap_err();
    }
    assert_eq!(state, before);
}

fn any_proposal() -> impl Strategy<Value = ClusterCommand> {
    let unused = proptest::option::of((0u64..60, 0u64..60));
    let unused = unused.prop_map(|rest| rest.map(|(after, to)| UnusedRange { after, to }));
    let requests = (0u64..20, 0u64..20, unused)
        .prop_map(|(counter, count, unused)| range_request(counter, count, unused));
    let node = (0u32..5, 0u64..6).prop_map(|(node, start)| (NodeNumber(node), Incarnation(start)));
    let ranges = (node.clone(), proptest::collection::vec(requests, 0..4)).prop_map(
        |((node, incarnation), requests)| LedgerCommand::AllocateRanges {
            node,
            incarnation,
            requests,
        },
    );
    let renewals = (node, 0u128..4, 0u128..4).prop_map(|((node, incarnation), last, next)| {
        let (presented, next) = (StartToken(last), StartToken(next));
        LedgerCommand::RenewToken { node, incarnation, presented, next }
    });
    prop_oneof![
        4 => any_command().prop_map(ClusterCommand::Directory),
        2 => ranges.prop_map(ClusterCommand::Ledger),
        1 => renewals.prop_map(ClusterCommand::Ledger),
        3 => any_lease_command().prop_map(ClusterCommand::Ledger),
    ]
}

proptest! {
    #[test]
    fn a_restored_snapshot_continues_like_the_original(
        proposals in proptest::collection::vec(any_proposal(), 0..80),
        at in any::<proptest::sample::Index>(),
    ) {
        let begin = || ClusterState { directory: starting(3), ..ClusterState::default() };
        let at = at.index(proposals.len() + 1);
        let mut whole = begin();
        let mut outcomes = Vec::new();
        for proposal in &proposals {
            let mut before = whole.clone();
            let bytes = proposal.encode();
            prop_assert_eq!(&ClusterCommand::decode(&bytes).unwrap(), proposal);
            outcomes.push(whole.apply(proposal));
            if outcomes.last().unwrap().is_err() {
                before.ledger.leases.clock_ms = whole.ledger.leases.clock_ms;
                prop_assert_eq!(&before, &whole, "a refusal changes nothing");
            }
        }
        let mut half = begin();
        proposals[..at].iter().for_each(|proposal| drop(half.apply(proposal)));
        let mut restored = ClusterState::restore(&half.snapshot()).unwrap();
        prop_assert_eq!(&restored, &half);
        let rest: Vec<_> = proposals[at..].iter().map(|one| restored.apply(one)).collect();
        prop_assert_eq!(&rest[..], &outcomes[at..]);
        prop_assert_eq!(restored.snapshot(), whole.snapshot());
    }

    #[test]
    fn hostile_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        for front in [&[][..], &[1], &[1, 1], &[1, 0, 0, 0, 0, 0, 0]] {
            let bytes = [front, &bytes].concat();
            let _ = ClusterCommand::decode(&bytes);
            let _ = ClusterState::restore(&bytes);
        }
    }

    #[test]
    fn a_corrupt_snapshot_is_rejected_or_decodes_canonically(
        at in any::<proptest::sample::Index>(),
        value in any::<u8>(),
    ) {
        let mut bytes = coordination().snapshot();
        let at = at.index(bytes.len());
        bytes[at] = value;
        if let Ok(restored) = ClusterState::restore(&bytes) {
            prop_assert_eq!(restored.snapshot(), bytes);
        }
    }
}

/// Snapshots start with a clone between two commands, so clones must be cheap. This test counts
/// shared chunks instead of measuring time.
#[test]
fn clones_share_counters() {
    let mut state = ClusterState::default();
    for number in 0..1_000_000 {
        state.ledger.ends.set(CounterNumber(number), number + 1);
    }
    let copy = state.clone();
    assert_eq!(copy.ledger.ends.shared_with(&state.ledger.ends), 1_954);
    state.ledger.ends.set(CounterNumber(7), 70);
    assert_eq!(copy.ledger.ends.shared_with(&state.ledger.ends), 1_953);
    assert_eq!((copy.ledger.end(CounterNumber(7)), state.ledger.end(CounterNumber(7))), (8, 70));
    assert!(copy.ledger.ends.iter().eq((0..1_000_000).map(|n| (CounterNumber(n), n + 1))));
}
