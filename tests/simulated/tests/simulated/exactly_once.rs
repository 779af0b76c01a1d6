//! Exactly-once writes: batches of an idempotent producer are resent in many situations.

use pyralog_simulated::simulate;
use pyralog_tests::batch::{self, PlainRecord, with_session};
use pyralog_tests::http;
use pyralog_tests::kafka::{KafkaClient, ProduceResult, code};
use pyralog_tests::node::{NodePlan, READY_TIMEOUT, ServerProcess};
use pyralog_tests::wait;
use serde_json::json;
use std::time::Duration;
use tempfile::TempDir;

const LOG: &str = "once";
/// The records in most batches.
const RECORDS: i32 = 3;

struct Fixture {
    _folder: TempDir,
    plan: NodePlan,
    node: Option<ServerProcess>,
}

impl Fixture {
    fn start() -> Fixture {
        let folder = TempDir::new().unwrap();
        let plan = NodePlan::new(&folder.path().join("data"), folder.path());
        let mut fixture = Fixture { _folder: folder, plan, node: None };
        fixture.start_node();
        assert_eq!(fixture.connect().create(LOG, 1).unwrap(), code::NONE);
        fixture
    }

    fn start_node(&mut self) {
        let mut node = self.plan.spawn().unwrap();
        node.wait_ready(READY_TIMEOUT).unwrap();
        self.node = Some(node);
    }

    fn kill(&mut self) {
        self.node.take().unwrap().kill().unwrap();
    }

    fn connect(&self) -> KafkaClient {
        KafkaClient::connect(self.plan.kafka()).unwrap()
    }
}

/// The batch `n` of a producer. All its batches have three records.
fn nth_batch(session: i64, epoch: i16, n: i32) -> Vec<u8> {
    let record = |k: i32| PlainRecord::value(format!("{session}/{epoch}/{}", n * RECORDS + k));
    let records: Vec<PlainRecord> = (0..RECORDS).map(record).collect();
    with_session(batch::encode(&records), session, epoch, n * RECORDS)
}

fn at(base_offset: i32) -> ProduceResult {
    ProduceResult { code: code::NONE, base_offset: i64::from(base_offset) }
}

fn refused(code: i16) -> ProduceResult {
    ProduceResult { code, base_offset: -1 }
}

#[test]
fn resent_batches_are_stored_once() {
    simulate(|| {
        let mut fixture = Fixture::start();
        let mut client = fixture.connect();
        for n in 0..7 {
            let sent = client.produce(LOG, 0, nth_batch(40, 0, n)).unwrap();
            assert_eq!(sent, at(n * RECORDS));
        }
        let check_batches = |client: &mut KafkaClient| {
            // A node that has just started may refuse for a moment. Clients try again.
            let mut send = |batch: Vec<u8>| {
                let result = || {
                    let result = client.produce(LOG, 0, batch.clone()).unwrap();
                    (result.code != code::NOT_LEADER_OR_FOLLOWER).then_some(result)
                };
                wait::until(READY_TIMEOUT, result).expect("the partition is served")
            };
            assert_eq!(send(nth_batch(40, 0, 6)), at(18), "the last one");
            assert_eq!(send(nth_batch(40, 0, 2)), at(6), "the fifth to last");
            let old = send(nth_batch(40, 0, 0));
            assert_eq!(old, refused(code::DUPLICATE_SEQUENCE_NUMBER), "after six newer ones");
            assert_eq!(
                send(nth_batch(40, 0, 8)),
                refused(code::OUT_OF_ORDER_SEQUENCE_NUMBER),
                "a gap"
            );
        };
        check_batches(&mut client);
        for _ in 0..3 {
            fixture.kill();
            fixture.start_node();
            check_batches(&mut fixture.connect());
        }
        let mut client = fixture.connect();
        assert_eq!(client.produce(LOG, 0, nth_batch(40, 0, 7)).unwrap(), at(21));
        // A new epoch starts with sequence 0, and the old epoch can no longer write.
        let new_epoch = client.produce(LOG, 0, nth_batch(40, 1, 1)).unwrap();
        assert_eq!(new_epoch, refused(code::OUT_OF_ORDER_SEQUENCE_NUMBER));
        assert_eq!(client.produce(LOG, 0, nth_batch(40, 1, 0)).unwrap(), at(24));
        let old_epoch = client.produce(LOG, 0, nth_batch(40, 0, 8)).unwrap();
        assert_eq!(old_epoch, refused(code::INVALID_PRODUCER_EPOCH));
        assert_eq!(client.produce(LOG, 0, nth_batch(40, 1, 0)).unwrap(), at(24));
        let stored = client.read_all(LOG, 0).unwrap();
        assert_eq!(stored.len(), 9);
    });
}

#[test]
fn batches_in_flight_at_a_kill_are_stored_once() {
    simulate(|| {
        let mut fixture = Fixture::start();
        let (mut sent, mut acknowledged) = (0, 0);
        for round in 0..6 {
            let mut client = fixture.connect();
            // Resends the batches without an acknowledgement, and then new ones.
            let next = acknowledged..(sent + 40);
            sent = next.end;
            let limit = next.start + 10 + round * 3;
            let mut waiting = next.start;
            for n in next {
                if client.send_produce(LOG, 0, nth_batch(40, 0, n)).is_err() {
                    break;
                }
                if n - waiting == 4 {
                    assert_eq!(client.receive_produced().unwrap(), at(waiting * RECORDS));
                    waiting += 1;
                }
                if n == limit {
                    fixture.kill();
                    break;
                }
            }
            acknowledged = waiting;
            fixture.start_node();
        }
        let mut client = fixture.connect();
        for n in acknowledged..sent {
            assert_eq!(client.produce(LOG, 0, nth_batch(40, 0, n)).unwrap(), at(n * RECORDS));
        }
        let stored = client.read_all(LOG, 0).unwrap();
        let bases: Vec<i64> = stored.iter().map(|batch| batch.base_offset).collect();
        let expect: Vec<i64> = (0..sent).map(|n| i64::from(n * RECORDS)).collect();
        assert_eq!(bases, expect, "every batch once, in order");
        for (n, batch) in stored.iter().enumerate() {
            assert_eq!(batch.bytes[21..], nth_batch(40, 0, n as i32)[21..]);
        }
    });
}

