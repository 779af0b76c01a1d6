//! Gives existing partitions more or fewer copies, and other nodes.
//!
//! A change returns when it is decided. The new nodes then copy the records. The present ones stay until
//! the new ones have all of them.

mod cancellation;
mod default_replicas;

use super::Administration;
use super::placement::{Copies, NodeLoad, check_not_drained, undrained_pyramids};
use crate::view::LogMetadata;
use futures::future::BoxFuture;
use pyralog_bugs::ClusterBug;
use pyralog_directory::{Directory, DirectoryCommand, FeatureLevel, NodePair, PropertyChange};
use pyralog_model::{
    ApiError, ErrorCode, LogMark, LogNumber, NodeNumber, PartitionId, PartitionNumber,
};
use pyralog_partition::minimum_lowered_by_removal;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long a change waits for the first step of a move that has just begun.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Partitions in one command of the directory.
pub(super) const PARTITIONS_PER_COMMAND: usize = 2_000;

/// A partition with its new nodes, the preferred leader first.
type NewReplicas = (PartitionNumber, Vec<NodeNumber>);

/// New nodes for partitions, by log.
type ReplicaPlan = Vec<(LogNumber, Vec<NewReplicas>)>;

/// The result of [`Administration::replace_node`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeReplacement {
    /// The number of replicas that are being made.
    pub replicas: usize,
    /// The partitions that keep the old node, each with the reason.
    pub skipped: Vec<(PartitionId, ApiError)>,
}

