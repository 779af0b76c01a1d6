//! Gives the restores of a Pyramid that stays down to the other Pyramids.

use crate::backups::Backups;
use pyralog_behaviour::{JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_directory::BackupCommand;
use pyralog_model::NodeNumber;
use ractor::ActorProcessingErr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A node that only restarts keeps its partitions, and continues where it has stopped.
const ABSENCE_MAX: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The maintainer of the bucket decides.
pub(crate) struct TakeOverJob {
    backups: Arc<Backups>,
    down_since: BTreeMap<NodeNumber, Instant>,
}

impl TakeOverJob {
    pub(crate) fn new(backups: Arc<Backups>) -> TakeOverJob {
        TakeOverJob { backups, down_since: BTreeMap::new() }
    }
}

impl PeriodicJob for TakeOverJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let (backups, view) = (&self.backups, self.backups.shen.view());
        let (directory, up, mut result) = (backups.directory(), view.pyramids_up(), Ok(()));
        let restored =
            directory.placements().filter(|(id, _)| directory.log_restore(id.log).is_some());
        let down: BTreeSet<NodeNumber> =
            restored.map(|(_, it)| it.replicas[0]).filter(|node| !up.contains(node)).collect();
        self.down_since.retain(|node, _| down.contains(node));
        for from in down {
            let since = self.down_since.entry(from).or_insert_with(Instant::now);
            if since.elapsed() < ABSENCE_MAX || backups.maintainer() != view.node() {
                continue;
            }
            let to = up.iter().copied().filter(|node| !directory.is_drained(*node)).collect();
            let command = BackupCommand::MoveRestores { from, to };
            let moved = backups.shen.admin().change_backup(command).await;
            if moved.is_ok() {
                tracing::warn!(
                    node = from.0,
                    "other nodes take over the restores of a node that is down"
                );
            }
            result = result.and(moved);
        }
        Ok(result?)
    }

    fn pause(&self) -> JobPause {
        JobPause::UntilWoken
    }

    fn pause_after_error(&self, _: &ActorProcessingErr, _: Duration) -> JobPause {
        JobPause::Exactly(CHECK_INTERVAL)
    }

    async fn woken(&mut self) {
        sleep(CHECK_INTERVAL).await;
        if self.backups.directory().log_restores().next().is_none() {
            self.down_since.clear();
            let mut directories = self.backups.shen.view().watch_directory();
            let _ = directories.wait_for(|it| it.log_restores().next().is_some()).await;
        }
    }
}
