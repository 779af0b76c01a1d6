//! Pyramids that return from a backup, or without a disk or their file of Raft groups.

use super::{Cluster, EVENTUALLY};
use pyralog_simulated::{copy_folder, simulate};
use pyralog_tests::commands::is_settled;
use pyralog_tests::kafka::KafkaClient;
use pyralog_tests::programs::{ProgramClient, success};
use pyralog_tests::pyramids::{PYRAMIDS, PyramidProcesses};
use pyralog_tests::replicated_log::{LOG, ReplicatedLogClient};
use pyralog_tests::{http, wait};
use rustix::process::Signal;
use serde_json::json;
use std::fs;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

impl Cluster {
    fn backup_of(&self, at: usize) -> PathBuf {
        self.folder.path().join(format!("backup-{at}"))
    }

    fn back_up(&mut self, at: usize) {
        self.nodes.stop_one(at).unwrap();
        self.copy_data(at);
    }

    fn copy_data(&self, at: usize) {
        copy_folder(self.nodes.data_dir(at), &self.backup_of(at));
    }

    /// Replaces the data directory of a Pyramid that does not run.
    fn roll_back(&self, at: usize) {
        fs::remove_dir_all(self.nodes.data_dir(at)).unwrap();
        fs::rename(self.backup_of(at), self.nodes.data_dir(at)).unwrap();
    }

    fn restore(&mut self, at: usize) {
        self.roll_back(at);
        self.nodes.spawn_restored(at).unwrap();
    }
}

#[test]
fn a_backup_and_a_copy_that_is_behind_wait_for_the_complete_one() {
    simulate(|| {
        let mut cluster = Cluster::start(&[]);
        cluster.append(5, b"old");
        cluster.back_up(0);
        // The other nodes know later starts than the backup.
        for _ in 0..2 {
            cluster.nodes.restart(0).unwrap();
            cluster.nodes.stop_one(0).unwrap();
        }
        cluster.nodes.restart(0).unwrap();
        cluster.nodes.kill(1).unwrap();
        let end = cluster.append(20, b"acknowledged");
        cluster.nodes.kill(0).unwrap();
        cluster.nodes.kill(2).unwrap();

        cluster.nodes.spawn(1).unwrap();
        cluster.restore(0);
        cluster.nodes.wait_ready(0).unwrap();
        assert!(cluster.client.start(Duration::from_secs(1)).is_err(), "the old log is served");
        // The node remembers that it was restored.
        cluster.nodes.stop_one(0).unwrap();
        cluster.nodes.spawn(0).unwrap();
        cluster.nodes.restart(2).unwrap();
        cluster.wait_in_sync(PYRAMIDS);
        cluster.wait_logged(0, "it is from a backup");
        cluster.nodes.kill(2).unwrap();
        cluster.check_records(end);
    });
}

#[test]
fn a_lost_disk_and_a_copy_that_is_behind_wait_for_the_complete_one() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let disk = folder.path().join("second");
        let nodes = PyramidProcesses::start_with(folder.path(), PYRAMIDS, |at, plan| match at {
            0 => plan.argument(format!("--disks={}", disk.display())),
            _ => plan,
        });
        let nodes = nodes.unwrap();
        // This log gets the first disk.
        ProgramClient(nodes.http(0)).create_log("kept", 1);
        let has_first = || nodes.data_dir(0).join("pyramid/logs/1/0").exists();
        assert!(wait::holds(EVENTUALLY, has_first));
        let client = ReplicatedLogClient::create(&nodes, &[]).unwrap();
        let mut cluster = Cluster { nodes, client, folder };
        cluster.wait_in_sync(PYRAMIDS);
        cluster.nodes.kill(1).unwrap();
        let end = cluster.append(20, b"acknowledged");
        cluster.nodes.kill(0).unwrap();
        cluster.nodes.kill(2).unwrap();
        assert!(disk.join("journals/1/logs/2/0").exists());
        fs::remove_dir_all(&disk).unwrap();

        cluster.nodes.spawn(1).unwrap();
        cluster.nodes.spawn_with(0, &format!("--lost-disk={}", disk.display())).unwrap();
        cluster.wait_logged(0, "a disk is given up");
        assert!(cluster.client.start(Duration::from_secs(3)).is_err(), "an empty log is served");
        // The node remembers the loss.
        cluster.nodes.kill(0).unwrap();
        cluster.nodes.spawn(0).unwrap();
        cluster.nodes.restart(2).unwrap();
        cluster.wait_in_sync(PYRAMIDS);
        cluster.wait_logged(0, "was on a lost disk");
        cluster.nodes.kill(2).unwrap();
        cluster.check_records(end);
    });
}

