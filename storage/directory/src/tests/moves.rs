//! Changes of the replicas of existing partitions.

use super::*;
use pyralog_model::{Durability, LeaderEpoch, PartitionNumber};

pub(super) fn change(log: u64, partitions: &[(u32, &[u32])], lost: &[u32]) -> DirectoryCommand {
    let numbers = |nodes: &[u32]| nodes.iter().copied().map(NodeNumber).collect::<Vec<_>>();
    let partitions = partitions.iter().map(|(at, nodes)| (PartitionNumber(*at), numbers(nodes)));
    let (partitions, lost) = (partitions.collect(), numbers(lost));
    DirectoryCommand::ChangeReplicas { number: LogNumber(log), partitions, lost }
}

pub(super) fn go_on(log: u64, partitions: &[(u32, u64)], are_copied: bool) -> DirectoryCommand {
    let partitions = partitions.iter().map(|(at, generation)| (PartitionNumber(*at), *generation));
    let (number, partitions) = (LogNumber(log), partitions.collect());
    DirectoryCommand::ContinueMoves { number, partitions, are_copied }
}

pub(super) fn cancel(log: u64, partitions: &[(u32, u64)]) -> DirectoryCommand {
    let partitions = partitions.iter().map(|(at, generation)| (PartitionNumber(*at), *generation));
    DirectoryCommand::CancelMoves { number: LogNumber(log), partitions: partitions.collect() }
}

pub(super) fn revert(log: u64, partitions: &[(u32, u64)]) -> DirectoryCommand {
    let partitions = partitions.iter().map(|(at, generation)| (PartitionNumber(*at), *generation));
    DirectoryCommand::RevertMoves { number: LogNumber(log), partitions: partitions.collect() }
}

pub(super) fn recover(
    log: u64,
    partitions: &[(u32, u64)],
    node: u32,
    epoch: u32,
) -> DirectoryCommand {
    let partitions = partitions.iter().map(|(at, generation)| (PartitionNumber(*at), *generation));
    let (number, partitions) = (LogNumber(log), partitions.collect());
    let (node, epoch) = (NodeNumber(node), LeaderEpoch(epoch));
    DirectoryCommand::RecoverPartitions { number, partitions, node, epoch }
}

/// The placement generation, the present nodes, and the nodes that are still needed besides them.
fn placed(directory: &Directory, partition: u32) -> (u64, Vec<u32>, Vec<u32>) {
    let numbers = |nodes: &[NodeNumber]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
    let id = PartitionId::new(1, partition);
    let placement = directory.placement(id).unwrap();
    let earlier = directory.partition_move(id).map(|change| numbers(change.earlier_nodes()));
    (placement.generation, numbers(&placement.replicas), earlier.unwrap_or_default())
}

#[test]
fn a_node_leaves_when_the_new_one_has_all_records() {
    let mut directory = cluster(4);
    apply(&mut directory, &create_placed(explicitly_on(&[1, 2]), "a", 2, None)).unwrap();
    apply(&mut directory, &change(1, &[(0, &[1, 2, 3]), (1, &[4])], &[])).unwrap();
    assert_eq!(placed(&directory, 0), (2, vec![1, 2, 3], vec![1]));
    assert_eq!(placed(&directory, 1), (2, vec![4, 2], vec![2]));
    assert_eq!(directory.log_by_number(LogNumber(1)).unwrap().replication_factor, 3);
    assert_eq!(Directory::restore(&directory.snapshot()).unwrap(), directory);

    let moves = DirectoryError::PartitionMoves(directory.partition_name(PartitionId::new(1, 1)));
    assert_eq!(apply(&mut directory, &change(1, &[(1, &[2])], &[])), Err(moves));
    // The first one is of an earlier generation.
    apply(&mut directory, &go_on(1, &[(0, 1), (1, 2)], false)).unwrap();
    assert_eq!(placed(&directory, 0), (2, vec![1, 2, 3], vec![1]));
    assert_eq!(placed(&directory, 1), (2, vec![4, 2], vec![]));
    for _ in 0..2 {
        // Commands can be repeated.
        apply(&mut directory, &go_on(1, &[(0, 2), (1, 2)], true)).unwrap();
        assert_eq!(placed(&directory, 0), (2, vec![1, 2, 3], vec![]));
        assert_eq!(placed(&directory, 1), (3, vec![4], vec![4, 2]));
        assert_eq!(Directory::restore(&directory.snapshot()).unwrap(), directory);
    }
    let node = NodeNumber(2);
    let forget = DirectoryCommand::ForgetNode { number: node };
    assert!(matches!(apply(&mut directory, &forget), Err(DirectoryError::NodeInUse { .. })));
    apply(&mut directory, &go_on(1, &[(1, 3)], true)).unwrap();
    assert_eq!(directory.moves().count(), 0);
    assert_eq!(placed(&directory, 1), (3, vec![4], vec![]));
}

