//! A cluster whose moves take time. One round stands for ten seconds.

use crate::circles::CircleCounts;
use crate::{DiskUse, NodeReport, Observations, PlacementRequest, Plan, place, plan};
use pyralog_directory::{
    Directory, DirectoryCommand, FeatureLevel, PartitionAssignment, PropertyChange, ReplicaExchange,
};
use pyralog_model::{ClusterId, LogSettings, NodeName, NodeNumber, PartitionId, StoreId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(super) const GIB: u64 = 1 << 30;
const ROUND: Duration = Duration::from_secs(10);
/// The rounds of the default `repair_after`.
pub(super) const REPAIR_ROUNDS: usize = 90;

pub(super) struct Cluster {
    pub(super) directory: Directory,
    pub(super) sizes: BTreeMap<PartitionId, u64>,
    pub(super) disks: BTreeMap<NodeNumber, u64>,
    pub(super) emptiest_disks: BTreeMap<NodeNumber, DiskUse>,
    pub(super) silences: BTreeMap<NodeNumber, Duration>,
    /// The planner does not reach these nodes, but their circles do.
    pub(super) cut_off: BTreeSet<NodeNumber>,
    /// The bytes of all ordered moves.
    pub(super) moved: u64,
    random: u64,
}

impl Cluster {
    pub(super) fn new(seed: u64, racks: &[&str]) -> Cluster {
        let mut cluster = Cluster {
            directory: Directory::default(),
            sizes: BTreeMap::new(),
            disks: BTreeMap::new(),
            emptiest_disks: BTreeMap::new(),
            silences: BTreeMap::new(),
            cut_off: BTreeSet::new(),
            moved: 0,
            random: seed,
        };
        cluster.apply(DirectoryCommand::FoundCluster { cluster: ClusterId(1) });
        racks.iter().for_each(|rack| _ = cluster.add_node(rack));
        cluster.apply(DirectoryCommand::RaiseLevel { level: FeatureLevel::REASSIGNMENTS });
        cluster
    }

    /// A number below `end`, from a linear congruential generator.
    pub(super) fn below(&mut self, end: u64) -> u64 {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % end
    }

    #[track_caller]
    pub(super) fn apply(&mut self, command: DirectoryCommand) {
        let applied = self.directory.apply(self.directory.last_index() + 1, &command);
        applied.unwrap_or_else(|error| panic!("{command:?}: {error}"));
    }

    pub(super) fn set(&mut self, change: PropertyChange) {
        self.apply(DirectoryCommand::SetProperties { changes: vec![change] });
    }

    /// An empty rack stands for none.
    pub(super) fn add_node(&mut self, rack: &str) -> NodeNumber {
        let number = NodeNumber(self.disks.len() as u32 + 1);
        let entries = [("level", "7"), ("rack", rack)].into_iter().filter(|(_, it)| !it.is_empty());
        self.apply(DirectoryCommand::StartNode {
            name: NodeName(format!("p{}", number.0)),
            store: StoreId(number.0.into()),
            roles: pyralog_directory::Roles { obelisk: false, pyramid: true },
            presented: Vec::new(),
            next: pyralog_model::StartToken(1),
            advertised: entries.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        });
        self.disks.insert(number, 1 << 50);
        number
    }

    /// The sizes of the partitions differ from `bytes` by up to a fifth.
    pub(super) fn create(&mut self, name: &str, partitions: u32, replicas: u16, bytes: u64) {
        let log = self.directory.next_log_number();
        let nodes =
            self.nodes().into_iter().filter(|node| !self.directory.is_drained(*node)).collect();
        let request = PlacementRequest {
            log,
            partitions,
            replicas: replicas.into(),
            nodes,
            partitions_max: 20_000,
        };
        self.apply(DirectoryCommand::CreatePlacedLog {
            assignment: PartitionAssignment::Explicit(place(&self.directory, &request).unwrap()),
            name: name.parse().unwrap(),
            partitions,
            replication_factor: replicas,
            settings: LogSettings::default(),
            internal: name.parse::<pyralog_model::LogName>().unwrap().is_internal_in_directory(),
            schema: None,
        });
        for partition in 0..partitions {
            let size = bytes / 100 * (80 + self.below(41));
            self.sizes.insert(PartitionId::new(log.0, partition), size);
        }
    }

    /// The nodes that are up.
    pub(super) fn nodes(&self) -> Vec<NodeNumber> {
        let all = self.directory.pyramids().map(|node| node.number);
        all.filter(|node| !self.silences.contains_key(node)).collect()
    }

    pub(super) fn kill(&mut self, node: NodeNumber) {
        self.silences.insert(node, Duration::ZERO);
    }

    pub(super) fn bytes_of(&self, node: NodeNumber) -> u64 {
        self.directory.partitions_of(node).map(|(id, _)| self.sizes[&id]).sum()
    }

    pub(super) fn circles_max(&self) -> usize {
        let circles = CircleCounts::of(&self.directory);
        self.nodes().into_iter().map(|node| circles.count(node)).max().unwrap()
    }

    fn is_in_sync(&self, id: PartitionId, node: NodeNumber) -> bool {
        (!self.silences.contains_key(&node) || self.cut_off.contains(&node))
            && self.directory.partition_move(id).is_none_or(|change| change.from.contains(&node))
    }

    pub(super) fn plan(&self) -> Plan {
        let mut observed = Observations {
            emptiest_disks: self.emptiest_disks.clone(),
            silences: self.silences.clone(),
            partitions_max: 20_000,
            ..Default::default()
        };
        for node in self.nodes() {
            observed
                .reports
                .insert(node, NodeReport { free_bytes: self.disks[&node], replicas: Vec::new() });
        }
        for (id, placement) in self.directory.placements() {
            let mut in_sync = placement.replicas.clone();
            in_sync.retain(|node| self.is_in_sync(id, *node));
            for node in &in_sync {
                if let Some(report) = observed.reports.get_mut(node) {
                    report.replicas.push((id, self.sizes[&id]));
                    report.free_bytes = report.free_bytes.saturating_sub(self.sizes[&id]);
                }
            }
            observed.in_sync.insert(id, in_sync);
        }
        plan(&self.directory, &observed)
    }

    /// Carries out one plan. Then most moves whose final nodes are up take one step.
    pub(super) fn round(&mut self) -> Plan {
        let plan = self.plan();
        for change in &plan.changes {
            let PartitionId { log: number, partition } = change.partition;
            if self
                .directory
                .partition_move(change.partition)
                .is_some_and(|it| it.can_be_cancelled())
            {
                let partitions = vec![(
                    partition,
                    self.directory.placement(change.partition).unwrap().generation,
                )];
                self.apply(DirectoryCommand::CancelMoves {
                    number,
                    partitions: partitions.clone(),
                });
                self.apply(DirectoryCommand::RevertMoves { number, partitions });
            }
            let before = self.directory.final_replicas(change.partition).unwrap().to_vec();
            if change.after.iter().any(|node| !change.before.contains(node)) {
                self.moved += self.sizes[&change.partition];
            }
            let exchanges =
                vec![ReplicaExchange { partition, before, after: change.after.clone() }];
            self.apply(DirectoryCommand::ExchangeReplicas {
                number,
                exchanges,
                lost: plan.lost.clone(),
            });
        }
        plan.witnesses.iter().for_each(|change| self.set(*change));
        for number in &plan.removals {
            self.apply(DirectoryCommand::ForgetNode { number: *number });
            self.silences.remove(number);
        }
        let is_possible =
            |to: &[NodeNumber]| to.iter().all(|node| !self.silences.contains_key(node));
        let moving = self.directory.moves().filter(|(_, change)| is_possible(&change.to));
        for id in moving.map(|(id, _)| id).collect::<Vec<_>>() {
            let partitions = vec![(id.partition, self.directory.placement(id).unwrap().generation)];
            let are_copied = self.below(4) > 0;
            self.apply(DirectoryCommand::ContinueMoves { number: id.log, partitions, are_copied });
        }
        self.silences.values_mut().for_each(|silence| *silence += ROUND);
        plan
    }

    /// Runs until the planner has nothing to do. Returns its last notes.
    #[track_caller]
    pub(super) fn settle(&mut self) -> Vec<String> {
        for _ in 0..2_000 {
            let is_idle = self.directory.moves().next().is_none();
            let plan = self.round();
            if is_idle && plan.changes.is_empty() && plan.witnesses.is_empty() {
                return plan.notes;
            }
        }
        panic!("the planner does not come to an end: {:?}", self.plan());
    }

    /// Lets the silent nodes become dead.
    pub(super) fn pass_repair_time(&mut self) {
        self.silences.values_mut().for_each(|silence| *silence += ROUND * REPAIR_ROUNDS as u32);
    }
}
