//! The feature level, and the data directories of each format.

use super::{EVENTUALLY, minimum, refused, wait_for_status};
use crate::fixtures::unpack_fixture;
use pyralog_simulated::{now_ms, simulate, step_wall_clock};
use pyralog_tests::checker::read_values;
use pyralog_tests::commands::run;
use pyralog_tests::kafka::KafkaClient;
use pyralog_tests::node::{NodePlan, Role, ServerProcess};
use pyralog_tests::programs::ProgramClient;
use pyralog_tests::{binary, http, wait};
use serde_json::json;
use std::fs;
use std::path::Path;

#[track_caller]
fn wait_for_format(node: &ServerProcess, version: u32) {
    let text = || fs::read_to_string(node.plan.data_dir.join("node.toml")).unwrap();
    let line = format!("format_version = {version}\n");
    assert!(wait::holds(EVENTUALLY, || text().starts_with(&line)), "{}", text());
}

fn level(node: &ServerProcess) -> u64 {
    let status = http::get(node.plan.http(), "/v1/status").unwrap().json().unwrap();
    status["feature_level"].as_u64().unwrap()
}

#[test]
fn the_first_use_of_a_feature_raises_the_level_if_all_nodes_support_it() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let obelisk = NodePlan::obelisk(folder.path()).start().unwrap();
        let plan = |name| NodePlan::pyramid(folder.path(), name, &[obelisk.plan.link_port]);
        let [first, _second] = ["pyramid-1", "pyramid-2"].map(|name| plan(name).start().unwrap());
        let third = plan("pyramid-3");
        let limited = third.clone().variable("PYRALOG_PYRAMID_FEATURE_LEVEL_MAX", "1");
        let running = limited.start().unwrap();
        let http = running.plan.http();
        run(http, &["log", "create", "rides"]);
        let alter = ["log", "alter", "rides", "--set=min.insync.replicas=1"];
        let refusal = refused(http, &alter);
        assert!(refusal.contains("'pyramid-3' does not support feature level 2"), "{refusal}");
        assert_eq!(minimum(http, "rides"), "2");
        run(
            http,
            &[
                "log",
                "alter",
                "rides",
                "--set=retention.ms=-1",
                "--set=remote.log.copy.disable=TRUE",
            ],
        );
        let refusal =
            refused(http, &["log", "alter", "rides", "--set=message.timestamp.after.max.ms=5"]);
        assert!(
            refusal.contains("a limit for timestamps needs a higher feature level"),
            "{refusal}"
        );
        assert!(refused(http, &["node", "raise-level"]).contains("'pyramid-3' does not support"));

        running.stop().unwrap();
        let running = third.start().unwrap();
        // For a single copy, the default has the same effect.
        run(
            http,
            &["log", "create", "one", "--replication-factor=1", "--set=min.insync.replicas=1"],
        );
        assert_eq!(level(&running), 1);
        wait_for_format(&first, 5);
        // A release without levels must refuse a restored Pyramid.
        running.stop().unwrap();
        let running = third.clone().argument("--restored").start().unwrap();
        wait_for_format(&running, 6);
        assert_eq!(level(&running), 1);
        run(http, &alter);
        assert_eq!((level(&running), minimum(http, "rides")), (2, "1".to_owned()));
        [&obelisk, &first, &running].into_iter().for_each(|node| wait_for_format(node, 6));

        running.stop().unwrap();
        let mut rejected = limited.spawn().unwrap();
        assert!(!rejected.wait_end(EVENTUALLY).unwrap().success());
        assert!(
            rejected.stderr().contains("the cluster has feature level 2"),
            "{}",
            rejected.tail()
        );
    });
}

#[test]
fn a_restored_pyramid_is_kept_from_old_releases_when_it_gets_a_peer() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let obelisk = NodePlan::obelisk(folder.path()).start().unwrap();
        let pyramid = |name| NodePlan::pyramid(folder.path(), name, &[obelisk.plan.link_port]);
        let first = pyramid("pyramid-1");
        first.start().unwrap().stop().unwrap();
        first.clone().argument("--restored").start().unwrap().stop().unwrap();
        let running = first.start().unwrap();
        wait_for_format(&running, 5);
        let _second = pyramid("pyramid-2").start().unwrap();
        wait_for_format(&running, 6);
        assert_eq!(level(&running), 1);
    });
}

