//! What an operator does when the last replica in sync is lost. It has acknowledged nothing alone, so
//! the longest other replica has all acknowledged records.

use crate::cluster::Cluster;
use crate::report::{count, note};
use crate::workload::reads::answered;
use pyralog_model::{NodeNumber, PartitionId};
use pyralog_shen::{RecoverablePartition, Shen};
use std::collections::BTreeMap;

/// Recovers the partitions that were in sync only on the lost node, and gives them three replicas.
pub async fn recover_from_longest_replicas(cluster: &Cluster, lost: NodeNumber) {
    let mut longest = BTreeMap::new();
    for process in cluster.pyramids().iter().filter_map(|node| node.process()) {
        for stuck in process.ask(move |shen| waiting_for(shen, lost)).await.unwrap_or_default() {
            let candidate = (stuck.end, process.clone(), stuck);
            let known = longest.entry(candidate.2.partition).or_insert_with(|| candidate.clone());
            if candidate.0 > known.0 {
                *known = candidate;
            }
        }
    }
    let logs: Vec<_> = longest.keys().map(|id| id.log).collect();
    for (id, (end, process, stuck)) in longest {
        note(format_args!("{id} is recovered from a replica that ends at {end}"));
        cluster.has_recovered.set(true);
        count("operations: recoveries");
        let models = cluster.partitions().into_iter().filter(|model| model.id == id);
        models.for_each(|model| model.disks_min.set(1));
        let recovered =
            process.ask(move |shen| async move { shen.admin().recover(&[stuck]).await });
        answered(recovered.await).expect("no fault is in effect");
    }
    for log in logs {
        let attempt = async || {
            let process = cluster.free_process().ok_or("no node runs")?;
            let grow = move |shen: Shen| async move {
                shen.admin().set_replication_factor(log, 3, false).await
            };
            answered(process.ask(grow).await)
        };
        cluster.eventually(format_args!("log {} gets three replicas", log.0), attempt).await;
    }
}

/// The partitions of this node whose only replica in sync is on the lost node.
async fn waiting_for(shen: Shen, lost: NodeNumber) -> Vec<RecoverablePartition> {
    let waits =
        |id: PartitionId| shen.view().partition_copies(id).is_some_and(|it| it.in_sync == [lost]);
    let mut all = shen.admin().recoverable_partitions(None).await.unwrap_or_default();
    all.retain(|partition| waits(partition.partition));
    all
}
