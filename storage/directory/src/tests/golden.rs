//! Tests that encodings are stable and that untrusted bytes cause no panic.

use super::*;
use crate::LaneEntry;
use proptest::prelude::*;
use std::sync::Arc;

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(super) fn bytes(hex: &str) -> Vec<u8> {
    let digits = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    (0..hex.len()).step_by(2).map(digits).collect()
}

#[track_caller]
pub(super) fn check(command: DirectoryCommand, expect: &str) {
    assert_eq!(hex(&command.encode()), expect, "{command:?}");
    assert_eq!(DirectoryCommand::decode(&command.encode()), Ok(command));
}

fn alter() -> DirectoryCommand {
    let settings =
        LogSettings { segment_bytes: 65_536, max_message_bytes: 1_024, ..LogSettings::default() };
    DirectoryCommand::AlterLog { number: LogNumber(3), settings }
}

/// Checks the version, variant and fields. If this fails, existing data cannot be read: add a
/// variant or a version instead.
#[test]
fn encoding_of_commands_is_stable() {
    check(found(), "0200bc15");
    check(register("n1", 7), "0201026e310701056b61666b610d31302e302e302e313a39303932");
    check(create("flights", 8, 1), "020207666c696768747308018094ebdc038c80400000");
    check(delete(300), "0203ac02");
    check(alter(), "020403808004800800");
    let started = start("n1", 7, &[1, 2], 3);
    check(started, "0205026e310701010201020301056b61666b610d31302e302e302e313a39303932");
    check(lease((1, 2), 300, 400), "02060102ac029003c0cf24");
    check(release((1, 2), 5, 400, 300), "02070102059003ac02");
    check(counter("a", CounterMode::Leased), "0208016101");
    let typed = create_typed("flights", 8, "carrier TEXT, price DECIMAL(9, 2)");
    let expect = "030907666c696768747308018094ebdc038c8040000001020763617272696572\
                  06057072696365090902";
    check(typed, expect);
    check(alter_schema(300, "a BIGINT"), "030aac020101016103");
    check(add_partitions(300, 9), "030bac0209");
    check(forget(300), "040cac02");
    let local = create_local(300, "flights", 8, None);
    check(local, "050dac0207666c6967687473088094ebdc038c8040000000");
    let local = create_local(1, "a", 1, Some("a BIGINT"));
    check(local, "050d010161018094ebdc038c80400000010101016103");
    check(add_local_partitions(300, 400, 9), "050eac02900309");
    let placed = create_placed(spread_over(&[1, 300]), "flights", 8, None);
    check(placed, "060f000201ac0207666c696768747308018094ebdc038c8040000000");
    let placed = create_placed(explicitly_on(&[2]), "a", 1, Some("a BIGINT"));
    check(placed, "060f01010102016101018094ebdc038c80400000010101016103");
    check(add_placed(spread_over(&[1]), 400, 9), "0610000101900309");
    check(moves::change(300, &[(1, &[2, 400])], &[3]), "0711ac020101020290030103");
    check(moves::go_on(300, &[(1, 2)], true), "0712ac0201010201");
    check(moves::recover(300, &[(1, 2)], 3, 400), "0813ac02010102039003");
    check(levels::raise(2), "091402");
    check(moves::cancel(300, &[(1, 2)]), "0915ac02010102");
    check(moves::revert(300, &[(1, 2)]), "0916ac02010102");
}

/// Each variant is only accepted with the version that introduced it.
#[test]
fn commands_are_only_accepted_with_their_own_version() {
    assert_eq!(DirectoryCommand::decode(&bytes("020bac0209")), Err(DecodeError::NotCanonical));
    assert_eq!(DirectoryCommand::decode(&bytes("0303ac02")), Err(DecodeError::NotCanonical));
    assert_eq!(DirectoryCommand::decode(&bytes("040eac02900309")), Err(DecodeError::NotCanonical));
    let placed = DirectoryCommand::decode(&bytes("0510000101900309"));
    assert_eq!(placed, Err(DecodeError::NotCanonical));
}