impl Administration {
    /// Gives partitions of a log other nodes, the preferred leader first. This cancels their moves if
    /// these are stuck, or began on the given nodes. With `validate_only`, nothing changes.
    ///
    /// # Errors
    /// `replication-invalid` if new nodes are down, or too few nodes with copies are up.
    pub fn change_replicas(
        &self,
        number: LogNumber,
        partitions: Vec<NewReplicas>,
        validate_only: bool,
    ) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            let may_grow =
                self.view.log_by_number(number)?.settings.has_mark(LogMark::DefaultReplicas);
            if may_grow && !validate_only && !partitions.is_empty() {
                self.move_replicas(number, partitions.clone(), true).await?;
                self.set_mark(number, LogMark::DefaultReplicas, false).await?;
            }
            self.move_replicas(number, partitions, validate_only).await
        })
    }

    /// Like `change_replicas`, but the change does not count as the choice of an operator.
    fn move_replicas(
        &self,
        number: LogNumber,
        partitions: Vec<NewReplicas>,
        validate_only: bool,
    ) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            let deadline = Instant::now() + ARRIVAL_TIMEOUT;
            let mut directories = self.view.hub.watch();
            loop {
                let is_arriving =
                    has_arriving_partition(&directories.borrow_and_update(), number, &partitions);
                let changed = self.try_change_replicas(number, &partitions, validate_only).await;
                let must_wait = is_arriving
                    && changed.as_ref().is_err_and(|it| it.code == ErrorCode::Unavailable);
                if !must_wait
                    || timeout_at(deadline, directories.changed()).await.is_err()
                    || Instant::now() >= deadline
                {
                    return changed;
                }
            }
        })
    }

    async fn try_change_replicas(
        &self,
        number: LogNumber,
        partitions: &[NewReplicas],
        validate_only: bool,
    ) -> Result<(), ApiError> {
        self.view.log_by_number(number)?;
        let (up, directory) = (self.answering_pyramids().await, self.view.hub.directory());
        let outdated = |(partition, nodes): &NewReplicas| {
            let id = PartitionId { log: number, partition: *partition };
            let change = directory.partition_move(id).filter(|change| change.can_be_cancelled())?;
            let is_replaced = change.to != *nodes && self.is_stuck(&directory, id, &up);
            (is_replaced || change.began_on(nodes)).then_some(id)
        };
        let cancelled: Vec<PartitionId> = partitions.iter().filter_map(outdated).collect();
        let plan = |_: &Directory| Ok(vec![(number, partitions.to_vec())]);
        self.change_copies(&cancelled, plan, &up, validate_only).await
    }

    /// Gives all partitions of a log this many copies. This cancels their moves that are stuck. With
    /// `validate_only`, nothing changes.
    ///
    /// # Errors
    /// `replication-invalid` if too few Pyramids are up.
    pub fn set_replication_factor(
        &self,
        number: LogNumber,
        copies: u16,
        validate_only: bool,
    ) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            let log = self.view.log_by_number(number)?;
            if log.settings.has_mark(LogMark::DefaultReplicas) && !validate_only {
                self.set_replication_factor(number, copies, true).await?;
                self.set_mark(number, LogMark::DefaultReplicas, false).await?;
            }
            let (up, directory) = (self.answering_pyramids().await, self.view.hub.directory());
            let known = undrained_pyramids(&directory);
            let receivers = &up & &known;
            let copies =
                usize::from(Copies::Exactly(copies).with_nodes(receivers.len(), known.len())?);
            let moving = directory.moves().map(|(id, _)| id).filter(|id| id.log == number);
            let stuck: Vec<_> = moving.filter(|id| self.is_stuck(&directory, *id, &up)).collect();
            let plan = |directory: &Directory| {
                let mut partitions = Vec::new();
                for (partition, present) in final_replicas(directory, &log) {
                    let known = self.view.partition_copies(PartitionId { log: number, partition });
                    let new = with_copies(
                        &present,
                        copies,
                        &receivers,
                        &known.unwrap_or_default().in_sync,
                    );
                    check_count(&log, &new, copies)?;
                    partitions.extend((new != present).then_some((partition, new)));
                }
                Ok(vec![(number, partitions)])
            };
            self.change_copies(&stuck, plan, &up, validate_only).await
        })
    }

    /// Gives the copies of one node to another one, for example because its machine is lost. Where the
    /// new node has a copy already, a third one gets it. Stuck moves to the old node are cancelled first.
    /// Partitions that cannot change their nodes now are skipped.
    ///
    /// If the cluster balances itself, an old node that is up is drained, so that it gets nothing back.
    ///
    /// # Errors
    /// The reason of the first partition, if all of them would be skipped.
    pub fn replace_node(
        &self,
        old: NodeNumber,
        new: NodeNumber,
    ) -> BoxFuture<'_, Result<NodeReplacement, ApiError>> {
        Box::pin(async move {
            let (up, directory) = (self.answering_pyramids().await, self.view.hub.directory());
            let of_old = directory.partitions_of(old).map(|(id, _)| id);
            let stuck: Vec<_> = of_old
                .filter(|id| up.contains(&new) && self.is_stuck(&directory, *id, &up))
                .collect();
            let cancel_error = self.cancel(&stuck).await.err();
            if up.contains(&new) {
                self.cancel_drain(new).await?;
            }
            let directory = self.view.hub.directory();
            let mut others = &up & &undrained_pyramids(&directory);
            others.remove(&old);
            let (mut plan, mut replacement) = (ReplicaPlan::new(), NodeReplacement::default());
            for log in self.view.logs() {
                let mut partitions = Vec::new();
                let affected = final_replicas(&directory, &log);
                for (partition, before) in affected.filter(|(_, nodes)| nodes.contains(&old)) {
                    let mut seen = BTreeSet::new();
                    let replaced = before.iter().map(|node| if *node == old { new } else { *node });
                    let replaced: Vec<_> = replaced.filter(|node| seen.insert(*node)).collect();
                    let nodes = with_copies(&replaced, before.len(), &others, &[]);
                    let alone = vec![(log.number, vec![(partition, nodes.clone())])];
                    let checked = check_count(&log, &nodes, before.len())
                        .and_then(|()| commands_of(&directory, alone, &up));
                    let id = PartitionId { log: log.number, partition };
                    match checked {
                        Ok(_) => partitions.push((partition, nodes)),
                        Err(error) => {
                            let cause = cancel_error.clone().filter(|_| stuck.contains(&id));
                            replacement.skipped.push((id, cause.unwrap_or(error)));
                        }
                    }
                }
                replacement.replicas += partitions.len();
                plan.push((log.number, partitions));
            }
            if !up.contains(&old) {
                replacement.skipped.extend(moves_without_source(&directory, old));
            }
            if let (0, Some((_, error))) = (replacement.replicas, replacement.skipped.first()) {
                return Err(error.clone());
            }
            self.change_copies(&[], |_| Ok(plan.clone()), &up, false).await?;
            if directory.settings().auto_balance && up.contains(&old) && others.contains(&new) {
                self.set_properties(vec![PropertyChange::Drained(old, true)]).await?;
            }
            Ok(replacement)
        })
    }

    /// Removes a Pyramid from the cluster. It must have stopped, and must not have partitions.
    ///
    /// # Errors
    /// `request-invalid` if it is still in use.
    pub fn remove_node(&self, number: NodeNumber) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            let command = DirectoryCommand::ForgetNode { number };
            self.view.hub.directory().check(&command)?;
            if let Some(id) = minimum_lowered_by_removal(&self.view.hub.directory(), number) {
                let name = self.view.directory().partition_name(id);
                let message = format!(
                    "partition {name} needs the replacement of this node for min.insync.replicas, and that \
                     is still copying; try again when `pyralog status` shows all copies"
                );
                return Err(ApiError::new(ErrorCode::RequestInvalid, message));
            }
            let (up, directory) = (self.answering_pyramids().await, self.view.directory());
            if up.contains(&number) {
                let message = "the node still runs; stop it first";
                return Err(ApiError::new(ErrorCode::RequestInvalid, message));
            }
            if directory
                .witnessed_by(number)
                .any(|pair| pair.nodes().iter().any(|node| !up.contains(node)))
            {
                let message = "the node is the witness of two copies of which one is down; start one of \
                               these nodes, or see `pyralog node recover`";
                return Err(ApiError::new(ErrorCode::RequestInvalid, message));
            }
            self.propose(command).await.map(|_| ())
        })
    }

    /// Cancels some moves, and then carries out the plan for the directory without them. Checks all
    /// changes before the first one is made.
    async fn change_copies(
        &self,
        cancelled: &[PartitionId],
        plan: impl Fn(&Directory) -> Result<ReplicaPlan, ApiError>,
        up: &BTreeSet<NodeNumber>,
        validate_only: bool,
    ) -> Result<(), ApiError> {
        let checked_commands = |directory: &Directory| {
            let plan = plan(directory)?;
            NodeLoad::of(directory, self.view.settings.partitions_max)
                .check_room(&added_replicas(directory, &plan))?;
            commands_of(directory, plan, up)
        };
        let mut commands = checked_commands(&cancellation::after_cancelling(
            &self.view.hub.directory(),
            cancelled,
        )?)?;
        if validate_only {
            return Ok(());
        }
        if !cancelled.is_empty() {
            self.cancel(cancelled).await?;
            commands = checked_commands(&self.view.hub.directory())?;
        }
        for command in commands {
            self.propose(command).await?;
        }
        let witnesses = missing_witnesses(&self.view.hub.directory(), up);
        if !witnesses.is_empty()
            && let Err(error) = self.set_properties(witnesses).await
        {
            tracing::debug!(%error, "the planner must choose the witnesses of these moves");
        }
        Ok(())
    }
}

