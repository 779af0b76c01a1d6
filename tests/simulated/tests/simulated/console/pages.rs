//! The route for pages of records, on a log with gaps and unordered timestamps.

use pyralog_simulated::{Cluster, JsonValue, Log, eventually, now_ms, record, simulate};
use pyralog_tests::batch::PlainRecord;
use serde_json::{Value, json};

/// The records of each transaction, and whether it commits.
const TRANSACTIONS: [(i64, bool); 8] = [
    (70, false),
    (400, true),
    (5_000, false),
    (1, true),
    (9, false),
    (2, true),
    (130, true),
    (900, false),
];
/// The records go to these partitions in turn. Partition 2 stays empty.
const PARTITIONS: [i32; 5] = [0, 1, 0, 3, 0];
const PAGES_MAX: usize = 12;

/// The names in the query and in the response, for reading in one direction.
struct Direction {
    bound: &'static str,
    first: &'static str,
    cursor: &'static str,
    rest: &'static str,
}

const FORWARD: Direction =
    Direction { bound: "from", first: "0", cursor: "end", rest: "offsets_after" };
const BACKWARD: Direction = Direction {
    bound: "newest=true&before",
    first: "1000000000",
    cursor: "start",
    rest: "offsets_before",
};

fn read_pages(log: &Log, direction: Direction) -> Vec<Value> {
    let (mut records, mut position) = (Vec::new(), direction.first.to_owned());
    for _ in 0..PAGES_MAX {
        let page = log.cluster.get(&format!("{}/page?{}={position}", log.path(), direction.bound));
        records.extend_from_slice(page["records"].items());
        if page[direction.rest] == 0 {
            return records;
        }
        assert_eq!(page["records"].items().len(), 50);
        position = page[direction.cursor].text().to_owned();
    }
    panic!("the pages do not end");
}

/// The partition and the offset of each record. The order within each partition stays.
fn places<'a>(records: impl Iterator<Item = &'a Value>) -> Vec<(i64, i64)> {
    let place = |record: &Value| (record["partition"].number(), record["offset"].number());
    let mut places = Vec::from_iter(records.map(place));
    places.sort_by_key(|(partition, _)| *partition);
    places
}

#[test]
fn pages_have_each_record_once() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let log = cluster.log("events").create_with(&[], json!({ "partitions": 4 }));
        let (mut producer, start_ms, mut sent) =
            (cluster.transactional_producer("writer"), now_ms(), 0);
        for (count, commits) in TRANSACTIONS {
            let value = "€".repeat(if commits { 500 } else { 0 });
            for partition in 0..4 {
                let numbers =
                    (sent..sent + count).filter(|at| PARTITIONS[*at as usize % 5] == partition);
                let records = Vec::from_iter(numbers.map(|at| PlainRecord {
                    timestamp: start_ms + at * 37 % 99,
                    ..record("", &value)
                }));
                if !records.is_empty() {
                    producer.send("events", partition, &records).unwrap();
                }
            }
            sent += count;
            assert!(cluster.get("/v1/logs/events/page")["offsets_pending"].number() >= count);
            if commits { producer.commit() } else { producer.abort() }.unwrap();
        }
        let expected = eventually("the commits", || log.read("from=start"), |all| all.len() == 533);
        let forward = read_pages(&log, FORWARD);
        assert_eq!(places(forward.iter()), places(expected.iter()));
        assert_eq!(places(read_pages(&log, BACKWARD).iter().rev()), places(expected.iter()));
        assert!(forward.iter().all(|record| record["value"] == "€".repeat(341)));
        for (query, cause) in [
            ("from=1.2.3.4.5", "one for each"),
            ("before=-1", "one offset"),
            ("partitions=0-4294967295", "at most 64"),
            ("partitions=4", "0 to 3"),
        ] {
            let response =
                cluster.request("GET", &format!("/v1/logs/events/page?{query}"), Value::Null);
            assert!(response.error().unwrap()["message"].text().contains(cause), "{response:?}");
        }
    });
}
