//! Faults that destroy data of one node. The product promises to survive one of them at a time, for
//! partitions with three replicas. All other faults may overlap with it.

use super::machines::Outage;
use super::operations::{cancel_move, grow_all};
use super::recovery::recover_from_longest_replicas;
use super::{free_pyramid, overlap};
use crate::cluster::Cluster;
use crate::expectations::wait_until_whole;
use crate::report::{count, note};
use crate::workload::reads::answered;
use crate::world::Node;
use pyralog_model::NodeNumber;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;

/// An operator looks for partitions without a leader if a replacement takes this long.
const RECOVERY_DELAY: Duration = Duration::from_secs(15);

pub async fn destroy_one_node(cluster: &Rc<Cluster>) {
    grow_all(cluster).await;
    let node = free_pyramid(cluster).expect("no fault is in effect");
    match cluster.random.below(10) {
        0..=2 => flip_bit(cluster, &node).await,
        3..=4 if node.has_further_disk() => lose_disk(cluster, &node).await,
        3..=7 => restore(cluster, &node).await,
        _ => replace(cluster, &node).await,
    }
    wait_until_whole(cluster).await;
}

pub async fn lose_one_node(cluster: &Rc<Cluster>) {
    grow_all(cluster).await;
    replace(cluster, &free_pyramid(cluster).expect("no fault is in effect")).await;
    wait_until_whole(cluster).await;
}

async fn flip_bit(cluster: &Rc<Cluster>, node: &Node) {
    let mut models = cluster.partitions();
    // A file of another log may be removed before anybody reads it.
    models.retain(|model| model.kind.keeps_all());
    let segments: Vec<_> =
        models.iter().flat_map(|model| node.disk().sealed_segments(model.id)).collect();
    let Some((path, bytes)) = cluster.random.pick(&segments) else { return };
    let position = cluster.random.below(bytes as usize) as u64;
    note(format_args!("a bit flips on {node}, in byte {position} of {}", path.display()));
    count("faults: flipped bits");
    cluster.has_damage.set(true);
    node.disk()
        .files
        .flip_bit(&path, position, cluster.random.below(8) as u32)
        .expect("the byte exists");
    if cluster.random.chance(50) {
        overlap(cluster).await;
    }
}

async fn restore(cluster: &Rc<Cluster>, node: &Rc<Node>) {
    if !node.has_backup() {
        node.stop().await;
        node.back_up();
        node.start();
        wait_until_whole(cluster).await;
    }
    lose_data(cluster, node, || {
        count("faults: restores");
        node.restore();
        cluster.watch_deletions(node);
    })
    .await;
}

async fn lose_disk(cluster: &Rc<Cluster>, node: &Rc<Node>) {
    lose_data(cluster, node, || {
        if node.lose_disk() {
            count("faults: lost disks");
        }
    })
    .await;
}

/// `lose` runs while the node has no power.
async fn lose_data(cluster: &Rc<Cluster>, node: &Rc<Node>, lose: impl FnOnce()) {
    let random = &cluster.random;
    node.is_claimed.set(true);
    cluster.has_damage.set(true);
    // Without this node, the last records are only on the disk that is lost and on one other.
    let behind = match free_pyramid(cluster).filter(|_| random.chance(60)) {
        Some(other) => Some(Outage::begin(cluster, other, false).await),
        None => None,
    };
    random.sleep(300..1_500).await;
    node.cut_power();
    let complete = match free_pyramid(cluster).filter(|_| random.chance(60)) {
        Some(other) => Some(Outage::begin(cluster, other, false).await),
        None => None,
    };
    lose();
    node.start();
    node.is_claimed.set(false);
    if let Some(outage) = behind {
        outage.end(cluster).await;
    }
    match random.chance(50) {
        true => overlap(cluster).await,
        false => random.sleep(0..3_000).await,
    }
    if let Some(outage) = complete {
        outage.end(cluster).await;
    }
}

/// The machine is lost. An operator adds a new one. The planner gives it the replicas, or else the
/// operator does.
pub async fn replace(cluster: &Rc<Cluster>, lost: &Node) {
    cluster.has_damage.set(true);
    let lose = async {
        cluster.random.sleep(0..500).await;
        lost.cut_power();
        lost.is_lost.set(true);
        note(format_args!("{lost} is lost"));
        count("faults: lost nodes");
    };
    lost.is_claimed.set(true);
    match cluster.random.chance(50) {
        true => _ = tokio::join!(lose, overlap(cluster)),
        false => lose.await,
    }
    let (old, node) = (lost.number().expect("it had joined"), cluster.add_pyramid());
    node.start();
    let new = cluster
        .eventually(format_args!("{node} joins"), async || Ok(node.number().ok_or("it has not")?))
        .await;
    let joined_at = Instant::now();
    let attempt = async || {
        if joined_at.elapsed() >= RECOVERY_DELAY {
            recover_from_longest_replicas(cluster, old).await;
        }
        let process = cluster.free_process().ok_or("no node runs")?;
        let replaced = match cluster.shape.has_planner {
            true => Err(format!(
                "{:?}",
                process.ask(|shen| async move { shen.view().planner_status().await }).await
            )),
            false => replace_by_hand(cluster, old, new).await,
        };
        let removed = answered(
            process
                .ask(move |shen| async move {
                    match shen.view().directory().node(old).is_some() {
                        true => shen.admin().remove_node(old).await,
                        false => Ok(()),
                    }
                })
                .await,
        );
        removed.map_err(|error| format!("{error}; the replacement: {replaced:?}"))
    };
    cluster.eventually(format_args!("{node} replaces {lost}"), attempt).await;
    note(format_args!("{node} has replaced {lost}"));
    if cluster.shape.has_planner {
        count("planner: repairs");
    }
}

async fn replace_by_hand(
    cluster: &Cluster,
    old: NodeNumber,
    new: NodeNumber,
) -> Result<(), String> {
    let process = cluster.free_process().ok_or("no node runs")?;
    let directory = cluster.directory().await.ok_or("no answer")?;
    for model in cluster.movable_partitions() {
        if directory.partition_move(model.id).is_some_and(|change| change.to.contains(&old)) {
            let _ = cancel_move(cluster, &model).await;
        }
    }
    answered(
        process
            .ask(move |shen| async move { shen.admin().replace_node(old, new).await.map(drop) })
            .await,
    )
}
