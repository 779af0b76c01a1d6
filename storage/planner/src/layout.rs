//! The nodes of all partitions as they will be when the running and the planned moves have ended.

use crate::circles::{CircleCounts, NodeSet, set_of};
use crate::observations::{DiskUse, Observations};
use crate::plan::PlannedChange;
use crate::racks::Racks;
use pyralog_directory::{Directory, PartitionMove};
use pyralog_model::{Durability, NodeNumber, PartitionId};
use std::collections::BTreeMap;

/// A replica counts as at least this many bytes, because an empty one may grow.
const WEIGHT_MIN: u64 = 64 << 20;
/// No move fills a disk beyond this share.
const DISK_SHARE_MAX: f64 = 0.85;
/// The moves to one node at the same time. Few large ones end sooner than many.
const INCOMING_MAX: u32 = 256;
const INCOMING_LARGE_MAX: u32 = 32;
const LARGE_BYTES: u64 = 1 << 20;

#[derive(Debug, Clone, Default)]
pub(crate) struct NodeLoad {
    /// It has answered and is not drained.
    pub(crate) can_receive: bool,
    /// It gives or receives a replica.
    pub(crate) is_busy: bool,
    /// The bytes of its replicas and the free ones. What other programs use does not count.
    pub(crate) capacity: f64,
    pub(crate) weight: f64,
    /// With the replicas that are coming, and those that are leaving.
    bytes: u64,
    replicas: u32,
    incoming: u32,
    incoming_large: u32,
    incoming_bytes: u64,
}

#[derive(Debug, Clone)]
pub(crate) struct PartitionLoad {
    pub(crate) id: PartitionId,
    pub(crate) nodes: Vec<NodeNumber>,
    /// The size of its largest replica.
    pub(crate) bytes: u64,
    /// It moves, or a change is planned for it.
    pub(crate) is_changing: bool,
    /// All of its nodes answer and are in sync, and no operator has chosen them.
    pub(crate) may_balance: bool,
    /// Only logs that are synced can have a second replica for a while.
    pub(crate) can_move: bool,
    pub(crate) is_internal: bool,
}

impl PartitionLoad {
    pub(crate) fn weight(&self) -> f64 {
        self.bytes.max(WEIGHT_MIN) as f64
    }

    /// Its nodes with `new` in the place of `old`.
    pub(crate) fn with(&self, old: NodeNumber, new: NodeNumber) -> Vec<NodeNumber> {
        exchanged(&self.nodes, old, new)
    }
}

pub(crate) fn exchanged(nodes: &[NodeNumber], old: NodeNumber, new: NodeNumber) -> Vec<NodeNumber> {
    nodes.iter().map(|node| if *node == old { new } else { *node }).collect()
}

pub(crate) struct Layout<'a> {
    pub(crate) directory: &'a Directory,
    pub(crate) observed: &'a Observations,
    pub(crate) racks: Racks<'a>,
    pub(crate) circles: CircleCounts,
    pub(crate) nodes: BTreeMap<NodeNumber, NodeLoad>,
    pub(crate) partitions: Vec<PartitionLoad>,
    pub(crate) changes: Vec<PlannedChange>,
    /// The bytes of each replica that a node has reported.
    stored: BTreeMap<(PartitionId, NodeNumber), u64>,
}

