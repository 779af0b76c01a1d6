//! Pyramids whose disks go back to a snapshot without `--restored`, and crashes that must not look like that.

use pyralog_simulated::*;
use serde_json::json;
use std::path::PathBuf;

const ONE: &str = "pyramid-1";
const TWO: &str = "pyramid-2";
const THREE: &str = "pyramid-3";

/// A snapshot of the disk of a running node.
pub struct Snapshot {
    /// Each folder with its copy. `node.toml` stays in place, because a snapshot keeps its identity.
    folders: Vec<(PathBuf, PathBuf)>,
}

impl Snapshot {
    pub fn of(cluster: &Cluster, node: &str) -> Snapshot {
        let folders = ["pyramid", "journals"].map(|name| cluster.data_dir(node).join(name));
        let existing = folders.into_iter().filter(|folder| folder.exists());
        let folders = Vec::from_iter(existing.map(|folder| (folder, new_folder("snapshot"))));
        cluster.pause(node);
        folders.iter().for_each(|(folder, copy)| copy_folder(folder, copy));
        cluster.resume(node);
        Snapshot { folders }
    }

    pub fn roll_back(&self) {
        self.folders.iter().for_each(|(folder, copy)| copy_folder(copy, folder));
    }
}

/// Three Pyramids, and a log with five records on all of them.
fn start() -> (Cluster, KnownLog) {
    let cluster = Cluster::plan().pyramids(3).start();
    let mut log = KnownLog::create(&cluster, "orders", &[]);
    log.wait_in_sync();
    log.write(5);
    (cluster, log)
}

/// None of the nodes sees the end of another one.
fn cut_power(cluster: &Cluster, nodes: &[&str]) {
    nodes.iter().for_each(|node| cluster.pause(node));
    nodes.iter().for_each(|node| cluster.kill(node));
}

#[track_caller]
fn assert_status(cluster: &Cluster, texts: &[&str]) {
    let status = cluster.try_run(&["status"]).stdout;
    assert!(texts.iter().all(|text| status.contains(text)), "{status}");
}

/// The first node loses 20 records, which only the second one has. The other two run.
fn lose_records_while_the_third_is_down() -> (Cluster, KnownLog) {
    let (cluster, mut log) = start();
    cluster.kill(THREE);
    log.write(1);
    let snapshot = Snapshot::of(&cluster, ONE);
    log.write(20);
    cut_power(&cluster, &[ONE, TWO]);
    snapshot.roll_back();
    cluster.start_with(&[ONE, THREE], &[]);
    (cluster, log)
}

#[test]
fn one_crashed_copy_waits_for_the_other_one_that_was_in_sync() {
    simulate(|| {
        let (cluster, mut log) = lose_records_while_the_third_is_down();
        let waits = [
            "1 partition has no leader",
            "it waits for pyramid-2, because pyramid-1 has crashed",
            "pyralog node recover pyramid-1",
        ];
        assert_status(&cluster, &waits);
        // A clean stop does not make the node forget its crash.
        cluster.stop(ONE);
        cluster.start(ONE);
        assert_status(&cluster, &waits);

        cluster.start(TWO);
        log.wait_in_sync();
        cluster.kill(TWO);
        log.write(1);
        log.check_from(0);
    });
}

#[test]
fn a_crashed_copy_goes_on_alone_when_the_operator_accepts_the_loss() {
    simulate(|| {
        let (cluster, mut log) = lose_records_while_the_third_is_down();
        let plan = cluster.post("/v1/nodes/pyramid-1/recover", json!({}));
        let partition = &plan["partitions"][0];
        assert_eq!((&partition["end"], &partition["was_in_sync"]), (&json!(6), &json!(false)));
        cluster.run(&["node", "recover", ONE, "--accept-data-loss"]);
        log.records.truncate(6);
        log.write(1);
        log.check_from(0);
    });
}

/// Both running nodes believe that all three are in sync. Only the third one's commit offset shows the loss.
#[test]
fn a_log_that_ends_below_a_commit_offset_makes_all_partitions_wait() {
    simulate(|| {
        let (cluster, mut log) = start();
        let mut quiet = KnownLog::create(&cluster, "quiet", &[]);
        quiet.wait_in_sync();
        let snapshot = Snapshot::of(&cluster, ONE);
        log.write(5);
        // The commit offset is stored within a second.
        advance(2 * SECOND);
        cluster.kill(THREE);
        log.write(1);
        // The records get a later epoch than the next one in the snapshot's table.
        cluster.stop(TWO);
        cluster.start(TWO);
        log.write(20);
        quiet.write(20);
        cut_power(&cluster, &[ONE, TWO]);
        snapshot.roll_back();
        cluster.start_with(&[ONE, THREE], &[]);
        let cause = "it waits for pyramid-2, because the disk of pyramid-1 has lost";
        assert_status(&cluster, &["2 partitions have no leader", cause]);

        cluster.start(TWO);
        for log in [&mut log, &mut quiet] {
            log.wait_in_sync();
            log.write(1);
            log.check_from(0);
        }
    });
}

#[test]
fn two_of_three_copies_go_on_after_a_power_failure() {
    simulate(|| {
        let (cluster, mut log) = start();
        cut_power(&cluster, &[ONE, TWO, THREE]);
        cluster.start_with(&[ONE, THREE], &[]);
        log.write(1);
        log.check_from(0);
    });
}

#[test]
fn a_copy_that_has_been_in_sync_since_its_crash_suffices_after_a_clean_stop() {
    simulate(|| {
        let (cluster, mut log) = start();
        cluster.kill(ONE);
        cluster.start(ONE);
        log.wait_in_sync();
        cluster.kill(THREE);
        log.write(5);
        cluster.kill(TWO);
        cluster.stop(ONE);
        cluster.start_with(&[ONE, THREE], &[]);
        log.write(1);
        log.check_from(0);
    });
}
