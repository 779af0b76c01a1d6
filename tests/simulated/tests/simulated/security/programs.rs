//! A program has only the rights of `Program:NAME`, and a prompt only those of its user.

use super::{NODE, ShortRequests, assert_contains, write_file};
use pyralog_simulated::*;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, Ordering};

const OTHER: &str = "
(defactor till [total] (receive :total -> (reply total) [:add n] -> (recur (+ total n))))
(register :till (spawn till 0))
";
/// Each function, its body, and the grant that it needs.
#[rustfmt::skip]
const EFFECTS: [(&str, &str, &str); 11] = [
    ("write", "(append-record :output {:value 1})", "--operation write --log output"),
    ("get-one", r#"(get-record :input "k")"#, "--operation read --log input"),
    ("read-all", "(read :input)", "--operation read --log input"),
    ("ask", r#"(query "SELECT count(*) AS n FROM input")"#, "--operation read --log input"),
    ("ask-nodes", r#"(query "SELECT name FROM sys.nodes")"#, "--operation describe --cluster"),
    ("count-up", "(next-counter :tickets)", "--operation write,create --counter tickets"),
    ("peek", "(counter-value :tickets)", "--operation describe --counter tickets"),
    ("tell", r#"(send "secret/till" [:add 0])"#, "--operation write --actor secret/till"),
    ("tell-later", r#"(send-after 1 "secret/till" [:add 0])"#, "--operation write --actor secret/till"),
    ("call-other", r#"(call "secret/till" :total)"#, "--operation write --actor secret/*"),
    ("fetch", "(call (actor :payer 1) :pay)", "--operation write --service 127.0.0.1"),
];
const OWN: &str = r#"
(defactor payer [n] :durable true
  (init [] 0)
  (receive
    :pay -> (do (http/request {:url "http://SERVICE/"} :paid) (reply n))
    [:paid _] -> (recur n)))
(defactor echo [] (receive :ping -> (reply :pong)))
(register :echo (spawn echo))
(defn own [] (call :echo :ping))
(defn look [] (str (find-actors "*") (find-actors {:kind :partition}) (whereis "secret/till") (query "SELECT name FROM sys.logs")))
(defproc commit-write [] (append-record :output {:value 2}))
(deftrigger copy :on :input :on-fault :skip [record] (append-record :copies {:value (:value record)}))
"#;

static SERVICE_WAS_CALLED: AtomicBool = AtomicBool::new(false);

/// Returns a cluster with the program `shop`, and the advice that its deployment has printed.
fn start_shop(plan: ClusterPlan) -> (Cluster, String) {
    let service = serve_http(|_| {
        SERVICE_WAS_CALLED.store(true, Ordering::Relaxed);
        Some(ServerResponse::new(200, ""))
    });
    let cluster = plan.secure().set("outbound_hosts", service).start();
    for log in ["input", "output", "copies", "secret"] {
        cluster.log(log).create(&[]);
    }
    cluster.produce("input", ["a", "b"]);
    cluster.run(&["batuta", "deploy", &write_file("secret.ba", OTHER)]);
    let functions = EFFECTS.map(|(name, body, _)| format!("(defn {name} [] {body})\n")).concat();
    let source = OWN.replace("SERVICE", &service.to_string()) + &functions;
    let deployed = cluster.try_run(&["batuta", "deploy", &write_file("shop.ba", &source)]);
    assert_eq!(deployed.code, 0, "{deployed:?}");
    (cluster, deployed.stderr)
}

#[test]
fn each_effect_of_a_program_needs_its_right() {
    simulate(|| {
        let (cluster, _) = start_shop(Cluster::plan().pyramids(3));
        let call = |node: &str, function: &str| {
            cluster.text_at(node, "POST", &format!("/v1/programs/shop/call/{function}"), json!({}))
        };
        for node in cluster.pyramids() {
            eventually(
                "an own actor",
                || call(&node, "own"),
                |own| *own == (200, r#""pong""#.into()),
            );
            let (status, seen) = call(&node, "look");
            assert!(
                status == 200 && seen.contains("shop/echo") && !seen.contains("secret"),
                "{seen}"
            );
            for function in EFFECTS.map(|(name, ..)| name).into_iter().chain(["commit-write"]) {
                let (status, text) = call(&node, function);
                assert_ne!(status, 200, "{function}");
                assert!(function == "fetch" || text.contains("Program:shop may not"), "{text}");
            }
        }
        assert_eq!(cluster.rows("SELECT count(*) FROM output"), ["0"]);
        assert_eq!(cluster.rows("SELECT count(*) FROM sys.counters"), ["0"]);
        for (function, _, rights) in EFFECTS {
            assert!(!SERVICE_WAS_CALLED.load(Ordering::Relaxed));
            cluster.grant("Program:shop", rights);
            let (status, text) = call(NODE, function);
            assert_eq!(status, 200, "{function}: {text}");
            cluster.shell(&format!("revoke Program:shop {rights}"));
        }
        wait_until("the committed request", || SERVICE_WAS_CALLED.load(Ordering::Relaxed));
    });
}

#[test]
fn a_trigger_without_rights_is_hidden_and_skips_no_record() {
    simulate(|| {
        let (cluster, advice) = start_shop(Cluster::plan());
        // Neither the user nor the program may describe the log of the trigger.
        let deployer = cluster.add_user("deployer", "--operation alter --program shop");
        assert_eq!(deployer.get("/v1/triggers"), json!({ "triggers": [] }));
        let reset = json!({ "name": "shop/copy", "to": "end" });
        assert_eq!(deployer.request("POST", "/v1/triggers/reset", reset).status, 404);

        let wait_for_denial = |text| {
            eventually(text, || cluster.get("/v1/triggers").to_string(), |all| all.contains(text));
        };
        cluster.produce("input", ["c"]);
        wait_for_denial("may not read log 'input'");
        let mut grants = advice.lines().filter_map(|line| line.strip_prefix("  pyralog grant "));
        cluster.shell(&format!("grant {}", grants.next().expect(&advice)));
        wait_for_denial("may not write log 'copies'");
        grants.for_each(|grant| _ = cluster.shell(&format!("grant {grant}")));
        eventually(
            "the copies",
            || cluster.values("copies", 0),
            |values| *values == ["a", "b", "c"],
        );
    });
}

#[test]
fn a_prompt_has_the_rights_of_its_user() {
    simulate(|| {
        let cluster = Cluster::plan().secure().start();
        cluster.log("input").create(&[]);
        cluster.produce("input", ["a"]);
        let [author, other] = ["author", "other"]
            .map(|name| cluster.add_user(name, "--operation alter --program mine"));
        let prompt = author.open_stream(NODE, "POST", "/v1/prompts", r#""prompt":"#);
        let opened: Value = serde_json::from_str(&prompt.line).unwrap();
        let path = format!("/v1/prompts/{}", opened["prompt"].to_string().trim_matches('"'));
        let form = json!({ "sources": [{ "name": "input", "text": "(read :input)" }] });
        let evaluate = |user: &Cluster| user.text_at(NODE, "POST", &path, form.clone());
        assert_contains(evaluate(&author).1, "User:author may not read");
        assert_eq!(evaluate(&other).0, 404);
        cluster.shell("grant author --consume --log=input");
        assert_contains(evaluate(&author).1, ":offset");
    });
}
