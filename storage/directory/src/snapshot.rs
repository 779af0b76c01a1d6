//! Snapshots of the directory.

use crate::access::AccessState;
use crate::backup::{BackupState, LogRestore};
use crate::codec;
use crate::counters::{COUNTERS_MAX, CounterChunk, CounterTable, NAMES_BYTES_MAX};
use crate::directory::{Directory, PlacedLog};
use crate::entry::{LaneEntry, NodeEntry, PartitionMove};
use crate::error::DecodeError;
use crate::history::EncodedHistory;
use crate::lanes::LaneTable;
use crate::level::FeatureLevel;
use crate::mirrors::MirrorTable;
use crate::mutation::ActiveMutation;
use crate::properties::ClusterProperties;
use crate::revocations::Revocations;
use pyralog_model::{ClusterId, LogNumber, LogicalTime, NodeNumber, PartitionId, Schema};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum length of a snapshot in bytes.
pub(crate) const SNAPSHOT_BYTES_MAX: usize = 256 * 1024 * 1024;
// A snapshot has space for the name, length and mode of every counter.
const _: () = assert!(NAMES_BYTES_MAX + 2 * (COUNTERS_MAX as usize) < SNAPSHOT_BYTES_MAX);

/// Version of the encoding while no replicas are changing.
const VERSION: u16 = 3;
/// Version with the partitions whose replicas are changing.
const VERSION_WITH_MOVES: u16 = 4;
/// Version with the moves and the feature level, at the second level.
const VERSION_WITH_LEVEL: u16 = 5;
/// Version with the moves, the feature level and the properties, at the third level.
const VERSION_WITH_PROPERTIES: u16 = 6;
/// Version that also has the bucket and the restores, at the fourth level.
const VERSION_WITH_BACKUP: u16 = 7;
/// Version that also has the known manifests, from the fifth level on.
const VERSION_WITH_MANIFESTS: u16 = 8;
/// Version that also has users, rules and quotas, from their first change on.
const VERSION_WITH_ACCESS: u16 = 9;
/// Version that also has the origins of restored logs, from the first one on.
const VERSION_WITH_ORIGINS: u16 = 10;
/// Version that also has missed recoveries, while there are any.
const VERSION_WITH_RECOVERIES: u16 = 11;
/// Version that also has lost commits, from the first one on.
const VERSION_WITH_LOST_COMMITS: u16 = 12;
/// Version that also has revocations, from the first one on.
const VERSION_WITH_REVOCATIONS: u16 = 13;
/// Version that also has reassigned partitions, while there are any.
const VERSION_WITH_REASSIGNED: u16 = 14;
/// Version that also has mirrors, while there are any.
const VERSION_WITH_MIRRORS: u16 = 15;

/// An encoded directory. Writing uses references to logs and counters, reading owns them.
#[derive(Debug, Serialize, Deserialize)]
struct SnapshotBody<Log, Counter> {
    last_index: u64,
    cluster: Option<ClusterId>,
    last_node: u32,
    last_log: u64,
    last_incarnation: u64,
    nodes: Vec<NodeEntry>,
    logs: Vec<Log>,
    clock: LogicalTime,
    lanes: Vec<LaneEntry>,
    counters: Vec<Counter>,
    history: EncodedHistory,
}

type OwnedBody = SnapshotBody<PlacedLog, CounterChunk>;
type Moves = BTreeMap<PartitionId, PartitionMove>;

