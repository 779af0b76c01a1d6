//! What triggers skip, copy and report.

use super::DevNode;
use pyralog_simulated::simulate;
use pyralog_tests::http;
use pyralog_tests::programs::{ProgramClient, eventually, success};
use pyralog_tests::pyramids::PyramidProcesses;
use serde_json::{Value, json};

const STATES: &str = "SELECT name, state, next_offset FROM sys.triggers ORDER BY name";

fn produce(client: ProgramClient, log: &str, values: &[&str]) {
    client.produce(log, values.iter().map(|value| json!({ "value": value }))).unwrap();
}

fn alter(client: ProgramClient, log: &str, settings: Value) {
    let body = json!({ "settings": settings }).to_string();
    success(http::request(client.0, "PATCH", &format!("/v1/logs/{log}"), Some(body))).unwrap();
}

#[track_caller]
fn wait_for_line(client: ProgramClient, words: &str) {
    let is_there = eventually(|| client.logs("t").contains(words).then_some(()));
    assert!(is_there.is_some(), "no {words:?} in {}", client.logs("t"));
}

#[test]
fn a_fault_that_the_record_did_not_cause_stops_a_trigger_that_skips() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        client.create_log("in", 1);
        produce(client, "in", &["1", "2", "3"]);
        let deployed = client.deploy(
        "t",
        r#"(defactor writer [n] :durable true (receive r -> (do (append-value :out r) (reply :ok))))
           (deftrigger actor-is-missing :on :in :on-fault :skip [r] (call :nobody r))
           (deftrigger callee-lacks-log :on :in :on-fault :skip [r] (call (actor :writer "a") 1))
           (deftrigger log-is-missing :on :in :on-fault :skip [r] (append-record :out r))
           (deftrigger result-is-large :on :in :on-fault :skip [r] (query "SELECT * FROM range(20000)"))
           (deftrigger state-is-full :on :in :state [] :on-fault :skip [all r]
             (conj all (str/repeat (:value r) 200000)))"#,
    );
        assert!(deployed["warnings"].to_string().contains("there is no log 'out'"), "{deployed}");
        let states = |with_log: (&str, u64)| {
            json!([
                ["actor-is-missing", "stopped", 0],
                ["callee-lacks-log", with_log.0, with_log.1],
                ["log-is-missing", with_log.0, with_log.1],
                ["result-is-large", "stopped", 0],
                ["state-is-full", "stopped", 2],
            ])
        };
        client.wait_for_rows(STATES, &states(("stopped", 0)));
        client.create_log("out", 1);
        client.wait_for_rows(STATES, &states(("running", 3)));
        client.wait_for_rows("SELECT count(*) FROM out", &json!([[6]]));
        assert!(client.try_sql("SELECT * FROM \"in.dead\"").is_err(), "no record was skipped");
        node.stop();
    });
}

#[test]
fn a_definition_that_other_nodes_lack_stops_a_trigger_that_skips() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let cluster = PyramidProcesses::start(folder.path()).unwrap();
        let client = ProgramClient(cluster.http(0));
        client.create_log("in", 24);
        client.deploy(
            "t",
            "(def closure (let [start (now)] (fn [] start)))
         (deftrigger uses-it :on :in :on-fault :skip [r] (closure))",
        );
        let records = (0..200).map(|key| json!({ "key": key.to_string(), "value": "x" }));
        client.produce("in", records).unwrap();
        let stopped = "SELECT count(*) > 0 FROM sys.triggers WHERE state = 'stopped'";
        client.wait_for_rows(stopped, &json!([[true]]));
        assert!(client.try_sql("SELECT * FROM \"in.dead\"").is_err(), "no record was skipped");
    });
}

#[test]
fn a_faulty_record_of_any_size_goes_to_the_dead_letter_log() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        ["in", "out"].iter().for_each(|log| client.create_log(log, 1));
        alter(client, "in", json!({ "max.message.bytes": "4000000" }));
        alter(client, "out", json!({ "max.message.bytes": "2000" }));
        let too_large_for_out = "4".repeat(3_000);
        produce(client, "in", &["1", &"x".repeat(2_000_000), "2", &too_large_for_out, "0", "3"]);
        client.deploy(
            "t",
            r#"(defactor divider [n] :durable true (receive n -> (reply (/ 1 n))))
           (deftrigger t :on :in :on-fault :skip [r]
             (call (actor :divider "a") (! (parse-int (:value r))))
             (append-record :out r))"#,
        );
        client.wait_for_rows("SELECT text(_value) FROM out", &json!([["1"], ["2"], ["3"]]));
        let dead = "SELECT length(_value) FROM \"in.dead\" ORDER BY _offset";
        client.wait_for_rows(dead, &json!([[2_000_000], [3_000], [1]]));
        node.stop();
    });
}

