//! Encodes and decodes records. Lengths are checked against the bytes that are there, so that a
//! damaged record cannot allocate much memory.

use super::{GroupRecord, StoredGeneration, StoredOffset};
use crate::protocol::TopicPartition;
use bytes::Bytes;
use pyralog_model::LogNumber;
use serde::de::{DeserializeOwned, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use thiserror::Error;

/// The version of all values except offsets, and of all keys.
const VERSION: u16 = 1;
/// The version of an offset with the number of its log. An offset without one is written in
/// version 1.
const OFFSET_VERSION: u16 = 2;

/// The key and the value of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EncodedGroupRecord {
    /// Which group or offset the record changes.
    pub key: Vec<u8>,
    /// The new value; `None` for a deletion.
    pub value: Option<Vec<u8>>,
}

/// Why bytes are not a record.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum GroupRecordError {
    /// The record was written by a later version of the program.
    #[error("a record of version {found}; this program reads versions up to {latest}")]
    Version {
        /// The version of the record.
        found: u16,
        /// The latest known version.
        latest: u16,
    },
    /// The bytes are cut short, too long or damaged.
    #[error("a malformed {0}")]
    Malformed(&'static str),
}

#[derive(Serialize, Deserialize)]
enum Key<'a> {
    Group { group: &'a str },
    Offset { group: &'a str, topic: &'a str, partition: u32 },
    Checkpoint { ends: bool },
    ConsumerGroup { group: &'a str },
    Consumer { group: &'a str, member: &'a str },
    Transaction,
    Expired { group: &'a str, topic: &'a str, partition: u32 },
}

/// The fields of an offset in version 1: offset, leader epoch, metadata, time.
type OffsetFields<'a> = (i64, i32, &'a str, i64);

impl EncodedGroupRecord {
    /// The bytes of key and value.
    pub fn bytes(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Vec::len)
    }
}

impl GroupRecord {
    /// Encodes the record.
    pub fn encode(&self) -> EncodedGroupRecord {
        let (key, value) = match self {
            GroupRecord::Group { group, value } => {
                (Key::Group { group }, value.as_ref().map(encode))
            }
            GroupRecord::Offset { group, partition, value } => {
                let TopicPartition { topic, partition } = partition;
                let key = Key::Offset { group, topic, partition: *partition };
                (key, value.as_ref().map(encode_offset))
            }
            GroupRecord::Expired { group, partition, value } => {
                let TopicPartition { topic, partition } = partition;
                (Key::Expired { group, topic, partition: *partition }, Some(encode(value)))
            }
            GroupRecord::ConsumerGroup { group, value } => {
                (Key::ConsumerGroup { group }, Some(encode(value)))
            }
            GroupRecord::Consumer { group, member, value } => {
                (Key::Consumer { group, member }, value.as_ref().map(encode))
            }
            GroupRecord::Transaction(record) => (Key::Transaction, Some(encode(record))),
            GroupRecord::CheckpointBegins => {
                (Key::Checkpoint { ends: false }, Some(encode(&0_u64)))
            }
            GroupRecord::CheckpointEnds { records } => {
                (Key::Checkpoint { ends: true }, Some(encode(records)))
            }
        };
        EncodedGroupRecord { key: encode(&key), value }
    }

    /// Decodes a record.
    ///
    /// # Errors
    /// The record is of a later version, cut short, or has additional bytes.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<GroupRecord, GroupRecordError> {
        let record = match decode::<Key<'_>>(key, "key")? {
            Key::Group { group } => {
                let value = value
                    .map(|value| decode_owned::<StoredGeneration>(value, "group"))
                    .transpose()?;
                GroupRecord::Group { group: group.to_owned(), value }
            }
            Key::Offset { group, topic, partition } => {
                let value = value.map(decode_offset).transpose()?;
                let partition = TopicPartition { topic: topic.to_owned(), partition };
                GroupRecord::Offset { group: group.to_owned(), partition, value }
            }
            Key::Expired { group, topic, partition } => {
                let value = decode_owned(value.unwrap_or_default(), "count of expired offsets")?;
                let partition = TopicPartition { topic: topic.to_owned(), partition };
                GroupRecord::Expired { group: group.to_owned(), partition, value }
            }
            Key::ConsumerGroup { group } => {
                let value = decode_owned(value.unwrap_or_default(), "consumer group")?;
                GroupRecord::ConsumerGroup { group: group.to_owned(), value }
            }
            Key::Consumer { group, member } => {
                let value = value.map(|value| decode_owned(value, "member")).transpose()?;
                GroupRecord::Consumer { group: group.to_owned(), member: member.to_owned(), value }
            }
            Key::Transaction => {
                GroupRecord::Transaction(decode_owned(value.unwrap_or_default(), "transaction")?)
            }
            Key::Checkpoint { ends } => {
                let value = value.ok_or(GroupRecordError::Malformed("checkpoint"))?;
                let records = decode_owned::<u64>(value, "checkpoint")?;
                match ends {
                    true => GroupRecord::CheckpointEnds { records },
                    false => GroupRecord::CheckpointBegins,
                }
            }
        };
        Ok(record)
    }
}

