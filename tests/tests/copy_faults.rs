//! Faults around a log with three copies, with real processes: backups, lost files, damage, paused
//! leaders and too few copies.

mod reads;
mod restores;
mod storage;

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
        Cluster::start_in(tempfile::tempdir().unwrap(), settings)
    }

    fn start_in(folder: TempDir, settings: &[(&str, &str)]) -> Cluster {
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

    /// Waits until the log of a node has this text.
    #[track_caller]
    fn wait_logged(&self, at: usize, text: &str) {
        let process = self.nodes.process(at).unwrap();
        let is_logged = wait::holds(EVENTUALLY, || process.stderr().contains(text));
        assert!(is_logged, "no '{text}' in\n{}", process.tail());
    }
}
