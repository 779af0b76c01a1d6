//! The answers that transactional producers and their readers rely on.

use super::{exchange, text};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable};
use pyralog_simulated::*;
use pyralog_tests::batch::{self, PlainRecord};
use pyralog_tests::kafka::topic;
use serde_json::json;
use std::thread;

const NODE: &str = "pyramid-1";
const INVALID_TXN_STATE: ErrorNumber = 48;
/// The low byte of a batch's attributes, and its flag for a transaction.
const ATTRIBUTES_AT: usize = 22;
const TRANSACTIONAL: u8 = 0x10;

fn cluster_with_orders() -> Cluster {
    Cluster::plan().start().log("orders").create(&[]).cluster
}

/// Each pipeline has a transaction with a record and an offset open during the fault.
fn check_pipelines(fault: impl FnOnce(&Cluster)) {
    const PIPELINES: i32 = 8;
    const COMMITS: i64 = 4;
    let cluster = &Cluster::plan().pyramids(3).start();
    cluster.log("orders").create_with(&[], json!({ "partitions": 3 }));
    let begin = |producer: &mut Producer, number: i32, offset: i64| {
        producer.send_values("orders", number % 3, [format!("{number}-{offset}")]).unwrap();
        producer.send_offset(&format!("group-{number}"), "orders", 0, offset).unwrap();
    };
    let producers = Vec::from_iter((0..PIPELINES).map(|number| {
        let mut producer = cluster.transactional_producer(&format!("worker-{number}"));
        begin(&mut producer, number, 1);
        producer
    }));
    cluster.log("__groups").wait_in_sync();
    thread::scope(|scope| {
        for (number, mut producer) in (0..).zip(producers) {
            scope.spawn(move || {
                // The fault meets each pipeline at another step.
                advance(number as u32 * 4 * MILLISECOND);
                producer.commit().unwrap();
                for offset in 2..=COMMITS {
                    begin(&mut producer, number, offset);
                    producer.commit().unwrap();
                }
                assert_eq!(
                    cluster.committed_offset(&format!("group-{number}"), "orders", 0),
                    Some(COMMITS)
                );
            });
        }
        advance(25 * MILLISECOND);
        fault(cluster);
    });
    let count = i64::from(PIPELINES) * COMMITS;
    let counts = ["sql", "-o", "csv", "SELECT count(*), count(DISTINCT _value) FROM orders"];
    assert_eq!(cluster.run_retrying(&counts).lines().last().unwrap(), format!("{count},{count}"));
}

#[test]
fn pipelines_outlive_a_coordinator() {
    simulate(|| check_pipelines(|cluster| cluster.kill("pyramid-2")));
}

#[test]
fn pipelines_outlive_all_nodes() {
    simulate(|| {
        check_pipelines(|cluster| {
            cluster.pyramids().iter().for_each(|node| cluster.kill(node));
            cluster.start_all();
        });
    });
}

#[test]
fn a_lookup_by_time_skips_aborts() {
    simulate(|| {
        let cluster = cluster_with_orders();
        let (mut producer, time_ms) = (cluster.transactional_producer("shop"), now_ms());
        for (value, age_ms) in [("aborted", 0), ("early", 9_000), ("late", 0)] {
            producer
                .send(
                    "orders",
                    0,
                    &[PlainRecord { timestamp: time_ms - age_ms, ..record("", value) }],
                )
                .unwrap();
            if value == "aborted" { producer.abort() } else { producer.commit() }.unwrap();
        }
        eventually("the last marker", || cluster.values("orders", 0), |values| values.len() == 2);
        let partitions = vec![ListOffsetsPartition::default().with_timestamp(time_ms)];
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_isolation_level(1)
            .with_topics(vec![
                ListOffsetsTopic::default().with_name(topic("orders")).with_partitions(partitions),
            ]);
        let offset =
            cluster.kafka_at(NODE).call(2, &request).unwrap().topics[0].partitions[0].offset;
        let found = cluster.try_consume("orders", 0, offset).unwrap();
        assert_eq!(Vec::from_iter(found.iter().map(ConsumedRecord::text)), ["late"]);
    });
}

