//! Fetch, with `read_committed` and without a session.

use super::{
    Parsed, PartitionAnswers, ResponseBody, SourcePartition, SourceRequest, check, topic_name,
};
use bytes::Bytes;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use pyralog_model::Offset;
use pyralog_wire::{EMPTIED_KEYS_TAG, MalformedMessage};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The bytes of one partition in a response, unless its first batch is larger.
pub(crate) const PARTITION_BYTES_MAX: usize = 4 << 20;
/// From this version on, a request names topics by their ids. It then cannot read one that was created again.
const TOPIC_IDS: i16 = 13;

pub(crate) struct AskRecords<'a> {
    /// Each partition with the first offset to read.
    pub(crate) partitions: &'a [(SourcePartition, Offset)],
    pub(crate) bytes_max: usize,
    pub(crate) wait: Duration,
}

#[derive(Default)]
pub(crate) struct FetchedRecords {
    /// A quota of the source demands this pause.
    pub(crate) throttle: Duration,
    /// It can lack partitions.
    pub(crate) partitions: PartitionAnswers<FetchedPartition>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct FetchedPartition {
    pub(crate) start: Option<Offset>,
    /// The start of the oldest open transaction, or else `end`.
    pub(crate) stable_end: Offset,
    pub(crate) end: Offset,
    pub(crate) aborted: Vec<AbortedTransaction>,
    /// The last batch can be incomplete.
    pub(crate) batches: Bytes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AbortedTransaction {
    pub(crate) first_offset: i64,
    pub(crate) producer: i64,
}

impl SourceRequest for AskRecords<'_> {
    type Message = FetchRequest;
    type Answer = FetchedRecords;
    const MAY_BE_CUT: bool = true;

    fn versions(&self) -> RangeInclusive<i16> {
        let has_ids = self.partitions.iter().all(|(partition, _)| partition.topic_id != [0; 16]);
        5..=if has_ids { TOPIC_IDS } else { TOPIC_IDS - 1 }
    }

    fn message(&self, _: i16) -> FetchRequest {
        let partition = |(it, from): &(SourcePartition, Offset)| {
            FetchPartition::default()
                .with_partition(it.number.cast_signed())
                .with_current_leader_epoch(it.leader_epoch)
                .with_fetch_offset(from.0.cast_signed())
                .with_partition_max_bytes(self.bytes_max.min(PARTITION_BYTES_MAX) as i32)
        };
        let topics = self.partitions.chunk_by(|a, b| a.0.topic == b.0.topic).map(|all| {
            FetchTopic::default()
                .with_topic(topic_name(&all[0].0))
                .with_topic_id(uuid::Uuid::from_bytes(all[0].0.topic_id))
                .with_partitions(all.iter().map(partition).collect())
        });
        FetchRequest::default()
            .with_unknown_tagged_field(EMPTIED_KEYS_TAG.cast_signed(), Bytes::new())
            .with_max_wait_ms(self.wait.as_millis() as i32)
            .with_min_bytes(1)
            .with_max_bytes(self.bytes_max as i32)
            .with_isolation_level(1)
            .with_topics(topics.collect())
    }

    fn read(&self, body: &mut ResponseBody<'_>) -> Parsed<FetchedRecords> {
        let throttle = Duration::from_millis(body.reader.i32()?.try_into().unwrap_or(0));
        let mut fetched = FetchedRecords { throttle, ..FetchedRecords::default() };
        if let Err(error) = check(if body.version >= 7 { body.reader.i16()? } else { 0 }) {
            fetched
                .partitions
                .extend(self.partitions.iter().map(|(it, _)| (it.id(), Err(error.clone()))));
            return Ok(fetched);
        }
        body.skip_from(7, 4)?; // session id
        let names: BTreeMap<_, _> =
            self.partitions.iter().map(|(it, _)| (it.topic_id, &it.topic)).collect();
        let read = body.each(|body| {
            let topic = match body.version >= TOPIC_IDS {
                true => (*names
                    .get(&body.reader.uuid()?)
                    .ok_or(MalformedMessage("an unknown topic id"))?)
                .clone(),
                false => body.topic_name()?,
            };
            body.each(|body| {
                let (number, code) = (body.reader.i32()?.cast_unsigned(), body.reader.i16()?);
                let partition = read_partition(body)?;
                fetched.partitions.insert((topic.clone(), number), check(code).map(|()| partition));
                Ok(())
            })
        });
        match read {
            Err(error) if !body.is_cut || fetched.partitions.is_empty() => Err(error),
            _ => Ok(fetched),
        }
    }
}

fn read_partition(body: &mut ResponseBody<'_>) -> Parsed<FetchedPartition> {
    let (end, stable_end, start) =
        (body.offset()?.unwrap_or_default(), body.offset()?, body.offset()?);
    let mut aborted = Vec::new();
    body.each(|body| {
        aborted.push(AbortedTransaction {
            producer: body.reader.i64()?,
            first_offset: body.reader.i64()?,
        });
        Ok(())
    })?;
    body.skip_from(11, 4)?; // preferred replica
    let length = body.reader.nullable_count()?.unwrap_or(0);
    let length = if body.is_cut { length.min(body.reader.remaining()) } else { length };
    let batches = body.frame.slice_ref(body.reader.take(length)?);
    Ok(FetchedPartition { start, stable_end: stable_end.unwrap_or(end), end, aborted, batches })
}
