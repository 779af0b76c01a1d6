//! Gives existing partitions more or fewer copies, and other nodes.
//!
//! A change returns when it is decided. The new nodes then copy the records. The present ones stay until
//! the new ones have all of them.

use super::Shen;
use super::placement::Copies;
use crate::log_metadata::LogMetadata;
use pyralog_directory::{Directory, DirectoryCommand};
use pyralog_model::{ApiError, ErrorCode, LogNumber, NodeNumber, PartitionId, PartitionNumber};
use std::collections::{BTreeMap, BTreeSet};

/// Partitions in one command of the directory.
pub(super) const PARTITIONS_PER_COMMAND: usize = 2_000;

/// A partition with its new nodes, the preferred leader first.
type NewReplicas = (PartitionNumber, Vec<NodeNumber>);

/// A partition whose copies are changing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaChange {
    /// The partition.
    pub partition: PartitionId,
    /// The nodes that have a copy now, maybe an incomplete one.
    pub nodes: Vec<NodeNumber>,
    /// The new nodes.
    pub adding: Vec<NodeNumber>,
    /// The nodes that will lose their copies.
    pub removing: Vec<NodeNumber>,
    /// The nodes that will have a copy, and do not have all records yet.
    pub incomplete: Vec<NodeNumber>,
}

impl Shen {
    /// Gives partitions of a log other nodes, the preferred leader first.
    /// With `validate_only`, nothing changes.
    ///
    /// # Errors
    /// `replication-invalid` if new nodes are down, or too few nodes with copies are up.
    pub async fn change_replicas(
        &self,
        number: LogNumber,
        partitions: Vec<NewReplicas>,
        validate_only: bool,
    ) -> Result<(), ApiError> {
        self.log_by_number(number)?;
        let up = self.answering_pyramids().await;
        self.change_copies(vec![(number, partitions)], &up, validate_only).await
    }

    /// Gives all partitions of a log this many copies. With `validate_only`, nothing changes.
    ///
    /// # Errors
    /// `replication-invalid` if too few Pyramids are up.
    pub async fn set_replication_factor(
        &self,
        number: LogNumber,
        copies: u16,
        validate_only: bool,
    ) -> Result<(), ApiError> {
        let log = self.log_by_number(number)?;
        let (directory, up) = (self.hub.directory(), self.answering_pyramids().await);
        let copies = Copies::Exactly(copies).with_nodes(up.len(), up.len())?;
        let change = |(partition, present): NewReplicas| {
            let new = with_copies(&present, usize::from(copies), &up);
            (new != present).then_some((partition, new))
        };
        let partitions = final_replicas(&directory, &log).filter_map(change).collect();
        self.change_copies(vec![(number, partitions)], &up, validate_only).await
    }

    /// Gives the copies of one node to another one, for example because its machine is lost. Where the
    /// new node has a copy already, a third one gets it. Returns the number of these copies.
    ///
    /// # Errors
    /// `replication-invalid` if a partition has too few other nodes that are up. Then nothing is changed.
    pub async fn replace_node(&self, old: NodeNumber, new: NodeNumber) -> Result<usize, ApiError> {
        let (directory, up) = (self.hub.directory(), self.answering_pyramids().await);
        let mut others = up.clone();
        others.remove(&old);
        let replace = |(partition, nodes): NewReplicas| {
            let mut replaced: Vec<NodeNumber> =
                nodes.iter().map(|node| if *node == old { new } else { *node }).collect();
            let mut seen = BTreeSet::new();
            replaced.retain(|node| seen.insert(*node));
            (partition, with_copies(&replaced, nodes.len(), &others), nodes.len())
        };
        let mut changes = Vec::new();
        for log in self.logs() {
            let affected = final_replicas(&directory, &log);
            let mut partitions = Vec::new();
            for affected in affected.filter(|(_, nodes)| nodes.contains(&old)) {
                let (partition, nodes, copies) = replace(affected);
                if nodes.len() < copies {
                    let message = format!(
                        "log '{}' has {copies} copies, and too few other Pyramids are up",
                        log.name
                    );
                    return Err(ApiError::new(ErrorCode::ReplicationInvalid, message));
                }
                partitions.push((partition, nodes));
            }
            changes.push((log.number, partitions));
        }
        let copies = changes.iter().map(|(_, partitions)| partitions.len()).sum();
        self.change_copies(changes, &up, false).await?;
        Ok(copies)
    }

    /// Removes a Pyramid from the cluster. It must have stopped, and must not have partitions.
    ///
    /// # Errors
    /// `request-invalid` if it is still in use.
    pub async fn remove_node(&self, number: NodeNumber) -> Result<(), ApiError> {
        let command = DirectoryCommand::ForgetNode { number };
        self.hub.directory().check(&command)?;
        if self.answering_pyramids().await.contains(&number) {
            let message = "the node still runs; stop it first";
            return Err(ApiError::new(ErrorCode::RequestInvalid, message));
        }
        self.propose(command).await.map(|_| ())
    }

