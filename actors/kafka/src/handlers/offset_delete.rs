//! OffsetDelete: deletes the committed offsets of partitions that no member of the group reads.

use crate::context::KafkaContext;
use crate::kafka_errors::{COORDINATOR_LOAD_IN_PROGRESS, NONE, UNKNOWN_SERVER_ERROR, group_error};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, TopicPartitions, WireArray, WireElement, WireWriter};
use pyralog_groups::{GroupError, Groups, TopicPartition};
use pyralog_model::Operation;

/// The partitions of a chunk. The limit keeps the memory for a request close to its own bytes.
const CHUNK_PARTITIONS: usize = 256;

pub(crate) struct OffsetDeleteRequest<'a> {
    group: &'a str,
    topics: WireArray<'a, TopicPartitions<'a, i32>>,
}

/// Partitions whose offsets are deleted together.
#[derive(Default)]
struct DeletionChunk {
    partitions: Vec<TopicPartition>,
    /// For each partition, its index in the request.
    positions: Vec<usize>,
}

impl<'a> OffsetDeleteRequest<'a> {
    pub(crate) fn read(
        request: &'a KafkaRequest,
    ) -> Result<OffsetDeleteRequest<'a>, MalformedMessage> {
        let mut reader = request.reader();
        let group = reader.string()?;
        let topics = WireArray::read(&mut reader, request.version)?;
        Ok(OffsetDeleteRequest { group, topics })
    }
}

pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let body = OffsetDeleteRequest::read(request)?;
    let mut out = WireWriter::new(request.is_flexible(), 64 + 2 * request.body.len());
    match delete_offsets(context, request, &body).await {
        Err(error) => {
            out.error_code(group_error(&error));
            out.i32(0); // throttle time
            out.count(0);
        }
        Ok(errors) => {
            out.error_code(NONE);
            out.i32(0); // throttle time
            write_topics(body.topics, errors, &mut out);
        }
    }
    Ok(KafkaResponse::written(request, &mut out))
}

/// Returns the error code of every partition, in order.
async fn delete_offsets(
    context: &KafkaContext,
    request: &KafkaRequest,
    body: &OffsetDeleteRequest<'_>,
) -> Result<Vec<i16>, GroupError> {
    let groups = request.groups(context, body.group)?;
    let (mut errors, mut chunk) = (Vec::new(), DeletionChunk::default());
    for topic in body.topics.clone() {
        let log = request.find_log_for(Operation::Read, context, topic.name);
        for index in topic.partitions {
            if let Err(code) = log.partition(index, COORDINATOR_LOAD_IN_PROGRESS) {
                errors.push(code);
                continue;
            }
            let topic = topic.name.to_owned();
            chunk.positions.push(errors.len());
            chunk.partitions.push(TopicPartition { topic, partition: index as u32 });
            errors.push(UNKNOWN_SERVER_ERROR); // replaced by `delete_chunk`
            if chunk.positions.len() == CHUNK_PARTITIONS {
                delete_chunk(groups, body.group, std::mem::take(&mut chunk), &mut errors).await?;
            }
        }
    }
    // This call is made also without partitions, to report a missing group.
    delete_chunk(groups, body.group, chunk, &mut errors).await?;
    Ok(errors)
}

async fn delete_chunk(
    groups: &Groups,
    group: &str,
    chunk: DeletionChunk,
    errors: &mut [i16],
) -> Result<(), GroupError> {
    let results = groups.delete_offsets(group, chunk.partitions).await?;
    for (position, result) in chunk.positions.into_iter().zip(results) {
        errors[position] = result.as_ref().map_or_else(group_error, |()| NONE);
    }
    Ok(())
}

fn write_topics(
    topics: WireArray<'_, TopicPartitions<'_, i32>>,
    errors: Vec<i16>,
    out: &mut WireWriter,
) {
    let mut errors = errors.into_iter();
    out.count(topics.len());
    for topic in topics {
        out.string(topic.name);
        out.count(topic.partitions.len());
        for (index, error) in topic.partitions.zip(errors.by_ref()) {
            out.i32(index);
            out.error_code(error);
        }
    }
}
