//! `sys.replicas`: the copies of each partition, and how far they are behind.

use super::SystemSources;
use super::table::SystemColumnType::{Boolean, Number, Text};
use super::table::{
    RequestedColumns, Row, RowStream, SystemTableDefinition, TableAccess, number, optional_number,
    text_of,
};
use futures::{StreamExt, TryStreamExt, stream};
use pyralog_model::ResourceType;
use pyralog_shen::{PartitionReplicas, ReplicaState};

pub static REPLICAS: SystemTableDefinition = SystemTableDefinition {
    name: "replicas",
    meaning: "the copies of the partitions",
    access: TableAccess::Rows(|caller, row| caller.may_see(ResourceType::Log, text_of(&row[0]))),
    columns: &[
        ("log", Text, "the log"),
        ("partition", Number, "the partition"),
        ("node", Text, "the name of the node with the copy"),
        ("role", Text, "leader: takes the writes and serves reads; or follower"),
        ("in_sync", Boolean, "true if the copy has all acknowledged records"),
        ("end_offset", Number, "the offset after the last record of the copy; NULL if unknown"),
        ("lag", Number, "records that the copy lacks compared with the leader; NULL if unknown"),
        ("up", Boolean, "whether the node answers"),
    ],
    read,
};

fn read(sources: SystemSources, _: RequestedColumns) -> RowStream {
    let partitions = async move { sources.shen.view().replicas(None).await };
    let rows = |partitions: Vec<PartitionReplicas>| {
        stream::iter(partitions).flat_map(|partition| {
            let rows = partition.replicas.iter().map(|replica| Ok(row(&partition, replica)));
            stream::iter(rows.collect::<Vec<_>>())
        })
    };
    stream::once(partitions).map_ok(rows).try_flatten().boxed()
}

fn row(partition: &PartitionReplicas, replica: &ReplicaState) -> Row {
    vec![
        partition.log.name.as_str().into(),
        number(partition.partition.partition.0),
        replica.name.0.as_str().into(),
        if replica.leads { "leader" } else { "follower" }.into(),
        replica.in_sync.into(),
        optional_number(replica.end.map(|end| end.0)),
        optional_number(replica.lag),
        replica.up.into(),
    ]
}