impl Directory {
    /// Encodes the directory. Equal directories have equal bytes.
    pub fn snapshot(&self) -> Vec<u8> {
        let chunks = self.counters.chunks();
        let body = SnapshotBody::<&PlacedLog, &CounterChunk> {
            last_index: self.last_index(),
            cluster: self.cluster,
            last_node: self.last_node,
            last_log: self.last_log,
            last_incarnation: self.last_incarnation,
            nodes: self.nodes.values().cloned().collect(),
            logs: self.logs.values().map(|log| &**log).collect(),
            clock: self.lanes.clock,
            lanes: self.lanes.leased.values().copied().collect(),
            counters: chunks.iter().map(|chunk| &**chunk).collect(),
            history: EncodedHistory::of(&self.history),
        };
        if self.level >= FeatureLevel::PROPERTIES {
            let parts = (body, &*self.moves, self.level, &*self.properties);
            if self.level >= FeatureLevel::KNOWN_MANIFESTS {
                let parts = (parts, &*self.backup, &self.backup.manifests);
                let with_missed =
                    (&parts, &*self.access, &self.backup.origins, &self.backup.missed);
                let all = (with_missed, &self.backup.lost_commits, &*self.revocations);
                if !self.mirrors.mirrors.is_empty() {
                    return codec::encode(
                        VERSION_WITH_MIRRORS,
                        &(all, self.reassigned(), &*self.mirrors),
                    );
                }
                if !self.reassigned().is_empty() {
                    return codec::encode(VERSION_WITH_REASSIGNED, &(all, self.reassigned()));
                }
                if !self.revocations.is_empty() {
                    return codec::encode(VERSION_WITH_REVOCATIONS, &all);
                }
                if !self.backup.lost_commits.is_empty() {
                    return codec::encode(
                        VERSION_WITH_LOST_COMMITS,
                        &(with_missed, &self.backup.lost_commits),
                    );
                }
                if !self.backup.missed.is_empty() {
                    return codec::encode(VERSION_WITH_RECOVERIES, &with_missed);
                }
                if !self.backup.origins.is_empty() {
                    return codec::encode(
                        VERSION_WITH_ORIGINS,
                        &(parts, &*self.access, &self.backup.origins),
                    );
                }
                return match self.access.is_used() {
                    true => codec::encode(VERSION_WITH_ACCESS, &(parts, &*self.access)),
                    false => codec::encode(VERSION_WITH_MANIFESTS, &parts),
                };
            }
            if self.level >= FeatureLevel::BUCKET {
                return codec::encode(VERSION_WITH_BACKUP, &(parts, &*self.backup));
            }
            return codec::encode(VERSION_WITH_PROPERTIES, &parts);
        }
        if self.level > FeatureLevel::FIRST {
            return codec::encode(VERSION_WITH_LEVEL, &(body, &*self.moves, self.level));
        }
        // Earlier programs can read the directory again when the replicas do not change any more.
        match self.moves.is_empty() {
            true => codec::encode(VERSION, &body),
            false => codec::encode(VERSION_WITH_MOVES, &(body, &*self.moves)),
        }
    }

