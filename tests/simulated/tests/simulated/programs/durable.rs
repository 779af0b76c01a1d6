//! Durable actors, procedures, and triggers that meet faulty records.

use super::DevNode;
use pyralog_simulated::simulate;
use pyralog_tests::http;
use pyralog_tests::programs::{assert_refused, success};
use serde_json::{Value, json};

const BANK: &str = r#"
(defactor account [balance] :durable true
  (init [] 0)
  (receive
    [:add cents] -> (do (append :moves {:value cents})
                        (send :clerk cents)
                        (when (< (+ balance cents) 0) (panic "overdrawn"))
                        (reply (+ balance cents))
                        (recur (+ balance cents)))
    :balance -> (reply balance)
    :close -> :stop))
(defactor clerk [seen] (receive :seen -> (reply seen) cents -> (recur (conj seen cents))))
(register :clerk (spawn clerk []))
(defn deposit [name cents] (call (actor :account name) [:add cents]))
(defn seen [] (call :clerk :seen))
(defproc pair [a b] (append :moves {:value a}) (? (parse-int b)) (append :moves {:value (/ 10 a)}) (ok a))
"#;

#[test]
fn a_decision_is_committed_entirely_or_not_at_all() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        client.create_log("moves", 1);
        client.deploy("bank", BANK);
        assert_eq!(client.call("bank", "deposit", json!(["ada", 70])), 70);
        assert_refused(
            client.try_ask("bank.account/ada", json!(["add", -99])),
            "program-fault",
            "overdrawn",
        );
        assert_eq!(client.ask("bank.account/ada", json!(["add", -20])), 50);
        let seen =
            || Some(client.call("bank", "seen", json!([]))).filter(|seen| seen[1] != Value::Null);
        assert_eq!(pyralog_tests::programs::eventually(seen).unwrap(), json!([70, -20]));

        let pair = |key: &str, arguments: Value| {
            let (path, body) = ("/v1/programs/bank/call/pair", json!({ "args": arguments }));
            http::post_with_header(client.0, path, &body, ("idempotency-key", key))
        };
        assert_refused(pair("a", json!([0, "1"])), "program-fault", "zero");
        assert_eq!(success(pair("b", json!([1, "x"]))).unwrap(), json!({"error": "not-a-number"}));
        assert_eq!(success(pair("c", json!([5, "1"]))).unwrap(), json!({"ok": 5}));
        assert_refused(pair("c", json!([2, "1"])), "request-invalid", "");
        assert_refused(pair("d", json!([2])), "request-invalid", "is 2, not 1");

        let node = node.kill_and_restart();
        assert_eq!(success(pair("c", json!([5, "1"]))).unwrap(), json!({"ok": 5}));
        let wider = "(defactor account [balance owner] :durable true (init [] [0 nil]) (upgrade [balance] [balance \"?\"])\n\
                 (receive :all -> (reply [balance owner]) :close -> :stop))";
        client.deploy("bank", wider);
        assert_eq!(client.ask("bank.account/ada", json!("all")), json!([50, "?"]));
        client.ask("bank.account/ada", json!("close"));
        assert_eq!(client.ask("bank.account/ada", json!("all")), json!([0, null]));
        let moves = "SELECT text(_value)::BIGINT AS n FROM moves ORDER BY n";
        client.wait_for_rows(moves, &json!([[-20], [2], [5], [70]]));
        node.stop();
    });
}

#[test]
fn a_trigger_stops_at_a_faulty_record_or_skips_it() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        let program = |default: &str| {
            format!(
                "(deftrigger strict :on :in [r] (append :strict {{:value (:value r)}}) ({default}))\n\
             (deftrigger lenient :on :in :state 0 :on-fault :skip [sum r]\n\
               (append :lenient {{:value sum}}) (+ sum (! (parse-int (:value r)))))"
            )
        };
        let states = "SELECT name, state, next_offset FROM sys.triggers ORDER BY name";
        let values = |log: &str| format!("SELECT text(_value) FROM \"{log}\" ORDER BY _offset");
        client.deploy("t", &program("! (parse-int (:value r))"));
        client.wait_for_rows(
            states,
            &json!([["lenient", "waiting", null], ["strict", "waiting", null]]),
        );
        ["strict", "lenient", "in"].iter().for_each(|log| client.create_log(log, 1));
        client.produce("in", ["1", "x", "2", "3"].map(|value| json!({ "value": value }))).unwrap();
        client.wait_for_rows(states, &json!([["lenient", "running", 4], ["strict", "stopped", 1]]));
        client.wait_for_rows(&values("lenient"), &json!([["0"], ["1"], ["3"]]));
        client.wait_for_rows(&values("in.dead"), &json!([["x"]]));
        client.wait_for_rows(&values("strict"), &json!([["1"]]));
        assert!(client.logs("t").contains("stopped at offset 1 of partition 0"));

        client.deploy("t", &program("? (parse-int (:value r)) 0"));
        client.wait_for_rows(&values("strict"), &json!([["1"], ["x"], ["2"], ["3"]]));

        // A log with the same name is another log.
        success(http::request(client.0, "DELETE", "/v1/logs/in", None)).unwrap();
        client.create_log("in", 1);
        client.produce("in", [json!({ "value": "9" })]).unwrap();
        client.wait_for_rows(&values("lenient"), &json!([["0"], ["1"], ["3"], ["0"]]));
        node.stop();
    });
}

