//! Share sessions, and the errors of acknowledgements.

use crate::settings::KafkaSettings;
use crate::tests::client::Client;
use crate::tests::harness::Harness;
use crate::tests::requests::{batch, text, topic_name};
use kafka_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use kafka_protocol::messages::*;
use pyralog_model::BatchHeader;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

struct Worker {
    client: Client,
    topic: Uuid,
    epoch: i32,
}

/// The error of the request, that of the acknowledgements, and the locked ranges with their attempts.
type Fetched = (i16, i16, Vec<(i64, i64, i16)>);

fn heartbeat(group: &str) -> ShareGroupHeartbeatRequest {
    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_member_id(text("m"));
    request.with_subscribed_topic_names(Some(vec![topic_name("jobs")]))
}

impl Worker {
    async fn join(harness: &Harness) -> Worker {
        let mut client = harness.connect().await;
        let joined = client.call(1, &heartbeat("g")).await;
        let topic = joined
            .assignment
            .unwrap_or_else(|| panic!("{:?}", joined.error_message))
            .topic_partitions[0]
            .topic_id;
        Worker { client, topic, epoch: 0 }
    }

    async fn fetch(&mut self, records_max: i32, acknowledged: &[(i64, i64, &[i8])]) -> Fetched {
        let batch = |&(first, last, types): &(i64, i64, &[i8])| {
            AcknowledgementBatch::default()
                .with_first_offset(first)
                .with_last_offset(last)
                .with_acknowledge_types(types.to_vec())
        };
        let partition = FetchPartition::default()
            .with_acknowledgement_batches(acknowledged.iter().map(batch).collect());
        let request = ShareFetchRequest::default()
            .with_group_id(Some(GroupId(text("g"))))
            .with_member_id(Some(text("m")))
            .with_share_session_epoch(self.epoch)
            .with_max_wait_ms(10_000)
            .with_max_records(records_max)
            .with_topics(vec![
                FetchTopic::default().with_topic_id(self.topic).with_partitions(vec![partition]),
            ]);
        let response = self.client.call(1, &request).await;
        self.epoch += i32::from(response.error_code == 0);
        let partition =
            response.responses.first().map(|it| it.partitions[0].clone()).unwrap_or_default();
        let ranges = Vec::from_iter(
            partition
                .acquired_records
                .iter()
                .map(|it| (it.first_offset, it.last_offset, it.delivery_count)),
        );
        if let Some(records) = partition.records.filter(|it| !it.is_empty()) {
            let locked: i64 = ranges.iter().map(|(first, last, _)| last - first + 1).sum();
            assert_eq!(
                i64::from(BatchHeader::verify(&records).unwrap().record_count),
                locked,
                "the batch is cut"
            );
        }
        (response.error_code, partition.acknowledge_error_code, ranges)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bad_acknowledgement_changes_nothing_and_a_closed_connection_releases_its_locks() {
    let harness = Harness::start().await;
    let mut producer = harness.with_log("jobs", 1).await;
    producer.append("jobs", batch(&["before the group"])).await;
    let (mut first, mut second) = (Worker::join(&harness).await, Worker::join(&harness).await);
    producer.append("jobs", batch(&["1", "2", "3", "4", "5"])).await;
    assert_eq!(first.fetch(3, &[(1, 1, &[1])]).await, (42, 0, vec![]));
    assert_eq!(first.fetch(3, &[]).await, (0, 0, vec![(1, 3, 1)]));
    assert_eq!(second.fetch(3, &[]).await, (0, 0, vec![(4, 5, 1)]));
    for (acknowledged, error) in [
        (&[(1, 1, &[1][..]), (3, 4, &[1])][..], 121),
        (&[(1, i64::MAX, &[1])], 121),
        (&[(1, 2, &[1]), (2, 3, &[1])], 42),
        (&[(3, 3, &[1]), (1, 1, &[1])], 42),
        (&[(3, 1, &[1])], 42),
        (&[(1, 3, &[1, 1])], 42),
        (&[(1, 1, &[1]), (2, 2, &[4])], 42),
    ] {
        assert_eq!(first.fetch(0, acknowledged).await, (0, error, vec![]), "{acknowledged:?}");
    }
    assert_eq!(first.fetch(3, &[(1, 3, &[1, 2, 3])]).await, (0, 0, vec![(2, 2, 2)]));
    drop(second);
    assert_eq!(first.fetch(3, &[]).await, (0, 0, vec![(4, 5, 2)]));
    first.epoch += 1;
    assert_eq!(first.fetch(0, &[]).await.0, 123);
    first.client = harness.connect().await;
    assert_eq!(first.fetch(0, &[]).await.0, 122);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_busy_worker_keeps_its_connection_and_a_closed_one_uses_no_attempt() {
    let idle_timeout = Duration::from_secs(1);
    let harness = Harness::with(KafkaSettings { idle_timeout, ..KafkaSettings::default() }).await;
    harness.with_log("jobs", 1).await;
    let mut busy = Worker::join(&harness).await;
    harness.connect().await.append("jobs", batch(&["0"])).await;
    assert_eq!(busy.fetch(1, &[]).await, (0, 0, vec![(0, 0, 1)]));
    let mut gone = Worker::join(&harness).await;
    assert!(timeout(idle_timeout * 3 / 2, gone.fetch(1, &[])).await.is_err());
    drop(gone);
    sleep(idle_timeout / 2).await;
    harness.connect().await.append("jobs", batch(&["1"])).await;
    assert_eq!(busy.fetch(1, &[(0, 0, &[1])]).await, (0, 0, vec![(1, 1, 1)]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_belongs_to_one_type_of_group() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("jobs", 1).await;
    let commit = async |client: &mut Client, group| {
        let topic = offset_commit_request::OffsetCommitRequestTopic::default()
            .with_name(topic_name("jobs"));
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_generation_id_or_member_epoch(-1);
        let request = request.with_topics(vec![topic.with_partitions(vec![Default::default()])]);
        client.call(8, &request).await.topics[0].partitions[0].error_code
    };
    assert_eq!(commit(&mut client, "consumers").await, 0);
    let refused = client.call(1, &heartbeat("consumers")).await;
    assert_eq!(refused.error_code, 69);
    assert!(refused.error_message.unwrap().contains("a consumer group has this name"));
    assert_eq!(client.call(1, &heartbeat("g")).await.error_code, 0);
    assert_eq!(commit(&mut client, "g").await, 69);
    let listed = client.call(5, &ListGroupsRequest::default()).await.groups;
    assert_eq!(
        Vec::from_iter(listed.iter().map(|it| it.group_type.as_str())),
        ["classic", "share"]
    );

    let delete = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text("g"))]);
    assert_eq!(client.call(2, &delete).await.results[0].error_code, 68);
    assert_eq!(client.call(1, &heartbeat("g").with_member_epoch(-1)).await.member_epoch, -1);
    assert_eq!(client.call(2, &delete).await.results[0].error_code, 0);
    assert_eq!(commit(&mut client, "g").await, 0);
}