#[test]
fn encoding_of_snapshots_is_stable() {
    let mut directory = cluster(1);
    apply(&mut directory, &create("a", 2, 1)).unwrap();
    apply(&mut directory, &start("n1", 1, &[], 9)).unwrap();
    apply(&mut directory, &lease((1, 1), 0, 8192)).unwrap();
    apply(&mut directory, &counter("b", CounterMode::Leased)).unwrap();
    apply(&mut directory, &alter_schema(1, "a TEXT")).unwrap();
    let expect = SNAPSHOT.concat();
    assert_eq!(hex(&directory.snapshot()), expect);
    assert_eq!(Directory::restore(&bytes(&expect)).unwrap(), directory);
    // Version 5 ends with the moves and the feature level.
    directory.level = crate::FeatureLevel(2);
    let expect = format!("05{}0002", &expect[2..]);
    assert_eq!(hex(&directory.snapshot()), expect);
    assert_eq!(Directory::restore(&bytes(&expect)).unwrap(), directory);
}

const SNAPSHOT: [&str; 20] = [
    "03",                               // version
    "0701bc15010101",                   // index, cluster, last numbers, last start
    "0101026e310101056b61666b61",       // one node: number, name, store, door
    "0d31302e302e302e313a39303932",     // its address
    "0101010901",                       // its roles, token, start
    "010101610201",                     // one log: number, name, partitions, replicas
    "8094ebdc038c80400000010101016106", // settings, internal, schema
    "02010101010101",                   // two placements
    "8040",                             // the clock
    "0100010101804080c0e0a712",         // one lane: number, holder, from, to
    "010162010101",                     // one chunk of one counter: names, lengths
    "01",                               // its mode
    "000038",                           // digests: from 0 on, no checkpoints, seven
    "80b108e7814f0e4b",                 // of the first command
    "8e9abe0b46374c72",
    "84338e943621aaed",
    "4a29adbae0438f8d",
    "71dc457307fa4c22",
    "d2c8eff0146f072b",
    "0ced4441afc65895", // of the last
];

#[test]
fn invalid_encodings_are_rejected() {
    let good = delete(1).encode();
    assert_eq!(
        DirectoryCommand::decode(&[16, 3, 1]),
        Err(DecodeError::Version { found: 16, known: 15 }),
        "a newer version"
    );
    assert_eq!(
        DirectoryCommand::decode(&[good.clone(), vec![0]].concat()),
        Err(DecodeError::NotCanonical)
    );
    let padded = DirectoryCommand::decode(&[2, 3, 0x81, 0]);
    assert_eq!(padded, Err(DecodeError::NotCanonical), "1, in two bytes");
    let unknown = DirectoryCommand::decode(&[2, 99]);
    assert!(matches!(unknown, Err(DecodeError::Malformed(_))));
    for found in [0, 1] {
        let old = DirectoryCommand::decode(&[found, 0]);
        assert_eq!(old, Err(DecodeError::Version { found: found.into(), known: 15 }));
    }
    assert!(matches!(DirectoryCommand::decode(&good[..2]), Err(DecodeError::Malformed(_))));
    let long = vec![1; 393_217];
    assert_eq!(
        DirectoryCommand::decode(&long),
        Err(DecodeError::TooLong { have: 393_217, most: 393_216 })
    );
}