fn encode_offset(offset: &StoredOffset) -> Vec<u8> {
    let fields: OffsetFields<'_> =
        (offset.offset, offset.leader_epoch, &offset.metadata, offset.at_ms);
    match offset.log {
        None => encode(&fields),
        Some(log) => encode_version(OFFSET_VERSION, &(fields, log.0)),
    }
}

fn decode_offset(bytes: &[u8]) -> Result<StoredOffset, GroupRecordError> {
    let (version, body) = split_version(bytes, OFFSET_VERSION, "offset")?;
    let (fields, log): (OffsetFields<'_>, Option<u64>) = match version {
        VERSION => (decode_body(body, "offset")?, None),
        _ => {
            let (fields, log) = decode_body(body, "offset")?;
            (fields, Some(log))
        }
    };
    let (offset, leader_epoch, metadata, at_ms) = fields;
    let (metadata, log) = (metadata.to_owned(), log.map(LogNumber));
    Ok(StoredOffset { offset, leader_epoch, metadata, at_ms, log })
}

fn encode<T: Serialize>(body: &T) -> Vec<u8> {
    encode_version(VERSION, body)
}

fn encode_version<T: Serialize>(version: u16, body: &T) -> Vec<u8> {
    postcard::to_vec(&(version, body)).expect("encoding into memory cannot fail")
}

fn decode<'a, T: Deserialize<'a>>(
    bytes: &'a [u8],
    what: &'static str,
) -> Result<T, GroupRecordError> {
    let (_, body) = split_version(bytes, VERSION, what)?;
    decode_body(body, what)
}

fn decode_owned<T: DeserializeOwned>(
    bytes: &[u8],
    what: &'static str,
) -> Result<T, GroupRecordError> {
    decode(bytes, what)
}

fn split_version<'a>(
    bytes: &'a [u8],
    latest: u16,
    what: &'static str,
) -> Result<(u16, &'a [u8]), GroupRecordError> {
    let decoded = postcard::take_from_bytes::<u16>(bytes);
    let (found, body) = decoded.map_err(|_| GroupRecordError::Malformed(what))?;
    match found {
        0 => Err(GroupRecordError::Malformed(what)),
        _ if found > latest => Err(GroupRecordError::Version { found, latest }),
        _ => Ok((found, body)),
    }
}

/// Decodes a body that must use all bytes.
fn decode_body<'a, T: Deserialize<'a>>(
    body: &'a [u8],
    what: &'static str,
) -> Result<T, GroupRecordError> {
    let decoded = postcard::take_from_bytes(body);
    let (body, rest) = decoded.map_err(|_| GroupRecordError::Malformed(what))?;
    rest.is_empty().then_some(body).ok_or(GroupRecordError::Malformed(what))
}

/// Bytes of a client that the coordinator does not interpret. Postcard encodes them as their
/// length and the bytes; the default for a vector would be an element at a time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ByteString(pub Bytes);

impl Serialize for ByteString {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for ByteString {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ByteString, D::Error> {
        deserializer.deserialize_bytes(ByteStringVisitor)
    }
}

struct ByteStringVisitor;

impl Visitor<'_> for ByteStringVisitor {
    type Value = ByteString;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("bytes")
    }

    fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<ByteString, E> {
        Ok(ByteString(Bytes::copy_from_slice(bytes)))
    }
}
