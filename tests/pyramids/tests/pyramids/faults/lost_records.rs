//! An operator recovers a partition from a replica that is behind. A group has read the lost records, and the bucket
//! has them. The other clients have stopped.

use crate::bucket::{check_restore, wait_for_backup};
use crate::cluster::Cluster;
use crate::expectations::{check_partition, nodes_of, wait_until_whole};
use crate::model::{LogKind, PartitionModel};
use crate::report::{count, note, require};
use crate::workload::kafka::TopicPartition;
use crate::workload::reads::{answered, fetch_from_leader};
use crate::workload::{commit_offset, committed_offset, produce_at_least};
use crate::world::Node;
use pyralog_model::{ApiError, LogNumber};
use std::rc::Rc;

const RECOVERED: TopicPartition<'static> = TopicPartition("recovered", 0);
const GROUP: &str = "ahead";

pub async fn recover_with_loss(cluster: &Rc<Cluster>) {
    let random = &cluster.random;
    let kind = [LogKind::Plain, LogKind::Tiered, LogKind::Compacted][random.below(3)];
    let id = cluster.create_unused_log(RECOVERED.0, kind, 1).await;
    let lost = Rc::new(PartitionModel::new(RECOVERED.0, id, kind));
    commit(cluster, 0).await;
    wait_until_whole(cluster).await;
    produce_at_least(cluster, &lost, 1 + random.below(30)).await;
    let nodes = cluster.eventually("a node answers", async || nodes_of(cluster, id).await).await;
    let behind = random.pick(&nodes).expect("it has replicas");
    behind.kill();
    produce_at_least(cluster, &lost, 1 + random.below(20)).await;
    commit(cluster, lost.sent()).await;
    let attempt = async || match cluster.bucket().contents.manifest(id).end.0 {
        end if end == lost.sent() => Ok(()),
        end => Err(format!("its backup ends at {end}")),
    };
    cluster.eventually(format_args!("{lost} is uploaded"), attempt).await;

    let mut others = cluster.pyramids();
    others.retain(|node| node.host != behind.host);
    others.iter().for_each(|node| node.cut_power());
    behind.start();
    let end = recover(cluster, &behind, id.log).await;
    let model = Rc::new(lost.truncated(end));
    model.disks_min.set(1);
    // The coordinator of the group is away meanwhile.
    produce_at_least(cluster, &model, 1 + random.below(30)).await;
    let offset = offset_after_return(cluster, &behind, &others).await;
    wait_until_whole(cluster).await;
    // Compaction may remove the first new records.
    let first_new = async || {
        let records = fetch_from_leader(cluster, RECOVERED, end).await?;
        Ok(records.first().map_or(model.sent(), |it| it.offset))
    };
    let first = cluster.eventually("the partition is read", first_new).await;
    require!((end..=first).contains(&offset), "the group continues at {offset} instead of {first}");
    commit(cluster, model.sent()).await;
    behind.kill();
    behind.start();
    wait_until_whole(cluster).await;

    cluster.add_partition(model.clone());
    wait_for_backup(cluster).await;
    check_partition(cluster, &model).await;
    check_restore(cluster, &model, "after_cut").await;
    let attempt = async || committed_offset(cluster, GROUP, RECOVERED).await;
    let offset = cluster.eventually("the group is read", attempt).await;
    require!(offset == model.sent(), "a later leader has lowered the group to {offset}");
    count("operations: recoveries with a loss");
}

/// The first offset that the coordinator gives. It returns while either the leader or the Obelisk is away.
async fn offset_after_return(cluster: &Cluster, leader: &Rc<Node>, others: &[Rc<Node>]) -> u64 {
    let away = if cluster.random.chance(50) { leader } else { &cluster.obelisk };
    away.kill();
    others.iter().for_each(|node| _ = node.start());
    let attempt = async || committed_offset(cluster, GROUP, RECOVERED).await;
    let returned = async {
        cluster.random.sleep(1_000..8_000).await;
        away.start();
    };
    tokio::join!(cluster.eventually("the coordinator is back", attempt), returned).0
}

async fn commit(cluster: &Cluster, offset: u64) {
    let attempt = async || commit_offset(cluster, GROUP, RECOVERED, offset).await;
    cluster.eventually("the group commits", attempt).await;
}

/// Returns the end of the partition.
async fn recover(cluster: &Cluster, node: &Node, log: LogNumber) -> u64 {
    cluster.has_recovered.set(true);
    let attempt = async || {
        let process = cluster.any_process().ok_or("it has not joined")?;
        let recovered = process.ask(move |shen| async move {
            let stuck = shen.admin().recoverable_partitions(Some(log)).await?;
            let end = stuck.first().ok_or_else(|| ApiError::unavailable("the replica"))?.end;
            shen.admin().recover(&stuck).await.map(|()| end.0)
        });
        answered(recovered.await)
    };
    let end = cluster.eventually(format_args!("{node} recovers log {}", log.0), attempt).await;
    note(format_args!("log {} is recovered from {node}, and ends at {end}", log.0));
    end
}
