//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets.

use super::{coordinator_error, session_for, topic_id, write_error};
use crate::context::KafkaContext;
use crate::handlers::partition_id;
use crate::kafka_errors::{
    INVALID_REQUEST, KafkaError, TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_OR_PARTITION,
    error_with_message,
};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{
    MalformedMessage, TopicPartitions, WireArray, WireElement, WireReader, WireWriter,
};
use pyralog_api::SharePartition;
use pyralog_model::{ErrorCode, Operation, ResourceType};
use pyralog_shares::{ShareSession, ShareStart};
use std::collections::{BTreeMap, BTreeSet};

/// The first version of DescribeShareGroupOffsets with the lag.
const LAG_SINCE: i16 = 1;

struct GroupToDescribe<'a> {
    name: &'a str,
    /// `None` asks for all.
    topics: Option<WireArray<'a, TopicPartitions<'a, i32>>>,
}

struct NewStart {
    partition: i32,
    offset: i64,
}

struct TopicName<'a>(&'a str);

pub(crate) async fn describe(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    // A group that is named twice is described once, so that the response cannot be many times larger than the groups.
    let groups = WireArray::<GroupToDescribe<'_>>::read(&mut request.reader(), request.version)?;
    let groups = BTreeMap::from_iter(groups.map(|it| (it.name, it.topics)));
    let memory = context.acquire_group_response_memory(4 * request.body.len()).await;
    let mut out = WireWriter::new(true, 256);
    out.i32(0); // throttle time
    out.count(groups.len());
    for (name, named) in groups {
        let described = async {
            match session_for(context, request, name)?.describe(name, false).await {
                Err(error) if error.code == ErrorCode::GroupNotFound => Ok(Vec::new()),
                group => group.map(|it| it.partitions).map_err(coordinator_error),
            }
        };
        let described = described.await;
        let known = BTreeMap::from_iter(
            described.iter().flatten().map(|it| ((it.log.as_str(), it.partition as i32), it)),
        );
        let mut topics = BTreeMap::<&str, BTreeSet<i32>>::new();
        match named.filter(|_| described.is_ok()) {
            Some(named) => named
                .for_each(|topic| topics.entry(topic.name).or_default().extend(topic.partitions)),
            None => known
                .keys()
                .for_each(|(log, partition)| _ = topics.entry(log).or_default().insert(*partition)),
        }
        out.string(name);
        out.count(topics.len());
        for (log, partitions) in topics {
            let may_see = request.caller.check(Operation::Describe, ResourceType::Log, log).is_ok();
            out.string(log);
            out.uuid(if may_see { topic_id(context, log) } else { [0; 16] });
            out.count(partitions.len());
            for partition in partitions {
                write_start(
                    request.version,
                    partition,
                    known.get(&(log, partition)).copied(),
                    may_see,
                    &mut out,
                );
            }
            out.end_struct();
        }
        write_error(&described, &mut out);
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out).with_permit(memory))
}

fn write_start(
    version: i16,
    index: i32,
    queue: Option<&SharePartition>,
    may_see: bool,
    out: &mut WireWriter,
) {
    out.i32(index);
    out.i64(queue.filter(|it| !it.needs_reset).map_or(-1, |it| it.start as i64));
    out.i32(-1); // leader epoch
    if version >= LAG_SINCE {
        out.i64(
            queue
                .and_then(|it| Some(it.waiting? + it.locked + it.delayed))
                .map_or(-1, |lag| lag as i64),
        );
    }
    out.error_code(if may_see { 0 } else { TOPIC_AUTHORIZATION_FAILED });
    out.null_string();
    out.end_struct();
}

