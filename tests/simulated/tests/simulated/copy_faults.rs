//! Faults around a log with three copies: backups, lost files, damage, paused
//! leaders and too few copies.

mod only_copies;
mod reads;
mod restores;
mod rollbacks;
mod slow_disks;
mod storage;

use pyralog_simulated::simulate;
use pyralog_tests::binary::{self, FinishedCommand};
use pyralog_tests::pyramids::{PYRAMIDS, PyramidProcesses};
use pyralog_tests::replicated_log::{LOG, ReplicatedLogClient};
use pyralog_tests::wait;
use std::time::Duration;
use tempfile::TempDir;

const EVENTUALLY: Duration = Duration::from_secs(60);

/// A cluster with one log, whose preferred leader is the first Pyramid.
struct Cluster {
    nodes: PyramidProcesses,
    client: ReplicatedLogClient,
    folder: TempDir,
}

impl Cluster {
    fn start(settings: &[(&str, &str)]) -> Cluster {
        let folder = tempfile::tempdir().unwrap();
        let nodes = PyramidProcesses::start(folder.path()).unwrap();
        let client = ReplicatedLogClient::create(&nodes, settings).unwrap();
        let mut cluster = Cluster { nodes, client, folder };
        cluster.wait_in_sync(PYRAMIDS);
        cluster
    }

    /// Appends records with `acks=all`. Returns the end of the log.
    fn append(&mut self, records: usize, value: &[u8]) -> i64 {
        let offsets = (0..records).map(|_| self.client.append(value, EVENTUALLY));
        offsets.last().unwrap().unwrap_or_else(|_| panic!("{}", self.nodes.tails())) + 1
    }

    /// Waits until a node serves reads. The client then is connected to it.
    fn leader(&mut self) -> usize {
        self.client.start(EVENTUALLY).unwrap_or_else(|_| panic!("{}", self.nodes.tails()));
        self.client.node()
    }

    fn wait_in_sync(&mut self, copies: usize) {
        let is_in_sync = wait::holds(EVENTUALLY, || {
            self.leader();
            let partitions = self.client.connection().and_then(|client| client.partitions(LOG));
            partitions.is_ok_and(|partitions| partitions[0].in_sync == copies)
        });
        assert!(is_in_sync, "{}", self.nodes.tails());
    }

    /// Checks that a consumer reads exactly `end` records.
    #[track_caller]
    fn check_records(&mut self, end: i64) {
        let batches = wait::until(EVENTUALLY, || {
            self.leader();
            self.client.connection().and_then(|client| client.read_all(LOG, 0)).ok()
        });
        let batches = batches.unwrap_or_else(|| panic!("{}", self.nodes.tails()));
        let records: i64 = batches.iter().map(|batch| i64::from(batch.record_count)).sum();
        assert_eq!(records, end, "{}", self.nodes.tails());
    }

    /// The output of a command that is sent to a node.
    fn run(&self, at: usize, arguments: &[&str]) -> FinishedCommand {
        let server = format!("--server=http://{}", self.nodes.http(at));
        binary::run(arguments.iter().copied().chain([server.as_str()]))
    }

    /// Waits until the log of a node has this text.
    #[track_caller]
    fn wait_logged(&self, at: usize, text: &str) {
        let process = self.nodes.process(at).unwrap();
        let is_logged = wait::holds(EVENTUALLY, || process.stderr().contains(text));
        assert!(is_logged, "no '{text}' in\n{}", process.tail());
    }
}

#[test]
fn a_node_that_has_missed_a_move_does_not_wait_for_a_dead_one() {
    simulate(|| {
        let mut cluster = Cluster::start(&[]);
        cluster.append(5, b"before");
        let new = cluster.nodes.add().unwrap();
        cluster.nodes.kill(2).unwrap();
        cluster.wait_in_sync(2);
        let replaced = cluster.run(0, &["node", "replace", "pyramid-2", "--with", "pyramid-4"]);
        assert_eq!(replaced.code, 0, "{}", replaced.stderr);
        // The second node still runs, and the first one has a circle with the new one.
        let has_copy = || cluster.nodes.data_dir(new).join("pyramid/logs/1/0").exists();
        assert!(wait::holds(EVENTUALLY, has_copy));
        cluster.wait_in_sync(3);
        let end = cluster.append(5, b"during the move");

        cluster.nodes.kill(1).unwrap();
        cluster.nodes.restart(2).unwrap();
        cluster.check_records(end);
        cluster.append(1, b"after");
    });
}
