//! ListPartitionReassignments: the partitions whose copies are changing, until all copies are complete.

use crate::context::KafkaContext;
use crate::handlers::admin::denied_reassignments;
use crate::kafka_errors::NONE;
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, TopicPartitions, WireArray, WireWriter};
use pyralog_model::NodeNumber;
use pyralog_shen::ReplicaChange;
use std::collections::{BTreeMap, BTreeSet};

/// The wanted partitions, by topic. `None` for all.
type Wanted<'a> = Option<BTreeMap<&'a str, BTreeSet<i32>>>;

pub(crate) fn read(request: &KafkaRequest) -> Result<Wanted<'_>, MalformedMessage> {
    let mut reader = request.reader();
    reader.i32()?; // timeout
    let topics: Option<WireArray<'_, TopicPartitions<'_, i32>>> =
        WireArray::read_nullable(&mut reader, request.version)?;
    let Some(topics) = topics else { return Ok(None) };
    let mut wanted: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for topic in topics {
        wanted.entry(topic.name).or_default().extend(topic.partitions);
    }
    Ok(Some(wanted))
}

pub(crate) fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    if let Err(denial) = request.authorize_cluster() {
        return Ok(denied_reassignments(request, denial));
    }
    let wanted = read(request)?;
    let mut topics: BTreeMap<String, Vec<ReplicaChange>> = BTreeMap::new();
    let directory = context.view().directory();
    for change in context.view().replica_changes() {
        let Some(log) = directory.log_by_number(change.partition.log) else { continue };
        let index = change.partition.partition.0 as i32;
        let is_wanted = wanted.as_ref().is_none_or(|wanted| {
            wanted.get(log.name.as_str()).is_some_and(|indexes| indexes.contains(&index))
        });
        if is_wanted {
            topics.entry(log.name.to_string()).or_default().push(change);
        }
    }
    let mut out = WireWriter::new(request.is_flexible(), 1 << 10);
    out.i32(0); // throttle time
    out.error_code(NONE);
    out.nullable_string(None);
    out.count(topics.len());
    for (name, changes) in topics {
        out.string(&name);
        out.count(changes.len());
        for ReplicaChange { partition, nodes, adding, removing, .. } in changes {
            out.i32(partition.partition.0 as i32);
            for nodes in [nodes, adding, removing] {
                out.i32_array(&numbers(&nodes));
            }
            out.end_struct();
        }
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

fn numbers(nodes: &[NodeNumber]) -> Vec<i32> {
    nodes.iter().map(|node| node.0 as i32).collect()
}