#[test]
fn a_copied_record_arrives_whole() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        let logs = ["in", "new", "old", "by_process", "recent"];
        logs.iter().for_each(|log| client.create_log(log, 1));
        let headers = json!([
            { "key": "h", "value": "1" }, { "key": "null", "value": null }, { "key": "h", "value": "2" },
        ]);
        let record = json!({ "key": "k", "value": "v", "timestamp": 1_700_000_000_000_i64, "headers": headers });
        client.produce("in", [record.clone()]).unwrap();
        alter(client, "recent", json!({ "message.timestamp.before.max.ms": "60000" }));
        let refused = client.produce("recent", [record]).unwrap_err().to_string();
        assert!(refused.contains("timestamp-invalid"), "{refused}");
        let deployed = client.deploy(
            "t",
            "(deftrigger copy :on :in [r] (append-record :new r)\n\
           (append :old {:key (:key r) :value (:value r) :timestamp (:timestamp r) :offset 0 :partition 0\n\
                         :headers (:headers r) :header-list (:header-list r)}))\n\
         (deftrigger late :on :in :on-fault :skip [r] (append-record :recent r))\n\
         (append-record :by_process (first (read :in)))",
        );
        assert!(deployed["warnings"].as_array().is_none_or(Vec::is_empty), "{deployed}");
        let whole = |log: &str| format!("SELECT _key, _value, _timestamp, _headers FROM \"{log}\"");
        for log in &logs[1..4] {
            client.wait_for_rows(&whole(log), &client.sql(&whole("in")));
        }
        wait_for_line(client, "message.timestamp.before.max.ms");
        client
            .wait_for_rows("SELECT _timestamp FROM \"in.dead\"", &json!([["2023-11-14T22:13:20"]]));
        node.stop();
    });
}

#[test]
fn records_that_retention_has_removed_are_reported_also_if_none_is_left() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        client.create_log("in", 1);
        let program =
            "(deftrigger t :on :in [r] (when (= (:value r) \"again\") (append-value :in \"end\")))";
        client.deploy("t", program);
        client.wait_for_rows(STATES, &json!([["t", "running", 0]]));
        client.change("t", "stop");
        produce(client, "in", &["a", "b", "c"]);
        alter(client, "in", json!({ "retention.ms": "1" }));
        client.wait_for_rows("SELECT count(*) FROM \"in\"", &json!([[0]]));
        alter(client, "in", json!({ "retention.ms": "-1" }));
        client.deploy("t", program);
        wait_for_line(
            client,
            "offsets 0 to 2 of partition 0 were deleted before the trigger read them",
        );
        assert_eq!(client.status("t")["faults"], 1);

        pyralog_tests::commands::run(client.0, &["trigger", "reset", "t/t", "--to", "start"]);
        produce(client, "in", &["again"]);
        wait_for_line(client, "it appends to its own input 'in'");
        node.stop();
    });
}

#[test]
fn after_node_recover_a_trigger_reads_the_new_records_below_its_position() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        let client = ProgramClient(cluster.http(0));
        ["in", "out"].iter().for_each(|log| client.create_log(log, 1));
        let program = "(deftrigger t :on :in [r] (append-value :out (:value r)))";
        client.deploy("t", program);
        let copied = |values: &[&str]| {
            let rows: Vec<_> = values.iter().map(|value| [value]).collect();
            client.wait_for_rows("SELECT text(_value) FROM out ORDER BY _offset", &json!(rows));
        };
        // Only `in` loses its majority: its other copies are on two further nodes.
        let others = [cluster.add().unwrap(), cluster.add().unwrap()];
        assert_eq!(
            crate::administration::reassign(&cluster, "in", Some(&[0, others[0], others[1]])),
            0
        );
        crate::administration::wait_for_nodes(client.0, "in", &[0, others[0], others[1]]);
        produce(client, "in", &["kept"]);
        copied(&["kept"]);
        cluster.kill(others[0]).unwrap();
        produce(client, "in", &["lost", "lost"]);
        copied(&["kept", "lost", "lost"]);

        client.change("t", "stop");
        [0, others[1]].into_iter().for_each(|at| cluster.kill(at).unwrap());
        cluster.spawn(others[0]).unwrap();
        let client = ProgramClient(cluster.http(1));
        let recover = json!({ "log": "in", "accept_data_loss": true });
        let recovered = eventually(|| {
            let response =
                success(http::post(client.0, "/v1/nodes/pyramid-4/recover", &recover)).ok()?;
            (response["partitions"].as_array()?.len() == 1).then_some(())
        });
        assert!(recovered.is_some(), "{}", cluster.tails());
        let new = ["a", "b", "c"].map(|value| json!({ "value": value }));
        client.wait_for_rows("SELECT count(*) FROM \"in\"", &json!([[1]]));
        client.produce("in", new).unwrap();
        client.deploy("t", program);
        let all = json!([["kept"], ["lost"], ["lost"], ["a"], ["b"], ["c"]]);
        client.wait_for_rows("SELECT text(_value) FROM out ORDER BY _offset", &all);
        wait_for_line(client, "has lost offsets 1 to 2");
    });
}
