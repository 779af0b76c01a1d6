//! The documents of `/v1/backup`, and of restores.

use pyralog_model::ApiError;
use serde::{Deserialize, Serialize};

/// `GET /v1/backup` and `POST /v1/backup/upload`: the state of the backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupResponse {
    /// The `tier_url` of the node that answers. `null` if it has none.
    pub url: Option<String>,
    /// Errors of whole nodes. Each message names its node.
    pub errors: Vec<ApiError>,
    /// The cluster that is being restored into this one.
    pub restoring_from: Option<String>,
    /// The partitions of all logs that are backed up or being restored.
    pub partitions: Vec<PartitionBackupDescription>,
    /// The logs whose settings keep them out of the bucket.
    #[serde(default)]
    pub excluded_logs: Vec<ExcludedLog>,
    /// `null` without a bucket.
    #[serde(default)]
    pub restore_point: Option<RestorePointState>,
}

/// A log that is not uploaded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExcludedLog {
    /// Its name.
    pub log: String,
    /// The setting that causes this, with its value.
    pub setting: String,
    /// Its rows go to the bucket all the same, as an Iceberg table.
    #[serde(default)]
    pub iceberg: bool,
}

/// The last restore point of this cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestorePointState {
    /// Its time in milliseconds since 1970. `null` if none is known.
    pub time_ms: Option<i64>,
    /// It has all that was written this long before the request. An idle cluster needs no new point for that.
    pub age_ms: Option<u64>,
    /// Why the next one is not stored yet.
    pub obstacle: Option<ApiError>,
    /// True if the next one only waits for its records, and false if its last attempt has failed.
    pub uploading: bool,
}

/// The restore points of a cluster in the bucket. Times are in milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestorePointRange {
    /// Their number.
    pub count: u64,
    /// The time of the oldest one.
    pub first_ms: i64,
    /// The time of the newest one.
    pub last_ms: i64,
}

/// The state of the backup in `GET /v1/cluster`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSummary {
    /// The greatest `lag_ms` of a partition.
    pub lag_ms: u64,
    /// The partitions that have records which the bucket lacks, or whose state is not known.
    pub partitions_behind: usize,
    /// The partitions that are being restored.
    pub partitions_restoring: usize,
    /// The errors of nodes, and one for each log that has another.
    pub errors: Vec<String>,
}

impl BackupResponse {
    /// The state in a few lines.
    pub fn summary(&self) -> BackupSummary {
        let mut errors: Vec<String> =
            self.errors.iter().map(|it| format!("{it} ({})", it.code)).collect();
        let is_new =
            |error: &&ApiError| !self.errors.iter().any(|it| it.message.ends_with(&error.message));
        for log in self.partitions.chunk_by(|one, next| one.log == next.log) {
            let mut failed =
                log.iter().filter_map(|it| Some((it.partition, it.error.as_ref().filter(is_new)?)));
            let Some((partition, error)) = failed.next() else { continue };
            let more = match failed.count() {
                0 => String::new(),
                count => format!(" and {count} more"),
            };
            errors.push(format!("{}/{partition}{more}: {error} ({})", log[0].log, error.code));
        }
        let (restoring, served): (Vec<_>, Vec<_>) =
            self.partitions.iter().partition(|it| it.restore_percent.is_some());
        BackupSummary {
            lag_ms: served.iter().filter_map(|it| it.lag_ms).max().unwrap_or(0),
            partitions_behind: served
                .iter()
                .filter(|it| it.end.is_none() || it.uploaded_end != it.end || it.error.is_some())
                .count(),
            partitions_restoring: restoring.len(),
            errors,
        }
    }
}

