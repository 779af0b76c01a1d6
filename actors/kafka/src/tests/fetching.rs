//! Fetch: stored bytes, limits, waiting and errors.

use super::client::Client;
use super::harness::Harness;
use super::requests::{batch, delete_records, fetch, produce, topic_name};
use bytes::Bytes;
use kafka_protocol::messages::fetch_request::FetchTopic;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::*;
use pyralog_model::split_produced_batches;
use std::time::Duration;
use tokio::time::Instant;

async fn append(client: &mut Client, partition: i32, records: Bytes) {
    let response = client.call(7, &produce("flights", partition, -1, Some(records))).await;
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

async fn fetch_one(client: &mut Client, version: i16, request: &FetchRequest) -> PartitionData {
    let mut response = client.call(version, request).await;
    assert_eq!((response.error_code, response.session_id), (0, 0));
    response.responses.remove(0).partitions.remove(0)
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_version_returns_the_bytes_that_were_sent() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    let sent = [batch(&["a", "b"]), batch(&["c"])];
    for records in &sent {
        append(&mut client, 0, records.clone()).await;
    }
    for version in 4..=12 {
        let part = fetch_one(&mut client, version, &fetch("flights", 0, 0)).await;
        assert_eq!((part.error_code, part.high_watermark, part.last_stable_offset), (0, 3, 3));
        let stored = split_produced_batches(part.records.unwrap()).unwrap();
        assert_eq!(stored.iter().map(|(header, _)| header.base_offset).collect::<Vec<_>>(), [0, 2]);
        for ((_, stored), sent) in stored.iter().zip(&sent) {
            // Without base offset and leader epoch, which the server sets.
            assert_eq!((&stored[8..12], &stored[16..]), (&sent[8..12], &sent[16..]));
        }
        // From an offset inside a batch, the whole batch is returned.
        let part = fetch_one(&mut client, version, &fetch("flights", 0, 1)).await;
        assert_eq!(split_produced_batches(part.records.unwrap()).unwrap()[0].0.base_offset, 0);
        // At the end the field is empty, not null.
        let part = fetch_one(&mut client, version, &fetch("flights", 0, 3)).await;
        assert_eq!((part.error_code, part.records), (0, Some(Bytes::new())));
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_error_has_its_code() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    append(&mut client, 0, batch(&["a"])).await;
    for (name, partition, offset, error) in
        [("flights", 0, 2, 1), ("flights", 0, -1, 1), ("flights", 9, 0, 3), ("none", 0, 0, 3)]
    {
        // An error is returned without waiting.
        let request = fetch(name, partition, offset).with_max_wait_ms(60_000);
        let part = fetch_one(&mut client, 12, &request).await;
        assert_eq!(part.error_code, error, "{name} {partition} {offset}");
        assert_eq!(part.records, Some(Bytes::new()));
    }
    let id = harness.partition_id("flights");
    let current = harness.shen.records().watermarks(id).unwrap().epoch.0 as i32;
    for (epoch, error) in [(current - 1, 74), (current, 0), (current + 1, 75)] {
        if epoch >= 0 {
            let mut request = fetch("flights", 0, 0);
            request.topics[0].partitions[0].current_leader_epoch = epoch;
            assert_eq!(fetch_one(&mut client, 9, &request).await.error_code, error);
        }
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn later_versions_name_a_log_by_its_id() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    append(&mut client, 0, batch(&["a"])).await;
    let id =
        client.call(12, &MetadataRequest::default().with_topics(None)).await.topics[0].topic_id;
    let epoch =
        harness.shen.records().watermarks(harness.partition_id("flights")).unwrap().epoch.0 as i32;
    for version in 13..=16 {
        let mut request = fetch("", 0, 0);
        assert_eq!(fetch_one(&mut client, version, &request).await.error_code, 100);
        request.topics[0].topic_id = id;
        let topic = client.call(version, &request).await.responses.remove(0);
        assert_eq!((topic.topic_id, topic.partitions[0].high_watermark), (id, 1));

        request.topics[0].partitions[0].current_leader_epoch = epoch - 1;
        let response = client.call(version, &request).await;
        let hint = response.responses[0].partitions[0].current_leader.leader_epoch;
        let ports: Vec<u16> = response.node_endpoints.iter().map(|node| node.port as u16).collect();
        let expected =
            if version == 16 { (epoch, vec![harness.address.port()]) } else { (-1, vec![]) };
        assert_eq!((hint, ports), expected);
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_first_batch_may_exceed_the_limits() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 3).await;
    let large = batch(&[&"x".repeat(10_000)]);
    for partition in 0..3 {
        append(&mut client, partition, large.clone()).await;
    }
    let mut request = fetch("flights", 0, 0);
    let one = request.topics[0].partitions[0].clone().with_partition_max_bytes(100);
    request.topics[0].partitions = (0..3).map(|at| one.clone().with_partition(at)).collect();
    let sizes = |response: &FetchResponse| -> Vec<usize> {
        let parts = &response.responses[0].partitions;
        parts.iter().map(|part| part.records.as_ref().unwrap().len()).collect()
    };
    // The limit of each partition is too small: only the first batch is returned.
    let response = client.call(11, &request.clone().with_max_bytes(1 << 20)).await;
    assert_eq!(sizes(&response), [large.len(), 0, 0]);
    // The limit allows two of three batches.
    for partition in &mut request.topics[0].partitions {
        partition.partition_max_bytes = 1 << 20;
    }
    let room = 2 * large.len() as i32 + 10;
    let response = client.call(11, &request.clone().with_max_bytes(room)).await;
    assert_eq!(sizes(&response), [large.len(), large.len(), 0]);
    let response = client.call(11, &request.with_max_bytes(0)).await;
    assert_eq!(sizes(&response), [large.len(), 0, 0]);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_at_the_high_watermark_waits_for_a_record() {
    let harness = Harness::start().await;
    let mut reader = harness.with_log("flights", 2).await;
    let mut writer = harness.connect().await;
    let mut request = fetch("flights", 0, 0).with_max_wait_ms(60_000);
    let other = request.topics[0].partitions[0].clone().with_partition(1);
    request.topics[0].partitions.push(other);
    reader.send(11, &request).await;
    append(&mut writer, 1, batch(&["a"])).await;
    let response = reader.receive::<FetchRequest>(11).await;
    let parts = &response.responses[0].partitions;
    assert_eq!((parts[0].high_watermark, parts[1].high_watermark), (0, 1));
    assert!(!parts[1].records.as_ref().unwrap().is_empty());
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_wait_ends_with_no_or_too_few_records() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    let started = Instant::now();
    let request = fetch("flights", 0, 0).with_max_wait_ms(120).with_min_bytes(1 << 20);
    let part = fetch_one(&mut client, 11, &request).await;
    assert_eq!(part.records, Some(Bytes::new()));
    append(&mut client, 0, batch(&["a"])).await;
    let part = fetch_one(&mut client, 11, &request).await;
    assert!(!part.records.unwrap().is_empty());
    assert!(started.elapsed() >= Duration::from_millis(240), "both waited");
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_waits_for_min_bytes() {
    let harness = Harness::start().await;
    let mut reader = harness.with_log("flights", 1).await;
    let mut writer = harness.connect().await;
    let request = fetch("flights", 0, 0).with_max_wait_ms(60_000).with_min_bytes(5_000);
    reader.send(11, &request).await;
    let mut bytes = 0;
    while bytes < 5_000 {
        let records = batch(&[&"x".repeat(1_000)]);
        bytes += records.len();
        append(&mut writer, 0, records).await;
    }
    let response = reader.receive::<FetchRequest>(11).await;
    assert!(response.responses[0].partitions[0].records.as_ref().unwrap().len() >= 5_000);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_without_partitions_waits() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    let nothing = FetchTopic::default().with_topic(topic_name("flights"));
    let request = FetchRequest::default().with_max_wait_ms(10).with_topics(vec![nothing]);
    let response = client.call(11, &request).await;
    assert!(response.responses[0].partitions.is_empty());
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_wait_ends_when_the_partition_stops() {
    let harness = Harness::start().await;
    let mut reader = harness.with_log("flights", 1).await;
    reader.send(11, &fetch("flights", 0, 0).with_max_wait_ms(60_000)).await;
    let log = harness.shen.view().log("flights").unwrap().number;
    harness.shen.admin().delete_log(log).await.unwrap();
    let response =
        tokio::time::timeout(Duration::from_secs(20), reader.receive::<FetchRequest>(11));
    let error = response.await.unwrap().responses[0].partitions[0].error_code;
    assert!([3, 6].contains(&error), "{error}");
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_ahead_follows_seeks_limits_and_deletions() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    let large = batch(&[&"x".repeat(150_000)]);
    for _ in 0..12 {
        append(&mut client, 0, large.clone()).await;
    }
    for (offset, batches) in [(0, 2), (2, 2), (1, 2), (3, 1), (4, 2)] {
        let request = fetch("flights", 0, offset).with_max_bytes(batches * large.len() as i32);
        let stored =
            split_produced_batches(fetch_one(&mut client, 12, &request).await.records.unwrap())
                .unwrap();
        assert!(stored[0].0.base_offset == offset && stored.len() <= batches as usize, "{offset}");
    }
    client.call(1, &delete_records(&[("flights", 0, 7)])).await;
    assert_eq!(fetch_one(&mut client, 12, &fetch("flights", 0, 6)).await.error_code, 1);
}
