//! Obelisks and three Pyramids. Each node has its own host, and each Pyramid its own disk.

use crate::batch::{PlainRecord, encode};
use crate::broker_search::{BrokerSearch, SearchedService};
use crate::http::{self, HttpResponse};
use crate::kafka::{KafkaClient, PartitionState};
use crate::network::ClusterProcesses;
use crate::network::hosts::{self, NetworkHosts};
use crate::node::READY_TIMEOUT;
use crate::pyramids::PYRAMIDS;
use crate::volume::{self, Volume};
use crate::wait;
use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::fs;
use std::net::SocketAddr;
use std::time::Duration;
use tempfile::TempDir;

/// The time until all copies are in sync again.
const IN_SYNC_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between two questions about the copies. More questions would slow down the nodes.
const ASK_INTERVAL: Duration = Duration::from_millis(20);
/// The time until a node notices that its disk is full.
const DISK_FULL_TIMEOUT: Duration = Duration::from_secs(30);
/// The size of each disk. Its image is sparse.
const DISK_BYTES: u64 = 2 << 30;
/// Each full disk leaves large batches on the other disks, and a long run has many.
const FULL_RUN_DISK_BYTES: u64 = 8 << 30;
/// The last bytes of a full disk are written, and the bytes before them only allocated.
const WRITTEN_BYTES: u64 = 4 << 20;
/// A batch of this size needs new space on the disk at once. A small one has room in the WAL.
const BULK_BYTES: usize = 900_000;
/// The log for these batches.
pub const BULK_LOG: &str = "bulk";

/// The nodes with their hosts and disks. Pyramids have the numbers 0 to 2.
#[derive(Debug)]
pub struct HealingCluster {
    processes: ClusterProcesses,
    /// The Obelisks come first.
    pub hosts: NetworkHosts,
    disks: Vec<Volume>,
    obelisks: usize,
    /// The number of Pyramids that were replaced.
    replaced: usize,
    _folder: TempDir,
}

/// Checks that this machine can have such a cluster.
///
/// # Panics
/// With the reason, if it cannot.
pub fn require_machines() {
    hosts::require_hosts();
    volume::require_volumes();
}

impl HealingCluster {
    /// Starts all nodes, with default settings, and waits until they are connected.
    pub fn start(obelisks: usize) -> Result<HealingCluster> {
        let folder = tempfile::tempdir()?;
        let hosts = NetworkHosts::new(obelisks + PYRAMIDS)?;
        let disk = |at| {
            let folder = folder.path().join(format!("disk-{}", at + 1));
            fs::create_dir(&folder)?;
            let bytes = if crate::is_full_run() { FULL_RUN_DISK_BYTES } else { DISK_BYTES };
            Volume::create(&folder, bytes)
        };
        let disks = (0..PYRAMIDS).map(disk).collect::<Result<Vec<_>>>()?;
        let nodes = (obelisks, PYRAMIDS);
        let processes = ClusterProcesses::plan_nodes(folder.path(), nodes, |at, mut plan| {
            if let Some(pyramid) = at.checked_sub(obelisks) {
                plan.data_dir = disks[pyramid].path().join("data");
            }
            hosts.configure(at, plan)
        });
        let processes = processes.start()?;
        let cluster =
            HealingCluster { processes, hosts, disks, obelisks, replaced: 0, _folder: folder };
        let are_brokers = || {
            (0..PYRAMIDS).all(|at| {
                let client = KafkaClient::connect(cluster.kafka(at));
                client.and_then(|mut client| client.brokers()).is_ok_and(|all| all.len() == 3)
            })
        };
        let connected = wait::holds(READY_TIMEOUT, are_brokers);
        ensure!(connected, "the Pyramids are not connected\n{}", cluster.log_tails());
        Ok(cluster)
    }

    /// Creates a log with three copies of each partition, and waits until they are in sync.
    pub fn create_log(&self, name: &str, partitions: usize) -> Result<()> {
        let body = json!({ "name": name, "partitions": partitions, "replication_factor": 3 });
        let created = http::post(self.plan(0).http(), "/v1/logs", &body)?;
        ensure!(created.status == 201, "{}", created.body);
        self.wait_in_sync(name)
    }

