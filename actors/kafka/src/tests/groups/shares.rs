//! Share sessions, the errors of acknowledgements, and the names of groups.

use crate::settings::KafkaSettings;
use crate::tests::client::Client;
use crate::tests::harness::{Harness, eventually};
use crate::tests::requests::{batch, text, topic_name};
use kafka_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use kafka_protocol::messages::*;
use pyralog_access::Caller;
use pyralog_model::BatchHeader;
use pyralog_shares::{SettingChanges, TakeLimits};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

struct Worker {
    client: Client,
    topic: Uuid,
    epoch: i32,
    bytes_min: i32,
    wait_ms: i32,
}

/// The error of the request, that of the acknowledgements, and the locked ranges with their attempts.
type Fetched = (i16, i16, Vec<(i64, i64, i16)>);

fn heartbeat(group: &str) -> ShareGroupHeartbeatRequest {
    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_member_id(text("m"));
    request.with_subscribed_topic_names(Some(vec![topic_name("jobs")]))
}

/// Returns the error of a commit without a member.
async fn commit(client: &mut Client, group: &str) -> i16 {
    let topic =
        offset_commit_request::OffsetCommitRequestTopic::default().with_name(topic_name("jobs"));
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_generation_id_or_member_epoch(-1);
    let request = request.with_topics(vec![topic.with_partitions(vec![Default::default()])]);
    client.call(8, &request).await.topics[0].partitions[0].error_code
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
        Worker { client, topic, epoch: 0, bytes_min: 1, wait_ms: 10_000 }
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
            .with_max_wait_ms(self.wait_ms)
            .with_min_bytes(self.bytes_min)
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

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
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
    // Either record may have killed its worker.
    assert_eq!(first.fetch(3, &[]).await, (0, 0, vec![(4, 4, 2)]));
    assert_eq!(first.fetch(3, &[]).await, (0, 0, vec![(5, 5, 2)]));
    first.epoch += 1;
    assert_eq!(first.fetch(0, &[]).await.0, 123);
    first.client = harness.connect().await;
    assert_eq!(first.fetch(0, &[]).await.0, 122);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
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

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_belongs_to_one_type_of_group() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("jobs", 1).await;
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

    let describe = DescribeGroupsRequest::default().with_groups(vec![GroupId(text("g"))]);
    for (version, expected) in [(5, (0, "Dead")), (6, (69, ""))] {
        let group = client.call(version, &describe).await.groups.remove(0);
        assert_eq!((group.error_code, group.group_state.as_str()), expected);
    }

    let delete = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text("g"))]);
    assert_eq!(client.call(2, &delete).await.results[0].error_code, 68);
    assert_eq!(client.call(1, &heartbeat("g").with_member_epoch(-1)).await.member_epoch, -1);
    assert_eq!(client.call(2, &delete).await.results[0].error_code, 0);
    assert_eq!(commit(&mut client, "g").await, 0);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_that_is_created_during_its_deletion_keeps_its_name() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("jobs", 1).await;
    let session = harness.shares.for_caller(&Caller::node());
    for delay_ms in 0..30 {
        let name = format!("g{delay_ms}");
        let create = || session.create(&name, Default::default(), &[]);
        create().await.unwrap();
        let (deleted, created) = tokio::join!(session.delete(&name, false), async {
            sleep(Duration::from_millis(delay_ms)).await;
            create().await
        });
        deleted.and(created).unwrap();
        let exists = session.describe_members(&name).await.is_ok();
        assert_eq!(commit(&mut client, &name).await, if exists { 69 } else { 0 }, "{name}");
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_waits_for_its_fewest_bytes_without_a_lock_or_an_attempt() {
    let harness = Harness::start().await;
    let mut producer = harness.with_log("jobs", 1).await;
    let (mut patient, mut other) = (Worker::join(&harness).await, Worker::join(&harness).await);
    (patient.bytes_min, patient.wait_ms) = (1_000, 400);
    producer.append("jobs", batch(&["0"])).await;
    let began = Instant::now();
    assert_eq!(patient.fetch(9, &[]).await, (0, 0, vec![(0, 0, 1)]));
    assert!(began.elapsed() >= Duration::from_millis(400));

    patient.wait_ms = 10_000;
    producer.append("jobs", batch(&["1"])).await;
    let (fetched, ()) = tokio::join!(patient.fetch(9, &[]), async {
        sleep(Duration::from_millis(200)).await;
        assert_eq!(other.fetch(9, &[]).await, (0, 0, vec![(1, 1, 1)]));
        producer.append("jobs", batch(&[&"2".repeat(1_000)])).await;
    });
    assert_eq!(fetched, (0, 0, vec![(2, 2, 1)]));

    // The limit of locks keeps this response small, so a wait would gain nothing.
    let values = vec![("share.partition.max.record.locks".to_owned(), Some("4".to_owned()))];
    let session = harness.shares.for_caller(&Caller::node());
    session.configure("g", SettingChanges { values, replaces_all: false }, false).await.unwrap();
    producer.append("jobs", batch(&["3", "4"])).await;
    let fetched = timeout(Duration::from_secs(4), patient.fetch(9, &[])).await;
    assert_eq!(fetched, Ok((0, 0, vec![(3, 3, 1)])));
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_locks_of_a_dropped_take_end_with_its_worker() {
    let harness = Harness::start().await;
    harness.with_log("jobs", 1).await;
    let mut next = Worker::join(&harness).await;
    harness.connect().await.append("jobs", batch(&["0"])).await;
    let (caller, ids) = (Caller::node(), [harness.partition_id("jobs")]);
    let session = harness.shares.for_caller(&caller);
    let worker = session.worker("g").unwrap();
    let limits = TakeLimits { records_max: 1, bytes_max: 1, read_timeout: Duration::from_secs(30) };
    let mut take = Box::pin(worker.take(&caller, &ids, limits));
    assert!(futures::poll!(&mut take).is_pending());
    let is_locked = async || session.describe("g", false).await.unwrap().partitions[0].locked == 1;
    eventually("the lock", is_locked).await;
    drop(take);
    worker.release_all();
    assert_eq!(next.fetch(1, &[]).await, (0, 0, vec![(0, 0, 2)]));
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_names_in_a_heartbeat_hide_no_log() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("jobs", 1).await;
    let names = [vec![topic_name("other"); 2_000], vec![topic_name("jobs")]].concat();
    let joined = client.call(1, &heartbeat("g").with_subscribed_topic_names(Some(names))).await;
    assert_eq!(joined.assignment.unwrap().topic_partitions.len(), 1);
    let names = (0..2_000).map(|it| topic_name(&it.to_string())).collect();
    let refused = client.call(1, &heartbeat("g").with_subscribed_topic_names(Some(names))).await;
    assert_eq!(refused.error_code, 42);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_settings_of_a_missing_group_are_listed() {
    let harness = Harness::start().await;
    let values = vec![("share.delivery.count.limit".to_owned(), Some("3".to_owned()))];
    let session = harness.shares.for_caller(&Caller::node());
    session.configure("g", SettingChanges { values, replaces_all: false }, false).await.unwrap();
    let request = ListConfigResourcesRequest::default().with_resource_types(vec![32]);
    let listed = harness.connect().await.call(1, &request).await.config_resources;
    assert_eq!(Vec::from_iter(listed.iter().map(|it| it.resource_name.as_str())), ["g"]);
}