#[test]
fn a_partition_whose_disks_are_all_lost_can_be_recovered() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().to_owned();
        let disk = |at: usize| root.join(format!("second-{at}"));
        let nodes = PyramidProcesses::start_with(folder.path(), PYRAMIDS, |at, plan| {
            plan.argument(format!("--disks={}", disk(at).display()))
        });
        let nodes = nodes.unwrap();
        // This log gets the first disks.
        let client = ReplicatedLogClient::create(&nodes, &[]).unwrap();
        let has_first = |at| nodes.data_dir(at).join("pyramid/logs/1/0").exists();
        assert!(wait::holds(EVENTUALLY, || (0..PYRAMIDS).all(has_first)));
        ProgramClient(nodes.http(0)).create_log("lost", 1);
        let is_placed = |at| disk(at).join("journals/1/logs/2/0").exists();
        assert!(wait::holds(EVENTUALLY, || (0..PYRAMIDS).all(is_placed)));
        let mut cluster = Cluster { nodes, client, folder };
        let count = |cluster: &Cluster| {
            ProgramClient(cluster.nodes.http(0))
                .wait_for_rows("SELECT count(*) FROM lost", &serde_json::json!([[0]]))
        };
        count(&cluster);
        for at in 0..PYRAMIDS {
            cluster.nodes.kill(at).unwrap();
            fs::remove_dir_all(disk(at)).unwrap();
        }
        for at in 0..PYRAMIDS {
            cluster.nodes.spawn_with(at, &format!("--lost-disk={}", disk(at).display())).unwrap();
        }
        let recover =
            || cluster.run(0, &["node", "recover", "pyramid-1", "--accept-data-loss"]).stdout;
        assert!(
            wait::holds(EVENTUALLY, || recover().contains("lost/0")),
            "{}",
            cluster.nodes.tails()
        );
        count(&cluster);
    });
}

#[test]
fn a_cluster_goes_on_from_the_backups_of_all_nodes() {
    simulate(|| {
        let mut cluster = Cluster::start(&[]);
        // The second restore must go on above the epochs that the first one has skipped.
        for _ in 0..2 {
            // The last backup has the most records, and says that its node has left the chain.
            let mut end = 0;
            for at in 0..PYRAMIDS {
                end = cluster.append(5, b"in a backup");
                cluster.back_up(at);
                cluster.nodes.restart(at).unwrap();
            }
            cluster.append(5, b"lost with all disks");
            (0..PYRAMIDS).for_each(|at| cluster.nodes.kill(at).unwrap());

            (0..PYRAMIDS).for_each(|at| cluster.restore(at));
            cluster.wait_in_sync(PYRAMIDS);
            cluster.check_records(end);
            assert_eq!(cluster.client.append(b"later", EVENTUALLY).unwrap(), end);
        }
    });
}

#[test]
fn a_node_without_a_copy_follows_a_circle_that_has_begun_again() {
    simulate(|| {
        let mut cluster = Cluster::start(&[]);
        let outside = cluster.nodes.add().unwrap();
        let end = cluster.append(5, b"old");
        let wait_for_epoch_above = |cluster: &Cluster, earlier: i32| {
            let epoch = wait::until(EVENTUALLY, || {
                let mut client = KafkaClient::connect(cluster.nodes.kafka(outside)).ok()?;
                let state = client.partitions(LOG).ok()?.pop()?;
                (state.leader.is_some() && state.epoch > earlier).then_some(state.epoch)
            });
            epoch.unwrap_or_else(|| panic!("{}", cluster.nodes.tails()))
        };
        // The first table gets more commands than the second one.
        for at in 0..PYRAMIDS {
            cluster.back_up(at);
            cluster.nodes.restart(at).unwrap();
        }
        wait_for_epoch_above(&cluster, 0);

        (0..PYRAMIDS).for_each(|at| cluster.nodes.kill(at).unwrap());
        (0..PYRAMIDS).for_each(|at| cluster.restore(at));
        cluster.check_records(end);
        wait_for_epoch_above(&cluster, 1_000);
    });
}

