//! A `pyralog` process that tests start, watch and kill.
//!
//! Its output goes to files, so a full pipe cannot block it, and a failed test can print the end
//! of the log.

use crate::launcher::{self, ChildProcess};
use crate::{binary, http, ports, wait};
use anyhow::{Result, anyhow, bail, ensure};
use rustix::process::Signal;
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

/// The time limit for a start on a busy machine.
pub const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// The time limit for the end of a process.
pub const EXIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of log lines that a failed test prints.
const TAIL_LINES: usize = 40;

/// The role of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// `pyralog dev`: Obelisk and Pyramid in one process.
    Dev,
    /// `pyralog --role obelisk`.
    Obelisk,
    /// `pyralog --role pyramid`.
    Pyramid,
    /// `pyralog --role obelisk,pyramid`.
    Both,
}

/// How to start a node. The same plan restarts it.
#[derive(Debug, Clone)]
pub struct NodePlan {
    /// The role.
    pub role: Role,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The directory for its output.
    pub output_dir: PathBuf,
    /// The port for Kafka clients.
    pub kafka_port: u16,
    /// The port for HTTP.
    pub http_port: u16,
    /// The port for other nodes.
    pub link_port: u16,
    /// The address that it listens on.
    pub host: Ipv4Addr,
    /// A command that runs the node, such as `ip netns exec NAME`.
    pub launcher: Vec<String>,
    /// A program that embeds a node and runs instead of `pyralog`. See [`NodePlan::embedded`].
    pub program: Option<PathBuf>,
    /// Further arguments.
    pub arguments: Vec<String>,
    /// Further environment variables.
    pub environment: Vec<(String, String)>,
}

impl NodePlan {
    /// A node with free ports, which stay the same over restarts.
    pub fn new(data_dir: &Path, output_dir: &Path) -> NodePlan {
        NodePlan {
            role: Role::Dev,
            data_dir: data_dir.to_owned(),
            output_dir: output_dir.to_owned(),
            kafka_port: ports::free(),
            http_port: ports::free(),
            link_port: ports::free(),
            host: Ipv4Addr::LOCALHOST,
            launcher: Vec::new(),
            program: None,
            arguments: Vec::new(),
            environment: Vec::new(),
        }
    }

    /// An Obelisk with its data below `folder`. All nodes of a folder share a cookie.
    pub fn obelisk(folder: &Path) -> NodePlan {
        let plan = NodePlan::new(&folder.join("obelisk-data"), &folder.join("obelisk-output"));
        NodePlan { role: Role::Obelisk, ..plan }
            .argument("--node-id=obelisk-1")
            .argument(format!("--cookie-file={}", folder.join("cookie").display()))
    }

    /// A Pyramid that connects to the Obelisks at these ports.
    pub fn pyramid(folder: &Path, name: &str, obelisks: &[u16]) -> NodePlan {
        let data = folder.join(format!("{name}-data"));
        let plan = NodePlan::new(&data, &folder.join(format!("{name}-output")));
        let endpoints: Vec<String> =
            obelisks.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        NodePlan { role: Role::Pyramid, ..plan }
            .argument(format!("--node-id={name}"))
            .argument(format!("--cookie-file={}", folder.join("cookie").display()))
            .argument(format!("--pharaoh-endpoints={}", endpoints.join(",")))
    }

    /// A program that embeds a node at `data` in its working directory, and prints `ready`. It joins
    /// the Obelisks at these ports, or is a cluster of its own without any. Its settings come from
    /// the environment.
    pub fn embedded(program: &str, folder: &Path, name: &str, obelisks: &[u16]) -> NodePlan {
        let output = folder.join(name);
        let plan = NodePlan {
            program: Some(program.into()),
            ..NodePlan::new(&output.join("data"), &output)
        };
        let endpoints: Vec<_> = obelisks.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let settings = [
            ("NODE_ID", name.to_owned()),
            ("COOKIE_FILE", folder.join("cookie").display().to_string()),
            ("PHARAOH_ENDPOINTS", endpoints.join(",")),
            ("LISTEN_ADDR", plan.kafka().to_string()),
            ("HTTP_ADDR", plan.http().to_string()),
            ("LINK_ADDR", plan.link().to_string()),
        ];
        let settings = settings.into_iter().filter(|(_, value)| !value.is_empty());
        settings.fold(plan, |plan, (key, value)| {
            plan.variable(&format!("PYRALOG_PYRAMID_{key}"), value)
        })
    }

