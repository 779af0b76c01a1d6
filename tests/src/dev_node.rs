//! A single node for the tests of programs.

use crate::node::{NodePlan, ServerProcess};
use crate::programs::ProgramClient;
use tempfile::TempDir;

/// A node with both roles in a temporary folder.
pub struct DevNode {
    /// Its process.
    pub process: ServerProcess,
    /// The client of its programs.
    pub client: ProgramClient,
    /// It has the data directory.
    pub folder: TempDir,
}

impl DevNode {
    /// Starts it with the default settings.
    pub fn start() -> DevNode {
        DevNode::start_with(&[])
    }

    /// `settings` are the ends of the names of variables, and their values.
    pub fn start_with(settings: &[(&str, &str)]) -> DevNode {
        let folder = tempfile::tempdir().unwrap();
        let plan = NodePlan::new(&folder.path().join("data"), folder.path());
        let plan = settings.iter().fold(plan, |plan, (key, value)| {
            plan.variable(&format!("PYRALOG_PYRAMID_{key}"), *value)
        });
        let process = plan.argument("--debug-faults").start().unwrap();
        DevNode { client: ProgramClient(process.plan.http()), process, folder }
    }

    /// SIGKILL, and a start with the same data and ports.
    pub fn kill_and_restart(self) -> DevNode {
        let plan = self.process.plan.clone();
        self.process.kill().unwrap();
        DevNode { process: plan.start().unwrap(), ..self }
    }

    /// The node must end cleanly while its programs run.
    pub fn stop(self) {
        self.process.stop().unwrap();
    }
}
