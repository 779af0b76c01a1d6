//! What operators do: moves, changes of the number of replicas, new logs, and restarts.

use super::damage;
use crate::cluster::Cluster;
use crate::expectations::wait_until_whole;
use crate::model::{LogKind, PartitionModel, decode_batches};
use crate::report::{count, note, require};
use crate::workload::kafka::{self, TopicPartition};
use crate::workload::reads::{answered, kafka_error};
use crate::world::{Node, ProcessPhase};
use bytes::Bytes;
use pyralog_model::{BatchBuilder, NodeNumber, PartitionId};
use std::rc::Rc;
use std::time::Duration;

/// A run has at most this many partitions with producers.
const PARTITIONS_MAX: usize = 5;

/// Gives a partition three random nodes. Returns it if the cluster has accepted that.
async fn begin_move(cluster: &Cluster) -> Option<Rc<PartitionModel>> {
    let model = cluster.random.pick(&cluster.movable_partitions())?;
    let nodes: Vec<NodeNumber> =
        cluster.pyramids().iter().filter_map(|node| node.number()).collect();
    let mut nodes = cluster.random.shuffled(nodes);
    nodes.truncate(3);
    if nodes.len() < 3 {
        return None;
    }
    move_to(cluster, &model, nodes).await.map(|()| model)
}

/// `None` if the cluster has not accepted the move.
pub async fn move_to(
    cluster: &Cluster,
    model: &PartitionModel,
    nodes: Vec<NodeNumber>,
) -> Option<()> {
    let (id, process) = (model.id, cluster.free_process()?);
    note(format_args!("{model} is to move to {nodes:?}"));
    let change = vec![(id.partition, nodes)];
    let moved = answered(
        process
            .ask(move |shen| async move {
                shen.admin().mark_reassigned(vec![id]).await?;
                shen.admin().change_replicas(id.log, change, false).await
            })
            .await,
    );
    note(format_args!("the move of {model} gets {moved:?}"));
    moved.ok().inspect(|()| count("operations: moves"))
}

pub async fn move_partition(cluster: &Cluster) {
    let Some(model) = begin_move(cluster).await.filter(|_| cluster.random.chance(40)) else {
        return;
    };
    cancel_soon(cluster, &model).await;
}

async fn cancel_soon(cluster: &Cluster, model: &PartitionModel) {
    let delay_max = [10, 100, 1_000][cluster.random.below(3)];
    cluster.random.sleep(0..delay_max).await;
    if model.disks_min.get() < 2 || cluster.has_damage.get() {
        // With two replicas, or a restored one, one outage takes the majority. That outage may end
        // only after this function.
        let _ = cancel_move(cluster, model).await;
        return;
    }
    // Other faults may be in the way. They end, and then the move is cancelled or complete.
    let attempt = async || cancel_move(cluster, model).await;
    cluster.eventually(format_args!("the move of {model} is cancelled"), attempt).await;
}

pub async fn cancel_move(cluster: &Cluster, model: &PartitionModel) -> Result<(), String> {
    let process = cluster.free_process().ok_or("no node runs")?;
    let cancelled =
        kafka::cancel_move(&process, TopicPartition(&model.log, model.id.partition.0)).await;
    note(format_args!("the cancellation of the move of {model} gets {cancelled:?}"));
    match cancelled {
        Ok(()) => count("operations: cancelled moves"),
        Err(kafka::NO_REASSIGNMENT_IN_PROGRESS) => {}
        Err(code) => return Err(kafka_error(code)),
    }
    Ok(())
}

pub async fn set_replication_factor(
    cluster: &Cluster,
    model: &PartitionModel,
    replicas: u16,
) -> Result<(), String> {
    let (log, process) = (model.id.log, cluster.free_process().ok_or("no node runs")?);
    note(format_args!("log {} is to get {replicas} replicas", model.log));
    let changed = process.ask(move |shen| async move {
        shen.admin().set_replication_factor(log, replicas, false).await
    });
    let changed = answered(changed.await);
    note(format_args!("the change of log {} gets {changed:?}", model.log));
    changed
}

/// Gives a log two, three or four replicas.
pub async fn resize(cluster: &Cluster) {
    let Some(model) = cluster.random.pick(&cluster.partitions()) else { return };
    let may_shrink = !cluster.has_damage.get() && model.kind != LogKind::Strict;
    let replicas = match may_shrink && cluster.random.chance(70) {
        true => 2,
        false => cluster.pyramids().len().clamp(3, 3 + cluster.random.below(2)) as u16,
    };
    if replicas == 2 {
        // With two replicas, the default of `min.insync.replicas` is 1.
        let partitions = cluster.partitions();
        partitions
            .iter()
            .filter(|other| other.log == model.log)
            .for_each(|other| other.disks_min.set(1));
    }
    if set_replication_factor(cluster, &model, replicas).await.is_ok() {
        count(if replicas == 2 {
            "operations: fewer replicas"
        } else {
            "operations: more replicas"
        });
        if cluster.random.chance(25) {
            cancel_soon(cluster, &model).await;
        }
    }
}

/// Returns when the cluster is whole, and all partitions have at least three replicas.
pub async fn grow_all(cluster: &Cluster) {
    wait_until_whole(cluster).await;
    let mut shrunk = cluster.partitions();
    shrunk.retain(|model| model.disks_min.get() < 2);
    for model in &shrunk {
        let attempt = async || set_replication_factor(cluster, model, 3).await;
        cluster.eventually(format_args!("{model} gets three replicas"), attempt).await;
        count("operations: more replicas");
        wait_until_whole(cluster).await;
    }
    shrunk.iter().for_each(|model| model.disks_min.set(2));
}

