//! The requests of the consumer protocol (KIP-848) in all versions, and their errors.

use super::group_requests::{commit, fetch, group_id, settle, start, text};
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::*;

fn heartbeat(member: &str, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group_id("g"))
        .with_member_id(text(member))
        .with_member_epoch(epoch)
}

fn join(member: &str) -> ConsumerGroupHeartbeatRequest {
    heartbeat(member, 0)
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![TopicName(text("flights"))]))
        .with_topic_partitions(Some(Vec::new()))
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_joins_is_described_and_leaves_in_every_version() {
    let harness = start().await;
    let mut client = harness.with_log("flights", 2).await;
    let topic_id = harness.shen.view().log("flights").unwrap().topic_id;
    for (version, member) in [(0, ""), (1, "own-id")] {
        let joined =
            client.call(version, &join(member).with_server_assignor(Some(text("range")))).await;
        assert_eq!((joined.error_code, joined.heartbeat_interval_ms), (0, 3_000));
        let (id, assignment) = (joined.member_id.unwrap(), joined.assignment.unwrap());
        let topic = &assignment.topic_partitions[0];
        assert_eq!((topic.topic_id.as_bytes(), &topic.partitions[..]), (&topic_id, &[0, 1][..]));
        let owned =
            TopicPartitions::default().with_topic_id(topic.topic_id).with_partitions(vec![0, 1]);
        let report = heartbeat(&id, joined.member_epoch).with_topic_partitions(Some(vec![owned]));
        let reported = client.call(version, &report).await;
        assert_eq!((reported.error_code, reported.assignment), (0, None));

        let describe = ConsumerGroupDescribeRequest::default()
            .with_group_ids(vec![group_id("g"), group_id("missing")]);
        let groups = client.call(version, &describe).await.groups;
        let (group, member) = (&groups[0], &groups[0].members[0]);
        assert_eq!((&*group.group_state, &*group.assignor_name), ("Stable", "range"));
        assert_eq!((&member.member_id, member.member_type), (&id, [-1, 1][version as usize]));
        assert_eq!(member.target_assignment.topic_partitions[0].partitions, [0, 1]);
        assert_eq!(groups[1].error_code, 69);
        assert_eq!(client.call(version, &heartbeat(&id, -1)).await.member_epoch, -1);
    }
    settle(&mut client, "old", "everything").await;
    for (group_type, name) in [("consumer", "g"), ("classic", "old")] {
        let list = ListGroupsRequest::default().with_types_filter(vec![text(group_type)]);
        let groups = client.call(5, &list).await.groups;
        let listed = Vec::from_iter(groups.iter().map(|it| (&*it.group_type, &**it.group_id)));
        assert_eq!(listed, [(group_type, name)]);
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn commits_and_fetches_check_the_member_epoch() {
    let harness = start().await;
    let mut client = harness.with_log("flights", 2).await;
    assert_eq!(client.call(1, &join("a")).await.member_epoch, 1);
    for (member, epoch, error) in [("a", 1, 0), ("a", 2, 113), ("b", 1, 25)] {
        let commit = commit("g", "flights", 0, 5)
            .with_member_id(text(member))
            .with_generation_id_or_member_epoch(epoch);
        assert_eq!(client.call(9, &commit).await.topics[0].partitions[0].error_code, error);
        let mut fetch = fetch(9, "g", None);
        (fetch.groups[0].member_id, fetch.groups[0].member_epoch) = (Some(text(member)), epoch);
        assert_eq!(client.call(9, &fetch).await.groups[0].error_code, error);
    }
    let by_tool = client.call(9, &fetch(9, "g", None)).await;
    assert_eq!(by_tool.groups[0].topics[0].partitions[0].committed_offset, 5);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_error_of_a_heartbeat_has_its_code_and_a_message() {
    let harness = start().await;
    let mut client = harness.connect().await;
    settle(&mut client, "old", "everything").await;
    let instance = || Some(text("i"));
    assert_eq!(client.call(1, &join("a").with_instance_id(instance())).await.error_code, 0);
    let owned = vec![TopicPartitions::default().with_partitions(vec![0])];
    for (request, error) in [
        (join("b").with_group_id(group_id("")), 24),
        (heartbeat("b", 1), 25),
        (heartbeat("a", -3), 42),
        (join(&"b".repeat(256)), 42),
        (join("b").with_rebalance_timeout_ms(-1), 42),
        (join("b").with_subscribed_topic_names(None), 42),
        (join("b").with_topic_partitions(Some(owned)), 42),
        (join("b").with_group_id(group_id("old")), 69),
        (heartbeat("b", 1).with_instance_id(instance()), 82),
        (heartbeat("a", 7), 110),
        (join("b").with_instance_id(instance()), 111),
        (join("b").with_server_assignor(Some(text("sticky"))), 112),
        (join("b").with_subscribed_topic_regex(Some(text("["))), 128),
    ] {
        let response = client.call(1, &request).await;
        assert_eq!(response.error_code, error, "{request:?}");
        assert!(response.error_message.is_some_and(|message| !message.is_empty()));
    }
}
