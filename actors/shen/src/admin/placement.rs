//! Chooses the nodes of new partitions. This is a pure function of the directory and the Pyramids
//! that are up.
//!
//! The node that receives a request chooses, and the directory command carries its choice.

use pyralog_bugs::ClusterBug;
use pyralog_directory::{Directory, DirectoryCommand, FeatureLevel, PartitionAssignment};
use pyralog_model::{ApiError, ErrorCode, NodeNumber};
use pyralog_planner::PlacementRequest;
use std::collections::{BTreeMap, BTreeSet};

/// The bytes of a command with the nodes of its partitions. More than 64 KiB would need a
/// higher feature level.
pub(super) const COMMAND_BYTES_MAX: usize = 60 << 10;

/// Partitions that need nodes.
pub(super) struct NewPartitions {
    pub(super) count: u32,
    pub(super) copies: Copies,
    /// The nodes of each partition, if the client has chosen them.
    pub(super) chosen: Option<Vec<Vec<NodeNumber>>>,
}

/// Changes a command that creates partitions, so that it names their nodes. With a single Pyramid the
/// command stays as it is, because nodes of earlier versions know it.
///
/// # Errors
/// `partitions-invalid` if a node would have more than `partitions_max`; `replication-invalid` if a
/// chosen node is no Pyramid; the errors of [`Copies::with_nodes`].
pub(super) fn place(
    directory: &Directory,
    up: BTreeSet<NodeNumber>,
    partitions_max: u32,
    command: DirectoryCommand,
    new: NewPartitions,
) -> Result<DirectoryCommand, ApiError> {
    let load = NodeLoad::of(directory, partitions_max);
    let known = undrained_pyramids(directory);
    let up: BTreeSet<NodeNumber> =
        up.into_iter().filter(|node| !directory.is_drained(*node)).collect();
    let copies = new.copies.with_nodes(up.len(), known.len())?;
    let assignment = match new.chosen {
        Some(chosen) => {
            chosen.iter().flatten().try_for_each(|node| check_not_drained(directory, *node))?;
            load.check_chosen(chosen, copies, &up, &known)?
        }
        None => {
            // A node that is down gets its copies when it is back.
            let missing = usize::from(copies).saturating_sub(up.len());
            let down: Vec<NodeNumber> = known.difference(&up).copied().take(missing).collect();
            let request = PlacementRequest {
                log: match command {
                    DirectoryCommand::AddPartitions { number, .. } => number,
                    _ => directory.next_log_number(),
                },
                partitions: new.count,
                replicas: copies.into(),
                nodes: up.into_iter().chain(down).collect(),
                partitions_max,
            };
            // A long command needs the higher level anyway, and that level has room for the nodes.
            let used_bytes = if command.is_long() { 0 } else { encoded_bytes(&command) };
            load.assign(directory, request, COMMAND_BYTES_MAX.saturating_sub(used_bytes))?
        }
    };
    let is_alone = directory.pyramids().nth(1).is_none();
    Ok(if is_alone { command } else { with_assignment(command, copies, assignment) })
}

/// The Pyramids that may get partitions.
pub(super) fn undrained_pyramids(directory: &Directory) -> BTreeSet<NodeNumber> {
    directory
        .pyramids()
        .map(|node| node.number)
        .filter(|node| !directory.is_drained(*node))
        .collect()
}

/// Refuses a drained node, because the planner would take the partition away again.
pub(super) fn check_not_drained(directory: &Directory, node: NodeNumber) -> Result<(), ApiError> {
    let Some(node) = directory.node(node).filter(|_| directory.is_drained(node)) else {
        return Ok(());
    };
    let message = format!(
        "node {0} is drained, so it gets no partitions; undo that with `pyralog node drain {0} --cancel`",
        node.name
    );
    Err(ApiError::new(ErrorCode::ReplicationInvalid, message))
}

fn encoded_bytes(value: &impl serde::Serialize) -> usize {
    postcard::to_vec(value).expect("plain data can always be encoded").len()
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
            // Without a witness, two copies stop when one is missing. That is worse than one copy.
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
    pub(super) fn of(directory: &Directory, partitions_max: u32) -> NodeLoad {
        NodeLoad { partitions: directory.partition_counts(), partitions_max }
    }

    /// Asks the planner for the nodes of new partitions. If the encoded lists exceed `bytes_max`, the
    /// first ones are repeated. Below feature level 3, `spread` chooses the nodes instead.
    fn assign(
        &self,
        directory: &Directory,
        request: PlacementRequest,
        bytes_max: usize,
    ) -> Result<PartitionAssignment, ApiError> {
        let lists = pyralog_planner::place(directory, &request);
        let mut lists = lists.ok_or_else(|| self.no_room("the Pyramids that are up do"))?;
        if encoded_bytes(&lists) <= bytes_max {
            return Ok(PartitionAssignment::Explicit(lists));
        }
        // Each node leads once in every `nodes` lists.
        let nodes = request.nodes.len();
        let fitting =
            bytes_max / lists.iter().map(encoded_bytes).max().unwrap_or(1) / nodes * nodes;
        if directory.level() < FeatureLevel::PROPERTIES || fitting == 0 {
            return self.spread(request.nodes, request.partitions, request.replicas as u16);
        }
        lists.truncate(fitting);
        Ok(PartitionAssignment::Repeated(lists))
    }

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
