//! A mirror follows the changes of its source, and refuses those of clients.

use super::mirror::{Mirror, bootstrap};
use super::{assert_has, send, source_with};
use pyralog_simulated::{ErrorNumber, JsonValue, eventually, simulate};
use serde_json::{Value, json};

const POLICY_VIOLATION: ErrorNumber = 44;

fn setting(new: &Mirror, key: &str) -> Vec<String> {
    new.sql(&format!("SELECT value FROM sys.log_settings WHERE log = 'orders' AND key = '{key}'"))
}

fn assert_is_read_only(new: &Mirror, log: &str) {
    assert_eq!(new.producer().send_values(log, 0, ["refused"]), Err(POLICY_VIOLATION));
    let mut transactional = new.transactional_producer("refused");
    assert_eq!(transactional.send_values(log, 0, ["refused"]), Err(POLICY_VIOLATION));
    transactional.abort().unwrap();
    new.assert_refuses_appends(log);
    assert_has(new.refused(&["log", "alter", log, "--partitions=9"]), "read-only mirror");
}

#[test]
fn topics_and_settings_are_followed() {
    simulate(|| {
        let old = source_with(&["orders-gone", "orders-again", "_schemas", "other"], 0..0);
        let orders =
            old.log("orders").create(&[("retention.ms", "86400000"), ("segment.ms", "60000")]);
        send(&old, "orders", 0..10);
        let new = Mirror::start(bootstrap(&old));
        new.mirror("create --logs=orders* --follow-deletes");
        assert_eq!(new.assert_equals(&old, "orders"), 10);
        new.wait_for_end("orders-gone/0", 0);
        assert_is_read_only(&new, "orders");
        assert_eq!(setting(&new, "retention.ms"), ["86400000"]);

        new.log("orders").alter(&[("retention.ms", "-1")]);
        new.log("orders-gone").delete();
        old.log("orders-again").delete();
        old.log("orders-again").create(&[]);
        old.log("orders-new").create(&[]);
        orders.alter(&[("segment.ms", "70000")]);
        old.run(&["log", "alter", "orders", "--partitions=2"]);
        assert_eq!(old.delete_records("orders", 0, 4), Ok(4));
        send(&old, "orders", 10..28);
        old.producer().send_values("orders", 1, ["28", "29"]).unwrap();
        new.wait_for_end("orders-new/0", 0);
        new.wait_for_stop("orders-again/0", "mirror-diverged", "created again");
        eventually("the start", || new.offset_at("orders", 0, -2).unwrap(), |start| *start == 4);
        assert_eq!(new.assert_equals(&old, "orders"), 26);
        assert_eq!(
            [setting(&new, "segment.ms"), setting(&new, "retention.ms")],
            [["70000"], ["-1"]]
        );
        let logs = new.sql(r"SELECT name FROM sys.logs WHERE name NOT LIKE '\_\_%' ORDER BY 1");
        assert_eq!(logs, ["_schemas", "orders", "orders-again", "orders-new"]);
        assert_eq!(new.metric(r#"pyralog_mirror_partitions{mirror="old",state="stopped"}"#), 1.0);

        assert_has(new.mirror("delete"), "stay read-only");
        assert_is_read_only(&new, "orders");
        new.mirror("promote --accept-data-loss");
        assert_eq!(new.get("/v1/mirrors")["mirrors"], json!([]));
        send(&new, "orders", 30..31);
    });
}

#[test]
fn a_deleted_topic_delays_no_other_one() {
    simulate(|| {
        let old = source_with(&["gone", "orders"], 0..3);
        let new = Mirror::start(bootstrap(&old));
        new.mirror("create");
        new.mirror("status --wait");
        old.log("gone").delete();
        eventually(
            "the remedy",
            || new.wait_for("gone/0", json!({ "state": "waiting" }))["error"].to_string(),
            |error| error.contains("promote old --accept-data-loss --log gone"),
        );
        let refusal = new.refusal("promote");
        assert_has(&refusal, "--log promotes the other logs");
        assert!(!refusal.contains("data-loss"), "{refusal}");
        let verified = new.try_run(&["mirror", "verify", "old", "-ojson"]);
        let report: Value = serde_json::from_str(&verified.stdout).unwrap();
        let log =
            |name: &str| report["logs"].items().iter().find(|log| log["name"] == name).unwrap();
        assert_eq!((verified.code, log("orders")["equal"].number()), (4, 3));
        assert!(log("gone")["error"].is_object() || log("gone")["error"].is_string(), "{report}");
    });
}

#[test]
fn status_and_verify_count_the_partitions_that_only_the_source_has() {
    simulate(|| {
        let old = source_with(&["orders"], 0..3);
        let new = Mirror::start(bootstrap(&old));
        new.mirror("create");
        new.mirror("status --wait");
        let grow = |total: i32| {
            old.run(&["log", "alter", "orders", &format!("--partitions={total}")]);
            old.producer().send_values("orders", total - 1, ["a", "b"]).unwrap();
        };
        grow(2);
        let status = new.get("/v1/mirrors/old");
        assert!(status["logs"][0]["lag"].is_null(), "{status}");
        new.mirror("status --wait");
        new.mirror("pause");
        grow(3);
        let report: Value = serde_json::from_str(&new.mirror("verify -ojson")).unwrap();
        let log = &report["logs"][0];
        assert_eq!((log["equal"].number(), log["not_copied"].number()), (5, 2));
    });
}
