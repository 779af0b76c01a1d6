//! Stored batches equal the batches that were sent, except for base offset and leader epoch.

use flate2::write::GzEncoder;
use lz4_flex::frame::FrameEncoder;
use pyralog_simulated::simulate;
use pyralog_tests::batch::{PlainRecord, assemble, encode};
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::node::NodePlan;
use pyralog_tests::rng::SeededRng;
use std::io::Write;

const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];
const FIRST_TIME: i64 = 1_357_000_000_000;
/// The size of the batch header.
const HEADER_BYTES: usize = 61;

/// A compressed batch with random values.
fn batch(codec: usize, rng: &mut SeededRng) -> Vec<u8> {
    let count = 1 + rng.below(50) as i64;
    let records: Vec<PlainRecord> = (0..count)
        .map(|n| PlainRecord {
            timestamp: FIRST_TIME + n,
            key: Some(b"N14228".to_vec()),
            value: Some((0..100).map(|_| rng.next_u64() as u8).collect()),
        })
        .collect();
    let plain = encode(&records);
    let payload = &plain[HEADER_BYTES..];
    let compressed = match codec {
        0 => return plain,
        1 => {
            let mut gzip = GzEncoder::new(Vec::new(), flate2::Compression::fast());
            gzip.write_all(payload).unwrap();
            gzip.finish().unwrap()
        }
        2 => snap::raw::Encoder::new().compress_vec(payload).unwrap(),
        3 => {
            let mut lz4 = FrameEncoder::new(Vec::new());
            lz4.write_all(payload).unwrap();
            lz4.finish().unwrap()
        }
        _ => zstd::encode_all(payload, 1).unwrap(),
    };
    assemble(codec as i16, count as i32, (FIRST_TIME, FIRST_TIME + count - 1), &compressed)
}

#[test]
fn stored_batches_equal_sent_ones() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let plan = NodePlan::new(&folder.path().join("data"), folder.path());
        let mut node = plan.start().unwrap();
        let mut client = KafkaClient::connect(plan.kafka()).unwrap();
        let mut rng = SeededRng::new(1);
        let mut sent = Vec::new();
        for (codec, name) in CODECS.iter().enumerate() {
            assert_eq!(client.create(name, 1).unwrap(), code::NONE);
            let batches: Vec<Vec<u8>> = (0..7).map(|_| batch(codec, &mut rng)).collect();
            let mut next = 0;
            for batch in &batches {
                let produced = client.produce(name, 0, batch.clone()).unwrap();
                assert_eq!((produced.code, produced.base_offset), (code::NONE, next), "{name}");
                next += i64::from(i32::from_be_bytes(batch[57..61].try_into().unwrap()));
            }
            sent.push((*name, batches));
        }
        // Before the kill, batches are read from memory, and afterwards from disk.
        for round in ["before", "after"] {
            for (name, batches) in &sent {
                let read = client.read_all(name, 0).unwrap();
                assert_eq!(read.len(), batches.len(), "{name} {round}");
                let mut next = 0;
                for (read, sent) in read.iter().zip(batches) {
                    assert_eq!(read.base_offset, next, "{name} {round}");
                    assert_eq!(
                        read.without_broker_fields(),
                        [&sent[8..12], &sent[16..]].concat(),
                        "{name} {round}"
                    );
                    assert!(read.leader_epoch >= 0, "{name} {round}");
                    next += i64::from(read.record_count);
                }
            }
            if round == "before" {
                node.kill().unwrap();
                node = plan.start().unwrap();
                client = KafkaClient::connect(plan.kafka()).unwrap();
            }
        }
        node.stop().unwrap();
    });
}
