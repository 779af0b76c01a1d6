//! Features that common tools use: settings without effect, names of internal topics, replica
//! assignments, timeouts of 0, and authorized operations.

use super::admin::internal_log;
use super::harness::Harness;
use super::requests::{batch, create_topics, delete_records, topic, topic_name, with_configs};
use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::*;

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_of_common_tools_are_stored_and_returned() {
    let harness = Harness::start().await;
    let mut client = harness.connect().await;
    for (name, configs) in [
        (
            "streams-repartition",
            &[
                ("cleanup.policy", "delete"),
                ("segment.bytes", "52428800"),
                ("retention.ms", "-1"),
                ("message.timestamp.type", "CreateTime"),
            ][..],
        ),
        (
            "debezium-history",
            &[
                ("cleanup.policy", "delete"),
                ("retention.ms", "9223372036854775807"),
                ("retention.bytes", "-1"),
            ],
        ),
        (
            "copied-from-kafka",
            &[
                ("compression.type", "lz4"),
                ("file.delete.delay.ms", "60000"),
                ("flush.messages", "9223372036854775807"),
                ("flush.ms", "9223372036854775807"),
                ("index.interval.bytes", "4096"),
                ("message.downconversion.enable", "true"),
                ("message.format.version", "3.0-IV1"),
                ("message.timestamp.difference.max.ms", "9223372036854775807"),
                ("min.insync.replicas", "1"),
                ("preallocate", "false"),
                ("segment.index.bytes", "10485760"),
                ("segment.jitter.ms", "0"),
                ("unclean.leader.election.enable", "false"),
            ],
        ),
    ] {
        let created = client.create_topic(with_configs(topic(name, 1), configs)).await;
        assert_eq!(created.error_code, 0, "{name}: {:?}", created.error_message);
        let returned = created.configs.unwrap();
        for (key, value) in configs {
            let row = returned.iter().find(|row| &*row.name == *key).expect(key);
            assert_eq!(row.value.as_deref(), Some(*value), "{key}");
        }
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn topic_already_exists_has_precedence_over_other_errors() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 3).await;
    let strange = [
        topic("flights", 0),
        topic("flights", 1).with_replication_factor(3),
        with_configs(topic("flights", 1), &[("no.such.key", "1")]),
        topic("flights", 1).with_assignments(vec![assignment(0, 77)]),
        topic(&internal_log(&harness).await, 1),
    ];
    for topic in strange {
        let created = client.create_topic(topic).await;
        assert_eq!(created.error_code, 36, "{:?}", created.error_message);
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_names_of_internal_logs_are_reserved() {
    let harness = Harness::start().await;
    let mut client = harness.connect().await;
    let heartbeat = "__debezium-heartbeat.flights";
    assert_eq!(client.create_topic(topic(heartbeat, 1)).await.error_code, 0);
    assert_eq!(client.append(heartbeat, batch(&["x"])).await.error_code, 0);
    let requested = MetadataRequestTopic::default().with_name(Some(topic_name("__by_metadata")));
    let request = MetadataRequest::default()
        .with_topics(Some(vec![requested]))
        .with_allow_auto_topic_creation(true);
    let created = client.call(4, &request).await.topics.remove(0);
    assert_eq!((created.error_code, created.is_internal), (0, false));
    for reserved in ["__consumer_offsets", "__transaction_state", "__groups"] {
        let refused = client.create_topic(topic(reserved, 1)).await;
        assert_eq!(refused.error_code, 17, "{reserved}");
        assert!(refused.error_message.unwrap().contains(reserved));
    }
    let delete = DeleteTopicsRequest::default().with_topic_names(vec![topic_name(heartbeat)]);
    assert_eq!(client.call(5, &delete).await.responses[0].error_code, 0);
}

fn assignment(partition: i32, node: i32) -> CreatableReplicaAssignment {
    CreatableReplicaAssignment::default()
        .with_partition_index(partition)
        .with_broker_ids(vec![BrokerId(node)])
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_may_be_placed_on_the_only_node() {
    let harness = Harness::start().await;
    let mut client = harness.connect().await;
    harness.shen.view().wait_until_joined().await;
    let here = harness.shen.view().node().0 as i32;
    let by_hand = |name, assignments| {
        topic(name, -1).with_replication_factor(-1).with_assignments(assignments)
    };
    let both = vec![assignment(1, here), assignment(0, here)];
    let created = client.create_topic(by_hand("flights", both)).await;
    assert_eq!((created.error_code, created.num_partitions), (0, 2), "{:?}", created.error_message);
    for (assignments, error, expected) in [
        (vec![assignment(0, here + 1)], 39, "name different nodes"),
        (vec![assignment(0, here), assignment(0, here)], 42, "from 0 to 1"),
        (vec![assignment(1, here)], 42, "from 0 to 0"),
    ] {
        let refused = client.create_topic(by_hand("x", assignments)).await;
        assert_eq!(refused.error_code, error);
        assert!(refused.error_message.unwrap().contains(expected));
    }

    let grow = |nodes: &[i32]| {
        let assignment = |node: &i32| {
            CreatePartitionsAssignment::default().with_broker_ids(vec![BrokerId(*node)])
        };
        let topic = CreatePartitionsTopic::default()
            .with_name(topic_name("flights"))
            .with_count(4)
            .with_assignments(Some(nodes.iter().map(assignment).collect()));
        CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000)
    };
    for (nodes, error) in [(&[here][..], 39), (&[here, here + 1], 39), (&[here, here], 0)] {
        assert_eq!(client.call(3, &grow(nodes)).await.results[0].error_code, error, "{nodes:?}");
    }
    assert_eq!(harness.shen.view().log("flights").unwrap().partitions, 4);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timeout_of_0_means_no_limit() {
    let harness = Harness::start().await;
    let mut client = harness.connect().await;
    let create = create_topics(vec![topic("flights", 1)]).with_timeout_ms(0);
    assert_eq!(client.call(7, &create).await.topics[0].error_code, 0);
    client.append("flights", batch(&["a", "b"])).await;
    let delete = delete_records(&[("flights", 0, 1)]).with_timeout_ms(0);
    let deleted = client.call(2, &delete).await.topics.remove(0).partitions.remove(0);
    assert_eq!((deleted.error_code, deleted.low_watermark), (0, 1));
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn authorized_operations_are_returned_on_request() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    for is_requested in [false, true] {
        let expected = |operations: i32| if is_requested { operations } else { i32::MIN };
        let request = DescribeClusterRequest::default()
            .with_include_cluster_authorized_operations(is_requested)
            .with_endpoint_type(1);
        let cluster = client.call(1, &request).await;
        assert_eq!(cluster.cluster_authorized_operations, expected(8_096));
        let internal = internal_log(&harness).await;
        for version in 8..=13 {
            let mut request = MetadataRequest::default()
                .with_topics(None)
                .with_include_topic_authorized_operations(is_requested);
            request.include_cluster_authorized_operations = is_requested && version <= 10;
            let metadata = client.call(version, &request).await;
            if version <= 10 {
                assert_eq!(metadata.cluster_authorized_operations, expected(8_096));
            }
            for topic in metadata.topics {
                let is_internal = topic.name.as_ref().unwrap().0 == *internal;
                let operations = if is_internal { 1_288 } else { 3_576 };
                assert_eq!(topic.topic_authorized_operations, expected(operations));
            }
        }
        let request = DescribeGroupsRequest::default()
            .with_groups(vec![GroupId("readers".into())])
            .with_include_authorized_operations(is_requested);
        let group = client.call(5, &request).await.groups.remove(0);
        assert_eq!(group.authorized_operations, expected(328));
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_about_acls_quotas_and_reassignments_get_empty_lists() {
    let harness = Harness::start().await;
    let mut client = harness.connect().await;
    for version in 1..=3 {
        let acls = client.call(version, &DescribeAclsRequest::default()).await;
        assert_eq!((acls.error_code, acls.resources.len()), (54, 0));
        let acl = create_acls_request::AclCreation::default();
        let create = CreateAclsRequest::default().with_creations(vec![acl; 2]);
        let results = client.call(version, &create).await.results;
        assert_eq!(results.iter().map(|one| one.error_code).collect::<Vec<_>>(), [54, 54]);
        let filter = delete_acls_request::DeleteAclsFilter::default();
        let delete = DeleteAclsRequest::default().with_filters(vec![filter]);
        let results = client.call(version, &delete).await.filter_results;
        assert_eq!(results.iter().map(|one| one.error_code).collect::<Vec<_>>(), [54]);
    }
    for version in 0..=1 {
        let quotas = client.call(version, &DescribeClientQuotasRequest::default()).await;
        assert_eq!((quotas.error_code, quotas.entries), (0, Some(Vec::new())));
    }
    let request = ListPartitionReassignmentsRequest::default().with_topics(None);
    let reassignments = client.call(0, &request).await;
    assert_eq!((reassignments.error_code, reassignments.topics.len()), (0, 0));
}