impl<'a> Layout<'a> {
    pub(crate) fn new(directory: &'a Directory, observed: &'a Observations) -> Layout<'a> {
        let mut layout = Layout {
            directory,
            observed,
            racks: Racks::of(directory),
            circles: CircleCounts::of(directory),
            nodes: directory.pyramids().map(|node| (node.number, NodeLoad::default())).collect(),
            partitions: Vec::new(),
            changes: Vec::new(),
            stored: BTreeMap::new(),
        };
        for (number, node) in &mut layout.nodes {
            let Some(report) = observed.reports.get(number) else { continue };
            node.bytes = report.replicas.iter().map(|(_, bytes)| bytes).sum();
            node.capacity = (node.bytes as f64 + report.free_bytes as f64).max(1.0);
            node.can_receive = !directory.is_drained(*number);
            layout
                .stored
                .extend(report.replicas.iter().map(|(id, bytes)| ((*id, *number), *bytes)));
        }
        directory.placements().for_each(|(id, placement)| layout.add(id, &placement.replicas));
        layout
    }

    fn add(&mut self, id: PartitionId, placed: &[NodeNumber]) {
        let (change, log) =
            (self.directory.partition_move(id), self.directory.log_by_number(id.log));
        let nodes = change.map_or(placed, |change| &change.to).to_vec();
        let sizes = self.stored.range((id, NodeNumber(0))..=(id, NodeNumber(u32::MAX)));
        let in_sync = self.observed.in_sync.get(&id).map_or(&[][..], Vec::as_slice);
        let partition = PartitionLoad {
            id,
            bytes: sizes.map(|(_, bytes)| *bytes).max().unwrap_or(0),
            is_changing: change.is_some(),
            may_balance: self.directory.log_restore(id.log).is_none()
                && !self.directory.reassigned().contains(&id)
                && nodes.iter().all(|node| self.is_up(*node) && in_sync.contains(node)),
            can_move: log.is_some_and(|log| log.settings.durability == Durability::Fsync),
            is_internal: log.is_some_and(|log| log.name.is_internal()),
            nodes,
        };
        for number in &partition.nodes {
            let node = self.node_mut(*number);
            (node.weight, node.replicas) = (node.weight + partition.weight(), node.replicas + 1);
        }
        if let Some(change) = change {
            for receiver in change.to.iter().filter(|node| !change.from.contains(node)) {
                self.add_incoming(*receiver, &partition);
            }
            for giver in change.from.iter().filter(|node| !change.to.contains(node)) {
                self.node_mut(*giver).is_busy = true;
            }
        }
        self.partitions.push(partition);
    }

    /// A node whose role has changed may still have replicas.
    fn node_mut(&mut self, node: NodeNumber) -> &mut NodeLoad {
        self.nodes.entry(node).or_default()
    }

    fn add_incoming(&mut self, receiver: NodeNumber, partition: &PartitionLoad) {
        let missing = self.missing_bytes(partition, receiver);
        let node = self.node_mut(receiver);
        (node.is_busy, node.bytes) = (true, node.bytes + missing);
        (node.incoming, node.incoming_bytes) = (node.incoming + 1, node.incoming_bytes + missing);
        node.incoming_large += u32::from(partition.bytes >= LARGE_BYTES);
    }

    /// The bytes of a partition that a node lacks.
    pub(crate) fn missing_bytes(&self, partition: &PartitionLoad, node: NodeNumber) -> u64 {
        partition.bytes - self.stored.get(&(partition.id, node)).unwrap_or(&0)
    }

    pub(crate) fn is_up(&self, node: NodeNumber) -> bool {
        self.observed.reports.contains_key(&node)
    }

    /// True if the node has room for this many more partitions and bytes.
    pub(crate) fn has_room(&self, node: NodeNumber, partitions: u32, bytes: u64) -> bool {
        let load = &self.nodes[&node];
        load.replicas + partitions <= self.observed.partitions_max
            && (load.bytes + bytes) as f64 <= load.capacity * DISK_SHARE_MAX
            && self.fits_one_disk(node, bytes)
    }

    /// True if these bytes fit on whichever disk the node chooses for them.
    fn fits_one_disk(&self, node: NodeNumber, added: u64) -> bool {
        self.observed.emptiest_disks.get(&node).is_none_or(|&DiskUse { free_bytes, bytes }| {
            let kept_free = (free_bytes as f64 + bytes as f64) * (1.0 - DISK_SHARE_MAX);
            added as f64 <= free_bytes as f64 * PartitionMove::FREE_SHARE_MIN - kept_free
        })
    }

    /// The weight that each receiving node has when the loads are equal.
    pub(crate) fn targets(&self) -> BTreeMap<NodeNumber, f64> {
        let mut groups: BTreeMap<&str, (f64, f64)> = BTreeMap::new();
        for (number, node) in &self.nodes {
            let (weight, capacity) = groups.entry(self.racks.balance_group(*number)).or_default();
            *weight += node.weight;
            *capacity += if node.can_receive { node.capacity } else { 0.0 };
        }
        let target = |(number, node): (&NodeNumber, &NodeLoad)| {
            let (weight, capacity) = groups[self.racks.balance_group(*number)];
            (*number, weight * (node.capacity / capacity))
        };
        self.nodes.iter().filter(|(_, node)| node.can_receive).map(target).collect()
    }

    /// The indexes of the partitions in each circle, the largest partition first.
    pub(crate) fn by_circle(&self) -> BTreeMap<NodeSet, Vec<usize>> {
        let mut indexes: Vec<usize> = (0..self.partitions.len()).collect();
        indexes.sort_by_key(|at| std::cmp::Reverse(self.partitions[*at].bytes));
        let mut circles: BTreeMap<NodeSet, Vec<usize>> = BTreeMap::new();
        for at in indexes {
            circles.entry(set_of(&self.partitions[at].nodes)).or_default().push(at);
        }
        circles
    }

    /// Plans a move. If the receiver has enough to do, it is only counted, and a later round orders it.
    pub(crate) fn exchange(&mut self, at: usize, old: NodeNumber, new: NodeNumber) {
        let partition = self.partitions[at].clone();
        let (after, weight) = (partition.with(old, new), partition.weight());
        self.circles.remove(&partition.nodes);
        self.circles.add(&after);
        let incoming = self.node_mut(new).incoming_bytes + self.missing_bytes(&partition, new);
        let fits = self.fits_one_disk(new, incoming);
        let giver = self.node_mut(old);
        (giver.weight, giver.replicas, giver.is_busy) =
            (giver.weight - weight, giver.replicas - 1, true);
        let receiver = self.node_mut(new);
        (receiver.weight, receiver.replicas) = (receiver.weight + weight, receiver.replicas + 1);
        let is_small = partition.bytes < LARGE_BYTES;
        if fits
            && receiver.incoming < INCOMING_MAX
            && (is_small || receiver.incoming_large < INCOMING_LARGE_MAX)
        {
            self.changes.push(PlannedChange {
                partition: partition.id,
                before: partition.nodes.clone(),
                after: after.clone(),
            });
        }
        self.add_incoming(new, &partition);
        (self.partitions[at].nodes, self.partitions[at].is_changing) = (after, true);
    }
}
