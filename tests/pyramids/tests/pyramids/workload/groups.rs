//! A consumer group that commits increasing offsets.

use super::kafka::{self, TopicPartition};
use super::reads::kafka_error;
use crate::cluster::Cluster;
use crate::report::{count, require};
use crate::world::{Node, NodeProcess};
use pyralog_model::NodeNumber;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

const GROUP: &str = "readers";

#[derive(Default)]
pub struct GroupModel {
    /// The last offset whose commit was acknowledged. Offsets begin with 1.
    pub acknowledged: Cell<i64>,
    /// The acknowledged end of the partition before that commit.
    end_at_commit: Cell<i64>,
    sent: Cell<i64>,
    /// Commits without an acknowledgement. Each may still replace a later one.
    undecided: RefCell<BTreeSet<i64>>,
}

impl GroupModel {
    pub async fn read(&self, cluster: &Cluster, process: &NodeProcess) -> Result<(), String> {
        let (acknowledged, model) = (self.acknowledged.get(), &cluster.partitions()[0]);
        let offset = kafka::fetch_offset(process, GROUP, TopicPartition(&model.log, 0)).await;
        let offset = offset.map_err(kafka_error)?.max(0);
        let is_possible = (acknowledged..=self.sent.get()).contains(&offset)
            || self.undecided.borrow().contains(&offset)
            // A crash of an only copy lowers an offset that was committed after the end of the partition.
            || (self.end_at_commit.get()..acknowledged).contains(&offset) && offset as u64 <= model.sent()
            // A recovery lowers an offset to the end of its partition.
            || cluster.has_recovered.get() && offset as u64 <= model.sent() && offset < acknowledged;
        require!(is_possible, "the group has offset {offset}, but {acknowledged} was committed");
        count("checked group offsets");
        Ok(())
    }

    pub async fn coordinator(&self, cluster: &Cluster) -> Option<Rc<Node>> {
        GroupModel::coordinator_of(cluster, GROUP).await
    }

    pub async fn coordinator_of(cluster: &Cluster, group: &str) -> Option<Rc<Node>> {
        let number = kafka::find_coordinator(&*cluster.free_process()?, group).await.ok()?;
        cluster.pyramid(NodeNumber(number))
    }
}

pub async fn commit_offsets(cluster: Rc<Cluster>) {
    let (group, mut coordinator) = (&cluster.group, None);
    while !cluster.is_ending.get() {
        cluster.pause_client(50..500).await;
        let Some(model) = cluster.partitions().first().cloned() else { continue };
        if coordinator.is_none() {
            coordinator = group.coordinator(&cluster).await;
        }
        let Some(node) = coordinator.take() else { continue };
        let Some(process) = node.process() else { continue };
        let (offset, end) = (group.sent.get() + 1, model.acknowledged.get());
        group.sent.set(offset);
        match kafka::commit_offset(&process, GROUP, TopicPartition(&model.log, 0), offset).await {
            Ok(()) => {
                group.acknowledged.set(offset);
                group.end_at_commit.set(end as i64);
                coordinator = Some(node);
            }
            Err(_) => _ = group.undecided.borrow_mut().insert(offset),
        }
    }
}

pub async fn commit_offset(
    cluster: &Cluster,
    group: &str,
    of: TopicPartition<'_>,
    offset: u64,
) -> Result<(), String> {
    let coordinator = coordinator(cluster, group).await?;
    kafka::commit_offset(&coordinator, group, of, offset as i64).await.map_err(kafka_error)
}

pub async fn committed_offset(
    cluster: &Cluster,
    group: &str,
    of: TopicPartition<'_>,
) -> Result<u64, String> {
    let offset = kafka::fetch_offset(&*coordinator(cluster, group).await?, group, of).await;
    Ok(offset.map_err(kafka_error)?.max(0) as u64)
}

async fn coordinator(cluster: &Cluster, group: &str) -> Result<Arc<NodeProcess>, String> {
    let node = GroupModel::coordinator_of(cluster, group).await;
    Ok(node.and_then(|node| node.process()).ok_or("there is no coordinator")?)
}
