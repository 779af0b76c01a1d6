//! Metadata: the brokers and topics of a source.

use super::{Parsed, PartitionAnswers, ResponseBody, SourceRequest};
use crate::source::{SourcePartitionId, source_unavailable};
use kafka_protocol::messages::MetadataRequest;
use pyralog_model::ApiError;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

pub(crate) struct AskMetadata {
    pub(crate) has_topics: bool,
}

#[derive(Debug, Default)]
pub(crate) struct SourceMetadata {
    pub(crate) cluster: String,
    /// `HOST:PORT` by the number of the broker.
    pub(crate) brokers: BTreeMap<i32, String>,
    pub(crate) topics: BTreeMap<String, SourceTopic>,
}

#[derive(Debug)]
pub(crate) struct SourceTopic {
    /// All zeros if the source has no ids.
    pub(crate) id: [u8; 16],
    pub(crate) is_internal: bool,
    /// By the number of the partition.
    leaders: BTreeMap<i32, PartitionLeader>,
}

#[derive(Debug)]
struct PartitionLeader {
    broker: i32,
    epoch: i32,
}

/// A partition as requests name it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SourcePartition {
    pub(crate) topic: String,
    pub(crate) topic_id: [u8; 16],
    pub(crate) number: u32,
    /// A broker with another epoch refuses the request. It is -1 if the source has no epochs.
    pub(crate) leader_epoch: i32,
}

impl SourceMetadata {
    /// The address of the leader of a partition.
    pub(crate) fn leader_of(
        &self,
        name: &str,
        number: u32,
    ) -> Result<(&str, SourcePartition), ApiError> {
        let topic = self.topic(name)?;
        let leader = topic.leaders.get(&number.cast_signed());
        let leader = leader.ok_or_else(|| {
            source_unavailable(format!("the source has no partition {name}/{number}"))
        })?;
        let address = self.brokers.get(&leader.broker);
        let address = address.ok_or_else(|| {
            source_unavailable(format!("the source has no leader of {name}/{number}"))
        })?;
        Ok((
            address,
            SourcePartition {
                topic: name.to_owned(),
                topic_id: topic.id,
                number,
                leader_epoch: leader.epoch,
            },
        ))
    }

    pub(crate) fn topic(&self, name: &str) -> Result<&SourceTopic, ApiError> {
        self.topics.get(name).ok_or_else(|| {
            source_unavailable(format!(
                "the source has no topic '{name}', or its login may not describe it"
            ))
        })
    }
}

impl SourceTopic {
    pub(crate) fn partitions(&self) -> u32 {
        self.leaders.len() as u32
    }

    /// False if the topic was created again since it had this id.
    pub(crate) fn may_have_id(&self, id: [u8; 16]) -> bool {
        self.id == id || self.id == [0; 16] || id == [0; 16]
    }
}

impl SourcePartition {
    pub(crate) fn id(&self) -> SourcePartitionId {
        (self.topic.clone(), self.number)
    }

    pub(crate) fn take_answer<T>(&self, answers: &mut PartitionAnswers<T>) -> Result<T, ApiError> {
        let answer = answers
            .remove(&self.id())
            .unwrap_or_else(|| Err(source_unavailable("the source has left it out")));
        answer.map_err(|error| {
            ApiError::new(error.code, format!("{}/{}: {error}", self.topic, self.number))
        })
    }
}

impl SourceRequest for AskMetadata {
    type Message = MetadataRequest;
    type Answer = SourceMetadata;

    fn versions(&self) -> RangeInclusive<i16> {
        4..=12
    }

    fn message(&self, _: i16) -> MetadataRequest {
        MetadataRequest::default()
            .with_topics((!self.has_topics).then(Vec::new))
            .with_allow_auto_topic_creation(false)
    }

    fn read(&self, body: &mut ResponseBody<'_>) -> Parsed<SourceMetadata> {
        let mut metadata = SourceMetadata::default();
        body.skip_from(3, 4)?; // throttle time
        body.each(|body| {
            let (number, host, port) = (body.reader.i32()?, body.text()?, body.reader.i32()?);
            let is_ipv6 = host.contains(':') && !host.starts_with('[');
            metadata.brokers.insert(
                number,
                if is_ipv6 { format!("[{host}]:{port}") } else { format!("{host}:{port}") },
            );
            body.reader.nullable_string().map(drop) // rack
        })?;
        metadata.cluster = body.text()?;
        body.skip_from(1, 4)?; // controller
        body.each(|body| {
            let (_code, name) = (body.reader.i16()?, body.topic_name()?);
            let id = if body.version >= 10 { body.reader.uuid()? } else { [0; 16] };
            let mut topic =
                SourceTopic { id, is_internal: body.reader.bool()?, leaders: BTreeMap::new() };
            body.each(|body| {
                let (_code, number, broker) =
                    (body.reader.i16()?, body.reader.i32()?, body.reader.i32()?);
                let epoch = if body.version >= 7 { body.reader.i32()? } else { -1 };
                topic.leaders.insert(number, PartitionLeader { broker, epoch });
                // The replicas, those in sync, and those that are offline.
                (0..if body.version >= 5 { 3 } else { 2 }).try_for_each(|_| body.skip_numbers())
            })?;
            // A topic with an error has no partitions.
            if topic.partitions() > 0 {
                metadata.topics.insert(name, topic);
            }
            body.skip_from(8, 4) // authorized operations
        })?;
        Ok(metadata)
    }
}