pub(crate) async fn alter(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let mut reader = request.reader();
    let (group, topics) = (
        reader.string()?,
        WireArray::<TopicPartitions<'_, NewStart>>::read(&mut reader, request.version)?,
    );
    let altered = async {
        let (session, mut results) = (session_for(context, request, group)?, Vec::new());
        for topic in topics.clone() {
            results.push(
                of_topic(alter_topic(context, request, &session, group, topic).await)?
                    .map_err(|(code, _)| code),
            );
        }
        Ok(results)
    };
    let (altered, mut out) = (altered.await, WireWriter::new(true, 64 + 2 * request.body.len()));
    out.i32(0); // throttle time
    write_error(&altered, &mut out);
    let results = altered.unwrap_or_default();
    out.count(results.len());
    for (topic, result) in topics.zip(results) {
        let log =
            context.view().log(topic.name).filter(|_| result != Err(TOPIC_AUTHORIZATION_FAILED));
        out.string(topic.name);
        out.uuid(log.as_ref().map(|it| it.topic_id).unwrap_or_default());
        out.count(topic.partitions.len());
        for start in topic.partitions {
            out.i32(start.partition);
            out.error_code(result.err().or(start.refusal(log.as_deref())).unwrap_or(0));
            out.null_string();
            out.end_struct();
        }
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

async fn alter_topic(
    context: &KafkaContext,
    request: &KafkaRequest,
    session: &ShareSession,
    group: &str,
    topic: TopicPartitions<'_, NewStart>,
) -> Result<(), KafkaError> {
    request
        .caller
        .check(Operation::Read, ResourceType::Log, topic.name)
        .map_err(error_with_message)?;
    let log = context.view().log(topic.name);
    let starts = BTreeMap::from_iter(
        topic
            .partitions
            .filter(|it| it.refusal(log.as_deref()).is_none())
            .map(|it| (it.partition, it.offset)),
    );
    let starts = Vec::from_iter(starts.into_iter().map(|(partition, offset)| ShareStart {
        partition: partition as u32,
        offset: offset as u64,
    }));
    if starts.is_empty() {
        Ok(())
    } else {
        session.reset(group, topic.name, &starts).await.map_err(coordinator_error)
    }
}

pub(crate) async fn delete(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let mut reader = request.reader();
    let (group, topics) =
        (reader.string()?, WireArray::<TopicName<'_>>::read(&mut reader, request.version)?);
    let deleted = async {
        let (session, mut results) = (session_for(context, request, group)?, Vec::new());
        for TopicName(log) in topics.clone() {
            results.push(
                of_topic(session.delete_offsets(group, log).await.map_err(coordinator_error))?
                    .map_err(|(code, _)| code),
            );
        }
        Ok(results)
    };
    let (deleted, mut out) = (deleted.await, WireWriter::new(true, 64 + 2 * request.body.len()));
    out.i32(0); // throttle time
    write_error(&deleted, &mut out);
    let results = deleted.unwrap_or_default();
    out.count(results.len());
    for (TopicName(log), result) in topics.zip(results) {
        out.string(log);
        out.uuid(if result.is_ok() { topic_id(context, log) } else { [0; 16] });
        out.error_code(result.err().unwrap_or(0));
        out.null_string();
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

/// The outer error concerns the whole group, and the inner one only the topic.
fn of_topic(result: Result<(), KafkaError>) -> Result<Result<(), KafkaError>, KafkaError> {
    match result {
        Ok(()) | Err((TOPIC_AUTHORIZATION_FAILED | UNKNOWN_TOPIC_OR_PARTITION, _)) => Ok(result),
        Err(error) => Err(error),
    }
}

impl NewStart {
    fn refusal(&self, log: Option<&pyralog_shen::LogMetadata>) -> Option<i16> {
        match partition_id(log, self.partition) {
            None => Some(UNKNOWN_TOPIC_OR_PARTITION),
            Some(_) => (self.offset < 0).then_some(INVALID_REQUEST),
        }
    }
}

impl<'a> WireElement<'a> for GroupToDescribe<'a> {
    fn read(reader: &mut WireReader<'a>, version: i16) -> Result<Self, MalformedMessage> {
        let group = GroupToDescribe {
            name: reader.string()?,
            topics: WireArray::read_nullable(reader, version)?,
        };
        reader.skip_tagged_fields().map(|_| group)
    }
}

impl WireElement<'_> for NewStart {
    fn read(reader: &mut WireReader<'_>, _: i16) -> Result<Self, MalformedMessage> {
        let start = NewStart { partition: reader.i32()?, offset: reader.i64()? };
        reader.skip_tagged_fields().map(|_| start)
    }
}

impl<'a> WireElement<'a> for TopicName<'a> {
    fn read(reader: &mut WireReader<'a>, _: i16) -> Result<Self, MalformedMessage> {
        let name = reader.string()?;
        reader.skip_tagged_fields().map(|_| TopicName(name))
    }
}
