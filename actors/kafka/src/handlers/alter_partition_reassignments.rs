//! AlterPartitionReassignments: gives partitions other nodes, or cancels such a change. The response
//! comes when the change is decided. ListPartitionReassignments shows its progress.

use crate::context::KafkaContext;
use crate::handlers::admin::{
    AssignableNodes, ErrorMessages, KafkaError, deadline, denied_reassignments, duplicates,
    wait_until,
};
use crate::handlers::partition_id;
use crate::kafka_errors::{INVALID_REQUEST, NO_REASSIGNMENT_IN_PROGRESS, NONE, REQUEST_TIMED_OUT};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{
    MalformedMessage, TopicPartitions, WireArray, WireElement, WireReader, WireWriter,
};
use pyralog_model::{LogNumber, NodeNumber, PartitionId, PartitionNumber};
use pyralog_shen::{Administration, LogMetadata};
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

pub(crate) struct AlterReassignmentsRequest<'a> {
    timeout_ms: i32,
    topics: WireArray<'a, TopicPartitions<'a, Reassignment<'a>>>,
}

struct Reassignment<'a> {
    index: i32,
    /// The new nodes. `None` cancels a change.
    replicas: Option<WireArray<'a, i32>>,
}

impl<'a> AlterReassignmentsRequest<'a> {
    pub(crate) fn read(
        request: &'a KafkaRequest,
    ) -> Result<AlterReassignmentsRequest<'a>, MalformedMessage> {
        let mut reader = request.reader();
        let timeout_ms = reader.i32()?;
        let topics = WireArray::read(&mut reader, request.version)?;
        Ok(AlterReassignmentsRequest { timeout_ms, topics })
    }
}

impl<'a> WireElement<'a> for Reassignment<'a> {
    fn read(reader: &mut WireReader<'a>, version: i16) -> Result<Self, MalformedMessage> {
        let index = reader.i32()?;
        let replicas = WireArray::read_nullable(reader, version)?;
        reader.skip_tagged_fields()?;
        Ok(Reassignment { index, replicas })
    }
}

/// Changes one topic after the other.
pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let admin = match request.admin_of_cluster(context) {
        Ok(admin) => admin,
        Err(denial) => return Ok(denied_reassignments(request, denial)),
    };
    let body = AlterReassignmentsRequest::read(request)?;
    let deadline = deadline(body.timeout_ms);
    let repeated_topics = duplicates(body.topics.clone().map(|topic| topic.name));
    let mut messages = ErrorMessages::default();
    let mut out = WireWriter::new(request.is_flexible(), 64 + 2 * request.body.len());
    out.i32(0); // throttle time
    out.error_code(NONE);
    out.nullable_string(None);
    out.count(body.topics.len());
    for TopicPartitions { name, partitions } in body.topics {
        let log = context.view().log(name);
        let indexes = partitions.clone().map(|partition| partition.index);
        let is_repeated = repeated_topics.contains(name) || !duplicates(indexes.clone()).is_empty();
        let mut results = match &log {
            Some(log) if !is_repeated => reassign(context, admin, log, partitions, deadline).await,
            _ => BTreeMap::new(),
        };
        out.string(name);
        out.count(indexes.len());
        for index in indexes {
            let result = results.remove(&index).unwrap_or_else(|| match is_repeated {
                true => Err((INVALID_REQUEST, "the request names a partition twice".to_owned())),
                false => {
                    let message = "no log has this name and partition".to_owned();
                    Err((context.unknown_log(REQUEST_TIMED_OUT), message))
                }
            });
            let (error, message) = messages.code_and_message(result);
            out.i32(index);
            out.error_code(error);
            out.nullable_string(message.as_deref());
            out.end_struct();
        }
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

/// The results of the partitions that exist, by their indexes.
type Results = BTreeMap<i32, Result<(), KafkaError>>;

/// Changes the valid partitions together, or one by one if that is refused.
async fn reassign(
    context: &KafkaContext,
    admin: &Administration,
    log: &LogMetadata,
    partitions: WireArray<'_, Reassignment<'_>>,
    deadline: Instant,
) -> Results {
    let assignable = AssignableNodes::new(context);
    let (mut results, mut changes) = (Results::new(), Vec::new());
    let mut cancelled = BTreeSet::new();
    for Reassignment { index, replicas } in partitions {
        let Some(id) = partition_id(Some(log), index) else { continue };
        cancelled.extend(replicas.is_none().then_some(id.partition));
        match new_nodes(context, id, replicas, &assignable) {
            Ok(nodes) => changes.push((id.partition, nodes)),
            Err(error) => _ = results.insert(index, Err(error)),
        }
    }
    let index = |partition: PartitionNumber| partition.0 as i32;
    let indexes: Vec<i32> = changes.iter().map(|(partition, _)| index(*partition)).collect();
    if admin.change_replicas(log.number, changes.clone(), true).await.is_ok() {
        let result = change(admin, log.number, changes, &cancelled, deadline).await;
        results.extend(indexes.into_iter().map(|index| (index, result.clone())));
        return results;
    }
    for (partition, nodes) in changes {
        let result =
            change(admin, log.number, vec![(partition, nodes)], &cancelled, deadline).await;
        results.insert(index(partition), result);
    }
    results
}

/// The nodes that a partition gets.
fn new_nodes(
    context: &KafkaContext,
    id: PartitionId,
    replicas: Option<WireArray<'_, i32>>,
    assignable: &AssignableNodes,
) -> Result<Vec<NodeNumber>, KafkaError> {
    let directory = context.view().directory();
    let Some(replicas) = replicas else {
        let change = directory.partition_move(id).filter(|change| !change.from.is_empty());
        let message = "the nodes of this partition are not changing";
        return change
            .map(|change| change.from.clone())
            .ok_or_else(|| (NO_REASSIGNMENT_IN_PROGRESS, message.to_owned()));
    };
    let present = directory.placement(id).map(|placement| placement.replicas.as_slice());
    assignable.check_with(present.unwrap_or_default(), replicas)
}

async fn change(
    admin: &Administration,
    log: LogNumber,
    partitions: Vec<(PartitionNumber, Vec<NodeNumber>)>,
    cancelled: &BTreeSet<PartitionNumber>,
    deadline: Instant,
) -> Result<(), KafkaError> {
    let changed = async {
        admin.change_replicas(log, partitions.clone(), true).await?;
        // The mark comes first, so that the planner never sees the new nodes without it.
        let chosen = partitions.iter().map(|it| it.0).filter(|it| !cancelled.contains(it));
        let chosen = chosen.map(|partition| PartitionId { log, partition }).collect();
        admin.mark_reassigned(chosen).await?;
        admin.change_replicas(log, partitions, false).await
    };
    wait_until(deadline, changed).await
}
