//! `pyralog dev --nodes 3`: runs three Obelisks and three Pyramids on this machine, each in its own
//! process, to test how a cluster behaves when nodes fail.
//!
//! - `local_node`: names, addresses and arguments of the nodes.
//! - `process`: the process of a node.
//! - `control`: receives commands from `pyralog dev kill` and `pyralog dev restart`.

mod control;
mod local_node;
mod process;

pub use control::{ControlCommand, send_command};
pub use local_node::LocalClusterOptions;

use crate::signals::ShutdownSignals;
use crate::systemd;
use control::ControlSocket;
use futures::future::join_all;
use local_node::{LocalNode, plan_nodes};
use process::NodeProcess;
use pyralog_datadir::TemporaryDirectory;
use pyralog_env::{DirectoryLock, Disk, RealDisk, RealEntropy};
use pyralog_text::failure::Failure;
use pyralog_text::output;
use std::path::Path;
use std::time::Duration;

/// Maximum time until all nodes are ready.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval at which exited processes are detected.
const EXIT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Runs the cluster until a signal arrives.
///
/// # Errors
/// Fails if a node does not start or a port is in use.
pub fn run(options: &LocalClusterOptions) -> Result<(), Failure> {
    let temporary = match options.data_dir {
        Some(_) => None,
        None => Some(TemporaryDirectory::create(&RealDisk, &std::env::temp_dir(), &RealEntropy)?),
    };
    let folder = temporary.as_ref().map(TemporaryDirectory::path).or(options.data_dir.as_deref());
    let folder = folder.expect("either directory exists").to_owned();
    RealDisk.create_dir_all(&folder)?;
    let lock = DirectoryLock::acquire(&folder).map_err(Failure::failed)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let outcome = runtime.block_on(LocalCluster::run(options, &folder));
    drop(lock);
    match temporary {
        Some(temporary) => outcome.and(temporary.remove(&RealDisk).map_err(Failure::from)),
        None => outcome,
    }
}

struct LocalCluster {
    nodes: Vec<NodeProcess>,
    control: ControlSocket,
}

impl LocalCluster {
    async fn run(options: &LocalClusterOptions, folder: &Path) -> Result<(), Failure> {
        let mut signals = ShutdownSignals::install().map_err(Failure::failed)?;
        let nodes = plan_nodes(options, folder)?;
        let control = ControlSocket::open(folder)?;
        let nodes = nodes.into_iter().map(NodeProcess::start).collect::<Result<_, _>>()?;
        let mut cluster = LocalCluster { nodes, control };
        let outcome = tokio::select! {
            outcome = cluster.serve(options.demo) => outcome,
            _ = signals.next() => Ok(()),
        };
        systemd::notify_stopping();
        cluster.stop().await;
        outcome
    }

    async fn serve(&mut self, demo: bool) -> Result<(), Failure> {
        for node in &mut self.nodes {
            node.wait_until_ready(READY_TIMEOUT).await?;
        }
        self.wait_until_connected().await?;
        if demo {
            crate::demo::load(self.first_pyramid().http.parse().map_err(Failure::failed)?).await;
        }
        self.print_greeting()?;
        systemd::notify_ready().await;
        let mut exit_checks = tokio::time::interval(EXIT_CHECK_INTERVAL);
        loop {
            tokio::select! {
                _ = exit_checks.tick() => self.report_exits()?,
                mut connection = self.control.accept() => {
                    let done = match connection.command().await {
                        Some(command) => self.execute(&command).await,
                        None => Err(Failure::failed("unknown command")),
                    };
                    connection.send(&done.unwrap_or_else(|failure| failure.to_string())).await;
                }
            }
        }
    }

    /// Waits until the running nodes see each other.
    async fn wait_until_connected(&mut self) -> Result<(), Failure> {
        let mut running: Vec<_> = self.nodes.iter_mut().filter_map(NodeProcess::running).collect();
        let names: Vec<String> = running.iter().map(|node| node.node().name.clone()).collect();
        for node in &mut running {
            node.wait_until_connected(&names, READY_TIMEOUT).await?;
        }
        Ok(())
    }

    fn first_pyramid(&self) -> &LocalNode {
        self.nodes
            .iter()
            .map(NodeProcess::node)
            .find(|node| node.kafka.is_some())
            .expect("there is a Pyramid")
    }

    fn print_greeting(&self) -> Result<(), Failure> {
        let rows = self.nodes.iter().map(|node| node.node().row(node.id()));
        output::print_line(output::table(LocalNode::HEAD, &[], rows))?;
        let last = self.nodes.last().expect("there are at least two nodes").node();
        let (pyramid, log) = (&last.name, last.log().display().to_string());
        let list = format!("kcat -b {} -L", last.kafka.as_deref().unwrap_or_default());
        let sql = last.sql.as_deref().unwrap_or_default();
        let kill = format!("pyralog dev kill {pyramid}");
        let console = &self.first_pyramid().http;
        output::print_line(format!(
            "\nEach node logs to a file such as\n  {log}\n\n\
             Open the console in a browser:\n  http://{console}/\n\n\
             Try in another terminal:\n\
             \x20 {:30} # all nodes, and which are up\n\
             \x20 pyralog log create rides --partitions 6\n\
             \x20 psql postgresql://{sql}\n\
             \x20 {list:30} # each Kafka address leads to all nodes\n\
             \x20 {kill:30} # kill -9; the other nodes continue\n\
             \x20 pyralog dev restart {pyramid}\n\
             \x20 pyralog dev kill obelisk-1\n\n\
             ready",
            "pyralog status",
        ))
    }

    fn report_exits(&mut self) -> Result<(), Failure> {
        for node in &mut self.nodes {
            if let Some(exit) = node.take_exit()? {
                let name = &node.node().name;
                output::print_line(format!(
                    "{name} {exit}; `pyralog dev restart {name}` starts it again"
                ))?;
            }
        }
        Ok(())
    }

    async fn execute(&mut self, command: &ControlCommand) -> Result<String, Failure> {
        let names: Vec<String> = self.nodes.iter().map(|node| node.node().name.clone()).collect();
        let (ControlCommand::Kill(name) | ControlCommand::Restart(name)) = command;
        let node = self.nodes.iter_mut().find(|node| node.node().name == *name);
        let node = node.ok_or_else(|| {
            Failure::failed(format!(
                "there is no node '{name}'; the nodes are {}",
                names.join(", ")
            ))
        })?;
        match command {
            ControlCommand::Kill(_) => {
                node.kill().await?;
                Ok(format!("{name} killed"))
            }
            ControlCommand::Restart(_) => {
                node.stop().await;
                *node = NodeProcess::start(node.node().clone())?;
                node.wait_until_ready(READY_TIMEOUT).await?;
                let process = node.id();
                self.wait_until_connected().await?;
                Ok(format!("{name} runs (process {process})"))
            }
        }
    }

    /// Stops the Pyramids first, so that they can return their leases to the Obelisks.
    async fn stop(&mut self) {
        let (pyramids, obelisks): (Vec<_>, Vec<_>) =
            self.nodes.iter_mut().partition(|node| node.node().kafka.is_some());
        join_all(pyramids.into_iter().map(NodeProcess::stop)).await;
        join_all(obelisks.into_iter().map(NodeProcess::stop)).await;
    }
}
