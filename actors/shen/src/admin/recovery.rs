//! Unclean recovery: an operator makes the copy on this node the only one.
//!
//! A circle never chooses a leader that may lack acknowledged records, and it decides nothing without a
//! majority. If the missing nodes are lost for good, the directory takes the partition away from its
//! circle. The node then serves it as a single copy, and the other nodes delete theirs.
//!
//! The same command ends every other state without a leader, and keeps a copy that has acknowledged
//! records which its leader lacks.

use super::Administration;
use super::replicas::PARTITIONS_PER_COMMAND;
use crate::Records;
use crate::view::{LEADER_CHECK_INTERVAL, LogMetadata, PartitionReplicas, ReplicaState};
use futures::future::BoxFuture;
use pyralog_directory::{
    BackupCommand, Directory, DirectoryCommand, FeatureLevel, LostCommits, PartitionRecovery,
    RECOVERIES_PER_COMMAND,
};
use pyralog_model::{ApiError, LeaderEpoch, LogNumber, NodeNumber, Offset, PartitionId};
use pyralog_ouroboros::epoch_after_gap;
use pyralog_partition::is_replicated;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// A partition whose nodes are up can be recovered after this time without a leader. A failover takes
/// a small part of it.
const LEADERLESS_TIME: Duration = Duration::from_secs(5);
/// A node that has lost the majority of its circle gives up its partitions within this time.
const RESIGNATION_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a recovery waits until this node serves the partitions. They start in any case.
const RESTART_TIMEOUT: Duration = Duration::from_secs(10);

/// A partition that cannot go on by itself, with its copy on this node.
#[derive(Debug, Clone)]
pub struct RecoverablePartition {
    /// The log.
    pub log: Arc<LogMetadata>,
    /// The partition.
    pub partition: PartitionId,
    /// The offset after the last record of the copy. Later records are lost by a recovery.
    pub end: Offset,
    /// The copy was in sync when this node last heard from the other ones, and it has not restarted
    /// since.
    pub was_in_sync: bool,
    /// The partition has a leader, which lacks acknowledged records of this copy.
    pub is_ahead_of_leader: bool,
    /// The copies that a recovery gives up.
    pub others: Vec<ReplicaState>,
    generation: u64,
    /// The highest epoch that this node knows.
    epoch: LeaderEpoch,
}

impl Administration {
    /// Stores that these coordinators of groups have missed these recoveries.
    ///
    /// # Errors
    /// `obelisk-away`; `not-supported` if a node prevents the feature level.
    pub async fn add_missed_recoveries(
        &self,
        coordinators: &BTreeSet<u32>,
        mut recoveries: Vec<PartitionRecovery>,
    ) -> Result<(), ApiError> {
        let directory = self.view.directory();
        recoveries.retain(|it| !coordinators.is_empty() && !directory.has_missed(it, coordinators));
        for chunk in recoveries.chunks(RECOVERIES_PER_COMMAND) {
            let coordinators = coordinators.iter().copied().collect();
            let command =
                BackupCommand::RecoveriesMissed { coordinators, recoveries: chunk.to_vec() };
            self.commit_recovery_step(command).await?;
        }
        Ok(())
    }

    /// Stores that a coordinator has applied these recoveries, at most [`RECOVERIES_PER_COMMAND`].
    ///
    /// # Errors
    /// `obelisk-away`.
    pub async fn remove_missed_recoveries(
        &self,
        coordinator: u32,
        recoveries: Vec<PartitionRecovery>,
    ) -> Result<(), ApiError> {
        self.commit_recovery_step(BackupCommand::RecoveriesApplied { coordinator, recoveries })
            .await
    }

    /// Stores that these commits of groups followed lost records.
    ///
    /// # Errors
    /// `obelisk-away`; `not-supported` if a node prevents the feature level.
    pub async fn add_lost_commits(&self, mut commits: LostCommits) -> Result<(), ApiError> {
        let directory = self.view.directory();
        commits.retain(|offsets, last_ms| directory.lost_commits().get(offsets) < Some(last_ms));
        for chunk in Vec::from_iter(commits).chunks(RECOVERIES_PER_COMMAND) {
            self.commit_recovery_step(BackupCommand::AddLostCommits { commits: chunk.to_vec() })
                .await?;
        }
        Ok(())
    }

