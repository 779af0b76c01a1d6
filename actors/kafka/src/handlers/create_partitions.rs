//! CreatePartitions: adds partitions to logs. A request gives the total number of partitions
//! that each log has afterwards.

use crate::context::KafkaContext;
use crate::handlers::admin::{
    AssignableNodes, ErrorMessages, KafkaError, deadline, duplicates, wait_until,
};
use crate::kafka_errors::{
    INVALID_PARTITIONS, INVALID_REPLICA_ASSIGNMENT, INVALID_REQUEST, REQUEST_TIMED_OUT,
};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireArray, WireElement, WireReader, WireWriter};
use std::collections::BTreeSet;
use tokio::time::Instant;

pub(crate) struct CreatePartitionsRequest<'a> {
    topics: WireArray<'a, TopicToGrow<'a>>,
    timeout_ms: i32,
    validate_only: bool,
}

struct TopicToGrow<'a> {
    name: &'a str,
    /// The number of partitions afterwards.
    total: i32,
    assignments: Option<WireArray<'a, Assignment<'a>>>,
}

/// The nodes for a new partition.
struct Assignment<'a>(WireArray<'a, i32>);

impl<'a> CreatePartitionsRequest<'a> {
    pub(crate) fn read(
        request: &'a KafkaRequest,
    ) -> Result<CreatePartitionsRequest<'a>, MalformedMessage> {
        let mut reader = request.reader();
        let topics = WireArray::read(&mut reader, request.version)?;
        let (timeout_ms, validate_only) = (reader.i32()?, reader.bool()?);
        Ok(CreatePartitionsRequest { topics, timeout_ms, validate_only })
    }
}

impl<'a> WireElement<'a> for TopicToGrow<'a> {
    fn read(reader: &mut WireReader<'a>, version: i16) -> Result<Self, MalformedMessage> {
        let (name, total) = (reader.string()?, reader.i32()?);
        let assignments = WireArray::read_nullable(reader, version)?;
        reader.skip_tagged_fields()?;
        Ok(TopicToGrow { name, total, assignments })
    }
}

impl<'a> WireElement<'a> for Assignment<'a> {
    fn read(reader: &mut WireReader<'a>, version: i16) -> Result<Self, MalformedMessage> {
        let nodes = WireArray::read(reader, version)?;
        reader.skip_tagged_fields()?;
        Ok(Assignment(nodes))
    }
}

/// Adds partitions to one log after the other.
pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let body = CreatePartitionsRequest::read(request)?;
    let deadline = deadline(body.timeout_ms);
    let names = body.topics.clone().map(|topic| topic.name);
    let duplicates = duplicates(names.clone());
    let distinct = names.collect::<BTreeSet<&str>>().len();
    let (mut messages, mut answered_duplicates) = (ErrorMessages::default(), BTreeSet::new());
    let mut out = WireWriter::new(request.is_flexible(), 64 + 2 * request.body.len());
    out.i32(0); // throttle time
    out.count(distinct);
    for topic in body.topics {
        let name = topic.name;
        let result = match duplicates.contains(name) {
            false => add_partitions(context, request, topic, body.validate_only, deadline).await,
            true if !answered_duplicates.insert(name) => continue,
            true => Err((INVALID_REQUEST, "the request names this topic more than once".into())),
        };
        let (error, message) = messages.code_and_message(result);
        out.string(name);
        out.error_code(error);
        out.nullable_string(message.as_deref());
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

async fn add_partitions(
    context: &KafkaContext,
    request: &KafkaRequest,
    topic: TopicToGrow<'_>,
    validate_only: bool,
    deadline: Instant,
) -> Result<(), KafkaError> {
    let admin = request.admin_of(context, topic.name)?;
    let log = context.view().log(topic.name);
    let log = log.ok_or_else(|| {
        (context.unknown_log(REQUEST_TIMED_OUT), "no log has this name".to_owned())
    })?;
    let total = u32::try_from(topic.total).map_err(|_| {
        (INVALID_PARTITIONS, format!("a log cannot have {} partitions", topic.total))
    })?;
    let mut nodes = None;
    // Some clients send an empty array instead of null.
    if let Some(assignments) = topic.assignments.filter(|assignments| assignments.len() > 0) {
        let (assigned, new) = (assignments.len(), total.saturating_sub(log.partitions));
        if assigned != new as usize {
            let message = format!("{new} partitions are new, but {assigned} are assigned");
            return Err((INVALID_REPLICA_ASSIGNMENT, message));
        }
        let assignable = AssignableNodes::new(context);
        let assigned = assignments.map(|Assignment(nodes)| assignable.check(nodes));
        nodes = Some(assigned.collect::<Result<_, _>>()?);
    }
    wait_until(deadline, admin.add_partitions_on(log.number, total, nodes, validate_only)).await
}