/// The partitions whose only copy is leaving a node that is down, each with its error.
fn moves_without_source(directory: &Directory, down: NodeNumber) -> Vec<(PartitionId, ApiError)> {
    let leaving = directory.moves().filter(|(_, it)| it.from == [down] && !it.to.contains(&down));
    let with_error = |id| {
        let message = format!(
            "partition {} is still being copied from the node that is down; start it, or see `pyralog node recover`",
            directory.partition_name(id)
        );
        (id, ApiError::new(ErrorCode::ReplicationInvalid, message))
    };
    leaving.map(|(id, _)| with_error(id)).collect()
}

/// Witnesses for the single copies that move. The next round of the planner would come after their first step.
fn missing_witnesses(directory: &Directory, up: &BTreeSet<NodeNumber>) -> Vec<PropertyChange> {
    if directory.level() < FeatureLevel::PROPERTIES {
        return Vec::new();
    }
    let single = directory.moves().filter(|(_, change)| change.to.len() == 1);
    let pairs: BTreeSet<_> =
        single.filter_map(|(id, _)| NodePair::of(replicas_of(directory, id))).collect();
    let candidates = up & &undrained_pyramids(directory);
    let choose = |pair: NodePair| {
        let witness = candidates.iter().find(|node| !pair.nodes().contains(node))?;
        Some(PropertyChange::Witness(pair, Some(*witness)))
    };
    // A circle gets a witness only while both of its nodes are up.
    let is_missing = |pair: &NodePair| {
        directory.witness_of(pair.nodes()).is_none()
            && pair.nodes().iter().all(|it| up.contains(it))
    };
    pairs.into_iter().filter(is_missing).filter_map(choose).collect()
}

