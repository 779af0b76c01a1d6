//! Messages and timers of durable actors, and the calls of triggers.

use super::DevNode;
use pyralog_simulated::simulate;
use pyralog_tests::commands::run;
use pyralog_tests::programs::ProgramClient;
use pyralog_tests::programs::{assert_refused, eventually};
use pyralog_tests::pyramids::PyramidProcesses;
use serde_json::json;

const ALARMS: &str = r#"
(defactor alarm [rings] :durable true
  (init [] 0)
  (receive
    [:set ms] -> (do (send-after ms (self) :ring) (reply :set))
    [:named ms] -> (start-timer :alarm ms :ring)
    [:wake other ms] -> (send-after ms (actor :alarm other) :ring)
    :ring -> (recur (inc rings))
    :call-self -> (call (self) :ring)
    :delete -> :stop))
(defn set-all [n ms] (count (for [i (range n)] (call (actor :alarm (str i)) [:set ms] :within 30000))))
"#;
const RINGS: &str =
    "SELECT state, count(*) FROM sys.durable_actors WHERE kind = 't.alarm' GROUP BY state";

#[test]
fn timers_survive_kills_and_end_with_their_actor() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        client.deploy("t", ALARMS);
        let tell = |key: &str, message| client.ask(&format!("t.alarm/{key}"), message);
        assert_eq!(client.call("t", "set-all", json!([20, 3_000])), 20);
        tell("replaced", json!(["named", 3_600_000]));
        let timers = "SELECT next_timer > changed + INTERVAL '59 minutes' FROM sys.durable_actors WHERE key = 'replaced'";
        assert_eq!(client.sql(timers), json!([[true]]));
        tell("replaced", json!(["named", 1]));
        tell("deleted", json!(["set", 4_000]));
        tell("deleted", json!(["wake", "last", 4_500]));
        tell("deleted", json!("delete"));
        let node = node.kill_and_restart();
        client.wait_for_rows(
            "SELECT count(*) FROM sys.durable_actors WHERE key = 'last'",
            &json!([[1]]),
        );
        client.wait_for_rows(RINGS, &json!([[r#"{"rings":1}"#, 22]]));
        assert_refused(
            client.try_ask("t.alarm/0", json!("call-self")),
            "program-fault",
            "cannot call itself",
        );
        node.stop();
    });
}

#[test]
fn messages_wait_for_a_stopped_program_and_faulty_ones_become_dead_letters() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        let program = r#"(defactor sum [n] :durable true (init [] 0) (receive [:add k] -> (recur (+ n (/ 6 k)))))
        (defproc add-now [all] (doseq [k all] (send (actor :sum "a") [:add k])) (send (actor :sum "a") :other) (ok nil))
        (defproc refuse [] (send (actor :sum "a") [:add 1]) (error :no))
        (defproc later [] (send-after 2000 (actor :sum "a") [:add 1]) (ok nil))"#;
        client.deploy("t", program);
        client.call("t", "refuse", json!([]));
        client.call("t", "add-now", json!([[2, 0, 3]]));
        let sum = "SELECT state FROM sys.durable_actors";
        client.wait_for_rows(sum, &json!([[r#"{"n":5}"#]]));
        let dead = "SELECT text(_key), text(_value) FROM \"actors.dead\" ORDER BY _offset";
        client
            .wait_for_rows(dead, &json!([["t.sum/a", r#"["add",0]"#], ["t.sum/a", r#""other""#]]));

        client.call("t", "later", json!([]));
        client.change("t", "stop");
        let is_reported =
            || run(client.0, &["status"]).contains("the kind 't.sum' wait").then_some(());
        eventually(is_reported).expect("status names the kind");
        client.deploy("t", program);
        client.wait_for_rows(sum, &json!([[r#"{"n":11}"#]]));
        node.stop();
    });
}

#[test]
fn a_message_does_not_wait_for_a_log_that_cannot_exist() {
    simulate(|| {
        let node = DevNode::start();
        node.client.deploy(
        "t",
        r#"(defactor writer [n] :durable true (init [] 0) (receive log -> (do (append-value log 1) (recur n))))
           (defproc write [logs] (doseq [log logs] (send (actor :writer "a") log)) (ok nil))"#,
    );
        node.client.call("t", "write", json!([["no name", "__actors"]]));
        let dead = "SELECT text(_value) FROM \"actors.dead\" ORDER BY _offset";
        node.client.wait_for_rows(dead, &json!([[r#""no name""#], [r#""__actors""#]]));
        node.stop();
    });
}

#[test]
fn a_record_that_is_tried_again_gets_the_first_replies_of_its_calls() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        client.create_log("payments", 1);
        client.deploy(
            "t",
            "(defactor account [cents] :durable true (init [] 0)
           (receive [:add n] -> (do (reply (+ cents n)) (recur (+ cents n)))))
         (deftrigger book :on :payments [r]
           (let [account (actor :account (:key r))]
             (append-value :receipts [(call account [:add 100]) (call account [:add 1])])))",
        );
        client.produce("payments", [0, 1].map(|_| json!({ "key": "ada", "value": "" }))).unwrap();
        client.wait_for_rows("SELECT state FROM sys.triggers", &json!([["stopped"]]));
        // The cache of the actor has only 100 other callers.
        for key in 0..110 {
            let header = ("idempotency-key", &*key.to_string());
            pyralog_tests::http::post_with_header(
                client.0,
                "/v1/actors/t.account/ada",
                &json!(["add", 1_000]),
                header,
            )
            .unwrap();
        }
        let node = node.kill_and_restart();
        client.create_log("receipts", 1);
        client.wait_for_rows(
            "SELECT text(_value) FROM receipts",
            &json!([["[100,101]"], ["[110201,110202]"]]),
        );
        node.stop();
    });
}

#[test]
fn programs_work_as_before_until_all_nodes_have_durable_messages() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let limited = |at, plan: pyralog_tests::node::NodePlan| match at {
            2 => plan.variable("PYRALOG_PYRAMID_FEATURE_LEVEL_MAX", "4"),
            _ => plan,
        };
        let cluster = PyramidProcesses::start_with(folder.path(), 3, limited).unwrap();
        let client = ProgramClient(cluster.http(0));
        let warnings = client.deploy("t", ALARMS)["warnings"].to_string();
        assert!(
            warnings.contains("a crash can lose") && warnings.contains("pyramid-3"),
            "{warnings}"
        );
        assert_eq!(client.call("t", "set-all", json!([8, 1])), 8);
        client.wait_for_rows(RINGS, &json!([[r#"{"rings":1}"#, 8]]));
        assert_refused(
            client.try_ask("t.alarm/0", json!(["named", 1])),
            "program-fault",
            "'pyramid-3' does not support feature level 5",
        );
    });
}
