//! The requests between Pyramids about restore points.

use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_model::{ApiError, PartitionId};
use pyralog_partition::DeletionDelay;
use pyralog_tier::PointPartition;
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct AttemptRequest {
    /// A random number. A participant knows only the attempt that was prepared last.
    pub(super) attempt: u64,
    pub(super) step: AttemptStep,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) enum AttemptStep {
    Prepare,
    /// The participant ends the hold by itself after `limit`.
    Hold {
        limit: Duration,
        deletions: DeletionDelay,
    },
    /// `needs_decisions` is true if any partition has an open transaction.
    Release {
        needs_decisions: bool,
    },
    /// Waits a moment for the uploads.
    Collect,
    Abandon,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum AttemptResponse {
    /// The partitions that the participant leads.
    Prepared(Vec<PartitionId>),
    Held {
        has_open_transactions: bool,
    },
    Released,
    /// The hold has ended before its release.
    Expired,
    /// What the uploads wait for.
    Waiting(ApiError),
    Uploaded(Vec<UploadedPartition>),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct UploadedPartition {
    pub(super) id: PartitionId,
    /// Its `uncommitted` still has all open transactions.
    pub(super) partition: PointPartition,
    /// For a partition of `__groups`: the producer ids whose commit was decided, but whose markers may be missing.
    pub(super) committing: Vec<i64>,
}

impl NodeRequest for AttemptRequest {
    const SERVICE: CallServiceId = CallServiceId::RestorePointSteps;
    type Response = Result<AttemptResponse, ApiError>;
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) enum StatusRequest {
    Current,
    AfterAttempt,
}

/// The state of the restore points of a cluster.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct PointStatus {
    /// The time of the last point, in milliseconds since 1970.
    pub time_ms: Option<i64>,
    /// The last point has all that was written this long before the request. `None` if that is unknown.
    pub age: Option<Duration>,
    /// Why the next point is not stored yet.
    pub obstacle: Option<ApiError>,
    /// True if the next point only waits for its records.
    pub is_uploading: bool,
}

impl NodeRequest for StatusRequest {
    const SERVICE: CallServiceId = CallServiceId::RestorePointStatus;
    type Response = Result<PointStatus, ApiError>;
}
