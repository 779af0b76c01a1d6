//! Records, and the response to a request that appends them. Each is one line of JSON.

use super::{Decimal, JsonBytes};
use serde::{Deserialize, Serialize};

/// A record to append.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProduceRecord {
    /// The key. Its hash chooses the partition if `partition` is absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<JsonBytes>,
    /// The value. The field is required: `null` deletes the key, as in Kafka.
    #[serde(deserialize_with = "Option::deserialize")]
    pub value: Option<JsonBytes>,
    /// The number of the partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    /// The headers in their order. Keys can repeat.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<JsonHeader>,
    /// Milliseconds since 1970. The default is the time of arrival.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timestamp: Option<i64>,
}

/// A record of a log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsumedRecord {
    /// Its partition.
    pub partition: u32,
    /// Its offset.
    pub offset: u64,
    /// The Scarab id. Absent if the batch of the record has no ids.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scarab_id: Option<Decimal>,
    /// Milliseconds since 1970.
    pub timestamp: i64,
    /// Its key.
    pub key: Option<JsonBytes>,
    /// Its value.
    pub value: Option<JsonBytes>,
    /// The headers in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<JsonHeader>,
    /// With `decode=true`: the value names a schema, and is given as JSON.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub decoded: bool,
    /// With `decode=true`: why the value is unchanged, although it names a schema.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decode_error: Option<String>,
}

/// A header of a record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JsonHeader {
    /// Its name.
    pub key: String,
    /// Its value.
    pub value: Option<JsonBytes>,
}

/// A line of the response before its end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProduceProgress {
    /// The number of durable records.
    pub acknowledged: u64,
    /// The number of records at the start of the body that are all durable. With several partitions,
    /// later records can be durable, too.
    #[serde(default)]
    pub without_gap: u64,
}

/// The last line of the response, after all records are durable.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProduceSummary {
    /// The number of records.
    pub records: u64,
    /// The partitions with new records, in the order of their numbers.
    pub partitions: Vec<AppendedPartition>,
    /// Says when a repeat of the request could store records twice, in spite of its idempotency key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// The records of one request in one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendedPartition {
    /// The partition.
    pub partition: u32,
    /// The offset of the first record.
    pub first_offset: u64,
    /// The offset of the last record.
    pub last_offset: u64,
    /// The number of records. Records of other requests can be between the two offsets.
    pub records: u64,
    /// The guarantee of the acknowledgement, such as `synced`.
    pub durability: String,
}

/// The response of `GET /v1/logs/{name}/page`.
#[derive(Debug, Serialize, Deserialize)]
pub struct RecordPage {
    /// They have no headers, and only the first KiB of each key and value.
    pub records: Vec<ConsumedRecord>,
    /// The value of `before` for the previous page.
    pub start: String,
    /// The value of `from` for the next page.
    pub end: String,
    /// The number of offsets before the page.
    pub offsets_before: u64,
    /// The number of offsets after the page.
    pub offsets_after: u64,
    /// The number of further offsets that wait for the end of an open transaction.
    pub offsets_pending: u64,
}
