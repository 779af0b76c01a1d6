//! Upgrades of running actors, and automatic rollbacks.

use super::DevNode;
use pyralog_simulated::simulate;
use pyralog_tests::programs::{assert_refused, eventually, success};
use serde_json::json;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

/// A counter with one variable. `tick` is its next state.
fn narrow(tick: &str) -> String {
    format!(
        "(defactor counter [n] (receive :tick -> (recur {tick}) :value -> (reply n) :poison -> (panic \"poison\")))\n\
         (register :counter (spawn counter 0))\n"
    )
}

/// A counter with two variables, one of them a function.
fn wide(upgrade: &str, version: u64) -> String {
    format!(
        "(defn step [n] (+ n 1))\n\
         (defactor counter [n next] {upgrade}\n\
           (receive :tick -> (recur (next n) next) :value -> (reply n) :version -> (reply {version})))\n\
         (register :counter (spawn counter 0 step))"
    )
}

#[test]
fn an_upgrade_under_load_loses_no_message_and_keeps_the_state() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        client.deploy("c", &narrow("(+ n 1)"));
        let (is_done, sent) = (AtomicBool::new(false), AtomicU64::new(0));
        let wait_for_load = || {
            let before = sent.load(Ordering::SeqCst);
            eventually(|| (sent.load(Ordering::SeqCst) > before + 10).then_some(())).unwrap();
        };
        thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| {
                    while !is_done.load(Ordering::SeqCst) {
                        client.ask("c/counter", json!("tick"));
                        pyralog_tests::wait::pause(std::time::Duration::ZERO);
                        sent.fetch_add(1, Ordering::SeqCst);
                    }
                });
            }
            let upgrades = scope.spawn(|| {
                wait_for_load();
                assert_refused(
                    client.try_deploy("c", &wide("", 2)),
                    "program-invalid",
                    "(upgrade [n]",
                );
                // This version faults at the first message. The old one handles that message.
                client.deploy("c", &narrow("(+ n nil)"));
                let status = client.wait_for("c", |status| status["version"] == 1);
                assert!(
                    status["rolled_back"].as_str().unwrap().contains("version 2 failed"),
                    "{status}"
                );
                for version in 3..7 {
                    wait_for_load();
                    client.deploy("c", &wide("(upgrade [n] [n step])", version));
                    assert_eq!(client.ask("c/counter", json!("version")), version);
                }
                wait_for_load();
            });
            let outcome = upgrades.join();
            is_done.store(true, Ordering::SeqCst);
            outcome.unwrap();
        });
        assert_eq!(client.ask("c/counter", json!("value")), sent.load(Ordering::SeqCst));
        client.wait_for("c", |status| status["processes"] == 1);
        node.stop();
    });
}

#[test]
fn only_a_faulty_version_is_rolled_back() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        client.deploy("c", &narrow("(+ n 1)"));
        client.ask("c/counter", json!("tick"));
        pyralog_tests::wait::pause(std::time::Duration::ZERO);

        let faulty_top = narrow("(+ n 10)") + "(spawn counter 5) (println \"x\") (panic \"top\")";
        assert_refused(
            client.try_deploy("c", &faulty_top),
            "program-fault",
            "version 1 keeps running",
        );
        client.wait_for("c", |status| status["version"] == 1 && status["processes"] == 1);
        client.try_deploy("c", &wide("(upgrade [n] (panic \"convert\"))", 3)).unwrap();
        let status =
            client.wait_for("c", |status| status["version"] == 1 && status["latest_version"] == 3);
        assert!(status["rolled_back"].as_str().unwrap().contains("convert"), "{status}");
        client.ask("c/counter", json!("tick"));
        pyralog_tests::wait::pause(std::time::Duration::ZERO);
        assert_eq!(client.ask("c/counter", json!("value")), 2);

        // Both versions fault on this message, so the new one is not to blame.
        client.deploy("c", &narrow("(+ n 2)"));
        assert_refused(client.try_ask("c/counter", json!("poison")), "program-fault", "poison");
        let status = client.wait_for("c", |status| status["processes"] == 0);
        assert_eq!((&status["version"], &status["rolled_back"]), (&json!(4), &json!(null)));
        assert!(!client.logs("c").contains("version 4 is faulty"));

        // A supervisor stays as long as its children are the same.
        let supervised = |step: u32, children: &str| {
            format!(
                "(defactor w [n] (receive :next -> (do (reply (+ n {step})) (recur (+ n {step})))))\n\
             (defsupervisor s :children [{{:id :a :start (spawn w 0)}} {children}])"
            )
        };
        client.deploy("s", &supervised(1, ""));
        assert_eq!(client.ask("s/a", json!("next")), 1);
        client.deploy("s", &supervised(10, ""));
        assert_eq!(client.ask("s/a", json!("next")), 11);
        client.deploy("s", &supervised(10, "{:id :b :start (spawn w 5)}"));
        assert_eq!([client.ask("s/a", json!("next")), client.ask("s/b", json!("next"))], [10, 15]);
        node.stop();
    });
}