#[test]
fn an_upgraded_cluster_repairs_and_balances_only_when_it_is_told_to() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let obelisk = NodePlan::obelisk(folder.path()).start().unwrap();
        let plan = |name| NodePlan::pyramid(folder.path(), name, &[obelisk.plan.link_port]);
        let (first, second) = (plan("pyramid-1").start().unwrap(), plan("pyramid-2"));
        let limited =
            second.clone().variable("PYRALOG_PYRAMID_FEATURE_LEVEL_MAX", "2").start().unwrap();
        let http = first.plan.http();
        run(http, &["log", "create", "rides"]);
        assert_eq!(level(&first), 2);
        wait_for_status(http, "planner: repair and balancing are off");
        for command in [&["cluster", "set", "auto_balance=on"][..], &["node", "drain", "pyramid-1"]]
        {
            let refusal = refused(http, command);
            assert!(refusal.contains("'pyramid-2' does not support feature level 3"), "{refusal}");
        }

        limited.stop().unwrap();
        let _second = second.start().unwrap();
        assert!(refused(http, &["cluster", "set", "copy_rate=5"]).contains("at least 1MB"));
        assert_eq!(level(&first), 2);
        let settings = run(http, &["cluster", "set", "copy_rate=5MB", "--output=json"]);
        let expected =
            json!({ "repair_after_ms": 0, "auto_balance": false, "copy_rate": 5_000_000 });
        assert_eq!(serde_json::from_str::<serde_json::Value>(&settings).unwrap(), expected);
        [&obelisk, &first].into_iter().for_each(|node| wait_for_format(node, 7));
    });
}

#[test]
fn a_new_cluster_raises_the_level_with_its_first_log() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let node = NodePlan::new(&folder.path().join("data"), folder.path()).start().unwrap();
        assert_eq!(level(&node), 1);
        run(node.plan.http(), &["log", "create", "rides"]);
        assert_eq!(level(&node), 8);
        wait_for_format(&node, 12);
    });
}

fn start_fixture(name: &str, folder: &Path) -> ServerProcess {
    let plan = NodePlan::new(&folder.join("data"), &folder.join("output"));
    unpack_fixture(name, &plan.data_dir);
    NodePlan { role: Role::Both, ..plan }.start().unwrap()
}

#[test]
fn the_data_directory_of_each_format_opens_and_keeps_its_level() {
    simulate(|| {
        for (fixture, expect) in [
            ("first-release", 1),
            ("format-5", 1),
            ("format-6", 2),
            ("format-7", 3),
            ("format-8", 4),
            ("format-9", 5),
            ("format-10", 6),
            ("format-11", 7),
            ("format-12", 8),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let node = start_fixture(fixture, folder.path());
            let mut client = KafkaClient::connect(node.plan.kafka()).unwrap();
            let lines =
                read_values(&mut client, "rides", 0).unwrap().into_iter().map(|(_, line)| line);
            assert!(lines.eq((1..=300).map(|number| format!("old-{number}"))), "{fixture}");
            run(node.plan.http(), &["log", "create", "new", "--set=retention.ms=-1"]);
            assert_eq!(level(&node), expect, "{fixture}");
            wait_for_format(&node, 4 + expect as u32);
            run(node.plan.http(), &["node", "raise-level"]);
            wait_for_format(&node, 12);
        }
    });
}

/// The command that has created the log is longer than 64 KiB.
#[test]
fn a_log_with_600_columns_of_format_12_keeps_them() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let node = start_fixture("format-12", folder.path());
        let rows = ProgramClient(node.plan.http()).sql("SELECT * FROM survey");
        let answers = (0..600).map(|number| json!(number % 5 + 1));
        assert!(rows[0].as_array().unwrap().ends_with(&Vec::from_iter(answers)), "{rows}");
    });
}

/// Starts `format-12-features` within the hour in which it was written, so that nothing has expired.
fn start_features_of_format_12(folder: &Path) -> ServerProcess {
    step_wall_clock(1_799_492_400_000 - now_ms());
    start_fixture("format-12-features", folder)
}

