//! The readers of responses, against the encoders of `kafka_protocol` and against damaged bytes.

use super::*;
use crate::committed::tests::SourceBatch;
use kafka_protocol::messages::fetch_response::{self, FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Encodable;
use pyralog_env::sim::SeededRandom;

fn name() -> TopicName {
    TopicName("t".into())
}

fn partition() -> SourcePartition {
    SourcePartition { topic: "t".to_owned(), topic_id: [1; 16], number: 0, leader_epoch: 4 }
}

/// Checks each version of a request and its response. Then it damages the response. `api` is its number in `read_any_response`.
fn check_versions<R: SourceRequest>(
    api: u8,
    request: R,
    response: impl Fn(i16) -> <R::Message as Request>::Response,
    is_right: impl Fn(i16, R::Answer) -> bool,
) {
    for (index, version) in (0..).zip(request.versions()) {
        request.message(version).encode(&mut Vec::new(), version).unwrap();
        let mut frame = Vec::new();
        ResponseHeader::default()
            .encode(&mut frame, <R::Message as Request>::Response::header_version(version))
            .unwrap();
        response(version).encode(&mut frame, version).unwrap();
        let answer = read_response(&request, version, 0, &frame.clone().into(), false).unwrap();
        assert!(is_right(version, answer), "version {version}");
        let input = [&[api, index], &frame[..]].concat();
        assert!(read_any_response(&input));
        assert!(!read_any_response(&input[..input.len() / 2]));
        for seed in pyralog_effort::seeds(500, 5_000, 1_000_000) {
            let (mut random, mut damaged) = (SeededRandom::new(seed), input.clone());
            for _ in 0..=random.below(4) {
                let at = random.below(damaged.len() as u64) as usize;
                damaged[at] =
                    [0, 0x7f, 0x80, 0xff, random.next_u64() as u8][random.below(5) as usize];
            }
            read_any_response(&damaged);
        }
    }
}

#[test]
fn metadata_is_read_in_each_version() {
    let response = |_| {
        let leader = MetadataResponsePartition::default()
            .with_leader_id(2.into())
            .with_leader_epoch(4)
            .with_isr_nodes(vec![2.into()]);
        let topic = MetadataResponseTopic::default()
            .with_name(Some(name()))
            .with_topic_id(uuid::Uuid::from_bytes([1; 16]));
        let broker = MetadataResponseBroker::default()
            .with_node_id(2.into())
            .with_host("::1".into())
            .with_port(9);
        MetadataResponse::default()
            .with_brokers(vec![broker])
            .with_topics(vec![topic.with_partitions(vec![leader])])
    };
    check_versions(3, AskMetadata { has_topics: true }, response, |version, metadata| {
        let (topic_id, leader_epoch) =
            ([u8::from(version >= 10); 16], if version >= 7 { 4 } else { -1 });
        metadata.leader_of("t", 0)
            == Ok(("[::1]:9", SourcePartition { topic_id, leader_epoch, ..partition() }))
    });
}

#[test]
fn records_are_read_in_each_version() {
    let batch = Bytes::from(SourceBatch::new(1..4, 0).encode());
    let response = |_| {
        let aborted = fetch_response::AbortedTransaction::default()
            .with_producer_id(8.into())
            .with_first_offset(2);
        let data = PartitionData::default()
            .with_high_watermark(9)
            .with_last_stable_offset(7)
            .with_log_start_offset(1);
        let data =
            data.with_aborted_transactions(Some(vec![aborted])).with_records(Some(batch.clone()));
        let topic = FetchableTopicResponse::default()
            .with_topic(name())
            .with_topic_id(uuid::Uuid::from_bytes([1; 16]));
        FetchResponse::default().with_responses(vec![topic.with_partitions(vec![data])])
    };
    let request = AskRecords {
        partitions: &[(partition(), Offset(1))],
        bytes_max: 100,
        wait: Default::default(),
    };
    check_versions(10, request, response, |_, mut fetched| {
        let it = partition().take_answer(&mut fetched.partitions).unwrap();
        (it.start, it.stable_end.0, it.end.0, it.batches) == (Some(Offset(1)), 7, 9, batch.clone())
            && it.aborted == [AbortedTransaction { first_offset: 2, producer: 8 }]
    });
}

#[test]
fn offsets_and_groups_are_read_in_each_version() {
    let offsets = |_| {
        let topic = ListOffsetsTopicResponse::default().with_name(name());
        ListOffsetsResponse::default().with_topics(vec![
            topic.with_partitions(vec![ListOffsetsPartitionResponse::default().with_offset(5)]),
        ])
    };
    let request = AskOffsets { partitions: &[partition()], kind: OffsetKind::StableEnd };
    check_versions(4, request, offsets, |_, mut all| {
        partition().take_answer(&mut all) == Ok(Offset(5))
    });

    let group =
        ListedGroup::default().with_group_id(GroupId("g".into())).with_group_state("Stable".into());
    check_versions(
        6,
        AskGroups,
        |_| ListGroupsResponse::default().with_groups(vec![group.clone()]),
        |version, groups| matches!(&groups.unwrap()[..], [it] if it.name == "g" && it.has_members == (version >= 4).then_some(true)),
    );

    let committed = |_| {
        let offset = OffsetFetchResponsePartition::default()
            .with_committed_offset(0)
            .with_metadata(Some("m".into()));
        let topic =
            OffsetFetchResponseTopic::default().with_name(name()).with_partitions(vec![offset]);
        OffsetFetchResponse::default().with_topics(vec![topic])
    };
    check_versions(7, AskGroupOffsets { group: "g", is_stable: true }, committed, |_, all| {
        partition()
            .take_answer(&mut all.unwrap())
            .unwrap()
            .is_some_and(|it| (it.offset.0, &*it.metadata) == (0, "m"))
    });
}
