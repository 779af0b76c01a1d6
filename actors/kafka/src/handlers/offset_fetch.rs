//! OffsetFetch: the committed offsets of groups. A partition without one, or a missing partition,
//! has offset −1 and no error. With `require_stable`, a partition gets a retriable error while an open
//! transaction has an offset for it (KIP-447).
//!
//! The response is written as offsets are found, so that a request with thousands of partitions
//! takes little more memory than its response. A duplicate group or partition is refused, so that
//! the response cannot be many times larger than the request.

use crate::client_library::ClientLibrary;
use crate::context::KafkaContext;
use crate::handlers::partition_id;
use crate::kafka_errors::{
    COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, INVALID_REQUEST, NONE,
    NOT_COORDINATOR, STALE_MEMBER_EPOCH, UNKNOWN_SERVER_ERROR, UNSTABLE_OFFSET_COMMIT, group_error,
    kafka_error,
};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{
    MalformedMessage, TopicPartitions, WireArray, WireElement, WireReader, WireWriter,
};
use pyralog_groups::{
    CommittedOffset, FetchOffsets, FetchingMember, GROUPS_LOG, Groups, PartitionOffset,
    TopicPartition,
};
use pyralog_model::{Operation, ResourceType};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a request waits for the latest changes of the directory.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(1);

/// Partitions whose offsets are fetched together.
const CHUNK_PARTITIONS: usize = 256;

/// The first version with `require_stable`.
const STABLE_SINCE: i16 = 7;
/// The first version with several groups in a request.
const MANY_GROUPS_SINCE: i16 = 8;

/// The first version with the id and the epoch of the member.
const MEMBER_SINCE: i16 = 9;

/// The first version with an error code for the group. Before it, every partition gets the error.
const GROUP_ERROR_SINCE: i16 = 2;

/// The approximate bytes of a partition in the response.
const PARTITION_BYTES: usize = 24;

/// librdkafka's value for an offset that it has yet to fetch. After −1, it would apply `auto.offset.reset`.
const LIBRDKAFKA_OFFSET_STORED: i64 = -1000;

type Topics<'a> = WireArray<'a, TopicPartitions<'a, i32>>;

pub(crate) struct OffsetFetchGroup<'a> {
    group: &'a str,
    member: Option<&'a str>,
    /// Negative unless a member of the consumer protocol asks.
    member_epoch: i32,
    /// `None` for all committed offsets.
    topics: Option<Topics<'a>>,
}

impl<'a> WireElement<'a> for OffsetFetchGroup<'a> {
    fn read(reader: &mut WireReader<'a>, version: i16) -> Result<Self, MalformedMessage> {
        let group = reader.string()?;
        let (member, member_epoch) = match version >= MEMBER_SINCE {
            true => (reader.nullable_string()?, reader.i32()?),
            false => (None, -1),
        };
        let topics = WireArray::read_nullable(reader, version)?;
        if topics.is_none() && version < 2 {
            return Err(MalformedMessage("an array that must not be null is null"));
        }
        if version >= MANY_GROUPS_SINCE {
            reader.skip_tagged_fields()?;
        }
        Ok(OffsetFetchGroup { group, member, member_epoch, topics })
    }
}

/// Reads the groups of a request, which is one before version 8, and `require_stable`.
pub(crate) fn read(
    request: &KafkaRequest,
) -> Result<(WireArray<'_, OffsetFetchGroup<'_>>, bool), MalformedMessage> {
    let (version, mut reader) = (request.version, request.reader());
    let groups = match version < MANY_GROUPS_SINCE {
        true => WireArray::read_elements(&mut reader, version, 1)?,
        false => WireArray::read(&mut reader, version)?,
    };
    Ok((groups, version >= STABLE_SINCE && reader.bool()?))
}

pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let version = request.version;
    let (groups, requires_stable) = read(request)?;
    let topics = groups.clone().filter_map(|group| group.topics).flatten();
    let partitions = topics.map(|topic| topic.partitions.len()).sum::<usize>();
    let knows_logs = has_logs(context, &groups) || is_directory_current(context).await;
    let capacity = 64 + request.body.len() + PARTITION_BYTES * partitions;
    let memory = context.acquire_group_response_memory(capacity).await;
    let mut out = WireWriter::new(request.is_flexible(), capacity);
    let (mut chunks, mut seen) = (Vec::new(), BTreeSet::new());
    if version >= 3 {
        out.i32(0); // throttle time
    }
    if version >= MANY_GROUPS_SINCE {
        out.count(groups.len());
    }
    for group in groups {
        if version >= MANY_GROUPS_SINCE {
            out.string(group.group);
        }
        // Everything written so far is final. What follows is dropped if an error occurs.
        chunks.push(out.take_written());
        let is_duplicate = !seen.insert(group.group);
        let written = match is_duplicate || has_duplicates(&group) {
            true => Err(INVALID_REQUEST),
            false => match request.groups(context, group.group) {
                Err(denial) => Err(group_error(&denial)),
                Ok(_) if !knows_logs => Err(COORDINATOR_LOAD_IN_PROGRESS),
                Ok(groups) => {
                    write_offsets(context, request, groups, &group, requires_stable, &mut out).await
                }
            },
        };
        let error = match written {
            Ok(()) => NONE,
            Err(error) => {
                out.take_written();
                write_topics_with_error(request, group, error, &mut out);
                error
            }
        };
        if version >= GROUP_ERROR_SINCE {
            out.error_code(error);
        }
        if version >= MANY_GROUPS_SINCE {
            out.end_struct();
        }
    }
    out.end_struct();
    Ok(KafkaResponse::from_chunks(request, chunks, &mut out).with_permit(memory))
}

/// True if this node knows `__groups` and all logs that the request names.
fn has_logs<'a>(context: &KafkaContext, groups: &WireArray<'a, OffsetFetchGroup<'a>>) -> bool {
    let mut topics = groups.clone().filter_map(|group| group.topics).flatten();
    let has_log = |name: &str| context.view().log(name).is_some();
    has_log(GROUPS_LOG) && topics.all(|topic| has_log(topic.name))
}

/// False if a log may be missing only in this node's copy of the directory. The answer "no offset"
/// would then make a consumer start again.
async fn is_directory_current(context: &KafkaContext) -> bool {
    let view = context.view();
    if view.directory().pyramids().nth(1).is_none() {
        return true;
    }
    !view.may_lack_logs() && view.wait_for_current_directory(DIRECTORY_TIMEOUT).await.is_ok()
}

/// True if a topic, or a partition of a topic, occurs more than once.
fn has_duplicates(group: &OffsetFetchGroup<'_>) -> bool {
    fn sort_and_compare<T: Ord>(mut values: Vec<T>) -> bool {
        values.sort_unstable();
        values.windows(2).any(|pair| pair[0] == pair[1])
    }
    let topics = || group.topics.clone().into_iter().flatten();
    sort_and_compare(topics().map(|topic| topic.name).collect())
        || topics().any(|topic| sort_and_compare(topic.partitions.collect()))
}

/// Writes the topics of a group with their committed offsets. An error is one of the whole group.
async fn write_offsets(
    context: &KafkaContext,
    request: &KafkaRequest,
    groups: &Groups,
    group: &OffsetFetchGroup<'_>,
    requires_stable: bool,
    out: &mut WireWriter,
) -> Result<(), i16> {
    if let Some(member) = group.member.filter(|_| group.member_epoch >= 0) {
        let (group, epoch) = (group.group.to_owned(), group.member_epoch);
        let member = FetchingMember { group, member: member.to_owned(), epoch };
        groups.check_fetching_member(member).await.map_err(|error| group_error(&error))?;
    }
    // In the other order, a transaction could commit between both calls, and its offset be missed.
    let unstable = match requires_stable {
        true => request.unstable_offsets(context, group.group).await,
        false => Ok(BTreeSet::new()),
    };
    let unstable = unstable.map_err(|error| group_error(&error))?;
    let Some(topics) = group.topics.clone() else {
        let mut offsets = fetch_offsets(groups, group.group, None).await?;
        offsets.retain(|it| it.committed.is_some() && !unstable.contains(&it.partition));
        offsets.extend(unstable.into_iter().map(PartitionOffset::uncommitted));
        offsets.retain(|it| {
            request.caller.may(Operation::Describe, ResourceType::Log, &it.partition.topic)
        });
        write_all_offsets(request, offsets, out);
        return Ok(());
    };
    out.count(topics.len());
    for topic in topics {
        write_topic(context, request, groups, group.group, topic, &unstable, out).await?;
    }
    Ok(())
}

