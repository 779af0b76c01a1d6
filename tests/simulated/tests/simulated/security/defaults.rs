//! What a node shows and allows with its default settings.

use super::copies::read;
use super::{NODE, ShortRequests, assert_contains, shell_with_profiles};
use pyralog_simulated::*;
use pyralog_tests::http;
use pyralog_tests::node::{NodePlan, Role};
use serde_json::json;
use std::io::Write;

const DOCKERFILE: &str = include_str!("../../../../../Dockerfile");
const DENIAL: [&str; 5] = ["grant", "*", "--deny", "--operation=all", "--log=salaries"];

#[test]
fn the_image_demands_a_login_and_prints_its_command() {
    simulate(|| {
        let folder = new_folder("volume");
        let command = DOCKERFILE.rsplit_once("\nCMD ").unwrap().1.replace("\\\n", "");
        let command = command.replace("/var/lib/pyralog", folder.to_str().unwrap());
        let arguments: Vec<&str> = serde_json::from_str(&command).unwrap();
        let plan = NodePlan { role: Role::Both, ..NodePlan::bare(&folder, &arguments) };
        let node = plan.start().unwrap();
        assert_eq!(http::get(([127, 0, 0, 1], 8080).into(), "/v1/logs").unwrap().status, 401);

        let greeting = node.stdout();
        let login =
            greeting.lines().find_map(|line| line.strip_prefix("  pyralog ")).expect(&greeting);
        assert_contains(DOCKERFILE, &format!("pyralog {login}\n"));
        for line in [login, "user create shop"] {
            let ended = shell_with_profiles(line, "");
            assert_eq!(ended.code, 0, "{ended:?}");
        }
    });
}

#[test]
fn a_node_on_loopback_never_has_a_rule_that_stops_nobody() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(1).start();
        let admin = cluster.as_admin();
        cluster.log("salaries").create(&[]);
        assert_contains(admin.refused(&DENIAL), "--secure");
        assert_eq!(cluster.status_of("/v1/logs/salaries"), 200);

        cluster.stop(NODE);
        cluster.start_with(&[NODE], &["--insecure"]);
        admin.run(&DENIAL);
        cluster.wait_for_rules();
        cluster.stop(NODE);
        cluster.spawn(NODE, &[]);
        wait_until("the start", || admin.status_of("/v1/logs/salaries") == 200);
        for node in [NODE, OBELISK] {
            let refusal = cluster.request_at(node, "GET", "/v1/status", json!(null));
            assert_eq!(refusal.error_code(), Some("unauthenticated"), "{node}");
        }
        assert_contains(admin.refused(&[&["revoke"], &DENIAL[1..]].concat()), "this last rule");
        admin.shell("user create eve");
        admin.shell("grant eve --consume --log salaries");
        admin.run(&[&["revoke"], &DENIAL[1..]].concat());
        assert_contains(admin.refused(&["user", "delete", "eve"]), "this last rule");
        assert_eq!(cluster.status_of("/v1/logs/salaries"), 401);
    });
}

#[test]
fn no_node_removes_the_last_rule_that_secures_another_one() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(1).start();
        let admin = cluster.as_admin();
        let restart = |arguments| {
            cluster.stop(NODE);
            cluster.spawn(NODE, arguments);
            cluster.wait_ready(NODE);
        };
        restart(&["--secure"]);
        admin.run(&DENIAL);
        let open_nodes = admin.get("/v1/cluster")["warnings"].to_string();
        assert!(!open_nodes.contains("without a login"), "{open_nodes}");
        let refusal = admin.refused(&[&["revoke"], &DENIAL[1..]].concat());
        assert_contains(refusal, &format!("without this last rule, node '{OBELISK}' would"));
    });
}

#[test]
fn two_nodes_do_not_remove_the_last_two_rules() {
    remove_the_last_two_rules_at_once(8);
}

#[test]
fn two_nodes_do_not_remove_the_last_two_rules_below_level_8() {
    remove_the_last_two_rules_at_once(7);
}

