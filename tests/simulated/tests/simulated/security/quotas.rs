//! A quota limits the bytes of a user, and no connection takes the share of the others.

use super::wire::{accepted, fetch, produce, text};
use super::{NODE, ShortRequests, assert_contains};
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{AlterClientQuotasRequest, FetchRequest, FetchResponse};
use pyralog_simulated::*;
use pyralog_tests::http;
use pyralog_tests::kafka::KafkaClient;
use serde_json::{Value, json};
use std::ops::Range;
use std::thread;
use std::time::Duration;

const RECORDS: &str = "/v1/logs/orders/records";
const ALL_RECORDS: &str = "/v1/logs/orders/records?until_end=true";
/// Bytes per second.
const RATE: usize = 100_000;

/// Returns the administrator, and the user `slow` of the log `orders`.
fn start() -> (Cluster, Cluster) {
    let cluster = Cluster::plan().secure().start();
    cluster.log("orders").create_with(&[], json!({ "partitions": 2 }));
    let slow = cluster.add_user("slow", "--produce --consume --log orders");
    (cluster, slow)
}

/// Returns the pause that the response announces, in milliseconds.
#[track_caller]
fn append(client: &mut KafkaClient, bytes: usize) -> i32 {
    accepted(client, 8, &produce("orders", &"x".repeat(bytes))).throttle_time_ms
}

fn fetched_bytes(response: &FetchResponse, partition: i32) -> usize {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let found = partitions.filter(|data| data.partition_index == partition);
    found.flat_map(|data| &data.records).map(|records| records.len()).sum()
}

#[track_caller]
fn assert_seconds_since(start: Duration, expected: Range<f64>) {
    let seconds = (elapsed() - start).as_secs_f64();
    assert!(expected.contains(&seconds), "{seconds} s");
}

#[test]
fn kafka_and_http_share_the_rate_of_a_quota() {
    simulate(|| {
        let (cluster, slow) = start();
        cluster.shell(&format!("quota set --default --produce={RATE} --consume={RATE}"));
        // Each transfer has the bytes of four seconds, of which one is free.
        let (mut client, start) = (slow.kafka_at(NODE), elapsed());
        let pauses = [RATE; 4].map(|bytes| append(&mut client, bytes));
        assert!(pauses[3] > 0, "{pauses:?}");
        slow.post(RECORDS, json!({ "value": "y" }));
        assert_seconds_since(start, 3.0..3.2);
        let start = elapsed();
        assert!(slow.text_at(NODE, "GET", ALL_RECORDS, Value::Null).1.len() > 4 * RATE);
        assert_seconds_since(start, 3.0..3.2);
        cluster.shell("quota set slow --produce=1GB");
        assert_eq!(append(&mut client, 5 * RATE), 0);
    });
}

/// TLS keeps the bytes that a full socket has not taken.
#[test]
fn a_slow_reader_gets_the_end_of_a_large_response() {
    simulate(|| {
        let (cluster, slow) = start();
        cluster.shell("quota set --default --consume=1000");
        cluster.shell("quota set --default --consume=0");
        cluster.produce("orders", vec!["z".repeat(100_000); 15].into_iter().chain(["last".into()]));
        let mut client = slow.kafka_at(NODE);
        client.send(11, &fetch("orders", 0, 0)).unwrap();
        let mut stream = slow.send_http(NODE, "GET", ALL_RECORDS, "", None).unwrap();
        advance(SECOND);
        let start = elapsed();
        assert!(fetched_bytes(&client.receive::<FetchRequest>(11).unwrap(), 0) > 1_000_000);
        assert_contains(http::receive(&mut stream).unwrap().body.lines().last().unwrap(), "last");
        assert_seconds_since(start, 0.0..1.0);
    });
}

