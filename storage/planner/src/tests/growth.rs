//! Clusters that grow, lose nodes and shrink. `--nocapture` prints the figures.

#![allow(clippy::disallowed_macros, reason = "the tests print their figures")]

use super::cluster::{Cluster, GIB};
use crate::circles::CIRCLES_MAX;
use pyralog_directory::{DirectoryCommand, PropertyChange};
use pyralog_model::NodeNumber;

const RACKS: [&str; 3] = ["a", "b", "c"];

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// The mean bytes of the nodes in the rack of this one.
fn share(cluster: &Cluster, node: NodeNumber) -> f64 {
    let rack = |node| cluster.directory.node(node).unwrap().rack();
    let mut nodes = cluster.nodes();
    nodes.retain(|other| rack(*other) == rack(node));
    nodes.iter().map(|node| cluster.bytes_of(*node) as f64).sum::<f64>() / nodes.len() as f64
}

#[track_caller]
fn check(cluster: &Cluster, stage: &str) {
    let load = |node| cluster.bytes_of(node) as f64 / share(cluster, node);
    let fullest = cluster.nodes().into_iter().map(load).fold(0.0, f64::max);
    let circles = cluster.circles_max();
    println!(
        "{stage}: at most {circles} circles, the fullest node has {fullest:.2} times the mean"
    );
    assert!(circles <= CIRCLES_MAX && fullest <= 1.15, "{stage}");
    let racks = crate::racks::Racks::of(&cluster.directory);
    for (id, placement) in cluster.directory.placements() {
        assert_eq!((placement.replicas.len(), racks.lacking(&placement.replicas)), (3, 0), "{id}");
        assert!(placement.replicas.iter().all(|node| !cluster.silences.contains_key(node)), "{id}");
    }
}

fn create_log(cluster: &mut Cluster, partitions: u32) {
    let (name, bytes) =
        (format!("log-{}", cluster.directory.next_log_number().0), GIB << cluster.below(4));
    cluster.create(&name, partitions, 3, bytes);
}

fn grow_replace_and_shrink(seed: u64, has_racks: bool, nodes: usize) {
    let rack = |at: usize| if has_racks { RACKS[at % 3] } else { "" };
    let mut cluster = Cluster::new(seed, &[rack(0), rack(1), rack(2)]);
    (0..10).for_each(|_| create_log(&mut cluster, 30));
    let mut joins = Vec::new();
    for at in 3..nodes {
        let node = cluster.add_node(rack(at));
        cluster.moved = 0;
        cluster.settle();
        joins.push(cluster.moved as f64 / share(&cluster, node));
        create_log(&mut cluster, 30);
        // Old partitions grow too.
        cluster.sizes.values_mut().for_each(|bytes| *bytes += *bytes / 100);
        cluster.settle();
    }
    check(&cluster, "grown");
    let mut losses = Vec::new();
    for _ in 0..nodes / 2 {
        let at = cluster.below(nodes as u64) as usize;
        let dead = cluster.nodes()[at];
        let (had, rack) = (
            cluster.bytes_of(dead),
            cluster.directory.node(dead).unwrap().rack().map(str::to_owned),
        );
        cluster.kill(dead);
        cluster.pass_repair_time();
        cluster.moved = 0;
        cluster.settle();
        losses.push(cluster.moved as f64 / had as f64);
        cluster.apply(DirectoryCommand::ForgetNode { number: dead });
        cluster.silences.clear();
        cluster.add_node(&rack.unwrap_or_default());
        cluster.settle();
    }
    check(&cluster, "replaced");
    let (join, loss) = (median(joins), median(losses));
    println!("a join moves {join:.2} times the share of a node, and a loss {loss:.2} times");
    assert!((0.8..=1.25).contains(&join) && (1.0..=1.25).contains(&loss));
    while cluster.nodes().len() > 9 {
        let mates = |node: &NodeNumber| {
            let rack = cluster.directory.node(*node).unwrap().rack();
            cluster.directory.pyramids().filter(|other| other.rack() == rack).count()
        };
        let number = cluster.nodes().into_iter().max_by_key(mates).unwrap();
        cluster.set(PropertyChange::Drained(number, true));
        cluster.settle();
        cluster.apply(DirectoryCommand::ForgetNode { number });
    }
    check(&cluster, "shrunk");
}

#[test]
fn a_cluster_stays_balanced_with_few_moves_and_circles() {
    grow_replace_and_shrink(1, false, 15);
    grow_replace_and_shrink(2, true, 15);
}

#[test]
#[ignore = "soak of 240 minutes: a large cluster"]
fn a_cluster_of_100_nodes_stays_balanced() {
    for (seed, nodes) in [(1, 24), (3, 100)] {
        grow_replace_and_shrink(seed, false, nodes);
        grow_replace_and_shrink(seed + 1, true, nodes);
    }
}

#[test]
fn nodes_that_fail_during_moves_leave_three_replicas_and_no_move() {
    for seed in 0..100 {
        let mut cluster = Cluster::new(seed, &[""; 6]);
        cluster.set(PropertyChange::RepairAfter(Some(std::time::Duration::from_secs(60))));
        cluster.create("rides", 24, 3, GIB);
        for _ in 0..40 {
            let at = cluster.below(cluster.nodes().len() as u64) as usize;
            let (node, staying) = (
                cluster.nodes()[at],
                cluster
                    .directory
                    .pyramids()
                    .filter(|it| !cluster.directory.is_drained(it.number))
                    .count(),
            );
            match cluster.below(8) {
                0 => _ = cluster.add_node(""),
                1 if cluster.silences.is_empty() => cluster.kill(node),
                2 => cluster.silences.clear(),
                3 if staying > 5 => cluster.set(PropertyChange::Drained(node, true)),
                _ => {}
            }
            cluster.round();
        }
        cluster.pass_repair_time();
        cluster.settle();
        for (id, placement) in cluster.directory.placements() {
            let stays = |node: &NodeNumber| {
                !cluster.silences.contains_key(node) && !cluster.directory.is_drained(*node)
            };
            let replicas = &placement.replicas;
            assert!(
                replicas.len() == 3 && replicas.iter().all(stays),
                "seed {seed}: {id} is on {replicas:?}"
            );
        }
    }
}
