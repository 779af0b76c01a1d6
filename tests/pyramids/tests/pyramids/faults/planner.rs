//! What the planner must achieve: drains, the use of new nodes, and witnesses for two replicas.

use super::machines::Outage;
use super::operations::{grow_all, set_replication_factor};
use super::{free_pyramid, overlap};
use crate::cluster::Cluster;
use crate::expectations::wait_until_whole;
use crate::model::LogKind;
use crate::report::{count, note};
use crate::workload::reads::answered;
use pyralog_directory::{Directory, PropertyChange};
use pyralog_model::NodeNumber;
use std::rc::Rc;
use std::time::Duration;

/// Some outages are longer, so nodes also return during their repair.
const REPAIR_AFTER: Duration = Duration::from_secs(3);

async fn set_properties(cluster: &Cluster, changes: &[PropertyChange]) {
    let attempt = async || {
        let (process, changes) = (cluster.free_process().ok_or("no node runs")?, changes.to_vec());
        answered(
            process.ask(|shen| async move { shen.admin().set_properties(changes).await }).await,
        )
    };
    cluster.eventually(format_args!("{changes:?} are set"), attempt).await;
    note(format_args!("{changes:?} are set"));
}

async fn wait_for_directory(cluster: &Cluster, goal: &str, holds: impl Fn(&Directory) -> bool) {
    let attempt = async || {
        let process = cluster.free_process().ok_or("no node runs")?;
        let status = process.ask(|shen| async move {
            (shen.view().directory(), shen.view().planner_status().await)
        });
        let (directory, status) = status.await.ok_or("no answer")?;
        holds(&directory).then_some(()).ok_or_else(|| format!("{status:?}"))
    };
    cluster.eventually(goal, attempt).await;
    note(goal);
}

pub async fn configure_planner(cluster: &Cluster) {
    let is_on = cluster.shape.has_planner;
    let changes = [
        PropertyChange::AutoBalance(is_on),
        PropertyChange::RepairAfter(is_on.then_some(REPAIR_AFTER)),
    ];
    set_properties(cluster, &changes).await;
}

pub async fn start_node(cluster: &Rc<Cluster>) -> NodeNumber {
    let node = cluster.add_pyramid();
    node.start();
    cluster
        .eventually(format_args!("{node} joins"), async || Ok(node.number().ok_or("it has not")?))
        .await
}

/// A new node gets replicas, while other faults happen.
pub async fn add_node(cluster: &Rc<Cluster>) {
    grow_all(cluster).await;
    let directory = cluster
        .eventually("a node answers", async || Ok(cluster.directory().await.ok_or("none does")?))
        .await;
    let is_needed = directory.partition_counts().values().any(|count| *count > 1);
    let new = start_node(cluster).await;
    cluster.random.sleep(0..2_000).await;
    overlap(cluster).await;
    count("planner: new nodes");
    let is_used = |directory: &Directory| {
        // Balancing skips the partitions that an operator has reassigned.
        let is_balanced = |node| {
            directory.partitions_of(node).count() <= 1
                || directory.partitions_of(node).all(|(id, _)| directory.reassigned().contains(&id))
        };
        directory.partitions_of(new).next().is_some()
            || directory.partition_counts().into_keys().all(is_balanced)
    };
    if is_needed {
        wait_for_directory(cluster, "the new node has a replica", is_used).await;
    }
}

/// A node is emptied, while other faults happen.
pub async fn drain(cluster: &Rc<Cluster>) {
    grow_all(cluster).await;
    let node = free_pyramid(cluster).and_then(|node| node.number()).expect("no fault is in effect");
    // A log may have four replicas, and gets no more.
    while cluster.pyramids().len() < 5 {
        start_node(cluster).await;
    }
    wait_until_whole(cluster).await;
    set_properties(cluster, &[PropertyChange::Drained(node, true)]).await;
    cluster.random.sleep(0..1_500).await;
    overlap(cluster).await;
    let is_empty = |directory: &Directory| {
        directory.partitions_of(node).next().is_none()
            && directory.witnesses().all(|(_, witness)| witness != node)
    };
    wait_for_directory(cluster, "the drained node is empty", is_empty).await;
    count("planner: drains");
    set_properties(cluster, &[PropertyChange::Drained(node, false)]).await;
}

/// A partition with two replicas takes writes while either of its nodes is out.
pub async fn lose_one_of_two_replicas(cluster: &Rc<Cluster>) {
    wait_until_whole(cluster).await;
    let mut models = cluster.partitions();
    let Some(model) = models.iter().find(|model| model.kind != LogKind::Strict).cloned() else {
        return;
    };
    models.retain(|other| other.log == model.log);
    models.iter().for_each(|other| other.disks_min.set(1));
    let attempt = async || set_replication_factor(cluster, &model, 2).await;
    cluster.eventually(format_args!("{model} gets two replicas"), attempt).await;
    let replicas =
        |directory: &Directory| directory.placement(model.id).expect("it exists").replicas.clone();
    // Balancing may go on for some rounds.
    for _ in 0..2 {
        wait_for_directory(cluster, "the pair has a witness", |it| {
            it.witness_of(&replicas(it)).is_some()
        })
        .await;
        cluster.random.sleep(2_000..3_000).await;
        wait_until_whole(cluster).await;
    }
    let directory = cluster
        .eventually("a node answers", async || Ok(cluster.directory().await.ok_or("none does")?))
        .await;
    let node =
        cluster.random.pick(&replicas(&directory)).and_then(|number| cluster.pyramid(number));
    let outage = Outage::begin(cluster, node.expect("it is not lost"), false).await;
    let sent = model.sent();
    let attempt = async || {
        Ok((model.acknowledged.get() > sent).then_some(()).ok_or("no write is acknowledged")?)
    };
    cluster.eventually(format_args!("{model} is served by one of two replicas"), attempt).await;
    count("planner: outages with two replicas");
    outage.end(cluster).await;
}
