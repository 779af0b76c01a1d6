//! Counts the circles of each node. A circle costs heartbeats also when it is idle.

use pyralog_directory::Directory;
use pyralog_model::NodeNumber;
use std::collections::{BTreeMap, BTreeSet};

/// A new partition gets a new circle while its leader is in fewer circles than this.
pub(crate) const CIRCLES_WANTED: usize = 6;
/// Only the replacement of a node may give another one more circles, if there is no other way.
pub(crate) const CIRCLES_MAX: usize = 12;

/// The nodes of a circle, in ascending order.
pub(crate) type NodeSet = Vec<NodeNumber>;

pub(crate) fn set_of(nodes: &[NodeNumber]) -> NodeSet {
    let mut set = nodes.to_vec();
    set.sort_unstable();
    set
}

/// The circles that exist when all moves have ended.
#[derive(Default)]
pub(crate) struct CircleCounts {
    partitions: BTreeMap<NodeSet, usize>,
    of_node: BTreeMap<NodeNumber, BTreeSet<NodeSet>>,
    witnessed: BTreeMap<NodeNumber, usize>,
}

impl CircleCounts {
    pub(crate) fn of(directory: &Directory) -> CircleCounts {
        let mut counts = CircleCounts::default();
        let replicas = directory.placements().filter_map(|(id, _)| directory.final_replicas(id));
        replicas.for_each(|replicas| counts.add(replicas));
        directory.witnesses().for_each(|(_, witness)| counts.add_witness(witness));
        counts
    }

    pub(crate) fn add(&mut self, replicas: &[NodeNumber]) {
        let set = set_of(replicas);
        if set.len() > 1 && !self.partitions.contains_key(&set) {
            for node in &set {
                self.of_node.entry(*node).or_default().insert(set.clone());
            }
        }
        *self.partitions.entry(set).or_default() += 1;
    }

    pub(crate) fn remove(&mut self, replicas: &[NodeNumber]) {
        let set = set_of(replicas);
        match self.partitions.get_mut(&set) {
            Some(partitions) if *partitions > 1 => *partitions -= 1,
            _ => {
                self.partitions.remove(&set);
                for node in &set {
                    self.of_node.entry(*node).or_default().remove(&set);
                }
            }
        }
    }

    pub(crate) fn add_witness(&mut self, node: NodeNumber) {
        *self.witnessed.entry(node).or_default() += 1;
    }

    /// The number of partitions with exactly these nodes.
    pub(crate) fn partitions(&self, replicas: &[NodeNumber]) -> usize {
        self.partitions.get(&set_of(replicas)).copied().unwrap_or(0)
    }

    /// The circles in which the node has replicas.
    pub(crate) fn circles_of(&self, node: NodeNumber) -> impl Iterator<Item = &NodeSet> {
        self.of_node.get(&node).into_iter().flatten()
    }

    /// The number of circles in which the node votes.
    pub(crate) fn count(&self, node: NodeNumber) -> usize {
        self.of_node.get(&node).map_or(0, BTreeSet::len) + self.witnessed.get(&node).unwrap_or(&0)
    }

    /// True if partitions can get the nodes `after` within the bound. If the circle of the nodes `before`
    /// ends, the nodes that stay gain none.
    pub(crate) fn allows(
        &self,
        before: &[NodeNumber],
        after: &[NodeNumber],
        circle_ends: bool,
    ) -> bool {
        let has_room = |node: &NodeNumber| {
            self.count(*node) < CIRCLES_MAX + usize::from(circle_ends && before.contains(node))
        };
        after.len() < 2 || self.partitions(after) > 0 || after.iter().all(has_room)
    }
}
