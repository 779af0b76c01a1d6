//! Where triggers begin, their ticks and upgrades, and `pyralog trigger`.

use super::DevNode;
use pyralog_simulated::simulate;
use pyralog_tests::commands::run;
use pyralog_tests::http;
use pyralog_tests::programs::{ProgramClient, assert_refused};
use pyralog_tests::pyramids::PyramidProcesses;
use serde_json::{Value, json};

fn produce(client: ProgramClient, values: &[&str]) {
    client.produce("in", values.iter().map(|value| json!({ "value": value }))).unwrap();
}

#[track_caller]
fn expect(client: ProgramClient, key: &str, values: &[&str]) {
    let rows: Vec<_> = values.iter().map(|value| [value]).collect();
    client.wait_for_rows(
        &format!("SELECT text(_value) FROM out WHERE text(_key) = '{key}' ORDER BY _offset"),
        &json!(rows),
    );
}

fn start() -> DevNode {
    let node = DevNode::start();
    ["in", "out"].iter().for_each(|log| node.client.create_log(log, 1));
    node
}

#[test]
fn a_trigger_begins_where_it_is_told_and_ticks_with_its_state() {
    simulate(|| {
        let node = start();
        let client = node.client;
        for (value, timestamp) in [("a", 1_700_000_000_000_i64), ("b", 1_700_000_002_000)] {
            client.produce("in", [json!({ "value": value, "timestamp": timestamp })]).unwrap();
        }
        client.deploy(
        "t",
        r#"(deftrigger new :on :in :from :end [r] (append-record :out {:key "new" :value (:value r)}))
           (deftrigger since :on :in :from 1700000001000 [r] (append-record :out {:key "since" :value (:value r)}))
           (deftrigger batches :on :in :state [] :every 200
             :on-tick (fn [all] (doseq [one all] (append-record :out {:key "ticks" :value one})) [])
             [all r] (conj all (:value r)))"#,
    );
        produce(client, &["c"]);
        let node = node.kill_and_restart();
        expect(client, "new", &["c"]);
        expect(client, "since", &["b", "c"]);
        expect(client, "ticks", &["a", "b", "c"]);
        node.stop();
    });
}