#[test]
fn a_batch_on_two_connections_at_once_is_stored_once() {
    simulate(|| {
        let fixture = Fixture::start();
        let (mut one, mut other) = (fixture.connect(), fixture.connect());
        for n in 0..300 {
            one.send_produce(LOG, 0, nth_batch(40, 0, n)).unwrap();
            other.send_produce(LOG, 0, nth_batch(40, 0, n)).unwrap();
            for client in [&mut one, &mut other] {
                assert_eq!(client.receive_produced().unwrap(), at(n * RECORDS));
            }
        }
        assert_eq!(one.read_all(LOG, 0).unwrap().len(), 300);
    });
}

#[test]
fn sequences_wrap_around() {
    simulate(|| {
        let mut fixture = Fixture::start();
        let mut client = fixture.connect();
        let some = |count, sequence| {
            let records: Vec<PlainRecord> =
                (0..count).map(|n| PlainRecord::value(format!("{n}"))).collect();
            with_session(batch::encode(&records), 40, 0, sequence)
        };
        // Two records up to the largest sequence, and two after it.
        assert_eq!(client.produce(LOG, 0, some(4, i32::MAX - 1)).unwrap(), at(0));
        fixture.kill();
        fixture.start_node();
        let mut client = fixture.connect();
        assert_eq!(client.produce(LOG, 0, some(4, i32::MAX - 1)).unwrap(), at(0));
        let gap = client.produce(LOG, 0, some(1, 3)).unwrap();
        assert_eq!(gap, refused(code::OUT_OF_ORDER_SEQUENCE_NUMBER));
        assert_eq!(client.produce(LOG, 0, some(1, 2)).unwrap(), at(4));
        assert_eq!(client.produce(LOG, 0, some(1, 2)).unwrap(), at(4));
    });
}

#[test]
fn idle_producers_expire() {
    simulate(|| {
        let folder = TempDir::new().unwrap();
        let mut plan = NodePlan::new(&folder.path().join("data"), folder.path());
        plan.environment.push(("PYRALOG_PYRAMID_PRODUCER_ID_EXPIRATION".into(), "1s".into()));
        let mut fixture = Fixture { _folder: folder, plan, node: None };
        fixture.start_node();
        let mut client = fixture.connect();
        assert_eq!(client.create(LOG, 1).unwrap(), code::NONE);
        assert_eq!(client.produce(LOG, 0, nth_batch(40, 0, 0)).unwrap(), at(0));
        // A gap is refused while the partition knows the producer.
        let forgotten = pyralog_tests::wait::holds(Duration::from_secs(20), || {
            let later = client.produce(LOG, 0, nth_batch(40, 0, 5)).unwrap();
            later != refused(code::OUT_OF_ORDER_SEQUENCE_NUMBER)
        });
        assert!(forgotten, "the setting has no effect");
        assert_eq!(client.produce(LOG, 0, nth_batch(40, 0, 5)).unwrap(), at(RECORDS));
        assert_eq!(client.produce(LOG, 0, nth_batch(40, 0, 6)).unwrap(), at(2 * RECORDS));
    });
}

#[test]
fn a_producer_can_continue_in_a_log_that_does_not_know_it() {
    simulate(|| {
        let mut fixture = Fixture::start();
        let mut client = fixture.connect();
        for n in 0..3 {
            assert_eq!(client.produce(LOG, 0, nth_batch(40, 0, n)).unwrap(), at(n * RECORDS));
        }
        // A new log with the same name knows no producer.
        let http = fixture.plan.http();
        let deleted = http::request(http, "DELETE", &format!("/v1/logs/{LOG}"), None).unwrap();
        assert_eq!(deleted.status, 200, "{}", deleted.body);
        assert_eq!(client.create(LOG, 1).unwrap(), code::NONE);
        for n in 3..6 {
            let sent = [nth_batch(40, 0, n), nth_batch(40, 0, n)]
                .map(|b| client.produce(LOG, 0, b).unwrap());
            assert_eq!(sent, [at((n - 3) * RECORDS), at((n - 3) * RECORDS)], "once each");
        }
        // A log with `memory` durability knows no producer after a restart.
        let settings = json!({ "name": "light", "settings": { "pyralog.durability": "memory" } });
        let created = http::post(http, "/v1/logs", &settings).unwrap();
        assert_eq!(created.status, 201, "{}", created.body);
        assert_eq!(client.produce("light", 0, nth_batch(40, 0, 0)).unwrap(), at(0));
        fixture.kill();
        fixture.start_node();
        let mut client = fixture.connect();
        let first = client.produce("light", 0, nth_batch(40, 0, 1)).unwrap();
        assert_eq!(first.code, code::NONE);
        assert_eq!(client.produce("light", 0, nth_batch(40, 0, 1)).unwrap(), first);
        // The other log still knows the producer.
        assert_eq!(client.produce(LOG, 0, nth_batch(40, 0, 4)).unwrap(), at(RECORDS));
        assert_eq!(client.read_all(LOG, 0).unwrap().len(), 3);
    });
}
