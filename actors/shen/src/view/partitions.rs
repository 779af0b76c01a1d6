//! Where partitions are: their nodes, their leaders and their moves.
//!
//! The directory has the nodes of a partition. Its circle knows the leader and the replicas in sync.

use super::{ClusterView, no_log};
use crate::LogMetadata;
use pyralog_directory::{Directory, NodeEntry};
use pyralog_model::{ApiError, ErrorCode, LeaderEpoch, NodeNumber, PartitionId, StoreId};
use pyralog_partition::{
    PartitionLeader, ServedPartition, earlier_stores_of, is_replicated, stores_of,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often a node that waits for a leader looks again. No notice is sent when the leader of a
/// partition of other nodes changes.
pub(crate) const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// A node that was paused has its links and circles again within this time.
const RECOVERY_AFTER_PAUSE: Duration = Duration::from_secs(2);
/// A partition that has no leader for longer is not waited for.
const NEW_EPOCH_TIMEOUT: Duration = Duration::from_secs(2);

/// The epoch after which each partition was last seen without a leader, and when that was first seen.
#[derive(Debug, Default)]
pub(super) struct LeaderlessSince(Mutex<BTreeMap<PartitionId, (Option<LeaderEpoch>, Instant)>>);

impl LeaderlessSince {
    /// Notes that a partition has no leader. True if that is new.
    fn is_recent(&self, id: PartitionId, epoch: Option<LeaderEpoch>) -> bool {
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = seen.entry(id).or_insert((epoch, Instant::now()));
        if known.0 != epoch {
            *known = (epoch, Instant::now());
        }
        known.1.elapsed() < NEW_EPOCH_TIMEOUT
    }

    fn forget_deleted(&self, directory: &Directory) {
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        seen.retain(|id, _| directory.placement(*id).is_some());
    }
}

/// The copies of a partition, as this node knows them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartitionCopies {
    /// The nodes with a copy, in the order of the directory.
    pub nodes: Vec<NodeNumber>,
    /// The node that takes the writes and serves reads. `None` while another one is being chosen.
    pub leader: Option<NodeNumber>,
    /// The present leader epoch. `None` if this node does not know it.
    pub epoch: Option<LeaderEpoch>,
    /// The nodes that have all acknowledged records. One of them would be the next leader.
    pub in_sync: Vec<NodeNumber>,
}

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

impl ClusterView {
    /// The copies of a partition. `None` if the directory does not list it.
    pub fn partition_copies(&self, partition: PartitionId) -> Option<PartitionCopies> {
        let directory = self.hub.directory();
        let nodes = directory.placement(partition)?.replicas.clone();
        if is_replicated(&directory, partition)
            && let Some(circles) = &self.circles
        {
            let number_of =
                |store: &StoreId| directory.node_of_store(*store).map(|node| node.number);
            // While a partition moves, its earlier nodes may still have it.
            let stores =
                [stores_of(&directory, partition), earlier_stores_of(&directory, partition)];
            let in_circles = stores.iter().filter(|stores| stores.len() > 1);
            let mut known = in_circles.filter_map(|stores| circles.leadership(partition, stores));
            let known = known.next().or_else(|| circles.leadership_between(&directory, partition));
            return Some(match (known, &stores[1][..]) {
                (Some(PartitionLeader { leader, epoch, in_sync }), _) => PartitionCopies {
                    leader: leader.as_ref().and_then(number_of),
                    epoch: Some(epoch),
                    in_sync: in_sync.iter().filter_map(number_of).collect(),
                    nodes,
                },
                // The only copy goes on alone until it enters its first circle.
                (None, [only]) => PartitionCopies {
                    leader: number_of(only),
                    epoch: self.registry.get(partition).map(|served| served.watermarks().epoch),
                    in_sync: number_of(only).into_iter().collect(),
                    nodes,
                },
                (None, _) => {
                    PartitionCopies { leader: None, epoch: None, in_sync: Vec::new(), nodes }
                }
            });
        }
        let epoch = self.registry.get(partition).map(|served| served.watermarks().epoch);
        let leader = nodes.first().copied();
        Some(PartitionCopies { leader, epoch, in_sync: nodes.clone(), nodes })
    }

