//! ListOffsets.

use super::client::Client;
use super::harness::Harness;
use super::requests::{batch, delete_records, list_offsets};
use pyralog_model::{BatchBuilder, Compression, Offset};

/// The error code, the offset and the timestamp.
async fn list(client: &mut Client, version: i16, partition: i32, time: i64) -> (i16, i64, i64) {
    let response = client.call(version, &list_offsets(partition, time)).await;
    let found = &response.topics[0].partitions[0];
    (found.error_code, found.offset, found.timestamp)
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_version_finds_offsets_by_position_and_time() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 2).await;
    // Batches with the times 100, 110, 120 | 130, 140, 150 | …, one for each compression codec.
    let codecs = [
        Compression::None,
        Compression::Gzip,
        Compression::Snappy,
        Compression::Lz4,
        Compression::Zstd,
    ];
    let mut time = 100;
    for codec in codecs {
        let mut batch = BatchBuilder::new();
        for _ in 0..3 {
            batch.push(time, None, Some(b"x"), &[]);
            time += 10;
        }
        client.append("flights", batch.finish_compressed(codec).unwrap()).await;
    }
    for version in 1..=7 {
        assert_eq!(list(&mut client, version, 0, -1).await, (0, 15, -1));
        assert_eq!(list(&mut client, version, 0, -2).await, (0, 0, -1));
        assert_eq!(list(&mut client, version, 1, -1).await, (0, 0, -1));
        for offset in 0..15 {
            let time = 100 + 10 * offset;
            assert_eq!(list(&mut client, version, 0, time).await, (0, offset, time));
            assert_eq!(list(&mut client, version, 0, time - 9).await, (0, offset, time));
        }
        assert_eq!(list(&mut client, version, 0, 0).await, (0, 0, 100));
        assert_eq!(list(&mut client, version, 0, 241).await, (0, -1, -1));
        assert_eq!(list(&mut client, version, 1, 0).await, (0, -1, -1));
        assert_eq!(list(&mut client, version, 2, -1).await, (3, -1, -1));
        let newest = if version >= 7 { (0, 14, 240) } else { (35, -1, -1) };
        assert_eq!(list(&mut client, version, 0, -3).await, newest);
        let none = if version >= 7 { 0 } else { 35 };
        assert_eq!(list(&mut client, version, 1, -3).await, (none, -1, -1));
        assert_eq!(list(&mut client, version, 0, -4).await, (35, -1, -1));
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_duplicate_partition_is_refused() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    let mut request = list_offsets(0, -1);
    let partition = request.topics[0].partitions[0].clone();
    request.topics[0].partitions.push(partition);
    let response = client.call(5, &request).await;
    let errors: Vec<_> = response.topics[0].partitions.iter().map(|part| part.error_code).collect();
    assert_eq!(errors, [0, 42]);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn max_timestamp_finds_the_record_with_the_latest_time() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    for times in [[10, 90, 20], [30, 70, 70], [40, 60, 50]] {
        let mut batch = BatchBuilder::new();
        times.iter().for_each(|time| batch.push(*time, None, Some(b"x"), &[]));
        client.append("flights", batch.finish().unwrap()).await;
    }
    let id = harness.partition_id("flights");
    for (start, newest) in [(0, (0, 1, 90)), (3, (0, 4, 70)), (6, (0, 7, 60)), (9, (0, -1, -1))] {
        harness.shen.records().delete_records(id, Offset(start)).await.unwrap();
        assert_eq!(list(&mut client, 7, 0, -3).await, newest, "from {start}");
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_records_are_not_found() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    // The times 1000 to 1004, and then 1000 and 1001 again.
    for values in [&["a", "b", "c", "d", "e"][..], &["f", "g"]] {
        client.append("flights", batch(values)).await;
    }
    let deleted = client.call(1, &delete_records(&[("flights", 0, 3)])).await;
    assert_eq!(deleted.topics[0].partitions[0].error_code, 0);
    for (time, offset) in [(-2, 3), (0, 3), (1001, 3), (1004, 4), (1005, -1), (-1, 7)] {
        assert_eq!(client.offset_at(time).await, offset, "at {time}");
    }
}
