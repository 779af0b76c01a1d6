//! A program on three Pyramids, one of which is killed.

use super::kills::{WORD_COUNT, check_counts, produce_lines};
use pyralog_simulated::simulate;
use pyralog_tests::programs::{ProgramClient, eventually, success};
use pyralog_tests::pyramids::PyramidProcesses;
use pyralog_tests::rng::{SeededRng, seed};
use serde_json::json;

const ACTORS: &str = r#"
(defactor tally [n] (receive :next -> (do (reply [:count (+ n 1)]) (recur (+ n 1)))))
(defactor total [n] :durable true (init [] 0) (receive :next -> (do (reply (+ n 1)) (recur (+ n 1)))))
(def gate (spawn tally 0))
(register :gate gate)
(append :starts {:value "start"})
(defn local [] (monitor gate) (:definition (inspect :gate)))
(defproc by-address [] (match (call gate :next) [:count n] -> n))
(defproc by-name [] (match (call :gate :next) [:count n] -> n))
"#;

#[test]
fn a_program_runs_once_in_the_cluster_and_moves_when_its_node_dies() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        let clients = [0, 1, 2].map(|at| ProgramClient(cluster.http(at)));
        let mut rng = SeededRng::new(seed());
        for (log, partitions) in [("lines", 3), ("counts", 2), ("starts", 1)] {
            clients[0].create_log(log, partitions);
        }
        let text = |version: u64| {
            format!("{WORD_COUNT}{ACTORS}(defudf version :: [Int -> Int] [n] {version})")
        };
        let mut calls = 0;
        for (version, deployer) in (1..).zip(clients) {
            deployer.deploy("p", &text(version));
            for client in clients {
                assert_eq!(client.sql("SELECT p.version(0)"), json!([[version]]));
                assert_eq!(client.call("p", "by-address", json!([])), calls + 1);
                assert_eq!(client.call("p", "by-name", json!([])), calls + 2);
                calls += 2;
                assert_eq!(client.call("p", "local", json!([])), "tally");
                assert_eq!(client.ask("p.total/a", json!("next")), calls / 2);
                produce_lines(client, &mut rng);
            }
        }
        assert_eq!(clients[1].sql("SELECT count(*) FROM starts"), json!([[1]]));

        let home = clients[0].status("p")["node"].as_str().unwrap().to_owned();
        let dead = home.strip_prefix("pyramid-").unwrap().parse::<usize>().unwrap() - 1;
        let survivor = clients[(dead + 1) % 3];
        (0..5).for_each(|_| produce_lines(survivor, &mut rng));
        cluster.kill(dead).unwrap();
        survivor.wait_for("p", |status| {
            status["state"] == "running" && status["node"].as_str().is_some_and(|node| node != home)
        });
        (0..5).for_each(|_| produce_lines(survivor, &mut rng));
        // The actor in memory begins anew. The durable one has its state.
        for (count, at) in [(1, dead + 1), (2, dead + 2)] {
            let reply =
                eventually(|| success(clients[at % 3].try_call("p", "by-address", json!([]))).ok());
            assert_eq!(reply, Some(json!(count)));
        }
        assert_eq!(survivor.ask("p.total/a", json!("next")), calls / 2 + 1);
        assert_eq!(survivor.sql("SELECT count(*) FROM starts"), json!([[2]]));

        survivor.deploy("p", &text(4));
        cluster.restart(dead).unwrap();
        clients[dead].wait_for_rows("SELECT p.version(0)", &json!([[4]]));
        produce_lines(clients[dead], &mut rng);
        assert!(check_counts(clients[dead]) > 100);
        survivor.wait_for_rows(
            "SELECT count(*) FROM sys.processes WHERE actor = 'tally'",
            &json!([[1]]),
        );
        cluster.stop().unwrap();
    });
}
