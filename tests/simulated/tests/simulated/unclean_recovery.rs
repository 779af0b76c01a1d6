//! `pyralog node recover`: a single copy goes on when the other ones are lost.

use crate::copies::stored_batches;
use pyralog_simulated::simulate;
use pyralog_tests::checker::read_values;
use pyralog_tests::commands::{is_settled, run};
use pyralog_tests::kafka::{KafkaClient, PartitionState};
use pyralog_tests::pyramids::PyramidProcesses;
use pyralog_tests::replicated_log::{LOG, ReplicatedLogClient};
use pyralog_tests::{http, wait};
use serde_json::{Value, json};
use std::time::Duration;

const EVENTUALLY: Duration = Duration::from_secs(60);

fn state(cluster: &PyramidProcesses, at: usize) -> PartitionState {
    KafkaClient::connect(cluster.kafka(at)).unwrap().partitions(LOG).unwrap().remove(0)
}

fn wait_for_copies(cluster: &PyramidProcesses, at: usize, wanted: usize) {
    let is_complete = || {
        let PartitionState { leader, copies, in_sync, .. } = state(cluster, at);
        leader.is_some() && copies == wanted && in_sync == wanted && is_settled(cluster.http(at))
    };
    assert!(wait::holds(EVENTUALLY, is_complete), "{:?}\n{}", state(cluster, at), cluster.tails());
}

fn append(client: &mut ReplicatedLogClient, values: &[&str]) {
    for value in values {
        client.append(value.as_bytes(), EVENTUALLY).unwrap();
    }
}

fn values(cluster: &PyramidProcesses, at: usize) -> Vec<String> {
    let read = || read_values(&mut KafkaClient::connect(cluster.kafka(at)).ok()?, LOG, 0).ok();
    wait::until(EVENTUALLY, read).unwrap().into_iter().map(|(_, value)| value).collect()
}

/// Waits until Pyramid `at` says that `node` could recover the partition, and returns what it says.
fn wait_for_plan(cluster: &PyramidProcesses, at: usize, node: &str) -> Value {
    let path = format!("/v1/nodes/{node}/recover");
    let ask = || http::post(cluster.http(at), &path, &json!({ "log": LOG })).unwrap();
    let plan = wait::until(EVENTUALLY, || ask().json().ok()?["partitions"].get(0).cloned());
    plan.unwrap_or_else(|| panic!("{}\n{}", ask().body, cluster.tails()))
}

#[test]
fn a_copy_that_is_behind_goes_on_when_the_operator_accepts_the_loss() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        let mut client = ReplicatedLogClient::create(&cluster, &[]).unwrap();
        wait_for_copies(&cluster, 0, 3);
        append(&mut client, &["a", "b"]);
        let recover = ["node", "recover", "pyramid-3", "--accept-data-loss"];
        let refused = run(cluster.http(0), &recover);
        assert!(refused.contains("nothing was changed"), "{refused}");

        cluster.kill(2).unwrap();
        append(&mut client, &["lost-1", "lost-2", "lost-3"]);
        let lost_epoch = state(&cluster, 0).epoch;
        cluster.kill(0).unwrap();
        cluster.kill(1).unwrap();
        cluster.restart(2).unwrap();
        let plan = wait_for_plan(&cluster, 2, "pyramid-3");
        assert_eq!((&plan["end"], &plan["was_in_sync"]), (&json!(2), &json!(false)), "{plan}");
        let plan = run(cluster.http(2), &recover[..3]);
        assert!(plan.contains("pyramid-1 (down), pyramid-2 (down)"), "{plan}");
        assert_eq!(state(&cluster, 2).copies, 3, "nothing has changed yet");

        let recovered = run(cluster.http(2), &recover);
        assert!(
            recovered.contains("pyralog log alter replicated --replication-factor 3"),
            "{recovered}"
        );
        assert_eq!(client.append(b"c", EVENTUALLY).unwrap(), 2);
        assert_eq!(values(&cluster, 2), ["a", "b", "c"]);
        assert!(state(&cluster, 2).epoch > lost_epoch, "clients would ignore this leader");

        // The other nodes come back after all, with longer logs and a majority of the old circle.
        cluster.restart(0).unwrap();
        cluster.restart(1).unwrap();
        run(cluster.http(0), &["log", "alter", LOG, "--replication-factor=3"]);
        wait_for_copies(&cluster, 0, 3);
        append(&mut client, &["d"]);
        cluster.kill(2).unwrap();
        append(&mut client, &["e"]);
        assert_eq!(values(&cluster, client.node()), ["a", "b", "c", "d", "e"]);
        let data_dirs = cluster.stop().unwrap();
        assert_eq!(stored_batches(&data_dirs[0], 0), stored_batches(&data_dirs[1], 0));
    });
}

#[test]
fn two_copies_of_which_one_is_lost_go_on_without_a_loss() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        // Below feature level 3, two copies have no witness.
        let mut cluster = PyramidProcesses::start_with(folder.path(), 3, |_, plan| {
            plan.variable("PYRALOG_PYRAMID_FEATURE_LEVEL_MAX", "2")
        })
        .unwrap();
        let mut client = ReplicatedLogClient::create(&cluster, &[]).unwrap();
        run(cluster.http(0), &["log", "alter", LOG, "--replication-factor=2"]);
        wait_for_copies(&cluster, 0, 2);
        append(&mut client, &["a", "b"]);
        cluster.kill(0).unwrap();
        // The third Pyramid has no copy, and forwards the request.
        let plan = wait_for_plan(&cluster, 2, "pyramid-2");
        assert_eq!((&plan["end"], &plan["was_in_sync"]), (&json!(2), &json!(true)), "{plan}");
        run(cluster.http(2), &["node", "recover", "pyramid-2", "--accept-data-loss"]);
        append(&mut client, &["c"]);
        assert_eq!(values(&cluster, 1), ["a", "b", "c"]);
        run(cluster.http(2), &["node", "remove", "pyramid-1"]);
        run(cluster.http(2), &["log", "alter", LOG, "--replication-factor=2"]);
        wait_for_copies(&cluster, 2, 2);
    });
}
