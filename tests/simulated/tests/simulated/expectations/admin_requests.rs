//! What Kafka's admin tools ask.

use super::{exchange, move_to, text};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::*;
use pyralog_simulated::*;
use pyralog_tests::kafka::{KafkaClient, topic};
use serde_json::json;

use std::thread;

const NODE: &str = "pyramid-1";
const TOPIC_RESOURCE: i8 = 2;
const UNSUPPORTED_FOR_MESSAGE_FORMAT: ErrorNumber = 43;

#[test]
fn settings_without_effect_are_named() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let flags = [
            "--set=flush.messages=1",
            "--set=compression.type=zstd",
            "--set=remote.log.delete.on.disable=true",
            "--set=leader.replication.throttled.replicas=*",
        ];
        let synced = cluster.try_run(&["log", "create", "synced", flags[0]]);
        assert!(synced.code == 0 && !synced.stderr.contains("no effect"), "{synced:?}");
        let create = ["log", "create", "cached", "--set=pyralog.durability=page-cache"];
        let (said, status) =
            (cluster.try_run(&[create, flags].concat()).stderr, cluster.run(&["status"]));
        for flag in flags {
            let warning = format!("{} has no effect", flag.split('=').nth(1).unwrap());
            assert!(said.contains(&warning), "{warning}: {said}");
            assert!(status.contains(&format!("{warning}: cached;")), "{warning}: {status}");
        }
        let resource = DescribeConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(text("synced"))
            .with_configuration_keys(Some(vec![text("flush.ms"), text("flush.messages")]));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let configs = cluster.kafka_at(NODE).call(4, &request).unwrap().results.remove(0).configs;
        let found =
            configs.iter().map(|config| (config.value.as_deref().unwrap(), config.config_source));
        assert_eq!(Vec::from_iter(found), [("1", 1), ("9223372036854775807", 5)]);
    });
}

/// The partitions on each page of DescribeTopicPartitions.
fn pages(client: &mut KafkaClient, names: &[&str]) -> Vec<String> {
    let topics = names.iter().map(|name| TopicRequest::default().with_name(topic(name)));
    let mut request = DescribeTopicPartitionsRequest::default()
        .with_topics(topics.collect())
        .with_response_partition_limit(2);
    let mut pages = Vec::new();
    loop {
        let page = client.call(0, &request).unwrap();
        let partitions = page.topics.iter().flat_map(|log| {
            let name = log.name.as_ref().unwrap().as_str();
            log.partitions
                .iter()
                .map(move |partition| format!("{name}{}", partition.partition_index))
        });
        pages.push(Vec::from_iter(partitions).join(" "));
        let Some(next) = page.next_cursor.filter(|_| pages.len() < 10) else { return pages };
        request.cursor = Some(
            Cursor::default()
                .with_topic_name(next.topic_name)
                .with_partition_index(next.partition_index),
        );
    }
}

#[test]
fn logs_are_listed_in_pages() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        for (name, partitions) in [("c", 1), ("a", 3), ("b", 1)] {
            cluster.log(name).create_with(&[], json!({ "partitions": partitions }));
        }
        let mut client = cluster.kafka_at(NODE);
        assert_eq!(pages(&mut client, &[]), ["a0 a1", "a2 b0", "c0"]);
        assert_eq!(pages(&mut client, &["c", "absent", "a"]), ["a0 a1", "a2 c0"]);
        let request =
            ListConfigResourcesRequest::default().with_resource_types(vec![TOPIC_RESOURCE]);
        let listed = client.call(1, &request).unwrap().config_resources;
        let mut names =
            Vec::from_iter(listed.iter().map(|resource| resource.resource_name.as_str()));
        names.sort();
        assert_eq!(names, ["a", "b", "c"]);
    });
}

/// The error code of a Produce request for the log `b`, in a version that the library cannot encode.
fn produce_old_format(cluster: &Cluster, version: u8) -> ErrorNumber {
    let header = [0, 0, 0, version, 0, 0, 0, 7, 0xff, 0xff];
    let acks_and_timeout = [0xff, 0xff, 0, 0, 0x10, 0];
    let log_and_partition = [0, 0, 0, 1, 0, 1, b'b', 0, 0, 0, 1, 0, 0, 0, 0];
    let request =
        [&header[..], &acks_and_timeout, &log_and_partition, &[0, 0, 0, 26], &[0; 26]].concat();
    let response = exchange(cluster, NODE, &request);
    // The error is followed by the offset. Version 1 adds the throttle time, and version 2 a timestamp.
    let (start, rest) = response.split_at(4 + log_and_partition.len());
    assert_eq!((&start[4..], rest.len()), (&log_and_partition[..], [10, 14, 22][version as usize]));
    i16::from_be_bytes([rest[0], rest[1]])
}

#[test]
fn newer_and_older_requests_are_answered() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(1).bucket(&Bucket::start()).start();
        let mut tiered =
            KnownLog::create(&cluster, "c", &[TIERED, &[("local.retention.ms", "1")]].concat());
        let plain = cluster.log("b").create(&[]);
        let mut client = cluster.kafka_at(NODE);
        let obelisks = cluster.get("/v1/obelisks");
        let [obelisk] = obelisks["obelisks"].items() else { panic!("{obelisks}") };
        let obelisk = obelisk["number"].number() as i32;
        let metadata = TopicData::default()
            .with_topic_name(topic("__cluster_metadata"))
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![metadata]);
        for version in 0..3 {
            let quorum = client
                .call(version.into(), &request)
                .unwrap()
                .topics
                .remove(0)
                .partitions
                .remove(0);
            let voters =
                Vec::from_iter(quorum.current_voters.iter().map(|voter| voter.replica_id.0));
            assert_eq!((quorum.leader_id.0, voters), (obelisk, vec![obelisk]));
            assert_eq!(produce_old_format(&cluster, version), UNSUPPORTED_FOR_MESSAGE_FORMAT);
        }

        tiered.write(200);
        tiered.wait_cold_except(0);
        for (log, expected) in [("c", [0, 200, 199]), ("b", [0, 0, -1])] {
            // The start, the local start, and the last offset in the bucket.
            let offsets = [-2, -4, -5].map(|timestamp| {
                let partitions = vec![ListOffsetsPartition::default().with_timestamp(timestamp)];
                let topics = vec![
                    ListOffsetsTopic::default().with_name(topic(log)).with_partitions(partitions),
                ];
                let request =
                    ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(topics);
                let found =
                    client.call(10, &request).unwrap().topics.remove(0).partitions.remove(0);
                assert_eq!(found.error_code, 0);
                found.offset
            });
            assert_eq!(offsets, expected, "{log}");
        }

        move_to(&plain, &cluster.add_pyramid());
        move_to(&plain, NODE);
    });
}

/// KafkaJS and Platformatic drop a list of all topics that has one error.
#[test]
fn a_new_log_spoils_no_list_of_all_logs() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let mut clients =
            Vec::from_iter(cluster.pyramids().iter().map(|node| cluster.kafka_at(node)));
        for number in 0..3 {
            let log = cluster.log(&format!("log-{number}"));
            let creating = thread::spawn(move || log.create_with(&[], json!({ "partitions": 6 })));
            while !creating.is_finished() {
                for client in &mut clients {
                    for log in client
                        .call(7, &MetadataRequest::default().with_topics(None))
                        .unwrap()
                        .topics
                    {
                        let is_whole =
                            log.partitions.iter().all(|partition| partition.error_code == 0);
                        assert!(log.error_code == 0 && is_whole, "{log:?}");
                    }
                }
                advance(2 * MILLISECOND);
            }
        }
    });
}