#[test]
fn inconsistent_snapshots_are_rejected() {
    let mut directory = cluster(1);
    apply(&mut directory, &create("a", 2, 1)).unwrap();
    apply(&mut directory, &start("n1", 1, &[], 9)).unwrap();
    apply(&mut directory, &lease((1, 1), 0, 8192)).unwrap();
    apply(&mut directory, &counter("a", CounterMode::Exact)).unwrap();
    type Corrupt = fn(&mut Directory);
    let damages: [(Corrupt, &str); 10] = [
        (|directory| directory.cluster = None, "nodes without a cluster"),
        (|directory| directory.last_node = 0, "a node number that was never assigned"),
        (|directory| directory.last_log = 0, "a log number that was never assigned"),
        (
            |directory| {
                Arc::make_mut(&mut directory.logs)
                    .values_mut()
                    .for_each(|log| Arc::make_mut(log).entry.partitions = 3);
            },
            "a partition without a node, or on an unknown node",
        ),
        (
            |directory| Arc::make_mut(&mut directory.nodes).clear(),
            "a partition without a node, or on an unknown node",
        ),
        (|directory| directory.last_incarnation = 0, "an incarnation that was never assigned"),
        (
            |directory| {
                let nodes = Arc::make_mut(&mut directory.nodes);
                nodes.values_mut().for_each(|node| node.token = None);
            },
            "an incarnation without a token, or a token without an incarnation",
        ),
        (|directory| lane(directory).to = LogicalTime(0), LEASE_ENDS_FIRST),
        (
            |directory| lane(directory).to = LogicalTime(u64::MAX),
            "a time after the end of the clock",
        ),
        (
            |directory| lane(directory).holder = Some((NodeNumber(1), Incarnation(2))),
            "a lane that is leased to an unknown node",
        ),
    ];
    for (damage, expect) in damages {
        let mut damaged = directory.clone();
        damage(&mut damaged);
        let refused = Directory::restore(&damaged.snapshot()).unwrap_err();
        assert_eq!(refused, DecodeError::Inconsistent(expect));
    }
}

const LEASE_ENDS_FIRST: &str = "an invalid lane, or a lease that ends before it starts";

fn lane(directory: &mut Directory) -> &mut LaneEntry {
    Arc::make_mut(&mut directory.lanes).leased.values_mut().next().unwrap()
}

#[test]
fn inconsistent_counters_are_rejected() {
    let mut directory = cluster(1);
    for name in ["aa", "bb"] {
        apply(&mut directory, &counter(name, CounterMode::Exact)).unwrap();
    }
    let bytes = directory.snapshot();
    let at = bytes.windows(4).position(|four| four == b"aabb").unwrap();
    for (names, expect) in [
        (b"aaaa", "two counters with one name"),
        (b"aa b", "an invalid counter name"),
        ("äb ".as_bytes().try_into().unwrap(), "an invalid counter name"),
    ] {
        let mut damaged = bytes.clone();
        damaged[at..at + 4].copy_from_slice(names);
        let refused = Directory::restore(&damaged).unwrap_err();
        assert_eq!(refused, DecodeError::Inconsistent(expect));
    }
    let mut damaged = bytes.clone();
    damaged[at + 5] = 1;
    let refused = Directory::restore(&damaged).unwrap_err();
    assert_eq!(
        refused,
        DecodeError::Inconsistent("counters without names, or names without counters")
    );
}

proptest! {
    #[test]
    fn hostile_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        let _ = DirectoryCommand::decode(&bytes);
        let _ = Directory::restore(&bytes);
        for version in 1..=13 {
            let with_version = [&[version][..], &bytes].concat();
            let _ = DirectoryCommand::decode(&with_version);
            let _ = Directory::restore(&with_version);
        }
    }

    #[test]
    fn a_corrupt_snapshot_is_rejected_or_decodes_canonically(
        at in any::<proptest::sample::Index>(),
        value in any::<u8>(),
    ) {
        let mut directory = cluster(3);
        apply(&mut directory, &create("a", 5, 2)).unwrap();
        apply(&mut directory, &start("n2", 2, &[], 9)).unwrap();
        apply(&mut directory, &lease((2, 1), 0, 8192)).unwrap();
        apply(&mut directory, &counter("a", CounterMode::Exact)).unwrap();
        apply(&mut directory, &counter("b", CounterMode::Leased)).unwrap();
        apply(&mut directory, &create_typed("c", 2, "a TEXT, b DECIMAL(5, 2)")).unwrap();
        let mut bytes = directory.snapshot();
        let at = at.index(bytes.len());
        bytes[at] = value;
        if let Ok(restored) = Directory::restore(&bytes) {
            prop_assert_eq!(restored.snapshot(), bytes);
        }
    }
}
