//! Kafka's requests for share groups: ShareGroupHeartbeat, ShareFetch and ShareAcknowledge.

use super::group::{Group, attempts};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::share_group_heartbeat_response::TopicPartitions;
use kafka_protocol::messages::{
    GroupId, ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
};
use kafka_protocol::protocol::StrBytes;
use pyralog_simulated::*;
use pyralog_tests::batch;
use pyralog_tests::kafka::{KafkaClient, code, topic};

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const JOINING_EPOCH: i32 = 0;
const LEAVING_EPOCH: i32 = -1;

/// A member of the group `g` that reads `jobs`, on one connection.
struct ShareConsumer {
    client: KafkaClient,
    member: StrBytes,
    assigned: TopicPartitions,
    session_epoch: i32,
}

fn group_id() -> GroupId {
    StrBytes::from_static_str("g").into()
}

impl ShareConsumer {
    fn join(cluster: &Cluster, member: &'static str) -> ShareConsumer {
        let mut consumer = ShareConsumer {
            client: cluster.kafka_at("pyramid-1"),
            member: StrBytes::from_static_str(member),
            assigned: TopicPartitions::default(),
            session_epoch: 0,
        };
        cluster.coordinator(CoordinatorKind::Group, "g");
        let joined = consumer.heartbeat(JOINING_EPOCH);
        assert!(joined.member_epoch > 0);
        consumer.assigned = joined.assignment.unwrap().topic_partitions.remove(0);
        assert_eq!(consumer.assigned.partitions, [0]);
        consumer
    }

    fn heartbeat(&mut self, epoch: i32) -> ShareGroupHeartbeatResponse {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(group_id())
            .with_member_id(self.member.clone())
            .with_member_epoch(epoch)
            .with_subscribed_topic_names((epoch == JOINING_EPOCH).then(|| vec![topic("jobs")]));
        let response = self.client.call(1, &request).unwrap();
        assert_eq!(response.error_code, code::NONE, "{response:?}");
        response
    }

    /// Returns the value and the attempt of each record that it has locked.
    fn fetch(&mut self, records_max: i32) -> Vec<String> {
        let wanted = FetchTopic::default()
            .with_topic_id(self.assigned.topic_id)
            .with_partitions(vec![FetchPartition::default()]);
        let request = ShareFetchRequest::default()
            .with_group_id(Some(group_id()))
            .with_member_id(Some(self.member.clone()))
            .with_share_session_epoch(self.session_epoch)
            .with_max_wait_ms(1_000)
            .with_max_records(records_max)
            .with_batch_size(records_max)
            .with_topics(vec![wanted]);
        self.session_epoch += 1;
        let response = self.client.call(1, &request).unwrap();
        assert_eq!(response.error_code, code::NONE, "{response:?}");
        let data = &response.responses[0].partitions[0];
        assert_eq!(data.error_code, code::NONE, "{response:?}");
        let batches = batch::split(data.records.as_deref().unwrap_or_default()).unwrap();
        let records = batches.iter().flat_map(|batch| batch.records().unwrap());
        let locked = records.filter_map(|(offset, record)| {
            let mut ranges = data.acquired_records.iter();
            let range =
                ranges.find(|range| (range.first_offset..=range.last_offset).contains(&offset))?;
            let record = ConsumedRecord::new(offset, &record);
            Some(format!("{} {}", record.text(), range.delivery_count))
        });
        locked.collect()
    }

    /// Ends the locks from `first_offset` on, each with its own outcome. Returns the error of the partition.
    fn acknowledge(&mut self, first_offset: i64, outcomes: &[i8]) -> ErrorNumber {
        let batch = AcknowledgementBatch::default()
            .with_first_offset(first_offset)
            .with_last_offset(first_offset + outcomes.len() as i64 - 1)
            .with_acknowledge_types(outcomes.to_vec());
        let partition = AcknowledgePartition::default().with_acknowledgement_batches(vec![batch]);
        let topic = AcknowledgeTopic::default()
            .with_topic_id(self.assigned.topic_id)
            .with_partitions(vec![partition]);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(group_id()))
            .with_member_id(Some(self.member.clone()))
            .with_share_session_epoch(self.session_epoch)
            .with_topics(vec![topic]);
        self.session_epoch += 1;
        let response = self.client.call(1, &request).unwrap();
        assert_eq!(response.error_code, code::NONE, "{response:?}");
        response.responses[0].partitions[0].error_code
    }
}

#[test]
fn share_consumers_and_workers_over_http_share_a_queue() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("jobs").create(&[]);
        cluster.produce("jobs", ["a", "b", "c", "d"]);
        let group =
            Group::of(&cluster).create(&["--lock=1h", "--backoff=0", "--dead-letters=dead"]);
        let members = || cluster.get(&group.path())["member_count"].number();
        let [mut first, mut second] =
            ["first", "second"].map(|member| ShareConsumer::join(&cluster, member));
        assert_eq!(members(), 2);
        assert_eq!(first.fetch(3), ["a 1", "b 1", "c 1"]);
        assert_eq!(second.fetch(3), ["d 1"]);
        assert!(group.take().is_empty());

        assert_eq!(second.acknowledge(0, &[ACCEPT]), ResponseError::InvalidRecordState.code());
        assert_eq!(first.acknowledge(0, &[ACCEPT, RELEASE, REJECT]), code::NONE);
        assert_eq!(first.fetch(3), ["b 2"]);
        assert_eq!(first.acknowledge(1, &[ACCEPT]), code::NONE);
        first.heartbeat(LEAVING_EPOCH);
        assert_eq!(members(), 1);

        // A lock ends with its connection.
        drop(second);
        assert_eq!(attempts(&group.work("accept", 1)), [("d", 2)]);
        group.wait_for([("dead_letters", 1)]);
        assert_eq!(cluster.values("dead", 0), ["c"]);
        cluster.kill("pyramid-1");
        cluster.start("pyramid-1");
        assert!(group.take().is_empty());
    });
}

#[test]
fn a_slow_consumer_gets_only_the_jobs_that_it_can_finish() {
    const JOBS: usize = 60;
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("jobs").create(&[]);
        cluster.produce("jobs", ["job"; JOBS]);
        Group::of(&cluster).create(&["--lock=2s"]);
        let (mut consumer, mut done) = (ShareConsumer::join(&cluster, "slow"), 0);
        while done < JOBS {
            let jobs = consumer.fetch(500);
            advance(200 * MILLISECOND * jobs.len() as u32);
            assert_eq!(consumer.acknowledge(done as i64, &vec![ACCEPT; jobs.len()]), code::NONE);
            done += jobs.len();
        }

        // A quick consumer soon gets all that it asks for.
        cluster.produce("jobs", ["job"; 600]);
        let first = consumer.fetch(500).len();
        assert_eq!(consumer.acknowledge(done as i64, &vec![ACCEPT; first]), code::NONE);
        assert_eq!(consumer.fetch(500).len(), 500);
    });
}
