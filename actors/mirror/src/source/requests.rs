//! The requests to a source, and the readers of their responses.
//!
//! `kafka_protocol` encodes the requests. Its decoders reserve memory by the counts in a message, so responses are
//! read here, and each element is added only after it was read.

mod admin;
mod fetch;
mod groups;
mod handshake;
mod metadata;
mod offsets;

pub(crate) use admin::{AskAcls, AskSettings, SourceAcl};
#[cfg(test)]
pub(crate) use fetch::AbortedTransaction;
pub(crate) use fetch::{AskRecords, FetchedPartition, PARTITION_BYTES_MAX};
pub(crate) use groups::{AskGroupOffsets, AskGroups, SourceGroup, SourceOffset};
pub(super) use handshake::{AskHandshake, AskLoginStep, AskVersions};
pub(crate) use metadata::{AskMetadata, SourceMetadata, SourcePartition, SourceTopic};
pub(crate) use offsets::{AskEpochEnds, AskOffsets, OffsetKind, SourceEpochEnd};

use super::{SourcePartitionId, source_invalid, source_unavailable};
use crate::committed::CommittedBatches;
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::{HeaderVersion, Request};
use pyralog_model::{ApiError, ErrorCode, Offset};
use pyralog_wire::{MalformedMessage, WireReader};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The most elements in all arrays of a response. They take more memory than their bytes.
const ELEMENTS_MAX: usize = 1_000_000;
const OFFSET_OUT_OF_RANGE: i16 = 1;

/// The result for each partition of a request.
pub(crate) type PartitionAnswers<T> = BTreeMap<SourcePartitionId, Result<T, ApiError>>;
type Parsed<T> = Result<T, MalformedMessage>;

pub(crate) trait SourceRequest: Sync {
    type Message: Request;
    type Answer: Send;
    /// True if `read` can use the beginning of a response that is too large.
    const MAY_BE_CUT: bool = false;

    fn versions(&self) -> RangeInclusive<i16>;
    fn message(&self, version: i16) -> Self::Message;
    fn read(&self, body: &mut ResponseBody<'_>) -> Parsed<Self::Answer>;
}

pub(crate) struct ResponseBody<'a> {
    reader: WireReader<'a>,
    version: i16,
    frame: &'a Bytes,
    is_cut: bool,
    elements: usize,
}

impl ResponseBody<'_> {
    /// Calls `element` for each structure of an array. Null counts as empty.
    fn each(&mut self, mut element: impl FnMut(&mut Self) -> Parsed<()>) -> Parsed<()> {
        for _ in 0..self.reader.nullable_count()?.unwrap_or(0) {
            self.elements += 1;
            if self.elements > ELEMENTS_MAX {
                return Err(MalformedMessage("more than a million elements"));
            }
            element(self)?;
            self.reader.skip_tagged_fields()?;
        }
        Ok(())
    }

    /// Reads an array of topics with their partitions.
    fn each_partition<T>(
        &mut self,
        mut partition: impl FnMut(&mut Self) -> Parsed<(i32, i16, T)>,
    ) -> Parsed<PartitionAnswers<T>> {
        let mut answers = PartitionAnswers::new();
        self.each(|body| {
            let topic = body.topic_name()?;
            body.each(|body| {
                let (number, code, answer) = partition(body)?;
                answers
                    .insert((topic.clone(), number.cast_unsigned()), check(code).map(|()| answer));
                Ok(())
            })
        })?;
        Ok(answers)
    }

    /// The name is copied for each partition, so it must be as short as Kafka demands.
    fn topic_name(&mut self) -> Parsed<String> {
        let name = self.reader.nullable_string()?.unwrap_or_default();
        let is_short = name.len() <= pyralog_model::LogName::BYTES_MAX;
        is_short
            .then(|| name.to_owned())
            .ok_or(MalformedMessage("a topic name of more than 249 bytes"))
    }

    fn text(&mut self) -> Parsed<String> {
        Ok(self.reader.nullable_string()?.unwrap_or_default().to_owned())
    }

    /// Skips a field of this many bytes, which exists from a version on.
    fn skip_from(&mut self, version: i16, bytes: usize) -> Parsed<()> {
        self.reader.take(if self.version >= version { bytes } else { 0 }).map(drop)
    }

    fn skip_numbers(&mut self) -> Parsed<()> {
        let count = self.reader.nullable_count()?.unwrap_or(0);
        self.reader.take(count.saturating_mul(4)).map(drop)
    }

    /// `None` for a negative offset.
    fn offset(&mut self) -> Parsed<Option<Offset>> {
        Ok(u64::try_from(self.reader.i64()?).ok().map(Offset))
    }
}