    /// `pyralog dev` with only these arguments.
    pub fn bare(output_dir: &Path, arguments: &[&str]) -> NodePlan {
        NodePlan {
            role: Role::Dev,
            data_dir: PathBuf::new(),
            output_dir: output_dir.to_owned(),
            kafka_port: 0,
            http_port: 0,
            link_port: 0,
            host: Ipv4Addr::LOCALHOST,
            launcher: Vec::new(),
            program: None,
            arguments: arguments.iter().map(|argument| (*argument).to_owned()).collect(),
            environment: Vec::new(),
        }
    }

    /// Adds an argument.
    pub fn argument(mut self, argument: impl Into<String>) -> NodePlan {
        self.arguments.push(argument.into());
        self
    }

    /// Adds an environment variable.
    pub fn variable(mut self, name: &str, value: impl Into<String>) -> NodePlan {
        self.environment.push((name.to_owned(), value.into()));
        self
    }

    /// The address for Kafka clients.
    pub fn kafka(&self) -> SocketAddr {
        (self.host, self.kafka_port).into()
    }

    /// The address for HTTP.
    pub fn http(&self) -> SocketAddr {
        (self.host, self.http_port).into()
    }

    /// The address for other nodes.
    pub fn link(&self) -> SocketAddr {
        (self.host, self.link_port).into()
    }

    /// The option `--server` with its value, for commands.
    pub fn server(&self) -> [String; 2] {
        ["--server".to_owned(), format!("http://{}", self.http())]
    }

    /// Starts the process without waiting until it is ready.
    pub fn spawn(&self) -> Result<ServerProcess> {
        fs::create_dir_all(&self.output_dir)?;
        let (stdout, stderr) = (self.output_dir.join("stdout"), self.output_dir.join("stderr"));
        let mut command = match &self.program {
            Some(program) => {
                let mut command = Command::new(program);
                command.current_dir(&self.output_dir);
                command
            }
            None => self.pyralog_command(),
        };
        command.args(&self.arguments);
        let mut command = binary::launched(&self.launcher, command);
        command.envs(self.environment.iter().cloned());
        let streams = [File::open("/dev/null")?, File::create(&stdout)?, File::create(&stderr)?];
        let child = ChildProcess::spawn(command, streams)?;
        Ok(ServerProcess { plan: self.clone(), child, stdout, stderr })
    }

    fn pyralog_command(&self) -> Command {
        let mut command = match self.role {
            Role::Dev => binary::command(["dev"]),
            Role::Obelisk => binary::command(["--role", "obelisk"]),
            Role::Pyramid => binary::command(["--role", "pyramid"]),
            Role::Both => binary::command(["--role", "obelisk,pyramid"]),
        };
        if self.kafka_port != 0 {
            // An Obelisk has only the listener for nodes.
            let (listen, link) = match self.role {
                Role::Obelisk => (self.link(), None),
                Role::Dev | Role::Pyramid | Role::Both => (self.kafka(), Some(self.link())),
            };
            command.arg("--data-dir").arg(&self.data_dir);
            command.args(["--listen-addr".to_owned(), listen.to_string()]);
            command.args(["--http-addr".to_owned(), self.http().to_string()]);
            if link.is_some() && !launcher::is_simulated() {
                // The default port belongs to the user's own node.
                command.env("PYRALOG_PYRAMID_SQL_ADDR", format!("127.0.0.1:{}", ports::free()));
            }
            command.args(link.map(|link| format!("--link-addr={link}")));
        }
        command
    }

    /// Starts the process and waits until it is ready.
    ///
    /// # Errors
    /// It is not ready in time. The message contains the end of its log.
    pub fn start(&self) -> Result<ServerProcess> {
        let mut node = self.spawn()?;
        node.wait_ready(READY_TIMEOUT)?;
        Ok(node)
    }
}