    /// Decodes a snapshot from untrusted bytes.
    ///
    /// # Errors
    /// `TooLong` if there are too many bytes; otherwise the first problem of the encoding.
    pub fn restore(bytes: &[u8]) -> Result<Directory, DecodeError> {
        let version = codec::version(bytes, SNAPSHOT_BYTES_MAX, VERSION..=VERSION_WITH_MIRRORS)?;
        let mut mirrors = MirrorTable::default();
        let (mut revocations, mut reassigned) = (Revocations::new(), BTreeSet::new());
        let (mut backup, mut access) = (BackupState::default(), AccessState::default());
        let (first, none) = (FeatureLevel::FIRST, ClusterProperties::default());
        let (body, moves, level, mut properties): (OwnedBody, Moves, _, _) = match version {
            VERSION => (codec::decode(bytes)?, Moves::new(), first, none),
            VERSION_WITH_MOVES => {
                let (body, moves) = codec::decode(bytes)?;
                (body, moves, first, none)
            }
            VERSION_WITH_LEVEL => {
                let (body, moves, level) = codec::decode(bytes)?;
                (body, moves, level, none)
            }
            VERSION_WITH_PROPERTIES => codec::decode(bytes)?,
            VERSION_WITH_BACKUP => {
                let parts;
                (parts, backup) = codec::decode(bytes)?;
                parts
            }
            _ => {
                let (parts, state, manifests);
                let (mut origins, mut missed, mut lost_commits) = Default::default();
                match version {
                    VERSION_WITH_MIRRORS => {
                        let last;
                        ((parts, state, manifests), access, origins, missed, last) =
                            codec::decode(bytes)?;
                        (lost_commits, revocations, reassigned, mirrors) = last;
                    }
                    VERSION_WITH_REASSIGNED => {
                        let last;
                        ((parts, state, manifests), access, origins, missed, last) =
                            codec::decode(bytes)?;
                        (lost_commits, revocations, reassigned) = last;
                    }
                    VERSION_WITH_REVOCATIONS => {
                        (
                            (parts, state, manifests),
                            access,
                            origins,
                            missed,
                            lost_commits,
                            revocations,
                        ) = codec::decode(bytes)?
                    }
                    VERSION_WITH_LOST_COMMITS => {
                        ((parts, state, manifests), access, origins, missed, lost_commits) =
                            codec::decode(bytes)?
                    }
                    VERSION_WITH_RECOVERIES => {
                        ((parts, state, manifests), access, origins, missed) = codec::decode(bytes)?
                    }
                    VERSION_WITH_ORIGINS => {
                        ((parts, state, manifests), access, origins) = codec::decode(bytes)?
                    }
                    VERSION_WITH_ACCESS => {
                        ((parts, state, manifests), access) = codec::decode(bytes)?
                    }
                    _ => (parts, state, manifests) = codec::decode(bytes)?,
                }
                backup = BackupState { manifests, origins, missed, lost_commits, ..state };
                parts
            }
        };
        require(version != VERSION_WITH_MOVES || !moves.is_empty(), "moves without a partition")?;
        let levels = match version {
            VERSION_WITH_MIRRORS => FeatureLevel::MIRRORS..=FeatureLevel::LATEST,
            VERSION_WITH_REASSIGNED => FeatureLevel::REASSIGNMENTS..=FeatureLevel::LATEST,
            VERSION_WITH_REVOCATIONS => FeatureLevel::REVOCATIONS..=FeatureLevel::LATEST,
            VERSION_WITH_LOST_COMMITS | VERSION_WITH_RECOVERIES => {
                FeatureLevel::RECOVERY_STEPS..=FeatureLevel::LATEST
            }
            VERSION_WITH_ORIGINS => FeatureLevel::LOG_ORIGINS..=FeatureLevel::LATEST,
            VERSION_WITH_ACCESS => FeatureLevel::ACCESS..=FeatureLevel::LATEST,
            VERSION_WITH_MANIFESTS => FeatureLevel::KNOWN_MANIFESTS..=FeatureLevel::LATEST,
            VERSION_WITH_BACKUP => FeatureLevel::BUCKET..=FeatureLevel::BUCKET,
            VERSION_WITH_PROPERTIES => FeatureLevel::PROPERTIES..=FeatureLevel::PROPERTIES,
            VERSION_WITH_LEVEL => FeatureLevel(2)..=FeatureLevel(2),
            _ => first..=first,
        };
        require(levels.contains(&level), "an unknown feature level")?;
        require(version != VERSION_WITH_REVOCATIONS || !revocations.is_empty(), "no revocation")?;
        require(
            version != VERSION_WITH_LOST_COMMITS || !backup.lost_commits.is_empty(),
            "no lost commit",
        )?;
        require(
            (version != VERSION_WITH_RECOVERIES || !backup.missed.is_empty())
                && backup.missed.values().all(|coordinators| !coordinators.is_empty()),
            "a recovery that no coordinator has missed",
        )?;
        require(
            (version != VERSION_WITH_ORIGINS || !backup.origins.is_empty())
                && backup.origins.iter().all(|(log, origin)| origin.is_valid_for(*log)),
            "an invalid origin of a log",
        )?;
        require(
            (version >= VERSION_WITH_ORIGINS
                || access.is_used() == (version == VERSION_WITH_ACCESS))
                && access.is_valid(),
            "invalid users or rules",
        )?;
        require(version != VERSION_WITH_REASSIGNED || !reassigned.is_empty(), "no reassignment")?;
        require(
            (version != VERSION_WITH_MIRRORS || !mirrors.mirrors.is_empty()) && mirrors.is_valid(),
            "a mirrored log without its mirror",
        )?;
        properties.reassigned = reassigned;
        body.check()?;
        body.check_moves(&moves)?;
        require(
            properties.nodes().all(|node| body.has_node(node)),
            "a property of an unknown node",
        )?;
        let history = body.history.restore(body.last_index).map_err(DecodeError::Inconsistent)?;
        let counters = CounterTable::restore(body.counters).map_err(DecodeError::Inconsistent)?;
        let nodes = body.nodes.into_iter().map(|node| (node.number, node)).collect();
        let logs = body.logs.into_iter().map(|log| (log.entry.number, Arc::new(log)));
        let logs: BTreeMap<LogNumber, Arc<PlacedLog>> = logs.collect();
        let names: BTreeMap<_, _> =
            logs.iter().map(|(&number, log)| (log.entry.name.clone(), number)).collect();
        let is_valid = |(number, restore): (&LogNumber, &LogRestore)| {
            logs.get(number).is_some_and(|log| log.placements.len() == restore.replicas.len())
        };
        require(backup.logs.iter().all(is_valid), "a restore of unknown partitions")?;
        let leased = body.lanes.into_iter().map(|entry| (entry.lane, entry)).collect();
        Ok(Directory {
            history,
            cluster: body.cluster,
            level,
            last_node: body.last_node,
            last_log: body.last_log,
            last_incarnation: body.last_incarnation,
            nodes: Arc::new(nodes),
            logs: Arc::new(logs),
            names: Arc::new(names),
            moves: Arc::new(moves),
            properties: Arc::new(properties),
            backup: Arc::new(backup),
            access: Arc::new(access),
            revocations: Arc::new(revocations),
            mirrors: Arc::new(mirrors),
            lanes: Arc::new(LaneTable { clock: body.clock, leased }),
            counters,
            mutation: ActiveMutation::default(),
        })
    }
}

pub(crate) fn require(holds: bool, what: &'static str) -> Result<(), DecodeError> {
    if holds { Ok(()) } else { Err(DecodeError::Inconsistent(what)) }
}

impl OwnedBody {
    /// Checks the invariants on which other code relies.
    fn check(&self) -> Result<(), DecodeError> {
        let founded = self.cluster.is_some();
        require(founded || self.last_node == 0, "nodes without a cluster")?;
        require(founded || self.counters.is_empty(), "counters without a cluster")?;
        self.check_nodes()?;
        self.check_logs()?;
        self.check_lanes()
    }

