//! What a crash means for the replicas of this node: the disk may have gone back to a snapshot.
//!
//! The controller decides whether such a replica has all committed records. This node only says that it has crashed.
//! Nothing can check an only copy. It skips some epochs, so that consumers can notice lost records.

use super::{Circle, Circles, Report};
use pyralog_log::LogError;
use pyralog_model::{BootNumber, Durability, PartitionId, StoreId};
use pyralog_ouroboros::{EpochObstacle, epoch_after_crash};
use std::cmp::Reverse;

impl Circles {
    /// True if this node has crashed, and no chain of the partition has admitted its replica since.
    pub fn has_crashed_since_in_sync(&self, id: PartitionId) -> bool {
        let skipped = self.restore_state().skipped_boots;
        let since = BootNumber(self.0.arguments.intact_since.0.saturating_add(skipped));
        // After a move, only the row in the earlier circle says when the replica was admitted.
        !self.circles_with_replicas().iter().any(|circle| {
            circle.table.read(|table| table.was_member_since(id, self.0.store, since))
        })
    }

    /// If this start follows a crash, the partitions with one copy skip the epochs that lost records may have had.
    pub(super) async fn skip_epochs_after_crash(&self) -> Result<(), LogError> {
        // The upper half of a boot number counts the starts, and the lower half is random.
        let boot = self.0.arguments.links.identity().get().boot.0;
        let follows_crash = boot >> 32 == self.0.arguments.intact_since.0 >> 32;
        let Some(store) = self.registry().store().filter(|_| follows_crash) else { return Ok(()) };
        let directory = self.hub().directory();
        let single =
            store.partition_ids().into_iter().filter(|id| !self.is_shared(&directory, *id));
        let mut logs = Vec::from_iter(single.filter_map(|id| store.partition(id)));
        // Other logs store each epoch before they use it.
        logs.retain(|log| log.durability() == Durability::Fsync);
        // Only an epoch above all earlier ones costs a sync.
        logs.sort_by_cached_key(|log| Reverse(log.highest_epoch()));
        for log in logs {
            match store.raise_epoch(&log, epoch_after_crash(log.highest_epoch(), boot as u32)).await
            {
                Ok(()) => {}
                // The node must serve reads and deletions.
                Err(LogError::DiskFull { .. }) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Tells the controller not to wait for a replica that cannot run.
    pub(crate) fn report_lost_log(&self, id: PartitionId) {
        let boot = self.boot();
        let awaited_in = |circle: &Circle| {
            circle.table.read(|table| {
                let row = table.row(id).filter(|_| table.has_booted(self.0.store, boot))?;
                (row.is_sealing && row.is_eligible(self.0.store)).then(|| row.next_epoch())
            })
        };
        if let Some(epoch) = self.acting_circle(id).and_then(|circle| awaited_in(&circle)) {
            self.report(id, Report::LogLost(epoch));
        }
    }

    /// Why the partition gets no leader, if this node has its controller.
    pub(super) fn epoch_obstacle(&self, circle: &Circle, id: PartitionId) -> Option<String> {
        let EpochObstacle { suspect, has_gone_back, awaited, longest } =
            circle.epoch_obstacles().get(&id).cloned()?;
        let name = |store: StoreId| self.node_name(store);
        let cause = match has_gone_back {
            true => format!("the disk of {} has lost acknowledged records", name(suspect)),
            false => format!("{} has crashed and may lack acknowledged records", name(suspect)),
        };
        let mut awaited = Vec::from_iter(awaited.into_iter().map(name));
        // The partitions of one node get the same text.
        awaited.sort();
        Some(match awaited.is_empty() {
            true => format!("{cause}; choose the longest copy with `pyralog node recover`"),
            false => format!(
                "it waits for {}, because {cause}; after a loss for good, see `pyralog node recover {}`",
                awaited.join(if has_gone_back { " and " } else { " or " }),
                name(longest)
            ),
        })
    }
}
