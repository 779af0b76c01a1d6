//! InitProducerId, and retries of idempotent producers.

use super::client::Client;
use super::harness::Harness;
use super::requests::{batch, produce, topic, with_producer};
use crate::{KafkaSettings, ProducerIdSource};
use kafka_protocol::messages::*;
use pyralog_model::{ApiError, ErrorCode, ProducerId};
use std::future::{pending, ready};
use std::pin::Pin;
use std::sync::Arc;

type ProducerIdFuture = Pin<Box<dyn Future<Output = Result<ProducerId, ApiError>> + Send>>;

fn init_producer_id(version: i16) -> InitProducerIdRequest {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_transaction_timeout_ms(60_000);
    match version {
        0..3 => request,
        // A producer that has an id already gets another one.
        _ => request
            .with_producer_id(kafka_protocol::messages::ProducerId(12))
            .with_producer_epoch(3),
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_version_returns_a_new_producer_id() {
    let harness = Harness::start().await;
    let mut client = harness.connect().await;
    for version in 0..=5 {
        let response = client.call(version, &init_producer_id(version)).await;
        let given = (response.error_code, response.producer_id.0, response.producer_epoch);
        assert_eq!(given, (0, 1_000 + i64::from(version), 0));
    }
}

struct UnavailableSource;

impl ProducerIdSource for UnavailableSource {
    fn next(&self) -> ProducerIdFuture {
        Box::pin(ready(Err(ApiError::new(ErrorCode::ObeliskAway, "no Obelisk answers"))))
    }
}

struct SilentSource;

impl ProducerIdSource for SilentSource {
    fn next(&self) -> ProducerIdFuture {
        Box::pin(pending())
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_an_obelisk_init_producer_id_is_retriable() {
    for producer_ids in
        [Arc::new(UnavailableSource) as Arc<dyn ProducerIdSource>, Arc::new(SilentSource)]
    {
        let harness = Harness::with_producer_ids(KafkaSettings::default(), producer_ids).await;
        let mut client = harness.with_log("flights", 1).await;
        assert_eq!(client.call(4, &init_producer_id(4)).await.error_code, 14);
        // A producer that is not idempotent can still append.
        assert_eq!(client.append("flights", batch(&["a"])).await.error_code, 0);
    }
}

/// Sends a batch with one record. Returns the error code, the base offset and the log start.
async fn send(client: &mut Client, producer_id: i64, epoch: i16, sequence: i32) -> (i16, i64, i64) {
    let sent = with_producer(&batch(&["a"]), producer_id, epoch, sequence);
    let appended = client.append("flights", sent).await;
    (appended.error_code, appended.base_offset, appended.log_start_offset)
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_gets_the_same_offset_and_a_gap_is_refused() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    for sequence in 0..7 {
        assert_eq!(send(&mut client, 5, 0, sequence).await, (0, i64::from(sequence), 0));
    }
    assert_eq!(send(&mut client, 5, 0, 4).await, (0, 4, 0));
    assert_eq!(send(&mut client, 5, 0, 0).await, (46, -1, -1));
    assert_eq!(send(&mut client, 5, 0, 9).await, (45, -1, -1));
    assert_eq!(send(&mut client, 5, 1, 0).await, (0, 7, 0));
    assert_eq!(send(&mut client, 5, 0, 7).await, (47, -1, -1));
    // Kafka accepts any first sequence number of an unknown producer.
    assert_eq!(send(&mut client, 6, 0, 31).await, (0, 8, 0));
    assert_eq!(send(&mut client, 6, 0, 31).await, (0, 8, 0));
    assert_eq!(send(&mut client, 6, 0, 33).await, (45, -1, -1));
    let mut other = harness.connect().await;
    assert_eq!(send(&mut other, 5, 1, 0).await, (0, 7, 0), "over another connection too");
    assert_eq!(send(&mut other, 5, 1, 1).await, (0, 9, 0));
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_records_with_known_sequence_numbers_are_not_acknowledged() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    let mut send = async |time, value: &str| {
        let mut batch = pyralog_model::BatchBuilder::new();
        batch.push(time, None, Some(value.as_bytes()), &[]);
        let sent = with_producer(&batch.finish().unwrap(), 5, 0, 0);
        // This is the version of kafkajs.
        let response = client.call(7, &produce("flights", 0, -1, Some(sent))).await;
        let appended = &response.responses[0].partition_responses[0];
        (appended.error_code, appended.base_offset)
    };
    assert_eq!(send(1, "a").await, (0, 0));
    assert_eq!(send(2, "b").await, (45, -1));
    assert_eq!(send(3, "a").await, (0, 0));
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_does_not_overtake_one_that_came_before_its_partition_served() {
    let harness = Harness::start().await;
    let mut client = harness.connect().await;
    for sequence in [1, 0, 1] {
        assert_eq!(send(&mut client, 5, 0, sequence).await.0, 3);
    }
    assert_eq!(client.create_topic(topic("flights", 1)).await.error_code, 0);
    // A batch that is refused for another reason changes nothing.
    let mut damaged = with_producer(&batch(&["a"]), 5, 0, 1).to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    assert_eq!(client.append("flights", damaged.into()).await.error_code, 2);
    // These get the error of the first batch. After 45, a producer would raise its epoch.
    for sequence in 1..4 {
        assert_eq!(send(&mut client, 5, 0, sequence).await.0, 3);
    }
    // Another producer is not affected.
    assert_eq!(send(&mut client, 6, 0, 2).await, (0, 0, 0));
    for sequence in 0..4 {
        assert_eq!(send(&mut client, 5, 0, sequence).await, (0, i64::from(sequence) + 1, 0));
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipelined_batches_and_their_retries_are_stored_once() {
    let harness = Harness::start().await;
    let mut one = harness.with_log("flights", 1).await;
    let mut other = harness.connect().await;
    let request = |sequence: i32| {
        let sent = with_producer(&batch(&["a"]), 5, 0, sequence);
        produce("flights", 0, -1, Some(sent))
    };
    for round in 0..50 {
        let sequences = round * 5..round * 5 + 5;
        for sequence in sequences.clone() {
            one.send(7, &request(sequence)).await;
            // The same batch on a second connection, at the same time.
            other.send(7, &request(sequence)).await;
        }
        for sequence in sequences {
            // One of the two is stored. The other one is its retry, or arrives before the previous
            // batch and is refused.
            for client in [&mut one, &mut other] {
                let response = client.receive::<ProduceRequest>(7).await;
                let partition = &response.responses[0].partition_responses[0];
                let (error, base) = (partition.error_code, partition.base_offset);
                assert!(error == 45 || (error, base) == (0, i64::from(sequence)), "{error} {base}");
            }
        }
        // The producer repeats batches that were out of order.
        for sequence in round * 5..round * 5 + 5 {
            let response = one.call(7, &request(sequence)).await;
            let partition = &response.responses[0].partition_responses[0];
            assert_eq!((partition.error_code, partition.base_offset), (0, i64::from(sequence)));
        }
    }
    let id = harness.partition_id("flights");
    assert_eq!(harness.shen.records().watermarks(id).unwrap().high.0, 250);
}
