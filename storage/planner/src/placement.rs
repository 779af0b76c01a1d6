//! Chooses the nodes of new partitions.

use crate::circles::{CIRCLES_MAX, CIRCLES_WANTED, CircleCounts};
use crate::racks::Racks;
use pyralog_directory::Directory;
use pyralog_model::{LogNumber, NodeNumber};
use std::collections::{BTreeMap, BTreeSet};

/// Partitions that need nodes.
#[derive(Debug, Clone)]
pub struct PlacementRequest {
    /// Their log. It need not exist yet.
    pub log: LogNumber,
    /// The number of new partitions.
    pub partitions: u32,
    /// The replicas of each one.
    pub replicas: usize,
    /// The nodes that may get them.
    pub nodes: BTreeSet<NodeNumber>,
    /// The most partitions of one node.
    pub partitions_max: u32,
}

#[derive(Debug, Clone, Copy, Default)]
struct NodeCounts {
    leads_in_log: u32,
    replicas_in_log: u32,
    leads: u32,
    replicas: u32,
}

/// How often a node follows a leader in a chain, and so leads after it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Successions {
    in_log: u32,
    total: u32,
}

struct Placer<'a> {
    request: &'a PlacementRequest,
    racks: Racks<'a>,
    circles: CircleCounts,
    counts: BTreeMap<NodeNumber, NodeCounts>,
    /// By the leader and the next node.
    successions: BTreeMap<(NodeNumber, NodeNumber), Successions>,
}

/// The replicas of each new partition, the leader first. `None` if too few nodes have room.
pub fn place(directory: &Directory, request: &PlacementRequest) -> Option<Vec<Vec<NodeNumber>>> {
    let mut placer = Placer {
        request,
        racks: Racks::of(directory),
        circles: CircleCounts::of(directory),
        counts: request.nodes.iter().map(|node| (*node, NodeCounts::default())).collect(),
        successions: BTreeMap::new(),
    };
    for (id, _) in directory.placements() {
        placer.count(directory.final_replicas(id)?, id.log == request.log);
    }
    (0..request.partitions).map(|partition| placer.place(partition)).collect()
}

impl Placer<'_> {
    fn count(&mut self, replicas: &[NodeNumber], is_of_log: bool) {
        for (at, node) in replicas.iter().enumerate() {
            if let Some(counts) = self.counts.get_mut(node) {
                counts.replicas += 1;
                counts.replicas_in_log += u32::from(is_of_log);
                counts.leads += u32::from(at == 0);
                counts.leads_in_log += u32::from(at == 0 && is_of_log);
            }
        }
        if let [leader, next, ..] = *replicas {
            let successions = self.successions.entry((leader, next)).or_default();
            successions.in_log += u32::from(is_of_log);
            successions.total += 1;
        }
    }

    fn place(&mut self, partition: u32) -> Option<Vec<NodeNumber>> {
        let mut free: Vec<NodeNumber> =
            self.counts.keys().copied().filter(|node| self.has_room(node)).collect();
        // Among equal nodes each log begins with another one.
        let first = (self.request.log.0 + u64::from(partition)).checked_rem(free.len() as u64)?;
        free.rotate_left(first as usize);
        let order = |node: &&NodeNumber| {
            let counts = self.counts[*node];
            (counts.leads_in_log, counts.leads, counts.replicas_in_log)
        };
        let leader = *free.iter().min_by_key(order)?;
        let existing = self.least_loaded_circle(leader);
        let created = || self.new_circle(leader, &free, CIRCLES_MAX);
        let mut replicas = match self.circles.count(leader) < CIRCLES_WANTED || existing.is_none() {
            true => created().or(existing).or_else(|| self.new_circle(leader, &free, usize::MAX)),
            false => existing,
        }?;
        replicas.sort_by_key(|node| (*node != leader, self.succession(leader, *node)));
        self.circles.add(&replicas);
        self.count(&replicas, true);
        Some(replicas)
    }

    fn succession(&self, leader: NodeNumber, next: NodeNumber) -> Successions {
        self.successions.get(&(leader, next)).copied().unwrap_or_default()
    }

    fn has_room(&self, node: &NodeNumber) -> bool {
        self.counts.get(node).is_some_and(|counts| counts.replicas < self.request.partitions_max)
    }

    fn least_loaded_circle(&self, leader: NodeNumber) -> Option<Vec<NodeNumber>> {
        let fits = |set: &&Vec<NodeNumber>| {
            set.len() == self.request.replicas && set.iter().all(|node| self.has_room(node))
        };
        let order = |set: &&Vec<NodeNumber>| {
            let sum = |count: fn(&NodeCounts) -> u32| {
                set.iter().map(|node| count(&self.counts[node])).sum::<u32>()
            };
            (sum(|it| it.replicas_in_log), sum(|it| it.replicas))
        };
        let all = self.circles.circles_of(leader).filter(fits);
        all.filter(|set| self.racks.lacking(set) == 0).min_by_key(order).cloned()
    }

    /// Adds nodes that are in fewer than `circles_max` circles. The result may be an existing circle.
    fn new_circle(
        &self,
        leader: NodeNumber,
        free: &[NodeNumber],
        circles_max: usize,
    ) -> Option<Vec<NodeNumber>> {
        let mut replicas = vec![leader];
        while replicas.len() < self.request.replicas {
            let order = |node: &&NodeNumber| {
                let (counts, circles) = (self.counts[*node], self.circles.count(**node));
                let is_rack_used = self.racks.is_shared(**node, &replicas);
                // Nodes that have circles together already get another one last.
                let shared =
                    self.circles.circles_of(leader).filter(|set| set.contains(node)).count();
                let is_full = circles >= CIRCLES_MAX;
                let leads_next =
                    if replicas.len() == 1 { self.succession(leader, **node).in_log } else { 0 };
                (
                    is_rack_used,
                    is_full,
                    leads_next,
                    counts.replicas_in_log,
                    circles,
                    shared,
                    counts.replicas,
                )
            };
            let next = *free.iter().filter(|node| !replicas.contains(node)).min_by_key(order)?;
            if self.circles.count(next) >= circles_max {
                return None;
            }
            replicas.push(next);
        }
        Some(replicas)
    }
}
