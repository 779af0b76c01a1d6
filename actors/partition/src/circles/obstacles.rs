//! Why a replica of this node makes no progress, in words for operators.

use super::admission::StoreLoss;
use super::arrival::Arrival;
use super::{Circle, Circles, stores_of};
use pyralog_model::{PartitionId, StoreId};
use pyralog_ouroboros::CircleNumber;
use std::collections::HashMap;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

/// Syncs that take this long delay every write noticeably.
const SLOW_SYNC: Duration = Duration::from_millis(50);

/// What only the replica itself knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReplicaObstacle {
    /// It has committed records that the leader lacks.
    AheadOfLeader,
    /// The store refuses its records.
    WriteRefused(String),
    /// It lacks records, and this store sends none.
    NothingReceived(StoreId),
    /// It lacks little, but the controller does not let it join yet.
    HeldBack,
    /// It leads, and commits need this store, whose disk is full.
    FullFollower(StoreId),
}

impl Circles {
    /// Records what keeps a replica from making progress.
    pub(crate) fn set_obstacle(&self, id: PartitionId, obstacle: Option<ReplicaObstacle>) {
        match obstacle {
            Some(obstacle) => self.obstacles().insert(id, obstacle),
            None => self.obstacles().remove(&id),
        };
    }

    /// True if this store's replica has committed records that the leader lacks.
    pub fn is_ahead_of_leader(&self, id: PartitionId) -> bool {
        self.obstacles().get(&id) == Some(&ReplicaObstacle::AheadOfLeader)
    }

    /// Why this store's replica makes no progress, or delays the others.
    pub fn obstacle(&self, id: PartitionId) -> Option<String> {
        if let Some(hang) = self.disk_hang() {
            let name = self.name_of_hung_disk();
            return Some(format!("its {name} has not answered for {} s", hang.as_secs()));
        }
        let Some(circle) = self.circle_of(id) else {
            return Some("it cannot start the Raft group of the partition; see its log".to_owned());
        };
        self.circle_obstacle(&circle)
            .or_else(|| self.epoch_obstacle(&circle, id))
            .or_else(|| self.move_obstacle(id))
            .or_else(|| self.rebuild_obstacle(id))
            .or_else(|| self.replica_obstacle(id))
            .or_else(|| self.slow_disk())
    }

    /// The circle by which the partition acts, or else the one that the directory gives it.
    fn circle_of(&self, id: PartitionId) -> Option<Arc<Circle>> {
        let placed = || self.circle(CircleNumber::of(&stores_of(&self.hub().directory(), id)));
        self.acting_circle(id).or_else(placed)
    }

    fn circle_obstacle(&self, circle: &Circle) -> Option<String> {
        let boot = self.boot();
        let obstacle = if !circle.group.is_admitted() && self.loss_in(circle) != StoreLoss::Nothing
        {
            "it was restored or has lost groups.redb, and waits for the other nodes with a copy"
        } else if circle.is_isolated() {
            "it reaches no majority of the nodes with a copy"
        } else if circle.table.read(|table| table.last_boot(self.0.store)) > Some(boot) {
            "its data directory is an old one, and waits until an Obelisk accepts it"
        } else {
            return None;
        };
        Some(obstacle.to_owned())
    }

    fn move_obstacle(&self, id: PartitionId) -> Option<String> {
        let obstacle = "it was restored during a replacement; choose the longest copy with `pyralog node recover`";
        self.is_restored_replacement(id).then(|| obstacle.to_owned())
    }

    fn rebuild_obstacle(&self, id: PartitionId) -> Option<String> {
        let cause = self.rebuild_cause(id)?;
        let needs = if cause.may_run() { "two other copies are" } else { "another copy is" };
        Some(format!("its copy is rebuilt when {needs} in sync, because {cause}"))
    }

    /// True if this node's replica of a partition waits for free space.
    pub fn lacks_space(&self, id: PartitionId) -> bool {
        let is_refused =
            matches!(self.obstacles().get(&id), Some(ReplicaObstacle::WriteRefused(_)));
        is_refused
            && self.registry().store().is_some_and(|store| {
                store.partition(id).is_some_and(|log| store.is_disk_full(&log))
            })
    }

    fn replica_obstacle(&self, id: PartitionId) -> Option<String> {
        let obstacle = self.obstacles().get(&id).cloned()?;
        Some(match obstacle {
            ReplicaObstacle::AheadOfLeader => format!(
                "it has acknowledged records that the leader lacks; keep them with `pyralog node \
                 recover {}`, or give them up by starting it once with --restored",
                self.node_name(self.0.store)
            ),
            ReplicaObstacle::FullFollower(store) => {
                format!(
                    "it refuses new records, because the disk of {} is full",
                    self.node_name(store)
                )
            }
            ReplicaObstacle::HeldBack
                if self.own_arrival(id).is_some_and(|it| it != Arrival::Confirmed) =>
            {
                "it joins the other copies when the Obelisks confirm its move".to_owned()
            }
            ReplicaObstacle::HeldBack => {
                "it has failed repeatedly, and joins the other copies after a pause".to_owned()
            }
            ReplicaObstacle::WriteRefused(error) => format!("it cannot write its copy ({error})"),
            ReplicaObstacle::NothingReceived(source) => {
                format!("it receives no records from node {}", self.node_name(source))
            }
        })
    }

    fn slow_disk(&self) -> Option<String> {
        let time = self.registry().store()?.recent_sync_time();
        // Rounded, so that the partitions of one node have the same text.
        (time >= SLOW_SYNC).then(|| format!("its syncs take {} ms", time.as_millis() / 10 * 10))
    }

    /// True if this run of this store's replica is in the chain.
    pub fn is_in_sync(&self, id: PartitionId) -> bool {
        let incarnation = self.members().get(&id).map(|member| member.incarnation);
        let is_member = self.read_active_row(id, |_, row| {
            let own = row.chain.iter().find(|member| member.store == self.0.store);
            own.is_some_and(|own| Some(own.incarnation) == incarnation)
        });
        is_member.unwrap_or(false)
    }

    /// True if the partition's circle has a leader, and this store is still receiving its table.
    pub fn is_receiving_table(&self, id: PartitionId) -> bool {
        let boot = self.boot();
        self.circle_of(id).is_some_and(|circle| {
            !circle.is_isolated()
                && !circle.table.read(|table| table.has_booted(circle.store, boot))
        })
    }

    fn obstacles(&self) -> MutexGuard<'_, HashMap<PartitionId, ReplicaObstacle>> {
        self.0.obstacles.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
