//! The copies of partitions, as `/v1/cluster` and `/v1/logs/{name}` describe them.

use pyralog_api::{PartitionCopiesDescription, ReplicaDescription};
use pyralog_shen::{PartitionReplicas, ReplicaState};

pub fn describe_partition(partition: &PartitionReplicas) -> PartitionCopiesDescription {
    PartitionCopiesDescription {
        log: partition.log.name.to_string(),
        partition: partition.partition.partition.0,
        leader: leader_name(partition),
        replicas: describe_replicas(partition),
        min_in_sync: u32::try_from(partition.min_in_sync).unwrap_or(u32::MAX),
    }
}

pub fn leader_name(partition: &PartitionReplicas) -> Option<String> {
    partition.leader().map(|leader| leader.name.to_string())
}

pub fn describe_replicas(partition: &PartitionReplicas) -> Vec<ReplicaDescription> {
    let describe = |replica: &ReplicaState| ReplicaDescription {
        node: replica.name.to_string(),
        up: replica.up,
        in_sync: replica.in_sync,
        end: replica.end.map(|end| end.0),
        lag: replica.lag,
        obstacle: replica.obstacle.clone(),
    };
    partition.replicas.iter().map(describe).collect()
}
