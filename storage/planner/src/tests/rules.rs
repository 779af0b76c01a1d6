//! Each rule of the planner, and each reason to wait.

use super::cluster::{Cluster, GIB, REPAIR_ROUNDS};
use pyralog_directory::PropertyChange;
use pyralog_model::{NodeNumber, PartitionId};
use std::collections::BTreeMap;

fn with_log(racks: &[&str], partitions: u32, replicas: u16) -> Cluster {
    let mut cluster = Cluster::new(1, racks);
    cluster.create("rides", partitions, replicas, GIB);
    cluster.settle();
    cluster.moved = 0;
    cluster
}

/// How often each node has this place in a chain, among the chains that `is_counted` accepts.
fn counts_at(
    cluster: &Cluster,
    place: usize,
    is_counted: impl Fn(&[NodeNumber]) -> bool,
) -> Vec<usize> {
    let mut counts = BTreeMap::<NodeNumber, usize>::new();
    for (_, placement) in cluster.directory.placements().filter(|(_, it)| is_counted(&it.replicas))
    {
        *counts.entry(placement.replicas[place]).or_default() += 1;
    }
    counts.into_values().collect()
}

#[track_caller]
fn check_waits(cluster: &mut Cluster, note: &str) {
    let notes = cluster.settle();
    assert!(notes.iter().any(|it| it.contains(note)), "{notes:?}");
    assert_eq!(cluster.moved, 0, "{notes:?}");
}

#[test]
fn a_stable_cluster_has_no_move_also_with_one_huge_partition() {
    let mut cluster = with_log(&[""; 7], 40, 3);
    cluster.sizes.insert(PartitionId::new(1, 0), 500 * GIB);
    cluster.settle();
    let index = cluster.directory.last_index();
    for _ in 0..1_000 {
        let id = PartitionId::new(1, cluster.below(40) as u32);
        cluster.sizes.entry(id).and_modify(|bytes| *bytes += 1 << 20);
        cluster.round();
    }
    assert_eq!(cluster.directory.last_index(), index);
}

#[test]
fn a_node_is_repaired_only_after_repair_after() {
    let mut cluster = with_log(&[""; 5], 20, 3);
    let (dead, had) = (NodeNumber(2), cluster.bytes_of(NodeNumber(2)));
    cluster.kill(dead);
    // A new node gets nothing meanwhile.
    cluster.add_node("");
    (0..REPAIR_ROUNDS).for_each(|_| assert_eq!(cluster.round().changes, []));
    assert_eq!(cluster.plan().lost, [dead]);
    let notes = cluster.settle();
    assert!(cluster.bytes_of(dead) == 0 && cluster.moved >= had);
    assert!(notes[0].contains("node p2 is dead and has no copies"), "{notes:?}");
    (0..96).for_each(|_| cluster.pass_repair_time());
    cluster.round();
    assert!(cluster.directory.node(dead).is_none());
}

#[test]
fn a_long_repair_names_its_time() {
    let mut cluster = with_log(&[""; 3], 20, 3);
    cluster.sizes.values_mut().for_each(|bytes| *bytes = 1_000_000_000_000);
    cluster.kill(NodeNumber(2));
    cluster.pass_repair_time();
    let expected = "repairing the copies of dead node p2: 20 partitions left; their 20.0 TB take at \
                    least 27h 46m at copy_rate";
    assert_eq!(cluster.plan().notes[0], expected);
}

#[test]
fn repair_waits_when_it_could_do_harm() {
    let dead = |racks: &[&str], nodes: &[u32]| {
        let mut cluster = with_log(racks, 20, 3);
        nodes.iter().for_each(|node| cluster.kill(NodeNumber(*node)));
        cluster.pass_repair_time();
        cluster
    };
    check_waits(&mut dead(&[""; 3], &[1]), "no other Pyramid is up");
    check_waits(&mut dead(&[""; 9], &[1, 2]), "more than a fifth");
    check_waits(&mut dead(&["a", "a", "b", "b", "c"], &[5]), "no Pyramid is up in a rack");
    let mut cluster = dead(&[""; 5], &[1]);
    cluster.cut_off.insert(NodeNumber(1));
    check_waits(&mut cluster, "have not gone on without the node");
    let mut cluster = dead(&[""; 5], &[1]);
    cluster.set(PropertyChange::RepairAfter(None));
    check_waits(&mut cluster, "repair is off");
    let mut cluster = dead(&[""; 5], &[1]);
    for node in cluster.nodes() {
        cluster.disks.insert(node, cluster.bytes_of(node) * 100 / 84);
    }
    check_waits(&mut cluster, "85 % full");
}

