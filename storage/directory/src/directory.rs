//! The state of the directory and its queries.

use crate::access::AccessState;
use crate::backup::BackupState;
use crate::counters::{CounterTable, row_of};
use crate::entry::{CounterEntry, LaneEntry, LogEntry, NodeEntry, PartitionMove, Placement};
use crate::history::{CommandHistory, DirectoryVersion, HistoryMatch};
use crate::lanes::LaneTable;
use crate::level::FeatureLevel;
use crate::mirrors::MirrorTable;
use crate::mutation::ActiveMutation;
use crate::properties::ClusterProperties;
use crate::revocations::Revocations;
use pyralog_model::{
    ApiError, ClusterId, CounterMode, CounterName, CounterNumber, ErrorCode, LogName, LogNumber,
    LogicalTime, NodeNumber, PartitionId, StoreId,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The internal counters that can be read by name.
const INTERNAL_COUNTERS: [(&str, CounterNumber); 3] = [
    ("epochs", CounterNumber::EPOCHS),
    ("scarab", CounterNumber::SCARAB_IDS),
    ("sessions", CounterNumber::PRODUCER_IDS),
];

/// The state of the cluster after a sequence of commands: nodes, logs, placements, lanes and
/// counters. `default()` is the state before the first command. Clones are cheap, because they
/// share unchanged parts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Directory {
    pub(crate) history: CommandHistory,
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) level: FeatureLevel,
    /// The largest assigned numbers. They are stored because nodes and logs can be deleted.
    pub(crate) last_node: u32,
    pub(crate) last_log: u64,
    pub(crate) last_incarnation: u64,
    pub(crate) nodes: Arc<BTreeMap<NodeNumber, NodeEntry>>,
    pub(crate) logs: Arc<BTreeMap<LogNumber, Arc<PlacedLog>>>,
    /// Index of `logs` by name. Not part of the snapshot.
    pub(crate) names: Arc<BTreeMap<LogName, LogNumber>>,
    /// The partitions whose replicas are changing.
    pub(crate) moves: Arc<BTreeMap<PartitionId, PartitionMove>>,
    pub(crate) properties: Arc<ClusterProperties>,
    pub(crate) backup: Arc<BackupState>,
    pub(crate) access: Arc<AccessState>,
    pub(crate) revocations: Arc<Revocations>,
    pub(crate) mirrors: Arc<MirrorTable>,
    pub(crate) lanes: Arc<LaneTable>,
    pub(crate) counters: CounterTable,
    pub(crate) mutation: ActiveMutation,
}

/// A log with the placement of its partitions, by partition number.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct PlacedLog {
    pub(crate) entry: LogEntry,
    pub(crate) placements: Vec<Placement>,
}

impl Directory {
    /// Pseudo node that holds the lanes of Obelisks. The incarnation of the lease is that of
    /// the Obelisk's node. So a node with both roles can hold two lanes.
    pub const OBELISKS: NodeNumber = NodeNumber(0);

    /// Index of the last command, or 0.
    pub fn last_index(&self) -> u64 {
        self.history.last()
    }

    /// The index and digest of the command history, for comparison with other copies of the
    /// directory.
    pub fn version(&self) -> DirectoryVersion {
        self.history.version()
    }

    /// Compares this directory's history with the version of another copy. The result is exact
    /// for the last 8,192 commands. For older ones only the checkpoints are compared.
    pub fn compare_history(&self, known: &DirectoryVersion) -> HistoryMatch {
        self.history.compare_history(known)
    }