#[test]
fn the_consumers_of_a_user_take_turns() {
    simulate(|| {
        let (cluster, slow) = start();
        let mut first = slow.kafka_at(NODE);
        (0..40).for_each(|_| _ = append(&mut first, 5_000));
        cluster.producer().send_values("orders", 1, ["y".repeat(20_000)]).unwrap();
        cluster.shell(&format!("quota set slow --consume={RATE}"));
        let consume = |mut client: KafkaClient| {
            let (mut sizes, deadline) = (Vec::new(), elapsed() + 20 * SECOND);
            while sizes.len() < 6 {
                assert!(elapsed() < deadline, "a connection has only got {sizes:?}");
                let response = accepted(&mut client, 11, &fetch("orders", 0, 0));
                sizes.extend((!response.responses.is_empty()).then(|| fetched_bytes(&response, 0)));
            }
            assert!(sizes.iter().all(|bytes| (1..=RATE / 4).contains(bytes)), "{sizes:?}");
            // A connection waits for a response only at its next request.
            sizes[..5].iter().sum::<usize>()
        };
        let (clients, start) = ([(); 8].map(|()| slow.kafka_at(NODE)), elapsed());
        let consumers = clients.map(|client| thread::spawn(move || consume(client)));
        let total: usize = consumers.into_iter().map(|consumer| consumer.join().unwrap()).sum();
        let allowed = RATE as f64 * (elapsed() - start + SECOND).as_secs_f64();
        assert!(total as f64 <= allowed, "{total} bytes instead of {allowed}");

        let mut both = fetch("orders", 0, 0);
        let second = both.topics[0].partitions[0].clone().with_partition(1);
        both.topics[0].partitions.push(second);
        wait_until("the second partition", || {
            fetched_bytes(&accepted(&mut first, 11, &both), 1) > 20_000
        });
    });
}

#[test]
fn a_node_closes_further_producers_of_a_user_far_above_its_quota() {
    simulate(|| {
        let (cluster, slow) = start();
        let [mut first, others @ ..] = [(); 8].map(|()| slow.kafka_at(NODE));
        cluster.shell("quota set slow --produce=1000");
        append(&mut first, 200_000);
        let (large, start) = (produce("orders", &"x".repeat(200_000)), elapsed());
        for mut client in others {
            let error = client.call(8, &large).unwrap_err().downcast::<std::io::Error>().unwrap();
            assert_ne!(error.kind(), std::io::ErrorKind::WouldBlock, "{:?}", elapsed() - start);
        }
        assert_eq!(cluster.rows("SELECT count(*) FROM orders"), ["1"]);
        assert_contains(cluster.log_of(NODE), "pause for its quota exceeds");
    });
}

/// Strimzi names all four quotas of Kafka in each change.
#[test]
fn a_change_may_remove_quotas_that_only_kafka_has() {
    simulate(|| {
        let (cluster, _) = start();
        cluster.shell("quota set slow --produce=1000 --consume=1000");
        let operator = cluster.add_user("operator", "--operation all --cluster");
        let unused = ["consumer_byte_rate", "request_percentage", "controller_mutation_rate"];
        let removals = unused.map(|key| message!(OpData { key: text(key), remove: true }));
        let rate = message!(OpData { key: text("producer_byte_rate"), value: 7_654_321.0 });
        let user =
            message!(EntityData { entity_type: text("user"), entity_name: Some(text("slow")) });
        let entry =
            message!(EntryData { entity: vec![user], ops: [&[rate], &removals[..]].concat() });
        let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
        accepted(&mut operator.kafka_at(NODE), 0, &request);
        assert_contains(cluster.get("/v1/quotas"), "7654321");
    });
}

#[test]
fn an_append_that_waits_leaves_producers_their_share() {
    simulate(|| {
        let (cluster, slow) = start();
        cluster.shell("quota set slow --produce=1000");
        let line = json!({ "value": "x".repeat(500_000) }).to_string();
        let waiting = slow.send_http(NODE, "POST", RECORDS, "", Some(line)).unwrap();
        advance(SECOND);
        let mut first = slow.kafka_at(NODE);
        (0..2).for_each(|_| _ = accepted(&mut first, 8, &produce("orders", "y")));
        drop(waiting);
        advance(SECOND);
        slow.post(RECORDS, json!({ "value": "z" }));
        assert_eq!(cluster.rows("SELECT text(_value) FROM orders ORDER BY 1"), ["y", "y", "z"]);

        // An error would let a later request overtake. A client hears of at most 10 s of its pause.
        let (mut second, mut third, start) = (slow.kafka_at(NODE), slow.kafka_at(NODE), elapsed());
        for client in [&mut first, &mut second, &mut third] {
            assert_eq!(append(client, 15_000), 10_000);
        }
        append(&mut first, 15_000);
        assert!(elapsed() - start >= 14 * SECOND, "it has not paused for its whole debt");
    });
}
