//! Fetch sessions: what a response has, and when a session ends.

use super::client::Client;
use super::harness::{Harness, eventually};
use super::requests::{batch, delete_records, fetch, produce, topic_name};
use crate::KafkaSettings;
use kafka_protocol::messages::fetch_request::ForgottenTopic;
use kafka_protocol::messages::*;

/// A request with these partitions and offsets of `flights`.
fn request(positions: &[(i32, i64)]) -> FetchRequest {
    let mut request = fetch("flights", 0, 0);
    let one = request.topics[0].partitions.remove(0);
    let partition = |(index, offset): &(i32, i64)| {
        one.clone().with_partition(*index).with_fetch_offset(*offset)
    };
    request.topics[0].partitions = positions.iter().map(partition).collect();
    request.with_session_epoch(0)
}

struct Consumer {
    client: Client,
    id: i32,
    epoch: i32,
}

impl Consumer {
    async fn start(harness: &Harness) -> Consumer {
        let mut consumer =
            Consumer { client: harness.with_log("flights", 3).await, id: 0, epoch: 0 };
        let all = consumer.fetch(request(&[(0, 0), (1, 0), (2, 0)])).await;
        assert_eq!(all, [(0, false), (1, false), (2, false)]);
        consumer
    }

    /// The partitions of the response, and whether they have records.
    async fn fetch(&mut self, request: FetchRequest) -> Vec<(i32, bool)> {
        let request = request.with_session_id(self.id).with_session_epoch(self.epoch);
        let response = self.client.call(12, &request).await;
        assert!(response.error_code == 0 && response.session_id > 0, "{response:?}");
        (self.id, self.epoch) = (response.session_id, self.epoch + 1);
        let partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
        partitions.map(|it| (it.partition_index, !it.records.unwrap().is_empty())).collect()
    }

    async fn append(&mut self, partition: i32) {
        self.client.call(10, &produce("flights", partition, -1, Some(batch(&["a"])))).await;
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_response_has_only_the_partitions_with_news() {
    let harness = Harness::start().await;
    let mut consumer = Consumer::start(&harness).await;
    assert_eq!(consumer.fetch(request(&[])).await, []);
    consumer.append(1).await;
    for _ in 0..2 {
        assert_eq!(
            consumer.fetch(request(&[])).await,
            [(1, true)],
            "only the client moves its position"
        );
    }
    assert_eq!(consumer.fetch(request(&[(1, 1)])).await, []);
    consumer.client.call(1, &delete_records(&[("flights", 1, 1)])).await;
    // The first pass is not sent, so it must not count.
    assert_eq!(consumer.fetch(request(&[]).with_max_wait_ms(10)).await, [(1, false)]);

    assert_eq!(consumer.fetch(request(&[(2, 9)])).await, [(2, false)]);
    assert_eq!(consumer.fetch(request(&[])).await, [(2, false)], "an error is repeated");
    let forgotten =
        ForgottenTopic::default().with_topic(topic_name("flights")).with_partitions(vec![0, 2]);
    consumer.append(0).await;
    assert_eq!(consumer.fetch(request(&[]).with_forgotten_topics_data(vec![forgotten])).await, []);
    assert_eq!(consumer.fetch(request(&[(0, 0)])).await, [(0, true)]);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_take_turns_in_full_responses() {
    let harness = Harness::start().await;
    let mut consumer = Consumer::start(&harness).await;
    for partition in 0..3 {
        consumer.append(partition).await;
    }
    for turn in 0..6 {
        let mut found = consumer.fetch(request(&[]).with_max_bytes(1)).await;
        found.retain(|(_, has_records)| *has_records);
        assert_eq!(found, [(turn % 3, true)]);
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_needs_its_connection_and_its_next_epoch() {
    let harness = Harness::start().await;
    let mut consumer = Consumer::start(&harness).await;
    let next = request(&[]).with_session_id(consumer.id).with_session_epoch(1);
    assert_eq!(harness.connect().await.call(7, &next).await.error_code, 70);
    for error in [0, 71, 70] {
        assert_eq!(consumer.client.call(7, &next).await.error_code, error);
    }
    let id = consumer.client.call(7, &request(&[(0, 0)])).await.session_id;
    let last = request(&[(0, 0)]).with_session_id(id).with_session_epoch(-1);
    assert_eq!(consumer.client.call(7, &last).await.session_id, 0);
    assert_eq!(consumer.client.call(7, &next.with_session_id(id)).await.error_code, 70);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_goes_on_without_a_session_while_others_have_the_memory() {
    let harness =
        Harness::with(KafkaSettings { global_bytes_max: 1 << 20, ..KafkaSettings::default() })
            .await;
    let many = request(&(0..300).map(|index| (index, 0)).collect::<Vec<_>>());
    let mut first = harness.with_log("flights", 1).await;
    assert_ne!(first.call(12, &many).await.session_id, 0);
    let response = harness.connect().await.call(12, &many).await;
    assert_eq!((response.session_id, response.responses[0].partitions.len()), (0, 300));
    drop(first);
    eventually("a session", || async {
        harness.connect().await.call(12, &many).await.session_id != 0
    })
    .await;
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_of_many_partitions_misses_no_record() {
    let harness = Harness::start().await;
    let mut producer = harness.with_log("flights", 70).await;
    let mut client = harness.connect().await;
    let mut positions = Vec::from_iter((0..70).map(|index| (index, 0)));
    let mut fetch = async |positions: &[(i32, i64)], wait_ms| {
        let request = request(positions).with_session_epoch(-1).with_max_wait_ms(wait_ms);
        let mut partitions = client.call(12, &request).await.responses.remove(0).partitions;
        partitions.retain(|it| it.error_code != 0 || !it.records.as_ref().unwrap().is_empty());
        Vec::from_iter(partitions.iter().map(|it| (it.partition_index, it.error_code)))
    };
    for round in 0..9 {
        for _ in 0..3 {
            assert_eq!(fetch(&positions, 0).await, []);
        }
        let partition = round % 3 * 30;
        let record = produce("flights", partition, -1, Some(batch(&["a"])));
        let found = match round % 2 {
            0 => {
                producer.call(10, &record).await;
                fetch(&positions, 0).await
            }
            _ => tokio::join!(fetch(&positions, 60_000), producer.call(10, &record)).0,
        };
        assert_eq!(found, [(partition, 0)]);
        assert_eq!(fetch(&positions, 0).await, found, "only the client moves its position");
        positions[partition as usize].1 += 1;
    }
    positions[7].1 = 1;
    assert_eq!(fetch(&positions, 0).await, [(7, 1)]);
}