#[test]
fn sources_marks_and_lost_offsets_of_format_12_are_read() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let node = start_features_of_format_12(folder.path());
        let client = ProgramClient(node.plan.http());
        client.wait_for_rows(
            "SELECT committed, expired_max FROM sys.group_offsets",
            &json!([[4, 2]]),
        );
        let letters = http::get(client.0, "/v1/logs/failed").unwrap().body;
        assert!(letters.contains("pyralog.sources") && letters.contains("salaries"), "{letters}");
        // The mirror is deleted. Only the mark of its log says that its ids are those of copies.
        let refusal = http::get(client.0, "/v1/logs/copied/keys/ada").unwrap().body;
        assert!(refusal.contains("a mirror has filled the log"), "{refusal}");
        run(client.0, &["log", "alter", "copied", "--set=pyralog.keys.order=timestamp"]);
        assert_eq!(run(client.0, &["get", "copied", "ada"]).trim(), "later");

        let commands = node.plan.data_dir.join("pyramid/directory.redb");
        node.stop().unwrap();
        let commands = binary::run(["inspect", "manifest", commands.to_str().unwrap()]).stdout;
        assert!(commands.contains("let mirror old accept other schemas"), "{commands}");
    });
}

#[test]
fn an_idempotency_key_of_format_12_keeps_its_request() {
    simulate(|| assert_keeps_first_ride(start_features_of_format_12));
}

#[test]
fn a_mirrored_key_and_the_revision_of_format_12_are_read() {
    simulate(|| {
        assert_keeps_first_ride(|folder| {
            step_wall_clock(1_799_554_600_000 - now_ms());
            let node = start_fixture("format-12-standby", folder);
            let described = run(
                node.plan.http(),
                &["log", "alter", "rides", "--set=segment.bytes=7654321", "-o", "json"],
            );
            assert!(described.contains("1234567") && described.contains("7654321"), "{described}");
            node
        });
    });
}

/// The second record has the earlier timestamp.
#[test]
fn a_promoted_log_of_format_12_keeps_its_order_and_the_key_of_the_last_release() {
    simulate(|| {
        step_wall_clock(1_799_570_300_000 - now_ms());
        let folder = tempfile::tempdir().unwrap();
        let node = start_fixture("format-12-promoted", folder.path());
        let client = ProgramClient(node.plan.http());
        client.wait_for_rows("SELECT text(_value) FROM latest.rides", &json!([["appended"]]));
        let (record, key) = (
            json!({ "key": "ada", "partition": 0, "value": "copied" }),
            ("Idempotency-Key", "ride-1"),
        );
        let repeat =
            http::post_with_header(client.0, "/v1/logs/rides/records", &record, key).unwrap();
        assert!(repeat.status == 200 && !repeat.body.contains("error"), "{}", repeat.body);
        assert_eq!(client.sql("SELECT count(*) FROM rides"), json!([[2]]));
        assert_eq!(client.sql("SELECT count(*) FROM own"), json!([[1]]));
    });
}

fn assert_keeps_first_ride(start: fn(&Path) -> ServerProcess) {
    let folder = tempfile::tempdir().unwrap();
    let node = start(folder.path());
    let client = ProgramClient(node.plan.http());
    client.wait_for_rows("SELECT count(*) FROM rides", &json!([[1]]));
    let append = |value: &str| {
        let (record, key) = (json!({ "value": value }), ("Idempotency-Key", "ride-1"));
        http::post_with_header(client.0, "/v1/logs/rides/records", &record, key).unwrap()
    };
    let (repeat, other) = (append("first"), append("other"));
    assert!(repeat.status == 200 && !repeat.body.contains("error"), "{}", repeat.body);
    assert!(other.body.contains("error"), "{}", other.body);
    assert_eq!(client.sql("SELECT count(*) FROM rides"), json!([[1]]));
}