#[test]
fn the_moves_to_a_node_with_several_disks_fit_on_one_of_them() {
    let draining = |free_bytes| {
        let mut cluster = with_log(&[""; 2], 20, 1);
        cluster.emptiest_disks.insert(NodeNumber(2), crate::DiskUse { free_bytes, bytes: 0 });
        cluster.set(PropertyChange::Drained(NodeNumber(1), true));
        cluster
    };
    check_waits(&mut draining(GIB), "85 % full");
    assert_eq!(draining(6 * GIB).plan().changes.len(), 3);
}

#[test]
fn a_drained_node_that_pauses_keeps_its_replicas_until_the_new_ones_are_complete() {
    let mut cluster = with_log(&[""; 4], 8, 3);
    let giver = NodeNumber(1);
    cluster.set(PropertyChange::Drained(giver, true));
    cluster.kill(giver);
    assert_eq!(cluster.round().changes, []);
    cluster.silences.clear();
    let plan = cluster.plan();
    assert_eq!((plan.changes.len(), plan.lost), (6, Vec::new()));
    assert_eq!(plan.notes[0], "draining node p1: 6 partitions left");
    assert!(cluster.settle()[0].starts_with("node p1 is drained"));
    cluster.create("later", 8, 3, GIB);
    assert_eq!(cluster.bytes_of(giver), 0);
}

#[test]
fn a_single_replica_moves_only_by_a_drain() {
    let mut cluster = with_log(&[""; 2], 8, 1);
    let new = cluster.add_node("");
    cluster.settle();
    assert_eq!(cluster.moved, 0);
    cluster.set(PropertyChange::Drained(NodeNumber(1), true));
    cluster.settle();
    assert!(cluster.bytes_of(NodeNumber(1)) == 0 && cluster.bytes_of(new) > 0);
}

#[test]
fn only_drains_and_repairs_move_reassigned_partitions() {
    let mut cluster = with_log(&[""; 3], 8, 3);
    (0..8).for_each(|at| cluster.set(PropertyChange::Reassigned(PartitionId::new(1, at))));
    let new = cluster.add_node("");
    check_waits(&mut cluster, "skips 8 partitions");
    cluster.set(PropertyChange::Drained(NodeNumber(1), true));
    cluster.settle();
    assert_eq!(cluster.directory.partitions_of(new).count(), 8);
}

#[test]
fn a_move_to_a_node_that_is_down_is_given_up() {
    let mut cluster = with_log(&[""; 3], 8, 3);
    let receiver = cluster.add_node("");
    assert!(!cluster.round().changes.is_empty());
    cluster.kill(receiver);
    cluster.settle();
    assert_eq!(cluster.bytes_of(receiver), 0);
    assert!(cluster.directory.placements().all(|(_, placement)| placement.replicas.len() == 3));
}

#[test]
fn replicas_move_into_a_new_rack() {
    let mut cluster = with_log(&["a", "a", "b", "b"], 12, 3);
    let new = cluster.add_node("c");
    cluster.settle();
    assert_eq!(cluster.directory.partitions_of(new).count(), 12);
}

#[test]
fn a_larger_disk_gets_more_bytes() {
    let mut cluster = with_log(&[""; 6], 60, 3);
    cluster.disks.values_mut().for_each(|bytes| *bytes = 1_000 * GIB);
    cluster.disks.insert(NodeNumber(1), 1_500 * GIB);
    cluster.settle();
    let ratio = cluster.bytes_of(NodeNumber(1)) as f64 / cluster.bytes_of(NodeNumber(2)) as f64;
    assert!((1.25..1.75).contains(&ratio), "{ratio}");
}

