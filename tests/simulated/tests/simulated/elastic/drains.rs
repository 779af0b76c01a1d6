//! What a drain moves, what it refuses, and what it leaves behind.

use super::{EVENTUALLY, LOG, copies, name, partitions, wait_until_whole};
use crate::administration::{refused, wait_for_status};
use pyralog_simulated::simulate;
use pyralog_tests::commands::run;
use pyralog_tests::programs::ProgramClient;
use pyralog_tests::pyramids::PyramidProcesses;
use pyralog_tests::{http, wait};
use serde_json::json;
use std::net::SocketAddr;

/// The number of Raft groups that run on a Pyramid.
fn circles(http: SocketAddr) -> usize {
    http::get(http, "/v1/actors").unwrap().body.matches(r#""kind":"controller""#).count()
}

#[test]
fn a_drained_node_ends_empty_and_can_be_used_again() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let cluster = PyramidProcesses::start_with(folder.path(), 4, |_, plan| plan).unwrap();
        let client = ProgramClient(cluster.http(0));
        let logs = [(LOG, "3"), ("pairs", "2"), ("single", "1")];
        for (log, replicas) in logs {
            run(
                client.0,
                &["log", "create", log, "--partitions=4", "--replication-factor", replicas],
            );
            client
                .produce(log, (0..40).map(|at| json!({ "value": "x", "partition": at % 4 })))
                .unwrap();
        }
        let has_all_records = || {
            for (log, _) in logs {
                client.wait_for_rows(&format!("SELECT count(*) FROM {log}"), &json!([[40]]));
            }
        };
        assert!(circles(cluster.http(3)) > 0);

        let printed = run(client.0, &["node", "drain", &name(3), "--wait"]);
        assert!(printed.contains("pyramid-4 is empty"), "{printed}");
        wait_for_status(client.0, "planner: node pyramid-4 is drained; stop it");
        assert!(wait::holds(EVENTUALLY, || circles(cluster.http(3)) == 0), "its circles still run");
        has_all_records();
        run(client.0, &["log", "create", "later", "--partitions=4"]);
        assert_eq!(copies(&partitions(client.0, "later"), 3), 0);
        let refusal = refused(client.0, &["node", "drain", &name(2)]);
        assert!(
            refusal.contains("has 3 copies, but only 2 of the Pyramids would remain"),
            "{refusal}"
        );
        assert!(refused(client.0, &["node", "drain", "obelisk-1"]).contains("is no Pyramid"));

        run(client.0, &["node", "drain", &name(3), "--cancel"]);
        wait_until_whole(client.0, "the node gets partitions again", |all| copies(all, 3) >= 7);
        has_all_records();
    });
}

#[test]
fn a_drain_names_the_logs_that_cannot_move() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let cluster = PyramidProcesses::start(folder.path()).unwrap();
        let http = cluster.http(0);
        run(http, &["log", "create", "cache", "--partitions=3", "--set=pyralog.durability=memory"]);
        let refusal = refused(http, &["node", "drain", &name(1), "--wait"]);
        assert!(refusal.contains("cannot move: cache"), "{refusal}");
        wait_for_status(http, "1 partition cannot leave node pyramid-2: log cache is not synced");
    });
}