/// True if new nodes are just taking over one of these partitions. Its replicas cannot change meanwhile.
fn has_arriving_partition(
    directory: &Directory,
    log: LogNumber,
    partitions: &[NewReplicas],
) -> bool {
    let ids = partitions.iter().map(|&(partition, _)| PartitionId { log, partition });
    ids.filter_map(|id| directory.partition_move(id)).any(|change| !change.has_arrived)
}

/// The commands that carry out a plan, if the directory accepts all of them.
fn commands_of(
    directory: &Directory,
    plan: ReplicaPlan,
    up: &BTreeSet<NodeNumber>,
) -> Result<Vec<DirectoryCommand>, ApiError> {
    let pyramids = directory.pyramids().map(|node| node.number);
    let lost: Vec<NodeNumber> = pyramids.filter(|node| !up.contains(node)).collect();
    let mut commands = Vec::new();
    for (number, mut partitions) in plan {
        let id = |partition: &PartitionNumber| PartitionId { log: number, partition: *partition };
        // The directory would refuse a repeated request until the move has arrived.
        partitions.retain(|(partition, nodes)| {
            let change = directory.partition_move(id(partition));
            change.is_none_or(|change| change.has_arrived || change.to != *nodes)
        });
        for (partition, nodes) in &partitions {
            let present = replicas_of(directory, id(partition));
            check_nodes_are_up(directory, id(partition), present, nodes, up)?;
        }
        for partitions in partitions.chunks(PARTITIONS_PER_COMMAND) {
            let (partitions, lost) = (partitions.to_vec(), lost.clone());
            let command = DirectoryCommand::ChangeReplicas { number, partitions, lost };
            directory.check(&command)?;
            commands.push(command);
        }
    }
    Ok(commands)
}

/// The number of replicas that a plan adds to each node.
fn added_replicas(directory: &Directory, plan: &ReplicaPlan) -> BTreeMap<NodeNumber, u32> {
    let mut added = BTreeMap::new();
    for (log, partitions) in plan {
        for (partition, nodes) in partitions {
            let present = replicas_of(directory, PartitionId { log: *log, partition: *partition });
            for new in nodes.iter().filter(|node| !present.contains(node)) {
                *added.entry(*new).or_default() += 1;
            }
        }
    }
    added
}

fn replicas_of(directory: &Directory, partition: PartitionId) -> &[NodeNumber] {
    directory.placement(partition).map_or(&[], |placement| &placement.replicas)
}

/// Fails if fewer nodes were found than a partition needs.
fn check_count(log: &LogMetadata, nodes: &[NodeNumber], copies: usize) -> Result<(), ApiError> {
    if nodes.len() >= copies {
        return Ok(());
    }
    let message =
        format!("log '{}' needs {copies} copies, and too few other Pyramids are up", log.name);
    Err(ApiError::new(ErrorCode::ReplicationInvalid, message))
}

/// The nodes that the partitions of a log have in the end, if they are changing.
fn final_replicas<'a>(
    directory: &'a Directory,
    log: &'a LogMetadata,
) -> impl Iterator<Item = NewReplicas> + 'a {
    (0..log.partitions).filter_map(|partition| {
        let id = PartitionId::new(log.number.0, partition);
        Some((PartitionNumber(partition), directory.final_replicas(id)?.to_vec()))
    })
}