    /// A node that was paused knows no leader until it hears the other nodes again. Shortly after a pause, this waits
    /// until these logs have their leaders.
    pub async fn wait_for_leaders_after_pause(&self, logs: impl Fn() -> Vec<Arc<LogMetadata>>) {
        let lacks_leader = || {
            let down = self.pyramids_down();
            let copies = logs().into_iter().flat_map(|log| Vec::from_iter(log.partition_ids()));
            let mut copies = copies.filter_map(|id| self.partition_copies(id));
            copies.any(|it| it.leader.is_none_or(|leader| down.contains(&leader)))
        };
        let was_paused =
            || self.circles.as_ref().is_some_and(|it| it.was_paused_within(RECOVERY_AFTER_PAUSE));
        let deadline = Instant::now() + RECOVERY_AFTER_PAUSE;
        while was_paused() && Instant::now() < deadline && lacks_leader() {
            sleep(LEADER_CHECK_INTERVAL).await;
        }
    }

    /// Waits briefly while partitions of these logs begin a new epoch, which their last leader may continue. It also
    /// waits while this node has just started, and does not know their leaders yet.
    pub async fn wait_for_new_epochs(&self, logs: &[Arc<LogMetadata>]) {
        let is_beginning = |id: PartitionId, down: &BTreeSet<NodeNumber>| {
            let Some(copies) = self.partition_copies(id) else { return false };
            let has_failed = |node: &NodeNumber| {
                down.contains(node) && self.pharaoh.time_since_up(*node).is_some()
            };
            copies.leader.is_none_or(|leader| down.contains(&leader))
                && !copies.in_sync.first().is_some_and(has_failed)
                && self.leaderless.is_recent(id, copies.epoch)
        };
        let count_beginning = || {
            let (ids, down) =
                (logs.iter().flat_map(|log| log.partition_ids()), self.pyramids_down());
            ids.filter(|id| is_beginning(*id, &down)).count()
        };
        let deadline = Instant::now() + NEW_EPOCH_TIMEOUT;
        while count_beginning() > 0 && Instant::now() < deadline {
            sleep(LEADER_CHECK_INTERVAL).await;
            self.leaderless.forget_deleted(&self.hub.directory());
        }
    }

    /// The node that serves a partition, if it is not this one.
    pub fn served_elsewhere(&self, partition: PartitionId) -> Option<NodeNumber> {
        self.partition_copies(partition)?.leader.filter(|leader| *leader != self.node())
    }

    /// True if this node leads the partition and serves it.
    pub fn leads(&self, id: PartitionId) -> bool {
        self.registry.get(id).is_some()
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

    /// The partition, or the reason why this node does not serve it.
    pub(crate) fn served(&self, id: PartitionId) -> Result<Arc<ServedPartition>, ApiError> {
        if let Some(partition) = self.registry.get(id) {
            return Ok(partition);
        }
        self.hub.directory().check_log_is_restored(id.log)?;
        match self.hub.directory().log_by_number(id.log) {
            None => Err(no_log(id.log)),
            Some(log) if id.partition.0 >= log.partitions => Err(ApiError::new(
                ErrorCode::PartitionNotFound,
                format!("log '{}' has {} partitions", log.name, log.partitions),
            )),
            Some(log) => Err(match self.served_elsewhere(id) {
                Some(leader) => elsewhere(&self.hub.directory(), id, leader),
                None => match self.registry.store().and_then(|store| store.damage(id)) {
                    Some(damage) => ApiError::new(
                        ErrorCode::StorageCorrupt,
                        format!(
                            "partition {} of log '{}' is damaged and not served: {damage}. Stop \
                             the node and see `pyralog verify`",
                            id.partition.0, log.name
                        ),
                    ),
                    None => ApiError::new(
                        ErrorCode::Unavailable,
                        format!(
                            "partition {} of log '{}' is starting, or too few of its nodes are up; try \
                             again, or see `pyralog status`",
                            id.partition.0, log.name
                        ),
                    ),
                },
            }),
        }
    }
}

/// The error for a partition that another node leads.
fn elsewhere(directory: &Directory, partition: PartitionId, leader: NodeNumber) -> ApiError {
    let log = directory.log_by_number(partition.log).map_or("", |log| log.name.as_str());
    let node = directory.node(leader);
    let name = node.map_or("", |node| node.name.0.as_str());
    let http = node.and_then(|node| node.advertised.get("http")).map_or("", String::as_str);
    let is_secure = node.is_some_and(|node| node.advertised.contains_key(NodeEntry::SECURE_KEY));
    let scheme = if is_secure { "https" } else { "http" };
    ApiError::new(
        ErrorCode::Elsewhere,
        format!(
            "partition {} of log '{log}' is on node '{name}', not on this one; ask {scheme}://{http}",
            partition.partition.0
        ),
    )
}
