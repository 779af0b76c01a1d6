//! Changes of the replicas of existing partitions.
//!
//! ```text
//!   replicas    ChangeReplicas      ContinueMoves, copied
//!    A, B     ──────────────────▶ C, A, B ──────────────▶ C, A
//!                to = C, A                                 the move ends
//! ```
//!
//! If new nodes join, the present ones stay until the new ones have all records. So there are never
//! fewer copies than before. After each change of the replicas, the present nodes first take the
//! partition over from the earlier ones. Until then, the replicas cannot change again.
//!
//! `CancelMoves` makes the earlier nodes the final ones. The partition may be leaving their circle at
//! that moment, so the placement stays until that circle has decided. If the circle keeps the partition,
//! `RevertMoves` restores the earlier placement. Otherwise the partition arrives, and then moves back.
//!
//! `RecoverPartitions` is the exception: it leaves a single node at once, and ends any move.

use crate::command::ReplicaExchange;
use crate::directory::{Directory, PlacedLog};
use crate::entry::{PartitionMove, Placement, REPLICAS_MAX};
use crate::error::DirectoryError;
use pyralog_model::{Durability, LeaderEpoch, LogNumber, NodeNumber, PartitionId, PartitionNumber};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type NewReplicas = [(PartitionNumber, Vec<NodeNumber>)];

impl Directory {
    pub(super) fn check_change_replicas(
        &self,
        number: LogNumber,
        changes: &NewReplicas,
        lost: &[NodeNumber],
    ) -> Result<(), DirectoryError> {
        let log = self.log_by_number(number).ok_or(DirectoryError::LogNotFound(number))?;
        let partitions: BTreeSet<PartitionNumber> = changes.iter().map(|(at, _)| *at).collect();
        if changes.is_empty() || partitions.len() != changes.len() {
            return Err(DirectoryError::Assignment);
        }
        for (partition, to) in changes {
            let id = PartitionId { log: number, partition: *partition };
            let present = self.placement(id).ok_or(DirectoryError::Assignment)?;
            if self.moves.get(&id).is_some_and(|change| !change.has_arrived) {
                return Err(DirectoryError::PartitionMoves(self.partition_name(id)));
            }
            let count = self.check_different_pyramids(to)?;
            let is_moving = self.moves.contains_key(&id);
            let next = next_replicas(&present.replicas, to, lost, is_moving);
            if count == 0 || next.len() > REPLICAS_MAX {
                return Err(DirectoryError::Assignment);
            }
            if next.len() > 1 && log.settings.durability != Durability::Fsync {
                return Err(DirectoryError::OneCopyOnly(log.name.clone()));
            }
            if !present.replicas.iter().any(|node| next.contains(node)) {
                return Err(DirectoryError::NoNodeStays(self.partition_name(id)));
            }
        }
        Ok(())
    }

    pub(super) fn check_are_unchanged(
        &self,
        log: LogNumber,
        exchanges: &[ReplicaExchange],
    ) -> Result<(), DirectoryError> {
        exchanges.iter().try_for_each(|exchange| {
            let id = PartitionId { log, partition: exchange.partition };
            match self.final_replicas(id) == Some(&exchange.before) {
                true => Ok(()),
                false => Err(DirectoryError::PartitionMoves(self.partition_name(id))),
            }
        })
    }

    pub(super) fn change_replicas(
        &mut self,
        number: LogNumber,
        changes: &NewReplicas,
        lost: &[NodeNumber],
    ) {
        self.change_log_and_moves(number, |log, moves| {
            let id = |partition| PartitionId { log: number, partition };
            for (partition, to) in changes {
                let placement = &mut log.placements[partition.0 as usize];
                let is_moving = moves.contains_key(&id(*partition));
                let next = next_replicas(&placement.replicas, to, lost, is_moving);
                if !is_same_set(&next, &placement.replicas) {
                    let from = replace(placement, next);
                    let change = PartitionMove { from, to: to.clone(), has_arrived: false };
                    moves.insert(id(*partition), change);
                    continue;
                }
                // Only the preferred order changes, or the nodes that leave in the end.
                placement.replicas = next;
                if let Some(change) = moves.get_mut(&id(*partition)) {
                    change.to.clone_from(to);
                }
            }
            count_copies(log, moves);
        });
    }

    /// Continues the moves of these partitions, given with their placement generations. Others have
    /// changed since.
    pub(super) fn continue_moves(
        &mut self,
        number: LogNumber,
        partitions: &[(PartitionNumber, u64)],
        are_copied: bool,
    ) {
        self.change_log_and_moves(number, |log, moves| {
            for (partition, generation) in partitions {
                let id = PartitionId { log: number, partition: *partition };
                let placement = log.placements.get_mut(partition.0 as usize);
                let placement = placement.filter(|present| present.generation == *generation);
                let (Some(placement), Some(change)) = (placement, moves.get_mut(&id)) else {
                    continue;
                };
                if change.is_cancelled() {
                    move_back(placement, change);
                    continue;
                }
                change.has_arrived = true;
                if !are_copied {
                    continue;
                }
                if is_same_set(&placement.replicas, &change.to) {
                    moves.remove(&id);
                } else {
                    change.from = replace(placement, change.to.clone());
                    change.has_arrived = false;
                }
            }
        });
    }