    /// The identity of the cluster, if it is founded.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.cluster
    }

    /// All nodes, by number.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeEntry> {
        self.nodes.values()
    }

    /// The node with this number.
    pub fn node(&self, number: NodeNumber) -> Option<&NodeEntry> {
        self.nodes.get(&number)
    }

    /// The node with this data directory.
    pub fn node_of_store(&self, store: StoreId) -> Option<&NodeEntry> {
        self.nodes().find(|node| node.store == store)
    }

    /// All Pyramids, by number.
    pub fn pyramids(&self) -> impl Iterator<Item = &NodeEntry> {
        self.nodes.values().filter(|node| node.roles.pyramid)
    }

    /// All logs, by name.
    pub fn logs(&self) -> impl Iterator<Item = &LogEntry> {
        self.names.values().map(|number| &self.logs[number].entry)
    }

    /// The log with this name.
    pub fn log(&self, name: &LogName) -> Option<&LogEntry> {
        self.log_by_number(*self.names.get(name)?)
    }

    /// The log with this number.
    pub fn log_by_number(&self, number: LogNumber) -> Option<&LogEntry> {
        self.logs.get(&number).map(|log| &log.entry)
    }

    /// A partition as operators see it, such as `orders/3`.
    pub fn partition_name(&self, id: PartitionId) -> String {
        let log = self.log_by_number(id.log);
        log.map_or_else(|| id.to_string(), |log| format!("{}/{}", log.name, id.partition.0))
    }

    /// The number of the next log. It and all larger numbers are unused.
    pub fn next_log_number(&self) -> LogNumber {
        LogNumber(self.last_log + 1)
    }

    /// The nodes that hold a partition.
    pub fn placement(&self, partition: PartitionId) -> Option<&Placement> {
        let placements = &self.logs.get(&partition.log)?.placements;
        placements.get(usize::try_from(partition.partition.0).ok()?)
    }

    /// All partitions, by log and partition number.
    pub fn placements(&self) -> impl Iterator<Item = (PartitionId, &Placement)> {
        self.logs.values().flat_map(|log| {
            let id = |partition| PartitionId::new(log.entry.number.0, partition);
            (0..).map(id).zip(&log.placements)
        })
    }

    /// The nodes that a partition has when its move has ended, or now if it does not move.
    pub fn final_replicas(&self, partition: PartitionId) -> Option<&[NodeNumber]> {
        match self.partition_move(partition) {
            Some(change) => Some(&change.to),
            None => Some(&self.placement(partition)?.replicas),
        }
    }

    /// All partitions that `node` holds, by log and partition number.
    pub fn partitions_of(
        &self,
        node: NodeNumber,
    ) -> impl Iterator<Item = (PartitionId, &Placement)> {
        self.placements().filter(move |(_, placement)| placement.replicas.contains(&node))
    }

    /// The partitions whose replicas are changing.
    pub fn moves(&self) -> impl Iterator<Item = (PartitionId, &PartitionMove)> {
        self.moves.iter().map(|(partition, change)| (*partition, change))
    }

    /// The earlier and the final nodes of a partition, while its replicas are changing.
    pub fn partition_move(&self, partition: PartitionId) -> Option<&PartitionMove> {
        self.moves.get(&partition)
    }

    /// The number of partitions on each node that has any.
    pub fn partition_counts(&self) -> BTreeMap<NodeNumber, u32> {
        let mut counts = BTreeMap::new();
        let placements = self.logs.values().flat_map(|log| &log.placements);
        for node in placements.flat_map(|placement| &placement.replicas) {
            *counts.entry(*node).or_default() += 1;
        }
        counts
    }

    /// The users, rules and quotas.
    pub fn access(&self) -> &Arc<AccessState> {
        &self.access
    }

    /// The latest clock value of a lane grant, or the time that a restore has set if that is later.
    pub fn clock(&self) -> LogicalTime {
        self.lanes.clock.max(self.restored_time())
    }

    /// The time of the cluster that this one was restored from, as of that restore.
    fn restored_time(&self) -> LogicalTime {
        LogicalTime::from_unix_ms(self.counter_floor(CounterNumber::TIME))
    }

    /// All lanes that were ever leased, by number.
    pub fn lanes(&self) -> impl Iterator<Item = &LaneEntry> {
        self.lanes.leased.values()
    }

    /// The counter with this name: user-created or internal (`epochs`, `scarab`, `sessions`).
    pub fn counter(&self, name: &CounterName) -> Option<CounterEntry> {
        let internal = INTERNAL_COUNTERS.iter().find(|(internal, _)| *internal == name.as_str());
        match internal {
            Some(&(_, number)) => {
                Some(CounterEntry { number, name: name.clone(), mode: CounterMode::Exact })
            }
            None => self.counters.entry(self.counters.find(name.as_str())?),
        }
    }

    /// Parses the name of a counter that a user may create or change.
    ///
    /// # Errors
    /// `counter-name-invalid`, also for the name of an internal counter.
    pub fn user_counter_name(text: &str) -> Result<CounterName, ApiError> {
        let invalid = |message| ApiError::new(ErrorCode::CounterNameInvalid, message);
        if INTERNAL_COUNTERS.iter().any(|(internal, _)| *internal == text) {
            return Err(invalid(format!("'{text}' belongs to the system; choose another name")));
        }
        text.parse::<CounterName>().map_err(|error| invalid(error.to_string()))
    }

    /// The user-created counter with this number.
    pub fn counter_by_number(&self, number: CounterNumber) -> Option<CounterEntry> {
        self.counters.entry(row_of(number)?)
    }

    /// The mode of a user-created counter. Faster than `counter_by_number`.
    pub fn counter_mode(&self, number: CounterNumber) -> Option<CounterMode> {
        self.counters.mode(row_of(number)?)
    }

    /// True if the counter exists, user-created or internal.
    pub(crate) fn has_counter(&self, number: CounterNumber) -> bool {
        number < CounterNumber::FIRST_USER_COUNTER || self.counter_mode(number).is_some()
    }

    /// All user-created counters, by number.
    pub fn counters(&self) -> impl Iterator<Item = CounterEntry> {
        (0..self.counters.len()).filter_map(|row| self.counters.entry(row))
    }

    /// Number of user-created counters.
    pub fn counter_count(&self) -> usize {
        self.counters.len()
    }

    /// Enables a planted bug in this directory and its clones, to test the tests.
    #[cfg(any(test, debug_assertions))]
    pub fn activate_mutation(&mut self, mutation: Option<crate::DirectoryMutation>) {
        self.mutation = ActiveMutation::new(mutation);
    }
}