    /// The Kafka address of a Pyramid.
    pub fn kafka(&self, pyramid: usize) -> SocketAddr {
        self.plan(pyramid).kafka()
    }

    /// The Kafka addresses of all Pyramids.
    pub fn brokers(&self) -> Vec<SocketAddr> {
        (0..PYRAMIDS).map(|pyramid| self.kafka(pyramid)).collect()
    }

    /// The Pyramid with this Kafka address.
    pub fn pyramid_at(&self, kafka: SocketAddr) -> Option<usize> {
        (0..PYRAMIDS).find(|pyramid| self.kafka(*pyramid) == kafka)
    }

    /// The number of a Pyramid's host.
    pub fn host(&self, pyramid: usize) -> usize {
        self.obelisks + pyramid
    }

    /// The partitions of a log, as one Pyramid describes them.
    pub fn partitions(&self, pyramid: usize, log: &str) -> Result<Vec<PartitionState>> {
        KafkaClient::connect_within(self.kafka(pyramid), Duration::from_secs(1))?.partitions(log)
    }

    /// The leader of each partition, as one Pyramid knows it.
    pub fn leaders(&self, pyramid: usize, log: &str) -> Result<Vec<Option<usize>>> {
        let leader = |state: PartitionState| self.pyramid_at(state.leader?);
        Ok(self.partitions(pyramid, log)?.into_iter().map(leader).collect())
    }

    /// The Pyramid that coordinates a group.
    pub fn coordinator(&self, group: &str) -> Result<usize> {
        let (code, address) = KafkaClient::connect(self.kafka(0))?.coordinator(group)?;
        let coordinator = address.and_then(|address| self.pyramid_at(address));
        coordinator.with_context(|| format!("{group} has no coordinator: code {code}"))
    }

    /// The Pyramid that leads the Raft group of the three.
    pub fn controller(&self) -> Result<usize> {
        let leads = |pyramid: &usize| {
            let tree = http::get(self.plan(*pyramid).http(), "/v1/actors");
            tree.and_then(|tree| tree.json()).is_ok_and(|tree| has_leading_controller(&tree))
        };
        wait::until(IN_SYNC_TIMEOUT, || (0..PYRAMIDS).find(leads)).context("no controller")
    }

    /// Waits until every Pyramid says that each partition has a leader and all copies are in sync.
    pub fn wait_in_sync(&self, log: &str) -> Result<()> {
        let is_whole = |state: &PartitionState| {
            state.leader.is_some() && state.copies > 0 && state.in_sync == state.copies
        };
        let are_whole = || {
            std::thread::sleep(ASK_INTERVAL);
            (0..PYRAMIDS).all(|pyramid| {
                self.partitions(pyramid, log).is_ok_and(|all| all.iter().all(is_whole))
            })
        };
        let states = || (0..PYRAMIDS).map(|at| self.partitions(at, log)).collect::<Vec<_>>();
        ensure!(
            wait::holds(IN_SYNC_TIMEOUT, are_whole),
            "not all copies of {log} are in sync: {:#?}\n{}",
            states(),
            self.log_tails()
        );
        Ok(())
    }

    /// SIGKILL.
    pub fn kill(&mut self, pyramid: usize) -> Result<()> {
        self.processes.kill(self.obelisks + pyramid)
    }

    /// Starts a Pyramid that was killed or stopped, and waits until it is ready.
    pub fn start_again(&mut self, pyramid: usize) -> Result<()> {
        self.processes.spawn(self.obelisks + pyramid)?;
        self.processes.wait_ready(self.obelisks + pyramid)
    }

