//! The encoding of every record, which must never change, and bytes that are not a record.

use super::*;
use crate::protocol::Participant;
use crate::{ServerAssignor, TopicId, TopicIdPartition};
use bytes::Bytes;
use pyralog_model::TransactionOutcome::Commit;
use pyralog_model::{IdBlocks, PartitionId, ProducerEpoch, TransactionId};

fn group() -> GroupRecord {
    let member = StoredMember {
        member: "c-1".into(),
        instance: Some("i".into()),
        client_id: "c".into(),
        client_host: "/h".into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 300_000,
        protocols: vec![("range".into(), ByteString(Bytes::from_static(b"\0\x01")))],
        assignment: ByteString(Bytes::from_static(b"\x07")),
    };
    let generation = StoredGeneration {
        generation: 5,
        protocol_type: "consumer".into(),
        protocol: "range".into(),
        leader: Some("c-1".into()),
        since_ms: 1_700_000_000_000,
        assigned: true,
        members: vec![member],
    };
    GroupRecord::Group { group: "g".into(), value: Some(generation) }
}

fn offset(exists: bool) -> GroupRecord {
    offset_of(exists.then_some(Some(LogNumber(300))))
}

/// An offset of version 1 has no log number.
fn offset_of(log: Option<Option<LogNumber>>) -> GroupRecord {
    let value = log.map(|log| StoredOffset {
        offset: 42,
        leader_epoch: -1,
        metadata: "m".into(),
        at_ms: 1_700_000_000_000,
        log,
    });
    let partition = TopicPartition { topic: "log".into(), partition: 300 };
    GroupRecord::Offset { group: "g".into(), partition, value }
}

fn consumer() -> GroupRecord {
    let partition = |partition| TopicIdPartition { topic: TopicId([0xaa; 16]), partition };
    let member = StoredConsumer {
        epoch: 5,
        previous_epoch: 4,
        is_away: true,
        profile: ConsumerProfile {
            instance: Some("i".into()),
            rack: Some("r".into()),
            client_id: "c".into(),
            client_host: "h".into(),
            rebalance_timeout_ms: 300_000,
            topics: ["a".into()].into(),
            pattern: Some(".".into()),
            matched_topics: ["b".into()].into(),
            assignor: Some(ServerAssignor::Range),
            classic: Some(ClassicProfile { session_timeout_ms: 10_000, protocol: "p".into() }),
        },
        assigned: [(partition(0), 1), (partition(7), 5)].into(),
        revoking: PartitionEpochs::new(),
    };
    GroupRecord::Consumer { group: "g".into(), member: "m".into(), value: Some(Box::new(member)) }
}

fn transaction() -> GroupRecord {
    let (producer, next) = (ProducerEpoch { id: 3, epoch: 1 }, ProducerEpoch { id: 3, epoch: 2 });
    let participants =
        [Participant::Partition(PartitionId::new(7, 8)), Participant::Group("g".into())].into();
    let stored = StoredTransaction {
        producer: next,
        previous: Some(producer),
        timeout_ms: 9,
        changed_ms: 5,
        state: TransactionState::Ending(Commit),
        unfinished: Some(UnfinishedTransaction {
            id: TransactionId(11),
            producer,
            started_ms: 4,
            participants,
        }),
        last_decision: Some(TransactionDecision { producer, outcome: Commit, next }),
    };
    GroupRecord::Transaction(TransactionRecord::Transaction("t".into(), Some(Box::new(stored))))
}

