//! Stopping a supervisor, on request or after too many restarts.
//!
//! Independent children that were added while the supervisor ran are stopped all at once.
//! The others are stopped one by one from the last to the first: in its `post_stop` a child
//! may wait for something that a later child still holds.

use ractor::RpcReplyPort;

use super::{SupervisorState, TooManyRestarts};
use crate::restart_logic::ChildPhase;
use crate::{ReportKind, RestartIntensity, RestartStrategy, SupervisorReport, TreeOutcome};

pub(super) struct ShutdownProgress {
    outcome: TreeOutcome,
    /// The children that were told to stop. The last one has not ended yet.
    stopping: Vec<u64>,
}

impl SupervisorState {
    pub(super) fn shut_down(
        &mut self,
        reply: Option<RpcReplyPort<()>>,
    ) -> Result<(), TooManyRestarts> {
        self.shutdown_replies.extend(reply);
        self.begin_shutdown(TreeOutcome::Stopped);
        self.continue_shutdown()
    }

    /// Stops all children because `child` failed once too often. Then this supervisor fails.
    pub(super) fn escalate(&mut self, child: u64) {
        let RestartIntensity { restarts_max, period } = self.intensity;
        let id = self.children.get(&child).map(|child| child.spec.id.clone()).unwrap_or_default();
        let reason = self.last_error(child).unwrap_or_else(|| "it ended".to_owned());
        let (path, child) = (self.registry.path.clone(), self.registry.path_of(&id));
        let failure = TooManyRestarts { path: path.clone(), restarts_max, period, child, reason };
        let (kind, at) = (ReportKind::Escalated, self.tree.clock.monotonic());
        let reason = Some(failure.to_string());
        self.tree.reports.publish(SupervisorReport { path, kind, generation: 0, reason, at });
        self.begin_shutdown(TreeOutcome::GaveUp(failure));
    }

    fn begin_shutdown(&mut self, outcome: TreeOutcome) {
        if self.shutdown.is_some() {
            return;
        }
        self.vitals.set_state("stopping");
        let is_independent = self.strategy == RestartStrategy::OneForOne;
        let added = self.children.iter().filter(|(_, child)| is_independent && child.was_added);
        let stopping: Vec<u64> =
            added.filter(|(_, child)| child.run.is_some()).map(|(position, _)| *position).collect();
        for position in &stopping {
            self.stop_for_shutdown(*position);
        }
        self.shutdown = Some(ShutdownProgress { outcome, stopping });
    }

    /// Stops the next child when the last one has ended. Ends the supervisor after all.
    pub(super) fn continue_shutdown(&mut self) -> Result<(), TooManyRestarts> {
        let Some(progress) = &mut self.shutdown else { return Ok(()) };
        let has_run =
            |position: &u64| self.children.get(position).is_some_and(|child| child.run.is_some());
        // This runs for each child that ends, so it must not look at all of them.
        while progress.stopping.pop_if(|position| !has_run(position)).is_some() {}
        if !progress.stopping.is_empty() {
            return Ok(());
        }
        if let Some(last) = self.running_positions().pop() {
            self.stop_for_shutdown(last);
            if let Some(progress) = &mut self.shutdown {
                progress.stopping.push(last);
            }
            return Ok(());
        }
        match self.shutdown.as_ref().map(|progress| progress.outcome.clone()) {
            Some(TreeOutcome::GaveUp(failure)) => {
                self.publish_outcome(TreeOutcome::GaveUp(failure.clone()));
                Err(failure)
            }
            _ => {
                self.myself.stop(Some("shutdown".to_owned()));
                Ok(())
            }
        }
    }

    /// The children with a run that has not ended, in start order.
    fn running_positions(&self) -> Vec<u64> {
        let running = self.children.iter().filter(|(_, child)| child.run.is_some());
        running.map(|(position, _)| *position).collect()
    }

    fn stop_for_shutdown(&mut self, position: u64) {
        self.stop(position);
        self.registry.update(position, |entry| entry.phase = ChildPhase::Stopping);
    }

    /// Stops the children and waits for each of them. This is for a supervisor that handles
    /// no messages: it was stopped by ractor's own `stop`, or one of its first children did
    /// not start.
    pub(super) async fn stop_children_inline(&mut self) {
        self.vitals.set_state("stopping");
        for position in self.running_positions().into_iter().rev() {
            let Some(child) = self.children.get_mut(&position) else { continue };
            let Some(mut run) = child.run.take() else { continue };
            let ended = run.stop(&child.spec);
            self.registry.update(position, |entry| entry.phase = ChildPhase::Stopping);
            ended.await;
            let reason = "its supervisor stopped".to_owned();
            self.report(position, ReportKind::Stopped, Some(reason));
        }
    }

    /// Publishes the outcome to all tasks that wait for the end of this supervisor.
    pub(super) fn publish_outcome(&mut self, outcome: TreeOutcome) {
        for watcher in self.outcome_watchers.drain(..) {
            watcher.send_replace(Some(outcome.clone()));
        }
        for reply in self.shutdown_replies.drain(..) {
            let _ = reply.send(());
        }
    }
}