    /// The partitions whose copies are changing.
    pub fn replica_changes(&self) -> Vec<ReplicaChange> {
        let directory = self.hub.directory();
        let change = |id: PartitionId| {
            let change = directory.partition_move(id)?;
            let copies = self.partition_copies(id)?;
            let without = |all: &[NodeNumber], others: &[NodeNumber]| {
                all.iter().copied().filter(|node| !others.contains(node)).collect::<Vec<_>>()
            };
            let mut nodes = copies.nodes;
            nodes.extend(without(change.earlier_nodes(), &nodes));
            let adding = without(&change.to, &change.from);
            let incomplete = match copies.in_sync.is_empty() {
                true => adding.clone(),
                false => without(&change.to, &copies.in_sync),
            };
            let removing = without(&nodes, &change.to);
            Some(ReplicaChange { partition: id, nodes, adding, removing, incomplete })
        };
        directory.moves().filter_map(|(id, _)| change(id)).collect()
    }

    /// Checks all changes before the first one is made.
    async fn change_copies(
        &self,
        changes: Vec<(LogNumber, Vec<NewReplicas>)>,
        up: &BTreeSet<NodeNumber>,
        validate_only: bool,
    ) -> Result<(), ApiError> {
        let directory = self.hub.directory();
        let pyramids = directory.pyramids().map(|node| node.number);
        let lost: Vec<NodeNumber> = pyramids.filter(|node| !up.contains(node)).collect();
        let mut added: BTreeMap<NodeNumber, u32> = BTreeMap::new();
        let mut commands = Vec::new();
        for (number, partitions) in changes {
            for (partition, nodes) in &partitions {
                let id = PartitionId { log: number, partition: *partition };
                let placement = directory.placement(id);
                let present = placement.map_or(&[][..], |placement| &placement.replicas);
                check_nodes_are_up(id, present, nodes, up)?;
                for new in nodes.iter().filter(|node| !present.contains(node)) {
                    *added.entry(*new).or_default() += 1;
                }
            }
            for partitions in partitions.chunks(PARTITIONS_PER_COMMAND) {
                let (partitions, lost) = (partitions.to_vec(), lost.clone());
                let command = DirectoryCommand::ChangeReplicas { number, partitions, lost };
                directory.check(&command)?;
                commands.push(command);
            }
        }
        self.node_load(&directory).check_room(&added)?;
        if !validate_only {
            for command in commands {
                self.propose(command).await?;
            }
        }
        Ok(())
    }
}

/// The nodes that the partitions of a log have in the end, if they are changing.
fn final_replicas<'a>(
    directory: &'a Directory,
    log: &'a LogMetadata,
) -> impl Iterator<Item = NewReplicas> + 'a {
    (0..log.partitions).filter_map(|partition| {
        let id = PartitionId::new(log.number.0, partition);
        let change = directory.partition_move(id).map(|change| &change.to);
        let nodes = change.or_else(|| Some(&directory.placement(id)?.replicas))?;
        Some((PartitionNumber(partition), nodes.clone()))
    })
}

/// A node that is down cannot copy anything. Both the present and the next nodes need a majority to agree
/// on the change.
fn check_nodes_are_up(
    partition: PartitionId,
    present: &[NodeNumber],
    nodes: &[NodeNumber],
    up: &BTreeSet<NodeNumber>,
) -> Result<(), ApiError> {
    let refuse = |message| Err(ApiError::new(ErrorCode::ReplicationInvalid, message));
    let mut new = nodes.iter().filter(|node| !present.contains(node));
    if let Some(down) = new.find(|node| !up.contains(node)) {
        return refuse(format!("node {} is down, or is no Pyramid", down.0));
    }
    for nodes in [present, nodes] {
        let answering = nodes.iter().filter(|node| up.contains(node)).count();
        if answering * 2 <= nodes.len() {
            return refuse(format!(
                "{answering} of {} nodes of partition {partition} are up, which is no majority; bring one \
                 of them back first, or see `pyralog node recover`",
                nodes.len()
            ));
        }
    }
    Ok(())
}

/// The nodes of a partition with another number of copies. Present nodes stay as far as possible, and
/// those that are down leave first. New ones follow the first node in the order of their numbers, so that
/// few different sets of nodes arise.
fn with_copies(
    present: &[NodeNumber],
    copies: usize,
    up: &BTreeSet<NodeNumber>,
) -> Vec<NodeNumber> {
    let (answering, down): (Vec<NodeNumber>, Vec<NodeNumber>) =
        present.iter().copied().partition(|node| up.contains(node));
    let stay: Vec<NodeNumber> = answering.into_iter().chain(down).take(copies).collect();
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
            assert_eq!(with_copies(&nodes(present), copies, &up), nodes(expect), "{present:?}");
        }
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
            let checked = check_nodes_are_up(PartitionId::new(1, 0), &present, &new, &up);
            assert_eq!(checked.is_ok(), is_possible, "{present:?} to {new:?}");
        }
    }
}
