//! Recordings of requests about share groups. None of them waits. The codec lacks their latest versions.

use super::{encode, name, text};
use kafka_protocol::messages::*;
use uuid::Uuid;

const GROUP: &str = "mailers";
const MEMBER: &str = "Z9i6rQ2mTkKx0e1vB3n4aw";

/// The body of a request, if its API is about share groups.
pub fn body(key: ApiKey, version: i16, size: usize) -> Option<Vec<u8>> {
    // Version 2 has further bytes after the group, the member and this many numbers.
    let with_fields = |mut body: Vec<u8>, numbers: usize, fields: &[u8]| {
        let at = 2 + GROUP.len() + MEMBER.len() + 4 * numbers;
        body.splice(at..at, fields.iter().copied().filter(|_| version >= 2));
        body
    };
    Some(match key {
        ApiKey::ShareGroupHeartbeat => encode(&heartbeat(size), version),
        ApiKey::ShareGroupDescribe => encode(
            &ShareGroupDescribeRequest::default().with_group_ids(vec![group(); size]),
            version,
        ),
        ApiKey::ShareFetch => with_fields(encode(&fetch(size), 1), 6, &[1, 0]),
        ApiKey::ShareAcknowledge => with_fields(encode(&acknowledge(size), 1), 1, &[1]),
        ApiKey::DescribeShareGroupOffsets => encode(&describe_offsets(size), 0),
        ApiKey::AlterShareGroupOffsets => encode(&alter_offsets(size), version),
        ApiKey::DeleteShareGroupOffsets => encode(&delete_offsets(size), version),
        _ => return None,
    })
}

fn group() -> GroupId {
    GroupId(text(GROUP.to_owned()))
}

fn heartbeat(size: usize) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest::default()
        .with_group_id(group())
        .with_member_id(text(MEMBER.to_owned()))
        .with_member_epoch(3)
        .with_subscribed_topic_names(Some((0..size).map(name).collect()))
}

fn fetch(size: usize) -> ShareFetchRequest {
    use share_fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
    let partitions =
        (0..size as i32).map(|index| FetchPartition::default().with_partition_index(index));
    ShareFetchRequest::default()
        .with_group_id(Some(group()))
        .with_member_id(Some(text(MEMBER.to_owned())))
        .with_max_records(500)
        .with_topics(vec![
            FetchTopic::default()
                .with_topic_id(Uuid::from_u128(1))
                .with_partitions(partitions.collect()),
        ])
        .with_forgotten_topics_data(vec![ForgottenTopic::default().with_partitions(vec![1, 2])])
}

fn acknowledge(size: usize) -> ShareAcknowledgeRequest {
    use share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
    let batch = |at: i64| {
        AcknowledgementBatch::default()
            .with_first_offset(3 * at)
            .with_last_offset(3 * at + 2)
            .with_acknowledge_types(vec![1, 2, 3])
    };
    let partition = AcknowledgePartition::default()
        .with_acknowledgement_batches((0..size as i64).map(batch).collect());
    ShareAcknowledgeRequest::default()
        .with_group_id(Some(group()))
        .with_member_id(Some(text(MEMBER.to_owned())))
        .with_share_session_epoch(1)
        .with_topics(vec![AcknowledgeTopic::default().with_partitions(vec![partition])])
}

fn describe_offsets(size: usize) -> DescribeShareGroupOffsetsRequest {
    use describe_share_group_offsets_request::*;
    let topic = DescribeShareGroupOffsetsRequestTopic::default()
        .with_topic_name(name(0))
        .with_partitions((0..size as i32).collect());
    let group = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(group())
        .with_topics((size > 0).then(|| vec![topic]));
    DescribeShareGroupOffsetsRequest::default().with_groups(vec![group])
}

fn alter_offsets(size: usize) -> AlterShareGroupOffsetsRequest {
    use alter_share_group_offsets_request::*;
    let partitions = (0..size as i32)
        .map(|index| AlterShareGroupOffsetsRequestPartition::default().with_partition_index(index));
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(name(0))
        .with_partitions(partitions.collect());
    AlterShareGroupOffsetsRequest::default().with_group_id(group()).with_topics(vec![topic])
}

fn delete_offsets(size: usize) -> DeleteShareGroupOffsetsRequest {
    let topic = |at| {
        delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic::default()
            .with_topic_name(name(at))
    };
    DeleteShareGroupOffsetsRequest::default()
        .with_group_id(group())
        .with_topics((0..size).map(topic).collect())
}
