//! Puts the leader epochs that a manifest may lack into the catalog.
//!
//! A restore must begin far above all earlier epochs, or queues and triggers take new records for the lost ones. A
//! partition can have a high epoch without an upload: after `--restored`, or from a log that its node has deleted.

use crate::backups::Backups;
use futures::future::join_all;
use pyralog_directory::Directory;
use pyralog_model::{LeaderEpoch, LogNumber};
use pyralog_shen::is_epoch_gap;
use pyralog_tier::BackupCatalog;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// A node that is silent must not stop the backup. The next catalog asks again.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

impl Backups {
    /// An election changes nothing, so it causes no new catalog.
    pub(crate) async fn add_high_epochs(&self, directory: &Directory, catalog: &mut BackupCatalog) {
        for (log, epoch) in self.leader_epochs(directory).await {
            if is_epoch_gap(catalog.known_epoch(log), epoch) {
                catalog.high_epochs.insert(log, epoch);
            }
        }
    }

    async fn leader_epochs(&self, directory: &Directory) -> Vec<(LogNumber, LeaderEpoch)> {
        let logs = directory.logs().filter(|log| directory.log_restore(log.number).is_none());
        let ids = logs.flat_map(|log| log.partition_ids());
        let (view, down) = (self.shen.view(), self.shen.view().pyramids_down());
        let (mut epochs, mut by_leader) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for (id, copies) in ids.filter_map(|id| Some((id, view.partition_copies(id)?))) {
            match copies.epoch {
                Some(epoch) => epochs.push((id.log, epoch)),
                None if copies.nodes.iter().all(|node| down.contains(node)) => {}
                None => by_leader.entry(copies.leader).or_default().push(id),
            }
        }
        let records = &self.all_records();
        let lookups = by_leader.into_values().map(|ids| async move {
            let found = timeout(LOOKUP_TIMEOUT, records.offsets(&ids)).await.unwrap_or_default();
            ids.into_iter().zip(found).filter_map(|(id, it)| Some((id.log, it.ok()?.epoch)))
        });
        epochs.extend(join_all(lookups).await.into_iter().flatten());
        epochs
    }
}
