//! The racks of the Pyramids.

use pyralog_directory::Directory;
use pyralog_model::NodeNumber;
use std::collections::{BTreeMap, BTreeSet};

/// With at most this many racks, each rack has a fixed share of the replicas.
const FIXED_SHARE_RACKS_MAX: usize = 3;

/// Racks count only if all Pyramids that are not drained have one. Otherwise the first node that gets
/// a rack would receive a replica of every partition.
pub(crate) struct Racks<'a> {
    of_node: BTreeMap<NodeNumber, &'a str>,
    /// Racks whose nodes are down count too, so a lost rack is waited for.
    count: usize,
}

impl<'a> Racks<'a> {
    pub(crate) fn of(directory: &'a Directory) -> Racks<'a> {
        let staying = directory.pyramids().filter(|node| !directory.is_drained(node.number));
        let Some(racks) = staying.map(|node| node.rack()).collect::<Option<BTreeSet<&str>>>()
        else {
            return Racks { of_node: BTreeMap::new(), count: 1 };
        };
        let named = directory.pyramids().filter_map(|node| Some((node.number, node.rack()?)));
        Racks { of_node: named.collect(), count: racks.len().max(1) }
    }

    fn rack(&self, node: NodeNumber) -> &str {
        self.of_node.get(&node).copied().unwrap_or_default()
    }

    /// True if one of the other nodes is in the rack of this one.
    pub(crate) fn is_shared(&self, node: NodeNumber, others: &[NodeNumber]) -> bool {
        others.iter().any(|other| *other != node && self.rack(*other) == self.rack(node))
    }

    /// The number of further racks that these replicas could use.
    pub(crate) fn lacking(&self, replicas: &[NodeNumber]) -> usize {
        let is_first = |at: &usize| !self.is_shared(replicas[*at], &replicas[..*at]);
        let used = (0..replicas.len()).filter(is_first).count();
        replicas.len().min(self.count).saturating_sub(used)
    }

    /// Bytes are balanced only between nodes of the same group: a rack, or the whole cluster.
    pub(crate) fn balance_group(&self, node: NodeNumber) -> &str {
        if self.count <= FIXED_SHARE_RACKS_MAX { self.rack(node) } else { "" }
    }
}