/// A node that is down cannot copy anything. Both the present and the next nodes need a majority to agree
/// on the change.
fn check_nodes_are_up(
    directory: &Directory,
    partition: PartitionId,
    present: &[NodeNumber],
    nodes: &[NodeNumber],
    up: &BTreeSet<NodeNumber>,
) -> Result<(), ApiError> {
    let refuse = |message| Err(ApiError::new(ErrorCode::ReplicationInvalid, message));
    let mut new = nodes.iter().filter(|node| !present.contains(node));
    new.clone().try_for_each(|node| check_not_drained(directory, *node))?;
    if let Some(down) = new.find(|node| !up.contains(node)) {
        let name = directory.node(*down).map(|node| format!(" ({})", node.name.0));
        let name = name.unwrap_or_default();
        return refuse(format!("node {}{name} is down, or is no Pyramid", down.0));
    }
    for nodes in [present, nodes] {
        if !directory.has_majority(nodes, |node| up.contains(&node)) {
            let answering = nodes.iter().filter(|node| up.contains(node)).count();
            return refuse(format!(
                "{answering} of {} nodes of partition {} are up, which is no majority; bring one \
                 of them back first, or see `pyralog node recover`",
                nodes.len(),
                directory.partition_name(partition)
            ));
        }
    }
    Ok(())
}

/// The nodes of a partition with another number of copies. Present nodes stay as far as possible.
/// Those that are down leave first, and then those that are not in sync. New ones follow the first node in
/// the order of their numbers, so that few different sets of nodes arise.
fn with_copies(
    present: &[NodeNumber],
    copies: usize,
    up: &BTreeSet<NodeNumber>,
    in_sync: &[NodeNumber],
) -> Vec<NodeNumber> {
    let mut stay = present.to_vec();
    if !ClusterBug::ShrinksEarly.is_planted() {
        stay.sort_by_key(|node| !in_sync.contains(node));
    }
    stay.sort_by_key(|node| !up.contains(node));
    stay.truncate(copies);
    let mut nodes: Vec<NodeNumber> =
        present.iter().copied().filter(|node| stay.contains(node)).collect();
    let first = present.first().copied().unwrap_or_default();
    let after = up.range(first..).chain(up.range(..first));
    for node in after {
        if nodes.len() < copies && !nodes.contains(node) {
            nodes.push(*node);
        }
    }
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(numbers: &[u32]) -> Vec<NodeNumber> {
        numbers.iter().copied().map(NodeNumber).collect()
    }

    #[test]
    fn present_nodes_stay_and_the_next_ones_follow() {
        let up = nodes(&[1, 2, 3, 4]).into_iter().collect();
        for (present, copies, expect) in [
            (&[3][..], 3, &[3, 4, 1][..]),
            (&[4], 2, &[4, 1]),
            (&[4, 2], 3, &[4, 2, 1]),
            (&[2, 3, 1], 1, &[2]),
            (&[9, 2, 3], 2, &[2, 3]),
            (&[9, 2], 2, &[9, 2]),
            (&[2, 9], 3, &[2, 9, 3]),
        ] {
            assert_eq!(
                with_copies(&nodes(present), copies, &up, &[]),
                nodes(expect),
                "{present:?}"
            );
        }
        assert_eq!(with_copies(&nodes(&[1, 2, 3]), 2, &up, &nodes(&[3, 1])), nodes(&[1, 3]));
    }

    #[test]
    fn a_change_needs_a_majority_of_both_sets() {
        let up = nodes(&[1, 2, 3]).into_iter().collect();
        for (present, new, is_possible) in [
            (&[1][..], &[2, 3][..], true),
            (&[9], &[1], false),
            (&[1, 9], &[1, 2], false),
            (&[1, 2, 9], &[1, 2, 3], true),
            (&[1, 2, 9], &[1, 9], false),
            (&[1, 2, 9], &[9], false),
            (&[1], &[1, 9], false),
        ] {
            let (present, new) = (nodes(present), nodes(new));
            let (directory, id) = (Directory::default(), PartitionId::new(1, 0));
            let checked = check_nodes_are_up(&directory, id, &present, &new, &up);
            assert_eq!(checked.is_ok(), is_possible, "{present:?} to {new:?}");
        }
    }
}
