//! The number of copies of new and internal logs, and how many of them must be in sync.

use super::{EVENTUALLY, describe, minimum, refused, wait_for_nodes, wait_for_status};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{GroupId, OffsetCommitRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use pyralog_simulated::simulate;
use pyralog_tests::commands::run;
use pyralog_tests::kafka::{KafkaClient, code};
use pyralog_tests::node::NodePlan;
use pyralog_tests::programs::{ProgramClient, assert_refused, eventually, success};
use pyralog_tests::pyramids::PyramidProcesses;
use pyralog_tests::{http, wait};
use serde_json::json;
use std::net::SocketAddr;

const INTERNAL_LOGS: [&str; 3] = ["__groups", "__actors", "__programs"];
const PROGRAM: &str = r#"
(defactor total [n] :durable true (init [] 0) (receive :next -> (do (reply (+ n 1)) (recur (+ n 1)))))
(deftrigger count :on :in :state 0 [n record] (append :out {:value (str (+ n 1))}) (+ n 1))
"#;

/// Commits an offset of log `in`. Returns Kafka's code, or `None` without a coordinator.
fn commit(kafka: SocketAddr, offset: i64) -> Option<i16> {
    let coordinator = KafkaClient::connect(kafka).ok()?.coordinator("readers").ok()?.1?;
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(TopicName(StrBytes::from_static_str("in")))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(StrBytes::from_static_str("readers")))
        .with_topics(vec![topic]);
    let response = KafkaClient::connect(coordinator).ok()?.call(5, &request).ok()?;
    Some(response.topics[0].partitions[0].error_code)
}

#[test]
fn the_number_of_copies_does_not_depend_on_the_nodes_that_are_up() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        let http = cluster.http(0);
        cluster.kill(2).unwrap();
        run(http, &["log", "create", "explicit", "--replication-factor=3"]);
        assert_eq!(describe(http, "explicit")["replication_factor"], 3);
        assert_eq!(minimum(http, "explicit"), "2");
        cluster.kill(1).unwrap();
        let refusal = refused(http, &["log", "create", "default"]);
        assert!(refusal.contains("3 replicas need 2 Pyramids that are up"), "{refusal}");
        let found = KafkaClient::connect(cluster.kafka(0)).unwrap().coordinator("readers").unwrap();
        assert_eq!(found.0, code::COORDINATOR_NOT_AVAILABLE);
        assert_eq!(http::get(http, "/v1/logs/__groups").unwrap().status, 404);
    });
}

#[test]
fn internal_logs_get_three_copies_when_the_third_pyramid_joins() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let obelisk = NodePlan::obelisk(folder.path()).start().unwrap();
        let start =
            |name| NodePlan::pyramid(folder.path(), name, &[obelisk.plan.link_port]).start();
        let first = start("pyramid-1").unwrap();
        let (http, kafka) = (first.plan.http(), first.plan.kafka());
        run(http, &["log", "create", "in", "--replication-factor=1"]);
        assert!(wait::holds(EVENTUALLY, || commit(kafka, 0) == Some(code::NONE)));
        assert_eq!(minimum(http, "__groups"), "1");
        assert!(!run(http, &["status"]).contains("warning"));

        let _others = ["pyramid-2", "pyramid-3"].map(|name| start(name).unwrap());
        wait_for_nodes(http, "__groups", &[0, 1, 2]);
        assert_eq!(minimum(http, "__groups"), "2");
        wait_for_status(http, "logs with only one copy, although there are 3 Pyramids: in;");
        // An operator can still take the copies away, for example to remove Pyramids.
        run(http, &["log", "alter", "__groups", "--replication-factor=1"]);
        wait_for_nodes(http, "__groups", &[0]);
        wait_for_status(http, "3 Pyramids: __groups, in;");
    });
}

#[test]
fn groups_actors_and_programs_wait_while_their_logs_refuse_writes() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        let (http, kafka) = (cluster.http(0), cluster.kafka(0));
        let client = ProgramClient(http);
        ["in", "out"].into_iter().for_each(|log| client.create_log(log, 1));
        client.deploy("p", PROGRAM);
        // The key makes it safe to repeat a command.
        let next = |key: &str| {
            let (path, header) = ("/v1/actors/p.total/a?timeout_ms=3000", ("Idempotency-Key", key));
            http::post_with_header(http, path, &json!("next"), header)
        };
        assert_eq!(eventually(|| success(next("first")).ok()), Some(json!(1)));
        assert!(wait::holds(EVENTUALLY, || commit(kafka, 0) == Some(code::NONE)));
        for log in INTERNAL_LOGS {
            assert_eq!(minimum(http, log), "2");
            run(http, &["log", "alter", log, "--set=min.insync.replicas=3"]);
            refused(http, &["log", "alter", log, "--set=retention.ms=1000"]);
            wait_for_nodes(http, log, &[0, 1, 2]);
        }

        cluster.kill(2).unwrap();
        let status = wait_for_status(http, "33 partitions have too few copies in sync");
        assert!(status.contains("writes to 33 partitions are refused"), "{status}");
        let below = |at| {
            let page = http::get(cluster.http(at), "/metrics").unwrap();
            page.metric("pyralog_partitions_below_min_in_sync").unwrap()
        };
        assert!(wait::holds(EVENTUALLY, || below(0) + below(1) == 33));
        assert!(wait::holds(EVENTUALLY, || commit(kafka, 1) == Some(code::NOT_COORDINATOR)));
        let refusal = next("second").unwrap().json().unwrap();
        assert_eq!(refusal["error"]["remedy"], "retry", "{refusal}");
        // A shard that has got a new leader starts as soon as the copy is back, and not after a restart.
        let waiting = "kind = 'shard' AND state = 'waiting' AND restarts = 0";
        client.wait_for_rows(
            &format!("SELECT count(*) > 0 FROM sys.actors WHERE {waiting}"),
            &json!([[true]]),
        );
        assert_refused(client.try_deploy("q", "(defn one [] 1)"), "not-enough-replicas", "is 3");
        client.produce("in", [json!({ "value": "a" }), json!({ "value": "b" })]).unwrap();

        cluster.restart(2).unwrap();
        assert_eq!(eventually(|| success(next("second")).ok()), Some(json!(2)));
        assert!(wait::holds(EVENTUALLY, || commit(kafka, 1) == Some(code::NONE)));
        client
            .wait_for_rows("SELECT text(_value) FROM out ORDER BY _offset", &json!([["1"], ["2"]]));
        run(http, &["log", "alter", "__actors", "--unset=min.insync.replicas"]);
        assert_eq!(minimum(http, "__actors"), "2");
    });
}