#[test]
fn a_state_is_upgraded_once_and_can_be_cleared() {
    simulate(|| {
        let node = start();
        let client = node.client;
        let program = |options: &str, next: &str| {
            format!(
                "(deftrigger tally :on :in {options} [state r] (append-record :out {{:key \"s\" :value {next}}}) {next})"
            )
        };
        client.deploy("t", &program(":state 0", "(inc state)"));
        produce(client, &["a"]);
        expect(client, "s", &["1"]);
        let upgraded = program(":state [] :upgrade (fn [n] [n])", "(conj state (:value r))");
        for (value, count) in [("b", 2), ("c", 3)] {
            client.deploy("t", &format!("{upgraded} ; {value}"));
            produce(client, &[value]);
            client.wait_for_rows("SELECT count(*) FROM out", &json!([[count]]));
        }
        run(client.0, &["trigger", "reset", "t/tally", "--clear-state"]);
        produce(client, &["d", "e"]);
        expect(client, "s", &["1", r#"[1,"b"]"#, r#"[1,"b","c"]"#, r#"["d"]"#, r#"["d","e"]"#]);
        node.stop();
    });
}

#[test]
fn a_trigger_is_paused_reset_and_fed_with_its_dead_letters() {
    simulate(|| {
        let node = start();
        let client = node.client;
        let program = |value: &str| {
            format!(
                "(deftrigger copy :on :in :on-fault :skip [r] (append-record :out {{:key \"k\" :value {value}}}))"
            )
        };
        client.deploy("t", &program("(! (parse-int (:value r)))"));
        produce(client, &["1", "x", "2"]);
        expect(client, "k", &["1", "2"]);
        let metric = |name: &str| {
            http::get(client.0, "/metrics")
                .unwrap()
                .metric(&format!("pyralog_trigger_{name}{{trigger=\"t/copy\"}}"))
                .unwrap()
        };
        assert_eq!((metric("skipped_total"), metric("stopped")), (1, 0));

        run(client.0, &["trigger", "pause", "t/copy"]);
        produce(client, &["3"]);
        let node = node.kill_and_restart();
        client.deploy("t", &program("(:value r)"));
        client.wait_for_rows(
            "SELECT state, next_offset, lag FROM sys.triggers",
            &json!([["paused", 3, 1]]),
        );
        assert_eq!(metric("lag"), 1);
        run(client.0, &["trigger", "resume", "t/copy"]);
        expect(client, "k", &["1", "2", "3"]);
        for _ in 0..2 {
            run(client.0, &["trigger", "replay", "t/copy"]);
            expect(client, "k", &["1", "2", "3", "x"]);
        }
        run(client.0, &["trigger", "reset", "t/copy", "--partition=0", "--offset=2"]);
        expect(client, "k", &["1", "2", "3", "x", "2", "3"]);
        assert!(run(client.0, &["trigger", "list"]).contains("t/copy"));

        let reset = |body: Value| http::post(client.0, "/v1/triggers/reset", &body);
        assert_refused(
            reset(json!({ "name": "t/cpy", "to": "end" })),
            "actor-not-found",
            "trigger list",
        );
        assert_refused(reset(json!({ "name": "t/copy" })), "request-invalid", "a reset needs");
        assert_refused(
            reset(json!({ "name": "t/copy", "partition": 0, "to": { "offset": 9 } })),
            "request-invalid",
            "from 0 to 4",
        );
        node.stop();
    });
}

#[test]
fn an_upgrade_runs_during_a_pause_and_not_again_after_a_rollback() {
    simulate(|| {
        let node = start();
        let client = node.client;
        let deploy = |upgrade: &str| {
            let body = r#"(append-record :out {:key "s" :value state}) state"#;
            client.deploy(
                "t",
                &format!("(deftrigger tally :on :in :state 1 {upgrade} [state r] {body})"),
            );
        };
        let times = |factor: u32| {
            format!(
                r#":upgrade (fn [n] (append-record :out {{:key "u" :value {factor}}}) (* n {factor}))"#
            )
        };
        deploy("");
        produce(client, &["a"]);
        expect(client, "s", &["1"]);
        run(client.0, &["trigger", "pause", "t/tally"]);
        produce(client, &["b"]);
        deploy(&times(2));
        expect(client, "u", &["2"]);
        deploy(&times(5));
        expect(client, "u", &["2", "5"]);
        expect(client, "s", &["1"]);
        deploy(&times(2));
        run(client.0, &["trigger", "resume", "t/tally"]);
        expect(client, "s", &["1", "10"]);
        node.stop();
    });
}

#[test]
fn no_partition_skips_an_upgrade() {
    simulate(|| {
        let node = start();
        let client = node.client;
        let program = |upgrade: &str| {
            let body = r#"(append-record :out {:key "s" :value state}) state"#;
            format!("(deftrigger tally :on :in :state 1 {upgrade} [state r] {body})")
        };
        let times = |factor: &str| program(&format!(":upgrade (fn [n] (* n {factor}))"));
        client.deploy("t", &program(""));
        produce(client, &["a"]);
        expect(client, "s", &["1"]);
        // An upgrade with a fault can be replaced.
        for factor in ["n nil", "2", "3"] {
            client.deploy("t", &times(factor));
        }
        produce(client, &["b"]);
        expect(client, "s", &["1", "6"]);
        // The triggers of a version do not run if its top level fails.
        client.change("t", "stop");
        let failing = format!(r#"{} (! (parse-int "x"))"#, times("5"));
        assert_refused(client.try_deploy("t", &failing), "program-fault", "");
        assert_refused(
            client.try_deploy("t", &times("7")),
            "program-invalid",
            "partition 0 has not",
        );
        assert_refused(
            client.try_deploy("t", "(def other 1)"),
            "program-invalid",
            "partition 0 has not",
        );
        let deleted = http::request(client.0, "DELETE", "/v1/programs/t", None::<String>);
        assert_refused(deleted, "program-invalid", "partition 0 has not");
        client.deploy("t", &times("5"));
        client.deploy("t", &times("7"));
        produce(client, &["c"]);
        expect(client, "s", &["1", "6", "210"]);
        node.stop();
    });
}

#[test]
fn a_pause_and_past_replays_hold_for_a_log_that_is_created_again_with_more_partitions() {
    simulate(|| {
        let node = start();
        let client = node.client;
        let program = |value: &str| {
            format!(
                r#"(deftrigger copy :on :in :on-fault :skip [r] (append-record :out {{:key "k" :value {value}}}))"#
            )
        };
        client.deploy("t", &program("(! (parse-int (:value r)))"));
        produce(client, &["x", "1"]);
        expect(client, "k", &["1"]);
        client.deploy("t", &program("(:value r)"));
        run(client.0, &["trigger", "replay", "t/copy"]);
        expect(client, "k", &["1", "x"]);

        run(client.0, &["trigger", "pause", "t/copy"]);
        run(client.0, &["log", "delete", "in"]);
        client.create_log("in", 2);
        client.produce("in", [json!({ "value": "2", "partition": 0 })]).unwrap();
        let states = "SELECT state, lag FROM sys.triggers ORDER BY partition";
        client.wait_for_rows(states, &json!([["paused", 1], ["paused", 0]]));
        run(client.0, &["trigger", "replay", "t/copy"]);
        run(client.0, &["trigger", "resume", "t/copy"]);
        expect(client, "k", &["1", "x", "2"]);
        node.stop();
    });
}

#[test]
fn a_record_that_was_skipped_twice_is_replayed_once() {
    simulate(|| {
        let node = start();
        let client = node.client;
        let deploy = |value: &str| {
            let body = format!(r#"(append-record :out {{:key "k" :value {value}}})"#);
            client.deploy("t", &format!("(deftrigger copy :on :in :on-fault :skip [r] {body})"));
        };
        let expect_letters = |count: u32| {
            client.wait_for_rows(r#"SELECT count(*) FROM "in.dead""#, &json!([[count]]));
        };
        deploy("(! (parse-int (:value r)))");
        produce(client, &["x", "x", "1"]);
        expect(client, "k", &["1"]);
        run(client.0, &["trigger", "reset", "t/copy", "--to=start"]);
        expect(client, "k", &["1", "1"]);
        // Another record gets offset 0.
        run(client.0, &["log", "delete", "in"]);
        client.create_log("in", 1);
        produce(client, &["y"]);
        expect_letters(5);

        deploy("(:value r)");
        run(client.0, &["trigger", "replay", "t/copy"]);
        expect(client, "k", &["1", "1", "x", "x", "y"]);
        node.stop();
    });
}

#[test]
fn no_partition_follows_an_order_while_one_cannot_be_reached() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start_with(folder.path(), 2, |_, plan| {
            plan.variable("PYRALOG_PYRAMID_REPLICATION_FACTOR", "1")
        })
        .unwrap();
        let client = ProgramClient(cluster.http(0));
        client.create_log("in", 16);
        client.deploy("t", "(deftrigger t :on :in [r] r)");
        let states = "SELECT state, count(DISTINCT node) FROM sys.triggers GROUP BY state";
        client.wait_for_rows(states, &json!([["running", 2]]));
        cluster.kill(1).unwrap();
        let paused = http::post(client.0, "/v1/triggers/pause", &json!({ "name": "t/t" })).unwrap();
        assert!(paused.body.contains("no partition has got the order"), "{}", paused.body);
        cluster.restart(1).unwrap();
        client.wait_for_rows(states, &json!([["running", 2]]));
    });
}
