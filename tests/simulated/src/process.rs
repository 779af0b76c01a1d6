//! Runs the `pyralog` program as a simulated process.

use crate::{disks, network, note};
use futures::future::BoxFuture;
use pyralog::Simulation;
use pyralog_cluster::SimulatedNetwork;
use pyralog_counter::slots::BufferedSource;
use pyralog_env::Disk;
use pyralog_scheduler::{SimProcess, Surroundings};
use pyralog_tests::launcher::SimulatedProcess;
use pyralog_trees::{NodeArguments, NodeInternals};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitCode, ExitStatus};
use std::sync::{Arc, Condvar, Mutex, OnceLock};
use tokio::sync::Semaphore;

/// Changes the arguments of a node where the product has no setting.
pub type NodeAdjustment = fn(&mut NodeArguments, &mut NodeInternals);

static ADJUSTMENT: Mutex<Option<NodeAdjustment>> = Mutex::new(None);
static NAMES: Mutex<BTreeMap<SimProcess, String>> = Mutex::new(BTreeMap::new());

/// Applies to each node that starts from now on. Use it only for a limit that is too large to reach in a test.
pub fn adjust_nodes(adjustment: NodeAdjustment) {
    *ADJUSTMENT.lock().unwrap() = Some(adjustment);
}

/// The name of the calling process in the history.
pub(crate) fn current_name() -> String {
    let name = SimProcess::current().and_then(|own| NAMES.lock().unwrap().get(&own).cloned());
    name.unwrap_or_else(|| "test".to_owned())
}

#[derive(Debug)]
struct ProgramProcess {
    threads: OnceLock<SimProcess>,
    /// Its number in the network, once it runs a node.
    host: OnceLock<usize>,
    /// One permit for each signal that asks it to stop.
    stop_signals: Semaphore,
    status: Mutex<Option<ExitStatus>>,
    has_ended: Condvar,
}

/// The process gets only the variables of `command`, a planted bug, and the test's folder as its home.
pub(crate) fn spawn(command: &Command, streams: [File; 3]) -> Box<dyn SimulatedProcess> {
    let folder = OsString::from(std::env::temp_dir());
    let mut variables =
        BTreeMap::from(["HOME", "TMPDIR"].map(|name| (name.into(), folder.clone())));
    variables
        .extend(std::env::var_os("PYRALOG_BUG").map(|bug| (OsString::from("PYRALOG_BUG"), bug)));
    variables
        .extend(command.get_envs().filter_map(|(name, value)| Some((name.into(), value?.into()))));
    let surroundings = Surroundings::new(&Vec::from_iter(variables), streams.map(Into::into));
    let words = [command.get_program()].into_iter().chain(command.get_args());
    let words: Vec<OsString> = words.map(OsString::from).collect();
    let node = words.iter().find_map(|word| word.to_str()?.strip_prefix("--node-id="));
    let name = node.unwrap_or("pyralog").to_owned();
    let process = Arc::new(ProgramProcess {
        threads: OnceLock::new(),
        host: OnceLock::new(),
        stop_signals: Semaphore::new(0),
        status: Mutex::new(None),
        has_ended: Condvar::new(),
    });
    let own = Arc::clone(&process);
    let threads = SimProcess::spawn_in(surroundings, move || {
        let code = pyralog::main_in(Some(own.clone()), words);
        let _ = std::io::stdout().flush();
        let code = (0..=u8::MAX).find(|number| ExitCode::from(*number) == code);
        own.end(ExitStatus::from_raw(i32::from(code.expect("a code is a byte")) << 8));
    });
    NAMES.lock().unwrap().insert(threads, name);
    process.threads.get_or_init(|| threads);
    Box::new(ProcessHandle(process))
}

impl ProgramProcess {
    fn threads(&self) -> SimProcess {
        *self.threads.get().expect("the process has started")
    }

    fn end(&self, status: ExitStatus) {
        self.threads().kill();
        if let Some(host) = self.host.get() {
            let name = NAMES.lock().unwrap()[&self.threads()].clone();
            note(format_args!("{name} ends with {status}"));
            network().detach(*host, true);
        }
        *self.status.lock().unwrap() = Some(status);
        self.has_ended.notify_all();
    }
}

impl Simulation for ProgramProcess {
    fn disk(&self) -> Arc<dyn Disk> {
        Arc::new(disks().clone())
    }

    fn network(&self, link: SocketAddr) -> Arc<dyn SimulatedNetwork> {
        network().attach(*self.host.get_or_init(|| network().host_at(link)))
    }

    fn next_signal(&self) -> BoxFuture<'_, &'static str> {
        Box::pin(async {
            self.stop_signals.acquire().await.expect("it is never closed").forget();
            "SIGTERM"
        })
    }

    fn adjust(&self, arguments: &mut NodeArguments, internals: &mut NodeInternals) {
        // A mapped file would bypass the simulated disk.
        internals.slots = Arc::new(BufferedSource);
        if let Some(adjustment) = *ADJUSTMENT.lock().unwrap() {
            adjustment(arguments, internals);
        }
    }
}

#[derive(Debug)]
struct ProcessHandle(Arc<ProgramProcess>);

impl SimulatedProcess for ProcessHandle {
    fn status(&self) -> Option<ExitStatus> {
        *self.0.status.lock().unwrap()
    }

    fn wait(&self) -> ExitStatus {
        let status =
            self.0.has_ended.wait_while(self.0.status.lock().unwrap(), |status| status.is_none());
        status.unwrap().expect("the process has ended")
    }

    fn signal(&self, signal: Signal) {
        let (process, is_node) = (&self.0, self.0.host.get().is_some());
        match signal {
            _ if self.status().is_some() => {}
            Signal::STOP => process.threads().pause(),
            Signal::CONT => process.threads().resume(),
            Signal::TERM | Signal::INT if is_node => process.stop_signals.add_permits(1),
            _ => process.end(ExitStatus::from_raw(signal.as_raw())),
        }
    }
}