async fn write_topic(
    context: &KafkaContext,
    request: &KafkaRequest,
    groups: &Groups,
    group: &str,
    topic: TopicPartitions<'_, i32>,
    unstable: &BTreeSet<TopicPartition>,
    out: &mut WireWriter,
) -> Result<(), i16> {
    let TopicPartitions { name, mut partitions } = topic;
    let log = request.find_log_for(Operation::Describe, context, name);
    let error = log.denial().map_or(NONE, |error| kafka_error(error.code));
    out.string(name);
    out.count(partitions.len());
    while partitions.len() > 0 {
        let chunk: Vec<i32> = partitions.by_ref().take(CHUNK_PARTITIONS).collect();
        let existing = chunk.iter().filter(|index| partition_id(log.get(), **index).is_some());
        let named = |index: &i32| TopicPartition { topic: name.into(), partition: *index as u32 };
        let offsets = fetch_offsets(groups, group, Some(existing.map(named).collect())).await?;
        // The coordinator keeps the order of the partitions.
        let mut offsets = offsets.into_iter().peekable();
        for index in chunk {
            let is_same = |offset: &PartitionOffset| offset.partition.partition == index as u32;
            let (committed, error) = match offsets.next_if(is_same) {
                Some(it) if unstable.contains(&it.partition) => (None, UNSTABLE_OFFSET_COMMIT),
                offset => (offset.and_then(|it| it.committed), error),
            };
            write_partition(request, index, committed.as_ref(), error, out);
        }
        if offsets.peek().is_some() {
            return Err(UNKNOWN_SERVER_ERROR);
        }
    }
    out.end_struct();
    Ok(())
}

async fn fetch_offsets(
    groups: &Groups,
    group: &str,
    partitions: Option<Vec<TopicPartition>>,
) -> Result<Vec<PartitionOffset>, i16> {
    let fetch = FetchOffsets { group: group.to_owned(), partitions };
    groups.fetch(fetch).await.map_err(|error| group_error(&error))
}

/// Writes all offsets of a group. A partition without one is unstable.
fn write_all_offsets(
    request: &KafkaRequest,
    mut offsets: Vec<PartitionOffset>,
    out: &mut WireWriter,
) {
    offsets.sort_unstable_by(|a, b| a.partition.cmp(&b.partition));
    let topics = || offsets.chunk_by(|a, b| a.partition.topic == b.partition.topic);
    out.count(topics().count());
    for topic in topics() {
        out.string(&topic[0].partition.topic);
        out.count(topic.len());
        for PartitionOffset { partition, committed, .. } in topic {
            let index = partition.partition as i32;
            let error = if committed.is_some() { NONE } else { UNSTABLE_OFFSET_COMMIT };
            write_partition(request, index, committed.as_ref(), error, out);
        }
        out.end_struct();
    }
}

/// The offset and the error of each partition of a group with this error. `None` leaves the partitions out.
///
/// Without them, librdkafka does not ask again, and never reads the partitions that it has just got. It repeats
/// a request with an unstable partition, and the error of the group makes it search for the coordinator.
fn failed_partition(request: &KafkaRequest, error: i16) -> Option<(i64, i16)> {
    match error {
        _ if request.version < GROUP_ERROR_SINCE => Some((-1, error)),
        _ if request.version < STABLE_SINCE || request.library != ClientLibrary::Librdkafka => None,
        NOT_COORDINATOR | COORDINATOR_NOT_AVAILABLE | COORDINATOR_LOAD_IN_PROGRESS => {
            Some((LIBRDKAFKA_OFFSET_STORED, UNSTABLE_OFFSET_COMMIT))
        }
        STALE_MEMBER_EPOCH => Some((LIBRDKAFKA_OFFSET_STORED, error)),
        _ => None,
    }
}

/// Writes the topics of a group that has an error.
fn write_topics_with_error(
    request: &KafkaRequest,
    group: OffsetFetchGroup<'_>,
    error: i16,
    out: &mut WireWriter,
) {
    let Some((topics, (offset, error))) = group.topics.zip(failed_partition(request, error)) else {
        out.count(0);
        return;
    };
    out.count(topics.len());
    for topic in topics {
        out.string(topic.name);
        out.count(topic.partitions.len());
        for index in topic.partitions {
            write_fields(request.version, index, (offset, -1, ""), error, out);
        }
        out.end_struct();
    }
}

fn write_partition(
    request: &KafkaRequest,
    index: i32,
    committed: Option<&CommittedOffset>,
    error: i16,
    out: &mut WireWriter,
) {
    let fields = committed.map(|it| (it.offset, it.leader_epoch, &*it.metadata));
    let asks_again =
        error == UNSTABLE_OFFSET_COMMIT && request.library == ClientLibrary::Librdkafka;
    let no_offset = if asks_again { LIBRDKAFKA_OFFSET_STORED } else { -1 };
    write_fields(request.version, index, fields.unwrap_or((no_offset, -1, "")), error, out);
}

fn write_fields(
    version: i16,
    index: i32,
    (offset, leader_epoch, metadata): (i64, i32, &str),
    error: i16,
    out: &mut WireWriter,
) {
    out.i32(index);
    out.i64(offset);
    if version >= 5 {
        out.i32(leader_epoch);
    }
    out.string(metadata);
    out.error_code(error);
    out.end_struct();
}