/// The backup of a partition. A value is `null` while it is not known.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionBackupDescription {
    /// The log.
    pub log: String,
    /// The number of the partition.
    pub partition: u32,
    /// True if old records leave the disks.
    pub tiered: bool,
    /// The first offset on the leader's disk.
    pub local_start: Option<u64>,
    /// The high watermark.
    pub end: Option<u64>,
    /// The bucket has the records before this offset.
    pub uploaded_end: Option<u64>,
    /// The number of objects that the newest manifest names.
    pub objects: Option<u64>,
    /// Their size.
    pub bytes: Option<u64>,
    /// For how long the oldest record that is not uploaded has waited on this leader. 0 without one.
    pub lag_ms: Option<u64>,
    /// How far the restore has come. `null` if the log is not being restored.
    pub restore_percent: Option<u8>,
    /// True while the partition gets other copies.
    pub moving: bool,
    /// Why the last attempt to upload or to restore has failed.
    pub error: Option<ApiError>,
}

/// `GET /v1/backup/clusters`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupList {
    /// The clusters in the bucket.
    pub clusters: Vec<ClusterBackupDescription>,
}

/// The backup of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterBackupDescription {
    /// The cluster id.
    pub cluster: String,
    /// True for the cluster that answers.
    pub here: bool,
    /// When its list of logs and counters last changed, in milliseconds since 1970.
    pub changed_ms: Option<i64>,
    /// The names of its logs.
    pub logs: Vec<String>,
    /// The names of deleted logs that can still be restored.
    pub deleted_logs: Vec<String>,
    /// `null` if it has none.
    #[serde(default)]
    pub restore_points: Option<RestorePointRange>,
    /// Why the backup cannot be read.
    pub error: Option<ApiError>,
}

/// `POST /v1/logs/{name}/backup/verify`: checks some objects of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VerifyBackupRequest {
    /// The number of the partition.
    pub partition: u32,
    /// The check begins with the object that has this offset.
    #[serde(default)]
    pub from: u64,
}

/// The response to a [`VerifyBackupRequest`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifyBackupResponse {
    /// The number of objects that were checked.
    pub objects: u64,
    /// Their size.
    pub bytes: u64,
    /// A sentence for each object that is missing or damaged.
    pub findings: Vec<String>,
    /// `from` of the next request. `null` at the end.
    pub next: Option<u64>,
}

/// `POST /v1/backup/reset` and `POST /v1/logs/{name}/backup/cut`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DiscardBackupRequest {
    /// Must be true.
    #[serde(default)]
    pub accept_data_loss: bool,
}

/// `POST /v1/logs/{name}/restore`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestoreLogRequest {
    /// The name of the new log, if it differs.
    #[serde(default, rename = "as")]
    pub new_name: Option<String>,
    /// The id of the cluster that had the log, if it is not this one.
    #[serde(default)]
    pub from: Option<String>,
    /// Leaves out what was appended later, in milliseconds since 1970.
    #[serde(default)]
    pub until_ms: Option<i64>,
    /// Takes a deleted log, also if another one has its name now.
    #[serde(default)]
    pub deleted: bool,
    /// Takes no restore point, although the log can then end within a transaction.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub newest: bool,
    /// Go on although the ids of schemas mean other schemas in this cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_other_schemas: bool,
}

/// `POST /v1/backup/restore`: restores a whole cluster into this one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestoreClusterRequest {
    /// The id of the old cluster.
    pub from: String,
    /// Takes the last restore point up to this time, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<i64>,
    /// Takes all uploaded records instead of a restore point.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub newest: bool,
}

/// The response to a [`RestoreLogRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreLogResponse {
    /// The state of this cluster, and the point if the log needs one for its transactions.
    #[serde(flatten)]
    pub begun: RestoreClusterResponse,
    /// What the operator must check, such as that triggers and groups will process the log again.
    #[serde(default)]
    pub warning: Option<String>,
}

/// The response to a [`RestoreClusterRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreClusterResponse {
    /// The state of this cluster.
    #[serde(flatten)]
    pub status: BackupResponse,
    /// The time of the chosen restore point. `null` if the restore takes all uploaded records.
    #[serde(default)]
    pub point_ms: Option<i64>,
    /// The uploaded offsets of users' logs that lie after that point. `null` if they were not counted.
    #[serde(default)]
    pub later_offsets: Option<u64>,
    /// The number of logs that are left out, because the old cluster was restoring them.
    #[serde(default)]
    pub omitted_logs: usize,
}
