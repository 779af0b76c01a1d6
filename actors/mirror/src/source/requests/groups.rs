//! ListGroups and OffsetFetch.

use super::{Parsed, PartitionAnswers, ResponseBody, SourceRequest, check};
use kafka_protocol::messages::{GroupId, ListGroupsRequest, OffsetFetchRequest};
use pyralog_model::{ApiError, Offset};
use std::ops::RangeInclusive;

/// Asks a broker for the groups of consumers that it coordinates.
pub(crate) struct AskGroups;

#[derive(Debug, Clone)]
pub(crate) struct SourceGroup {
    pub(crate) name: String,
    /// `None` if the broker is older than Kafka 2.6.
    pub(crate) has_members: Option<bool>,
}

impl SourceRequest for AskGroups {
    type Message = ListGroupsRequest;
    type Answer = Result<Vec<SourceGroup>, ApiError>;

    fn versions(&self) -> RangeInclusive<i16> {
        0..=4
    }

    fn message(&self, _: i16) -> ListGroupsRequest {
        ListGroupsRequest::default()
    }

    fn read(&self, body: &mut ResponseBody<'_>) -> Parsed<Self::Answer> {
        body.skip_from(1, 4)?; // throttle time
        let (code, mut groups) = (body.reader.i16()?, Vec::new());
        body.each(|body| {
            let (name, protocol_type) = (body.text()?, body.reader.string()?);
            let state = (body.version >= 4).then(|| body.reader.string()).transpose()?;
            if protocol_type != "share" {
                groups.push(SourceGroup {
                    name,
                    has_members: state.map(|it| !matches!(it, "Empty" | "Dead")),
                });
            }
            Ok(())
        })?;
        Ok(check(code).map(|()| groups))
    }
}

/// Asks for all committed offsets of a group.
pub(crate) struct AskGroupOffsets<'a> {
    pub(crate) group: &'a str,
    /// A partition with an offset in an open transaction gets an error.
    pub(crate) is_stable: bool,
}

#[derive(Debug)]
pub(crate) struct SourceOffset {
    pub(crate) offset: Offset,
    pub(crate) metadata: String,
}

impl SourceRequest for AskGroupOffsets<'_> {
    type Message = OffsetFetchRequest;
    type Answer = Result<PartitionAnswers<Option<SourceOffset>>, ApiError>;

    fn versions(&self) -> RangeInclusive<i16> {
        2..=7
    }

    fn message(&self, version: i16) -> OffsetFetchRequest {
        OffsetFetchRequest::default()
            .with_group_id(GroupId(self.group.to_owned().into()))
            .with_topics(None)
            .with_require_stable(self.is_stable && version >= 7)
    }

    fn read(&self, body: &mut ResponseBody<'_>) -> Parsed<Self::Answer> {
        body.skip_from(3, 4)?; // throttle time
        let offsets = body.each_partition(|body| {
            let (number, offset) = (body.reader.i32()?, body.offset()?);
            body.skip_from(5, 4)?; // leader epoch
            let metadata = body.text()?;
            Ok((number, body.reader.i16()?, offset.map(|offset| SourceOffset { offset, metadata })))
        })?;
        Ok(check(body.reader.i16()?).map(|()| offsets))
    }
}
