//! What Kafka's tools are told about a cluster whose nodes fail.

use super::EVENTUALLY;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    BrokerId, DescribeConfigsRequest, ElectLeadersRequest, ListOffsetsRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use pyralog_simulated::simulate;
use pyralog_tests::batch::{self, PlainRecord};
use pyralog_tests::commands::run;
use pyralog_tests::kafka::{KafkaClient, PartitionState, code};
use pyralog_tests::pyramids::PyramidProcesses;
use pyralog_tests::wait;
use std::net::SocketAddr;

const ELECTION_NOT_NEEDED: i16 = 84;

fn partition(node: SocketAddr) -> PartitionState {
    KafkaClient::connect(node).unwrap().partitions("rides").unwrap().remove(0)
}

/// The leader epoch that ListOffsets gives for a special timestamp.
fn epoch_at(leader: SocketAddr, timestamp: i64) -> Option<i32> {
    let topic = ListOffsetsTopic::default()
        .with_name(TopicName(StrBytes::from_static_str("rides")))
        .with_partitions(vec![ListOffsetsPartition::default().with_timestamp(timestamp)]);
    let request =
        ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
    let response = KafkaClient::connect(leader).ok()?.call(4, &request).ok()?;
    let found = &response.topics[0].partitions[0];
    (found.error_code == code::NONE).then_some(found.leader_epoch)
}

#[test]
fn the_earliest_offset_keeps_its_epoch_and_a_dead_leader_is_not_reported_as_elected() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        run(cluster.http(0), &["log", "create", "rides"]);
        let nodes = [0, 1, 2].map(|at| cluster.kafka(at));
        let position = |address| nodes.iter().position(|node| *node == address).unwrap();
        let first = wait::until(EVENTUALLY, || partition(nodes[0]).leader).unwrap();
        let mut client = KafkaClient::connect(first).unwrap();
        let produced = client.produce("rides", 0, batch::encode(&[PlainRecord::value("a")]));
        assert_eq!(produced.unwrap().code, code::NONE);
        let written_in = client.read_all("rides", 0).unwrap()[0].bytes[12..16].try_into().unwrap();

        cluster.kill(position(first)).unwrap();
        let other = nodes[(position(first) + 1) % 3];
        let epochs = wait::until(EVENTUALLY, || {
            let leader = partition(other).leader.filter(|leader| *leader != first)?;
            Some((epoch_at(leader, -2)?, epoch_at(leader, -1)?))
        });
        let (earliest, latest) = epochs.unwrap();
        assert_eq!(earliest, i32::from_be_bytes(written_in));
        assert!(latest > earliest, "{latest}");

        run(
            cluster.http(position(other)),
            &["log", "create", "one", "--partitions=2", "--replication-factor=1"],
        );
        let mut client = KafkaClient::connect(other).unwrap();
        let leaders = client.leaders("one").unwrap();
        let lost = leaders.iter().position(|leader| *leader != Some(other)).unwrap();
        cluster.kill(position(leaders[lost].unwrap())).unwrap();
        assert!(wait::holds(EVENTUALLY, || client.leaders("one").unwrap()[lost].is_none()));
        for election_type in [0, 1] {
            let request = ElectLeadersRequest::default()
                .with_election_type(election_type)
                .with_topic_partitions(None)
                .with_timeout_ms(1_000);
            let results = client.call(1, &request).unwrap().replica_election_results;
            let one = results.iter().find(|result| &*result.topic.0 == "one").unwrap();
            let error = one.partition_result[lost].error_code;
            assert!(
                ![code::NONE, ELECTION_NOT_NEEDED].contains(&error),
                "{election_type}: {error}"
            );
        }
    });
}

#[test]
fn a_node_of_three_reports_three_copies_as_its_default() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let cluster = PyramidProcesses::start(folder.path()).unwrap();
        let mut client = KafkaClient::connect(cluster.kafka(0)).unwrap();
        let default = wait::until(EVENTUALLY, || {
            let brokers = client.brokers().ok().filter(|brokers| brokers.len() == 3)?;
            let (number, _) = brokers.iter().find(|(_, address)| **address == cluster.kafka(0))?;
            let resource = DescribeConfigsResource::default()
                .with_resource_type(4)
                .with_resource_name(StrBytes::from_string(number.to_string()))
                .with_configuration_keys(Some(vec!["default.replication.factor".into()]));
            let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
            client.call(4, &request).ok()?.results.remove(0).configs.remove(0).value
        });
        assert_eq!(default.as_deref(), Some("3"));
    });
}