/// A replica that is copied afterwards has gaps, although it never compacts.
pub async fn stop_compaction(cluster: &Cluster) {
    let model = cluster.partitions().into_iter().find(|model| model.kind == LogKind::Compacted);
    let (Some(model), Some(process)) = (model, cluster.free_process()) else { return };
    let (log, change) = (model.id.log, ("cleanup.policy".to_owned(), Some("delete".to_owned())));
    let changed = process.ask(move |shen| async move {
        shen.admin().alter_settings(log, vec![change], false).await.map(drop)
    });
    let changed = answered(changed.await);
    note(format_args!("the end of the compaction of {model} gets {changed:?}"));
    changed.into_iter().for_each(|()| count("operations: ends of compaction"));
}

/// Nodes may be down, and may fail while the Raft group of the log is founded.
pub async fn create_log(cluster: &Rc<Cluster>) {
    if cluster.partitions().len() < PARTITIONS_MAX {
        count("operations: new logs");
        let name = format!("late_{}", cluster.random.below(1_000_000));
        cluster.create_log(&name, LogKind::Plain, 1).await;
    }
}

/// False for a replica that the planner is moving to the node. Readiness does not wait for that.
async fn has_own_replica(cluster: &Cluster, node: &Node, id: PartitionId) -> bool {
    let number = node.number().expect("it has joined");
    cluster.directory().await.is_some_and(|directory| {
        directory.placement(id).is_some_and(|placement| placement.replicas.contains(&number))
            && directory.partition_move(id).is_none_or(|change| change.from.contains(&number))
    })
}

/// Restarts each node when the last one is ready. Then a node may be lost.
pub async fn rolling_restart(cluster: &Rc<Cluster>) {
    grow_all(cluster).await;
    count("operations: rolling restarts");
    for node in cluster.random.shuffled(cluster.pyramids()) {
        node.stop().await;
        cluster.random.sleep(0..800).await;
        let mut expected = Vec::new();
        for model in cluster.partitions().into_iter().filter(|model| model.kind.keeps_all()) {
            if has_own_replica(cluster, &node, model.id).await {
                expected.push((model.acknowledged.get(), model));
            }
        }
        let process = node.start();
        let ready = async || {
            let ready =
                tokio::time::timeout(Duration::from_secs(5), process.reached(ProcessPhase::Ready));
            ready.await.map_err(|_| "it is not".to_owned())
        };
        cluster.eventually(format_args!("{node} is ready"), ready).await;
        for (acknowledged, model) in expected {
            let stored = cluster.stored_end(&node, model.id);
            require!(
                stored >= acknowledged || !has_own_replica(cluster, &node, model.id).await,
                "{node} is ready with {stored} of {acknowledged} records of {model}"
            );
        }
    }
    if cluster.random.chance(30) {
        damage::replace(
            cluster,
            &cluster.random.pick(&cluster.pyramids()).expect("there are Pyramids"),
        )
        .await;
        wait_until_whole(cluster).await;
    }
}

/// Moves partitions while nothing else happens. No write may be refused.
pub async fn move_calmly(cluster: &Cluster) {
    wait_until_whole(cluster).await;
    cluster.is_calm.set(true);
    for _ in 0..3 {
        begin_move(cluster).await;
        cluster.random.sleep(0..300).await;
    }
    wait_until_whole(cluster).await;
    cluster.is_calm.set(false);
}

/// Stops a leader cleanly while it takes records with `acks=1`. None of them may be lost.
pub async fn stop_leader_calmly(cluster: &Cluster) {
    let log = format!("quick_{}", cluster.random.below(1_000_000));
    let id = cluster.create_unused_log(&log, LogKind::Plain, 1).await;
    wait_until_whole(cluster).await;
    let find_leader = async || Ok(cluster.leader(id).await.ok_or("there is none")?);
    let leader = cluster.eventually(format_args!("log {log} has a leader"), find_leader).await;
    let (process, partition) = (leader.process().expect("it runs"), TopicPartition(&log, 0));
    let mut acknowledged = Vec::new();
    let write = async {
        for number in 0..200 {
            let (value, mut batch) = (Bytes::from(format!("record {number}")), BatchBuilder::new());
            batch.push(1_800_000_000_000, None, Some(&value), &[]);
            let batch = batch.finish().expect("it has a record");
            let Ok(offset) = kafka::produce(&process, partition, 1, &[batch]).await[0] else {
                break;
            };
            acknowledged.push((offset, value));
        }
    };
    let stop = async {
        cluster.random.sleep(5..30).await;
        count("faults: clean stops");
        leader.stop().await;
    };
    tokio::join!(write, stop);
    leader.start();
    wait_until_whole(cluster).await;
    for (offset, value) in acknowledged.into_iter().rev().take(3) {
        let attempt = async || {
            let process = find_leader().await?.process().ok_or("the leader does not run")?;
            let end = kafka::list_offset(&process, partition, kafka::LATEST)
                .await
                .map_err(kafka_error)?;
            require!(offset < end, "the clean stop of {leader} lost offset {offset} of log {log}");
            let (records, _) = decode_batches(
                kafka::fetch(&process, partition, offset, 0).await.map_err(kafka_error)?,
            );
            Ok(records
                .into_iter()
                .find(|record| record.offset == offset)
                .ok_or("it is not fetched")?)
        };
        let record =
            cluster.eventually(format_args!("offset {offset} of log {log} is read"), attempt).await;
        require!(
            record.value == Some(value),
            "the clean stop of {leader} changed {record:?} of log {log}"
        );
    }
}