#[test]
fn a_trigger_beyond_the_end_of_its_log_continues_with_the_new_records() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        let unsynced = json!({ "name": "in", "partitions": 1, "settings": { "pyralog.durability": "page-cache" } });
        success(http::post(client.0, "/v1/logs", &unsynced)).unwrap();
        let produce = |value: &str| client.produce("in", [json!({ "value": value })]).unwrap();
        produce("kept");
        let logs = std::fs::read_dir(node.folder.path().join("data/pyramid/logs")).unwrap();
        let partitions = logs.map(|log| log.unwrap().path().join("0"));
        let partition = partitions.into_iter().find(|dir| dir.join("floor").exists()).unwrap();
        let segment = partition.join("00000000000000000000.segment");
        let kept_bytes = segment.metadata().unwrap().len();
        client.create_log("out", 1);
        client.deploy("t", "(deftrigger copy :on :in [r] (append :out {:value (:value r)}))");
        ["lost", "lost", "lost"].into_iter().for_each(produce);
        client.wait_for_rows("SELECT count(*) FROM out", &json!([[4]]));

        // A power failure takes the records that were not synced.
        let plan = node.process.plan.clone();
        node.process.kill().unwrap();
        std::fs::File::options().write(true).open(&segment).unwrap().set_len(kept_bytes).unwrap();
        let node = DevNode { process: plan.start().unwrap(), ..node };
        produce("new");
        let values = "SELECT text(_value) FROM out ORDER BY _offset";
        client.wait_for_rows(values, &json!([["kept"], ["lost"], ["lost"], ["lost"], ["new"]]));
        node.stop();
    });
}

#[test]
fn durable_state_outlasts_other_versions_and_oversized_records() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        ["a", "b", "out", "sizes"].iter().for_each(|log| client.create_log(log, 1));
        let produce =
            |log: &str, value: &str| client.produce(log, [json!({ "value": value })]).unwrap();
        let expect = |values: Value| {
            client.wait_for_rows("SELECT text(_value) FROM out ORDER BY _offset", &values)
        };
        let counting = "(deftrigger t :on :a :state 0 [n r] (append :out {:value (str (:value r) n)}) (+ n 1))";
        client.deploy("t", counting);
        produce("a", "x");
        expect(json!([["x0"]]));
        client.deploy("t", "(deftrigger t :on :b [r] (append :out {:value (:value r)}))");
        produce("b", "b");
        expect(json!([["x0"], ["b"]]));
        client.deploy("t", "(deftrigger t :on :a [r] (append :out {:value (:value r)}))");
        produce("a", "y");
        expect(json!([["x0"], ["b"], ["y"]]));
        client.deploy("t", counting);
        produce("a", "z");
        expect(json!([["x0"], ["b"], ["y"], ["z1"]]));
        let feeding = client.try_deploy("t", "(deftrigger t :on :__actors [r] nil)");
        assert_refused(feeding, "program-invalid", "internal log");

        client.produce("sizes", ["1", "600000", "2"].map(|size| json!({ "value": size }))).unwrap();
        client.deploy(
        "s",
        "(deftrigger t :on :sizes :state [] :on-fault :skip [all r] (conj all (str/repeat \"x\" (! (parse-int (:value r))))))\n\
         (defactor ticket [id] :durable true (init [] (next-counter :tickets)) (receive :id -> (reply id)))",
    );
        client.wait_for_rows(
            "SELECT next_offset FROM sys.triggers WHERE program = 's'",
            &json!([[3]]),
        );
        client.wait_for_rows("SELECT text(_value) FROM \"sizes.dead\"", &json!([["600000"]]));
        assert_eq!(client.ask("s.ticket/a", json!("id")), client.ask("s.ticket/a", json!("id")));
        node.stop();
    });
}

#[test]
fn after_a_rollback_an_upgraded_actor_keeps_its_version_until_it_is_converted() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        let narrow = |upgrade: &str| {
            format!(
                "(defactor tally [n] :durable true (init [] 0) {upgrade}\n\
               (receive :next -> (do (reply (+ n 1)) (recur (+ n 1)))))"
            )
        };
        let next = |key: &str| client.ask(&format!("t.tally/{key}"), json!("next"));
        client.deploy("t", &narrow(""));
        assert_eq!([next("a"), next("b")], [1, 1]);
        client.deploy(
            "t",
            "(def step (min 1 (now)))\n\
         (defactor tally [n calls] :durable true (init [] [0 0]) (upgrade [n] [n 0])\n\
           (receive :next -> (do (reply [(+ n 1) calls]) (recur (+ n 1) (+ calls step)))))",
        );
        assert_eq!(next("a"), json!([2, 0]));
        let warnings = client.change("t", "rollback")["warnings"].to_string();
        assert!(warnings.contains("[n calls] keep running version 2"), "{warnings}");
        assert_eq!([next("a"), next("b")], [json!([3, 1]), json!(2)]);
        assert!(client.logs("t").contains("some instances run version 2"), "{}", client.logs("t"));
        let node = node.kill_and_restart();
        assert_eq!(next("a"), json!([4, 2]));
        client.deploy("t", &narrow("(upgrade [n calls] n)"));
        assert_eq!([next("a"), next("b")], [5, 3]);
        node.stop();
    });
}