    /// Unlike `change_backup`, this does not wait for the other Pyramids. Some are away after a loss.
    async fn commit_recovery_step(&self, command: BackupCommand) -> Result<(), ApiError> {
        self.require_level(FeatureLevel::RECOVERY_STEPS, "this recovery").await?;
        self.view.pharaoh.commit(DirectoryCommand::Backup(command)).await.map(drop)
    }

    /// The partitions that this node could recover. With `log`, only of that log. This takes some
    /// seconds if partitions have no leader although their nodes are up.
    ///
    /// # Errors
    /// This node is stopping.
    pub fn recoverable_partitions(
        &self,
        log: Option<LogNumber>,
    ) -> BoxFuture<'_, Result<Vec<RecoverablePartition>, ApiError>> {
        Box::pin(async move {
            let directory = self.view.hub.directory();
            let here = self.view.own_copies(log).offsets.into_iter().map(|(id, _)| id);
            let lost = self
                .view
                .own_partitions()
                .into_iter()
                .filter(|id| log.is_none_or(|log| id.log == log) && self.is_from_backup(*id));
            let replicated = here.chain(lost).filter(|id| is_replicated(&directory, *id));
            let replicated = Vec::from_iter(replicated);
            self.wait_for_certain_leaders(replicated.clone()).await;
            let up = self.answering_pyramids().await;
            let (stuck, others): (BTreeSet<_>, BTreeSet<_>) =
                replicated.into_iter().partition(|id| {
                    self.waits_for_lost_nodes(*id, &up) || self.view.is_ahead_of_leader(*id)
                });
            let leaderless = self.staying_without_leader(others, &up).await;
            let is_recoverable = |id: PartitionId| {
                let is_still_stuck =
                    || self.waits_for_lost_nodes(id, &up) || self.view.is_ahead_of_leader(id);
                leaderless.contains(&id) || stuck.contains(&id) && is_still_stuck()
            };
            let all = self.view.replicas(log).await?.into_iter();
            let recoverable = all.filter(|replicas| is_recoverable(replicas.partition));
            Ok(recoverable.filter_map(|replicas| self.recoverable(replicas)).collect())
        })
    }

    /// Makes the copies on this node the only ones. Returns when they take writes.
    ///
    /// # Errors
    /// The Obelisks cannot be reached. Some partitions may be recovered then.
    pub fn recover<'a>(
        &'a self,
        partitions: &'a [RecoverablePartition],
    ) -> BoxFuture<'a, Result<(), ApiError>> {
        Box::pin(async move {
            let logs = partitions.chunk_by(|one, next| one.partition.log == next.partition.log);
            for chunk in logs.flat_map(|of_log| of_log.chunks(PARTITIONS_PER_COMMAND)) {
                let known = chunk.iter().map(|one| one.epoch).max().unwrap_or_default();
                let command = DirectoryCommand::RecoverPartitions {
                    number: chunk[0].partition.log,
                    partitions: chunk
                        .iter()
                        .map(|one| (one.partition.partition, one.generation))
                        .collect(),
                    node: self.view.node(),
                    epoch: epoch_after_gap(known),
                };
                self.propose(command).await?;
                for one in chunk {
                    tracing::warn!(
                        log = one.log.name.as_str(),
                        partition = one.partition.partition.0,
                        end = one.end.0,
                        was_in_sync = one.was_in_sync,
                        "an operator has made this copy the only one; records after its end are lost"
                    );
                }
            }
            let _ = timeout(RESTART_TIMEOUT, self.wait_until_served_alone(partitions)).await;
            Ok(())
        })
    }

    /// The actor of a recovered partition restarts without its circle, and refuses requests meanwhile.
    async fn wait_until_served_alone(&self, partitions: &[RecoverablePartition]) {
        let mut changes = self.view.registry.watch();
        for recovered in partitions {
            let is_served = || {
                self.view.registry.get(recovered.partition).is_some_and(|it| !it.is_replicated())
            };
            while !is_served() && changes.changed().await.is_ok() {}
        }
    }

    fn is_from_backup(&self, id: PartitionId) -> bool {
        self.view.circles.as_ref().is_some_and(|all| all.is_from_backup(id))
    }

    fn waits_for_lost_nodes(&self, id: PartitionId, up: &BTreeSet<NodeNumber>) -> bool {
        let Some(copies) = self.view.partition_copies(id) else { return false };
        let directory = self.view.hub.directory();
        let nodes = PartitionNodes {
            present: &copies.nodes,
            earlier: directory.partition_move(id).map_or(&[], |change| change.earlier_nodes()),
            in_sync: &copies.in_sync,
            leader: copies.leader,
        };
        nodes.is_stuck(&directory, self.view.node(), up)
    }

    /// Waits until each of the partitions has a leader that its other copies confirm, or none that is up.
    async fn wait_for_certain_leaders(&self, mut ids: Vec<PartitionId>) {
        let records = Records { is_for_all_nodes: true, ..self.records.clone() };
        let certain = async {
            loop {
                let up = self.answering_pyramids().await;
                ids.retain(|id| self.has_leader_among(*id, &up));
                let mut unconfirmed = Vec::new();
                for asked in ids.chunks(PARTITIONS_PER_COMMAND) {
                    let views = asked.iter().zip(records.partitions(asked).await);
                    unconfirmed.extend(views.filter(|(_, view)| view.is_err()).map(|(id, _)| *id));
                }
                if unconfirmed.is_empty() {
                    break;
                }
                ids = unconfirmed;
                sleep(LEADER_CHECK_INTERVAL).await;
            }
        };
        let _ = timeout(RESIGNATION_TIMEOUT, certain).await;
    }

    fn has_leader_among(&self, id: PartitionId, nodes: &BTreeSet<NodeNumber>) -> bool {
        let leader = self.view.partition_copies(id).and_then(|copies| copies.leader);
        leader.is_some_and(|leader| nodes.contains(&leader))
    }

    /// Those of the partitions that get no leader within [`LEADERLESS_TIME`].
    async fn staying_without_leader(
        &self,
        mut ids: BTreeSet<PartitionId>,
        up: &BTreeSet<NodeNumber>,
    ) -> BTreeSet<PartitionId> {
        let deadline = Instant::now() + LEADERLESS_TIME;
        loop {
            ids.retain(|id| !self.has_leader_among(*id, up));
            if ids.is_empty() || Instant::now() >= deadline {
                break;
            }
            sleep(LEADER_CHECK_INTERVAL).await;
        }
        // This node may be the only one that does not know the leader.
        for node in up.iter().filter(|node| **node != self.view.node()) {
            let Ok(peer) = self.view.peer(*node) else { continue };
            for asked in Vec::from_iter(ids.clone()).chunks(PARTITIONS_PER_COMMAND) {
                let views = peer.describe(asked.to_vec()).await.unwrap_or_default();
                for (served, _) in asked.iter().zip(views).filter(|(_, view)| view.is_ok()) {
                    ids.remove(served);
                }
            }
        }
        ids
    }

    fn recoverable(&self, replicas: PartitionReplicas) -> Option<RecoverablePartition> {
        let (directory, here, id) =
            (self.view.hub.directory(), self.view.node(), replicas.partition);
        let copy = self.view.registry.store()?.partition(id);
        let is_from_backup = self.is_from_backup(id);
        // A copy that was on a lost disk is the last resort.
        if copy.is_none()
            && (!is_from_backup || replicas.replicas.iter().any(|it| it.end.is_some()))
        {
            return None;
        }
        let (placement, copies) = (directory.placement(id)?, self.view.partition_copies(id)?);
        let earlier = directory.partition_move(id).map_or(&[][..], |change| change.earlier_nodes());
        let knows_this_start =
            self.view.circles.as_ref().is_some_and(|all| all.knows_this_start(id));
        let has_crashed =
            self.view.circles.as_ref().is_some_and(|all| all.has_crashed_since_in_sync(id));
        let is_known = knows_this_start && !has_crashed || earlier == [here];
        let has_copy = placement.replicas.contains(&here) || earlier.contains(&here);
        let is_recoverable = has_copy && is_replicated(&directory, id);
        is_recoverable.then(|| RecoverablePartition {
            log: replicas.log,
            partition: id,
            end: copy.as_ref().map_or(Offset::ZERO, |copy| copy.end()),
            was_in_sync: copies.in_sync.contains(&here) && is_known && !is_from_backup,
            is_ahead_of_leader: self.view.is_ahead_of_leader(id),
            others: replicas.replicas.into_iter().filter(|other| other.node != here).collect(),
            generation: placement.generation,
            epoch: copy.map(|copy| copy.highest_epoch()).max(copies.epoch).unwrap_or_default(),
        })
    }
}