#[test]
fn a_rollback_repeats_no_effect_of_the_faulty_version() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        let version = |middle: &str| {
            format!(
                "(defactor till [n] (receive :sell -> (do (append :sales {{:value (str (scarab-id))}}) \
             (append :sales {{:value \"tax\"}}) {middle} (append :sales {{:value \"tax\"}}) (reply n) (recur (+ n 1)))))\n\
             (register :till (spawn till 0))"
            )
        };
        client.create_log("sales", 1);
        client.deploy("shop", &version(""));
        assert_eq!(client.ask("shop/till", json!("sell")), 0);
        client.deploy("shop", &version("(when (> n 0) (panic \"broken\"))"));
        assert_eq!(client.ask("shop/till", json!("sell")), 1);
        client.wait_for("shop", |status| status["version"] == 1);
        client
            .wait_for_rows("SELECT count(*), count(DISTINCT _value) FROM sales", &json!([[6, 3]]));
        node.stop();
    });
}

#[test]
fn a_rollback_neither_waits_for_a_taken_message_nor_keeps_a_faulty_worker() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        let version = |clause: &str| {
            format!(
                "(defactor sink [n] (receive [:ping who] -> (do (send who :pong) (recur (+ n 1)))\n\
               :get -> (reply n) [:item _] -> (recur (+ n 1))))\n\
             (defn job [] 1) (defactor worker [] (receive :x -> (reply 1)))\n\
             (defactor main [n] (receive :go -> (do {clause} (reply n) (recur (+ n 1)))))\n\
             (register :sink (spawn sink 0)) (register :main (spawn main 0))"
            )
        };
        for (name, clause, is_handled_again) in [
            ("taken", "(send :sink [:ping (self)]) (receive :pong -> 1)", false),
            ("spawned", "(call (spawn worker) :x) (send :sink [:item 1])", false),
            ("functions", "(send :sink [:item [job (fn [] n)]]) (repeatedly 20000 rand)", true),
        ] {
            let ask = || client.try_ask(&format!("{name}/main"), json!("go"));
            client.deploy(name, &version(clause));
            assert_eq!(success(ask()).unwrap(), 0);
            client.deploy(name, &version(&format!("{clause} (when (> n 0) (panic \"broken\"))")));
            match is_handled_again {
                true => assert_eq!(success(ask()).unwrap(), 1),
                false => assert_refused(ask(), "program-fault", "broken"),
            }
            client.wait_for(name, |status| status["version"] == 1);
            assert_eq!(success(ask()).unwrap(), 1 + u32::from(is_handled_again), "{name}");
            assert_eq!(client.ask(&format!("{name}/sink"), json!("get")), 3, "{name}");
        }
        node.stop();
    });
}

#[test]
fn a_top_level_that_waits_is_not_finished() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        client.deploy("w", "(sleep 200) (def late (now)) (defn ready [] (> late 0))");
        assert_eq!(client.call("w", "ready", json!([])), true);
        assert_refused(
            client.try_deploy("w", "(sleep 10) (panic \"x\")"),
            "program-fault",
            "keeps running",
        );
        client.wait_for("w", |status| status["version"] == 1);
        client.try_deploy("w", "(do (sleep 10) (panic \"late\"))").unwrap();
        client.wait_for("w", |status| {
            status["version"] == 1 && status["latest_version"] == 3 && status["state"] == "running"
        });

        // Another deployment replaces a blocked top level, at an upgrade and at a start.
        for name in ["w", "fresh"] {
            thread::scope(|scope| {
                scope.spawn(|| {
                    client.try_deploy(name, "(println \"blocked\") (receive :never -> 1) (now)")
                });
                eventually(|| client.logs(name).contains("blocked").then_some(())).unwrap();
                client.deploy(name, "(defn f [] 7)");
                assert_eq!(client.call(name, "f", json!([])), 7);
            });
        }
        node.stop();
    });
}

#[test]
fn an_upgrade_of_equal_size_converts_a_state_once() {
    simulate(|| {
        let node = DevNode::start();
        let client = node.client;
        let deploy = |upgrade: &str, version: u32| {
            let text = format!(
                "(defactor a [n] {upgrade} (receive :get -> (reply [{version} n])))\n\
             (def it (spawn a 5)) (register :a it)"
            );
            client.deploy("u", &text);
            client.ask("u/a", json!("get"))
        };
        assert_eq!(deploy("", 1), json!([1, 5]));
        assert_eq!(deploy("(upgrade [n] (* n 100))", 2), json!([2, 500]));
        client.change("u", "rollback");
        assert_eq!(client.ask("u/a", json!("get")), json!([2, 500]));
        assert_eq!(deploy("(upgrade [n] (* n 100))", 3), json!([3, 500]));
        assert_eq!(deploy("(upgrade [n] (+ n 1))", 4), json!([4, 501]));
        assert_eq!(deploy("", 5), json!([5, 501]));
        node.stop();
    });
}