#[test]
fn a_cycle_of_calls_is_refused_before_its_last_call_is_made() {
    simulate(|| {
        let node = DevNode::start();
        let source = r#"
(defactor link [visits] :durable true
  (init [] 0)
  (receive
    [:visit []] -> (do (reply :end) (recur (+ visits 1)))
    [:visit path] -> (do (reply (try-call (actor :link (first path)) [:visit (rest path)] :within 25000))
                         (recur (+ visits 1)))
    :visits -> (reply visits)))
"#;
        node.client.deploy("ring", source);
        let visit = |path: Value| node.client.ask("ring.link/a", json!(["visit", path]));
        assert_eq!(visit(json!(["b", "c"])), json!({"ok": {"ok": "end"}}));
        assert_eq!(visit(json!(["b", "c", "a"])), json!({"ok": {"ok": {"error": "timeout"}}}));
        assert_eq!(node.client.ask("ring.link/a", json!("visits")), 2);
        let logs = node.client.logs("ring");
        assert!(logs.contains("ring.link/c → ring.link/a → ring.link/b → ring.link/c"), "{logs}");
    });
}

const TRANSFER: &str = r#"
(defactor counter [n] :durable true (init [] 0) (receive :n -> (reply n) k -> (recur (+ n k))))
(defproc transfer [cents to]
  (append-value :moves (- cents))
  (send (actor :counter "a") cents)
  (? (parse-int to))
  (append-value :moves cents)
  (ok cents))
"#;

#[test]
fn a_procedure_that_would_run_without_a_commit_is_refused() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        client.create_log("moves", 1);
        // The first deployment has a check of its own, because it creates the internal logs.
        for _ in 0..2 {
            let text = format!("(defn pay [] (transfer 5 \"x\")){TRANSFER}");
            let refused = client.try_deploy("bank", &text).unwrap();
            assert_eq!(refused.status, 400);
            assert_eq!(refused.json().unwrap()["diagnostics"][0]["place"]["line"], 1);
            client.deploy("bank", TRANSFER);
        }
        // The compiler does not see this call.
        client.create_log("orders", 1);
        let hidden = "(deftrigger pay :on :orders [to] (transfer 5 to)) (defn f [] (pay \"x\"))";
        client.deploy("bank", &format!("{hidden}{TRANSFER}"));
        assert_refused(client.try_call("bank", "f", json!([])), "program-fault", "not be atomic");
        assert_eq!(client.sql("SELECT count(*) FROM moves"), json!([[0]]));
        node.stop();
    });
}

#[test]
fn a_procedure_that_returns_an_error_adds_nothing_to_the_commit_of_its_caller() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        client.create_log("moves", 1);
        client.create_log("orders", 1);
        let callers = r#"
            (defproc both [n] (transfer n "1") (transfer 1000 "x") (transfer (inc n) "1"))
            (defproc undone [] (transfer 2000 "1") (error :no))
            (defactor teller [] :durable true (receive n -> (do (undone) (reply (both n)))))
            (deftrigger pay :on :orders [record] (both 5) (undone))"#;
        client.deploy("bank", &format!("{TRANSFER}{callers}"));
        assert_eq!(client.call("bank", "both", json!([1])), json!({"ok": 2}));
        assert_eq!(client.ask("bank.teller/a", json!(3)), json!({"ok": 4}));
        client.produce("orders", [json!({"value": "x"})]).unwrap();
        let moves = "SELECT count(*), sum(CAST(text(_value) AS BIGINT)) FROM moves";
        client.wait_for_rows(moves, &json!([[12, 0]]));
        let counted = "SELECT state FROM sys.durable_actors WHERE kind = 'bank.counter'";
        client.wait_for_rows(counted, &json!([[r#"{"n":21}"#]]));
        node.stop();
    });
}

#[test]
fn a_key_of_json_or_sql_keeps_its_whole_name_in_a_stored_state() {
    simulate(|| {
        let node = DevNode::start();
        let program = r#"
            (defactor units [seen] :durable true
              (init [] [:user/id])
              (receive "names" -> (reply (map name seen)) reading -> (recur (into seen (keys reading)))))
            (defn columns [] (map name (keys (first (query "SELECT 1 AS \"m/s\"")))))"#;
        node.client.deploy("p", program);
        node.client.ask("p.units/a", json!({"km/h": 50, "kitchen/temperature": 21}));
        assert_eq!(
            node.client.ask("p.units/a", json!("names")),
            json!(["id", "kitchen/temperature", "km/h"])
        );
        assert_eq!(node.client.call("p", "columns", json!([])), json!(["m/s"]));
        node.stop();
    });
}
