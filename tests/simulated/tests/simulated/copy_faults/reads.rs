//! What readers get while copies are missing, and from a leader that was replaced.

use super::{Cluster, EVENTUALLY};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, ProduceRequest};
use kafka_protocol::protocol::StrBytes;
use pyralog_simulated::simulate;
use pyralog_tests::batch::{PlainRecord, encode};
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::pyramids::PYRAMIDS;
use pyralog_tests::replicated_log::{Attempt, LOG};
use pyralog_tests::wait;
use rustix::process::Signal;

const NOT_ENOUGH_REPLICAS: i16 = 19;

/// A request with one record.
fn produce_request(acks: i16) -> ProduceRequest {
    let batch = encode(&[PlainRecord::value("record")]);
    let topic = TopicProduceData::default()
        .with_name(StrBytes::from_static_str(LOG).into())
        .with_partition_data(vec![
            PartitionProduceData::default().with_records(Some(batch.into())),
        ]);
    ProduceRequest::default().with_acks(acks).with_timeout_ms(30_000).with_topic_data(vec![topic])
}

#[test]
fn records_are_readable_after_a_restart_with_too_few_copies() {
    simulate(|| {
        let mut cluster = Cluster::start(&[("min.insync.replicas", "3")]);
        let end = cluster.append(10, b"committed");
        (0..PYRAMIDS).for_each(|at| cluster.nodes.kill(at).unwrap());
        (0..2).for_each(|at| cluster.nodes.spawn(at).unwrap());
        cluster.check_records(end);
        assert_eq!(cluster.client.attempt(b"refused"), Attempt::Refused(NOT_ENOUGH_REPLICAS));
        cluster.nodes.restart(2).unwrap();
        assert_eq!(cluster.append(1, b"accepted"), end + 1);
    });
}

#[test]
fn an_offset_is_out_of_range_while_a_node_is_down() {
    simulate(|| {
        let mut cluster = Cluster::start(&[]);
        cluster.append(10, b"record");
        cluster.nodes.kill(2).unwrap();
        let is_out_of_range = wait::holds(EVENTUALLY, || {
            cluster.leader();
            let fetched =
                cluster.client.connection().and_then(|client| client.fetch(LOG, 0, 1_000));
            fetched.is_ok_and(|fetched| fetched.code == code::OFFSET_OUT_OF_RANGE)
        });
        assert!(is_out_of_range, "{}", cluster.nodes.tails());
    });
}

#[test]
fn a_paused_leader_does_not_answer_from_its_old_state() {
    simulate(|| {
        let mut cluster = Cluster::start(&[]);
        for _ in 0..3 {
            cluster.wait_in_sync(PYRAMIDS);
            // This read gets a lease.
            let old = cluster.leader();
            let mut reader = KafkaClient::connect(cluster.nodes.kafka(old)).unwrap();
            let process = cluster.nodes.process(old).unwrap();
            process.halt().unwrap();
            let others = (0..PYRAMIDS).filter(|at| *at != old).map(|at| cluster.nodes.kafka(at));
            let end = wait::until(EVENTUALLY, || {
                others.clone().find_map(|address| {
                    let batch = encode(&[PlainRecord::value("newer")]);
                    let produced =
                        KafkaClient::connect(address).ok()?.produce(LOG, 0, batch).ok()?;
                    (produced.code == code::NONE).then_some(produced.base_offset + 1)
                })
            });
            reader.send_offset_at(LOG, 0, -1).unwrap();
            process.signal(Signal::CONT).unwrap();
            let (code, latest) = reader.receive_offset().unwrap();
            assert!(code != code::NONE || latest >= end.unwrap(), "{latest} is before {end:?}");
        }
    });
}

#[test]
fn a_follower_names_the_new_leader_to_a_producer() {
    simulate(|| {
        let mut cluster = Cluster::start(&[]);
        let killed = cluster.leader();
        cluster.nodes.kill(killed).unwrap();
        cluster.append(1, b"after");
        let leader = cluster.leader();
        let follower = (0..PYRAMIDS).find(|at| ![killed, leader].contains(at)).unwrap();
        let mut client = KafkaClient::connect(cluster.nodes.kafka(follower)).unwrap();
        let response = client.call(10, &produce_request(-1)).unwrap();
        let (refused, named) =
            (&response.responses[0].partition_responses[0], &response.node_endpoints[0]);
        assert_eq!(refused.error_code, code::NOT_LEADER_OR_FOLLOWER);
        assert_eq!(refused.current_leader.leader_id, named.node_id);
        assert_eq!(refused.current_leader.leader_epoch, client.partitions(LOG).unwrap()[0].epoch);
        assert_eq!(
            format!("{}:{}", named.host.as_str(), named.port),
            cluster.nodes.kafka(leader).to_string()
        );
    });
}

/// The last copy shows a record before the leader learns of its commit. An earlier end would tell the
/// consumers of that copy that the log was truncated.
#[test]
fn the_current_epoch_ends_after_the_records_above_the_high_watermark() {
    simulate(|| {
        let mut cluster = Cluster::start(&[("min.insync.replicas", "3")]);
        let high = cluster.append(3, b"committed");
        let follower = (cluster.leader() + 1) % PYRAMIDS;
        cluster.nodes.kill(follower).unwrap();
        cluster.wait_in_sync(2);
        let client = cluster.client.connection().unwrap();
        let produced = client.call(9, &produce_request(1)).unwrap();
        assert_eq!(produced.responses[0].partition_responses[0].base_offset, high);
        assert_eq!(client.offset_at(LOG, 0, -1).unwrap(), (code::NONE, high));

        let epoch = client.partitions(LOG).unwrap()[0].epoch;
        let topic = OffsetForLeaderTopic::default()
            .with_topic(StrBytes::from_static_str(LOG).into())
            .with_partitions(vec![OffsetForLeaderPartition::default().with_leader_epoch(epoch)]);
        let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
        let found = client.call(4, &request).unwrap().topics.remove(0).partitions.remove(0);
        assert_eq!((found.error_code, found.end_offset), (code::NONE, high + 1));
    });
}
