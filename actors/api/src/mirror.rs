//! The documents of `/v1/mirrors`.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The body of `POST /v1/mirrors`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateMirrorRequest {
    /// The name of the mirror. Each Pyramid has `NAME.properties` in its `mirror_sources_dir`.
    pub name: String,
    /// The topics to copy. `*` stands for any text.
    #[serde(default = "everything")]
    pub logs: Vec<String>,
    /// The groups whose offsets are copied.
    #[serde(default = "everything")]
    pub groups: Vec<String>,
    /// The bytes per second that each node may fetch.
    pub rate: Option<u64>,
    /// Also remove the records that the source has removed.
    #[serde(default)]
    pub follow_deletes: bool,
    /// The replicas of each new partition.
    pub replication_factor: Option<u16>,
    /// Settings of the new logs, which take precedence over those of the source.
    #[serde(default)]
    pub settings: BTreeMap<String, String>,
    /// Change nothing.
    #[serde(default)]
    pub check: bool,
    /// Go on although the ids of schemas mean other schemas in this cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_other_schemas: bool,
}

fn everything() -> Vec<String> {
    vec!["*".to_owned()]
}

impl CreateMirrorRequest {
    /// A mirror of all topics and groups.
    pub fn of_everything(name: &str) -> CreateMirrorRequest {
        CreateMirrorRequest {
            name: name.to_owned(),
            logs: everything(),
            groups: everything(),
            rate: None,
            follow_deletes: false,
            replication_factor: None,
            settings: BTreeMap::new(),
            check: false,
            accept_other_schemas: false,
        }
    }
}

/// What a new mirror copies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorPlan {
    /// The id of the source cluster.
    pub source_cluster: String,
    /// The topics that match now.
    pub logs: Vec<PlannedLog>,
    /// The groups that match now.
    pub groups: Vec<String>,
    /// Commands that give this cluster the ACLs of the source. Only a check has them.
    pub grants: Vec<String>,
    /// What the mirror does not copy.
    pub notes: Vec<String>,
}

/// A topic in a [`MirrorPlan`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedLog {
    /// Its name.
    pub name: String,
    /// The number of its partitions.
    pub partitions: u32,
    /// The offsets between their starts and their ends.
    pub offsets: u64,
    /// The settings that its log gets.
    pub settings: BTreeMap<String, String>,
}

/// The response to `GET /v1/mirrors`. It has no groups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorList {
    /// The mirrors, by name.
    pub mirrors: Vec<MirrorStatus>,
}

/// A mirror with its progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorStatus {
    /// Its name.
    pub name: String,
    /// `running`, `paused` or `deleted`.
    pub state: String,
    /// The id of the source cluster.
    pub source_cluster: String,
    /// Its logs, by name.
    pub logs: Vec<MirroredLogStatus>,
    /// The partitions of the logs that are still read-only.
    pub partitions: Vec<MirroredPartition>,
    /// The groups of the source that have offsets in its logs.
    pub groups: Vec<MirroredGroup>,
    /// What an operator should know, besides the errors of partitions.
    pub problems: Vec<String>,
}

/// A log of a mirror.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirroredLogStatus {
    /// Its name.
    pub name: String,
    /// The state of its worst partition, or `creating`, `promoted` or `deleted`.
    pub state: String,
    /// The number of its partitions.
    pub partitions: u32,
    /// The sum of their lags. `None` if one is unknown.
    pub lag: Option<u64>,
    /// The greatest `lag_ms` of its partitions.
    pub lag_ms: Option<u64>,
    /// The share of the source's offsets that the log has.
    pub percent: Option<u8>,
}

/// A partition of a read-only log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirroredPartition {
    /// The name of the mirror.
    pub mirror: String,
    /// The name of the log.
    pub log: String,
    /// The number of the partition.
    pub partition: u32,
    /// The node that leads it.
    pub node: Option<String>,
    /// One of [`MirroredPartition::STATES`].
    pub state: String,
    /// The end of its committed records.
    pub end_offset: Option<u64>,
    /// The last known start of the source's partition.
    pub source_start: Option<u64>,
    /// The last known end of the source's partition. It includes open transactions.
    pub source_end: Option<u64>,
    /// The offsets that remain to be copied. `None` unless the source has just answered.
    pub lag: Option<u64>,
    /// The age of the newest copied record, or 0 without a lag.
    pub lag_ms: Option<u64>,
    /// The code of `error`.
    pub error_code: Option<String>,
    /// Why it waits or has stopped.
    pub error: Option<String>,
}

impl MirroredPartition {
    /// The states, from the worst to the best.
    pub const STATES: [&str; 7] =
        ["stopped", "waiting", "paused", "promoting", "checking", "copying", "current"];
}

/// A group of the source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirroredGroup {
    /// Its name.
    pub name: String,
    /// `active`, `copying`, `ready`, `moved`, `blocked` or `unknown`. Only a group that is ready can move.
    pub state: String,
    /// The same in words.
    pub reason: String,
}

/// The body of `POST /v1/mirrors/{name}/resume`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ResumeMirrorRequest {
    /// Limits the next two fields to these logs. `*` stands for any text.
    pub logs: Vec<String>,
    /// Stopped partitions go on without the records that the source has removed.
    pub accept_data_loss: bool,
    /// Deletes the logs, and copies their topics again.
    pub from_scratch: bool,
    /// From now on, the whole mirror goes on although the ids of schemas may mean other schemas in this cluster.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub accept_other_schemas: bool,
}

/// The body of `POST /v1/mirrors/{name}/promote`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PromoteMirrorRequest {
    /// The logs. `*` stands for any text, and an empty list for all logs.
    pub logs: Vec<String>,
    /// Does not ask the source. The records that the logs lack are lost.
    pub accept_data_loss: bool,
}

/// The body of `POST /v1/mirrors/{name}/verify`, which compares the next records of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VerifyMirrorRequest {
    /// The name of the log.
    pub log: String,
    /// The number of the partition.
    pub partition: u32,
    /// The `next` of the previous response.
    #[serde(default)]
    pub from: u64,
    /// The `until` of the previous response.
    pub until: Option<u64>,
}

/// The response to a [`VerifyMirrorRequest`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifyMirrorResponse {
    /// The records before this offset are compared.
    pub next: u64,
    /// The comparison is complete at this offset.
    pub until: u64,
    /// The number of records that are equal on both sides.
    pub equal: u64,
    /// The number of records that compaction has removed on one side.
    pub compacted: u64,
    /// The offsets that the source still has, but that retention has removed from the start of the log.
    pub removed: u64,
    /// In the last response: the offsets of the source after the end of a read-only log.
    pub not_copied: u64,
    /// The first difference. It ends the comparison.
    pub difference: Option<String>,
}