/// A running process. Dropping it kills the process.
#[derive(Debug)]
pub struct ServerProcess {
    /// The plan that started it.
    pub plan: NodePlan,
    child: ChildProcess,
    stdout: PathBuf,
    stderr: PathBuf,
}

impl ServerProcess {
    /// True after the process has printed the line `ready`.
    pub fn is_ready(&self) -> bool {
        self.stdout().lines().any(|line| line == "ready")
    }

    /// Waits for the line `ready`.
    pub fn wait_ready(&mut self, timeout: Duration) -> Result<()> {
        let outcome = wait::until(timeout, || match self.child.try_wait() {
            Ok(Some(status)) => Some(Err(status)),
            _ => self.is_ready().then_some(Ok(())),
        });
        match outcome {
            Some(Ok(())) => Ok(()),
            Some(Err(status)) => {
                bail!("pyralog ended before it was ready ({status})\n{}", self.tail())
            }
            None => bail!("pyralog was not ready after {timeout:?}\n{}", self.tail()),
        }
    }

    /// Sends SIGKILL and waits for the end of the process.
    pub fn kill(mut self) -> Result<()> {
        self.child.kill()
    }

    /// Sends SIGTERM.
    pub fn terminate(&self) -> Result<()> {
        self.signal(Signal::TERM)
    }

    /// Sends SIGINT, as Ctrl-C does.
    pub fn interrupt(&self) -> Result<()> {
        self.signal(Signal::INT)
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        self.child.signal(signal)
    }

    /// Sends SIGSTOP and waits until no thread runs. A thread may still wait for the disk.
    pub fn halt(&self) -> Result<()> {
        self.signal(Signal::STOP)?;
        if launcher::is_simulated() {
            return Ok(());
        }
        let tasks = format!("/proc/{}/task", self.child.id());
        let is_halted = || {
            fs::read_dir(&tasks).into_iter().flatten().flatten().all(|task| {
                let stat = fs::read_to_string(task.path().join("stat")).unwrap_or_default();
                // The state follows the name, which ends with the last parenthesis.
                stat.rsplit(") ").next().is_none_or(|rest| rest.starts_with(['T', 'D']))
            })
        };
        ensure!(wait::holds(READY_TIMEOUT, is_halted), "the process does not pause");
        Ok(())
    }

    /// Waits for the end of the process.
    pub fn wait_end(&mut self, timeout: Duration) -> Result<ExitStatus> {
        let ended = wait::until(timeout, || self.child.try_wait().transpose());
        ended.ok_or_else(|| anyhow!("pyralog has not ended after {timeout:?}\n{}", self.tail()))?
    }

    /// Sends SIGTERM. The process must exit successfully.
    pub fn stop(mut self) -> Result<()> {
        self.terminate()?;
        let status = self.wait_end(EXIT_TIMEOUT)?;
        if !status.success() {
            bail!("pyralog ended with {status}\n{}", self.tail());
        }
        Ok(())
    }

    /// True while the process runs.
    pub fn is_alive(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Its standard output.
    pub fn stdout(&self) -> String {
        read(&self.stdout)
    }

    /// Its standard error, which contains the log.
    pub fn stderr(&self) -> String {
        read(&self.stderr)
    }

    /// The last lines of both outputs.
    pub fn tail(&self) -> String {
        format!(
            "--- stdout\n{}\n--- stderr\n{}",
            last_lines(&self.stdout()),
            last_lines(&self.stderr())
        )
    }

    /// The status of `/readyz`, if the node responds.
    pub fn readyz(&self) -> Option<u16> {
        http::get(self.plan.http(), "/readyz").ok().map(|response| response.status)
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        // The folder of the node may be gone already.
        let _ = crate::kept_logs::keep(&self.stderr);
        if std::thread::panicking() {
            eprintln!("{}", self.tail());
        }
    }
}

fn read(path: &Path) -> String {
    fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default()
}

fn last_lines(text: &str) -> String {
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
}
