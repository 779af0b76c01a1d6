//! Tests that encodings are stable and that untrusted bytes cause no panic.

use crate::table::{Activation, ChainMember, CircleNumber, Destination};
use crate::{
    Chunk, ConfigurationTable, FollowMode, LogEnd, MemberIncarnation, MemberMessage,
    ReplicationDecodeError, Session, TableCommand,
};
use proptest::prelude::*;
use pyralog_model::{BootNumber, LeaderEpoch, LogNumber, Offset, PartitionId, StoreId};

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[track_caller]
fn check(command: TableCommand, expect: &str) {
    assert_eq!(hex(&command.encode()), expect, "{command:?}");
    assert_eq!(TableCommand::decode(&command.encode()), Ok(command));
}

fn activation(partition: u32, boots: &[(u128, u64)]) -> Activation {
    let members = boots.iter().map(|(store, boot)| ChainMember {
        store: StoreId(*store),
        incarnation: MemberIncarnation { boot: BootNumber(*boot), generation: 3 },
    });
    Activation {
        partition: PartitionId::new(300, partition),
        generation: 1,
        epoch: LeaderEpoch(2),
        start: Offset(1_000),
        chain: members.collect(),
        min_in_sync: 2,
    }
}

fn enter(partition: PartitionId) -> TableCommand {
    let eligible = vec![StoreId(7), StoreId(8)];
    TableCommand::Enter { partition, generation: 1, epoch: LeaderEpoch(2), eligible }
}

/// Checks the version, variant and fields. If this fails, existing data cannot be read: add a
/// variant or a version instead.
#[test]
fn encoding_of_commands_is_stable() {
    let (partition, store, epoch) = (PartitionId::new(300, 5), StoreId(7), LeaderEpoch(2));
    check(TableCommand::Boot { store, boot: BootNumber(300) }, "010007ac02");
    check(TableCommand::SealStore { store }, "010107");
    let partitions = vec![(partition, epoch)];
    check(TableCommand::SealPartitions { partitions }, "010201ac020502");
    let [activate] = &TableCommand::activate([activation(5, &[(7, 4), (8, 9)])])[..] else {
        panic!("one command")
    };
    check(activate.clone(), "01030102070408090201ac02050102e807020303");
    check(enter(partition), "0104ac020501020207 08".replace(' ', "").as_str());
    let circle = Destination::Circle { number: CircleNumber(6), stores: vec![store] };
    let leave = |destination| TableCommand::Leave { partition, generation: 2, destination };
    check(leave(circle), "0105ac02050200060107");
    check(leave(Destination::Store(store)), "0105ac0205020107");
    check(TableCommand::Tombstone { partition, generation: 1 }, "0106ac020501");
    check(TableCommand::Delete { log: LogNumber(300) }, "0107ac02");
    let labels = vec![(partition, epoch, 9)];
    check(TableCommand::Label { labels }, "010801ac02050209");
    check(TableCommand::Abandon { partition, generation: 1 }, "0109ac020501");
}

#[test]
fn encoding_of_tables_is_stable() {
    let mut table = ConfigurationTable::default();
    for (store, boot) in [(7, 4), (8, 9)] {
        table.apply(&TableCommand::Boot { store: StoreId(store), boot: BootNumber(boot) }).unwrap();
    }
    for partition in 0..3 {
        table.apply(&enter(PartitionId::new(300, partition))).unwrap();
    }
    for command in TableCommand::activate([activation(0, &[(7, 4), (8, 9)])]) {
        table.apply(&command).unwrap();
    }
    let (partition, generation) = (PartitionId::new(300, 2), 2);
    let destination = Destination::Store(StoreId(8));
    table.apply(&TableCommand::Leave { partition, generation, destination }).unwrap();
    table.apply(&TableCommand::Tombstone { partition, generation: 1 }).unwrap();
    let expect = [
        "01",                                      // version of the encoding
        "08",                                      // eight commands
        "0207040809",                              // two stores with their starts
        "03",                                      // three partitions
        "ac0200000102e80702070403080903020000 00", // active
        "ac02010001010002070000080000010100 00",   // sealing
        "ac02020101",                              // a tombstone
    ];
    assert_eq!(hex(&table.snapshot()), expect.concat().replace(' ', ""));
    assert_eq!(ConfigurationTable::restore(&table.snapshot()), Ok(table));
}

