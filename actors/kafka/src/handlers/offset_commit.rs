//! OffsetCommit: stores the offsets of a group. A missing partition gets an error, and the offsets
//! of the others are committed.
//!
//! The partitions are committed in chunks, so that a request with thousands of them takes little
//! more memory than its own bytes. A chunk is durable before the next one starts. So an error can
//! leave some partitions committed and others not, as at Kafka; the client commits again.

pub(crate) mod transactional;

use crate::context::KafkaContext;
use crate::kafka_errors::{COORDINATOR_LOAD_IN_PROGRESS, NONE, UNKNOWN_SERVER_ERROR, group_error};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{
    MalformedMessage, TopicPartitions, WireArray, WireElement, WireReader, WireWriter,
};
use pyralog_groups::{CommitOffsets, CommittedOffset, Groups, OffsetToCommit, TopicPartition};
use pyralog_model::{LogNumber, Operation, TransactionId};

/// The partitions of a chunk.
const CHUNK_PARTITIONS: usize = 256;
/// The first version with the leader epoch of an offset.
const LEADER_EPOCH_SINCE: i16 = 6;

pub(crate) struct OffsetCommitRequest<'a> {
    group: &'a str,
    generation: i32,
    member: &'a str,
    instance: Option<&'a str>,
    topics: WireArray<'a, TopicPartitions<'a, OffsetCommitPartition<'a>>>,
    /// The producer id and the transaction, if the offsets are part of one.
    transaction: Option<(i64, TransactionId)>,
}

struct OffsetCommitPartition<'a> {
    index: i32,
    offset: i64,
    leader_epoch: i32,
    metadata: &'a str,
}

impl<'a> OffsetCommitRequest<'a> {
    pub(crate) fn read(
        request: &'a KafkaRequest,
    ) -> Result<OffsetCommitRequest<'a>, MalformedMessage> {
        let (version, mut reader) = (request.version, request.reader());
        let group = reader.string()?;
        let generation = reader.i32()?;
        let member = reader.string()?;
        let instance = if version >= 7 { reader.nullable_string()? } else { None };
        if version <= 4 {
            reader.i64()?; // retention time: here offsets are kept as long as their group
        }
        let topics = WireArray::read(&mut reader, version)?;
        Ok(OffsetCommitRequest { group, generation, member, instance, topics, transaction: None })
    }
}

impl<'a> WireElement<'a> for OffsetCommitPartition<'a> {
    fn read(reader: &mut WireReader<'a>, version: i16) -> Result<Self, MalformedMessage> {
        let (index, offset) = (reader.i32()?, reader.i64()?);
        let leader_epoch = if version >= LEADER_EPOCH_SINCE { reader.i32()? } else { -1 };
        let metadata = reader.nullable_string()?.unwrap_or_default();
        reader.skip_tagged_fields()?;
        Ok(OffsetCommitPartition { index, offset, leader_epoch, metadata })
    }
}

/// Offsets that are committed together.
#[derive(Default)]
struct CommitChunk {
    offsets: Vec<OffsetToCommit>,
    /// For each offset, the index of its partition in the request.
    positions: Vec<usize>,
}

pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let body = OffsetCommitRequest::read(request)?;
    let errors = match request.groups(context, body.group) {
        Ok(groups) => commit_offsets(context, request, groups, &body).await,
        Err(error) => for_all_partitions(&body, group_error(&error)),
    };
    Ok(respond(request, body, errors, request.version >= 3))
}

fn for_all_partitions(body: &OffsetCommitRequest<'_>, error: i16) -> Vec<i16> {
    vec![error; body.topics.clone().map(|topic| topic.partitions.len()).sum()]
}

fn respond(
    request: &KafkaRequest,
    body: OffsetCommitRequest<'_>,
    errors: Vec<i16>,
    has_throttle_time: bool,
) -> KafkaResponse {
    let mut errors = errors.into_iter();
    let mut out = WireWriter::new(request.is_flexible(), 64 + request.body.len());
    if has_throttle_time {
        out.i32(0);
    }
    out.count(body.topics.len());
    for topic in body.topics {
        out.string(topic.name);
        out.count(topic.partitions.len());
        for (partition, error) in topic.partitions.zip(errors.by_ref()) {
            out.i32(partition.index);
            out.error_code(error);
            out.end_struct();
        }
        out.end_struct();
    }
    out.end_struct();
    KafkaResponse::written(request, &mut out)
}

/// Returns the error code of every partition, in order.
async fn commit_offsets(
    context: &KafkaContext,
    request: &KafkaRequest,
    groups: &Groups,
    body: &OffsetCommitRequest<'_>,
) -> Vec<i16> {
    let (mut errors, mut chunk) = (Vec::new(), CommitChunk::default());
    for topic in body.topics.clone() {
        let log = request.find_log_for(Operation::Read, context, topic.name);
        for partition in topic.partitions {
            let id = match log.partition(partition.index, COORDINATOR_LOAD_IN_PROGRESS) {
                Ok((id, _)) => id,
                Err(code) => {
                    errors.push(code);
                    continue;
                }
            };
            chunk.positions.push(errors.len());
            chunk.offsets.push(offset_to_commit(topic.name, id.log, &partition));
            errors.push(UNKNOWN_SERVER_ERROR); // replaced by `commit_chunk`
            if chunk.positions.len() == CHUNK_PARTITIONS {
                commit_chunk(groups, body, std::mem::take(&mut chunk), &mut errors).await;
            }
        }
    }
    if !chunk.positions.is_empty() {
        commit_chunk(groups, body, chunk, &mut errors).await;
    }
    errors
}

fn offset_to_commit(
    topic: &str,
    log: LogNumber,
    partition: &OffsetCommitPartition<'_>,
) -> OffsetToCommit {
    OffsetToCommit {
        partition: TopicPartition { topic: topic.to_owned(), partition: partition.index as u32 },
        log,
        committed: CommittedOffset {
            offset: partition.offset,
            leader_epoch: partition.leader_epoch,
            metadata: partition.metadata.to_owned(),
        },
    }
}

async fn commit_chunk(
    groups: &Groups,
    body: &OffsetCommitRequest<'_>,
    chunk: CommitChunk,
    errors: &mut [i16],
) {
    let commit = CommitOffsets {
        group: body.group.to_owned(),
        generation: body.generation,
        member: body.member.to_owned(),
        instance: body.instance.map(str::to_owned),
        offsets: chunk.offsets,
    };
    let committed = match body.transaction {
        None => groups.commit(commit).await,
        Some((producer, id)) => groups.commit_in_transaction(commit, producer, id).await,
    };
    match committed {
        Ok(results) => {
            for (position, result) in chunk.positions.into_iter().zip(results) {
                errors[position] = result.as_ref().map_or_else(group_error, |()| NONE);
            }
        }
        Err(error) => {
            chunk.positions.into_iter().for_each(|position| errors[position] = group_error(&error));
        }
    }
}
