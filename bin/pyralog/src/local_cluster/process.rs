//! The process of a node in a local cluster.

use super::local_node::LocalNode;
use pyralog_api::ClusterResponse;
use pyralog_client::client::ApiClient;
use pyralog_text::failure::Failure;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

/// Maximum duration of a clean shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(12);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct NodeProcess {
    node: LocalNode,
    child: Child,
    /// Where the output of this process begins in the log file.
    log_start: u64,
    exit_reported: bool,
}

impl NodeProcess {
    /// Starts the process. Its output is written to its log file.
    pub(super) fn start(node: LocalNode) -> Result<NodeProcess, Failure> {
        let log = File::options().create(true).append(true).open(node.log())?;
        let log_start = log.metadata()?.len();
        let child = Command::new(std::env::current_exe()?)
            .args(node.arguments(std::process::id()))
            .env_remove(crate::systemd::SOCKET_VARIABLE)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        Ok(NodeProcess { node, child, log_start, exit_reported: false })
    }

    pub(super) fn node(&self) -> &LocalNode {
        &self.node
    }

    pub(super) fn id(&self) -> u32 {
        self.child.id()
    }

    pub(super) async fn wait_until_ready(&mut self, timeout: Duration) -> Result<(), Failure> {
        self.wait_until(async |client| is_ready(client).await, timeout).await
    }

    /// Waits until this node sees that the nodes with these names are up.
    pub(super) async fn wait_until_connected(
        &mut self,
        names: &[String],
        timeout: Duration,
    ) -> Result<(), Failure> {
        self.wait_until(async |client| sees_nodes(client, names).await, timeout).await
    }

    /// Repeats a request to the node until it is answered with true.
    async fn wait_until(
        &mut self,
        is_done: impl AsyncFn(&ApiClient) -> bool,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let client = ApiClient::new(&format!("http://{}", self.node.http))?;
        let serves = async {
            while !is_done(&client).await {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        // A request can hang, if another process has the port.
        let outcome = tokio::select! {
            () = serves => return Ok(()),
            outcome = tokio::time::timeout(timeout, self.fail_at_exit()) => outcome,
        };
        let timed_out =
            || Err(Failure::failed(format!("{} was not ready in time", self.node.name)));
        let log = format!("see its log: {}", self.node.log().display());
        outcome.unwrap_or_else(|_| timed_out()).map_err(|failure| failure.help(log))
    }

    async fn fail_at_exit(&mut self) -> Result<(), Failure> {
        loop {
            if let Some(status) = self.child.try_wait()? {
                let (name, cause) = (&self.node.name, self.printed_error().unwrap_or_default());
                return Err(Failure::failed(format!("{name} has exited ({status}){cause}")));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The error with which the process has ended, after a colon. A temporary log is gone when the cluster ends.
    fn printed_error(&self) -> Option<String> {
        let mut log = File::open(self.node.log()).ok()?;
        log.seek(SeekFrom::Start(self.log_start)).ok()?;
        let mut lines = BufReader::new(log).lines().map_while(Result::ok);
        lines.find_map(|line| Some(format!(": {}", line.strip_prefix("error: ")?)))
    }

    /// Returns how the process has exited, but only once.
    pub(super) fn take_exit(&mut self) -> io::Result<Option<String>> {
        let status = self.child.try_wait()?.filter(|_| !self.exit_reported);
        self.exit_reported |= status.is_some();
        Ok(status.map(|status: ExitStatus| format!("has ended ({status})")))
    }

    /// This node, if its process runs.
    pub(super) fn running(&mut self) -> Option<&mut NodeProcess> {
        matches!(self.child.try_wait(), Ok(None)).then_some(self)
    }

    /// Kills the process without a clean shutdown. Returns when it has ended.
    pub(super) async fn kill(&mut self) -> io::Result<()> {
        self.child.kill()?;
        while self.child.try_wait()?.is_none() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Requests a clean shutdown, and kills the process after a timeout.
    pub(super) async fn stop(&mut self) {
        let process = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        // Another process may have got the id of one that has ended.
        if let Some(process) = process.filter(|_| self.running().is_some()) {
            let _ = kill_process(process, Signal::TERM);
        }
        let ended = async {
            while matches!(self.child.try_wait(), Ok(None)) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, ended).await.is_err() {
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}

async fn sees_nodes(client: &ApiClient, names: &[String]) -> bool {
    let Ok(cluster) = client.get::<ClusterResponse>("/v1/cluster").await else { return false };
    let is_up = |name: &String| {
        cluster.nodes.iter().any(|node| node.name == *name && node.up == Some(true))
    };
    names.iter().all(is_up)
}

async fn is_ready(client: &ApiClient) -> bool {
    let status = client.get::<serde_json::Value>("/v1/status").await;
    status.is_ok_and(|status| status["readiness"] == "ready")
}
