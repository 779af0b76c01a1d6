//! ListOffsets and OffsetForLeaderEpoch.

use super::{Parsed, PartitionAnswers, ResponseBody, SourcePartition, SourceRequest, topic_name};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{ListOffsetsRequest, OffsetForLeaderEpochRequest};
use pyralog_model::{LeaderEpoch, Offset};
use std::ops::RangeInclusive;

const OFFSET_NOT_AVAILABLE: i16 = 78;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OffsetKind {
    Start,
    /// The start of the oldest open transaction, or else the end.
    StableEnd,
    End,
}

pub(crate) struct AskOffsets<'a> {
    pub(crate) partitions: &'a [SourcePartition],
    pub(crate) kind: OffsetKind,
}

impl SourceRequest for AskOffsets<'_> {
    type Message = ListOffsetsRequest;
    type Answer = PartitionAnswers<Offset>;

    fn versions(&self) -> RangeInclusive<i16> {
        2..=5
    }

    fn message(&self, _: i16) -> ListOffsetsRequest {
        let partition = |it: &SourcePartition| {
            ListOffsetsPartition::default()
                .with_partition_index(it.number.cast_signed())
                .with_current_leader_epoch(it.leader_epoch)
                .with_timestamp(if self.kind == OffsetKind::Start { -2 } else { -1 })
        };
        let topics = self.partitions.chunk_by(|a, b| a.topic == b.topic).map(|all| {
            ListOffsetsTopic::default()
                .with_name(topic_name(&all[0]))
                .with_partitions(all.iter().map(partition).collect())
        });
        ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_isolation_level((self.kind == OffsetKind::StableEnd).into())
            .with_topics(topics.collect())
    }

    fn read(&self, body: &mut ResponseBody<'_>) -> Parsed<Self::Answer> {
        body.skip_from(2, 4)?; // throttle time
        body.each_partition(|body| {
            let (number, code, _timestamp, offset) =
                (body.reader.i32()?, body.reader.i16()?, body.reader.i64()?, body.offset()?);
            body.skip_from(4, 4)?; // leader epoch
            let code = if code == 0 && offset.is_none() { OFFSET_NOT_AVAILABLE } else { code };
            Ok((number, code, offset.unwrap_or_default()))
        })
    }
}

/// Asks where these epochs end.
pub(crate) struct AskEpochEnds<'a>(pub(crate) &'a [(SourcePartition, LeaderEpoch)]);

/// The last epoch of the source up to the requested one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SourceEpochEnd {
    pub(crate) epoch: LeaderEpoch,
    pub(crate) end: Offset,
}

impl SourceRequest for AskEpochEnds<'_> {
    type Message = OffsetForLeaderEpochRequest;
    /// `None` if the broker does not know.
    type Answer = PartitionAnswers<Option<SourceEpochEnd>>;

    fn versions(&self) -> RangeInclusive<i16> {
        2..=3
    }

    fn message(&self, _: i16) -> OffsetForLeaderEpochRequest {
        let partition = |(it, epoch): &(SourcePartition, LeaderEpoch)| {
            OffsetForLeaderPartition::default()
                .with_partition(it.number.cast_signed())
                .with_current_leader_epoch(it.leader_epoch)
                .with_leader_epoch(epoch.0.cast_signed())
        };
        let topics = self.0.chunk_by(|a, b| a.0.topic == b.0.topic).map(|all| {
            OffsetForLeaderTopic::default()
                .with_topic(topic_name(&all[0].0))
                .with_partitions(all.iter().map(partition).collect())
        });
        OffsetForLeaderEpochRequest::default()
            .with_replica_id((-1).into())
            .with_topics(topics.collect())
    }

    fn read(&self, body: &mut ResponseBody<'_>) -> Parsed<Self::Answer> {
        body.skip_from(2, 4)?; // throttle time
        body.each_partition(|body| {
            let (code, number, epoch, end) =
                (body.reader.i16()?, body.reader.i32()?, body.reader.i32()?, body.offset()?);
            let found = u32::try_from(epoch).ok().zip(end);
            Ok((
                number,
                code,
                found.map(|(epoch, end)| SourceEpochEnd { epoch: LeaderEpoch(epoch), end }),
            ))
        })
    }
}
