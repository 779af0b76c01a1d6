//! What Kafka clients see of named listeners and racks.

use super::{EVENTUALLY, LOG, describe, partitions};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use pyralog_simulated::simulate;
use pyralog_tests::commands::run;
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::node::NodePlan;
use pyralog_tests::programs::ProgramClient;
use pyralog_tests::pyramids::PyramidProcesses;
use pyralog_tests::{ports, wait};
use serde_json::json;
use std::collections::BTreeSet;
use std::net::SocketAddr;

#[test]
fn clients_get_the_addresses_of_their_listener() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let named = [(); 2].map(|()| SocketAddr::from(([127, 0, 0, 2], ports::free())));
        let with_listener = |at: usize, plan: NodePlan| match named.get(at) {
            Some(address) => plan.argument(format!("--kafka-listeners=host={address}/{address}")),
            None => plan,
        };
        let cluster = PyramidProcesses::start_with(folder.path(), 3, with_listener).unwrap();
        run(cluster.http(0), &["log", "create", LOG, "--partitions=3", "--replication-factor=1"]);
        let brokers = |address| {
            KafkaClient::connect(address)
                .unwrap()
                .brokers()
                .unwrap()
                .into_values()
                .collect::<BTreeSet<_>>()
        };
        assert_eq!(brokers(cluster.kafka(0)), (0..3).map(|at| cluster.kafka(at)).collect());
        assert_eq!(brokers(named[1]), BTreeSet::from(named));

        let mut client = KafkaClient::connect(named[0]).unwrap();
        let leaders: BTreeSet<_> = client.leaders(LOG).unwrap().into_iter().collect();
        assert_eq!(leaders, BTreeSet::from([None, Some(named[0]), Some(named[1])]));
        let coordinators =
            (0..40).filter_map(|group| client.coordinator(&group.to_string()).unwrap().1);
        assert_eq!(coordinators.collect::<BTreeSet<_>>(), BTreeSet::from(named));

        let status = run(cluster.http(0), &["status"]);
        assert!(status.contains("Pyramids without the Kafka listener 'host': "), "{status}");
    });
}

fn fetch(broker: SocketAddr, rack: &str, offset: i64) -> PartitionData {
    let partition =
        FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default()
        .with_topic(TopicName(StrBytes::from_static_str(LOG)))
        .with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_min_bytes(1)
        .with_max_wait_ms(50_000)
        .with_topics(vec![topic])
        .with_rack_id(StrBytes::from_string(rack.to_owned()));
    let mut response = KafkaClient::connect(broker).unwrap().call(12, &request).unwrap();
    response.responses.remove(0).partitions.remove(0)
}

fn has_records(data: &PartitionData) -> bool {
    data.records.as_ref().is_some_and(|records| !records.is_empty())
}

#[test]
fn copies_are_in_different_racks_and_consumers_read_from_their_own() {
    simulate(|| {
        const RACKS: [&str; 4] = ["a", "a", "b", "c"];
        let folder = tempfile::tempdir().unwrap();
        let with_rack = |at: usize, plan: NodePlan| plan.argument(format!("--rack={}", RACKS[at]));
        let mut cluster = PyramidProcesses::start_with(folder.path(), 4, with_rack).unwrap();
        let client = ProgramClient(cluster.http(0));
        run(client.0, &["cluster", "set", "auto_balance=off"]);
        client.create_log(LOG, 8);
        let index = |name: &str| name["pyramid-".len()..].parse::<usize>().unwrap() - 1;
        let all = partitions(client.0, LOG);
        for partition in &all {
            let racks: BTreeSet<_> =
                partition.replicas.iter().map(|it| RACKS[index(&it.node)]).collect();
            assert_eq!(racks.len(), 3, "{partition:?}");
        }
        let append = || client.produce(LOG, [json!({ "value": "x", "partition": 0 })]).unwrap();
        append();
        let leader = index(&all[0].replicas[0].node);
        let follower = if leader == 2 { 3 } else { 2 };
        let (leads, follows, rack) =
            (cluster.kafka(leader), cluster.kafka(follower), RACKS[follower]);
        let nodes = describe(client.0).nodes;
        let number =
            nodes.iter().find(|node| node.kafka == Some(follows.to_string())).unwrap().number;

        let is_sent_on = || fetch(leads, rack, 0).preferred_read_replica.0 == number as i32;
        assert!(wait::holds(EVENTUALLY, is_sent_on));
        assert!(
            ["", "elsewhere", RACKS[leader]]
                .into_iter()
                .all(|rack| has_records(&fetch(leads, rack, 0)))
        );
        assert_eq!(fetch(leads, rack, 9).error_code, code::OFFSET_OUT_OF_RANGE);
        assert!(has_records(&fetch(follows, rack, 0)));
        assert_eq!(fetch(follows, rack, 9).error_code, code::NOT_LEADER_OR_FOLLOWER);
        assert_eq!(fetch(follows, "", 0).error_code, code::NOT_LEADER_OR_FOLLOWER);
        let waiting = std::thread::spawn(move || fetch(follows, rack, 1));
        append();
        assert!(has_records(&waiting.join().unwrap()));

        cluster.kill(follower).unwrap();
        assert!(wait::holds(EVENTUALLY, || has_records(&fetch(leads, rack, 0))));
    });
}
