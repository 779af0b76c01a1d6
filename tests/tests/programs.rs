//! Batuta programs in real nodes.

mod actors;
mod bank;
mod cluster;
mod deployment;
mod durable;
mod kills;
mod messages;
mod payments;
mod requests;
mod runaways;
mod sql;
mod trigger_control;
mod triggers;
mod upgrades;

use pyralog_tests::node::{NodePlan, ServerProcess};
use pyralog_tests::programs::ProgramClient;
use tempfile::TempDir;

/// A node with both roles in a temporary folder.
struct DevNode {
    process: ServerProcess,
    client: ProgramClient,
    folder: TempDir,
}

impl DevNode {
    fn start() -> DevNode {
        DevNode::start_with(&[])
    }

    /// `settings` are the ends of the names of variables, and their values.
    fn start_with(settings: &[(&str, &str)]) -> DevNode {
        let folder = tempfile::tempdir().unwrap();
        let plan = NodePlan::new(&folder.path().join("data"), folder.path());
        let plan = settings.iter().fold(plan, |plan, (key, value)| {
            plan.variable(&format!("PYRALOG_PYRAMID_{key}"), *value)
        });
        let process = plan.argument("--debug-faults").start().unwrap();
        DevNode { client: ProgramClient(process.plan.http()), process, folder }
    }

    /// SIGKILL, and a start with the same data and ports.
    fn kill_and_restart(self) -> DevNode {
        let plan = self.process.plan.clone();
        self.process.kill().unwrap();
        DevNode { process: plan.start().unwrap(), ..self }
    }

    /// The node must end cleanly while its programs run.
    fn stop(self) {
        self.process.stop().unwrap();
    }
}