#[test]
fn the_shards_of_internal_logs_spread_over_new_nodes() {
    let mut cluster = with_log(&[""; 3], 30, 3);
    cluster.create("__groups", 16, 3, 0);
    (3..16).for_each(|_| _ = cluster.add_node(""));
    cluster.settle();
    let shards = || cluster.directory.placements().filter(|(id, _)| id.log.0 == 2);
    for node in cluster.nodes() {
        let replicas = shards().filter(|(_, it)| it.replicas.contains(&node)).count();
        let leads = shards().filter(|(_, it)| it.replicas[0] == node).count();
        assert!((2..=4).contains(&replicas) && leads <= 2, "{node:?}: {replicas}, {leads}");
    }
}

#[test]
fn the_leaders_of_a_node_have_different_successors() {
    let led_by_first = |replicas: &[NodeNumber]| replicas[0] == NodeNumber(1);
    let mut cluster = Cluster::new(1, &[""; 3]);
    cluster.create("rides", 12, 3, GIB);
    assert_eq!(
        (counts_at(&cluster, 0, |_| true), counts_at(&cluster, 1, led_by_first)),
        (vec![4; 3], vec![2; 2])
    );
    // An operator gives all partitions the same order.
    let partitions =
        (0..12).map(|it| (pyralog_model::PartitionNumber(it), cluster.nodes())).collect();
    let number = pyralog_model::LogNumber(1);
    cluster.apply(pyralog_directory::DirectoryCommand::ChangeReplicas {
        number,
        partitions,
        lost: Vec::new(),
    });
    cluster.settle();
    assert_eq!(
        (counts_at(&cluster, 0, |_| true), counts_at(&cluster, 1, led_by_first)),
        (vec![4; 3], vec![2; 2])
    );
    assert_eq!(cluster.moved, 0);
    for nodes in 4..=6 {
        let mut cluster = Cluster::new(1, &vec![""; nodes]);
        cluster.create("rides", (2 * nodes * (nodes - 1)) as u32, 3, GIB);
        assert!(counts_at(&cluster, 1, led_by_first).len() >= 3, "{nodes} nodes");
    }
}

#[test]
fn two_replicas_have_a_witness_that_is_up() {
    let mut cluster = with_log(&[""; 4], 1, 2);
    let pair = cluster.directory.placement(PartitionId::new(1, 0)).unwrap().replicas.clone();
    let first = cluster.directory.witness_of(&pair).unwrap();
    cluster.kill(first);
    cluster.pass_repair_time();
    cluster.settle();
    let second = cluster.directory.witness_of(&pair).unwrap();
    assert!(second != first && !pair.contains(&second));
    // The witness gives the other replica the majority that a repair needs.
    cluster.silences.clear();
    cluster.kill(pair[0]);
    cluster.pass_repair_time();
    cluster.settle();
    let repaired = &cluster.directory.placement(PartitionId::new(1, 0)).unwrap().replicas;
    assert!(!repaired.contains(&pair[0]) && cluster.directory.witness_of(repaired).is_some());
    assert_eq!(cluster.directory.witnesses().count(), 1);
}

#[test]
fn a_repair_of_two_replicas_copies_to_another_node_than_their_witness() {
    for lost in 0..2 {
        let mut cluster = with_log(&[""; 4], 1, 2);
        let pair = cluster.directory.placement(PartitionId::new(1, 0)).unwrap().replicas.clone();
        let witness = cluster.directory.witness_of(&pair).unwrap();
        cluster.set(PropertyChange::AutoBalance(false));
        // The witness would be the least loaded receiver.
        cluster.disks.insert(witness, 100_000 * GIB);
        cluster.kill(pair[lost]);
        cluster.pass_repair_time();
        cluster.settle();
        let repaired = &cluster.directory.placement(PartitionId::new(1, 0)).unwrap().replicas;
        assert!(!repaired.contains(&pair[lost]) && !repaired.contains(&witness), "{repaired:?}");
    }
}
