//! Runs the planner, which repairs, drains and balances the cluster.
//!
//! ```text
//!  maintenance lease ─▶ reports of all Pyramids ─▶ `pyralog_planner::plan` ─▶ commands to the Obelisks
//! ```
//!
//! Only the holder of the lease plans. It stores nothing: the next holder sees the running moves in the
//! directory, and knows from its links since when a node is silent. Two holders can at worst order a needless move, because the
//! directory and the circles check each one.

mod orders;
mod reports;
mod status;

pub use status::PlannerStatus;
pub(crate) use status::SharedPlannerState;

use super::Administration;
use pyralog_behaviour::{ChildSpec, JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_directory::{Directory, FeatureLevel};
use pyralog_model::{
    ApiError, ErrorCode, FencingToken, LeaseHolderId, LeaseName, MAINTENANCE_LEASE,
};
use reports::Observer;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// The bounds of the time between two rounds while the directory does not change.
const INTERVAL_MIN: Duration = Duration::from_millis(250);
const INTERVAL_MAX: Duration = Duration::from_secs(10);
/// After a change of the directory, the next round waits this long for further ones.
const CHANGE_DELAY: Duration = Duration::from_millis(500);
/// The shortest term of the lease. A round may wait some seconds for nodes that do not answer.
const TERM_MIN: Duration = Duration::from_secs(5);

/// The time between two rounds. A short `repair_after` needs more of them.
fn interval(directory: &Directory) -> Duration {
    let repair_after = directory.settings().repair_after;
    repair_after.map_or(INTERVAL_MAX, |time| (time / 4).clamp(INTERVAL_MIN, INTERVAL_MAX))
}

fn term(directory: &Directory) -> Duration {
    (interval(directory) * 3).max(TERM_MIN)
}

/// A single Pyramid has nothing to plan, and earlier releases do not know the planner's commands.
fn needs_planner(directory: &Directory) -> bool {
    directory.level() >= FeatureLevel::PROPERTIES && directory.pyramids().nth(1).is_some()
}

struct PlannerJob {
    admin: Administration,
    directories: watch::Receiver<Arc<Directory>>,
    /// The token of the lease, and what this node has seen under it.
    held: Option<(FencingToken, Observer)>,
}

impl PeriodicJob for PlannerJob {
    async fn run(&mut self, vitals: &Vitals) -> JobResult {
        let PlannerJob { admin, directories, held } = self;
        let directory = directories.borrow_and_update().clone();
        if !needs_planner(&directory) {
            vitals.set_state("idle");
            return Ok(());
        }
        let lease = admin.hold_lease(&directory, held.is_some()).await;
        vitals.set_state(if matches!(lease, Ok(Some(_))) { "planning" } else { "standby" });
        match lease {
            Ok(Some(fence)) => {
                // Under another token this node has not watched the others all the time.
                held.take_if(|(known, _)| *known != fence);
                admin.plan_once(&mut held.get_or_insert((fence, Observer::default())).1).await;
            }
            Ok(None) => {
                *held = None;
                admin.view.planner.stand_by(None);
            }
            // The lease may still be this node's, so the observer stays.
            Err(error) => {
                vitals.set_last_error(&error.message);
                admin.view.planner.stand_by(Some(error));
            }
        }
        Ok(())
    }

    fn pause(&self) -> JobPause {
        JobPause::AtMost(interval(&self.directories.borrow()))
    }

    async fn woken(&mut self) {
        let _ = self.directories.changed().await;
        sleep(CHANGE_DELAY).await;
    }
}

impl Administration {
    /// The job that plans whenever this node has the maintenance lease.
    pub fn planner_child(&self) -> ChildSpec {
        ChildSpec::job("planner", "planner", self, |admin| async move {
            admin.view.wait_until_joined().await;
            PlannerJob { directories: admin.view.hub.watch(), held: None, admin }
        })
    }

    /// Acquires or extends the lease. `None` if another node has it.
    async fn hold_lease(
        &self,
        directory: &Directory,
        was_held: bool,
    ) -> Result<Option<FencingToken>, ApiError> {
        // A node that gets the planner's requests need not ask the Obelisks.
        if !was_held && self.view.planner.other_planner(term(directory)).is_some() {
            return Ok(None);
        }
        let name: LeaseName = MAINTENANCE_LEASE.parse().expect("the name is valid");
        // After a restart the node is the same holder, and need not wait for the end of its term.
        let holder = LeaseHolderId(self.view.identity.store.0);
        let term_ms = u32::try_from(term(directory).as_millis()).unwrap_or(u32::MAX);
        match self.view.pharaoh.acquire_lease(name, holder, term_ms).await {
            Ok(lease) => Ok(Some(lease.fence)),
            Err(error) if error.code == ErrorCode::LeaseHeld => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn plan_once(&self, observer: &mut Observer) {
        let observed = observer.observe(&self.view, interval(&self.view.directory())).await;
        let directory = self.view.directory();
        let mut plan = pyralog_planner::plan(&directory, &observed);
        if let Err(error) = self.carry_out(&directory, &plan).await {
            tracing::debug!(%error, "a change of the planner has failed");
            plan.notes
                .push(format!("a change has failed, and will be tried again: {}", error.message));
        }
        self.view.planner.publish(plan.notes);
    }
}
