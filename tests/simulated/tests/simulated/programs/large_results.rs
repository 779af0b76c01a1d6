//! Results that exceed a limit of memory.

use super::DevNode;
use pyralog_simulated::simulate;
use pyralog_tests::programs::assert_refused;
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
