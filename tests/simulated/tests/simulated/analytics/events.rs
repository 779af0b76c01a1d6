//! The log `events`, whose generated records have columns of most types.

use super::create;
use pyralog_simulated::{Cluster, Log, MILLISECOND, Settings, advance, now_ms};
use pyralog_tests::batch;
use pyralog_tests::rng::SeededRng;
use serde_json::{Value, json};

const SCHEMA: &str = "rising BIGINT, small SMALLINT, ratio DOUBLE, price DECIMAL(12, 2), city TEXT, \
    paid BOOLEAN, due DATE, seen TIMESTAMP, detail TEXT";
const KEYS: i64 = 150;
const MONTHS: [&str; 2] = ["1969-12", "1970-01"];
const TAGS: [&str; 2] = ["a", "b"];

/// Creates the log without records.
#[track_caller]
pub fn create_events(cluster: &Cluster, partitions: i32, settings: Settings<'_>) -> Log {
    create(cluster, "events", partitions, SCHEMA, settings)
}

/// Appends this many records to each partition.
#[track_caller]
pub fn append_events(log: &Log, count: i64) {
    let (partitions, mut random) = (log.partitions().len() as i64, SeededRng::new(1));
    let (mut producer, last_ms) = (log.cluster.producer(), now_ms());
    for partition in 0..partitions {
        // Each key is in all partitions, and `latest` needs their order.
        advance(20 * MILLISECOND);
        let mut records = Vec::new();
        for offset in 0..count {
            // Timestamps are out of order, and never equal in two partitions.
            let age_ms = offset * (partition + 3) % 97 * partitions + partition;
            let mut record = vec![0];
            put_varint(&mut record, -age_ms);
            put_varint(&mut record, offset);
            put_text(&mut record, &(offset % KEYS).to_string());
            put_text(&mut record, &event(&mut random, offset).to_string());
            put_varint(&mut record, 1);
            put_text(&mut record, "source");
            put_text(&mut record, "test");
            put_varint(&mut records, record.len() as i64);
            records.extend(record);
        }
        let batch = batch::assemble(0, count as i32, (last_ms, last_ms - partition), &records);
        producer.send_batch(&log.name, partition as i32, batch, count as i32).unwrap();
    }
}

/// Sums of the ratios are exact in any order. One field in twenty is null.
fn event(random: &mut SeededRng, offset: i64) -> Value {
    let long = "z".repeat(80);
    let cities = ["Oslo", "oslo", "", "Zürich", "東京", &long, &format!("{long}a")];
    let mut below = |end: usize| random.below(end) as i64;
    let mut fields = json!({
        "rising": offset + below(50),
        "small": below(25) - 5,
        "ratio": (below(8_000) - 4_000) as f64 / 8.0,
        "price": format!("{}.{:02}", below(1_000) - 9, below(100)),
        "city": cities[below(cities.len()) as usize],
        "paid": below(10) < 3,
        "due": format!("{}-{:02}", MONTHS[below(2) as usize], below(30) + 1),
        "seen": format!("2024-01-{:02} {:02}:00:00.{:06}", 1 + offset / 24, offset % 24, below(999)),
        "detail": json!({ "tags": TAGS[..below(3) as usize] }).to_string(),
    });
    for value in fields.as_object_mut().unwrap().values_mut().filter(|_| below(20) == 0) {
        *value = Value::Null;
    }
    fields
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    put_varint(out, text.len() as i64);
    out.extend(text.bytes());
}

fn put_varint(out: &mut Vec<u8>, number: i64) {
    let mut rest = ((number << 1) ^ (number >> 63)) as u64;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}
