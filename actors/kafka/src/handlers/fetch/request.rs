//! Decodes a fetch request into little more memory than its bytes.

use crate::context::KafkaContext;
use crate::kafka_errors::{NOT_LEADER_OR_FOLLOWER, UNKNOWN_TOPIC_ID};
use crate::request::KafkaRequest;
use crate::wire::{MalformedMessage, WireReader, WireWriter};
use bytes::Bytes;
use pyralog_model::Isolation;
use pyralog_shen::{LogMetadata, Records};
use pyralog_wire::EMPTIED_KEYS_TAG;
use std::sync::Arc;

pub(crate) struct FetchRequest {
    pub max_wait_ms: u64,
    pub bytes_min: usize,
    pub bytes_max: usize,
    pub isolation: Isolation,
    pub session_id: i32,
    pub session_epoch: i32,
    pub topics: Vec<FetchTopic>,
    /// The partitions that leave the session.
    pub forgotten: Vec<ForgottenTopic>,
    /// The rack of the client, if it wants to read from a replica there.
    pub rack: Option<String>,
    /// A mirror also wants the batches with an idempotency key that compaction has emptied.
    pub wants_emptied_keys: bool,
}

/// How a request names a topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TopicKey {
    /// Valid UTF-8. It may share the memory of the request.
    Name(Bytes),
    /// From version 13 on.
    Id([u8; 16]),
}

pub(crate) struct FetchTopic {
    pub key: TopicKey,
    pub partitions: Vec<FetchPartition>,
}

pub(crate) struct ForgottenTopic {
    pub key: TopicKey,
    pub partitions: Vec<i32>,
}

#[derive(Clone, Copy)]
pub(crate) struct FetchPartition {
    pub index: i32,
    /// The leader epoch that the client knows, or −1.
    pub leader_epoch: i32,
    pub offset: i64,
    pub bytes_max: i32,
}

/// A log and its records, or the error code of its partitions.
pub(super) type ReadableLog<'a> = Result<(Arc<LogMetadata>, &'a Records), i16>;

impl TopicKey {
    fn read(
        request: &KafkaRequest,
        reader: &mut WireReader<'_>,
    ) -> Result<TopicKey, MalformedMessage> {
        Ok(match has_topic_ids(request) {
            true => TopicKey::Id(reader.uuid()?),
            false => TopicKey::Name(request.body.slice_ref(reader.string()?.as_bytes())),
        })
    }

    pub(super) fn write(&self, out: &mut WireWriter) {
        match self {
            TopicKey::Name(name) => out.string(text(name)),
            TopicKey::Id(id) => out.uuid(*id),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match self {
            TopicKey::Name(name) => name.len(),
            TopicKey::Id(id) => id.len(),
        }
    }

    /// The same key, without the memory of its request.
    pub(super) fn detached(&self) -> TopicKey {
        match self {
            TopicKey::Name(name) => TopicKey::Name(Bytes::copy_from_slice(name)),
            TopicKey::Id(id) => TopicKey::Id(*id),
        }
    }

    /// The log, whether or not the caller may read it.
    fn log(&self, context: &KafkaContext) -> Option<Arc<LogMetadata>> {
        match self {
            TopicKey::Name(name) => context.view().log(text(name)),
            TopicKey::Id(id) => context.view().log_by_topic_id(*id),
        }
    }

    /// The log, or the error code for its partitions.
    pub(super) fn readable_log<'a>(
        &self,
        context: &'a KafkaContext,
        request: &KafkaRequest,
    ) -> ReadableLog<'a> {
        let log = self.log(context);
        let name = match self {
            TopicKey::Name(name) => text(name),
            TopicKey::Id(_) => log.as_ref().ok_or(UNKNOWN_TOPIC_ID)?.name.as_str(),
        };
        let records = request.records_of(context, name).map_err(|(code, _)| code)?;
        Ok((log.ok_or_else(|| context.unknown_log(NOT_LEADER_OR_FOLLOWER))?, records))
    }
}

impl FetchRequest {
    pub(crate) fn read(request: &KafkaRequest) -> Result<FetchRequest, MalformedMessage> {
        let (version, mut reader) = (request.version, request.reader());
        if version <= 14 {
            reader.i32()?; // replica id
        }
        let max_wait_ms = reader.i32()?.max(0) as u64;
        let bytes_min = reader.i32()?.max(0) as usize;
        let bytes_max = reader.i32()?.max(0) as usize;
        let isolation = read_isolation(&mut reader)?;
        let (session_id, session_epoch) =
            if version >= 7 { (reader.i32()?, reader.i32()?) } else { (0, -1) };
        let count = reader.count()?;
        let mut topics = Vec::with_capacity(count.min(reader.remaining()));
        for _ in 0..count {
            let key = TopicKey::read(request, &mut reader)?;
            let count = reader.count()?;
            let mut partitions = Vec::with_capacity(count.min(reader.remaining()));
            for _ in 0..count {
                let index = reader.i32()?;
                let leader_epoch = if version >= 9 { reader.i32()? } else { -1 };
                let offset = reader.i64()?;
                if version >= 12 {
                    reader.i32()?; // last fetched epoch, used by followers only
                }
                if version >= 5 {
                    reader.i64()?; // log start offset, used by followers only
                }
                let bytes_max = reader.i32()?.max(0);
                reader.skip_tagged_fields()?;
                partitions.push(FetchPartition { index, leader_epoch, offset, bytes_max });
            }
            reader.skip_tagged_fields()?;
            topics.push(FetchTopic { key, partitions });
        }
        let forgotten =
            if version >= 7 { read_forgotten(request, &mut reader)? } else { Vec::new() };
        let rack = if version >= 11 { reader.nullable_string()? } else { None };
        let rack = rack.filter(|rack| !rack.is_empty()).map(str::to_owned);
        let mut wants_emptied_keys = false;
        reader.read_tags(|tag| wants_emptied_keys |= tag == EMPTIED_KEYS_TAG)?;
        Ok(FetchRequest {
            max_wait_ms,
            bytes_min,
            bytes_max,
            isolation,
            session_id,
            session_epoch,
            topics,
            forgotten,
            rack,
            wants_emptied_keys,
        })
    }

    /// The sum of the limits of all partitions.
    pub(super) fn partitions_bytes_max(&self) -> usize {
        let partitions = self.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.fold(0, |sum: usize, partition| sum.saturating_add(partition.bytes_max as usize))
    }
}

pub(crate) fn read_isolation(reader: &mut WireReader<'_>) -> Result<Isolation, MalformedMessage> {
    Ok(if reader.i8()? == 0 { Isolation::ReadUncommitted } else { Isolation::ReadCommitted })
}

pub(super) fn has_topic_ids(request: &KafkaRequest) -> bool {
    request.version >= 13
}

fn read_forgotten(
    request: &KafkaRequest,
    reader: &mut WireReader<'_>,
) -> Result<Vec<ForgottenTopic>, MalformedMessage> {
    let count = reader.count()?;
    let mut topics = Vec::with_capacity(count.min(reader.remaining()));
    for _ in 0..count {
        let (key, count) = (TopicKey::read(request, reader)?, reader.count()?);
        let (numbers, _) = reader.take(count.saturating_mul(4))?.as_chunks();
        topics.push(ForgottenTopic {
            key,
            partitions: numbers.iter().copied().map(i32::from_be_bytes).collect(),
        });
        reader.skip_tagged_fields()?;
    }
    Ok(topics)
}

fn text(name: &[u8]) -> &str {
    str::from_utf8(name).expect("the reader checked that names are UTF-8")
}
