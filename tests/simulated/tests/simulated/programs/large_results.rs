//! Results that exceed a limit of memory.

use super::DevNode;
use pyralog_simulated::{Cluster, MINUTE, advance, simulate};
use pyralog_tests::programs::{ProgramClient, assert_refused};
use serde_json::json;

/// The actor has room for two of these replies.
#[test]
fn a_call_with_a_large_reply_runs_once_for_its_record() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        client.create_log("payments", 1);
        client.deploy(
            "t",
            r#"(defactor account [count] :durable true (init [] 0)
                 (receive :add -> (do (reply [(inc count) (str/repeat "x" 100000)]) (recur (inc count)))))
               (deftrigger book :on :payments [r]
                 (append-value :receipts (mapv (fn [_] (first (call (actor :account "ada") :add))) (range 4))))"#,
        );
        client.produce("payments", [json!({ "value": "" })]).unwrap();
        client.wait_for_rows("SELECT state FROM sys.triggers", &json!([["stopped"]]));
        let node = node.kill_and_restart();
        client.create_log("receipts", 1);
        client.wait_for_rows("SELECT count(*) FROM receipts", &json!([[1]]));
        assert_eq!(client.sql("SELECT text(_value) FROM receipts"), json!([["[1,2,3,4]"]]));
        assert_eq!(client.ask("t.account/ada", json!("add"))[0], 5);
        node.stop();
    });
}

/// The account has evicted two replies for each record, and the order has deleted itself.
#[test]
fn the_calls_of_a_trigger_that_is_stopped_for_days_run_once() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let client = ProgramClient(cluster.node("pyramid-1").http());
        ["payments", "early", "closed"].into_iter().for_each(|log| client.create_log(log, 1));
        client.deploy(
            "t",
            r#"(defactor account [count] :durable true (init [] 0)
                 (receive :add -> (do (reply [(inc count) (str/repeat "x" 100000)]) (recur (inc count)))))
               (defactor order [] :durable true (receive :close -> (do (append-value :closed 1) (reply :ok) :stop)))
               (deftrigger book :on :payments [r]
                 (when (= (:value r) "late") (call (actor :order "a") :close))
                 (append-value (:value r) (mapv (fn [_] (first (call (actor :account "ada") :add))) (range 4))))"#,
        );
        client.produce("payments", [json!({ "value": "early" })]).unwrap();
        client.wait_for_rows("SELECT count(*) FROM early", &json!([[1]]));
        client.produce("payments", [json!({ "value": "late" })]).unwrap();
        client.wait_for_rows("SELECT state FROM sys.triggers", &json!([["stopped"]]));
        for _ in 0..2 {
            cluster.stop("pyramid-1");
            advance(25 * 60 * MINUTE);
            cluster.start_all();
            // The sweep begins after five minutes.
            advance(6 * MINUTE);
        }
        client.create_log("late", 1);
        client.wait_for_rows("SELECT text(_value) FROM late", &json!([["[5,6,7,8]"]]));
        assert_eq!(client.sql("SELECT count(*) FROM closed"), json!([[1]]));
        let kept = "SELECT count(*) FROM latest.__actors WHERE text(_key) LIKE 'shard/replies/%'";
        assert_eq!(client.sql(kept), json!([[3]]), "the replies for the first record are removed");
    });
}

#[test]
fn a_read_that_exceeds_its_bytes_is_a_fault() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        client.create_log("files", 1);
        let file = json!({ "value": "x".repeat(1_000_000) });
        client.produce("files", vec![file; 10]).unwrap();
        client.deploy("t", "(defn length [from n] (count (read :files :from from :limit n)))");
        let all = client.try_call("t", "length", json!([0, 100]));
        assert_refused(all, "program-fault", "lower :limit to 9");
        assert_eq!(client.call("t", "length", json!([0, 9])), 9);
        assert_eq!(client.call("t", "length", json!([1, 100])), 9);
        node.stop();
    });
}