/// The trigger has stopped after four calls with large replies, because the log `receipts` is missing.
#[test]
fn keywords_and_evicted_replies_of_format_12_are_read() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let node = start_features_of_format_12(folder.path());
        let client = ProgramClient(node.plan.http());
        client.wait_for_rows("SELECT state FROM sys.triggers", &json!([["stopped"]]));
        assert_eq!(client.ask("t.units/a", json!("names")), json!(["id", "km/h"]));
        client.create_log("receipts", 1);
        client.wait_for_rows("SELECT text(_value) FROM receipts", &json!([["[1,2,3,4]"]]));
    });
}

/// The group has committed its offset before the log was deleted and restored.
#[test]
fn a_restored_log_of_format_11_keeps_its_offsets() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let node = start_fixture("format-11", folder.path());
        ProgramClient(node.plan.http())
            .wait_for_rows("SELECT committed FROM sys.group_offsets", &json!([[120]]));
    });
}

/// The fixture has a static member that has stopped. Its session begins anew at the start.
#[test]
fn a_stored_group_of_the_consumer_protocol_of_format_10_is_read() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let node = start_fixture("format-10", folder.path());
        let group = run(node.plan.http(), &["group", "describe", "readers"]);
        for expected in ["Stable, consumer protocol, epoch 1", "reader-1", "rides 0"] {
            assert!(group.contains(expected), "{group}");
        }
    });
}

/// The last transaction of the fixture is open, and times out after the start.
#[test]
fn stored_transactions_of_format_10_keep_their_outcomes() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let node = start_fixture("format-10-transactions", folder.path());
        let client = ProgramClient(node.plan.http());
        client.wait_for_rows("SELECT state FROM sys.transactions", &json!([["CompleteAbort"]]));
        client.wait_for_rows("SELECT _offset FROM rides ORDER BY 1", &json!([[0], [5]]));
        client.wait_for_rows("SELECT committed FROM sys.group_offsets", &json!([[1]]));
    });
}

/// The fixture has a timer that was due when its program was stopped.
#[test]
fn stored_messages_and_timers_of_format_9_are_read() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let node = start_fixture("format-9", folder.path());
        let client = ProgramClient(node.plan.http());
        client.deploy(
        "t",
        "(defactor alarm [rings] :durable true (init [] 0) (receive :ring -> (recur (inc rings))))",
    );
        let actors = "SELECT state FROM sys.durable_actors";
        client.wait_for_rows(actors, &json!([[r#"{"rings":1}"#]]));
    });
}

#[test]
fn stored_users_rules_and_quotas_of_format_9_are_read() {
    simulate(|| {
        // "shop:correct horse" and "shop:wrong horse".
        const RIGHT: &str = "Basic c2hvcDpjb3JyZWN0IGhvcnNl";
        const WRONG: &str = "Basic c2hvcDp3cm9uZyBob3JzZQ==";
        let folder = tempfile::tempdir().unwrap();
        let node = start_fixture("format-9-users", folder.path());
        let get = |path, login| {
            http::get_with_header(node.plan.http(), path, ("Authorization", login)).unwrap()
        };
        assert_eq!(get("/v1/logs/rides", RIGHT).status, 200);
        assert_eq!(get("/v1/logs/rides", WRONG).status, 401);
        assert_eq!(get("/v1/logs/other", RIGHT).status, 403);
        let quotas = get("/v1/quotas", RIGHT).json().unwrap();
        assert_eq!(quotas["quotas"][0]["consumer_byte_rate"], 5_000_000);
        assert_eq!(http::get(node.plan.http(), "/v1/logs/other").unwrap().status, 401);

        let plan = node.plan.clone().argument("--insecure");
        node.stop().unwrap();
        let node = plan.start().unwrap();
        let denials = "SELECT outcome FROM __audit WHERE resource = 'log other'";
        ProgramClient(node.plan.http()).wait_for_rows(denials, &json!([["denied"]]));
    });
}

/// Returns a new node with the bucket of a fixture, and the id of the cluster in it.
fn start_with_bucket(fixture: &str, folder: &Path) -> (ServerProcess, String) {
    let bucket = folder.join("bucket");
    unpack_fixture(fixture, &bucket);
    let old = fs::read_dir(&bucket).unwrap().next().unwrap().unwrap().file_name();
    let plan = NodePlan::new(&folder.join("data"), &folder.join("output"));
    let node = plan.variable("PYRALOG_PYRAMID_TIER_URL", bucket.to_str().unwrap()).start().unwrap();
    (node, old.into_string().unwrap())
}

/// The point of the fixture has an open transaction at offset 1. The record at offset 3 was uploaded an hour later.
#[test]
fn an_old_restore_point_is_restored_only_on_request() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let (node, old) = start_with_bucket("bucket-1-points", folder.path());
        let client = ProgramClient(node.plan.http());
        let refused = http::post(client.0, "/v1/backup/restore", &json!({"from": old})).unwrap();
        let refusal = refused.json().unwrap().to_string();
        assert!(refusal.contains("60 min after the last restore point"), "{refusal}");
        run(client.0, &["restore", "--from", &old, "--until", "2100-01-01 00:00"]);
        client.wait_for_rows("SELECT text(_value) FROM rides", &json!([["before"]]));
        // "shop:correct horse" is known, and has no rule.
        let login = ("Authorization", "Basic c2hvcDpjb3JyZWN0IGhvcnNl");
        assert_eq!(http::get_with_header(client.0, "/v1/logs/rides", login).unwrap().status, 403);
    });
}

