//! The start of a log with three copies never goes back, also if the leader is killed right after it
//! has removed records.

use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::{DeleteRecordsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use pyralog_simulated::simulate;
use pyralog_tests::kafka::code;
use pyralog_tests::pyramids::PyramidProcesses;
use pyralog_tests::replicated_log::{LOG, ReplicatedLogClient};
use pyralog_tests::wait;
use std::time::Duration;

const EVENTUALLY: Duration = Duration::from_secs(60);
const RECORDS: usize = 20;

/// Deletes the records before an offset. Returns Kafka's error code and the new start.
fn delete_before(client: &mut ReplicatedLogClient, before: i64) -> (i16, i64) {
    let partition = DeleteRecordsPartition::default().with_partition_index(0).with_offset(before);
    let topic = DeleteRecordsTopic::default()
        .with_name(TopicName(StrBytes::from_static_str(LOG)))
        .with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let response = client.connection().unwrap().call(1, &request).unwrap();
    let deleted = &response.topics[0].partitions[0];
    (deleted.error_code, deleted.low_watermark)
}

#[test]
fn deleted_records_stay_deleted_after_a_failover() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        let mut client = ReplicatedLogClient::create(&cluster, &[]).unwrap();
        let rounds = if pyralog_tests::is_full_run() { 30 } else { 4 };
        for round in 0..rounds {
            for _ in 0..RECORDS {
                client.append(b"x", EVENTUALLY).unwrap();
            }
            let last = client.append(b"last", EVENTUALLY).unwrap();
            assert_eq!(
                delete_before(&mut client, last - 3),
                (code::NONE, last - 3),
                "round {round}"
            );
            let leader = client.node();
            cluster.kill(leader).unwrap();
            let start = client.start(EVENTUALLY).unwrap();
            assert_ne!(client.node(), leader);
            assert_eq!(start, last - 3, "round {round}\n{}", cluster.tails());
            cluster.restart(leader).unwrap();
        }
        cluster.stop().unwrap();
    });
}

#[test]
fn expired_records_stay_expired_after_a_failover() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        // The records have timestamps of the past.
        let settings = [("retention.ms", "1000")];
        let mut client = ReplicatedLogClient::create(&cluster, &settings).unwrap();
        for round in 0..3 {
            let last = client.append(b"x", EVENTUALLY).unwrap();
            let is_expired = wait::holds(EVENTUALLY, || client.start(EVENTUALLY).unwrap() > last);
            assert!(is_expired, "round {round}\n{}", cluster.tails());
            let leader = client.node();
            cluster.kill(leader).unwrap();
            let start = client.start(EVENTUALLY).unwrap();
            assert_eq!(start, last + 1, "round {round}\n{}", cluster.tails());
            cluster.restart(leader).unwrap();
        }
        cluster.stop().unwrap();
    });
}
