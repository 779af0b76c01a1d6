//! The documents of `/v1/logs`.

use super::ReplicaDescription;
use pyralog_model::{Schema, SettingRow};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// `GET /v1/logs`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogList {
    /// Sorted by name.
    pub logs: Vec<LogSummary>,
    /// Says so if the list may be outdated.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A log in a [`LogList`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSummary {
    /// Its name.
    pub name: String,
    /// Numbers are never reused.
    pub number: u64,
    /// The number of partitions.
    pub partition_count: u32,
    /// The number of copies of each partition.
    pub replication_factor: u16,
    /// True for logs that belong to the system.
    pub internal: bool,
}

/// The response to `DELETE /v1/logs/{name}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteLogResponse {
    /// The deleted log.
    #[serde(flatten)]
    pub log: LogSummary,
    /// What a restore of the log will lack.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// `POST /v1/logs`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateLogRequest {
    /// Its name.
    pub name: String,
    /// The number of partitions. The default is a setting of the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<u32>,
    /// The number of copies of each partition. The default is a setting of the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication_factor: Option<u16>,
    /// Settings by their names in Kafka, such as `segment.bytes`.
    #[serde(default)]
    pub settings: BTreeMap<String, String>,
    /// The columns that SQL reads from the values, such as `carrier TEXT, dep_delay BIGINT`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema: Option<String>,
    /// Takes the columns from the newest schema of this subject in the registry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema_from: Option<String>,
    /// Validates the request, but changes nothing.
    #[serde(default)]
    pub validate_only: bool,
}

/// `PATCH /v1/logs/{name}`. Absent fields change nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AlterLogRequest {
    /// The new values of settings.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    /// Settings that get their default values again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unset: Vec<String>,
    /// The complete list of columns. It must begin with the existing columns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema: Option<String>,
    /// The new number of partitions. It must be greater than the old number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<u32>,
    /// The new number of copies of each partition. They are made after the response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication_factor: Option<u16>,
    /// Cancels the moves of all partitions, before the other changes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cancel_moves: bool,
    /// Validates the request, but changes nothing.
    #[serde(default)]
    pub validate_only: bool,
}

/// The columns that SQL reads from the values of a log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaDescription {
    /// The first version is 1. Each change increases it by 1.
    pub version: u32,
    /// The list of columns, as in [`AlterLogRequest::schema`].
    pub text: String,
    /// The same columns as a JSON array.
    pub columns: Vec<ColumnDescription>,
}

/// A column in a [`SchemaDescription`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnDescription {
    /// The name of the column, and of the field in the JSON documents.
    pub name: String,
    /// The SQL type.
    #[serde(rename = "type")]
    pub kind: String,
}

impl SchemaDescription {
    /// Describes `schema`.
    pub fn of(schema: &Schema) -> SchemaDescription {
        let columns = schema.columns.iter().map(|column| ColumnDescription {
            name: column.name.clone(),
            kind: column.kind.to_string(),
        });
        SchemaDescription {
            version: schema.version,
            text: schema.to_string(),
            columns: columns.collect(),
        }
    }
}

/// The response to `POST` and `PATCH` with `validate_only`: the log as it would be.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValidatedLog {
    /// Its name.
    pub name: String,
    /// The number of partitions.
    pub partition_count: u32,
    /// The number of copies of each partition.
    pub replication_factor: u16,
    /// The values of all settings.
    pub settings: Vec<SettingRow>,
    /// The columns that SQL reads from the values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema: Option<SchemaDescription>,
    /// Always true.
    pub validate_only: bool,
}

/// The response to `POST /v1/logs`: a [`LogDescription`] or a [`ValidatedLog`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewLog<T> {
    /// The fields of the log.
    #[serde(flatten)]
    pub log: T,
    /// The fields of `schema_from` that got no column, because their names begin with `_`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omitted_fields: Vec<String>,
}

/// `GET /v1/logs/{name}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogDescription {
    /// The same fields as in the list.
    #[serde(flatten)]
    pub summary: LogSummary,
    /// The topic id of Kafka's protocol: 32 hexadecimal digits.
    pub topic_id: String,
    /// The number of copies of partitions that do not have all records yet.
    #[serde(default)]
    pub incomplete_copies: u64,
    /// The values of all settings.
    pub settings: Vec<SettingRow>,
    /// The settings that have no effect, and whether the description may be outdated.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The columns that SQL reads from the values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema: Option<SchemaDescription>,
    /// In the order of their numbers.
    pub partitions: Vec<PartitionDescription>,
}

/// A partition in a [`LogDescription`]. If it is not available, its numbers are `null`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionDescription {
    /// The number of the partition.
    pub partition: u32,
    /// The offset of the oldest record.
    pub start: Option<u64>,
    /// The high watermark: the offset after the newest committed record.
    pub high: Option<u64>,
    /// The epoch of the leader.
    pub epoch: Option<u32>,
    /// The size of all record batches in bytes.
    pub bytes: Option<u64>,
    /// The number of segment files.
    pub segments: Option<u64>,
    /// The reason why the partition is not available.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The node that takes the writes and serves reads. `null` while there is none.
    #[serde(default)]
    pub leader: Option<String>,
    /// One for each copy.
    #[serde(default)]
    pub replicas: Vec<ReplicaDescription>,
}
