//! An Obelisk and three Pyramids in separate processes, which tests kill and restart.

use crate::node::{NodePlan, READY_TIMEOUT, ServerProcess};
use crate::{http, wait};
use anyhow::{Context, Result, ensure};
use serde_json::json;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// The number of Pyramids at the start.
pub const PYRAMIDS: usize = 3;

/// The processes and the plans of the Pyramids, in the order of their start.
#[derive(Debug)]
pub struct PyramidProcesses {
    /// The only Obelisk.
    pub obelisk: ServerProcess,
    plans: Vec<NodePlan>,
    pyramids: Vec<Option<ServerProcess>>,
}

impl PyramidProcesses {
    /// Starts all nodes with their data below `folder`, and waits until they see each other. Balancing is
    /// off, so partitions stay where a test puts them.
    pub fn start(folder: &Path) -> Result<PyramidProcesses> {
        let cluster = PyramidProcesses::start_with(folder, PYRAMIDS, |_, plan| plan)?;
        let body = json!({ "auto_balance": false }).to_string();
        let changed = http::request(cluster.http(0), "PATCH", "/v1/cluster/settings", Some(body))?;
        ensure!(changed.status == 200, "{}", changed.body);
        Ok(cluster)
    }

    /// Like `start`, with the default settings of a cluster. `adapt` changes the plan of each Pyramid.
    pub fn start_with(
        folder: &Path,
        pyramids: usize,
        adapt: impl Fn(usize, NodePlan) -> NodePlan,
    ) -> Result<PyramidProcesses> {
        let obelisk = NodePlan::obelisk(folder).start()?;
        let plan = |at| {
            let name = format!("pyramid-{}", at + 1);
            adapt(at, NodePlan::pyramid(folder, &name, &[obelisk.plan.link_port]))
        };
        let plans: Vec<NodePlan> = (0..pyramids).map(plan).collect();
        let mut cluster =
            PyramidProcesses { obelisk, plans, pyramids: (0..pyramids).map(|_| None).collect() };
        (0..pyramids).try_for_each(|at| cluster.spawn(at))?;
        (0..pyramids).try_for_each(|at| cluster.wait_ready(at))?;
        cluster.wait_connected()?;
        Ok(cluster)
    }

    /// The Kafka address of a Pyramid.
    pub fn kafka(&self, at: usize) -> SocketAddr {
        self.plans[at].kafka()
    }

    /// The HTTP address of a Pyramid.
    pub fn http(&self, at: usize) -> SocketAddr {
        self.plans[at].http()
    }

    /// SIGKILL. Returns when the other Pyramids have noticed it.
    pub fn kill(&mut self, at: usize) -> Result<()> {
        self.pyramids[at].take().context("the Pyramid is dead")?.kill()?;
        self.wait_connected()
    }

    /// Starts a further Pyramid and returns its number.
    pub fn add(&mut self) -> Result<usize> {
        let folder = self.obelisk.plan.data_dir.parent().context("a folder for all nodes")?;
        let at = self.plans.len();
        let name = format!("pyramid-{}", at + 1);
        self.plans.push(NodePlan::pyramid(folder, &name, &[self.obelisk.plan.link_port]));
        self.pyramids.push(None);
        self.restart(at)?;
        Ok(at)
    }

    /// Stops a Pyramid cleanly. Returns when its process has ended.
    pub fn stop_one(&mut self, at: usize) -> Result<()> {
        self.pyramids[at].take().context("the Pyramid is dead")?.stop()
    }

    /// Starts a Pyramid that was killed or stopped. Returns when it serves and the others are connected to it.
    pub fn restart(&mut self, at: usize) -> Result<()> {
        self.spawn(at)?;
        self.wait_ready(at)?;
        self.wait_connected()
    }

    /// Stops all nodes cleanly. Returns the data directories of the Pyramids.
    pub fn stop(self) -> Result<Vec<PathBuf>> {
        self.pyramids.into_iter().flatten().try_for_each(ServerProcess::stop)?;
        self.obelisk.stop()?;
        Ok(self.plans.into_iter().map(|plan| plan.data_dir).collect())
    }

    /// The data directory of a Pyramid.
    pub fn data_dir(&self, at: usize) -> &Path {
        &self.plans[at].data_dir
    }

    /// The process of a Pyramid that runs.
    pub fn process(&self, at: usize) -> Result<&ServerProcess> {
        self.pyramids[at].as_ref().context("the Pyramid is dead")
    }

    /// Starts a Pyramid without waiting for it.
    pub fn spawn(&mut self, at: usize) -> Result<()> {
        self.pyramids[at] = Some(self.plans[at].spawn()?);
        Ok(())
    }

    /// Like `spawn`, for a data directory that was restored from a backup.
    pub fn spawn_restored(&mut self, at: usize) -> Result<()> {
        self.spawn_with(at, "--restored")
    }

    /// Like `spawn`, with a further argument for this start.
    pub fn spawn_with(&mut self, at: usize, argument: &str) -> Result<()> {
        self.pyramids[at] = Some(self.plans[at].clone().argument(argument).spawn()?);
        Ok(())
    }

    /// Waits until a Pyramid is ready.
    pub fn wait_ready(&mut self, at: usize) -> Result<()> {
        self.pyramids[at].as_mut().context("the Pyramid is dead")?.wait_ready(READY_TIMEOUT)
    }

    /// Waits until each running Pyramid knows which ones are up.
    fn wait_connected(&self) -> Result<()> {
        let expect: Vec<bool> = self.pyramids.iter().map(Option::is_some).collect();
        let running = || (0..expect.len()).filter(|at| expect[*at]);
        let all_see = || running().all(|at| self.seen_by(at).is_some_and(|seen| seen == expect));
        let connected = wait::holds(READY_TIMEOUT, all_see);
        let seen: Vec<_> = running().map(|at| self.seen_by(at)).collect();
        ensure!(connected, "running are {expect:?}, but the nodes see {seen:?}\n{}", self.tails());
        Ok(())
    }

    /// Which Pyramids are up, as one of them sees them.
    fn seen_by(&self, at: usize) -> Option<Vec<bool>> {
        let cluster = http::get(self.http(at), "/v1/cluster").ok()?.json().ok()?;
        let nodes = cluster["nodes"].as_array()?;
        let is_up = |plan: &NodePlan| {
            let kafka = plan.kafka().to_string();
            nodes.iter().find(|node| node["kafka"] == kafka.as_str())?["up"].as_bool()
        };
        self.plans.iter().map(is_up).collect()
    }

    /// The last lines of all logs.
    pub fn tails(&self) -> String {
        self.pyramids.iter().flatten().map(ServerProcess::tail).collect::<Vec<_>>().join("\n")
    }
}
