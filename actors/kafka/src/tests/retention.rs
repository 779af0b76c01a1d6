//! Retention and compaction as clients see them.

use super::client::Client;
use super::harness::{Harness, eventually};
use super::requests::{topic, with_configs};
use bytes::Bytes;
use pyralog_model::{BatchBuilder, BatchHeader, Offset, decode_records, split_stored_batches};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

/// Runs the cleanup until `holds` is true. A change of settings starts a run.
async fn clean_up_until<F: Future<Output = bool>>(
    harness: &Harness,
    what: &str,
    mut holds: impl FnMut() -> F,
) {
    let runs = AtomicU64::new(1);
    eventually(what, || {
        let (run, holds) = (runs.fetch_add(1, Ordering::Relaxed), holds());
        async move {
            harness
                .set("flights", &[("delete.retention.ms", &(1_000_000 + run).to_string())])
                .await;
            holds.await
        }
    })
    .await;
}

fn keyed(key: &str, value: Option<&str>, time: i64) -> Bytes {
    let mut batch = BatchBuilder::new();
    batch.push(time, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
    batch.finish().unwrap()
}

/// Appends a batch and returns its offset.
async fn append(client: &mut Client, batch: Bytes) -> i64 {
    let appended = client.append("flights", batch).await;
    assert_eq!(appended.error_code, 0);
    appended.base_offset
}

/// The records that a consumer reads from the earliest offset on, and the offset where it ends.
async fn consume_all(client: &mut Client) -> (BTreeMap<i64, String>, i64) {
    let (mut next, end) = (client.offset_at(-2).await, client.offset_at(-1).await);
    let mut seen = BTreeMap::new();
    while next < end {
        let partition = client.read("flights", next).await;
        assert_eq!(partition.error_code, 0);
        for (header, batch) in split_stored_batches(partition.records.unwrap()).unwrap() {
            for record in decode_records(&header, &batch, 1 << 20).unwrap() {
                let record = record.unwrap();
                let value = record.value.map(|value| String::from_utf8_lossy(&value).into_owned());
                let offset = header.base_offset + i64::from(record.offset_delta);
                seen.insert(offset, value.unwrap_or_default());
            }
            next = header.base_offset + header.offset_count() as i64;
        }
    }
    (seen, next)
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_records_are_deleted_and_readers_get_an_error() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    for n in 0..10 {
        append(&mut client, keyed("k", Some("old"), 1_000 + n)).await;
    }
    harness.set("flights", &[("retention.ms", "60000")]).await;
    let shen = harness.shen.clone();
    let id = harness.partition_id("flights");
    eventually("the records go", || async {
        shen.records().watermarks(id).unwrap().log_start.0 == 10
    })
    .await;
    let partition = client.read("flights", 3).await;
    assert_eq!((partition.error_code, partition.log_start_offset), (1, 10));
    assert_eq!((client.offset_at(-2).await, client.offset_at(-1).await), (10, 10));
    assert_eq!(append(&mut client, keyed("k", Some("new"), i64::MAX / 2)).await, 10);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_bytes_limits_the_size_of_a_partition() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    harness.set("flights", &[("segment.bytes", "65536")]).await;
    for n in 0..60 {
        append(&mut client, keyed("k", Some(&"v".repeat(10_000)), 1_000 + n)).await;
    }
    // Wait until the records are in segments, because only segments are deleted.
    harness.set("flights", &[("segment.ms", "1"), ("retention.bytes", "100000")]).await;
    let shen = harness.shen.clone();
    let id = harness.partition_id("flights");
    let start = || async { shen.records().watermarks(id).unwrap().log_start.0 };
    clean_up_until(&harness, "segments go", || async { start().await > 40 }).await;
    let (seen, end) = consume_all(&mut client).await;
    assert!(end == 60 && (6..20).contains(&seen.len()), "{} up to {end}", seen.len());
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn compaction_keeps_the_last_record_of_each_key() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    for n in 0..40 {
        let (key, value) = (format!("k{}", n % 5), format!("value {n}"));
        append(&mut client, keyed(&key, Some(&value), 1_000 + n)).await;
    }
    append(&mut client, keyed("k3", None, 1_040)).await;
    let compact =
        [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    harness.set("flights", &compact).await;
    let expect: BTreeMap<i64, String> = [35, 36, 37, 39]
        .into_iter()
        .map(|n| (n, format!("value {n}")))
        .chain([(40, String::new())])
        .collect();
    let shen = harness.shen.clone();
    let id = harness.partition_id("flights");
    let view = || shen.records().partition(id).unwrap();
    // Wait until the records are in segments, because only segments are compacted.
    let is_compacted = || view().has_gaps && view().sizes.segment_bytes < 2_000;
    clean_up_until(&harness, "it is compacted", || async { is_compacted() }).await;
    assert_eq!(consume_all(&mut client).await, (expect, 41));
    // The time of a removed record leads to the next record.
    for (time, offset) in [(0, 35), (1_035, 35), (1_038, 39), (1_040, 40), (1_041, -1)] {
        assert_eq!(client.offset_at(time).await, offset, "at {time}");
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_skips_segments_without_records() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    harness.set("flights", &[("segment.bytes", "65536")]).await;
    let value = "v".repeat(10_000);
    for n in 0..60 {
        append(&mut client, keyed("k", Some(&value), 1_000 + n)).await;
    }
    let compact =
        [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    harness.set("flights", &compact).await;
    let shen = harness.shen.clone();
    let id = harness.partition_id("flights");
    // Wait until the records are in segments, because only segments are compacted.
    let view = || shen.records().partition(id).unwrap();
    let is_compacted = || view().has_gaps && view().sizes.segment_bytes < 15_000;
    clean_up_until(&harness, "it is compacted", || async { is_compacted() }).await;
    // The segments still exist, and each ends with an empty batch.
    let emptied = shen.records().read(id, Offset(0), 1 << 20).await.unwrap().batches;
    let first = BatchHeader::parse(&emptied[0]).unwrap();
    assert_eq!((emptied.len(), first.records()), (1, 0));
    for offset in [0, 1, 30, 59] {
        let records = client.read("flights", offset).await.records.unwrap();
        let batches = split_stored_batches(records).unwrap();
        let found: Vec<_> = batches.iter().map(|(h, _)| (h.base_offset, h.records())).collect();
        assert_eq!(found, [(59, 1)], "from {offset}");
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timestamp_in_the_future_does_not_stop_retention() {
    for durability in ["fsync", "memory"] {
        let harness = Harness::start().await;
        let mut client = harness.connect().await;
        let log = with_configs(topic("flights", 1), &[("pyralog.durability", durability)]);
        assert_eq!(client.create_topic(log).await.error_code, 0);
        for time in [1_000, i64::MAX / 2, 1_001] {
            append(&mut client, keyed("k", Some("v"), time)).await;
        }
        harness.set("flights", &[("retention.ms", "200")]).await;
        let (shen, id) = (&harness.shen, harness.partition_id("flights"));
        let is_empty = || async { shen.records().watermarks(id).unwrap().log_start.0 == 3 };
        clean_up_until(&harness, "all records go", is_empty).await;
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn timestamps_outside_the_limits_of_a_log_are_refused() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    let limits = [
        ("message.timestamp.after.max.ms", "3600000"),
        ("message.timestamp.before.max.ms", "3600000"),
    ];
    harness.set("flights", &limits).await;
    let now = harness.shen.records().wall_time(harness.partition_id("flights")).unwrap().0;
    for (times, error) in
        [([now, now + 7_200_000], 32), ([now, now - 7_200_000], 32), ([-1, now + 60_000], 0)]
    {
        let mut batch = BatchBuilder::new();
        times.iter().for_each(|time| batch.push(*time, None, Some(b"v"), &[]));
        let appended = client.append("flights", batch.finish().unwrap()).await;
        assert_eq!(appended.error_code, error, "{times:?}");
    }
    assert_eq!(client.offset_at(-1).await, 2);
}
