//! Placement of partitions on Pyramids, and the Pyramids as Kafka brokers.
//!
//! Each partition is served by one Pyramid, its leader. The partitions of a new log are spread over the
//! Pyramids that are up. The node that receives the request chooses them, and the directory command
//! carries its choice. A request for a partition of another node is answered with that node's address.

use super::Shen;
use crate::circles::{PartitionLeader, earlier_stores_of, is_replicated, stores_of};
use pyralog_directory::{Directory, DirectoryCommand, NodeEntry, PartitionAssignment};
use pyralog_model::{
    ApiError, ClusterBug, ErrorCode, LeaderEpoch, NodeNumber, PartitionId, StoreId,
};
use pyralog_pharaoh::{DirectoryCopyState, NodeState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long the creation of a log waits for the first connection to another Pyramid. After that the
/// log is placed without that Pyramid.
const FIRST_CONNECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The address at which Kafka clients reach another Pyramid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerAddress {
    /// The node's number.
    pub node: NodeNumber,
    /// The host that it advertises.
    pub host: String,
    /// The port that it advertises.
    pub port: u16,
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

impl Shen {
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

    /// The other Pyramids that advertise a Kafka address, without those that are down.
    pub fn other_brokers(&self) -> Vec<BrokerAddress> {
        let (directory, here, down) = (self.hub.directory(), self.node(), self.pyramids_down());
        let others = directory.pyramids().filter(|node| node.number != here);
        others.filter(|node| !down.contains(&node.number)).filter_map(broker_address).collect()
    }

    /// The Pyramids that are down, as this node sees them.
    pub fn pyramids_down(&self) -> BTreeSet<NodeNumber> {
        self.pyramids_in(NodeState::Down)
    }

    /// The Pyramids that partitions can be placed on, this one included.
    pub fn pyramids_up(&self) -> BTreeSet<NodeNumber> {
        let mut up = self.pyramids_in(NodeState::Up);
        up.insert(self.node());
        up
    }

    fn pyramids_in(&self, wanted: NodeState) -> BTreeSet<NodeNumber> {
        let directory = self.hub.directory();
        if directory.pyramids().nth(1).is_none() {
            return BTreeSet::new();
        }
        let states = self.pharaoh.node_states();
        let pyramids = directory.pyramids().map(|node| node.number);
        pyramids.filter(|node| states.get(node) == Some(&wanted)).collect()
    }

    /// The number of replicas of a new log whose creator does not give one.
    pub fn default_replication_factor(&self) -> u16 {
        self.count_of(Copies::AtMost(self.settings.replication_factor))
    }

    /// The number of replicas in this cluster.
    pub(super) fn count_of(&self, copies: Copies) -> u16 {
        copies.in_cluster_of(self.hub.directory().pyramids().count())
    }

    pub(super) fn node_load(&self, directory: &Directory) -> NodeLoad {
        let (partitions, partitions_max) =
            (directory.partition_counts(), self.settings.partitions_max);
        NodeLoad { partitions, partitions_max }
    }

    /// The address at which other nodes reach a node, as `host:port`.
    pub fn link_endpoint(&self, node: NodeNumber) -> Option<String> {
        self.hub.directory().node(node)?.link().map(str::to_owned)
    }

    /// The node that serves a partition, if it is not this one.
    pub fn served_elsewhere(&self, partition: PartitionId) -> Option<NodeNumber> {
        self.partition_copies(partition)?.leader.filter(|leader| *leader != self.node())
    }

    /// This node's present copy of the directory.
    pub fn directory(&self) -> Arc<Directory> {
        self.hub.directory()
    }

    /// True while this node's copy of the directory may lack logs and partitions that were created
    /// through other Pyramids, because no Obelisk has sent the latest changes.
    pub fn may_lack_logs(&self) -> bool {
        let has_other_pyramids = self.hub.directory().pyramids().nth(1).is_some();
        has_other_pyramids && self.hub.state() != DirectoryCopyState::Following
    }

    /// Changes a command that creates `new` partitions, so that it names their nodes: `chosen`, a list
    /// for each partition, or else all Pyramids that answer. With a single Pyramid the command stays as it
    /// is, because nodes of earlier versions know it.
    ///
    /// # Errors
    /// `partitions-invalid` if the nodes do not take that many partitions more;
    /// `replication-invalid` if a chosen node is no Pyramid; the errors of [`Copies::with_nodes`].
    pub(super) async fn placed(
        &self,
        command: DirectoryCommand,
        new: u32,
        copies: Copies,
        chosen: Option<Vec<Vec<NodeNumber>>>,
    ) -> Result<DirectoryCommand, ApiError> {
        self.pharaoh.wait_until_pyramids_dialled(FIRST_CONNECTION_TIMEOUT).await;
        let (directory, up) = (self.hub.directory(), self.answering_pyramids().await);
        let load = self.node_load(&directory);
        let known: BTreeSet<NodeNumber> = directory.pyramids().map(|node| node.number).collect();
        let copies = copies.with_nodes(up.len(), known.len())?;
        let assignment = match chosen {
            Some(chosen) => load.check_chosen(chosen, copies, &up, &known)?,
            None => {
                // A node that is down gets its copies when it is back.
                let missing = usize::from(copies).saturating_sub(up.len());
                let down: Vec<NodeNumber> = known.difference(&up).copied().take(missing).collect();
                load.spread(up.into_iter().chain(down).collect(), new, copies)?
            }
        };
        match directory.pyramids().nth(1) {
            Some(_) => Ok(with_assignment(command, copies, assignment)),
            None => Ok(command),
        }
    }
}

/// The wanted number of copies of each partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Copies {
    Exactly(u16),
    /// As many as the cluster has Pyramids for, up to this number.
    AtMost(u16),
}

impl Copies {
    /// The cluster's own logs survive the loss of a node, if there are three.
    pub(super) const INTERNAL_LOG: Copies = Copies::AtMost(3);

    /// The number of copies in a cluster with `known` Pyramids.
    pub(super) fn in_cluster_of(self, known: usize) -> u16 {
        match self {
            // Two copies stop when one of them is missing, so they are less available than one.
            Copies::AtMost(3..) if known == 2 => 1,
            Copies::AtMost(copies) => copies.min(u16::try_from(known).unwrap_or(u16::MAX)).max(1),
            Copies::Exactly(copies) => copies,
        }
    }

    /// The number of copies if `up` of the `known` Pyramids are up. It does not depend on `up`.
    ///
    /// # Errors
    /// `replication-invalid` if the cluster has too few Pyramids, or no majority of the copies
    /// could run now. The latter is `unavailable` if the caller has not asked for a number.
    pub(super) fn with_nodes(self, up: usize, known: usize) -> Result<u16, ApiError> {
        let known = if ClusterBug::ReplicasFollowLiveNodes.is_planted() { up } else { known };
        let copies = self.in_cluster_of(known);
        if !(1..=known.max(1)).contains(&usize::from(copies)) {
            let message =
                format!("{copies} replicas were requested, but the cluster has {known} Pyramids");
            return Err(ApiError::new(ErrorCode::ReplicationInvalid, message));
        }
        let majority = usize::from(copies) / 2 + 1;
        if up < majority {
            let message = format!(
                "{copies} replicas need {majority} Pyramids that are up, but only {up} of {known} \
                 are; start the other ones, or see `pyralog status`"
            );
            let code = match self {
                Copies::Exactly(_) => ErrorCode::ReplicationInvalid,
                Copies::AtMost(_) => ErrorCode::Unavailable,
            };
            return Err(ApiError::new(code, message));
        }
        Ok(copies)
    }
}

/// The present partitions of each node, and how many it may have.
pub(super) struct NodeLoad {
    partitions: BTreeMap<NodeNumber, u32>,
    partitions_max: u32,
}

impl NodeLoad {
    /// Spreads `new` partitions with their copies over those of the nodes that have room for their
    /// share.
    fn spread(
        &self,
        mut nodes: BTreeSet<NodeNumber>,
        new: u32,
        copies: u16,
    ) -> Result<PartitionAssignment, ApiError> {
        while nodes.len() >= usize::from(copies) {
            let share = (new * u32::from(copies)).div_ceil(nodes.len() as u32);
            let before = nodes.len();
            nodes.retain(|node| self.has_room(*node, share));
            if nodes.len() == before {
                return Ok(PartitionAssignment::Spread(nodes.into_iter().collect()));
            }
        }
        Err(self.no_room("the Pyramids that are up do"))
    }

    /// Checks the nodes that a client has chosen, a list for each new partition.
    fn check_chosen(
        &self,
        chosen: Vec<Vec<NodeNumber>>,
        copies: u16,
        up: &BTreeSet<NodeNumber>,
        known: &BTreeSet<NodeNumber>,
    ) -> Result<PartitionAssignment, ApiError> {
        if chosen.iter().any(|nodes| nodes.len() != usize::from(copies)) {
            let message = format!("each partition of this log needs {copies} nodes");
            return Err(ApiError::new(ErrorCode::ReplicationInvalid, message));
        }
        let mut new: BTreeMap<NodeNumber, u32> = BTreeMap::new();
        for node in chosen.iter().flatten() {
            *new.entry(*node).or_default() += 1;
        }
        let has_majority = |nodes: &&Vec<NodeNumber>| {
            nodes.iter().filter(|node| up.contains(node)).count() * 2 > nodes.len()
        };
        let stopped: BTreeSet<_> =
            chosen.iter().filter(|nodes| !has_majority(nodes)).flatten().collect();
        for (node, new) in new {
            if !known.contains(&node) || !up.contains(&node) && stopped.contains(&node) {
                let message = format!("node {} is not a Pyramid, or is down", node.0);
                return Err(ApiError::new(ErrorCode::ReplicationInvalid, message));
            }
            if !self.has_room(node, new) {
                return Err(self.no_room(&format!("node {} does", node.0)));
            }
        }
        Ok(PartitionAssignment::Explicit(chosen))
    }

    /// Checks whether each node takes so many partitions more.
    pub(super) fn check_room(&self, new: &BTreeMap<NodeNumber, u32>) -> Result<(), ApiError> {
        match new.iter().find(|(node, new)| !self.has_room(**node, **new)) {
            Some((node, _)) => Err(self.no_room(&format!("node {} does", node.0))),
            None => Ok(()),
        }
    }

    fn has_room(&self, node: NodeNumber, new: u32) -> bool {
        let present = self.partitions.get(&node).copied().unwrap_or(0);
        present.saturating_add(new) <= self.partitions_max
    }

    fn no_room(&self, who: &str) -> ApiError {
        let message = format!(
            "{who} not take so many partitions more: a node has at most {}; delete a log or add a \
             Pyramid",
            self.partitions_max
        );
        ApiError::new(ErrorCode::PartitionsInvalid, message)
    }
}

/// The number of copies that each partition of a new log gets.
pub(super) fn copies_of_new_log(command: &DirectoryCommand) -> u16 {
    match command {
        DirectoryCommand::CreatePlacedLog { replication_factor, .. } => *replication_factor,
        _ => 1,
    }
}

/// The command with the nodes of its new partitions.
fn with_assignment(
    command: DirectoryCommand,
    replication_factor: u16,
    assignment: PartitionAssignment,
) -> DirectoryCommand {
    match command {
        DirectoryCommand::CreateLog { name, partitions, settings, internal, .. } => {
            DirectoryCommand::CreatePlacedLog {
                assignment,
                name,
                partitions,
                replication_factor,
                settings,
                internal,
                schema: None,
            }
        }
        DirectoryCommand::CreateTypedLog {
            name, partitions, settings, internal, schema, ..
        } => DirectoryCommand::CreatePlacedLog {
            assignment,
            name,
            partitions,
            replication_factor,
            settings,
            internal,
            schema: Some(schema),
        },
        DirectoryCommand::AddPartitions { number, partitions } => {
            DirectoryCommand::AddPlacedPartitions { assignment, number, partitions }
        }
        other => other,
    }
}

/// The error for a partition that another node leads.
pub(super) fn elsewhere(
    directory: &Directory,
    partition: PartitionId,
    leader: NodeNumber,
) -> ApiError {
    let log = directory.log_by_number(partition.log).map_or("", |log| log.name.as_str());
    let node = directory.node(leader);
    let name = node.map_or("", |node| node.name.0.as_str());
    let http = node.and_then(|node| node.advertised.get("http")).map_or("", String::as_str);
    ApiError::new(
        ErrorCode::Elsewhere,
        format!(
            "partition {} of log '{log}' is on node '{name}', not on this one; ask http://{http}",
            partition.partition.0
        ),
    )
}

fn broker_address(node: &NodeEntry) -> Option<BrokerAddress> {
    let (host, port) = node.advertised.get("kafka")?.rsplit_once(':')?;
    let host = host.trim_matches(['[', ']']).to_owned();
    Some(BrokerAddress { node: node.number, host, port: port.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(partitions: &[(u32, u32)]) -> NodeLoad {
        let partitions = partitions.iter().map(|(node, count)| (NodeNumber(*node), *count));
        NodeLoad { partitions: partitions.collect(), partitions_max: 100 }
    }

    fn nodes(numbers: &[u32]) -> Vec<NodeNumber> {
        numbers.iter().copied().map(NodeNumber).collect()
    }

    #[test]
    fn partitions_go_to_the_nodes_that_have_room_for_their_share() {
        let load = load(&[(1, 95), (2, 80)]);
        for (new, expect) in [(3, &[1, 2, 3][..]), (15, &[1, 2, 3]), (16, &[2, 3]), (60, &[3])] {
            let up = nodes(&[1, 2, 3]).into_iter().collect();
            let expect = PartitionAssignment::Spread(nodes(expect));
            assert_eq!(load.spread(up, new, 1), Ok(expect), "{new}");
        }
        for (up, new) in [(&[1, 2, 3][..], 101), (&[1], 6), (&[], 1)] {
            let refused = load.spread(nodes(up).into_iter().collect(), new, 1).unwrap_err();
            assert_eq!(refused.code, ErrorCode::PartitionsInvalid);
        }
    }

    #[test]
    fn copies_are_on_different_nodes() {
        let all = || nodes(&[1, 2, 3]).into_iter().collect();
        let load = load(&[(1, 95)]);
        assert_eq!(load.spread(all(), 5, 3), Ok(PartitionAssignment::Spread(nodes(&[1, 2, 3]))));
        assert_eq!(load.spread(all(), 6, 2), Ok(PartitionAssignment::Spread(nodes(&[1, 2, 3]))));
        assert_eq!(load.spread(all(), 9, 2), Ok(PartitionAssignment::Spread(nodes(&[2, 3]))));
        assert_eq!(load.spread(all(), 9, 3).unwrap_err().code, ErrorCode::PartitionsInvalid);
        for (copies, up, known, expect) in [
            (Copies::INTERNAL_LOG, 1, 1, 1),
            (Copies::INTERNAL_LOG, 2, 2, 1),
            (Copies::INTERNAL_LOG, 9, 9, 3),
            (Copies::INTERNAL_LOG, 2, 3, 3),
            (Copies::INTERNAL_LOG, 2, 9, 3),
            (Copies::AtMost(5), 3, 4, 4),
            (Copies::AtMost(2), 2, 2, 2),
            (Copies::Exactly(3), 3, 3, 3),
            (Copies::Exactly(3), 2, 3, 3),
        ] {
            assert_eq!(copies.with_nodes(up, known), Ok(expect), "{copies:?}, {up} of {known}");
        }
        for (copies, up, known, expect) in [
            (Copies::Exactly(3), 2, 2, ErrorCode::ReplicationInvalid),
            (Copies::Exactly(0), 3, 3, ErrorCode::ReplicationInvalid),
            (Copies::Exactly(3), 1, 3, ErrorCode::ReplicationInvalid),
            (Copies::INTERNAL_LOG, 1, 3, ErrorCode::Unavailable),
            (Copies::AtMost(2), 1, 2, ErrorCode::Unavailable),
        ] {
            assert_eq!(copies.with_nodes(up, known).unwrap_err().code, expect, "{copies:?}");
        }
    }

    #[test]
    fn a_majority_of_the_chosen_nodes_must_be_up_and_all_must_have_room() {
        let (load, up) = (load(&[(1, 98)]), nodes(&[1, 2]).into_iter().collect());
        let expect = [1, 2, 1].map(|node| vec![NodeNumber(node)]).to_vec();
        let lists = |numbers: &[u32]| nodes(numbers).into_iter().map(|node| vec![node]).collect();
        let known = nodes(&[1, 2, 3]).into_iter().collect();
        assert!(load.check_chosen(vec![nodes(&[3, 1, 2])], 3, &up, &known).is_ok());
        assert!(load.check_chosen(vec![nodes(&[4, 1, 2])], 3, &up, &known).is_err());
        let chosen = load.check_chosen(lists(&[1, 2, 1]), 1, &up, &known);
        assert_eq!(chosen, Ok(PartitionAssignment::Explicit(expect)));
        let code =
            |chosen: &[u32]| load.check_chosen(lists(chosen), 1, &up, &known).unwrap_err().code;
        assert_eq!(code(&[1, 1, 1]), ErrorCode::PartitionsInvalid);
        assert_eq!(code(&[1, 3]), ErrorCode::ReplicationInvalid);
    }
}