#[test]
fn outputs_of_new_commands_arrive_after_the_only_copy_of_the_actors_was_restored() {
    simulate(|| {
        const PROGRAM: &str = "(defactor clerk [n] :durable true (init [] 0)
        (receive [:add id] -> (do (append :replicated {:value id}) (reply id) (recur (+ n 1)))))";
        let mut cluster = Cluster::start(&[]);
        let client = ProgramClient(cluster.nodes.http(0));
        client.deploy("bank", PROGRAM);
        let add = |ids: Range<u32>| {
            for id in ids.clone() {
                let (path, body) = ("/v1/actors/bank.clerk/a", json!(["add", id]));
                let key = id.to_string();
                let ask =
                    || http::post_with_header(client.0, path, &body, ("idempotency-key", &key));
                assert_eq!(wait::until(EVENTUALLY, || success(ask()).ok()), Some(json!(id)));
            }
            client.wait_for_rows("SELECT count(*) FROM replicated", &json!([[ids.end]]));
        };
        add(0..3);
        let altered = cluster.run(0, &["log", "alter", "__actors", "--replication-factor=1"]);
        assert_eq!(altered.code, 0, "{}", altered.stderr);
        assert!(wait::holds(EVENTUALLY, || is_settled(client.0)));
        for at in 0..PYRAMIDS {
            cluster.back_up(at);
            cluster.nodes.restart(at).unwrap();
            cluster.wait_in_sync(PYRAMIDS);
        }
        add(3..10);
        // One node after the other, so that the log with the outputs loses nothing.
        for at in 0..PYRAMIDS {
            cluster.nodes.kill(at).unwrap();
            cluster.restore(at);
            cluster.wait_logged(at, "it is from a backup");
            cluster.wait_in_sync(PYRAMIDS);
        }
        add(10..20);
    });
}

#[test]
fn a_cluster_heals_when_all_nodes_have_lost_their_raft_groups() {
    simulate(|| {
        let mut cluster = Cluster::start(&[]);
        cluster.append(5, b"on all nodes");
        cluster.nodes.kill(0).unwrap();
        let end = cluster.append(5, b"on two nodes");
        (1..PYRAMIDS).for_each(|at| cluster.nodes.kill(at).unwrap());
        for at in 0..PYRAMIDS {
            fs::remove_file(cluster.nodes.data_dir(at).join("pyramid/groups.redb")).unwrap();
            cluster.nodes.spawn(at).unwrap();
        }
        cluster.wait_in_sync(PYRAMIDS);
        cluster.check_records(end);
        cluster.append(1, b"later");
    });
}

#[test]
fn a_copy_that_is_ahead_of_a_rolled_back_leader_keeps_its_records() {
    simulate(|| {
        roll_back_the_leader(0);
    });
}

#[test]
fn a_copy_notices_other_records_in_its_epoch() {
    simulate(|| {
        roll_back_the_leader(30);
    });
}

/// The leader loses 20 acknowledged records, and takes new ones while the complete copy is down.
fn roll_back_the_leader(new_records: usize) {
    let mut cluster = Cluster::start(&[]);
    let old_end = cluster.append(5, b"old");
    // A snapshot of a running node.
    cluster.nodes.process(0).unwrap().halt().unwrap();
    cluster.copy_data(0);
    cluster.nodes.process(0).unwrap().signal(Signal::CONT).unwrap();
    cluster.nodes.kill(2).unwrap();
    let end = cluster.append(20, b"acknowledged");
    // A clean stop stores the commit offset.
    cluster.nodes.kill(0).unwrap();
    cluster.nodes.stop_one(1).unwrap();

    cluster.roll_back(0);
    [0, 2].into_iter().for_each(|at| cluster.nodes.spawn(at).unwrap());
    cluster.check_records(old_end);
    (0..new_records).for_each(|_| _ = cluster.append(1, b"other"));
    cluster.nodes.spawn(1).unwrap();
    cluster.wait_logged(1, "another copy lacks records that were acknowledged");
    let is_advised = || cluster.run(0, &["status"]).stdout.contains("node recover pyramid-2");
    assert!(wait::holds(EVENTUALLY, is_advised), "{}", cluster.nodes.tails());
    let recovered = cluster.run(1, &["node", "recover", "pyramid-2", "--accept-data-loss"]);
    assert_eq!(recovered.code, 0, "{}", recovered.stderr);
    assert!(wait::holds(EVENTUALLY, || cluster.leader() == 1));
    cluster.check_records(end);
}