/// librdkafka aborts if a TLS error follows a commit whose answer was lost.
#[test]
fn a_commit_is_never_reported_as_aborted() {
    simulate(|| {
        let cluster = cluster_with_orders();
        let mut producer = cluster.transactional_producer("shop");
        producer.send_values("orders", 0, ["paid"]).unwrap();
        producer.commit().unwrap();
        cluster.restart();
        let describe = DescribeTransactionsRequest::default()
            .with_transactional_ids(vec![text("shop").into()]);
        let state =
            || cluster.kafka_at(NODE).call(0, &describe).unwrap().transaction_states.remove(0);
        let state = eventually("the coordinator", state, |state| {
            &*state.transaction_state == "CompleteCommit"
        });
        assert_eq!((state.producer_id.0, state.producer_epoch), (producer.id, producer.epoch));

        let mut client = cluster.kafka_at(NODE);
        let greeting = ApiVersionsRequest::default()
            .with_client_software_name(text("librdkafka"))
            .with_client_software_version(text("2"));
        assert_eq!(client.call(3, &greeting).unwrap().error_code, 0);
        let abort = EndTxnRequest::default()
            .with_transactional_id(state.transactional_id)
            .with_producer_id(state.producer_id)
            .with_producer_epoch(state.producer_epoch)
            .with_committed(false);
        assert_eq!(client.call(1, &abort).unwrap().error_code, INVALID_TXN_STATE);
        assert_eq!(cluster.sql("SELECT _value FROM orders"), ["paid"]);
    });
}

#[test]
fn a_timeout_aborts_its_transaction_and_is_logged() {
    simulate(|| {
        let cluster = cluster_with_orders();
        let mut producer = cluster.try_transactional_producer("slow", 2 * SECOND).unwrap();
        producer.send_values("orders", 0, ["expired"]).unwrap();
        let warning = r#"restart its producer if that hangs transactional_id="slow""#;
        wait_until("the warning", || cluster.log_of(NODE).contains(warning));
        assert_ne!(producer.commit(), Ok(()));
        assert_eq!(cluster.sql("SELECT count(*) FROM orders"), ["0"]);
    });
}

/// Sends a batch of a transaction to `orders` with the client id of KafkaJS, and returns the error code.
fn produce_as_kafkajs(producer: &Producer, node: &str, sequence: i32) -> ErrorNumber {
    let mut batch = batch::encode(&[record("", "value")]);
    batch[ATTRIBUTES_AT] |= TRANSACTIONAL;
    let batch = batch::with_session(batch, producer.id, producer.epoch, sequence);
    let partitions = vec![PartitionProduceData::default().with_records(Some(batch.into()))];
    let request = ProduceRequest::default()
        .with_transactional_id(Some(text("shop").into()))
        .with_acks(-1)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![
            TopicProduceData::default().with_name(topic("orders")).with_partition_data(partitions),
        ]);
    let header =
        RequestHeader::default().with_request_api_version(7).with_client_id(Some(text("kafkajs")));
    let mut frame = Vec::new();
    header.encode(&mut frame, 1).unwrap();
    request.encode(&mut frame, 7).unwrap();
    let response = exchange(&producer.cluster, node, &frame);
    ProduceResponse::decode(&mut &response[4..], 7).unwrap().responses[0].partition_responses[0]
        .error_code
}

/// If they waited for it, KafkaJS could send them again with new sequence numbers.
#[test]
fn later_batches_of_kafkajs_need_no_coordinator() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let leader =
            cluster.log("orders").create_with(&[], json!({ "replication_factor": 1 })).leader();
        let mut producer = cluster.transactional_producer("shop");
        producer.add_partition("orders", 0).unwrap();
        assert_eq!(produce_as_kafkajs(&producer, &leader, 0), 0);
        cluster
            .pyramids()
            .iter()
            .filter(|node| **node != leader)
            .for_each(|node| cluster.pause(node));
        // The coordinator's consent to the first batch expires.
        advance(2 * SECOND);
        assert_eq!(produce_as_kafkajs(&producer, &leader, 1), 0);
    });
}