fn all_records() -> [GroupRecord; 17] {
    let pending =
        |change| GroupRecord::Transaction(TransactionRecord::Pending("g".into(), 3, change));
    let partition = TopicPartition { topic: "l".into(), partition: 8 };
    let sent = StoredOffset {
        offset: 1,
        leader_epoch: 2,
        metadata: "m".into(),
        at_ms: 4,
        log: Some(LogNumber(7)),
    };
    [
        group(),
        GroupRecord::Group { group: "g".into(), value: None },
        offset(true),
        offset(false),
        offset_of(Some(None)),
        GroupRecord::CheckpointBegins,
        GroupRecord::CheckpointEnds { records: 200 },
        GroupRecord::ConsumerGroup {
            group: "g".into(),
            value: StoredConsumerGroup { epoch: 5, since_ms: 1_700_000_000_000 },
        },
        consumer(),
        GroupRecord::Consumer { group: "g".into(), member: "m".into(), value: None },
        transaction(),
        GroupRecord::Transaction(TransactionRecord::Ids(IdBlocks {
            producers: 1..2,
            transactions: 3..4,
        })),
        pending(PendingChange::Add(TransactionId(11), [(partition.clone(), sent)].into())),
        pending(PendingChange::End(TransactionId(11), Commit, 5)),
        pending(PendingChange::Supersede(vec![partition.clone()])),
        pending(PendingChange::Expire),
        GroupRecord::Expired {
            group: "g".into(),
            partition,
            value: ExpiredOffsets {
                count: 3,
                end: 9,
                at_ms: 4,
                log: 7,
                unchecked: Some(10),
                empty_start: 11,
                empty_end: 12,
            },
        },
    ]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn the_encoding_does_not_change() {
    let expected = [
        (
            "01000167",
            Some(
                "010a08636f6e73756d65720572616e67650103632d3180a0abfef962010103632d31010169\
                 0163022f68904ee0a712010572616e67650200010107",
            ),
        ),
        ("01000167", None),
        ("01010167036c6f67ac02", Some("025401016d80a0abfef962ac02")),
        ("01010167036c6f67ac02", None),
        ("01010167036c6f67ac02", Some("015401016d80a0abfef962")),
        ("010200", Some("0100")),
        ("010201", Some("01c801")),
        ("01030167", Some("010a80a0abfef962")),
        (
            "01040167016d",
            Some(
                "010a080101016901017201630168e0a71201016101012e010162010101904e0170\
                 01aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa020002070a00",
            ),
        ),
        ("01040167016d", None),
        ("0105", Some("01000174010604010602090a0201010b06020802000708010167010602010604")),
        ("0105", Some("010101020304")),
        ("0105", Some("0102016706000b01016c080204016d080107")),
        ("0105", Some("0102016706010b010a")),
        ("0105", Some("01020167060201016c08")),
        ("0105", Some("010201670603")),
        ("01060167016c08", Some("0103090807010a0b0c")),
    ];
    for (record, (key, value)) in all_records().iter().zip(expected) {
        let encoded = record.encode();
        let found = (hex(&encoded.key), encoded.value.as_deref().map(hex));
        assert_eq!((found.0.as_str(), found.1.as_deref()), (key, value), "{record:?}");
    }
}

#[test]
fn every_record_can_be_decoded() {
    for record in all_records() {
        let EncodedGroupRecord { key, value } = record.encode();
        assert_eq!(GroupRecord::decode(&key, value.as_deref()), Ok(record));
    }
}

#[test]
fn records_of_wrong_length_or_version_are_refused() {
    for record in all_records() {
        let EncodedGroupRecord { key, value } = record.encode();
        for end in 0..key.len() {
            assert!(GroupRecord::decode(&key[..end], value.as_deref()).is_err());
        }
        let longer = [&key[..], &[0]].concat();
        assert!(GroupRecord::decode(&longer, value.as_deref()).is_err());
        let Some(value) = value else { continue };
        for end in 0..value.len() {
            assert!(GroupRecord::decode(&key, Some(&value[..end])).is_err());
        }
        assert!(GroupRecord::decode(&key, Some(&[&value[..], &[0]].concat())).is_err());
        let latest = if matches!(record, GroupRecord::Offset { .. }) { 2 } else { 1 };
        let later = [&[latest + 1], &value[1..]].concat();
        let (found, latest) = (u16::from(latest) + 1, latest.into());
        let refused = GroupRecord::decode(&key, Some(&later));
        assert_eq!(refused, Err(GroupRecordError::Version { found, latest }));
        let none = [&[0], &value[1..]].concat();
        assert!(GroupRecord::decode(&key, Some(&none)).is_err());
    }
    let checkpoint = GroupRecord::CheckpointBegins.encode();
    assert!(GroupRecord::decode(&checkpoint.key, None).is_err());
}

#[test]
fn random_bytes_and_wrong_lengths_are_harmless() {
    use pyralog_env::Entropy;
    let random = pyralog_env::sim::SimEntropy::new(3);
    for _ in 0..20_000 {
        let mut bytes = vec![0; (random.next_u64() % 64) as usize];
        random.fill(&mut bytes);
        let _ = GroupRecord::decode(&bytes, Some(&bytes));
        if let Some(first) = bytes.first_mut() {
            *first = 1;
        }
        let _ = GroupRecord::decode(&bytes, Some(&bytes));
        let _ = GroupRecord::decode(&group().encode().key, Some(&bytes));
        let _ = GroupRecord::decode(&consumer().encode().key, Some(&bytes));
        let _ = GroupRecord::decode(&transaction().encode().key, Some(&bytes));
        let _ = GroupRecord::decode(&offset(true).encode().key, Some(&bytes));
        if let Some(first) = bytes.first_mut() {
            *first = 2;
        }
        let _ = GroupRecord::decode(&offset(true).encode().key, Some(&bytes));
    }
    // A group that claims 2^60 members in a few bytes.
    let mut with_wrong_length = vec![1, 10, 0, 0, 0, 0, 0];
    with_wrong_length.extend([0xff; 8]);
    with_wrong_length.push(0x0f);
    assert!(GroupRecord::decode(&group().encode().key, Some(&with_wrong_length)).is_err());
}
