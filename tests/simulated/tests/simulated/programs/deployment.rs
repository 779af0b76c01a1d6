//! Versions, stop, rollback and deletion, over HTTP and from the command line.

use super::DevNode;
use pyralog_simulated::simulate;
use pyralog_tests::programs::{assert_refused, eventually, success};
use pyralog_tests::{binary, http};
use serde_json::json;
use std::fs;

/// The names of the threads of all simulated processes.
fn threads() -> String {
    let tasks = fs::read_dir("/proc/self/task").unwrap().flatten();
    tasks.filter_map(|task| fs::read_to_string(task.path().join("comm")).ok()).collect()
}

#[test]
fn a_program_has_versions_and_survives_its_node() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        assert_eq!(client.sql("SELECT count(*) FROM sys.programs"), json!([[0]]));
        assert!(!threads().contains("pyralog-program"));
        let invalid = client.try_deploy("shop", "(defn f []\n  (undefined 1))").unwrap();
        assert_eq!(invalid.status, 400);
        assert_eq!(invalid.json().unwrap()["diagnostics"][0]["place"]["line"], 2);
        assert_eq!(client.sql("SELECT count(*) FROM sys.logs"), json!([[0]]));
        assert_refused(client.try_deploy("Shop", "1"), "request-invalid", "lower-case");
        assert_refused(client.try_deploy("shop", " "), "request-invalid", "empty");

        let version = |number: u32| {
            format!("\u{feff}(defn version [] {number})\r\n(println \"top\" {number})")
        };
        assert_eq!(client.deploy("shop", &version(1))["state"], "running");
        assert!(threads().contains("pyralog-program"));
        assert_eq!(client.deploy("shop", &version(1))["new_version"], false);
        assert_eq!(client.deploy("shop", &version(2))["version"], 2);
        assert_eq!(client.call("shop", "version", json!([])), 2);
        assert_eq!(client.logs("shop").matches("top level: top").count(), 2);
        assert_eq!(client.change("shop", "rollback")["version"], 1);
        assert_eq!(client.call("shop", "version", json!([])), 1);
        assert_refused(
            client.try_call("shop", "other", json!([])),
            "program-not-found",
            "no function",
        );
        assert_refused(client.try_call("shop", "version", json!([1])), "program-fault", "argument");
        let stored = success(http::get(client.0, "/v1/programs/shop/sources?version=2")).unwrap();
        assert!(stored["sources"][0]["text"].as_str().unwrap().contains("[] 2)"));

        client.deploy("idle", "(defn f [] 1)");
        assert_eq!(client.change("idle", "stop")["state"], "stopped");
        assert_refused(
            client.try_deploy("broken", "(println 1) (panic \"no\")"),
            "program-fault",
            "no",
        );
        let node = node.kill_and_restart();
        assert_eq!(client.call("shop", "version", json!([])), 1);
        assert_refused(client.try_call("idle", "f", json!([])), "program-not-found", "stopped");
        let expect =
            json!([["broken", "failed", 1], ["idle", "stopped", 1], ["shop", "running", 1]]);
        client
            .wait_for_rows("SELECT name, state, version FROM sys.programs ORDER BY name", &expect);
        assert_eq!(client.deploy("broken", "(println 1)")["state"], "running");
        assert_eq!(client.deploy("idle", "(defn f [] 1)")["state"], "running");

        success(http::request(client.0, "DELETE", "/v1/programs/shop", None)).unwrap();
        assert_refused(http::get(client.0, "/v1/programs/shop"), "program-not-found", "shop");
        assert_eq!(client.deploy("shop", &version(7))["version"], 1);
        assert_eq!(client.call("shop", "version", json!([])), 7);
        node.stop();
    });
}

#[test]
fn the_command_line_deploys_calls_and_prompts() {
    simulate(|| {
        let node = DevNode::start();
        let (folder, server) = (node.folder.path(), node.process.plan.server());
        let run = |arguments: &[&str]| {
            binary::run(
                ["batuta"].iter().chain(arguments).copied().chain(server.iter().map(|it| &**it)),
            )
        };
        fs::create_dir(folder.join("lib")).unwrap();
        fs::write(folder.join("lib/tax.ba"), "(ns lib.tax) (defn add [n] (+ n 19))").unwrap();
        let main = folder.join("shop.ba");
        let main_path = main.to_str().unwrap();
        fs::write(&main, "(defn price [n] (tax/add n))").unwrap();
        let refused = run(&["deploy", main_path]);
        assert!(refused.code == 1 && refused.stderr.contains("shop.ba:1:"), "{}", refused.stderr);
        let text = "(require '[lib.tax :as tax]) (defn price [n] (tax/add n))\n\
                (defproc id [] (next-counter :orders)) (println \"a\\u{1b}[2J\\nb\")";
        fs::write(&main, text).unwrap();
        assert!(run(&["deploy", main_path]).stdout.contains("version 1 is running"));
        assert_eq!(
            run(&["call", "shop", "price", "12345678901234567123"]).stdout,
            "12345678901234567142\n"
        );
        let first = run(&["call", "shop", "id", "--idempotency-key", "a"]).stdout;
        assert_eq!(run(&["call", "shop", "id", "--idempotency-key", "a"]).stdout, first);
        assert_ne!(run(&["call", "shop", "id"]).stdout, first);
        assert!(run(&["logs", "shop"]).stdout.contains("a\\u{1b}[2J\n    b\n"));
        assert!(run(&["list"]).stdout.contains("running"));
        assert_eq!(run(&["rollback", "shop"]).code, 3);
        assert!(run(&["stop", "shop"]).stdout.contains("stopped"));
        assert_eq!(run(&["delete", "shop"]).code, 0);
        assert_eq!(run(&["list", "shop"]).code, 3);

        let mut prompt = binary::command(["batuta", "repl"]);
        prompt.args(&server);
        let typed = "(defactor box [n] (receive :get -> (reply n)))\n(def b (spawn box 41))\n(panic \"oops\")\n\
                 (println \"rows\" (query \"SELECT 1 AS one\"))\n(+ 1 (call b :get))\n";
        let said = binary::RunningCommand::start(prompt, typed.as_bytes()).finish();
        assert!(
            said.stdout.contains("rows [{:one 1}]") && said.stdout.ends_with("42\n"),
            "{}",
            said.stdout
        );
        assert!(said.stderr.contains("oops"), "{}", said.stderr);
        let sessions = "SELECT count(*) FROM sys.actors WHERE path LIKE '%/_repl-%'";
        node.client.wait_for_rows(sessions, &json!([[0]]));
        node.stop();
    });
}

#[test]
fn an_interrupted_function_has_an_unknown_outcome() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        client.create_log("begun", 1);
        client.deploy(
        "t",
        "(defn slow [] (append-value :begun 1) (loop [] (sleep 50) (recur))) (defn ready [] true)",
    );
        let restart = ("/v1/restarts", json!({ "path": "pyralog/pyramid/programs/t/_main" }));
        for (count, (path, body)) in (1..).zip([restart, ("/v1/programs/t/stop", json!({}))]) {
            let call = std::thread::spawn(move || client.try_call("t", "slow", json!([])));
            client.wait_for_rows("SELECT count(*) FROM begun", &json!([[count]]));
            success(http::post(client.0, path, &body)).unwrap();
            assert_refused(call.join().unwrap(), "timeout", "has stopped or moved");
            if count == 1 {
                let runs = || success(client.try_call("t", "ready", json!([]))).ok();
                eventually(runs).expect("the program restarts");
            }
        }
        node.stop();
    });
}
