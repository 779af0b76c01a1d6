//! Replicas that must be removed and copied again.
//!
//! A store in the chain counts as one that has all committed records. So a replica is removed only
//! after an epoch has begun without it. The reconciler stops, removes and starts it.

use super::{Circle, Circles, Report, first_generation};
use pyralog_bugs::ClusterBug;
use pyralog_model::{LeaderEpoch, PartitionId};
use pyralog_ouroboros::{ConfigurationTable, PartitionRow, is_epoch_gap};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// A damaged replica is given up only if this many others are in sync.
const SOURCES_MIN: usize = 2;

/// Why a replica is rebuilt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RebuildCause {
    /// It may lack records that it has acknowledged.
    Restored,
    /// The other replicas have removed tombstones that it has not received.
    MissedTombstones,
    /// An operator has recovered the partition from another replica.
    GivenUp,
    /// The store cannot open it.
    Unusable(String),
    /// Some of its records cannot be read.
    Damaged(String),
}

impl RebuildCause {
    /// True if the replica takes part until it is removed. Its other records may be needed.
    pub(crate) fn may_run(&self) -> bool {
        matches!(self, RebuildCause::Damaged(_))
    }
}

impl fmt::Display for RebuildCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RebuildCause::Restored => f.write_str("it is from a backup, or was on a lost disk"),
            RebuildCause::MissedTombstones => f.write_str("it has missed deletions of keys"),
            RebuildCause::GivenUp => f.write_str("`pyralog node recover` has chosen another copy"),
            RebuildCause::Unusable(damage) | RebuildCause::Damaged(damage) => {
                write!(f, "it is damaged ({damage})")
            }
        }
    }
}

/// The replicas that have asked to be rebuilt.
#[derive(Default)]
pub(super) struct Rebuilds {
    requested: Mutex<BTreeMap<PartitionId, RebuildCause>>,
    changed: Notify,
}

impl Rebuilds {
    /// Wakes the reconciler.
    pub(super) fn notify(&self) {
        self.changed.notify_one();
    }

    fn requested(&self) -> MutexGuard<'_, BTreeMap<PartitionId, RebuildCause>> {
        self.requested.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Circles {
    /// Why this store's replica of a partition must be rebuilt, if it must.
    pub(crate) fn rebuild_cause(&self, id: PartitionId) -> Option<RebuildCause> {
        if self.is_from_backup(id) {
            return Some(RebuildCause::Restored);
        }
        if let Some(cause) = self.0.rebuilds.requested().get(&id) {
            return Some(cause.clone());
        }
        let store = self.registry().store()?;
        if let Some(damage) = store.damage(id) {
            return Some(RebuildCause::Unusable(damage.to_string()));
        }
        let finding = store.watch_findings().borrow().get(&id).cloned();
        finding.map(RebuildCause::Damaged).filter(|_| !ClusterBug::DamagedReplicaStays.is_planted())
    }

    /// The replica has found that it must be rebuilt. If the node restarts first, it finds that again.
    pub(crate) fn request_rebuild(&self, id: PartitionId, cause: RebuildCause) {
        self.0.rebuilds.requested().insert(id, cause);
        self.0.rebuilds.notify();
    }

    /// True if an operator has recovered the partition after this epoch.
    pub(crate) fn was_recovered_after(&self, id: PartitionId, epoch: LeaderEpoch) -> bool {
        // A recovery raises the placement generation to its first epoch. A move raises it by a few.
        let generation = first_generation(&self.hub().directory(), id);
        is_epoch_gap(epoch, LeaderEpoch(u32::try_from(generation).unwrap_or(u32::MAX)))
    }

    /// Returns when a replica may have to be rebuilt or started again.
    pub(crate) async fn rebuilds_changed(&self) {
        self.0.rebuilds.changed.notified().await;
    }

    /// True if the other stores go on without this one, and can rebuild its replica.
    pub(crate) fn can_rebuild(&self, id: PartitionId, cause: &RebuildCause) -> bool {
        let can_rebuild = |circle: &Circle, row: &PartitionRow| {
            !row.is_eligible(self.0.store) && (!cause.may_run() || has_enough_sources(circle, row))
        };
        self.read_active_row(id, can_rebuild).unwrap_or(false)
    }

    /// Asks for an epoch without this store's damaged replica, if enough others are in sync.
    pub(crate) fn leave_for_rebuild(&self, id: PartitionId) {
        let epoch = self.read_active_row(id, |circle, row| {
            (row.is_eligible(self.0.store) && has_enough_sources(circle, row)).then_some(row.epoch)
        });
        if let Some(epoch) = epoch.flatten() {
            self.report(id, Report::NeighbourStuck(self.0.store, epoch));
        }
    }

    /// These replicas were removed. They can start again.
    ///
    /// # Errors
    /// The disk cannot be written.
    pub(crate) async fn forget_rebuilt(&self, removed: &BTreeSet<PartitionId>) -> io::Result<()> {
        self.0.rebuilds.requested().retain(|id, _| !removed.contains(id));
        self.change_restore_state(|state| state.partitions.remove_if(|id| removed.contains(id)))
            .await
    }

    /// Reads the row of a partition, if it has an epoch and the table knows this start of the store.
    pub(super) fn read_active_row<T>(
        &self,
        id: PartitionId,
        read: impl FnOnce(&Circle, &PartitionRow) -> T,
    ) -> Option<T> {
        let first_generation = first_generation(&self.hub().directory(), id);
        let (circle, boot) = (self.acting_circle(id)?, self.boot());
        circle.table.read(|table: &ConfigurationTable| {
            let row = table.row(id).filter(|row| !row.is_sealing)?;
            let is_current =
                row.generation >= first_generation && table.has_booted(self.0.store, boot);
            is_current.then(|| read(&circle, row))
        })
    }
}

/// One source could be damaged too. Then only this replica would have some of the records.
fn has_enough_sources(circle: &Circle, row: &PartitionRow) -> bool {
    let others = row.chain.iter().filter(|member| member.store != circle.store).count();
    others >= SOURCES_MIN
}
