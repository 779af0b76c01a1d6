//! Pyramids that start from archives of their data directories.

use super::checks::assert_contains;
use super::of_replicas;
use super::shop::Shop;
use pyralog_simulated::*;
use regex::Regex;
use serde_json::json;
use std::path::PathBuf;
use std::thread;

/// The first epoch of a move waits for half of the election timeout. A long one leaves time for a kill before it.
const ELECTION_TIMEOUT: &str = "raft_election_timeout_ms";

/// Stops a node, copies its data directory, and starts it again.
#[track_caller]
pub fn take_archive(cluster: &Cluster, node: &str) -> PathBuf {
    let archive = new_folder("archive");
    cluster.stop(node);
    copy_folder(&cluster.data_dir(node), &archive);
    cluster.start(node);
    archive
}

fn kill_pyramids(cluster: &Cluster) {
    cluster.running().iter().for_each(|node| cluster.kill(node));
}

#[track_caller]
fn start_restored(cluster: &Cluster) {
    cluster.start_with(&cluster.pyramids(), &["--restored"]);
}

#[track_caller]
fn create_with_replicas(cluster: &Cluster, name: &str, replicas: usize) -> KnownLog {
    KnownLog::of(cluster.log(name).create_with(&[], json!({ "replication_factor": replicas })))
}

#[track_caller]
fn set_replicas(log: &Log, replicas: usize) {
    log.cluster.request("PATCH", &log.path(), json!({ "replication_factor": replicas })).ok();
}

/// Its node restarts without the flag, before the new node of a move is restored.
#[test]
fn the_longest_archive_outlasts_a_restart() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(2).start();
        let (longest, older) = ("pyramid-1", "pyramid-2");
        let mut log = create_with_replicas(&cluster, "rides", 2);
        log.write(20);
        let archive = take_archive(&cluster, older);
        log.wait_in_sync();
        log.write(30);
        // The first new node becomes the witness of the two replicas.
        let (witness, late) = (cluster.add_pyramid(), cluster.add_pyramid());
        set_replicas(&log, 4);
        kill_pyramids(&cluster);
        copy_folder(&archive, &cluster.data_dir(older));
        cluster.start_with(&[longest, older, &witness], &["--restored"]);
        cluster.stop(longest);
        cluster.spawn(longest, &[]);
        cluster.spawn(&late, &["--restored"]);
        cluster.wait_ready(longest);
        cluster.wait_ready(&late);
        cluster.wait_connected();
        log.wait_in_sync();
        log.check_from(0);
    });
}

/// One partition is being copied. The others have just begun to move.
#[test]
fn moves_continue_after_a_restore() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        cluster.run(&["cluster", "set", "copy_rate=1MB"]);
        let moves = [("copying", 2, 3), ("growing", 2, 3), ("shrinking", 3, 2), ("single", 3, 1)];
        let mut logs = moves.map(|(name, before, after)| {
            let mut log = create_with_replicas(&cluster, name, before);
            log.write(if name == "copying" { 4_000 } else { 20 });
            (log, after)
        });
        let [(copying, _), others @ ..] = &logs;
        set_replicas(copying, 3);
        eventually(
            "the first records of the new replica",
            || of_replicas(copying, "end"),
            |ends| ends.len() == 3 && ends.iter().all(|end| end.as_i64() > Some(0)),
        );
        thread::scope(|scope| {
            for (log, after) in others {
                scope.spawn(|| set_replicas(log, *after));
            }
        });
        let ends = of_replicas(copying, "end");
        assert!(ends.iter().any(|end| *end != copying.end()), "the copy has ended too early");
        kill_pyramids(&cluster);
        start_restored(&cluster);
        cluster.run(&["cluster", "set", "copy_rate=100MB"]);
        for (log, after) in &mut logs {
            let has_moved = |in_sync: &Vec<_>| *in_sync == vec![json!(true); *after];
            eventually(&log.name, || of_replicas(log, "in_sync"), has_moved);
            log.write(1);
            log.check_from(0);
        }
    });
}

#[test]
fn actors_that_have_lost_changes_are_listed() {
    simulate(|| {
        let (cluster, node) = (Cluster::plan().pyramids(1).start(), "pyramid-1");
        let shop = Shop::open(&cluster, &[]);
        shop.pay("a b");
        shop.expect("a1 b2");
        let affected = "SELECT key FROM sys.durable_actors WHERE lost_from IS NOT NULL";
        let archive = take_archive(&cluster, node);
        shop.pay("c");
        shop.expect("a1 b2 c3");
        assert_eq!(cluster.sql(affected), [""; 0]);
        let [lost] = &cluster.sql("SELECT changed FROM sys.durable_actors")[..] else {
            panic!("there is one actor");
        };
        cluster.stop(node);
        copy_folder(&archive, &cluster.data_dir(node));
        start_restored(&cluster);
        shop.pay("d");
        shop.expect("a1 b2 d3");
        let warning = Regex::new("does so again.*book/payments/0 offset=2").unwrap();
        assert!(warning.is_match(&cluster.log_of(node)));
        cluster.stop(node);
        start_restored(&cluster);
        shop.pay("e");
        shop.expect("a1 b2 d3 e4");
        let covers_loss = format!("'{lost}' BETWEEN lost_from AND lost_until");
        let is_recent = "lost_from > now() - INTERVAL '1 hour'";
        assert_eq!(cluster.sql(&format!("{affected} AND {covers_loss} AND {is_recent}")), ["shop"]);
    });
}

/// A restore ignores the new replica until they know of it, so it must not take over.
#[test]
fn a_new_replica_waits_for_the_obelisks() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(1).set(ELECTION_TIMEOUT, 6_000).start();
        let mut log = create_with_replicas(&cluster, "rides", 1);
        log.write(20);
        cluster.add_pyramid();
        cluster.add_pyramid();
        set_replicas(&log, 3);
        cluster.kill(OBELISK);
        eventually("the copied records", || of_replicas(&log, "end"), |ends| *ends == [20; 3]);
        // A replica asks to join after 3 s.
        advance(8 * SECOND);
        assert_eq!(of_replicas(&log, "in_sync").iter().filter(|flag| **flag == true).count(), 1);
        kill_pyramids(&cluster);
        cluster.start(OBELISK);
        cluster.set(ELECTION_TIMEOUT, 1_000);
        start_restored(&cluster);
        log.wait_in_sync();
        log.write(1);
        log.check_from(0);
    });
}

/// The lost node and its replacement are both restored. Either could have the last records.
#[test]
fn a_restore_during_a_replacement_needs_a_recovery() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).set(ELECTION_TIMEOUT, 6_000).start();
        let mut log = KnownLog::create(&cluster, "rides", &[]);
        log.write(20);
        cluster.add_pyramid();
        cluster.kill("pyramid-2");
        cluster.run_retrying(&["node", "replace", "pyramid-2", "--with=pyramid-4"]);
        kill_pyramids(&cluster);
        cluster.set(ELECTION_TIMEOUT, 1_000);
        start_restored(&cluster);
        let status = || cluster.try_run(&["status"]).stdout;
        eventually("the remedy", status, |text| text.contains("choose the longest copy"));
        let report = cluster.run(&["node", "recover", "pyramid-1", "--accept-data-loss"]);
        assert_contains(&report, "rides/0");
        log.write(1);
        log.check_from(0);
    });
}