#[test]
fn encoding_of_messages_is_stable() {
    let incarnation = MemberIncarnation { boot: BootNumber(4), generation: 3 };
    let (session, epoch, end) = (Session { incarnation, number: 2 }, LeaderEpoch(5), Offset(300));
    let chunk = Chunk { epoch, first: Offset(299), next: end, bytes: 70, payload: () };
    let found = Some(LogEnd { epoch, end });
    let (log_start, source_end) = (Offset(1), Offset(301));
    let mode = FollowMode::CatchUp;
    for (message, expect) in [
        (MemberMessage::Ready { epoch }, "010005"),
        (
            MemberMessage::MatchRequest {
                session,
                epoch,
                mode,
                last_epoch: LeaderEpoch(1),
                overlaps: false,
            },
            "0101040302050201",
        ),
        (
            MemberMessage::MatchResponse { session, found, log_start, source_end, overlaps: false },
            "01020403020105ac0201ad02",
        ),
        (MemberMessage::Progress { session, end }, "0103040302ac02"),
        (MemberMessage::Records { session, chunk, source_end }, "010404030205ab02ac0246ad02"),
        (MemberMessage::Committed { epoch, end }, "010505ac02"),
        (MemberMessage::Stable { session, end }, "0106040302ac02"),
    ] {
        assert_eq!(hex(&message.encode()), expect, "{message:?}");
        assert_eq!(MemberMessage::decode(&message.encode()), Ok(message.clone()));
        assert_eq!(message.clone().map(|()| 1).map(|_| ()), message);
    }
}

#[test]
fn thousands_of_partitions_fit_into_a_few_commands() {
    let few = (0..10_000).map(|partition| activation(partition, &[(u128::MAX, 4), (7, 4), (8, 9)]));
    let commands = TableCommand::activate(few);
    assert!(commands.len() <= 4, "{} commands", commands.len());
    // Each partition has another chain with the longest encoding.
    let boots: Vec<(u128, u64)> = (0..16).map(|store| (u128::MAX - store, u64::MAX)).collect();
    let many = (0..500).map(|partition| Activation {
        min_in_sync: (partition % 250) as u8,
        generation: u64::MAX,
        start: Offset(u64::MAX),
        ..activation(partition, &boots)
    });
    for command in commands.into_iter().chain(TableCommand::activate(many)) {
        assert_eq!(TableCommand::decode(&command.encode()), Ok(command));
    }
}

#[test]
fn invalid_encodings_are_rejected() {
    let good = TableCommand::Delete { log: LogNumber(1) }.encode();
    let longer = [&good[..], &[0]].concat();
    assert_eq!(TableCommand::decode(&longer), Err(ReplicationDecodeError::NotCanonical));
    let padded = TableCommand::decode(&[1, 7, 0x81, 0]);
    assert_eq!(padded, Err(ReplicationDecodeError::NotCanonical), "1, in two bytes");
    let newer = TableCommand::decode(&[2, 7, 1]);
    assert_eq!(newer, Err(ReplicationDecodeError::Version { found: 2, known: 1 }));
    assert!(matches!(TableCommand::decode(&[1, 99]), Err(ReplicationDecodeError::Malformed(_))));
    let long = TableCommand::decode(&vec![1; 65_537]);
    assert_eq!(long, Err(ReplicationDecodeError::TooLong { have: 65_537, most: 65_536 }));
    // A row whose chain names a store twice.
    let twice = "0107000 1ac02010001010002070000070000010100 00".replace(' ', "");
    let twice: Vec<u8> = (0..twice.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&twice[at..at + 2], 16).unwrap())
        .collect();
    assert!(matches!(
        ConfigurationTable::restore(&twice),
        Err(ReplicationDecodeError::Inconsistent(_))
    ));
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(mut bytes in proptest::collection::vec(any::<u8>(), 1..300)) {
        for version in [bytes[0], 1] {
            bytes[0] = version;
            let _ = MemberMessage::decode(&bytes);
            let _ = ConfigurationTable::restore(&bytes);
            if let Ok(command) = TableCommand::decode(&bytes) {
                let mut table = ConfigurationTable::default();
                let _ = table.apply(&command);
                let _ = table.apply(&command);
                prop_assert_eq!(ConfigurationTable::restore(&table.snapshot()), Ok(table));
            }
        }
    }
}