fn remove_the_last_two_rules_at_once(level: u32) {
    simulate(move || {
        let cluster = Cluster::plan().pyramids(2).set("feature_level_max", level).start();
        cluster.log("rides").create(&[]);
        for node in cluster.pyramids() {
            cluster.stop(&node);
            cluster.spawn(&node, &["--secure"]);
            cluster.wait_ready(&node);
        }
        let admin = &cluster.as_admin();
        let rule = |log| json!({ "principal": "User:eve", "resource": "log", "operation": "read", "name": log });
        admin.post("/v1/rules", json!({ "add": [rule("pyramid-1"), rule("pyramid-2")] }));
        cluster.wait_for_rules();
        disks().set_sync_delay(&cluster.data_dir(OBELISK), 100 * MILLISECOND);
        let delete = |node| {
            admin.request_at(node, "POST", "/v1/rules", json!({ "delete": [rule(node)] })).status
        };
        let mut statuses = std::thread::scope(|scope| {
            let requests = ["pyramid-1", "pyramid-2"].map(|node| scope.spawn(move || delete(node)));
            requests.map(|request| request.join().unwrap())
        });
        statuses.sort_unstable();
        assert_eq!(statuses, [200, 400]);
    });
}

#[test]
fn the_denials_of_a_deleted_user_stay() {
    simulate(|| {
        let admin = Cluster::plan().secure().start();
        admin.add_user("intern", "--consume --log menu");
        admin.grant("intern", "--deny --operation all --log salaries");
        admin.shell("user delete intern");
        let rules = admin.get("/v1/rules")["rules"].to_string();
        assert!(rules.contains("salaries") && !rules.contains("menu"), "{rules}");
    });
}

#[test]
fn a_queue_of_a_client_without_a_login_writes_its_letters_on_a_secure_node() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let admin = cluster.as_admin();
        cluster.log("mail").create(&[]);
        cluster.shell("group create g --share --dead-letters failed");
        cluster.produce("mail", ["refused"]);
        cluster.stop(NODE);
        cluster.spawn(NODE, &["--secure"]);
        cluster.wait_ready(NODE);
        let taken = admin.post("/v1/groups/g/take", json!({ "log": "mail", "wait_ms": 20_000 }));
        admin.post("/v1/groups/g/reject", json!({ "receipts": [taken["records"][0]["receipt"]] }));
        eventually("the letter", || read(&admin, "failed"), |(_, text)| text.contains("refused"));
    });
}

#[test]
fn dev_stays_open_with_rules() {
    simulate(|| {
        let folder = new_folder("dev");
        let node = NodePlan::new(&folder.join("data"), &folder).start().unwrap();
        let login = format!("login https://{}", node.plan.http());
        for line in [login, DENIAL.join(" ")] {
            let ended = shell_with_profiles(&line, "");
            assert_eq!(ended.code, 0, "{ended:?}");
        }
        assert_eq!(http::get(node.plan.http(), "/v1/logs").unwrap().status, 200);
    });
}

#[test]
fn metrics_under_a_foreign_host_name_need_a_login() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let status = |headers: &str| {
            let mut stream = cluster.connect(cluster.node(NODE).http(), 10 * SECOND).unwrap();
            write!(stream, "GET /metrics HTTP/1.1\r\nconnection: close\r\n{headers}\r\n\r\n")
                .unwrap();
            http::receive(&mut stream).unwrap().status
        };
        let login = cluster.as_admin().authorization().unwrap();
        assert_eq!(status("host: rebound.example.net"), 403);
        assert_eq!(status("host: rebound.example.net\r\nauthorization: Basic YTpi"), 403);
        assert_eq!(status("host: localhost\r\norigin: https://example.net"), 403);
        assert_eq!(status("host: localhost"), 200);
        assert_eq!(status(&format!("host: node.example.net\r\nauthorization: {login}")), 200);
    });
}

#[test]
fn no_result_is_a_formula_in_a_spreadsheet_or_reverses_a_table() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        assert_contains(cluster.run(&["sql", "SELECT 'a' || chr(8238) AS a"]), r"a\u{202e}");
        let query = r#"SELECT '=1+1' AS "@a", -1.5 AS b, NULL AS c"#;
        assert_eq!(cluster.sql(query), ["=1+1,-1.5,"]);
        let expected = "\u{feff}\"'@a\",\"b\",\"c\"\r\n\"'=1+1\",-1.5,\r\n";
        assert_eq!(cluster.run(&["sql", "-o", "spreadsheet", query]), expected);
        let request = json!({ "query": query, "format": "spreadsheet" });
        assert_eq!(cluster.text_at(NODE, "POST", "/v1/sql", request), (200, expected.to_owned()));
    });
}