#[test]
fn a_lost_node_leaves_at_once_and_can_be_forgotten() {
    let mut directory = cluster(4);
    apply(&mut directory, &create_placed(explicitly_on(&[1]), "a", 1, None)).unwrap();
    apply(&mut directory, &change(1, &[(0, &[1, 2, 3])], &[])).unwrap();
    apply(&mut directory, &go_on(1, &[(0, 2)], true)).unwrap();
    apply(&mut directory, &change(1, &[(0, &[1, 2, 4])], &[3])).unwrap();
    assert_eq!(placed(&directory, 0), (3, vec![1, 2, 4], vec![1, 2, 3]));
    let forget = DirectoryCommand::ForgetNode { number: NodeNumber(3) };
    assert!(matches!(apply(&mut directory, &forget), Err(DirectoryError::NodeInUse { .. })));
    apply(&mut directory, &go_on(1, &[(0, 3)], false)).unwrap();
    apply(&mut directory, &forget).unwrap();
    assert_eq!(Directory::restore(&directory.snapshot()).unwrap(), directory);
    apply(&mut directory, &DirectoryCommand::DeleteLog { number: LogNumber(1) }).unwrap();
    assert_eq!(directory.moves().count(), 0);
}

#[test]
fn a_move_can_be_changed_once_it_has_arrived() {
    let mut directory = cluster(4);
    apply(&mut directory, &create_placed(explicitly_on(&[1]), "a", 1, None)).unwrap();
    apply(&mut directory, &change(1, &[(0, &[2])], &[])).unwrap();
    apply(&mut directory, &go_on(1, &[(0, 2)], false)).unwrap();
    // Both nodes stay.
    apply(&mut directory, &change(1, &[(0, &[1, 2])], &[])).unwrap();
    assert_eq!(placed(&directory, 0), (2, vec![1, 2], vec![]));
    apply(&mut directory, &go_on(1, &[(0, 2)], true)).unwrap();
    assert_eq!(placed(&directory, 0), (2, vec![1, 2], vec![]));
    assert_eq!(directory.moves().count(), 0);

    // The third node may lack records, so the second one stays until the third one has them.
    apply(&mut directory, &change(1, &[(0, &[1, 3])], &[])).unwrap();
    apply(&mut directory, &go_on(1, &[(0, 3)], false)).unwrap();
    apply(&mut directory, &change(1, &[(0, &[3])], &[])).unwrap();
    assert_eq!(placed(&directory, 0), (3, vec![3, 1, 2], vec![]));
    apply(&mut directory, &go_on(1, &[(0, 3)], true)).unwrap();
    assert_eq!(placed(&directory, 0), (4, vec![3], vec![3, 1, 2]));
}

#[test]
fn another_order_is_no_move() {
    let mut directory = cluster(3);
    apply(&mut directory, &create_placed(explicitly_on(&[1]), "a", 1, None)).unwrap();
    apply(&mut directory, &change(1, &[(0, &[1, 2, 3])], &[])).unwrap();
    apply(&mut directory, &go_on(1, &[(0, 2)], true)).unwrap();
    apply(&mut directory, &change(1, &[(0, &[3, 1, 2])], &[])).unwrap();
    assert_eq!(placed(&directory, 0), (2, vec![3, 1, 2], vec![]));
    assert_eq!(directory.moves().count(), 0);
}

#[test]
fn impossible_changes_are_refused() {
    let mut directory = cluster(3);
    apply(&mut directory, &create_placed(explicitly_on(&[1]), "a", 1, None)).unwrap();
    let settings = LogSettings { durability: Durability::PageCache, ..LogSettings::default() };
    let name = LogName::for_user("b").unwrap();
    let create = DirectoryCommand::CreateLocalLog {
        node: NodeNumber(1),
        name: name.clone(),
        partitions: 1,
        settings,
        internal: false,
        schema: None,
    };
    apply(&mut directory, &create).unwrap();
    let id = PartitionId::new(1, 0);
    for (command, error) in [
        (
            change(1, &[(0, &[2, 3])], &[1]),
            DirectoryError::NoNodeStays(directory.partition_name(id)),
        ),
        (change(1, &[(0, &[1, 1])], &[]), DirectoryError::Assignment),
        (change(1, &[(0, &[])], &[]), DirectoryError::Assignment),
        (change(1, &[(1, &[1])], &[]), DirectoryError::Assignment),
        (change(1, &[(0, &[1, 2]), (0, &[1])], &[]), DirectoryError::Assignment),
        (change(1, &[], &[]), DirectoryError::Assignment),
        (change(1, &[(0, &[1, 9])], &[]), DirectoryError::NodeNotFound(NodeNumber(9))),
        (change(2, &[(0, &[1, 2])], &[]), DirectoryError::OneCopyOnly(name.clone())),
        (change(2, &[(0, &[2])], &[]), DirectoryError::OneCopyOnly(name)),
        (change(3, &[(0, &[1])], &[]), DirectoryError::LogNotFound(LogNumber(3))),
    ] {
        assert_eq!(apply(&mut directory, &command), Err(error));
    }
}