    pub(super) fn cancel_moves(
        &mut self,
        number: LogNumber,
        partitions: &[(PartitionNumber, u64)],
    ) {
        self.change_log_and_moves(number, |log, moves| {
            for (partition, generation) in partitions {
                let placement = log.placements.get(partition.0 as usize);
                let change = moves.get_mut(&PartitionId { log: number, partition: *partition });
                if let (Some(placement), Some(change)) = (placement, change)
                    && placement.generation == *generation
                    && change.can_be_cancelled()
                    && next_replicas(&placement.replicas, &change.from, &[], true).len()
                        <= REPLICAS_MAX
                {
                    change.to.clone_from(&change.from);
                }
            }
            count_copies(log, moves);
        });
    }

    pub(super) fn revert_moves(
        &mut self,
        number: LogNumber,
        partitions: &[(PartitionNumber, u64)],
    ) {
        self.change_log_and_moves(number, |log, moves| {
            for (partition, generation) in partitions {
                let id = PartitionId { log: number, partition: *partition };
                if let Some(placement) = log.placements.get_mut(partition.0 as usize)
                    && placement.generation == *generation
                    && let Some(change) = moves.get(&id).filter(|change| change.is_cancelled())
                {
                    replace(placement, change.from.clone());
                    moves.remove(&id);
                }
            }
        });
    }

    pub(super) fn check_recover_partitions(
        &self,
        number: LogNumber,
        partitions: &[(PartitionNumber, u64)],
        node: NodeNumber,
        epoch: LeaderEpoch,
    ) -> Result<(), DirectoryError> {
        self.log_by_number(number).ok_or(DirectoryError::LogNotFound(number))?;
        let has_copy = |(partition, _): &(PartitionNumber, u64)| {
            let id = PartitionId { log: number, partition: *partition };
            let change = self.partition_move(id);
            self.placement(id).is_some_and(|placement| placement.replicas.contains(&node))
                || change.is_some_and(|change| change.earlier_nodes().contains(&node))
        };
        match epoch <= LeaderEpoch::MAX && partitions.iter().all(has_copy) {
            true => Ok(()),
            false => Err(DirectoryError::Assignment),
        }
    }

    pub(super) fn recover_partitions(
        &mut self,
        number: LogNumber,
        partitions: &[(PartitionNumber, u64)],
        node: NodeNumber,
        epoch: LeaderEpoch,
    ) {
        self.change_log_and_moves(number, |log, moves| {
            for (partition, generation) in partitions {
                let placement = &mut log.placements[partition.0 as usize];
                if placement.generation == *generation {
                    replace(placement, vec![node]);
                    placement.generation = placement.generation.max(u64::from(epoch.0));
                    moves.remove(&PartitionId { log: number, partition: *partition });
                }
            }
            count_copies(log, moves);
        });
    }

    fn change_log_and_moves(
        &mut self,
        number: LogNumber,
        change: impl FnOnce(&mut PlacedLog, &mut BTreeMap<PartitionId, PartitionMove>),
    ) {
        if let Some(log) = Arc::make_mut(&mut self.logs).get_mut(&number) {
            change(Arc::make_mut(log), Arc::make_mut(&mut self.moves));
        }
    }
}

pub(super) fn new_replicas(
    exchanges: &[ReplicaExchange],
) -> Vec<(PartitionNumber, Vec<NodeNumber>)> {
    exchanges.iter().map(|exchange| (exchange.partition, exchange.after.clone())).collect()
}

/// Continues a move that was cancelled after the partition had left its earlier circle.
fn move_back(placement: &mut Placement, change: &mut PartitionMove) {
    // A single node serves only after its move has ended. So the earlier circle still has all records,
    // and takes the partition again.
    if placement.replicas.len() == 1 {
        return;
    }
    let next = next_replicas(&placement.replicas, &change.to, &[], true);
    if is_same_set(&next, &placement.replicas) {
        (placement.replicas, change.has_arrived) = (next, true);
    } else {
        change.from = replace(placement, next);
    }
}

/// Sets the replication factor to the most copies that a partition has at the end of its move.
fn count_copies(log: &mut PlacedLog, moves: &BTreeMap<PartitionId, PartitionMove>) {
    let number = log.entry.number;
    let copies = (0..).map(PartitionNumber).zip(&log.placements).map(|(partition, placement)| {
        let change = moves.get(&PartitionId { log: number, partition });
        change.map_or(placement.replicas.len(), |change| change.to.len())
    });
    log.entry.replication_factor = copies.max().unwrap_or(1) as u16;
}

/// The nodes that have a partition until `to` have all records. While a partition moves, some of the
/// present nodes may lack records.
fn next_replicas(
    present: &[NodeNumber],
    to: &[NodeNumber],
    lost: &[NodeNumber],
    is_moving: bool,
) -> Vec<NodeNumber> {
    let mut next = to.to_vec();
    if is_moving || to.iter().any(|node| !present.contains(node)) {
        let stay = present.iter().filter(|node| !to.contains(node) && !lost.contains(node));
        next.extend(stay);
    }
    next
}

/// Begins a new placement. Returns the earlier replicas.
fn replace(placement: &mut Placement, replicas: Vec<NodeNumber>) -> Vec<NodeNumber> {
    placement.generation += 1;
    std::mem::replace(&mut placement.replicas, replicas)
}

fn is_same_set(one: &[NodeNumber], other: &[NodeNumber]) -> bool {
    one.iter().collect::<BTreeSet<_>>() == other.iter().collect()
}
