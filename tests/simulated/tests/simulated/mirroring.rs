//! Mirrors of a second cluster, and of a scripted broker.

mod mirror;
mod scripted_broker;

mod batches;
mod following;
mod key_order;
mod keys;
mod moving;
mod refusals;
mod restores;
mod standby;
mod stops;

use pyralog_simulated::{Cluster, record};
use pyralog_tests::batch::{FetchedBatch, HEADER_BYTES};
use scripted_broker::{APPEND_TIME, ZSTD};
use std::ops::Range;

/// A promotion without its source leaves this many offsets unused.
const PROMOTION_GAP: i64 = 1 << 30;

/// A cluster that has these logs, each with the same numbered records.
fn source_with(logs: &[&str], numbers: Range<i64>) -> Cluster {
    let source = Cluster::plan().start();
    for log in logs {
        source.log(log).create(&[]);
        send(&source, log, numbers.clone());
    }
    source
}

/// A new idempotent producer appends a record of 1 kB for each number to the first partition.
#[track_caller]
fn send(cluster: &Cluster, log: &str, numbers: Range<i64>) {
    let records = numbers.map(|number| record(&format!("k{number}"), format!("{number:01000}")));
    cluster.producer().send(log, 0, &Vec::from_iter(records)).unwrap();
}

/// The offset, timestamp, key and value of each record that a Kafka consumer gets from a partition.
#[track_caller]
fn consume_lines(cluster: &Cluster, log: &str, partition: i32) -> Vec<String> {
    let start = cluster.offset_at(log, partition, -2).unwrap();
    let mut lines = Vec::new();
    for batch in cluster.try_consume_batches(log, partition, start).unwrap() {
        let append_time = (batch.attributes & APPEND_TIME != 0)
            .then(|| i64::from_be_bytes(batch.bytes[35..43].try_into().unwrap()));
        for (offset, record) in decompress(batch).records().unwrap() {
            let timestamp = append_time.unwrap_or(record.timestamp);
            let [key, value] = [record.key, record.value]
                .map(|bytes| String::from_utf8(bytes.unwrap_or_default()).unwrap());
            lines.extend((offset >= start).then(|| format!("{offset} {timestamp} {key} {value}")));
        }
    }
    lines
}

fn decompress(mut batch: FetchedBatch) -> FetchedBatch {
    if batch.attributes & ZSTD != 0 {
        let compressed = batch.bytes.split_off(HEADER_BYTES);
        batch.bytes.extend(zstd::decode_all(&compressed[..]).unwrap());
        batch.attributes &= !ZSTD;
    }
    batch
}

#[track_caller]
pub fn assert_has(text: impl AsRef<str>, words: &str) {
    assert!(text.as_ref().contains(words), "{words:?} is not in {:?}", text.as_ref());
}
