//! Offsets by timestamp, at the start, at the end, and out of range.

mod losses;
mod partial_figures;

use pyralog_simulated::{Cluster, SECOND, advance, simulate};
use pyralog_tests::batch::{PlainRecord, encode};
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::node::NodePlan;

const START: i64 = -2;
const END: i64 = -1;

/// The only copy of `orders` is on `pyramid-2`. The internal logs that `prepare` creates are on `pyramid-1`.
fn cluster_with_remote_orders(prepare: impl FnOnce(&Cluster)) -> Cluster {
    let cluster = Cluster::plan().set("replication_factor", 1).start();
    cluster.log("home").create(&[]);
    prepare(&cluster);
    cluster.add_pyramid();
    // Just after its start, the new node may count as down.
    advance(SECOND);
    assert_eq!(cluster.log("orders").create(&[]).leader(), "pyramid-2");
    cluster
}

#[test]
fn offsets_are_found_by_timestamp_before_and_after_a_restart() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let plan = NodePlan::new(&folder.path().join("data"), folder.path());
        let node = plan.start().unwrap();
        let mut client = KafkaClient::connect(plan.kafka()).unwrap();
        assert_eq!(client.create("times", 2).unwrap(), code::NONE);
        // Ten batches with ten records each. The timestamps are a second apart.
        for batch in 0..10 {
            let record = |n: i64| PlainRecord {
                timestamp: (batch * 10 + n) * 1000,
                ..PlainRecord::value("v")
            };
            let records: Vec<PlainRecord> = (0..10).map(record).collect();
            assert_eq!(client.produce("times", 0, encode(&records)).unwrap().code, code::NONE);
        }
        let check = |client: &mut KafkaClient| {
            assert_eq!(client.offset_at("times", 0, START).unwrap(), (code::NONE, 0));
            assert_eq!(client.offset_at("times", 0, END).unwrap(), (code::NONE, 100));
            for (time, offset) in
                [(0, 0), (1, 1), (41_000, 41), (41_001, 42), (99_000, 99), (99_001, -1)]
            {
                assert_eq!(
                    client.offset_at("times", 0, time).unwrap(),
                    (code::NONE, offset),
                    "at {time}"
                );
            }
            assert_eq!(client.offset_at("times", 1, START).unwrap(), (code::NONE, 0));
            assert_eq!(client.offset_at("times", 1, END).unwrap(), (code::NONE, 0));
            assert_eq!(
                client.offset_at("times", 2, END).unwrap().0,
                code::UNKNOWN_TOPIC_OR_PARTITION
            );
            assert_eq!(client.fetch("times", 0, 101).unwrap().code, code::OFFSET_OUT_OF_RANGE);
            // A fetch returns the whole batch. The client skips the first records.
            let middle = client.fetch("times", 0, 45).unwrap();
            assert_eq!((middle.batches[0].base_offset, middle.high), (40, 100));
        };
        check(&mut client);
        node.kill().unwrap();
        let node = plan.start().unwrap();
        check(&mut KafkaClient::connect(plan.kafka()).unwrap());
        node.stop().unwrap();
    });
}