    /// Empties the disk of a dead Pyramid, and starts a new node there. Gives it the copies of the old
    /// one, as an operator would.
    pub fn replace(&mut self, pyramid: usize) -> Result<()> {
        let at = self.obelisks + pyramid;
        fs::remove_dir_all(&self.plan(pyramid).data_dir)?;
        self.replaced += 1;
        let old = format!("/v1/nodes/{}", self.processes.name(at));
        let new = format!("pyramid-{}", PYRAMIDS + self.replaced);
        self.processes.rename(at, new.clone());
        self.start_again(pyramid)?;
        let witness = self.plan((pyramid + 1) % PYRAMIDS).http();
        // The first request waits until the new node is known, the second one until the old one is no
        // longer needed.
        let replace = || http::post(witness, &format!("{old}/replace"), &json!({ "with": new }));
        self.repeat_until_accepted(replace)?;
        self.repeat_until_accepted(|| http::request(witness, "DELETE", &old, None))
    }

    fn repeat_until_accepted(&self, request: impl Fn() -> Result<HttpResponse>) -> Result<()> {
        let mut last = None;
        let is_accepted = wait::holds(IN_SYNC_TIMEOUT, || {
            std::thread::sleep(ASK_INTERVAL);
            last.insert(request()).as_ref().is_ok_and(|response| response.status == 200)
        });
        ensure!(is_accepted, "{last:?}\n{}", self.log_tails());
        Ok(())
    }

    /// SIGTERM. The process must exit successfully.
    pub fn stop(&mut self, pyramid: usize) -> Result<()> {
        self.processes.stop(self.obelisks + pyramid)
    }

    /// SIGSTOP.
    pub fn freeze(&self, pyramid: usize) -> Result<()> {
        self.processes.signal(self.obelisks + pyramid, Signal::STOP)
    }

    /// SIGCONT.
    pub fn thaw(&self, pyramid: usize) -> Result<()> {
        self.processes.signal(self.obelisks + pyramid, Signal::CONT)
    }

    /// Kills all Obelisks. They stay dead.
    pub fn kill_obelisks(&mut self) -> Result<()> {
        (0..self.obelisks).try_for_each(|at| self.processes.kill(at))
    }

    /// Fills the disk of a Pyramid, and writes large batches to [`BULK_LOG`] until the node has
    /// noticed it.
    pub fn fill_disk(&self, pyramid: usize) -> Result<()> {
        let refused = || self.metric(pyramid, "pyralog_appends_refused_total");
        let refused_before = refused()?;
        self.disks[pyramid].leave_free(WRITTEN_BYTES)?;
        self.disks[pyramid].fill()?;
        let service = SearchedService::Partition(BULK_LOG.into(), 0);
        let mut search = BrokerSearch::new(&self.brokers(), service);
        let batch = encode(&[PlainRecord::value(vec![7; BULK_BYTES])]);
        let is_noticed = || {
            // The batch may be refused, or have no answer. Both are expected.
            let _ = search.connect().and_then(|mut to| to.produce(BULK_LOG, 0, batch.clone()));
            // While the WAL has room, each small append resets the gauge.
            self.metric(pyramid, "pyralog_disk_full").is_ok_and(|is_full| is_full == 1)
                || refused().is_ok_and(|refused| refused > refused_before)
        };
        let noticed = wait::holds(DISK_FULL_TIMEOUT, is_noticed);
        ensure!(noticed, "the node does not notice its full disk\n{}", self.log_tails());
        Ok(())
    }

    fn metric(&self, pyramid: usize, name: &str) -> Result<u64> {
        http::get(self.plan(pyramid).http(), "/metrics")?.metric(name)
    }

    /// Frees the disk of a Pyramid.
    pub fn free_disk(&self, pyramid: usize) -> Result<()> {
        self.disks[pyramid].free_up()
    }

    /// The last lines of all logs.
    pub fn log_tails(&self) -> String {
        self.processes.log_tails()
    }

    fn plan(&self, pyramid: usize) -> &crate::node::NodePlan {
        self.processes.at(self.obelisks + pyramid)
    }
}

/// True if this actor or one below it leads a circle with partitions.
fn has_leading_controller(actor: &Value) -> bool {
    let details = &actor["details"];
    actor["kind"] == "controller" && details["leads"] == "true" && details["partitions"] != "0"
        || actor["children"].as_array().is_some_and(|all| all.iter().any(has_leading_controller))
}