#[test]
fn a_recovery_leaves_one_copy_and_ends_a_move() {
    let mut directory = cluster(4);
    apply(&mut directory, &create_placed(explicitly_on(&[1, 1]), "a", 2, None)).unwrap();
    apply(&mut directory, &change(1, &[(0, &[1, 2, 3]), (1, &[1, 2])], &[])).unwrap();
    apply(&mut directory, &go_on(1, &[(0, 2)], true)).unwrap();
    for wrong in
        [recover(1, &[(0, 2)], 4, 9), recover(1, &[(2, 2)], 1, 9), recover(1, &[], 1, u32::MAX)]
    {
        assert_eq!(apply(&mut directory, &wrong), Err(DirectoryError::Assignment));
    }
    // The operator has seen an earlier placement.
    apply(&mut directory, &recover(1, &[(0, 1)], 3, 500)).unwrap();
    assert_eq!(placed(&directory, 0), (2, vec![1, 2, 3], vec![]));
    for _ in 0..2 {
        apply(&mut directory, &recover(1, &[(0, 2)], 3, 500)).unwrap();
        apply(&mut directory, &recover(1, &[(1, 2)], 1, 1)).unwrap();
        assert_eq!(placed(&directory, 0), (500, vec![3], vec![]));
        assert_eq!(placed(&directory, 1), (3, vec![1], vec![]));
    }
    assert_eq!(directory.moves().count(), 0);
    assert_eq!(directory.log_by_number(LogNumber(1)).unwrap().replication_factor, 1);
    apply(&mut directory, &DirectoryCommand::ForgetNode { number: NodeNumber(2) }).unwrap();
    assert_eq!(Directory::restore(&directory.snapshot()).unwrap(), directory);
}

/// A partition that leaves the nodes 1 to 3 for these, in generation 3, and whose move is cancelled.
fn cancelled_move(to: &[u32]) -> Directory {
    let mut directory = levels::raised_cluster(4);
    for command in [
        create_placed(explicitly_on(&[1]), "a", 1, None),
        change(1, &[(0, &[1, 2, 3])], &[]),
        go_on(1, &[(0, 2)], true),
        change(1, &[(0, to)], &[]),
        // These change nothing: the move is not cancelled yet, and the generation is over.
        revert(1, &[(0, 3)]),
        cancel(1, &[(0, 2), (7, 3)]),
    ] {
        apply(&mut directory, &command).unwrap();
    }
    assert!(directory.moves().all(|(_, change)| !change.is_cancelled()));
    apply(&mut directory, &cancel(1, &[(0, 3)])).unwrap();
    assert_eq!(Directory::restore(&directory.snapshot()).unwrap(), directory);
    directory
}

#[test]
fn a_single_node_cannot_take_over_after_a_cancellation() {
    let mut directory = cancelled_move(&[3]);
    apply(&mut directory, &go_on(1, &[(0, 3)], true)).unwrap();
    assert_eq!(placed(&directory, 0), (3, vec![3], vec![1, 2, 3]));
    for _ in 0..2 {
        apply(&mut directory, &revert(1, &[(0, 3)])).unwrap();
        assert_eq!(placed(&directory, 0), (4, vec![1, 2, 3], vec![]));
    }
    assert_eq!(directory.moves().count(), 0);
    assert_eq!(directory.log_by_number(LogNumber(1)).unwrap().replication_factor, 3);
}

#[test]
fn a_partition_that_has_left_before_the_cancellation_moves_back() {
    let mut directory = cancelled_move(&[2, 3]);
    for late in [go_on(1, &[(0, 3)], true), revert(1, &[(0, 3)]), revert(1, &[(0, 4)])] {
        apply(&mut directory, &late).unwrap();
        assert_eq!(placed(&directory, 0), (4, vec![1, 2, 3], vec![2, 3]));
    }
    let mut directory = cancelled_move(&[1, 2, 4]);
    apply(&mut directory, &go_on(1, &[(0, 3)], true)).unwrap();
    assert_eq!(placed(&directory, 0), (3, vec![1, 2, 3, 4], vec![]));
    apply(&mut directory, &go_on(1, &[(0, 3)], true)).unwrap();
    assert_eq!(placed(&directory, 0), (4, vec![1, 2, 3], vec![1, 2, 3, 4]));
}
