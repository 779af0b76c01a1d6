//! Changes of rules and passwords apply to connections that are open already.

use super::ShortRequests;
use super::wire::{LOG_DENIED, error_codes, fetch};
use pyralog_simulated::*;
use pyralog_tests::kafka::KafkaClient;
use std::thread;

/// A request gets this code if its login ends while it waits.
const REQUEST_TIMED_OUT: ErrorNumber = 7;

fn fetch_until_refused(mut client: KafkaClient, wait_ms: i32) {
    while let Ok(response) = client.call(11, &fetch("orders", 1, wait_ms)) {
        match error_codes(&response)[..] {
            [] => {}
            [LOG_DENIED | REQUEST_TIMED_OUT] => return,
            _ => panic!("{response:?}"),
        }
    }
}

#[test]
fn readers_end_within_a_second_after_their_right_or_login() {
    simulate(|| {
        let cluster = Cluster::plan().secure().pyramids(3).start();
        let leader = cluster.log("orders").create(&[]).leader();
        cluster.produce("orders", ["first"]);
        for (name, change, code, status) in [
            ("revoked", "revoke revoked --consume --log orders", "forbidden", 403),
            ("denied", "grant denied --deny --consume --log ord*", "forbidden", 403),
            ("renewed", "user password renewed", "unauthenticated", 401),
            ("deleted", "user delete deleted", "unauthenticated", 401),
        ] {
            let user = cluster.add_user(name, "--consume --log orders");
            let with_token = cluster.as_token(&user.token());
            let mut readers = Vec::new();
            for node in cluster.pyramids() {
                let stream =
                    with_token.open_stream(&node, "GET", "/v1/logs/orders/records", "first");
                readers.push(thread::spawn(move || assert_eq!(stream.error()["code"], code)));
            }
            for wait_ms in [50, 60_000] {
                let client = user.kafka_at(&leader);
                readers.push(thread::spawn(move || fetch_until_refused(client, wait_ms)));
            }
            advance(300 * MILLISECOND);
            assert!(!readers.iter().any(|reader| reader.is_finished()), "{name}");
            cluster.shell(change);
            advance(SECOND);
            assert!(readers.iter().all(|reader| reader.is_finished()), "{name}");
            assert_eq!(with_token.status_of("/v1/logs/orders/records?until_end=true"), status);
        }
    });
}
