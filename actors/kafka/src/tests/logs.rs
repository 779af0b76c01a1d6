//! Metadata, CreateTopics and DeleteTopics.

use super::admin::internal_log;
use super::client::Client;
use super::harness::Harness;
use super::requests::{batch, create_topics, topic, topic_name, with_configs};
use crate::KafkaSettings;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::*;
use uuid::Uuid;

fn metadata(names: &[&str]) -> MetadataRequest {
    let topic = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
    MetadataRequest::default().with_topics(Some(names.iter().map(topic).collect()))
}

fn names(response: &MetadataResponse) -> Vec<String> {
    response.topics.iter().map(|topic| topic.name.as_ref().unwrap().to_string()).collect()
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_version_of_metadata_returns_brokers_and_partitions() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 3).await;
    let topic_id = harness.shen.view().log("flights").unwrap().topic_id;
    for version in 0..=13 {
        let response = client.call(version, &metadata(&["flights"])).await;
        let broker = &response.brokers[0];
        assert_eq!(response.brokers.len(), 1);
        assert_eq!((&*broker.host, broker.port), ("127.0.0.1", harness.address.port() as i32));
        if version >= 1 {
            assert_eq!(response.controller_id, broker.node_id);
        }
        let topic = &response.topics[0];
        assert_eq!((topic.error_code, topic.partitions.len()), (0, 3));
        if version >= 10 {
            assert_eq!(topic.topic_id.into_bytes(), topic_id);
        }
        for (at, partition) in topic.partitions.iter().enumerate() {
            assert_eq!((partition.error_code, partition.partition_index), (0, at as i32));
            assert_eq!(partition.leader_id, broker.node_id);
            assert_eq!(partition.isr_nodes, [broker.node_id]);
            assert_eq!(partition.replica_nodes, [broker.node_id]);
        }
    }
}