/// The nodes of a partition, as this node knows them.
struct PartitionNodes<'a> {
    present: &'a [NodeNumber],
    /// The nodes from which the present ones are taking it over.
    earlier: &'a [NodeNumber],
    in_sync: &'a [NodeNumber],
    leader: Option<NodeNumber>,
}

impl PartitionNodes<'_> {
    /// True if the partition waits for nodes that are down.
    fn is_stuck(&self, directory: &Directory, here: NodeNumber, up: &BTreeSet<NodeNumber>) -> bool {
        let count_up = |nodes: &[NodeNumber]| nodes.iter().filter(|node| up.contains(node)).count();
        let lacks_majority = |nodes: &[NodeNumber]| {
            !nodes.is_empty() && !directory.has_majority(nodes, |node| up.contains(&node))
        };
        if self.earlier == [here] {
            // The only copy may still serve, but its move cannot end. A witness may have no vote yet.
            return count_up(self.present) * 2 <= self.present.len();
        }
        let has_leader = self.leader.is_some_and(|leader| up.contains(&leader));
        let has_no_source = !self.in_sync.is_empty() && count_up(self.in_sync) == 0;
        !has_leader
            && (lacks_majority(self.present) || lacks_majority(self.earlier) || has_no_source)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_partitions_that_wait_for_lost_nodes_are_recovered() {
        let nodes = |numbers: &[u32]| numbers.iter().copied().map(NodeNumber).collect::<Vec<_>>();
        let up = nodes(&[1, 2]).into_iter().collect();
        for (present, earlier, in_sync, leader, expect) in [
            (&[1, 2, 8][..], &[][..], &[1, 2][..], Some(2), false),
            // The circle is about to choose a leader.
            (&[1, 2, 8], &[], &[8, 2], Some(8), false),
            (&[1, 2, 8], &[], &[], None, false),
            (&[1, 2, 8], &[], &[8], None, true),
            (&[1, 8, 9], &[], &[1, 8, 9], None, true),
            (&[1, 8], &[], &[8, 1], Some(8), true),
            (&[1, 8], &[1], &[1], Some(1), true),
            (&[1, 2], &[1], &[1], None, false),
            (&[1, 2, 8], &[1, 8], &[1, 8], None, true),
            // The earlier circle still takes writes.
            (&[8], &[1, 2, 8], &[2, 1], Some(2), false),
        ] {
            let (present, earlier, in_sync) = (&nodes(present), &nodes(earlier), &nodes(in_sync));
            let partition =
                PartitionNodes { present, earlier, in_sync, leader: leader.map(NodeNumber) };
            let is_stuck = partition.is_stuck(&Directory::default(), NodeNumber(1), &up);
            assert_eq!(is_stuck, expect, "{present:?} from {earlier:?}, in sync {in_sync:?}");
        }
    }
}
