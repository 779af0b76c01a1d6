//! `pyralog status` and `/readyz` of a node whose Obelisk cannot restart.

use pyralog_simulated::*;
use pyralog_tests::binary::RunningCommand;
use pyralog_tests::http;
use std::fs;

const NODE: &str = "pyramid-1";

fn readiness(cluster: &Cluster) -> (u16, String) {
    let response = http::get(cluster.node(NODE).http(), "/readyz").unwrap();
    (response.status, response.body)
}

/// The command ends only when the actor runs again.
fn restart(cluster: &Cluster, actor: &str) -> RunningCommand {
    let path = format!("pyralog/obelisk/{actor}");
    RunningCommand::start(cluster.command(&["actors", "restart", &path]), b"")
}

/// Checks the reports during several attempts to restart.
#[track_caller]
fn assert_stays_failed(cluster: &Cluster, cause: &str) {
    eventually("the failure", || readiness(cluster), |(status, _)| *status != 200);
    for _ in 0..3 {
        let expected = format!("failed: the Obelisk of this node does not work: {cause}\n");
        assert_eq!(readiness(cluster), (503, expected));
        let status = cluster.try_run(&["status"]);
        assert_eq!(status.code, 1, "{status:?}");
        let expected = format!("the Obelisk of node '{NODE}' does not work: {cause}");
        assert!(status.stderr.contains(&expected), "{status:?}");
        advance(SECOND);
    }
}

#[track_caller]
fn assert_recovers(cluster: &Cluster) {
    eventually("the recovery", || readiness(cluster), |(status, _)| *status == 200);
    cluster.run(&["status"]);
    cluster.run_retrying(&["log", "create", "later"]);
}

#[test]
fn a_node_reports_an_obelisk_whose_raft_replica_cannot_restart() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let folder = cluster.data_dir(NODE).join("obelisk");
        disks().set_hanging(&folder, true);
        let _restart = restart(&cluster, "replica");
        assert_stays_failed(&cluster, "its Raft replica has stopped");
        disks().set_hanging(&folder, false);
        assert_recovers(&cluster);
    });
}

#[test]
fn a_node_reports_an_obelisk_that_cannot_open_its_counters() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let (arena, moved) =
            (cluster.data_dir(NODE).join("obelisk/arena"), cluster.folder().join("arena"));
        fs::rename(&arena, &moved).unwrap();
        fs::create_dir(&arena).unwrap();
        let _restart = restart(&cluster, "arena");
        assert_stays_failed(&cluster, "the arena of counters has stopped");
        fs::remove_dir(&arena).unwrap();
        fs::rename(&moved, &arena).unwrap();
        assert_recovers(&cluster);
    });
}
