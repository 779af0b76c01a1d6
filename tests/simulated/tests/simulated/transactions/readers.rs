//! Readers get a record when its transaction commits, and never before.

use super::outcome_log::OutcomeLog;
use super::wait_served;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use pyralog_simulated::*;
use pyralog_tests::binary::RunningCommand;
use pyralog_tests::{batch, kafka};
use std::thread::{self, JoinHandle};

/// The attribute of a batch with a marker.
const CONTROL: i16 = 0x20;

#[test]
fn sql_reads_behind_an_open_transaction_and_other_readers_stop_before_it() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let mut log = OutcomeLog::create(&cluster, "events", &[]);
        let [mut first, mut second] =
            ["first", "second"].map(|id| cluster.transactional_producer(id));
        log.interleave(&mut first, &mut second, 1);
        log.write(&mut second, &["shared"]);
        log.write(&mut first, &["shared", "open"]);
        log.write_and_commit(&mut second, &["shared", "delayed"]);
        log.write_plain(&["plain"]);
        log.check();
        cluster.kill("pyramid-1");
        cluster.start("pyramid-1");
        wait_served(&cluster);
        log.check();
        log.write_and_commit(&mut first, &["shared"]);
        log.check();
    });
}

/// A fetch with `read_committed` that waits 30 s for a record.
fn start_fetch(log: &Log, offset: i64) -> JoinHandle<PartitionData> {
    let wanted =
        FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(1 << 20);
    let topic =
        FetchTopic::default().with_topic(kafka::topic(&log.name)).with_partitions(vec![wanted]);
    let request = FetchRequest::default()
        .with_isolation_level(1)
        .with_min_bytes(1)
        .with_max_wait_ms(30_000)
        .with_topics(vec![topic]);
    let mut client = log.cluster.kafka_at(&log.leader());
    thread::spawn(move || {
        client.call(11, &request).unwrap().responses.remove(0).partitions.remove(0)
    })
}

/// The fetch must end within a second. Returns the offset after its batches, and the values that they have.
#[track_caller]
fn fetched_soon(fetch: JoinHandle<PartitionData>) -> (i64, String) {
    advance(SECOND);
    assert!(fetch.is_finished(), "the fetch still waits");
    let batches = batch::split(&fetch.join().unwrap().records.unwrap()).unwrap();
    let data = batches.iter().filter(|batch| batch.attributes & CONTROL == 0);
    let values =
        data.flat_map(|batch| batch.records().unwrap()).flat_map(|(_, record)| record.value);
    (batches.last().unwrap().end(), String::from_utf8(values.flatten().collect()).unwrap())
}

#[test]
fn the_end_of_a_transaction_wakes_waiting_readers() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let log = cluster.log("events").create(&[]);
        let [mut first, mut second] =
            ["first", "second"].map(|id| cluster.transactional_producer(id));
        cluster.produce("events", ["plain"]);
        first.send_values("events", 0, ["aborted"]).unwrap();
        second.send_values("events", 0, ["committed"]).unwrap();
        let command =
            RunningCommand::start(cluster.command(&["consume", "events", "--limit=2"]), b"");
        let fetch = start_fetch(&log, 1);
        assert_eq!(fetched_soon(start_fetch(&log, 0)), (1, "plain".into()));
        assert!(!fetch.is_finished());
        assert_eq!(command.stdout(), "plain\n");

        first.abort().unwrap();
        assert_eq!(fetched_soon(fetch), (2, String::new()));
        let fetch = start_fetch(&log, 2);
        advance(SECOND);
        assert!(!fetch.is_finished());
        assert_eq!(command.stdout(), "plain\n");

        second.commit().unwrap();
        assert_eq!(fetched_soon(fetch), (5, "committed".into()));
        assert_eq!(command.stdout(), "plain\ncommitted\n");
        assert_eq!(command.finish().code, 0);
    });
}
