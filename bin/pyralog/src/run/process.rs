//! A node as the whole process: signals, the limit of open files, the greeting, and the exit after
//! a failure.

use crate::build_info::UNOPTIMISED_NOTICE;
use crate::config::NodeSettings;
use crate::data_directory::LostDisks;
use crate::demo::{self, PyramidAddresses};
use crate::dev_mirror;
use crate::embedding::{NodeError, NodeLaunch, Pyralog};
use crate::greeting::{next_steps, server_flag};
use crate::listeners::{AddressHelp, Listeners};
use crate::node::role_text;
use crate::signals::ShutdownSignals;
use crate::{Simulation, systemd};
use pyralog_model::ClusterId;
use pyralog_query::ConfigRow;
use pyralog_text::failure::{Failure, FailureStatus};
use rustix::process::{Resource, getrlimit, setrlimit};
use std::fmt::Write as _;
use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

/// How long a node with a failed store still serves reads and reports its state.
const STORE_FAILURE_GRACE: Duration = Duration::from_secs(10);

/// How to run a node.
pub struct RunParameters {
    pub settings: NodeSettings,
    /// The settings as rows, for `sys.config`.
    pub config: Arc<[ConfigRow]>,
    pub random_ports: bool,
    pub dev: bool,
    /// Start the demo before `ready` is printed.
    pub demo: bool,
    /// Create the mirror of `dev --mirror` before `ready` is printed.
    pub mirror: bool,
    /// The data directory is removed on exit.
    pub temporary: bool,
    pub debug_faults: bool,
    /// The data directory was restored from a backup, and the original is lost.
    pub restored: bool,
    pub lost_disks: LostDisks,
    /// Shut down when this parent process exits.
    pub end_with: Option<u32>,
    pub simulation: Option<Arc<dyn Simulation>>,
}

enum NodeSignals {
    Real(ShutdownSignals),
    Simulated(Arc<dyn Simulation>),
}

impl NodeSignals {
    async fn next(&mut self) -> &'static str {
        match self {
            NodeSignals::Real(signals) => signals.next().await,
            NodeSignals::Simulated(simulation) => simulation.next_signal().await,
        }
    }
}

pub async fn run_node(parameters: RunParameters) -> Result<(), Failure> {
    let mut signals = match &parameters.simulation {
        Some(simulation) => NodeSignals::Simulated(Arc::clone(simulation)),
        None => {
            let signals = ShutdownSignals::install().map_err(Failure::failed)?;
            NodeSignals::Real(signals.end_with(parameters.end_with))
        }
    };
    systemd::notify_starting();
    raise_open_files_limit();
    let settings = &parameters.settings;
    let launch = NodeLaunch {
        settings,
        config: Arc::clone(&parameters.config),
        listeners: Listeners::bind(settings, parameters.random_ports, AddressHelp::Flags)?,
        debug_faults: parameters.debug_faults,
        restored: parameters.restored,
        lost_disks: parameters.lost_disks.clone(),
        simulation: parameters.simulation.clone(),
    };
    let node = tokio::select! {
        started = launch.start() => started?,
        // Interrupting the recovery loses nothing.
        signal = signals.next() => return Err(Failure::failed(format!("stopped by {signal} while starting"))),
    };
    let outcome = tokio::select! {
        biased;
        outcome = node.until_stopped() => outcome,
        signal = signals.next() => stop(&node, signal, &mut signals).await.map_err(NodeError),
        failure = greet_when_ready(&parameters, &node) => {
            stop(&node, "the failure of the mirror", &mut signals).await.and(Err(failure)).map_err(NodeError)
        }
    };
    let Err(NodeError(failure)) = outcome else { return Ok(()) };
    if failure.status == FailureStatus::StorageFailed && node.is_open() {
        wait_after_store_failure(&mut signals).await;
    }
    Err(failure)
}

/// Returns only if the mirror of `dev --mirror` cannot be created.
async fn greet_when_ready(parameters: &RunParameters, node: &Pyralog) -> Failure {
    if let Ok(cluster) = node.wait_for(|progress| progress.ready_in).await {
        print(&greeting(parameters, node, cluster));
        let is_open_dev = parameters.dev && !parameters.settings.is_secure();
        if let Some(kafka) = node.kafka_address().filter(|_| is_open_dev) {
            let addresses = PyramidAddresses { http: node.http_address(), kafka };
            let commands = match parameters.demo && start_demo(node, addresses).await {
                true => demo::commands(&server_flag(addresses.http)),
                false if parameters.mirror => {
                    match dev_mirror::begin(addresses.http).await {
                        Ok(plan) => print(&format!("\n{plan}\n")),
                        Err(failure) => return failure,
                    }
                    dev_mirror::commands(&server_flag(addresses.http))
                }
                false => first_commands(addresses),
            };
            print(&next_steps(&commands, addresses.http));
        }
        print("ready\n");
        systemd::notify_ready().await;
    }
    std::future::pending().await
}

