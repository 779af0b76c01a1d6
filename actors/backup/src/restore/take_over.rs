//! Gives the restores of a Pyramid that stays down to the other Pyramids.

use crate::backups::Backups;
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

impl Backups {
    /// The maintainer of the bucket decides.
    pub(crate) async fn run_take_overs(self: Arc<Self>) -> Result<(), ActorProcessingErr> {
        let (view, mut down_since) = (self.shen.view(), BTreeMap::<NodeNumber, Instant>::new());
        let mut directories = view.watch_directory();
        loop {
            if self.directory().log_restores().next().is_none() {
                down_since.clear();
                drop(directories.wait_for(|it| it.log_restores().next().is_some()).await?);
            }
            let (directory, up) = (self.directory(), view.pyramids_up());
            let restored =
                directory.placements().filter(|(id, _)| directory.log_restore(id.log).is_some());
            let down: BTreeSet<NodeNumber> =
                restored.map(|(_, it)| it.replicas[0]).filter(|node| !up.contains(node)).collect();
            down_since.retain(|node, _| down.contains(node));
            for from in down {
                let since = down_since.entry(from).or_insert_with(Instant::now);
                if since.elapsed() < ABSENCE_MAX || self.maintainer() != view.node() {
                    continue;
                }
                let to = up.iter().copied().filter(|node| !directory.is_drained(*node)).collect();
                match self
                    .shen
                    .admin()
                    .change_backup(BackupCommand::MoveRestores { from, to })
                    .await
                {
                    Ok(()) => tracing::warn!(
                        node = from.0,
                        "other nodes take over the restores of a node that is down"
                    ),
                    Err(error) => {
                        tracing::debug!(%error, "a restore waits for a node that is down")
                    }
                }
            }
            sleep(CHECK_INTERVAL).await;
        }
    }
}
