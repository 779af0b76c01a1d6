//! Processes, their names, monitors and links, supervisors, and flocks.

use super::DevNode;
use pyralog_simulated::simulate;
use pyralog_tests::actors::kill_by_http;
use pyralog_tests::programs::{assert_refused, eventually};
use serde_json::{Value, json};

const PROCESSES: &str = r#"
(defactor tally [n]
  (receive
    :tick -> (recur (+ n 1))
    [:add k] -> (recur (+ n k))
    :value -> (reply n)
    :kinds -> (reply [:a #{1/2}])
    :crash -> (panic "crash")
    :close -> :terminate)
  (terminate [reason] (println "ends" reason)))
(defactor echo [] (receive message -> (reply [message])))
(defactor later [waiting]
  (receive
    :ask -> (do (send-after 10 (self) :answer) (recur (caller)))
    :answer -> (reply waiting :late)))
(defactor idler [parent] (receive :never -> nil :after 10 -> (do (send parent :idle) :stop)))
(def gate (spawn tally 10))
(register :gate gate)

(defn exit-of [actor] (receive [:exit a reason] when (= a actor) -> reason))
(defn watched [message]
  (let [a (spawn tally 0)] (monitor a) (send a message) (exit-of a)))
(defn linked [message]
  (let [a (spawn tally 0) b (spawn tally 0)]
    (link a b) (monitor a) (monitor b) (send a message) (exit-of a)
    (receive-timeout 100 [:exit _ reason] -> reason timeout -> (call b :value))))
(defn selective [] (send (self) 1) (send (self) :two) [(receive :two -> 2) (receive n -> n)])
(defn deferred [] (call (spawn later nil) :ask))
(defn idle [] (spawn idler (self)) (receive :idle -> true))
(defn flood [n] (let [a (spawn tally 0)] (dotimes [_ n] (send a :tick)) (call a :value)))
(defn failures []
  (let [a (spawn tally 0)] [(try-call a :crash) (try-call a :value) (try-call :nobody 1)]))
(defn state [] (:state (inspect gate)))
(defn far [] (spawn tally 0 :on 2))
"#;

#[test]
fn processes_exchange_messages_with_each_other_and_with_clients() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        client.deploy("p", PROCESSES);
        assert_eq!(client.ask("p/gate", json!("tick")), Value::Null);
        client.ask("p/gate", json!(["add", 5]));
        assert_eq!(client.ask("p/gate", json!("value")), 16);
        assert_eq!(client.ask("p/echo", json!({"a": "b"})), json!([{"a": "b"}]));
        assert_refused(
            client.try_ask("p/gate", json!(7)),
            "message-invalid",
            "no clause of `tally`",
        );
        for (function, arguments, expect) in [
            ("selective", json!([]), json!([2, 1])),
            ("deferred", json!([]), json!("late")),
            ("idle", json!([]), json!(true)),
            ("flood", json!([5_000]), json!(5_000)),
            ("state", json!([]), json!([16])),
            (
                "failures",
                json!([]),
                json!([{"error": "actor-ended"}, {"error": "no-actor"}, {"error": "no-actor"}]),
            ),
        ] {
            assert_eq!(client.call("p", function, arguments), expect, "{function}");
        }
        assert_refused(
            client.try_call("p", "far", json!([])),
            "program-fault",
            "not supported in a node",
        );
        let ends =
            r#"(defn ends [] [(watched :close) (watched :crash) (linked :close) (linked :crash)])"#;
        client.deploy("p", &format!("{PROCESSES}{ends}"));
        let expect = json!(["normal", {"error": "crash"}, 0, {"error": "crash"}]);
        assert_eq!(client.call("p", "ends", json!([])), expect);
        assert!(client.logs("p").contains("ends :normal"));

        // Another program gets Batuta's own values, and a partition answers in JSON.
        client.create_log("rides", 2);
        client.deploy("q", r#"(defn both [] [(pr-str (call "p/gate" :kinds)) (:high (call "partitions/rides/1" :status))])"#);
        assert_eq!(client.call("q", "both", json!([])), json!(["[:a #{1/2}]", 0]));
        let rows =
            client.sql("SELECT actor, version, unmatched FROM sys.processes WHERE name = 'p/gate'");
        assert_eq!(rows, json!([["tally", 2, 1]]));
        node.stop();
    });
}

const WORKERS: &str = r#"
(defactor worker [n]
  (receive :tick -> (recur (+ n 1)) :value -> (reply n) :crash -> (panic "crash") :close -> :stop))
"#;