/// Returns whether the demo runs.
async fn start_demo(node: &Pyralog, addresses: PyramidAddresses) -> bool {
    let Some(demo) = demo::prepare(vec![addresses]).await else { return false };
    if let Err(error) = node.supervise(demo.clients).await {
        tracing::warn!(%error, "cannot start the clients of the demo");
        return false;
    }
    print(&format!("{}\n", demo.description));
    true
}

/// Raises the limit of open files to its maximum, for segments and connections.
fn raise_open_files_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
}

/// Shuts down cleanly. A second signal exits immediately.
async fn stop(node: &Pyralog, signal: &str, signals: &mut NodeSignals) -> Result<(), Failure> {
    systemd::notify_stopping();
    tracing::info!("{signal}: shutting down; a second signal exits immediately");
    tokio::select! {
        stopped = node.stop() => stopped.map_err(|NodeError(failure)| failure),
        signal = signals.next() => exit_at_once(signal),
    }
}

/// After a failed sync, nothing can be acknowledged any more. The node still serves reads for a
/// while, so that operators can see the cause.
async fn wait_after_store_failure(signals: &mut NodeSignals) {
    tracing::error!(
        "the store has failed: no more writes are acknowledged, and the process exits in 10 s"
    );
    tokio::select! {
        () = tokio::time::sleep(STORE_FAILURE_GRACE) => {}
        _ = signals.next() => {}
    }
}

fn exit_at_once(signal: &str) -> ! {
    tracing::warn!("{signal} again: exiting immediately");
    std::process::exit(FailureStatus::Failed as i32)
}

/// Ignores a closed standard output.
fn print(text: &str) {
    let mut out = std::io::stdout().lock();
    let _ = out.write_all(text.as_bytes());
    let _ = out.flush();
}

/// The addresses of the node, and how to log in.
fn greeting(parameters: &RunParameters, node: &Pyralog, cluster: ClusterId) -> String {
    let http = node.http_address();
    let is_secure = parameters.settings.is_secure();
    let scheme = if is_secure { "https" } else { "http" };
    let removal_note = if parameters.temporary { " (removed on exit)" } else { "" };
    let mut text = format!(
        "Pyralog {} · {} · node {} · cluster {cluster}\n{}\n",
        env!("CARGO_PKG_VERSION"),
        role_text(parameters.settings.roles()),
        node.name(),
        UNOPTIMISED_NOTICE.map(|notice| format!("{notice}\n")).unwrap_or_default(),
    );
    if let Some(kafka) = node.kafka_address() {
        let _ = writeln!(text, "  Kafka  {kafka}");
    }
    if let Some(sql) = node.sql_address() {
        let _ = writeln!(text, "  SQL    postgresql://{sql}");
    }
    let _ = write!(
        text,
        "  HTTP   {scheme}://{http}\n  nodes  {}\n  data   {}{removal_note}\n\n",
        node.link_address(),
        parameters.settings.data_dir.display(),
    );
    if is_secure {
        let file = parameters
            .settings
            .cookie_file
            .as_ref()
            .map(|file| format!(" --cookie-file {}", file.display()));
        let host = if http.ip().is_unspecified() {
            format!("localhost:{}", http.port())
        } else {
            http.to_string()
        };
        let _ = write!(
            text,
            "Clients need a login. Begin with:\n  pyralog login https://{host}{}\n\n",
            file.unwrap_or_default()
        );
    }
    text
}

fn first_commands(PyramidAddresses { http, kafka }: PyramidAddresses) -> Vec<String> {
    let server = server_flag(http);
    vec![
        format!("pyralog log create greetings --partitions 4{server}"),
        format!("echo 'hello' | pyralog produce greetings{server}"),
        format!("pyralog consume greetings --until-end{server}"),
        format!("pyralog id --count 3{server}"),
        format!("echo 'hello' | kcat -b {kafka} -t greetings -P"),
        format!("kcat -b {kafka} -t greetings -C -e"),
        format!("curl http://{http}/v1/status"),
    ]
}
