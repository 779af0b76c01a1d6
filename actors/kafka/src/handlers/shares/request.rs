//! Reads ShareFetch and ShareAcknowledge, which have their acknowledgements in the same form.

use crate::kafka_errors::{INVALID_REQUEST, KafkaError};
use crate::request::KafkaRequest;
use crate::wire::{MalformedMessage, WireArray, WireElement, WireReader};
use kafka_protocol::messages::ApiKey;
use pyralog_shares::{Acknowledgement, LockOutcome};
use std::time::Duration;

/// The first version with renewals.
pub(super) const RENEWAL_SINCE: i16 = 2;
/// A partition has at most 10,000 locks, and a gap can lie between any two.
const ACKNOWLEDGEMENTS_MAX: usize = 20_001;

/// A topic id and the index of a partition.
pub(super) type SessionPartition = ([u8; 16], i32);

pub(crate) struct ShareRequest<'a> {
    pub(super) group: &'a str,
    pub(super) member: &'a str,
    pub(super) session_epoch: i32,
    /// `None` for ShareAcknowledge.
    pub(super) fetch: Option<FetchLimits>,
    pub(super) topics: WireArray<'a, Topic<'a, NamedPartition<'a>>>,
    pub(super) forgotten: Option<WireArray<'a, Topic<'a, i32>>>,
}

#[derive(Clone, Copy)]
pub(super) struct FetchLimits {
    pub(super) wait: Duration,
    pub(super) bytes_min: usize,
    pub(super) bytes_max: usize,
    pub(super) records_max: usize,
}

pub(super) struct Topic<'a, P> {
    id: [u8; 16],
    partitions: WireArray<'a, P>,
}

pub(super) struct NamedPartition<'a> {
    index: i32,
    batches: WireArray<'a, AcknowledgementBatch<'a>>,
}

pub(super) struct AcknowledgementBatch<'a> {
    first: i64,
    last: i64,
    /// One for all offsets, or one for each.
    types: &'a [u8],
}

impl<'a> ShareRequest<'a> {
    pub(crate) fn read(request: &'a KafkaRequest) -> Result<ShareRequest<'a>, MalformedMessage> {
        let (version, mut reader) = (request.version, request.reader());
        let group = reader.nullable_string()?.unwrap_or_default();
        let (member, session_epoch) =
            (reader.nullable_string()?.unwrap_or_default(), reader.i32()?);
        let mut fetch = None;
        if request.api.key == ApiKey::ShareFetch {
            let mut number = || reader.i32().map(|it| it.max(0) as usize);
            let (wait_ms, bytes_min, bytes_max, records_max, _batch_size) =
                (number()?, number()?, number()?, number()?, number()?);
            fetch = Some(FetchLimits {
                wait: Duration::from_millis(wait_ms as u64),
                bytes_min,
                bytes_max,
                records_max,
            });
            if version >= RENEWAL_SINCE {
                reader.i8()?; // acquire mode: the limit of records is always exact
            }
        }
        if version >= RENEWAL_SINCE {
            reader.bool()?; // has renewals: such a fetch has a limit of 0 records
        }
        let topics = WireArray::read(&mut reader, version)?;
        let forgotten = fetch.map(|_| WireArray::read(&mut reader, version)).transpose()?;
        Ok(ShareRequest { group, member, session_epoch, fetch, topics, forgotten })
    }

    pub(super) fn partitions(
        &self,
    ) -> impl Iterator<Item = (SessionPartition, WireArray<'a, AcknowledgementBatch<'a>>)> + use<'a>
    {
        self.topics
            .clone()
            .flat_map(|topic| topic.partitions.map(move |it| ((topic.id, it.index), it.batches)))
    }

    pub(super) fn forgotten(&self) -> impl Iterator<Item = SessionPartition> + use<'a> {
        self.forgotten
            .clone()
            .into_iter()
            .flatten()
            .flat_map(|topic| topic.partitions.map(move |index| (topic.id, index)))
    }
}

/// The acknowledgements of one partition. The queue checks their order.
pub(super) fn acknowledgements(
    batches: WireArray<'_, AcknowledgementBatch<'_>>,
    version: i16,
) -> Result<Vec<Acknowledgement>, KafkaError> {
    let invalid = |cause: &str| (INVALID_REQUEST, cause.to_owned());
    let mut all = Vec::new();
    for AcknowledgementBatch { first, last, types } in batches {
        if first < 0 || last < first {
            return Err(invalid("the acknowledged offsets are negative or descend"));
        } else if types.is_empty()
            || types.len() > 1 && types.len() as u64 - 1 != first.abs_diff(last)
        {
            return Err(invalid("an acknowledgement needs one type, or one for each offset"));
        }
        let mut start = first as u64;
        for run in types.chunk_by(|one, next| one == next) {
            let outcome = match run[0] {
                0 => LockOutcome::Gap,
                1 => LockOutcome::Accept,
                2 => LockOutcome::Release(None),
                3 => LockOutcome::Reject,
                4 if version >= RENEWAL_SINCE => LockOutcome::Renew,
                _ => return Err(invalid("the type of an acknowledgement is unknown")),
            };
            let end = if types.len() == 1 { last as u64 } else { start + run.len() as u64 - 1 };
            if all.len() == ACKNOWLEDGEMENTS_MAX {
                return Err(invalid(
                    "a partition has more acknowledgements than it can have locks",
                ));
            }
            all.push(Acknowledgement { offsets: start..=end, outcome });
            start = end + 1;
        }
    }
    Ok(all)
}

impl<'a, P: WireElement<'a>> WireElement<'a> for Topic<'a, P> {
    fn read(reader: &mut WireReader<'a>, version: i16) -> Result<Self, MalformedMessage> {
        let topic = Topic { id: reader.uuid()?, partitions: WireArray::read(reader, version)? };
        reader.skip_tagged_fields().map(|_| topic)
    }
}

impl<'a> WireElement<'a> for NamedPartition<'a> {
    fn read(reader: &mut WireReader<'a>, version: i16) -> Result<Self, MalformedMessage> {
        let partition =
            NamedPartition { index: reader.i32()?, batches: WireArray::read(reader, version)? };
        reader.skip_tagged_fields().map(|_| partition)
    }
}

impl<'a> WireElement<'a> for AcknowledgementBatch<'a> {
    fn read(reader: &mut WireReader<'a>, _: i16) -> Result<Self, MalformedMessage> {
        let (first, last, types) =
            (reader.i64()?, reader.i64()?, reader.nullable_bytes()?.unwrap_or_default());
        reader.skip_tagged_fields().map(|_| AcknowledgementBatch { first, last, types })
    }
}
