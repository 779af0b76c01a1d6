//! Produce: versions, errors, order and validation.

use super::client::Client;
use super::harness::{Harness, eventually};
use super::requests::{batch, fetch, list_offsets, produce, topic, with_configs, with_producer};
use bytes::Bytes;
use kafka_protocol::messages::*;
use pyralog_model::{
    BATCH_HEADER_BYTES, BatchBuilder, BatchHeader, Compression, batch_crc, decode_records,
    split_produced_batches, with_max_timestamp,
};

/// `batch` with one byte changed and a valid checksum.
fn with_byte(batch: &Bytes, at: usize, byte: u8) -> Bytes {
    let mut bytes = batch.to_vec();
    bytes[at] = byte;
    let crc = batch_crc(&bytes);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    Bytes::from(bytes)
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_version_of_produce_appends() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 2).await;
    let mut expect = 0;
    for version in 3..=9 {
        for acks in [1, -1] {
            let request = produce("flights", 1, acks, Some(batch(&["a", "b"])));
            let response = client.call(version, &request).await;
            let partition = &response.responses[0].partition_responses[0];
            assert_eq!((partition.index, partition.error_code), (1, 0));
            assert_eq!((partition.base_offset, partition.log_append_time_ms), (expect, -1));
            if version >= 5 {
                assert_eq!(partition.log_start_offset, 0);
            }
            expect += 2;
        }
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_error_has_its_code() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    let good = batch(&["a"]);
    let mut corrupt = good.to_vec();
    *corrupt.last_mut().unwrap() ^= 1;
    let large = batch(&[&"x".repeat(2 << 20)]);
    let two = Bytes::from([with_producer(&good, 5, 0, 0), with_producer(&good, 5, 0, 1)].concat());
    let cases: [(&str, i32, Option<Bytes>, i16); 14] = [
        ("flights", 0, Some(good.clone()), 0),
        ("no-such-log", 0, Some(good.clone()), 3),
        ("flights", 1, Some(good.clone()), 3),
        ("flights", -1, Some(good.clone()), 3),
        ("flights", 0, None, 87),
        ("flights", 0, Some(Bytes::new()), 87),
        ("flights", 0, Some(Bytes::from(corrupt)), 2),
        ("flights", 0, Some(good.slice(..40)), 2),
        ("flights", 0, Some(with_byte(&good, 16, 1)), 43),
        ("flights", 0, Some(large), 10),
        ("flights", 0, Some(with_byte(&good, 22, 0x20)), 87),
        // The timestamp type LogAppendTime.
        ("flights", 0, Some(with_byte(&good, 22, 0x08)), 32),
        // A producer id without a sequence number: the other bytes of the id are those of -1.
        ("flights", 0, Some(with_byte(&good, 43, 0x7f)), 87),
        ("flights", 0, Some(two), 87),
    ];
    for (name, partition, records, error) in cases {
        let response = client.call(8, &produce(name, partition, -1, records)).await;
        let appended = &response.responses[0].partition_responses[0];
        assert_eq!(appended.error_code, error, "{:?}", appended.error_message);
        assert_eq!(appended.error_message.is_some(), error != 0);
        assert_eq!(appended.base_offset, if error == 0 { 0 } else { -1 });
    }
    let odd_acks = client.call(8, &produce("flights", 0, 2, Some(good.clone()))).await;
    assert_eq!(odd_acks.responses[0].partition_responses[0].error_code, 21);
    let mut transactional = produce("flights", 0, -1, Some(good));
    transactional.transactional_id = Some(TransactionalId("t".into()));
    let refused = client.call(8, &transactional).await;
    assert_eq!(refused.responses[0].partition_responses[0].error_code, 87);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_in_flight_keep_their_order() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    // More than the server reads at once: the rest waits in the socket.
    for at in 0..200 {
        client.send(7, &produce("flights", 0, -1, Some(batch(&[&at.to_string()])))).await;
    }
    client.send(4, &fetch("flights", 0, 199)).await;
    for at in 0..200 {
        let response = client.receive::<ProduceRequest>(7).await;
        assert_eq!(response.responses[0].partition_responses[0].base_offset, at);
    }
    // The fetch was sent after them and returns all records.
    let fetched = client.receive::<FetchRequest>(4).await;
    assert_eq!(fetched.responses[0].partitions[0].high_watermark, 200);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_acks_there_is_no_response_and_an_error_closes_the_connection() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    client.send(7, &produce("flights", 0, 0, Some(batch(&["a"])))).await;
    // The next response belongs to the next request.
    let response = client.call(7, &produce("flights", 0, 1, Some(batch(&["b"])))).await;
    assert_eq!(response.responses[0].partition_responses[0].base_offset, 1);
    client.send(7, &produce("no-such-log", 0, 0, Some(batch(&["c"])))).await;
    assert!(client.is_closed().await);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_are_stored_if_the_client_disconnects_after_sending() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    client.send(7, &produce("flights", 0, -1, Some(batch(&["a"])))).await;
    drop(client);
    let id = harness.partition_id("flights");
    eventually("the record is there", async || {
        harness.shen.records().watermarks(id).unwrap().high.0 == 1
    })
    .await;
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_that_consumers_could_not_read_are_refused() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    let good = batch(&["a", "b"]);
    // Each record has eight bytes: length, attributes, deltas, key, value and headers.
    let second = BATCH_HEADER_BYTES + 8;
    let cases = [
        ("offset delta", with_byte(&good, second + 3, 0), Some(1)),
        ("record length", with_byte(&good, second, 100), Some(1)),
        ("value length", with_byte(&good, BATCH_HEADER_BYTES + 5, 40), Some(0)),
        ("trailing bytes", with_byte(&with_byte(&good, 26, 0), 60, 1), None),
        ("no gzip", with_byte(&good, 22, 1), None),
    ];
    for (what, records, place) in cases {
        let appended = client.append("flights", records).await;
        assert_eq!((appended.error_code, appended.base_offset), (87, -1), "{what}");
        let message = appended.error_message.unwrap();
        assert!(message.contains("consumers could not read it"), "{what}: {message}");
        let records: Vec<_> = appended.record_errors.iter().map(|one| one.batch_index).collect();
        assert_eq!(records, Vec::from_iter(place), "{what}: {message}");
        let of_record =
            appended.record_errors.first().and_then(|one| one.batch_index_error_message.clone());
        assert_eq!(of_record, place.map(|_| message), "{what}");
    }
    assert_eq!(client.append("flights", good).await.base_offset, 0, "nothing was stored");
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn decompression_is_limited() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    let mut packed = async |bytes: usize, compression| {
        let mut batch = BatchBuilder::new();
        batch.push(1_000, None, Some(&vec![0; bytes]), &[]);
        let batch = batch.finish_compressed(compression).unwrap();
        client.append("flights", batch).await.error_code
    };
    for compression in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd]
    {
        assert_eq!(packed(100_000, compression).await, 0, "{compression:?}");
    }
    assert_eq!(packed(65 << 20, Compression::Zstd).await, 10);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compacted_log_refuses_records_without_a_key() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    for (policy, error) in [("compact", 87), ("delete", 0), ("compact,delete", 87)] {
        harness.set("flights", &[("cleanup.policy", policy)]).await;
        for compression in [Compression::None, Compression::Lz4] {
            let mut batch = BatchBuilder::new();
            batch.push(1_000, Some(b"k"), None, &[]);
            batch.push(1_000, None, Some(b"v"), &[]);
            let batch = batch.finish_compressed(compression).unwrap();
            let appended = client.append("flights", batch).await;
            let records: Vec<_> =
                appended.record_errors.iter().map(|one| one.batch_index).collect();
            let expected = if error == 0 { vec![] } else { vec![1] };
            assert_eq!((appended.error_code, records), (error, expected), "{policy}");
        }
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_max_timestamp_is_corrected() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    for max_timestamp in [-1, 5, i64::MAX] {
        let records = batch(&["a", "b"]);
        let header = BatchHeader::verify(&records).unwrap();
        let (_, records) = with_max_timestamp(header, records, max_timestamp);
        assert_eq!(client.append("flights", records).await.error_code, 0);
    }
    for at in 0..3 {
        let records = client.read("flights", 2 * at).await.records.unwrap();
        let length = BatchHeader::parse(&records).unwrap().batch_bytes;
        assert_eq!(BatchHeader::verify(&records[..length]).unwrap().max_timestamp, 1_001);
    }
    for (timestamp, offset) in [(1_000, 0), (1_001, 1), (1_002, -1)] {
        assert_eq!(client.offset_at(timestamp).await, offset, "at {timestamp}");
    }
}