pub(super) fn read_response<R: SourceRequest>(
    request: &R,
    version: i16,
    correlation: i32,
    frame: &Bytes,
    is_cut: bool,
) -> Parsed<R::Answer> {
    let is_flexible = <R::Message as Request>::Response::header_version(version) > 0;
    let mut reader = WireReader::new(frame, is_flexible);
    if reader.i32()? != correlation {
        return Err(MalformedMessage("it belongs to another request"));
    }
    reader.skip_tagged_fields()?;
    request.read(&mut ResponseBody { reader, version, frame, is_cut, elements: 0 })
}

/// Reads a response, and the batches in it, for fuzzing. The first byte chooses the request and the second its
/// version. The correlation id is 0. Returns true if the response is well-formed.
pub fn read_any_response(bytes: &[u8]) -> bool {
    fn read<R: SourceRequest>(request: &R, version: u8, frame: &Bytes) -> Option<R::Answer> {
        let versions = Vec::from_iter(request.versions());
        read_response(
            request,
            versions[usize::from(version) % versions.len()],
            0,
            frame,
            version >= 128,
        )
        .ok()
    }
    let [api, version, rest @ ..] = bytes else { return false };
    let (version, frame) = (*version, &Bytes::copy_from_slice(rest));
    let partitions = [(
        SourcePartition { topic: "t".to_owned(), topic_id: [1; 16], number: 0, leader_epoch: 0 },
        Offset(1),
    )];
    match api % 11 {
        0 => read(&AskVersions, version, frame).is_some(),
        1 => read(&AskHandshake(""), version, frame).is_some(),
        2 => read(&AskLoginStep(""), version, frame).is_some(),
        3 => read(&AskMetadata { has_topics: true }, version, frame).is_some(),
        4 => {
            read(&AskOffsets { partitions: &[], kind: OffsetKind::Start }, version, frame).is_some()
        }
        5 => read(&AskEpochEnds(&[]), version, frame).is_some(),
        6 => read(&AskGroups, version, frame).is_some(),
        7 => read(&AskGroupOffsets { group: "", is_stable: false }, version, frame).is_some(),
        8 => read(&AskSettings { topics: &[], keys: &["retention.ms"] }, version, frame).is_some(),
        9 => read(&AskAcls, version, frame).is_some(),
        _ => {
            let request =
                AskRecords { partitions: &partitions, bytes_max: 1, wait: Default::default() };
            let Some(fetched) = read(&request, version, frame) else { return false };
            fetched
                .partitions
                .values()
                .flatten()
                .for_each(|it| _ = CommittedBatches::read(it, Offset(1)));
            true
        }
    }
}

fn check(code: i16) -> Result<(), ApiError> {
    check_with(code, "")
}

/// `detail` is the broker's own message.
fn check_with(code: i16, detail: &str) -> Result<(), ApiError> {
    let Some(error) = ResponseError::try_from_code(code) else { return Ok(()) };
    let detail = if detail.is_empty() { String::new() } else { format!(": {detail:.300}") };
    let lacks_right = matches!(
        error,
        ResponseError::TopicAuthorizationFailed | ResponseError::GroupAuthorizationFailed
    );
    let remedy = if lacks_right {
        "; the login needs Read and DescribeConfigs on the topics, and Describe on the groups"
    } else {
        ""
    };
    let message = format!("the source answers {error:?}{detail}{remedy}");
    Err(match code {
        OFFSET_OUT_OF_RANGE => ApiError::new(ErrorCode::OffsetOutOfRange, message),
        _ if error.is_retriable() => source_unavailable(message),
        _ => source_invalid(message),
    })
}

fn topic_name(partition: &SourcePartition) -> TopicName {
    TopicName(partition.topic.clone().into())
}

#[cfg(test)]
mod tests;
