//! What a node refuses to deploy or to call.

use super::DevNode;
use pyralog_simulated::simulate;
use pyralog_tests::programs::assert_refused;
use serde_json::json;

#[test]
fn a_client_cannot_call_a_private_function() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        client.deploy("t", "(defn total [] (count (salaries))) (defn- salaries [] [70 90])");
        assert_eq!(client.call("t", "total", json!([])), 2);
        assert_refused(
            client.try_call("t", "salaries", json!([])),
            "program-not-found",
            "salaries",
        );
        node.stop();
    });
}

#[test]
fn an_append_that_would_guess_is_not_deployed() {
    simulate(|| {
        let node = DevNode::start();
        for (data, cause) in [
            ("document", "the data decides"),
            ("{:key 1 :value 2 :unit :m}", "without a key"),
            ("{:value 2 :timestamp 3}", ":timestamp is ignored"),
        ] {
            let text = format!("(defn store [document] (append :out {data}))");
            assert_refused(node.client.try_deploy("t", &text), "program-invalid", cause);
        }
        for call in ["(apply append [:out document])", "(run! (partial insert! :out) [document])"] {
            let text = format!("(defn store [document] {call})");
            assert_refused(
                node.client.try_deploy("t", &text),
                "program-invalid",
                "the data decides",
            );
        }
        node.client.deploy("t", "(defn store [n] (append :out {:key 1 :value n}))");
        node.stop();
    });
}
