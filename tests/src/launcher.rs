//! Starts the program as a real process, or as a simulated one in the tests of `tests/simulated`.

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process};
use std::fmt::Debug;
use std::fs::File;
use std::process::{Child, Command, ExitStatus};
use std::sync::OnceLock;

/// Starts a simulated process with these standard streams.
pub type SimulatedSpawn = fn(&Command, [File; 3]) -> Box<dyn SimulatedProcess>;

static SIMULATED_SPAWN: OnceLock<SimulatedSpawn> = OnceLock::new();

/// A process whose threads run in the test's own program.
pub trait SimulatedProcess: Debug + Send + Sync {
    /// `None` while it runs.
    fn status(&self) -> Option<ExitStatus>;
    /// Waits for its end.
    fn wait(&self) -> ExitStatus;
    /// Acts like the signal of a real process.
    fn signal(&self, signal: Signal);
}

/// Makes all later processes of this program simulated ones.
pub fn simulate_with(spawn: SimulatedSpawn) {
    SIMULATED_SPAWN.get_or_init(|| spawn);
}

/// True in a test of the simulated cluster.
pub fn is_simulated() -> bool {
    SIMULATED_SPAWN.get().is_some()
}

/// A process of the program.
#[derive(Debug)]
pub enum ChildProcess {
    /// A process of the operating system.
    Real(Child),
    /// Threads of the test's program.
    Simulated(Box<dyn SimulatedProcess>),
}

impl ChildProcess {
    /// `streams` are standard input, output and error.
    pub fn spawn(mut command: Command, streams: [File; 3]) -> Result<ChildProcess> {
        if let Some(spawn) = SIMULATED_SPAWN.get() {
            return Ok(ChildProcess::Simulated(spawn(&command, streams)));
        }
        let [stdin, stdout, stderr] = streams;
        let child = command.stdin(stdin).stdout(stdout).stderr(stderr).spawn();
        child.map(ChildProcess::Real).context("cannot start pyralog")
    }

    /// The id of a real process.
    ///
    /// # Panics
    /// The process is simulated.
    pub fn id(&self) -> u32 {
        match self {
            ChildProcess::Real(child) => child.id(),
            ChildProcess::Simulated(_) => panic!("a simulated process has no id"),
        }
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        match self {
            ChildProcess::Real(child) => kill_process(Pid::from_child(child), signal)?,
            ChildProcess::Simulated(process) => process.signal(signal),
        }
        Ok(())
    }

    /// Sends SIGKILL unless the process has ended, and waits for its end.
    pub fn kill(&mut self) -> Result<()> {
        if self.try_wait()?.is_none() {
            self.signal(Signal::KILL)?;
        }
        self.wait().map(drop)
    }

    /// `None` while the process runs.
    pub fn try_wait(&mut self) -> Result<Option<ExitStatus>> {
        match self {
            ChildProcess::Real(child) => Ok(child.try_wait()?),
            ChildProcess::Simulated(process) => Ok(process.status()),
        }
    }

    /// Waits for the end of the process.
    pub fn wait(&mut self) -> Result<ExitStatus> {
        match self {
            ChildProcess::Real(child) => Ok(child.wait()?),
            ChildProcess::Simulated(process) => Ok(process.wait()),
        }
    }
}