/// Requests topics by id. Returns the error code, the name and the id of each.
async fn by_id(client: &mut Client, version: i16, ids: &[Uuid]) -> Vec<(i16, String, Uuid)> {
    let topic = |id: &Uuid| MetadataRequestTopic::default().with_name(None).with_topic_id(*id);
    let request = MetadataRequest::default().with_topics(Some(ids.iter().map(topic).collect()));
    let topics = client.call(version, &request).await.topics;
    let name = |name: Option<TopicName>| name.map_or_else(String::new, |name| name.to_string());
    topics.into_iter().map(|topic| (topic.error_code, name(topic.name), topic.topic_id)).collect()
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_id_with_an_empty_name_finds_its_log() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    let id = Uuid::from_bytes(harness.shen.view().log("flights").unwrap().topic_id);
    let topic = MetadataRequestTopic::default().with_name(Some(TopicName::default()));
    let request = MetadataRequest::default().with_topics(Some(vec![topic.with_topic_id(id)]));
    let found = &client.call(12, &request).await.topics[0];
    assert_eq!((found.error_code, found.topic_id, found.partitions.len()), (0, id, 1));
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recreated_log_has_another_topic_id() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    let old = Uuid::from_bytes(harness.shen.view().log("flights").unwrap().topic_id);
    for version in 10..=13 {
        assert_eq!(by_id(&mut client, version, &[old]).await, [(0, "flights".to_owned(), old)]);
    }
    let delete = DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name("flights")])
        .with_timeout_ms(10_000);
    assert_eq!(client.call(1, &delete).await.responses[0].error_code, 0);
    let mut client = harness.with_log("flights", 1).await;
    let new = client.call(13, &metadata(&["flights"])).await.topics.remove(0).topic_id;
    assert!(new != old && !new.is_nil());
    for version in 10..=13 {
        let mut expect = [
            (0, "flights".to_owned(), new),
            (100, String::new(), old),
            (100, String::new(), Uuid::nil()),
        ];
        expect.sort_by_key(|(_, _, id)| *id);
        let ids = [Uuid::nil(), old, new, old];
        assert_eq!(by_id(&mut client, version, &ids).await, expect, "{version}");
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn null_requests_all_topics_and_an_empty_array_none_except_in_version_0() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    let all = MetadataRequest::default().with_topics(None);
    for version in 1..=13 {
        assert_eq!(names(&client.call(version, &all).await), ["flights"]);
        assert!(client.call(version, &metadata(&[])).await.topics.is_empty());
    }
    assert_eq!(names(&client.call(0, &metadata(&[])).await), ["flights"]);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn metadata_creates_a_log_if_node_and_client_allow_it() {
    let harness = Harness::start().await;
    let mut client = harness.connect().await;
    let no = metadata(&["shy"]).with_allow_auto_topic_creation(false);
    assert_eq!(client.call(4, &no).await.topics[0].error_code, 3);
    let created = client.call(4, &metadata(&["bold"]).with_allow_auto_topic_creation(true)).await;
    assert_eq!((created.topics[0].error_code, created.topics[0].partitions.len()), (0, 5));
    // Before version 4 the client cannot forbid it.
    assert_eq!(client.call(1, &metadata(&["old"])).await.topics[0].partitions.len(), 5);
    for (bad, error) in [("../etc", 17), ("", 17), ("..", 17), ("a b", 17), ("__groups", 3)] {
        assert_eq!(client.call(4, &metadata(&[bad])).await.topics[0].error_code, error, "{bad:?}");
    }
    let off = KafkaSettings { auto_create_logs: false, ..KafkaSettings::default() };
    let mut client = Harness::with(off).await.connect().await;
    assert_eq!(client.call(4, &metadata(&["x"])).await.topics[0].error_code, 3);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_duplicate_name_is_described_once() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    let response = client.call(9, &metadata(&["flights"; 500])).await;
    assert_eq!(response.topics.len(), 1);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn metadata_returns_the_advertised_address() {
    let advertised = Some(("kafka.example".to_owned(), 9));
    let harness = Harness::with(KafkaSettings { advertised, ..KafkaSettings::default() }).await;
    let response = harness.connect().await.call(1, &metadata(&[])).await;
    assert_eq!((&*response.brokers[0].host, response.brokers[0].port), ("kafka.example", 9));
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn logs_are_created_and_deleted_in_every_version() {
    let harness = Harness::start().await;
    let mut client = harness.connect().await;
    for version in 2..=7 {
        let name = format!("log-{version}");
        let topic = with_configs(topic(&name, 2), &[("segment.bytes", "65536")]);
        let request = create_topics(vec![topic]);
        let result = client.call(version, &request).await.topics.remove(0);
        assert_eq!(result.error_code, 0);
        if version >= 5 {
            assert_eq!((result.num_partitions, result.replication_factor), (2, 1));
            let configs = result.configs.unwrap();
            let row = configs.iter().find(|row| &*row.name == "segment.bytes").unwrap();
            assert_eq!(row.value.as_deref(), Some("65536"));
        }
        let id = harness.shen.view().log(&name).unwrap().topic_id;
        if version >= 7 {
            assert_eq!(result.topic_id, Uuid::from_bytes(id));
        }
        assert_eq!(client.call(version, &request).await.topics[0].error_code, 36);
    }
    for version in 1..=5 {
        let name = topic_name(&format!("log-{}", version + 1));
        let request = DeleteTopicsRequest::default().with_topic_names(vec![name.clone()]);
        let request = request.with_timeout_ms(10_000);
        let response = client.call(version, &request).await;
        assert_eq!(
            (response.responses[0].error_code, &response.responses[0].name),
            (0, &Some(name))
        );
        assert_eq!(client.call(version, &request).await.responses[0].error_code, 3);
    }
    let log = harness.shen.view().log("log-7").unwrap();
    let by_id = DeleteTopicState::default().with_topic_id(Uuid::from_bytes(log.topic_id));
    let request = DeleteTopicsRequest::default().with_topics(vec![by_id]).with_timeout_ms(10_000);
    assert_eq!(client.call(6, &request).await.responses[0].error_code, 0);
    assert_eq!(client.call(6, &request).await.responses[0].error_code, 100);
    assert!(harness.shen.view().logs().is_empty());
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_error_of_create_topics_has_its_code() {
    let harness = Harness::start().await;
    let mut client = harness.connect().await;
    // Before that the node has no number.
    harness.shen.view().wait_until_joined().await;
    let elsewhere = BrokerId(harness.shen.view().node().0 as i32 + 1);
    let assigned = CreatableReplicaAssignment::default().with_broker_ids(vec![elsewhere]);
    let valueless = CreatableTopicConfig::default().with_name("segment.bytes".into());
    let topics = vec![
        topic("good", -1).with_replication_factor(-1),
        topic("three", 1).with_replication_factor(3),
        topic("zero", 1).with_replication_factor(0),
        topic("none", 0),
        topic("many", 1_000_000),
        topic("../up", 1),
        topic("placed", -1).with_replication_factor(-1).with_assignments(vec![assigned]),
        with_configs(topic("unknown", 1), &[("segmnt.bytes", "1")]),
        topic("valueless", 1).with_configs(vec![valueless]),
        topic("twice", 1),
        topic("twice", 1),
    ];
    let response = client.call(7, &create_topics(topics)).await;
    let errors: Vec<_> =
        response.topics.iter().map(|topic| (topic.name.to_string(), topic.error_code)).collect();
    let expect = [
        ("good", 0),
        ("three", 38),
        ("zero", 38),
        ("none", 37),
        ("many", 37),
        ("../up", 17),
        ("placed", 39),
        ("unknown", 40),
        ("valueless", 40),
        ("twice", 42),
    ];
    assert_eq!(errors, expect.map(|(name, error)| (name.to_owned(), error)));
    assert!(
        response
            .topics
            .iter()
            .all(|topic| (topic.error_code == 0) == topic.error_message.is_none())
    );
    let dry = create_topics(vec![topic("dry", 1)]).with_validate_only(true);
    assert_eq!(client.call(4, &dry).await.topics[0].error_code, 0);
    let left: Vec<_> = harness.shen.view().logs().iter().map(|log| log.name.to_string()).collect();
    assert_eq!(left, ["good"]);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn internal_logs_are_read_only() {
    let harness = Harness::start().await;
    let name = internal_log(&harness).await;
    let mut client = harness.connect().await;
    assert_eq!(client.append(&name, batch(&["x"])).await.error_code, 17);
    assert_eq!(client.read(&name, 0).await.error_code, 0);
    assert!(client.call(4, &metadata(&[&name])).await.topics[0].is_internal);
}

/// KafkaJS drops a whole response that has an error.
#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_of_all_topics_has_no_error_while_logs_are_deleted() {
    let harness = Harness::start().await;
    // The response has this log first, which leaves time for a deletion.
    let mut lister = harness.with_log("large", 200).await;
    let deletions = async {
        for _ in 0..40 {
            let mut client = harness.with_log("short-lived", 1).await;
            let delete =
                DeleteTopicsRequest::default().with_topic_names(vec![topic_name("short-lived")]);
            assert_eq!(
                client.call(1, &delete.with_timeout_ms(10_000)).await.responses[0].error_code,
                0
            );
        }
    };
    let lists = tokio::spawn(async move {
        loop {
            for topic in lister.call(6, &MetadataRequest::default().with_topics(None)).await.topics
            {
                assert!(
                    topic.error_code == 0 && topic.partitions.iter().all(|it| it.error_code == 0),
                    "{topic:?}"
                );
            }
        }
    });
    deletions.await;
    lists.abort();
    assert!(lists.await.is_err_and(|error| error.is_cancelled()));
}
