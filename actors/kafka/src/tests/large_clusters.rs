//! Requests of admin tools for everything in a large cluster: they are answered, not refused.

use super::client::Client;
use super::harness::Harness;
use super::requests::{create_topics, topic, topic_name, with_configs};
use crate::KafkaSettings;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::*;
use tokio::io::AsyncWriteExt;

/// The topics, and the partitions of a topic, of a large cluster.
const MANY: usize = 20_000;

fn name(at: usize) -> TopicName {
    topic_name(&format!("orders-{at}"))
}

fn numbers() -> Vec<i32> {
    (0..MANY as i32).collect()
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn describe_configs_of_thousands_of_topics() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("orders-7", 1).await;
    for version in [1, 4] {
        let resource = |at: usize| {
            DescribeConfigsResource::default()
                .with_resource_type(2)
                .with_resource_name(name(at).0)
                .with_configuration_keys(None)
        };
        let resources = (0..MANY).map(resource).collect();
        let request = DescribeConfigsRequest::default().with_resources(resources);
        let results = client.call(version, &request).await.results;
        assert_eq!(results.len(), MANY);
        assert_eq!(results.iter().filter(|result| result.error_code == 0).count(), 1);
        assert!(results[7].configs.len() > 10);
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn create_hundreds_of_topics_in_one_request() {
    let harness = Harness::start().await;
    let mut client = harness.connect().await;
    for (version, validate_only) in [(4, true), (7, true), (7, false)] {
        let configs = [("cleanup.policy", "compact"), ("segment.ms", "9")];
        let topic = |at: usize| with_configs(topic(&name(at), 1), &configs);
        let count = if validate_only { 1_000 } else { 40 };
        let request = create_topics((0..count).map(topic).collect())
            .with_timeout_ms(60_000)
            .with_validate_only(validate_only);
        let topics = client.call(version, &request).await.topics;
        assert_eq!(topics.len(), count);
        for topic in topics {
            assert_eq!((topic.error_code, topic.topic_config_error_code), (0, 0));
            if version >= 5 {
                let configs = topic.configs.expect("clients fail at null");
                let policy = configs.iter().find(|config| &*config.name == "cleanup.policy");
                assert_eq!(policy.unwrap().value.as_deref(), Some("compact"));
            }
        }
    }
    assert_eq!(harness.shen.view().logs().len(), 40);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn fetch_offsets_of_thousands_of_partitions() {
    let harness = super::groups::start().await;
    let mut client = harness.with_log("orders", 1).await;
    for version in [1, 7] {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(topic_name("orders"))
            .with_partition_indexes(numbers());
        let request = OffsetFetchRequest::default()
            .with_group_id(GroupId("readers".into()))
            .with_topics(Some(vec![topic]));
        let response = client.call(version, &request).await;
        assert_eq!((response.error_code, response.topics[0].partitions.len()), (0, MANY));
    }
    // Tools fetch the offsets of all topics that they know.
    let topic = |at: usize| {
        OffsetFetchRequestTopics::default()
            .with_name(name(at))
            .with_partition_indexes((0..8).collect())
    };
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(GroupId("readers".into()))
        .with_topics(Some((0..MANY / 8).map(topic).collect()));
    let response = client.call(8, &OffsetFetchRequest::default().with_groups(vec![group])).await;
    assert_eq!((response.groups[0].error_code, response.groups[0].topics.len()), (0, MANY / 8));
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_requests_for_thousands_of_topics() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("orders", 1).await;
    let topic = |at: usize| MetadataRequestTopic::default().with_name(Some(name(at)));
    let metadata = MetadataRequest::default()
        .with_topics(Some((0..MANY).map(topic).collect()))
        .with_allow_auto_topic_creation(false);
    assert_eq!(client.call(9, &metadata).await.topics.len(), MANY);

    let topic = DescribableLogDirTopic::default()
        .with_topic(topic_name("orders"))
        .with_partitions(numbers());
    let sizes = DescribeLogDirsRequest::default().with_topics(Some(vec![topic]));
    assert_eq!(client.call(4, &sizes).await.results[0].topics[0].partitions.len(), 1);

    let partition =
        |at: i32| ListOffsetsPartition::default().with_partition_index(at).with_timestamp(-1);
    let topic = ListOffsetsTopic::default()
        .with_name(topic_name("orders"))
        .with_partitions(numbers().into_iter().map(partition).collect());
    let ends = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
    assert_eq!(client.call(5, &ends).await.topics[0].partitions.len(), MANY);

    let partition = |at: i32| DeleteRecordsPartition::default().with_partition_index(at);
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name("orders"))
        .with_partitions(numbers().into_iter().map(partition).collect());
    let delete = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    assert_eq!(client.call(2, &delete).await.topics[0].partitions.len(), MANY);

    let names = (0..MANY).map(name).collect();
    let delete = DeleteTopicsRequest::default().with_topic_names(names).with_timeout_ms(10_000);
    assert_eq!(client.call(5, &delete).await.responses.len(), MANY);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_request_size_limit_is_configurable() {
    let frame_bytes = 20 << 20;
    let send_large = async |client: &mut Client| {
        let padding = vec![0_u8; frame_bytes - 14];
        // ApiVersions in an unknown version: its body is ignored.
        let head = [0, 18, 0x7f, 0xff, 0, 0, 0, 9, 0xff, 0xff];
        client.stream.write_all(&(frame_bytes as u32 - 4).to_be_bytes()).await.unwrap();
        client.stream.write_all(&head).await.unwrap();
        // A server that refuses the request closes the connection before everything is sent.
        let _ = client.stream.write_all(&padding).await;
        client.receive_frame().await
    };
    let harness = Harness::start().await;
    assert!(send_large(&mut harness.connect().await).await.is_some());
    let small = KafkaSettings { request_bytes_max: 17 << 20, ..KafkaSettings::default() };
    let harness = Harness::with(small).await;
    assert!(send_large(&mut harness.connect().await).await.is_none());
}
