//! What a crash means for the replicas of this node: the disk may have gone back to a snapshot.
//!
//! The controller decides whether such a replica has all committed records. This node only says that it has crashed.

use super::{Circle, Circles, Report};
use pyralog_model::{BootNumber, PartitionId, StoreId};
use pyralog_ouroboros::EpochObstacle;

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
