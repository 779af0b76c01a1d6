//! A log is deleted and created again while clients stay connected. Their cached metadata must not
//! prevent them from using the new log.

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::*;
use pyralog_simulated::simulate;
use pyralog_tests::batch::{self, PlainRecord};
use pyralog_tests::http;
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::node::{NodePlan, READY_TIMEOUT, ServerProcess};
use tempfile::TempDir;

const LOG: &str = "flights";
const FENCED_LEADER_EPOCH: i16 = 74;

/// The metadata of a partition that a Java client caches.
#[derive(Debug, Default)]
struct Remembered {
    topic_id: Vec<u8>,
    epoch: i32,
}

impl Remembered {
    /// Requests metadata. Returns false if a client would ignore the response: it ignores an older
    /// epoch, unless the topic id has changed.
    fn accepts_metadata(&mut self, client: &mut KafkaClient, version: i16) -> bool {
        let topic = MetadataRequestTopic::default().with_name(Some(name()));
        let request = MetadataRequest::default().with_topics(Some(vec![topic]));
        let topic = client.call(version, &request).unwrap().topics.remove(0);
        assert_eq!(topic.error_code, code::NONE);
        let (topic_id, epoch) =
            (topic.topic_id.as_bytes().to_vec(), topic.partitions[0].leader_epoch);
        assert_eq!(topic_id.iter().any(|byte| *byte != 0), version >= 10, "{topic_id:?}");
        let accepts = epoch >= self.epoch || topic_id != self.topic_id;
        if accepts {
            *self = Remembered { topic_id, epoch };
        }
        accepts
    }
}

fn name() -> TopicName {
    TopicName(LOG.into())
}

fn start(plan: &NodePlan) -> ServerProcess {
    let mut node = plan.spawn().unwrap();
    node.wait_ready(READY_TIMEOUT).unwrap();
    node
}

fn produce(client: &mut KafkaClient) {
    let produced = client.produce(LOG, 0, batch::encode(&[PlainRecord::value("a")])).unwrap();
    assert_eq!(produced.code, code::NONE);
}

/// The end offset of an epoch, for a client that knows the current epoch.
fn epoch_end(client: &mut KafkaClient, present: i32, epoch: i32) -> (i16, i32, i64) {
    let partition = OffsetForLeaderPartition::default()
        .with_current_leader_epoch(present)
        .with_leader_epoch(epoch);
    let topic = OffsetForLeaderTopic::default().with_topic(name()).with_partitions(vec![partition]);
    let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
    let found = client.call(4, &request).unwrap().topics.remove(0).partitions.remove(0);
    (found.error_code, found.leader_epoch, found.end_offset)
}

/// The error code and the epoch of the latest offset.
fn latest(client: &mut KafkaClient, present: i32) -> (i16, i32) {
    let partition =
        ListOffsetsPartition::default().with_timestamp(-1).with_current_leader_epoch(present);
    let topic = ListOffsetsTopic::default().with_name(name()).with_partitions(vec![partition]);
    let request =
        ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
    let found = client.call(6, &request).unwrap().topics.remove(0).partitions.remove(0);
    (found.error_code, found.leader_epoch)
}

/// The error code of a fetch from offset 0.
fn fetch(client: &mut KafkaClient, present: i32) -> i16 {
    let partition = FetchPartition::default()
        .with_current_leader_epoch(present)
        .with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(name()).with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_bytes(1 << 20)
        .with_session_epoch(-1)
        .with_topics(vec![topic]);
    client.call(12, &request).unwrap().responses.remove(0).partitions.remove(0).error_code
}

#[test]
fn connected_clients_can_use_a_log_that_was_created_again() {
    simulate(|| {
        let folder = TempDir::new().unwrap();
        let plan = NodePlan::new(&folder.path().join("data"), folder.path());
        let mut node = start(&plan);
        let mut client = KafkaClient::connect(plan.kafka()).unwrap();
        assert_eq!(client.create(LOG, 1).unwrap(), code::NONE);
        // The epoch increases with each start after which a record is written.
        for _ in 0..3 {
            produce(&mut client);
            node.kill().unwrap();
            node = start(&plan);
            client = KafkaClient::connect(plan.kafka()).unwrap();
        }
        let (mut by_epoch, mut by_id) = (Remembered::default(), Remembered::default());
        assert!(
            by_epoch.accepts_metadata(&mut client, 9) && by_id.accepts_metadata(&mut client, 13)
        );
        let old = by_epoch.epoch;
        assert!(old > 3 && old == by_id.epoch, "{old}");

        let deleted =
            http::request(plan.http(), "DELETE", &format!("/v1/logs/{LOG}"), None).unwrap();
        assert_eq!(deleted.status, 200, "{}", deleted.body);
        node.kill().unwrap();
        node = start(&plan);
        let mut client = KafkaClient::connect(plan.kafka()).unwrap();
        assert_eq!(client.create(LOG, 1).unwrap(), code::NONE);
        for restart in 0..3 {
            assert!(by_epoch.accepts_metadata(&mut client, 9), "restart {restart}: {by_epoch:?}");
            assert!(by_id.accepts_metadata(&mut client, 13), "restart {restart}: {by_id:?}");
            let present = by_epoch.epoch;
            assert!(
                present > old,
                "consumers check their position only if the epoch has increased"
            );
            // The old epoch ends at 0, so a consumer of the old log knows that its records are gone.
            assert_eq!(epoch_end(&mut client, present, old), (code::NONE, old, 0));
            assert_eq!(epoch_end(&mut client, old, old).0, FENCED_LEADER_EPOCH);
            assert_eq!(latest(&mut client, present), (code::NONE, present));
            assert_eq!(latest(&mut client, old).0, FENCED_LEADER_EPOCH);
            assert_eq!(fetch(&mut client, present), code::NONE);
            assert_eq!(fetch(&mut client, old), FENCED_LEADER_EPOCH);
            if restart > 0 {
                produce(&mut client);
                let last = client.read_all(LOG, 0).unwrap().pop().unwrap();
                assert_eq!(last.leader_epoch, present);
                let end = last.base_offset + 1;
                assert_eq!(epoch_end(&mut client, present, present), (code::NONE, present, end));
            }
            node.kill().unwrap();
            node = start(&plan);
            client = KafkaClient::connect(plan.kafka()).unwrap();
        }
    });
}
