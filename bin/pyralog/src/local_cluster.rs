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

use crate::build_info::UNOPTIMISED_NOTICE;
use crate::demo::{self, PyramidAddresses};
use crate::greeting::{next_steps, server_flag};
use crate::reserved_ports::ReservedPorts;
use crate::signals::ShutdownSignals;
use crate::systemd;
use control::ControlSocket;
use futures::future::join_all;
use local_node::{LocalNode, plan_nodes};
use process::NodeProcess;
use pyralog_behaviour::{SupervisionTree, Supervisor, SupervisorSpec};
use pyralog_datadir::TemporaryDirectory;
use pyralog_env::{DirectoryLock, Disk, RealClock, RealDisk, RealEntropy};
use pyralog_text::failure::Failure;
use pyralog_text::output;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Maximum time until all nodes are ready.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
const DEMO_STOP_TIMEOUT: Duration = Duration::from_secs(1);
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
    demo_clients: Option<SupervisionTree>,
}

impl LocalCluster {
    async fn run(options: &LocalClusterOptions, folder: &Path) -> Result<(), Failure> {
        let mut signals = ShutdownSignals::install().map_err(Failure::failed)?;
        let mut ports = ReservedPorts::default();
        let nodes = plan_nodes(options, folder, &mut ports)?;
        let control = ControlSocket::open(folder)?;
        let nodes = nodes.into_iter().map(NodeProcess::start).collect::<Result<_, _>>()?;
        let mut cluster = LocalCluster { nodes, control, demo_clients: None };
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
        self.print_nodes()?;
        if demo {
            self.start_demo().await?;
        }
        self.print_next_steps()?;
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

    fn pyramids(&self) -> Vec<PyramidAddresses> {
        let addresses = |node: &LocalNode| {
            let kafka = node.kafka.as_ref()?.parse().ok()?;
            Some(PyramidAddresses { http: node.http.parse().ok()?, kafka })
        };
        self.nodes.iter().map(NodeProcess::node).filter_map(addresses).collect()
    }

    /// The clients run in this process, so that they outlive each node.
    async fn start_demo(&mut self) -> Result<(), Failure> {
        let Some(demo) = demo::prepare(self.pyramids()).await else { return Ok(()) };
        let spec = SupervisorSpec::one_for_one(vec![demo.clients]);
        let started = Supervisor::start("dev", spec, Arc::new(RealClock::new()), None).await;
        self.demo_clients = Some(SupervisionTree::new(started.map_err(Failure::failed)?.0));
        output::print_line(demo.description.trim_end())
    }

    fn last_pyramid(&self) -> &LocalNode {
        self.nodes.last().expect("there are at least two nodes").node()
    }

    fn print_nodes(&self) -> Result<(), Failure> {
        let rows = self.nodes.iter().map(|node| node.node().row(node.id()));
        output::print_line(output::table(LocalNode::HEAD, &[], rows))?;
        let log = self.last_pyramid().log();
        output::print_line(format!("Each node logs to a file such as\n  {}", log.display()))?;
        UNOPTIMISED_NOTICE.map_or(Ok(()), output::print_line)
    }

    fn print_next_steps(&self) -> Result<(), Failure> {
        let (last, http) = (self.last_pyramid(), self.pyramids()[0].http);
        let server = server_flag(http);
        let mut commands = vec![
            format!("pyralog status{server}"),
            format!("psql postgresql://{}", last.sql.as_deref().unwrap_or_default()),
        ];
        if self.demo_clients.is_none() {
            commands.extend([
                format!("pyralog log create rides --partitions 6{server}"),
                format!("kcat -b {} -L", last.kafka.as_deref().unwrap_or_default()),
            ]);
        }
        commands.extend([
            format!("pyralog dev kill {}    # kill -9; the other nodes continue", last.name),
            format!("pyralog dev restart {}", last.name),
        ]);
        output::print_line(format!("\n{}ready", next_steps(&commands, http)))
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
        if let Some(clients) = &self.demo_clients {
            // After the timeout the clients are killed, which loses nothing.
            let _ = clients.shutdown(DEMO_STOP_TIMEOUT).await;
        }
        let (pyramids, obelisks): (Vec<_>, Vec<_>) =
            self.nodes.iter_mut().partition(|node| node.node().kafka.is_some());
        join_all(pyramids.into_iter().map(NodeProcess::stop)).await;
        join_all(obelisks.into_iter().map(NodeProcess::stop)).await;
    }
}