#[test]
fn each_strategy_restarts_exactly_its_children() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        for (strategy, expect) in
            [("one-for-one", [1, 0, 1]), ("one-for-all", [0, 0, 0]), ("rest-for-one", [1, 0, 0])]
        {
            let children =
                ["a", "b", "c"].map(|id| format!("{{:id :{id} :start (spawn worker 0)}}"));
            let text = format!(
                "{WORKERS}(defsupervisor inner :strategy :{strategy} :max-restarts 9 :children [{}])\n\
             (defsupervisor outer :children [{{:id :inner :start (spawn inner)}}])",
                children.join(" ")
            );
            client.deploy(strategy, &text);
            let ask =
                |id: &str, message: &str| client.ask(&format!("{strategy}/{id}"), json!(message));
            let path = format!("pyralog/pyramid/programs/{strategy}/outer/inner");
            let running = format!(
                "SELECT sum(restarts) FROM sys.actors WHERE path LIKE '{path}/%' AND state = 'running'"
            );
            let restarted = expect.iter().filter(|value| **value == 0).count();
            ["a", "b", "c"].iter().for_each(|id| drop(ask(id, "tick")));
            assert_refused(
                client.try_ask(&format!("{strategy}/b"), json!("crash")),
                "program-fault",
                "crash",
            );
            client.wait_for_rows(&running, &json!([[restarted]]));
            assert_eq!(["a", "b", "c"].map(|id| ask(id, "value")), expect, "{strategy}");
            ask("b", "tick");
            assert_eq!(kill_by_http(&node.process.plan, &format!("{path}/b")).unwrap(), 200);
            client.wait_for_rows(&running, &json!([[2 * restarted]]));
            assert_eq!(ask("b", "value"), 0);
        }

        let kinds = "(defsupervisor kinds :max-restarts 9 :children [\
                 {:id :transient :start (spawn worker 0) :restart :transient}\
                 {:id :temporary :start (spawn worker 0) :restart :temporary}\
                 {:id :permanent :start (spawn worker 0)}])";
        client.deploy("kinds", &format!("{WORKERS}{kinds}"));
        for (id, message) in
            [("transient", "crash"), ("temporary", "crash"), ("permanent", "close")]
        {
            client.try_ask(&format!("kinds/{id}"), json!(message)).unwrap();
        }
        client.ask("kinds/transient", json!("close"));
        client.wait_for("kinds", |status| status["actors"] == json!(["kinds/permanent"]));
        assert_eq!(client.ask("kinds/permanent", json!("value")), 0);

        // The parts of the runtime are supervised, too.
        for part in ["/kinds/_main", "/kinds/kinds", "/kinds", "/_catalog", ""] {
            client.ask("kinds/permanent", json!("tick"));
            let path = format!("pyralog/pyramid/programs{part}");
            assert_eq!(kill_by_http(&node.process.plan, &path).unwrap(), 200);
            let is_new = || client.try_ask("kinds/permanent", json!("value")).unwrap().body == "0";
            assert!(
                eventually(|| is_new().then_some(())).is_some(),
                "{path}: {}",
                client.logs("kinds")
            );
            client.wait_for("kinds", |status| {
                status["state"] == "running" && status["processes"] == 3
            });
        }

        // A program may start before one that it needs.
        assert_refused(
            client.try_deploy("early", "(call \"late/echo\" 1)"),
            "program-fault",
            "no-actor",
        );
        client.deploy("late", "(defactor echo [] (receive n -> (reply n)))");
        client.wait_for("early", |status| status["state"] == "running");

        let hopeless = "(defactor bomb [n] (receive :never -> nil :after 1 -> (panic \"again\")))\
                    (defsupervisor top :max-restarts 1 :children [{:id :bomb :start (spawn bomb 0)}])";
        client.try_deploy("hopeless", hopeless).unwrap();
        client
            .wait_for("hopeless", |status| status["state"] == "failed" && status["processes"] == 0);
        assert_eq!(client.logs("hopeless").matches("gives up").count(), 3);
        node.stop();
    });
}

const FLOCKS: &str = r#"
(defactor worker [n] (receive :size -> (reply n) :close -> :stop))
(defn hire [n] (register (str "worker/" n) (spawn worker n)))
(hire 1) (hire 2)
(defflock workers :pattern "worker/*")
(def total (deploy-reduce workers + 0 #(call % :size)))
(def shares (deploy-map workers (fn [_ share] share) [:a :b :c :d :e :f]))
(def records (deploy-reduce {:kind :partition :log :rides} + 0 #(:high (call % :status)) :every 20))
(defactor watcher [tags]
  (init [] (do (watch total) []))
  (receive :tags -> (reply tags) [tag & _] -> (recur (conj tags tag))))
(register :watcher (spawn watcher nil))
(defn views [] [@total (vals @shares) @records (count (find-actors workers))])
"#;

#[test]
fn views_follow_their_flocks() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        client.create_log("rides", 3);
        client.deploy("f", FLOCKS);
        let expect_views = |expect: Value| {
            let views = || client.call("f", "views", json!([]));
            assert!(eventually(|| (views() == expect).then_some(())).is_some(), "{}", views());
        };
        expect_views(json!([3, [["a", "c", "e"], ["b", "d", "f"]], 0, 2]));
        // A spawned actor runs its `init` before its first message, so the second reply has the events.
        client.ask("f/watcher", json!("tags"));
        assert_eq!(client.ask("f/watcher", json!("tags")), json!(["initial", "initial"]));
        client.call("f", "hire", json!([4]));
        client.produce("rides", (0..10).map(|ride| json!({"value": ride.to_string()}))).unwrap();
        expect_views(json!([7, [["a", "d"], ["b", "e"], ["c", "f"]], 10, 3]));
        client.ask("f/worker/1", json!("close"));
        expect_views(json!([6, [["a", "c", "e"], ["b", "d", "f"]], 10, 2]));
        assert_eq!(
            client.ask("f/watcher", json!("tags")),
            json!(["initial", "initial", "added", "removed"])
        );
        node.stop();
    });
}