/// The log was deleted with an open transaction at offset 2. Only its log point has the commit behind that.
#[test]
fn a_deleted_log_is_restored_to_its_stored_point() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let (node, old) = start_with_bucket("bucket-1-log-point", folder.path());
        let client = ProgramClient(node.plan.http());
        run(client.0, &["log", "restore", "rides", "--from", &old]);
        let rows = client.sql("SELECT _offset, text(_value) FROM rides ORDER BY 1");
        assert_eq!(rows, json!([[0, "before"], [3, "behind"]]));
    });
}

#[test]
fn the_bucket_of_the_first_format_is_restored() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let (node, old) = start_with_bucket("bucket-1", folder.path());
        let http = node.plan.http();
        let refused = http::post(http, "/v1/backup/restore", &json!({"from": old})).unwrap();
        assert!(refused.body.contains("has no restore point"), "{}", refused.body);
        run(http, &["restore", "--from", &old, "--newest"]);
        let mut client = KafkaClient::connect(node.plan.kafka()).unwrap();
        let lines = read_values(&mut client, "rides", 0).unwrap().into_iter().map(|(_, line)| line);
        assert!(lines.eq((1..=300).map(|number| format!("old-{number}"))));
        assert_eq!(run(http, &["get", "people", "ada"]).trim(), "1852");
        assert!(
            run(http, &["counter", "next", "invoices"]).trim().parse::<u64>().unwrap() > 1 << 32
        );
    });
}

#[test]
fn a_wider_column_raises_the_level_and_reads_the_values_that_did_not_fit() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let plan = NodePlan::new(&folder.path().join("data"), folder.path());
        let node = plan.clone().variable("PYRALOG_PYRAMID_FEATURE_LEVEL_MAX", "1").start().unwrap();
        let client = ProgramClient(node.plan.http());
        run(client.0, &["log", "create", "rides", "--schema=n INTEGER, at TIMESTAMPTZ"]);
        client
            .produce("rides", [json!({ "value": r#"{"n": 3000000000, "at": "2026-01-15"}"# })])
            .unwrap();
        assert_eq!(client.sql("SELECT n, at FROM rides"), json!([[null, "2026-01-15T00:00:00"]]));
        let widen = ["log", "alter", "rides", "--schema=n BIGINT, at TIMESTAMPTZ"];
        assert!(
            refused(client.0, &widen).contains("widening a column needs a higher feature level")
        );

        node.stop().unwrap();
        let node = plan.clone().start().unwrap();
        run(client.0, &widen);
        assert_eq!(level(&node), 2);
        node.stop().unwrap();
        let _node = plan.start().unwrap();
        let widened = json!([[3_000_000_000_u64, "2026-01-15T00:00:00Z"]]);
        assert_eq!(client.sql("SELECT n, at FROM rides"), widened);
        let narrow = ["log", "alter", "rides", "--schema=n INTEGER, at TIMESTAMPTZ"];
        assert!(refused(client.0, &narrow).contains("a type can only be widened"));
    });
}