    fn check_nodes(&self) -> Result<(), DecodeError> {
        let numbers: Vec<u32> = self.nodes.iter().map(|node| node.number.0).collect();
        require(numbers.is_sorted_by(|a, b| a < b), "nodes out of order")?;
        let in_range = numbers.iter().all(|number| (1..=self.last_node).contains(number));
        require(in_range, "a node number that was never assigned")?;
        let names: BTreeSet<_> = self.nodes.iter().map(|node| &node.name).collect();
        let stores: BTreeSet<_> = self.nodes.iter().map(|node| node.store).collect();
        let all = self.nodes.len();
        require(
            names.len() == all && stores.len() == all,
            "two nodes with the same name or store",
        )?;
        let starts = self.nodes.iter().map(|node| node.incarnation.0).filter(|start| *start > 0);
        let starts: Vec<u64> = starts.collect();
        let in_range = starts.iter().all(|start| *start <= self.last_incarnation);
        require(in_range, "an incarnation that was never assigned")?;
        let distinct: BTreeSet<_> = starts.iter().collect();
        require(distinct.len() == starts.len(), "two nodes with the same incarnation")?;
        let token = |node: &NodeEntry| node.token.is_some() == (node.incarnation.0 > 0);
        require(
            self.nodes.iter().all(token),
            "an incarnation without a token, or a token without an incarnation",
        )
    }

    fn check_logs(&self) -> Result<(), DecodeError> {
        let numbers: Vec<u64> = self.logs.iter().map(|log| log.entry.number.0).collect();
        require(numbers.is_sorted_by(|a, b| a < b), "logs out of order")?;
        let in_range = numbers.iter().all(|number| (1..=self.last_log).contains(number));
        require(in_range, "a log number that was never assigned")?;
        let names: BTreeSet<_> = self.logs.iter().map(|log| &log.entry.name).collect();
        require(names.len() == self.logs.len(), "two logs with the same name")?;
        let mut schemas = self.logs.iter().filter_map(|log| log.entry.schema.as_ref());
        schemas.try_for_each(Schema::validate)?;
        let placed = self.logs.iter().all(|log| self.is_placed(log));
        require(placed, "a partition without a node, or on an unknown node")
    }

    fn check_moves(&self, moves: &Moves) -> Result<(), DecodeError> {
        let is_valid = |(id, change): (&PartitionId, &PartitionMove)| {
            let log = self.logs.binary_search_by_key(&id.log, |log| log.entry.number);
            let is_known = log.is_ok_and(|log| id.partition.0 < self.logs[log].entry.partitions);
            let has_nodes =
                !change.to.is_empty() && (change.has_arrived || !change.from.is_empty());
            let mut nodes = change.from.iter().chain(&change.to);
            is_known && has_nodes && nodes.all(|node| self.has_node(node))
        };
        require(
            moves.iter().all(is_valid),
            "a move of an unknown partition, or without known nodes",
        )
    }

    fn check_lanes(&self) -> Result<(), DecodeError> {
        let clocks = self.lanes.iter().flat_map(|entry| [entry.from, entry.to]);
        let in_range = clocks.chain([self.clock]).all(|clock| clock <= LogicalTime::MAX);
        require(in_range, "a time after the end of the clock")?;
        // An invalid number would affect the next lane.
        let known = self.lanes.iter().all(|entry| {
            pyralog_model::Lane::new(entry.lane.number()).is_some() && entry.from <= entry.to
        });
        require(known, "an invalid lane, or a lease that ends before it starts")?;
        require(self.lanes.is_sorted_by(|a, b| a.lane < b.lane), "lanes out of order")?;
        let holders = self.lanes.iter().filter_map(|entry| entry.holder);
        let holders: Vec<_> = holders.collect();
        let distinct: BTreeSet<_> = holders.iter().collect();
        require(distinct.len() == holders.len(), "two lanes with the same holder")?;
        let known = holders.iter().all(|(node, start)| {
            (self.has_node(node) || *node == Directory::OBELISKS)
                && (1..=self.last_incarnation).contains(&start.0)
        });
        require(known, "a lane that is leased to an unknown node")
    }

    fn has_node(&self, number: &NodeNumber) -> bool {
        self.nodes.binary_search_by_key(number, |node| node.number).is_ok()
    }

    fn is_placed(&self, log: &PlacedLog) -> bool {
        let known = |replica: &NodeNumber| self.has_node(replica);
        log.placements.len() as u64 == u64::from(log.entry.partitions)
            && log.placements.iter().all(|placement| {
                !placement.replicas.is_empty() && placement.replicas.iter().all(known)
            })
    }
}