/// The timestamps of the records from an offset on.
async fn timestamps(client: &mut Client, offset: i64) -> Vec<i64> {
    let batches = split_produced_batches(client.read("flights", offset).await.records.unwrap());
    let batches = batches.unwrap();
    let records =
        batches.iter().flat_map(|(header, batch)| decode_records(header, batch, 1 << 20).unwrap());
    records.map(|record| record.unwrap().timestamp).collect()
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_append_time_replaces_the_timestamps_of_producers() {
    /// The start of 2025: earlier than any run of this test.
    const PAST_MS: i64 = 1_735_689_600_000;
    let harness = Harness::start().await;
    let mut client = harness.connect().await;
    let append_time = [("message.timestamp.type", "LogAppendTime")];
    let created = client.create_topic(with_configs(topic("flights", 1), &append_time)).await;
    assert_eq!(created.error_code, 0, "{:?}", created.error_message);

    let records = batch(&["a", "b", "c"]);
    let time = client.append("flights", records.clone()).await.log_append_time_ms;
    assert!(time > PAST_MS, "{time}");
    assert_eq!(timestamps(&mut client, 0).await, [time; 3]);
    let found = client.call(6, &list_offsets(0, PAST_MS)).await;
    let found = &found.topics[0].partitions[0];
    assert_eq!((found.offset, found.timestamp), (0, time));

    harness.set("flights", &[("message.timestamp.type", "CreateTime")]).await;
    assert_eq!(client.append("flights", records).await.log_append_time_ms, -1);
    assert_eq!(timestamps(&mut client, 3).await, [1000, 1001, 1002]);
}
